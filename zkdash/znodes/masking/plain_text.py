"""Mask secrets in properties, YAML, INI, scripts, SQL, logs and any other text.

A value may contain any character, so everything up to the end of the line is hidden, and the next lines too if the
value seems to continue there. When in doubt, more is hidden.

Sentences, comments and tables are recognised first, because the same word can mean something else there.
`named_values.py` finds where a value starts, and `value_lines.py` where it ends.
"""

from __future__ import annotations

import html
import itertools
import re
from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from zkdash.znodes.masking.columns import find_line_end, find_secret_cells
from zkdash.znodes.masking.commands import find_passwords_in_commands
from zkdash.znodes.masking.fields import (
    FieldRule,
    MaskedText,
    Redaction,
    WorkBudget,
    apply_redactions,
    extract_prefix,
    is_naming_field,
    is_value_field,
)
from zkdash.znodes.masking.named_values import (
    ASSIGNMENT,
    LINE,
    Secret,
    drop_if_harmless,
    find_value,
    is_in_naming_field,
)
from zkdash.znodes.masking.rules import MaskingRules
from zkdash.znodes.masking.shapes import JWK_MEMBER
from zkdash.znodes.masking.sql import find_secrets_in_sql
from zkdash.znodes.masking.value_lines import find_value_lines

END_OF_COLUMN_HEADING = re.compile(r"""(?: [\w.-]+){0,2}["']?(?:[^\S\n]*+(?:[,;|]|(?=\n|\Z))|\t|  )""")
MAX_PREVIOUS_WORD_CHARS = 50
WORD_AT_END = re.compile(r"([\w-]+) $")
ESCAPE_IN_STRING = re.compile(r"""\\[nrt"']|(?<=\w)(''|"")|(''|"")(?=\w)""")
LINE_CONTINUATION = re.compile(r"\\\r?\n[ \t\f]*")
CHARACTER_ESCAPE = re.compile(r"\\u([0-9A-Fa-f]{4})|\\x([0-9A-Fa-f]{2})|&#|&[a-z]+;")


FindRuleInData = Callable[[bytes], str]
"""Returns the rule for a secret in data that was decoded from base64; "" if it has none."""


def mask_plain(text: str, rules: MaskingRules, budget: WorkBudget, find_rule_in_base64: FindRuleInData) -> MaskedText:
    """Mask the values of secret fields, tokens, keys and similar secrets in a text. Raises TooMuchWork."""
    redactions = []
    for redaction in _find_redactions_raw_and_unescaped(text, rules, budget, find_rule_in_base64):
        budget.spend_check()
        redactions.append(redaction)
    return apply_redactions(text, redactions)


def _find_redactions_raw_and_unescaped(
    text: str, rules: MaskingRules, budget: WorkBudget, find_rule_in_base64: FindRuleInData
) -> Iterator[Redaction]:
    """Search the text as it is, as the content of a quoted string, and with its continued lines joined."""
    yield from _find_redactions(text, rules, budget, find_rule_in_base64)
    if ESCAPE_IN_STRING.search(text):
        yield from _find_redactions(
            ESCAPE_IN_STRING.sub(_unescape_keeping_length, text), rules, budget, find_rule_in_base64
        )
    if LINE_CONTINUATION.search(text):
        joined = _JoinedLines(text)
        for redaction in _find_redactions(joined.text, rules, budget, find_rule_in_base64):
            yield from joined.to_original_redactions(redaction)


def _unescape_keeping_length(escape: re.Match[str]) -> str:
    """Return two characters for an escape of two, so that all positions stay the same."""
    character = escape[0][1]
    return " " + {"n": "\n", "r": " ", "t": " "}.get(character, character)


class _JoinedLines:
    """A text in which each line that ends with a backslash is joined with the next, as in properties and scripts."""

    def __init__(self, original: str) -> None:
        self._pieces: list[tuple[int, int]] = []
        """The start and end of each piece in the original text."""
        start = 0
        for continuation in LINE_CONTINUATION.finditer(original):
            self._pieces.append((start, continuation.start()))
            start = continuation.end()
        self._pieces.append((start, len(original)))

        self.text = "".join(original[start:end] for start, end in self._pieces)
        self._joined_starts = [0, *itertools.accumulate(end - start for start, end in self._pieces)]

    def to_original_redactions(self, redaction: Redaction) -> Iterator[Redaction]:
        """Split a redaction of the joined text into one for each piece. Only the first has the rule."""
        rule = redaction.rule
        first_index = bisect_right(self._joined_starts, redaction.start) - 1
        for index in range(first_index, bisect_left(self._joined_starts, redaction.end)):
            piece_start, piece_end = self._pieces[index]
            shift = piece_start - self._joined_starts[index]
            start = max(redaction.start + shift, piece_start)
            end = min(redaction.end + shift, piece_end)
            if start >= end:
                continue

            if redaction.end > self._joined_starts[index + 1]:
                end += 1  # the backslash is a part of the value
            yield Redaction(start, end, rule, redaction.replacement)
            rule = ""


