"""The changes of a cluster's znodes: GET /clusters/{name}/changes."""

from __future__ import annotations

import asyncio
import math
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

from aiohttp import web
from markupsafe import Markup
from multidict import MultiMapping

from zkdash.common.clock import now_ms
from zkdash.config.grammar import write_item
from zkdash.ensemble.refusals import find_refusals
from zkdash.features.recorder.changes import CHANGING_OPERATIONS, Change, Operation
from zkdash.features.recorder.restore import build_change_commands
from zkdash.features.recorder.service import Gap, RecorderService
from zkdash.features.recorder.writers import Writer
from zkdash.web.components.applications import find_application_title, list_owner_roles
from zkdash.web.core import ZKDASH
from zkdash.web.core.query import check_for_unknown_parameters
from zkdash.web.core.rendering import fragment, render
from zkdash.web.core.time_range import OPTIONAL_RANGE_WORDS, OptionalRange, parse_event_id, parse_optional_range
from zkdash.web.core.urls import url_for_cluster, with_query
from zkdash.web.core.visibility import get_permissions_key, require_cluster
from zkdash.znodes import data_view
from zkdash.znodes.commands import ShellCommand
from zkdash.znodes.diff import Difference, compare_texts
from zkdash.znodes.formats.text import CHARSETS, decode, may_be_in_other_charset
from zkdash.znodes.holders import ServersReport
from zkdash.znodes.mark import MARK_BYTES
from zkdash.znodes.reader import ClusterReader
from zkdash.zookeeper import InvalidPath, paths

FIELDS = ("path", "only", "client", "operation", "range", "from", "to", "before", "charset")
FILTERABLE_OPERATIONS = (Operation.CREATE, Operation.SET, Operation.DELETE, Operation.ACL)
"""The operations that the list can be filtered by."""
OPERATION_WORDS = dict(zip(FILTERABLE_OPERATIONS, ("Created", "Changed", "Deleted", "ACL"), strict=True))
RECORDER: web.AppKey[RecorderService] = web.AppKey("recorder")
PAGE_SIZE = 50
MAX_CLIENT_CHARS = 200
SAME_GAP_TOLERANCE_MS = 5_000
"""Gaps are shown as one if their starts and their ends differ by less than this."""
ADDRESS_PREFIX = re.compile(
    r"\d{1,3}(\.\d{0,3}){0,3}(:\d*)?|\[?[0-9A-Fa-f]{0,4}:[0-9A-Fa-f:.]*(%[\w.-]*)?(\](:\d*)?)?", re.ASCII
)
"""An IPv4 or IPv6 address with or without a port, or its beginning."""
SESSION_ID = re.compile(r"0x[0-9A-Fa-f]{1,16}")


@dataclass(frozen=True, slots=True)
class ChangesQuery:
    """The filters of the list.

    `client` is the beginning of an address, or a session id such as 0x1a.
    """

    cluster: str
    path: str = "/"
    excludes_descendants: bool = False
    client: str = ""
    operations: tuple[Operation, ...] = ()
    period: OptionalRange = field(default_factory=OptionalRange)
    before_id: int | None = None
    charset: str = ""

    @property
    def session(self) -> int | None:
        """The session id in `client`, if it is one."""
        return int(self.client, 16) if SESSION_ID.fullmatch(self.client) else None

    @property
    def includes_now(self) -> bool:
        """Whether new changes can appear in the list."""
        return self.period.end is None and self.before_id is None

    def parameters(self, **overrides: Any) -> Mapping[str, object]:
        """Return the query parameters with `overrides` applied, without defaults."""
        query = replace(self, **overrides)
        return {
            "path": query.path if query.path != "/" else "",
            "only": 1 if query.excludes_descendants else "",
            "client": query.client,
            "operation": [str(operation) for operation in query.operations],
            **query.period.parameters(),
            "before": query.before_id,
            "charset": query.charset,
        }

    def api_parameters(self) -> Mapping[str, object]:
        """Return the parameters for the API, which has no preset ranges and no charset."""
        period = OptionalRange(start=self.period.since(now_ms()), end=self.period.end)
        return self.parameters(period=period, charset="")

    def url(self, **overrides: Any) -> str:
        """Return the URL of the page with `overrides` applied to its query."""
        return with_query(f"{url_for_cluster(self.cluster)}/changes", self.parameters(**overrides))


