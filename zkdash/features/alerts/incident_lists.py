"""The lists of open and of past incidents: GET /alerts, /alerts/history."""

from __future__ import annotations

import enum
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from aiohttp import web
from markupsafe import Markup

from zkdash.alerts.causes import IncidentGroup
from zkdash.alerts.deliveries import Delivery, Notification
from zkdash.alerts.incidents import CLUSTER_IS_GONE, Incident
from zkdash.alerts.queries import DeliveryProgress, SilencedIncident
from zkdash.common.clock import now_ms
from zkdash.features.alerts.outage_groups import group_by_outage, read_page_of_alerts
from zkdash.store.deliveries import DeliveryFilter
from zkdash.store.incidents import IncidentFilter
from zkdash.timeline.wording import is_momentary
from zkdash.web.components.labels import find_common_parts
from zkdash.web.components.lost_at_once import MIN_GROUP_SIZE
from zkdash.web.components.notified import NotificationLine, describe_group_notifications, hide_routes_of_other_clusters
from zkdash.web.components.open_alerts import count_alerts_to_acknowledge, group_open_alerts, list_open_alerts
from zkdash.web.core import ZKDASH
from zkdash.web.core.failures import read_or_none
from zkdash.web.core.query import Query
from zkdash.web.core.rendering import fragment, render
from zkdash.web.core.urls import url_for, with_query
from zkdash.web.core.visibility import Visible, VisibleAlerts, visible_to
from zkdash.zookeeper.states import Severity

MAX_LISTED = 100
"""The maximum number of open incidents on the overview, and of incidents or deliveries on a page of a list."""
_MAX_RECENT = 20
"""The maximum number of recent deliveries, and of resolved incidents, on the overview."""


class IncidentState(enum.StrEnum):
    """The history's filter by state, as written in the URL."""

    OPEN = "open"
    OVER = "over"


@dataclass(frozen=True, slots=True)
class IncidentRow:
    """Incidents with the same cause as a row of a list, with the clusters that they affect."""

    group: IncidentGroup
    clusters: Sequence[str]
    notified: tuple[NotificationLine, ...]
    mutes: tuple[SilencedIncident, ...]
    last_data_at: int | None
    """The time (UTC ms) of the last data about the first incident if its cluster isn't connected, else None."""
    has_common_reason: bool
    lost_at_once_text: str
    """Describes clusters that were lost at once."""

    @property
    def acknowledged(self) -> bool:
        """Whether all of the incidents have been acknowledged."""
        return self.group.first.is_acknowledged and self.group.unacknowledged is None

    @property
    def still_open_count(self) -> int:
        """How many problems remain although the first incident has resolved."""
        if self.group.first.is_open:
            return 0
        return sum(incident.is_open and not is_momentary(incident.rule) for incident in self.group.incidents)


@dataclass(frozen=True, slots=True)
class _NotificationData:
    """What was sent about some incidents, and what was held back, by incident id."""

    notifications: Mapping[int, list[Notification]] = field(default_factory=dict)
    progress: Mapping[tuple[int, str], DeliveryProgress] = field(default_factory=dict)
    mutes: Mapping[int, list[SilencedIncident]] = field(default_factory=dict)


async def show_overview(request: web.Request) -> web.Response:
    """GET /alerts"""
    visible = visible_to(request)
    overview = await read_or_none(request.app[ZKDASH], _render_overview(visible))
    if overview is None:
        overview = _render_overview_from_memory(visible)
    return render(request, "alerts/page.html", alerts=overview, has_clusters=bool(visible.clusters.names()))


async def _render_overview(visible: Visible) -> Markup:
    """Render the open incidents. Raises the store's exceptions."""
    alerts = visible.alerts
    now = now_ms()
    routes = alerts.routes()
    open_incidents = await alerts.find_incidents(IncidentFilter(is_open=True), MAX_LISTED + 1)
    silences = await alerts.find_silences_not_over(now)

    open_groups, resolved_groups = await _group_open_and_resolved(visible, open_incidents[:MAX_LISTED])

    return fragment(
        "alerts/_now.html",
        label=visible.clusters.label,
        incidents=await _read_rows(alerts, open_groups),
        to_acknowledge=count_alerts_to_acknowledge(visible),
        has_more=len(open_incidents) > MAX_LISTED,
        resolved_rows=[_build_row(alerts, group, _NotificationData()) for group in resolved_groups],
        deliveries=await alerts.deliveries(DeliveryFilter(), _MAX_RECENT),
        routes=routes,
        has_file=bool(visible.unfiltered.config.files),
        has_links=bool(visible.unfiltered.config.web.public_url),
        failing=set(alerts.list_failing_routes()),
        last_delivery_by_route={route.name: await _find_last_delivery(alerts, route.name) for route in routes},
        silences=silences,
        viewer=visible.permissions,
        now=now,
    )


async def _group_open_and_resolved(
    visible: Visible, open_incidents: Sequence[Incident]
) -> tuple[list[IncidentGroup], list[IncidentGroup]]:
    """Return the entries of both lists. The restart or election that ended an outage is listed with that outage."""
    resolved, _has_more = await read_page_of_alerts(visible, IncidentFilter(is_open=False), _MAX_RECENT)
    momentary = [incident for incident in open_incidents if is_momentary(incident.rule)]

    resolved_groups = []
    for group in await group_by_outage(visible, [*momentary, *resolved]):
        listed = tuple(incident for incident in group.incidents if group.first.has_impact or not incident.is_open)
        if listed:
            resolved_groups.append(IncidentGroup(listed))

    listed_ids = {incident.id for group in resolved_groups for incident in group.incidents}
    remaining = [incident for incident in open_incidents if incident.id not in listed_ids]
    return group_open_alerts(remaining, visible), resolved_groups


