"""The row and the cell of each cluster on the overview, cached until the cluster changes."""

from __future__ import annotations

import enum
from collections import Counter
from collections.abc import Hashable, Iterable, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property, lru_cache
from itertools import chain

from markupsafe import Markup

from zkdash.access.permissions import OPERATOR_OF_ALL, Permissions
from zkdash.alerts.incidents import CLUSTER_IS_GONE
from zkdash.alerts.wording import describe_observation
from zkdash.apps.application import ApplicationStatus
from zkdash.common.clock import now_ms
from zkdash.common.spans import DAY_MS
from zkdash.common.words import count
from zkdash.ensemble.samples import Sample
from zkdash.ensemble.verdict import EnsembleStatus, Health, shorten_server_names
from zkdash.features.overview.groups import MAX_CACHED_LEVELS, Grouping, stage_rank
from zkdash.features.overview.meter import Meter
from zkdash.features.overview.table import NOT_SHARED, Order
from zkdash.features.versions.releases import Releases
from zkdash.rules.catalog import is_about_data
from zkdash.timeline.events import LaneSegment
from zkdash.web.components.applications import (
    build_application_url,
    find_worst_severity,
    keep_with_problems,
    summarize_problems,
)
from zkdash.web.components.cluster_state import (
    SESSION_WORDS,
    ClusterState,
    describe_situation,
    determine_cluster_state,
    is_outdated,
    list_server_marks,
    render_connection_advice,
    with_alerts,
    with_data_loss,
)
from zkdash.web.components.labels import find_common_parts
from zkdash.web.components.lanes import MIN_LANE_SPAN_MS, build_lane, render_swimlane
from zkdash.web.components.lost_at_once import MIN_GROUP_SIZE, NEARLY_ALL_RATIO, group_simultaneous_losses
from zkdash.web.components.notified import AlertSummary, AlertSummaryCache, redact_alert_summary
from zkdash.web.components.outage import Impact, read_impact
from zkdash.web.components.sparkline import to_trend_path
from zkdash.web.core import Dashboard
from zkdash.web.core.formatting import format_value
from zkdash.web.core.reader import Reader
from zkdash.web.core.rendering import fragment
from zkdash.web.core.words import DisplayState, display_state
from zkdash.zookeeper.admin import merge_settings
from zkdash.zookeeper.facts import ClusterFacts
from zkdash.zookeeper.states import Cause, Severity

LANE_MS = DAY_MS
LANE_RENDER_INTERVAL_MS = 300_000
"""How often an unchanged lane is rendered again."""


class Part(enum.IntEnum):
    """The parts of the overview, in their order."""

    NOBODY = 0
    SOMEBODY = 1
    CAN_WAIT = 2
    CONNECTING = 3
    FINE = 4

    @property
    def title(self) -> str:
        return ("Nobody is on it", "Somebody is on it", "Can wait", "Connecting", "Healthy")[self]


@dataclass(frozen=True, slots=True)
class TableRow:
    """A row in the table of clusters without a problem.

    It only `is_healthy` if probes have shown_state that.
    """

    id: str
    sort_key: str
    html: Markup
    is_healthy: bool


@dataclass(eq=False)
class Card:
    """A cluster's state with its cached markup.

    `since` is the start of the state (UTC ms), which is precise if zkdash saw the state begin.
    `shown_state` is the state that pages show, which also depends on open incidents.
    """

    cluster: ClusterFacts
    state: ClusterState
    shown_state: ClusterState
    since: int
    is_since_exact: bool
    part: Part
    rows: dict[Permissions, Markup] = field(default_factory=dict)
    """The row for each kind of reader. See `Cards._simplify_permissions`."""
    cells: dict[Grouping, Markup] = field(default_factory=dict)
    table_rows: dict[tuple[Order, Permissions], TableRow] = field(default_factory=dict)

    @property
    def label(self) -> str:
        return str(self.cluster.label)

    @property
    def filter_states(self) -> tuple[str, ...]:
        """The states by which the filter finds it. Saved links to the degraded clusters must not miss critical ones."""
        if self.shown_state.counted_as == "critical":
            return "critical", "degraded"
        return (self.shown_state.counted_as,)

    @cached_property
    def sort_key(self) -> str:
        """The part of the overview, its colour, production clusters, the worst state and the label."""
        state = self.shown_state.display_state.rank
        stage = stage_rank(self.label)
        order = f"{state}{stage}" if self.part is Part.FINE else f"{stage}{state}"
        return f"{self.part:d}{self.shown_state.look.rank}{order} {self.label.casefold()} {self.cluster.name}"


