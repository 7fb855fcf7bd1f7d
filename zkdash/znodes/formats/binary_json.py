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
from zkdash.znodes.formats.json import indent_json

BINARY_JSON_FIRST_BYTES = tuple(bytes([code]) for code in (*range(0x80, 0xC0), 0xD8, 0xD9, *range(0xDC, 0xE0)))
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


def message_pack_to_json(data: bytes) -> str | None:
    """Return JSON, one line for each document in the data; None if the data isn't MessagePack.

    Data that contains no text, or doesn't begin with an object or array, could be anything and is rejected.
    """
    return _to_json(data, _read_message_pack_head)


def cbor_to_json(data: bytes) -> str | None:
    """Return JSON for CBOR, like `message_pack_to_json`."""
    return _to_json(data, _read_cbor_head)


def _to_json(data: bytes, read_head: ReadHead) -> str | None:
    if not data.startswith(BINARY_JSON_FIRST_BYTES):
        return None
    reader = _BinaryReader(data, read_head)
    lines = []
    position = 0
    try:
        while position < len(data):
            text, position = reader.read_value(position)
            if text[0] not in "{[":
                return None
            lines.append(text)
    except NotReadable, struct.error, IndexError:
        return None
    return "\n".join(lines) if reader.has_text else None


class _BinaryReader:
    def __init__(self, data: bytes, read_head: ReadHead) -> None:
        self.has_text = False
        self._data = data
        self._read_head = read_head
        self._items_left = LIMITS.items

    def read_value(self, position: int, depth: int = 0) -> tuple[str, int]:
        """Return the value at `position` as JSON, and its end position.

        Raises NotReadable, struct.error and IndexError.
        """
        self._items_left -= 1
        kind, value, position = self._read_head(self._data, position)
        if self._items_left < 0 or depth > LIMITS.depth or kind == "end":
            raise NotReadable

        if kind == "tag":
            return self.read_value(position, depth + 1)
        if kind == "literal":
            if isinstance(value, float) and not math.isfinite(value):
                value = str(value)  # JSON has no NaN and no infinity
            return json.dumps(value), position
        if kind in ("array", "map"):
            return self._read_container(kind, value, position, depth)
        return self._read_string(kind, value, position)

    def _read_string(self, kind: Kind, size: int | None, position: int) -> tuple[str, int]:
        content, position = self._read_bytes(size, position)
        try:
            text = content.decode()
        except UnicodeDecodeError:
            if kind == "text":
                raise NotReadable from None
            text = base64.b64encode(content).decode()

        if len(text) > 1 and text.isprintable():
            self.has_text = True
        return json.dumps(text, ensure_ascii=False), position

    def _read_container(self, kind: Kind, size: int | None, position: int, depth: int) -> tuple[str, int]:
        read_item = self._read_member if kind == "map" else self.read_value
        items: list[str] = []
        while len(items) != size:
            if size is None and self._read_head(self._data, position).kind == "end":
                position += 1
                break
            item, position = read_item(position, depth + 1)
            items.append(item)

        joined_items = ",".join(items)
        text = f"{{{joined_items}}}" if kind == "map" else f"[{joined_items}]"
        return text, position

    def _read_member(self, position: int, depth: int) -> tuple[str, int]:
        key, position = self.read_value(position, depth)
        if key[0] in "{[":
            raise NotReadable  # as text inside text, nested keys would double in length with each level
        quoted_key = key if key[0] == '"' else json.dumps(key)

        value, position = self.read_value(position, depth)
        return f"{quoted_key}:{value}", position

    def _read_bytes(self, size: int | None, position: int) -> tuple[bytes, int]:
        if size is not None:
            if position + size > len(self._data):
                raise NotReadable
            return self._data[position : position + size], position + size
        chunks: list[bytes] = []
        while True:
            kind, size, position = self._read_head(self._data, position)
            if kind == "end":
                return b"".join(chunks), position
            if kind not in ("bytes", "text") or size is None:
                raise NotReadable
            chunk, position = self._read_bytes(size, position)
            chunks.append(chunk)


def _read_number(struct_format: str, data: bytes, position: int) -> tuple[Any, int]:
    """Return the big-endian number at `position`, and its end. `struct_format` is its `struct` format character."""
    (number,) = struct.unpack_from(">" + struct_format, data, position)
    return number, position + struct.calcsize(">" + struct_format)


