"""Lost sessions as JSON: /api/v1/clusters/{name}/losses."""

from __future__ import annotations

from aiohttp import web

from zkdash.ensemble.clients import to_zookeeper_notation
from zkdash.features.sessions.losses import Loss, LostSession
from zkdash.features.sessions.views import get_visibility, read_losses, summarize_harmless_sessions
from zkdash.web.api import Fields, Id, Limit, Time, get, read_limit
from zkdash.web.core.query import Query
from zkdash.web.core.visibility import require_whole_cluster


class LostSessionJson(Fields, source=LostSession):
    """An expired session.

    session_id: The session's id, in hex.
    client: The client's address; null if unknown.
    name: The client's role in an application, such as Kafka broker 4; null if unknown.
    server: The server that the client was connected to, host:port; null if unknown.
    timeout_ms: The session timeout in milliseconds; 0 if unknown.
    opened: When the session was opened; null if unknown.
    silent: The latest possible time of the client's last heartbeat.
    ended: When the session expired.
    back: When the client opened a new session, within a minute; null if it didn't, or if that isn't known.
    ephemerals: How many ephemeral znodes were removed with it; null if unknown.
    paths: The first of them.
    """

    opened: Time | None
    silent: Time
    ended: Time
    back: Time | None


class LossJson(Fields, source=Loss):
    """Sessions that expired together, and why.

    id: The record's ID, which increases over time.
    kind: The cause. connection limit: the address had too many connections. timeout: the timeout is too short.
    subject: The address, the network or the server in question; may be empty.
    sentence: What happened, in a sentence.
    evidence: Sentences that support it.
    first: When the first of the sessions expired.
    last: When the last one expired.
    number: How many sessions expired.
    sessions: Up to 1,000 of them, those with the most ephemeral znodes first. Empty if the servers have only counted
        them; they expired between `first` and `last`.
    """

    first: Time
    last: Time
    sessions: list[LostSessionJson]


class Losses(Fields):
    """Expired sessions, newest first.

    next: The value of `before` for the next page; null on the last page.
    checked_since: The start of continuous monitoring. If null, an empty list proves nothing.
    not_checked: Why zkdash can't see which sessions expire; null if it can.
    not_closed: How many short-lived sessions recently expired harmlessly, such as those of health checks. They
        aren't listed.
    """

    losses: list[LossJson]
    next: int | None
    checked_since: Time | None
    not_checked: str | None
    not_closed: int


class LossesQuery(Fields):
    """Filters for expired sessions.

    client: Only sessions of the client with this address.
    since: Start time (inclusive), in ISO 8601. UTC unless it has a time zone.
    until: Only before this time.
    before: Only records with a lower ID.
    limit: The maximum number of records.
    """

    before: Id
    limit: Limit


@get("/api/v1/clusters/{name}/losses", tag="clusters", query=LossesQuery)
async def list_losses(request: web.Request) -> Losses:
    """List expired sessions and their causes."""
    query = Query(request)
    cluster = require_whole_cluster(request)
    limit = read_limit(query)
    since = query.time("since") or 0
    until = query.time("until")
    client = to_zookeeper_notation(query.text("client"))
    before_id = query.integer("before")

    # One more than the limit shows whether there is a next page.
    losses = await read_losses(
        request, cluster, limit + 1, client=client, since=since, until=until, before_id=before_id
    )
    next_before = losses[limit - 1].id if len(losses) > limit else None

    visibility = get_visibility(request, cluster)
    harmless_sessions = await summarize_harmless_sessions(request, cluster, client)
    return Losses.from_object(
        visibility,
        losses=[LossJson.from_object(loss) for loss in losses[:limit]],
        next=next_before,
        not_checked=visibility.losses_check.reason if visibility.checked_since is None else None,
        not_closed=0 if harmless_sessions is None else harmless_sessions.session_count,
    )
