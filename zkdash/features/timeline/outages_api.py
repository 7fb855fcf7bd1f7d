"""Outages as JSON: /api/v1/outages."""

from __future__ import annotations

import enum
from dataclasses import replace
from http import HTTPStatus
from typing import Annotated, Any

from aiohttp import web

from zkdash.features.timeline.followers import read_followers
from zkdash.features.timeline.outage_page import marking
from zkdash.features.timeline.outage_page.marking import CountsAs
from zkdash.status.marks import MarkConflict, Marking
from zkdash.status.outages import Outage
from zkdash.store.outages import OUTAGE_KINDS, OutageFilter, OutageKind
from zkdash.web.api import Fields, Id, Keywords, Limit, Time, alert_action, get, read_limit
from zkdash.web.core import forms
from zkdash.web.core.permissions import require_operator, require_person
from zkdash.web.core.query import Query, find_by_id
from zkdash.web.core.selectors import select_clusters
from zkdash.web.core.visibility import MAX_ALERTS_OF_OUTAGE, visible_to


class RecordKind(enum.StrEnum):
    """`OutageKind` in the API, where all outages are "downtime"."""

    DOWNTIME = "downtime"
    PLANNED = "planned"
    NOT_AN_OUTAGE = "not-an-outage"
    DISCONNECT = "disconnect"
    OWN_FAULT = "own-fault"

    @classmethod
    def of(cls, kind: OutageKind) -> RecordKind:
        return cls.DOWNTIME if kind in OUTAGE_KINDS else cls(kind)


class OutageLink(Fields):
    """How an application's problem and an outage of ZooKeeper are related.

    id: The id of the other record.
    caused: Whether the outage caused the problem. Otherwise only the time fits, and the cause is unknown.
    expired_sessions: How many of the application's sessions are known to have expired because of the outage, just
        before the problem.
    """

    id: int
    caused: bool
    expired_sessions: int


class OutageRecord(Fields, source=Outage):
    """An outage of a cluster, or an event that only looked like one. It may be corrected until a minute after its end.

    id: The record's id. IDs increase over time.
    cluster: The cluster's name.
    kind: downtime: an outage of ZooKeeper or an application, or a data loss. planned: it happened during planned
        maintenance, or was marked as planned. not-an-outage: it was marked as that. disconnect: only zkdash's
        connection dropped. own-fault: zkdash was offline, paused, cut off or denied access, so the cluster wasn't
        monitored.
    lowers_uptime: Whether clients couldn't use ZooKeeper itself, and nobody had planned that.
    title: What happened, in a few words.
    impact: The worst impact on clients. For own-fault: how it looked to zkdash.
    rule: The most significant rule that fired in it.
    started_at: When it started.
    ended_at: When it ended; null while it's ongoing.
    unwatched: Whether zkdash stopped monitoring at `ended_at`, so that it may have lasted longer.
    not_monitored: Seconds between its start and its end in which zkdash was stopped or offline. They aren't downtime
        in the uptime. 0 in the records of versions up to 1.4.
    fault: Where the fault was, like `whose` in an event's outage report.
    cause: The cause in a sentence or two.
    reasons: The evidence for it, in sentences.
    event_id: The id of the event that started it, which may belong to another cluster on the same servers.
    follows: For an application's problem, the outage of ZooKeeper during which or soon after which it began; else null.
        It may be corrected until 3 minutes after the problem began.
    """

    kind: RecordKind
    lowers_uptime: bool
    unwatched: bool
    not_monitored: float
    follows: OutageLink | None


class OutageMarkJson(Fields, source=Marking):
    """What an operator has last said about an outage.

    counts_as: outage: an earlier mark was taken back.
    reason: Why.
    by: Who said it.
    at: When.
    """

    counts_as: CountsAs
    reason: str
    by: str
    at: Time


class OutageMarkChange(Fields, optional=("by", "was", "also")):
    """How a past outage should count.

    counts_as: planned: like planned maintenance. not-an-outage: as if nothing had happened. outage: as it was measured.
    reason: Why, for your team. Status pages and share links don't show it.
    by: Your name, for the record. Required unless you're signed in or use a token.
    was: Change nothing unless it still counts as this.
    also: Ids from `other_path_ids`, to change them, too. That requires the operator role on their clusters.
    """

    counts_as: CountsAs
    reason: Annotated[str, Keywords(minLength=1, maxLength=marking.MAX_REASON_LENGTH)]
    by: Annotated[str, Keywords(maxLength=forms.MAX_ACTOR_NAME_LENGTH)]
    was: CountsAs
    also: list[Id]


class OutageDetails(OutageRecord):
    """An outage with its alerts.

    incident_ids: The ids of its alerts in /api/v1/incidents, newest first.
    more_incidents: Whether it may have older alerts than these. At most 200 are listed.
    mark: The last change of how it counts; null if there was none.
    other_path_ids: The records of the same outage that other paths of the ensemble have, if they can be marked.
    followed_by: The problems of applications that follow it, in the order in which they began. At most 50 are listed.
    """

    incident_ids: list[int]
    more_incidents: bool
    mark: OutageMarkJson | None
    other_path_ids: list[int]
    followed_by: list[OutageLink]


class Outages(Fields):
    """The records that match the filters, highest id first.

    incomplete: Whether some may be missing, because zkdash is still deriving them from its events or can't save them.
    """

    incomplete: bool
    outages: list[OutageRecord]


