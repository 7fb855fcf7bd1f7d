"""Find the value that belongs to a secret name in plain text.

The format of the text isn't known, so `find_value` tries the ways to write a setting, the most explicit first:

    password = x              an assignment
    password|x                adjacent cells
    set("password", "x")      arguments of a call
    --password x              an option
    ? password                a YAML key, with its value on the next line
    requirepass x             a name and a value with only a space between them
    PASSWORD text 'x'         a quoted value after a few words
    [passwords]               a whole section
    name=password value=x     another field of the line

The less explicit the form, the more easily a sentence looks like it, so the later ones need more evidence.
"""

from __future__ import annotations

import re
from dataclasses import dataclass

from zkdash.znodes.masking.columns import find_line_end
from zkdash.znodes.masking.fields import NUMBERS, FieldRule, is_naming_field, is_reference, is_value_field
from zkdash.znodes.masking.sentences import has_sentence, is_comment, is_sentence
from zkdash.znodes.masking.shapes import is_random

MAX_CONTEXT_CHARS = 300
"""How many characters before and after a name are considered."""
MAX_FIELD_NAME_CHARS = 60
ASSIGNMENT = re.compile(
    r"""(?: \d{1,2}(?=: ))?(?:["'\\\])]|\[["']?[\w.-]*+["']?\])*+[^\S\n]*+"""
    r"""(?:=>|:=|::?|[=>{：＝]|%3[AaDd]|\((?=\s*+\\*+["'])|(?=<<)|,[^\S\n]*(?=<<"))[^\S\n]*"""
    r"""|\\*";s:\d+:(?=\\*")"""  # PHP serialization
    r"""|</\w+>\s*<(?:\w*[vV]alue|string)>"""  # XML within other text
)
PADDING_AT_END_OF_LINE = re.compile(r"""(?<=[AQgw])==["']?[,;]?[^\S\n]*+(?:\n|\Z)""")
"""The end of base64 such as "…pw==". Only these four letters can come before two padding characters."""
PADDING = re.compile(r"""(?:(?<=[AQgw])=|(?<=[AEIMQUYcgkosw048]))=["']?(?:[\s,;)\]}>]|\Z)""")
MIN_BASE64_CHARS = 60
"""So many random letters and digits before an equals sign are base64, not a name."""
CELL_SEPARATOR = re.compile(r"""["']?(?:[^\S\n]*+\|[^\S\n]*+(?=[^\s|])|[,;\t](?=[^\s,;]))""")
"""The separator between a name and its value in adjacent cells of a line: password|x."""
BEFORE_FIRST_ARGUMENT = re.compile(r"""\([ \t]*["']\Z""")
BETWEEN_ARGUMENTS = re.compile(r"""\\*["'],\s*(?=\\*["'])""")
STARTS_WITH_SPACE = re.compile(r"""["']?[ \t]""")
GAP_UP_TO_VALUE = re.compile(r"""["'\\]*+(?:[^\S\n]*+,)?[^\S\n]*+["'\\]*+(?=[^\s,;)\]}])""")
WORDS_BEFORE_QUOTE = re.compile(r"""[^\S\n]+(?:\w+[^\S\n]+){0,2}(?:=[^\S\n]*)?(?=\\*['"])""")
DIRECTIVE = re.compile(
    r"""(?im)(?:^|\s)(?:[\w$-]*(?:set|env|param|header)[\w-]*|user(?:name)?|sentinel|neighbor|enable|conf(?:ig)?)\s"""
)
"""Words before a name that only a space separates from its value: "proxy_set_header X-Api-Key x" or
"user ada password x".
"""
LAST_WORD_OF_LINE = re.compile(r"[ \t]+\S*[^\s.,:;][ \t\r]*(?:\n|\Z)")
EVERYDAY_NOUN = re.compile(r"(?i)(?:pass|password|passphrase|secret|token|credential|key)s?\W*")
BEFORE_SETTING = re.compile(r"""\s*(?:[#;]+[ \t]*)?(?:(?:[-?]|export|set|SET|ENV|ARG)\s+)*+["']?""")
YAML_EXPLICIT_KEY = re.compile(r"\s*\?\s.*")
BEFORE_LIST_ITEM = re.compile(r"""\s*(?:-\s+)*["']?""")
BEFORE_SECTION_NAME = re.compile(r"""\s*\[+\s*["']?""")
AFTER_SECTION_NAME = re.compile(r"""["']?\s*\]+[^\S\n]*(?=\n|\Z)""")
END_OF_LINE = re.compile(r"""["'\\]*+[^\S\n]*+,?+[^\S\n]*+(?=\n|\Z)""")
FIELD = re.compile(r"""([\w.-]++)["']?[^\S\n]*[:=][^\S\n]*""")
FIELD_NAME_AT_END = re.compile(r"""(?<![\w.-])([\w.-]++)["']?[^\S\n]*[:=][^\S\n]*["']?$""")
LAST_CHARS_BEFORE_VALUE = (" ", ":", "=", '"', "'")
EMPTY_STRING = re.compile(r"""(?:""|'')(?:[\s,;)]|\Z)""")
LINE = re.compile(
    r"^(?P<indentation>[ \t]*(?:-[ \t]+)*)(?=\S)"
    r"""(?:["']?(?P<name>[\w.-]+)["']?[ \t]*[:=][ \t]*(?P<value>[^\n]*))?""",
    re.MULTILINE,
)


