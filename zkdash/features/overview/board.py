"""What the overview of all clusters and the frame around every page show."""

from __future__ import annotations

import asyncio
from collections import Counter, deque
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from functools import lru_cache

from aiohttp import web
from markupsafe import Markup

from zkdash.access.permissions import Permissions
from zkdash.access.topics import USERS_TROUBLE
from zkdash.alerts.topics import ALERTS_CHANGED, DELIVERY_CHANGED, HOLD_CHANGED
from zkdash.apps.topics import APPLICATIONS_CHANGED
from zkdash.common.bus import Subscriber, Topic
from zkdash.common.clock import now_ms
from zkdash.common.log import get_logger
from zkdash.common.spans import MINUTE_MS
from zkdash.common.tasks import Version, Work, for_each_yielding
from zkdash.ensemble.topics import OFFLINE_CHANGED, SERVERS_SAMPLED, VERDICT_CHANGED
from zkdash.features.overview.cards import LANE_MS, Cards, Part, TableRow, list_missing_settings, summarize_ensemble
from zkdash.features.overview.groups import MAX_CACHED_LEVELS, Grouping, group_clusters, guess_grouping, list_groupings
from zkdash.features.overview.meter import SPARKLINE_MINUTES
from zkdash.features.overview.night import evening_before, summarize_night
from zkdash.features.overview.table import BY_NAME, NOT_SHARED, TITLES, Order
from zkdash.features.versions.releases import Releases
from zkdash.replicas.topics import REPLICAS_CHANGED
from zkdash.store.errors import StoreUnavailable
from zkdash.store.topics import HISTORY_TROUBLE
from zkdash.timeline.events import Event, Outage, find_outages
from zkdash.timeline.topics import EVENT_RECORDED
from zkdash.timeline.wording import describe_event, is_worth_listing
from zkdash.web.components.notified import AlertSummaryCache
from zkdash.web.components.numbers import REQUESTS, combine_history
from zkdash.web.core import Dashboard, SitePart
from zkdash.web.core.elements import live_part
from zkdash.web.core.query import format_datetime_local
from zkdash.web.core.reader import Reader
from zkdash.web.core.rendering import fragment
from zkdash.web.core.urls import at, with_query
from zkdash.web.core.words import COUNT_SYMBOLS, choose_event_symbol, count_clusters, find_worst_state, summarize_counts
from zkdash.zookeeper.facts import ClusterFacts
from zkdash.zookeeper.states import Cause
from zkdash.zookeeper.topics import CLUSTERS_CHANGED, STATE_TOPICS

HELD_WITHOUT_DETAILS = "It is offline or overloaded."
OFFLINE_WITHOUT_DETAILS = "The states of the clusters aren't known."
MAX_UNGROUPED_CLUSTERS = 12
"""Up to this number of clusters, each has a tile on the wall. With more, only those that need attention have one."""
MAX_NAMED_ON_WALL = 100
"""Up to this number of clusters, the wall shows those without a tile by name. With more, each is a mark."""
MAX_IN_RAIL = 8
"""How many of the clusters that need attention the rail lists."""
MAX_RECENT_EVENTS = 8
GETTING_STARTED_MS = 86_400_000
"""How long after the installation the overview shows the getting-started section."""
MAX_CACHED_EVENTS = 200
MAX_CACHED_FRAGMENTS = 500
LANES_MIN_INTERVAL_S = 1.0
"""The minimum delay between two reads of the lanes. Rows always show the current state."""
ROW_MAX_AGE_S = 60.0
"""How often all rows are rendered again. In the meantime, the browser moves their lanes."""
LANES_RETRY_DELAY_S = 5.0
SPARKLINE_DELAY_S = 3.0
"""How long after the start the recorded requests are read. Until then, connecting has priority."""
OWN_PROBLEM_TOPICS: tuple[Topic[...], ...] = HISTORY_TROUBLE, USERS_TROUBLE, HOLD_CHANGED, OFFLINE_CHANGED
"""The messages about zkdash's own problems."""
L = get_logger("zkdash.web.overview.board")  # its name in released versions
BOARD: web.AppKey[Board] = web.AppKey("board")


