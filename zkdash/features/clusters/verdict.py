"""The top of a cluster's page: its status, what that means for clients, who was notified, and what to do."""

from __future__ import annotations

from markupsafe import Markup

from zkdash.alerts.incidents import ClusterLookup
from zkdash.alerts.wording import find_advice
from zkdash.common.clock import now_ms
from zkdash.common.events import Diagnosis, State, explain
from zkdash.ensemble.connection_advice import CONNECTING_HELP, SERVERS_HELP, find_connection_step
from zkdash.ensemble.failures import are_all_members_known, choose_first_step
from zkdash.ensemble.verdict import Health
from zkdash.features.clusters.outage_context import OutageContext
from zkdash.rules.rule import Impact
from zkdash.status.model import ClusterCondition, Level, Problem
from zkdash.status.server_wording import Description, format_verdict_sentence
from zkdash.status.wording import describe_condition, describe_zookeeper, explain_zookeeper
from zkdash.web.components.cluster_status import build_status_view
from zkdash.web.components.notified import AlertSummary, redact_alert_summary, summarize_alerts
from zkdash.web.components.outage import assess_progress
from zkdash.web.core import Dashboard, words
from zkdash.web.core.rendering import fragment
from zkdash.web.core.visibility import Visible
from zkdash.zookeeper.facts import ClusterFacts

_HELP_BY_PROBLEM = {Problem.PATH_NOT_FOUND: CONNECTING_HELP, Problem.HEALTH_UNKNOWN: SERVERS_HELP}


def render_verdict(visible: Visible, cluster: ClusterFacts, context: OutageContext | None) -> Markup:
    """Render a cluster's status. `context` is None if the store can't be read."""
    dashboard = visible.unfiltered
    condition = visible.status.get(cluster.name)
    ensemble = condition.ensemble
    context = context or OutageContext(assess_progress(ensemble, (), condition.since))
    alerts = redact_alert_summary(summarize_alerts(dashboard, cluster.name, now_ms()), visible.reader)
    applications = dashboard.apps.latest(cluster.name).monitored
    may_name_applications = visible.permissions.sees_in_all([cluster.name])
    status = build_status_view(
        cluster.name, condition, alerts, applications, may_name_applications=may_name_applications
    )

    has_impact = condition.impact is not Impact.NONE
    description = _choose_headline(condition)
    are_servers_fine = (
        condition.is_serving and ensemble.verdict.health is Health.HEALTHY and are_all_members_known(ensemble.verdict)
    )
    has_nothing_to_add = are_servers_fine and condition.level is Level.OK and not status.application_problems
    is_about_applications = condition.problem is Problem.APPLICATION
    recovered = None if has_impact or condition.is_lost else context.recovered
    outage_id = recovered.id if recovered else condition.outage_id
    first_step = choose_first_step(ensemble, _suggest_what_to_check(dashboard, alerts), cluster.config.servers[0])

    return fragment(
        "clusters/_verdict.html",
        cluster=cluster,
        condition=condition,
        status=status,
        description=description,
        is_about_applications=is_about_applications,
        explanation=_describe_beside_applications(condition)
        if is_about_applications
        else description.effect_on_clients,
        has_nothing_to_add=has_nothing_to_add,
        details=_describe_details(condition),
        are_details_redundant=has_nothing_to_add
        or condition.problem is Problem.NO_QUORUM
        or (are_servers_fine and is_about_applications),
        connection_step=find_connection_step(cluster, ensemble) if visible.policy.advice else None,
        help_path=_HELP_BY_PROBLEM.get(condition.problem) if visible.policy.advice else None,
        warnings=list(words.list_warnings(ensemble)),
        notes=list(words.list_unreachable_servers(ensemble)),
        alerts=alerts,
        applications=applications,
        may_name_applications=may_name_applications,
        outage=context,
        recovered=recovered,
        first_step=first_step if visible.policy.advice else None,
        outage_path=f"/timeline/outages/{outage_id}" if outage_id else "",
    )


def _choose_headline(condition: ClusterCondition) -> Description:
    if condition.problem is Problem.MAINTENANCE:
        return Description("Planned maintenance", " ".join(describe_zookeeper(condition)))
    return describe_condition(condition)


def _describe_beside_applications(condition: ClusterCondition) -> str:
    text = " ".join(describe_zookeeper(condition))
    return f"ZooKeeper itself is healthy. {text}" if condition.is_serving else text


def _describe_details(condition: ClusterCondition) -> str:
    if condition.problem is Problem.NO_QUORUM:
        return "".join(explain_zookeeper(condition))
    session = condition.session
    if _has_probe_failed_like_session(condition):
        return explain(session.cause, session.reason)
    if condition.may_probes_predate_failure and condition.ensemble.samples:
        servers = f"At the last probe: {condition.ensemble.verdict.sentence}."
    else:
        servers = f"{format_verdict_sentence(condition.ensemble)}."
    return servers if session.state is State.CONNECTED else f"{servers} {explain(session.cause, session.reason)}"


def _has_probe_failed_like_session(condition: ClusterCondition) -> bool:
    """Return whether the sentence about the only server would repeat why there is no session."""
    verdict = condition.ensemble.verdict
    affects_probes = condition.has_wrong_settings and condition.session.diagnosis is not Diagnosis.ACCESS_DENIED
    return affects_probes and verdict.servers == 1 and verdict.health is Health.UNKNOWN


def _suggest_what_to_check(dashboard: Dashboard, alerts: AlertSummary) -> str:
    if alerts.group is None:
        return "Check that the servers are running and reachable."
    return find_advice(alerts.group.first, ClusterLookup(clusters_on_same_ensemble=dashboard.clusters.on_same_ensemble))
