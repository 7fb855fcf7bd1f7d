"""The text in the filter of a page that lists clusters: words, a selector, or words before a selector. Pure."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence

from yarl import URL

from zkdash.common.selector_syntax import has_tag_syntax
from zkdash.common.selectors import parse_selector

LEADING_WORDS = re.compile(
    r"""
    \A [ ]*
    (?: "\S+" (?: [ ]+ | \Z )
      | (?! (?i:and|or|not)[ ] )                     # these belong to the selector, which refuses what is ambiguous
        [^\s,;=!~(){}*?\[]+ [ ]+
        (?! [ ] | = | ![=~] | (?:not\s*)?in\s*\( )   # before an operator, it's a key
        (?! (?i:or)[ ] )
    )*
    """,
    re.VERBOSE,
)
_SPACE_BETWEEN_NAMES = re.compile(r"[^\s,;]\s+[^\s,;]")
"""In a filter it means and, but in a list of names, or."""
_PAGES_WITH_CLUSTER_FILTER = re.compile(r"/|/(timeline|charts|alerts)(/.*)?")
_WRITTEN_BY_RENAME = re.compile(r"cluster in \(\*[\w.-]+\*(, [\w.-]+)+\)")
"""What `rename_in_url` makes of a filter that is just a former name."""


def has_cluster_filter(url: URL) -> bool:
    """Return whether a page's `q` is such a filter. Elsewhere, it searches znodes or clients."""
    return _PAGES_WITH_CLUSTER_FILTER.fullmatch(url.path) is not None


def has_selector_signs(text: str) -> bool:
    return "*" in text or has_tag_syntax(text)


def split_off_selector(text: str) -> tuple[str, str]:
    """Return the words and the selector: "kafka env=prod" -> ("kafka ", "env=prod")."""
    selector_text = LEADING_WORDS.sub("", text)
    if not has_selector_signs(selector_text):
        return text, ""
    return text.removesuffix(selector_text), selector_text


def list_words(text: str) -> tuple[str, ...]:
    """Return a filter's words in lower case, without the quotes that keep them from being a selector."""
    word_text, _selector_text = split_off_selector(text)
    words = word_text.lower().split()
    return tuple(re.sub(r'^"(.+)"$', r"\1", word) for word in words) if has_selector_signs(word_text) else tuple(words)


def has_space_between_names(selector_text: str) -> bool:
    return not has_tag_syntax(selector_text) and _SPACE_BETWEEN_NAMES.search(selector_text) is not None


def list_selector_items(text: str) -> tuple[str, ...]:
    """Return the items of a filter's selector; none unless it has a valid one."""
    _word_text, selector_text = split_off_selector(text)
    try:
        return () if has_space_between_names(selector_text) else parse_selector(selector_text)
    except ValueError:
        return ()


def change_selector(text: str, change: Callable[[Sequence[str]], Sequence[str]]) -> str:
    """Return a filter with other items in its selector; the same text if they don't change."""
    word_text, _selector_text = split_off_selector(text)
    items = list_selector_items(text)
    changed = tuple(change(items))
    return text if changed == items else word_text + ", ".join(changed)


def quote_words(text: str) -> str:
    """Return the filter that searches for the words of a text with the signs of a selector."""
    return " ".join(f'"{word}"' for word in text.split())


def quote_filter_in_url(address: str) -> str:
    """Return a page's URL so that its filter is only words, as every filter was up to version 1.3."""
    url = URL(address, encoded=True)
    text = url.query.get("q", "")
    if not has_cluster_filter(url) or not has_selector_signs(text) or _WRITTEN_BY_RENAME.fullmatch(text):
        return address
    return str(url.update_query(q=quote_words(text)))
