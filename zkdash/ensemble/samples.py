"""Data classes for what servers report, and functions to compare samples and measure counter growth. Pure."""

from __future__ import annotations

import enum
from collections import deque
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace
from itertools import pairwise
from typing import NamedTuple

from zkdash.zookeeper.admin import CommandFailure, FailureReason, PathLoad, Transport, is_clickhouse_keeper

_ZXID_COUNTER_BITS = 32


class ServerRole(enum.StrEnum):
    """The role that a server reports."""

    LEADER = "leader"
    FOLLOWER = "follower"
    OBSERVER = "observer"
    STANDALONE = "standalone"
    LOOKING = "looking"
    """It answers that it isn't serving: it's looking for a leader, or starting."""
    READ_ONLY = "read-only"
    """It has lost its quorum and only serves reads (readonlymode.enabled)."""
    LOAD_BALANCER = "load-balancer"
    """Several servers answer at its address in turn, and are serving."""
    UNKNOWN = "unknown"


class MemberType(enum.StrEnum):
    """A server's type in the ensemble's configuration."""

    PARTICIPANT = "participant"
    OBSERVER = "observer"
    UNKNOWN = ""


@dataclass(frozen=True, slots=True)
class Server:
    """One server of a cluster. `name` is "host:port" of its client port, unique in its cluster.

    `number` is its id in the ensemble (the N of server.N), None if unknown. `configured` is whether zkdash's
    configuration lists it, `listed` whether the ensemble itself does. `guessed` means that the client port is unknown,
    and assumed to be the same as that of the configured servers. `confirmed` is whether the ensemble lists a configured
    server at its configured address. `admin` is the address of its AdminServer's commands, "" for none.

    `other_ensemble` is the evidence that it belongs to another ensemble, "" for a member of this one. Its answers then
    only describe the other ensemble. `balanced` is whether several servers answer at this address in turn, as behind a
    load balancer. Each answer then only describes one of them.

    `is_demoted` is whether it last served as an observer, although the ensemble's list still has it as a voter.
    """

    name: str
    host: str
    port: int
    number: int | None = None
    peer: MemberType = MemberType.UNKNOWN
    admin: str = ""
    configured: bool = True
    listed: bool = False
    guessed: bool = False
    other_ensemble: str = ""
    balanced: bool = False
    confirmed: bool = False
    is_demoted: bool = False

    def with_member_type_from_role(self, role: ServerRole | None) -> Server:
        """Return the server with its member type set according to its last role, unless it's listed as an observer."""
        member_roles = ServerRole.LEADER, ServerRole.FOLLOWER, ServerRole.OBSERVER
        if self.balanced or role not in member_roles:
            return self  # the role says nothing about this server's type
        if self.peer is MemberType.OBSERVER:
            return self  # the ensemble lists it as an observer, which counts more than its last role
        if role is not ServerRole.OBSERVER:
            return replace(self, peer=MemberType.PARTICIPANT)
        is_at_listed_address = self.confirmed or not self.configured  # else it may have been taken for another member
        is_demoted = self.peer is MemberType.PARTICIPANT and is_at_listed_address
        return replace(self, peer=MemberType.OBSERVER, is_demoted=is_demoted)


@dataclass(frozen=True, slots=True)
class Sample:
    """One server's answer to a probe, or the reason why it didn't answer.

    `at` is the time (UTC ms) of the answer or the timeout, and `took_ms` how long it took. `ok` is whether the server
    is serving. If it isn't, `refusal` is the reason, and `role` is LOOKING if the server says so itself, else UNKNOWN.
    A serving load balancer also has a `refusal` if some recent requests got no answer. `way` is how most of the data
    was received. `full` marks samples of a full round, which contain all metrics, under AdminServer's names without a
    prefix, and the load of top-level znodes in `paths`. `version` looks like "3.8.4", "" if unknown. `zxid` is that of
    the last transaction, unsigned, None if unknown. A sample that `is_quiet` has no metrics (quiet_probe.py).
    `waited_ms` is how long an answer has waited for the slower servers of its round, so `at` is later by that much.
    """

    cluster: str
    server: str
    at: int
    ok: bool
    way: Transport | None = None
    role: ServerRole = ServerRole.UNKNOWN
    version: str = ""
    zxid: int | None = None
    uptime_ms: int | None = None
    metrics: Mapping[str, float] = field(default_factory=dict, repr=False)
    refusal: CommandFailure | None = None
    took_ms: float = 0.0
    full: bool = False
    paths: Mapping[str, PathLoad] = field(default_factory=dict, repr=False, compare=False)
    is_quiet: bool = False
    waited_ms: int = field(default=0, compare=False)

    @property
    def never_reached(self) -> bool:
        """Whether the server has never answered zkdash. It may still be serving (mapped ports, NAT, a firewall)."""
        return self.refusal is not None and self.refusal.kind is FailureReason.NEVER_REACHED

    @property
    def is_tls_failure(self) -> bool:
        return not self.ok and self.refusal is not None and self.refusal.is_tls_failure

    @property
    def is_from_keeper(self) -> bool:
        return is_clickhouse_keeper(self.version)

    @property
    def epoch(self) -> int | None:
        """The epoch of the last transaction: the upper half of its zxid. ClickHouse Keeper's zxid is only a counter."""
        return None if self.zxid is None or self.is_from_keeper else self.zxid >> _ZXID_COUNTER_BITS


