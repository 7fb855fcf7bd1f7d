"""Which rules fire, which were changed, and who would be notified: GET /alerts/rules."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from aiohttp import web

from zkdash.alerts.causes import get_group_key
from zkdash.alerts.incidents import (
    CLUSTER_IS_GONE,
    LOST,
    NO_ANSWER,
    NO_LEADER,
    SERVER_DOWN,
    SUSPENDED,
    Incident,
    is_about_one_cluster,
)
from zkdash.alerts.planner import route_matches_cluster, route_matches_incident
from zkdash.common.clock import format_duration
from zkdash.common.events import NO_ANSWER_S, Severity
from zkdash.common.priority import in_slices
from zkdash.common.words import count
from zkdash.config import Config
from zkdash.config.alerts import SESSION_LOSS_RULES, AlertConfig, AlertingConfig
from zkdash.config.route_words import describe_route_after_name
from zkdash.config.rules import (
    ZNODE_RULE,
    RuleConfig,
    RulesConfig,
    Unit,
    ZnodeCondition,
    ZnodeRuleConfig,
    default_rule_settings,
)
from zkdash.ensemble.names import name_servers_briefly
from zkdash.ensemble.refusals import do_all_refuse_mntr
from zkdash.features.alerts.receivers import Sources
from zkdash.features.alerts.routes import suggest_sending_critical
from zkdash.features.alerts.tabs import read_tabs
from zkdash.rules.catalog import incident_types
from zkdash.rules.metric import MetricAbove, format_amount
from zkdash.rules.rule import IncidentType, Rule
from zkdash.web.components.open_alerts import is_in_maintenance, is_silenced, list_open_alerts
from zkdash.web.components.unheard import build_unheard_notice
from zkdash.web.core.elements import render_again
from zkdash.web.core.query import Query
from zkdash.web.core.rendering import render
from zkdash.web.core.visibility import Visible, visible_to

_MARKDOWN_LINK = re.compile(r"\[([^]]*)\]\([^)]*\)")
_MAX_SHOWN_ALERTS = 10
_PROBE_INTERVAL_S = 60.0
"""No message announces that servers have begun to allow or refuse a command."""
_OUTAGE_RULES = (NO_LEADER, *SESSION_LOSS_RULES)
_MOST_IMPORTANT_RULES = (*_OUTAGE_RULES, SERVER_DOWN, "data-lost", "sync-timeout", "several-leaders")
"""A group names these first."""
_ZNODE_CONDITIONS = {
    "missing": "Missing",
    "exists": "Exists",
    "changed": "Changed",
    "fewer": "Children < {limit:,.0f}",
    "more": "Children > {limit:,.0f}",
    "scarce": "Znodes < {limit:,.0f}",
    "older": "Age > {age}",
    "matches": "Data matches {expression}",
}

ClustersBySeverity = Mapping[Severity, set[str]]
"""The clusters in which a rule can fire with each severity."""


@dataclass(frozen=True, slots=True)
class Recipient:
    """A route that hears of a rule, and its restrictions, such as "critical only"."""

    route: AlertConfig
    restrictions: Sequence[str]
    waits_for_loss: bool
    """Whether it's about an outage, of which the route only hears once zkdash's session is LOST."""


@dataclass(frozen=True, slots=True)
class FiringAlert:
    """An open alert. `subject` is its server, application or znode, as pages name it."""

    alert: Incident
    subject: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Firing:
    """The open alerts of a rule."""

    shown: Sequence[FiringAlert]
    """The most severe ones."""
    total: int
    receivers: Sequence[str]
    """The routes that hear of one of them, with the severity that it has now."""
    receivers_of_problem: Sequence[str]
    """The routes that match any alert with the same cause."""
    unrouted_count: int
    """How many belong to a problem that no route matches."""
    is_silenced: bool
    is_in_maintenance: bool

    @property
    def severity(self) -> Severity:
        return self.shown[0].alert.severity


@dataclass(frozen=True, slots=True, kw_only=True)
class RuleRow:
    """A rule as it applies to the visible clusters. `section` and `path` are those of a `[rule:NAME]`."""

    rule: str
    section: str = ""
    path: str = ""
    description: str
    threshold: str
    """The default, unless it's a `[rule:NAME]`."""
    changes: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """The clusters that have other thresholds, by threshold."""
    severities: Sequence[Severity]
    """Empty if it's off everywhere."""
    firing: Firing | None
    recipients: Sequence[Recipient]
    unchecked: Mapping[str, str] = field(default_factory=dict)
    """Which znodes it can't check, by cluster."""

    @property
    def is_changed(self) -> bool:
        return bool(self.changes or self.section)

    @property
    def receivers(self) -> tuple[str, ...]:
        """The routes that it would notify when it fires."""
        return tuple(recipient.route.name for recipient in self.recipients if recipient.route.notifies_firing)

    @property
    def receivers_once_lost(self) -> tuple[str, ...]:
        """Those of them that don't hear of an outage that the session survives."""
        return tuple(each.route.name for each in self.recipients if each.route.notifies_firing and each.waits_for_loss)


