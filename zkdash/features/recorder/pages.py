"""The changes of a cluster's znodes: GET /clusters/{name}/changes."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from aiohttp import web
from markupsafe import Markup
from multidict import MultiMapping

from zkdash.common.clock import now_ms
from zkdash.features.recorder.changes import CHANGING_OPERATIONS, Change, Operation
from zkdash.features.recorder.restore import build_change_commands
from zkdash.features.recorder.service import Gap, RecorderService
from zkdash.features.recorder.writers import Writer
from zkdash.web.components.applications import find_application_title, list_owner_roles
from zkdash.web.core import ZKDASH
from zkdash.web.core.query import check_for_unknown_parameters, format_datetime_local, parse_time
from zkdash.web.core.rendering import fragment, render
from zkdash.web.core.time_range import parse_event_id
from zkdash.web.core.urls import url_for_cluster, with_query
from zkdash.web.core.visibility import require_cluster
from zkdash.znodes import data_view
from zkdash.znodes.commands import ShellCommand
from zkdash.znodes.diff import Difference, compare_texts
from zkdash.znodes.holders import ServersReport
from zkdash.znodes.masking.fields import MARK
from zkdash.znodes.reader import ClusterReader
from zkdash.zookeeper import InvalidPath, paths

FIELDS = ("path", "only", "client", "operation", "from", "to", "before")
FILTERABLE_OPERATIONS = (Operation.CREATE, Operation.SET, Operation.DELETE, Operation.ACL)
"""The operations that the list can be filtered by."""
RECORDER: web.AppKey[RecorderService] = web.AppKey("recorder")
PAGE_SIZE = 50
READ_BATCH_SIZE = 200
MAX_READ_CHANGES = 5_000
"""The maximum number of changes to read while looking for ones that the user may see."""
MAX_CLIENT_CHARS = 200
SAME_GAP_TOLERANCE_MS = 5_000
"""Gaps are shown as one if their starts and their ends differ by less than this."""
MASK_BYTES = MARK.encode()
ADDRESS = re.compile(
    r"\d{1,3}(\.\d{0,3}){0,3}(:\d*)?|\[?[0-9A-Fa-f]{0,4}:[0-9A-Fa-f:.]*(%[\w.-]*)?(\](:\d*)?)?", re.ASCII
)
"""An IPv4 or IPv6 address with or without a port, or its beginning."""
SESSION = re.compile(r"0x[0-9A-Fa-f]{1,16}")


@dataclass(frozen=True, slots=True)
class ChangesQuery:
    """The filters of the list.

    `only` excludes znodes below `path`. `client` is the beginning of an address, or a session id such as 0x1a.
    `start` and `end` are UTC ms; `before` is the id of a change.
    """

    cluster: str
    path: str = "/"
    only: bool = False
    client: str = ""
    operations: tuple[Operation, ...] = ()
    start: int | None = None
    end: int | None = None
    before: int | None = None

    @property
    def session(self) -> int | None:
        """The session id in `client`, if it is one."""
        return int(self.client, 16) if SESSION.fullmatch(self.client) else None

    @property
    def includes_now(self) -> bool:
        """Whether new changes can appear in the list."""
        return self.end is None and self.before is None

    def parameters(self, **changes: Any) -> Mapping[str, object]:
        """Return the query parameters with `changes` applied, without defaults."""
        query = replace(self, **changes)
        return {
            "path": query.path if query.path != "/" else "",
            "only": 1 if query.only else "",
            "client": query.client,
            "operation": [str(operation) for operation in query.operations],
            "from": format_datetime_local(query.start),
            "to": format_datetime_local(query.end),
            "before": query.before,
        }

    def url(self, **changes: Any) -> str:
        """Return the URL of the page with `changes` applied to its query."""
        return with_query(f"{url_for_cluster(self.cluster)}/changes", self.parameters(**changes))


def parse_changes_query(cluster: str, query: MultiMapping[str]) -> tuple[ChangesQuery, dict[str, str]]:
    """Parse a query string. Invalid fields are left out and described in the second result."""
    problems: dict[str, str] = {}
    path = _parse_path(query.get("path", "/"), problems)
    client = _parse_client(query.get("client", ""), problems)
    operations = _parse_operations(query.getall("operation", []), problems)

    start = parse_time(query.get("from", ""), "from", problems)
    end = parse_time(query.get("to", ""), "to", problems)
    if start is not None and end is not None and end <= start:
        problems["to"] = "The end must be after the beginning."

    filters = ChangesQuery(
        cluster=cluster,
        path=path,
        only=query.get("only", "") == "1",
        client=client,
        operations=operations,
        start=start,
        end=end,
        before=parse_event_id(query.get("before", ""), "before", problems),
    )
    return filters, problems


def _parse_path(text: str, problems: dict[str, str]) -> str:
    try:
        return paths.from_text(text.strip())
    except InvalidPath as error:
        problems["path"] = str(error)
        return "/"


def _parse_client(text: str, problems: dict[str, str]) -> str:
    client = text.strip()
    if not client:
        return ""
    if len(client) <= MAX_CLIENT_CHARS and (ADDRESS.fullmatch(client) or SESSION.fullmatch(client)):
        return client

    problems["client"] = (
        "Changes can be filtered by a client's address such as 10.0.0.7, by its beginning, or by a session id such "
        "as 0x300028ef9d20000."
    )
    return ""


def _parse_operations(texts: Iterable[str], problems: dict[str, str]) -> tuple[Operation, ...]:
    names = set(",".join(texts).split(",")) - {""}
    if unknown_names := names - set(FILTERABLE_OPERATIONS):
        problems["operation"] = (
            f"There is no operation {min(unknown_names)!r}. Allowed: {', '.join(FILTERABLE_OPERATIONS)}."
        )
    return tuple(operation for operation in FILTERABLE_OPERATIONS if operation in names)


@dataclass(frozen=True, slots=True)
class ChangeRow:
    """A change as the user may see it. `before` is the znode's previous change, None if it wasn't recorded."""

    change: Change
    before: Change | None
    difference: Difference | None = None
    note: str = ""
    commands: Sequence[ShellCommand] = ()

    @property
    def can_restore(self) -> bool:
        """Whether the data before is known completely, without masked parts, or other znodes were deleted with it."""
        if self.change.operation is Operation.DELETE:
            return True
        return (
            self.before is not None and self.before.is_value_complete and MASK_BYTES not in (self.before.value or b"")
        )


@dataclass(frozen=True, slots=True)
class ChangeList:
    """Changes and recording gaps, newest first."""

    items: tuple[ChangeRow | Gap, ...]
    more: bool
    may_see_clients: bool

    @property
    def changes(self) -> list[ChangeRow]:
        return [item for item in self.items if isinstance(item, ChangeRow)]

    @property
    def has_unknown_clients(self) -> bool:
        """Whether the list has a change that was recorded live, but whose client is unknown."""
        return self.may_see_clients and any(_is_client_unknown(row.change) for row in self.changes)

    @property
    def gaps(self) -> list[Gap]:
        return [item for item in self.items if isinstance(item, Gap)]


def _is_client_unknown(change: Change) -> bool:
    was_made_by_a_client = change.operation not in (Operation.SEEN, Operation.CHILDREN)
    was_recorded_live = change.since is None
    return was_made_by_a_client and was_recorded_live and change.session is None


async def read_changes(
    recorder: RecorderService, cluster: ClusterReader, query: ChangesQuery, limit: int = PAGE_SIZE
) -> ChangeList:
    """Read the changes that match the query and that the user may see. Raises StoreUnavailable."""
    may_see_clients = cluster.may_see_clients()
    changes = await _find_visible_changes(recorder, cluster, query, limit)
    has_more = len(changes) > limit
    changes = changes[:limit]

    previous_by_id = await recorder.find_previous(changes)
    rows = []
    for change in changes:
        redacted = await _redact(cluster, change, may_see_clients)
        previous = previous_by_id.get(change.id)
        if previous is not None:
            previous = await _redact(cluster, previous, may_see_clients)
        rows.append(ChangeRow(redacted, previous))

    since, until = _find_listed_period(query, changes, has_more)
    gaps = await recorder.find_gaps(cluster.name, since, until + 1)
    gaps = [gap for gap in gaps if _subtrees_overlap(gap.path, query.path) and cluster.may_list(gap.path)]
    return ChangeList(items=tuple(merge_with_gaps(rows, gaps)), more=has_more, may_see_clients=may_see_clients)


async def _find_visible_changes(
    recorder: RecorderService, cluster: ClusterReader, query: ChangesQuery, limit: int
) -> list[Change]:
    """Return the newest matching changes that the user may see: more than `limit` if there is a further page."""
    filters = _to_change_filter(query)
    if cluster.may_see_clients():
        filters["session"] = query.session
        filters["client"] = query.client if query.session is None else ""
        changes = await recorder.find_changes(cluster.name, **filters, before=query.before, limit=limit + 1)
        return [change for change in changes if _is_visible(cluster, change)]

    # Many changes may be hidden from this user, so keep reading until the page is full.
    visible_changes: list[Change] = []
    before_id = query.before
    read_count = 0
    while len(visible_changes) <= limit and read_count < MAX_READ_CHANGES:
        batch = await recorder.find_changes(
            cluster.name, **filters, before=before_id, limit=max(limit + 1, READ_BATCH_SIZE)
        )
        if not batch:
            break
        visible_changes += [change for change in batch if _is_visible(cluster, change)]
        read_count += len(batch)
        before_id = batch[-1].id
    return visible_changes


def _to_change_filter(query: ChangesQuery) -> dict[str, Any]:
    """Return the filters that everybody may use, which are those that say nothing about clients."""
    default_operations = (
        () if query.only else CHANGING_OPERATIONS
    )  # only the history of one znode includes its initial state
    return {
        "path": query.path,
        "alone": query.only,
        "operations": query.operations or default_operations,
        "since": query.start,
        "until": query.end,
    }


def _find_listed_period(query: ChangesQuery, changes: Sequence[Change], has_more: bool) -> tuple[int, int]:
    """Return the start and the end (UTC ms) of the period that a page of changes covers."""
    if query.start is not None:
        since = query.start
    elif has_more:
        since = changes[-1].at
    else:
        since = 0

    if query.before is not None and changes:
        until = changes[0].at
    elif query.end is not None:
        until = query.end
    else:
        until = now_ms()
    return since, until


def _subtrees_overlap(path: str, other: str) -> bool:
    return paths.is_within(path, other) or paths.is_within(other, path)


def _is_visible(cluster: ClusterReader, change: Change) -> bool:
    """Return whether the user may see a change. Child counts are hidden if they would reveal hidden znodes."""
    counts_hidden = change.operation is Operation.CHILDREN and cluster.hides_a_child(change.path)
    return cluster.may_see(change.path) and not counts_hidden


async def _redact(cluster: ClusterReader, change: Change, may_see_clients: bool) -> Change:
    """Mask a change's value by the current rules, not those when it was recorded, and hide its client if necessary."""
    change = replace(change, value=await cluster.mask(change.path, change.value))
    if may_see_clients:
        return change
    return replace(change, client="", session=None, owner=None)