@dataclass(frozen=True, slots=True)
class _RenderedLane:
    fingerprint: object
    """Changes when the lane has to be rendered again."""
    html: Markup


class Cards(dict[str, Card]):
    """The clusters in the order of the configuration, each with its cached markup."""

    def __init__(self, dashboard: Dashboard, alerts: AlertSummaryCache, releases: Releases) -> None:
        super().__init__()
        self._dashboard = dashboard
        self._alerts = alerts
        self._releases = releases
        self._lanes: dict[str, tuple[LaneSegment, ...]] = {}
        self._rendered_lanes: dict[str, _RenderedLane] = {}
        self._visible_names_by_level: dict[Permissions, dict[str, bool]] = {}
        self._watched_since: int | None = None
        self.impacts: dict[str, Impact] = {}
        """What the clusters that are lost had right before."""
        self.meters: dict[str, Meter] = {}
        self._summaries: dict[tuple[str, str], str] = {}
        """The summaries of applications by cluster and title. Like numbers, they change only once a minute."""

    def reset(self, clusters: Iterable[ClusterFacts]) -> None:
        """Replace all cached clusters with these. Their markup is rendered again."""
        previous_cards = self.copy()
        self.clear()
        self._visible_names_by_level = {}
        self._rendered_lanes = {}

        for cluster in clusters:
            self[cluster.name] = self._build_card(cluster, previous_cards.get(cluster.name))
        self._lanes = {name: self._lanes.get(name, ()) for name in self}
        self.meters = {name: self.meters.get(name) or Meter() for name in self}

    def read_meter(self, name: str) -> None:
        """Take a cluster's numbers at the end of a minute."""
        if name in self.meters:
            self.meters[name].end_minute(self._dashboard.ensemble.latest(name))
            for title in self._list_application_titles(self[name], sees_whole=True):
                self._summaries.pop((name, title), None)

    def refresh(self, cluster: ClusterFacts) -> Card:
        """Update a cluster's state and discard its cached markup."""
        card = self._build_card(cluster, previous=self.get(cluster.name))
        self[cluster.name] = card
        return card

    def has_other_state(self, name: str) -> bool:
        """Return whether the latest samples have changed a cluster's state, which they can do without a new verdict."""
        card = self[name]
        return _determine_state(card.cluster, self._dashboard.ensemble.latest(name)).word != card.state.word

    def _build_card(self, cluster: ClusterFacts, previous: Card | None) -> Card:
        ensemble_status = self._dashboard.ensemble.latest(cluster.name)
        alerts = self._alerts.get(cluster.name)
        state = _determine_state(cluster, ensemble_status)

        if _is_just_back(cluster, ensemble_status):
            shown_state = state  # its incidents resolve after the next probes
        else:
            rules = self._dashboard.config.rules.for_cluster(cluster.name)
            problem = find_worst_severity(self._dashboard.apps.latest(cluster.name).statuses, rules)
            shown_state = with_alerts(state, alerts, problem)

        if previous is not None and previous.cluster is not cluster:
            previous = None  # a reload has replaced the cluster
        since, is_since_exact = _find_state_start(cluster, state, previous)
        part = _choose_part(state, shown_state, alerts)
        return Card(cluster, state, shown_state, since=since, is_since_exact=is_since_exact, part=part)

    async def read_impacts(self, names: Iterable[str]) -> None:
        """Read what these clusters had before they were lost. Raises StoreUnavailable."""
        for name in names:
            card = self.get(name)
            if card is None or card.state.display_state is not DisplayState.LOST:
                self.impacts.pop(name, None)
            elif name not in self.impacts:
                ensemble_status = self._dashboard.ensemble.latest(name)
                outage_start = _find_outage_start(card.since, self._alerts.get(name))
                impact = await read_impact(self._dashboard.history, name, outage_start, ensemble_status)
                if impact:
                    self.impacts[name] = impact

    def set_lanes(self, lanes: dict[str, tuple[LaneSegment, ...]]) -> None:
        """Update the recorded states of these clusters, and render their rows again."""
        for name in self.keys() & lanes.keys():
            self._lanes[name] = lanes[name]
            self[name].rows.clear()
            self[name].table_rows.clear()

        segments = chain.from_iterable(self._lanes.values())
        self._watched_since = min((segment.start for segment in segments if segment.state is not None), default=None)

    def watched_since(self, now: int) -> int | None:
        """Return when zkdash outage_start to watch (UTC ms) if that's less than the length of a lane ago, else None."""
        since = self._watched_since or now
        return since if since > now - LANE_MS else None

    def visible_names(self, viewer: Permissions) -> dict[str, bool]:
        """Return the visible clusters, in the order of the configuration, and whether the user can see all of each."""
        visible = self._visible_names_by_level.get(viewer)
        if visible is None:
            if len(self._visible_names_by_level) >= MAX_CACHED_LEVELS:
                self._visible_names_by_level.clear()
            sees_all = viewer.sees_every_cluster
            visible = {name: viewer.sees_whole(name) for name in self if sees_all or viewer.sees_cluster(name)}
            self._visible_names_by_level[viewer] = visible
        return visible

    def list_visible(self, viewer: Permissions) -> list[Card]:
        """Return the clusters that the user can see."""
        return [self[name] for name in self.visible_names(viewer)]

    def _get_row(self, card: Card, viewer: Permissions) -> Markup:
        permissions = self._simplify_permissions(card.cluster.name, viewer)
        if permissions not in card.rows:
            card.rows[permissions] = self._render_row(card, permissions)
        return card.rows[permissions]

    def _simplify_permissions(self, name: str, viewer: Permissions) -> Permissions:
        """Return permissions with which a cluster's row looks the same, so that most people share one rendering."""
        on_ensemble = {name, *self._dashboard.clusters.together(name)}
        fully_visible = frozenset(filter(self.visible_names(viewer).get, on_ensemble))
        alerts = self._alerts.get(name)
        if fully_visible != on_ensemble and (alerts.groups or alerts.is_silenced):
            return viewer
        return _grant_only(fully_visible)

    def get_cell(self, name: str, grouping: Grouping) -> Markup:
        """Return a cluster's cell in a group, which leaves out the group's part of the label."""
        card = self[name]
        if grouping not in card.cells:
            card.cells[grouping] = fragment(
                "overview/_cell.html",
                cluster=card.cluster,
                shown_state=card.shown_state,
                short_label=grouping.split(card.label)[1],
            )
        return card.cells[grouping]

    def get_table_row(self, name: str, order: Order, viewer: Permissions) -> TableRow:
        """Return a healthy cluster's row."""
        card = self[name]
        permissions = self._simplify_permissions(name, viewer)
        if (order, permissions) not in card.table_rows:
            card.table_rows[order, permissions] = self._render_table_row(card, order, permissions)
        return card.table_rows[order, permissions]

    def _render_table_row(self, card: Card, order: Order, viewer: Permissions) -> TableRow:
        name = card.cluster.name
        sees_whole = viewer.sees_whole(name)
        meter = self.meters[name]
        ensemble_status = self._dashboard.ensemble.latest(name)
        applications = self._list_applications(card, sees_whole)
        marks = [] if _is_just_back(card.cluster, ensemble_status) else list_server_marks(ensemble_status)
        titles = list(self._list_application_titles(card, sees_whole))

        sort_key = order.sort_key(
            name=name, label=card.label, applications=" ".join(titles), servers=len(marks), numbers=meter.numbers
        )

        health = Health.UNKNOWN if ensemble_status is None else ensemble_status.verdict.health
        html = fragment(
            "overview/_table_row.html",
            cluster=card.cluster,
            shown_state=card.shown_state,
            sort_key=sort_key,
            not_shared=NOT_SHARED,
            filter_text=self._build_filter_text(card, sees_whole),
            titles=titles,
            summary=self._summarize_application(name, applications),
            problems=[
                f"{app.application.type.title}: {summarize_problems(app)}" for app in keep_with_problems(applications)
            ],
            note="".join(card.shown_state.why) if card.shown_state.is_unclear else "",
            is_probed=health is not Health.NOT_PROBED,
            zone_disagreement=self._dashboard.replicas.zone_disagreements.get(name, ""),
            alerts=redact_alert_summary(self._alerts.get(name), Reader(self._dashboard, viewer)),
            marks=marks,
            numbers=meter.numbers,
            upgrade=self._find_upgrade(meter.numbers.versions),
            requests=to_trend_path([*meter.requests] if any(meter.requests) else [meter.numbers.requests_per_s]),
            lane=self._render_lane(card.cluster, now_ms()),
        )
        return TableRow(f"cluster-{name}", sort_key, html, is_healthy=health is Health.HEALTHY)

    def _find_upgrade(self, versions: Iterable[str]) -> str:
        """Return the release to which a cluster should be upgraded; empty if none of its versions is known as old."""
        upgrades = (self._releases.get_status(version).upgrade for version in versions)
        return next(filter(None, upgrades), "")

    def _summarize_application(self, name: str, applications: Sequence[ApplicationStatus]) -> str:
        """Return the summary of a cluster's only application; empty if there are more, or if it needs a time."""
        if len(applications) != 1:
            return ""
        (status,) = applications
        if status.model is None or status.model.since or status.outdated:
            return ""
        return self._summaries.setdefault((name, status.application.type.title), status.summary)

    def render_row(self, name: str, viewer: Permissions, order: Order) -> None:
        """Render a cluster's row, unless the cluster no longer exists."""
        if name not in self.visible_names(viewer):
            return
        if self[name].part is Part.FINE:
            self.get_table_row(name, order, viewer)
        else:
            self._get_row(self[name], viewer)

    def list_unrendered(self, viewer: Permissions, order: Order) -> list[str]:
        """Return the clusters whose rows haven't been rendered yet."""
        return [
            name
            for name in self.visible_names(viewer)
            if not self._is_rendered(self[name], self._simplify_permissions(name, viewer), order)
        ]

    def _is_rendered(self, card: Card, permissions: Permissions, order: Order) -> bool:
        return (order, permissions) in card.table_rows if card.part is Part.FINE else permissions in card.rows

    def _list_applications(self, card: Card, sees_whole: bool) -> tuple[ApplicationStatus, ...]:
        return self._dashboard.apps.latest(card.cluster.name).statuses if sees_whole else ()

    def name_applications(self, name: str, viewer: Permissions) -> str:
        """Return the names of the applications on a cluster that the user can see: "Kafka, SolrCloud"."""
        return ", ".join(self._list_application_titles(self[name], self.visible_names(viewer)[name]))

    def _list_application_titles(self, card: Card, sees_whole: bool) -> Iterable[str]:
        return dict.fromkeys(status.application.type.title for status in self._list_applications(card, sees_whole))

    def _build_filter_text(self, card: Card, sees_whole: bool) -> str:
        """Return a cluster's text for the filter to search. Words with a leading colon are for the filter by state."""
        states = " ".join(f":{state}" for state in card.filter_states)
        silenced = " :silenced" if self._alerts.get(card.cluster.name).is_silenced else ""
        applications = " ".join(self._list_application_titles(card, sees_whole))
        return f"{card.label} {card.cluster.name} {applications} {card.shown_state.word} {states}{silenced}".lower()

    def _render_row(self, card: Card, viewer: Permissions, alike: Sequence[Card] = ()) -> Markup:
        """Render a cluster's row, or that of all clusters that are `alike`, of which it's one."""
        cluster = card.cluster
        name = cluster.name
        cards = alike or [card]
        sees_whole = viewer.sees_whole(name)
        ensemble_status = self._dashboard.ensemble.latest(name)
        alerts = redact_alert_summary(self._alerts.get(name), Reader(self._dashboard, viewer))
        titles = [app.application.type.title for app in self._list_applications(card, sees_whole) if app.model]
        is_healthy = ensemble_status is not None and ensemble_status.verdict.health is Health.HEALTHY

        return fragment(
            "overview/_row.html",
            cluster=cluster,
            impact=self.impacts.get(name),
            status=cluster.status,
            shown_state=card.shown_state,
            display_state=card.state.display_state,
            since=_find_problem_start(card, alerts),
            sort_key=cards[0].sort_key,
            filter_text=" ".join(self._build_filter_text(member, sees_whole) for member in cards),
            alike=[member.cluster for member in alike],
            waiting=self._list_unacknowledged(cards),
            has_one_ensemble=len(self._pick_one_per_ensemble(alike)) <= 1,
            location=_describe_location(ensemble_status),
            numbers=_format_latency_and_connections(ensemble_status) if not card.state.needs_attention else "",
            is_urgent=card.part < Part.CAN_WAIT,
            is_plain=is_healthy and card.part is Part.FINE,
            zone_disagreement=self._dashboard.replicas.zone_disagreements.get(name, ""),
            titles=list(dict.fromkeys(titles)),
            troubled=keep_with_problems(self._dashboard.apps.latest(name).statuses),
            names_applications=sees_whole,
            clients=with_data_loss(
                describe_situation(cluster.status, ensemble_status or EnsembleStatus(name)), alerts
            ).clients,
            trouble_of=summarize_problems,
            application_url=build_application_url,
            advice=render_connection_advice(cluster),
            marks=list_server_marks(ensemble_status),
            alerts=alerts,
            alert=None if _is_just_back(cluster, ensemble_status) else alerts.alert,
            observed=describe_observation(alerts.alert) if alerts.alert else "",
            lane=self._render_lane(cluster, now_ms()),
        )

    def _render_lane(self, cluster: ClusterFacts, now: int) -> Markup:
        """Return a cluster's lane. Without a change, it stays the same for a while, because browsers move it."""
        lane = build_lane(cluster, self._lanes.get(cluster.name, ()), now)
        fingerprint = [(span.word, span.start) for span in lane], now // LANE_RENDER_INTERVAL_MS
        cached = self._rendered_lanes.get(cluster.name)
        if cached is not None and cached.fingerprint == fingerprint:
            return cached.html

        start = min(self.watched_since(now) or now - LANE_MS, now - 1)  # or the present state has no width
        end = max(now, start + MIN_LANE_SPAN_MS)
        html = render_swimlane(cluster.name, lane, start, end, live=LANE_MS)
        self._rendered_lanes[cluster.name] = _RenderedLane(fingerprint, html)
        return html

    def render_rows(self, viewer: Permissions, *, is_large: bool) -> list[tuple[str, Markup]]:
        """Return rows by id for the visible clusters that aren't healthy, each part of the overview after its title."""
        cards = [card for card in self.list_visible(viewer) if card.part is not Part.FINE]
        sizes = Counter(card.part for card in cards)

        rows: list[tuple[str, Markup]] = []
        previous_part = None
        for group in self._group_into_rows(cards, viewer, is_large=is_large):
            part = group[0].part
            if part is not previous_part:
                rows.append((f"part-{part:d}", fragment("overview/_part.html", part=part, size=sizes[part])))
                previous_part = part
            rows.append(self._render_group(group, viewer))
        return rows

    def render_tiles(self, viewer: Permissions, *, is_large: bool) -> list[tuple[str, Markup]]:
        """Return the wall's tiles by id, the worst problem first. Of many clusters, only problems have a tile."""
        cards = [card for card in self.list_visible(viewer) if card.shown_state.needs_attention or not is_large]
        groups = sorted(self._group_into_rows(cards, viewer, is_large=is_large), key=_rank_tile)
        return [self._render_group(group, viewer) for group in groups]

    def _group_into_rows(self, cards: Sequence[Card], viewer: Permissions, *, is_large: bool) -> list[list[Card]]:
        """Return the clusters of each row, in order. If there are many, those with the same problem share one."""
        groups = self._group_by_problem(cards, viewer) if is_large else [[card] for card in cards]
        for group in groups:
            group.sort(key=lambda card: card.sort_key)
        return sorted(groups, key=lambda group: group[0].sort_key)

    def _group_by_problem(self, cards: Sequence[Card], viewer: Permissions) -> list[list[Card]]:
        """Group clusters that have the same problem, and ensembles that were lost at the same time."""
        by_problem: dict[Hashable, list[Card]] = {}
        for card in cards:
            by_problem.setdefault(self._fingerprint_problem(card, viewer), []).append(card)

        same_problems = []
        lost = []
        for alike in by_problem.values():
            if alike[0].state.display_state is DisplayState.LOST:
                label = find_common_parts([card.label for card in alike]) if len(alike) > 1 else alike[0].label
                lost.append((min(card.since for card in alike), label, alike))
            else:
                same_problems.append(alike)

        groups = []
        for at_once in group_simultaneous_losses(lost, len(self._pick_one_per_ensemble(self.list_visible(viewer)))):
            if len(at_once) > 1:
                groups.append(list(chain.from_iterable(at_once)))
            else:
                same_problems += at_once

        for alike in same_problems:
            if len(alike) >= MIN_GROUP_SIZE:
                groups.append(alike)
            else:
                groups.extend([card] for card in alike)
        return groups

    def _fingerprint_problem(self, card: Card, viewer: Permissions) -> Hashable:
        """Return a value that is equal for clusters whose rows would say the same."""
        name = card.cluster.name
        alerts = self._alerts.get(name)
        if alerts.is_silenced or not card.shown_state.needs_attention or not self.visible_names(viewer)[name]:
            return name

        handling = (
            card.part,
            card.shown_state.word,
            card.shown_state.look,
            alerts.acknowledged and alerts.acknowledged.acknowledged_by,
        )
        troubled = keep_with_problems(self._list_applications(card, sees_whole=True))
        applications = tuple((status.application.type.title, summarize_problems(status)) for status in troubled)
        if card.state.needs_attention:
            return handling, applications, self._get_ensemble_name(card), card.cluster.status.missing_path
        return handling, applications, alerts.alert and (alerts.alert.rule, describe_observation(alerts.alert))

    def _get_ensemble_name(self, card: Card) -> str:
        """Return the name of the first cluster on the same servers."""
        return self._dashboard.clusters.together(card.cluster.name)[0]

    def _pick_one_per_ensemble(self, cards: Iterable[Card]) -> dict[str, Card]:
        """Return one of these clusters for each ensemble."""
        return {self._get_ensemble_name(card): card for card in cards}

    def _list_unacknowledged(self, cards: Sequence[Card]) -> list[str]:
        """Return the names of the clusters that have something to acknowledge, or else of all."""
        names = [card.cluster.name for card in cards]
        return [name for name in names if self._alerts.get(name).waits] or names

    def _render_group(self, group: Sequence[Card], viewer: Permissions) -> tuple[str, Markup]:
        name = group[0].cluster.name
        if len(group) == 1:
            return f"cluster-{name}", self._get_row(group[0], viewer)
        if len({self._fingerprint_problem(card, viewer) for card in group}) > 1:
            return f"together-{name}", self._render_lost_at_once(group, viewer)
        return f"together-{name}", self._render_row(self[self._list_unacknowledged(group)[0]], viewer, alike=group)

    def _render_lost_at_once(self, group: Sequence[Card], viewer: Permissions) -> Markup:
        """Render clusters that were lost at the same time as one row."""
        waiting = self._list_unacknowledged(group)
        ensembles = self._pick_one_per_ensemble(card for card in group if card.cluster.name in self.impacts)
        state_words = {card.state.word for card in group}
        return fragment(
            "overview/_together.html",
            clusters=[card.cluster for card in group],
            is_nearly_all=len(self._pick_one_per_ensemble(group))
            >= NEARLY_ALL_RATIO * len(self._pick_one_per_ensemble(self.list_visible(viewer))),
            common=find_common_parts([card.label for card in group]),
            display_state=DisplayState.LOST,
            word=state_words.pop() if len(state_words) == 1 else "lost",
            since=min(card.since for card in group),
            sort_key=min(card.sort_key for card in group),
            filter_text=" ".join(
                self._build_filter_text(card, self.visible_names(viewer)[card.cluster.name]) for card in group
            ),
            alerts=redact_alert_summary(self._alerts.get(waiting[0]), Reader(self._dashboard, viewer)),
            waiting=waiting,
            clients=sum(self.impacts[card.cluster.name].connections for card in ensembles.values()),
            lane=self._render_lane(group[0].cluster, now_ms()),
        )


