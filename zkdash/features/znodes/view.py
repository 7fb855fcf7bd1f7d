"""The query of a znode's page, and the context of its templates."""

from __future__ import annotations

import asyncio
import enum
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from functools import lru_cache
from typing import Any, NamedTuple

from aiohttp import web
from kazoo.protocol.states import ZnodeStat
from markupsafe import Markup, escape

from zkdash.common.clock import now_ms
from zkdash.common.invisible import escape_in_prose
from zkdash.features.znodes.whole_values import decode_whole_values
from zkdash.web.core import urls
from zkdash.web.core.formatting import SHORT_TAIL_LENGTH, render_child_name, render_name, render_number, render_time
from zkdash.web.core.query import Query
from zkdash.web.core.rendering import fragment
from zkdash.web.core.team_view import NOT_IN_VIEW, current_team_view
from zkdash.web.core.words import render_mark_icons
from zkdash.znodes import data_view, stat
from zkdash.znodes.children import ChildrenLister
from zkdash.znodes.data_view import Charset, TextPosition, View
from zkdash.znodes.mark import MARK_BYTES
from zkdash.znodes.masking import list_applied_rules
from zkdash.znodes.pages import ChildrenQuery, Match, Sort
from zkdash.znodes.quotas import read_quotas
from zkdash.znodes.reader import ClusterReader
from zkdash.znodes.stat import ZnodeSummary
from zkdash.znodes.syntax import add_colours
from zkdash.zookeeper import paths

MIN_SPANS_FOR_THREAD = 300
NOT_LIVE = ""
"""Stands for the URL of a live page if that page gets no updates."""
MISSING_AS_PAGE = "missing"
MISSING_IN_PANE = "missing-node"
"""Values of the parameter `seen` if a missing znode is shown as a whole page, or in the pane beside the tree."""
MAX_LIVE_PATH_BYTES = 4000
"""Pages of longer paths aren't live, because the URL of their websocket would be too long."""
MAX_FIND_CHARS = 200
MAX_FILTER_CHARS = 1000
_format_number = lru_cache(4096)(render_number)
"""Cached, because rows often have the same numbers."""
NUMBER_CELLS = '<td class="table__number">{}</td>' * 4
UNKNOWN_NUMBER_CELLS = NUMBER_CELLS.format(*"––––")


async def read_znode_context(
    lister: ChildrenLister,
    cluster: ClusterReader,
    path: str,
    query: ZnodeQuery,
    value: bytes | None,
    znode_stat: ZnodeStat,
    line_notes: Mapping[int, str] | None = None,
) -> dict[str, Any]:
    """Return the template context of a znode's page for the requested tab. `line_notes` mark changed lines by number.

    Raises ClusterUnavailable and kazoo's errors.
    """
    visible_stat = znode_stat if cluster.may_see(path) else None

    listing = None
    acl_entries = None
    quotas = None
    if query.tab is Tab.CHILDREN:
        listing = await lister.read_page_with_summaries(cluster, path, query.children, visible_stat)
    elif query.tab is Tab.ACL:
        acls, _ = await cluster.acl(path)
        acl_entries = stat.describe_acl(acls)
    elif query.tab is Tab.STAT:
        quotas = await read_quotas(cluster, path)

    if query.view is None and query.position.find:
        data = await data_view.build_view_with_match(value, query.position, query.codec)
        if data.readings and data.view != data.readings[0].view:
            query, line_notes = replace(query, view=View(data.view)), None  # the notes are for the best view's lines
    else:
        data = await data_view.build_data_view_async(value, query.view, query.position, query.codec)
    lines = Markup()
    if query.tab is Tab.DATA and data.page:
        lines = await _render_lines(data, line_notes or {})

    return {
        "cluster": cluster,
        "path": path,
        "url": urls.url_for_znode(cluster.name, path),
        "node_live_url": build_live_url(cluster.name, path, query.parameters()),
        "ancestors": paths.ancestors(path),
        "query": query,
        "data_parameters": query.data_parameters(),
        "data": data,
        "masks": list_applied_rules(value),
        "is_all_masked": value == MARK_BYTES and bool(list_applied_rules(value)),
        "can_unmask": cluster.may_unmask(path),
        "unmasked": False,
        "sees_only_name": not cluster.may_see(path),
        "lines": lines,
        "stat": znode_stat,
        "kind": stat.describe_kind(znode_stat),
        "zxid": stat.split_zxid,
        "tabs": list_tabs(visible_stat),
        "listing": listing,
        "acls": acl_entries,
        "quotas": quotas,
        "now": now_ms(),
        "child_rows": render_child_rows,
    }


