"""The manual of the installed version: GET /help and GET /help/{page}.

docs/README.md lists the parts of the manual and their pages. A page's URL is the name of its file, whichever folder
that is in, so a page can move to another part and keep its URL.
"""

from __future__ import annotations

import asyncio
import re
import threading
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from functools import cache
from itertools import pairwise
from pathlib import Path
from typing import TYPE_CHECKING

from aiohttp import web
from markupsafe import Markup

from zkdash.features.help.contents import Entry, Part, parse_contents
from zkdash.web.core.assets import find_assets_root
from zkdash.web.core.query import check_for_unknown_parameters
from zkdash.web.core.rendering import render
from zkdash.web.core.urls import site_url_for

if TYPE_CHECKING:
    from markdown_it.token import Token

PICTURE_OR_COMMENT = re.compile(r"^(?:!\[.*\)|<!--.*-->)$", re.MULTILINE)
"""Lines that are only for readers of the repository. Pictures aren't installed."""
CODE_BLOCK = re.compile(r"^```.*?^```", re.MULTILINE | re.DOTALL)
HEADING_BELOW_TITLE = re.compile(r"^##+ (.*)", re.MULTILINE)
_PARSER_LOCK = threading.Lock()
"""mdurl, which the parser uses for links, fills its caches in a way that isn't thread-safe."""


@dataclass(frozen=True, slots=True)
class ManualPage:
    """A page of the manual. `headings` are (anchor, text)."""

    name: str
    title: str
    headings: tuple[tuple[str, str], ...]
    file: str
    description: str = ""


@cache
def load_manual_parts() -> Sequence[Part]:
    """Return the parts of the manual. Without documentation in the package, there are none."""
    contents = find_assets_root() / "docs/README.md"
    return parse_contents(contents.read_text(encoding="utf-8")) if contents.is_file() else ()


@cache
def load_manual_pages() -> dict[str, ManualPage]:
    """Return all pages by name, in the order of the contents. The first call reads their files."""
    entries = [entry for part in load_manual_parts() for entry in part.entries]
    return {entry.name: _to_page(entry) for entry in entries}


def _to_page(entry: Entry) -> ManualPage:
    """Find the headings without the parser, which needs a second for all pages. Their only markup is backticks."""
    text = CODE_BLOCK.sub("", _read_markdown(entry.file))
    headings = [heading.replace("`", "") for heading in HEADING_BELOW_TITLE.findall(text)]
    return ManualPage(
        name=entry.name,
        title=entry.title,
        headings=tuple((_to_anchor(heading), heading) for heading in headings),
        file=entry.file,
        description=entry.description,
    )


def _read_markdown(file: str) -> str:
    text = (find_assets_root() / "docs" / file).read_text(encoding="utf-8")
    return PICTURE_OR_COMMENT.sub("", text)


def _to_anchor(heading: str) -> str:
    """Return the anchor that GitHub gives a heading."""
    return re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-")


@cache
def render_manual_page(page: ManualPage) -> Markup:
    """Return a page as HTML. The first call takes up to 0.2 s, so don't make it in the event loop."""
    from markdown_it import MarkdownIt  # slow to import

    parser = MarkdownIt("commonmark", {"html": False}).enable("table")
    with _PARSER_LOCK:
        tokens = parser.parse(_read_markdown(page.file))

    _add_anchors(tokens)
    for token in tokens:
        token.attrs.pop("style", None)  # the alignment of columns, which the Content-Security-Policy forbids
        if token.type in ("fence", "code_block"):
            token.type = "fence"
        if token.type in ("fence", "table_open"):
            token.attrs["tabindex"] = "0"  # long lines and wide tables scroll, also by keyboard
        for child in token.children or ():
            _rewrite_link(child, load_manual_pages())

    return Markup(parser.renderer.render(tokens, parser.options, {}))  # noqa: S704 - HTML in the text is escaped


def _add_anchors(tokens: Sequence[Token]) -> None:
    for token, content in pairwise(tokens):
        if token.type == "heading_open":
            heading = "".join(child.content for child in content.children or ())
            token.attrs |= {"id": _to_anchor(heading), "tabindex": "-1"}


def _rewrite_link(token: Token, page_names: Collection[str]) -> None:
    """Let a link lead to the page here. One to a file that isn't installed becomes text."""
    file, separator, anchor = str(token.attrs.get("href", "")).partition("#")
    if not file or file.startswith("https://"):
        return

    name = Path(file).name.removesuffix(".md")
    if file.startswith("/"):
        token.attrs["href"] = site_url_for(file)
    elif name in page_names and "contributing" not in Path(file).parts:
        token.attrs["href"] = site_url_for(f"/help/{name}{separator}{anchor}")
    else:
        del token.attrs["href"]


async def show_contents(request: web.Request) -> web.Response:
    """GET /help"""
    check_for_unknown_parameters(request)  # validates the query string
    return render(request, "help/contents.html", parts=await asyncio.to_thread(load_manual_parts))


async def show_page(request: web.Request) -> web.Response:
    """GET /help/{page}"""
    check_for_unknown_parameters(request)  # validates the query string
    name = request.match_info["page"]
    pages = await asyncio.to_thread(load_manual_pages)
    if name not in pages:
        raise web.HTTPNotFound(text="Page not found in the manual.")

    own_part = next(part for part in load_manual_parts() if any(entry.name == name for entry in part.entries))
    return render(
        request,
        "help/manual.html",
        page=pages[name],
        html=await asyncio.to_thread(render_manual_page, pages[name]),
        parts=load_manual_parts(),
        own_part=own_part,
    )
