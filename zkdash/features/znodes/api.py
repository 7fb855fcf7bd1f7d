"""Znodes as JSON: /api/v1/clusters/{name}/znodes, count and export."""

from __future__ import annotations

import asyncio
from collections.abc import Hashable
from dataclasses import replace
from http import HTTPStatus
from typing import Annotated, Any, Literal

from aiohttp import web
from cachetools import TTLCache
from kazoo.exceptions import NoNodeError
from kazoo.protocol.states import ZnodeStat

from zkdash.common.clock import format_iso_time
from zkdash.features.recorder.pages import RECORDER
from zkdash.features.recorder.restore import describe_unrecorded_children, to_exported_znodes
from zkdash.features.recorder.restore_page import (
    read_parents_with_unrecorded_children,
    read_requested_time,
    read_visible_state,
)
from zkdash.features.znodes.crawls import Run, asks_for_huge_lists
from zkdash.features.znodes.pages import CHILDREN_LISTER
from zkdash.features.znodes.view import parse_children_query
from zkdash.web.api import (
    UNMASK_DESCRIPTION,
    Fields,
    Flag,
    Id,
    Keywords,
    Limit,
    PathParameters,
    SessionId,
    Switch,
    ZnodePath,
    get,
    read_limit,
)
from zkdash.web.api.streams import has_disconnected, stream
from zkdash.web.core.audit import authorize_unmasking, write_audit_entry
from zkdash.web.core.query import Query, check_for_unknown_parameters
from zkdash.web.core.rendering import render
from zkdash.web.core.urls import with_query
from zkdash.web.core.visibility import require_cluster
from zkdash.znodes.children import ChildrenPage
from zkdash.znodes.data_view import encode_for_json
from zkdash.znodes.export import (
    CONTENT_TYPES,
    MAX_ZIPPED_ZNODES,
    ExportFormat,
    ExportOptions,
    export,
    export_known,
    refuse_huge_lists,
)
from zkdash.znodes.huge_lists import HugeListFound
from zkdash.znodes.masking import list_applied_rules
from zkdash.znodes.pages import ChildrenQuery, Match, Sort
from zkdash.znodes.reader import NAME_ONLY_STAT, ClusterReader
from zkdash.znodes.walk import TreeWalk
from zkdash.zookeeper import ClusterUnavailable, paths

MAX_WAIT_S = 3600
MAX_EXPORTS = 10
CONFIRMED_LIST_GROWTH = 1.1
"""By this factor, a list may be longer than the one that was confirmed, because a queue grows meanwhile."""
"""How many exports may run at once. Each buffers some MiB for its client."""
EXPORTS: web.AppKey[asyncio.Semaphore] = web.AppKey("exports")
ENDED_EXPORTS: web.AppKey[TTLCache[Hashable, TreeWalk]] = web.AppKey("ended_exports")
"""The exports that dialogs have started, by the reader's key and the dialog's ticket, once they have ended."""
MAX_ENDED_EXPORTS = 100
ENDED_EXPORT_TTL_S = 300
ZXID_DESCRIPTION = "A signed 64-bit number: epoch << 32 | counter."


class Stat(Fields):
    """The stat of a znode, as ZooKeeper returns it.

    ctime: When it was created, by a server's clock. ISO 8601, UTC.
    mtime: When its data was last changed, by a server's clock. ISO 8601, UTC.
    ctime_ms: `ctime` in milliseconds since 1970.
    mtime_ms: `mtime` in milliseconds since 1970.
    version: The version of its data: how often it was changed.
    cversion: The version of its list of children: how often it was changed.
    aversion: The version of its ACL: how often it was changed.
    ephemeral_owner: The id of the session that owns it; null if it isn't ephemeral.
    data_length: The size of its data in bytes.
    num_children: The number of its children.
    """

    czxid: Annotated[int, f"The zxid of the transaction that created the znode. {ZXID_DESCRIPTION}"]
    mzxid: Annotated[int, f"The zxid of the last change to its data. {ZXID_DESCRIPTION}"]
    pzxid: Annotated[int, f"The zxid of the last change to its list of children. {ZXID_DESCRIPTION}"]
    ctime: Annotated[str, format_iso_time]
    mtime: Annotated[str, format_iso_time]
    ctime_ms: int
    mtime_ms: int
    version: int
    cversion: int
    aversion: int
    ephemeral_owner: SessionId | None
    data_length: int
    num_children: int