@dataclass(frozen=True, slots=True)
class Frame:
    """The summary of all clusters that every page shows."""

    summary: str
    worst: str
    """The worst colour, as a DisplayState; "none" without clusters."""
    favicon: str
    headline: Markup
    banners: Markup
    badge: Markup


@dataclass(frozen=True, slots=True)
class ClusterSummary:
    """What the getting-started section says about a cluster."""

    cluster: ClusterFacts
    ensemble: str
    applications: str
    missing_settings: tuple[str, ...]


class Board(SitePart):
    """What the overview and the frame show, rendered when it's needed and kept until it changes."""

    def __init__(self, dashboard: Dashboard, releases: Releases) -> None:
        super().__init__(dashboard)
        self.alerts = AlertSummaryCache(dashboard)
        self._cards = Cards(dashboard, self.alerts, releases)
        self._unread_lanes: set[str] = set()
        """The clusters whose lanes must be read."""
        self._has_unread_lanes = asyncio.Event()
        self._frames: dict[Permissions, Frame] = {}
        self._cached_fragment = lru_cache(MAX_CACHED_FRAGMENTS)(fragment)
        """Renders small templates that depend only on their arguments. Most are the same after a change."""
        self._events: deque[Event] = deque(maxlen=MAX_CACHED_EVENTS)
        self._installed_at = 0
        self._failing: tuple[str, ...] = ()
        self._outages: dict[str, list[Outage]] = {}
        """The outages of each cluster since yesterday evening."""
        self._divided: Mapping[str, str] = {}
        self._news: deque[tuple[str, str]] = deque(maxlen=MAX_CACHED_EVENTS)
        """The latest changes of states, as clusters with sentences for screen readers, newest first."""
        self.version = Version()

    async def start(self) -> None:
        try:
            self._installed_at = await self._dashboard.events.first_start() or now_ms()
            self._events.extend(await self._dashboard.events.find(limit=MAX_CACHED_EVENTS))
        except Exception as error:
            L.warning("The recent events can't be read.", struct_data={"error": str(error)})
        await super().start()
        self._on_clusters(CLUSTERS_CHANGED.name)

    def background(self) -> Iterable[Work]:
        return self._read_lanes, self._read_requests, self._refresh_rows_every_minute

    def subscribers(self) -> Iterable[Subscriber]:
        for topic in STATE_TOPICS:
            yield topic.subscriber(self._bus, self._on_state)
        for trouble in OWN_PROBLEM_TOPICS:
            yield trouble.subscriber(self._bus, self._announce_change)
        yield EVENT_RECORDED.subscriber(self._bus, self._on_event)
        yield CLUSTERS_CHANGED.subscriber(self._bus, self._on_clusters)
        yield REPLICAS_CHANGED.subscriber(self._bus, self._on_replicas)
        yield ALERTS_CHANGED.subscriber(self._bus, self._on_alerts)
        yield DELIVERY_CHANGED.subscriber(self._bus, self._on_delivery)
        yield VERDICT_CHANGED.subscriber(self._bus, self._on_cluster)
        yield SERVERS_SAMPLED.subscriber(self._bus, self._on_sampled)
        yield APPLICATIONS_CHANGED.subscriber(self._bus, self._on_cluster)

    # Content

    async def render_missing_rows(self, viewer: Permissions, order: Order = BY_NAME) -> None:
        """Render all missing rows, a few at a time."""
        names = self._cards.list_unrendered(viewer, order)
        await for_each_yielding(names, lambda name: self._cards.render_row(name, viewer, order))

    def names(self, viewer: Permissions) -> Collection[str]:
        """Return the names of visible clusters, in the order of the configuration."""
        return self._cards.visible_names(viewer)

    def is_large(self, viewer: Permissions) -> bool:
        """Return whether the user sees so many clusters that they are grouped and can be filtered."""
        return len(self._cards.visible_names(viewer)) > MAX_UNGROUPED_CLUSTERS

    def count_by_state(self, viewer: Permissions) -> Mapping[str, int]:
        """Count the clusters in each state, the silenced ones, and all as ""."""
        cards = self._cards.list_visible(viewer)
        counts = Counter[str]()
        for card in cards:
            counts.update(card.filter_states)
        counts["silenced"] = sum(self.alerts.get(card.cluster.name).is_silenced for card in cards)
        counts[""] = len(cards)
        return counts

    def offer_groupings(self, viewer: Permissions) -> dict[Grouping, str]:
        """Return the groupings that the user can choose, each described by its first groups."""
        return list_groupings(tuple(card.label for card in self._cards.list_visible(viewer)))

    def default_grouping(self, viewer: Permissions) -> Grouping:
        """Return the grouping that fits the names of the visible clusters."""
        return guess_grouping(tuple(card.label for card in self._cards.list_visible(viewer)))

    def render_content(
        self,
        viewer: Permissions,
        grouping: Grouping | None = None,
        order: Order = BY_NAME,
        query: Mapping[str, object] | None = None,
    ) -> Markup:
        """Return the overview of all visible clusters. The links that sort it keep the parameters in `query`."""
        if not self._cards.visible_names(viewer):
            return fragment("overview/_nothing.html", sees_every_cluster=viewer.sees_every_cluster)

        is_large = self.is_large(viewer)
        is_grouped = is_large and order == BY_NAME
        chosen = Grouping()
        descriptions = {}
        if is_grouped:
            chosen = grouping or self.default_grouping(viewer)
            descriptions = {option.key: text for option, text in self.offer_groupings(viewer).items()}

        groups = [
            (title, self._sort_table_rows(names, order, viewer)) for title, names in self._group_names(viewer, chosen)
        ]
        table_rows = [row for _, rows in groups for row in rows]
        return fragment(
            "overview/_board.html",
            rows=self._cards.render_rows(viewer, is_large=is_large),
            groups=groups,
            connected=len(table_rows),
            unknown=sum(not row.is_healthy for row in table_rows),
            order=order,
            not_shared=NOT_SHARED,
            columns=[
                (column, title, _url_for_order(query or {}, order.after_click(column)))
                for column, title in TITLES.items()
            ],
            groupings=descriptions,
            grouping=chosen.key,
            recent=None if is_large else self._render_recent_events(viewer),
            watched_since=self._cards.watched_since(now_ms()),
        )

    def _group_names(self, viewer: Permissions, grouping: Grouping) -> list[tuple[str, list[str]]]:
        """Return the title of each group with the names of its clusters."""
        labels = tuple((card.cluster.name, card.label) for card in self._cards.list_visible(viewer))
        return [(title, [name for name, _ in members]) for title, members in group_clusters(labels, grouping)]

    def _sort_table_rows(self, names: Iterable[str], order: Order, viewer: Permissions) -> list[TableRow]:
        rows = [self._cards.get_table_row(name, order, viewer) for name in names if self._cards[name].part is Part.FINE]
        return sorted(rows, key=lambda row: row.sort_key, reverse=order.is_descending)

    def render_wall(self, viewer: Permissions) -> Markup:
        """Return the wall screen's tiles, and a cell for each cluster if there are many."""
        cluster_count = len(self._cards.visible_names(viewer))
        if not cluster_count:
            return fragment("overview/_nothing.html", sees_every_cluster=viewer.sees_every_cluster)

        is_large = self.is_large(viewer)
        groups = []
        if is_large:
            grouping = self.default_grouping(viewer)
            for title, names in self._group_names(viewer, grouping):
                cells = [(f"cell-{name}", self._cards.get_cell(name, grouping)) for name in names]
                groups.append((title, cells))

        return fragment(
            "overview/_tiles.html",
            tiles=self._cards.render_tiles(viewer, is_large=is_large),
            groups=groups,
            density="marks" if cluster_count > MAX_NAMED_ON_WALL else "names",
        )

    def render_night(self, viewer: Permissions) -> Markup:
        """Render the number of outages since yesterday evening, with a link to them."""
        night = summarize_night(self._outages, self._pick_one_per_ensemble(viewer), now_ms())
        return fragment("overview/_night.html", night=night, since=format_datetime_local(night.since))

    def _pick_one_per_ensemble(self, viewer: Permissions) -> Collection[str]:
        """Return one of the visible clusters on each ensemble, because their outages are the same."""
        return {self._dashboard.clusters.together(name)[0]: name for name in self._cards.visible_names(viewer)}.values()

    def _render_recent_events(self, viewer: Permissions) -> Markup:
        """Render the latest events of visible clusters."""
        names = self._cards.visible_names(viewer)
        events = [event for event in self._events if event.cluster in names and event.cause is not Cause.STOPPED]
        latest = sorted(filter(is_worth_listing, events), key=lambda event: event.at, reverse=True)[:MAX_RECENT_EVENTS]
        reader = Reader(self._dashboard, viewer)
        return Markup("\n").join(self._render_recent_event(reader.redact_event(event)) for event in latest)

    def _render_recent_event(self, event: Event) -> Markup:
        card = self._cards.get(event.cluster)
        row = self._cached_fragment(
            "overview/_recent.html",
            event=event,
            label=card.label if card else event.cluster,
            symbol=choose_event_symbol(event),
            happened=describe_event(event),
        )
        return live_part(f"recent-{event.id}", row)

    @property
    def is_new(self) -> bool:
        """Whether zkdash was installed less than a day ago."""
        return now_ms() - self._installed_at < GETTING_STARTED_MS

    def render_summaries(self, viewer: Permissions) -> Markup:
        """Summarise each cluster, with the server settings that would let zkdash show more."""
        summaries = []
        if not self.is_large(viewer):
            for card in self._cards.list_visible(viewer):
                name = card.cluster.name
                ensemble_status = self._dashboard.ensemble.latest(name)
                summaries.append(
                    ClusterSummary(
                        cluster=card.cluster,
                        ensemble=summarize_ensemble(ensemble_status),
                        applications=self._cards.name_applications(name, viewer),
                        missing_settings=list_missing_settings(ensemble_status),
                    )
                )
        return fragment("overview/_found.html", summaries=summaries)

    def side(self, viewer: Permissions, current: str = "") -> Markup:
        """Return the list of clusters in the rail, in which the cluster of the current page is marked.

        If there are many clusters, it has only those that need attention.
        """
        names = self._list_needing_attention(viewer)[:MAX_IN_RAIL] if self.is_large(viewer) else self.names(viewer)
        return self._render_rail_entries("side", names, current)

    def more_needing_attention(self, viewer: Permissions) -> int:
        """Count the clusters that need attention, but don't fit into the rail."""
        return len(self._list_needing_attention(viewer)[MAX_IN_RAIL:])

    def _list_needing_attention(self, viewer: Permissions) -> list[str]:
        """Return the red clusters, then the amber ones, each in the order of the overview."""
        cards = [card for card in self._cards.list_visible(viewer) if card.shown_state.needs_attention]
        return [
            card.cluster.name for card in sorted(cards, key=lambda card: (card.shown_state.look.rank, card.sort_key))
        ]

    def own(self, viewer: Permissions, names: Iterable[str], current: str = "") -> Markup:
        """Return the rail's entries for clusters that the user has pinned or visited."""
        visible = self.names(viewer)
        return self._render_rail_entries("own", [name for name in names if name in visible], current)

    def _render_rail_entries(self, kind: str, names: Iterable[str], current: str = "") -> Markup:
        entries = []
        for name in names:
            card = self._cards[name]
            entry = self._cached_fragment(
                "components/_side.html",
                list=kind,
                name=name,
                label=card.label,
                display_state=card.shown_state.symbol,
                word=card.shown_state.counted_as,
                is_silenced=self.alerts.get(name).is_silenced,
                is_current=name == current,
            )
            entries.append(live_part(f"{kind}-{name}", entry))
        return Markup("\n").join(entries)

    def news(self, viewer: Permissions) -> str:
        """Return the latest change of a visible cluster's state, for screen readers."""
        return next((text for name, text in self._news if name in self._cards.visible_names(viewer)), "")

    def frame(self, viewer: Permissions) -> Frame:
        """Return the frame, rendered on demand and cached until something changes."""
        frame = self._frames.get(viewer)
        if frame is None:
            if len(self._frames) >= MAX_CACHED_LEVELS:
                self._frames.clear()
            frame = self._frames[viewer] = self._render_frame(viewer)
        return frame

    def _render_frame(self, viewer: Permissions) -> Frame:
        cards = self._cards.list_visible(viewer)
        states = [card.shown_state.counted_as for card in cards]
        counts = [(COUNT_SYMBOLS[state], number, state) for state, number in count_clusters(states).items()]
        summary_text = summarize_counts(states)
        worst_look = find_worst_state(card.shown_state.look for card in cards) or "none"
        favicon = at(f"/favicon.svg?state={worst_look}")

        return Frame(
            summary=summary_text,
            worst=worst_look,
            favicon=favicon,
            headline=fragment("components/_headline.html", counts=counts, summary=summary_text, favicon=favicon),
            banners=fragment("components/_banners.html", **_collect_own_problems(self._dashboard, viewer)),
            badge=fragment("components/_badge.html", number=self._count_unacknowledged_incidents(viewer)),
        )

    def _count_unacknowledged_incidents(self, viewer: Permissions) -> int:
        incident_ids: set[int] = set()
        for name in self._cards.visible_names(viewer):
            alerts = self.alerts.get(name)
            if alerts.waits:
                incident_ids.update(incident.id for incident in alerts.waiting)
        return len(incident_ids)

    # Messages

    def _on_state(self, _message: str, cluster: ClusterFacts) -> None:
        if cluster.status.cause is Cause.STOPPED or self._dashboard.clusters.get(cluster.name) is not cluster:
            return  # a reload is removing or replacing the cluster, and sends Clusters.changed! afterwards
        self._refresh_card(cluster)

    def _on_cluster(self, _message: str, name: str, *_: object) -> None:
        self._refresh_cluster(name)

    def _on_sampled(self, _message: str, names: Iterable[str], *_: object) -> None:
        for name in names:
            meter = self._cards.meters.get(name)
            ensemble_status = self._dashboard.ensemble.latest(name)
            if meter is not None and (meter.fill_in_unknown(ensemble_status) or self._cards.has_other_state(name)):
                self._refresh_cluster(name)

    def _refresh_card(self, cluster: ClusterFacts) -> None:
        previous = self._cards.get(cluster.name)
        card = self._cards.refresh(cluster)
        if previous is not None and previous.state.word != card.state.word:
            self._news.appendleft((cluster.name, f"{card.label}: {card.state.word}."))
        self._announce_change()

    def _on_event(self, _message: str, event: Event) -> None:
        self._events.appendleft(event)
        self._announce_change()
        self._schedule_lane_read(event.cluster)

    def _on_clusters(self, _message: str) -> None:
        clusters = list(self._dashboard.clusters)
        self.alerts.forget([cluster.name for cluster in clusters])
        self._cards.reset(clusters)
        self._announce_change()
        for cluster in clusters:
            self._schedule_lane_read(cluster.name)

    def _on_alerts(self, _message: str, names: Collection[str]) -> None:
        self.alerts.forget(names)
        for name in names:
            self._refresh_cluster(name)

    def _on_delivery(self, message: str, _delivery: object) -> None:
        failing = tuple(self._dashboard.alerts.list_failing_routes())
        if failing != self._failing:
            self._failing = failing
            self._announce_change()

    def _on_replicas(self, message: str) -> None:
        before = self._divided
        self._divided = self._dashboard.replicas.zone_disagreements
        for name, _ in before.items() ^ self._divided.items():
            self._refresh_cluster(name)
        self._announce_change()

    def _refresh_cluster(self, name: str) -> None:
        cluster = self._dashboard.clusters.get(name)
        if cluster is not None and name in self._cards:
            self._refresh_card(cluster)

    def _announce_change(self, *_: object) -> None:
        self._frames = {}
        self.version.increase()

    # Background tasks

    def _schedule_lane_read(self, name: str) -> None:
        """Schedule reading a cluster's lane."""
        self._unread_lanes.add(name)
        self._has_unread_lanes.set()

    async def _read_lanes(self) -> None:
        while True:
            await self._has_unread_lanes.wait()
            self._has_unread_lanes.clear()
            names = [name for name in self._unread_lanes if name in self._cards]
            self._unread_lanes = set()

            now = now_ms()
            try:
                lanes = await self._dashboard.events.lanes(names, min(evening_before(now), now - LANE_MS), now)
                await self._cards.read_impacts(names)
            except Exception as error:
                L.warning("The lanes can't be read.", struct_data={"error": str(error)})
                self._unread_lanes.update(names)
                self._has_unread_lanes.set()
                await asyncio.sleep(LANES_RETRY_DELAY_S)
                continue

            self._cards.set_lanes(lanes)
            for name in self._cards.keys() & lanes.keys():
                session_timeout_ms = round(self._cards[name].cluster.config.session_timeout_s * 1000)
                self._outages[name] = find_outages(lanes[name], patience_ms=session_timeout_ms)
            self._announce_change()
            await asyncio.sleep(LANES_MIN_INTERVAL_S)

    async def _read_requests(self) -> None:
        """Begin the sparklines with the requests that were recorded before zkdash was started."""
        await asyncio.sleep(SPARKLINE_DELAY_S)
        for name, meter in list(self._cards.meters.items()):
            now = now_ms()
            since = now - SPARKLINE_MINUTES * MINUTE_MS
            try:
                recorded = await self._dashboard.history.series(
                    name, None, [REQUESTS], since, now, SPARKLINE_MINUTES + 1
                )
            except StoreUnavailable:
                return
            if any(requests := combine_history(recorded, REQUESTS)):
                meter.requests.clear()
                meter.requests.extend(requests)
                self._refresh_cluster(name)

    async def _refresh_rows_every_minute(self) -> None:
        """Forget every row once a minute, because lanes and numbers change without a message."""
        while True:
            await asyncio.sleep(ROW_MAX_AGE_S)
            await for_each_yielding(list(self._cards), self._end_minute)

    def _end_minute(self, name: str) -> None:
        self._cards.read_meter(name)
        self._refresh_cluster(name)


