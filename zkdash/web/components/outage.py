"""What people ask in the second minute of an outage: who is affected, what to check first, and whether it improves."""

from __future__ import annotations

import itertools
from collections.abc import Collection, Iterable
from dataclasses import dataclass

from zkdash.common.words import count
from zkdash.ensemble.failures import answering
from zkdash.ensemble.server_states import ServerState, ServerStateChange
from zkdash.ensemble.verdict import EnsembleStatus, short_names
from zkdash.history import HistoryService
from zkdash.timeline.events import Outage

CONNECTIONS, EPHEMERALS = "num_alive_connections", "ephemerals_count"
BEFORE_MS = 120_000
"""How long before an outage the servers' last answers are still looked for."""
STAYS_MS = 3_600_000
"""How long a cluster's page still shows an outage after the recovery."""
AWAY = (ServerState.DOWN, ServerState.SILENT, ServerState.CLOSING)


@dataclass(frozen=True, slots=True)
class Impact:
    """The connections and ephemeral znodes that a cluster had right before an outage that began at `at` (UTC ms)."""

    at: int
    connections: int
    ephemerals: int

    @property
    def sentence(self) -> str:
        """What there was, as the end of a sentence: "there were 122 connections and 393 ephemeral znodes"."""
        parts = [count(self.connections, "connection")] if self.connections else []
        parts += [f"{count(self.ephemerals, 'ephemeral znode')} (locks, registrations)"] if self.ephemerals else []
        only_one = self.connections == 1 or (not self.connections and self.ephemerals == 1)
        return f"there {'was' if only_one else 'were'} {' and '.join(parts)}" if parts else ""


async def read_impact(
    history: HistoryService, cluster: str, began: int, view: EnsembleStatus | None = None
) -> Impact | None:
    """Return the most that the servers reported right before an outage; None if unknown. Raises StoreUnavailable.

    The last numbers aren't enough, because clients may still have been reconnecting after an earlier outage. The
    history is written a few seconds late. Until then, the numbers come from the servers' latest full answers.
    """
    recorded = await history.series(cluster, None, [CONNECTIONS, EPHEMERALS], began - BEFORE_MS, began + 1, 8)
    of_servers: dict[str, list[list[float]]] = {CONNECTIONS: [], EPHEMERALS: []}
    for (_, metric), points in recorded.series.items():
        of_servers[metric].append([0 if point is None else point[2] for point in points])
    if not any(map(any, of_servers[CONNECTIONS])) and view is not None:
        for metric in of_servers:
            of_servers[metric] = [[answer.metrics.get(metric, 0)] for answer in view.full.values()]
    connections = round(max(map(sum, zip(*of_servers[CONNECTIONS], strict=True)), default=0))
    ephemerals = round(max(itertools.chain(*of_servers[EPHEMERALS]), default=0))
    return Impact(began, connections, ephemerals) if connections or ephemerals else None


@dataclass(frozen=True, slots=True)
class Progress:
    """Whether an outage is getting better.

    `answering` of the `needed` servers answer; `needed` is 0 if unknown. `back` is a server that answers again.
    """

    answering: int
    needed: int
    changed_at: int | None
    back: str = ""

    @property
    def sentence(self) -> str:
        if not self.needed:
            return ""
        if self.answering >= self.needed:
            return (
                "Enough servers answer, but none of them leads." if self.needed > 1 else "It answers without serving."
            )
        if self.needed == 1:
            return "The server doesn't answer."
        verb = "answers" if self.answering == 1 else "answer"
        return f"{self.answering or 'None'} of the {self.needed} servers needed {verb}."


def progress_of(view: EnsembleStatus, changes: Iterable[ServerStateChange], began: int | None) -> Progress:
    """Return the progress of an outage that `began` at this time (UTC ms), from the changes of its servers' states."""
    verdict = view.verdict
    during = [one for one in changes if began is not None and one.at > began and one.was not in (None, one.now)]
    newest = max(during, key=lambda one: one.at, default=None)
    is_back = newest is not None and newest.was in AWAY and newest.now not in AWAY
    back = short_names(view.servers).get(newest.server, newest.server) if newest is not None and is_back else ""
    needed = verdict.quorum_size or int(verdict.servers == 1)
    return Progress(answering(verdict), needed, newest.at if newest is not None else began, back)


@dataclass(frozen=True, slots=True)
class OutageContext:
    """What the store knows about a cluster's outage.

    `before` are earlier outages, newest first. `recovered` is the last one, if it ended within the last hour.
    `applications` are the titles of those that the log names, if zkdash hasn't read any since it was started.
    """

    progress: Progress
    impact: Impact | None = None
    before: tuple[Outage, ...] = ()
    recovered: Outage | None = None
    applications: tuple[str, ...] = ()


def recovered_lately(outages: Collection[Outage], now: int) -> Outage | None:
    """Return the latest outage if the cluster has recovered from it within the last hour."""
    latest = next(iter(outages), None)
    return latest if latest and latest.lost and latest.ended and now - latest.end < STAYS_MS else None
