"""Events as JSON, and their stream over a websocket: /api/v1/events."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterable
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import Annotated

import orjson
from aiohttp import WSCloseCode, web

from zkdash.common.bus import Subscriber
from zkdash.common.clock import format_iso_time
from zkdash.common.events import State
from zkdash.common.log import get_logger
from zkdash.features.sessions.losses import LostSession
from zkdash.features.timeline import story_report
from zkdash.features.timeline.story_report import StoryLine, StoryReport
from zkdash.features.timeline.story_view import MAX_LOSSES, require_event, require_report
from zkdash.status.evidence import ServerDuringOutage
from zkdash.status.story import Story
from zkdash.store.errors import StoreUnavailable
from zkdash.timeline.events import Event
from zkdash.timeline.topics import EVENT_RECORDED
from zkdash.web.api import SESSION_STATE_DESCRIPTION, Fields, Id, Limit, SessionId, Time, get, read_limit
from zkdash.web.core import Dashboard, SitePart
from zkdash.web.core.middleware import refuse_foreign_origin
from zkdash.web.core.query import Query
from zkdash.web.core.selectors import select_clusters
from zkdash.web.core.visibility import Visible, visible_to
from zkdash.web.live.viewers import close_websockets, websocket
from zkdash.znodes.stat import hex_id

L = get_logger(__name__)
EVENTS_PER_READ = 500
"""How many events are read from the log at once."""
SEND_TIMEOUT_S = 10.0
"""A listener that accepts nothing for this long is disconnected."""
UNREADABLE_LOG_MESSAGE = b"the log can't be read now"
STREAMS: web.AppKey[EventStreams] = web.AppKey("streams")


@dataclass(slots=True, eq=False)
class Listener:
    """A websocket that gets the events after the id `after`.

    `wake` is set when there are new ones in the log, and `reading` is held while it's read.
    """

    response: web.WebSocketResponse
    visible: Visible
    after: int
    wake: asyncio.Event = field(default_factory=asyncio.Event)
    reading: asyncio.Lock = field(default_factory=asyncio.Lock)


class EventStreams(SitePart):
    """All listeners. Each reads the log from where it is, as fast as its client accepts events."""

    def __init__(self, dashboard: Dashboard) -> None:
        super().__init__(dashboard)
        self._stopping = False
        self.listeners: set[Listener] = set()
        self.dropped = 0

    def subscribers(self) -> Iterable[Subscriber]:
        yield EVENT_RECORDED.subscriber(self._bus, self._on_event)

    async def stop(self) -> None:
        """Close every websocket (1001, "come back"), and wait until nothing reads the log any more."""
        self._stopping = True
        await super().stop()
        await close_websockets(listener.response for listener in self.listeners)
        for listener in list(self.listeners):
            async with listener.reading:
                pass

    async def serve(self, request: web.Request, after: int | None, visible: Visible) -> web.WebSocketResponse:
        """Serve a websocket until it closes: events after the id `after`, if given, then new ones."""
        if self._stopping:
            raise web.HTTPServiceUnavailable(text="zkdash is shutting down.")

        response = websocket()
        if after is None:  # before the client knows that it's connected, and expects every event
            try:
                newest = await visible.events.find(limit=1)
            except StoreUnavailable:
                await response.prepare(request)
                await response.close(code=WSCloseCode.TRY_AGAIN_LATER, message=UNREADABLE_LOG_MESSAGE)
                return response
            after = newest[0].id if newest else 0

        listener = Listener(response=response, visible=visible, after=after)
        self.listeners.add(listener)
        try:
            await response.prepare(request)
            await self._send_until_closed(listener, request)
        finally:
            self.listeners.discard(listener)
        return response

    async def _send_until_closed(self, listener: Listener, request: web.Request) -> None:
        sender = asyncio.create_task(self._send_events(listener, request))
        try:
            async for _ in listener.response:
                pass  # messages from clients are ignored
        finally:
            async with listener.reading:  # cancelling a query would leave SQLite's connection open
                sender.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await sender

    def _on_event(self, _message: str, _event: Event) -> None:
        for listener in self.listeners:
            listener.wake.set()

    async def _send_events(self, listener: Listener, request: web.Request) -> None:
        try:
            while True:
                listener.wake.clear()
                clusters = select_clusters(request) or None  # each time, because tags and names may change
                async with listener.reading:
                    events = await listener.visible.events.find(
                        clusters=clusters, after=listener.after, limit=EVENTS_PER_READ
                    )
                for event in events:
                    async with asyncio.timeout(SEND_TIMEOUT_S):
                        await listener.response.send_str(orjson.dumps(to_event_json(event)).decode())
                    listener.after = event.id
                if len(events) < EVENTS_PER_READ:
                    await listener.wake.wait()
        except TimeoutError:
            self.dropped += 1
            if request.transport is not None:
                request.transport.abort()
        except StoreUnavailable:
            await listener.response.close(code=WSCloseCode.TRY_AGAIN_LATER, message=UNREADABLE_LOG_MESSAGE)
        except ConnectionError:
            pass  # the client disconnected
        except Exception:
            L.exception("The event stream failed.")
            await listener.response.close(code=WSCloseCode.INTERNAL_ERROR)


class EventJson(Fields, source=Event):
    """An event in the log of a cluster.

    id: The event's ID. IDs increase over time.
    cluster: The cluster's name.
    at: When zkdash observed it.
    kind: state: a transition to another state. notice: new information about the current state. rule: a monitoring rule
        fires or resolves. application: something has changed in an application that uses the cluster.
    from: For a transition: the previous state; null if unknown.
    cause: What caused it. For a rule: firing or resolved. For an application: always application.
    reason: Human-readable details; may be empty.
    session_id: The id of zkdash's session, in hex; null for none.
    server: The server that zkdash was or had been connected to, host:port; null for none.
    lasted: For a transition: how long the previous state lasted, in seconds; null if unknown.
    about: For a notice: the id of the transition that it belongs to.
    rule: For a rule: its name, such as server-down.
    subject: For a rule: what it's about, usually a server (host:port); null for the whole cluster. For an application:
        its type and path. For the cause starting: the configured servers.
    severity: For a rule: its severity.
    """

    from_: State | None
    to: Annotated[State | None, f"For a transition: the new state. {SESSION_STATE_DESCRIPTION}"]
    lasted: float | None
    rule: str | None
    subject: str | None


class Events(Fields):
    """The events that match the filters: newest first, or oldest first if `after` is given."""

    events: list[EventJson]


class WitnessJson(Fields, source=ServerDuringOutage):
    """A server's states before, during and after an outage, according to probes.

    server: The server, host:port.
    before: Its state before the outage; null if unknown.
    during: Its states during the outage, in the order in which they first appeared.
    after: Its state after the outage; null if unknown, or if the outage is ongoing.
    restarted: Whether it restarted during the outage.
    """

    before: str | None
    during: list[str]
    after: str | None


class SessionGone(Fields):
    """A client's session that expired during an outage.

    session_id: The session's id.
    client: The client's address; null if unknown.
    name: The client's role in an application, such as Kafka broker 3; null if unknown.
    ephemerals: The number of its ephemeral znodes.
    paths: The paths of the first of them below the cluster's chroot path.
    """

    session_id: SessionId
    client: str | None
    name: str | None
    ephemerals: int
    paths: list[str]


class StoryLineJson(Fields, source=StoryLine):
    """An entry in the sequence of events around an outage.

    at: When it happened.
    who: What it's about: session (zkdash's own), a server (host:port) or the cluster.
    what: A description of what happened.
    event_id: The id of the event; null for a change that isn't in the event log.
    """


class StoryJson(Fields, source=Story):
    """The explanation of an outage, based on zkdash's own session and on the servers' responses to probes.

    Its cause is that of the outage's record.

    from: When the outage started.
    to: When it ended; null while it's ongoing.
    event_id: The id of the requested event.
    cluster: The cluster's name.
    whose: Where the fault was. link: the connection between zkdash and the cluster. server: the server that zkdash was
        connected to. ensemble: too few servers were left. election: there was briefly no leader. unreachable: the
        network, or all servers at once. zkdash: its own network.
    title: A human-readable form of `whose`.
    sentence: The conclusion, in one sentence.
    why: The evidence for it, in sentences.
    servers: The states of each server.
    ephemerals_before: The number of ephemeral znodes before the outage; null if unknown.
    ephemerals_after: The number of ephemeral znodes after the outage; null if unknown.
    sessions_gone: The sessions that expired during the outage; null if unknown.
    more_sessions_gone: Whether more sessions may have expired than `sessions_gone` lists.
    lines: The sequence of events, from shortly before the outage until shortly after it.
    """

    from_: Time
    to: Time | None
    event_id: int
    servers: list[WitnessJson]
    ephemerals_before: int | None
    ephemerals_after: int | None
    sessions_gone: list[SessionGone] | None
    more_sessions_gone: bool
    lines: list[StoryLineJson]


def to_event_json(event: Event) -> EventJson:
    """Return an event as JSON, for lists, details and the stream."""
    fields = {  # written out because it's quicker, and the stream sends each event at once
        "id": event.id,
        "cluster": event.cluster,
        "at": format_iso_time(event.at),
        "kind": event.kind,
        "from": event.from_state,
        "to": event.to_state,
        "cause": event.cause,
        "reason": event.reason,
        "session_id": hex_id(event.session_id) if event.session_id else None,
        "server": event.server,
        "lasted": None if event.lasted_ms is None else event.lasted_ms / 1000,
        "about": event.about,
        "rule": event.rule or None,
        "subject": event.subject or None,
        "severity": event.severity,
    }
    return EventJson(fields)


def to_story_json(report: StoryReport) -> StoryJson:
    """Return the story of an outage as JSON."""
    before, after = report.evidence.ephemerals or (None, None)
    losses = report.losses or ()
    has_unlisted_sessions = any(loss.number > len(loss.sessions) for loss in losses)
    return StoryJson.from_object(
        report.story,
        event_id=report.event.id,
        cluster=report.event.cluster,
        **{"from": report.evidence.start},
        to=report.evidence.end,
        title=report.story.title,
        ephemerals_before=before,
        ephemerals_after=after,
        sessions_gone=None
        if report.losses is None
        else [_to_session_json(session) for session in report.lost_sessions],
        more_sessions_gone=has_unlisted_sessions or len(losses) == MAX_LOSSES,
        lines=story_report.list_story_lines(report.evidence),
    )


def _to_session_json(session: LostSession) -> SessionGone:
    return SessionGone.from_object(session, session_id=int(session.session_id, 16), ephemerals=session.ephemerals or 0)


class EventsParameters(Fields):
    """The parameters of /api/v1/events.

    cluster: Only these clusters: names or patterns, separated by commas, or tags such as env=prod,team=payments.
    state: Only transitions to these states.
    after: Only events with a higher id, oldest first.
    before: Only events with a lower id.
    limit: The maximum number of events.
    """

    cluster: list[str]
    state: list[State]
    after: Id
    before: Id
    limit: Limit


class StreamParameters(Fields):
    """The parameters of /api/v1/events/stream.

    after: Start with the events that have a higher id than this. Without it, only new events are sent.
    cluster: Only these clusters: names or patterns, separated by commas, or tags such as env=prod,team=payments.
    """

    after: Id
    cluster: list[str]


@get("/api/v1/events", tag="events", errors=[HTTPStatus.SERVICE_UNAVAILABLE], query=EventsParameters)
async def list_events(request: web.Request) -> Events:
    """List events, newest first.

    To read the log in order, set `after` to the id of the last event that you have. Events are then listed oldest
    first.
    """
    query = Query(request)
    events = await visible_to(request).events.find(
        clusters=select_clusters(request) or None,
        states=query.choices("state", State) or None,
        after=query.integer("after"),
        before=query.integer("before"),
        limit=read_limit(query),
    )
    return Events(events=[to_event_json(event) for event in events])


@get(
    "/api/v1/events/stream",
    tag="events",
    errors=[HTTPStatus.UPGRADE_REQUIRED],
    query=StreamParameters,
    response_type=Annotated[EventJson, "The websocket is open. Each message is an Event as JSON text."],
    success_status=HTTPStatus.SWITCHING_PROTOCOLS,
)
async def stream_events(request: web.Request) -> web.StreamResponse:
    """Receive new events over a websocket.

    zkdash closes the websocket with code 1001 when it stops, and with 1013 when it can't read its database. To miss no
    events, reconnect with `after` set to the id of the last one. Clients that read nothing for 10 s are disconnected.
    """
    refuse_foreign_origin(request)
    query = Query(request)
    after = query.integer("after")
    select_clusters(request)  # raises 400 before the upgrade

    if not web.WebSocketResponse().can_prepare(request):
        raise web.HTTPUpgradeRequired(text="This is a websocket: connect with ws:// or wss://.")
    try:
        return await request.app[STREAMS].serve(request, after, visible_to(request))
    except ConnectionResetError:
        return web.Response()  # never sent, because the client has disconnected


@get("/api/v1/events/{id}", tag="events", errors=[HTTPStatus.SERVICE_UNAVAILABLE])
async def get_event(request: web.Request) -> EventJson:
    """Get an event."""
    return to_event_json(await require_event(request))


@get("/api/v1/events/{id}/story", tag="events")
async def get_story(request: web.Request) -> StoryJson:
    """Explain an outage: what happened, and where the fault was.

    The event must be part of an outage; for others, the status is 404.
    """
    return to_story_json(await require_report(request))
