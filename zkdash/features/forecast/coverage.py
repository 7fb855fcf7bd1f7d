"""Which checks of the forecast could be made, and why the others couldn't. Pure."""

from __future__ import annotations

import enum
from collections.abc import Collection, Hashable, Iterable, Iterator
from dataclasses import dataclass, replace

from zkdash.common.checks import CheckResult, Outcome
from zkdash.common.spans import DAY_MS
from zkdash.common.words import count, listed
from zkdash.ensemble.facts import ServerConfig
from zkdash.ensemble.verdict import EnsembleStatus
from zkdash.features.forecast.checks import Forecast
from zkdash.features.forecast.failures import get_serving_samples, group_servers_by_host, is_apache_zookeeper
from zkdash.features.forecast.history import DATA_SIZE_METRIC, HOURS_PER_DAY, History
from zkdash.features.forecast.rules import ABSENT_SERVERS_CHECK_NAME, ALL_FORECASTS_CHECK_NAME
from zkdash.zookeeper.admin import Command, find_refusing

ALL_FORECASTS_CHECK = CheckResult(check=ALL_FORECASTS_CHECK_NAME, title="Forecasts", outcome=Outcome.FINE)
ABSENT_SERVERS_CHECK = CheckResult(
    check=ABSENT_SERVERS_CHECK_NAME, title="Servers that aren't serving", outcome=Outcome.FINE
)
UNREACHABLE_SERVERS_CHECK = CheckResult(check="unreachable-servers", title="Unreachable servers", outcome=Outcome.FINE)
ELECTION_CHECK = CheckResult(check="election", title="zxid rollover", outcome=Outcome.FINE)
CLIENT_CERTIFICATES_CHECK = CheckResult(check="certificate", title="Client port TLS certificates", outcome=Outcome.FINE)
PEER_CERTIFICATES_CHECK = CheckResult(
    check="certificate between servers", title="Quorum TLS certificates", outcome=Outcome.FINE
)
REJOIN_CHECK = CheckResult(check="rejoin", title="Snapshot time vs. initLimit", outcome=Outcome.FINE)
DISK_CHECK = CheckResult(check="disk", title="Disk usage", outcome=Outcome.FINE)
DISK_GROWTH_CHECK = CheckResult(check="disk-growth", title="Disk growth", outcome=Outcome.FINE)
HEAP_CHECK = CheckResult(check="heap", title="Heap usage", outcome=Outcome.FINE)
OPEN_FILES_CHECK = CheckResult(check="files", title="File descriptors", outcome=Outcome.FINE)
SHARED_HOSTS_CHECK = CheckResult(check="quorum", title="Shared hosts", outcome=Outcome.FINE)
VERSION_CHECK = CheckResult(check="version", title="Data loss bugs", outcome=Outcome.FINE)
SEQUENCE_CHECK = CheckResult(check="sequence", title="Sequence counters", outcome=Outcome.FINE)
LONG_LISTS_CHECK = CheckResult(check="list", title="High child counts", outcome=Outcome.FINE)
LARGE_ZNODES_CHECK = CheckResult(check="znode", title="Large znodes", outcome=Outcome.FINE)
ZNODE_CHECKS = (SEQUENCE_CHECK, LONG_LISTS_CHECK, LARGE_ZNODES_CHECK)

NEEDED_METRICS = (DATA_SIZE_METRIC, "certificate_days", "disk_bytes", "heap_max", "max_file_descriptor_count")
MAX_ZNODE_COUNT_AGE_MS = 7 * DAY_MS
"""An older count of the znodes says too little about today."""
NEEDS_A_WEEK_REASON = "zkdash needs a week of history"
COUNT_ZNODES_REMEDY = "To scan them, open Znodes › Sizes at the root."


class PeerCertificateStatus(enum.Enum):
    """Whether the servers' election ports have been asked for their certificates."""

    NOT_ASKED = enum.auto()
    NO_ANSWER = enum.auto()
    ANSWERED = enum.auto()


@dataclass(frozen=True, slots=True)
class ZnodeCount:
    """The last count of all znodes: when it ended (UTC ms), and how many znodes it couldn't read."""

    at: int
    unread: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Evidence:
    """What the forecasts of a cluster were made from."""

    status: EnsembleStatus
    history: History
    now: int
    disk_limit_bytes: float | None = None
    uses_tls: bool = False
    peer_certificate_status: PeerCertificateStatus = PeerCertificateStatus.NOT_ASKED
    last_znode_count: ZnodeCount | None = None


def fingerprint_sources(status: EnsembleStatus) -> Hashable:
    """Return a value that changes when a server begins or ceases to report something that the checks need."""
    server_fingerprints = []
    for server, sample in get_serving_samples(status).items():
        config = _get_config(status, server)
        metric_names = tuple(name for name in NEEDED_METRICS if name in sample.metrics)
        setting_names = tuple(config.settings or ())
        server_fingerprints.append((server, metric_names, setting_names, config.election_port, config.refuses_conf))
    return len(status.servers), tuple(server_fingerprints)