def parse_changes_query(cluster: str, query: MultiMapping[str]) -> tuple[ChangesQuery, dict[str, str]]:
    """Parse a query string. Invalid fields are left out and described in the second result."""
    problem_by_field: dict[str, str] = {}
    path = _parse_path(query.get("path", "/"), problem_by_field)
    client = _parse_client(query.get("client", ""), problem_by_field)
    operations = _parse_operations(query.getall("operation", []), problem_by_field)

    period = parse_optional_range(query, problem_by_field)
    if period.start is not None and period.end is not None and period.end <= period.start:
        problem_by_field["to"] = "The end must be after the start."
    charset = query.get("charset", "")
    if charset and charset not in CHARSETS:
        problem_by_field["charset"] = f"charset must be one of {', '.join(CHARSETS)}."

    filters = ChangesQuery(
        cluster=cluster,
        path=path,
        excludes_descendants=query.get("only", "") == "1",
        client=client,
        operations=operations,
        period=period,
        before_id=parse_event_id(query.get("before", ""), "before", problem_by_field),
        charset=charset if charset in CHARSETS else "",
    )
    return filters, problem_by_field


def _parse_path(text: str, problem_by_field: dict[str, str]) -> str:
    try:
        return paths.from_text(text.strip())
    except InvalidPath as error:
        problem_by_field["path"] = str(error)
        return "/"


def _parse_client(text: str, problem_by_field: dict[str, str]) -> str:
    client = text.strip()
    if not client:
        return ""
    if len(client) <= MAX_CLIENT_CHARS and (ADDRESS_PREFIX.fullmatch(client) or SESSION_ID.fullmatch(client)):
        return client

    problem_by_field["client"] = (
        "Invalid client. Enter an IP address or prefix, such as 10.0.0.7, or a session ID, such as 0x300028ef9d20000."
    )
    return ""


def _parse_operations(texts: Iterable[str], problem_by_field: dict[str, str]) -> tuple[Operation, ...]:
    names = set(",".join(texts).split(",")) - {""}  # the parameter may be repeated, or a list with commas
    if unknown_names := names - set(FILTERABLE_OPERATIONS):
        problem_by_field["operation"] = (
            f"Unknown operation {min(unknown_names)!r}. Allowed: {', '.join(FILTERABLE_OPERATIONS)}."
        )
    return tuple(operation for operation in FILTERABLE_OPERATIONS if operation in names)


@dataclass(frozen=True, slots=True)
class ChangeRow:
    """A change as the user may see it. `previous` is the znode's change before it, None if it wasn't recorded."""

    change: Change
    previous: Change | None
    difference: Difference | None = None
    note: str = ""
    commands: Sequence[ShellCommand] = ()
    charset: str = ""
    """The reader's choice for values that aren't UTF-8."""

    @property
    def needs_charset(self) -> bool:
        return any(_needs_charset(each.value) for each in (self.change, self.previous) if each)

    @property
    def can_restore(self) -> bool:
        """Whether the data before is known completely, without masked parts, or other znodes were deleted with it."""
        if self.change.operation is Operation.DELETE:
            return True  # even without its data, other znodes that were deleted with it may be restorable
        if self.previous is None or not self.previous.is_value_complete:
            return False
        return not _has_masked_parts(self.previous.value)


@dataclass(frozen=True, slots=True)
class ChangeList:
    """Changes and recording gaps, newest first."""

    items: tuple[ChangeRow | Gap, ...]
    has_more: bool
    may_see_clients: bool

    @property
    def changes(self) -> list[ChangeRow]:
        return [item for item in self.items if isinstance(item, ChangeRow)]

    @property
    def has_known_clients(self) -> bool:
        """Whether it's known of any change who made it."""
        return self.may_see_clients and any(row.change.client or row.change.session is not None for row in self.changes)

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

    previous_by_id = await recorder.find_previous_by_id(changes)
    rows = []
    for change in changes:
        redacted = await _redact(cluster, change, may_see_clients)
        previous = previous_by_id.get(change.id)
        if previous is not None:
            previous = await _redact(cluster, previous, may_see_clients)
        rows.append(ChangeRow(redacted, previous, charset=query.charset))

    period = _find_listed_period(query, changes, has_more)
    gaps = await recorder.find_gaps(cluster.name, period.since, period.until + 1)  # including its last millisecond
    gaps = [gap for gap in gaps if _subtrees_overlap(gap.path, query.path) and cluster.may_list(gap.path)]
    return ChangeList(items=tuple(merge_with_gaps(rows, gaps)), has_more=has_more, may_see_clients=may_see_clients)


