"""Find secrets in SQL statements."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from zkdash.znodes.masking.fields import FieldRule, is_value_field
from zkdash.znodes.masking.shapes import SECRETS, to_valid_utf8
from zkdash.znodes.patterns import compile_re2

FIRST_SECRET_ARGUMENT: dict[str, int] = SECRETS["functions"]
"""The functions that take credentials: the index (from 0) of the first argument that may be a password or a key."""
MAX_CALL_TOKENS = 200_000
"""The maximum number of quotes, brackets and commas to check in a text."""
MAX_COLUMN_LIST_CHARS = 10_000
END_OF_CALL = 0
SQL_HINT = rf"(?i:\b(?:identified|named)[\s\\/]|\b(?:{'|'.join(FIRST_SECRET_ARGUMENT)})[\s\\nrt]*\()"
type SecretInSql = tuple[int, int, FieldRule | None]
"""The start and end of a secret, and the rule for its column. The end may be END_OF_CALL."""
_COMMENTS = compile_re2(r"(?s)/\*.*?\*/|--[^\n]*")
_CREDENTIAL_CLAUSE = compile_re2(
    r"""(?i)\bidentified\s+(?:(?:with|via)\s+\S+\s+)?(?:by|as|using)(?:\s+password)?\s+(\\*['"])"""
    r"|\b(?:create|alter|grant|connect)\s[^\n]*?\bidentified\s+by\s+([^\s;]+)"
    r"|\bnamed\s+collection\s[^\n]*?\s(?:as|set)\s+([^;]+)"
)
_PASSWORDS = compile_re2(r"(?i)\bpassword\s+('[^'\n]*'[^\s;]*)")
_CALLS = compile_re2(rf"(?i)\b(?:{'|'.join(FIRST_SECRET_ARGUMENT)})\s*\(")
_CALL_TOKEN = re.compile(rf"""(?i)\b({"|".join(FIRST_SECRET_ARGUMENT)})\s*+\(|((?<!\\)\\*+['"])|[(),\n]""")
_FORMAT_NAME = re.compile(
    r"""\\*['"](?:auto|NOSIGN|Arrow|Avro|BSON|CSV|JSON|LineAs|Native|ORC|One|Parquet|Protobuf|Raw|RowBinary|TSV|Tab|Values)"""
)
_INSERTS = compile_re2(r"(?i)\binto\s+([^\s(]+)\s*\(([^()]*)\)(?:\s|\\n)*values?\s*\(")
_ROW_TOKEN = re.compile(r"""((?<!\\)\\*+['"])|[(),;]""")


def find_secrets_in_sql(text: str, find_rule: Callable[[str], FieldRule | None]) -> Iterator[SecretInSql]:
    """Find passwords and keys in statements. `find_rule` returns the rule for the name of a column."""
    text = to_valid_utf8(text)
    yield from _find_in_statements(text, find_rule)
    if "\\\\'" in text or '\\\\"' in text:  # check both: \\' ends a string, unless the statement is itself in a string
        yield from _find_in_statements(text.replace("\\\\", "__"), find_rule)


def _find_in_statements(text: str, find_rule: Callable[[str], FieldRule | None]) -> Iterator[SecretInSql]:
    yield from _find_in_credential_clauses(text)
    yield from _find_in_inserts(text, find_rule)

    if "/*" in text or "--" in text:  # check both: comments may contain statements, as in MySQL dumps
        without_comments = _COMMENTS.sub(lambda match: " " * len(match[0]), text)
        yield from _find_in_credential_clauses(without_comments)
        yield from _find_in_inserts(without_comments, find_rule)
        for password in _PASSWORDS.finditer(without_comments):
            yield password.start(1), password.end(1), None

    if "(" in text and (first_call := _CALLS.search(text)):
        for argument_start in _find_secret_arguments(text, first_call.start()):
            yield argument_start, END_OF_CALL, None


def _find_in_credential_clauses(text: str) -> Iterator[SecretInSql]:
    """Find what follows IDENTIFIED BY, and the settings of named collections."""
    checked_until = 0
    for clause in _CREDENTIAL_CLAUSE.finditer(text):
        if clause.start() < checked_until:
            continue
        opening_quote, unquoted_password, _settings = clause.groups()
        if opening_quote:
            checked_until = _find_string_end(text, clause.end(), opening_quote)
            yield clause.start(1), checked_until, None
        else:
            start, end = clause.span(2 if unquoted_password else 3)
            yield start, end, None


def _find_in_inserts(text: str, find_rule: Callable[[str], FieldRule | None]) -> Iterator[SecretInSql]:
    """Find the values that INSERT statements write to secret columns."""
    checked_until = 0
    for insert in _INSERTS.finditer(text):
        table, column_list = insert.groups()
        if insert.start() < checked_until or len(column_list) > MAX_COLUMN_LIST_CHARS:
            continue

        rule_by_column = {}
        for column, name in enumerate(map(_unquote_name, column_list.split(","))):
            # A column such as "value" is as secret as its table.
            if rule := find_rule(_unquote_name(table) if is_value_field(name) else name):
                rule_by_column[column] = rule
        if not rule_by_column:
            continue

        for start, end, cell_rule in _find_secret_cells(text, insert.end() - 1, rule_by_column):
            checked_until = end
            yield start, end, cell_rule


def _unquote_name(name: str) -> str:
    return name.strip("`'\"[] \t\r\n\\")


def _find_string_end(text: str, position: int, quote: str) -> int:
    """Return the end of a string that started with the quote `quote`. Quotes inside it are doubled or escaped."""
    while (quote_start := text.find(quote, position)) >= 0:
        position = quote_start + len(quote)
        if text.startswith(quote, position):
            position += len(quote)
        elif text[quote_start - 1] != "\\":
            return position
    return len(text)


def _find_secret_cells(
    text: str, rows_start: int, rule_by_column: dict[int, FieldRule]
) -> Iterator[tuple[int, int, FieldRule]]:
    """Find the values of secret columns in rows such as (1, 'ada'), (2, 'bob')."""
    depth = 0
    column = 0
    cell_start = rows_start
    open_quote = ""
    for token in _ROW_TOKEN.finditer(text, rows_start):
        quote = token[1]
        if open_quote:
            if quote == open_quote:
                open_quote = ""
            continue
        if quote:
            open_quote = quote
            continue

        punctuation = token[0]
        if depth == 0 and (punctuation == ";" or text[cell_start : token.start()].strip(" \t\r\n,")):
            return  # end of the rows

        if depth == 1 and punctuation in ",)":
            cell = text[cell_start : token.start()]
            rule = rule_by_column.get(column)
            if rule is not None and rule.hides(cell.strip("'\" \n")):
                yield token.start() - len(cell.lstrip()), cell_start + len(cell.rstrip()), rule
            column += 1
            cell_start = token.end()

        if punctuation == "(":
            depth += 1
            if depth == 1:  # a new row
                column = 0
                cell_start = token.end()
        elif punctuation == ")":
            depth -= 1

    if depth and column in rule_by_column:  # the text ends within a secret cell
        yield cell_start, len(text), rule_by_column[column]


@dataclass(slots=True)
class _OpenCall:
    """An open bracket. `first_secret_argument` is None if it takes no secret, or that has been found."""

    first_secret_argument: int | None
    current_argument: int = 0

    def is_secret_string(self, text: str, quote_start: int) -> bool:
        """Return whether the string that begins in the current argument may be a secret."""
        if self.first_secret_argument is None or self.current_argument < self.first_secret_argument:
            return False
        is_named_argument = text[max(0, quote_start - 10) : quote_start].rstrip().endswith("=")
        if is_named_argument:
            return False  # it's checked by its name

        # Credentials are optional, so the name of a format may stand in their place.
        is_first = self.current_argument == self.first_secret_argument
        return not (is_first and _FORMAT_NAME.match(text, quote_start))


def _find_secret_arguments(text: str, start: int) -> Iterator[int]:
    """Yield the start of the first argument that may be a secret, for each function call after `start`."""
    calls: list[_OpenCall] = []
    open_quote = ""
    for token_count, token in enumerate(_CALL_TOKEN.finditer(text, start)):
        if token_count == MAX_CALL_TOKENS:
            yield token.start()  # too long for a real statement: hide the rest
            return

        function, quote = token.groups()
        if token[0] == "\n":
            open_quote = ""  # strings don't continue on the next line, so this was an apostrophe
        elif open_quote:
            if quote == open_quote:
                open_quote = ""
        elif function:
            calls.append(_OpenCall(FIRST_SECRET_ARGUMENT[function.lower()]))
        elif token[0] == "(":
            calls.append(_OpenCall(first_secret_argument=None))
        elif not calls:
            continue
        elif quote:
            open_quote = quote
            if calls[-1].is_secret_string(text, token.start()):
                calls[-1].first_secret_argument = None
                yield token.start()
        elif token[0] == ",":
            calls[-1].current_argument += 1
        else:
            calls.pop()
