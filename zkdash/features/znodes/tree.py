"""Live updates of the tree of znodes: GET /clusters/{name}/tree."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator
from dataclasses import dataclass, replace
from functools import partial

from aiohttp import web
from kazoo.exceptions import NoAuthError, NoNodeError
from markupsafe import Markup

from zkdash.common.tasks import Wakeup, later
from zkdash.features.znodes.crawls import is_short_number
from zkdash.features.znodes.watched import keep_watching
from zkdash.web.core import CHILDREN
from zkdash.web.core.elements import mark_outdated
from zkdash.web.core.query import Query
from zkdash.web.core.rendering import fragment, render
from zkdash.web.core.visibility import require_cluster, visible_to
from zkdash.znodes.children import ChildrenReader, TreeLevel, add_summaries
from zkdash.znodes.pages import count_names_before, find_page_after, sort_naturally
from zkdash.znodes.reader import ClusterReader
from zkdash.zookeeper import ClusterUnavailable, ReplyTooLarge, paths

MAX_BRANCHES = 50
MAX_ROWS_PER_BRANCH = 1000
"""static/js/znodes/tree-live.js keeps within both limits."""
MAX_LIVE_CHILDREN = 10_000
"""If a znode has more children, reading their names after each change would cost the cluster too much."""
MIN_UPDATE_INTERVAL_S = 1.0


@dataclass(frozen=True, slots=True)
class OpenBranch:
    """An expanded znode of an open tree. It shows up to `max_rows` children, beginning with `first_name`.

    `text` is how the browser wrote it: "SIZE,FIRST/PATH", with the names encoded as in the URLs of znodes.
    """

    text: str
    path: str
    first_name: str
    max_rows: int


async def show_branches(request: web.Request) -> web.Response:
    """GET /clusters/{name}/tree?branch=&branch=: the present rows of these branches, for an open page of a znode."""
    cluster = require_cluster(request)
    rows_by_branch = {}
    try:
        for branch in parse_branches(request):
            rows_by_branch[branch.text] = await render_branch_rows(request.app[CHILDREN], cluster, branch)
    except ClusterUnavailable:
        mark_outdated()  # the selected znode says why
    return render(request, "znodes/_update_tree.html", cluster=cluster, rows_by_branch=rows_by_branch)


async def follow_branches(request: web.Request) -> AsyncGenerator[None]:
    """Watch the branches of an open tree, and yield after one of them has changed."""
    wakeup = Wakeup(later)
    find_cluster = partial(find_current_cluster, request)
    watch_tasks = [
        asyncio.create_task(keep_watching(find_cluster, branch.path, wakeup.wake)) for branch in parse_branches(request)
    ]
    try:
        while True:
            await wakeup.sleep()
            yield
            await asyncio.sleep(MIN_UPDATE_INTERVAL_S)
    finally:
        for task in watch_tasks:
            task.cancel()


def find_current_cluster(request: web.Request) -> ClusterReader | None:
    """Return the cluster in the URL, which a reload may have replaced or removed."""
    return visible_to(request).clusters.get(request.match_info["name"])


def parse_branches(request: web.Request) -> list[OpenBranch]:
    """Return the branches in the URL. Raises 400 and InvalidPath."""
    texts = Query(request, ("branch",)).fields().get("branch", [])
    if len(texts) > MAX_BRANCHES:
        raise web.HTTPBadRequest(text=f"Specify at most {MAX_BRANCHES} branches.")
    return [parse_branch(text) for text in texts]


def parse_branch(text: str) -> OpenBranch:
    """Parse "SIZE,FIRST/PATH". Raises 400 and InvalidPath."""
    size_text, _, encoded_names = text.partition(",")
    encoded_first, slash, encoded_path = encoded_names.partition("/")
    is_size_valid = is_short_number(size_text) and 0 < int(size_text) <= MAX_ROWS_PER_BRANCH
    if not slash or not is_size_valid:
        raise web.HTTPBadRequest(
            text=f"Specify a branch as SIZE,FIRST/PATH, with a size of up to {MAX_ROWS_PER_BRANCH}."
        )
    return OpenBranch(
        text,
        path=paths.from_url(encoded_path),
        first_name=paths.from_url(encoded_first).removeprefix("/"),
        max_rows=int(size_text),
    )


async def render_branch_rows(reader: ChildrenReader, cluster: ClusterReader, branch: OpenBranch) -> Markup | None:
    """Return the rows of a branch; None if it can't be kept current. Raises ClusterUnavailable."""
    try:
        level = await read_branch(reader, cluster, branch)
    except NoNodeError:
        return Markup()
    except NoAuthError, ReplyTooLarge:
        return None
    if level is None:
        return None
    return fragment("znodes/_rows.html", cluster=cluster, branch=level, ends=("before", "more"))


async def read_branch(reader: ChildrenReader, cluster: ClusterReader, branch: OpenBranch) -> TreeLevel | None:
    """Return the children that a branch shows now; None if it has too many. Raises like `ChildrenReader.read_names`."""
    stat = await cluster.stat(branch.path)
    if stat is None:
        raise NoNodeError
    if stat.numChildren > MAX_LIVE_CHILDREN:
        return None

    sorted_names, _ = await reader.read_names(cluster, branch.path, stat)
    names = sort_naturally(sorted_names)
    first_index = count_names_before(names, branch.first_name)
    name_before_first = names[first_index - 1] if first_index else ""
    page = find_page_after(names, name_before_first, limit=branch.max_rows)
    page_of_usual_size = find_page_after(names, name_before_first)
    page = replace(page, previous=page_of_usual_size.previous)  # earlier rows are loaded one usual page at a time
    (level,) = await add_summaries(cluster, (TreeLevel(branch.path, page),))
    return level
