"""The styles of snapshots, which don't change when zkdash's own do.

A snapshot is stored with the rules that it uses. Versions up to 1.2.0 stored none, so their stylesheets are kept in
released_styles.json.xz, which tests/release/record_snapshot_styles.py has written.
"""

from __future__ import annotations

import base64
import lzma
import re
import zlib
from collections.abc import Set as AbstractSet
from dataclasses import dataclass
from functools import cache
from pathlib import Path

import orjson

from zkdash.web.core.assets import get_assets

SHARED_STYLESHEETS = (
    "css/all.css",
    "css/charts/page.css",
    *(
        f"css/pages/{page}.css"
        for page in (
            "alert",
            "apps",
            "bare",
            "cluster",
            "changes",
            "clients",
            "compare",
            "history",
            "hits",
            "losses",
            "outage",
            "run",
            "server",
            "timeline",
            "znode-parts",
            "tree",
            "uptime",
            "usage",
        )
    ),
)
"""The stylesheets of all pages that can be shared."""
FRAME_CLASSES = frozenset((
    "bare", "bare__top", "bare__title", "bare__words", "bare__view", "main", "live", "live__text", "patterns",
    "hatch__ground", "hatch__line", "stripes__ground", "stripes__line", "lane__bar--connected", "tip",
))  # fmt: skip
"""The classes of templates/sharing/snapshot.html, and of the tooltips."""
RELEASED_STYLES_FILE = Path(__file__).with_name("released_styles.json.xz")
MARK = re.compile(r"<!--snapshot 2(?: (?P<styles>[A-Za-z0-9+/=]+))?-->")
"""Begins the snapshots of versions after 1.2.0. Sanitized pages have no other comments."""
AFTER_LAST_RELEASE = "after 1.2.0"
"""The styles of the snapshots that have the mark without styles."""
COMMENT = re.compile(r"/\*.*?\*/", re.DOTALL)
RULE = re.compile(r"(?<=[{};])(?P<selectors>[^{};]+)\{[^{}]*\}")
BRACKETS = re.compile(r"\([^()]*\)|\[[^\[\]]*\]")
CLASS_SELECTOR = re.compile(r"\.([a-zA-Z][\w-]*)")
CLASS_ATTRIBUTE = re.compile(r' class="([^"]*)"')


def attach_styles(html: str) -> str:
    """Return what is stored for a snapshot of a sanitized page. This may block."""
    css = "\n".join(get_assets().files[name].body.decode() for name in SHARED_STYLESHEETS)
    used_css = drop_unused_rules(css, list_classes(html) | FRAME_CLASSES)
    packed_css = base64.b64encode(zlib.compress(used_css.encode(), level=9)).decode()
    return f"<!--snapshot 2 {packed_css}-->{html}"


def list_classes(html: str) -> set[str]:
    return {name for names in CLASS_ATTRIBUTE.findall(html) for name in names.split()}


def drop_unused_rules(css: str, classes: AbstractSet[str]) -> str:
    """Return a stylesheet without the rules that only apply to other classes."""

    def keep_if_used(rule: re.Match[str]) -> str:
        return rule[0] if _may_match(rule["selectors"], classes) else ""

    return RULE.sub(keep_if_used, COMMENT.sub("", css))


def _may_match(selectors: str, classes: AbstractSet[str]) -> bool:
    while BRACKETS.search(selectors):  # a class in :not() or :is() needn't be there
        selectors = BRACKETS.sub("", selectors)
    return any(set(CLASS_SELECTOR.findall(selector)) <= classes for selector in selectors.split(","))


def read_styles(stored: str) -> str:
    """Return the stylesheet of a stored snapshot of any version, with URLs from static/css/. This may block."""
    mark = MARK.match(stored)
    if mark is None:
        return _load_released_styles()[find_release(stored)].css
    if mark["styles"] is None:
        return _load_released_styles()[AFTER_LAST_RELEASE].css
    return zlib.decompress(base64.b64decode(mark["styles"])).decode()


def find_release(html: str) -> str:
    """Return the version that has stored an unmarked snapshot: the first of those that know most of its classes."""
    classes = list_classes(html)
    styles_by_version = _load_released_styles()
    releases = [version for version in styles_by_version if version != AFTER_LAST_RELEASE]
    return max(releases, key=lambda version: len(classes & styles_by_version[version].classes))


@dataclass(frozen=True, slots=True)
class _ReleasedStyles:
    css: str
    classes: frozenset[str]
    """Those of the version's stylesheets and templates."""


@cache
def _load_released_styles() -> dict[str, _ReleasedStyles]:
    """Return the styles by version, oldest first."""
    recorded = orjson.loads(lzma.decompress(RELEASED_STYLES_FILE.read_bytes()))
    return {version: _ReleasedStyles(each["css"], frozenset(each["classes"])) for version, each in recorded.items()}
