"""The card at the top of an open alert's page."""

from __future__ import annotations

import glob
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import takewhile

from zkdash.alerts.causes import IncidentGroup, get_cause_name
from zkdash.alerts.incidents import ClusterLookup, Incident
from zkdash.alerts.silences import find_silences_of_incident
from zkdash.alerts.wording import describe_known_impact, describe_observation, find_advice
from zkdash.apps.application import ApplicationStatus
from zkdash.common.events import explain
from zkdash.common.storable import is_shortened
from zkdash.config.rules import OTHER_ZNODES, ZNODE_RULE
from zkdash.ensemble.connection_advice import find_connection_step
from zkdash.ensemble.failures import FirstStep
from zkdash.ensemble.names import add_server_ids
from zkdash.features.clusters.server_summary import choose_server_step
from zkdash.features.clusters.verdict import find_step_for_servers
from zkdash.rules.catalog import is_about_data
from zkdash.rules.rule import CauseGroup
from zkdash.status.model import ClusterCondition, Problem
from zkdash.status.wording import describe_zookeeper, name_problem
from zkdash.timeline.wording import is_momentary
from zkdash.web.components.applications import find_application, summarize_problems
from zkdash.web.components.cluster_status import ServerMark, list_server_marks
from zkdash.web.components.notified import AlertSummary, redact_alert_summary, summarize_silences
from zkdash.web.components.open_alerts import is_silenced, is_wholly_silenced, list_alerts_to_acknowledge
from zkdash.web.core.visibility import Visible
from zkdash.web.core.words import choose_alert_symbol, choose_cluster_symbol, explain_incident, name_incident

_PROBLEMS_OF_SERVERS = (Problem.AT_RISK, Problem.DEGRADED, Problem.DISCONNECTED)


@dataclass(frozen=True, slots=True, kw_only=True)
class AlertCard:
    """It reads like the cluster's own card if it has a `condition`, and otherwise describes the alert alone."""

    symbol: str
    word: str
    since: int
    sentence: str
    impact: str
    step: FirstStep | None
    to_acknowledge: Sequence[Incident]
    """The most significant comes first."""
    silencing: AlertSummary
    condition: ClusterCondition | None = None
    marks: Sequence[ServerMark] = ()
    application: ApplicationStatus | None = None
    znode_path: str = ""


def build_alert_card(
    visible: Visible, alert: Incident, problem: IncidentGroup, name_by_address: Mapping[str, str]
) -> AlertCard:
    """`alert` is open, and part of `problem`."""
    card = _describe_alert(visible, alert, problem, name_by_address)
    cluster = visible.clusters.get(alert.cluster)
    if cluster is None:
        return card

    dashboard = visible.unfiltered
    if alert.rule == ZNODE_RULE:
        if not visible.policy.advice:
            return card
        step = FirstStep("Check these znodes, and the application that writes them.")
        return replace(card, step=step, znode_path=find_path_to_open(alert.subject))
    if is_about_data(alert.rule):
        application = find_application(dashboard.apps.latest(cluster.name), cluster, alert)
        impact = summarize_problems(application) if application and application.problems else card.impact
        return replace(card, application=application, impact=impact)

    condition = visible.status.get(cluster.name)
    if not visible.policy.server_context or not _is_named_after(condition, alert):
        return card

    server_step = find_connection_step(cluster, condition.ensemble) or _find_step_for_own_server(condition, alert)
    server_step = server_step or find_step_for_servers(dashboard, cluster, condition, AlertSummary((problem,)))
    description = describe_zookeeper(condition)
    return replace(
        card,
        symbol=choose_cluster_symbol(condition),
        word=name_problem(condition),
        since=condition.since,
        sentence=description.sentence,
        impact=description.effect_on_clients,
        step=(server_step or card.step) if visible.policy.advice else None,
        to_acknowledge=list_alerts_to_acknowledge(problem, dashboard) or card.to_acknowledge,
        condition=condition,
        marks=list_server_marks(condition.ensemble),
    )


def _find_step_for_own_server(condition: ClusterCondition, alert: Incident) -> FirstStep | None:
    """While the ensemble serves, an alert about one server doesn't send its reader to another."""
    server = next((server for server in condition.ensemble.servers if server.name == alert.subject), None)
    if server is None or condition.is_lost or condition.maintenance:
        return None
    return choose_server_step(condition.ensemble, server)


def describe_what_was_seen(alert: Incident, name_by_address: Mapping[str, str]) -> str:
    """Explain an alert without its rule's advice, which is the card's next step."""
    is_current = alert.firing or not alert.is_open
    if alert.is_from_rule and is_current and not is_momentary(alert.rule):
        return add_server_ids(explain(alert.cause, describe_observation(alert)), name_by_address)
    return add_server_ids(explain_incident(alert), name_by_address)


def find_path_to_open(subject: str) -> str:
    """Return the znode in a znode rule's subject, or the parent of its first wildcard; "" if it's hidden."""
    _rule_name, _, path = subject.removesuffix(OTHER_ZNODES).partition(" ")
    if not path.startswith("/"):
        return ""
    if is_shortened(path):
        path = path.rpartition("/")[0]
    return "/".join(takewhile(lambda name: not glob.has_magic(name), path.split("/"))) or "/"


def _is_named_after(condition: ClusterCondition, alert: Incident) -> bool:
    """Return whether the cluster's status says what the alert's problem is now."""
    is_about_servers = condition.is_lost_unplanned or condition.problem in _PROBLEMS_OF_SERVERS
    is_failure = get_cause_name(alert.rule) == CauseGroup.OUTAGE and alert.firing and not is_momentary(alert.rule)
    return is_about_servers and is_failure


def _describe_alert(
    visible: Visible, alert: Incident, problem: IncidentGroup, name_by_address: Mapping[str, str]
) -> AlertCard:
    lookup = visible.alerts.names_of_clusters
    is_waiting = not alert.is_acknowledged and not is_wholly_silenced(alert, problem.incidents, visible.unfiltered)
    silencing = _find_silencing(visible, alert)
    return AlertCard(
        symbol=choose_alert_symbol(alert.rule, alert.severity),
        word=name_incident(alert, lookup),
        since=alert.began_at,
        sentence=describe_what_was_seen(alert, name_by_address),
        impact=add_server_ids(describe_known_impact(alert, ClusterLookup(ensemble=lookup.ensemble)), name_by_address),
        step=FirstStep(add_server_ids(find_advice(alert, lookup), name_by_address)) if visible.policy.advice else None,
        to_acknowledge=[alert] if is_waiting else [],
        silencing=silencing,
    )


def _find_silencing(visible: Visible, alert: Incident) -> AlertSummary:
    """Return a summary that has only the silence that mutes this alert, if there is one."""
    dashboard = visible.unfiltered
    if not is_silenced(alert, dashboard):
        return AlertSummary()

    current = dashboard.alerts.current.get(alert.cluster)
    covering = find_silences_of_incident(current.active_silences, alert, dashboard.alerts.names)
    matching = [silence for silence in current.active_silences if silence.matchers.matches_problem(alert)]
    return redact_alert_summary(summarize_silences(dashboard, alert.cluster, covering or matching), visible.reader)
