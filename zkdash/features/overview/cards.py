"""The row and the cell of each cluster on the overview, cached until the cluster changes."""

from __future__ import annotations

import enum
from collections import Counter
from collections.abc import Callable, Collection, Hashable, Iterable, Sequence
from dataclasses import dataclass, field
from functools import cached_property, lru_cache
from itertools import chain
from typing import NamedTuple

from markupsafe import Markup

from zkdash.access.permissions import OPERATOR_OF_ALL, Permissions
from zkdash.alerts.wording import describe_observation
from zkdash.apps.application import ApplicationStatus, keep_with_problems
from zkdash.common.clock import now_ms
from zkdash.common.events import Severity
from zkdash.common.priority import in_slices
from zkdash.common.spans import DAY_MS
from zkdash.common.words import count
from zkdash.config.releases import Releases
from zkdash.ensemble.samples import Sample
from zkdash.ensemble.verdict import EnsembleStatus, Health, shorten_server_names
from zkdash.features.overview.groups import MAX_CACHE_ENTRIES, Grouping, rank_environment
from zkdash.features.overview.meter import ClusterMeter
from zkdash.features.overview.table import COLUMNS_HIDDEN_IN_SHARE_LINKS, SortOrder
from zkdash.rules.catalog import is_about_data
from zkdash.status.model import ClusterCondition, Level, Problem
from zkdash.status.outages import Outage
from zkdash.status.wording import describe_condition, explain_zookeeper, list_search_words, name_level, name_problem
from zkdash.timeline.events import LaneSegment
from zkdash.web.components.applications import (
    summarize_problems,
)
from zkdash.web.components.cluster_status import (
    StatusView,
    build_status_view,
    list_server_marks,
    render_connection_advice,
)
from zkdash.web.components.labels import find_common_parts
from zkdash.web.components.lanes import MIN_LANE_SPAN_MS, build_lane, overlay_outages, render_swimlane
from zkdash.web.components.lost_at_once import MIN_GROUP_SIZE, NEARLY_ALL_RATIO, group_simultaneous_losses
from zkdash.web.components.notified import AlertSummary, AlertSummaryCache, redact_alert_summary
from zkdash.web.components.outage import AffectedClients, read_impact
from zkdash.web.components.sparkline import to_trend_path
from zkdash.web.core import Dashboard
from zkdash.web.core.formatting import format_value
from zkdash.web.core.reader import Reader
from zkdash.web.core.rendering import fragment
from zkdash.web.core.urls import get_base_path
from zkdash.web.core.words import COUNT_LABELS, LEVEL_SYMBOLS
from zkdash.zookeeper.facts import ClusterFacts

LANE_SPAN_MS = DAY_MS
LANE_RENDER_INTERVAL_MS = 300_000
"""How often an unchanged lane is rendered again."""


class Section(enum.IntEnum):
    """The sections of the overview, in their order."""

    NOBODY_ON_IT = 0
    SOMEBODY_ON_IT = 1
    CAN_WAIT = 2
    CONNECTING = 3
    HEALTHY = 4

    @property
    def title(self) -> str:
        return SECTION_TITLES[self]


SECTION_TITLES = {
    Section.NOBODY_ON_IT: "Unacknowledged",
    Section.SOMEBODY_ON_IT: "Acknowledged",
    Section.CAN_WAIT: "Low priority",
    Section.CONNECTING: "Connecting",
    Section.HEALTHY: "Healthy",
}


class Element(NamedTuple):
    """A row, tile or title, with the id by which live updates replace it."""

    id: str
    html: Markup


@dataclass(frozen=True, slots=True)
class TableRow:
    """A row in the table of clusters without a problem.

    It only `is_healthy` if probes have shown that.
    """

    id: str
    sort_key: str
    html: Markup
    is_healthy: bool


