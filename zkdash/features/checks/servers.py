"""What the probes can see of a cluster's servers. Pure."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace

from zkdash.common.checks import CheckResult, Outcome
from zkdash.common.words import listed
from zkdash.ensemble.samples import can_show_restarts
from zkdash.ensemble.verdict import EnsembleStatus, Health
from zkdash.zookeeper.admin import ADMIN_SERVER, Command, FailureReason, find_refusing

STATES = CheckResult(check="server-states", title="States of the servers", outcome=Outcome.FINE)
METRICS = CheckResult(check="metrics", title="Metrics and their rules", outcome=Outcome.FINE)
RESTARTS = CheckResult(check="restarts", title="Restarts between two probes", outcome=Outcome.FINE)
SETTINGS = CheckResult(check="settings", title="Settings of the servers", outcome=Outcome.FINE)
DIGESTS = CheckResult(check="digests", title="Digests and the last snapshot", outcome=Outcome.FINE)
NEED_SERVING_SERVERS = (METRICS, RESTARTS, SETTINGS, DIGESTS)
ONLY_IN_MNTR = "watch_count"
"""A metric that all versions report, but not in their answer to `srvr`."""
ENABLE_ADMIN_SERVER = (
    "If AdminServer is already on, set the option admin in zkdash's configuration to its address. "
    f"Otherwise, set {ADMIN_SERVER}, and let only trusted machines reach its port."
)


def check_servers(status: EnsembleStatus) -> list[CheckResult]:
    """Return whether zkdash can read each kind of information. Rules judge the values."""
    if status.verdict.health is Health.NOT_PROBED:
        remedy = "Set probe = yes in zkdash's configuration."
        return [check.not_checked("probes are off", remedy=remedy) for check in (STATES, *NEED_SERVING_SERVERS)]

    balanced = {server.name for server in status.servers if server.balanced}
    serving = [name for name, sample in status.full.items() if sample.ok and name not in balanced]
    if not serving:
        return [_check_states(status), *_explain_missing_servers(balanced)]

    return [
        _check_states(status),
        _check_metrics(status, serving),
        _check_restarts(status, serving),
        _check_settings(status, serving),
        _check_digests(status, serving),
    ]


def _explain_missing_servers(balanced: Collection[str]) -> list[CheckResult]:
    if balanced:
        reason = "several servers answer at one address, as behind a load balancer"
        remedy = "List each server's own address in zkdash's configuration."
    else:
        reason = "no server reports its data"
        remedy = ""
    return [check.not_checked(reason, remedy=remedy) for check in NEED_SERVING_SERVERS]


def _check_states(status: EnsembleStatus) -> CheckResult:
    if not status.samples:
        return STATES.not_checked("no server has been probed yet")

    verdict = status.verdict
    unseen = [*verdict.unreachable, *verdict.unknown, *(name for name, _reason in status.unnamed)]
    if unseen:
        return STATES.not_checked(f"zkdash gets no state from {listed(unseen)}")
    if verdict.nameless:
        return STATES.not_checked("the ensemble has servers whose addresses zkdash doesn't know")
    if verdict.down or verdict.out_of_quorum:
        return replace(STATES, outcome=Outcome.FINDING, reason="not all servers are serving")
    return STATES


def _check_metrics(status: EnsembleStatus, serving: Collection[str]) -> CheckResult:
    missing = [name for name in serving if ONLY_IN_MNTR not in status.full[name].metrics]
    if not missing:
        return METRICS

    refusing = find_refusing(status.refusals, Command.MNTR, missing)
    if refusing:
        return METRICS.needs_word("mntr", refusing)
    return METRICS.not_checked(f"zkdash got no answer to mntr from {listed(missing)}")


def _check_restarts(status: EnsembleStatus, serving: Collection[str]) -> CheckResult:
    missing = [name for name in serving if not can_show_restarts(status.full[name])]
    if not missing:
        return RESTARTS

    if old := [name for name in missing if status.full[name].version.startswith(("3.4.", "3.5."))]:
        return RESTARTS.not_checked(f"zkdash gets no uptime from {listed(old)}: only version 3.6 and later report it")
    if refusing := find_refusing(status.refusals, Command.MNTR, missing):
        return RESTARTS.needs_word("mntr", refusing)
    return RESTARTS.not_checked(f"zkdash can't see since when the process runs on {listed(missing)}")


def _check_settings(status: EnsembleStatus, serving: Collection[str]) -> CheckResult:
    missing = [name for name in serving if name not in status.facts or not status.facts[name].settings]
    if not missing:
        return SETTINGS

    refusing = [name for name in missing if name in status.facts and status.facts[name].refuses_conf]
    if refusing:
        return SETTINGS.needs_word("conf", refusing)
    return SETTINGS.not_checked(f"zkdash has no settings from {listed(missing)}")


def _check_digests(status: EnsembleStatus, serving: Collection[str]) -> CheckResult:
    missing = [name for name in serving if name not in status.facts or not status.facts[name].read_at]
    if not missing:
        return DIGESTS

    version = status.full[missing[0]].version
    if version and (version.startswith("3.4.") or not version.startswith("3.")):
        return DIGESTS.not_checked(f"only AdminServer has them, and version {version} has none")

    reason = f"only AdminServer has them, and zkdash can't use that of {listed(missing)}"
    if failures := _describe_admin_failures(status, missing[0]):
        reason = f"{reason}: {failures}"
    elif any(server.admin for server in status.servers if server.name in missing):
        return DIGESTS.not_checked(f"the AdminServer of {listed(missing)} hasn't sent them yet")
    return DIGESTS.not_checked(reason, remedy=ENABLE_ADMIN_SERVER)


def _describe_admin_failures(status: EnsembleStatus, server: str) -> str:
    admin_failures = (FailureReason.NO_ADMIN_SERVER, FailureReason.FOREIGN_ADMIN_SERVER)
    return "; ".join(refusal.reason for refusal in status.refusals.get(server, ()) if refusal.trouble in admin_failures)