class OutagesParameters(Fields):
    """The parameters of /api/v1/outages.

    cluster: Only these clusters: names or patterns, separated by commas, or tags such as env=prod,team=payments.
    kind: These kinds of records: repeated, or separated by commas. Default: downtime.
    since: Only records that hadn't ended before this time, in milliseconds since 1970 (UTC).
    until: Only records that had started by this time, in milliseconds since 1970 (UTC).
    before: Only records with a lower id.
    limit: The maximum number of records.
    """

    cluster: list[str]
    kind: list[RecordKind]
    since: Id
    until: Id
    before: Id
    limit: Limit


@get("/api/v1/outages", tag="events", errors=[HTTPStatus.SERVICE_UNAVAILABLE], query=OutagesParameters)
async def list_outages(request: web.Request) -> Outages:
    """List outages, newest first.

    For the next page, set `before` to the id of the last one that you have.
    """
    query = Query(request)
    wanted_kinds = query.choices("kind", RecordKind) or (RecordKind.DOWNTIME,)
    filters = OutageFilter(
        clusters=select_clusters(request) or None,
        since=query.integer("since"),
        until=query.integer("until"),
        before=query.integer("before"),
        kinds=[kind for kind in OutageKind if RecordKind.of(kind) in wanted_kinds],
    )
    if filters.since is not None and filters.until is not None and filters.since > filters.until:
        raise web.HTTPBadRequest(text="The parameter since must not be after until.")

    visible = visible_to(request)
    outages = await visible.outages.find_page(filters, read_limit(query))
    return Outages(incomplete=visible.outages.is_incomplete, outages=[_to_json(outage) for outage in outages])


@get("/api/v1/outages/{id}", tag="events", errors=[HTTPStatus.SERVICE_UNAVAILABLE])
async def get_outage(request: web.Request) -> OutageDetails:
    """Get an outage and the ids of its alerts."""
    return await _read_details(request)


@alert_action("POST", "/api/v1/outages/{id}/mark", tag="events", errors=[HTTPStatus.CONFLICT], body=OutageMarkChange)
async def mark_outage(request: web.Request) -> OutageDetails:
    """Mark a past outage as planned or as not an outage, or take that back.

    This changes its `kind` and the uptime, but nothing that was measured. Ongoing outages, disconnects, monitoring gaps
    and outages during planned maintenance can't be marked.
    """
    person = require_person(request)
    outage = await _require_outage(request)
    require_operator(person, outage.cluster)

    body = await forms.read_json(request, OutageMarkChange.types())
    errors: dict[str, str] = {}
    by = person.name or forms.read_text_field(body, "by", forms.MAX_ACTOR_NAME_LENGTH, errors)
    if not by:
        errors.setdefault("by", "by is required: enter your name.")
    was = marking.parse_counts_as(body, "was", errors) if "was" in body else CountsAs.of(outage.mark)
    others = await _find_other_records(request, outage, body.get("also", []), errors)
    change = marking.parse_marking(body, by, errors)
    if change is None or was is None:
        raise forms.InvalidFields(errors)

    try:
        await marking.mark_and_audit(request, [replace(outage, mark=was.mark), *others], change)
    except MarkConflict as conflict:
        raise web.HTTPConflict(text=str(conflict)) from None
    return await _read_details(request)


async def _find_other_records(request: web.Request, outage: Outage, ids: Any, errors: dict[str, str]) -> list[Outage]:
    other_by_id = {other.id: other for other in await marking.find_on_other_paths(visible_to(request), outage)}
    if isinstance(ids, list) and all(type(each) is int and each in other_by_id for each in ids):
        return [other_by_id[each] for each in dict.fromkeys(ids)]
    errors["also"] = f"also must be a list of ids from other_path_ids, which is {list(other_by_id)}."
    return []


async def _require_outage(request: web.Request) -> Outage:
    visible = visible_to(request)
    return await find_by_id(request, visible.outages.get, visible.events.describe_missing("Outage"))


async def _read_details(request: web.Request) -> OutageDetails:
    visible = visible_to(request)
    outage = await _require_outage(request)
    alerts = await visible.outages.find_alerts(outage)
    marked = await marking.read_marking(request, outage)
    return OutageDetails(
        _to_json(outage),
        incident_ids=sorted((alert.id for alert in alerts), reverse=True),
        more_incidents=len(alerts) == MAX_ALERTS_OF_OUTAGE,
        mark=marked and OutageMarkJson.from_object(marked, counts_as=CountsAs.of(marked.mark)),
        other_path_ids=[other.id for other in await marking.find_on_other_paths(visible, outage)],
        followed_by=[_to_link(problem.id, problem) for problem in await read_followers(visible, outage)],
    )


def _to_json(outage: Outage) -> OutageRecord:
    return OutageRecord.from_object(
        outage,
        kind=RecordKind.of(outage.kind),
        lowers_uptime=outage.is_downtime,
        unwatched=outage.is_unwatched,
        not_monitored=outage.unmonitored_ms / 1000,
        follows=None if outage.follows_id is None else _to_link(outage.follows_id, outage),
    )


def _to_link(other_id: int, problem: Outage) -> OutageLink:
    return OutageLink(id=other_id, caused=problem.is_caused, expired_sessions=problem.expired_sessions)
