"""Match names and data by text, glob or regular expression.

Regular expressions use RE2, which takes linear time, but doesn't support lookaround or backreferences.
"""

from __future__ import annotations

import contextlib
import enum
import re
from collections.abc import Callable
from typing import Any

import re2

from zkdash.common.globs import glob_to_regex
from zkdash.common.regex_slips import looks_like_regex
from zkdash.znodes.formats.text import CHARSETS, is_plain
from zkdash.znodes.mark import MARK_BYTES

MAX_PATTERN_CHARS = 1000
MAX_MEMORY_BYTES = 4 * 1024 * 1024
_ESCAPED_BY_BACKSLASH = '/"\\:=#! '
_ESCAPED_FOR_HTML = "<>&='"
"""What the JSON encoders of Go and Gson write as Unicode escapes."""
_REGEX_SIGN = re.compile(r"[\\.+?()|\[\]{}^$]")


class MatchMode(enum.StrEnum):
    """How a search text is interpreted, as in URLs."""

    TEXT = "text"
    GLOB = "glob"
    REGEX = "regex"


class BadPattern(ValueError):
    """An invalid expression. The message explains the error to its author."""


def compile_name_matcher(text: str, mode: MatchMode, *, case_sensitive: bool = False) -> Callable[[str], bool]:
    """Return a function that tests whether a name contains each word of a text, or matches a glob or an expression.

    A glob must match the whole name and supports * ? [a-z] [!a-z]. Raises BadPattern.
    """
    _check_length(text)
    if mode is MatchMode.TEXT:
        return _compile_word_matcher(text, case_sensitive=case_sensitive)
    pattern = _compile(_glob_to_anchored_regex(text) if mode is MatchMode.GLOB else text, case_sensitive=case_sensitive)
    search = pattern.search

    def matches(name: str) -> bool:
        try:
            return search(name) is not None
        except UnicodeEncodeError:  # nothing that can be typed matches a name with invalid Unicode
            return False

    return matches


def split_into_words(text: str) -> list[str]:
    """Return what a name must contain. A single word keeps its spaces, so that stray ones in names can be found."""
    words = [word for word in text.split(" ") if word]
    return words if len(words) > 1 else [text]


def _compile_word_matcher(text: str, *, case_sensitive: bool) -> Callable[[str], bool]:
    first, *others = split_into_words(text if case_sensitive else text.casefold())

    def matches(name: str) -> bool:
        searched = name if case_sensitive else name.casefold()
        return first in searched and all(word in searched for word in others)  # most names fail the quick first test

    return matches


def compile_data_finder(
    text: str, mode: MatchMode, *, case_sensitive: bool = False
) -> Callable[[bytes], tuple[int, int] | None]:
    """Return a function that finds the first match in a value: (start, end) in bytes, or None. Raises BadPattern.

    Expressions match characters in UTF-8, and bytes in other data. Text is also found where it's escaped, or in
    another charset, because pages show it decoded.
    """
    _check_length(text)
    if mode is MatchMode.GLOB:
        raise BadPattern("Globs only work for names. Search data by text or by regular expression.")
    source = spell_with_escapes(text) if mode is MatchMode.TEXT else text
    search_text = _compile(source, case_sensitive=case_sensitive).search
    search_bytes = _compile(source.encode(), case_sensitive=case_sensitive).search
    may_match_decoded = _compile_charset_filter(text, case_sensitive=case_sensitive) if mode is MatchMode.TEXT else None

    def search(value: bytes) -> tuple[int, int] | None:
        if value.isascii():
            match = search_bytes(value)
            return None if match is None else (match.start(), match.end())
        with contextlib.suppress(UnicodeDecodeError):
            return _find_in_decoded(search_text, value.decode(), "utf-8")

        if match := search_bytes(value):
            return match.start(), match.end()
        if may_match_decoded is not None and may_match_decoded(value):
            return _find_in_other_charsets(search_text, value)
        return None

    return search


def spell_with_escapes(text: str) -> str:
    """Return the expression for a text, also as JSON and Java's properties escape it, and as JSON isn't indented."""
    expressions = []
    for index, character in enumerate(text):
        expression = re2.escape(character)
        if character == " " and text.endswith('":', 0, index):
            expression = r"\s*"
        elif character in _ESCAPED_BY_BACKSLASH:
            expression = rf"\\?{expression}"

        if not character.isascii() or character in _ESCAPED_FOR_HTML:
            code_units = character.encode("utf-16-be", "surrogatepass").hex(" ", 2).split()
            escapes = "".join(rf"\\u(?i:{code_unit})" for code_unit in code_units)
            expression = f"(?:{expression}|{escapes})"
        expressions.append(expression)
    return "".join(expressions)


