"""The lines of a failure's card: one for each application with a problem, and one for each other cause of alerts."""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from zkdash.access.permissions import Permissions
from zkdash.alerts.causes import IncidentGroup, get_cause_name
from zkdash.alerts.incidents import Incident
from zkdash.alerts.wording import describe_observation
from zkdash.apps.rules import list_incident_subjects
from zkdash.common.events import Severity, explain
from zkdash.common.words import capitalise
from zkdash.config.rules import ZNODE_RULE
from zkdash.ensemble.names import add_server_ids, map_to_brief_names
from zkdash.features.overview.cards import Card
from zkdash.rules.catalog import is_about_application, name_application_type
from zkdash.rules.rule import CauseGroup
from zkdash.status.model import ClusterCondition, Problem
from zkdash.status.outages import Outage
from zkdash.web.components.cluster_status import ApplicationProblem, list_application_problems
from zkdash.web.components.notified import AlertSummary, describe_current_notifications, hide_routes_of_other_clusters
from zkdash.web.core import Dashboard
from zkdash.web.core.reader import Reader
from zkdash.web.core.urls import url_for_incident
from zkdash.web.core.visibility import Visible
from zkdash.web.core.words import DisplayState, choose_alert_symbol, format_alert_name

UNNAMED_APPLICATION = "An application"


@dataclass(frozen=True, slots=True, kw_only=True)
class ProblemLine:
    """One problem of a cluster, as far as its reader may see it."""

    cluster_label: str
    symbol: str
    name: str
    path: str = ""
    href: str = ""
    text: str = ""
    is_failing_application: bool = False
    alert: Incident | None = None
    """The one that Acknowledge is for."""
    alerts: AlertSummary
    """Only those with this cause."""
    outage: Outage | None = None
    since: int | None = None

    @property
    def rank(self) -> tuple[bool, bool]:
        """A sort key: red before amber, and applications before other alerts."""
        return self.symbol != DisplayState.LOST, not self.is_failing_application


def is_about_applications(condition: ClusterCondition) -> bool:
    """Return whether a cluster's most important problem is that of an application."""
    return condition.problem in (Problem.APPLICATION, Problem.ALERT) and is_about_application(condition.rule)


def list_failing_applications(condition: ClusterCondition, lines: Sequence[ProblemLine]) -> list[str]:
    """Return the names for the title of a failure; none unless it's about applications."""
    return [line.name for line in lines if line.is_failing_application] if is_about_applications(condition) else []


