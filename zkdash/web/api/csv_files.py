"""CSV for spreadsheets."""

from __future__ import annotations

import csv
import io
from collections.abc import Iterable

FORMULA_PREFIXES = ("=", "+", "-", "@", "\t", "\r")
"""Spreadsheets run a value as a formula if it starts with one of these."""


def to_csv_line(values: Iterable[object]) -> bytes:
    """Return a line of CSV. Texts that a spreadsheet would run as formulas are marked as text. None is empty."""
    out = io.StringIO()
    csv.writer(out).writerow(map(_to_cell, values))
    return out.getvalue().encode()


def _to_cell(value: object) -> object:
    if isinstance(value, str) and value.startswith(FORMULA_PREFIXES):
        return f"'{value}"
    return str(value).lower() if isinstance(value, bool) else value
