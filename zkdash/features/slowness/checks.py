"""Say which causes of slowness zkdash has looked for, so that finding none means something. Pure."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace

from zkdash.common.checks import CheckResult, Outcome
from zkdash.common.words import listed
from zkdash.ensemble.samples import get_metric
from zkdash.ensemble.verdict import EnsembleStatus
from zkdash.features.slowness.causes import Slowness
from zkdash.zookeeper.admin import Command, FailureReason

MAX_NAMED_SERVERS = 3
LOAD_CAUSES = frozenset({"reads", "writes", "sessions"})
"""The causes that need no more than `srvr` and the history."""
SLOWNESS = CheckResult(
    check="slowness", title="Causes of slowness", outcome=Outcome.NOT_CHECKED, reason="there aren't enough probes yet"
)
LOAD = replace(SLOWNESS, check="unusual-load", title="Unusual load")
REPLIES = replace(SLOWNESS, check="huge-replies", title="Huge replies")
WITHOUT_PROBES = (SLOWNESS, LOAD)


def check_slowness(
    status: EnsembleStatus, causes: Sequence[Slowness], *, compared: Collection[str], without_history: Collection[str]
) -> list[CheckResult]:
    """Return the results. `compared` servers have enough samples, and busy ones may be `without_history`."""
    results = [_check_servers(status, causes, compared), _check_load(causes, compared, without_history)]

    too_old = set(_find_servers_without(status, "response_bytes")) - set(
        _find_servers_without(status, "cnt_readlatency")
    )
    if too_old:
        reason = f"the size of replies isn't reported by {listed(sorted(too_old), MAX_NAMED_SERVERS)}"
        results.append(REPLIES.not_checked(reason, remedy="This needs ZooKeeper 3.7 or newer."))
    return results


def _check_servers(status: EnsembleStatus, causes: Sequence[Slowness], compared: Collection[str]) -> CheckResult:
    if any(cause.cause not in LOAD_CAUSES for cause in causes):
        return replace(SLOWNESS, outcome=Outcome.FINDING, reason="zkdash has found a cause")

    lacking = _find_servers_without(status, "cnt_readlatency")
    if refusing := [server for server in lacking if _refuses_mntr(status, server)]:
        return SLOWNESS.needs_word("mntr", refusing)
    if lacking:
        reason = f"zkdash gets no durations of requests and disks from {listed(lacking, MAX_NAMED_SERVERS)}"
        return SLOWNESS.not_checked(reason, remedy="This needs the metrics of ZooKeeper 3.6 or newer.")
    if not compared:
        return SLOWNESS
    return replace(SLOWNESS, outcome=Outcome.FINE, reason="")


def _check_load(causes: Sequence[Slowness], compared: Collection[str], without_history: Collection[str]) -> CheckResult:
    if any(cause.cause in LOAD_CAUSES for cause in causes):
        return replace(LOAD, outcome=Outcome.FINDING, reason="a server gets far more requests than usual")
    if not compared:
        return LOAD
    if without_history:
        return LOAD.not_checked(
            f"the history doesn't say what is usual for {listed(without_history, MAX_NAMED_SERVERS)}"
        )
    return replace(LOAD, outcome=Outcome.FINE, reason="")


def _find_servers_without(status: EnsembleStatus, metric_name: str) -> list[str]:
    """Return the serving servers that don't report a metric."""
    return [
        server
        for server, sample in status.full.items()
        if sample.ok and get_metric(sample.metrics, metric_name) is None
    ]


def _refuses_mntr(status: EnsembleStatus, server: str) -> bool:
    refusals = status.refusals.get(server, ())
    return any(refusal.command is Command.MNTR and refusal.trouble is FailureReason.NOT_ALLOWED for refusal in refusals)
