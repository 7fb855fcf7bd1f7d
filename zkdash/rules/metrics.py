"""The rules that compare a metric of each server with a limit."""

from __future__ import annotations

from zkdash.common.events import Severity
from zkdash.common.spans import MINUTE_MS
from zkdash.config.rules import RuleConfig, Unit
from zkdash.rules.metric import MetricAbove, MetricBelow
from zkdash.rules.probes import WINDOW_MS, Probes
from zkdash.rules.rule import UNKNOWN, CauseGroup, Evaluation, Rule


class _RecentLatency(MetricAbove):
    def evaluate_server(self, probes: Probes, server: str, settings: RuleConfig) -> Evaluation:
        sample = probes.fresh_samples.get(server)
        if sample is not None and "avg_latency" in sample.metrics and "recent_latency" not in sample.metrics:
            # An incident from before this was known would never resolve.
            return Evaluation.unwatched(f"{server} doesn't report its recent latency")
        return super().evaluate_server(probes, server, settings)


class _ThreadErrors(MetricAbove):
    def evaluate_server(self, probes: Probes, server: str, settings: RuleConfig) -> Evaluation:
        have_others_elected = any(counter.growth > 0 and counter.server != server for counter in probes.elections)
        has_any_restarted = any(probes.now - at < WINDOW_MS for at in probes.status.restarts.values())
        if have_others_elected or has_any_restarted:
            return UNKNOWN  # a follower that loses its leader reports such an error, too
        return super().evaluate_server(probes, server, settings)


