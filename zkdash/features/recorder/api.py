"""Recorded changes of znodes as JSON: /api/v1/clusters/{name}/changes."""

from __future__ import annotations

from typing import Annotated, Literal

from aiohttp import web

from zkdash.features.recorder.changes import Change, Operation
from zkdash.features.recorder.pages import FILTERABLE_OPERATIONS, RECORDER, ChangeRow, parse_changes_query, read_changes
from zkdash.features.recorder.service import RecorderService
from zkdash.web.api import Fields, Flag, Id, Keywords, Limit, SessionId, Time, ZnodePath, get, read_limit
from zkdash.web.core.query import Query
from zkdash.web.core.visibility import require_cluster
from zkdash.znodes.data_view import encode_for_json
from zkdash.znodes.reader import ClusterReader


class ChangedValue(Fields):
    """Recorded data of a znode. Secrets are masked.

    data: The data: as text if it's valid UTF-8, otherwise in base64; null if there was none.
    encoding: The encoding of `data`; null without data.
    size: The size of the whole masked data in bytes.
    sha256: If `data` contains only the beginning: the SHA-256 of the whole masked data. Otherwise null.
    """

    data: str | None
    encoding: Literal["utf-8", "base64"] | None
    size: int
    sha256: str | None


class ChangeJson(Fields, source=Change):
    """A recorded change of a znode.

    id: The change's id. Later changes have higher ones.
    path: The znode's path.
    operation: What happened. set: its data was written. acl: its ACL was set; `value` and `version` are those of the
        ACL. seen: no change, but its data when recording began. children: so many children were created that zkdash
        only counted them.
    at: When it happened, or when zkdash noticed it.
    since: If the exact time is unknown: the change happened between this time and `at`. Otherwise null.
    zxid: The zxid of its transaction; null if unknown.
    version: The version of the data after the change; null if unknown.
    writes: How many writes this entry combines, or how many children were created. 0: it was removed when its session
        ended.
    client: The address and port of the client that made the change; null if unknown.
    session_id: The id of that client's session; null if unknown.
    ephemeral_owner: For an ephemeral znode: the id of the session that owns it. Otherwise null.
    value: The data after the change; null if unknown.
    before: The data before the change; null if unknown, or if the znode didn't exist.
    """

    client: str | None
    session_id: SessionId | None
    ephemeral_owner: SessionId | None
    value: ChangedValue | None
    before: ChangedValue | None


class ChangesGap(Fields):
    """A period in which changes may have been missed.

    from: When the gap started; null if recording only began at its end.
    to: When the gap ended; null if it's ongoing.
    path: The recorded subtree.
    """

    from_: Time | None
    to: Time | None


class Recording(Fields):
    """How zkdash currently records changes in the cluster.

    paths: The root paths of the recorded subtrees; empty if recording is off.
    by: watches: zkdash sets watches and reads the znodes that have changed. transactions: it receives every transaction
        as an observer of the ensemble.
    server: The server that sends the transactions to zkdash, host:port; null for none.
    problems: What isn't recorded, and why. Always empty if you may only see some znodes.
    """

    paths: list[str]
    by: Literal["watches", "transactions"]
    server: str | None
    problems: list[str]


class Changes(Fields):
    """Recorded changes of znodes, and the gaps in the record.

    changes: The changes that match the filters, newest first.
    gaps: The gaps in the period of the listed changes.
    next: The value of `before` for the next page; null on the last page.
    """

    recording: Recording
    changes: list[ChangeJson]
    gaps: list[ChangesGap]
    next: int | None


class ChangesQuery(Fields):
    """The filters of the list of changes.

    path: Only the znode with this path, and those below it.
    only: 1: only the znode itself, not those below it.
    client: Only changes by clients whose address begins with this text, or by the session with this id, such as 0x1a.
    operation: Only these operations: repeated, or separated by commas.
    from: Start time (inclusive), in ISO 8601. UTC unless it has a time zone.
    to: Only before this time.
    before: Only changes with a lower id.
    limit: The maximum number of changes.
    """

    path: ZnodePath
    only: Flag
    operation: list[Annotated[str, Keywords(enum=list(FILTERABLE_OPERATIONS))]]
    before: Id
    limit: Limit


@get("/api/v1/clusters/{name}/changes", tag="clusters", query=ChangesQuery)
async def list_changes(request: web.Request) -> Changes:
    """List recorded changes of znodes: who changed what, when, and the data before and after.

    zkdash records the subtrees that the cluster's option `record` names.
    """
    parameters = Query(request)
    parameters.flag("only")  # rejects an invalid value
    cluster = require_cluster(request)
    query, problems = parse_changes_query(cluster.name, request.query)
    if problems:
        raise web.HTTPBadRequest(text=" ".join(problems.values()))

    recorder = request.app[RECORDER]
    recording = _describe_recording(recorder, cluster)
    change_list = await read_changes(recorder, cluster, query, read_limit(parameters))
    return Changes(
        recording=recording,
        changes=[to_change_json(row) for row in change_list.changes],
        gaps=[ChangesGap.from_object(gap, **{"from": gap.since}, to=gap.until) for gap in change_list.gaps],
        next=change_list.changes[-1].change.id if change_list.has_more else None,
    )


def _describe_recording(recorder: RecorderService, cluster: ClusterReader) -> Recording:
    server = ""
    problems = []
    if cluster.may_see_all():  # problems may name znodes that are hidden from others
        server = recorder.get_observed_server(cluster.name)
        problems = recorder.list_problems(cluster.name)

    return Recording(
        paths=[path for path in cluster.config.record if cluster.may_list(path)],
        by="watches" if cluster.config.observer is None else "transactions",
        server=server or None,
        problems=problems,
    )


def to_change_json(row: ChangeRow) -> ChangeJson:
    """Return a change as JSON."""
    value_before = None
    if row.previous is not None and row.previous.operation is not Operation.DELETE:
        value_before = _to_changed_value(row.previous)

    change = row.change
    return ChangeJson.from_object(
        change,
        session_id=change.session,
        ephemeral_owner=change.owner,
        value=_to_changed_value(change),
        before=value_before,
    )


def _to_changed_value(change: Change) -> ChangedValue | None:
    if not change.was_value_recorded:
        return None
    data, encoding = encode_for_json(change.value)
    return ChangedValue(data=data, encoding=encoding, size=change.size, sha256=change.hash or None)