async def _render_lines(data: data_view.DataView, line_notes: Mapping[int, str]) -> Markup:
    """Render the lines of the data with their colours and notes, in a thread if there are many."""
    page = (await add_colours(data)).page
    note_by_line_id = {f"L{line_number}": note for line_number, note in line_notes.items()}
    if page is None or sum(len(line.spans) for line in page.lines) < MIN_SPANS_FOR_THREAD:
        return fragment("znodes/_lines.html", sheet=page, notes=note_by_line_id)
    return await asyncio.to_thread(fragment, "znodes/_lines.html", sheet=page, notes=note_by_line_id)


def build_live_url(cluster: str, path: str, parameters: Mapping[str, object]) -> str:
    """Return the URL of a znode's live page, without base_path; NOT_LIVE if the page isn't live."""
    if len(path.encode()) > MAX_LIVE_PATH_BYTES:
        return NOT_LIVE
    url = urls.with_query(urls.url_for_znode(cluster, path), parameters)
    return url.removeprefix(urls.get_base_path())


def list_tabs(visible_stat: ZnodeStat | None) -> tuple[TabLink, ...]:
    """Return the tabs of a znode's page. There is no stat if only the znode's name is visible."""
    child_count = f"{visible_stat.numChildren:,}" if visible_stat else ""
    is_ephemeral = visible_stat is not None and visible_stat.ephemeralOwner != 0
    return (
        TabLink(Tab.DATA, "Data"),
        TabLink(Tab.CHILDREN, "Children", child_count),
        TabLink(Tab.STAT, "Stat"),
        TabLink(Tab.ACL, "ACL"),
        TabLink(Tab.HOLDER, "Owner" if is_ephemeral else "Watchers"),
    )


class Tab(enum.StrEnum):
    """The tabs of a znode's page, as in URLs."""

    DATA = "data"
    CHILDREN = "children"
    STAT = "stat"
    ACL = "acl"
    HOLDER = "holder"


class TabLink(NamedTuple):
    """A link to a tab, with an optional number beside its title."""

    tab: Tab
    title: str
    count_text: str = ""


def parse_children_query(query: Query) -> ChildrenQuery:
    """Parse the query parameters of the list of children. Raises 400 for an invalid value."""
    return ChildrenQuery(
        filter=query.text("filter")[:MAX_FILTER_CHARS],
        match=query.choice("match", Match) or Match.TEXT,
        sort=query.choice("sort", Sort) or Sort.NAME,
        after=query.text("after"),
        skip=query.integer("skip", default=0),
    )


