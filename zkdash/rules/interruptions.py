"""Count how often each server has restarted, or has stopped leading. Pure."""

from __future__ import annotations

import enum
from collections import Counter
from dataclasses import dataclass

from zkdash.common.spans import MINUTE_MS
from zkdash.ensemble.verdict import EnsembleStatus

INTERRUPTION_WINDOW_MS = 15 * MINUTE_MS
"""Long enough for three restarts of a container that Kubernetes restarts every 5 minutes."""
_RESTART_TIME_TOLERANCE_MS = 1000
"""After the clock was set, the time of a known restart may differ by a few milliseconds."""


class InterruptionKind(enum.Enum):
    """What has happened to a server. One crash may be all three, or only one of them may be seen."""

    RESTARTED = enum.auto()
    WENT_DOWN = enum.auto()
    STOPPED_LEADING = enum.auto()


@dataclass(frozen=True, slots=True)
class Interruption:
    server: str
    kind: InterruptionKind


@dataclass(frozen=True, slots=True)
class _LeaderTerm:
    """The time in which one server leads. `epoch` is None if the leader doesn't report it."""

    leader: str
    epoch: int | None

    def is_superseded_by(self, later_term: _LeaderTerm) -> bool:
        if later_term.leader != self.leader:
            return True
        return None not in (self.epoch, later_term.epoch) and later_term.epoch != self.epoch


class Interruptions:
    """The recent interruptions of one ensemble's servers. It has been watched `since` (UTC ms)."""

    def __init__(self, since: int) -> None:
        self.since = since
        self._history: list[tuple[int, Interruption]] = []
        self._term: _LeaderTerm | None = None
        self._serving_servers: set[str] = set()
        """The servers that have served since they were last down."""
        self._last_restart_times: dict[str, int] = {}

    def add(self, status: EnsembleStatus, now: int) -> None:
        """Add what has happened since the last status."""
        self._history = [(at, interruption) for at, interruption in self._history if now - at < INTERRUPTION_WINDOW_MS]
        self._add_restarts(status)
        self._add_failures(status, now)
        self._add_election(status, now)

    def count(self) -> Counter[Interruption]:
        return Counter(interruption for _, interruption in self._history)

    def list_former_leaders(self, since: int) -> tuple[str, ...]:
        """Return the servers that have stopped leading since a time (UTC ms)."""
        recent = (interruption for at, interruption in self._history if at >= since)
        return tuple(dict.fromkeys(each.server for each in recent if each.kind is InterruptionKind.STOPPED_LEADING))

    def shift_times(self, jump_ms: int) -> None:
        """Shift all times after the wall clock was set."""
        self.since += jump_ms
        self._history = [(at + jump_ms, interruption) for at, interruption in self._history]
        self._last_restart_times = {server: at + jump_ms for server, at in self._last_restart_times.items()}

    def _add_restarts(self, status: EnsembleStatus) -> None:
        for server, at in status.restarts.items():
            is_new = at > self._last_restart_times.get(server, self.since) + _RESTART_TIME_TOLERANCE_MS
            if is_new and server not in status.verdict.foreign:
                self._last_restart_times[server] = at
                self._history.append((at, Interruption(server, InterruptionKind.RESTARTED)))

    def _add_failures(self, status: EnsembleStatus, now: int) -> None:
        verdict = status.verdict
        for server in self._serving_servers.intersection(verdict.down):
            self._history.append((now, Interruption(server, InterruptionKind.WENT_DOWN)))

        self._serving_servers.difference_update(verdict.down)
        self._serving_servers.update(verdict.followers, verdict.observers, verdict.standalone)
        if verdict.leader is not None:
            self._serving_servers.add(verdict.leader)

    def _add_election(self, status: EnsembleStatus, now: int) -> None:
        leader = status.verdict.leader
        if leader is None:
            return
        sample = status.samples.get(leader)
        term = _LeaderTerm(leader, None if sample is None else sample.epoch)

        if self._term is None:
            self._term = term
        elif self._term.is_superseded_by(term):
            self._history.append((now, Interruption(self._term.leader, InterruptionKind.STOPPED_LEADING)))
            self._term = term
        elif term.epoch is not None:
            self._term = term
