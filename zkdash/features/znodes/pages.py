"""The page of a znode: GET /clusters/{name}/znodes/..., /holder and /watchers."""

from __future__ import annotations

import asyncio
import enum
import re
from collections.abc import AsyncGenerator
from contextlib import aclosing, suppress
from dataclasses import replace
from typing import Any
from urllib.parse import quote

from aiohttp import web
from kazoo.exceptions import NoAuthError, NoNodeError
from kazoo.protocol.states import ZnodeStat

from zkdash.common.clock import now_ms
from zkdash.common.invisible import escape_invisible, escape_surrogates
from zkdash.common.moments import MomentName, is_moment
from zkdash.features.znodes.view import (
    MAX_FILTER_CHARS,
    MISSING_AS_PAGE,
    MISSING_IN_PANE,
    NOT_LIVE,
    Tab,
    ZnodeQuery,
    build_live_url,
    read_znode_context,
)
from zkdash.features.znodes.watched import WATCHED_ZNODES, ZnodeNotice, ZnodeSnapshot, build_news_context
from zkdash.web.components.applications import render_znode_purpose
from zkdash.web.core import CHILDREN, SERVER_QUERIES, ZKDASH, urls
from zkdash.web.core.audit import authorize_unmasking
from zkdash.web.core.elements import is_live_update, mark_outdated, render_again
from zkdash.web.core.failures import Failure, to_failure
from zkdash.web.core.permissions import get_policy, is_for_share_link
from zkdash.web.core.query import Query
from zkdash.web.core.rendering import is_partial, render
from zkdash.web.core.team_view import NOT_IN_VIEW, current_team_view
from zkdash.web.core.visibility import require_cluster, require_znode, visible_to
from zkdash.web.core.words import OPERATIONS
from zkdash.znodes import data_view
from zkdash.znodes.children import ChildrenLister, ChildrenReader, TreeLevel, add_summaries
from zkdash.znodes.commands import commands
from zkdash.znodes.data_view import Charset
from zkdash.znodes.pages import ChildrenQuery
from zkdash.znodes.reader import ClusterReader
from zkdash.znodes.stat import decoded_url
from zkdash.zookeeper import ClusterUnavailable, InvalidPath, ReplyTooLarge, paths

CHILDREN_LISTER: web.AppKey[ChildrenLister] = web.AppKey("lister")
SORTING_REFRESH_INTERVAL_S = 0.3
"""How often an open list of children is rendered again while it's being sorted."""
MAX_COMPLETIONS = 20
CHARSET_COOKIE = "zkdash-charset"
CHARSET_COOKIE_MAX_AGE_S = 400 * 86_400
"""The lifetime of the charset cookie: the maximum that browsers allow."""
MAX_COOKIE_PATH_CHARS = 1024
MAX_FILE_NAME_CHARS = 100
READ_ERRORS = (NoNodeError, NoAuthError, ClusterUnavailable, InvalidPath, ReplyTooLarge)
UNSAFE_IN_FILE_NAMES = re.compile(r"[^\w.-]+", re.ASCII)
URL_IN_PATH = re.compile(r"/(?P<scheme>[\w+.-]+):/(?P<server>[\w.:-]*)")
"""The beginning of a URL that was typed as a name. A path has lost one of the two slashes."""


class TreeSide(enum.StrEnum):
    """Where new rows are inserted into the tree."""

    BEFORE = "before"
    MORE = "more"


async def show_znode(request: web.Request) -> web.StreamResponse:
    """GET /clusters/{name}/znodes/{path}: the page, only the znode for htmx, or one level of the tree.

    `?path=/a/b` (sent by the path bar) redirects to that znode's page; with `complete=1` it returns completions.
    `?raw=1` returns the data as a file (`opened=1`: decompressed), `?text=1` as plain text in one view.
    `?list=1` reads a huge list of children, and redirects to it.
    """
    query = Query(request)
    cluster = require_cluster(request)
    if "complete" in query:
        return await render_completions(request, cluster, query.text("path").strip())
    if "path" in query:
        raise web.HTTPSeeOther(urls.url_for_znode(cluster.name, paths.from_text(query.text("path").strip())))

    path = parse_znode_path(request)
    if is_live_update():
        return await render_znode_update(request, cluster, path, ZnodeQuery.parse(query))
    if query.flag("unmask") and await authorize_unmasking(request, cluster.name, path):
        cluster = require_cluster(request, unmask=True)

    try:
        return await _respond_in_requested_form(request, cluster, path, query)
    except NoNodeError:
        return await render_missing_znode(request, cluster, path)


