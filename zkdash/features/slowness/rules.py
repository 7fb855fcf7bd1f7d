"""The rule about slowness whose cause is known."""

from __future__ import annotations

from zkdash.config.rules import RuleConfig
from zkdash.rules.rule import UNKNOWN, CauseGroup, Explanations, Readings, Rule, RuleReading
from zkdash.zookeeper.states import Severity


def _is_slow(causes: Explanations | None, _settings: RuleConfig) -> Readings:
    if causes is None:
        return {"": UNKNOWN}
    if "" in causes:
        return {"": RuleReading(True, Severity.INFO, "the servers are slower or busier than usual")}
    return {"": RuleReading(False, Severity.INFO, "nothing unusual is known any more")}


SLOW = Rule(
    name="slow",
    description="The servers are slower or busier than usual, and [zkdash knows why](slowness.md).",
    severity="info",
    default="for 1m",
    condition=_is_slow,
    firing="is slower or busier than usual",
    resolved="isn't slower or busier than usual any more",
    cause=CauseGroup.SLOWNESS,
    rank_in_cause=70,
)
RULES = (SLOW,)
EXPLAINED = (SLOW.name, "average-latency", "outstanding-requests", "pending-syncs", "throttling")
"""The rules about slowness that don't know its cause."""