async def list_rules(request: web.Request) -> web.Response:
    """GET /alerts/rules?q="""
    query = Query(request, ("q",))
    visible = visible_to(request)
    clusters = visible.clusters.names()
    rows = await RuleList(visible).build_rows() if clusters else []
    may_hide_routes = not (visible.permissions.sees_every_cluster and visible.policy.receivers)
    routes = visible.alerts.routes()
    only_route = routes[0] if len(routes) == 1 and not may_hide_routes else None
    with_only_srvr = [name for name in clusters if do_all_refuse_mntr(visible.unfiltered.ensemble.latest(name))]
    render_again(_PROBE_INTERVAL_S)
    return render(
        request,
        "alerts/rules.html",
        with_only_srvr=with_only_srvr,
        tabs=await read_tabs(visible),
        rules=rows,
        groups=_group_by_receivers(rows),
        cluster_count=len(clusters),
        unheard=build_unheard_notice(request),
        may_hide_rules=not visible.permissions.sees_everything,
        may_hide_routes=may_hide_routes,
        only_route=only_route,
        what_it_gets=describe_route_after_name(only_route) if only_route else "",
        may_get_critical=bool(only_route and suggest_sending_critical(only_route)),
        sources=Sources(visible.unfiltered.config),
        wanted=query.text("q"),
    )


def _group_by_receivers(rows: Iterable[RuleRow]) -> list[list[RuleRow]]:
    """Return those with the most receivers first, and those that are off last. Each begins with its most important."""
    groups: dict[tuple[bool, tuple[str, ...], tuple[str, ...]], list[RuleRow]] = defaultdict(list)
    for row in sorted(rows, key=_rank_by_importance):
        groups[bool(row.severities), row.receivers, row.receivers_once_lost].append(row)
    return sorted(groups.values(), key=lambda group: (not group[0].severities, -len(group[0].receivers)))


def _rank_by_importance(row: RuleRow) -> tuple[int, int]:
    severity_rank = row.severities[0].rank if row.severities else 0
    if row.rule in _MOST_IMPORTANT_RULES:
        return severity_rank, _MOST_IMPORTANT_RULES.index(row.rule)
    return severity_rank, len(_MOST_IMPORTANT_RULES)