@lru_cache(maxsize=4096)
def _grant_only(clusters: frozenset[str]) -> Permissions:
    """Return the permissions to see these clusters completely, and nothing else."""
    return OPERATOR_OF_ALL.within(clusters)


def _determine_state(cluster: ClusterFacts, ensemble_status: EnsembleStatus | None) -> ClusterState:
    """Return a cluster's state. One that served before zkdash was started isn't called "never connected"."""
    state = determine_cluster_state(cluster.status, ensemble_status)
    if cluster.has_worked and state.word == SESSION_WORDS[Cause.NEVER_CONNECTED]:
        return replace(state, word="lost")
    return state


def _describe_location(ensemble_status: EnsembleStatus | None) -> str:
    """Say where the clusters of an ensemble are: "on zk1:2181", "in the ensemble of zk1"."""
    names = list(shorten_server_names(ensemble_status.servers).values()) if ensemble_status else []
    if not names:
        return "on the same servers"
    return f"on {names[0]}" if len(names) == 1 else f"in the ensemble of {names[0]}"


def _is_just_back(cluster: ClusterFacts, ensemble_status: EnsembleStatus | None) -> bool:
    """Return whether the cluster has reconnected since its servers were last probed."""
    return ensemble_status is not None and is_outdated(cluster.status, ensemble_status)


