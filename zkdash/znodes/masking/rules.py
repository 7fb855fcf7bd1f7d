"""Masking rules: those configured in `[masking]`, and the built-in ones."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from functools import lru_cache
from math import inf
from typing import Any

import re2

from zkdash.common.globs import glob_to_regex
from zkdash.config.lists import add_unlikely
from zkdash.config.masking import MaskingConfig
from zkdash.znodes.formats.binary_json import BINARY_JSON
from zkdash.znodes.formats.registry import may_be_packed
from zkdash.znodes.masking.commands import COMMANDS_HINT
from zkdash.znodes.masking.fields import (
    SETTINGS,
    Cut,
    FieldNames,
    FieldRule,
    find_longest_word,
    spell_for_binary_search,
)
from zkdash.znodes.masking.shapes import (
    BASE64,
    BASE64_BREAK,
    PUBLIC_PART,
    RANDOM_VALUE,
    SECRETS,
    SHAPES,
    SHAPES_HINT,
    SecretShape,
    build_base64_expression,
    decode_base64,
    holds_archive,
    holds_private_key,
    is_random,
    to_valid_utf8,
)
from zkdash.znodes.masking.sql import SQL_HINT
from zkdash.znodes.patterns import compile_re2

ESCAPES = r"\\[ux][0-9A-Fa-f]{2}|&#|\\\r?\n"
"""Escapes and continued lines, which may be within a secret field's name."""
WORD_BEGINS = r"(?:\b|\\[nrt])"
"""The start of a word, which may follow an escaped line break, as in a script within a JSON string."""
SEGMENT = re.compile(r"""\.\.|\.?(\*|[^.\[\]\s*"']+)|\[(?:(\*|\d+)|"([^"]*)"|'([^']*)')\]""")
MAX_NAME_CHARS = 300
MEMBER, INDEX, OTHER_NAME = "\0", "\1", "\2"
"""The prefixes of the two kinds of steps to a JSON value, and the placeholder for names that no JSON path contains."""
ANY_STEP = f"[{MEMBER}{INDEX}][^{MEMBER}{INDEX}]*"
BEFORE_JSON = b" \t\r\n\0\xef\xbb\xbf\xff\xfe"
LETTER = r"[\pL\pN]"
NAME = r"[\pL\pN_.$/@-]"
"""A character of a field name."""
QUOTA_IN_USE = "/zookeeper_stats"
"""ZooKeeper stores the size of a subtree here, which would reveal the size of masked values."""