def merge_with_gaps(rows: Sequence[ChangeRow], gaps: Sequence[Gap]) -> list[ChangeRow | Gap]:
    """Merge changes and gaps, newest first. Changes discovered at the end of a gap are listed below it."""
    merged: list[ChangeRow | Gap] = []
    remaining_gaps = sorted(gaps, key=lambda gap: (gap.until is None, gap.until or 0, gap.since))
    for row in rows:
        while remaining_gaps and (remaining_gaps[-1].until is None or remaining_gaps[-1].until >= row.change.at):
            merged.append(remaining_gaps.pop())
        merged.append(row)
    return [*merged, *reversed(remaining_gaps)]


def _group_gaps(items: Iterable[ChangeRow | Gap]) -> list[ChangeRow | list[Gap]]:
    """Combine simultaneous gaps in several subtrees, because one lost connection causes them all."""
    combined: list[ChangeRow | list[Gap]] = []
    for item in items:
        previous = combined[-1] if combined else None
        if isinstance(item, ChangeRow):
            combined.append(item)
        elif isinstance(previous, list) and _are_simultaneous(item, previous[-1]):
            previous.append(item)
        else:
            combined.append([item])
    return combined


def _are_simultaneous(gap: Gap, other: Gap) -> bool:
    if gap.until is None or other.until is None:
        return gap.until is other.until and abs(gap.since - other.since) < SAME_GAP_TOLERANCE_MS
    return abs(gap.since - other.since) < SAME_GAP_TOLERANCE_MS and abs(gap.until - other.until) < SAME_GAP_TOLERANCE_MS


