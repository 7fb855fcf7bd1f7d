"""MessagePack and CBOR, shown as JSON.

Sources: msgpack/msgpack spec.md; RFC 8949 (CBOR). Byte strings that aren't text are shown in base64, and CBOR tags are
skipped. Objects and arrays as keys are rejected.
"""

from __future__ import annotations

import base64
import json
import math
import struct
from collections.abc import Callable
from typing import Any, Literal, NamedTuple

from zkdash.znodes.formats import LIMITS, Body, Confidence, Content, Format, Guess, Lines
from zkdash.znodes.formats.json import pretty

BINARY_JSON = tuple(bytes([code]) for code in (*range(0x80, 0xC0), 0xD8, 0xD9, *range(0xDC, 0xE0)))
"""The possible first bytes of MessagePack and CBOR data that starts with an object or array."""


Kind = Literal["literal", "bytes", "text", "array", "map", "tag", "end"]
"""The kind of a value in binary data."""


class Head(NamedTuple):
    """The decoded start of a value: its kind, its literal value or its size, and where the rest begins.

    The size is None if the value continues up to an end marker.
    """

    kind: Kind
    value: Any
    end: int


ReadHead = Callable[[bytes, int], Head]


class NotReadable(Exception):
    """The data is incomplete, has another format or exceeds the limits."""


def message_pack_as_json(data: bytes) -> str | None:
    """Return JSON, one line for each document in the data; None if the data isn't MessagePack.

    Data that contains no text, or doesn't begin with an object or array, could be anything and is rejected.
    """
    return _to_json(data, _read_message_pack_head)


def cbor_as_json(data: bytes) -> str | None:
    """Return JSON for CBOR, like `message_pack_as_json`."""
    return _to_json(data, _read_cbor_head)


def _to_json(data: bytes, read_head: ReadHead) -> str | None:
    if not data.startswith(BINARY_JSON):
        return None
    reader = _BinaryReader(data, read_head)
    lines, at = [], 0
    try:
        while at < len(data):
            text, at = reader.read_value(at)
            if text[0] not in "{[":
                return None
            lines.append(text)
    except (NotReadable, struct.error, IndexError):
        return None
    return "\n".join(lines) if reader.has_text else None


class _BinaryReader:
    def __init__(self, data: bytes, read_head: ReadHead) -> None:
        self.has_text = False
        self._data, self._read_head = data, read_head
        self._items_left = LIMITS.items

    def read_value(self, at: int, depth: int = 0) -> tuple[str, int]:
        """Return the value at `at` as JSON, and its end position. Raises NotReadable, struct.error and IndexError."""
        self._items_left -= 1
        kind, value, at = self._read_head(self._data, at)
        if self._items_left < 0 or depth > LIMITS.depth or kind == "end":
            raise NotReadable
        if kind == "tag":
            return self.read_value(at, depth + 1)
        if kind == "literal":
            is_number = not isinstance(value, float) or math.isfinite(value)
            return json.dumps(value if is_number else str(value)), at
        if kind in ("array", "map"):
            return self._read_container(kind, value, at, depth)
        content, at = self._read_bytes(value, at)
        try:
            text = content.decode()
        except UnicodeDecodeError:
            if kind == "text":
                raise NotReadable from None
            text = base64.b64encode(content).decode()
        self.has_text = self.has_text or (len(text) > 1 and text.isprintable())
        return json.dumps(text, ensure_ascii=False), at

    def _read_container(self, kind: Kind, size: int | None, at: int, depth: int) -> tuple[str, int]:
        parts: list[str] = []
        while len(parts) != size:
            if size is None and self._read_head(self._data, at).kind == "end":
                at += 1
                break
            part, at = self.read_value(at, depth + 1)
            if kind == "map":
                if part[0] in "{[":
                    raise NotReadable  # as text inside text, nested keys would double in length with each level
                name = part if part[0] == '"' else json.dumps(part)
                part, at = self.read_value(at, depth + 1)
                part = f"{name}:{part}"
            parts.append(part)
        inside = ",".join(parts)
        return f"{{{inside}}}" if kind == "map" else f"[{inside}]", at

    def _read_bytes(self, size: int | None, at: int) -> tuple[bytes, int]:
        if size is not None:
            if at + size > len(self._data):
                raise NotReadable
            return self._data[at : at + size], at + size
        chunks: list[bytes] = []
        while True:
            kind, size, at = self._read_head(self._data, at)
            if kind == "end":
                return b"".join(chunks), at
            if kind not in ("bytes", "text") or size is None:
                raise NotReadable
            chunk, at = self._read_bytes(size, at)
            chunks.append(chunk)


