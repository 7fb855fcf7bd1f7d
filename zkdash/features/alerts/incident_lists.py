"""The list of active problems, GET /alerts, and the rows that other lists of problems use, too."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial

from aiohttp import web
from markupsafe import Markup

from zkdash.access.permissions import restrict_to_clusters
from zkdash.alerts.causes import IncidentGroup, group_by_cause
from zkdash.alerts.deliveries import Notification
from zkdash.alerts.incidents import CLUSTER_IS_GONE, NO_LEADER, SERVER_DOWN, Incident
from zkdash.alerts.queries import DeliveryProgress, SilencedIncident
from zkdash.alerts.silences import Silence, SilenceSource, find_silences_of_incident
from zkdash.common.clock import now_ms
from zkdash.common.events import Severity
from zkdash.common.filter_text import quote_words
from zkdash.common.priority import in_slices
from zkdash.common.words import listed
from zkdash.config.rules import ZNODE_RULE
from zkdash.features.alerts.outage_groups import group_by_outage, read_problems
from zkdash.features.alerts.receivers import Receiver, read_failing_receivers
from zkdash.features.alerts.tabs import Tabs, has_failing_receiver, read_tabs
from zkdash.rules.catalog import is_about_data
from zkdash.status.wording import name_problem
from zkdash.timeline.wording import format_subject, is_momentary
from zkdash.web.components.labels import describe_what_is_common, keep_named_clusters
from zkdash.web.components.lost_at_once import MIN_GROUP_SIZE
from zkdash.web.components.notified import (
    NotificationLine,
    describe_group_notifications,
    find_visible_escalation,
    hide_routes_of_other_clusters,
    keep_present_impact,
)
from zkdash.web.components.open_alerts import (
    group_open_alerts,
    is_in_maintenance,
    is_silenced,
    list_alerts_to_acknowledge,
    list_open_alerts,
    name_servers_of_alerts,
    needs_acknowledgement,
)
from zkdash.web.components.page_filter import PageFilter, is_found_as_words, parse_page_filter
from zkdash.web.components.silenced import describe_silenced
from zkdash.web.core.failures import read_or_none
from zkdash.web.core.permissions import is_for_share_link
from zkdash.web.core.query import Query
from zkdash.web.core.rendering import fragment, render
from zkdash.web.core.visibility import Visible, VisibleAlerts, visible_to
from zkdash.web.core.words import format_alert_name, format_rule_name, name_incident

MAX_LISTED = 100
"""The maximum number of incidents or deliveries on a page of a list."""
_MAX_NAMED_CLUSTERS = 3


@dataclass(frozen=True, slots=True, kw_only=True)
class IncidentRow:
    """A problem: incidents with the same cause as a row of a list, with the clusters that they affect."""

    group: IncidentGroup
    head: Incident
    title: str
    clusters: Sequence[str]
    notified: tuple[NotificationLine, ...] | None
    """None while the database can't be read."""
    escalation: NotificationLine | None
    needs_acknowledgement: bool
    to_acknowledge: Sequence[Incident]
    is_silenced: bool
    is_in_maintenance: bool
    silence: Silence | None
    """A visible silence that covers all main incidents or, unless `is_silenced`, any incident."""
    last_data_at: int | None
    """The time (UTC ms) of the last data about the first incident if its cluster isn't connected, else None."""
    has_common_reason: bool
    lost_at_once_text: str
    """Describes clusters that were lost at once."""
    server_names: Mapping[str, str]
    was_sent_as_warning: bool
    """Whether it is or was critical, but all its messages were warnings."""

    @property
    def related(self) -> list[Incident]:
        return [incident for incident in self.group.incidents if incident is not self.head]

    @property
    def to_silence(self) -> list[Incident]:
        """The head, and the same alert for other servers or znodes."""
        if not self.head.subject:
            return [self.head]
        return [incident for incident in self.group.incidents if incident.is_open and incident.rule == self.head.rule]

    @property
    def acknowledged(self) -> bool:
        """Whether all incidents that aren't silenced have been acknowledged."""
        return self.group.first.is_acknowledged and not self.to_acknowledge

    @property
    def still_open_count(self) -> int:
        """How many problems remain although the first incident has resolved."""
        if self.group.first.is_open:
            return 0
        return sum(incident.is_open and not is_momentary(incident.rule) for incident in self.group.incidents)

    @property
    def silenced_part(self) -> str:
        """What its silence mutes, if that isn't all of it: "zk1 silenced"."""
        if self.silence is None or self.silence.matchers.matches_every_problem:
            return "Some clusters silenced"
        servers = [each.subject for each in self.group.incidents if each.subject and not is_about_data(each.rule)]
        names = {address: self.server_names.get(address, address) for address in servers}
        return describe_silenced([self.silence.matchers], names).brief

    @property
    def can_unsilence(self) -> bool:
        """Whether the row offers to end the silence: it covers no other clusters, and doesn't recur."""
        silence = self.silence
        if silence is None or not self.is_silenced or silence.window or silence.source is SilenceSource.CONFIG:
            return False
        return bool(silence.matchers.clusters) and set(silence.matchers.clusters) <= set(self.clusters)


