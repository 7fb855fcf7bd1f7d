"""Invisible characters in texts and names, made visible."""

from __future__ import annotations

import re
from dataclasses import dataclass

MAX_PIECES = 20_000
_INVISIBLE = (
    "\x00-\x08\x0b-\x1f\x7f-\x9f"  # control characters except tab and newline
    "\u00ad\u061c\u115f\u1160\u17b4\u17b5\u180b-\u180f\u200b-\u200f\u2028-\u202e\u2060-\u206f"  # format, bidirectional
    "\u3164\ufe00-\ufe0f\ufeff\uffa0\ufff0-\uffff"
    "\ud800-\udfff"  # surrogates, which represent bytes that aren't UTF-8
    "\ue000-\uf8ff\U000e0000-\U000e0fff\U000f0000-\U0010ffff"  # private use and tags, which fonts don't show
)
_JOINER_IN_PLACE = re.compile(
    f"(?<=[^\x00-\u05ff{_INVISIBLE}])(?:[\ufe0e\ufe0f]\u200d?|[\u200c\u200d])"  # emoji; Persian and Indic letters
    "|(?<=[©®])\ufe0f|(?<=[0-9#*])\ufe0f(?=\u20e3)"  # keycaps
    "|(?<=\U0001f3f4)[\U000e0061-\U000e007a]{5}\U000e007f"  # the flags of England, Scotland and Wales
)
"""Invisible characters that shape the visible ones around them. Only in names and paths do they mislead."""
INVISIBLE_CHARACTERS = re.compile(f"[{_INVISIBLE}]+")
INVISIBLE_IN_NAMES = re.compile(f"[{_INVISIBLE}\t\n]+")
SURROGATE = re.compile("[\ud800-\udfff]")
SHORT_ESCAPES = {"\t": "\\t", "\n": "\\n", "\r": "\\r"}


@dataclass(frozen=True, slots=True)
class Piece:
    """A part of a text: either unchanged or, if `marked`, a replacement for invisible characters."""

    text: str
    marked: bool = False


def split_at_invisible(
    text: str, limit: int = MAX_PIECES, invisible_pattern: re.Pattern[str] = INVISIBLE_CHARACTERS
) -> tuple[tuple[Piece, ...], int]:
    """Split a text into pieces, at most `limit` of them marked. Also returns how many characters they cover.

    Except in names, the joiners of emoji and letters aren't marked.
    """
    pieces: list[Piece] = []
    position = 0
    is_name = invisible_pattern is INVISIBLE_IN_NAMES
    matches = (match for match in invisible_pattern.finditer(text) if is_name or not _is_joiner(match))
    for marked_count, match in enumerate(matches):
        if marked_count == limit:
            return tuple(pieces), position
        if match.start() > position:
            pieces.append(Piece(text[position : match.start()]))
        pieces.append(Piece("".join(map(_escape_character, match.group())), marked=True))
        position = match.end()
    if position < len(text):
        pieces.append(Piece(text[position:]))
    return tuple(pieces), len(text)


def _is_joiner(invisible: re.Match[str]) -> bool:
    joiner = _JOINER_IN_PLACE.match(invisible.string, invisible.start())
    return joiner is not None and joiner.end() == invisible.end()


def find_unprintable(text: str) -> str:
    """Return the first character that has no place in a line that people write, such as "U+202E"; else ""."""
    return next((f"U+{ord(each):04X}" for each in _JOINER_IN_PLACE.sub("", text) if not each.isprintable()), "")


def escape_in_prose(text: str) -> str:
    """Like `escape_invisible`, for what people write: emoji and joined letters stay whole."""
    pieces, covered_length = split_at_invisible(text)
    return "".join(piece.text for piece in pieces) + escape_invisible(text[covered_length:])


def is_plain(name: str) -> bool:
    """Return whether a znode's name has no invisible characters."""
    return not INVISIBLE_IN_NAMES.search(name)


def split_name_at_invisible(name: str) -> tuple[Piece, ...]:
    """Split a znode's name into pieces; tabs and line breaks are marked as well."""
    pieces, _covered_length = split_at_invisible(name, invisible_pattern=INVISIBLE_IN_NAMES)
    return pieces


def escape_invisible(name: str) -> str:
    """Return the name with invisible characters escaped, for titles and messages but not for links."""
    return "".join(piece.text for piece in split_name_at_invisible(name))


def escape_surrogates(text: str) -> str:
    r"""Return a text that can be encoded. Bytes that weren't decoded are written as on pages: `\xe9`."""
    return SURROGATE.sub(lambda match: _escape_character(match[0]), text)


def _escape_character(character: str) -> str:
    r"""Return a readable escape sequence. `\x80` and above stand for bytes that aren't UTF-8."""
    code = ord(character)
    is_undecodable_byte = 0xDC80 <= code <= 0xDCFF  # as Python's surrogateescape writes it
    if is_undecodable_byte:
        return f"\\x{code - 0xDC00:02x}"
    if character.isascii():
        return SHORT_ESCAPES.get(character, f"\\x{code:02x}")
    return f"\\u{code:04x}" if code < 0x10000 else f"\\U{code:08x}"
