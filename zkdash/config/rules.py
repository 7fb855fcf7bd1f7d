"""[rules] and [rules:CLUSTER]: limits of the monitoring rules."""

from __future__ import annotations

import enum
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from functools import cache, partial
from itertools import takewhile
from typing import NamedTuple

import re2

from zkdash.common.globs import escape_brackets, has_wildcard
from zkdash.common.plugins import load_rule_options
from zkdash.common.selectors import ClusterSelector, Reading, get_selector, parse_required_selector, parse_selector
from zkdash.common.tags import ClusterIdentity
from zkdash.common.team_paths import TeamPaths
from zkdash.config import values
from zkdash.config.cleaning import QUOTES_STAY, Form
from zkdash.config.ini import Document, SourceLocation
from zkdash.config.options import Option, SectionReader, option, options_of

RULES_SECTION = "rules"
EVERY_CLUSTER = "*"
MAX_FOR_S = 86_400.0
_USUAL_LIMITS = ("", "on", "yes")
ZNODE_RULE_PREFIX = "rule:"
ZNODE_RULE = "znode"
"""The rule name in events of all `[rule:NAME]` sections; their subject starts with NAME."""
OTHER_ZNODES = " (other znodes)"
"""Ends the subject of the alert that a rule's znodes share if too many have an alert of their own."""


CLUSTERS_OPTION = Option("clusters", "*", parse_required_selector)
"""Makes a [rules:NAME] apply to these clusters, and not to the one called NAME."""


class Unit(enum.StrEnum):
    """The unit of a rule's limits."""

    NUMBER = ""
    MS = "ms"
    PERCENT = "%"
    DAYS = "days"
    BYTES = "bytes"
    DURATION = "duration"


@dataclass(frozen=True, slots=True)
class RuleOption:
    """The option of a monitoring rule. Its `unit` is None if it has no limit.

    If `below` is True, it fires when the value is below the limit instead of above it. `on` are the settings that "on"
    stands for if the rule is off by default. All paths of an ensemble share the alerts of one that `is_about_servers`.
    """

    key: str
    default: str
    words: str
    unit: Unit | None = None
    below: bool = False
    on: str = ""
    is_about_servers: bool = True

    @property
    def name(self) -> str:
        """The rule's name in events and incidents."""
        return self.key.replace("_", "-")

    @property
    def usual(self) -> str:
        """The settings that apply if the option is just "on"."""
        return self.on or self.default


@cache
def rule_options() -> Mapping[str, RuleOption]:
    """Return the options of all rules, by the rule's name."""
    return {rule.name: rule for rule in load_rule_options()}


@dataclass(frozen=True, slots=True)
class RuleConfig:
    """When a rule fires: above `warning` or above `critical` (None: never), for `for_s` seconds."""

    warning: float | None = None
    critical: float | None = None
    for_s: float = 0.0


@dataclass(frozen=True, slots=True)
class ZnodeCondition:
    """The condition of a znode rule.

    `kind` is "missing", "exists", "changed", "fewer" or "more" (than `limit` children), "older" (than `limit` seconds),
    "matches" (the `expression`), or "scarce": fewer than `limit` znodes match the path.
    """

    kind: str
    limit: float = 0.0
    expression: str = ""

    @property
    def counts_matches(self) -> bool:
        """Whether it's about how many znodes match the path, and not about each of them."""
        return self.kind in ("missing", "scarce")


class Source(NamedTuple):
    """The section that sets a rule, and the line where it does."""

    section: str
    place: SourceLocation


@dataclass(frozen=True, slots=True)
class RulesConfig:
    """The settings of each rule (None: off): the `common` ones, and those of `clusters` that a section covers.

    `selectors` has the option clusters of each [rules:NAME] in the files that sets it.
    """

    common: Mapping[str, RuleConfig | None]
    clusters: Mapping[str, Mapping[str, RuleConfig | None]]
    selectors: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    sources: Mapping[str, Mapping[str, Source]] = field(default_factory=dict, compare=False)
    """What sets each rule that hasn't its default, for the `clusters` and for EVERY_CLUSTER."""
    saved: Mapping[str, Mapping[str, str]] = field(default_factory=dict, compare=False)
    """The sections saved in the browser, by rule and then by cluster or EVERY_CLUSTER. Files may hide them."""

    def for_cluster(self, cluster: str) -> Mapping[str, RuleConfig | None]:
        return self.clusters.get(cluster, self.common)

    def find_source(self, rule: str, cluster: str) -> Source | None:
        """Return None if the rule has its default."""
        return self.sources.get(cluster if cluster in self.clusters else EVERY_CLUSTER, {}).get(rule)