@dataclass(frozen=True, slots=True)
class Secret:
    """The start of a secret value, and its end if that's known.

    With `is_section`, it extends to the next section; with `is_in_call`, to the end of the function call.
    """

    start: int
    rule: FieldRule
    is_section: bool = False
    is_in_call: bool = False
    end: int = 0


@dataclass(slots=True)
class _Name:
    """A secret name in a text. `line_start` only counts if `is_near_line_start`."""

    text: str
    start: int
    end: int
    rule: FieldRule
    line_start: int
    is_near_line_start: bool

    @property
    def text_before(self) -> str:
        """The line up to the name, or only its last two characters if it's long."""
        first = self.line_start if self.is_near_line_start else self.start - 2
        return self.text[first : self.start]

    def is_preceded_only_by(self, pattern: re.Pattern[str]) -> bool:
        return self.is_near_line_start and pattern.fullmatch(self.text, self.line_start, self.start) is not None

    def match_following(self, pattern: re.Pattern[str]) -> re.Match[str] | None:
        return pattern.match(self.text, self.end)


def find_value(text: str, start: int, end: int, rule: FieldRule) -> Secret | None:
    """Return the value of the name from `start` to `end`; None if it has none, or an ordinary one."""
    if assignment := ASSIGNMENT.match(text, end):
        return None if _is_end_of_base64(text, end) else _find_assigned_value(text, start, assignment, rule)

    line_start = text.rfind("\n", max(0, start - MAX_CONTEXT_CHARS), start) + 1
    is_near_line_start = line_start > 0 or start <= MAX_CONTEXT_CHARS
    name = _Name(
        text=text, start=start, end=end, rule=rule, line_start=line_start, is_near_line_start=is_near_line_start
    )

    if separator := _match_cell_separator(name):
        return _find_value_in_next_cell(name, separator)
    if BEFORE_FIRST_ARGUMENT.search(name.text_before) and (comma := name.match_following(BETWEEN_ARGUMENTS)):
        return Secret(comma.end(), rule)
    if text[start] == "-":
        return _find_value_of_option(name)

    begins_setting = _begins_setting(name)
    if begins_setting and YAML_EXPLICIT_KEY.fullmatch(text, line_start, end) and name.match_following(END_OF_LINE):
        return Secret(find_line_end(text, end), rule)
    if gap := _match_gap_before_value(name):
        if _is_sentence_or_block(name, gap.end()):
            return None
        if _follows_directive(name) or (begins_setting and not rule.harmless_values):
            return drop_if_harmless(text, Secret(gap.end(), rule))

    return _find_quoted_value(name) or _find_section(name) or _find_value_field(name)


def _is_end_of_base64(text: str, name_end: int) -> bool:
    """Return whether a name and the equals sign after it are only the end of base64 and its padding."""
    if PADDING_AT_END_OF_LINE.match(text, name_end):
        return True
    if name_end < MIN_BASE64_CHARS or not PADDING.match(text, name_end):
        return False
    letters = text[name_end - MIN_BASE64_CHARS : name_end]
    return letters.isalnum() and is_random(letters)


def _find_assigned_value(text: str, name_start: int, assignment: re.Match[str], rule: FieldRule) -> Secret | None:
    value_start = assignment.end()
    if is_comment(text, name_start) and is_sentence(text, value_start):
        return None

    if rule.checks_nested_fields:
        opens_braces = "{" in assignment[0] and END_OF_LINE.match(text, value_start)
        if opens_braces or _is_block_of_fields(text, value_start):
            return None  # the fields in the block are checked by their own names
    return drop_if_harmless(text, Secret(value_start, rule))


def _is_block_of_fields(text: str, value_start: int) -> bool:
    """Return whether the value is a block of fields that starts on the next line."""
    next_line_start = find_line_end(text, value_start) + 1
    if text[value_start:next_line_start].strip(" \t\r\n{"):
        return False
    next_line = LINE.match(text, next_line_start)
    return next_line is not None and next_line["name"] is not None


def _match_cell_separator(name: _Name) -> re.Match[str] | None:
    """Match the separator after a name in a cell. Unless it's "|", the name must be in the first cell."""
    if not name.is_near_line_start:
        return None
    separator = name.match_following(CELL_SEPARATOR)
    if separator and ("|" in separator[0] or name.is_preceded_only_by(BEFORE_SETTING)):
        return separator
    return None


