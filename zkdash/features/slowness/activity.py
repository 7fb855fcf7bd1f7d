"""What a server does at present, from the growth of its counters. Pure.

Durations are those of the present, because servers report sums and counts.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from zkdash.ensemble.samples import Sample, ServerRole, get_metric
from zkdash.features.slowness.stalls import LONGEST_SYNC
from zkdash.zookeeper.admin import PathLoad
from zkdash.zookeeper.admin.stats import MAX_PATHS

RECEIVED = "packets_received"
CONNECTED = "connection_request_count"
"""Counts the connections that ask for a session, a new one or their old one."""
RESUMED = "connection_revalidate_count"
"""Counts the connections that ask for their old session."""
DURATION_METRICS = ("fsynctime", "quorum_ack_latency", "proposal_latency", "updatelatency", "readlatency")
WATCH_METRICS = ("node_changed_watch_count", "node_children_watch_count")
COUNTERS = (
    *(f"sum_{name}" for name in (*DURATION_METRICS, *WATCH_METRICS)),
    *(f"cnt_{name}" for name in (*DURATION_METRICS, *WATCH_METRICS)),
    RECEIVED,
    CONNECTED,
    RESUMED,
    "response_bytes",
    "request_throttle_wait_count",
)
MIN_PROBES = 10
"""Fewer quick probes say nothing about pauses: a single late answer may be zkdash's own fault."""
UNUSUAL_LOAD_FACTOR = 5
"""Load is unusual if it's this many times as high as usual."""


@dataclass(frozen=True, slots=True)
class Activity:
    """What a server does. `rates` are the increases of its counters per second, `paths` those of top-level znodes.

    `probes` are the durations (ms) of zkdash's quick probes, `clients` the requests per second by client, if known.
    `longest_sync_ms` is the longest write to its transaction log since it started, 0 if unknown.
    """

    rates: Mapping[str, float] = field(default_factory=dict)
    role: ServerRole = ServerRole.UNKNOWN
    probes: Sequence[float] = ()
    paths: Mapping[str, PathLoad] = field(default_factory=dict)
    clients: Mapping[str, float] = field(default_factory=dict)
    longest_sync_ms: float = 0.0

    def rate(self, name: str) -> float:
        return self.rates.get(name, 0.0)

    def weigh_increase(self, name: str, current_rate: float, min_rate: float) -> float:
        """Return how clearly a rate is higher than this one: at least 1 if it is. Below `min_rate`, none matters."""
        if name not in self.rates:
            return 0.0
        unusual_rate = UNUSUAL_LOAD_FACTOR * max(self.rates[name], 1.0)
        return current_rate / max(min_rate, unusual_rate)

    def mean(self, name: str) -> float:
        """Return the average of a duration (ms) or number, 0 if there was none."""
        count = self.rate(f"cnt_{name}")
        return self.rate(f"sum_{name}") / count if count > 0 else 0.0

    def probe_quantile_ms(self, share: float) -> float:
        """Return the duration (ms) that this share of the quick probes stayed below; 0 if there were too few."""
        if len(self.probes) < MIN_PROBES:
            return 0.0
        index = min(int(share * len(self.probes)), len(self.probes) - 1)
        return sorted(self.probes)[index]


Activities = Mapping[str, Activity]
"""Activities by server."""
IDLE = Activity(dict.fromkeys(COUNTERS, 0.0))
IDLE_BASELINES = (IDLE, Activity({**IDLE.rates, "cnt_proposal_latency": 1.0}))
"""Two servers without load, the second with messages from the leader that take no time. Nothing is slow that isn't slow
compared with any of them.
"""


def measure_activity(before: Sample, after: Sample, probes: Sequence[float] = ()) -> Activity | None:
    """Return what a server did between two full samples, None if it has restarted or doesn't report it."""
    seconds = (after.at - before.at) / 1000
    if seconds <= 0:
        return None

    rates = {}
    for name in COUNTERS:
        old_value = get_metric(before.metrics, name)
        new_value = get_metric(after.metrics, name)
        if old_value is not None and new_value is not None:
            rates[name] = (new_value - old_value) / seconds

    # Only counts show a restart. A sum of durations may fall while the server runs: seen with ZooKeeper 3.8.0.
    count_rates = [rate for name, rate in rates.items() if not name.startswith("sum_")]
    if not count_rates or min(count_rates) < 0:
        return None

    return Activity(
        rates=rates,
        role=after.role,
        probes=probes,
        paths=_measure_paths(before, after, seconds),
        longest_sync_ms=after.metrics.get(LONGEST_SYNC, 0.0),
    )


def _measure_paths(before: Sample, after: Sample, seconds: float) -> dict[str, PathLoad]:
    """Return the load per second below each top-level znode. A server lists one only after its first request."""
    has_listed_all = len(before.paths) < MAX_PATHS and (before.paths or get_metric(before.metrics, "cnt_readlatency"))

    loads = {}
    for path, load in after.paths.items():
        if path in before.paths or has_listed_all:
            earlier = before.paths.get(path, PathLoad())
            loads[path] = PathLoad(*((new - old) / seconds for old, new in zip(earlier, load, strict=True)))
    return loads