def default_rule_settings() -> dict[str, RuleConfig | None]:
    """Return the default settings of all rules, keyed by name."""
    return {rule.name: parse(rule, rule.default) for rule in rule_options().values()}


def parse(rule: RuleOption, text: str, overridden: RuleConfig | None = None) -> RuleConfig | None:
    """Parse the settings of a rule; None if it's off. Raises ValueError with the allowed forms.

    A single limit keeps the critical one of the `overridden` settings, or else the usual one.
    """
    limits_text, has_duration, duration_text = (part.strip() for part in text.partition("for "))
    if not has_duration and (limits_text or rule.default).lower() in {"off", "no"}:
        return None

    default_limits, _, default_duration = rule.usual.partition("for ")
    if not has_duration:
        duration_text = default_duration or "0"
    for_s = values.seconds(duration_text, 0, MAX_FOR_S)

    has_limits = limits_text.lower() not in _USUAL_LIMITS
    if rule.unit is not None:
        return _parse_limits(rule, limits_text if has_limits else default_limits.strip(), for_s, overridden)
    if has_limits:
        raise ValueError(f"write off, on, or for DURATION, such as {rule.usual}: this rule has no limit")
    return RuleConfig(for_s=for_s)


def _parse_limits(rule: RuleOption, text: str, for_s: float, overridden: RuleConfig | None) -> RuleConfig:
    """Parse "WARNING" or "WARNING / CRITICAL"."""
    parts = [part.strip() for part in text.split("/")]
    if len(parts) > 2:
        raise ValueError(_advise_on_syntax(rule))

    warning = parse_limit(rule, parts[0])
    critical = parse_limit(rule, parts[1]) if len(parts) == 2 else _keep_critical_limit(rule, warning, overridden)
    if warning is None and critical is None:
        raise ValueError(f"{_advise_on_syntax(rule)}; a single off disables the rule")

    if warning is not None and critical is not None:
        if rule.below and critical > warning:
            raise ValueError(f"the critical limit comes second and must be lower: {rule.usual}")
        if not rule.below and critical < warning:
            raise ValueError(f"the critical limit comes second and must be higher: {rule.usual}")
    return RuleConfig(warning, critical, for_s)


def _keep_critical_limit(rule: RuleOption, warning: float | None, overridden: RuleConfig | None) -> float | None:
    """Return the critical limit that goes with a single limit. It moves with a warning that passes it."""
    usual_text = rule.usual.partition("for ")[0].partition("/")[2].strip()
    critical = overridden.critical if overridden else parse_limit(rule, usual_text or "off")
    if warning is None or critical is None:
        return None
    return min(warning, critical) if rule.below else max(warning, critical)


def _advise_on_syntax(rule: RuleOption) -> str:
    return f"write off, on, or LIMIT for DURATION, such as {rule.usual}"


def parse_limit(rule: RuleOption, text: str) -> float | None:
    """Parse one limit; None if it's off. Raises ValueError."""
    if text.lower() == "off":
        return None
    if rule.unit is Unit.DURATION:
        return values.seconds(text, 1, 100 * MAX_FOR_S)
    has_separator_between_digits = re.search(r"\d[,'’_ ]\d|\d\.\d+\.\d", text) is not None  # 10,000 or 1.000.000
    if has_separator_between_digits:
        raise ValueError("write numbers as 10000 or 1.5, and a / between the limits for warning and critical")
    if rule.unit is Unit.BYTES:
        return float(values.size(text, 0, 1 << 60))

    match = re.fullmatch(rf"([0-9]{{1,15}}(?:\.[0-9]{{1,6}})?)\s*(?:{re.escape(rule.unit or '')})?", text)
    if not match or (rule.unit is Unit.PERCENT and float(match[1]) > 100):
        raise ValueError(_advise_on_syntax(rule))
    return float(match[1])


@cache
def list_section_options() -> tuple[Option, ...]:
    """Return the options of [rules]."""
    return tuple(Option(rule.key, rule.default, partial(parse, rule), rule.words) for rule in rule_options().values())


