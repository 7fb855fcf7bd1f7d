"""What the overview of all clusters and the frame around every page show."""

from __future__ import annotations

import asyncio
from collections import Counter, deque
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass
from itertools import chain

from aiohttp import web
from markupsafe import Markup

from zkdash.access.permissions import Permissions
from zkdash.access.topics import MISSING_GROUPS_CHANGED, USERS_TROUBLE
from zkdash.alerts.topics import ALERTS_CHANGED, DELIVERY_CHANGED, HEARTBEAT_CHANGED, HOLD_CHANGED
from zkdash.apps.topics import APPLICATIONS_CHANGED
from zkdash.common.bus import Subscriber, Topic
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause
from zkdash.common.log import get_logger
from zkdash.common.priority import in_slices
from zkdash.common.spans import MINUTE_MS
from zkdash.common.tasks import Version, Work
from zkdash.config.releases import Releases
from zkdash.ensemble.topics import OFFLINE_CHANGED, SERVERS_SAMPLED, VERDICT_CHANGED
from zkdash.ensemble.verdict import EnsembleStatus
from zkdash.features.overview.cards import (
    LANE_SPAN_MS,
    Cards,
    Element,
    Section,
    TableRow,
)
from zkdash.features.overview.groups import (
    MAX_CACHE_ENTRIES,
    Group,
    Grouping,
    group_clusters,
    guess_grouping,
    list_groupings,
)
from zkdash.features.overview.meter import SPARKLINE_MINUTES
from zkdash.features.overview.night import compute_night_start, summarize_night
from zkdash.features.overview.table import COLUMN_TITLES, COLUMNS_HIDDEN_IN_SHARE_LINKS, DEFAULT_ORDER, SortOrder
from zkdash.replicas.topics import REPLICAS_CHANGED
from zkdash.status.topics import OUTAGES_CHANGED, STATUS_CHANGED
from zkdash.store.errors import StoreUnavailable
from zkdash.store.outages import OutageFilter, OutageKind
from zkdash.store.topics import HISTORY_TROUBLE
from zkdash.timeline.events import Event
from zkdash.timeline.topics import EVENT_RECORDED
from zkdash.timeline.wording import describe_event, is_worth_listing
from zkdash.web.components.notified import AlertSummaryCache
from zkdash.web.components.numbers import REQUESTS, combine_history
from zkdash.web.components.open_alerts import count_alerts_to_acknowledge
from zkdash.web.core import Dashboard, SitePart
from zkdash.web.core.elements import live_part
from zkdash.web.core.failures import GENERIC_STORE_ERROR
from zkdash.web.core.query import format_datetime_local
from zkdash.web.core.reader import Reader
from zkdash.web.core.rendering import cache_markup, fragment
from zkdash.web.core.urls import site_url_for, url_for, with_query
from zkdash.web.core.visibility import Visible
from zkdash.web.core.words import COUNT_SYMBOLS, choose_event_symbol, count_clusters, summarize_counts
from zkdash.zookeeper.facts import ClusterFacts
from zkdash.zookeeper.topics import CLUSTERS_CHANGED, STATE_TOPICS

ANY_STATE = ""
"""The value of the filter by state that matches all clusters."""
GENERIC_HOLD_REASON = "zkdash is offline or overloaded."
GENERIC_OFFLINE_REASON = "Cluster states are unknown."
MAX_UNGROUPED_CLUSTERS = 12
"""Up to this number of clusters, each has a tile on the wall. With more, only those that need attention have one."""
MAX_NAMED_ON_WALL = 100
"""Up to this number of clusters, the wall shows those without a tile by name. With more, each is a mark."""
MAX_CLUSTERS_IN_RAIL = 8
"""How many of the clusters that need attention the rail lists."""
MAIN_RAIL_LIST = "side"
PERSONAL_RAIL_LIST = "own"
MAX_RECENT_EVENTS = 8
GETTING_STARTED_MS = 86_400_000
"""How long after the installation the overview shows the getting-started section."""
MAX_CACHED_EVENTS = 200
MAX_READ_RECORDS = 10_000
MAX_CACHED_FRAGMENTS = 500
LANES_MIN_INTERVAL_S = 1.0
"""The minimum delay between two reads of the lanes. Rows always show the current state."""
ROW_MAX_AGE_S = 60.0
"""How often all rows are rendered again. In the meantime, the browser moves their lanes."""
LANES_RETRY_DELAY_S = 5.0
SPARKLINE_DELAY_S = 3.0
"""How long after the start the recorded requests are read. Until then, connecting has priority."""
OWN_PROBLEM_TOPICS: tuple[Topic[...], ...] = (
    HISTORY_TROUBLE,
    USERS_TROUBLE,
    MISSING_GROUPS_CHANGED,
    HOLD_CHANGED,
    HEARTBEAT_CHANGED,
    OFFLINE_CHANGED,
)
"""The messages about zkdash's own problems."""
L = get_logger("zkdash.web.overview.board")  # its name in released versions
BOARD: web.AppKey[Board] = web.AppKey("board")


