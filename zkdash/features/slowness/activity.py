"""What a server does at present, from the growth of its counters. Pure.

Durations are those of the present, because servers report sums and counts.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from zkdash.ensemble.samples import Sample, ServerRole, get_metric
from zkdash.features.slowness.stalls import LONGEST_SYNC_METRIC
from zkdash.zookeeper.admin import PathLoad
from zkdash.zookeeper.admin.stats import MAX_PATHS

REQUESTS_METRIC = "packets_received"
CONNECTS_METRIC = "connection_request_count"
"""Counts the connections that ask for a session, a new one or their old one."""
RESUMED_SESSIONS_METRIC = "connection_revalidate_count"
"""Counts the connections that ask for their old session."""
DURATION_METRICS = ("fsynctime", "quorum_ack_latency", "proposal_latency", "updatelatency", "readlatency")
WATCH_METRICS = ("node_changed_watch_count", "node_children_watch_count")
COUNTERS = (
    *(f"sum_{name}" for name in (*DURATION_METRICS, *WATCH_METRICS)),
    *(f"cnt_{name}" for name in (*DURATION_METRICS, *WATCH_METRICS)),
    REQUESTS_METRIC,
    CONNECTS_METRIC,
    RESUMED_SESSIONS_METRIC,
    "response_bytes",
    "request_throttle_wait_count",
)
MIN_PROBES = 10
"""Fewer quick probes say nothing about pauses: a single late answer may be zkdash's own fault."""
UNUSUAL_LOAD_FACTOR = 5
"""Load is unusual if it's this many times as high as usual."""
UNUSUAL_DURATION_FACTOR = 3
"""Something is slow if it takes this many times as long as expected."""


@dataclass(frozen=True, slots=True)
class Activity:
    """What a server does. `rate_by_counter` has the increases per second. Paths are top-level znodes.

    `probe_durations_ms` are those of zkdash's quick probes. `requests_per_s_by_client` is empty if unknown.
    `longest_sync_ms` is the longest write to its transaction log since it started, 0 if unknown.
    """

    rate_by_counter: Mapping[str, float] = field(default_factory=dict)
    role: ServerRole = ServerRole.UNKNOWN
    probe_durations_ms: Sequence[float] = ()
    load_by_path: Mapping[str, PathLoad] = field(default_factory=dict)
    requests_per_s_by_client: Mapping[str, float] = field(default_factory=dict)
    longest_sync_ms: float = 0.0

    def get_rate(self, counter: str) -> float:
        return self.rate_by_counter.get(counter, 0.0)

    @property
    def writes_per_s(self) -> float:
        """The writes of this server's own clients."""
        return self.get_rate("cnt_updatelatency")  # the count of ZooKeeper's summary of write latencies

    def compute_unusual_threshold(self, counter: str, *, at_least: float) -> float:
        """Return from which rate on a counter is unusual, if this activity is the usual one; infinite if unknown."""
        if counter not in self.rate_by_counter:
            return math.inf  # without a usual rate, no rate is unusual
        usual_rate = max(self.rate_by_counter[counter], 1.0)  # a multiple of 0 would make any rate unusual
        return max(at_least, UNUSUAL_LOAD_FACTOR * usual_rate)

    def get_mean(self, metric: str) -> float:
        """Return the average of a duration (ms) or number, 0 if there was none."""
        # For each such metric, ZooKeeper has two counters: the sum of its values, and how many there were.
        sum_per_s = self.get_rate(f"sum_{metric}")
        count_per_s = self.get_rate(f"cnt_{metric}")
        return sum_per_s / count_per_s if count_per_s > 0 else 0.0

    def get_probe_quantile_ms(self, fraction: float) -> float:
        """Return the duration (ms) that this fraction of the quick probes stayed below; 0 if there were too few."""
        if len(self.probe_durations_ms) < MIN_PROBES:
            return 0.0  # too few to tell, so the server never seems late
        index = min(int(fraction * len(self.probe_durations_ms)), len(self.probe_durations_ms) - 1)
        return sorted(self.probe_durations_ms)[index]

    @property
    def fastest_probe_ms(self) -> float:
        return self.get_probe_quantile_ms(0.0)

    @property
    def slowest_probe_ms(self) -> float:
        return self.get_probe_quantile_ms(1.0)


Activities = Mapping[str, Activity]
"""Activities by server."""
IDLE_ACTIVITY = Activity(dict.fromkeys(COUNTERS, 0.0))
IDLE_BASELINES = (IDLE_ACTIVITY, Activity({**IDLE_ACTIVITY.rate_by_counter, "cnt_proposal_latency": 1.0}))
"""Two servers without load, the second with messages from the leader that take no time. Nothing is slow that isn't slow
compared with any of them.
"""


def measure_activity(
    earlier_sample: Sample, later_sample: Sample, probe_durations_ms: Sequence[float] = (), *, with_paths: bool = True
) -> Activity | None:
    """Return what a server did between two full samples, None if it has restarted or doesn't report it."""
    elapsed_s = (later_sample.at - earlier_sample.at) / 1000
    if elapsed_s <= 0:
        return None

    rate_by_counter = {}
    for counter in COUNTERS:
        old_value = get_metric(earlier_sample.metrics, counter)
        new_value = get_metric(later_sample.metrics, counter)
        if old_value is not None and new_value is not None:
            rate_by_counter[counter] = (new_value - old_value) / elapsed_s

    # Only counts show a restart. A sum of durations may fall while the server runs: seen with ZooKeeper 3.8.0.
    count_rates = [rate for counter, rate in rate_by_counter.items() if not counter.startswith("sum_")]
    has_restarted = any(rate < 0 for rate in count_rates)
    if not count_rates or has_restarted:
        return None

    return Activity(
        rate_by_counter=rate_by_counter,
        role=later_sample.role,
        probe_durations_ms=probe_durations_ms,
        load_by_path=_measure_load_by_path(earlier_sample, later_sample, elapsed_s) if with_paths else {},
        longest_sync_ms=later_sample.metrics.get(LONGEST_SYNC_METRIC, 0.0),
    )


def _measure_load_by_path(earlier_sample: Sample, later_sample: Sample, elapsed_s: float) -> dict[str, PathLoad]:
    """Return the load per second below each top-level znode. A server lists one only after its first request."""
    # An empty list is only meaningful from a server that is new enough to count its reads.
    reports_paths = bool(earlier_sample.paths or get_metric(earlier_sample.metrics, "cnt_readlatency"))
    was_list_complete = reports_paths and len(earlier_sample.paths) < MAX_PATHS

    load_by_path = {}
    for path, load in later_sample.paths.items():
        # If the earlier list was complete, a path that it lacks had no requests until then.
        if path in earlier_sample.paths or was_list_complete:
            earlier_load = earlier_sample.paths.get(path, PathLoad())
            load_by_path[path] = PathLoad(
                reads=(load.reads - earlier_load.reads) / elapsed_s,
                writes=(load.writes - earlier_load.writes) / elapsed_s,
                read_bytes=(load.read_bytes - earlier_load.read_bytes) / elapsed_s,
                written_bytes=(load.written_bytes - earlier_load.written_bytes) / elapsed_s,
            )
    return load_by_path
