"""Find the secret cells of tables in text: CSV, or the output of a command."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass

from zkdash.znodes.masking.fields import FieldRule
from zkdash.znodes.masking.rules import MaskingRules

ALIGNING_SPACES = re.compile(" {2,}")
DELIMITERS = (re.compile(","), re.compile(";"), re.compile(r"\|"), re.compile("\t"), ALIGNING_SPACES)
"""The possible delimiters between cells."""
MAX_HEADER_CHARS = 10_000
HEADING = re.compile(r"[^\W\d][\w.@/#()-]*(?: [\w.@/#()-]+){0,2}")
"""The name of a column: up to three words."""
RULER = re.compile(r"[\s|+:=-]+")
"""A line between the header and the rows."""
QUOTED = re.compile(r'"(?:[^"\n]|"")*+"')
MAX_COMPARED_ROWS = 3
"""How many rows are compared with the header. The first ones may be parts of a multi-line cell."""
Span = tuple[int, int]
"""The start and end of a part of the text."""
SecretCell = tuple[int, int, FieldRule]
"""The start and end of a cell, and the rule of its column."""


@dataclass(frozen=True, slots=True)
class _Table:
    delimiter: re.Pattern[str]
    column_count: int
    rule_by_column: dict[int, FieldRule]
    rows: list[Span]


def find_secret_cells(text: str, start: int, end: int, rules: MaskingRules) -> tuple[Iterator[SecretCell], int]:
    """Return the secret cells below the header line from `start` to `end`, and the end of the table.

    If a row doesn't have as many cells as the header, the whole row counts as secret.
    """
    if end - start <= MAX_HEADER_CHARS:
        for delimiter in DELIMITERS:
            if table := _parse_table(text, (start, end), delimiter, rules):
                _, table_end = table.rows[-1]
                return _select_secret_cells(text, table), table_end
    return iter(()), end


def _parse_table(text: str, header: Span, delimiter: re.Pattern[str], rules: MaskingRules) -> _Table | None:
    """Return the table below a header line; None if there is none with this delimiter, or it has no secret column."""
    headings = [text[start:end].strip("\"' ") for start, end in _split_cells(text, header, delimiter)]
    heading_by_column = {column: heading for column, heading in enumerate(headings) if heading}
    if len(heading_by_column) < 2 or not all(map(HEADING.fullmatch, heading_by_column.values())):
        return None

    rule_by_column = {}
    for column, heading in heading_by_column.items():
        if rule := rules.find_rule_of_name(heading):
            rule_by_column[column] = rule
    if not rule_by_column:
        return None

    _, header_end = header
    rows = list(_find_rows(text, header_end))
    if not any(len(_split_cells(text, row, delimiter)) == len(headings) for row in rows[:MAX_COMPARED_ROWS]):
        return None
    return _Table(delimiter=delimiter, column_count=len(headings), rule_by_column=rule_by_column, rows=rows)


def _find_rows(text: str, header_end: int) -> Iterator[Span]:
    """Yield the lines below a header, up to an empty one."""
    end = header_end
    while end < len(text):
        start = end + 1
        end = find_line_end(text, start)
        line = text[start:end]
        if not line.strip():
            return
        if not RULER.fullmatch(line):
            yield start, end


def _select_secret_cells(text: str, table: _Table) -> Iterator[SecretCell]:
    first_rule = next(iter(table.rule_by_column.values()))
    is_in_quotes = False
    for row_start, row_end in table.rows:
        has_unpaired_quote = text.count('"', row_start, row_end) % 2 == 1
        is_part_of_multiline_cell = is_in_quotes or has_unpaired_quote
        if has_unpaired_quote:
            is_in_quotes = not is_in_quotes

        cells = [] if is_part_of_multiline_cell else _split_cells(text, (row_start, row_end), table.delimiter)
        if len(cells) != table.column_count:
            yield row_start, row_end, first_rule  # the columns are unclear, so hide the whole row
            continue

        for column, rule in table.rule_by_column.items():
            start, end = cells[column]
            if rule.hides(text[start:end].strip("\"'")):
                yield start, end, rule


def _split_cells(text: str, row: Span, delimiter: re.Pattern[str]) -> list[Span]:
    """Return the start and end of each cell in a line, without the spaces around them."""
    line_start, line_end = row
    line = text[line_start:line_end]
    if '"' in line:
        line = QUOTED.sub(lambda match: "x" * len(match[0]), line)  # ignore delimiters within quotes
    if delimiter is ALIGNING_SPACES:
        line_start += len(line) - len(line.lstrip())
        line = line.strip()

    separators = [match.span() for match in delimiter.finditer(line)]
    separators.append((len(line), len(line)))

    cells = []
    cell_start = 0
    for separator_start, separator_end in separators:
        cell = line[cell_start:separator_start]
        leading_spaces = len(cell) - len(cell.lstrip())
        content_start = line_start + cell_start + leading_spaces
        cells.append((content_start, content_start + len(cell.strip())))
        cell_start = separator_end
    return cells


def find_line_end(text: str, position: int) -> int:
    """Return the end of the line at this position."""
    end = text.find("\n", position)
    return len(text) if end < 0 else end