@dataclass(frozen=True, slots=True)
class _NotificationData:
    """What was sent about some incidents, and what was held back, by incident id. `silences` are the active ones."""

    notifications: Mapping[int, list[Notification]]
    progress: Mapping[tuple[int, str], DeliveryProgress]
    mutes: Mapping[int, list[SilencedIncident]]
    silences: Sequence[Silence]


@dataclass(frozen=True, slots=True)
class _Overview:
    """The content of the tab Active. `receivers` are the failing ones, None while the database can't be read."""

    tabs: Tabs
    active: Sequence[IncidentRow]
    resolved: Sequence[IncidentRow] = ()
    receivers: Sequence[Receiver] | None = None
    has_more: bool = False


async def show_overview(request: web.Request) -> web.Response:
    """GET /alerts?q="""
    wanted = Query(request).text("q")
    visible = visible_to(request)
    is_for_link = is_for_share_link(request)
    page_filter = parse_page_filter(wanted, visible, is_for_link=is_for_link)
    # A link to this page reads the selector, and must not show more than the page did.
    selects_nothing = page_filter.has_selector and not page_filter.selected_names
    if selects_nothing and not is_for_link and await _is_text_of_alert(wanted, visible):
        page_filter = parse_page_filter(quote_words(wanted), visible)
    # Except on links, rows without the words are only hidden, because the browser filters while the user types.
    required = page_filter if is_for_link else replace(page_filter, words=())
    overview = await _read_or_recall_overview(visible, required)
    if is_for_link and not required.is_empty:
        # Clusters on the same servers share rows. Only fewer permissions keep a neighbour's routes and notes out.
        matching = await _find_matching_clusters(visible, overview, required)
        visible = Visible(visible.unfiltered, restrict_to_clusters(visible.permissions, matching))
        narrowed = await _read_or_recall_overview(visible, required)
        overview = replace(narrowed, has_more=overview.has_more)

    clusters = set(visible.clusters.names())
    quiet_clusters = clusters.difference(*(row.clusters for row in overview.active))
    return render(
        request,
        "alerts/page.html",
        overview=overview,
        active_rows=await render_rows(visible, overview.active, " ".join(page_filter.words)),
        resolved_rows=await render_rows(visible, overview.resolved, " ".join(page_filter.words)),
        wanted=wanted,
        page_filter=page_filter,
        shows_only_matches=not required.is_empty,
        receiver_count=len(visible.alerts.routes()),
        has_clusters=bool(clusters),
        quiet_cluster_count=len(quiet_clusters),
        problems_without_alert=_describe_problems(visible, quiet_clusters),
    )