def _find_state_start(cluster: ClusterFacts, state: ClusterState, previous: Card | None) -> tuple[int, bool]:
    """Return when a state outage_start (UTC ms), and whether zkdash saw it begin."""
    if previous is not None and previous.state.display_state is state.display_state:
        return previous.since, previous.is_since_exact

    session = cluster.status
    is_state_of_session = display_state(session.state, session.cause) is state.display_state
    if is_state_of_session and (previous is None or session.since >= previous.since):
        return session.since, True
    return now_ms(), previous is not None


def _find_problem_start(card: Card, alerts: AlertSummary) -> int:
    """Return since when (UTC ms) the cluster has had the problem that its row names."""
    since = card.since if card.is_since_exact else min(card.since, alerts.opened_at or card.since)
    if card.shown_state.word != card.state.word:  # an alert or an application makes it worse
        return alerts.alert.began_at if alerts.alert else since
    if card.state.word == DisplayState.SUSPENDED:  # the session's state; the servers may have been at risk before
        return card.cluster.status.since
    return _find_outage_start(since, alerts)


def _choose_part(state: ClusterState, shown_state: ClusterState, alerts: AlertSummary) -> Part:
    """Return the part of the overview where a cluster belongs."""
    if shown_state.display_state is DisplayState.CONNECTING:
        return Part.CONNECTING
    if not shown_state.needs_attention:
        return Part.FINE

    is_lost = state.display_state is DisplayState.LOST
    is_urgent = is_lost or shown_state.is_critical or alerts.worsens or _has_open_critical_incident(alerts)
    if alerts.silence is not None or not is_urgent:
        return Part.CAN_WAIT
    if alerts.acknowledged is None or _has_unacknowledged_critical_incident(alerts, is_lost=is_lost):
        return Part.NOBODY
    return Part.SOMEBODY