@dataclass(eq=False)
class Card:
    """A cluster's status with its cached markup."""

    cluster: ClusterFacts
    condition: ClusterCondition
    section: Section
    had_problem: bool
    """Whether it has needed attention. If not, it's only healthy since zkdash began to watch it."""
    row_cache: dict[Permissions, Markup] = field(default_factory=dict)
    """The row for each kind of reader. See `Cards._simplify_permissions`."""
    cell_cache: dict[tuple[str, Grouping], Markup] = field(default_factory=dict)
    table_row_cache: dict[tuple[SortOrder, Permissions], TableRow] = field(default_factory=dict)

    @property
    def label(self) -> str:
        return str(self.cluster.label)

    @property
    def symbol(self) -> str:
        return LEVEL_SYMBOLS[self.condition.level]

    @cached_property
    def word(self) -> str:
        return name_problem(self.condition)

    @cached_property
    def counted_as(self) -> str:
        return name_level(self.condition)

    @property
    def filter_states(self) -> tuple[str, ...]:
        """The states by which the filter finds it. In saved links, "degraded" means warning or critical."""
        if self.counted_as in ("critical", "warning"):
            return self.counted_as, "degraded"
        return (self.counted_as,)

    @property
    def level_label(self) -> str:
        return COUNT_LABELS[self.counted_as]

    @cached_property
    def sort_key(self) -> str:
        """A text that sorts by section, colour, environment (production first), state and label, also in browsers."""
        colour_rank = self.condition.level.rank
        state_rank = 0 if self.condition.is_lost else 1
        environment_rank = rank_environment(self.label)
        ranks = f"{self.section:d}{colour_rank}{environment_rank}{state_rank}"
        return f"{ranks} {self.label.casefold()} {self.cluster.name}"


@dataclass(frozen=True, slots=True)
class _RenderedLane:
    fingerprint: object
    """Changes when the lane has to be rendered again."""
    html: Markup