ENSEMBLE_WIDE_METRICS = ("znode_count", "ephemerals_count", "approximate_data_size")
"""Values that are the same on every server of an ensemble."""


def drop_values_of_single_server(sample: Sample) -> Sample:
    """Return a sample from behind a load balancer, without the values that belong to a single server."""
    if not sample.ok:
        return sample
    metrics = {name: sample.metrics[name] for name in ENSEMBLE_WIDE_METRICS if name in sample.metrics}
    return replace(sample, role=ServerRole.LOAD_BALANCER, zxid=None, uptime_ms=None, metrics=metrics, paths={})


def is_quiet_round(samples: Collection[Sample]) -> bool:
    """Return whether a round has only confirmed that all servers serve as before."""
    return bool(samples) and all(sample.is_quiet for sample in samples)


def find_version_skew(samples: Mapping[str, Sample]) -> dict[str, tuple[str, ...]]:
    """Group the servers by version. Return {} if all run the same version."""
    servers_by_version: dict[str, tuple[str, ...]] = {}
    for server, sample in samples.items():
        if sample.ok and sample.version:
            servers_by_version[sample.version] = (*servers_by_version.get(sample.version, ()), server)
    return servers_by_version if len(servers_by_version) > 1 else {}


def compute_lag(leader: str | None, samples: Mapping[str, Sample]) -> dict[str, int]:
    """Return the number of transactions that each lagging server is behind. Servers in another epoch are left out."""
    if leader is None:
        return {}
    leader_zxid = samples[leader].zxid
    leader_epoch = samples[leader].epoch
    if leader_zxid is None:
        return {}

    lag_by_server = {}
    for server, sample in samples.items():
        serves_in_leaders_epoch = sample.ok and sample.epoch == leader_epoch
        if serves_in_leaders_epoch and sample.zxid is not None and sample.zxid < leader_zxid:
            lag_by_server[server] = leader_zxid - sample.zxid
    return lag_by_server


def may_have_restarted(before: Sample | None, after: Sample) -> bool:
    """Return whether a server may have restarted between two cheap samples: it isn't serving, or its count is lower."""
    if not after.ok:
        return True
    if before is None or "packets_received" not in before.metrics or "packets_received" not in after.metrics:
        return False
    return after.metrics["packets_received"] < before.metrics["packets_received"]  # a restart resets the count


def serves_as_before(before: Sample | None, after: Sample) -> bool:
    """Return whether a server has kept serving in the same role, epoch and version between two cheap samples."""
    if before is None or not before.ok or may_have_restarted(before, after):
        return False
    return (before.role, before.epoch, before.version) == (after.role, after.epoch, after.version)


PROCESS_COUNTERS = ("looking_count", "bytes_received_count", "response_bytes", "commit_count", "snap_count")
"""Counters that only decrease when the process restarts."""
PROCESS_SUMMARIES = ("startup_snap_load_time", "dbinittime", "election_time", "unavailable_time")
"""Durations for which the process reports the number of measurements and their sum (ms)."""


def can_show_restarts(sample: Sample) -> bool:
    """Return whether comparing other samples with this one can show a restart of the process."""
    if sample.uptime_ms is None:
        return False
    # In an ensemble, an election also resets the uptime, so a counter of the process is needed as well.
    return sample.role is ServerRole.STANDALONE or any(name in sample.metrics for name in PROCESS_COUNTERS)


