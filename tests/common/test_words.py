"""Numbers in words."""

from __future__ import annotations

import pytest

from zkdash.common.words import format_exact_size, format_size


@pytest.mark.parametrize(
    ("size", "words"),
    [
        (0, "0 bytes"),
        (1, "1 byte"),
        (12.25, "12.25 bytes"),
        (1023, "1,023 bytes"),
        (1536, "1.5 KiB"),
        (1 << 20, "1 MiB"),
        (5 << 30, "5 GiB"),
        (3 << 69, "1,536 EiB"),
    ],
)
def test_a_size_has_the_largest_unit_that_fits(size: float, words: str) -> None:
    assert format_size(size) == words


def test_an_exact_size_also_has_all_digits() -> None:
    assert [format_exact_size(size) for size in (1, 1536)] == ["1 byte", "1.5 KiB (1,536 bytes)"]
