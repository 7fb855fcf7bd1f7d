"""The rules about clients that lose their sessions, or soon will."""

from __future__ import annotations

from dataclasses import dataclass

from zkdash.common.events import Severity
from zkdash.common.sentences import Text
from zkdash.config.rules import RuleConfig, Unit
from zkdash.rules.rule import CauseGroup, Evaluation, Evaluations, Rule

WHOLE_CLUSTER = ""
"""The subject of an evaluation that is about no single server."""


@dataclass(frozen=True, slots=True)
class ClientCount:
    """A number of clients with a description. It's incomplete right after a start, or if zkdash can't see them."""

    total: int
    description: Text
    is_complete: bool


@dataclass(frozen=True, slots=True)
class ClientCounts:
    """The clients of an ensemble that have lost their sessions lately, and those that are silent."""

    lost_clients: ClientCount
    silent_clients: ClientCount


def _evaluate_lost_clients(counts: ClientCounts, settings: RuleConfig) -> Evaluations:
    return {WHOLE_CLUSTER: _compare_with_limits(counts.lost_clients, settings)}


def _evaluate_silent_clients(counts: ClientCounts, settings: RuleConfig) -> Evaluations:
    return {WHOLE_CLUSTER: _compare_with_limits(counts.silent_clients, settings)}


def _compare_with_limits(client_count: ClientCount, settings: RuleConfig) -> Evaluation:
    for severity, limit in ((Severity.CRITICAL, settings.critical), (Severity.WARNING, settings.warning)):
        if limit is not None and client_count.total > limit:
            return Evaluation(
                is_true=True,
                severity=severity,
                summary=client_count.description,
                limit=f"{limit:,.0f}",
                advice="the Expired sessions page",
                affected_count=client_count.total,
            )
    if not client_count.is_complete:
        return Evaluation(is_true=None, summary=client_count.description)  # not known: there may be more
    return Evaluation(is_true=False, summary=client_count.description)


RULES = (
    Rule(
        name="sessions-lost",
        title="expired sessions",
        description="Number of [sessions that expired](sessions.md) in the last 5 minutes.",
        severity="warning or critical",
        default="10 / 100",
        unit=Unit.NUMBER,
        condition=_evaluate_lost_clients,
        firing="has many expired sessions",
        resolved="no longer has many expired sessions",
        cause=CauseGroup.OUTAGE,
        rank_in_cause=190,
        looks_back=True,
    ),
    Rule(
        name="sessions-silent",
        title="sessions about to expire",
        description="Number of clients without a heartbeat for half of their session timeout.",
        severity="warning or critical",
        default="10 / 100",
        unit=Unit.NUMBER,
        condition=_evaluate_silent_clients,
        firing="has sessions that are about to expire",
        resolved="no longer has sessions that are about to expire",
        cause=CauseGroup.OUTAGE,
        rank_in_cause=200,
    ),
)