async def _respond_in_requested_form(
    request: web.Request, cluster: ClusterReader, path: str, query: Query
) -> web.Response:
    """Return a znode in the form that the query asks for. Raises NoNodeError."""
    if query.flag("raw"):
        return await send_as_file(cluster, path, decompress=query.flag("opened"))
    if query.flag("text"):
        return await send_as_text(cluster, path, apply_charset_cookie(request, ZnodeQuery.parse(query)))
    if query.flag("list"):
        await _read_huge_list(request, cluster, path)
        raise web.HTTPSeeOther(urls.with_query(urls.url_for_znode(cluster.name, path), {"tab": Tab.CHILDREN}))
    if side := query.choice("tree", TreeSide):
        return await render_tree_level(request, cluster, path, side)

    response = await render_znode_page(request, cluster, path, apply_charset_cookie(request, ZnodeQuery.parse(query)))
    if charset := query.choice("charset", Charset):
        remember_charset(response, cluster.name, path, charset)
    return response


async def _read_huge_list(request: web.Request, cluster: ClusterReader, path: str) -> None:
    if current_team_view() is not None or is_for_share_link(request):
        raise web.HTTPNotFound(text=NOT_IN_VIEW)

    # The page of that error would repeat the request as soon as the server is back, and might crash it again.
    with suppress(ClusterUnavailable):
        await request.app[CHILDREN].read_if_huge(cluster, path)


def apply_charset_cookie(request: web.Request, query: ZnodeQuery) -> ZnodeQuery:
    """Return the query with the charset last chosen for this part of the tree, unless the URL has one."""
    # Browsers send the cookie of the longest path first, and aiohttp would keep the last one.
    cookie = re.search(rf"(?:^|;) *{CHARSET_COOKIE}=(?P<charset>[\w-]+)", request.headers.get("Cookie", ""))
    if query.charset is not None or cookie is None or cookie["charset"] not in list(Charset):
        return query
    return replace(query, charset=Charset(cookie["charset"]))


def remember_charset(response: web.Response, cluster: str, path: str, charset: Charset) -> None:
    """Store the charset in a cookie for a znode, its siblings and everything below them."""
    parent_url = urls.url_for_znode(cluster, paths.parent(path) or "/").rstrip("/")
    if len(parent_url) <= MAX_COOKIE_PATH_CHARS:
        response.set_cookie(
            CHARSET_COOKIE, charset, max_age=CHARSET_COOKIE_MAX_AGE_S, path=parent_url, httponly=True, samesite="Lax"
        )


async def render_znode_page(
    request: web.Request, cluster: ClusterReader, path: str, znode_query: ZnodeQuery
) -> web.Response:
    """Return the whole page, or only the znode for htmx. Raises the same exceptions as reading the znode."""
    htmx_target = request.headers.get("HX-Target", "") if is_partial(request) else ""
    if htmx_target.endswith("#missing"):  # it has been created, and the page that said it was missing has no tree
        return web.Response(headers={"HX-Refresh": "true"})

    tree_levels = None
    if htmx_target.endswith("#node"):
        template = "znodes/_node.html"
        value, znode_stat = await cluster.data(path)
    else:
        template = "znodes/page.html"
        (value, znode_stat), tree_levels = await asyncio.gather(
            cluster.data(path), _read_tree(request, cluster, path, znode_query)
        )

    url_parameters = Query(request)
    has_only_children = not value and znode_stat.numChildren > 0
    begins_with_children = has_only_children if cluster.may_see(path) else not is_for_share_link(request)
    if begins_with_children and "tab" not in url_parameters:
        znode_query = replace(znode_query, tab=Tab.CHILDREN)

    context = await read_znode_context(
        request.app[CHILDREN_LISTER], cluster, path, znode_query, value=value, znode_stat=znode_stat
    )
    context |= build_heading_context(request, cluster, path, znode_stat)
    if url_parameters.flag("unmask"):
        context["unmasked"] = True
        context["node_live_url"] = NOT_LIVE  # because each unmasked view is audited

    # Only the znode's pane has a websocket, not the page as a whole: its URL changes with the tab and with the znode.
    return render(request, template, **context, tree_levels=tree_levels, live_page=NOT_LIVE)