@dataclass(frozen=True, slots=True)
class Frame:
    """The summary of all clusters that every page shows."""

    summary: str
    worst_state: str
    """The worst colour, one of LEVEL_SYMBOLS; "none" without clusters."""
    favicon: str
    headline: Markup
    banners: Markup
    badge: Markup


class Board(SitePart):
    """What the overview and the frame show, rendered when it's needed and kept until it changes."""

    def __init__(self, dashboard: Dashboard, releases: Callable[[], Releases]) -> None:
        super().__init__(dashboard)
        self.alert_cache = AlertSummaryCache(dashboard)
        self._cards = Cards(dashboard, self.alert_cache, releases)
        self._clusters_with_outdated_lane: set[str] = set()
        self._lanes_outdated = asyncio.Event()
        self._frame_cache: dict[Permissions, Frame] = {}
        self._render_cached_fragment = cache_markup(MAX_CACHED_FRAGMENTS, fragment)
        """Renders small templates that depend only on their arguments. Most are the same after a change."""
        self._recent_events: deque[Event] = deque(maxlen=MAX_CACHED_EVENTS)
        self._installed_at = 0
        self._failing_routes: tuple[str, ...] = ()
        self._zone_disagreements: Mapping[str, str] = {}
        self._announcements: deque[tuple[str, str]] = deque(maxlen=MAX_CACHED_EVENTS)
        """The latest changes of states, as clusters with sentences for screen readers, newest first."""
        self.change_counter = Version()

    async def start(self) -> None:
        try:
            self._installed_at = await self._dashboard.events.first_start() or now_ms()
            self._recent_events.extend(await self._dashboard.events.find(limit=MAX_CACHED_EVENTS))
        except Exception as error:
            L.warning("Failed to read recent events.", struct_data={"error": str(error)})
        await super().start()
        self._on_clusters_changed(CLUSTERS_CHANGED.name)

    def background(self) -> Iterable[Work]:
        return self._keep_lanes_current, self._load_sparkline_history, self._refresh_rows_every_minute

    def subscribers(self) -> Iterable[Subscriber]:
        for topic in STATE_TOPICS:
            yield topic.subscriber(self._bus, self._on_state_changed)
        for topic in OWN_PROBLEM_TOPICS:
            yield topic.subscriber(self._bus, self._announce_change)
        yield STATUS_CHANGED.subscriber(self._bus, self._on_cluster_changed)
        yield OUTAGES_CHANGED.subscriber(self._bus, self._on_outages_changed)
        yield EVENT_RECORDED.subscriber(self._bus, self._on_event_recorded)
        yield CLUSTERS_CHANGED.subscriber(self._bus, self._on_clusters_changed)
        yield REPLICAS_CHANGED.subscriber(self._bus, self._on_replicas_changed)
        yield ALERTS_CHANGED.subscriber(self._bus, self._on_alerts_changed)
        yield DELIVERY_CHANGED.subscriber(self._bus, self._on_delivery_changed)
        yield VERDICT_CHANGED.subscriber(self._bus, self._on_cluster_changed)
        yield SERVERS_SAMPLED.subscriber(self._bus, self._on_servers_sampled)
        yield APPLICATIONS_CHANGED.subscriber(self._bus, self._on_cluster_changed)

    # Content

    async def render_uncached_rows(self, viewer: Permissions, order: SortOrder = DEFAULT_ORDER) -> None:
        """Render all missing rows, a few at a time."""
        async for name in in_slices(self._cards.list_unrendered_names(viewer, order)):
            self._cards.render_row_into_cache(name, viewer, order)

    def get_visible_names(self, viewer: Permissions) -> Collection[str]:
        """Return the names of visible clusters, in the order of the configuration."""
        return self._cards.get_visible_names(viewer)

    def list_matching_names(self, viewer: Permissions, filter_terms: Collection[str]) -> list[str]:
        """Return the names of the visible clusters that match all terms of a filter."""
        return self._cards.list_matching_names(viewer, filter_terms)

    def has_many_clusters(self, viewer: Permissions) -> bool:
        """Return whether the user sees so many clusters that they are grouped and can be filtered."""
        return len(self._cards.get_visible_names(viewer)) > MAX_UNGROUPED_CLUSTERS

    def count_by_state(self, viewer: Permissions) -> Mapping[str, int]:
        """Count the clusters in each state, the silenced ones, and all under `ANY_STATE`."""
        cards = self._cards.list_visible(viewer)
        counts = Counter[str]()
        for card in cards:
            counts.update(card.filter_states)
        counts["silenced"] = sum(self.alert_cache.get(card.cluster.name).is_silenced for card in cards)
        counts[ANY_STATE] = len(cards)
        return counts

    def list_offered_groupings(self, viewer: Permissions) -> dict[Grouping, str]:
        """Return the groupings that the user can choose, each described by its first groups."""
        return list_groupings(tuple(card.label for card in self._cards.list_visible(viewer)))

    def guess_default_grouping(self, viewer: Permissions) -> Grouping:
        """Return the grouping that fits the names of the visible clusters."""
        return guess_grouping(tuple(card.label for card in self._cards.list_visible(viewer)))

    def render_content(
        self,
        viewer: Permissions,
        grouping: Grouping | None = None,
        order: SortOrder = DEFAULT_ORDER,
        query: Mapping[str, object] | None = None,
        *,
        lists_events: bool = True,
    ) -> Markup:
        """Return the overview of all visible clusters. The links that sort it keep the parameters in `query`."""
        if not self._cards.get_visible_names(viewer):
            return fragment("overview/_nothing.html", sees_every_cluster=viewer.sees_every_cluster)

        has_many_clusters = self.has_many_clusters(viewer)
        if has_many_clusters and order == DEFAULT_ORDER:
            grouping = grouping or self.guess_default_grouping(viewer)
            offered_groupings = self.list_offered_groupings(viewer)
        else:
            grouping = Grouping()
            offered_groupings = {}

        table_groups = []
        healthy_rows: list[TableRow] = []
        for group in self._group_visible_clusters(viewer, grouping):
            rows = self._list_sorted_table_rows(group.cluster_names, order, viewer)
            table_groups.append((group.title, rows))
            healthy_rows += rows

        columns = [
            (column, title, _url_for_order(query or {}, order.get_order_after_click(column)))
            for column, title in COLUMN_TITLES.items()
        ]
        return fragment(
            "overview/_board.html",
            problem_rows=self._cards.render_rows(viewer, has_many_clusters=has_many_clusters),
            table_groups=table_groups,
            connected_count=len(healthy_rows),
            unknown_health_count=sum(not row.is_healthy for row in healthy_rows),
            order=order,
            columns_hidden_in_share_links=COLUMNS_HIDDEN_IN_SHARE_LINKS,
            columns=columns,
            offered_groupings=offered_groupings,
            chosen_grouping=grouping,
            recent_events=self._render_recent_events(viewer) if lists_events and not has_many_clusters else None,
            watched_since=self._cards.get_recent_watch_start(now_ms()),
        )

    def _group_visible_clusters(self, viewer: Permissions, grouping: Grouping) -> list[Group]:
        names_and_labels = tuple((card.cluster.name, card.label) for card in self._cards.list_visible(viewer))
        return group_clusters(names_and_labels, grouping)

    def _list_sorted_table_rows(self, names: Iterable[str], order: SortOrder, viewer: Permissions) -> list[TableRow]:
        healthy_names = [name for name in names if self._cards[name].section is Section.HEALTHY]
        rows = [self._cards.get_table_row(name, order, viewer) for name in healthy_names]
        return sorted(rows, key=lambda row: row.sort_key, reverse=order.is_descending)

    def render_wall(self, viewer: Permissions) -> Markup:
        """Return the wall screen's tiles, and a cell for each cluster if there are many."""
        cluster_count = len(self._cards.get_visible_names(viewer))
        if not cluster_count:
            return fragment("overview/_nothing.html", sees_every_cluster=viewer.sees_every_cluster)

        has_many_clusters = self.has_many_clusters(viewer)
        groups = []
        if has_many_clusters:
            grouping = self.guess_default_grouping(viewer)
            for title, names in self._group_visible_clusters(viewer, grouping):
                cells = [Element(f"cell-{name}", self._cards.get_cell(name, grouping)) for name in names]
                groups.append((title, cells))

        return fragment(
            "overview/_tiles.html",
            tiles=self._cards.render_tiles(viewer, has_many_clusters=has_many_clusters),
            groups=groups,
            density="marks" if cluster_count > MAX_NAMED_ON_WALL else "names",
        )

    def render_night_outages(self, viewer: Permissions) -> Markup:
        """Render the number of outages since yesterday evening, with a link to them."""
        records = [record for name in self.get_visible_names(viewer) for record in self._cards.records.get(name, ())]
        night = summarize_night(records, self._dashboard.clusters.on_same_ensemble, now_ms())
        known_since = night.get_known_since(self._cards.get_recent_watch_start(now_ms()))
        return fragment(
            "overview/_night.html", night=night, known_since=known_since, since=format_datetime_local(night.since)
        )

    def _render_recent_events(self, viewer: Permissions) -> Markup:
        """Render the latest events of visible clusters."""
        visible_names = self._cards.get_visible_names(viewer)
        events = [
            event
            for event in self._recent_events
            if event.cluster in visible_names and event.cause is not Cause.STOPPED and is_worth_listing(event)
        ]
        events.sort(key=lambda event: event.at, reverse=True)

        reader = Reader(self._dashboard, viewer)
        rows = [self._render_recent_event(reader.redact_event(event)) for event in events[:MAX_RECENT_EVENTS]]
        return Markup("\n").join(rows)

    def _render_recent_event(self, event: Event) -> Markup:
        card = self._cards.get(event.cluster)
        row = self._render_cached_fragment(
            "overview/_recent.html",
            event=event,
            label=card.label if card else event.cluster,
            symbol=choose_event_symbol(event),
            description=describe_event(event),
        )
        return live_part(f"recent-{event.id}", row)

    @property
    def is_newly_installed(self) -> bool:
        """Whether zkdash was installed less than a day ago."""
        return now_ms() - self._installed_at < GETTING_STARTED_MS

    def list_with_disabled_commands(self, viewer: Permissions) -> list[ClusterFacts]:
        """Return the clusters whose server settings prevent checks; none if there are too many clusters to list."""
        if self.has_many_clusters(viewer):
            return []
        clusters = [card.cluster for card in self._cards.list_visible(viewer)]
        return [cluster for cluster in clusters if _lacks_settings(self._dashboard.ensemble.latest(cluster.name))]

    def side(self, viewer: Permissions, current_cluster: str = "") -> Markup:
        """Return the list of clusters in the rail, in which the cluster of the current page is marked.

        If there are many clusters, it has only those that need attention.
        """
        names = self.get_visible_names(viewer)
        if self.has_many_clusters(viewer):
            names = self._list_needing_attention(viewer)[:MAX_CLUSTERS_IN_RAIL]
        return self._render_rail_entries(names, current_cluster, list_id=MAIN_RAIL_LIST)

    def more_needing_attention(self, viewer: Permissions) -> int:
        """Count the clusters that need attention, but don't fit into the rail."""
        return len(self._list_needing_attention(viewer)[MAX_CLUSTERS_IN_RAIL:])

    def _list_needing_attention(self, viewer: Permissions) -> list[str]:
        """Return the red clusters, then the amber ones, each in the order of the overview."""
        cards = [card for card in self._cards.list_visible(viewer) if card.condition.needs_attention]
        cards.sort(key=lambda card: (card.condition.level.rank, card.sort_key))
        return [card.cluster.name for card in cards]

    def own(self, viewer: Permissions, names: Iterable[str], current_cluster: str = "") -> Markup:
        """Return the rail's entries for clusters that the user has pinned or visited."""
        visible_names = self.get_visible_names(viewer)
        listed_names = [name for name in names if name in visible_names]
        return self._render_rail_entries(listed_names, current_cluster, list_id=PERSONAL_RAIL_LIST)

    def _render_rail_entries(self, names: Iterable[str], current_cluster: str, *, list_id: str) -> Markup:
        entries = []
        for name in names:
            card = self._cards[name]
            entry = self._render_cached_fragment(
                "components/_side.html",
                list=list_id,
                name=name,
                label=card.label,
                display_state=card.symbol,
                word=card.level_label,
                is_silenced=self.alert_cache.get(name).is_silenced,
                is_current=name == current_cluster,
            )
            entries.append(live_part(f"{list_id}-{name}", entry))
        return Markup("\n").join(entries)

    def news(self, viewer: Permissions) -> str:
        """Return the latest change of a visible cluster's state, for screen readers."""
        visible_names = self._cards.get_visible_names(viewer)
        for cluster_name, announcement in self._announcements:
            if cluster_name in visible_names:
                return announcement
        return ""

    def frame(self, viewer: Permissions) -> Frame:
        """Return the frame, rendered on demand and cached until something changes."""
        frame = self._frame_cache.get(viewer)
        if frame is None:
            if len(self._frame_cache) >= MAX_CACHE_ENTRIES:
                self._frame_cache.clear()
            frame = self._frame_cache[viewer] = self._render_frame(viewer)
        return frame

    def _render_frame(self, viewer: Permissions) -> Frame:
        cards = self._cards.list_visible(viewer)
        states = [card.counted_as for card in cards]
        state_counts = [(COUNT_SYMBOLS[state], count, state) for state, count in count_clusters(states).items()]
        summary_text = summarize_counts(states)
        worst_state = min(cards, key=lambda card: card.condition.level.rank).symbol if cards else "none"
        favicon = site_url_for(f"/favicon.svg?state={worst_state}")

        return Frame(
            summary=summary_text,
            worst_state=worst_state,
            favicon=favicon,
            headline=fragment("components/_headline.html", counts=state_counts, summary=summary_text, favicon=favicon),
            banners=fragment("components/_banners.html", **_collect_own_problems(self._dashboard, viewer)),
            badge=fragment(
                "components/_badge.html", number=count_alerts_to_acknowledge(Visible(self._dashboard, viewer))
            ),
        )

    # Messages

    def _on_state_changed(self, _message: str, cluster: ClusterFacts) -> None:
        if cluster.status.cause is Cause.STOPPED or self._dashboard.clusters.get(cluster.name) is not cluster:
            return  # a reload is removing or replacing the cluster, and sends Clusters.changed! afterwards
        self._refresh_card(cluster)

    def _on_cluster_changed(self, _message: str, name: str, *_: object) -> None:
        self._refresh_cluster(name)

    def _on_servers_sampled(self, _message: str, names: Iterable[str], *_: object) -> None:
        for name in names:
            meter = self._cards.meters.get(name)
            if meter is None:
                continue
            has_new_numbers = meter.update_if_more_is_known(self._dashboard.ensemble.latest(name))
            if has_new_numbers:
                self._refresh_cluster(name)

    def _refresh_card(self, cluster: ClusterFacts) -> None:
        previous = self._cards.get(cluster.name)
        card = self._cards.refresh(cluster)
        if previous is not None and previous.word != card.word:
            self._announcements.appendleft((cluster.name, f"{card.label}: {card.word}."))
        self._announce_change()

    def _on_event_recorded(self, _message: str, event: Event) -> None:
        self._recent_events.appendleft(event)
        self._announce_change()
        self._schedule_lane_read(event.cluster)

    def _on_outages_changed(self, _message: str, name: str) -> None:
        self._schedule_lane_read(name)

    def _on_clusters_changed(self, _message: str) -> None:
        clusters = list(self._dashboard.clusters)
        self.alert_cache.forget([cluster.name for cluster in clusters])  # routes and rules may have changed too
        self._cards.reset(clusters)
        self._announce_change()
        for cluster in clusters:
            self._schedule_lane_read(cluster.name)

    def _on_alerts_changed(self, _message: str, names: Collection[str]) -> None:
        self.alert_cache.forget(names)
        for name in names:
            self._refresh_cluster(name)

    def _on_delivery_changed(self, _message: str, _delivery: object) -> None:
        failing_routes = tuple(self._dashboard.alerts.list_failing_routes())
        if failing_routes != self._failing_routes:
            self._failing_routes = failing_routes
            self._announce_change()

    def _on_replicas_changed(self, _message: str) -> None:
        previous_disagreements = self._zone_disagreements
        self._zone_disagreements = self._dashboard.replicas.zone_disagreements

        changed_disagreements = previous_disagreements.items() ^ self._zone_disagreements.items()
        for cluster_name, _ in changed_disagreements:
            self._refresh_cluster(cluster_name)
        self._announce_change()

    def _refresh_cluster(self, name: str) -> None:
        cluster = self._dashboard.clusters.get(name)
        if cluster is not None and name in self._cards:
            self._refresh_card(cluster)

    def _announce_change(self, *_: object) -> None:
        self._frame_cache = {}
        self.change_counter.increase()

    # Background tasks

    def _schedule_lane_read(self, name: str) -> None:
        """Schedule reading a cluster's lane."""
        self._clusters_with_outdated_lane.add(name)
        self._lanes_outdated.set()

    async def _keep_lanes_current(self) -> None:
        while True:
            await self._lanes_outdated.wait()
            await self._dashboard.outages.wait_until_current()  # one read for an event and for its outage
            self._lanes_outdated.clear()
            names = [name for name in self._clusters_with_outdated_lane if name in self._cards]
            self._clusters_with_outdated_lane = set()

            now = now_ms()
            since = min(compute_night_start(now), now - LANE_SPAN_MS)
            try:
                lanes = await self._dashboard.events.lanes(names, since, now)
                filters = OutageFilter(names, since=since, kinds=tuple(OutageKind))
                records = await self._dashboard.outages.find(filters, MAX_READ_RECORDS)
                await self._cards.read_outage_impacts(names)
            except Exception as error:
                L.warning("Failed to read state history.", struct_data={"error": str(error)})
                self._clusters_with_outdated_lane.update(names)
                self._lanes_outdated.set()
                await asyncio.sleep(LANES_RETRY_DELAY_S)
                continue

            self._cards.set_lanes(lanes, records)
            self._announce_change()
            await asyncio.sleep(LANES_MIN_INTERVAL_S)

    async def _load_sparkline_history(self) -> None:
        """Begin the sparklines with the requests that were recorded before zkdash was started."""
        await asyncio.sleep(SPARKLINE_DELAY_S)
        all_servers = None
        point_count = SPARKLINE_MINUTES + 1
        for name, meter in list(self._cards.meters.items()):
            now = now_ms()
            since = now - SPARKLINE_MINUTES * MINUTE_MS
            try:
                recorded = await self._dashboard.history.series(name, all_servers, [REQUESTS], since, now, point_count)
            except StoreUnavailable:
                return

            request_rates = combine_history(recorded, REQUESTS)
            if any(request_rates):
                meter.request_rates.clear()
                meter.request_rates.extend(request_rates)
                self._refresh_cluster(name)

    async def _refresh_rows_every_minute(self) -> None:
        """Forget every row once a minute, because lanes and numbers change without a message."""
        while True:
            await asyncio.sleep(ROW_MAX_AGE_S)
            async for name in in_slices(list(self._cards)):
                self._record_numbers_and_refresh(name)

    def _record_numbers_and_refresh(self, name: str) -> None:
        self._cards.record_minute_numbers(name)
        self._refresh_cluster(name)