def may_be_masked(change: Change) -> bool:
    """Return whether the value has masked parts, or was truncated and may have had some."""
    return bool(change.hash) or MASK_BYTES in (change.value or b"")


def explain_change(row: ChangeRow) -> ChangeRow:
    """Add the difference from the previous value, or a note that says why there is none."""
    change = row.change
    previous = row.before if row.before is not None and row.before.was_value_recorded else None

    if change.operation is Operation.CHILDREN:
        if change.since is None:
            return replace(row, note="They were created so quickly that they were only counted.")
        return replace(row, note="They were created and deleted so quickly that they were only counted.")

    if change.operation is Operation.DELETE:
        if previous is None:
            return replace(row, note="Its last value isn't known.")
        return _add_difference(row, old_value=previous.value, new_value=b"", source=previous)

    if not change.was_value_recorded:
        return replace(row, note="Its value isn't known: it had changed again before zkdash could read it.")
    if previous is not None and change.operation in (Operation.SET, Operation.ACL):
        return _add_difference(row, old_value=previous.value, new_value=change.value, source=change)

    row = _add_difference(row, old_value=b"", new_value=change.value, source=change)
    if change.operation is Operation.SET:
        return replace(row, note="The value before isn't known. This is the new one.")
    return row


def _add_difference(row: ChangeRow, *, old_value: bytes | None, new_value: bytes | None, source: Change) -> ChangeRow:
    """Add the changed lines. `source` is the change that the displayed value comes from."""
    old_text = data_view.to_text(old_value, view=None) if old_value else ""
    new_text = data_view.to_text(new_value, view=None) if new_value else ""
    text_difference = compare_texts(old_text, new_text)
    if any(line.sign != " " for line in text_difference.lines):
        note = "Only the beginning of the value was kept." if source.hash else ""
        return replace(row, difference=text_difference, note=note)

    if row.change.operation is not Operation.SET:
        note = "No data."
    elif may_be_masked(source) or MASK_BYTES in (old_value or b""):
        note = "The visible data hasn't changed. Masked values may have."
    else:
        note = "The same data was written again."
    return replace(row, difference=replace(text_difference, lines=()), note=note)


