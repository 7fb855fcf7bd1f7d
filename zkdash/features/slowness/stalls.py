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
    """A write that took up to `longest_ms`, and when (UTC ms) zkdash noticed it."""

    server: str
    noticed_at: int
    longest_ms: float
    makes_clients_wait: bool

    def describe(self) -> str:
        longest = format_duration(round(self.longest_ms, -2))  # to tenths of a second
        text = f"the disk on {self.server} stalled: a single fsync took up to {longest}"
        return f"{text}, and clients had to wait" if self.makes_clients_wait else text

    def to_cause(self) -> Slowness:
        return Slowness(
            kind="stalls",
            servers=(self.server,),
            text=self.describe(),
            ratio_to_limit=self.longest_ms / MIN_STALL_MS,
            makes_clients_wait=self.makes_clients_wait,
            wait_ms=self.longest_ms,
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
        self._first_sample_with_waiting_requests: Sample | None = None
        """The first of the latest quick samples with waiting requests and the same zxid."""

    def add_sample(self, sample: Sample, any_server_stuck_at: int = 0) -> None:
        """Add a sample. `any_server_stuck_at` is the last `requests_stuck_at` of all servers."""
        if not sample.ok:  # it's not known whether requests went on waiting
            self._first_sample_with_waiting_requests = None
        elif sample.full:  # it has all metrics
            self._add_full_sample(sample, max(any_server_stuck_at, self.requests_stuck_at))
        else:
            self._add_quick_sample(sample)

    def _add_quick_sample(self, sample: Sample) -> None:
        if sample.zxid is None or not sample.metrics.get("outstanding_requests"):
            self._first_sample_with_waiting_requests = None
            return

        # Requests are stuck if they keep waiting while the last transaction (zxid) stays the same.
        first_sample = self._first_sample_with_waiting_requests
        if first_sample is None or first_sample.zxid != sample.zxid:
            self._first_sample_with_waiting_requests = sample
        elif sample.at - first_sample.at >= MIN_STALL_MS:
            self.requests_stuck_at = sample.at

    def _add_full_sample(self, sample: Sample, any_server_stuck_at: int) -> None:
        total_ms = get_metric(sample.metrics, "sum_fsynctime")
        if total_ms is None:
            return

        sync_times = _SyncTimes(at=sample.at, total_ms=total_ms, longest_ms=sample.metrics.get(LONGEST_SYNC_METRIC))
        if self._last_sync_times is not None:
            self._note_stall_if_any(sample, self._last_sync_times, sync_times, any_server_stuck_at)
        self._last_sync_times = sync_times

    def _note_stall_if_any(
        self, sample: Sample, earlier_times: _SyncTimes, later_times: _SyncTimes, any_server_stuck_at: int
    ) -> None:
        # A write in between took no longer than all of them together, or than the longest since the server started.
        longest_write_ms = later_times.total_ms - earlier_times.total_ms
        if later_times.longest_ms is not None:
            longest_write_ms = min(longest_write_ms, later_times.longest_ms)

        # A write is counted when it ends, so it may have begun before the last full sample.
        last_stall_at = self.last_stall.noticed_at if self.last_stall else 0
        stall_began_after = max(earlier_times.at - longest_write_ms, last_stall_at)

        # Many quick writes add up too, so it takes one of these signs that it was a single one.
        is_new_maximum = (later_times.longest_ms or 0) > (earlier_times.longest_ms or 0)
        were_requests_stuck = self.requests_stuck_at > stall_began_after
        if longest_write_ms >= MIN_STALL_MS and (is_new_maximum or were_requests_stuck):
            is_only_server = sample.role is ServerRole.STANDALONE
            self.last_stall = Stall(
                server=sample.server,
                noticed_at=sample.at,
                longest_ms=longest_write_ms,
                makes_clients_wait=is_only_server or any_server_stuck_at > stall_began_after,
            )
