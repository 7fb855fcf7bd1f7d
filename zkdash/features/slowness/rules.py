"""The rules about slowness whose cause is known."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from zkdash.common.events import Severity
from zkdash.config.rules import RuleConfig
from zkdash.features.slowness.causes import ADVICE_BY_KIND
from zkdash.features.slowness.stalls import Stall
from zkdash.rules.probes import WINDOW_MS
from zkdash.rules.rule import UNKNOWN, CauseGroup, Evaluation, Evaluations, Explanations, Rule

WHOLE_CLUSTER = ""
"""The subject of an evaluation or an explanation that is about no single server."""


def _evaluate_slow(explanations: Explanations | None, _settings: RuleConfig) -> Evaluations:
    if explanations is None:
        return {WHOLE_CLUSTER: UNKNOWN}  # there aren't enough samples, or no history to compare them with
    do_clients_wait = WHOLE_CLUSTER in explanations  # other causes are only listed for their servers
    if do_clients_wait:
        return {
            WHOLE_CLUSTER: Evaluation(
                is_true=True, severity=Severity.INFO, summary="the servers are slower or busier than usual"
            )
        }
    return {
        WHOLE_CLUSTER: Evaluation(is_true=False, severity=Severity.INFO, summary="no known cause of slowness remains")
    }


@dataclass(frozen=True, slots=True)
class LastStalls:
    """The last stall of each server's disk at the time `now` (UTC ms), and how long zkdash has watched for them."""

    by_server: Mapping[str, Stall | None]
    now: int
    watched_ms: int


def _evaluate_stalls(stalls: LastStalls, _settings: RuleConfig) -> Evaluations:
    evaluation_by_server = {}
    for server, stall in stalls.by_server.items():
        if stall is not None and stalls.now - stall.noticed_at < WINDOW_MS:
            severity = Severity.WARNING if stall.makes_clients_wait else Severity.INFO
            evaluation_by_server[server] = Evaluation(
                is_true=True, severity=severity, summary=stall.describe(), advice=ADVICE_BY_KIND["stalls"]
            )
        elif stalls.watched_ms >= WINDOW_MS:  # before that, zkdash may have missed a stall
            evaluation_by_server[server] = Evaluation(
                is_true=False, summary=f"no disk stall seen on {server} for 5 minutes"
            )
    return evaluation_by_server


DISK_STALL = Rule(
    name="disk-stall",
    title="disk stall",
    description="A single fsync of a server's transaction log took a second or longer in the last 5 minutes.",
    severity="info, or warning if clients had to wait",
    varying_severities=(Severity.INFO, Severity.WARNING),
    default="on",
    condition=_evaluate_stalls,
    firing="has disk stalls on {subject}",
    resolved="has had no recent disk stalls on {subject}",
    affected="If the disks of a quorum stall, writes hang and clients may be disconnected.",
    cause=CauseGroup.SLOWNESS,
    rank_in_cause=15,
    looks_back=True,
)
SLOW = Rule(
    name="slow",
    title="slower or busier than usual",
    description="The servers are slower or busier than usual, and [zkdash knows why](slowness.md).",
    severity="info",
    default="for 1m",
    condition=_evaluate_slow,
    firing="is slower or busier than usual",
    resolved="is no longer slower or busier than usual",
    cause=CauseGroup.SLOWNESS,
    rank_in_cause=70,
)
RULES = (DISK_STALL, SLOW)
EXPLAINED = (SLOW.name, "average-latency", "outstanding-requests", "pending-syncs", "throttling")
"""The rules about slowness that don't know its cause."""
