"""Errors for patterns that match nothing."""

from __future__ import annotations

from zkdash.common.globs import unmatched


def test_error_counts_the_names_that_it_does_not_list() -> None:
    names = [f"zk{number}" for number in range(1, 24)]
    assert unmatched(["other"], names, "cluster").endswith("zk19, zk20 and 3 more")
    assert unmatched(["other"], names[:20], "cluster").endswith("zk19, zk20")