def _has_open_critical_incident(alerts: AlertSummary) -> bool:
    incidents = chain.from_iterable(group.incidents for group in alerts.groups)
    return any(incident.is_open and incident.severity is Severity.CRITICAL for incident in incidents)


def _has_unacknowledged_critical_incident(alerts: AlertSummary, *, is_lost: bool) -> bool:
    for incident in alerts.waiting:
        if is_lost and is_about_data(incident.rule):
            continue  # applications fail along with their cluster
        if incident.severity is Severity.CRITICAL:
            return True
    return False


def _rank_tile(group: Sequence[Card]) -> tuple[bool, int, int, int]:
    """Return a tile's sort key: what can't wait, then lost before critical before degraded, then the most clusters."""
    first = group[0]
    return first.part >= Part.CAN_WAIT, first.shown_state.look.rank, first.shown_state.display_state.rank, -len(group)


def _list_good_samples(ensemble_status: EnsembleStatus | None, *, full: bool = False) -> list[Sample]:
    """Return the latest answers of the ensemble's own servers, with those to `full` probes if wanted."""
    if ensemble_status is None:
        return []

    samples = list(ensemble_status.samples.values())
    if full:
        samples.extend(ensemble_status.full.values())
    return [sample for sample in samples if sample.ok and sample.server not in ensemble_status.verdict.foreign]