class MaskingRules:
    """The compiled rules of a `MaskingConfig`. Equal for equal configurations."""

    def __init__(self, config: MaskingConfig) -> None:
        self.config = config
        self._hash = hash(config)
        config = add_unlikely(config, config.unlikely)
        configured = [SecretShape(regex, ("",), regex) for regex in config.expressions]
        self._shapes = [(shape, compile_re2(shape.expression)) for shape in (*SHAPES, *configured)]
        stems = sorted({find_longest_word(pattern) for pattern in config.fields if not pattern.startswith("!")})
        names = f"(?i:{'|'.join(['cookie', *(re2.escape(stem) or LETTER for stem in stems)])})"
        encoded = build_base64_expression(stems)
        hints = f"{names}|{SHAPES_HINT}|{SQL_HINT}|{COMMANDS_HINT}|{RANDOM_VALUE}|kty|{encoded}"
        hints = hints.replace(r"\b", WORD_BEGINS)
        lines_before, lines_after = f"(?:{BASE64}{{16,}}{BASE64_BREAK})*", f"(?:{BASE64_BREAK}{BASE64}{{16,}})*"
        last_line = f"(?:{BASE64_BREAK}{BASE64}+=*(?m:$))?=*"
        self._encoded = compile_re2(f"{lines_before}{BASE64}*(?:{encoded}){BASE64}*{lines_after}{last_line}")
        self._fields = FieldNames(config.fields)
        self._random = compile_re2(RANDOM_VALUE)
        self._names = compile_re2(f"{NAME}*{names}{NAME}*")
        self._hints = compile_re2(rf"{hints}|&#")
        own = [f"(?:{regex})" for regex in config.expressions]
        self._worth = compile_re2("|".join([hints, ESCAPES, *own]))
        self._anywhere = any(re.search(r"[\^$]|\\[AzbB]", regex) for regex in config.expressions)
        pieces = {
            piece for pattern in config.fields if pattern not in SETTINGS for piece in spell_for_binary_search(pattern)
        }
        self._pieces = compile_re2("|".join(sorted(pieces)).encode()) if pieces else None
        self._foreign = any(not regex.isascii() for regex in (*config.fields, *config.expressions))
        self.ways = JsonPaths(config.json_paths)
        paths = [(pattern, f"(?im){_path_expression(pattern)}") for pattern in (*SECRETS["key_stores"], *config.paths)]
        self._paths = [(pattern, compile_re2(regex)) for pattern, regex in paths]
        others = (rf"(?m){QUOTA_IN_USE}$", f"(?m){names}")
        self._own_path = compile_re2("|".join(f"(?:{regex})" for _, regex in paths))
        self._any_path = compile_re2("|".join(f"(?:{regex})" for regex in (*(regex for _, regex in paths), *others)))

    def __eq__(self, other: object) -> bool:
        return isinstance(other, MaskingRules) and self.config == other.config

    def __hash__(self) -> int:
        return self._hash

    def __reduce__(self) -> tuple[Any, ...]:
        return rules_of, (self.config,)

    def may_have_secrets(self, value: bytes) -> bool:
        """Quickly check whether a value may contain secrets. False means that it definitely contains none."""
        if self._anywhere or may_be_packed(value):
            return True
        if self.ways and value.lstrip(BEFORE_JSON)[:1] in (b"{", b"["):
            return True
        if value.startswith(BINARY_JSON):
            return True
        if value.isascii() and b"\0" not in value:
            return self._worth.search(value) is not None
        if holds_private_key(value) or holds_archive(value):
            return True
        if b"\0" in value:
            return self._worth.search(value.replace(b"\0", b"").decode("latin-1")) is not None  # it may be UTF-16
        try:
            return self._worth.search(value.decode()) is not None
        except UnicodeDecodeError:
            # All charsets that may be guessed for it include ASCII unchanged.
            return self._foreign or self._worth.search(value.decode("latin-1")) is not None

    def may_any_have_secrets(self, rows: Sequence[tuple[str, bytes | None]]) -> bool:
        """Return whether any of many values (path, value) may contain a secret. Much faster than checking them one by
        one.
        """
        if not self.config.enabled:
            return False
        if self.ways or self._any_path.search("\n".join(path for path, _ in rows)):
            return True
        values = [value for _, value in rows if value]
        # With one line break before it, the first value may look like a compressed block.
        return bool(values) and (any(map(may_be_packed, values)) or self.may_have_secrets(b"\n\n" + b"\n".join(values)))

    def may_depend_on_path(self, path: str) -> bool:
        """Return whether the name of a znode or one of its ancestors may make its data secret."""
        return self._any_path.search(path) is not None

    def find_rule_of_path(self, path: str) -> str:
        """Return the path rule that hides all data of a znode; "" if there is none."""
        if not self._own_path.search(path):
            return ""
        return next((f"path {pattern}" for pattern, expression in self._paths if expression.search(path)), "")

    def find_rule_of_name(self, name: str) -> FieldRule | None:
        """Return the rule that hides the value of the field `name`; None if it isn't secret."""
        if len(name) > MAX_NAME_CHARS:
            return FieldRule("field") if self._names.search(to_valid_utf8(name)) else None
        return self._fields.rule(name)

    def find_names(self, text: str) -> Iterator[tuple[int, int]]:
        """Find possible names of secret fields in a text: (start, end)."""
        return (match.span() for match in self._names.finditer(to_valid_utf8(text)))

    def find_base64(self, text: str) -> Iterator[tuple[int, int, bytes]]:
        """Find base64 that may contain secrets: (start, end, decoded data)."""
        return ((*match.span(), decode_base64(match[0])) for match in self._encoded.finditer(to_valid_utf8(text)))

    def find_hints(self, text: str) -> Hints:
        """Find places in a text that may contain secrets, except those that only match a configured expression."""
        return Hints(match.span() for match in self._hints.finditer(to_valid_utf8(text)))

    def may_have_secrets_in_text(self, text: str) -> bool:
        """Return whether a text may contain secrets."""
        return self._anywhere or self._worth.search(to_valid_utf8(text)) is not None

    @property
    def has_custom_expressions(self) -> bool:
        """Whether custom regular expressions are configured. `find_hints` ignores these."""
        return bool(self.config.expressions)

    def find_rule_in_binary(self, data: bytes) -> str:
        """Return the rule that requires hiding the binary data completely; "" if there is none."""
        if holds_private_key(data):
            return "private key"
        for spelling in {data, data.replace(b"\0", b"")}:
            if self._pieces is not None and self._pieces.search(spelling):
                return "field in binary data"
            if hit := next(self.cut_known_shapes(spelling.decode("latin-1")), None):
                return hit.rule
        return ""

    def cut_known_shapes(self, text: str) -> Iterator[Cut]:
        """Find secrets that have a known form or match a configured expression."""
        text = to_valid_utf8(text)
        for shape, expression in self._shapes:
            if any(mark in text for mark in shape.marks):
                for match in expression.finditer(text):
                    start, end = _find_secret_span(match)
                    if start < end and (shape.is_secret is None or shape.is_secret(match[0])):
                        yield Cut(start, end, shape.name)

    def cut_random_values(self, text: str) -> Iterator[Cut]:
        """Find random-looking values of fields such as "key" or "session", in any format."""
        for match in self._random.finditer(to_valid_utf8(text)):
            name = match[1]
            if is_random(match[2]) and not self._fields.is_ordinary(name) and not PUBLIC_PART.fullmatch(name):
                start, end = match.span(2)
                yield Cut(start, end, f"random {name}")


