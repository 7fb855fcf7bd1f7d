"""Compare a subtree at an earlier time with its current state: GET /clusters/{name}/restore."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterable
from dataclasses import replace

from aiohttp import web

from zkdash.common.clock import format_iso_time, now_ms
from zkdash.features.recorder.changes import Change, Operation
from zkdash.features.recorder.pages import RECORDER, ShownChange, explain_change, may_be_masked
from zkdash.features.recorder.restore import Restorable, Since, compare, only_counted, python_script, shell_script
from zkdash.features.recorder.service import RecorderService
from zkdash.web.core.query import Query
from zkdash.web.core.rendering import render
from zkdash.web.core.visibility import require_cluster
from zkdash.znodes.reader import ClusterReader
from zkdash.zookeeper import paths

MAX_LISTED_DIFFERENCES = 100
"""The maximum number of differing znodes in the list. The scripts include all of them."""


async def show(request: web.Request) -> web.Response:
    """GET /clusters/{name}/restore?path=&at=&before="""
    query = Query(request, ("path", "at", "before"))
    cluster, recorder = require_cluster(request), request.app[RECORDER]
    path = paths.from_text(query.text("path", "/"))
    at = await read_requested_time(recorder, cluster, query, path)

    differences: list[Restorable] = []
    masked: list[str] = []
    counted: list[str] = []
    unknown, deletion = "", None
    if at is not None:
        deletion = await recorder.find_last_deletion(cluster.name, path, at, cluster.may_see)
        unknown = await recorder.unknown_at(cluster.name, path, at, cluster.may_list)
        if unknown and cluster.may_see_all():
            unknown = " ".join([unknown, *recorder.trouble(cluster.name)])
        if not unknown:
            then, now = await asyncio.gather(*(read(recorder, cluster, path, moment) for moment in (at, now_ms())))
            counted = await read_counted(recorder, cluster, path, at, then)
            differences = await asyncio.to_thread(compare, then, now)
            masked = find_masked_differences(then, now, {difference.path for difference in differences})

    to_restore = [difference for difference in differences if difference.since is not Since.CREATED]
    restorable = sum(not difference.obstacle for difference in to_restore)
    scripts = []
    if restorable:
        servers, base = cluster.connection_string, cluster.config.path
        scripts.append(("zkCli.sh", shell_script(to_restore, servers, base)))
        scripts.append(("Python with kazoo", python_script(to_restore, servers, base)))

    rows = await asyncio.to_thread(
        lambda: [
            (difference, explain_change(_to_change(difference))) for difference in differences[:MAX_LISTED_DIFFERENCES]
        ]
    )
    return render(
        request,
        "recorder/restore.html",
        cluster=cluster,
        path=path,
        at_time=at,
        typed="" if at is None else format_iso_time(at).removesuffix("Z"),
        why_unknown=unknown,
        deletion=deletion,
        incomplete=only_counted(counted) if counted else "",
        rows=rows,
        total=len(differences),
        masked=masked,
        restorable=restorable,
        without_data=[difference for difference in to_restore if difference.without_data],
        scripts=scripts,
    )


async def read_requested_time(recorder: RecorderService, cluster: ClusterReader, query: Query, path: str) -> int | None:
    """Return the time (UTC ms) in the parameter `at`, or just before the recursive deletion that ended at `before`."""
    at, before = query.time("at"), query.time("before")
    if at is not None and before is not None:
        raise web.HTTPBadRequest(text="Give either at or before.")
    if before is None:
        return at
    deletion = await recorder.find_last_deletion(cluster.name, path, before, cluster.may_see)
    return before - 1 if deletion is None else deletion.before


async def read(recorder: RecorderService, cluster: ClusterReader, path: str, at: int) -> list[Change]:
    """Return the last change of each visible znode at a time (UTC ms). Raises StoreUnavailable."""
    znodes = [znode for znode in await recorder.read_subtree_at(cluster.name, path, at) if cluster.may_see(znode.path)]
    values = await cluster.mask_all((znode.path, znode.value) for znode in znodes)
    return [replace(znode, value=value) for znode, value in zip(znodes, values, strict=True)]


def find_masked_differences(then: Iterable[Change], now: Iterable[Change], different: Collection[str]) -> list[str]:
    """Return znodes that were written again and look the same, but whose masked data may have changed.

    `then` and `now` have the last change of each path. Paths in `different` are left out.
    """
    before = {change.path: change for change in then if change.operation is not Operation.DELETE}
    return [
        change.path
        for change in now
        if change.operation is not Operation.DELETE
        and change.path not in different
        and may_be_masked(change)
        and (old := before.get(change.path)) is not None
        and old.id != change.id
        and (change.zxid is None or change.zxid != old.zxid)
    ]


async def read_counted(
    recorder: RecorderService, cluster: ClusterReader, path: str, at: int, changes: Collection[Change]
) -> list[str]:
    """Return the paths of visible znodes whose children were counted but not recorded. Raises StoreUnavailable."""
    parents = await recorder.find_counted_parents(cluster.name, path, at, changes)
    return [parent for parent in parents if cluster.may_see(parent)]


def _to_change(item: Restorable) -> ShownChange:
    """Convert a difference into a change, so that it can be displayed like one."""
    if item.now is None and item.then is not None:
        return ShownChange(replace(item.then, operation=Operation.DELETE), item.then)
    now = item.now or item.then
    if now is None:
        raise ValueError("a znode that never was")
    return ShownChange(replace(now, operation=Operation.CREATE if item.then is None else Operation.SET), item.then)