def _describe_problems(visible: Visible, clusters: set[str]) -> str:
    """Name those clusters whose servers or session are in trouble: "prod (at risk)". Empty if none is."""
    problems = []
    for name in sorted(clusters):
        condition = visible.status.get(name)
        if condition.level.needs_attention and condition.zookeeper.level.needs_attention:
            problems.append(f"{visible.clusters.label(name)} ({name_problem(condition)})")
    return listed(problems, _MAX_NAMED_CLUSTERS)


async def _is_text_of_alert(text: str, visible: Visible) -> bool:
    """Return whether what looks like a selector is rather part of an alert, such as the path /jobs/id=7."""
    overview = await _read_or_recall_overview(visible, PageFilter())
    texts = (" ".join(_list_search_texts(visible, row)) for row in (*overview.active, *overview.resolved))
    return is_found_as_words(text, visible.clusters.identities(), texts)


async def _find_matching_clusters(visible: Visible, overview: _Overview, required: PageFilter) -> list[str]:
    """Return the selected clusters whose own alerts have all words, unless these name another on the same servers."""
    matching = set()
    for row in [*overview.active, *overview.resolved]:
        alerts_by_cluster: dict[str, list[Incident]] = {}
        for alert in row.group.incidents:
            for cluster in filter(required.selects, visible.alerts.list_affected_clusters(alert)):
                alerts_by_cluster.setdefault(cluster, []).append(alert)

        async for cluster in in_slices(list(alerts_by_cluster)):
            on_same_servers = {cluster, *visible.alerts.names_of_clusters.clusters_on_same_ensemble(cluster)}
            labels = {name: visible.clusters.label(name) for name in on_same_servers if visible.clusters.sees(name)}
            named = keep_named_clusters(labels, required.words)
            if cluster in named and _matches(visible, IncidentGroup(tuple(alerts_by_cluster[cluster])), required):
                matching.add(cluster)
    return sorted(matching)


async def _read_or_recall_overview(visible: Visible, required: PageFilter) -> _Overview:
    overview = await read_or_none(visible.unfiltered, _read_overview(visible, required))
    return overview or _recall_overview(visible, required)


async def _read_overview(visible: Visible, required: PageFilter) -> _Overview:
    """Raises the store's exceptions."""
    problems = await read_problems(visible)
    active = _keep_matching_active(visible, problems.active, required)
    resolved = [group for group in problems.resolved if _matches(visible, group, required)]
    rows = await _read_rows(visible, [*active, *resolved])
    return _Overview(
        tabs=await read_tabs(visible),
        active=sorted(rows[: len(active)], key=lambda row: row.is_silenced),
        resolved=rows[len(active) :],
        receivers=await read_failing_receivers(visible),
        has_more=problems.has_more,
    )


def _recall_overview(visible: Visible, required: PageFilter) -> _Overview:
    """Return the open incidents when the database can't be read."""
    incidents = filter(None, map(visible.alerts.to_visible_incident, list_open_alerts(visible)))
    groups = group_open_alerts(incidents, visible)
    tabs = Tabs(has_failing_receiver(visible))
    active = _keep_matching_active(visible, groups, required)
    return _Overview(tabs, [build_row(visible, group) for group in active])


async def render_rows(visible: Visible, rows: Sequence[IncidentRow], wanted: str = "") -> Markup:
    """Render rows, a few at a time. Those that don't match the filter `wanted` are hidden."""
    render_row = partial(
        fragment, "alerts/_problem_row.html", label=visible.clusters.label, wanted=wanted, policy=visible.policy
    )
    return Markup().join(
        [render_row(row=row, search_texts=_list_search_texts(visible, row)) async for row in in_slices(rows)]
    )


def _list_search_texts(visible: Visible, row: IncidentRow) -> list[str]:
    texts = [row.head.severity, row.title, *map(visible.clusters.label, row.clusters), *row.clusters]
    for alert in row.group.incidents:
        texts += [
            format_alert_name(alert),
            alert.rule,
            alert.subject,
            format_subject(alert.rule, alert.subject),
            row.server_names.get(alert.subject, alert.subject),
        ]
    return list(dict.fromkeys(texts))


