"""The time line of the transactions in a server's files, from which people choose a moment: GET /files."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import cast

from aiohttp import web
from markupsafe import Markup

from zkdash.access.permissions import ZnodePermissions
from zkdash.common.moments import LOADED, MomentKey
from zkdash.features.files.links import Links
from zkdash.features.files.messages import Failure, Filters, FindZxid, ListTransactions
from zkdash.features.files.opening import (
    WORKERS,
    find_visible_source,
    is_visible,
    open_worker,
    respond_with_failure,
    wait_until_open,
)
from zkdash.features.files.service import Worker
from zkdash.features.files.sources import Source, list_sources
from zkdash.web.core import ZKDASH
from zkdash.web.core.query import Query
from zkdash.web.core.rendering import fragment, render
from zkdash.web.core.visibility import get_permissions_key, visible_to
from zkdash.znodes.reader import ClusterReader
from zkdash.zookeeper import paths

PARAMETERS = ("folder", "path", "only", "deletions", "range", "from", "to", "before", "compare", "at", "reload")


async def show(request: web.Request) -> web.Response:
    """GET /files?folder=&path=&only=&deletions=&from=&to=&before=&compare=

    Without `folder`, it lists the folders. `at` leads to the moment at that time, and `reload=1` reads the files again.
    `range` comes with the form for a custom range, and has no effect.
    """
    query = Query(request, PARAMETERS)
    if not query.text("folder"):
        all_links = [Links(source) for source in _list_visible_sources(request)]
        return render(request, "files/index.html", all_links=all_links)

    source = find_visible_source(request, query.text("folder"))
    if source is None:
        raise web.HTTPNotFound(text="No files with this name are configured.")
    compare: MomentKey | None = LOADED if query.text("compare") == LOADED else _parse_zxid(query, "compare")
    links = Links(source, _parse_filters(query), compare=compare)
    requested_time = query.time("at")

    worker = open_worker(request, source, key=None)
    if query.flag("reload"):
        request.app[WORKERS].close(worker)
        raise web.HTTPSeeOther(links.time_line_url())

    with worker.keep_open():
        progress_or_failure = await wait_until_open(request, worker)
        if progress_or_failure is not None:
            return progress_or_failure
        if requested_time is not None:
            return await _redirect_to_moment(request, worker, links, requested_time)
        return await _show_time_line(request, worker, links, query)


async def _redirect_to_moment(request: web.Request, worker: Worker, links: Links, time_ms: int) -> web.Response:
    zxid = await worker.ask(FindZxid(time_ms))
    if isinstance(zxid, Failure):
        return respond_with_failure(request, links.source, zxid)
    raise web.HTTPSeeOther(links.moment_url(cast(int, zxid), links.filters.path))


async def _show_time_line(request: web.Request, worker: Worker, links: Links, query: Query) -> web.Response:
    archive_facts = worker.result
    page = await worker.ask(_build_transactions_request(request, links))
    if isinstance(page, Failure):
        return respond_with_failure(request, links.source, page)

    return render(
        request,
        "files/time_line.html",
        source=links.source,
        facts=archive_facts,
        page=page,
        filters=links.filters,
        links=links,
        unfiltered_url=replace(links, filters=Filters()).time_line_url(),
        typed={name: query.text(name) for name in ("path", "from", "to")},
    )


async def render_section(request: web.Request, cluster: ClusterReader) -> Markup:
    """Link from a cluster's page to its files."""
    sources = _list_visible_sources(request)
    all_links = [Links(source) for source in sources if source.cluster_name == cluster.name]
    return fragment("files/_section.html", all_links=all_links) if all_links else Markup()


def _list_visible_sources(request: web.Request) -> list[Source]:
    return [source for source in list_sources(request.app[ZKDASH].config) if is_visible(request, source)]


def _parse_filters(query: Query) -> Filters:
    return Filters(
        path=paths.from_text(query.text("path").strip() or "/"),
        only=query.flag("only"),
        deletions=query.flag("deletions"),
        since=query.time("from"),
        until=query.time("to"),
        before=_parse_zxid(query, "before"),
    )


def _parse_zxid(query: Query, parameter: str) -> int | None:
    text = query.text(parameter)
    if not text:
        return None
    if not re.fullmatch("0x[0-9a-f]{1,16}", text):
        raise web.HTTPBadRequest(text=f"The parameter {parameter} must be a zxid, such as 0x2a00000c40.")
    return int(text, 16)


def _build_transactions_request(request: web.Request, links: Links) -> ListTransactions:
    source = links.source
    permissions = ZnodePermissions(get_permissions_key(request), source.name_for_permissions)
    cluster = visible_to(request).clusters.get(source.cluster_name)
    sees_sessions = permissions.sees_whole("/") if cluster is None else cluster.may_see_clients()
    return ListTransactions(
        filters=links.filters, root=source.root, permissions=permissions, sees_sessions=sees_sessions
    )
