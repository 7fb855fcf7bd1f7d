"""Compare a subtree at an earlier time with its current state: GET /clusters/{name}/restore."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field, replace

from aiohttp import web

from zkdash.common.clock import format_iso_time, now_ms
from zkdash.features.recorder.changes import Change, Operation
from zkdash.features.recorder.pages import RECORDER, ChangeRow, explain_change, may_be_masked
from zkdash.features.recorder.restore import (
    Restorable,
    Since,
    compare,
    describe_unrecorded_children,
    python_script,
    shell_script,
)
from zkdash.features.recorder.service import RecorderService
from zkdash.web.core.query import Query
from zkdash.web.core.rendering import render
from zkdash.web.core.visibility import require_cluster
from zkdash.znodes.reader import ClusterReader
from zkdash.zookeeper import paths

MAX_LISTED_DIFFERENCES = 100
"""The maximum number of differing znodes in the list. The scripts include all of them."""


@dataclass(frozen=True, slots=True)
class _Comparison:
    """How a subtree has changed since a past time, or the reason why that isn't known."""

    differences: list[Restorable] = field(default_factory=list)
    masked_paths: list[str] = field(default_factory=list)
    """Znodes that look the same, but whose masked data may have changed."""
    incomplete_parents: list[str] = field(default_factory=list)
    """Znodes whose children weren't all recorded."""
    why_unknown: str = ""


async def show_restore(request: web.Request) -> web.Response:
    """GET /clusters/{name}/restore?path=&at=&before="""
    query = Query(request, ("path", "at", "before"))
    cluster = require_cluster(request)
    recorder = request.app[RECORDER]
    path = paths.from_text(query.text("path", "/"))
    at = await read_requested_time(recorder, cluster, query, path)

    deletion = None
    comparison = _Comparison()
    if at is not None:
        deletion = await recorder.find_last_deletion(cluster.name, path, at, may_see=cluster.may_see)
        comparison = await _compare_with_now(recorder, cluster, path, at)

    to_restore = [znode for znode in comparison.differences if znode.since is not Since.CREATED]
    restorable_count = sum(not znode.skip_reason for znode in to_restore)
    rows = await asyncio.to_thread(_explain_differences, comparison.differences[:MAX_LISTED_DIFFERENCES])
    return render(
        request,
        "recorder/restore.html",
        cluster=cluster,
        path=path,
        at_time=at,
        typed="" if at is None else format_iso_time(at).removesuffix("Z"),
        why_unknown=comparison.why_unknown,
        deletion=deletion,
        incomplete=describe_unrecorded_children(comparison.incomplete_parents) if comparison.incomplete_parents else "",
        rows=rows,
        total=len(comparison.differences),
        masked=comparison.masked_paths,
        restorable=restorable_count,
        without_data=[znode for znode in to_restore if znode.no_data_reason],
        scripts=_write_scripts(to_restore, cluster) if restorable_count else [],
    )


async def _compare_with_now(recorder: RecorderService, cluster: ClusterReader, path: str, at: int) -> _Comparison:
    why_unknown = await recorder.unknown_at(cluster.name, path, at, may_list=cluster.may_list)
    if why_unknown:
        problems = recorder.list_problems(cluster.name) if cluster.may_see_all() else []
        return _Comparison(why_unknown=" ".join([why_unknown, *problems]))

    past_state, current_state = await asyncio.gather(
        read_visible_state(recorder, cluster, path, at), read_visible_state(recorder, cluster, path, now_ms())
    )
    incomplete_parents = await read_parents_with_unrecorded_children(recorder, cluster, path, at, past_state)
    differences = await asyncio.to_thread(compare, past_state, current_state)
    masked_paths = find_masked_differences(past_state, current_state, {znode.path for znode in differences})
    return _Comparison(differences=differences, masked_paths=masked_paths, incomplete_parents=incomplete_parents)


def _explain_differences(znodes: Iterable[Restorable]) -> list[tuple[Restorable, ChangeRow]]:
    return [(znode, explain_change(_to_change(znode))) for znode in znodes]


def _write_scripts(znodes: list[Restorable], cluster: ClusterReader) -> list[tuple[str, str]]:
    """Return the title and the text of each script that restores these znodes."""
    servers = cluster.connection_string
    chroot = cluster.config.path
    return [
        ("zkCli.sh", shell_script(znodes, servers, chroot)),
        ("Python with kazoo", python_script(znodes, servers, chroot)),
    ]


async def read_requested_time(recorder: RecorderService, cluster: ClusterReader, query: Query, path: str) -> int | None:
    """Return the time (UTC ms) in the parameter `at`, or just before the recursive deletion that ended at `before`."""
    at = query.time("at")
    deletion_time = query.time("before")
    if at is not None and deletion_time is not None:
        raise web.HTTPBadRequest(text="Give either at or before.")
    if deletion_time is None:
        return at
    deletion = await recorder.find_last_deletion(cluster.name, path, deletion_time, cluster.may_see)
    return deletion_time - 1 if deletion is None else deletion.before


async def read_visible_state(recorder: RecorderService, cluster: ClusterReader, path: str, at: int) -> list[Change]:
    """Return the last change of each visible znode at a time (UTC ms). Raises StoreUnavailable."""
    znodes = [znode for znode in await recorder.read_subtree_at(cluster.name, path, at) if cluster.may_see(znode.path)]
    masked_values = await cluster.mask_all((znode.path, znode.value) for znode in znodes)
    return [replace(znode, value=value) for znode, value in zip(znodes, masked_values, strict=True)]


def find_masked_differences(
    past_state: Iterable[Change], current_state: Iterable[Change], differing_paths: Collection[str]
) -> list[str]:
    """Return znodes that were written again and look the same, but whose masked data may have changed.

    Both states have the last change of each path.
    """
    past_by_path = {change.path: change for change in past_state if change.operation is not Operation.DELETE}

    masked_paths = []
    for current in current_state:
        past = past_by_path.get(current.path)
        if past is None or current.operation is Operation.DELETE or current.path in differing_paths:
            continue
        was_written = past.id != current.id and (current.zxid is None or current.zxid != past.zxid)
        if was_written and may_be_masked(current):
            masked_paths.append(current.path)
    return masked_paths


async def read_parents_with_unrecorded_children(
    recorder: RecorderService, cluster: ClusterReader, path: str, at: int, changes: Collection[Change]
) -> list[str]:
    """Return the paths of visible znodes whose children were counted but not recorded. Raises StoreUnavailable."""
    parents = await recorder.find_parents_with_unrecorded_children(cluster.name, path, at, changes)
    return [parent for parent in parents if cluster.may_see(parent)]


def _to_change(znode: Restorable) -> ChangeRow:
    """Convert a difference into a change, so that it can be displayed like one."""
    if znode.now is not None:
        operation = Operation.CREATE if znode.then is None else Operation.SET
        return ChangeRow(replace(znode.now, operation=operation), before=znode.then)
    if znode.then is not None:
        return ChangeRow(replace(znode.then, operation=Operation.DELETE), before=znode.then)
    raise ValueError("a znode that exists neither then nor now")
