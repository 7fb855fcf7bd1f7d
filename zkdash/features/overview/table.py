"""The columns of the table of clusters, and the order of its rows."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import accumulate

from zkdash.common.natural_order import to_natural_key
from zkdash.web.components.numbers import Numbers

COLUMN_TITLES = {
    "cluster": "Cluster",
    "applications": "Applications",
    "servers": "Servers",
    "latency": "Latency",
    "requests": "Requests/s",
    "connections": "Connections",
    "znodes": "Znodes",
    "version": "Version",
}
"""The columns by their names in URLs."""
DESCENDING_FIRST_COLUMNS = ("servers", "latency", "requests", "connections", "znodes")
"""The columns that the first click sorts in descending order."""
COLUMNS_HIDDEN_IN_SHARE_LINKS = ("requests", "znodes", "version")
"""The columns that share links leave out."""
TAGS_COLUMN_CHARACTERS = 28
"""The width of the column of tags in overview.css."""
APPLICATIONS_COLUMN_CHARACTERS = 18
"""The least width of the column of applications in overview.css."""
TAG_PADDING_CHARACTERS = 3
TAG_COUNT_CHARACTERS = 4


@dataclass(frozen=True, slots=True)
class SortOrder:
    """The order of the rows. Only the default one has groups."""

    column: str = "cluster"
    is_descending: bool = False

    @property
    def query_value(self) -> str:
        """The order as in URLs: "latency" or "-latency"; empty for the default."""
        if self == DEFAULT_ORDER:
            return ""
        return f"-{self.column}" if self.is_descending else self.column

    @property
    def direction(self) -> str:
        return "descending" if self.is_descending else "ascending"

    def get_order_after_click(self, column: str) -> SortOrder:
        """Return the order that a click on a column's title chooses."""
        if column == self.column:
            return SortOrder(column, is_descending=not self.is_descending)
        return SortOrder(column, is_descending=column in DESCENDING_FIRST_COLUMNS)

    def build_sort_key(self, name: str, label: str, applications: str, server_count: int, numbers: Numbers) -> str:
        """Return the text by which a row is sorted, also in the browser. Unknown values come last either way."""
        text_by_column = {
            "cluster": to_natural_key(label.casefold()),
            "applications": applications.casefold(),
            "servers": _pad_number(server_count or None),
            "latency": _pad_number(numbers.latency_ms),
            "requests": _pad_number(numbers.requests_per_s),
            "connections": _pad_number(numbers.connections),
            "znodes": _pad_number(numbers.znodes),
            "version": min(map(to_natural_key, numbers.versions), default=""),
        }
        text = text_by_column[self.column]
        known_prefix, unknown_prefix = ("1", "0") if self.is_descending else ("0", "1")
        prefix = known_prefix if text else unknown_prefix
        return f"{prefix}{text} {name}"


DEFAULT_ORDER = SortOrder()


def parse_order(text: str) -> SortOrder | None:
    """Parse an order; None if it's invalid."""
    column = text.removeprefix("-") if text else DEFAULT_ORDER.column
    if column not in COLUMN_TITLES:
        return None
    return SortOrder(column, is_descending=text.startswith("-"))


def name_columns(*, has_only_sync_latency: bool, has_paths: bool) -> dict[str, str]:
    """Return the titles of the columns. Servers count all their znodes, also for a cluster that is only a path."""
    titles = dict(COLUMN_TITLES)
    if has_only_sync_latency:
        titles["latency"] = "Sync latency"
    if has_paths:
        titles["znodes"] = "Ensemble znodes"
    return titles


def count_fitting_tags(tags: Sequence[tuple[str, str]]) -> int:
    """Return how many tags fit into their column, beside the number of the others. The first is always shown."""
    ends = list(accumulate(len(f"{key}={value}") + TAG_PADDING_CHARACTERS for key, value in tags))
    if not ends or ends[-1] <= TAGS_COLUMN_CHARACTERS:
        return len(tags)
    return max(1, sum(end + TAG_COUNT_CHARACTERS <= TAGS_COLUMN_CHARACTERS for end in ends))


def count_fitting_applications(titles: Sequence[str]) -> int:
    """Return how many titles fit into their column, beside the number of the others. The first is always shown."""
    for shown in range(len(titles), 1, -1):
        others = f" +{len(titles) - shown}" if shown < len(titles) else ""
        if len(", ".join(titles[:shown]) + others) <= APPLICATIONS_COLUMN_CHARACTERS:
            return shown
    return 1


def _pad_number(value: float | None) -> str:
    return "" if value is None else f"{value:016.3f}"