_CONSTANT_BY_CODE = {0xC0: None, 0xC2: False, 0xC3: True}
_NUMBER_FORMAT_BY_CODE: dict[int, tuple[Kind, str]] = {
    **{0xC4 + offset: ("bytes", struct_format) for offset, struct_format in enumerate("BHI")},
    **{0xCA + offset: ("literal", struct_format) for offset, struct_format in enumerate("fdBHIQbhiq")},
    **{0xD9 + offset: ("text", struct_format) for offset, struct_format in enumerate("BHI")},
    **{0xDC + offset: ("array", struct_format) for offset, struct_format in enumerate("HI")},
    **{0xDE + offset: ("map", struct_format) for offset, struct_format in enumerate("HI")},
}
"""MessagePack codes that are followed by a number: the value itself, or its size."""


def _read_message_pack_head(data: bytes, position: int) -> Head:
    code = data[position]
    position += 1

    # Small numbers and sizes are part of the code.
    if code >= 0xE0:
        return Head("literal", code - 0x100, position)
    if code < 0x80:
        return Head("literal", code, position)
    if code < 0x90:
        return Head("map", code & 0x0F, position)
    if code < 0xA0:
        return Head("array", code & 0x0F, position)
    if code < 0xC0:
        return Head("text", code & 0x1F, position)

    if code in _CONSTANT_BY_CODE:
        return Head("literal", _CONSTANT_BY_CODE[code], position)
    if code in _NUMBER_FORMAT_BY_CODE:
        kind, struct_format = _NUMBER_FORMAT_BY_CODE[code]
        number, position = _read_number(struct_format, data, position)
        return Head(kind, number, position)
    if 0xC7 <= code <= 0xC9:  # an extension: its size, then its type
        size, position = _read_number("BHI"[code - 0xC7], data, position)
        return Head("bytes", size, position + 1)
    if 0xD4 <= code <= 0xD8:  # an extension of 1, 2, 4, 8 or 16 bytes
        return Head("bytes", 2 ** (code - 0xD4), position + 1)
    raise NotReadable


_KIND_BY_MAJOR_TYPE: tuple[Kind, ...] = ("literal", "literal", "bytes", "text", "array", "map", "tag")
"""The kinds of values, indexed by CBOR's major type."""
CBOR_NEGATIVE = 1
CBOR_SIMPLE_OR_FLOAT = 7
# The low five bits of a value's first byte.
CBOR_FALSE = 20
CBOR_TRUE = 21
CBOR_ONE_BYTE_FOLLOWS = 24
CBOR_TWO_BYTES_FOLLOW = 25
CBOR_EIGHT_BYTES_FOLLOW = 27
CBOR_INDEFINITE = 31


def _read_cbor_head(data: bytes, position: int) -> Head:
    major_type = data[position] >> 5
    info = data[position] & 0x1F
    position += 1
    if major_type == CBOR_SIMPLE_OR_FLOAT:
        return _read_cbor_simple_value(info, data, position)

    kind = _KIND_BY_MAJOR_TYPE[major_type]
    if info == CBOR_INDEFINITE and kind in ("bytes", "text", "array", "map"):
        return Head(kind, None, position)
    if info > CBOR_EIGHT_BYTES_FOLLOW:
        raise NotReadable

    number = info
    if info >= CBOR_ONE_BYTE_FOLLOWS:  # the number follows in 1, 2, 4 or 8 bytes
        number, position = _read_number("BHIQ"[info - CBOR_ONE_BYTE_FOLLOWS], data, position)
    return Head(kind, -1 - number if major_type == CBOR_NEGATIVE else number, position)


def _read_cbor_simple_value(info: int, data: bytes, position: int) -> Head:
    """Read a float, false, true or the end marker. All other simple values become null."""
    if info == CBOR_INDEFINITE:
        return Head("end", None, position)
    if info > CBOR_EIGHT_BYTES_FOLLOW:
        raise NotReadable
    if info >= CBOR_TWO_BYTES_FOLLOW:  # a float of 2, 4 or 8 bytes
        number, position = _read_number("efd"[info - CBOR_TWO_BYTES_FOLLOW], data, position)
        return Head("literal", number, position)

    if info == CBOR_ONE_BYTE_FOLLOWS:  # the simple value is in the next byte
        _, position = _read_number("B", data, position)
    return Head("literal", {CBOR_FALSE: False, CBOR_TRUE: True}.get(info), position)


def _make_format(view: str, title: str, as_json: Callable[[bytes], str | None]) -> Format:
    def guess(content: Content) -> Guess | None:
        return None if as_json(content.data) is None else Guess(Confidence.LIKELY)

    def show(content: Content) -> Body:
        text = as_json(content.data) or ""
        return Lines(indent_json(text) or text[: LIMITS.text_chars], "Shown as JSON.")

    return Format(view, title, title, guess, show)


MESSAGE_PACK = _make_format("msgpack", "MessagePack", message_pack_to_json)
CBOR = _make_format("cbor", "CBOR", cbor_to_json)