def _compile_charset_filter(text: str, *, case_sensitive: bool) -> Callable[[bytes], object]:
    """Return a quick test of whether a value has a text's bytes in any charset. It ignores the case of a to z."""
    spellings = set()
    for codec, _description in CHARSETS.values():
        with contextlib.suppress(UnicodeEncodeError):
            spellings.add(re2.escape(text.encode(codec)))
    search: Callable[[bytes], object] = _compile(b"|".join(spellings), case_sensitive=case_sensitive).search
    return search


def _find_in_other_charsets(search_text: Callable[[str], Any], value: bytes) -> tuple[int, int] | None:
    """Return the first match in a charset in which the whole value is text."""
    value = value.replace(MARK_BYTES, b" " * len(MARK_BYTES))  # the mark is in UTF-8, whatever surrounds it
    for codec, _description in CHARSETS.values():
        with contextlib.suppress(UnicodeError):
            decoded = value.decode(codec)
            if is_plain(decoded.encode()) and (span := _find_in_decoded(search_text, decoded, codec)):
                return span
    return None


def _find_in_decoded(search_text: Callable[[str], Any], decoded: str, codec: str) -> tuple[int, int] | None:
    match = search_text(decoded)
    if match is None:
        return None
    return len(decoded[: match.start()].encode(codec)), len(decoded[: match.end()].encode(codec))


def read_as_pattern(text: str, *, allows_glob: bool) -> tuple[str, MatchMode] | None:
    """Return the pattern that somebody may have meant by a text with wildcards; None if it has none."""
    if text.startswith("^") or looks_like_regex(text):
        return text, MatchMode.REGEX
    if "*" not in text:
        return None
    if allows_glob and "/" not in text:  # a glob only sees names
        return text, MatchMode.GLOB
    literal_parts = [_REGEX_SIGN.sub(r"\\\g<0>", part) for part in text.split("*")]
    return ".*".join(literal_parts), MatchMode.REGEX


def _glob_to_anchored_regex(text: str) -> str:
    """Return the regular expression that matches the same whole names as a glob."""
    return f"(?s)\\A{glob_to_regex(text, {'*': '.*', '?': '.'})}\\z"


def _check_length(text: str) -> None:
    if len(text) > MAX_PATTERN_CHARS:
        raise BadPattern(f"It has {len(text):,} characters; at most {MAX_PATTERN_CHARS:,} are allowed.")


def _compile(source: str | bytes, *, case_sensitive: bool) -> Any:  # re2 has no types
    try:
        return compile_re2(source, max_mem=MAX_MEMORY_BYTES, case_sensitive=case_sensitive)
    except re2.error as error:
        raise BadPattern(_describe_error(error)) from None
    except UnicodeEncodeError:
        raise BadPattern("It isn't valid unicode.") from None


def compile_re2(source: str | bytes, **options: object) -> Any:  # re2 has no types
    """Compile an expression for text or bytes. RE2 takes linear time and is ten times as fast as Python's `re`."""
    settings = re2.Options()
    settings.log_errors = False
    for name, value in options.items():
        setattr(settings, name, value)
    if isinstance(source, bytes):
        settings.encoding = re2.Options.Encoding.LATIN1
    return re2.compile(source, settings)


def _describe_error(error: Exception) -> str:
    reason = error.args[0] if error.args else ""
    message = reason.decode(errors="replace") if isinstance(reason, bytes) else f"{reason}"
    kind, _, fragment = message.partition(": ")
    if kind == "invalid perl operator" and fragment.startswith(("(?=", "(?!", "(?<")):
        return f"Lookahead and lookbehind ({fragment}…) aren't supported."
    if kind == "invalid escape sequence" and fragment[1:2].isdigit():
        return f"Backreferences ({fragment}) aren't supported."
    if kind == "invalid repetition size":
        return f"Repetition count too high ({fragment}): the limit is 1,000, and nested counts multiply."
    if kind.startswith("pattern too large"):
        return "The regular expression is too large."
    return f"Invalid regular expression: {message}."