def build_heading_context(
    request: web.Request, cluster: ClusterReader, path: str, znode_stat: ZnodeStat
) -> dict[str, Any]:
    """Return the context for a znode's facts and menu: its purpose, and the ways to change it in other tools."""
    dashboard = request.app[ZKDASH]
    server_path = paths.server_path(cluster.config.path, path)
    ensemble = dashboard.ensemble.latest(cluster.name)
    return {
        "is_keeper": ensemble is not None and any(sample.is_from_keeper for sample in ensemble.samples.values()),
        "about": render_znode_purpose(dashboard.apps.latest(cluster.name), cluster, path),
        "commands": commands(cluster.connection_string, server_path, znode_stat.version),
        "version": znode_stat.version,
        "is_shared": is_for_share_link(request),
        "shows_whole_values": is_for_share_link(request) and get_policy(request).details,
        "editor": build_editor_url(dashboard.config.web.editor, cluster.name, server_path),
    }


def build_editor_url(url_template: str, cluster: str, path: str) -> str:
    """Return the URL of a znode in the tool that [web] editor names; empty for none."""
    return url_template.replace("{cluster}", quote(cluster, safe="")).replace("{path}", quote(path))


async def render_znode_update(
    request: web.Request, cluster: ClusterReader, path: str, query: ZnodeQuery
) -> web.Response:
    """Return what changes on an open page. If the znode can't be read, that's only what has happened to it."""
    if shown_as_missing := Query(request).text("seen"):
        is_in_znode_pane = shown_as_missing == MISSING_IN_PANE
        return await _render_update_of_missing_znode(request, cluster, path, is_in_znode_pane=is_in_znode_pane)

    snapshot, notice = await _find_latest_state(request, cluster, path)
    if notice.read_error:
        mark_outdated()
    news_context = await build_news_context(notice, snapshot, query)
    is_unreadable_now = notice.deleted or bool(notice.read_error)
    if snapshot is None or snapshot.stat is None or is_unreadable_now:
        return render(request, "znodes/_update.html", stat=None, **news_context)

    context = await read_znode_context(
        request.app[CHILDREN_LISTER],
        cluster,
        path,
        query,
        value=snapshot.value,
        znode_stat=snapshot.stat,
        line_notes=news_context["line_notes"],
    )
    context |= build_heading_context(request, cluster, path, snapshot.stat)
    is_sorting_children = context["listing"] is not None and context["listing"].progress
    if is_sorting_children:
        render_again(SORTING_REFRESH_INTERVAL_S)
    return render(request, "znodes/_update.html", **context | news_context)


async def _render_update_of_missing_znode(
    request: web.Request, cluster: ClusterReader, path: str, *, is_in_znode_pane: bool
) -> web.Response:
    """Tell the open page of a missing znode whether it has been created."""
    exists = await cluster.exists(path)
    znode_url = urls.url_for_znode(cluster.name, path)
    return render(
        request, "znodes/_update_missing.html", exists=exists, url=znode_url, is_in_znode_pane=is_in_znode_pane
    )


async def _find_latest_state(
    request: web.Request, cluster: ClusterReader, path: str
) -> tuple[ZnodeSnapshot | None, ZnodeNotice]:
    """Return what the watch knows of a znode, or read it if there is no watch yet."""
    watched = request.app[WATCHED_ZNODES].get(request, path)
    if watched is not None and watched.snapshot is not None:
        return watched.snapshot, watched.notice

    notice = ZnodeNotice() if watched is None else watched.notice
    try:
        value, znode_stat = await cluster.data(path)
    except NoNodeError:
        return None, ZnodeNotice(at=now_ms(), deleted=True)
    return ZnodeSnapshot(value, znode_stat), notice


async def _read_tree(
    request: web.Request, cluster: ClusterReader, path: str, query: ZnodeQuery
) -> tuple[TreeLevel, ...]:
    after_name = "" if query.children.filter else query.children.after  # the tree isn't filtered
    levels = await request.app[CHILDREN].read_tree_levels(cluster, path, after_name)
    return await add_summaries(cluster, levels)