def _keep_matching_active(
    visible: Visible, groups: Sequence[IncidentGroup], required: PageFilter
) -> Sequence[IncidentGroup]:
    """Return the problems that match. A cluster doesn't match just because it was lost with one that does."""
    if required.is_empty:
        return groups
    causes = group_by_cause([alert for group in groups for alert in group.incidents], visible.alerts.names_of_clusters)
    matching = [cause for cause in causes if _matches(visible, cause, required)]
    return group_open_alerts([alert for cause in matching for alert in cause.incidents], visible)


def _matches(visible: Visible, group: IncidentGroup, required: PageFilter) -> bool:
    """Return whether a problem affects a selected cluster, and has all words."""
    if required.is_empty:
        return True
    row = build_row(visible, group)
    text = " ".join(_list_search_texts(visible, row)).lower()
    return required.selects_any(row.clusters) and all(word in text for word in required.words)


async def read_rows_by_cause(visible: Visible, incidents: list[Incident]) -> list[IncidentRow]:
    """Return incidents grouped by cause, with their notifications and silences."""
    return await _read_rows(visible, await group_by_outage(visible, incidents))


async def _read_rows(visible: Visible, groups: Sequence[IncidentGroup]) -> list[IncidentRow]:
    if not groups:
        return []

    alerts = visible.alerts
    now = now_ms()
    incident_ids = [incident.id for group in groups for incident in group.incidents]
    data = _NotificationData(
        notifications=await alerts.notifications(incident_ids),
        progress=await alerts.read_delivery_progress(incident_ids),
        mutes=await alerts.mutes([each.id for group in groups for each in group.incidents if each.is_open], now),
        silences=[silence for silence in await alerts.find_silences_not_over(now) if silence.is_active(now)],
    )
    return [build_row(visible, group, data) async for group in in_slices(groups)]


def build_row(visible: Visible, group: IncidentGroup, data: _NotificationData | None = None) -> IncidentRow:
    alerts = visible.alerts
    first = group.first
    clusters = list(dict.fromkeys(name for each in group.incidents for name in alerts.list_affected_clusters(each)))

    is_row_silenced, silence = _assess_silencing(visible, group, data)
    escalation = None
    if data is not None and first.is_open:
        escalation = find_visible_escalation(alerts, group, data.notifications)

    lost_at_once_text = _describe_simultaneous_losses(alerts, group)
    to_acknowledge = list_alerts_to_acknowledge(group, visible.unfiltered)
    head = first if lost_at_once_text else _choose_head(group.still_wrong, to_acknowledge)
    return IncidentRow(
        group=group,
        head=head,
        title=_name_losses(alerts, group) if lost_at_once_text else name_incident(head, alerts.names_of_clusters),
        clusters=clusters,
        notified=None if data is None else _describe_notifications(alerts, group, data),
        escalation=escalation,
        needs_acknowledgement=first.is_open and needs_acknowledgement(group, visible.unfiltered),
        to_acknowledge=to_acknowledge,
        is_silenced=is_row_silenced,
        is_in_maintenance=is_row_silenced
        and all(is_in_maintenance(each, visible.unfiltered) for each in _list_main_incidents(group)),
        silence=silence,
        last_data_at=alerts.find_time_of_last_data(first),
        has_common_reason=_has_common_reason(group),
        lost_at_once_text=lost_at_once_text,
        server_names=name_servers_of_alerts(visible.unfiltered, group.incidents),
        was_sent_as_warning=data is not None and was_sent_as_warning(group, data.notifications),
    )


def was_sent_as_warning(group: IncidentGroup, notifications: Mapping[int, list[Notification]]) -> bool:
    """An alert keeps its highest severity, but a message has that of its time."""
    sent_severities = set()
    for alert in group.incidents:
        sent_severities |= {each.severity for each in notifications.get(alert.id, ()) if each.told_at is not None}
    return group.first.severity is Severity.CRITICAL and sent_severities == {Severity.WARNING}


