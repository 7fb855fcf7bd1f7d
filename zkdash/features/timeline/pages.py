"""The timeline, the page of an event, and what happened during an outage: GET /timeline."""

from __future__ import annotations

import re

from aiohttp import web

from zkdash.common.clock import duration
from zkdash.features.sessions.views import what_to_check
from zkdash.features.timeline import story_report
from zkdash.features.timeline.story import Story
from zkdash.features.timeline.story_report import StoryReport
from zkdash.features.timeline.story_view import find_event, lost_together, story_of
from zkdash.features.timeline.views import TIMELINE, TimelineView
from zkdash.store.deliveries import DeliveryFilter
from zkdash.timeline.events import Event
from zkdash.web.components.outage import read_impact
from zkdash.web.core import ZKDASH
from zkdash.web.core.audit import write_audit_entry
from zkdash.web.core.query import Query
from zkdash.web.core.rendering import fragment, render
from zkdash.web.core.time_range import RANGE_WORDS, parse_timeline_query
from zkdash.web.core.urls import absolute_url, url_for_event
from zkdash.web.core.visibility import Visible, level_of, visible_to
from zkdash.web.core.words import STATE_WORDS, of_event
from zkdash.zookeeper.states import Cause, EventKind, State

DELIVERIES = 200
"""The maximum number of deliveries on an event's page, newest first."""


async def index(request: web.Request) -> web.Response:
    """GET /timeline?range=&from=&to=&cluster=&state=&before="""
    view, problems = parse_timeline_query(request.query)
    feed = request.app[TIMELINE]
    level, names = level_of(request), visible_to(request).clusters.names()
    shown = TimelineView(view, level) if problems else await feed.show(view, level)
    return render(
        request,
        "timeline/page.html",
        status=400 if problems else 200,
        view=view,
        problems=problems,
        asked={key: request.query.get(key, "") for key in ("from", "to")},
        ranges=RANGE_WORDS,
        names=[*names, *(name for name in view.clusters if name not in names)],
        states=list(State),
        shown=shown,
        lanes=feed.lanes(shown) if not problems else "",
    )


async def event(request: web.Request) -> web.Response:
    """GET /timeline/events/{id}"""
    visible = visible_to(request)
    event = await find_event(request)
    before = await visible.events.find(clusters=[event.cluster], before=event.id, limit=50)
    later = await visible.events.find(clusters=[event.cluster], after=event.id, limit=50)
    return render(
        request,
        "timeline/event.html",
        event=event,
        known=visible.clusters.get(event.cluster) is not None,
        about=await visible.events.get(event.about) if event.about is not None else None,
        notices=await visible.events.about(event.id),
        before=before[0] if before else None,
        after=later[0] if later else None,
        was=was(event, before),
        lasted_ms=lasted(event, later),
        goes_on=goes_on(visible, event),
        incidents=await visible.alerts.of_event(event.id),
        deliveries=await visible.alerts.deliveries(DeliveryFilter(event=event.id), DELIVERIES),
    )


def was(event: Event, before: list[Event]) -> str:
    """Return the label of the cluster's state before the event.

    The first attempt to connect only counts as a loss once it has taken too long.
    """
    if event.from_state is None:
        return ""
    known = next((each for each in before if each.kind is EventKind.STATE or each.cause is Cause.NEVER_CONNECTED), None)
    if known is not None and known.kind is EventKind.STATE and known.to_state is event.from_state:
        return of_event(known)
    return STATE_WORDS[event.from_state]


def lasted(event: Event, later: list[Event]) -> int | None:
    """Return the duration (ms) of the state that started with the event, or None if it's unknown."""
    following = next((each for each in later if each.kind is EventKind.STATE), None)
    return following.lasted_ms if following is not None and following.from_state is event.to_state else None


def goes_on(dashboard: Visible, event: Event) -> bool:
    """Return whether the cluster is still in the state that started with the event."""
    container = dashboard.clusters.get(event.cluster)
    return container is not None and container.status.since == event.at and container.status.state is event.to_state


async def story(request: web.Request) -> web.Response:
    """GET /timeline/events/{id}/story"""
    Query(request, ("ask",))  # links of earlier versions have it
    report = await story_of(request)
    visible = visible_to(request)
    incidents = await visible.alerts.of_event(report.evidence.episode[0].id)
    name = report.event.cluster
    applications = request.app[ZKDASH].apps.latest(name).statuses if visible.level.sees_whole(name) else ()
    return render(
        request,
        "timeline/story.html",
        impact=await read_impact(request.app[ZKDASH].history, name, report.evidence.start),
        acknowledged=next((incident for incident in incidents if incident.acknowledged_at), None),
        event=report.event,
        evidence=report.evidence,
        story=report.story,
        why=reasons(report.story),
        applications=dict.fromkeys(each.application.type.title for each in applications if each.model),
        lines=story_report.lines(report.evidence),
        cluster=visible.clusters.get(report.event.cluster),
        clusters=await lost_together(visible, report),
        losses=report.losses,
        what_to_check=what_to_check,
    )


def reasons(story: Story) -> tuple[str, ...]:
    """Return the reasons for the conclusion; empty if the only reason just repeats it."""
    is_repeated = len(story.why) == 1 and story.why[0].partition(" ")[2] in story.sentence
    return () if is_repeated else story.why


async def markdown(request: web.Request) -> web.Response:
    """GET /timeline/events/{id}/story.md: a Markdown report for a post-mortem."""
    Query(request, ())
    report = await story_of(request)
    known = request.app[ZKDASH].config.web.public_url
    url = absolute_url(f"{url_for_event(report.event.id)}/story", request) if known else ""
    title = f"What happened to {report.event.cluster}"
    await write_audit_entry(request, "export", f"what happened: event {report.event.id}", cluster=report.event.cluster)
    return web.Response(
        text=as_markdown(report, title, url),
        content_type="text/markdown",
        headers={"Content-Disposition": f'attachment; filename="zkdash-event-{report.event.id}.md"'},
    )


def as_markdown(report: StoryReport, title: str, url: str = "") -> str:
    """Return an outage's story as a Markdown document."""
    evidence = report.evidence
    lasted, lines = duration(evidence.until - evidence.start), story_report.lines(evidence)
    context = {"report": report, "evidence": evidence, "lasted": lasted, "lines": lines, "md": escaped}
    return str(fragment("timeline/story.md", title=title, url=url, **context))


def escaped(text: str) -> str:
    """Escape text from a server for Markdown."""
    return re.sub(r"([\\`*_{}\[\]<>#|!~])", r"\\\1", " ".join(text.split()))