async def render_tree_level(request: web.Request, cluster: ClusterReader, path: str, side: TreeSide) -> web.Response:
    """Return a page of a znode's children as rows of the tree, optionally filtered. An error is shown as a row."""
    query = Query(request)
    after = query.text("after")
    children_query = ChildrenQuery(filter=query.text("filter")[:MAX_FILTER_CHARS], after=after)
    context: dict[str, Any] = {"cluster": cluster, "path": path, "side": side}
    try:
        listing = await request.app[CHILDREN_LISTER].page(cluster, path, children_query)
    except READ_ERRORS as error:
        failure = to_failure(error, request)
        return render(request, "znodes/_trouble.html", status=failure.status, failure=failure, after=after, **context)
    (level,) = await add_summaries(cluster, (TreeLevel(path, listing.page),))
    return render(request, "znodes/_rows.html", branch=level, ends=(side,), **context)


async def render_completions(request: web.Request, cluster: ClusterReader, typed_path: str) -> web.Response:
    """Return completions for a partly typed path, as HTML options."""
    parent, _, prefix = typed_path.rpartition("/")
    try:
        path = paths.from_text(parent)
        page, _ = await request.app[CHILDREN].page(cluster, path, limit=MAX_COMPLETIONS, prefix=prefix)
        completed_paths = [paths.join(path, name) for name in page.names]
    except READ_ERRORS:
        completed_paths = []
    return render(request, "znodes/_completions.html", paths=completed_paths)


async def send_as_file(cluster: ClusterReader, path: str, *, decompress: bool) -> web.Response:
    """Return the data, decompressed if `decompress`, as a file that browsers neither run nor display."""
    value, _ = await cluster.data(path)
    if value is None:
        raise web.HTTPNotFound(text="This znode has no data to download.")
    if decompress:
        value = await asyncio.to_thread(data_view.decompress, value)

    file_name = UNSAFE_IN_FILE_NAMES.sub("_", paths.last_name(path))[:MAX_FILE_NAME_CHARS].strip(".") or "znode"
    headers = {"Content-Disposition": f'attachment; filename="{file_name}"', "X-Content-Type-Options": "nosniff"}
    return web.Response(body=value, content_type="application/octet-stream", headers=headers)


async def send_as_text(cluster: ClusterReader, path: str, query: ZnodeQuery) -> web.Response:
    """Return a znode's full data as plain text, in the selected view."""
    value, _ = await cluster.data(path)
    if value is None:
        raise web.HTTPNotFound(text="This znode has no data.")
    text = await asyncio.to_thread(data_view.to_text, value, query.view, query.codec)
    body = escape_surrogates(text).encode()
    return web.Response(
        body=body, content_type="text/plain", charset="utf-8", headers={"X-Content-Type-Options": "nosniff"}
    )


async def render_missing_znode(request: web.Request, cluster: ClusterReader, path: str) -> web.Response:
    """Return a 404 with a link to the nearest existing parent. The page shows the znode as soon as it's created.

    A znode that the user may not see gets the same response, but never appears. A team view says that it lacks the
    path, whether that exists or not.
    """
    nearest_ancestor = await request.app[CHILDREN].find_existing_ancestor(cluster, path)
    shows_past_moment = is_moment(cluster.name)  # the URL names a time in the cluster's past
    detail = f"{escape_invisible(path)} doesn't exist, or it has just been deleted."
    is_outside_view = current_team_view() is not None and not cluster.may_list(path)
    if is_outside_view:
        detail = f"{escape_invisible(path)} isn't part of this view."
    elif shows_past_moment:
        detail = f"{escape_invisible(path)} didn't exist at this point in time."
    elif path == "/":
        detail = f"The path configured for this cluster, {cluster.config.path}, doesn't exist."

    is_in_znode_pane = is_partial(request)
    live_url = build_live_url(cluster.name, path, {"seen": MISSING_IN_PANE if is_in_znode_pane else MISSING_AS_PAGE})
    return render(
        request,
        "znodes/_missing.html" if is_in_znode_pane else "znodes/missing_page.html",
        status=404,
        cluster=cluster,
        failure=Failure(404, "Znode not found", detail),
        ways_back=[
            *await _list_links_to_encoded_names(request.app[CHILDREN], cluster, path, nearest_ancestor),
            *_list_links_to_files(request, cluster, path),
            *_list_links_from_missing_znode(cluster, path, nearest_ancestor),
        ],
        node_live_url=NOT_LIVE if shows_past_moment or is_outside_view else live_url,
        live_page=NOT_LIVE,
    )


