"""The rules that compare a metric of each server with a limit."""

from __future__ import annotations

from zkdash.common.spans import MINUTE_MS
from zkdash.config.rules import RuleConfig, Unit
from zkdash.rules.metric import MetricAbove, MetricBelow
from zkdash.rules.probes import WINDOW_MS, Probes
from zkdash.rules.rule import UNKNOWN, CauseGroup, Evaluation, Rule
from zkdash.zookeeper.states import Severity


class _RecentLatency(MetricAbove):
    def evaluate_server(self, probes: Probes, server: str, settings: RuleConfig) -> Evaluation:
        sample = probes.fresh_samples.get(server)
        if sample is not None and "avg_latency" in sample.metrics and "recent_latency" not in sample.metrics:
            # An incident from before this was known would never resolve.
            return Evaluation(False, summary=f"{server} doesn't report its recent latency")
        return super().evaluate_server(probes, server, settings)


class _ThreadErrors(MetricAbove):
    def evaluate_server(self, probes: Probes, server: str, settings: RuleConfig) -> Evaluation:
        disturbed_servers = {counter.server for counter in probes.elections if counter.growth > 0}
        disturbed_servers |= {name for name, at in probes.status.restarts.items() if probes.now - at < WINDOW_MS}
        if disturbed_servers - {server}:
            return UNKNOWN  # a follower that loses its leader reports such an error, too
        return super().evaluate_server(probes, server, settings)


