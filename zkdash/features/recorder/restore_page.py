"""Compare a subtree at an earlier time with its current state: GET /clusters/{name}/restore."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from aiohttp import web

from zkdash.common.clock import format_iso_time, now_ms
from zkdash.features.recorder.changes import Change, Operation
from zkdash.features.recorder.pages import RECORDER, ChangeRow, add_difference_or_note, may_be_masked
from zkdash.features.recorder.restore import (
    DifferenceKind,
    ZnodeDifference,
    build_python_script,
    build_shell_script,
    describe_unrecorded_children,
    find_differences,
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

    differences: list[ZnodeDifference] = field(default_factory=list)
    masked_paths: list[str] = field(default_factory=list)
    """Znodes that look the same, but whose masked data may have changed."""
    incomplete_parents: list[str] = field(default_factory=list)
    """Znodes whose children weren't all recorded."""
    unknown_state_reason: str = ""


class _DifferenceRow(NamedTuple):
    znode: ZnodeDifference
    as_change: ChangeRow


class _Script(NamedTuple):
    title: str
    text: str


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

    to_restore = [znode for znode in comparison.differences if znode.kind is not DifferenceKind.CREATED]
    restorable_count = sum(not znode.skip_reason for znode in to_restore)
    rows = await asyncio.to_thread(_build_rows, comparison.differences[:MAX_LISTED_DIFFERENCES])
    return render(
        request,
        "recorder/restore.html",
        cluster=cluster,
        path=path,
        at_time=at,
        typed_time="" if at is None else format_iso_time(at).removesuffix("Z"),
        unknown_state_reason=comparison.unknown_state_reason,
        deletion=deletion,
        missing_children_warning=describe_unrecorded_children(comparison.incomplete_parents)
        if comparison.incomplete_parents
        else "",
        rows=rows,
        difference_count=len(comparison.differences),
        masked_paths=comparison.masked_paths,
        restorable_count=restorable_count,
        znodes_without_data=[znode for znode in to_restore if znode.no_data_reason],
        scripts=_build_scripts(to_restore, cluster) if restorable_count else [],
    )


async def _compare_with_now(recorder: RecorderService, cluster: ClusterReader, path: str, at: int) -> _Comparison:
    unknown_state_reason = await recorder.explain_unknown_state(cluster.name, path, at, may_list=cluster.may_list)
    if unknown_state_reason:
        problems = recorder.list_problems(cluster.name, path) if cluster.may_see_all() else []
        return _Comparison(unknown_state_reason=" ".join([unknown_state_reason, *problems]))

    past_state, current_state = await asyncio.gather(
        read_visible_state(recorder, cluster, path, at), read_visible_state(recorder, cluster, path, now_ms())
    )
    incomplete_parents = await read_parents_with_unrecorded_children(recorder, cluster, path, at, past_state)
    differences = await asyncio.to_thread(find_differences, past_state, current_state)
    masked_paths = find_masked_differences(past_state, current_state, {znode.path for znode in differences})
    return _Comparison(differences=differences, masked_paths=masked_paths, incomplete_parents=incomplete_parents)


def _build_rows(znodes: Iterable[ZnodeDifference]) -> list[_DifferenceRow]:
    return [_DifferenceRow(znode, add_difference_or_note(_to_change_row(znode))) for znode in znodes]


def _build_scripts(znodes: list[ZnodeDifference], cluster: ClusterReader) -> list[_Script]:
    servers = cluster.connection_string
    chroot = cluster.config.path
    return [
        _Script("zkCli.sh", build_shell_script(znodes, servers, chroot)),
        _Script("Python with kazoo", build_python_script(znodes, servers, chroot)),
    ]


async def read_requested_time(recorder: RecorderService, cluster: ClusterReader, query: Query, path: str) -> int | None:
    """Return the time (UTC ms) in the parameter `at`, or just before the recursive deletion that ended at `before`."""
    at = query.time("at")
    deletion_time = query.time("before")
    if at is not None and deletion_time is not None:
        raise web.HTTPBadRequest(text="Specify either at or before, not both.")
    if deletion_time is None:
        return at

    # `before` names one deletion, but the user wants the state before all that were deleted with it.
    deletion = await recorder.find_last_deletion(cluster.name, path, deletion_time, cluster.may_see)
    return deletion_time - 1 if deletion is None else deletion.last_intact_at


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
        is_same_transaction = current.zxid is not None and current.zxid == past.zxid
        was_written = past.id != current.id and not is_same_transaction
        if was_written and may_be_masked(current):
            masked_paths.append(current.path)
    return masked_paths


async def read_parents_with_unrecorded_children(
    recorder: RecorderService, cluster: ClusterReader, path: str, at: int, changes: Collection[Change]
) -> list[str]:
    """Return the paths of visible znodes whose children were counted but not recorded. Raises StoreUnavailable."""
    parents = await recorder.find_parents_with_unrecorded_children(cluster.name, path, at, changes)
    return [parent for parent in parents if cluster.may_see(parent)]


def _to_change_row(znode: ZnodeDifference) -> ChangeRow:
    """Convert a difference into a change, so that it can be displayed like one."""
    if znode.current is not None:
        operation = Operation.CREATE if znode.past is None else Operation.SET
        return ChangeRow(replace(znode.current, operation=operation), previous=znode.past)
    if znode.past is not None:
        return ChangeRow(replace(znode.past, operation=Operation.DELETE), previous=znode.past)
    raise ValueError("a znode that exists neither then nor now")