class ProblemLines:
    """Builds the lines of a cluster for one reader. `card` must be theirs, and `alerts` redacted for them."""

    def __init__(self, dashboard: Dashboard, viewer: Permissions, card: Card, alerts: AlertSummary) -> None:
        self._dashboard = dashboard
        self._viewer = viewer
        self._card = card
        self._alerts = alerts
        # Their subjects aren't redacted, and only serve to tell which application they are about.
        self._stored_alerts = dashboard.alerts.current.get(card.cluster.name).limit_to(card.team)
        self._subject_by_id = {alert.id: alert.subject for alert in self._stored_alerts.incidents}
        outages = dashboard.status.list_application_outages(card.cluster.name, card.team)
        self._outages = list(map(Reader(dashboard, viewer).redact_outage, outages))

    def build(self, described: Sequence[Incident] = ()) -> list[ProblemLine]:
        """Return the lines, without the alerts that the card has `described` in its head."""
        condition = self._card.condition
        problems: Sequence[ApplicationProblem] = ()
        if not condition.is_lost and condition.problem is not Problem.NOT_MONITORED:  # or nothing is known of them
            problems = list_application_problems(Visible(self._dashboard, self._viewer), self._card.cluster.name)

        lines = []
        groups = list(self._alerts.groups)
        for problem in problems:
            subjects = list_incident_subjects(problem.application, self._dashboard.apps.aliases)
            own = [group for group in groups if self._is_about(group.first, subjects)]
            groups = [group for group in groups if group not in own]
            lines.append(self._describe_application(problem, own, self._find_outage(subjects)))
        if len(lines) == 1 and lines[0].since is None and condition.problem is Problem.APPLICATION:
            lines = [replace(lines[0], since=condition.since)]  # its rule hasn't fired yet

        lines += [self._describe_alert(group) for group in groups if self._needs_line(group, described)]
        return lines

    def _is_about(self, alert: Incident, subjects: Sequence[str]) -> bool:
        return is_about_application(alert.rule) and self._subject_by_id.get(alert.id) in subjects

    def _find_outage(self, subjects: Sequence[str]) -> Outage | None:
        return next((outage for outage in self._outages if outage.subject in subjects), None)

    def _needs_line(self, group: IncidentGroup, described: Sequence[Incident]) -> bool:
        condition = self._card.condition
        is_link_to_one_page = not self._viewer.policy.controls and self._viewer.team_view is None
        if is_link_to_one_page and all(alert.id != condition.alert_id for alert in group.incidents):
            return False  # it has only ever shown the most important alert

        alert = self._choose_alert([group])
        if alert.rule == ZNODE_RULE:  # its znodes may be acknowledged one by one
            return alert not in described
        cause = get_cause_name(alert.rule, alert.subject)
        if cause == CauseGroup.OUTAGE and condition.zookeeper.level.needs_attention:
            return group.first.id == condition.alert_id and not described
        return all(get_cause_name(each.rule, each.subject) != cause for each in described)

    def _choose_alert(self, groups: Sequence[IncidentGroup]) -> Incident:
        waiting = replace(self._alerts, groups=tuple(groups)).waiting
        return waiting[0] if waiting else groups[0].still_wrong.first

    def _describe_application(
        self, problem: ApplicationProblem, groups: Sequence[IncidentGroup], outage: Outage | None
    ) -> ProblemLine:
        application = problem.application
        is_visible = bool(problem.href)
        is_named = is_visible or self._card.team is not None
        alert = self._choose_alert(groups) if groups else None
        starts = [each.first.began_at for each in groups if not each.first.is_flapping]
        return ProblemLine(
            cluster_label=self._card.label,
            symbol=DisplayState.LOST if outage or problem.severity is Severity.CRITICAL else DisplayState.SUSPENDED,
            name=application.type.title if is_named else UNNAMED_APPLICATION,
            path=application.root if is_visible and application.root != "/" else "",
            href=problem.href,
            text=problem.text if is_visible else "",
            is_failing_application=True,
            alert=alert,
            alerts=self._summarize(groups),
            outage=outage,
            since=outage.started_at if outage else min(starts, default=None),
        )

    def _describe_alert(self, group: IncidentGroup) -> ProblemLine:
        alert = self._choose_alert([group])
        alert_name = format_alert_name(alert)
        observation = describe_observation(alert) if alert.is_from_rule else ""
        line = ProblemLine(
            cluster_label=self._card.label,
            symbol=choose_alert_symbol(alert.rule, alert.severity) if alert.firing else DisplayState.SUSPENDED,
            name=alert_name,
            href=url_for_incident(alert.id),
            text=explain(alert.cause, add_server_ids(observation, map_to_brief_names(self._card.condition.ensemble))),
            alert=alert,
            alerts=self._summarize([group]),
            since=alert.began_at,
        )

        name, _, path = alert.subject.partition(" ")
        if alert.rule == ZNODE_RULE:
            is_path_new = path.startswith("/") and not line.text.startswith(path)
            line = replace(line, name=f"{alert_name} {name}", path=path if is_path_new else "")
        elif is_about_application(alert.rule):  # it can't be read now, has just recovered, or only holds a lock
            line = replace(
                line,
                name=name_application_type(alert.rule, alert.subject) or UNNAMED_APPLICATION,
                path=path if path.startswith("/") and path != "/" else "",
                text=capitalise(alert_name),
                is_failing_application=alert.firing,
                outage=self._find_outage([self._subject_by_id.get(alert.id, "")]),
            )
        return line if alert.firing else replace(line, text="Flapping, but not firing right now")

    def _summarize(self, groups: Sequence[IncidentGroup]) -> AlertSummary:
        if not groups:
            return replace(self._alerts, groups=(), notified=())
        ids = {alert.id for alert in groups[0].incidents}
        stored = IncidentGroup(tuple(alert for alert in self._stored_alerts.incidents if alert.id in ids))
        notified = describe_current_notifications(self._stored_alerts, stored) if stored.incidents else ()
        notified = hide_routes_of_other_clusters(notified, stored.incidents, Reader(self._dashboard, self._viewer))
        return replace(self._alerts, groups=tuple(groups), notified=notified)
