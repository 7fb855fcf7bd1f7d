"""Mask secrets in properties, YAML, INI, scripts, SQL, logs and any other text.

A value may contain any character, so everything up to the end of the line is hidden, and the next lines too if the
value seems to continue there. When in doubt, more is hidden.

Sentences, comments and tables are recognised first, because the same word can mean something else there.
"""

from __future__ import annotations

import html
import itertools
import re
from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field

from zkdash.znodes.masking.columns import cells_of_secrets, line_end
from zkdash.znodes.masking.commands import secrets_in_commands
from zkdash.znodes.masking.fields import (
    NUMBERS,
    Cut,
    FieldRule,
    Masked,
    Work,
    is_elsewhere,
    is_naming,
    is_value,
    prefix_of,
    splice,
)
from zkdash.znodes.masking.rules import MaskingRules
from zkdash.znodes.masking.sentences import has_sentence, is_comment, is_sentence
from zkdash.znodes.masking.shapes import PRIVATE_JWK
from zkdash.znodes.masking.sql import secrets_in_sql

ASSIGNED = re.compile(
    r"""(?: \d{1,2}(?=: ))?(?:["'\\\])]|\[["']?[\w.-]*+["']?\])*+[^\S\n]*+"""
    r"""(?:=>|:=|::?|[=>{]|%3[AaDd]|\((?=\s*+\\*+["'])|(?=<<)|,[^\S\n]*(?=<<"))[^\S\n]*"""
    r"""|\\*";s:\d+:(?=\\*")"""  # PHP serialization
    r"""|</\w+>\s*<(?:\w*[vV]alue|string)>"""  # XML within other text
)
IN_CELL = re.compile(r"""["']?(?:[^\S\n]*+\|[^\S\n]*+(?=[^\s|])|[,;\t](?=[^\s,;]))""")
"""The separator between a name and its value in adjacent cells of a line: password|x."""
IN_HEADER = re.compile(r"""(?: [\w.-]+){0,2}["']?(?:[^\S\n]*+(?:[,;|]|(?=\n|\Z))|\t|  )""")
BEFORE_ARGUMENT = re.compile(r"""\([ \t]*["']\Z""")
ARGUMENT = re.compile(r"""\\*["'],\s*(?=\\*["'])""")
SPACED = re.compile(r"""["'\\]*+(?:[^\S\n]*+,)?[^\S\n]*+["'\\]*+(?=[^\s,;)\]}])""")
BEFORE_QUOTES = re.compile(r"""[^\S\n]+(?:\w+[^\S\n]+){0,2}(?:=[^\S\n]*)?(?=\\*['"])""")
DIRECTIVE = re.compile(
    r"""(?im)(?:^|\s)(?:[\w$-]*(?:set|env|param|header)[\w-]*|user(?:name)?|sentinel|neighbor|enable|conf(?:ig)?)\s"""
)
"""Words before a name that only a space separates from its value: "proxy_set_header X-Api-Key x" or
"user ada password x".
"""
AFTER_NAME = re.compile(r"""["']?[ \t]""")
ONE_WORD = re.compile(r"[ \t]+\S*[^\s.,:;][ \t\r]*(?:\n|\Z)")
NOUN = re.compile(r"(?i)(?:pass|password|passphrase|secret|token|credential|key)s?\W*")
FIRST_IN_LINE = re.compile(r"""\s*(?:[#;]+[ \t]*)?(?:(?:[-?]|export|set|SET|ENV|ARG)\s+)*+["']?""")
ASKED = re.compile(r"\s*\?\s.*")
ELEMENT = re.compile(r"""\s*(?:-\s+)*["']?""")
SECTION = re.compile(r"""\s*\[+\s*["']?""")
SECTION_ENDS = re.compile(r"""["']?\s*\]+[^\S\n]*(?=\n|\Z)""")
LINE_ENDS = re.compile(r"""["'\\]*+[^\S\n]*+,?+[^\S\n]*+(?=\n|\Z)""")
WORD_BEFORE = re.compile(r"([\w-]+) $")
NAMED_SO = re.compile(r"""(?<![\w.-])([\w.-]++)["']?[^\S\n]*[:=][^\S\n]*["']?$""")
AFTER_A_FIELD = (" ", ":", "=", '"', "'")
FIELD = re.compile(r"""([\w.-]++)["']?[^\S\n]*[:=][^\S\n]*""")
LINE = re.compile(r"""^([ \t]*(?:-[ \t]+)*)(?=\S)(?:["']?([\w.-]+)["']?[ \t]*[:=][ \t]*([^\n]*))?""", re.MULTILINE)
JWK_MEMBER = re.compile(rf"""(?<![\w.-])["']?(?:{"|".join(sorted(PRIVATE_JWK))})["']?[^\S\n]*[:=][^\S\n]*""")
ESCAPED = re.compile(r"""\\[nrt"']|(?<=\w)(''|"")|(''|"")(?=\w)""")
CONTINUED = re.compile(r"\\\r?\n[ \t\f]*")
SPELT = re.compile(r"\\u([0-9A-Fa-f]{4})|\\x([0-9A-Fa-f]{2})|&#|&[a-z]+;")
MARKS = re.compile(r"""(?:^|[=:,(\[{+])\s*("{3}|'{3}|["'])|<<[-~]?\s*\\?["']?(\w+)|([\[({])|([\])}])""")
EMPTY = re.compile(r"""(?:""|'')(?:[\s,;)]|\Z)""")
COMPLETE = re.compile(r"""(["'])(?:(?!\1)[^\\\n]|\\.)++\1[)\]} ]*[,;][^\n"']*(?:\n|\Z)""")
"""A quoted value followed by the end of a field or statement."""
ENDS_HERE = re.compile(r"""[^\n"'\[({<\\]+\n[\w#]""")
"""A value that ends on its line: it has no open quotes or brackets, and the next line isn't indented."""
CLOSING = {mark: re.compile(rf"(?:[^\\]|\\.)*?{mark}", re.DOTALL) for mark in ('"""', "'''", '"', "'")}
OPEN, CLOSED = ("[", "(", "{"), ("]", ")", "}")
NEAR = 300
"""How many characters before and after a name are considered."""


