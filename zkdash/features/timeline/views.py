"""Views of the timeline."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import lru_cache

from aiohttp import web
from markupsafe import Markup

from zkdash.access.permissions import Permissions
from zkdash.alerts.incidents import Incident
from zkdash.alerts.topics import INCIDENT_CHANGED
from zkdash.common.bus import Subscriber
from zkdash.common.clock import now_ms
from zkdash.common.spans import MINUTE_MS
from zkdash.store.incidents import IncidentFilter
from zkdash.timeline.events import Event, LaneSegment
from zkdash.timeline.topics import EVENT_RECORDED
from zkdash.web.components import lanes
from zkdash.web.components.lanes import MOST, by_cluster, lane_of, swimlane
from zkdash.web.core import Dashboard, SitePart
from zkdash.web.core.elements import is_update
from zkdash.web.core.failures import if_readable
from zkdash.web.core.rendering import fragment
from zkdash.web.core.time_range import TimelineQuery
from zkdash.web.core.visibility import Visible
from zkdash.web.core.words import DisplayState, display_state
from zkdash.zookeeper.facts import ClusterFacts
from zkdash.zookeeper.states import State
from zkdash.zookeeper.topics import CLUSTERS_CHANGED

KEPT_LANES = 5000
KEPT_ROWS = 1000
"""How many rendered rows are cached, for all views together. Rendering rows takes longer than reading them."""
PAGE = 100
"""The number of events per page."""
UNREADABLE = "The database can't be read, so past events are missing here. The current states are correct."
RECORDS = EVENT_RECORDED, INCIDENT_CHANGED, CLUSTERS_CHANGED
"""The messages after which a view must be read again."""
KEPT_VIEWS, KEPT_MS = 100, MINUTE_MS
TIMELINE: web.AppKey[TimelineViews] = web.AppKey("timeline")


class TimelineViews(SitePart):
    """Reads and renders views of the timeline. Rows and lanes are kept, because rendering them takes longer."""

    def __init__(self, dashboard: Dashboard) -> None:
        super().__init__(dashboard)
        self._draw = lru_cache(KEPT_ROWS)(draw_row)
        self._lanes: dict[object, tuple[object, Markup]] = {}
        """The rendered lanes, each with the value that changes with its content."""
        self._views: dict[tuple[TimelineQuery, Permissions], TimelineView] = {}
        """What open pages have read since the last record, so that a new state doesn't wait for the database."""

    def subscribers(self) -> Iterable[Subscriber]:
        for topic in RECORDS:
            yield topic.subscriber(self._bus, self._forget)

    def _forget(self, *_: object) -> None:
        self._views = {}  # a read that is in progress fills the old one

    # Reading

    async def show(self, view: TimelineQuery, level: Permissions) -> TimelineView:
        """Return the current content of a view.

        If the database can't be read, it has only the current states, and `trouble` says why.
        """
        kept = self._views if is_update() else {}
        if (read := kept.get((view, level))) is None or not 0 <= now_ms() - read.at < KEPT_MS:
            read = await if_readable(self._dashboard, self._read(view, level))
        if read is None:
            return TimelineView(view, level, trouble=UNREADABLE)
        if len(kept) >= KEPT_VIEWS:
            kept.clear()
        kept[view, level] = read
        return read

    async def _read(self, view: TimelineQuery, level: Permissions) -> TimelineView:
        now, seen = now_ms(), Visible(self._dashboard, level)
        since, until = view.since(now), view.until(now)
        events = await seen.events.find(
            clusters=view.clusters or None,
            states=view.states or None,
            since=since,
            until=view.end,
            before=view.before,
            limit=PAGE + 1,
        )
        opened = await self._dashboard.alerts.opened_by([event.id for event in events[:PAGE]])
        opened_by = {each.opened_event_id: each.id for each in opened}
        label = seen.clusters.label
        # Some events are recorded later than they happened, such as lost sessions.
        newest = sorted(events[:PAGE], key=lambda event: (event.at, event.id), reverse=True)
        rows = {event.id: self._draw(event, label(event.cluster), opened_by.get(event.id)) for event in newest}
        segments = await seen.events.lanes(view.clusters or seen.clusters.names(), since, until)
        wanted = IncidentFilter(clusters=view.clusters, since=since, until=until)
        incidents = by_cluster(await seen.alerts.page(wanted, MOST))
        return TimelineView(view, level, rows, len(events) > PAGE, segments, incidents, at=now)

    def lanes(self, shown: TimelineView) -> Markup:
        """Render all lanes of a view with their axis."""
        view, now = shown.view, now_ms()
        since, until = view.since(now), view.until(now)
        if view.live:  # monitoring may have begun later
            since = lanes.starts_at(shown.segments.values(), since, until)
        clusters = {cluster.name: cluster for cluster in Visible(self._dashboard, shown.level).clusters}
        names = view.clusters or sorted(clusters, key=lambda name: self._troubled(shown, name))
        return fragment(
            "timeline/_lanes.html",
            lanes=[(name, self._lane(shown, name, clusters.get(name), since, now)) for name in names],
            known=clusters,
            ticks=lanes.axis(since, until, runs_on=bool(view.live)),
            since=since,
            until=until,
            live=view.live,
        )

    def _troubled(self, shown: TimelineView, name: str) -> tuple[int, bool]:
        """Return a sort key: clusters with a problem now come first, then those with one in this time range."""
        container = self._dashboard.clusters.get(name)
        status = container.status if container is not None else None
        present = len(DisplayState) if status is None else display_state(status.state, status.cause).rank
        return present, not any(part.state in (State.LOST, State.SUSPENDED) for part in shown.segments.get(name, ()))

    def _lane(self, shown: TimelineView, name: str, container: ClusterFacts | None, since: int, now: int) -> Markup:
        """Render a lane of a view, from `since` on. If it extends to now, it ends in the current state.

        An unchanged lane stays the same for a minute, since browsers move it by themselves.
        """
        view, recorded, incidents = shown.view, shown.segments.get(name, ()), shown.incidents.get(name, ())
        state = None if container is None else (container.status.state, container.status.cause, container.status.since)
        content = [part.event_id for part in recorded], incidents, state, now // MINUTE_MS, since // MINUTE_MS
        key = name, container is None, view.range, view.start, view.end
        kept = self._lanes.get(key)
        if kept is None or kept[0] != content:
            if len(self._lanes) >= KEPT_LANES:
                self._lanes.clear()
            drawn = lane_of(container, recorded, now, to_now=view.end is None)
            lane = swimlane(name, drawn, since, view.until(now), live=view.live, incidents=incidents)
            kept = self._lanes[key] = content, lane
        return kept[1]


def draw_row(event: Event, label: str, incident_id: int | None) -> Markup:
    """Render an event of the cluster with this label."""
    return fragment("timeline/_event.html", event=event, label=label, incident_id=incident_id)


@dataclass(frozen=True, slots=True)
class TimelineView:
    """A view with its content for one visibility level.

    `rows` are rendered events by id. `more`: whether there are older events. `at`: when it was read (UTC ms).
    """

    view: TimelineQuery
    level: Permissions
    rows: Mapping[int, Markup] = field(default_factory=dict)
    more: bool = False
    segments: Mapping[str, Sequence[LaneSegment]] = field(default_factory=dict)
    incidents: Mapping[str, Sequence[Incident]] = field(default_factory=dict)
    trouble: str = ""
    at: int = 0

    @property
    def oldest(self) -> int | None:
        """The id of the oldest event on this page; the next page continues before it."""
        return min(self.rows, default=None)

    def list(self) -> list[tuple[str, Markup]]:
        """Return the rows by their ids, newest first."""
        return [(f"event-{event_id}", row) for event_id, row in self.rows.items()]