def has_restarted(before: Sample | None, after: Sample, slack_ms: int = 2_000) -> bool:
    """Return whether the process is known to have restarted between two samples.

    A lower uptime only proves a restart of a standalone server. In an ensemble, the uptime also starts again with every
    election, because it's the time since the server last began to serve. There, a counter of the process must have been
    reset, too. Changes of the start time up to `slack_ms` plus the time that the answer took are ignored.
    """
    if before is None or before.uptime_ms is None or after.uptime_ms is None:
        return False

    serving_since_before = before.at - before.uptime_ms
    serving_since_after = after.at - after.uptime_ms
    start_shift_ms = serving_since_after - serving_since_before
    has_kept_serving = after.uptime_ms >= before.uptime_ms and start_shift_ms <= slack_ms + after.took_ms
    if has_kept_serving:
        return False
    if before.role is after.role is ServerRole.STANDALONE:
        return True

    # In an ensemble, an election also resets the uptime. Only a counter that was reset proves a restart.
    for name in PROCESS_COUNTERS:
        if name in before.metrics and name in after.metrics and after.metrics[name] < before.metrics[name]:
            return True
    for name in PROCESS_SUMMARIES:
        if _was_reset(_get_summary(before.metrics, name), _get_summary(after.metrics, name)):
            return True
    return False


def choose_first_sample_of_process(first_so_far: Sample | None, before: Sample | None, after: Sample) -> Sample:
    """Return the first known sample of the process that has sent `after`. Of its metrics, only looking_count is kept.

    `first_so_far` is the result for the previous sample, `before`.
    """
    # In doubt, assume a new process: a sample that wrongly counts as the first one still has the right uptime. There is
    # no slack, because a server that has only just started may restart within it.
    is_same_process = can_show_restarts(after) and not has_restarted(before, after, slack_ms=0)
    if first_so_far is not None and is_same_process:
        return first_so_far
    election_metrics = {name: value for name, value in after.metrics.items() if name == "looking_count"}
    return replace(after, metrics=election_metrics)  # the other metrics would only take memory


def add_recent_latency(sample: Sample, last_full_sample: Sample | None) -> Sample:
    """Return a sample whose `avg_latency` is the average since `last_full_sample`, instead of since the start.

    `recent_latency` is that of reads or writes, whichever is higher. A sample that isn't full gets the values of the
    last full one. Servers before 3.6 report only the average since their start, which says nothing about the present.
    """
    earlier_metrics = last_full_sample.metrics if last_full_sample is not None else {}
    latest_metrics = sample.metrics if sample.full else earlier_metrics
    has_summaries = any(_get_summary(latest_metrics, name) for name in LATENCY_SUMMARIES)
    if not sample.ok or not has_summaries:
        return sample

    if sample.full:
        recent_latencies = _compute_latencies_between(earlier_metrics, sample.metrics)
    else:
        # A cheap sample has no sums to compare, so it repeats the last result.
        recent_latencies = {name: earlier_metrics[name] for name in RECENT_LATENCY_METRICS if name in earlier_metrics}
    other_metrics = {name: value for name, value in sample.metrics.items() if name not in RECENT_LATENCY_METRICS}
    return replace(sample, metrics=other_metrics | recent_latencies)


def _compute_latencies_between(earlier: Mapping[str, float], later: Mapping[str, float]) -> dict[str, float]:
    increases = []
    for name in LATENCY_SUMMARIES:
        before = _get_summary(earlier, name)
        after = _get_summary(later, name)
        if before and after and not _was_reset(before, after):
            increases.append(_Summary(after.measurement_count - before.measurement_count, after.total - before.total))

    averages = [growth.total / growth.measurement_count for growth in increases if growth.measurement_count]
    if not averages:
        return {}
    total_ms = sum(growth.total for growth in increases)
    request_count = sum(growth.measurement_count for growth in increases)
    return {"recent_latency": max(averages), "avg_latency": total_ms / request_count}


LATENCY_SUMMARIES = ("readlatency", "updatelatency")
RECENT_LATENCY_METRICS = ("avg_latency", "recent_latency")


class _Summary(NamedTuple):
    """One of ZooKeeper's summary metrics: how many values were measured, and their sum."""

    measurement_count: float
    total: float


def _get_summary(metrics: Mapping[str, float], name: str) -> _Summary | None:
    measurement_count = get_metric(metrics, f"cnt_{name}")
    total = get_metric(metrics, f"sum_{name}")
    if measurement_count is None or total is None:
        return None
    return _Summary(measurement_count, total)


def get_metric(metrics: Mapping[str, float], name: str) -> float | None:
    """Return a metric, None if unknown."""
    if name in metrics:
        return metrics[name]

    # With Prometheus as metrics provider, sum_x is called x_sum, and cnt_x is called x_count.
    prefix, _, summary_name = name.partition("_")
    if prefix not in _PROMETHEUS_SUFFIX_BY_PREFIX:
        return None
    return metrics.get(f"{summary_name}_{_PROMETHEUS_SUFFIX_BY_PREFIX[prefix]}")