@dataclass(frozen=True, slots=True)
class Secret:
    """The start of a secret value, and its end if that's known.

    With `section`, it extends to the next section; with `call`, to the end of the function call.
    """

    at: int
    rule: FieldRule
    section: bool = False
    call: bool = False
    end: int = 0


def mask_plain(text: str, rules: MaskingRules, work: Work, rule_in: Callable[[bytes], str]) -> Masked:
    """Mask the values of secret fields, tokens, keys and similar secrets in a text.

    `rule_in` returns the rule for a secret in data decoded from base64, "" for none. Raises TooMuchWork.
    """
    cuts = _cuts(text, rules, work, rule_in)
    if ESCAPED.search(text):  # a quoted string with escaped lines and quotes; unescaping keeps all positions
        cuts = itertools.chain(cuts, _cuts(ESCAPED.sub(_unescaped, text), rules, work, rule_in))
    if CONTINUED.search(text):
        cuts = itertools.chain(cuts, _cuts_of_joined(text, rules, work, rule_in))
    return splice(text, _counted(cuts, work))


def _cuts_of_joined(text: str, rules: MaskingRules, work: Work, rule_in: Callable[[bytes], str]) -> Iterator[Cut]:
    """Find secrets whose names or values continue on the next line after a backslash, as in properties and scripts."""
    ends = [*(match.span() for match in CONTINUED.finditer(text)), (len(text), len(text))]
    lines = list(zip((0, *(following for _, following in ends)), (end for end, _ in ends), strict=False))
    starts = [0, *itertools.accumulate(end - begin for begin, end in lines)]
    for cut in _cuts("".join(text[begin:end] for begin, end in lines), rules, work, rule_in):
        rule = cut.rule
        for at in range(bisect_right(starts, cut.start) - 1, bisect_left(starts, cut.end)):
            begin, end = lines[at]
            low, high = begin + max(cut.start - starts[at], 0), min(begin + cut.end - starts[at], end)
            if low < high:
                if cut.end > starts[at + 1]:
                    high += 1  # the backslash is a part of the value
                yield Cut(low, high, rule, cut.put)
                rule = ""


def _unescaped(match: re.Match[str]) -> str:
    return " " + {"n": "\n", "r": " ", "t": " "}.get(match[0][1], match[0][1])


def _counted(cuts: Iterable[Cut], work: Work) -> Iterator[Cut]:
    for cut in cuts:
        work.take()
        yield cut