class RuleList:
    """Builds the rows from the configuration and the open alerts, of visible clusters and routes only."""

    def __init__(self, visible: Visible) -> None:
        self._visible = visible
        self._config = visible.unfiltered.config
        self._defaults = replace(
            self._config, rules=RulesConfig(default_rule_settings(), {}), alerting=AlertingConfig()
        )
        self._clusters = visible.clusters.names()
        self._lookup = replace(
            visible.alerts.names_of_clusters, clusters_on_same_ensemble=visible.clusters.clusters_on_same_ensemble
        )
        self._routes = visible.alerts.routes()
        self._clusters_by_route: dict[str, set[str]] = {}
        self._neighbours_by_route: dict[str, set[str]] = {}
        """Its clusters and the other paths of their ensembles, with which they share alerts about the servers."""
        alerts = filter(None, map(visible.alerts.to_visible_incident, list_open_alerts(visible)))
        self._alerts = sorted(alerts, key=lambda alert: alert.severity.rank)
        self._routes_by_alert: dict[int, set[str]] = {}
        self._routes_by_problem: dict[str, set[str]] = defaultdict(set)

    async def build_rows(self) -> list[RuleRow]:
        await self._match_routes()
        rows = [self._build_row(rule) async for rule in in_slices(incident_types().values()) if rule.name != ZNODE_RULE]
        return rows + [
            row async for rule in in_slices(self._config.znode_rules) if (row := self._build_znode_row(rule))
        ]

    async def _match_routes(self) -> None:
        paths_by_cluster = {name: self._lookup.clusters_on_same_ensemble(name) for name in self._clusters}
        async for route in in_slices(self._routes):
            own = {name for name in self._clusters if route_matches_cluster(route, self._lookup, name)}
            self._clusters_by_route[route.name] = own
            self._neighbours_by_route[route.name] = own.union(*(paths_by_cluster[name] for name in own))

        async for alert in in_slices(self._alerts):
            routes = self._find_routes_of(alert)
            self._routes_by_problem[get_group_key(alert, self._lookup)] |= routes
            if alert.rule == NO_LEADER:
                routes |= self._find_routes_of(replace(alert, rule=LOST, all_paths=True))
            self._routes_by_alert[alert.id] = routes

    def _find_routes_of(self, alert: Incident) -> set[str]:
        matching = (route for route in self._routes if route_matches_incident(route, alert, self._lookup))
        return {route.name for route in matching if route.notifies_firing}

    def _build_row(self, rule: IncidentType) -> RuleRow:
        clusters_by_settings: dict[RuleConfig | None, list[str]] = defaultdict(list)
        for cluster in self._clusters:
            clusters_by_settings[_get_settings(rule, cluster, self._config)].append(cluster)

        default = _get_settings(rule, "", self._defaults)
        changes: dict[str, list[str]] = defaultdict(list)
        clusters_by_severity: dict[Severity, set[str]] = defaultdict(set)
        for settings, clusters in clusters_by_settings.items():
            if settings != default:
                changes[_describe_threshold(rule, settings) or ("no delay" if default else "on")] += clusters
            for severity in _list_severities(rule, settings):
                clusters_by_severity[severity].update(clusters)

        return RuleRow(
            rule=rule.name,
            description=_MARKDOWN_LINK.sub(r"\1", rule.description).replace("`", ""),
            threshold=_describe_threshold(rule, default),
            changes=dict(changes),
            severities=sorted(clusters_by_severity, key=lambda severity: severity.rank),
            firing=self._summarize_firing([alert for alert in self._alerts if alert.rule == rule.name]),
            recipients=self._find_recipients(rule.name, clusters_by_severity),
        )

    def _build_znode_row(self, rule: ZnodeRuleConfig) -> RuleRow | None:
        """Its name and path may be of any of its clusters. Users who don't see all of those only see it firing."""
        clusters = set(rule.select(cluster.config.identity for cluster in self._visible.unfiltered.clusters))
        alerts = [
            alert for alert in self._alerts if alert.rule == ZNODE_RULE and alert.subject.partition(" ")[0] == rule.name
        ]
        if clusters and all(map(self._visible.permissions.sees_whole, clusters)):
            path, description = rule.path, f"Applies to {count(len(clusters), 'cluster')}."
            threshold = f"{_describe_znode_condition(rule.condition)} {_describe_delay(rule.for_s)}".rstrip()
        elif alerts:
            path, description, threshold = "", "Details require access to all of its clusters.", ""
        else:
            return None

        severity = Severity(rule.severity)
        return RuleRow(
            rule=ZNODE_RULE,
            section=rule.name,
            path=path,
            description=description,
            threshold=threshold,
            severities=[severity],
            firing=self._summarize_firing(alerts),
            recipients=self._find_recipients(ZNODE_RULE, {severity: clusters.intersection(self._clusters)}),
            unchecked=self._find_unchecked(rule, clusters),
        )

    def _summarize_firing(self, alerts: Sequence[Incident]) -> Firing | None:
        if not alerts:
            return None
        routes_of_problems = [
            self._routes_by_alert[alert.id] | self._routes_by_problem[get_group_key(alert, self._lookup)]
            for alert in alerts
        ]
        return Firing(
            shown=[FiringAlert(alert, self._name_subject(alert)) for alert in alerts[:_MAX_SHOWN_ALERTS]],
            total=len(alerts),
            receivers=self._merge_routes(self._routes_by_alert[alert.id] for alert in alerts),
            receivers_of_problem=self._merge_routes(routes_of_problems),
            unrouted_count=sum(not routes for routes in routes_of_problems),
            is_silenced=all(is_silenced(alert, self._visible.unfiltered) for alert in alerts),
            is_in_maintenance=all(is_in_maintenance(alert, self._visible.unfiltered) for alert in alerts),
        )

    def _merge_routes(self, groups: Iterable[set[str]]) -> list[str]:
        """Return the names in the order of the configuration."""
        names = set[str]().union(*groups)
        return [route.name for route in self._routes if route.name in names]

    def _name_subject(self, alert: Incident) -> str:
        if alert.rule == ZNODE_RULE:
            return alert.subject.partition(" ")[2]
        ensemble = self._visible.unfiltered.ensemble.latest(alert.cluster)
        return name_servers_briefly(ensemble).get(alert.subject, alert.subject) if ensemble else alert.subject

    def _find_unchecked(self, rule: ZnodeRuleConfig, clusters: Iterable[str]) -> dict[str, str]:
        unchecked_by_cluster = {}
        for cluster in filter(self._visible.permissions.sees_whole, sorted(clusters)):
            if unchecked := self._visible.unfiltered.znode_rules.get_unchecked(cluster, rule.name):
                unchecked_by_cluster[cluster] = unchecked
        return unchecked_by_cluster

    def _find_recipients(self, rule: str, clusters_by_severity: ClustersBySeverity) -> list[Recipient]:
        is_shared = rule in CLUSTER_IS_GONE or not is_about_one_cluster(rule)
        clusters_by_route = self._neighbours_by_route if is_shared else self._clusters_by_route
        recipients = []
        for route in self._routes:
            # A lost quorum ends the session, and the message about that says "has no quorum".
            waits_for_loss = rule in _OUTAGE_RULES and not route.asks_for(NO_LEADER, Severity.CRITICAL)
            sent_rule = LOST if rule == NO_LEADER and waits_for_loss else rule
            routed = {
                severity: common
                for severity, clusters in clusters_by_severity.items()
                if (common := clusters & clusters_by_route[route.name]) and route.asks_for(sent_rule, severity)
            }
            if routed and (route.notifies_firing or route.notifies_resolved):
                restrictions = _list_restrictions(route, routed, clusters_by_severity)
                recipients.append(Recipient(route, restrictions, waits_for_loss))
        return recipients