def check_coverage(evidence: Evidence) -> list[CheckResult]:
    """Return each check that applies to a cluster: fine if it could be made. `mark_findings` adds what it found."""
    results = [
        *_report_absent_servers(evidence.status),
        *_assess_disk_coverage(evidence),
        _assess_heap_coverage(evidence),
    ]
    if evidence.uses_tls:
        results.append(_assess_client_certificate_coverage(evidence.status))
    if not evidence.status.verdict.standalone:
        results += [
            _assess_election_coverage(evidence),
            _assess_peer_certificate_coverage(evidence),
            _assess_rejoin_coverage(evidence),
            _assess_metric_coverage(OPEN_FILES_CHECK, evidence.status, "max_file_descriptor_count"),
            _assess_host_coverage(evidence.status),
            _assess_version_coverage(evidence.status),
        ]
    return results + [_assess_znode_coverage(check, evidence) for check in ZNODE_CHECKS]


def mark_findings(results: Iterable[CheckResult], forecasts: Iterable[Forecast]) -> list[CheckResult]:
    """Mark the checks that have found something. They keep what would let them see more."""
    checks_with_findings = {forecast.check for forecast in forecasts}

    marked_results = []
    for result in results:
        if result.check in checks_with_findings:
            marked_results.append(replace(result, outcome=Outcome.FINDING, reason=""))
        else:
            marked_results.append(result)
    return marked_results


def hide_znode_checks(results: Iterable[CheckResult]) -> list[CheckResult]:
    """Return the results for somebody who may not see all znodes, and so must not learn anything about the others."""
    replacement_by_check = {
        check.check: check.not_checked("you have access to only some znodes") for check in ZNODE_CHECKS
    }
    return [replacement_by_check.get(result.check, result) for result in results]


def _get_config(status: EnsembleStatus, server: str) -> ServerConfig:
    return status.server_configs.get(server, ServerConfig())


def _report_absent_servers(status: EnsembleStatus) -> Iterator[CheckResult]:
    """Yield a result for servers without data. The other checks cover only the rest."""
    serving_samples = get_serving_samples(status)
    servers_without_data = [
        server for server in status.servers if server.name not in serving_samples and not server.other_ensemble
    ]
    unreachable_servers = [
        server.name for server in servers_without_data if server.balanced or server.name in status.verdict.unreachable
    ]
    absent_servers = [server.name for server in servers_without_data if server.name not in unreachable_servers]
    if absent_servers:
        yield ABSENT_SERVERS_CHECK.not_checked(f"no data from {listed(absent_servers)}")
    if unreachable_servers:
        yield UNREACHABLE_SERVERS_CHECK.not_checked(f"no data from {listed(unreachable_servers)}")


def _assess_metric_coverage(check: CheckResult, status: EnsembleStatus, metric: str) -> CheckResult:
    """Return whether all servers report a metric of `mntr`."""
    lacking_servers = [server for server, sample in get_serving_samples(status).items() if metric not in sample.metrics]
    if not lacking_servers:
        return check
    if refusing_servers := find_refusing(status.refusals, Command.MNTR, lacking_servers):
        return check.needs_word("mntr", refusing_servers)
    return check.not_checked(f"no {metric} from {listed(lacking_servers)}")


def _explain_missing_conf(
    check: CheckResult, status: EnsembleStatus, servers: Collection[str], what_is_missing: str
) -> CheckResult:
    """Return why zkdash lacks something that is in the answer to `conf`."""
    if refusing_servers := [server for server in servers if _get_config(status, server).refuses_conf]:
        return check.needs_word("conf", refusing_servers)
    return check.not_checked(f"no {what_is_missing} from {listed(servers)}")


def _has_week_of_history(evidence: Evidence, metric: str) -> bool:
    return all(evidence.history.has_week_of_data(server, metric) for server in get_serving_samples(evidence.status))


def _assess_disk_coverage(evidence: Evidence) -> list[CheckResult]:
    checks = (DISK_CHECK, DISK_GROWTH_CHECK)
    if not evidence.disk_limit_bytes:
        remedy = "Set its threshold to match the disk size."
        return [check.not_checked("the disk-use rule is off", remedy=remedy) for check in checks]

    samples = get_serving_samples(evidence.status)
    if lacking_servers := [server for server, sample in samples.items() if "disk_bytes" not in sample.metrics]:
        return [_explain_missing_conf(check, evidence.status, lacking_servers, "directory sizes") for check in checks]
    if not _has_week_of_history(evidence, "disk_bytes"):
        return [DISK_CHECK, DISK_GROWTH_CHECK.not_checked(NEEDS_A_WEEK_REASON)]
    return [DISK_CHECK, DISK_GROWTH_CHECK]