async def render_list(app: web.Application, cluster: ClusterReader, query: ChangesQuery) -> Markup:
    """Render the list. Raises StoreUnavailable."""
    recorder = app[RECORDER]
    change_list = await read_changes(recorder, cluster, query)
    is_unfiltered = query == ChangesQuery(cluster.name)
    writers = await recorder.find_top_writers(cluster.name) if is_unfiltered and change_list.may_see_clients else []
    return await asyncio.to_thread(_render_list, change_list, writers, cluster, query, app)


def _render_list(
    change_list: ChangeList, writers: list[Writer], cluster: ClusterReader, query: ChangesQuery, app: web.Application
) -> Markup:
    dashboard = app[ZKDASH]
    recorder = app[RECORDER]
    items = [
        _add_details(item, cluster) if isinstance(item, ChangeRow) else item for item in _group_gaps(change_list.items)
    ]

    recorded_roots = [path for path in cluster.config.record if cluster.may_list(path)]
    problems = recorder.list_problems(cluster.name)
    has_open_gap = any(gap.until is None for gap in change_list.gaps)
    status = dashboard.ensemble.latest(cluster.name)
    has_several_servers = len(cluster.config.servers) > 1 or (status is not None and status.verdict.servers > 1)

    may_see_clients = change_list.may_see_clients
    missing_answers = recorder.list_missing_answers(cluster.name) if may_see_clients else ()
    return fragment(
        "recorder/_list.html",
        cluster=cluster,
        query=query,
        items=items,
        change_list=change_list,
        could_be_observer=has_several_servers and cluster.config.observer is None,
        recorded_roots=recorded_roots,
        is_recorded=query.path == "/" or any(_subtrees_overlap(query.path, root) for root in recorded_roots),
        is_live=query.includes_now and not problems and not has_open_gap,
        writers=writers,
        application_at=lambda path: find_application_title(dashboard.apps.latest(cluster.name), path),
        names_by_session=find_client_names(app, cluster, change_list) if may_see_clients else {},
        recording_problems=problems if may_see_clients else [],
        observed_server=recorder.get_observed_server(cluster.name) if may_see_clients else "",
        writers_report=ServersReport(gaps=missing_answers),
    )


