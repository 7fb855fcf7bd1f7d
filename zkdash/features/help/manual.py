"""The documentation of the installed version: GET /help and GET /help/{page}."""

from __future__ import annotations

import asyncio
import re
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING

from aiohttp import web
from markupsafe import Markup

from zkdash.web.core.assets import assets_root
from zkdash.web.core.query import Query
from zkdash.web.core.rendering import render
from zkdash.web.core.urls import at

if TYPE_CHECKING:
    from markdown_it.token import Token

OPTIONS = "options"
"""The page with the reference of all options, which is etc/zkdash.conf."""
FIRST = ("access", "configuration", OPTIONS, "alerts", "notifiers")
HIDDEN = ("tour",)
"""Pages that consist of pictures, which aren't installed."""


@dataclass(frozen=True, slots=True)
class ManualPage:
    """A page of the documentation. `headings` are (anchor, text)."""

    name: str
    title: str
    headings: tuple[tuple[str, str], ...]
    html: Markup


@cache
def manual() -> dict[str, ManualPage]:
    """Return all pages by name, the most useful ones first. Without documentation in the package, there are none.

    The first call takes a second, so don't make it in the event loop.
    """
    files = {path.stem: path for path in sorted((assets_root() / "docs").glob("*.md")) if path.stem not in HIDDEN}
    if files:
        files[OPTIONS] = assets_root() / "etc/zkdash.conf"
    order = sorted(files, key=lambda name: (FIRST.index(name) if name in FIRST else len(FIRST), name))
    return {name: _page(name, files[name], files) for name in order}


def _page(name: str, file: Path, files: dict[str, Path]) -> ManualPage:
    from markdown_it import MarkdownIt  # slow to import

    text = file.read_text(encoding="utf-8")
    if file.suffix != ".md":
        text = f"# All options\n\n```ini\n{text}```\n"
    parser = MarkdownIt("commonmark", {"html": False}).enable("table")
    tokens = parser.parse(text)
    headings = []
    for token, content in zip(tokens, [*tokens[1:], tokens[0]], strict=True):
        token.attrs.pop("style", None)  # the alignment of columns, which the Content-Security-Policy forbids
        if token.type == "heading_open":
            words = "".join(child.content for child in content.children or ())
            anchor = re.sub(r"[^\w -]", "", words.lower()).replace(" ", "-")
            token.attrs |= {"id": anchor, "tabindex": "-1"}
            headings.append((anchor, words))
        elif token.type in ("fence", "code_block"):
            token.type = "fence"
            token.attrs["tabindex"] = "0"  # long lines scroll, also by keyboard
        for child in token.children or ():
            _link(child, files)
    html = Markup(parser.renderer.render(tokens, parser.options, {}))  # noqa: S704 - HTML in the text is escaped
    return ManualPage(name, headings[0][1], tuple(headings[1:]), html)


def _link(token: Token, files: dict[str, Path]) -> None:
    """Let a link lead to the page here. One to a file that isn't installed becomes text."""
    target = str(token.attrs.get("href", "#"))
    page, _, anchor = target.replace("../etc/zkdash.conf", f"{OPTIONS}.md").partition("#")
    if page.removesuffix(".md") in files:
        token.attrs["href"] = f"{at('/help')}/{page.removesuffix('.md')}{anchor and f'#{anchor}'}"
    elif page.startswith("/"):
        token.attrs["href"] = at(page)
    elif page and not page.startswith("https://"):
        del token.attrs["href"]


async def show(request: web.Request) -> web.Response:
    """GET /help and GET /help/{page}"""
    Query(request, ())
    pages, name = await asyncio.to_thread(manual), request.match_info.get("page")
    if name is not None and name not in pages:
        raise web.HTTPNotFound(text="There is no such page in the documentation.")
    return render(request, "help/manual.html", pages=pages.values(), page=pages.get(name or ""))
