"""A cluster's status as templates need it. `zkdash.status` decides it."""

from __future__ import annotations

from dataclasses import dataclass
from typing import NamedTuple

from zkdash.alerts.causes import get_cause_name
from zkdash.alerts.incidents import Incident
from zkdash.apps.application import Application, keep_team_problems
from zkdash.apps.rules import name_application
from zkdash.common.events import Severity
from zkdash.ensemble.names import name_servers, name_servers_briefly
from zkdash.ensemble.verdict import EnsembleStatus, Health, Verdict
from zkdash.rules.rule import CauseGroup
from zkdash.status.model import ClusterCondition
from zkdash.status.wording import APPLICATION_PROBLEM, name_problem
from zkdash.web.components.applications import build_application_url, summarize_problems, visible_applications
from zkdash.web.components.notified import AlertSummary
from zkdash.web.core.visibility import Visible
from zkdash.web.core.words import choose_cluster_symbol


class ApplicationProblem(NamedTuple):
    """It has neither a title nor a link if the reader may not see the application."""

    application: Application
    severity: Severity | None
    text: str
    title: str = ""
    href: str = ""


@dataclass(frozen=True, slots=True)
class StatusView:
    """A status with the details that one reader may see."""

    symbol: str
    word: str
    application_problems: tuple[ApplicationProblem, ...]
    alert: Incident | None

    @property
    def alert_repeats_applications(self) -> bool:
        is_about_application = self.alert is not None and get_cause_name(self.alert.rule) == CauseGroup.APPLICATION
        return is_about_application and bool(self.application_problems)


def build_status_view(visible: Visible, cluster: str, condition: ClusterCondition, alerts: AlertSummary) -> StatusView:
    """Add the details to a condition. The alerts must be redacted for the reader."""
    return StatusView(
        symbol=choose_cluster_symbol(condition),
        word=name_problem(condition),
        application_problems=list_application_problems(visible, cluster),
        alert=next((alert for alert in alerts.incidents if alert.id == condition.alert_id), None),
    )


def list_application_problems(visible: Visible, cluster: str) -> tuple[ApplicationProblem, ...]:
    """Return a line for each application whose problems count for this reader."""
    applications = visible.unfiltered.apps.latest(cluster)
    team = visible.clusters.team_paths(cluster)
    failing = keep_team_problems(applications.statuses, team)
    reader = visible.clusters.get(cluster) if failing else None
    if reader is None:
        return ()

    shown = {status.application.key: status for status in visible_applications(applications, reader).statuses}
    problems = []
    for own in failing:
        application = own.application
        status = shown.get(application.key)
        if status is not None and status.problems:
            name = name_application(application, shown.values())
            href = build_application_url(cluster, application)
            problems.append(ApplicationProblem(application, own.severity, summarize_problems(status), name, href))
        elif team is not None:
            problems.append(ApplicationProblem(application, own.severity, f"{application.type.title} has a problem."))
        else:
            problems.append(ApplicationProblem(application, own.severity, APPLICATION_PROBLEM))
    return tuple(problems)


@dataclass(frozen=True, slots=True)
class ServerMark:
    """A server's symbol. `look` is "leader", "unknown" or a DisplayState."""

    look: str
    description: str
    brief_name: str = ""
    state: str = ""
    """A word or two to follow its name: "refusing connections"."""

    @property
    def has_failed(self) -> bool:
        return self.look in ("lost", "suspended")


def list_server_marks(ensemble: EnsembleStatus | None) -> list[ServerMark]:
    """Return a mark for each known server of the ensemble."""
    if ensemble is None or ensemble.verdict.health is Health.NOT_PROBED:
        return []

    names, brief_names = name_servers(ensemble), name_servers_briefly(ensemble)
    members = [server.name for server in ensemble.servers if server.name not in ensemble.verdict.foreign]
    return [_choose_server_mark(each, names[each], brief_names[each], ensemble.verdict) for each in members]


def _choose_server_mark(server: str, name: str, brief_name: str, verdict: Verdict) -> ServerMark:
    if server == verdict.leader:
        return ServerMark("leader", f"{name} is the leader", brief_name, "leader")
    if server in verdict.down:
        return ServerMark("lost", f"{name} is down", brief_name, "refusing connections")
    if server in verdict.tls_failed:
        look = "suspended" if server in verdict.silent else "unknown"
        return ServerMark(look, f"{name} has a TLS error", brief_name, "TLS error")
    if server in verdict.silent:
        return ServerMark("lost", f"{name} isn't responding", brief_name, "not responding")
    if server in verdict.closing:
        return ServerMark("suspended", f"{name} is closing connections", brief_name, "closing connections")
    if server in verdict.looking:
        return ServerMark("suspended", f"{name} isn't serving", brief_name, "not serving")
    if server in verdict.out_of_quorum:
        return ServerMark("suspended", f"{name} is out of quorum", brief_name, "out of quorum")
    if server in (*verdict.followers, *verdict.observers, *verdict.standalone, *verdict.balanced):
        return ServerMark("connected", f"{name} is serving", brief_name, "serving")
    return ServerMark("unknown", f"{name}: status unknown", brief_name, "unknown")
