"""What the probes can see of a cluster's servers. Pure."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace

from zkdash.common.checks import CheckResult, Outcome
from zkdash.common.words import listed
from zkdash.ensemble.refusals import MNTR_MARKER_METRIC, find_refusals
from zkdash.ensemble.samples import Sample, ServerRole, can_show_restarts
from zkdash.ensemble.verdict import EnsembleStatus, Health
from zkdash.zookeeper.admin import ADMIN_SERVER, Command, FailureReason, find_refusing

STATES_CHECK = CheckResult(check="server-states", title="Server states", outcome=Outcome.NOT_CHECKED)
BASIC_METRICS_CHECK = CheckResult(check="basic-metrics", title="Requests and connections", outcome=Outcome.NOT_CHECKED)
METRICS_CHECK = CheckResult(check="metrics", title="Detailed metrics and alerts", outcome=Outcome.NOT_CHECKED)
RESTARTS_CHECK = CheckResult(check="restarts", title="Restart detection", outcome=Outcome.NOT_CHECKED)
SETTINGS_CHECK = CheckResult(check="settings", title="Server settings", outcome=Outcome.NOT_CHECKED)
DIGESTS_CHECK = CheckResult(check="digests", title="Digests and last snapshot", outcome=Outcome.NOT_CHECKED)
CHECKS_NEEDING_SERVING_SERVERS = (BASIC_METRICS_CHECK, METRICS_CHECK, RESTARTS_CHECK, SETTINGS_CHECK, DIGESTS_CHECK)
PACKETS_METRIC = "packets_received"
ADMIN_SERVER_REMEDY = (
    "If AdminServer is already enabled, set zkdash's admin option to its address, or its port in Cluster settings. "
    f"Otherwise, set {ADMIN_SERVER} and restrict its port to trusted hosts."
)


def check_servers(status: EnsembleStatus, reset_servers: Collection[str] = ()) -> list[CheckResult]:
    """Return whether zkdash can read each kind of information. Rules judge the values.

    The packet counts of the `reset_servers` have dropped recently.
    """
    if status.verdict.health is Health.NOT_PROBED:
        remedy = "Set probe = yes in zkdash's configuration."
        return [
            check.not_checked("probes are off", remedy=remedy)
            for check in (STATES_CHECK, *CHECKS_NEEDING_SERVING_SERVERS)
        ]

    load_balanced_addresses = {server.name for server in status.servers if server.balanced}
    serving_servers = [
        name for name, sample in status.full_samples.items() if sample.ok and name not in load_balanced_addresses
    ]
    if not serving_servers:
        return [_check_states(status), *_skip_checks_of_serving_servers(load_balanced_addresses)]

    return [
        _check_states(status),
        _check_basic_metrics(status, serving_servers),
        _check_metrics(status, serving_servers),
        _check_restarts(status, serving_servers, reset_servers),
        _check_settings(status, serving_servers),
        _check_digests(status, serving_servers),
    ]


def _mark_as_fine(check: CheckResult) -> CheckResult:
    return replace(check, outcome=Outcome.FINE)


def _skip_checks_of_serving_servers(load_balanced_addresses: Collection[str]) -> list[CheckResult]:
    if load_balanced_addresses:
        reason = "several servers share one address, such as a load balancer"
        remedy = "List each server's own address in zkdash's configuration."
    else:
        reason = "no metrics from any server"
        remedy = ""
    return [check.not_checked(reason, remedy=remedy) for check in CHECKS_NEEDING_SERVING_SERVERS]


def _check_states(status: EnsembleStatus) -> CheckResult:
    if not status.samples:
        return STATES_CHECK.not_checked("no server has been probed yet")

    verdict = status.verdict
    unprobed_members = [name for name, _reason in status.unprobed_members]
    without_state = [*verdict.unreachable, *verdict.unknown, *unprobed_members]
    if without_state:
        return STATES_CHECK.not_checked(f"no state from {listed(without_state)}")
    if verdict.nameless:
        return STATES_CHECK.not_checked("the ensemble has servers whose addresses zkdash doesn't know")
    if verdict.down or verdict.out_of_quorum:
        return replace(STATES_CHECK, outcome=Outcome.FINDING, reason="not all servers are serving")
    return _mark_as_fine(STATES_CHECK)


def _check_basic_metrics(status: EnsembleStatus, serving_servers: Collection[str]) -> CheckResult:
    """These are in the response to `srvr`, which servers allow by default."""
    if without_counts := [name for name in serving_servers if PACKETS_METRIC not in status.full_samples[name].metrics]:
        return BASIC_METRICS_CHECK.not_checked(f"no packet counts from {listed(without_counts)}")
    return _mark_as_fine(BASIC_METRICS_CHECK)


def _check_metrics(status: EnsembleStatus, serving_servers: Collection[str]) -> CheckResult:
    without_metrics = [name for name in serving_servers if MNTR_MARKER_METRIC not in status.full_samples[name].metrics]
    if not without_metrics:
        return _mark_as_fine(METRICS_CHECK)

    refusing = find_refusing(status.refusals, Command.MNTR, without_metrics)
    if refusing:
        return METRICS_CHECK.needs_word("mntr", refusing)
    return METRICS_CHECK.not_checked(f"no response to mntr from {listed(without_metrics)}")


def shows_restarts_by_packet_count(sample: Sample) -> bool:
    """Return whether a lower packet count than this one suggests a restart. In an ensemble, elections reset it too."""
    return sample.ok and sample.role is ServerRole.STANDALONE and PACKETS_METRIC in sample.metrics


def _check_restarts(
    status: EnsembleStatus, serving_servers: Collection[str], reset_servers: Collection[str]
) -> CheckResult:
    without_uptime = [name for name in serving_servers if not can_show_restarts(status.full_samples[name])]
    if not without_uptime:
        return _mark_as_fine(RESTARTS_CHECK)

    if all(shows_restarts_by_packet_count(status.full_samples[name]) for name in without_uptime):
        if restarted := [name for name in without_uptime if name in reset_servers]:
            reason = f"the packet count of {listed(restarted)} dropped: it restarted, or its statistics were reset"
            return replace(RESTARTS_CHECK, outcome=Outcome.FINDING, reason=reason)
        return _mark_as_fine(RESTARTS_CHECK)

    if too_old := [name for name in without_uptime if status.full_samples[name].version.startswith(("3.4.", "3.5."))]:
        return RESTARTS_CHECK.not_checked(f"no uptime from {listed(too_old)}: this needs ZooKeeper 3.6 or later")
    if refusing := find_refusing(status.refusals, Command.MNTR, without_uptime):
        return RESTARTS_CHECK.needs_word("mntr", refusing)
    return RESTARTS_CHECK.not_checked(f"no process start time from {listed(without_uptime)}")


def _check_settings(status: EnsembleStatus, serving_servers: Collection[str]) -> CheckResult:
    without_settings = [
        name
        for name in serving_servers
        if name not in status.server_configs or not status.server_configs[name].settings
    ]
    if not without_settings:
        return _mark_as_fine(SETTINGS_CHECK)

    refusing = [
        name for name in without_settings if name in status.server_configs and status.server_configs[name].refuses_conf
    ]
    if refusing:
        return SETTINGS_CHECK.needs_word("conf", refusing)
    return SETTINGS_CHECK.not_checked(f"no settings from {listed(without_settings)}")


def _check_digests(status: EnsembleStatus, serving_servers: Collection[str]) -> CheckResult:
    # Digests come with the configuration that zkdash reads from AdminServer.
    without_digests = [
        name for name in serving_servers if name not in status.server_configs or not status.server_configs[name].read_at
    ]
    if not without_digests:
        return _mark_as_fine(DIGESTS_CHECK)

    version = status.full_samples[without_digests[0]].version
    if version and not _has_admin_server(version):
        return DIGESTS_CHECK.not_checked(f"this needs AdminServer, which version {version} doesn't have")

    reason = f"AdminServer isn't available on {listed(without_digests)}"
    if failures := _describe_admin_failures(status, without_digests[0]):
        if find_refusals(status):
            return DIGESTS_CHECK.not_checked(reason)  # the advice on refused commands has the failure and its remedy
        return DIGESTS_CHECK.not_checked(f"{reason}: {failures}", remedy=ADMIN_SERVER_REMEDY)

    has_admin_address = any(server.admin for server in status.servers if server.name in without_digests)
    if has_admin_address:
        return DIGESTS_CHECK.not_checked(f"AdminServer on {listed(without_digests)} hasn't reported them yet")
    return DIGESTS_CHECK.not_checked(reason, remedy=ADMIN_SERVER_REMEDY)


def _has_admin_server(version: str) -> bool:
    # ZooKeeper has one since 3.5. ClickHouse Keeper, whose versions begin with the year, has none.
    return version.startswith("3.") and not version.startswith("3.4.")


def _describe_admin_failures(status: EnsembleStatus, server: str) -> str:
    admin_failures = (FailureReason.NO_ADMIN_SERVER, FailureReason.FOREIGN_ADMIN_SERVER)
    return "; ".join(refusal.reason for refusal in status.refusals.get(server, ()) if refusal.kind in admin_failures)