def _url_for_order(query: Mapping[str, object], order: Order) -> str:
    return with_query(at("/"), {**query, "sort": order.key})


def _collect_own_problems(dashboard: Dashboard, viewer: Permissions) -> dict[str, object]:
    """Return zkdash's own problems. Details are only included for users who can see everything."""
    replicas = dashboard.replicas
    failing_routes = dashboard.alerts.failing_since
    hold_reason = dashboard.alerts.hold_reason if replicas.is_active else ""
    offline_reason = dashboard.ensemble.offline

    for_everybody: dict[str, object] = {
        "history_trouble": dashboard.events.trouble,
        "shares_database": not dashboard.store.is_sqlite,
        "sends": replicas.is_active,
        "others_delivered": len(failing_routes) < len(dashboard.config.alerts),
    }
    if not viewer.sees_everything:
        return for_everybody | {
            "reload_trouble": "",
            "kubernetes": None,
            "replicas_differ": "",
            "unrecorded": (),
            "blind": (),
            "held": HELD_WITHOUT_DETAILS if hold_reason else "",
            "failing": {},
            "crowded": "",
            "offline": OFFLINE_WITHOUT_DETAILS if offline_reason else "",
        }

    reload_errors = (dashboard.reload_trouble, dashboard.access.users.trouble)
    return for_everybody | {
        "reload_trouble": "\n".join(error for error in reload_errors if error),
        "kubernetes": dashboard.config.kubernetes,
        "replicas_differ": replicas.difference,
        "unrecorded": replicas.unrecorded,
        "blind": replicas.offline_replicas,
        "held": hold_reason,
        "failing": failing_routes,
        "crowded": dashboard.access.crowded,
        "offline": offline_reason,
    }