def _find_redactions(
    text: str, rules: MaskingRules, budget: WorkBudget, find_rule_in_base64: FindRuleInData
) -> Iterator[Redaction]:
    yield from rules.find_known_shapes(text)
    yield from rules.find_random_values(text)
    for start, end, data in rules.find_base64(text):
        budget.spend_check()
        if rule := find_rule_in_base64(data):
            yield Redaction(start, end, rule)

    hidden_until = 0
    for secret in sorted(_find_secrets(text, rules, budget), key=lambda secret: secret.start):
        if secret.start < hidden_until:
            continue
        lines = list(find_value_lines(text, secret))
        yield from _redact_lines(text, lines, secret.rule)
        if not secret.end:  # otherwise another secret may follow on the same line
            _, last_line_end = lines[-1]
            hidden_until = last_line_end + 1


def _find_secrets(text: str, rules: MaskingRules, budget: WorkBudget) -> Iterator[Secret]:
    """Find all values that are secret because of their name or their position in a statement."""
    yield from _find_named_secrets(text, rules, budget)
    yield from _find_lines_with_escaped_names(text, rules, budget)

    for start, end, column_rule in find_secrets_in_sql(text, rules.find_rule_of_name):
        budget.spend_check()
        yield Secret(start, column_rule or FieldRule("password in SQL"), is_in_call=not end, end=end)
    for start, end in find_passwords_in_commands(text, budget):
        yield Secret(start, FieldRule("password in a command"), end=end)
    if "kty" in text:
        for member in JWK_MEMBER.finditer(text):
            yield Secret(member.end(), FieldRule("private key"))


def _find_named_secrets(text: str, rules: MaskingRules, budget: WorkBudget) -> Iterator[Secret]:
    """Find the value of each secret name, or the cells below it if it's the heading of a column."""
    has_naming_fields = False
    hidden_until = 0
    header_start = header_end = table_end = 0
    for start, end in rules.find_names(text):
        if start < hidden_until:
            continue
        rule = _find_rule_of_name(text, start, end, rules)
        if rule is None:
            continue
        budget.spend_check()

        if start >= max(header_end, table_end) and END_OF_COLUMN_HEADING.match(text, end):
            header_start = text.rfind("\n", 0, start) + 1
            header_end = find_line_end(text, end)
            cells, table_end = find_secret_cells(text, header_start, header_end, rules)
            for cell_start, cell_end, column_rule in cells:
                budget.spend_check()
                yield Secret(cell_start, column_rule, end=cell_end)
        is_heading = start < header_end < table_end
        if is_heading and not _is_first_cell(text, header_start, start):
            continue  # only a first cell may also be a name with its value beside it

        has_naming_fields = has_naming_fields or is_in_naming_field(text, start)
        if secret := find_value(text, start, end, rule):
            yield secret
            hidden_until = find_line_end(text, secret.start)

    if has_naming_fields:
        yield from _find_values_named_on_other_lines(text, rules)


def _is_first_cell(text: str, line_start: int, cell_start: int) -> bool:
    return not text[line_start:cell_start].strip("\"' ")


def _find_rule_of_name(text: str, start: int, end: int, rules: MaskingRules) -> FieldRule | None:
    """Return the rule for a name in the text, alone or together with the previous word ("API key:")."""
    name = text[start:end].lstrip("-")
    if rule := rules.find_rule_of_name(name):
        return rule

    follows_space = text[max(0, start - 1) : start] == " "
    if not follows_space or name[-1:].isdigit():  # "const key1 = …" is one word
        return None
    if not ASSIGNMENT.match(text, end) and not END_OF_COLUMN_HEADING.match(text, end):
        return None
    previous_word = WORD_AT_END.search(text, max(0, start - MAX_PREVIOUS_WORD_CHARS), start)
    return rules.find_rule_of_name(f"{previous_word[1]} {name}") if previous_word else None


