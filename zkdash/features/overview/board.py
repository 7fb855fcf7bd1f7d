"""Keep the overview of all clusters and the frame around every page up to date."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress

from aiohttp import web

from zkdash.access.topics import MISSING_GROUPS_CHANGED, USERS_TROUBLE
from zkdash.alerts.topics import ALERTS_CHANGED, DELIVERY_CHANGED, HEARTBEAT_CHANGED, HOLD_CHANGED, SILENCE_CHANGED
from zkdash.apps.topics import APPLICATIONS_CHANGED
from zkdash.common.bus import Subscriber, Topic
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause
from zkdash.common.log import get_logger
from zkdash.common.priority import in_slices
from zkdash.common.spans import MINUTE_MS
from zkdash.common.tasks import Version, Work
from zkdash.config.releases import Releases
from zkdash.config.topics import CONFIG_NOTICES_CHANGED
from zkdash.ensemble.samples import Sample, is_quiet_round
from zkdash.ensemble.topics import OFFLINE_CHANGED, SERVERS_SAMPLED, VERDICT_CHANGED
from zkdash.features.notes.model import NOTES_CHANGED
from zkdash.features.overview.cards import Cards
from zkdash.features.overview.content import Content
from zkdash.features.overview.frame import FrameRenderer
from zkdash.features.overview.getting_started import GettingStarted
from zkdash.features.overview.history import RecentHistory
from zkdash.features.overview.meter import SPARKLINE_MINUTES
from zkdash.features.overview.public_notes import PublicNotes
from zkdash.features.overview.recent_events import RecentEvents
from zkdash.features.overview.table_rows import TableRows
from zkdash.history.topics import SERVER_STATES_RECORDED
from zkdash.replicas.topics import REPLICAS_CHANGED
from zkdash.status.topics import OUTAGES_CHANGED, STATUS_CHANGED
from zkdash.store.errors import StoreUnavailable
from zkdash.store.topics import HISTORY_TROUBLE
from zkdash.timeline.events import Event
from zkdash.timeline.topics import EVENT_RECORDED, HISTORY_MOVED
from zkdash.web.components.numbers import REQUESTS, combine_history
from zkdash.web.core import Dashboard, SitePart
from zkdash.zookeeper.facts import ClusterFacts
from zkdash.zookeeper.topics import CLUSTERS_CHANGED, STATE_TOPICS

ROW_MAX_AGE_S = 60.0
"""How often all rows are rendered again. In the meantime, the browser moves their lanes."""
SPARKLINE_DELAY_S = 3.0
"""How long after the start the recorded requests are read. Until then, connecting has priority."""
OWN_PROBLEM_TOPICS: tuple[Topic[...], ...] = (
    HISTORY_TROUBLE,
    USERS_TROUBLE,
    MISSING_GROUPS_CHANGED,
    HOLD_CHANGED,
    HEARTBEAT_CHANGED,
    OFFLINE_CHANGED,
    CONFIG_NOTICES_CHANGED,
)
"""The messages about zkdash's own problems."""
L = get_logger(__name__)
BOARD: web.AppKey[Board] = web.AppKey("board")


