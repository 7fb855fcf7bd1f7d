"""The URLs of the time line and of moments."""

from __future__ import annotations

import math
from dataclasses import dataclass, field, replace
from typing import Any

from zkdash.common.clock import format_iso_time
from zkdash.common.moments import MomentKey, format_moment_key
from zkdash.features.files.messages import Change, Filters, TransactionRow
from zkdash.features.files.sources import Source
from zkdash.features.files.transactions import Operation
from zkdash.web.core.urls import url_for, url_for_znode, with_query
from zkdash.zookeeper import paths


@dataclass(frozen=True, slots=True)
class Links:
    """The links on a page about `source`. While `compare` is set, choosing a moment compares it with that one."""

    source: Source
    filters: Filters = field(default_factory=Filters)
    compare: MomentKey | None = None

    def time_line_url(self, **changes: Any) -> str:
        """Return the URL of the time line, with `changes` applied to its filters."""
        return with_query(url_for("/files"), self.parameters(**changes))

    def parameters(self, **changes: Any) -> dict[str, object]:
        """Return the query parameters of the time line, with `changes` applied to its filters."""
        filters = replace(self.filters, **changes)
        return {
            "folder": self.source.name,
            "path": filters.path if filters.path != "/" else None,
            "only": 1 if filters.only else None,
            "deletions": 1 if filters.deletions else None,
            "from": None if filters.since is None else format_iso_time(filters.since),
            "to": None if filters.until is None else format_iso_time(filters.until),
            "before": None if filters.before is None else hex(filters.before),
            "compare": self.compare_text,
        }

    def unfiltered_time_line_url(self) -> str:
        return Links(self.source).time_line_url()

    def history_url(self, path: str) -> str:
        return Links(self.source, Filters(path=path, only=True), self.compare).time_line_url()

    def moment_url(self, key: MomentKey, path: str) -> str:
        """Return the URL of a znode at a moment, or of its comparison with the moment `compare`."""
        if self.compare is not None:
            earlier, later = map(self.source.format_moment_name, sorted([key, self.compare], key=_put_loaded_last))
            return _url_for_comparison(earlier, later, self.filters.path)
        return url_for_znode(self.source.format_moment_name(key), path)

    def moment_before_url(self, row: TransactionRow) -> str | None:
        """Return the URL of the moment before a transaction; None if the files don't have it."""
        if row.zxid_before is None:
            return None
        return self.moment_url(row.zxid_before, _choose_existing_path(row.changes, missing_if=Operation.CREATE))

    def moment_after_url(self, row: TransactionRow) -> str:
        return self.moment_url(row.zxid, _choose_existing_path(row.changes, missing_if=Operation.DELETE))

    def comparison_url(self, key: MomentKey, cluster_or_moment: str) -> str:
        return _url_for_comparison(self.source.format_moment_name(key), cluster_or_moment, "/")

    @property
    def compare_text(self) -> str | None:
        return None if self.compare is None else format_moment_key(self.compare)


def _put_loaded_last(key: MomentKey) -> float:
    return key if isinstance(key, int) else math.inf


def _url_for_comparison(left: str, right: str, path: str) -> str:
    return with_query(url_for("/compare"), {"left": f"{left}:{path}", "right": f"{right}:{path}"})


def _choose_existing_path(changes: tuple[Change, ...], missing_if: Operation) -> str:
    """Return the highest changed znode, or its parent if the operation `missing_if` means that it doesn't exist."""
    if not changes:
        return "/"
    highest = min(changes, key=lambda change: change.path.count("/"))
    if highest.operation is missing_if:
        return paths.parent(highest.path) or "/"
    return highest.path
