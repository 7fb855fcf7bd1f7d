"""Notice single writes to the transaction log that take seconds. An average hides them among the quick ones. Pure."""

from __future__ import annotations

from dataclasses import dataclass

from zkdash.common.clock import format_duration
from zkdash.ensemble.samples import Sample, ServerRole, get_metric
from zkdash.features.slowness.causes import Slowness

LONGEST_SYNC = "max_fsynctime"
STALL_MS = 1000
"""From this duration on, ZooKeeper itself logs a warning about a write."""


@dataclass(frozen=True, slots=True)
class Stall:
    """A write that took up to `longest_ms`, noticed `at` this time (UTC ms). If it was `felt`, clients had to wait."""

    server: str
    at: int
    longest_ms: float
    felt: bool

    def describe(self) -> str:
        longest = format_duration(round(self.longest_ms, -2))
        text = f"the disk of {self.server} has stalled: a single write took up to {longest}"
        return f"{text}, and clients had to wait" if self.felt else text

    def to_cause(self) -> Slowness:
        return Slowness("stalls", (self.server,), self.describe(), self.longest_ms / STALL_MS, felt=self.felt)


@dataclass(frozen=True, slots=True)
class _SyncTimes:
    """The time that all writes have taken, and the longest one (None if unknown), since the server started."""

    at: int
    total_ms: float
    longest_ms: float | None


class StallWatch:
    """Watches the samples of one server. `last` is its last stall, and `stuck_at` when (UTC ms) its clients last hung.

    A server only reports its longest write so far. A shorter stall shows in quick probes: requests wait, and the last
    transaction stays the same.
    """

    def __init__(self) -> None:
        self.last: Stall | None = None
        self.stuck_at = 0
        self._times: _SyncTimes | None = None
        self._waiting: Sample | None = None
        """The first of the latest quick samples with waiting requests and the same zxid."""

    def add(self, sample: Sample, any_stuck_at: int = 0) -> None:
        """Add a sample. `any_stuck_at` is the last `stuck_at` of all servers."""
        if not sample.ok:
            self._waiting = None
        elif sample.full:
            self._add_full(sample, max(any_stuck_at, self.stuck_at))
        else:
            self._add_quick(sample)

    def _add_quick(self, sample: Sample) -> None:
        if sample.zxid is None or not sample.metrics.get("outstanding_requests"):
            self._waiting = None
        elif self._waiting is None or self._waiting.zxid != sample.zxid:
            self._waiting = sample
        elif sample.at - self._waiting.at >= STALL_MS:
            self.stuck_at = sample.at

    def _add_full(self, sample: Sample, any_stuck_at: int) -> None:
        total_ms = get_metric(sample.metrics, "sum_fsynctime")
        if total_ms is None:
            return

        before = self._times
        after = _SyncTimes(sample.at, total_ms, sample.metrics.get(LONGEST_SYNC))
        self._times = after
        if before is None:
            return

        spent_ms = after.total_ms - before.total_ms
        longest_ms = spent_ms if after.longest_ms is None else min(spent_ms, after.longest_ms)
        is_record = (after.longest_ms or 0) > (before.longest_ms or 0)
        # A write is counted when it ends, so it may have begun before the last full sample.
        since = max(before.at - longest_ms, self.last.at if self.last else 0)
        if longest_ms >= STALL_MS and (is_record or self.stuck_at > since):
            felt = any_stuck_at > since or sample.role is ServerRole.STANDALONE
            self.last = Stall(sample.server, sample.at, longest_ms, felt)