def _read_number(letter: str, data: bytes, at: int) -> tuple[Any, int]:
    """Return the big-endian number at `at`, and its end. `letter` is its `struct` format character."""
    return struct.unpack_from(">" + letter, data, at)[0], at + struct.calcsize(">" + letter)


_CONSTANTS = {0xC0: None, 0xC2: False, 0xC3: True}
_SIZED: dict[int, tuple[Kind, str]] = {
    **{0xC4 + at: ("bytes", letter) for at, letter in enumerate("BHI")},
    **{0xCA + at: ("literal", letter) for at, letter in enumerate("fdBHIQbhiq")},
    **{0xD9 + at: ("text", letter) for at, letter in enumerate("BHI")},
    **{0xDC + at: ("array", letter) for at, letter in enumerate("HI")},
    **{0xDE + at: ("map", letter) for at, letter in enumerate("HI")},
}
"""MessagePack codes that are followed by a number: the value itself, or its size."""


def _read_message_pack_head(data: bytes, at: int) -> Head:
    code, at = data[at], at + 1
    if code < 0x80 or code >= 0xE0:
        return Head("literal", code if code < 0x80 else code - 0x100, at)
    if code < 0x90:
        return Head("map", code & 0x0F, at)
    if code < 0xA0:
        return Head("array", code & 0x0F, at)
    if code < 0xC0:
        return Head("text", code & 0x1F, at)
    if code in _CONSTANTS:
        return Head("literal", _CONSTANTS[code], at)
    if code in _SIZED:
        kind, letter = _SIZED[code]
        return Head(kind, *_read_number(letter, data, at))
    if 0xC7 <= code <= 0xC9:  # an extension: its size, then its type
        size, at = _read_number("BHI"[code - 0xC7], data, at)
        return Head("bytes", size, at + 1)
    if 0xD4 <= code <= 0xD8:
        return Head("bytes", 1 << code - 0xD4, at + 1)
    raise NotReadable


_KINDS: tuple[Kind, ...] = ("literal", "literal", "bytes", "text", "array", "map", "tag")
"""The kinds of values, indexed by CBOR's major type."""


def _read_cbor_head(data: bytes, at: int) -> Head:
    major = data[at] >> 5
    size = data[at] & 0x1F
    at += 1

    value: Any = size
    if 24 <= size <= 27:
        value, at = _read_number("BefdBHIQ"[size - 24 + 4 * (major != 7)], data, at)
    elif size == 31 and major in (2, 3, 4, 5, 7):
        value = None
    elif size > 27:
        raise NotReadable
    if major == 7:
        if size == 31:
            return Head("end", None, at)
        return Head("literal", value if size > 24 else {20: False, 21: True}.get(size), at)
    return Head(_KINDS[major], -1 - value if major == 1 else value, at)


def _make_format(view: str, title: str, as_json: Callable[[bytes], str | None]) -> Format:
    def guess(content: Content) -> Guess | None:
        return None if as_json(content.data) is None else Guess(Confidence.LIKELY)

    def show(content: Content) -> Body:
        text = as_json(content.data) or ""
        return Lines(pretty(text) or text[: LIMITS.text_chars], "Shown as JSON.")

    return Format(view, title, title, guess, show)


MESSAGE_PACK = _make_format("msgpack", "MessagePack", message_pack_as_json)
CBOR = _make_format("cbor", "CBOR", cbor_as_json)