async def _find_visible_changes(
    recorder: RecorderService, cluster: ClusterReader, query: ChangesQuery, limit: int
) -> list[Change]:
    """Return the newest matching changes that the user may see: more than `limit` if there is a further page."""
    filters = _to_filters_without_client(query)
    min_count = limit + 1  # the extra one shows that there is a further page
    if cluster.may_see_clients():
        filters["session"] = query.session
        filters["client"] = query.client if query.session is None else ""
        changes = await recorder.find_changes(cluster.name, **filters, before_id=query.before_id, limit=min_count)
        return [change for change in changes if _is_visible(cluster, change)]

    filters["granted_paths"] = cluster.find_granted_paths()
    filters["denied_paths"] = cluster.find_denied_paths()

    # The query can't tell which quotas are hidden, so keep reading until the page is full.
    visible_changes: list[Change] = []
    before_id = query.before_id
    while len(visible_changes) < min_count:
        batch = await recorder.find_changes(cluster.name, **filters, before_id=before_id, limit=min_count)
        visible_changes += [change for change in batch if _is_visible(cluster, change)]
        if len(batch) < min_count:
            break
        before_id = batch[-1].id
    return visible_changes


def _to_filters_without_client(query: ChangesQuery) -> dict[str, Any]:
    """Return the filters that everybody may use, which are those that say nothing about clients."""
    # Only the history of one znode includes its initial state.
    default_operations = () if query.excludes_descendants else CHANGING_OPERATIONS
    return {
        "path": query.path,
        "excludes_descendants": query.excludes_descendants,
        "operations": query.operations or default_operations,
        "since": query.period.since(now_ms()),
        "until": query.period.end,
    }


class _Period(NamedTuple):
    since: int
    until: int


def _find_listed_period(query: ChangesQuery, changes: Sequence[Change], has_more: bool) -> _Period:
    """Return the start and the end (UTC ms) of the period that a page of changes covers."""
    if (start := query.period.since(now_ms())) is not None:
        since = start
    elif has_more:
        since = changes[-1].at  # the oldest on this page
    else:
        since = 0  # the last page covers all earlier time

    is_first_page = query.before_id is None
    if not is_first_page and changes:
        until = changes[0].at  # the newest on this page
    elif query.period.end is not None:
        until = query.period.end
    else:
        until = now_ms()
    return _Period(since, until)


def _subtrees_overlap(path: str, other: str) -> bool:
    return paths.is_within(path, other) or paths.is_within(other, path)


def _is_visible(cluster: ClusterReader, change: Change) -> bool:
    """Return whether the user may see a change. Child counts are hidden if they would reveal hidden znodes."""
    counts_hidden_children = change.operation is Operation.CHILDREN and cluster.hides_a_child(change.path)
    return cluster.may_see(change.path) and not counts_hidden_children


async def _redact(cluster: ClusterReader, change: Change, may_see_clients: bool) -> Change:
    """Mask a change's value by the current rules, not those when it was recorded, and hide its client if necessary."""
    # Mask it again, because the rules may have changed since it was recorded.
    change = replace(change, value=await cluster.mask(change.path, change.value))
    if may_see_clients:
        return change
    return replace(change, client="", session=None, owner=None)


def merge_with_gaps(rows: Sequence[ChangeRow], gaps: Sequence[Gap]) -> list[ChangeRow | Gap]:
    """Merge changes and gaps, newest first. Changes discovered at the end of a gap are listed below it."""
    merged: list[ChangeRow | Gap] = []
    gaps_oldest_first = sorted(gaps, key=lambda gap: (_get_end_or_infinity(gap), gap.since))
    for row in rows:
        # A gap stands above the changes that were discovered at its end.
        while gaps_oldest_first and _get_end_or_infinity(gaps_oldest_first[-1]) >= row.change.at:
            merged.append(gaps_oldest_first.pop())
        merged.append(row)
    return [*merged, *reversed(gaps_oldest_first)]


def _get_end_or_infinity(gap: Gap) -> float:
    return math.inf if gap.until is None else gap.until


