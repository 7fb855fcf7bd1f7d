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
DURATIONS_METRIC = "cnt_readlatency"
"""A server that has this metric reports all durations of requests and disks."""
TOO_FEW_PROBES_REASON = "not enough probes yet"
LOAD_KINDS = frozenset({"reads", "writes", "sessions"})
"""The causes that need no more than `srvr` and the history."""
SLOWNESS_CHECK = CheckResult(
    check="slowness", title="Slowness causes", outcome=Outcome.NOT_CHECKED, reason=TOO_FEW_PROBES_REASON
)
LOAD_CHECK = replace(SLOWNESS_CHECK, check="unusual-load", title="Unusual load")
REPLIES_CHECK = replace(SLOWNESS_CHECK, check="huge-replies", title="Large responses")
RESULTS_WITHOUT_PROBES = (SLOWNESS_CHECK, LOAD_CHECK)


def check_slowness(
    status: EnsembleStatus,
    causes: Sequence[Slowness],
    *,
    servers_with_enough_samples: Collection[str],
    servers_without_history: Collection[str],
) -> list[CheckResult]:
    """Return for each group of causes whether zkdash has found one, has found none, or couldn't look."""
    results = [
        _summarize_search_for_server_causes(status, causes, servers_with_enough_samples),
        _summarize_search_for_load_causes(causes, servers_with_enough_samples, servers_without_history),
    ]

    servers_without_reply_sizes = set(_find_servers_without_metric(status, "response_bytes"))
    servers_without_durations = set(_find_servers_without_metric(status, DURATIONS_METRIC))
    # Servers without any durations are already named in the result about the servers.
    lacking_only_reply_sizes = sorted(servers_without_reply_sizes - servers_without_durations)
    if lacking_only_reply_sizes:
        reason = f"no response sizes from {listed(lacking_only_reply_sizes, MAX_NAMED_SERVERS)}"
        results.append(REPLIES_CHECK.not_checked(reason, remedy="This needs ZooKeeper 3.7 or later."))
    return results


def _summarize_search_for_server_causes(
    status: EnsembleStatus, causes: Sequence[Slowness], servers_with_enough_samples: Collection[str]
) -> CheckResult:
    if any(cause.kind not in LOAD_KINDS for cause in causes):
        return replace(SLOWNESS_CHECK, outcome=Outcome.FINDING, reason="a cause was found")

    servers_without_durations = _find_servers_without_metric(status, DURATIONS_METRIC)
    if refusing_servers := [server for server in servers_without_durations if _refuses_mntr(status, server)]:
        return SLOWNESS_CHECK.needs_word("mntr", refusing_servers)
    if servers_without_durations:
        names = listed(servers_without_durations, MAX_NAMED_SERVERS)
        reason = f"no request or fsync latencies from {names}"
        return SLOWNESS_CHECK.not_checked(reason, remedy="This needs ZooKeeper 3.6 or later.")
    if not servers_with_enough_samples:
        return SLOWNESS_CHECK.not_checked(TOO_FEW_PROBES_REASON)
    return replace(SLOWNESS_CHECK, outcome=Outcome.FINE, reason="")


def _summarize_search_for_load_causes(
    causes: Sequence[Slowness], servers_with_enough_samples: Collection[str], servers_without_history: Collection[str]
) -> CheckResult:
    if any(cause.kind in LOAD_KINDS for cause in causes):
        return replace(LOAD_CHECK, outcome=Outcome.FINDING, reason="a server is receiving far more requests than usual")
    if not servers_with_enough_samples:
        return LOAD_CHECK.not_checked(TOO_FEW_PROBES_REASON)
    if servers_without_history:
        return LOAD_CHECK.not_checked(f"no baseline yet for {listed(servers_without_history, MAX_NAMED_SERVERS)}")
    return replace(LOAD_CHECK, outcome=Outcome.FINE, reason="")


def _find_servers_without_metric(status: EnsembleStatus, metric_name: str) -> list[str]:
    """Return the serving servers that don't report a metric."""
    return [
        server
        for server, sample in status.full_samples.items()
        if sample.ok and get_metric(sample.metrics, metric_name) is None
    ]


def _refuses_mntr(status: EnsembleStatus, server: str) -> bool:
    refusals = status.refusals.get(server, ())
    return any(refusal.command is Command.MNTR and refusal.kind is FailureReason.NOT_ALLOWED for refusal in refusals)