class Child(Fields):
    """A child of a znode.

    name: The child's name.
    """


class ZnodeJson(Fields):
    """A znode with a page of its children.

    path: The znode's path.
    stat: Its stat; null if you may only see the znode's name and znodes below it.
    data: Its data: as text if it's valid UTF-8, otherwise in base64; null if it has none.
    encoding: The encoding of `data`; null without data.
    masked: The number of secrets in `data` that are masked.
    children: A page of its children, in the order of `sort`. Names are sorted by code point.
    matching: The number of children that match `filter`, on all pages.
    next: If sorted by name: the value of `after` for the next page; null on the last page.
    next_skip: If sorted in any other way: the value of `skip` for the next page; null on the last page.
    """

    stat: Stat | None
    data: str | None
    encoding: Literal["utf-8", "base64"] | None
    masked: int
    children: list[Child]
    matching: int
    next: str | None
    next_skip: int | None


class Count(Fields):
    """The number of znodes in a subtree.

    path: The path of the subtree's root.
    znodes: The number of znodes, including the root and those that zkdash may not read; null if unknown.
    """

    znodes: int | None


class AclEntryJson(Fields):
    """An entry of an ACL.

    scheme: The authentication scheme, such as world, digest or sasl.
    id: The id in that scheme. For digest, only the user's name, without the hash of the password.
    may: The permissions in words.
    """

    may: list[str]


class ExportedZnode(Fields, optional=("data", "encoding", "acl", "stat", "trouble", "masked")):
    """A znode in an export.

    path: The znode's path.
    data: Its data as text; null if it has none.
    encoding: Only if the data isn't valid UTF-8: `data` is in base64.
    acl: Its ACL.
    stat: Its stat, with the field names of ZooKeeper, such as ephemeralOwner.
    trouble: Only if the znode couldn't be read: the reason.
    masked: Only if secrets in `data` are masked: their number.
    """

    data: str | None
    encoding: Annotated[str, Keywords(const="base64")]
    acl: list[AclEntryJson]
    stat: dict[str, Any]
    masked: int


class MissingZnodes(Fields, optional=("children_of", "without_data")):
    """What an export doesn't contain.

    denied: The number of znodes that zkdash may not read. They are listed, but the znodes below them are missing.
    too_large: The number of znodes that are too large to read. They are listed without data.
    gone: The number of znodes that were deleted during the export.
    children_of: Only with `at` or `before`: the paths of znodes with missing children. So many were created at once
        that zkdash only counted them.
    without_data: Only with `at` or `before`: the number of znodes whose data is unknown or was too long to record.
    """

    denied: int
    too_large: int
    gone: int
    children_of: list[str]
    without_data: int


class ExportMasking(Fields):
    """The secrets that were replaced in an export, which therefore isn't a backup.

    secrets: The number of masked values in the data of all znodes.
    acl_hashes: The number of password hashes that were left out of ACLs.
    warning: The same in a sentence.
    """

    secrets: int
    acl_hashes: int


class Export(Fields, optional=("masking",)):
    """An exported subtree.

    cluster: The cluster's name.
    path: The path of the subtree's root.
    znodes: The znodes, parents before their children.
    masking: Only if secrets were replaced: how many.
    """

    znodes: list[ExportedZnode]
    missing: MissingZnodes
    masking: ExportMasking


class ZnodesParameters(Fields):
    """The parameters of a znode's URL.

    path: The znode's path, relative to the cluster's chroot path.
    filter: Only children whose names match this text.
    match: How `filter` is interpreted.
    sort: The sort order of the children; a minus means descending. All except name and -name read the stat of every
        child, and work for up to 1,000,000 children.
    after: If sorted by name: start after this name.
    skip: If sorted in any other way: skip this many children.
    limit: The maximum number of children.
    """

    path: ZnodePath
    match: Annotated[Match, Keywords(default=Match.TEXT)]
    sort: Annotated[Sort, Keywords(default=Sort.NAME)]
    skip: Id
    limit: Limit
    run: Run
    unmask: Annotated[Flag, UNMASK_DESCRIPTION]


