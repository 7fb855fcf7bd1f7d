"""The limits of a rule, in the words of the page Rules. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from zkdash.alerts.incidents import NO_ANSWER, SUSPENDED
from zkdash.common.clock import format_duration
from zkdash.common.events import NO_ANSWER_S, Severity
from zkdash.common.words import count
from zkdash.config import Config, values
from zkdash.config.rules import RuleConfig, Unit, ZnodeRuleConfig
from zkdash.rules.metric import MetricAbove, format_amount
from zkdash.rules.rule import IncidentType, Rule

_ZNODE_CONDITIONS = {
    "missing": "Missing",
    "exists": "Exists",
    "changed": "Changed",
    "fewer": "< {children}",
    "more": "> {children}",
    "scarce": "< {znodes}",
    "older": "> {age} old",
    "matches": "Matches",
}


@dataclass(frozen=True, slots=True)
class Limits:
    """When a rule fires."""

    by_severity: Mapping[Severity, str]
    """Each severity that it can have, with a text such as "> 100 ms", or "". Empty if the rule is off."""
    delay: str = ""


def get_settings(rule: IncidentType, cluster: str, config: Config) -> RuleConfig | None:
    """Return None if the rule is off. Those about zkdash's session are configured in `[alerts]`, if at all."""
    if isinstance(rule, Rule):
        return config.rules.for_cluster(cluster).get(rule.name)
    if rule.name == SUSPENDED:
        return RuleConfig(for_s=config.alerting.suspended_for_s)
    if rule.name == NO_ANSWER:
        return RuleConfig(for_s=NO_ANSWER_S) if config.alerting.no_answer else None
    return RuleConfig()


def describe_limits(rule: IncidentType, settings: RuleConfig | None) -> Limits:
    if settings is None:
        return Limits({})
    delay = format_seconds(settings.for_s) if settings.for_s else ""
    if not isinstance(rule, Rule) or rule.unit is None:
        return Limits(dict.fromkeys(rule.severities, ""), delay)

    lower_severity = Severity.INFO if Severity.INFO in rule.severities else Severity.WARNING
    limits = {lower_severity: settings.warning, Severity.CRITICAL: settings.critical}
    sign, per = "<" if rule.is_lower_limit else ">", "/s" if is_per_second(rule) else ""
    texts = {
        each: f"{sign} {_format_limit(limit, rule.unit)}{per}" for each, limit in limits.items() if limit is not None
    }
    return Limits(texts, delay)


def describe_znode_limits(rule: ZnodeRuleConfig) -> Limits:
    condition = rule.condition
    children, age = count(round(condition.limit), "child", "children"), format_seconds(condition.limit)
    znodes = count(round(condition.limit), "znode")
    text = _ZNODE_CONDITIONS[condition.kind].format(znodes=znodes, children=children, age=age)
    return Limits({Severity(rule.severity): text}, format_seconds(rule.for_s) if rule.for_s else "")


def is_per_second(rule: IncidentType) -> bool:
    return isinstance(rule, Rule) and isinstance(rule.condition, MetricAbove) and rule.condition.per_second


def format_seconds(seconds: float) -> str:
    """Format a duration without rounding, so that a form saves it unchanged."""
    text = format_duration(round(seconds * 1000))
    return text if values.seconds(text, 0, seconds + 1) == seconds else f"{seconds:.12g} s"


def _format_limit(limit: float, unit: Unit) -> str:
    if unit is Unit.DURATION:
        return format_seconds(limit)
    return format_amount(limit, "day" if unit is Unit.DAYS else unit)