def _add_details(row: ChangeRow, cluster: ClusterReader) -> ChangeRow:
    """Add the difference from the previous value, and the commands that undo the change."""
    commands = build_change_commands(
        row.change, row.before, servers=cluster.connection_string, chroot=cluster.config.path
    )
    return replace(explain_change(row), commands=commands)


def find_client_names(
    app: web.Application, cluster: ClusterReader, change_list: ChangeList
) -> dict[int, tuple[str, ...]]:
    """Return the clients' names in the cluster's applications, by session: {7: ("Kafka broker 3",)}.

    The names come from their ephemeral znodes, including deleted ones in this list.
    """
    changes = [row.change for row in change_list.changes]
    paths_by_session = app[RECORDER].find_ephemerals(
        cluster.name, {change.session for change in changes if change.session}
    )
    for change in changes:
        if change.owner:
            paths_by_session.setdefault(change.owner, []).append(change.path)
    applications = app[ZKDASH].apps.latest(cluster.name)
    return {session: list_owner_roles(applications, owned_paths) for session, owned_paths in paths_by_session.items()}


async def show_changes(request: web.Request) -> web.Response:
    """GET /clusters/{name}/changes?path=&only=&client=&operation=&from=&to=&before="""
    check_for_unknown_parameters(request, allowed=FIELDS)  # rejects unknown parameters
    cluster = require_cluster(request)
    query, problems = parse_changes_query(cluster.name, request.query)
    return render(
        request,
        "recorder/page.html",
        status=400 if problems else 200,
        cluster=cluster,
        query=query,
        problems=problems,
        operations=FILTERABLE_OPERATIONS,
        typed={key: request.query.get(key, "") for key in ("from", "to", "path", "client")},
        may_see_clients=cluster.may_see_clients(),
        changes="" if problems else await render_list(request.app, cluster, query),
        is_filtered=bool(query.client or query.operations or query.start or query.end or query.path != "/"),
    )


async def render_section(request: web.Request, cluster: ClusterReader) -> Markup:
    """Render why not all changes of a cluster are recorded; empty if they are."""
    problems = request.app[RECORDER].list_problems(cluster.name) if cluster.may_see_all() else []
    return fragment("recorder/_section.html", cluster=cluster, recording_problems=problems)