@get(
    "/api/v1/clusters/{name}/znodes",
    tag="clusters",
    errors=[HTTPStatus.CONFLICT, HTTPStatus.SERVICE_UNAVAILABLE],
    query=ZnodesParameters,
)
async def get_znode(request: web.Request) -> ZnodeJson:
    """Get a znode: its data, its stat and a page of its children.

    If it has a huge number of children, the status is 409, unless `run` is `whole`.
    """
    query = Query(request)
    path = paths.from_text(query.text("path", "/"))
    children_query = parse_children_query(query)
    limit = read_limit(query)
    should_unmask = query.flag("unmask") and await authorize_unmasking(request, request.match_info["name"], path)
    cluster = require_cluster(request, unmask=should_unmask)

    (value, stat), listing = await asyncio.gather(
        cluster.data(path), _read_sorted_children(request, cluster, path, children_query, limit)
    )

    page = listing.page
    is_sorted_by_name = children_query.sort is Sort.NAME
    data, encoding = encode_for_json(value)
    return ZnodeJson(
        path=path,
        stat=None if stat is NAME_ONLY_STAT else stat_to_json(stat),
        data=data,
        encoding=encoding,
        masked=len(list_applied_rules(value)),
        children=[{"name": name} for name in page.names],
        matching=page.matching,
        next=page.next if is_sorted_by_name else None,
        next_skip=page.end if page.next is not None and not is_sorted_by_name else None,
    )


def stat_to_json(stat: ZnodeStat) -> Stat:
    return Stat.from_object(
        stat,
        ctime_ms=stat.ctime,
        mtime_ms=stat.mtime,
        ephemeral_owner=stat.ephemeralOwner,
        data_length=stat.dataLength,
        num_children=stat.numChildren,
    )


async def _read_sorted_children(
    request: web.Request, cluster: ClusterReader, path: str, children_query: ChildrenQuery, limit: int
) -> ChildrenPage:
    """Return the requested page of children, fully sorted. Raises 400 for an impossible order or filter, and 409."""
    children_query = replace(children_query, by_code_point=True)
    lister = request.app[CHILDREN_LISTER]
    may_list_huge = asks_for_huge_lists(request)
    stat = await (lister.reader.read_if_huge(cluster, path) if may_list_huge else cluster.stat(path))
    if stat is None:
        raise NoNodeError
    if cluster.is_huge(stat.numChildren) and not may_list_huge:
        raise _refuse_huge_list(HugeListFound(path, stat.numChildren))

    listing = await lister.page(cluster, path, children_query, limit, stat)
    while (listing.progress is not None or listing.page.is_unlisted) and not has_disconnected(request):
        if listing.page.is_unlisted:  # another huge list has displaced it while it was being sorted
            if not may_list_huge:
                raise _refuse_huge_list(HugeListFound(path, listing.page.total))
            stat = await lister.reader.read_if_huge(cluster, path)
        listing = await lister.page(cluster, path, children_query, limit, stat)
    if listing.problem:
        await cluster.stat(path)  # raises an error that says why
        raise web.HTTPBadRequest(text=listing.problem)
    return listing


def _refuse_huge_list(huge: HugeListFound) -> web.HTTPConflict:
    return web.HTTPConflict(text=f"{huge}. To list them anyway, add run=whole.")


@get("/api/v1/clusters/{name}/count", tag="clusters", errors=[HTTPStatus.SERVICE_UNAVAILABLE], query=PathParameters)
async def count_znodes(request: web.Request) -> Count:
    """Count the znodes in a subtree.

    The server counts them, so this is quick. It needs ZooKeeper 3.6 or later, and access to the whole subtree.
    """
    cluster = require_cluster(request)
    path = paths.from_text(Query(request).text("path", "/"))
    return Count(path=path, znodes=await cluster.count(path))


