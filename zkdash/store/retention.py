"""Delete old rows once a night."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass

from zkdash.common.bus import HOUSEKEEPING, Bus, Subscriber
from zkdash.common.clock import now_ms
from zkdash.common.services import Service
from zkdash.common.spans import DAY_MS
from zkdash.config import Config
from zkdash.store import Store, prune
from zkdash.store.schema import Connection

Deletion = Callable[[Connection, int, int], Awaitable[int]]
"""Deletes rows from before a time (UTC ms), at most a number of them, and returns how many it has deleted."""


@dataclass(frozen=True, slots=True)
class _Policy:
    deletions: tuple[Deletion, ...]
    days: Callable[[Config], int]


class Retention(Service):
    """Deletes what is older than the configuration allows."""

    def __init__(self, bus: Bus, store: Store, config: Callable[[], Config], now: Callable[[], int] = now_ms) -> None:
        self._bus = bus
        self._store = store
        self._config = config
        self._now = now
        self._policies: list[_Policy] = []

    def add(self, *deletions: Deletion, days: Callable[[Config], int]) -> None:
        """Run these deletions every night, for rows that are older than so many `days`."""
        self._policies.append(_Policy(deletions, days))

    def subscribers(self) -> Iterable[Subscriber]:
        yield HOUSEKEEPING.subscriber(self._bus, self._on_housekeeping)

    async def _on_housekeeping(self, _message: str) -> None:
        for policy in self._policies:
            cutoff = self._now() - policy.days(self._config()) * DAY_MS
            await prune(self._store, cutoff, *policy.deletions)
