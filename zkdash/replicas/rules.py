"""The rule about zones that disagree on whether a cluster is connected."""

from __future__ import annotations

from dataclasses import dataclass

from zkdash.common.events import Severity
from zkdash.config.rules import RuleConfig
from zkdash.rules.rule import CauseGroup, Evaluation, Evaluations, Rule

_WHOLE_CLUSTER = ""
"""The subject of a rule that isn't about one server."""


@dataclass(frozen=True, slots=True)
class ZoneComparison:
    """How the zones see a cluster."""

    lasting_disagreement: str | None
    """A description of how they differ. None until that has lasted for a while."""
    may_disagree_now: bool
    """Whether they differ right now, or a zone doesn't know yet."""
    counts_as_lost: bool


def _evaluate_zone_disagreement(comparison: ZoneComparison, _settings: RuleConfig) -> Evaluations:
    if comparison.lasting_disagreement is None:
        # None means "can't tell yet", so the rule neither fires nor resolves.
        do_zones_disagree = None if comparison.may_disagree_now else False
        evaluation = Evaluation(is_true=do_zones_disagree, summary="The zones no longer disagree")
    else:
        evaluation = Evaluation(
            is_true=True,
            severity=Severity.CRITICAL if comparison.counts_as_lost else Severity.WARNING,
            summary=f"The cluster is {comparison.lasting_disagreement}",
            advice="the network between the zones",
        )
    return {_WHOLE_CLUSTER: evaluation}


RULES = (
    Rule(
        name="zones-disagree",
        title="unreachable from some zones",
        description=(
            "The cluster is unreachable from some [zones](scaling.md#zones) and reachable from others. `[alerts] "
            "lost_from` decides the severity."
        ),
        severity="warning or critical",
        default="for 1m",
        condition=_evaluate_zone_disagreement,
        firing="is unreachable from some zones",
        resolved="has the same state in all zones again",
        cause=CauseGroup.OUTAGE,
        rank_in_cause=100,
    ),
)