def _find_value_in_next_cell(name: _Name, separator: re.Match[str]) -> Secret | None:
    is_choice_of_names = "(" in name.text_before  # (password|secret)=
    is_piped_variable = name.text[name.start] == "$"  # "$PASSWORD" | login
    if is_choice_of_names or is_piped_variable:
        return None
    return drop_if_harmless(name.text, Secret(separator.end(), name.rule))


def _find_value_of_option(name: _Name) -> Secret | None:
    """Return the next word, or the next line if the command is a list with one word on each line."""
    if name.match_following(END_OF_LINE) and name.is_preceded_only_by(BEFORE_LIST_ITEM):
        next_line_start = name.text.find("\n", name.end) + 1
        return Secret(next_line_start, name.rule) if next_line_start else None

    gap = name.match_following(GAP_UP_TO_VALUE)
    return Secret(gap.end(), name.rule) if gap else None


def _begins_setting(name: _Name) -> bool:
    """Return whether a name is first in its line. Of comments, "# requirepass x" counts, but "# token bucket" not."""
    if not name.is_preceded_only_by(BEFORE_SETTING):
        return False
    if not is_comment(name.text, name.start):
        return True
    is_noun = EVERYDAY_NOUN.fullmatch(name.text, name.start, name.end) is not None
    return not is_noun and name.match_following(LAST_WORD_OF_LINE) is not None


def _match_gap_before_value(name: _Name) -> re.Match[str] | None:
    is_followed_by_space = name.match_following(STARTS_WITH_SPACE) is not None
    if name.is_near_line_start and is_followed_by_space:
        return name.match_following(GAP_UP_TO_VALUE)
    return None


def _is_sentence_or_block(name: _Name, value_start: int) -> bool:
    if is_sentence(name.text, value_start):
        return True
    rest_of_line = name.text[value_start : find_line_end(name.text, name.end)]
    return rest_of_line.endswith(" {")


def _follows_directive(name: _Name) -> bool:
    if not DIRECTIVE.search(name.text, name.line_start, name.start):
        return False
    return not has_sentence(name.text, name.line_start, name.start)


def _find_quoted_value(name: _Name) -> Secret | None:
    is_file = name.text[name.start] == "/"  # /etc/passwd isn't a field
    if name.rule.harmless_values or is_file:
        return None
    words = name.match_following(WORDS_BEFORE_QUOTE)
    return Secret(words.end(), name.rule) if words else None


def _find_section(name: _Name) -> Secret | None:
    if name.rule.harmless_values:
        return None
    if name.is_preceded_only_by(BEFORE_SECTION_NAME) and name.match_following(AFTER_SECTION_NAME):
        return Secret(find_line_end(name.text, name.end), name.rule, is_section=True)
    return None


def _find_value_field(name: _Name) -> Secret | None:
    """Return "x" of "name=password value=x", in either order."""
    text = name.text
    if not name.is_near_line_start or not is_in_naming_field(text, name.start):
        return None

    search_end = min(find_line_end(text, name.end), name.end + MAX_CONTEXT_CHARS)
    fields_after = FIELD.finditer(text, name.end, search_end)
    fields_before = FIELD.finditer(text, name.line_start, name.start)
    for field in (*fields_after, *fields_before):
        if is_value_field(field[1]):
            return Secret(field.end(), name.rule)
    return None


def is_in_naming_field(text: str, start: int) -> bool:
    """Return whether the text at `start` is the value of a field such as "name": "name: DB_PASSWORD"."""
    if text[max(0, start - 1) : start] not in LAST_CHARS_BEFORE_VALUE:
        return False
    field = FIELD_NAME_AT_END.search(text, max(0, start - MAX_FIELD_NAME_CHARS), start)
    return field is not None and is_naming_field(field[1])


def drop_if_harmless(text: str, secret: Secret) -> Secret | None:
    """Return the secret, or None if the rest of the line is an ordinary value."""
    rest_of_line = text[secret.start : secret.start + MAX_CONTEXT_CHARS].partition("\n")[0].strip().rstrip(",;")
    if EMPTY_STRING.match(rest_of_line):
        return None
    if rest_of_line in ('"', "'") and _is_closing_quote(text, secret.start, rest_of_line):
        return None

    value = rest_of_line.strip("\"'")
    if not value:
        return secret  # it may follow on the next lines

    first_word = re.split(r"""[\s,;"']""", value, maxsplit=1)[0]
    is_count = secret.rule.harmless_values is NUMBERS and NUMBERS.fullmatch(first_word.rstrip("}"))
    if is_count or is_reference(first_word) or not secret.rule.hides(value):
        return None
    return secret


def _is_closing_quote(text: str, position: int, quote: str) -> bool:
    """Return whether the quote at this position closes a string that was opened on the same line: "Password: "."""
    line_start = text.rfind("\n", max(0, position - MAX_CONTEXT_CHARS), position) + 1
    return text.count(quote, line_start, position) % 2 == 1
