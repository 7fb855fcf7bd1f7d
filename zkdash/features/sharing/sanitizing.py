"""Removes everything from a shared page that would send requests."""

from __future__ import annotations

import re
from html import escape
from html.parser import HTMLParser

from markupsafe import Markup

GONE = re.compile(
    "base|button|datalist|dialog|embed|form|iframe|input|link|meta|nav|noscript|object|script|select|style|template"
    "|textarea"
)
NOT_SHARED = "data-not-shared"
"""Marks content for signed-in users only, such as forms."""
VOID = re.compile("area|base|br|col|embed|hr|img|input|link|meta|source|wbr")
KEPT = re.compile(
    "class|id|role|title|lang|dir|datetime|open|scope|colspan|rowspan|hidden|tabindex|start|reversed|type|headers|label"
    "|value|min|max|low|high|optimum|for|aria-[a-z]+"
    # attributes of SVG shapes
    "|viewbox|width|height|x|y|x1|y1|x2|y2|cx|cy|r|rx|ry|dx|dy|d|points|fill|stroke|transform|focusable"
    "|preserveaspectratio|text-anchor|dominant-baseline|pathlength|overflow"
    # attributes used by style sheets, and by the scripts that update times and lanes
    "|data-as|data-at|data-form|data-label|data-whole|data-state|data-display-state|data-health|data-since|data-until|data-live"
)
SPELT = {"viewbox": "viewBox", "preserveaspectratio": "preserveAspectRatio", "pathlength": "pathLength"}
TAGS = {"lineargradient": "linearGradient", "clippath": "clipPath", "foreignobject": "foreignObject"}


class _Rewriter(HTMLParser):
    def __init__(self) -> None:
        super().__init__(convert_charrefs=True)
        self.out: list[str] = []
        self._inside_gone: list[str] = []

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        if self._inside_gone or _is_gone(tag, dict(attrs)):
            if not VOID.fullmatch(tag):
                self._inside_gone.append(tag)
        else:
            self._open(tag, attrs, ">")

    def handle_startendtag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        if not self._inside_gone and not _is_gone(tag, dict(attrs)):
            self._open(tag, attrs, "/>")

    def _open(self, tag: str, attrs: list[tuple[str, str | None]], end: str) -> None:
        kept = "".join(_attribute(name, value) for name, value in attrs if _is_kept(name, value))
        self.out.append(f"<{TAGS.get(tag, tag)}{kept}{end}")

    def handle_endtag(self, tag: str) -> None:
        if self._inside_gone:
            if tag in self._inside_gone:
                while self._inside_gone.pop() != tag:
                    pass
        elif not VOID.fullmatch(tag):
            self.out.append(f"</{TAGS.get(tag, tag)}>")

    def handle_data(self, data: str) -> None:
        if not self._inside_gone:
            self.out.append(escape(data, quote=False))


def sanitize(html: str) -> Markup:
    """Remove links, forms, scripts and everything else that would send requests.

    Only listed elements and attributes are kept, so that additions to a page aren't shared by accident.
    """
    rewriter = _Rewriter()
    rewriter.feed(html)
    rewriter.close()
    return Markup("".join(rewriter.out))  # noqa: S704 - every text and value in it is escaped


def _is_gone(tag: str, attributes: dict[str, str | None]) -> bool:
    """Return whether an element must be removed with its content, such as a button, a form or a script."""
    pressed = "download" in attributes or "button" in (attributes.get("class") or "").split()
    return GONE.fullmatch(tag) is not None or NOT_SHARED in attributes or (tag == "a" and pressed)


def _is_kept(name: str, value: str | None) -> bool:
    if name == "href":
        return (value or "").startswith("#")
    return KEPT.fullmatch(name) is not None


def _attribute(name: str, value: str | None) -> str:
    spelt = SPELT.get(name, name)
    return f" {spelt}" if value is None else f' {spelt}="{escape(value)}"'
