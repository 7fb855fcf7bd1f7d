"""The filter of a page that lists clusters: words, a selector with tags or a *, or words before such a selector."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from zkdash.common.filter_text import (
    has_selector_signs,
    has_space_between_names,
    list_selector_items,
    list_words,
    quote_words,
    split_off_selector,
)
from zkdash.common.selector_syntax import Requirement, format_alternatives, has_tag_syntax, parse_alternatives
from zkdash.common.selectors import get_selector, parse_selector
from zkdash.common.tags import NAME_KEY, ClusterIdentity
from zkdash.web.core.selectors import read_selector_field
from zkdash.web.core.visibility import Visible


@dataclass(frozen=True, slots=True)
class PageFilter:
    """A filter as it applies to one reader's clusters. Each page decides where it looks for the `words`."""

    words: tuple[str, ...] = ()
    """In lower case."""
    selected_names: frozenset[str] | None = None
    """The clusters that the selector matches: none if it's invalid. None without a selector."""
    error: str = ""
    """Why the selector is invalid."""
    mismatch: str = ""
    """What the selector asks for that none of the reader's clusters has."""
    has_quotes: bool = False
    """Whether its words differ from its text, so that the browser must be sent them."""

    @property
    def has_selector(self) -> bool:
        return self.selected_names is not None

    @property
    def is_empty(self) -> bool:
        return not self.words and not self.has_selector

    @property
    def note(self) -> str:
        """What to say beside the filter; may be empty."""
        return self.error or (self.mismatch and f"Check the selector: {self.mismatch}")

    def selects(self, name: str) -> bool:
        """Return whether a cluster matches the selector, if there is one."""
        return self.selected_names is None or name in self.selected_names

    def selects_any(self, names: Iterable[str]) -> bool:
        return self.selected_names is None or not self.selected_names.isdisjoint(names)


def parse_page_filter(text: str, visible: Visible, *, is_for_link: bool = False) -> PageFilter:
    """Return the filter for a text.

    If it `is_for_link`, it decides what outsiders see: untrusted tags don't count, it names no other tags, and
    no label changes how it's read.
    """
    if not is_for_link and is_text_of_label(text, visible):
        text = quote_words(text)
    _word_text, selector_text = split_off_selector(text)
    words = list_words(text)
    if not selector_text:
        return PageFilter(words, has_quotes=has_selector_signs(text))

    if has_space_between_names(selector_text):
        advice = "write words before a pattern, as in prod kafka-*, and commas between several names"
        return PageFilter(words, frozenset(), error=f"Invalid selector: {advice}.")
    problems: dict[str, str] = {}
    selector = get_selector(read_selector_field(selector_text, "q", problems))
    if problems:
        return PageFilter(words, frozenset(), error=problems["q"])

    clusters = visible.clusters.identities()
    if is_for_link:
        return PageFilter(words, frozenset(each.name for each in clusters if selector.matches_for_access(each)))
    return PageFilter(words, frozenset(selector.select(clusters)), mismatch=selector.describe_mismatch(clusters))


def is_text_of_label(text: str, visible: Visible) -> bool:
    """Return whether what looks like a selector is rather part of a label, such as "Orders dc=fra"."""
    if not has_selector_signs(text):
        return False
    clusters = visible.clusters.identities()
    return is_found_as_words(text, clusters, (f"{cluster.label} {cluster.name}" for cluster in clusters))


def is_found_as_words(text: str, clusters: Sequence[ClusterIdentity], searched_texts: Iterable[str]) -> bool:
    """Return whether a filter finds one of these texts as words, and has nothing to go by as a selector."""
    selector = get_selector(list_selector_items(text))
    if any(cluster.list_values(each.key) for each in selector.list_requirements() for cluster in clusters):
        return False
    if not selector.has_tags and str(selector).strip("*") and selector.select(clusters):
        return False
    words = text.lower().split()
    return any(all(word in searched.lower() for word in words) for searched in searched_texts)


def narrow_by_tag(text: str, key: str, value: str) -> str:
    """Return the text of a filter that also requires a tag. The tag replaces a selector that it can't narrow."""
    word_text, selector_text = split_off_selector(text)
    try:
        if selector_text and not has_tag_syntax(selector_text):
            selector_text = str(Requirement(NAME_KEY, parse_selector(selector_text)))
        alternatives = parse_alternatives(selector_text)
    except ValueError:  # also if there is none
        alternatives = ()

    tag = Requirement(key, (value,))
    narrowed = [
        (*(each for each in requirements if each.key != key), tag)
        for requirements in alternatives
        if all(each.is_met_by([value]) for each in requirements if each.key == key)
    ]
    return " ".join((*word_text.split(), format_alternatives(tuple(dict.fromkeys(narrowed))) or str(tag)))