def _group_simultaneous_gaps(items: Iterable[ChangeRow | Gap]) -> list[ChangeRow | list[Gap]]:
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
    if abs(gap.since - other.since) >= SAME_GAP_TOLERANCE_MS:
        return False
    if gap.until is None or other.until is None:
        return gap.until is None and other.until is None
    return abs(gap.until - other.until) < SAME_GAP_TOLERANCE_MS


def may_be_masked(change: Change) -> bool:
    """Return whether the value has masked parts, or was truncated and may have had some."""
    return _has_masked_parts(change.value) or change.is_value_truncated  # the part that was cut off may have had some


def _has_masked_parts(value: bytes | None) -> bool:
    return value is not None and MARK_BYTES in value


def add_difference_or_note(row: ChangeRow) -> ChangeRow:
    """Add the difference from the previous value, or a note that says why there is none."""
    change = row.change
    previous = row.previous if row.previous is not None and row.previous.was_value_recorded else None

    if change.operation is Operation.CHILDREN:
        may_still_exist = change.since is None
        if may_still_exist:
            return replace(row, note="Created too quickly to record individually.")
        return replace(row, note="Created and deleted too quickly to record individually.")

    if change.operation is Operation.DELETE:
        if previous is None:
            return replace(row, note="Last value unknown.")
        return _add_difference(row, old_value=previous.value, new_value=b"", displayed_change=previous)

    if not change.was_value_recorded:
        return replace(row, note="Value unknown: zkdash may not read it, or it changed again too soon.")
    if previous is not None and change.operation in (Operation.SET, Operation.ACL):
        return _add_difference(row, old_value=previous.value, new_value=change.value, displayed_change=change)

    row = _add_difference(row, old_value=b"", new_value=change.value, displayed_change=change)
    if change.operation is Operation.SET:
        return replace(row, note="Previous value unknown; showing the new one.")
    return row


def _add_difference(
    row: ChangeRow, *, old_value: bytes | None, new_value: bytes | None, displayed_change: Change
) -> ChangeRow:
    """Add the changed lines."""
    text_difference = compare_texts(_to_text(old_value, row.charset), _to_text(new_value, row.charset))
    has_changed_lines = any(line.sign != " " for line in text_difference.lines)
    if has_changed_lines:
        note = "The recorded value is truncated." if displayed_change.is_value_truncated else ""
        return replace(row, difference=text_difference, note=note)

    if row.change.operation is not Operation.SET:
        note = "No data."
    elif may_be_masked(displayed_change) or _has_masked_parts(old_value):
        note = "The visible data hasn't changed. Masked values may have."
    else:
        note = "The same data was written again."
    return replace(row, difference=replace(text_difference, lines=()), note=note)


def _needs_charset(value: bytes | None) -> bool:
    return value is not None and may_be_in_other_charset(decode(value))


def _to_text(value: bytes | None, charset: str) -> str:
    if not value:
        return ""
    return data_view.to_text(value, view=None, charset=charset if _needs_charset(value) else "")


class RenderedList(NamedTuple):
    """The list, and what decides which filters can work."""

    html: Markup = Markup()
    is_off: bool = False
    has_known_clients: bool = True


def _is_recording_off(change_list: ChangeList, cluster: ClusterReader, query: ChangesQuery) -> bool:
    """Return whether there's nothing to list because the query's path isn't recorded."""
    if not cluster.config.record:
        return not change_list.items
    recorded_roots = filter(cluster.may_list, cluster.config.record)
    is_recorded = query.path == "/" or any(_subtrees_overlap(query.path, root) for root in recorded_roots)
    return not is_recorded and not change_list.changes


async def _read_and_render_list(request: web.Request, cluster: ClusterReader, query: ChangesQuery) -> RenderedList:
    """Render the list. Raises StoreUnavailable."""
    recorder = request.app[RECORDER]
    change_list = await read_changes(recorder, cluster, query)
    is_unfiltered = query == ChangesQuery(cluster.name, charset=query.charset)
    writers = await recorder.find_top_writers(cluster.name) if is_unfiltered and change_list.may_see_clients else []
    may_save = get_permissions_key(request).may_save
    html = await asyncio.to_thread(_render_list, change_list, writers, cluster, query, request.app, may_save=may_save)
    return RenderedList(html, _is_recording_off(change_list, cluster, query), change_list.has_known_clients)


