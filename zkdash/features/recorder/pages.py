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
from zkdash.features.recorder.changes import CHANGES, Change, Operation
from zkdash.features.recorder.restore import change_commands
from zkdash.features.recorder.service import Gap, RecorderService
from zkdash.features.recorder.writers import Writer
from zkdash.web.components.applications import find_application_title, list_owner_roles
from zkdash.web.core import ZKDASH
from zkdash.web.core.query import Query, format_datetime_local, parse_time
from zkdash.web.core.rendering import fragment, render
from zkdash.web.core.time_range import parse_event_id
from zkdash.web.core.urls import url_for_cluster, with_query
from zkdash.web.core.visibility import require_cluster
from zkdash.znodes import data_view
from zkdash.znodes.commands import ShellCommand
from zkdash.znodes.diff import Difference, difference
from zkdash.znodes.holders import ServersReport
from zkdash.znodes.masking.fields import MARK
from zkdash.znodes.reader import ClusterReader
from zkdash.zookeeper import InvalidPath, paths

FIELDS = ("path", "only", "client", "operation", "from", "to", "before")
FILTERS = (Operation.CREATE, Operation.SET, Operation.DELETE, Operation.ACL)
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
        view = replace(self, **changes)
        return {
            "path": view.path if view.path != "/" else "",
            "only": 1 if view.only else "",
            "client": view.client,
            "operation": [str(operation) for operation in view.operations],
            "from": format_datetime_local(view.start),
            "to": format_datetime_local(view.end),
            "before": view.before,
        }

    def url(self, **changes: Any) -> str:
        """Return the URL of the page with `changes` applied to its query."""
        return with_query(f"{url_for_cluster(self.cluster)}/changes", self.parameters(**changes))


def read_changes_query(cluster: str, query: MultiMapping[str]) -> tuple[ChangesQuery, dict[str, str]]:
    """Parse a query string. Invalid fields are left out and described in the second result."""
    problems: dict[str, str] = {}
    path = "/"
    try:
        path = paths.from_text(query.get("path", "/").strip())
    except InvalidPath as error:
        problems["path"] = str(error)

    client = query.get("client", "").strip()
    if client and (len(client) > MAX_CLIENT_CHARS or not (ADDRESS.fullmatch(client) or SESSION.fullmatch(client))):
        problems["client"] = (
            "Changes can be filtered by a client's address such as 10.0.0.7, by its beginning, or by a session id such "
            "as 0x300028ef9d20000."
        )
        client = ""

    asked = {operation for text in query.getall("operation", []) for operation in text.split(",") if operation}
    if unknown := asked - set(FILTERS):
        problems["operation"] = f"There is no operation {min(unknown)!r}. Allowed: {', '.join(FILTERS)}."

    start, end = (parse_time(query.get(key, ""), key, problems) for key in ("from", "to"))
    if start is not None and end is not None and end <= start:
        problems["to"] = "The end must be after the beginning."

    filters = ChangesQuery(
        cluster=cluster,
        path=path,
        only=query.get("only", "") == "1",
        client=client,
        operations=tuple(operation for operation in FILTERS if operation in asked),
        start=start,
        end=end,
        before=parse_event_id(query.get("before", ""), "before", problems),
    )
    return filters, problems


@dataclass(frozen=True, slots=True)
class ShownChange:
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
        return self.before is not None and self.before.is_whole and MASK_BYTES not in (self.before.value or b"")


@dataclass(frozen=True, slots=True)
class ChangeList:
    """Changes and recording gaps, newest first. `clients`: whether the user may see who made the changes."""

    items: tuple[ShownChange | Gap, ...]
    more: bool
    clients: bool

    @property
    def changes(self) -> list[ShownChange]:
        return [item for item in self.items if isinstance(item, ShownChange)]

    @property
    def lacks_clients(self) -> bool:
        """Whether the list has a change that was recorded live, but whose client is unknown."""
        return self.clients and any(
            change.session is None
            and change.since is None
            and change.operation not in (Operation.SEEN, Operation.CHILDREN)
            for change in (shown.change for shown in self.changes)
        )

    @property
    def gaps(self) -> list[Gap]:
        return [item for item in self.items if isinstance(item, Gap)]


