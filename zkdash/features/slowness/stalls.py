"""Notice single writes to the transaction log that take seconds. An average hides them among the quick ones. Pure."""

from __future__ import annotations

from dataclasses import dataclass

from zkdash.common.clock import format_duration
from zkdash.ensemble.samples import Sample, ServerRole, get_metric
from zkdash.features.slowness.causes import Slowness

LONGEST_SYNC_METRIC = "max_fsynctime"
MIN_STALL_MS = 1000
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
        return Slowness(
            cause="stalls",
            servers=(self.server,),
            text=self.describe(),
            weight=self.longest_ms / MIN_STALL_MS,
            felt=self.felt,
        )


@dataclass(frozen=True, slots=True)
class _SyncTimes:
    """The time that all writes have taken, and the longest one (None if unknown), since the server started."""

    at: int
    total_ms: float
    longest_ms: float | None


class StallWatch:
    """Watches the samples of one server. `requests_stuck_at` is when (UTC ms) its clients last hung.

    A server only reports its longest write so far. A shorter stall shows in quick probes: requests wait, and the last
    transaction stays the same.
    """

    def __init__(self) -> None:
        self.last_stall: Stall | None = None
        self.requests_stuck_at = 0
        self._last_sync_times: _SyncTimes | None = None
        self._first_waiting_sample: Sample | None = None
        """The first of the latest quick samples with waiting requests and the same zxid."""

    def add_sample(self, sample: Sample, any_server_stuck_at: int = 0) -> None:
        """Add a sample. `any_server_stuck_at` is the last `requests_stuck_at` of all servers."""
        if not sample.ok:
            self._first_waiting_sample = None
        elif sample.full:
            self._add_full_sample(sample, max(any_server_stuck_at, self.requests_stuck_at))
        else:
            self._add_quick_sample(sample)

    def _add_quick_sample(self, sample: Sample) -> None:
        if sample.zxid is None or not sample.metrics.get("outstanding_requests"):
            self._first_waiting_sample = None
        elif self._first_waiting_sample is None or self._first_waiting_sample.zxid != sample.zxid:
            self._first_waiting_sample = sample
        elif sample.at - self._first_waiting_sample.at >= MIN_STALL_MS:
            self.requests_stuck_at = sample.at

    def _add_full_sample(self, sample: Sample, any_server_stuck_at: int) -> None:
        total_ms = get_metric(sample.metrics, "sum_fsynctime")
        if total_ms is None:
            return

        before = self._last_sync_times
        after = _SyncTimes(at=sample.at, total_ms=total_ms, longest_ms=sample.metrics.get(LONGEST_SYNC_METRIC))
        self._last_sync_times = after
        if before is None:
            return

        sync_ms_in_between = after.total_ms - before.total_ms
        longest_ms = sync_ms_in_between if after.longest_ms is None else min(sync_ms_in_between, after.longest_ms)
        is_new_maximum = (after.longest_ms or 0) > (before.longest_ms or 0)
        # A write is counted when it ends, so it may have begun before the last full sample.
        stall_began_after = max(before.at - longest_ms, self.last_stall.at if self.last_stall else 0)
        were_requests_stuck = self.requests_stuck_at > stall_began_after
        if longest_ms >= MIN_STALL_MS and (is_new_maximum or were_requests_stuck):
            felt = any_server_stuck_at > stall_began_after or sample.role is ServerRole.STANDALONE
            self.last_stall = Stall(server=sample.server, at=sample.at, longest_ms=longest_ms, felt=felt)
