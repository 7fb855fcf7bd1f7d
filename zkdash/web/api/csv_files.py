"""CSV for spreadsheets."""

from __future__ import annotations

import csv
import io
import re
from collections.abc import Iterable

_START_OF_FORMULA = re.compile(r"""\A(?=[\t\r])|(?:\A|(?<=[;\t\r\n]))(?=[ "]*[=+@-])""")
"""In many countries, spreadsheets split at semicolons. Quotes don't hold a value together then, nor its lines."""


def to_csv_line(values: Iterable[object]) -> bytes:
    """Return a line of CSV. Texts that a spreadsheet would run as formulas are marked as text. None is empty."""
    out = io.StringIO()
    csv.writer(out).writerow(map(_to_cell, values))
    return out.getvalue().encode()


def _to_cell(value: object) -> object:
    if isinstance(value, str):
        return _START_OF_FORMULA.sub("'", value)
    return str(value).lower() if isinstance(value, bool) else value