RULES: tuple[Rule[Probes], ...] = (
    Rule(
        name="pending-syncs",
        title="pending syncs",
        description="Client sync requests that are waiting for the leader.",
        severity="warning",
        default="off",
        on="100 for 1m",
        unit=Unit.NUMBER,
        condition=MetricAbove(
            names=("pending_syncs",),
            observed="has {} from clients",
            unit="pending sync request",
            advice="the leader's outstanding requests, the network to its followers, and their disks",
        ),
        firing="has pending sync requests",
        resolved="is responding to sync requests again",
        cause=CauseGroup.OUTAGE,
        rank_in_cause=140,
    ),
    Rule(
        name="thread-errors",
        title="thread errors",
        description=(
            "Unrecoverable errors that killed a server thread in the last 5 minutes. "
            "Not evaluated after an election or a restart."
        ),
        severity="warning",
        default="0",
        unit=Unit.NUMBER,
        condition=_ThreadErrors(
            names=("unrecoverable_error_count",),
            observed="has had {} in the last 5 minutes",
            unit="unrecoverable error",
            advice="the server log for “Severe unrecoverable error”",
            window_ms=WINDOW_MS,
        ),
        firing="has had an internal error on {subject}",
        resolved="has had no recent internal errors on {subject}",
        cause=CauseGroup.OUTAGE,
        rank_in_cause=180,
        looks_back=True,
    ),
    Rule(
        name="average-latency",
        title="high latency",
        description=("Average read or write latency since the last full probe, whichever is higher, in ms."),
        severity="warning or critical",
        default="100 / 1000 for 1m",
        unit=Unit.MS,
        condition=_RecentLatency(
            names=("recent_latency",),
            observed="has an average latency of {}",
            unit="ms",
            advice="outstanding requests, fsync time and the busiest clients",
        ),
        firing="has high latency on {subject}",
        resolved="has normal latency on {subject} again",
        cause=CauseGroup.SLOWNESS,
        rank_in_cause=50,
    ),
    Rule(
        name="outstanding-requests",
        title="request backlog",
        description="Requests that are queued on a server.",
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
        title="slow fsync",
        description="Time spent syncing the transaction log to disk, in ms per second.",
        severity="warning",
        default="100 for 1m",
        unit=Unit.MS,
        condition=MetricAbove(
            names=("sum_fsynctime", "fsynctime_sum"),
            observed="is spending {} per second on fsync",
            unit="ms",
            advice="the dataLogDir disk, and what else is writing to it",
            window_ms=MINUTE_MS,
            per_second=True,
        ),
        firing="has slow fsync on {subject}",
        resolved="has normal fsync times on {subject} again",
        affected="Clients only wait for this disk if there is no quorum of faster servers.",
        cause=CauseGroup.SLOWNESS,
        rank_in_cause=20,
    ),
    Rule(
        name="snapshot",
        title="slow snapshots",
        description="Time spent writing snapshots, in ms per second, averaged over 5 minutes.",
        severity="warning",
        default="100",
        unit=Unit.MS,
        condition=MetricAbove(
            names=("sum_snapshottime", "snapshottime_sum"),
            observed="is spending {} per second writing snapshots",
            unit="ms",
            advice="the data size, snapCount and the disk",
            window_ms=WINDOW_MS,
            per_second=True,
        ),
        firing="has slow snapshots on {subject}",
        resolved="has normal snapshot times on {subject} again",
        cause=CauseGroup.SLOWNESS,
        rank_in_cause=30,
        looks_back=True,
    ),
    Rule(
        name="jvm-pauses",
        title="JVM pauses",
        description="Total JVM pause time in the last 5 minutes, in ms.",
        severity="warning or critical",
        default="1000 / 10000",
        unit=Unit.MS,
        condition=MetricAbove(
            names=("sum_jvm_pause_time_ms", "jvm_pause_time_ms_sum"),
            observed="has spent {} in JVM pauses in the last 5 minutes",
            unit="ms",
            advice="garbage collection, swapping and host CPU",
            window_ms=WINDOW_MS,
        ),
        firing="has long JVM pauses on {subject}",
        resolved="no longer has long JVM pauses on {subject}",
        cause=CauseGroup.SLOWNESS,
        rank_in_cause=10,
        looks_back=True,
    ),
    Rule(
        name="throttling",
        title="throttled requests",
        description="Requests were throttled, dropped or rejected in the last 5 minutes.",
        severity="warning",
        default="0",
        unit=Unit.NUMBER,
        condition=MetricAbove(
            names=("throttled_ops", "stale_requests_dropped", "large_requests_rejected"),
            observed="has throttled, dropped or rejected {} in the last 5 minutes",
            unit="request",
            advice="outstanding requests and request sizes",
            window_ms=WINDOW_MS,
        ),
        firing="is throttling or dropping requests on {subject}",
        resolved="is no longer throttling requests on {subject}",
        cause=CauseGroup.SLOWNESS,
        rank_in_cause=60,
        looks_back=True,
    ),
    Rule(
        name="integrity",
        title="digest mismatch",
        description="Digest mismatches in the last 5 minutes: the server's data may differ from the leader's.",
        severity="critical",
        default="off / 0",
        unit=Unit.NUMBER,
        condition=MetricAbove(
            names=("digest_mismatches_count",),
            observed="has found {} in the last 5 minutes",
            unit="digest mismatch",
            unit_plural="digest mismatches",
            advice=(
                "the logs of this server and of the leader before writing or restarting anything, "
                "because either may have the damaged data"
            ),
            window_ms=WINDOW_MS,
        ),
        firing="has digest mismatches on {subject}",
        resolved="has had no further digest mismatches on {subject}",
        cause=CauseGroup.DATA,
        rank_in_cause=20,
    ),
    Rule(
        name="snapshot-errors",
        title="snapshot errors",
        description=(
            "Snapshots requested through AdminServer that failed in the last 5 minutes. Any "
            "other failed snapshot stops the server."
        ),
        severity="warning",
        default="0",
        unit=Unit.NUMBER,
        condition=MetricAbove(
            names=("snapshot_error_count",),
            observed="has had {} in the last 5 minutes",
            unit="failed AdminServer snapshot",
            advice="free space in dataDir, and the server log",
            window_ms=WINDOW_MS,
        ),
        firing="is failing to write snapshots on {subject}",
        resolved="has had no recent snapshot failures on {subject}",
        looks_back=True,
    ),
    Rule(
        name="snapshot-overdue",
        title="snapshot overdue",
        description="Transactions since the last snapshot. Too many make a restart slow.",
        severity="warning",
        default="4000000",
        unit=Unit.NUMBER,
        condition=MetricAbove(
            names=("transactions_since_snapshot",),
            observed="has logged at least {} since its last snapshot",
            unit="transaction",
            advice="free space in dataDir, snapCount and the server log",
        ),
        firing="is overdue for a snapshot on {subject}",
        resolved="has a new snapshot on {subject}",
    ),
    Rule(
        name="disk-use",
        title="high disk usage",
        description="Total size of snapshots and transaction logs. `autopurge` is off by default.",
        severity="warning",
        default="50GiB",
        unit=Unit.BYTES,
        condition=MetricAbove(
            names=("disk_bytes",),
            observed="has {} of snapshots and transaction logs",
            unit="bytes",
            advice="autopurge.purgeInterval (off by default) and free disk space",
        ),
        firing="has snapshots and logs piling up on {subject}",
        resolved="no longer has snapshots and logs piling up on {subject}",
    ),
    Rule(
        name="certificate",
        title="certificate expiring",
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
            advice="certificate renewal; most ZooKeeper versions only load a new certificate at startup",
        ),
        firing="has a TLS certificate on {subject} that expires soon",
        resolved="has a new TLS certificate on {subject}",
    ),
    Rule(
        name="response-size",
        title="large responses",
        description=(
            "The largest response that a server has sent. Clients reject responses above their `jute.maxbuffer`: "
            "by default 1 MiB, or 4 MiB before 3.6. zkdash's own reads of several znodes at once count too."
        ),
        severity="info",
        default="900KiB for 5m",
        unit=Unit.BYTES,
        condition=MetricAbove(
            names=("max_client_response_size",),
            observed="has sent a response of {} since it started, possibly to a search or export in zkdash",
            unit="bytes",
            advice="for large znodes or high child counts, and the clients' -Djute.maxbuffer",
            severity=Severity.INFO,
        ),
        firing="has sent very large responses on {subject}",
        resolved="no longer reports very large responses on {subject}",
    ),
    Rule(
        name="connections-rejected",
        title="rejected connections",
        description=(
            "A server has refused connections in the last 5 minutes (`maxClientCnxns`). See the "
            "[Clients tab](clients.md) for addresses near the limit."
        ),
        severity="warning",
        default="0",
        unit=Unit.NUMBER,
        condition=MetricAbove(
            names=("connection_rejected",),
            observed="has refused {} in the last 5 minutes",
            unit="connection",
            advice="connections per client address against maxClientCnxns",
            window_ms=WINDOW_MS,
        ),
        firing="is rejecting connections on {subject}",
        resolved="is no longer rejecting connections on {subject}",
        looks_back=True,
    ),
    Rule(
        name="connection-drops",
        title="dropped connections",
        description="The probability that a server drops a new connection.",
        severity="warning",
        default="0% for 1m",
        unit=Unit.PERCENT,
        condition=MetricAbove(
            names=("connection_drop_probability",),
            observed="is dropping {} of new connections",
            unit="%",
            advice="connection throttling in the server's configuration",
            scale=100.0,
        ),
        firing="is dropping new connections on {subject}",
        resolved="is no longer dropping new connections on {subject}",
    ),
    Rule(
        name="watches",
        title="high watch count",
        description="The number of watches on a server.",
        severity="warning",
        default="1000000 for 1m",
        unit=Unit.NUMBER,
        condition=MetricAbove(
            names=("watch_count",),
            observed="has {}",
            unit="watch",
            unit_plural="watches",
            advice="the clients with the most watches",
        ),
        firing="has too many watches on {subject}",
        resolved="no longer has too many watches on {subject}",
    ),
    Rule(
        name="znodes",
        title="high znode count",
        description="The number of znodes.",
        severity="warning",
        default="1000000 for 1m",
        unit=Unit.NUMBER,
        condition=MetricAbove(
            names=("znode_count",),
            observed="has {}",
            unit="znode",
            advice="which subtrees have the most znodes",
        ),
        firing="has too many znodes",
        resolved="no longer has too many znodes",
    ),
    Rule(
        name="data-size",
        title="large data size",
        description="The approximate total data size of all znodes.",
        severity="warning",
        default="1GiB for 1m",
        unit=Unit.BYTES,
        condition=MetricAbove(
            names=("approximate_data_size",),
            observed="has {} of data",
            unit="bytes",
            advice="which subtrees hold the most data",
        ),
        firing="holds too much data",
        resolved="no longer holds too much data",
    ),
    Rule(
        name="file-descriptors",
        title="high file descriptor usage",
        description="Open file descriptors, as a percentage of the process limit.",
        severity="warning",
        default="85% for 1m",
        unit=Unit.PERCENT,
        condition=MetricAbove(
            names=("open_file_descriptor_count",),
            observed="is using {} of its file descriptors",
            unit="%",
            advice="the connection count and the open file limit",
            percent_of="max_file_descriptor_count",
        ),
        firing="is running out of file descriptors on {subject}",
        resolved="has enough file descriptors on {subject} again",
    ),
    Rule(
        name="heap",
        title="high heap usage",
        description="Heap usage. Requires the Prometheus `metricsProvider`.",
        severity="warning",
        default="80% for 5m",
        unit=Unit.PERCENT,
        condition=MetricAbove(
            names=("heap_used",),
            observed="is using {} of its heap",
            unit="%",
            advice="the data size and -Xmx",
            percent_of="heap_max",
        ),
        firing="is running out of heap on {subject}",
        resolved="has enough free heap on {subject} again",
    ),
    Rule(
        name="jvm-deadlock",
        title="JVM deadlock",
        description="Deadlocked threads. Requires the Prometheus `metricsProvider`.",
        severity="critical",
        default="off / 0",
        unit=Unit.NUMBER,
        condition=MetricAbove(
            names=("jvm_threads_deadlocked",),
            observed="has {}",
            unit="deadlocked thread",
            advice="a thread dump of the server",
        ),
        firing="has deadlocked threads on {subject}",
        resolved="no longer has deadlocked threads on {subject}",
    ),
)