def _cuts(text: str, rules: MaskingRules, work: Work, rule_in: Callable[[bytes], str]) -> Iterator[Cut]:
    yield from rules.shaped(text)
    yield from rules.random_in(text)
    for start, end, data in rules.encoded_in(text):
        work.take()
        if rule := rule_in(data):
            yield Cut(start, end, rule)
    done = 0
    for secret in sorted(_secrets(text, rules, work), key=lambda one: one.at):
        if secret.at >= done:
            lines = list(_lines(text, secret))
            yield from _hidden(text, lines, secret.rule)
            done = done if secret.end else lines[-1][1] + 1  # another secret may follow right after this one


def _secrets(text: str, rules: MaskingRules, work: Work) -> Iterator[Secret]:
    """Find all values that are secret because of their name or their position in a statement."""
    pairs, done = False, 0
    line = header_until = table_until = 0
    for start, end in rules.names_in(text):
        if start < done:
            continue
        rule = _rule(text, start, end, rules)
        if rule is None:
            continue
        work.take()
        if start >= max(header_until, table_until) and IN_HEADER.match(text, end):
            line, header_until = text.rfind("\n", 0, start) + 1, line_end(text, end)
            cells, table_until = cells_of_secrets(text, line, header_until, rules)
            for begin, stop, of_cell in cells:
                work.take()
                yield Secret(begin, of_cell, end=stop)
        if start < header_until < table_until and text[line:start].strip("\"' "):
            continue
        pairs = pairs or _is_a_name(text, start)
        if secret := _value_of(text, start, end, rule):
            yield secret
            done = line_end(text, secret.at)  # everything before that is hidden anyway
    if pairs:
        yield from _pairs(text, rules)
    yield from _spelt(text, rules, work)
    for start, end, of_column in secrets_in_sql(text, rules.of_name):
        work.take()
        yield Secret(start, of_column or FieldRule("password in SQL"), call=not end, end=end)
    for start, end in secrets_in_commands(text, work):
        yield Secret(start, FieldRule("password in a command"), end=end)
    if "kty" in text:
        yield from (Secret(match.end(), FieldRule("private key")) for match in JWK_MEMBER.finditer(text))


def _rule(text: str, start: int, end: int, rules: MaskingRules) -> FieldRule | None:
    """Return the rule for a name in the text, alone or together with the previous word ("API key:")."""
    name = text[start:end].lstrip("-")
    if rule := rules.of_name(name):
        return rule
    if text[max(0, start - 1) : start] != " " or not (ASSIGNED.match(text, end) or IN_HEADER.match(text, end)):
        return None
    if name[-1:].isdigit():
        return None  # "const key1 = …"
    before = WORD_BEFORE.search(text, max(0, start - 50), start)
    return rules.of_name(f"{before[1]} {name}") if before else None


def _value_of(text: str, start: int, end: int, rule: FieldRule) -> Secret | None:
    """Return the value that belongs to a name; None if it has none."""
    if assigned := ASSIGNED.match(text, end):
        secret = Secret(assigned.end(), rule)
        if is_comment(text, start) and is_sentence(text, secret.at):
            return None
        if rule.opens and "{" in assigned[0] and LINE_ENDS.match(text, secret.at):
            return None  # the fields in the block are checked by their own names
        return None if rule.opens and _has_fields(text, secret.at) else _unless_ordinary(text, secret)
    line = text.rfind("\n", max(0, start - NEAR), start) + 1
    near = line > 0 or start <= NEAR
    before = text[line if near else start - 2 : start]
    if near and (cell := IN_CELL.match(text, end)) and (FIRST_IN_LINE.fullmatch(before) or "|" in cell[0]):
        # (password|secret)= is a choice of names, and "$PASSWORD" | is a pipe.
        return None if "(" in before or text[start] == "$" else _unless_ordinary(text, Secret(cell.end(), rule))
    if BEFORE_ARGUMENT.search(before) and (argument := ARGUMENT.match(text, end)):
        return Secret(argument.end(), rule)
    if text[start] == "-":  # an option and its value, which may be the next item of a list
        if near and LINE_ENDS.match(text, end) and ELEMENT.fullmatch(text, line, start):
            following = text.find("\n", end) + 1
            return Secret(following, rule) if following else None
        spaced = SPACED.match(text, end)
        return Secret(spaced.end(), rule) if spaced else None
    is_first = near and FIRST_IN_LINE.fullmatch(text, line, start) is not None
    if is_first and is_comment(text, start):  # "# requirepass x" is a setting, "# token bucket" isn't
        is_first = ONE_WORD.match(text, end) is not None and not NOUN.fullmatch(text, start, end)
    if is_first and ASKED.fullmatch(text, line, end) and LINE_ENDS.match(text, end):
        return Secret(line_end(text, end), rule)
    if near and AFTER_NAME.match(text, end) and (spaced := SPACED.match(text, end)):
        if is_sentence(text, spaced.end()) or text[spaced.end() : line_end(text, end)].endswith(" {"):
            return None
        is_set = DIRECTIVE.search(text, line, start) is not None and not has_sentence(text, line, start)
        if is_set or (is_first and not rule.ordinary):
            return _unless_ordinary(text, Secret(spaced.end(), rule))
    if not rule.ordinary:
        if text[start] != "/" and (quoted := BEFORE_QUOTES.match(text, end)):  # /etc/passwd isn't a field
            return Secret(quoted.end(), rule)
        if near and SECTION.fullmatch(text, line, start) and SECTION_ENDS.match(text, end):
            return Secret(line_end(text, end), rule, section=True)
    if near and _is_a_name(text, start):
        stop = min(line_end(text, end), end + NEAR)
        fields = (*FIELD.finditer(text, end, stop), *FIELD.finditer(text, line, start))
        return next((Secret(match.end(), rule) for match in fields if is_value(match[1])), None)
    return None