def _render_list(
    change_list: ChangeList,
    writers: list[Writer],
    cluster: ClusterReader,
    query: ChangesQuery,
    app: web.Application,
    *,
    may_save: bool,
) -> Markup:
    dashboard = app[ZKDASH]
    recorder = app[RECORDER]
    items = [
        _add_difference_and_commands(item, cluster) if isinstance(item, ChangeRow) else item
        for item in _group_simultaneous_gaps(change_list.items)
    ]

    recorded_roots = [path for path in cluster.config.record if cluster.may_list(path)]
    problems = recorder.list_problems(cluster.name, query.path)
    has_open_gap = any(gap.until is None for gap in change_list.gaps)
    status = dashboard.ensemble.latest(cluster.name)
    has_several_servers = len(cluster.config.servers) > 1 or (status is not None and status.verdict.servers > 1)

    may_see_clients = change_list.may_see_clients
    writers_report = ServersReport(gaps=recorder.list_missing_answers(cluster.name) if may_see_clients else ())
    return fragment(
        "recorder/_list.html",
        cluster=cluster,
        query=query,
        items=items,
        change_list=change_list,
        charsets=CHARSETS,
        needs_charset=any(row.needs_charset for row in change_list.changes),
        could_be_observer=has_several_servers and cluster.config.observer is None,
        recorded_roots=recorded_roots,
        is_off=_is_recording_off(change_list, cluster, query),
        may_save=may_save,
        written_path=write_item(query.path),
        is_live=query.includes_now and not problems and not has_open_gap,
        writers=writers,
        application_at=lambda path: find_application_title(dashboard.apps.latest(cluster.name), path),
        names_by_session=find_client_names(app, cluster, change_list) if may_see_clients else {},
        recording_problems=problems if may_see_clients else [],
        observed_server=recorder.get_observed_server(cluster.name) if may_see_clients else "",
        writers_report=writers_report,
        # The report is as old as the last change, but the probes notice when the servers have restarted.
        refusals=find_refusals(status) if any(gap.is_refused for gap in writers_report.gaps) else None,
    )


def _add_difference_and_commands(row: ChangeRow, cluster: ClusterReader) -> ChangeRow:
    """Add the difference from the previous value, and the commands that undo the change."""
    commands = build_change_commands(
        row.change, row.previous, servers=cluster.connection_string, chroot=cluster.config.path
    )
    return replace(add_difference_or_note(row), commands=commands)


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
        if change.owner:  # an ephemeral znode names its client even after it's deleted
            paths_by_session.setdefault(change.owner, []).append(change.path)
    applications = app[ZKDASH].apps.latest(cluster.name)
    return {session: list_owner_roles(applications, owned_paths) for session, owned_paths in paths_by_session.items()}


async def show_changes(request: web.Request) -> web.Response:
    """GET /clusters/{name}/changes?path=&only=&client=&operation=&from=&to=&before=&charset="""
    check_for_unknown_parameters(request, allowed=FIELDS)
    cluster = require_cluster(request)
    query, problems = parse_changes_query(cluster.name, request.query)
    changes = RenderedList() if problems else await _read_and_render_list(request, cluster, query)
    return render(
        request,
        "recorder/page.html",
        status=400 if problems else 200,
        cluster=cluster,
        query=query,
        problems=problems,
        operations=OPERATION_WORDS,
        ranges=OPTIONAL_RANGE_WORDS,
        typed_fields={key: request.query.get(key, "") for key in ("from", "to", "path", "client")},
        has_client_filter=cluster.may_see_clients() and bool(query.client or changes.has_known_clients),
        changes=changes.html,
        is_off=changes.is_off
        and not (query.client or query.operations or query.period.name),  # a filter may hide older ones
        is_filtered=bool(query.client or query.operations or query.period.name or query.path != "/"),
    )


async def render_recording_problems(request: web.Request, cluster: ClusterReader) -> Markup:
    """Render why not all changes of a cluster are recorded; empty if they are."""
    condition = request.app[ZKDASH].status.get(cluster.name)
    if condition.is_lost and not condition.ensemble.verdict.serving:
        return Markup()  # the failure's card says why
    problems = request.app[RECORDER].list_problems(cluster.name) if cluster.may_see_all() else []
    return fragment("recorder/_section.html", cluster=cluster, recording_problems=problems)
