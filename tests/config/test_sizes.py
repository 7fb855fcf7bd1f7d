"""Sizes in the configuration."""

from __future__ import annotations

import pytest

from zkdash.config.values import size


@pytest.mark.parametrize(("text", "expected"), [("500", 500), ("1.5k", 1536), ("2 MB", 2 << 20), ("3 GiB", 3 << 30)])
def test_units_are_powers_of_1024(text: str, expected: int) -> None:
    assert size(text, 0, 1 << 40) == expected