def _find_outage_start(since: int, alerts: AlertSummary) -> int:
    """Return when a cluster was lost (UTC ms), which may be before zkdash was started and saw its state begin."""
    first = alerts.group.first if alerts.group else None
    if first is None or first.rule not in CLUSTER_IS_GONE or first.flapping_since is not None:
        return since  # a flapping incident stays open while the cluster recovers in between
    return min(since, first.opened_at)


def _format_latency(ensemble_status: EnsembleStatus | None) -> str:
    """Return the highest average latency of a cluster's servers: "0.9 ms"; empty if unknown."""
    latencies = [
        value
        for sample in _list_good_samples(ensemble_status)
        if (value := sample.metrics.get("avg_latency")) is not None
    ]
    return format_value(round(max(latencies), 1), "ms") if latencies else ""


def _format_latency_and_connections(ensemble_status: EnsembleStatus | None) -> str:
    """Return a healthy cluster's latency and connections, including zkdash's: "0.9 ms, 311 connections"."""
    return ", ".join(filter(None, (_format_latency(ensemble_status), _format_connections(ensemble_status))))


def _format_connections(ensemble_status: EnsembleStatus | None) -> str:
    counts = [
        value
        for sample in _list_good_samples(ensemble_status)
        if (value := sample.metrics.get("num_alive_connections")) is not None
    ]
    return count(int(sum(counts)), "connection") if counts else ""


def summarize_ensemble(ensemble_status: EnsembleStatus | None) -> str:
    """Summarise an ensemble: "ZooKeeper 3.8.4, 3 servers, 311 connections, 1,204 znodes."; empty if there's no data."""
    samples = _list_good_samples(ensemble_status, full=True)
    if ensemble_status is None or not samples:
        return ""

    versions = sorted({sample.version for sample in samples if sample.version})
    own_servers = len(ensemble_status.servers) - len(ensemble_status.verdict.foreign)
    facts = [f"ZooKeeper {' and '.join(versions)}".strip(), count(own_servers, "server")]

    if connections := _format_connections(ensemble_status):
        facts.append(connections)
    if znodes := max(int(sample.metrics.get("znode_count", 0)) for sample in samples):
        facts.append(count(znodes, "znode"))
    return f"{', '.join(facts)}."


def list_missing_settings(ensemble_status: EnsembleStatus | None) -> tuple[str, ...]:
    """Return the server settings that would let zkdash show more about the cluster."""
    settings: list[str] = []
    if ensemble_status is not None:
        for refusal in chain.from_iterable(ensemble_status.refusals.values()):
            settings.extend(refusal.settings)
    return merge_settings(settings)
