"""Count how often each server has restarted, or has stopped leading. Pure."""

from __future__ import annotations

import enum
from collections import Counter
from dataclasses import dataclass

from zkdash.common.spans import MINUTE_MS
from zkdash.ensemble.verdict import EnsembleStatus

COUNTED_MS = 15 * MINUTE_MS
"""Long enough for three restarts of a container that Kubernetes restarts every 5 minutes."""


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
class _Term:
    """The time in which one server leads. `epoch` is None if the leader doesn't report it."""

    leader: str
    epoch: int | None

    def ends_with(self, later: _Term) -> bool:
        if later.leader != self.leader:
            return True
        return None not in (self.epoch, later.epoch) and later.epoch != self.epoch


class Interruptions:
    """The interruptions of one ensemble's servers in the last COUNTED_MS. It has been watched `since` (UTC ms)."""

    def __init__(self, since: int) -> None:
        self.since = since
        self._history: list[tuple[int, Interruption]] = []
        self._term: _Term | None = None
        self._serving: set[str] = set()
        """The servers that have served since they were last down."""
        self._restarts: dict[str, int] = {}

    def add(self, status: EnsembleStatus, now: int) -> None:
        """Add what has happened since the last status."""
        self._history = [(at, interruption) for at, interruption in self._history if now - at < COUNTED_MS]
        self._add_restarts(status)
        self._add_failures(status, now)
        self._add_election(status, now)

    def count(self) -> Counter[Interruption]:
        return Counter(interruption for _, interruption in self._history)

    def shift_times(self, by_ms: int) -> None:
        """Shift all times after the wall clock was set."""
        self.since += by_ms
        self._history = [(at + by_ms, interruption) for at, interruption in self._history]
        self._restarts = {server: at + by_ms for server, at in self._restarts.items()}

    def _add_restarts(self, status: EnsembleStatus) -> None:
        for server, at in status.restarts.items():
            # After the clock was set, the time of a known restart may differ by a few milliseconds.
            is_new = at > self._restarts.get(server, self.since) + 1000
            if is_new and server not in status.verdict.foreign:
                self._restarts[server] = at
                self._history.append((at, Interruption(server, InterruptionKind.RESTARTED)))

    def _add_failures(self, status: EnsembleStatus, now: int) -> None:
        verdict = status.verdict
        for server in self._serving.intersection(verdict.down):
            self._history.append((now, Interruption(server, InterruptionKind.WENT_DOWN)))

        self._serving.difference_update(verdict.down)
        self._serving.update(verdict.followers, verdict.observers, verdict.standalone)
        if verdict.leader is not None:
            self._serving.add(verdict.leader)

    def _add_election(self, status: EnsembleStatus, now: int) -> None:
        leader = status.verdict.leader
        if leader is None:
            return
        sample = status.samples.get(leader)
        term = _Term(leader, None if sample is None else sample.epoch)

        if self._term is None:
            self._term = term
        elif self._term.ends_with(term):
            self._history.append((now, Interruption(self._term.leader, InterruptionKind.STOPPED_LEADING)))
            self._term = term
        elif term.epoch is not None:
            self._term = term