@dataclass(slots=True)
class _FieldGroup:
    """Related lines with the same indentation: the rule for a name in one of them, and where values start.

    A "parameterName" belongs to a "value" or "parameterValue", but not to "other_value".
    """

    indentation: int
    rule: FieldRule | None = None
    name_prefix: str = ""
    prefixes_and_value_starts: list[tuple[str, int]] = field(default_factory=list)

    def add_field(self, line: re.Match[str], rules: MaskingRules) -> None:
        name = line["name"]
        if is_value_field(name):
            self.prefixes_and_value_starts.append((extract_prefix(name), line.start("value")))
        elif is_naming_field(name) and (rule := rules.find_rule_of_name(line["value"].strip().strip("\"',;"))):
            self.rule = rule
            self.name_prefix = extract_prefix(name)

    def find_secrets(self, text: str) -> Iterator[Secret]:
        if self.rule is None:
            return
        for prefix, start in self.prefixes_and_value_starts:
            belongs_to_name = prefix in ("", "string", self.name_prefix)
            if belongs_to_name and (secret := drop_if_harmless(text, Secret(start, self.rule))):
                yield secret


def _find_values_named_on_other_lines(text: str, rules: MaskingRules) -> Iterator[Secret]:
    """Find values whose names are on other lines: "- name: DB_PASSWORD" and "value: x", in any order."""
    open_groups = [_FieldGroup(indentation=0)]
    for line in LINE.finditer(text):
        indentation = len(line["indentation"])
        begins_group = "-" in line["indentation"] or text[line.end("indentation")] in "[{}"
        min_closed_indentation = indentation if begins_group else indentation + 1
        while open_groups and open_groups[-1].indentation >= min_closed_indentation:
            yield from open_groups.pop().find_secrets(text)

        if not open_groups or open_groups[-1].indentation < indentation:
            open_groups.append(_FieldGroup(indentation))
        if line["name"] is not None:
            open_groups[-1].add_field(line, rules)

    for group in open_groups:
        yield from group.find_secrets(text)


def _find_lines_with_escaped_names(text: str, rules: MaskingRules, budget: WorkBudget) -> Iterator[Secret]:
    """Find lines with a secret name that contains escapes. The whole line is hidden."""
    checked_until = 0
    for escape in CHARACTER_ESCAPE.finditer(text):
        if escape.start() < checked_until:
            continue
        line_start = text.rfind("\n", 0, escape.start()) + 1
        checked_until = find_line_end(text, escape.end())
        if rule := _find_rule_of_escaped_name(text[line_start:checked_until], rules, budget):
            yield Secret(line_start, rule)


def _find_rule_of_escaped_name(line: str, rules: MaskingRules, budget: WorkBudget) -> FieldRule | None:
    """Return the rule of a name with a value that only appears in a line when its escapes are decoded."""
    literal_name_counts = Counter(line[start:end] for start, end in rules.find_names(line))
    decoded = html.unescape(CHARACTER_ESCAPE.sub(_decode_escape, line))

    for start, end in rules.find_names(decoded):
        budget.spend_check()
        name = decoded[start:end]
        if literal_name_counts[name] > 0:
            literal_name_counts[name] -= 1  # it was found without decoding
            continue
        rule = _find_rule_of_name(decoded, start, end, rules)
        if rule is not None and find_value(decoded, start, end, rule):
            return rule
    return None


def _decode_escape(escape: re.Match[str]) -> str:
    hex_digits = escape[1] or escape[2]
    return chr(int(hex_digits, 16)) if hex_digits else escape[0]


def _redact_lines(text: str, lines: list[tuple[int, int]], rule: FieldRule) -> Iterator[Redaction]:
    """Yield the redactions that hide a value's lines, without the white space around them, as a single value."""
    rule_name = rule.pattern
    for index, (start, end) in enumerate(lines):
        content = text[start:end].strip()
        if not content or (index > 0 and _is_ordinary_field(text, start, rule)):
            continue
        content_start = text.index(content, start, end)
        yield Redaction(content_start, content_start + len(content), rule_name)
        rule_name = ""


def _is_ordinary_field(text: str, line_start: int, rule: FieldRule) -> bool:
    """Return whether a nested line has a value that the rule shows, such as "max: 5" below "tokens:"."""
    if not rule.harmless_values:
        return False
    line = LINE.match(text, line_start)
    return line is not None and line["name"] is not None and not rule.hides(line["value"].strip())