async def read_changes(
    recorder: RecorderService, cluster: ClusterReader, query: ChangesQuery, limit: int = PAGE_SIZE
) -> ChangeList:
    """Read the changes that match the query and that the user may see. Raises StoreUnavailable."""
    may_see_clients = cluster.may_see_clients()
    changes = await _find_visible_changes(recorder, cluster, query, limit)
    has_more = len(changes) > limit
    changes = changes[:limit]

    previous_by_id = await recorder.find_previous(changes)
    visible = []
    for change in changes:
        redacted = await _redact(cluster, change, may_see_clients)
        previous = previous_by_id.get(change.id)
        if previous is not None:
            previous = await _redact(cluster, previous, may_see_clients)
        visible.append(ShownChange(redacted, previous))

    since, until = _find_listed_period(query, changes, has_more)
    gaps = await recorder.gaps(cluster.name, since, until + 1)
    gaps = [gap for gap in gaps if _subtrees_overlap(gap.path, query.path) and cluster.may_list(gap.path)]
    return ChangeList(items=tuple(merge_with_gaps(visible, gaps)), more=has_more, clients=may_see_clients)


async def _find_visible_changes(
    recorder: RecorderService, cluster: ClusterReader, query: ChangesQuery, limit: int
) -> list[Change]:
    """Return the newest matching changes that the user may see: more than `limit` if there is a further page."""
    may_see_clients = cluster.may_see_clients()
    visible: list[Change] = []
    before_id = query.before
    read_count = 0
    while len(visible) <= limit and read_count < MAX_READ_CHANGES:
        batch = await recorder.find(
            cluster.name,
            path=query.path,
            alone=query.only,
            client=query.client if may_see_clients and query.session is None else "",
            session=query.session if may_see_clients else None,
            operations=query.operations or (() if query.only else CHANGES),
            since=query.start,
            until=query.end,
            before=before_id,
            limit=limit + 1 if may_see_clients else max(limit + 1, READ_BATCH_SIZE),
        )
        read_count += len(batch)
        visible += [change for change in batch if _is_visible(cluster, change)]
        if may_see_clients or not batch:
            break
        before_id = batch[-1].id
    return visible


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


async def _redact(cluster: ClusterReader, change: Change, clients: bool) -> Change:
    """Mask a change's value by the current rules, not those when it was recorded. Hide its client unless `clients`."""
    change = replace(change, value=await cluster.mask(change.path, change.value))
    return change if clients else replace(change, client="", session=None, owner=None)


def merge_with_gaps(changes: Sequence[ShownChange], gaps: Sequence[Gap]) -> list[ShownChange | Gap]:
    """Merge changes and gaps, newest first. Changes discovered at the end of a gap are listed below it."""
    merged: list[ShownChange | Gap] = []
    left = sorted(gaps, key=lambda gap: (gap.until is None, gap.until or 0, gap.since))
    for shown in changes:
        while left and (left[-1].until is None or left[-1].until >= shown.change.at):
            merged.append(left.pop())
        merged.append(shown)
    return [*merged, *reversed(left)]


def _group_gaps(items: Iterable[ShownChange | Gap]) -> list[ShownChange | list[Gap]]:
    """Combine simultaneous gaps in several subtrees, because one lost connection causes them all."""
    combined: list[ShownChange | list[Gap]] = []
    for item in items:
        last = combined[-1] if combined else None
        if isinstance(item, ShownChange):
            combined.append(item)
        elif isinstance(last, list) and _are_simultaneous(item, last[-1]):
            last.append(item)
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


def explain_change(shown: ShownChange) -> ShownChange:
    """Add the difference from the previous value, or a note that says why there is none."""
    change, before = shown.change, shown.before
    if before is not None and not before.has_value:
        before = None
    if change.operation is Operation.CHILDREN:
        deleted = " and deleted" if change.since is not None else ""
        return replace(shown, note=f"They were created{deleted} so quickly that they were only counted.")
    if change.operation is Operation.DELETE:
        if before is None:
            return replace(shown, note="Its last value isn't known.")
        return _add_difference(shown, before.value, b"", before)
    if not change.has_value:
        return replace(shown, note="Its value isn't known: it had changed again before zkdash could read it.")
    if before is not None and change.operation in (Operation.SET, Operation.ACL):
        return _add_difference(shown, before.value, change.value, change)
    compared = _add_difference(shown, b"", change.value, change)
    if change.operation is Operation.SET:
        return replace(compared, note="The value before isn't known. This is the new one.")
    return compared


