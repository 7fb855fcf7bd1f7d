"""The rule about zones that disagree on whether a cluster is connected."""

from __future__ import annotations

from dataclasses import dataclass

from zkdash.config.rules import RuleConfig
from zkdash.rules.rule import CauseGroup, Evaluation, Evaluations, Rule
from zkdash.zookeeper.states import Severity

_WHOLE_CLUSTER = ""
"""The subject of a rule that isn't about one server."""


@dataclass(frozen=True, slots=True)
class ZoneComparison:
    """How the zones see a cluster.

    `disagreement` describes how they differ, and is None until that has lasted. `may_disagree` is whether they differ
    right now, or a zone doesn't know yet.
    """

    disagreement: str | None
    may_disagree: bool
    counts_as_lost: bool


def _evaluate_zones(zones: ZoneComparison, _settings: RuleConfig) -> Evaluations:
    if zones.disagreement is None:
        is_true = None if zones.may_disagree else False
        return {_WHOLE_CLUSTER: Evaluation(is_true, summary="The zones no longer disagree")}

    severity = Severity.CRITICAL if zones.counts_as_lost else Severity.WARNING
    summary = f"The cluster is {zones.disagreement}"
    return {
        _WHOLE_CLUSTER: Evaluation(
            is_true=True, severity=severity, summary=summary, advice="the network between the zones"
        )
    }


RULES = (
    Rule(
        name="zones-disagree",
        description=(
            "The cluster is lost from some [zones](scaling.md#zones) and connected from others. `[alerts] "
            "lost_from` decides the severity."
        ),
        severity="warning or critical",
        default="for 1m",
        condition=_evaluate_zones,
        firing="is lost from some zones, and connected from others",
        resolved="looks the same from all zones again",
        cause=CauseGroup.OUTAGE,
        rank_in_cause=100,
    ),
)
