"""JSON (RFC 8259), indented without changing a value.

Parsing and writing JSON would round 12345678901234567890.5, drop the first of two equal keys and write 1e2 as 100.0.
Therefore, only the white space between tokens is changed, and Unicode escapes are shown as their characters.
"""

from __future__ import annotations

import json
import re
from functools import lru_cache

import orjson

from zkdash.common.invisible import INVISIBLE_CHARACTERS
from zkdash.znodes.formats import Confidence, Content, Format, Guess, Lines

TOO_LONG_NOTE = "Too long to format, so it's shown as is."
ESCAPES_NOTE = "Unicode escapes are decoded."
MAX_INPUT_CHARS = 2 * 1024 * 1024
MAX_OUTPUT_CHARS = 4 * 1024 * 1024
MAX_INDENT = 40
MAX_ARRAY_LINE_CHARS = 100
NUMBER_ARRAY = r"\[\s*+(?:-?\d[^\s\]\[,]*+\s*+(?:,\s*+(?=-?\d)|(?=\])))++\]"
INDENTED_NUMBER_ARRAY = re.compile(r"\[\n(?: +-?\d.*\n)+( *)\]")
TOKEN = re.compile(rf'{NUMBER_ARRAY}|"[^"\\]*(?:\\.[^"\\]*)*"|[{{}}\[\],:]|[^\s{{}}\[\],:"]+')
ESCAPE = re.compile(r"\\\\|\\u(?i:d[89ab]..\\ud[c-f]..|....)")
"""An escaped backslash, which begins no further escape, or the Unicode escapes of one character."""


def guess_json(content: Content) -> Guess | None:
    """Recognise valid objects and arrays."""
    text = content.likely_text
    return Guess(Confidence.CERTAIN) if text and is_json(text) else None


def show_json(content: Content) -> Lines:
    """Return the text indented by two spaces and with its Unicode escapes decoded, or unchanged if it's too long."""
    text = content.text or ""
    indented = indent_json(text)
    if indented is None:
        return Lines(text, TOO_LONG_NOTE)
    decoded = ESCAPE.sub(lambda escape: _decode_escape(escape[0]), indented)
    return Lines(decoded, "" if decoded == indented else ESCAPES_NOTE)


@lru_cache(4096)
def _decode_escape(escape: str) -> str:
    """Return the character, unless it's invisible or JSON needs its escape."""
    character: str = json.loads(f'"{escape}"')
    is_visible = character.isprintable() and not INVISIBLE_CHARACTERS.match(character)
    return character if is_visible and character not in '"\\' else escape


JSON = Format("json", "JSON", "JSON", guess_json, show_json)


def is_json(text: str) -> bool:
    """Return whether the text is a JSON object or array (RFC 8259: no NaN, no comments) that isn't too large to
    format.
    """
    if len(text) > MAX_INPUT_CHARS or text.lstrip(" \t\r\n")[:1] not in ("{", "["):
        return False
    try:
        _DECODER.decode(text)
    except ValueError, RecursionError:
        return False
    return True


def indent_json(text: str) -> str | None:
    """Return valid JSON indented by two spaces; None if the result would be too long.

    Arrays of numbers stay on one line if they are short. Levels beyond MAX_INDENT aren't indented further.
    """
    indented = _indent_with_orjson(text)
    return _indent_token_by_token(text) if indented is None else indented


def _indent_with_orjson(text: str) -> str | None:
    """Indent JSON many times faster. None if orjson would change a token, or the result would exceed a limit."""
    try:
        document = orjson.loads(text)
        if _drop_white_space(orjson.dumps(document)) != _drop_white_space(text.encode()):
            return None
        indented = orjson.dumps(document, option=orjson.OPT_INDENT_2).decode()
    except orjson.JSONDecodeError, orjson.JSONEncodeError:
        return None

    if len(indented) > MAX_OUTPUT_CHARS or _indent_new_line(MAX_INDENT) in indented:
        return None
    return INDENTED_NUMBER_ARRAY.sub(lambda array: _format_number_array(array[0], len(array[1]) // 2), indented)


def _drop_white_space(data: bytes) -> bytes:
    return data.translate(None, b" \t\r\n")


def _indent_token_by_token(text: str) -> str | None:
    pieces: list[str] = []
    total_chars = depth = 0
    previous_lexeme = ""
    for match in TOKEN.finditer(text):  # not findall, which would block all other threads until it's done
        lexeme = match[0]
        is_number_array = lexeme[0] == "[" and len(lexeme) > 1
        if is_number_array:
            lexeme = _format_number_array(lexeme, depth)

        if lexeme in "}]":
            depth -= 1
            piece = lexeme if previous_lexeme in "{[" else _indent_new_line(depth) + lexeme
        elif previous_lexeme in ("{", "[", ","):
            piece = _indent_new_line(depth) + lexeme
        else:
            piece = lexeme

        if lexeme in "{[":
            depth += 1
        elif lexeme == ":":
            piece = ": "

        total_chars += len(piece)
        if total_chars > MAX_OUTPUT_CHARS:
            return None
        pieces.append(piece)
        previous_lexeme = lexeme
    return "".join(pieces)


def _format_number_array(array: str, depth: int) -> str:
    numbers = [number.strip() for number in array[1:-1].split(",")]
    on_one_line = ", ".join(numbers)
    if len(on_one_line) <= MAX_ARRAY_LINE_CHARS:
        return f"[{on_one_line}]"

    line_break = _indent_new_line(depth + 1)
    on_own_lines = ",".join(line_break + number for number in numbers)
    return f"[{on_own_lines}{_indent_new_line(depth)}]"


def _indent_new_line(depth: int) -> str:
    return "\n" + "  " * min(depth, MAX_INDENT)


def _skip_number(_literal: str) -> None:
    return None


def _refuse_constant(literal: str) -> None:
    raise ValueError(f"{literal} is not JSON")


_DECODER = json.JSONDecoder(parse_int=_skip_number, parse_float=_skip_number, parse_constant=_refuse_constant)