async def _list_links_to_encoded_names(
    children: ChildrenReader, cluster: ClusterReader, path: str, parent: str
) -> list[tuple[str, str]]:
    """Return a link to the child of `parent` that pages show as the rest of `path`, because its name encodes a URL."""
    rest = path.removeprefix(parent.rstrip("/"))
    url = URL_IN_PATH.match(rest)
    if url is None:
        return []

    prefix = quote(f"{url['scheme']}://{url['server']}", safe="")
    try:
        page, _ = await children.page(cluster, parent, prefix=prefix)
    except READ_ERRORS:
        return []

    for name in page.names:
        if re.sub("/+", "/", f"/{decoded_url(name)}").rstrip("/") == rest:
            return [
                (
                    "Open the znode whose name encodes this URL",
                    urls.url_for_znode(cluster.name, paths.join(parent, name)),
                )
            ]
    return []


def _list_links_to_files(request: web.Request, cluster: ClusterReader, path: str) -> list[tuple[str, str]]:
    """Return links to a znode's history in the cluster's snapshots and logs, which may show who has deleted it."""
    if is_moment(cluster.name) or current_team_view() is not None:
        return []

    links = []
    for folder in request.app[ZKDASH].config.folders:
        is_of_cluster = folder.cluster in (cluster.name, *cluster.config.former_names)
        if is_of_cluster and visible_to(request).clusters.sees(
            str(MomentName(cluster=cluster.name, folder=folder.name, key=0))
        ):
            url = urls.with_query(urls.url_for("/files"), {"folder": folder.name, "path": path, "only": 1})
            links.append((f"History in {folder.name}", url))
    return links


def _list_links_from_missing_znode(cluster: ClusterReader, path: str, nearest_ancestor: str) -> list[tuple[str, str]]:
    """Return the text and the URL of each link on the page of a missing znode."""
    cluster_url = urls.url_for_cluster(cluster.name)
    history_url = urls.with_query(f"{cluster_url}/changes", {"path": path, "only": 1})
    shows_past_moment = is_moment(cluster.name)  # the URL names a time in the cluster's past

    links = []
    if shows_past_moment:
        links.append(("History", history_url))
    elif cluster.config.record and current_team_view() is None:
        links.append(("Recorded changes", history_url))
    if path != "/":
        links.append(
            (f"Up to {escape_invisible(nearest_ancestor)}", urls.url_for_znode(cluster.name, nearest_ancestor))
        )
        search = {"name": paths.last_name(path).strip(), "cluster": cluster.name, "run": "again"}
        links.append(("Search for this name", urls.with_query(urls.url_for("/search"), search)))
    if not shows_past_moment:
        links.append((f"Summary of {cluster.label}", cluster_url))
    links.append(("All clusters", urls.url_for("/")))
    return links


async def follow_znode(request: web.Request) -> AsyncGenerator[None]:
    """Yield whenever the znode of an open page has changed."""
    async with aclosing(request.app[WATCHED_ZNODES].follow(request, parse_znode_path(request))) as changes:
        async for _ in changes:
            yield


def parse_znode_path(request: web.Request) -> str:
    """Return the znode's path in the URL. Raises InvalidPath, or a redirect if the URL has extra slashes."""
    _nothing, tree_url, encoded_path = re.split("^(.*?/clusters/[^/]+/[^/]+)", request.rel_url.raw_path)
    path = paths.from_url(encoded_path)

    has_extra_slashes = "//" in encoded_path or (encoded_path.endswith("/") and encoded_path != "/")
    if has_extra_slashes:
        canonical_url = tree_url + paths.to_url(path)
        if request.query:
            canonical_url += f"?{request.rel_url.raw_query_string}"
        raise web.HTTPPermanentRedirect(canonical_url)
    return path


async def show_holder(request: web.Request) -> web.Response:
    """GET /clusters/{name}/holder?path=: the session that owns an ephemeral znode."""
    cluster, path = require_znode(request)
    report = await request.app[SERVER_QUERIES].find_owner(cluster, path)
    template = "znodes/_holder.html" if is_partial(request) else "znodes/holder_page.html"
    return render(request, template, cluster=cluster, path=path, report=report, operations=OPERATIONS)


async def show_watchers(request: web.Request) -> web.Response:
    """GET /clusters/{name}/watchers?path=: the sessions that watch a znode."""
    cluster, path = require_znode(request)
    report = await request.app[SERVER_QUERIES].find_watchers(cluster, path)
    template = "znodes/_watchers.html" if is_partial(request) else "znodes/watchers_page.html"
    return render(request, template, cluster=cluster, path=path, report=report)
