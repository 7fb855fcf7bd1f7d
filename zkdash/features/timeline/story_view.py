"""The event in a URL, and the report on the outage that it belongs to."""

from __future__ import annotations

from dataclasses import replace

from aiohttp import web

from zkdash.common.clock import now_ms
from zkdash.features.sessions.losses import Loss
from zkdash.features.sessions.views import get_visibility, read_losses
from zkdash.features.timeline import story_report
from zkdash.features.timeline.story_report import StoryReport
from zkdash.status.application_causes import MAX_SESSION_TIMEOUT_MS, find_last_expiry_time
from zkdash.status.uptime import Period
from zkdash.timeline.events import Event
from zkdash.web.core import ZKDASH
from zkdash.web.core.query import find_by_id
from zkdash.web.core.visibility import visible_to
from zkdash.znodes.reader import ClusterReader

LOST_SESSION_MARGIN_MS = 30_000
"""How long after an outage any session counts as lost in it. One with a long timeout does so for longer."""
MAX_LOSSES = 50
_USUAL_MAX_TIMEOUT_MS = 40_000


async def require_event(request: web.Request) -> Event:
    """Return the event in the URL. Raises 404."""
    not_found = visible_to(request).events.describe_missing("Event")
    return await find_by_id(request, visible_to(request).events.get, not_found)


async def require_report(request: web.Request) -> StoryReport:
    """Return the outage report for the event in the URL. Raises 404."""
    visible = visible_to(request)
    event = await require_event(request)
    report = await story_report.read_report(request.app[ZKDASH], event, visible.clusters.names(), now_ms())
    if report is None:
        raise web.HTTPNotFound(text="This event isn't part of an outage.")

    record = await visible.outages.find_of_event(event)
    if record is not None:
        report = replace(report, story=story_report.take_cause_from_record(report.story, record))

    redacted_events = tuple(map(visible.reader.redact_event, report.evidence.rule_events))
    evidence = replace(report.evidence, rule_events=redacted_events)
    period = Period(evidence.start, evidence.until)
    losses = await read_losses_in_outage(request, visible.clusters.get(event.cluster), period)
    return replace(report, evidence=evidence, losses=losses)


async def read_losses_in_outage(
    request: web.Request, cluster: ClusterReader | None, period: Period
) -> tuple[Loss, ...] | None:
    """Return the sessions that clients lost in an outage; None if zkdash or the visitor can't see them."""
    if cluster is None or not cluster.config.probe or not cluster.may_see_clients():
        return None

    until = find_last_expiry_time(period.end, MAX_SESSION_TIMEOUT_MS)
    losses = await read_losses(request, cluster, MAX_LOSSES, since=period.start, until=until)
    is_cut_off = len(losses) == MAX_LOSSES
    losses = [loss for loss in losses if _has_begun_in_outage(loss, period.end)]
    if is_cut_off:  # later ones may have displaced those of the outage
        until = find_last_expiry_time(period.end, _USUAL_MAX_TIMEOUT_MS)
        earlier = await read_losses(request, cluster, MAX_LOSSES, since=period.start, until=until)
        if len(earlier) < MAX_LOSSES:  # a full list tells its readers that there may be more
            earlier = [loss for loss in earlier if _has_begun_in_outage(loss, period.end)]
        losses = list({loss.id: loss for loss in (*losses, *earlier)}.values())[:MAX_LOSSES]
    if not losses and get_visibility(request, cluster).is_prevented_by_servers:
        return None
    return tuple(losses)


def _has_begun_in_outage(loss: Loss, outage_ended_at: int) -> bool:
    if loss.first < outage_ended_at + LOST_SESSION_MARGIN_MS:
        return True
    return any(each.ended <= find_last_expiry_time(outage_ended_at, each.timeout_ms) for each in loss.sessions)