def _get_settings(rule: IncidentType, cluster: str, config: Config) -> RuleConfig | None:
    """Return None if the rule is off. Those about zkdash's session are configured in `[alerts]`, if at all."""
    if isinstance(rule, Rule):
        return config.rules.for_cluster(cluster).get(rule.name)
    if rule.name == SUSPENDED:
        return RuleConfig(for_s=config.alerting.suspended_for_s)
    if rule.name == NO_ANSWER:
        return RuleConfig(for_s=NO_ANSWER_S) if config.alerting.no_answer else None
    return RuleConfig()


def _list_severities(rule: IncidentType, settings: RuleConfig | None) -> set[Severity]:
    """Return the severities with which a rule can fire."""
    if settings is None:
        return set()

    if settings.warning is None and settings.critical is None:
        return set(rule.severities)

    severities = set() if settings.critical is None else {Severity.CRITICAL}
    if settings.warning is not None:
        severities.add(Severity.INFO if Severity.INFO in rule.severities else Severity.WARNING)
    return severities


def _describe_threshold(rule: IncidentType, settings: RuleConfig | None) -> str:
    """Describe settings: "> 100 ms, critical > 1,000 ms for 1 min"; empty without limits and a delay."""
    if settings is None:
        return "off"

    limits = []
    if isinstance(rule, Rule) and rule.unit is not None:
        sign = "<" if rule.is_lower_limit else ">"
        per = "/s" if isinstance(rule.condition, MetricAbove) and rule.condition.per_second else ""
        limits = [
            f"{sign} {_format_limit(limit, rule.unit)}{per}"
            for limit in (settings.warning, settings.critical)
            if limit is not None
        ]
    return f"{', critical '.join(limits)} {_describe_delay(settings.for_s)}".strip()


def _format_limit(limit: float, unit: Unit) -> str:
    if unit is Unit.DURATION:
        return format_duration(round(limit * 1000))
    return format_amount(limit, "day" if unit is Unit.DAYS else unit)


def _describe_delay(seconds: float) -> str:
    return f"for {format_duration(round(seconds * 1000))}" if seconds else ""


def _describe_znode_condition(condition: ZnodeCondition) -> str:
    age = format_duration(round(condition.limit * 1000))
    return _ZNODE_CONDITIONS[condition.kind].format(limit=condition.limit, age=age, expression=condition.expression)


def _list_restrictions(route: AlertConfig, routed: ClustersBySeverity, possible: ClustersBySeverity) -> list[str]:
    restrictions = []
    if len(routed) < len(possible):
        restrictions.append(f"{' and '.join(sorted(routed))} only")

    routed_count, possible_count = _count_clusters(routed.values()), _count_clusters(possible.values())
    if routed_count < possible_count:
        restrictions.append(f"{routed_count:,} of {count(possible_count, 'cluster')}")

    if not route.notifies_firing:
        restrictions.append("when resolved")
    if route.for_s:
        restrictions.append(f"after {format_duration(round(route.for_s * 1000))}")
    if route.hours is not None:
        restrictions.append("in active hours")
    if route.escalate_to:
        restrictions.append(f"escalates to {route.escalate_to}")
    return restrictions


def _count_clusters(groups: Iterable[set[str]]) -> int:
    return len({cluster for group in groups for cluster in group})