@lru_cache(maxsize=16)
def rules_of(config: MaskingConfig) -> MaskingRules:
    """Return the compiled rules of a configuration, from a cache if possible."""
    return MaskingRules(config)


class Hints:
    """Places in a text that may contain secrets. They must be queried in order, from beginning to end."""

    def __init__(self, places: Iterator[tuple[int, int]]) -> None:
        self._places = places
        self._next: tuple[float, float] = next(places, (inf, inf))

    def overlap(self, start: int, end: int) -> bool:
        """Return whether a hint overlaps this part of the text, which must not start before the previously checked one.

        A hint may extend into the next field and hide other hints there, so it counts for both.
        """
        while self._next[1] <= start:
            self._next = next(self._places, (inf, inf))
        return self._next[0] < end


def _find_secret_span(match: re.Match[str]) -> tuple[int, int]:
    """Return the start and end of the first group, or of the whole match if that group is missing."""
    return match.span(1 if match.re.groups and match.start(1) >= 0 else 0)


def _path_expression(pattern: str) -> str:
    """Convert a path pattern to a regular expression.

    A pattern with a slash matches the whole path. Any other matches a single name, and its "_" matches any separator or
    none.
    """
    whole = "/" in pattern
    wild = {"*": ".*", "?": "."} if whole else {"*": "[^/\n]*", "?": "[^/\n]", "_": "[-._ ]?"}
    body = glob_to_regex(pattern, wild)
    return f"^{body}$" if whole else f"(?:^|/){body}(?:/|$)"


class JsonPaths:
    """Finds values by JSON paths. The `way` to a value is a string of steps, each "\\0name" or "\\1index"."""

    def __init__(self, ways: Sequence[str]) -> None:
        self._ways = [(way, compile_re2(_way_expression(way))) for way in ways]
        self._named = {text for way in ways for match in SEGMENT.finditer(way, 1) for text in match.groups()}

    def __bool__(self) -> bool:
        return bool(self._ways)

    def step(self, way: str, name: str | int) -> str:
        """Return `way` extended by a step to the member `name`, or to the element with this index."""
        text = str(name)
        return f"{way}{INDEX if isinstance(name, int) else MEMBER}{text if text in self._named else OTHER_NAME}"

    def rule(self, way: str) -> str:
        """Return the configured JSON path that matches `way`; "" for none."""
        return next((path for path, expression in self._ways if expression.fullmatch(to_valid_utf8(way))), "")


def _way_expression(path: str) -> str:
    """Convert a JSON path to a regular expression (RE2) that matches `way` strings."""
    regex = ""
    for match in SEGMENT.finditer(path, 1):
        name, index, *quoted = match.groups()
        if match[0] == "..":
            regex += f"(?:{ANY_STEP})*"
        elif "*" in (name, index):
            regex += ANY_STEP
        else:
            regex += (MEMBER if index is None else INDEX) + re2.escape(next(filter(None, (name, index, *quoted)), ""))
    return regex
