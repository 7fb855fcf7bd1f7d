"""One byte for each mutant, shared by pytest and every zkdash that it starts, even those that are killed."""

from __future__ import annotations

import mmap
from functools import cache
from pathlib import Path


@cache
def open_marks() -> mmap.mmap:
    with (Path(__file__).parents[2] / "reached").open("r+b") as file:
        return mmap.mmap(file.fileno(), 0)


def note(number: int, value: object, *, neutral: bool, is_last: bool) -> object:
    """Return the value of a condition, and mark its mutant if the result may differ without it.

    `neutral` is the value that leaves the decision to the other conditions. The last one's value is the result itself.
    """
    if (value if is_last else bool(value)) is not neutral:
        open_marks()[number] = 1
    return value
