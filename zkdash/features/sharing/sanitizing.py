"""Reduce a shared page to the elements and attributes that are listed here. None of them sends a request."""

from __future__ import annotations

import re
from html import escape
from html.parser import HTMLParser

from markupsafe import Markup

ALLOWED_ELEMENTS = frozenset((
    # structure
    "article", "aside", "blockquote", "details", "div", "fieldset", "figcaption", "figure", "footer", "h1", "h2", "h3",
    "h4", "h5", "h6", "header", "hr", "legend", "main", "p", "pre", "section", "summary",
    # lists and tables
    "caption", "col", "colgroup", "dd", "dl", "dt", "li", "ol", "table", "tbody", "td", "tfoot", "th", "thead", "tr",
    "ul",
    # text
    "a", "abbr", "b", "bdi", "br", "code", "data", "del", "em", "i", "img", "ins", "kbd", "label", "mark", "meter",
    "progress", "q", "s", "samp", "small", "span", "strong", "sub", "sup", "time", "wbr",
    # SVG
    "circle", "clippath", "defs", "ellipse", "foreignobject", "g", "line", "lineargradient", "path", "pattern",
    "polygon", "polyline", "rect", "svg", "text", "title", "tspan",
))  # fmt: skip
"""Any other element is removed with its content."""
ALLOWED_ATTRIBUTES = frozenset((
    "class", "colspan", "datetime", "dir", "for", "headers", "high", "id", "label", "lang", "low", "max",
    "min", "open", "optimum", "reversed", "role", "rowspan", "scope", "start", "tabindex", "title", "type", "value",
    # SVG
    "cx", "cy", "d", "dominant-baseline", "dx", "dy", "fill", "focusable", "height", "overflow", "pathlength", "points",
    "preserveaspectratio", "r", "rx", "ry", "stroke", "stroke-dasharray", "text-anchor", "transform", "viewbox",
    "width", "x", "x1", "x2", "y", "y1", "y2",
    # for style sheets, and for the scripts that update times and lanes
    "data-as", "data-as-of", "data-at", "data-display-state", "data-form", "data-health", "data-label", "data-live",
    "data-since", "data-state", "data-until", "data-whole",
))  # fmt: skip
ARIA_ATTRIBUTE = re.compile("aria-[a-z]+")
NOT_SHARED = "data-not-shared"
"""Marks controls, what lies outside a link's filter, and a few figures, such as request rates and versions.

Don't hide more data with it: that is up to the reader's policy (`access/policies.py`).
"""
VOID_ELEMENTS = frozenset(
    ("area", "base", "br", "col", "embed", "hr", "img", "input", "link", "meta", "source", "track", "wbr")
)
"""The elements that have no end tag."""
SVG_SPELLINGS = {
    "clippath": "clipPath",
    "foreignobject": "foreignObject",
    "lineargradient": "linearGradient",
    "pathlength": "pathLength",
    "preserveaspectratio": "preserveAspectRatio",
    "viewbox": "viewBox",
}
"""The parser returns all names in lower case."""
Attributes = list[tuple[str, str | None]]


def sanitize(html: str) -> Markup:
    """Remove links, forms, scripts and everything else that would send requests.

    Only listed elements and attributes are kept, so that additions to a page aren't shared by accident.
    """
    sanitizer = _Sanitizer()
    sanitizer.feed(html)
    sanitizer.close()
    return Markup("".join(sanitizer.output))  # noqa: S704 - every text and value in it is escaped


class _Sanitizer(HTMLParser):
    def __init__(self) -> None:
        super().__init__(convert_charrefs=True)
        self.output: list[str] = []
        self._open_removed_tags: list[str] = []
        """The removed element that the parser is in, and the elements in it that are still open."""

    def handle_starttag(self, tag: str, attrs: Attributes) -> None:
        if not self._open_removed_tags and _is_element_allowed(tag, attrs):
            self.output.append(f"<{_restore_case(tag)}{_format_allowed_attributes(attrs)}>")
        elif tag not in VOID_ELEMENTS:
            self._open_removed_tags.append(tag)

    def handle_startendtag(self, tag: str, attrs: Attributes) -> None:
        if not self._open_removed_tags and _is_element_allowed(tag, attrs):
            self.output.append(f"<{_restore_case(tag)}{_format_allowed_attributes(attrs)}/>")

    def handle_endtag(self, tag: str) -> None:
        if tag in self._open_removed_tags:
            while self._open_removed_tags.pop() != tag:
                pass  # an element in it whose end tag was left out
        elif not self._open_removed_tags and tag in ALLOWED_ELEMENTS and tag not in VOID_ELEMENTS:
            self.output.append(f"</{_restore_case(tag)}>")

    def handle_data(self, data: str) -> None:
        if not self._open_removed_tags:
            self.output.append(escape(data, quote=False))


def _is_element_allowed(tag: str, attributes: Attributes) -> bool:
    values = dict(attributes)
    if tag not in ALLOWED_ELEMENTS or NOT_SHARED in values or "hidden" in values:
        return False

    # An ordinary link remains as its text. The text of a button would be a promise that it can't keep.
    classes = (values.get("class") or "").split()
    is_button = tag == "a" and ("download" in values or "button" in classes)
    return not is_button


def _format_allowed_attributes(attributes: Attributes) -> str:
    return "".join(_format_attribute(name, value) for name, value in attributes if _is_attribute_allowed(name, value))


def _is_attribute_allowed(name: str, value: str | None) -> bool:
    if name == "href":
        return value is not None and value.startswith("#")
    return name in ALLOWED_ATTRIBUTES or ARIA_ATTRIBUTE.fullmatch(name) is not None


def _format_attribute(name: str, value: str | None) -> str:
    if value is None:
        return f" {_restore_case(name)}"
    return f' {_restore_case(name)}="{escape(value)}"'


def _restore_case(name: str) -> str:
    return SVG_SPELLINGS.get(name, name)
