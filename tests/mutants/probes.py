"""One byte for each mutant, shared by pytest and every zkdash that it starts, even those that are killed."""

from __future__ import annotations

import mmap
from pathlib import Path

with (Path(__file__).parents[2] / "reached").open("r+b") as file:
    REACHED = mmap.mmap(file.fileno(), 0)