def parse_znode_condition(text: str) -> ZnodeCondition:
    """Parse the condition of a znode rule. Raises ValueError with the allowed forms."""
    expression = re.fullmatch(r"data\s+matches\s+(.+)", " ".join(map(str.strip, text.strip().splitlines())))
    text = " ".join(text.split())
    if text in ("missing", "exists", "changed"):
        return ZnodeCondition(text)

    if match := re.fullmatch(r"children ?([<>]) ?(\d{1,9})", text):
        sign, limit = match.groups()
        return ZnodeCondition("fewer" if sign == "<" else "more", float(limit))
    if match := re.fullmatch(r"znodes ?< ?([1-9]\d{0,8})", text):
        return ZnodeCondition("scarce", float(match[1]))
    if match := re.fullmatch(r"age ?> ?(\S+)", text):
        return ZnodeCondition("older", values.seconds(match[1], 1, 10_000 * MAX_FOR_S))

    if expression:
        options = re2.Options()
        options.log_errors = False
        try:
            re2.compile(expression[1], options)
        except re2.error:
            raise ValueError("not a valid RE2 expression") from None
        return ZnodeCondition("matches", expression=expression[1])
    raise ValueError(
        "write missing, exists, changed, znodes < 2, children < 2, children > 1000, age > 1h, or data matches "
        "EXPRESSION; limits for the servers' metrics belong in [rules]"
    )


@dataclass(frozen=True, slots=True)
class ZnodeRuleConfig:
    """A `[rule:NAME]` section. `clusters` are patterns as in AlertConfig; in `path`, each name may be a pattern."""

    name: str
    path: str = option("path", "", values.znode_path, form=Form.PATH)
    """The znode, or a pattern in which * and ? stand for parts of a name. Required."""
    condition: ZnodeCondition = option("when", "missing", parse_znode_condition)
    """missing, exists, changed (in the last 5 minutes), znodes < 2 (fewer than that match the path), children < 2,
    children > 1000, age > 1h (since its data was changed), or data matches EXPRESSION (RE2)."""
    clusters: tuple[str, ...] = option("clusters", "*", parse_selector, unset=("*",))
    """Clusters: names or patterns, separated by commas, or tags such as env=prod, team=payments."""
    severity: str = option("severity", "critical", values.one_of("critical", "warning", "info"))
    """critical, warning or info. By default, routes only get critical alerts."""
    for_s: float = option("for", "0", partial(values.seconds, low=0, high=MAX_FOR_S))
    """How long this must last: 30s, 5m, 1h."""

    @property
    def selector(self) -> ClusterSelector:
        return get_selector(self.clusters)

    def covers(self, cluster: ClusterIdentity) -> bool:
        return self.selector.matches(cluster, Reading.WIDE)

    def select(self, clusters: Iterable[ClusterIdentity]) -> list[str]:
        return [cluster.name for cluster in clusters if self.covers(cluster)]

    def may_concern(self, team: TeamPaths) -> bool:
        """Return whether it can fire within a team's paths. A count of matches is about their common parent."""
        if team is None:
            return True
        patterns = self.path.split("/")
        if self.condition.counts_matches:
            patterns = list(takewhile(lambda name: not has_wildcard(name), patterns))
        patterns = list(map(escape_brackets, patterns))
        roots = (path.split("/") for path in team)
        return any(
            len(names) <= len(patterns) and all(map(fnmatchcase, names, patterns, strict=False)) for names in roots
        )


def read_znode_rules(document: Document) -> tuple[ZnodeRuleConfig, ...]:
    """Read all `[rule:NAME]` sections, in file order."""
    return tuple(_read_znode_rule(document, section) for section in document.list_sections(ZNODE_RULE_PREFIX))


def _read_znode_rule(document: Document, section: str) -> ZnodeRuleConfig:
    reader = SectionReader(document, section, options_of(ZnodeRuleConfig))
    if not reader.has("path"):
        reader.error("path", "set the path of a znode, such as /services/orders")

    rule = ZnodeRuleConfig(reader.name(ZNODE_RULE_PREFIX), **reader.fields(ZnodeRuleConfig))
    is_expression_in_quotes = re.fullmatch(r"""(["']).*\1""", rule.condition.expression) is not None
    if is_expression_in_quotes:
        document.warning(section, "when", QUOTES_STAY)
    if re.search(r"\[(\w-\w)+]", rule.path):
        document.warning(section, "path", "brackets are part of the name: only * and ? stand for other characters")
    return rule