def _is_a_name(text: str, start: int) -> bool:
    """Return whether the text at `start` is the value of a field such as "name": "name: DB_PASSWORD"."""
    if text[max(0, start - 1) : start] not in AFTER_A_FIELD:
        return False
    before = NAMED_SO.search(text, max(0, start - 60), start)
    return before is not None and is_naming(before[1])


def _has_fields(text: str, at: int) -> bool:
    """Return whether the value is a block of fields that starts on the next line."""
    following = line_end(text, at) + 1
    field = LINE.match(text, following) if not text[at:following].strip(" \t\r\n{") else None
    return field is not None and field[2] is not None


def _unless_ordinary(text: str, secret: Secret) -> Secret | None:
    """Return the secret, or None if the rest of the line is an ordinary value."""
    value = text[secret.at : secret.at + NEAR].partition("\n")[0].strip().rstrip(",;")
    if EMPTY.match(value) or (value in ('"', "'") and _closes(text, secret.at, value)):
        return None
    value = value.strip("\"'")
    first = re.split(r"""[\s,;"']""", value, maxsplit=1)[0]
    is_number = secret.rule.ordinary is NUMBERS and NUMBERS.fullmatch(first.rstrip("}"))
    return None if value and (not secret.rule.hides(value) or is_number or is_elsewhere(first)) else secret


def _closes(text: str, at: int, quote: str) -> bool:
    """Return whether the quote at this position closes a string that was opened on the same line: "Password: "."""
    return text.count(quote, text.rfind("\n", max(0, at - NEAR), at) + 1, at) % 2 == 1


@dataclass(slots=True)
class _Item:
    """Related lines with the same indentation: the rule for a name in one of them, and the positions of values.

    A "parameterName" belongs to a "value" or "parameterValue", but not to "other_value".
    """

    depth: int
    rule: FieldRule | None = None
    prefix: str = ""
    values: list[tuple[str, int]] = field(default_factory=list)

    def secrets(self, text: str) -> Iterator[Secret]:
        if self.rule is not None:
            for prefix, at in self.values:
                if prefix in ("", "string", self.prefix) and (secret := _unless_ordinary(text, Secret(at, self.rule))):
                    yield secret


def _pairs(text: str, rules: MaskingRules) -> Iterator[Secret]:
    """Find values whose names are on other lines: "- name: DB_PASSWORD" and "value: x", in any order."""
    items = [_Item(0)]
    for match in LINE.finditer(text):
        depth, begins = len(match[1]), "-" in match[1] or text[match.end(1)] in "[{}"
        while items and (items[-1].depth > depth or (begins and items[-1].depth == depth)):
            yield from items.pop().secrets(text)
        if not items or items[-1].depth < depth:
            items.append(_Item(depth))
        if match[2] is None:
            continue
        if is_value(match[2]):
            items[-1].values.append((prefix_of(match[2]), match.start(3)))
        elif is_naming(match[2]) and (rule := rules.of_name(match[3].strip().strip("\"',;"))):
            items[-1].rule, items[-1].prefix = rule, prefix_of(match[2])
    for item in items:
        yield from item.secrets(text)


