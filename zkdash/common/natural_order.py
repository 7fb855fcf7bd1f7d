"""Sort names as people expect: node2 comes before node10."""

from __future__ import annotations

import re

_NUMBER = re.compile(r"0*([0-9]+)")


def to_natural_key(text: str) -> str:
    """Return a sort key in which each number follows its length. It's a text, so that browsers can sort by it, too."""
    return _NUMBER.sub(lambda number: f"{len(number[1]):03}{number[1]}", text)