class Board(SitePart):
    """Has the parts of the overview, and tells them what has changed."""

    def __init__(self, dashboard: Dashboard, releases: Callable[[], Releases]) -> None:
        super().__init__(dashboard)
        self.cards = Cards(dashboard)
        self.frames = FrameRenderer(dashboard, self.cards)
        self.history = RecentHistory(dashboard, self.cards, self._announce_change)
        self.table_rows = TableRows(dashboard, self.cards, self.history, releases)
        self.getting_started = GettingStarted(dashboard, self.cards)
        self._recent_events = RecentEvents(dashboard, self.cards, self._announce_change)
        self._notes = PublicNotes(dashboard, self.cards, self._refresh_cluster)
        self.content = Content(dashboard, self.cards, self.history, self._notes, self.table_rows, self._recent_events)
        self._failing_routes: tuple[str, ...] = ()
        self._zone_disagreements: Mapping[str, str] = {}
        self.change_counter = Version()

    async def start(self) -> None:
        try:
            await self.getting_started.load()
            await self._recent_events.load()
        except Exception as error:
            L.warning("Failed to read recent events.", struct_data={"error": str(error)})
        await super().start()
        self._on_clusters_changed(CLUSTERS_CHANGED.name)
        self._notes.reader.start()
        self._recent_events.reader.start()

    async def stop(self) -> None:
        await super().stop()
        await self._notes.reader.cancel()
        await self._recent_events.reader.cancel()

    def background(self) -> Iterable[Work]:
        return self.history.keep_lanes_current, self._load_sparkline_history_later, self._refresh_rows_every_minute

    def subscribers(self) -> Iterable[Subscriber]:
        for topic in STATE_TOPICS:
            yield topic.subscriber(self._bus, self._on_state_changed)
        for topic in OWN_PROBLEM_TOPICS:
            yield topic.subscriber(self._bus, self._announce_change)
        yield STATUS_CHANGED.subscriber(self._bus, self._on_cluster_changed)
        yield OUTAGES_CHANGED.subscriber(self._bus, self._on_outages_changed)
        yield SILENCE_CHANGED.subscriber(self._bus, self.history.schedule_maintenance_read)
        yield EVENT_RECORDED.subscriber(self._bus, self._on_event_recorded)
        yield CLUSTERS_CHANGED.subscriber(self._bus, self._on_clusters_changed)
        yield HISTORY_MOVED.subscriber(self._bus, self._recent_events.forget_removed_clusters)
        yield HISTORY_MOVED.subscriber(self._bus, self._on_history_moved)
        yield REPLICAS_CHANGED.subscriber(self._bus, self._on_replicas_changed)
        yield ALERTS_CHANGED.subscriber(self._bus, self._on_alerts_changed)
        yield DELIVERY_CHANGED.subscriber(self._bus, self._on_delivery_changed)
        yield VERDICT_CHANGED.subscriber(self._bus, self._on_cluster_changed)
        yield SERVERS_SAMPLED.subscriber(self._bus, self._on_servers_sampled)
        yield SERVER_STATES_RECORDED.subscriber(self._bus, self._on_server_states_recorded)
        yield NOTES_CHANGED.subscriber(self._bus, self._on_notes_changed)
        yield APPLICATIONS_CHANGED.subscriber(self._bus, self._on_cluster_changed)

    async def read_history(self) -> None:
        """Read the lanes and sparklines now, instead of in a few seconds. Raises StoreUnavailable."""
        await self.history.read_lanes(list(self.cards))
        await self._load_sparkline_history()

    # Messages

    def _on_state_changed(self, _message: str, cluster: ClusterFacts) -> None:
        if cluster.status.cause is Cause.STOPPED or self._dashboard.clusters.get(cluster.name) is not cluster:
            return  # a reload is removing or replacing the cluster, and sends Clusters.changed! afterwards
        self._refresh_card(cluster)

    def _on_cluster_changed(self, _message: str, name: str, *_: object) -> None:
        self._refresh_cluster(name)

    def _on_servers_sampled(self, _message: str, names: Iterable[str], samples: Collection[Sample]) -> None:
        if is_quiet_round(samples):
            return  # it has no numbers
        for name in names:
            meter = self.table_rows.meters.get(name)
            if meter is None:
                continue
            has_new_numbers = meter.update_if_more_is_known(self._dashboard.ensemble.latest(name))
            if has_new_numbers:
                self._refresh_cluster(name)

    def _refresh_card(self, cluster: ClusterFacts) -> None:
        previous = self.cards.get(cluster.name)
        card = self.cards.refresh(cluster)
        if previous is not None and previous.word != card.word:
            self.frames.spoken_summary.note_change(previous, card)
        self._announce_change()

    def _on_event_recorded(self, _message: str, event: Event) -> None:
        self._recent_events.add(event)
        self._announce_change()
        self.history.schedule_lane_read(event.cluster)
        self._recent_events.schedule_read([event.cluster])  # another replica may have recorded it

    def _on_server_states_recorded(self, _message: str, names: Collection[str]) -> None:
        self._recent_events.schedule_read(names)
        for name in names:
            self.history.schedule_lane_read(name)

    def _on_notes_changed(self, _message: str) -> None:
        self._notes.reader.wake()

    async def _on_history_moved(self, _message: str) -> None:
        with suppress(StoreUnavailable):
            await self._recent_events.load()
        self._announce_change()

    def _on_outages_changed(self, _message: str, name: str) -> None:
        self.history.schedule_lane_read(name)

    def _on_clusters_changed(self, _message: str) -> None:
        clusters = list(self._dashboard.clusters)
        self.cards.alerts.clear()  # routes and rules may have changed too
        self.cards.reset(clusters)
        self.table_rows.reset()
        self.history.reset()
        self._recent_events.reset()
        self._notes.reader.wake()
        self._announce_change()

    def _on_alerts_changed(self, _message: str, names: Collection[str]) -> None:
        self.cards.alerts.forget(names)
        self._notes.reader.wake()
        for name in names:
            self._refresh_cluster(name)

    def _on_delivery_changed(self, _message: str, _delivery: object) -> None:
        failing_routes = tuple(self._dashboard.alerts.list_failing_routes())
        if failing_routes != self._failing_routes:
            self._failing_routes = failing_routes
            self._announce_change()

    def _on_replicas_changed(self, _message: str) -> None:
        previous_disagreements = self._zone_disagreements
        self._zone_disagreements = self._dashboard.replicas.zones.disagreements

        changed_disagreements = previous_disagreements.items() ^ self._zone_disagreements.items()
        for cluster_name, _ in changed_disagreements:
            self._refresh_cluster(cluster_name)
        self._announce_change()

    def _refresh_cluster(self, name: str) -> None:
        cluster = self._dashboard.clusters.get(name)
        if cluster is not None and name in self.cards:
            self._refresh_card(cluster)

    def _announce_change(self, *_: object) -> None:
        self.frames.forget_frames()
        self.change_counter.increase()

    # Background tasks

    async def _load_sparkline_history_later(self) -> None:
        await asyncio.sleep(SPARKLINE_DELAY_S)
        await self._load_sparkline_history()

    async def _load_sparkline_history(self) -> None:
        """Begin the sparklines with the requests that were recorded before zkdash was started."""
        all_servers = None
        point_count = SPARKLINE_MINUTES + 1
        for name, meter in list(self.table_rows.meters.items()):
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
            self._recent_events.forget_markup()
            self._recent_events.schedule_read(self.cards)
            async for name in in_slices(list(self.cards)):
                self._record_numbers_and_refresh(name)

    def _record_numbers_and_refresh(self, name: str) -> None:
        self.table_rows.record_minute_numbers(name)
        self._refresh_cluster(name)
