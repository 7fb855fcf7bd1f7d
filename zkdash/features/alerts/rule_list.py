"""Which rules fire, which were changed, and who would be notified."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from zkdash.alerts.causes import get_group_key
from zkdash.alerts.incidents import (
    CLUSTER_IS_GONE,
    LOST,
    NO_LEADER,
    QUORUM_AT_RISK,
    SERVER_DOWN,
    Incident,
    is_about_one_cluster,
)
from zkdash.alerts.planner import affects_every_team, route_matches_cluster, route_matches_incident
from zkdash.common.clock import format_duration
from zkdash.common.events import Severity
from zkdash.common.priority import in_slices
from zkdash.common.words import count
from zkdash.config import Config
from zkdash.config.alerts import AlertConfig, AlertingConfig
from zkdash.config.clusters import SAVED
from zkdash.config.rules import (
    EVERY_CLUSTER,
    RULES_SECTION,
    ZNODE_RULE,
    ZNODE_RULE_PREFIX,
    RuleConfig,
    RulesConfig,
    Source,
    ZnodeRuleConfig,
    default_rule_settings,
)
from zkdash.ensemble.names import name_servers_briefly
from zkdash.features.alerts.rule_limits import Limits, describe_limits, describe_znode_limits, get_settings
from zkdash.rules.catalog import get_impact, incident_types, is_about_data
from zkdash.rules.rule import IncidentType
from zkdash.web.components.open_alerts import is_in_maintenance, is_silenced, list_open_alerts
from zkdash.web.core.visibility import Visible

_MARKDOWN_LINK = re.compile(r"\[([^]]*)\]\([^)]*\)")
_MAX_SHOWN_ALERTS = 10
_VIA_SERVER_DOWN = "via Server down"

ClustersBySeverity = Mapping[Severity, set[str]]
"""The clusters in which a rule can fire with each severity."""


@dataclass(frozen=True, slots=True)
class Recipient:
    """A route that hears of a rule, and its restrictions, such as "critical only"."""

    route: AlertConfig
    restrictions: Sequence[str]
    condition: str
    """The one that matters most: "once LOST", "if critical", "via Server down", or ""."""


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


@dataclass(frozen=True, slots=True)
class Scope:
    """Clusters in which a rule has the same limits, from the same file. `source` is None for the default."""

    limits: Limits
    source: Source | None = None
    clusters: Sequence[str] = ()
    selector: str = ""
    """How a file chooses these clusters, for those who see all of them."""

    @property
    def is_from_file(self) -> bool:
        return self.source is not None and self.source.place != SAVED


@dataclass(frozen=True, slots=True, kw_only=True)
class RuleRow:
    """A rule as it applies to the visible clusters. `section` is the name of a `[rule:NAME]`."""

    rule: str
    section: str = ""
    znode_rule: ZnodeRuleConfig | None = None
    """None also if its details are hidden."""
    description: str
    common: Scope
    exceptions: Sequence[Scope] = ()
    default: Limits | None = None
    """Only if the rule has been changed."""
    severities: Sequence[Severity]
    """Empty if it's off everywhere."""
    firing: Firing | None
    recipients: Sequence[Recipient]
    unchecked: Mapping[str, str] = field(default_factory=dict)
    """Which znodes it can't check, by cluster."""

    @property
    def id(self) -> str:
        return f"{self.rule}-{self.section}" if self.section else self.rule

    @property
    def receivers(self) -> dict[str, list[str]]:
        """The routes that it would notify when it fires, by their condition. Those without one come first."""
        names = defaultdict(list)
        for recipient in sorted(self.recipients, key=lambda each: each.condition):
            if recipient.route.notifies_firing:
                names[recipient.condition].append(recipient.route.name)
        return dict(names)