def _add_difference(shown: ShownChange, before: bytes | None, after: bytes | None, longer: Change) -> ShownChange:
    compared = difference(*(data_view.as_text(value, None) if value else "" for value in (before, after)))
    note = "Only the beginning of the value was kept." if longer.hash else ""
    if all(line.sign == " " for line in compared.lines):
        compared = replace(compared, lines=())
        masked = may_be_masked(longer) or MASK_BYTES in (before or b"")
        same = (
            "The visible data hasn't changed. Masked values may have." if masked else "The same data was written again."
        )
        note = same if shown.change.operation is Operation.SET else "No data."
    return replace(shown, difference=compared, note=note)


async def render_list(app: web.Application, cluster: ClusterReader, query: ChangesQuery) -> Markup:
    """Render the list. Raises StoreUnavailable."""
    recorder = app[RECORDER]
    listed = await read_changes(recorder, cluster, query)
    shows_all = listed.clients and query == ChangesQuery(cluster.name)
    writers = await recorder.top_writers(cluster.name) if shows_all else []
    return await asyncio.to_thread(_render_list, listed, writers, cluster, query, app)


def _render_list(
    listed: ChangeList, writers: list[Writer], cluster: ClusterReader, query: ChangesQuery, app: web.Application
) -> Markup:
    dashboard, recorder = app[ZKDASH], app[RECORDER]
    troubles = recorder.trouble(cluster.name)
    recorded = [path for path in cluster.config.record if cluster.may_list(path)]
    status = dashboard.ensemble.latest(cluster.name)
    has_several_servers = len(cluster.config.servers) > 1 or (status is not None and status.verdict.servers > 1)
    servers, base = cluster.connection_string, cluster.config.path

    def add_details(item: ShownChange) -> ShownChange:
        return replace(explain_change(item), commands=change_commands(item.change, item.before, servers, base))

    return fragment(
        "recorder/_list.html",
        cluster=cluster,
        query=query,
        items=[add_details(item) if isinstance(item, ShownChange) else item for item in _group_gaps(listed.items)],
        listed=listed,
        may_listen=has_several_servers and cluster.config.observer is None,
        recorded=recorded,
        is_recorded=query.path == "/" or any(_subtrees_overlap(query.path, root) for root in recorded),
        writers=writers,
        application_at=lambda path: find_application_title(dashboard.apps.latest(cluster.name), path),
        names=find_client_names(app, cluster, listed) if listed.clients else {},
        troubles=troubles if listed.clients else [],
        updates=query.includes_now and not troubles and all(gap.until is not None for gap in listed.gaps),
        listening=recorder.listening(cluster.name) if listed.clients else "",
        writers_report=ServersReport(gaps=recorder.missing_writers(cluster.name) if listed.clients else ()),
    )


def find_client_names(app: web.Application, cluster: ClusterReader, listed: ChangeList) -> dict[int, tuple[str, ...]]:
    """Return the clients' names in the cluster's applications, by session: {7: ("Kafka broker 3",)}.

    The names come from their ephemeral znodes, including deleted ones in this list.
    """
    changes = [shown.change for shown in listed.changes]
    owned = app[RECORDER].find_ephemerals(cluster.name, {change.session for change in changes if change.session})
    for change in changes:
        if change.owner:
            owned.setdefault(change.owner, []).append(change.path)
    applications = app[ZKDASH].apps.latest(cluster.name)
    return {session: list_owner_roles(applications, owned_paths) for session, owned_paths in owned.items()}


async def index(request: web.Request) -> web.Response:
    """GET /clusters/{name}/changes?path=&only=&client=&operation=&from=&to=&before="""
    Query(request, FIELDS)
    cluster = require_cluster(request)
    query, problems = read_changes_query(cluster.name, request.query)
    return render(
        request,
        "recorder/page.html",
        status=400 if problems else 200,
        cluster=cluster,
        query=query,
        problems=problems,
        operations=FILTERS,
        typed={key: request.query.get(key, "") for key in ("from", "to", "path", "client")},
        clients=cluster.may_see_clients(),
        changes="" if problems else await render_list(request.app, cluster, query),
        filtered=bool(query.client or query.operations or query.start or query.end or query.path != "/"),
    )


async def render_section(request: web.Request, cluster: ClusterReader) -> Markup:
    """Render why not all changes of a cluster are recorded; empty if they are."""
    troubles = request.app[RECORDER].trouble(cluster.name) if cluster.may_see_all() else []
    return fragment("recorder/_section.html", cluster=cluster, troubles=troubles)
