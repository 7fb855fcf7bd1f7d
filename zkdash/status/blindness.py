"""The periods in which zkdash couldn't judge any cluster: it was offline, paused, or out of file descriptors."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from itertools import pairwise

from zkdash.ensemble.offline import OwnProblem
from zkdash.status.uptime import Period, merge_periods, subtract_periods
from zkdash.store import Store
from zkdash.store import events as event_rows
from zkdash.store import outages as outage_rows
from zkdash.store.queries import Upsert, fetch, find_row, save
from zkdash.store.rows import Row
from zkdash.store.schema import blind_periods, outage_progress

RECONNECT_GRACE_MS = 15_000
"""A cluster that is still away this long after zkdash can see again has a problem of its own."""


class BlindPeriods:
    """Keeps the periods in memory until they are saved, because the database may be out of reach, too."""

    def __init__(self, store: Store, now: Callable[[], int]) -> None:
        self._store = store
        self._now = now
        self._blind_since: int | None = None
        self._unsaved: list[Period] = []

    def set_problem(self, problem: OwnProblem | None) -> None:
        if problem is not None and self._blind_since is None:
            self._blind_since = self._now() - round(problem.unnoticed_s * 1000)
        elif problem is None and self._blind_since is not None:
            self._unsaved.append(Period(self._blind_since, self._now()))
            self._blind_since = None

    def discard(self) -> None:
        """Forget what isn't saved, because another replica was watching."""
        self._unsaved.clear()
        self._blind_since = None

    async def save(self) -> None:
        """Save the periods so far. Raises StoreUnavailable."""
        ended_count = len(self._unsaved)
        rows = [{"started_at": period.start, "ended_at": period.end} for period in self.list_unsaved()]
        if rows:
            await self._store.write(save, Upsert(blind_periods, rows))
            del self._unsaved[:ended_count]

    async def read(self, since: int) -> list[Period]:
        """Return at least the periods after a time (UTC ms), in order. Raises StoreUnavailable."""
        unsaved = self.list_unsaved()
        rows = await self._store.read(fetch, outage_rows.select_blind_periods(), {"since": since})
        return merge_blind_periods(unsaved, rows)

    async def covers(self, start: int, end: int) -> bool | None:
        """Return whether zkdash was blind throughout; None if that wasn't recorded yet. Raises StoreUnavailable."""
        blind = await self.read(start)
        if was_blind_at(blind, start):
            # A restart interrupts the record of being offline, until the new process notices it again.
            run_rows = await self._store.read(fetch, event_rows.select_runs_alive_since(start))
            restarts = [Period(before["alive_at"], after["started_at"]) for before, after in pairwise(run_rows)]
            excused = [Period(period.start, period.end + RECONNECT_GRACE_MS) for period in (*blind, *restarts)]
            return not subtract_periods([Period(start, end)], excused)

        progress = await self._store.read(find_row, outage_progress)
        return None if progress is None or start < progress["started_at"] else False

    async def find_start(self, at: int) -> int:
        """Return since when zkdash had been blind at a time (UTC ms), or else that time. Raises StoreUnavailable."""
        return next((period.start for period in await self.read(at) if was_blind_at([period], at)), at)

    def list_unsaved(self) -> list[Period]:
        ongoing = [] if self._blind_since is None else [Period(self._blind_since, self._now())]
        return merge_periods([*self._unsaved, *ongoing])


def was_blind_at(blind: Iterable[Period], at: int) -> bool:
    return any(period.start <= at <= period.end for period in blind)


def merge_blind_periods(unsaved: Sequence[Period], rows: Sequence[Row]) -> list[Period]:
    """List the `unsaved` ones before reading the rows, because they may be saved meanwhile."""
    return merge_periods([*unsaved, *(Period(row["started_at"], row["ended_at"]) for row in rows)])