def _render_overview_from_memory(visible: Visible) -> Markup:
    """Render the open incidents when the database can't be read."""
    incidents = filter(None, map(visible.alerts.to_visible_incident, list_open_alerts(visible)))
    groups = group_open_alerts(incidents, visible)
    rows = [_build_row(visible.alerts, group, _NotificationData()) for group in groups]
    return fragment("alerts/_remembered.html", incidents=rows, label=visible.clusters.label)


async def _find_last_delivery(alerts: VisibleAlerts, route: str) -> Delivery | None:
    deliveries = await alerts.deliveries(DeliveryFilter(routes=[route]), limit=1)
    return deliveries[0] if deliveries else None


async def show_history(request: web.Request) -> web.Response:
    """GET /alerts/history?cluster=&rule=&severity=&state=&before="""
    query = Query(request, ("cluster", "rule", "severity", "state", "before"))
    state = query.choice("state", IncidentState)
    filters = IncidentFilter(
        clusters=tuple(dict.fromkeys(query.texts("cluster"))),
        rules=tuple(dict.fromkeys(query.texts("rule"))),
        severities=tuple(query.choices("severity", Severity)),
        is_open=None if state is None else state is IncidentState.OPEN,
        before=query.integer("before"),
    )

    visible = visible_to(request)
    incidents, has_more = await read_page_of_alerts(visible, filters, MAX_LISTED)
    clusters, rules = await visible.alerts.list_clusters_and_rules()

    parameters = {
        "cluster": list(filters.clusters),
        "rule": list(filters.rules),
        "severity": [str(severity) for severity in filters.severities],
        "state": None if state is None else str(state),
    }
    older_url = ""
    if has_more:
        older_url = with_query(url_for("/alerts/history"), {**parameters, "before": incidents[-1].id})
    newest_url = "" if filters.before is None else with_query(url_for("/alerts/history"), parameters)

    return render(
        request,
        "alerts/history.html",
        incidents=await read_rows_by_cause(visible, incidents),
        filters=parameters,
        filtered=any(parameters.values()),
        clusters=sorted({*clusters, *filters.clusters}),
        rules=sorted({*rules, *filters.rules}),
        severities=list(Severity),
        older=older_url,
        newest=newest_url,
    )


async def read_rows_by_cause(visible: Visible, incidents: list[Incident]) -> list[IncidentRow]:
    """Return incidents grouped by cause, with their notifications and silences."""
    return await _read_rows(visible.alerts, await group_by_outage(visible, incidents))


async def _read_rows(alerts: VisibleAlerts, groups: Sequence[IncidentGroup]) -> list[IncidentRow]:
    if not groups:
        return []

    incident_ids = []
    for group in groups:
        incident_ids += [incident.id for incident in group.incidents]
    notification_data = _NotificationData(
        notifications=await alerts.notifications(incident_ids),
        progress=await alerts.read_delivery_progress(incident_ids),
        mutes=await alerts.mutes(incident_ids, now_ms()),
    )
    return [_build_row(alerts, group, notification_data) for group in groups]


def _build_row(alerts: VisibleAlerts, group: IncidentGroup, notification_data: _NotificationData) -> IncidentRow:
    clusters: list[str] = []
    active_mutes_by_silence = {}
    for incident in group.incidents:
        clusters += alerts.list_affected_clusters(incident)
        for mute in notification_data.mutes.get(incident.id, ()):
            if not mute.over:
                active_mutes_by_silence[mute.silence_id] = mute

    expected = alerts.list_expected_notifications(group) if group.first.is_open else ()
    lines = describe_group_notifications(
        group.incidents, notification_data.notifications, notification_data.progress, expected
    )
    return IncidentRow(
        group=group,
        clusters=list(dict.fromkeys(clusters)),
        notified=hide_routes_of_other_clusters(lines, clusters, alerts.reader),
        mutes=tuple(active_mutes_by_silence.values()),
        last_data_at=alerts.find_time_of_last_data(group.first),
        has_common_reason=_has_common_reason(group),
        lost_at_once_text=_describe_simultaneous_losses(alerts, group),
    )


def _has_common_reason(group: IncidentGroup) -> bool:
    """Return False if clusters were lost at once, but for different reasons."""
    reason_by_cluster = {
        loss.cluster: (loss.cause, loss.reason) for loss in group.incidents if loss.rule in CLUSTER_IS_GONE
    }
    return len(reason_by_cluster) < MIN_GROUP_SIZE or len(set(reason_by_cluster.values())) == 1


def _describe_simultaneous_losses(alerts: VisibleAlerts, group: IncidentGroup) -> str:
    lost_clusters = dict.fromkeys(incident.cluster for incident in group.incidents if incident.rule in CLUSTER_IS_GONE)
    if len(lost_clusters) < MIN_GROUP_SIZE:
        return ""

    common_label = find_common_parts([alerts.names_of_clusters.label(cluster) for cluster in lost_clusters])
    if common_label:
        return f"{len(lost_clusters)} clusters at once, all in {common_label}"
    return f"{len(lost_clusters)} clusters at once"