class ExportQuery(PathParameters):
    """The parameters of an export.

    format: The format of the file.
    stat: 0: leave out the stats.
    acl: 0: leave out the ACLs.
    wait: If the connection to the cluster is lost during the export: how many seconds to wait for it before giving up.
    at: Export the subtree as it was at this time, from recorded changes. ISO 8601, UTC unless it has a time zone. Stats
        and ACLs are left out, and secrets are always masked.
    before: Like `at`, but for the time just before a recorded deletion. Set it to the time of the deletion. If the
        znode was deleted together with its subtree, the export contains all of it.
    """

    format: Annotated[ExportFormat, Keywords(default=ExportFormat.JSON)]
    stat: Switch
    acl: Switch
    wait: Annotated[int, Keywords(minimum=0, maximum=MAX_WAIT_S, default=0)]
    unmask: Annotated[Switch, Keywords(default=0), UNMASK_DESCRIPTION]
    run: Run


@get(
    "/api/v1/clusters/{name}/export",
    tag="crawls",
    errors=[HTTPStatus.CONFLICT, HTTPStatus.SERVICE_UNAVAILABLE],
    query=ExportQuery,
    response_type=Export,
    other_content_types={
        "application/yaml": {"schema": {"type": "string"}},
        "application/zip": {"schema": {"type": "string", "format": "binary"}},
    },
)
async def export_subtree(request: web.Request) -> web.StreamResponse:
    """Export a subtree as a file.

    Identical subtrees result in identical files. YAML has the same structure as JSON. A zip contains a file for the
    data of each znode, and `znodes.jsonl` with everything else. If the connection to the cluster is lost, the response
    is cut off, and the file is invalid. A huge list of children gives the status 409, unless `run` is `whole`. At most
    10 exports run at once; for more, the status is 503.
    """
    try:
        return await _export(request)
    except HugeListFound as huge:
        raise _refuse_huge_list(huge) from None


async def download_export(request: web.Request) -> web.StreamResponse:
    """GET /clusters/{name}/export: like the API, but errors are pages, and it asks before a huge list.

    The dialog's checkbox `with_acl` overrides `acl`. `confirmed_children` is the size of list that was agreed to.
    The dialog sends a random `ticket`, and then asks with `skipped_by` what that export has skipped.
    """
    dialog_parameters = ["with_acl", "confirmed_children", "ticket", "skipped_by"]
    check_for_unknown_parameters(request, allowed=[*ExportQuery.types(), *dialog_parameters])
    if (ticket := Query(request).integer("skipped_by")) is not None:
        return _render_skipped_znodes(request, ticket)
    try:
        return await _export(request)
    except ClusterUnavailable as error:
        if "confirmed_children" not in request.query:
            raise
        # The usual page would repeat the request as soon as the server is back, and might crash it again.
        raise web.HTTPServiceUnavailable(
            text="The cluster didn't respond to the export. Check its servers' free heap before you try again."
        ) from error
    except HugeListFound as huge:
        cluster = require_cluster(request)
        return render(
            request,
            "znodes/export_refused.html",
            status=HTTPStatus.CONFLICT,
            current=cluster.name,
            cluster=cluster,
            path=paths.from_text(Query(request).text("path", "/")),
            huge=huge,
            confirmed_url=with_query(
                request.rel_url.raw_path, {**request.query, "confirmed_children": huge.child_count}
            ),
        )


def _render_skipped_znodes(request: web.Request, ticket: int) -> web.Response:
    """Return a dialog with what an export has skipped. The status is 202 until it has ended, and 204 for nothing."""
    cluster = require_cluster(request)
    walk = request.app[ENDED_EXPORTS].get((cluster.key, ticket))
    if walk is None:
        return web.Response(status=HTTPStatus.ACCEPTED)
    if not walk.first_skipped:
        return web.Response(status=HTTPStatus.NO_CONTENT)
    return render(request, "znodes/_export_skipped.html", walk=walk)


