"""The verdict on a time range as JSON: /api/v1/clusters/{name}/retrospect."""

from http import HTTPStatus

from aiohttp import web

from zkdash.common.clock import now_ms
from zkdash.common.spans import HOUR_MS
from zkdash.features.sessions.views import SESSIONS
from zkdash.features.timeline import retrospect
from zkdash.features.timeline.retrospect import Finding, RangeVerdict, RowOutcome
from zkdash.features.timeline.retrospect_reader import read_retrospect
from zkdash.web.api import Fields, Rounded, Time, get
from zkdash.web.core.query import Query
from zkdash.web.core.time_range import CUSTOM_RANGE, TimelineQuery
from zkdash.web.core.urls import url_for
from zkdash.web.core.visibility import require_cluster, visible_to


class RetrospectQuery(Fields):
    """The time range. Times are in ISO 8601, and in UTC unless they have a time zone.

    from: The start. Default: an hour before the end.
    to: The end. Default: now.
    """


class RetrospectRow(Fields):
    """What zkdash has found about one kind of trouble.

    outcome: trouble: it counts as trouble of ZooKeeper. unknown: zkdash can't tell. fine: there is no sign of it.
    sentence: The finding and its context.
    url: The page with the evidence; null if there is none.
    count: How many outages, elections, or sessions that ZooKeeper has lost, are recorded. For latency: how many
        alerts about slowness, up to 20. Unless the outcome is fine, 0 doesn't mean that there were none.
    """

    outcome: RowOutcome
    sentence: str
    url: str | None
    count: int


class RetrospectJson(Fields):
    """Whether ZooKeeper itself had trouble in a time range. Problems of applications never count.

    cluster: The cluster's name.
    since: The start of the range.
    until: Its end, or now if that is earlier.
    verdict: trouble: at least one row has found trouble. partly-monitored: none has, but zkdash didn't see some or all
        of the range. no-sign: none has, although some may be unknown.
    title: The verdict in words.
    remark: What the title doesn't cover; may be empty.
    not_monitored: Seconds of the range that zkdash has no record of.
    outages: Quorum and outages, including planned ones and data loss.
    elections: Leader elections.
    sessions: Expired sessions.
    latency: The round trip of zkdash's syncs with the leader, and alerts about slowness.
    peak_latency_ms: The longest recorded round trip; null if none was measured.
    usual_latency_ms: The usual one; null if it isn't known.
    """

    cluster: str
    since: Time
    until: Time
    verdict: RangeVerdict
    title: str
    remark: str
    not_monitored: float
    outages: RetrospectRow
    elections: RetrospectRow
    sessions: RetrospectRow
    latency: RetrospectRow
    peak_latency_ms: Rounded | None
    usual_latency_ms: Rounded | None


@get(
    "/api/v1/clusters/{name}/retrospect",
    tag="clusters",
    errors=[HTTPStatus.SERVICE_UNAVAILABLE],
    query=RetrospectQuery,
)
async def get_retrospect(request: web.Request) -> RetrospectJson:
    """Was it ZooKeeper? Find out whether a cluster had an outage, election, expired sessions or slowness in a range."""
    cluster = require_cluster(request)
    found = await read_retrospect(visible_to(request), request.app[SESSIONS], cluster, _parse_range(Query(request)))
    facts = found.facts
    return RetrospectJson.from_object(
        found,
        cluster=cluster.name,
        since=facts.window.start,
        until=facts.window.end,
        not_monitored=sum(gap.end - gap.start for gap in facts.gaps) / 1000,
        outages=_to_row(found.outages, retrospect.count_records(retrospect.list_failures(facts))),
        elections=_to_row(found.elections, retrospect.count_elections(facts)),
        sessions=_to_row(found.sessions, retrospect.count_caused_by_zookeeper(facts.expiries)),
        latency=_to_row(found.latency, len(facts.slowness_alerts)),
        peak_latency_ms=facts.latency and facts.latency.peak_ms,
        usual_latency_ms=facts.latency and facts.latency.usual_ms,
    )


def _parse_range(query: Query) -> TimelineQuery:
    start, end = query.time("from"), query.time("to")
    until = now_ms() if end is None else end
    if start is None:
        start = max(until - HOUR_MS, 0)
    if start >= until:
        raise web.HTTPBadRequest(text="The parameter from must be before to, which is now by default.")
    return TimelineQuery(CUSTOM_RANGE, start, end)


def _to_row(finding: Finding, count: int) -> RetrospectRow:
    url = url_for(finding.evidence) if finding.evidence else None
    return RetrospectRow.from_object(finding, url=url, count=count)