def _spelt(text: str, rules: MaskingRules, work: Work) -> Iterator[Secret]:
    """Find lines with a secret name that contains escapes. The whole line is hidden."""
    done = 0
    for match in SPELT.finditer(text):
        if match.start() < done:
            continue
        begin, done = text.rfind("\n", 0, match.start()) + 1, line_end(text, match.end())
        line = text[begin:done]
        read = html.unescape(SPELT.sub(_character, line))
        seen = Counter(line[start:end] for start, end in rules.names_in(line))
        for start, end in rules.names_in(read):
            work.take()
            seen[read[start:end]] -= 1
            rule = _rule(read, start, end, rules) if seen[read[start:end]] < 0 else None
            if rule is not None and _value_of(read, start, end, rule):
                yield Secret(begin, rule)
                break


def _character(match: re.Match[str]) -> str:
    code = match[1] or match[2]
    return chr(int(code, 16)) if code else match[0]


def _lines(text: str, secret: Secret) -> Iterator[tuple[int, int]]:
    """Yield the lines of a value: (start, end)."""
    if secret.end:
        yield secret.at, secret.end
        return
    end = line_end(text, secret.at)
    yield secret.at, end
    ends_here = ENDS_HERE.fullmatch(text, secret.at, end + 2) or COMPLETE.match(text, secret.at)
    if ends_here and not secret.section and not secret.call:
        return
    rest = _Rest(text[text.rfind("\n", 0, secret.at) + 1 : end], text[secret.at : end], secret)
    while end < len(text):
        start, end = end + 1, line_end(text, end + 1)
        if not rest.has(text[start:end]):
            return
        yield start, end


class _Rest:
    """Decides which of the following lines belong to a value."""

    def __init__(self, line: str, value: str, secret: Secret) -> None:
        self._depth = _depth(line)
        self._comment = is_comment(line)
        self._listed = not value.strip()
        self._section = secret.section
        value = value.strip()
        self._is_block = line.rstrip().endswith((":", "|", "|-", ">", ">-"))
        self._counts = secret.call or value.startswith(OPEN) or value.endswith(OPEN)
        self._open = int(secret.call)
        self._quote = self._document = ""
        self._follow(value)

    def has(self, line: str) -> bool:
        """Return whether the next line belongs to the value."""
        if self._document:
            if line.strip() == self._document:
                self._document = ""
            return True
        if self._escaped or self._quote or (self._counts and self._open > 0):
            self._follow(line)
            return True
        if not line.strip():
            return True
        if self._section:
            return not line.lstrip().startswith("[")
        if self._comment:
            return self._is_block and is_comment(line) and _depth(line) > self._depth
        indent = len(line) - len(line.lstrip())
        listed = self._listed and indent == self._depth and line[indent:].startswith(("- ", ": ", "-\r"))
        return indent > self._depth or listed

    def _follow(self, line: str) -> None:
        """Remember what is still open after a line: a quote, brackets, a here-document or an escaped line end."""
        self._escaped = line.rstrip("\r").endswith("\\")
        at = 0
        while True:
            if self._quote:
                closing = CLOSING[self._quote].match(line, at)
                if closing is None:
                    return
                self._quote, at = "", closing.end()
            mark = MARKS.search(line, at)
            if mark is None:
                return
            at = mark.end()
            if mark[1]:
                self._quote = mark[1]
            elif mark[2]:
                self._document = mark[2]
            else:
                self._open += 1 if mark[3] else -1


def _hidden(text: str, lines: list[tuple[int, int]], rule: FieldRule) -> Iterator[Cut]:
    """Yield the cuts that hide a value's lines, without the white space around them, as a single value."""
    name = rule.pattern
    for start, end in lines:
        inside = text[start:end].strip()
        beside = LINE.match(text, start) if rule.ordinary and start != lines[0][0] else None
        if inside and (beside is None or not beside[2] or rule.hides(beside[3].strip())):
            begin = text.index(inside, start, end)
            yield Cut(begin, begin + len(inside), name)
            name = ""


def _depth(line: str) -> int:
    """Return the indentation that nested lines must exceed. For "- a:", it's the indentation of "a"."""
    lead = re.match(r"\s*(?:(?:#|//|;)+\s*)?(?:-\s+)*", line)
    return len(lead[0]) if lead else 0