@dataclass(frozen=True, slots=True)
class ZnodeQuery:
    """The query parameters of a znode's page."""

    tab: Tab
    view: View | None
    position: TextPosition
    wrap: bool
    children: ChildrenQuery
    charset: Charset | None = None

    @property
    def codec(self) -> str:
        """The selected charset, or "" to detect it."""
        return "" if self.charset is None or self.charset == "auto" else str(self.charset)

    @classmethod
    def parse(cls, query: Query) -> ZnodeQuery:
        """Parse a request. Raises 400 for an invalid value. `prefix=x` is short for `filter=x&match=prefix`."""
        position = TextPosition(
            offset=query.integer("offset", default=0),
            line=query.integer("line", default=0),
            find=query.text("find")[:MAX_FIND_CHARS],
            hit=query.integer("hit", default=0),
        )

        prefix = query.text("prefix")
        children = parse_children_query(query)
        if prefix:
            children = replace(children, filter=prefix[:MAX_FILTER_CHARS], match=Match.PREFIX)

        tab = query.choice("tab", Tab) or Tab.DATA
        # Sorting by anything but the name reads every child.
        if current_team_view() is not None and (tab is Tab.HOLDER or children.sort.needs_stats):
            raise web.HTTPNotFound(text=NOT_IN_VIEW)

        return cls(
            tab=tab,
            view=query.choice("view", View),
            position=position,
            wrap=query.text("wrap") != "no",
            children=children,
            charset=query.choice("charset", Charset),
        )

    def parameters(self) -> dict[str, object]:
        """Return the query parameters of the selected tab. Defaults are empty, so that URLs leave them out."""
        if self.tab is Tab.CHILDREN:
            return self.children_parameters()
        if self.tab is not Tab.DATA:
            return {"tab": self.tab}
        return {
            "view": self.view,
            "offset": self.position.offset or "",
            "line": self.position.line or "",
            "find": self.position.find,
            "hit": self.position.hit or "",
            "wrap": "" if self.wrap else "no",
            "charset": self.charset,
        }

    def data_parameters(self) -> dict[str, object]:
        """Return the query parameters that links to another view or part of the data keep."""
        return {
            "view": self.view or "",
            "wrap": "" if self.wrap else "no",
            "find": self.position.find,
            "charset": self.charset or "",
        }

    def children_parameters(self, **changes: object) -> dict[str, object]:
        """Return the query parameters of the list of children with `changes` applied."""
        if self.tab is not Tab.CHILDREN:
            return {}

        children = self.children
        parameters: dict[str, object] = {
            "tab": Tab.CHILDREN,
            "filter": children.filter,
            "match": "" if children.match is Match.TEXT or not children.filter else children.match,
            "sort": "" if children.sort is Sort.NAME else children.sort,
            "after": children.after,
            "skip": children.skip or "",
        }
        return parameters | changes


def render_child_rows(
    parent_url: str, names: Iterable[str], summaries: Mapping[str, ZnodeSummary], *, with_whole_values: bool = False
) -> Markup:
    """Render a row for each child with its link, kind and numbers. Unknown numbers are shown as "–".

    `parent_url` has no trailing slash.
    """
    escaped_url = escape(parent_url)
    value_by_name = decode_whole_values(summaries) if with_whole_values else {}
    rows = [_render_child_row(escaped_url, child, summaries[child], value_by_name.get(child, "")) for child in names]
    return Markup("\n".join(rows))  # noqa: S704 - each part is escaped


def _render_child_row(parent_url: Markup, child_name: str, summary: ZnodeSummary, whole_value: str) -> str:
    label = render_child_name(child_name)
    url = f"{parent_url}/{paths.to_url(child_name)}"  # an encoded path has no characters that HTML would have to escape
    return (
        f'<tr><th scope="row" class="mono"><a href="{url}" data-step{_render_hover_text(label)}>{label}</a></th>'
        f"<td>{_render_kind(summary.kind_labels)}</td>"
        f"{_render_data_cell(summary.preview, whole_value)}"
        f"{_render_number_cells(summary)}</tr>"
    )


def _render_data_cell(preview: str, whole_value: str) -> str:
    start = render_name(preview)
    if len(whole_value) <= 2 * SHORT_TAIL_LENGTH:
        return f'<td class="mono children__start"{_render_hover_text(start)}>{start}</td>'

    text = escape("\n".join(map(escape_in_prose, whole_value.expandtabs(4).splitlines())))
    details = f'<details class="children__value"><summary>{start}</summary><pre>{text}</pre></details>'
    return f'<td class="mono children__start">{details}</td>'


def _render_hover_text(text: Markup) -> str:
    """Return the attribute that shows all of a text when it's hovered, if it may be cut off."""
    may_be_cut_off = len(text) > 2 * SHORT_TAIL_LENGTH
    return f' data-whole="{escape(text.striptags())}"' if may_be_cut_off else ""


def _render_number_cells(summary: ZnodeSummary) -> str:
    stat = summary.stat
    if stat is None:
        return UNKNOWN_NUMBER_CELLS
    modified = render_time(stat.mtime or None, "ago")  # 0 for ZooKeeper's own znodes
    created = modified if stat.ctime == stat.mtime else render_time(stat.ctime or None, "ago")
    return NUMBER_CELLS.format(
        _format_number(stat.numChildren), f"{_format_number(stat.dataLength)} B", modified, created
    )


def _render_kind(kind_labels: tuple[str, ...]) -> str:
    if not kind_labels:
        return ""
    icons = render_mark_icons(kind_labels)
    return f'<span aria-hidden="true">{icons}</span><span class="children__kind">{", ".join(kind_labels)}</span>'