RULES: tuple[Rule[Probes], ...] = (
    Rule(
        name="pending-syncs",
        description="Clients' sync requests wait for the leader.",
        severity="warning",
        default="off",
        on="100 for 1m",
        unit=Unit.NUMBER,
        condition=MetricAbove(
            names=("pending_syncs",),
            observed="has {} from clients",
            unit="unanswered sync request",
            advice="the leader: its outstanding requests, the network to its followers, and their disks",
        ),
        firing="has unanswered sync requests",
        resolved="answers sync requests again",
        cause=CauseGroup.OUTAGE,
        rank_in_cause=140,
    ),
    Rule(
        name="thread-errors",
        description=(
            "Errors have ended one of a server's threads in the last 5 minutes. After an election, it's "
            "unknown, because followers report the loss of their leader as such an error."
        ),
        severity="warning",
        default="0",
        unit=Unit.NUMBER,
        condition=_ThreadErrors(
            names=("unrecoverable_error_count",),
            observed="has had {} in the last 5 minutes",
            unit="error that ended a thread",
            unit_plural="errors that ended a thread",
            advice="the server's log, at “Severe unrecoverable error”",
            window_ms=WINDOW_MS,
        ),
        firing="has had an internal error on {subject}",
        resolved="has had no internal error on {subject} lately",
        cause=CauseGroup.OUTAGE,
        rank_in_cause=180,
    ),
    Rule(
        name="average-latency",
        description=(
            "The average latency of reads or of writes since the last full probe, whichever is higher, in ms."
        ),
        severity="warning or critical",
        default="100 / 1000 for 1m",
        unit=Unit.MS,
        condition=_RecentLatency(
            names=("recent_latency",),
            observed="has an average latency of {}",
            unit="ms",
            advice="outstanding requests, fsync time and the clients that send the most requests",
        ),
        firing="has high latency on {subject}",
        resolved="has normal latency on {subject} again",
        cause=CauseGroup.SLOWNESS,
        rank_in_cause=50,
    ),
    Rule(
        name="outstanding-requests",
        description="Requests wait for an answer.",
        severity="warning or critical",
        default="20 / 50 for 1m",
        unit=Unit.NUMBER,
        condition=MetricAbove(
            names=("outstanding_requests",),
            observed="has {}",
            unit="outstanding request",
            advice="fsync time, CPU and the busiest clients",
        ),
        firing="has many outstanding requests on {subject}",
        resolved="has few outstanding requests on {subject} again",
        cause=CauseGroup.SLOWNESS,
        rank_in_cause=40,
    ),
    Rule(
        name="fsync",
        description="Milliseconds of each second spent writing the transaction log to disk.",
        severity="warning",
        default="100 for 1m",
        unit=Unit.MS,
        condition=MetricAbove(
            names=("sum_fsynctime", "fsynctime_sum"),
            observed="spends {} of each second writing the transaction log",
            unit="ms",
            advice="the disk of dataLogDir, and what else writes to it",
            window_ms=MINUTE_MS,
            per_second=True,
        ),
        firing="writes its transaction log slowly on {subject}",
        resolved="writes its transaction log at normal speed on {subject} again",
        affected="Clients wait for this disk only if no majority of the servers is faster.",
        cause=CauseGroup.SLOWNESS,
        rank_in_cause=20,
    ),
    Rule(
        name="snapshot",
        description="Milliseconds of each second, over 5 minutes, spent writing snapshots.",
        severity="warning",
        default="100",
        unit=Unit.MS,
        condition=MetricAbove(
            names=("sum_snapshottime", "snapshottime_sum"),
            observed="spends {} of each second writing snapshots",
            unit="ms",
            advice="the size of the data, snapCount and the disk",
            window_ms=WINDOW_MS,
            per_second=True,
        ),
        firing="takes long to write snapshots on {subject}",
        resolved="writes snapshots at normal speed on {subject} again",
        cause=CauseGroup.SLOWNESS,
        rank_in_cause=30,
    ),
    Rule(
        name="jvm-pauses",
        description="Milliseconds of JVM pauses in the last 5 minutes.",
        severity="warning or critical",
        default="1000 / 10000",
        unit=Unit.MS,
        condition=MetricAbove(
            names=("sum_jvm_pause_time_ms", "jvm_pause_time_ms_sum"),
            observed="has spent {} in JVM pauses in the last 5 minutes",
            unit="ms",
            advice="garbage collection, swapping and the machine's CPU",
            window_ms=WINDOW_MS,
        ),
        firing="has long JVM pauses on {subject}",
        resolved="has no long JVM pauses on {subject} any more",
        cause=CauseGroup.SLOWNESS,
        rank_in_cause=10,
    ),
    Rule(
        name="throttling",
        description="Requests were throttled, dropped or rejected in the last 5 minutes.",
        severity="warning",
        default="0",
        unit=Unit.NUMBER,
        condition=MetricAbove(
            names=("throttled_ops", "stale_requests_dropped", "large_requests_rejected"),
            observed="has throttled, dropped or rejected {} in the last 5 minutes",
            unit="request",
            advice="outstanding requests, and the size of requests",
            window_ms=WINDOW_MS,
        ),
        firing="throttles or drops requests on {subject}",
        resolved="has throttled no requests on {subject} lately",
        cause=CauseGroup.SLOWNESS,
        rank_in_cause=60,
    ),
    Rule(
        name="integrity",
        description="A server has found digest mismatches in the last 5 minutes: its data is damaged.",
        severity="critical",
        default="off / 0",
        unit=Unit.NUMBER,
        condition=MetricAbove(
            names=("digest_mismatches_count",),
            observed="has found {} in the last 5 minutes",
            unit="digest mismatch",
            unit_plural="digest mismatches",
            advice="the server's log before you write or restart anything",
            window_ms=WINDOW_MS,
        ),
        firing="has damaged data on {subject}",
        resolved="has had no further digest mismatches on {subject}",
        cause=CauseGroup.DATA,
        rank_in_cause=20,
    ),
    Rule(
        name="snapshot-errors",
        description=(
            "Snapshots that somebody has requested from AdminServer have failed in the last 5 minutes. Any "
            "other failed snapshot ends the server."
        ),
        severity="warning",
        default="0",
        unit=Unit.NUMBER,
        condition=MetricAbove(
            names=("snapshot_error_count",),
            observed="has had {} in the last 5 minutes",
            unit="failed snapshot by AdminServer's command",
            unit_plural="failed snapshots by AdminServer's command",
            advice="the free space on the disk of dataDir, and the server's log",
            window_ms=WINDOW_MS,
        ),
        firing="fails to write snapshots on {subject}",
        resolved="has had no failed snapshot on {subject} lately",
    ),
    Rule(
        name="snapshot-overdue",
        description="So many transactions since the last snapshot that a restart takes long.",
        severity="warning",
        default="2000000",
        unit=Unit.NUMBER,
        condition=MetricAbove(
            names=("transactions_since_snapshot",),
            observed="has logged at least {} since its last snapshot",
            unit="transaction",
            advice="the free space on the disk of dataDir, snapCount, and the server's log",
        ),
        firing="has had no snapshot on {subject} for long",
        resolved="has a new snapshot on {subject}",
    ),
    Rule(
        name="disk-use",
        description="Old snapshots and transaction logs pile up; `autopurge` is off by default.",
        severity="warning",
        default="50GiB",
        unit=Unit.BYTES,
        condition=MetricAbove(
            names=("disk_bytes",),
            observed="has {} of snapshots and transaction logs",
            unit="bytes",
            advice="autopurge.purgeInterval, which is off by default, and the free space on the disk",
        ),
        firing="fills the disk of {subject} with snapshots and logs",
        resolved="has fewer snapshots and logs on the disk of {subject} again",
    ),
    Rule(
        name="certificate",
        description="Days until the TLS certificate of a client port expires.",
        severity="warning or critical",
        default="21 / 3",
        unit=Unit.DAYS,
        is_lower_limit=True,
        condition=MetricBelow(
            names=("certificate_days",),
            observed="has a TLS certificate that expires in {}",
            observed_if_negative="has a TLS certificate that expired {} ago",
            unit="day",
            advice="how it's renewed; most versions of ZooKeeper load a new certificate only when they start",
        ),
        firing="has a TLS certificate on {subject} that expires soon",
        resolved="has a new TLS certificate on {subject}",
    ),
    Rule(
        name="response-size",
        description=(
            "A znode or a list of children is so large that clients with the default `jute.maxbuffer` can't "
            "read it: 1 MiB, or 4 MiB before 3.6."
        ),
        severity="info",
        default="900KiB for 5m",
        unit=Unit.BYTES,
        condition=MetricAbove(
            names=("max_client_response_size",),
            observed="has sent a response of {} since it started",
            unit="bytes",
            advice="znodes with much data or many children, and the clients' JVM option -Djute.maxbuffer",
            severity=Severity.INFO,
        ),
        firing="sends very large responses on {subject}",
        resolved="sends no very large responses on {subject} any more",
    ),
    Rule(
        name="connections-rejected",
        description=(
            "A server has refused connections in the last 5 minutes (`maxClientCnxns`). [Clients](clients.md) "
            "shows who is near the limit."
        ),
        severity="warning",
        default="0",
        unit=Unit.NUMBER,
        condition=MetricAbove(
            names=("connection_rejected",),
            observed="has refused {} in the last 5 minutes",
            unit="connection",
            advice="connections by client address, against maxClientCnxns",
            window_ms=WINDOW_MS,
        ),
        firing="refuses connections on {subject}",
        resolved="has refused no connections on {subject} lately",
    ),
    Rule(
        name="connection-drops",
        description="The probability that a server drops a new connection.",
        severity="warning",
        default="0% for 1m",
        unit=Unit.PERCENT,
        condition=MetricAbove(
            names=("connection_drop_probability",),
            observed="drops {} of new connections",
            unit="%",
            advice="connection throttling in the server's configuration",
            scale=100.0,
        ),
        firing="drops new connections on {subject}",
        resolved="drops no new connections on {subject} any more",
    ),
    Rule(
        name="watches",
        description="Watches on a server.",
        severity="warning",
        default="10000 for 1m",
        unit=Unit.NUMBER,
        condition=MetricAbove(
            names=("watch_count",),
            observed="has {}",
            unit="watch",
            unit_plural="watches",
            advice="the clients with the most watches",
        ),
        firing="has too many watches on {subject}",
        resolved="has fewer watches on {subject} again",
    ),
    Rule(
        name="znodes",
        description="The number of znodes.",
        severity="warning",
        default="1000000 for 1m",
        unit=Unit.NUMBER,
        condition=MetricAbove(
            names=("znode_count",),
            observed="has {}",
            unit="znode",
            advice="the usage of the tree: where most znodes are",
        ),
        firing="has too many znodes",
        resolved="has fewer znodes again",
    ),
    Rule(
        name="data-size",
        description="The approximate size of the data of all znodes.",
        severity="warning",
        default="1GiB for 1m",
        unit=Unit.BYTES,
        condition=MetricAbove(
            names=("approximate_data_size",),
            observed="has {} of data",
            unit="bytes",
            advice="the usage of the tree: where most of the data is",
        ),
        firing="holds too much data",
        resolved="holds a normal amount of data again",
    ),
    Rule(
        name="file-descriptors",
        description="Open files, of those that the server's process may open.",
        severity="warning",
        default="85% for 1m",
        unit=Unit.PERCENT,
        condition=MetricAbove(
            names=("open_file_descriptor_count",),
            observed="uses {} of its file descriptors",
            unit="%",
            advice="connections, and the process's limit on open files",
            percent_of="max_file_descriptor_count",
        ),
        firing="is running out of file descriptors on {subject}",
        resolved="has enough file descriptors on {subject} again",
    ),
    Rule(
        name="heap",
        description="Used heap, if the server has Prometheus as its `metricsProvider`.",
        severity="warning",
        default="80% for 5m",
        unit=Unit.PERCENT,
        condition=MetricAbove(
            names=("heap_used",),
            observed="uses {} of its heap",
            unit="%",
            advice="the size of the data and -Xmx",
            percent_of="heap_max",
        ),
        firing="is running out of heap on {subject}",
        resolved="has enough free heap on {subject} again",
    ),
    Rule(
        name="jvm-deadlock",
        description="Deadlocked threads, if the server has Prometheus as its `metricsProvider`.",
        severity="critical",
        default="off / 0",
        unit=Unit.NUMBER,
        condition=MetricAbove(
            names=("jvm_threads_deadlocked",),
            observed="has {}",
            unit="deadlocked thread",
            advice="a thread dump of the server",
        ),
        firing="has deadlocked threads in {subject}",
        resolved="has no deadlocked threads in {subject} any more",
    ),
)
