"""The patterns of paths that a comparison ignores."""

from __future__ import annotations

import pytest

from zkdash.znodes.compare import compile_ignored_path

PATHS = ("/", "/long", "/longer", "/a/long")


@pytest.mark.parametrize(
    ("pattern", "ignored"),
    [
        ("/long", ["/long"]),
        ("long", ["/long"]),
        ("./long/", ["/long"]),
        ("a/lo*", ["/a/long"]),
        ("*/long", ["/long", "/a/long"]),
        ("/*", list(PATHS)),
    ],
)
def test_outer_slashes_are_optional(pattern: str, ignored: list[str]) -> None:
    assert list(filter(compile_ignored_path(pattern), PATHS)) == ignored