class RuleList:
    """Builds the rows from a configuration and the open alerts, of visible clusters and routes only."""

    def __init__(self, visible: Visible, config: Config) -> None:
        self._visible = visible
        self._config = config
        self._defaults = replace(config, rules=RulesConfig(default_rule_settings(), {}), alerting=AlertingConfig())
        self._clusters = visible.clusters.names()
        self._with_own_rules = [name for name in self._clusters if name in config.rules.clusters]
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

    async def build_row(self, rule: IncidentType | ZnodeRuleConfig) -> RuleRow | None:
        await self._match_routes()
        return self._build_row(rule) if isinstance(rule, IncidentType) else self._build_znode_row(rule)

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
        settings, default = get_settings(rule, EVERY_CLUSTER, self._config), get_settings(rule, "", self._defaults)
        common, *exceptions = self._list_scopes(rule)
        clusters_by_severity = self._group_clusters(common, *exceptions)

        recipients = self._find_recipients(rule.name, clusters_by_severity)
        if rule.name == QUORUM_AT_RISK:
            recipients += self._find_recipients_via_server_down(recipients, clusters_by_severity)

        return RuleRow(
            rule=rule.name,
            description=_MARKDOWN_LINK.sub(r"\1", rule.description).replace("`", ""),
            common=common,
            exceptions=exceptions,
            default=describe_limits(rule, default) if exceptions or settings != default else None,
            severities=sorted(clusters_by_severity, key=lambda severity: severity.rank),
            firing=self._summarize_firing([alert for alert in self._alerts if alert.rule == rule.name]),
            recipients=recipients,
        )

    def _list_scopes(self, rule: IncidentType) -> list[Scope]:
        """Return the common one, and then the exceptions."""
        settings = get_settings(rule, EVERY_CLUSTER, self._config)
        common = Scope(describe_limits(rule, settings), self._config.rules.find_source(rule.name, EVERY_CLUSTER))
        return [common, *self._list_exceptions(rule, settings)]

    def _group_clusters(self, common: Scope, *exceptions: Scope) -> ClustersBySeverity:
        others = set(self._clusters).difference(*(scope.clusters for scope in exceptions))
        clusters_by_severity = defaultdict(set, {each: set(others) for each in common.limits.by_severity if others})
        for scope in exceptions:
            for severity in scope.limits.by_severity:
                clusters_by_severity[severity].update(scope.clusters)
        return clusters_by_severity

    def _find_recipients_via_server_down(
        self, direct: Sequence[Recipient], at_risk: ClustersBySeverity
    ) -> list[Recipient]:
        """A dead server is critical if it leaves no fault tolerance, so its routes hear of that, too."""
        server_down = self._group_clusters(*self._list_scopes(incident_types()[SERVER_DOWN]))
        clusters = server_down.get(Severity.CRITICAL, set()) & set[str]().union(*at_risk.values())
        known = {recipient.route.name for recipient in direct}
        return [
            Recipient(recipient.route, [_VIA_SERVER_DOWN, *recipient.restrictions], _VIA_SERVER_DOWN)
            for recipient in self._find_recipients(SERVER_DOWN, {Severity.CRITICAL: clusters})
            if recipient.route.name not in known
        ]

    def _list_exceptions(self, rule: IncidentType, common: RuleConfig | None) -> list[Scope]:
        rules = self._config.rules
        common_source = rules.find_source(rule.name, EVERY_CLUSTER)
        groups: dict[tuple[RuleConfig | None, str], dict[str, Source | None]] = defaultdict(dict)
        for cluster in self._with_own_rules if rule.name in rules.common else ():
            settings, source = rules.clusters[cluster][rule.name], rules.find_source(rule.name, cluster)
            if source != common_source or settings != common:
                groups[settings, source.place.file if source else ""][cluster] = source

        scopes = []
        for (settings, _file), source_by_cluster in groups.items():
            source, *other_sources = dict.fromkeys(source_by_cluster.values())
            name = source.section.removeprefix(f"{RULES_SECTION}:") if source and not other_sources else ""
            selector = ", ".join(rules.selectors.get(name, ())) if self._visible.permissions.sees_every_cluster else ""
            scopes.append(Scope(describe_limits(rule, settings), source, list(source_by_cluster), selector))
        return scopes

    def _build_znode_row(self, rule: ZnodeRuleConfig) -> RuleRow | None:
        """Its name and path may be of any of its clusters. Users who don't see all of those only see it firing."""
        permissions, severity = self._visible.permissions, Severity(rule.severity)
        clusters = set(rule.select(cluster.config.identity for cluster in self._visible.unfiltered.clusters))
        alerts = [
            alert for alert in self._alerts if alert.rule == ZNODE_RULE and alert.subject.partition(" ")[0] == rule.name
        ]
        has_details = permissions.sees_everything or (bool(clusters) and all(map(permissions.sees_whole, clusters)))
        if not has_details and not alerts:
            return None

        section = ZNODE_RULE_PREFIX + rule.name
        place = self._config.origin.places.get(section) if self._config.origin else None
        scope = Scope(describe_znode_limits(rule), Source(section, place) if place else None, sorted(clusters))
        recipients = self._find_recipients(ZNODE_RULE, {severity: clusters.intersection(self._clusters)})
        return RuleRow(
            rule=ZNODE_RULE,
            section=rule.name,
            znode_rule=rule if has_details else None,
            description=f"Applies to {count(len(clusters), 'cluster')}."
            if has_details
            else "Details require access to all of its clusters.",
            common=scope if has_details else Scope(Limits({severity: ""})),
            severities=[severity],
            firing=self._summarize_firing(alerts),
            recipients=[each for each in recipients if rule.may_concern(each.route.paths or None)],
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
            waits_for_loss = rule == NO_LEADER and not route.asks_for(NO_LEADER, Severity.CRITICAL)
            sent_rule = LOST if waits_for_loss else rule
            routed = {
                severity: common
                for severity, clusters in clusters_by_severity.items()
                if _may_get(route, sent_rule, severity) and (common := clusters & clusters_by_route[route.name])
            }
            if routed and (route.notifies_firing or route.notifies_resolved):
                restrictions = _list_restrictions(route, rule, routed, clusters_by_severity)
                is_critical_only = list(routed) == [Severity.CRITICAL] and len(clusters_by_severity) > 1
                condition = "once LOST" if waits_for_loss else "if critical" if is_critical_only else ""
                recipients.append(Recipient(route, restrictions, condition))
        return recipients


def _may_get(route: AlertConfig, rule: str, severity: Severity) -> bool:
    is_in_scope = not route.paths or is_about_data(rule) or affects_every_team(rule, get_impact(rule, severity))
    return is_in_scope and route.asks_for(rule, severity)


def _list_restrictions(
    route: AlertConfig, rule: str, routed: ClustersBySeverity, possible: ClustersBySeverity
) -> list[str]:
    restrictions = []
    if is_about_data(rule) and route.paths:
        restrictions.append("only in its paths")
    if is_about_data(rule) and route.leave_to_teams:
        restrictions.append("unless a team gets it")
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
    return len(set[str]().union(*groups))