_PROMETHEUS_SUFFIX_BY_PREFIX = {"sum": "sum", "cnt": "count"}


def _was_reset(before: _Summary | None, after: _Summary | None) -> bool:
    """Return whether a summary was reset: it has decreased, or the sum has changed without a new measurement."""
    if before is None or after is None:
        return False
    if after.measurement_count == before.measurement_count:
        return after.total != before.total  # without a reset, the sum only changes with a new measurement
    return after.measurement_count < before.measurement_count or after.total < before.total


MAX_GAP_MS = 300_000
"""After a longer gap, a counter's rate isn't meaningful."""
COUNTER_RETENTION_MS = 420_000
"""A little more than the longest window of a rule."""


CHARTED_METRICS = (
    "up", "took_ms", "zxid", "avg_latency", "sync_latency", "commit_latency", "min_latency", "max_latency",
    "outstanding_requests", "packets_received", "packets_sent", "num_alive_connections", "znode_count", "watch_count",
    "ephemerals_count", "approximate_data_size", "sum_fsynctime", "cnt_fsynctime", "sum_snapshottime",
    "cnt_snapshottime", "sum_election_time", "cnt_election_time", "sum_jvm_pause_time_ms", "cnt_jvm_pause_time_ms",
    "heap_used", "heap_max", "open_file_descriptor_count", "max_file_descriptor_count", "synced_followers",
    "pending_syncs", "sum_readlatency", "cnt_readlatency", "sum_updatelatency", "cnt_updatelatency",
    "sum_proposal_latency", "cnt_proposal_latency", "sum_node_changed_watch_count", "response_bytes", "disk_bytes",
)  # fmt: skip
"""The metrics with a history. `up` is 1 if the server is serving, else 0, and `zxid` counts transactions."""
_COUNTER_PREFIXES = ("sum_", "cnt_", "packets_", "response_", "zxid")
COUNTERS = frozenset(name for name in CHARTED_METRICS if name.startswith(_COUNTER_PREFIXES))
"""The metrics that are shown as increases per second."""


def compute_counter_increase(before: float, after: float) -> float:
    """Return the increase of a counter. A value lower than before means that the counter was reset to 0."""
    if after < before:
        return after  # it was reset, and has counted from 0 since
    return after - before


class _CounterValues(NamedTuple):
    at: int
    by_name: Mapping[str, float]


class CounterGrowth(NamedTuple):
    """By how much a counter has grown (None if unknown), and in what time."""

    amount: float | None
    observed_ms: int


class Counters:
    """Keeps the recent values of some counters, for all servers of one cluster."""

    def __init__(self, names: Collection[str]) -> None:
        self._counter_names = tuple(names)
        self._history_by_server: dict[str, deque[_CounterValues]] = {}

    def add(self, sample: Sample) -> None:
        """Add a full sample. It's ignored unless it's newer than the last one."""
        history = self._history_by_server.setdefault(sample.server, deque())
        if history and sample.at <= history[-1].at:
            return

        values = {name: sample.metrics[name] for name in self._counter_names if name in sample.metrics}
        history.append(_CounterValues(sample.at, values))
        while history[0].at < sample.at - COUNTER_RETENTION_MS:
            history.popleft()

    def shift_times(self, by_ms: int) -> None:
        """Shift the times of all samples after the wall clock was set."""
        self._history_by_server = {
            server: deque(_CounterValues(at + by_ms, metrics) for at, metrics in history)
            for server, history in self._history_by_server.items()
        }

    def keep_only(self, servers: Collection[str]) -> None:
        """Forget servers that have been removed."""
        self._history_by_server = {
            server: history for server, history in self._history_by_server.items() if server in servers
        }

    def compute_growth(self, server: str, name: str, window_ms: int, now: int) -> CounterGrowth:
        """Return a counter's growth in the last `window_ms`.

        The growth is never negative, because a lower value means that the counter has restarted.
        """
        points = [(at, metrics[name]) for at, metrics in self._history_by_server.get(server, ()) if name in metrics]
        count_before_window = sum(at <= now - window_ms for at, _ in points)
        points = points[max(count_before_window - 1, 0) :]  # the last one before the window is the baseline
        if len(points) < 2:
            return CounterGrowth(amount=None, observed_ms=0)

        times, values = zip(*points, strict=True)
        growth = sum(compute_counter_increase(before, after) for before, after in pairwise(values))
        return CounterGrowth(amount=growth, observed_ms=times[-1] - times[0])
