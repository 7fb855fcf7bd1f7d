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
    """What a server does. `rates` are the increases of its counters per second. Paths are top-level znodes.

    `probe_durations_ms` are those of zkdash's quick probes. `rate_by_client` has requests per second, if known.
    `longest_sync_ms` is the longest write to its transaction log since it started, 0 if unknown.
    """

    rates: Mapping[str, float] = field(default_factory=dict)
    role: ServerRole = ServerRole.UNKNOWN
    probe_durations_ms: Sequence[float] = ()
    load_by_path: Mapping[str, PathLoad] = field(default_factory=dict)
    rate_by_client: Mapping[str, float] = field(default_factory=dict)
    longest_sync_ms: float = 0.0

    def get_rate(self, counter: str) -> float:
        return self.rates.get(counter, 0.0)

    @property
    def writes_per_s(self) -> float:
        """The writes of this server's own clients."""
        return self.get_rate("cnt_updatelatency")  # the count of ZooKeeper's summary of write latencies

    def get_unusual_threshold(self, counter: str, *, at_least: float) -> float:
        """Return from which rate on a counter is unusual, if this activity is the usual one; infinite if unknown."""
        if counter not in self.rates:
            return math.inf
        usual_rate = max(self.rates[counter], 1.0)
        return max(at_least, UNUSUAL_LOAD_FACTOR * usual_rate)

    def get_mean(self, metric: str) -> float:
        """Return the average of a duration (ms) or number, 0 if there was none."""
        count = self.get_rate(f"cnt_{metric}")
        return self.get_rate(f"sum_{metric}") / count if count > 0 else 0.0

    def get_probe_quantile_ms(self, fraction: float) -> float:
        """Return the duration (ms) that this fraction of the quick probes stayed below; 0 if there were too few."""
        if len(self.probe_durations_ms) < MIN_PROBES:
            return 0.0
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
IDLE_BASELINES = (IDLE_ACTIVITY, Activity({**IDLE_ACTIVITY.rates, "cnt_proposal_latency": 1.0}))
"""Two servers without load, the second with messages from the leader that take no time. Nothing is slow that isn't slow
compared with any of them.
"""


def measure_activity(before: Sample, after: Sample, probe_durations_ms: Sequence[float] = ()) -> Activity | None:
    """Return what a server did between two full samples, None if it has restarted or doesn't report it."""
    elapsed_s = (after.at - before.at) / 1000
    if elapsed_s <= 0:
        return None

    rates = {}
    for counter in COUNTERS:
        old_value = get_metric(before.metrics, counter)
        new_value = get_metric(after.metrics, counter)
        if old_value is not None and new_value is not None:
            rates[counter] = (new_value - old_value) / elapsed_s

    # Only counts show a restart. A sum of durations may fall while the server runs: seen with ZooKeeper 3.8.0.
    count_rates = [rate for counter, rate in rates.items() if not counter.startswith("sum_")]
    has_restarted = any(rate < 0 for rate in count_rates)
    if not count_rates or has_restarted:
        return None

    return Activity(
        rates=rates,
        role=after.role,
        probe_durations_ms=probe_durations_ms,
        load_by_path=_measure_load_by_path(before, after, elapsed_s),
        longest_sync_ms=after.metrics.get(LONGEST_SYNC_METRIC, 0.0),
    )


def _measure_load_by_path(before: Sample, after: Sample, elapsed_s: float) -> dict[str, PathLoad]:
    """Return the load per second below each top-level znode. A server lists one only after its first request."""
    # If the earlier list was complete, a path that it lacks had no requests until then.
    reports_paths = bool(before.paths or get_metric(before.metrics, "cnt_readlatency"))
    was_list_complete = reports_paths and len(before.paths) < MAX_PATHS

    load_by_path = {}
    for path, load in after.paths.items():
        if path in before.paths or was_list_complete:
            earlier_load = before.paths.get(path, PathLoad())
            load_by_path[path] = PathLoad(
                reads=(load.reads - earlier_load.reads) / elapsed_s,
                writes=(load.writes - earlier_load.writes) / elapsed_s,
                read_bytes=(load.read_bytes - earlier_load.read_bytes) / elapsed_s,
                written_bytes=(load.written_bytes - earlier_load.written_bytes) / elapsed_s,
            )
    return load_by_path