async def _export(request: web.Request) -> web.StreamResponse:
    """Raises HugeListFound."""
    query = Query(request)
    should_unmask = query.flag("unmask")
    path = paths.from_text(query.text("path", "/"))
    is_for_past_time = bool(query.text("at") or query.text("before"))
    if should_unmask and is_for_past_time:
        raise web.HTTPBadRequest(text="Secrets in recorded changes were masked before they were stored. Omit unmask.")
    if should_unmask:
        await authorize_unmasking(request, request.match_info["name"], path, "unmask-export")

    cluster = require_cluster(request, unmask=should_unmask)
    at = await read_requested_time(request.app[RECORDER], cluster, query, path)
    options = ExportOptions(
        cluster=cluster.name,
        path=path,
        format=query.choice("format", ExportFormat) or ExportFormat.JSON,
        stat=query.flag("stat", default=True),
        acl=query.flag("acl", default=True) or query.flag("with_acl"),
    )
    wait_s = query.integer("wait", default=0, minimum=0, maximum=MAX_WAIT_S)

    export_slots = request.app[EXPORTS]
    if export_slots.locked():
        raise web.HTTPServiceUnavailable(
            text=f"{MAX_EXPORTS} exports are already running. Try again when one finishes."
        )
    async with export_slots:
        if at is not None:
            return await _stream_recorded_export(request, cluster, replace(options, stat=False, acl=False), at)
        return await _stream_live_export(request, cluster, options, wait_s)


async def _stream_recorded_export(
    request: web.Request, cluster: ClusterReader, options: ExportOptions, at: int
) -> web.StreamResponse:
    """Export what was recorded."""
    recorder = request.app[RECORDER]
    if reason_if_unknown := await recorder.explain_unknown_state(cluster.name, options.path, at, cluster.may_list):
        raise web.HTTPNotFound(text=reason_if_unknown)

    changes = await read_visible_state(recorder, cluster, options.path, at)
    incomplete_parents = await read_parents_with_unrecorded_children(recorder, cluster, options.path, at, changes)
    znodes = to_exported_znodes(changes)
    if not znodes and incomplete_parents:
        raise web.HTTPNotFound(text=describe_unrecorded_children(incomplete_parents))
    if not znodes:
        raise web.HTTPNotFound(text=f"{options.path} didn't exist at that time.")

    await write_audit_entry(request, "export", options.path, cluster=cluster.name, format=str(options.format))
    return await stream(
        request, CONTENT_TYPES[options.format], export_known(znodes, options, incomplete_parents), options.file_name
    )


async def _stream_live_export(
    request: web.Request, cluster: ClusterReader, options: ExportOptions, wait_s: float
) -> web.StreamResponse:
    ticket = Query(request).integer("ticket")
    confirmed_children = Query(request).integer("confirmed_children", default=0)
    # Somebody who sees only some children has agreed to "at least" so many. A limit would reveal the real number.
    is_open_ended = confirmed_children > 0 and not cluster.may_see_all(options.path)
    bulk_reader = cluster.bulk(whole=asks_for_huge_lists(request) or is_open_ended)
    bulk_reader.max_children = max(bulk_reader.max_children, confirmed_children * CONFIRMED_LIST_GROWTH)

    if options.format is ExportFormat.ZIP:
        znode_count = await bulk_reader.count_subtree(options.path)
        if znode_count is not None and znode_count > MAX_ZIPPED_ZNODES:
            raise web.HTTPBadRequest(
                text=f"A zip can hold at most {MAX_ZIPPED_ZNODES:,} znodes. Use json or yaml, or a smaller subtree."
            )

    await refuse_huge_lists(bulk_reader, options.path)
    await write_audit_entry(request, "export", options.path, cluster=cluster.name, format=str(options.format))
    walk = TreeWalk(bulk_reader, options.path, data=True, acls=options.acl)
    pieces = export(bulk_reader, options, walk, wait_s)
    response = await stream(request, CONTENT_TYPES[options.format], pieces, options.file_name)
    if ticket is not None:
        request.app[ENDED_EXPORTS][cluster.key, ticket] = walk
    return response