class Cards(dict[str, Card]):
    """The clusters in the order of the configuration, each with its cached markup."""

    def __init__(self, dashboard: Dashboard, alerts: AlertSummaryCache, releases: Callable[[], Releases]) -> None:
        super().__init__()
        self._dashboard = dashboard
        self._alerts = alerts
        self._releases = releases
        self._lane_segments: dict[str, tuple[LaneSegment, ...]] = {}
        self._lane_html_cache: dict[str, _RenderedLane] = {}
        self._full_access_cache: dict[Permissions, dict[str, bool]] = {}
        self.records: dict[str, list[Outage]] = {}
        """The records of all kinds, for the lanes and for the last night."""
        self._watched_since: int | None = None
        self.outage_impacts: dict[str, AffectedClients] = {}
        """What the clusters that are lost had right before."""
        self.meters: dict[str, ClusterMeter] = {}
        self._application_summary_cache: dict[tuple[str, str], str] = {}
        """The summaries of applications by cluster and title. Like numbers, they change only once a minute."""

    def reset(self, clusters: Iterable[ClusterFacts]) -> None:
        """Replace all cached clusters with these. Their markup is rendered again."""
        self.clear()
        self._full_access_cache = {}
        self._lane_html_cache = {}

        for cluster in clusters:
            self[cluster.name] = self._build_card(cluster)
        self._lane_segments = {name: self._lane_segments.get(name, ()) for name in self}
        self.records = {name: self.records.get(name, []) for name in self}
        self.meters = {name: self.meters.get(name) or ClusterMeter() for name in self}

    def record_minute_numbers(self, name: str) -> None:
        """Take a cluster's numbers at the end of a minute."""
        if name in self.meters:
            self.meters[name].record_minute(self._dashboard.ensemble.latest(name))
            for title in self._list_application_titles(self[name], sees_all_paths=True):
                self._application_summary_cache.pop((name, title), None)

    def refresh(self, cluster: ClusterFacts) -> Card:
        """Update a cluster's state and discard its cached markup."""
        card = self._build_card(cluster)
        self[cluster.name] = card
        return card

    def _build_card(self, cluster: ClusterFacts) -> Card:
        condition = self._dashboard.status.get(cluster.name)
        previous = self.get(cluster.name)
        had_problem = condition.needs_attention or (previous is not None and previous.had_problem)
        return Card(cluster, condition, _choose_section(condition, self._alerts.get(cluster.name)), had_problem)

    async def read_outage_impacts(self, names: Iterable[str]) -> None:
        """Read what these clusters had before they were lost. Raises StoreUnavailable."""
        async for name in in_slices(names):
            card = self.get(name)
            if card is None or not card.condition.is_lost:
                self.outage_impacts.pop(name, None)
            elif name not in self.outage_impacts or self.outage_impacts[name].at != card.condition.since:
                impact = await read_impact(self._dashboard.history, name, card.condition.since, card.condition.ensemble)
                if impact:
                    self.outage_impacts[name] = impact

    def set_lanes(self, lanes: dict[str, tuple[LaneSegment, ...]], records: Iterable[Outage]) -> None:
        """Update the recorded states and outages of these clusters, and render their rows again."""
        for name in self.keys() & lanes.keys():
            self._lane_segments[name] = lanes[name]
            self.records[name] = []
            self[name].row_cache.clear()
            self[name].table_row_cache.clear()
        for record in records:
            if record.cluster in self:
                self.records[record.cluster].append(record)

        segments = chain.from_iterable(self._lane_segments.values())
        self._watched_since = min((segment.start for segment in segments if segment.state is not None), default=None)

    def get_recent_watch_start(self, now: int) -> int | None:
        """Return when zkdash began to watch (UTC ms); None if that's longer ago than a lane shows."""
        watched_since = self._watched_since or now
        is_within_lane = watched_since > now - LANE_SPAN_MS
        return watched_since if is_within_lane else None

    def get_visible_names(self, viewer: Permissions) -> Collection[str]:
        """Return the names of the visible clusters, in the order of the configuration."""
        return self._get_full_access_by_cluster(viewer).keys()

    def _sees_all_paths(self, viewer: Permissions, name: str) -> bool:
        return self._get_full_access_by_cluster(viewer).get(name, False)

    def _get_full_access_by_cluster(self, viewer: Permissions) -> dict[str, bool]:
        """Return for each visible cluster whether the viewer can see all of its paths."""
        full_access_by_cluster = self._full_access_cache.get(viewer)
        if full_access_by_cluster is not None:
            return full_access_by_cluster

        if len(self._full_access_cache) >= MAX_CACHE_ENTRIES:
            self._full_access_cache.clear()
        visible_names = self.keys() if viewer.sees_every_cluster else filter(viewer.sees_cluster, self)
        self._full_access_cache[viewer] = {name: viewer.sees_whole(name) for name in visible_names}
        return self._full_access_cache[viewer]

    def list_visible(self, viewer: Permissions) -> list[Card]:
        """Return the clusters that the user can see."""
        return [self[name] for name in self.get_visible_names(viewer)]

    def list_matching_names(self, viewer: Permissions, filter_terms: Collection[str]) -> list[str]:
        """Return the visible clusters that match all terms by themselves, even if they share a row with others."""
        names = []
        for name in self.get_visible_names(viewer):
            filter_text = self._build_filter_text(self[name], self._sees_all_paths(viewer, name))
            if all(term in filter_text for term in filter_terms):
                names.append(name)
        return names

    def _get_row(self, card: Card, viewer: Permissions) -> Markup:
        permissions = self._simplify_permissions(card.cluster.name, viewer)
        if permissions not in card.row_cache:
            card.row_cache[permissions] = self._render_row(card, permissions)
        return card.row_cache[permissions]

    def _simplify_permissions(self, name: str, viewer: Permissions) -> Permissions:
        """Return permissions with which a cluster's row looks the same, so that most people share one rendering."""
        if viewer.team_view is not None:
            return viewer  # it has URLs of its own

        names_on_ensemble = self._list_names_on_ensemble(name)
        fully_visible_names = _keep_fully_visible(viewer, names_on_ensemble)

        alerts = self._alerts.get(name)
        if len(fully_visible_names) < len(names_on_ensemble) and (alerts.groups or alerts.is_silenced):
            return viewer  # incidents and silences may name paths, so the exact permissions matter
        return _build_permissions_for(fully_visible_names)

    def _list_names_on_ensemble(self, name: str) -> tuple[str, ...]:
        return tuple(self._dashboard.clusters.on_same_ensemble(name)) or (name,)

    def get_cell(self, name: str, grouping: Grouping) -> Markup:
        """Return a cluster's cell in a group, which leaves out the group's part of the label."""
        card = self[name]
        key = (get_base_path(), grouping)
        if key not in card.cell_cache:
            _, short_label = grouping.split_off_group(card.label)
            card.cell_cache[key] = fragment(
                "overview/_cell.html",
                cluster=card.cluster,
                symbol=card.symbol,
                word=card.word,
                short_label=short_label,
            )
        return card.cell_cache[key]

    def get_table_row(self, name: str, order: SortOrder, viewer: Permissions) -> TableRow:
        """Return a healthy cluster's row."""
        card = self[name]
        permissions = self._simplify_permissions(name, viewer)
        if (order, permissions) not in card.table_row_cache:
            card.table_row_cache[order, permissions] = self._render_table_row(card, order, permissions)
        return card.table_row_cache[order, permissions]

    def _render_table_row(self, card: Card, order: SortOrder, viewer: Permissions) -> TableRow:
        name = card.cluster.name
        condition = card.condition
        meter = self.meters[name]
        health = condition.ensemble.verdict.health

        sees_all_paths = viewer.sees_whole(name)
        applications = self._list_applications(card, sees_all_paths)
        application_titles = self._list_application_titles(card, sees_all_paths)
        application_problems = [
            f"{status.application.type.title}: {summarize_problems(status)}"
            for status in keep_with_problems(applications)
        ]

        server_marks = list_server_marks(condition.ensemble)
        request_rates = list(meter.request_rates) if any(meter.request_rates) else [meter.numbers.requests_per_s]
        sort_key = order.build_sort_key(
            name=name,
            label=card.label,
            applications=" ".join(application_titles),
            server_count=len(server_marks),
            numbers=meter.numbers,
        )

        html = fragment(
            "overview/_table_row.html",
            cluster=card.cluster,
            symbol=card.symbol,
            word=card.word,
            sort_key=sort_key,
            columns_hidden_in_share_links=COLUMNS_HIDDEN_IN_SHARE_LINKS,
            filter_text=self._build_filter_text(card, sees_all_paths),
            application_titles=application_titles,
            application_summary=self._summarize_only_application(name, applications),
            application_problems=application_problems,
            reason="".join(explain_zookeeper(condition)),
            is_unknown=condition.level is Level.UNKNOWN,
            is_probed=health is not Health.NOT_PROBED,
            zone_disagreement=self._dashboard.replicas.zone_disagreements.get(name, ""),
            alerts=self._get_redacted_alerts(name, viewer),
            marks=server_marks,
            numbers=meter.numbers,
            sees_clients=_sees_clients(viewer, self._list_names_on_ensemble(name)),
            upgrade_advice=self._find_upgrade_advice(meter.numbers.versions),
            requests_svg_path=to_trend_path(request_rates),
            lane=self._render_lane(card.cluster, now_ms()),
        )
        return TableRow(id=f"cluster-{name}", sort_key=sort_key, html=html, is_healthy=health is Health.HEALTHY)

    def _build_status_view(self, card: Card, alerts: AlertSummary, sees_all_paths: bool) -> StatusView:
        name = card.cluster.name
        applications = self._dashboard.apps.latest(name).statuses
        return build_status_view(name, card.condition, alerts, applications, may_name_applications=sees_all_paths)

    def _get_redacted_alerts(self, name: str, viewer: Permissions) -> AlertSummary:
        return redact_alert_summary(self._alerts.get(name), Reader(self._dashboard, viewer))

    def _find_upgrade_advice(self, versions: Iterable[str]) -> str:
        """Return the release to which a cluster should be upgraded; empty if none of its versions is known as old."""
        upgrades = (self._releases().get_status(version).upgrade for version in versions)
        return next(filter(None, upgrades), "")

    def _summarize_only_application(self, name: str, applications: Sequence[ApplicationStatus]) -> str:
        """Return the summary of a cluster's only application; empty if there are more, or if it needs a time."""
        if len(applications) != 1:
            return ""
        (status,) = applications
        if status.model is None:
            return ""

        needs_a_timestamp = status.model.since or status.outdated
        if needs_a_timestamp:
            return ""
        return self._application_summary_cache.setdefault((name, status.application.type.title), status.summary)

    def render_row_into_cache(self, name: str, viewer: Permissions, order: SortOrder) -> None:
        """Render a cluster's row, unless the cluster no longer exists."""
        if name not in self.get_visible_names(viewer):
            return
        if self[name].section is Section.HEALTHY:
            self.get_table_row(name, order, viewer)
        else:
            self._get_row(self[name], viewer)

    def list_unrendered_names(self, viewer: Permissions, order: SortOrder) -> list[str]:
        """Return the clusters whose rows haven't been rendered yet."""
        return [
            name
            for name in self.get_visible_names(viewer)
            if not self._is_rendered(self[name], self._simplify_permissions(name, viewer), order)
        ]

    def _is_rendered(self, card: Card, permissions: Permissions, order: SortOrder) -> bool:
        if card.section is Section.HEALTHY:
            return (order, permissions) in card.table_row_cache
        return permissions in card.row_cache

    def _list_applications(self, card: Card, sees_all_paths: bool) -> tuple[ApplicationStatus, ...]:
        return self._dashboard.apps.latest(card.cluster.name).statuses if sees_all_paths else ()

    def _list_application_titles(self, card: Card, sees_all_paths: bool) -> list[str]:
        return _list_distinct_titles(self._list_applications(card, sees_all_paths))

    def _build_filter_text(self, card: Card, sees_all_paths: bool) -> str:
        """Return a cluster's text for the filter to search. Words with a leading colon are for the filter by state."""
        state_terms = " ".join(f":{state}" for state in card.filter_states)
        silenced_term = " :silenced" if self._alerts.get(card.cluster.name).is_silenced else ""
        applications = " ".join(self._list_application_titles(card, sees_all_paths))
        state_words = f"{list_search_words(card.condition)} {card.level_label}"
        return f"{card.label} {card.cluster.name} {applications} {state_words} {state_terms}{silenced_term}".lower()

    def _render_row(self, card: Card, viewer: Permissions, grouped_cards: Sequence[Card] = ()) -> Markup:
        """Render a cluster's row. With `grouped_cards`, of which it's one, the row stands for all of them."""
        cluster = card.cluster
        name = cluster.name
        cards_in_row = grouped_cards or [card]
        sees_all_paths = viewer.sees_whole(name)
        condition = card.condition
        alerts = self._get_redacted_alerts(name, viewer)
        status = self._build_status_view(card, alerts, sees_all_paths)
        readable_applications = [status for status in self._list_applications(card, sees_all_paths) if status.model]
        is_only_problem_elsewhere = condition.is_serving and condition.needs_attention

        return fragment(
            "overview/_row.html",
            # Which clusters
            cluster=cluster,
            grouped_clusters=[member.cluster for member in grouped_cards],
            has_one_ensemble=self._count_ensembles(grouped_cards) <= 1,
            location=_describe_location(condition.ensemble),
            sort_key=cards_in_row[0].sort_key,
            filter_text=" ".join(self._build_filter_text(member, sees_all_paths) for member in cards_in_row),
            # Their state
            condition=condition,
            status=status,
            shows_duration=card.had_problem or card.section is not Section.HEALTHY,
            is_healthy=condition.level is Level.OK and condition.ensemble.verdict.health is Health.HEALTHY,
            reason=None if is_only_problem_elsewhere else explain_zookeeper(condition),
            latency_and_connections=_format_latency_and_connections(condition.ensemble) if condition.is_serving else "",
            zone_disagreement=self._dashboard.replicas.zone_disagreements.get(name, ""),
            advice=render_connection_advice(cluster),
            marks=list_server_marks(condition.ensemble),
            lane=self._render_lane(cluster, now_ms()),
            # Who is affected
            effect_on_clients=describe_condition(condition).effect_on_clients,
            impact=self.outage_impacts.get(name) if condition.is_lost else None,
            application_titles=_list_distinct_titles(readable_applications),
            # Their alerts
            alerts=alerts,
            alert_observation=describe_observation(status.alert) if status.alert else "",
            names_to_acknowledge=self._list_names_to_acknowledge(cards_in_row),
        )

    def _render_lane(self, cluster: ClusterFacts, now: int) -> Markup:
        """Return a cluster's lane. Without a change, it stays the same for a while, because browsers move it."""
        lane = build_lane(cluster, self._lane_segments.get(cluster.name, ()), now)
        lane = overlay_outages(lane, self.records.get(cluster.name, ()))
        state_changes = [(span.state, span.start) for span in lane]
        fingerprint = (state_changes, now // LANE_RENDER_INTERVAL_MS)
        cached = self._lane_html_cache.get(cluster.name)
        if cached is not None and cached.fingerprint == fingerprint:
            return cached.html

        start = self.get_recent_watch_start(now) or now - LANE_SPAN_MS
        start = min(start, now - 1)  # or the present state has no width
        end = max(now, start + MIN_LANE_SPAN_MS)
        html = render_swimlane(cluster.name, lane, start, end, live=LANE_SPAN_MS)
        self._lane_html_cache[cluster.name] = _RenderedLane(fingerprint, html)
        return html

    def render_rows(self, viewer: Permissions, *, has_many_clusters: bool) -> list[Element]:
        """Return rows by id for the visible clusters that aren't healthy, each section after its title."""
        cards = [card for card in self.list_visible(viewer) if card.section is not Section.HEALTHY]
        section_sizes = Counter(card.section for card in cards)

        rows: list[Element] = []
        previous_section = None
        for group in self._group_into_rows(cards, viewer, has_many_clusters=has_many_clusters):
            section = group[0].section
            if section is not previous_section:
                title = fragment("overview/_part.html", section=section, size=section_sizes[section])
                rows.append(Element(f"part-{section:d}", title))
                previous_section = section
            rows.append(self._render_group(group, viewer))
        return rows

    def render_tiles(self, viewer: Permissions, *, has_many_clusters: bool) -> list[Element]:
        """Return the wall's tiles by id, the worst problem first. Of many clusters, only problems have a tile."""
        cards = [card for card in self.list_visible(viewer) if card.condition.needs_attention or not has_many_clusters]
        groups = sorted(self._group_into_rows(cards, viewer, has_many_clusters=has_many_clusters), key=_rank_tile)
        return [self._render_group(group, viewer) for group in groups]

    def _group_into_rows(
        self, cards: Sequence[Card], viewer: Permissions, *, has_many_clusters: bool
    ) -> list[list[Card]]:
        """Return the clusters of each row, in order. If there are many, those with the same problem share one."""
        groups = self._group_by_problem(cards, viewer) if has_many_clusters else [[card] for card in cards]
        for group in groups:
            group.sort(key=lambda card: card.sort_key)
        return sorted(groups, key=lambda group: group[0].sort_key)

    def _group_by_problem(self, cards: Sequence[Card], viewer: Permissions) -> list[list[Card]]:
        """Group clusters that have the same problem, and ensembles that were lost at the same time."""
        cards_by_problem: dict[Hashable, list[Card]] = {}
        for card in cards:
            cards_by_problem.setdefault(self._fingerprint_problem(card, viewer), []).append(card)

        same_problem_groups = []
        lost_groups = []
        for group in cards_by_problem.values():
            if group[0].condition.is_lost or group[0].condition.problem is Problem.NOT_MONITORED:
                lost_at = min(card.condition.since for card in group)
                label = find_common_parts([card.label for card in group]) if len(group) > 1 else group[0].label
                lost_groups.append((lost_at, label, group))
            else:
                same_problem_groups.append(group)

        rows = []
        ensemble_count = self._count_ensembles(self.list_visible(viewer))
        for simultaneous_groups in group_simultaneous_losses(lost_groups, ensemble_count):
            if len(simultaneous_groups) > 1:
                rows.append(list(chain.from_iterable(simultaneous_groups)))
            else:
                same_problem_groups += simultaneous_groups

        for group in same_problem_groups:
            if len(group) >= MIN_GROUP_SIZE:
                rows.append(group)
            else:
                rows.extend([card] for card in group)
        return rows

    def _fingerprint_problem(self, card: Card, viewer: Permissions) -> Hashable:
        """Return a value that is equal for clusters whose rows would say the same."""
        name = card.cluster.name
        condition = card.condition
        alerts = self._alerts.get(name)
        needs_own_row = alerts.is_silenced or not condition.needs_attention or not self._sees_all_paths(viewer, name)
        if needs_own_row:
            return name

        acknowledged_by = alerts.acknowledged.acknowledged_by if alerts.acknowledged else None
        status = self._build_status_view(card, alerts, sees_all_paths=True)
        application_problems = tuple((problem.title, problem.text) for problem in status.application_problems)
        servers = None if condition.is_serving else (self._get_ensemble_name(card), condition.session.missing_path)
        alert = (status.alert.rule, describe_observation(status.alert)) if status.alert else None
        return card.section, status.word, status.symbol, acknowledged_by, application_problems, servers, alert

    def _get_ensemble_name(self, card: Card) -> str:
        """Return the name of the first cluster on the same servers."""
        return self._dashboard.clusters.on_same_ensemble(card.cluster.name)[0]

    def _count_ensembles(self, cards: Iterable[Card]) -> int:
        return len({self._get_ensemble_name(card) for card in cards})

    def _count_connections_before_outage(self, cards: Iterable[Card]) -> int:
        """Add up the connections that these lost clusters had, counting each ensemble once."""
        connections_by_ensemble = {}
        for card in cards:
            impact = self.outage_impacts.get(card.cluster.name)
            if impact is not None:
                connections_by_ensemble[self._get_ensemble_name(card)] = impact.connections
        return sum(connections_by_ensemble.values())

    def _list_names_to_acknowledge(self, cards: Sequence[Card]) -> list[str]:
        """Return the names of the clusters that have something to acknowledge, or else of all."""
        names = [card.cluster.name for card in cards]
        unacknowledged_names = [name for name in names if self._alerts.get(name).waits]
        return unacknowledged_names or names

    def _render_group(self, group: Sequence[Card], viewer: Permissions) -> Element:
        first_name = group[0].cluster.name
        if len(group) == 1:
            return Element(f"cluster-{first_name}", self._get_row(group[0], viewer))

        problems = {self._fingerprint_problem(card, viewer) for card in group}
        if len(problems) > 1:
            html = self._render_simultaneous_losses(group, viewer)
        else:
            representative = self[self._list_names_to_acknowledge(group)[0]]
            html = self._render_row(representative, viewer, grouped_cards=group)
        return Element(f"together-{first_name}", html)

    def _render_simultaneous_losses(self, group: Sequence[Card], viewer: Permissions) -> Markup:
        """Render clusters that were lost at the same time as one row."""
        names_to_acknowledge = self._list_names_to_acknowledge(group)
        watched_ensemble_count = self._count_ensembles(self.list_visible(OPERATOR_OF_ALL))
        state_labels = {card.word for card in group}
        filter_texts = [
            self._build_filter_text(card, self._sees_all_paths(viewer, card.cluster.name)) for card in group
        ]

        return fragment(
            "overview/_together.html",
            clusters=[card.cluster for card in group],
            are_nearly_all_lost=self._count_ensembles(group) >= NEARLY_ALL_RATIO * watched_ensemble_count,
            common_label_parts=find_common_parts([card.label for card in group]),
            display_state=group[0].symbol,
            state_label=state_labels.pop() if len(state_labels) == 1 else group[0].level_label,
            lost_at=min(card.condition.since for card in group),
            sort_key=min(card.sort_key for card in group),
            filter_text=" ".join(filter_texts),
            alerts=self._get_redacted_alerts(names_to_acknowledge[0], viewer),
            names_to_acknowledge=names_to_acknowledge,
            connection_count=self._count_connections_before_outage(group),
            lane=self._render_lane(group[0].cluster, now_ms()),
        )


# Each of an ensemble's paths asks these about all the others.


@lru_cache(maxsize=4096)
def _keep_fully_visible(viewer: Permissions, clusters: tuple[str, ...]) -> frozenset[str]:
    return frozenset(filter(viewer.sees_whole, clusters))


_sees_clients = lru_cache(maxsize=4096)(Permissions.sees_clients)


@lru_cache(maxsize=4096)
def _build_permissions_for(clusters: frozenset[str]) -> Permissions:
    """Return the permissions to see these clusters completely, and nothing else."""
    return OPERATOR_OF_ALL.within(clusters)


def _list_distinct_titles(applications: Iterable[ApplicationStatus]) -> list[str]:
    return list(dict.fromkeys(status.application.type.title for status in applications))


def _describe_location(ensemble_status: EnsembleStatus | None) -> str:
    """Say where the clusters of an ensemble are: "on zk1:2181", "on zk1's ensemble"."""
    server_names = list(shorten_server_names(ensemble_status.servers).values()) if ensemble_status else []
    if not server_names:
        return "on the same servers"
    return f"on {server_names[0]}" if len(server_names) == 1 else f"on {server_names[0]}'s ensemble"


def _choose_section(condition: ClusterCondition, alerts: AlertSummary) -> Section:
    """Return the section of the overview where a cluster belongs."""
    if condition.level is Level.CONNECTING:
        return Section.CONNECTING
    if not condition.needs_attention:
        return Section.HEALTHY
    if not condition.is_urgent:
        return Section.CAN_WAIT
    if alerts.acknowledged is None or _has_unacknowledged_critical_incident(alerts, is_lost=condition.is_lost):
        return Section.NOBODY_ON_IT
    return Section.SOMEBODY_ON_IT


def _has_unacknowledged_critical_incident(alerts: AlertSummary, *, is_lost: bool) -> bool:
    for incident in alerts.waiting:
        if is_lost and is_about_data(incident.rule):
            continue  # applications fail along with their cluster
        if incident.severity is Severity.CRITICAL:
            return True
    return False


def _rank_tile(group: Sequence[Card]) -> tuple[bool, int, int, int]:
    """Return a tile's sort key: what can't wait, then lost before critical before warning, then the most clusters."""
    condition = group[0].condition
    return not condition.is_urgent, condition.level.rank, not condition.is_lost, -len(group)


def _list_successful_samples(ensemble_status: EnsembleStatus | None) -> list[Sample]:
    """Return the latest answers of the ensemble's own servers."""
    if ensemble_status is None:
        return []

    samples = ensemble_status.samples.values()
    return [sample for sample in samples if sample.ok and sample.server not in ensemble_status.verdict.foreign]


def _list_metric_values(ensemble_status: EnsembleStatus | None, metric: str) -> list[float]:
    """Return the latest value of each server that reports this metric."""
    samples = _list_successful_samples(ensemble_status)
    return [sample.metrics[metric] for sample in samples if metric in sample.metrics]


def _format_latency(ensemble_status: EnsembleStatus | None) -> str:
    """Return the highest average latency of a cluster's servers: "0.9 ms"; empty if unknown."""
    latencies = _list_metric_values(ensemble_status, "avg_latency")
    return format_value(round(max(latencies), 1), "ms") if latencies else ""


def _format_latency_and_connections(ensemble_status: EnsembleStatus | None) -> str:
    """Return a healthy cluster's latency and connections, including zkdash's: "0.9 ms, 311 connections"."""
    return ", ".join(filter(None, (_format_latency(ensemble_status), _format_connections(ensemble_status))))


def _format_connections(ensemble_status: EnsembleStatus | None) -> str:
    counts = _list_metric_values(ensemble_status, "num_alive_connections")
    return count(int(sum(counts)), "connection") if counts else ""