def _assess_heap_coverage(evidence: Evidence) -> CheckResult:
    if any("heap_max" not in sample.metrics for sample in get_serving_samples(evidence.status).values()):
        return HEAP_CHECK.not_checked("servers only report their heap size with the Prometheus metricsProvider")
    if not _has_week_of_history(evidence, DATA_SIZE_METRIC):
        return HEAP_CHECK.not_checked(NEEDS_A_WEEK_REASON)
    return HEAP_CHECK  # zkdash has all that this check needs


def _assess_client_certificate_coverage(status: EnsembleStatus) -> CheckResult:
    samples = get_serving_samples(status)
    if lacking_servers := [server for server, sample in samples.items() if "certificate_days" not in sample.metrics]:
        return CLIENT_CERTIFICATES_CHECK.not_checked(f"no verified certificate from {listed(lacking_servers)}")
    return CLIENT_CERTIFICATES_CHECK  # zkdash has all that this check needs


def _assess_election_coverage(evidence: Evidence) -> CheckResult:
    """A day of history is enough, because the check looks 30 times as far ahead as it can look back."""
    servers = get_serving_samples(evidence.status)
    # The next election is forecast from the rate of transactions.
    hours_of_history = max((len(evidence.history.get_hourly_averages(server, "zxid")) for server in servers), default=0)
    if hours_of_history < HOURS_PER_DAY:
        return ELECTION_CHECK.not_checked("zkdash needs a day of history")
    return ELECTION_CHECK  # zkdash has all that this check needs


def _assess_peer_certificate_coverage(evidence: Evidence) -> CheckResult:
    status = evidence.status
    servers = get_serving_samples(status)
    if lacking_servers := [server for server in servers if _get_config(status, server).election_port is None]:
        return _explain_missing_conf(PEER_CERTIFICATES_CHECK, status, lacking_servers, "election port")

    remedy = "Open the cluster's Risks page."
    if evidence.peer_certificate_status is PeerCertificateStatus.NOT_ASKED:
        return PEER_CERTIFICATES_CHECK.not_checked("certificates are only fetched on demand", remedy=remedy)
    if evidence.peer_certificate_status is PeerCertificateStatus.NO_ANSWER:
        return PEER_CERTIFICATES_CHECK.not_checked("an election port didn't respond")
    return PEER_CERTIFICATES_CHECK  # zkdash has all that this check needs


def _assess_rejoin_coverage(evidence: Evidence) -> CheckResult:
    status = evidence.status
    servers = get_serving_samples(status)
    settings_by_server = {server: _get_config(status, server).settings or {} for server in servers}
    if lacking_servers := [server for server in servers if "init_limit" not in settings_by_server[server]]:
        return _explain_missing_conf(REJOIN_CHECK, status, lacking_servers, "initLimit")

    if without_snapshot_time := [server for server in servers if not evidence.history.estimate_snapshot_ms(server)]:
        result = _assess_metric_coverage(REJOIN_CHECK, status, "cnt_snapshottime")
        if result.outcome is Outcome.NOT_CHECKED:
            return result
        return REJOIN_CHECK.not_checked(f"zkdash has seen too few snapshots on {listed(without_snapshot_time)}")
    return REJOIN_CHECK  # zkdash has all that this check needs


def _assess_host_coverage(status: EnsembleStatus) -> CheckResult:
    servers = get_serving_samples(status)
    if any(not _get_config(status, server).voters for server in servers):
        return SHARED_HOSTS_CHECK.not_checked("only AdminServer reports the servers' hosts")

    servers_with_known_host = set().union(*group_servers_by_host(status).values())
    voting_servers = set(servers).difference(status.verdict.observers)
    if not voting_servers <= servers_with_known_host:
        return SHARED_HOSTS_CHECK.not_checked("addresses such as 127.0.0.1 and 0.0.0.0 don't identify a host")
    return SHARED_HOSTS_CHECK  # zkdash has all that this check needs


def _assess_version_coverage(status: EnsembleStatus) -> CheckResult:
    samples = get_serving_samples(status).values()
    if not all(is_apache_zookeeper(sample) for sample in samples):
        return VERSION_CHECK.not_checked("zkdash only has release data for Apache ZooKeeper")
    if len(samples) < 2:
        return VERSION_CHECK.not_checked("only one server reports its version")
    return VERSION_CHECK  # zkdash has all that this check needs


def _assess_znode_coverage(check: CheckResult, evidence: Evidence) -> CheckResult:
    last_znode_count = evidence.last_znode_count
    if last_znode_count is None:
        return check.not_checked("znodes haven't been scanned since zkdash started", remedy=COUNT_ZNODES_REMEDY)
    if evidence.now - last_znode_count.at > MAX_ZNODE_COUNT_AGE_MS:
        return check.not_checked("the last full znode scan is more than a week old", remedy=COUNT_ZNODES_REMEDY)
    if last_znode_count.unread:
        return check.not_checked(
            f"zkdash couldn't read {count(last_znode_count.unread, 'znode')} because of ACLs or size limits"
        )
    return replace(check, counted_at=last_znode_count.at)