def _lacks_settings(ensemble_status: EnsembleStatus | None) -> bool:
    if ensemble_status is None:
        return False
    return any(refusal.settings for refusal in chain.from_iterable(ensemble_status.refusals.values()))


def _url_for_order(query: Mapping[str, object], order: SortOrder) -> str:
    return with_query(url_for("/"), {**query, "sort": order.query_value})


def _collect_own_problems(dashboard: Dashboard, viewer: Permissions) -> dict[str, object]:
    """Return zkdash's own problems. Details are only included for users who can see everything."""
    replicas = dashboard.replicas
    failing_routes = dashboard.alerts.failing_since
    hold_reason = dashboard.alerts.hold_reason if replicas.is_active else ""
    offline_reason = dashboard.ensemble.offline

    for_everybody: dict[str, object] = {
        "alerts_are_in_memory": dashboard.events.live_store.is_in_memory,
        "others_delivered": len(failing_routes) < len(dashboard.config.alerts),
    }
    if not viewer.sees_everything:
        return for_everybody | {
            "history_trouble": GENERIC_STORE_ERROR if dashboard.events.trouble else "",
            "reload_trouble": "",
            "kubernetes": None,
            "replicas_differ": "",
            "unrecorded": (),
            "blind": (),
            "held": GENERIC_HOLD_REASON if hold_reason else "",
            "failing": {},
            "heartbeat_error": "",
            "crowded": "",
            "offline": GENERIC_OFFLINE_REASON if offline_reason else "",
        }

    reload_errors = (dashboard.reload_trouble, dashboard.access.users.trouble)
    return for_everybody | {
        "history_trouble": dashboard.events.trouble,
        "reload_trouble": "\n".join(error for error in reload_errors if error),
        "kubernetes": dashboard.config.kubernetes,
        "replicas_differ": replicas.what_differs,
        "unrecorded": replicas.unrecorded_clusters,
        "blind": replicas.offline_replicas,
        "held": hold_reason,
        "failing": failing_routes,
        "heartbeat_error": dashboard.heartbeat.error,
        "crowded": dashboard.access.crowded,
        "offline": offline_reason,
    }