def _choose_head(group: IncidentGroup, to_acknowledge: Sequence[Incident]) -> Incident:
    """Return the most severe incident. A missing leader says more than the loss of zkdash's session that it causes."""
    first = group.first
    if first.rule in (ZNODE_RULE, SERVER_DOWN) and first.is_open:  # the row says "Unacknowledged" if any of them is
        return next((each for each in to_acknowledge if each.rule == first.rule and each in group.incidents), first)
    if first.rule not in CLUSTER_IS_GONE:
        return first
    causes = (each for each in group.incidents if each.rule == NO_LEADER and each.is_open == first.is_open)
    return next(causes, first)


def _name_losses(alerts: VisibleAlerts, group: IncidentGroup) -> str:
    """Return the name that the losses of several clusters share, or else that of the first one's rule."""
    names = {name_incident(loss, alerts.names_of_clusters) for loss in group.incidents if loss.rule in CLUSTER_IS_GONE}
    return names.pop() if len(names) == 1 else format_rule_name(group.first.rule)


def _assess_silencing(
    visible: Visible, group: IncidentGroup, data: _NotificationData | None
) -> tuple[bool, Silence | None]:
    """Return whether a row is silenced, and the silence that it names."""
    if not group.first.is_open:
        return False, None

    main_incidents = _list_main_incidents(group)
    if data is not None and (silence := _find_silence_of_all(visible.alerts, main_incidents, data)):
        return True, silence
    if all(is_silenced(incident, visible.unfiltered) for incident in main_incidents):
        return True, None  # by several silences, by a hidden one, or the database can't be read
    return False, None if data is None else _find_muting_silence(group, data)


def _list_main_incidents(group: IncidentGroup) -> list[Incident]:
    """Return the first incident, the same for other servers or znodes, and the losses of clusters lost with it."""
    first, *others = group.incidents
    return [first, *(each for each in others if each.rule in (first.rule, *CLUSTER_IS_GONE) and each.is_open)]


def _find_silence_of_all(
    alerts: VisibleAlerts, incidents: Sequence[Incident], data: _NotificationData
) -> Silence | None:
    for silence in sorted(data.silences, key=lambda silence: not silence.is_maintenance):
        if all(find_silences_of_incident([silence], incident, alerts.names_of_clusters) for incident in incidents):
            return silence
    return None


def _find_muting_silence(group: IncidentGroup, data: _NotificationData) -> Silence | None:
    silence_ids = {mute.silence_id for incident in group.incidents for mute in data.mutes.get(incident.id, ())}
    return next((silence for silence in data.silences if silence.id in silence_ids), None)


def _describe_notifications(
    alerts: VisibleAlerts, group: IncidentGroup, data: _NotificationData
) -> tuple[NotificationLine, ...]:
    expected = alerts.list_expected_notifications(group) if group.first.is_open else ()
    incidents = keep_present_impact(group.still_wrong.incidents, expected)
    lines = describe_group_notifications(incidents, data.notifications, data.progress, expected)
    return hide_routes_of_other_clusters(lines, group.incidents, alerts.reader)


def _has_common_reason(group: IncidentGroup) -> bool:
    """Return False if clusters were lost at once, but for different reasons."""
    reason_by_cluster = {
        loss.cluster: (loss.cause, loss.reason) for loss in group.incidents if loss.rule in CLUSTER_IS_GONE
    }
    return len(reason_by_cluster) < MIN_GROUP_SIZE or len(set(reason_by_cluster.values())) == 1


def _describe_simultaneous_losses(alerts: VisibleAlerts, group: IncidentGroup) -> str:
    losses = [incident for incident in group.incidents if incident.rule in CLUSTER_IS_GONE]
    if len({loss.cluster for loss in losses}) < MIN_GROUP_SIZE:
        return ""

    lost_clusters = dict.fromkeys(name for loss in losses for name in alerts.list_affected_clusters(loss))
    if in_common := describe_what_is_common([alerts.names_of_clusters.identify(name) for name in lost_clusters]):
        return f"{len(lost_clusters)} clusters at once, all {in_common}"
    return f"{len(lost_clusters)} clusters at once"
