"""Decode Protocol Buffers without a schema.

HBase writes a header before the message (RecoverableZooKeeper, ProtobufMagic), which is mentioned and skipped.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from dataclasses import dataclass

from zkdash.znodes.formats import LIMITS, Body, Confidence, Content, Format, Guess, Lines

VARINT = 0
FIXED64 = 1
BYTES = 2
FIXED32 = 5
MAX_VARINT_BYTES = 10
MAX_LISTED_BYTES = LIMITS.value_chars // 4
MAX_FIELD_NUMBER = (1 << 29) - 1
MAX_LIKELY_FIELD_NUMBER = 200
MIN_LIKELY_BYTES = 6
HBASE_FIRST_BYTE = 0xFF
HBASE_MAGIC = b"PBUF"
MAX_HBASE_ID_BYTES = 512
HBASE_SALT_BYTES = 8


class NotAMessage(Exception):
    """The bytes aren't a complete message."""


@dataclass(slots=True)
class _Budget:
    """How many more fields may be read, at all levels together."""

    fields_left: int


def guess_protobuf(content: Content) -> Guess | None:
    """Recognise binary data that consists entirely of fields with plausible numbers."""
    if content.confidence is Confidence.CERTAIN and content.text is not None:
        return None
    start, hbase_writer = _find_message_start(content.data)
    try:
        fields = list(_read_fields(memoryview(content.data)[start:], LIMITS.items))
    except NotAMessage:
        return None
    if not fields:
        return None
    if hbase_writer:
        return Guess(Confidence.LIKELY, "with an HBase header")

    has_text = any(wire_type == BYTES and _decode_text(value) for _, wire_type, value in fields)
    has_plausible_numbers = max(number for number, _, _ in fields) <= MAX_LIKELY_FIELD_NUMBER
    has_enough_content = len(content.data) >= MIN_LIKELY_BYTES and (has_text or len(fields) > 2)
    return Guess(Confidence.LIKELY if has_plausible_numbers and has_enough_content else Confidence.POSSIBLE)


def show_protobuf(content: Content) -> Body:
    """Return a line for each field, with nested messages indented."""
    start, hbase_writer = _find_message_start(content.data)
    budget = _Budget(LIMITS.items)
    lines = list(_format_fields(memoryview(content.data)[start:], depth=0, budget=budget))
    notes = ["Decoded without a schema: field numbers instead of names, and nesting is a guess."]
    if hbase_writer:
        notes.append(f"HBase header: {hbase_writer}.")
    if budget.fields_left < 0:
        notes.append(f"Showing the first {LIMITS.items:,} fields.")
    return Lines("\n".join(lines), " ".join(notes))


def message(data: bytes) -> dict[int, int | bytes]:
    """Return the last value of each field (bytes or an integer) by field number. HBase's header is skipped.

    Raises NotAMessage.
    """
    start, _ = _find_message_start(data)
    value_by_number: dict[int, int | bytes] = {}
    for number, wire_type, value in _read_fields(memoryview(data)[start:], LIMITS.items):
        if wire_type == BYTES:
            value_by_number[number] = bytes(value)
        elif wire_type == VARINT:
            value_by_number[number], _ = _read_varint(value, 0)
        else:
            value_by_number[number] = int.from_bytes(value, "little")
    return value_by_number


def _format_fields(data: memoryview, depth: int, budget: _Budget) -> Iterator[str]:
    indent = "  " * depth
    for number, wire_type, value in _read_fields(data, LIMITS.items):
        budget.fields_left -= 1
        if budget.fields_left < 0:
            return
        if wire_type != BYTES:
            yield f"{indent}{number}: {_format_scalar(wire_type, value)}"
            continue
        text = _decode_text(value)
        is_nested = not text and _is_nested_message(value, depth, budget)
        if text is not None:
            ellipsis = "…" if len(text) > LIMITS.value_chars else ""
            yield f'{indent}{number}: "{text[: LIMITS.value_chars]}{ellipsis}"'.replace("\n", "⏎")
        elif is_nested:
            yield f"{indent}{number}: {{"
            yield from _format_fields(value, depth + 1, budget)
            yield f"{indent}}}"
        else:
            first_bytes = value[:MAX_LISTED_BYTES]
            ellipsis = " …" if len(first_bytes) < len(value) else ""
            yield f"{indent}{number}: {len(value):,} bytes {first_bytes.hex(' ')}{ellipsis}"


def _is_nested_message(data: memoryview, depth: int, budget: _Budget) -> bool:
    """Return whether the bytes are a valid nested message. Also False if checking them exceeds the limits."""
    if depth >= LIMITS.depth or not data:
        return False
    try:
        for _ in _read_fields(data, max(budget.fields_left, 0)):
            budget.fields_left -= 1
    except NotAMessage:
        return False
    return budget.fields_left > 0


def _read_fields(data: memoryview, max_fields: int) -> Iterator[tuple[int, int, memoryview]]:
    """Yield (number, wire type, value) for at most `max_fields` fields. Raises NotAMessage."""
    position = 0
    for _ in range(max_fields):
        if position == len(data):
            return
        tag, position = _read_varint(data, position)
        number = tag >> 3
        wire_type = tag & 7
        if not 0 < number <= MAX_FIELD_NUMBER:
            raise NotAMessage

        start = position
        if wire_type == BYTES:
            size, start = _read_varint(data, position)
            position = start + size
        elif wire_type == VARINT:
            _, position = _read_varint(data, position)
        elif wire_type == FIXED64:
            position += 8
        elif wire_type == FIXED32:
            position += 4
        else:
            raise NotAMessage

        if position > len(data):
            raise NotAMessage
        yield number, wire_type, data[start:position]


def _read_varint(data: memoryview, position: int) -> tuple[int, int]:
    value = 0
    for index, byte in enumerate(data[position : position + MAX_VARINT_BYTES]):
        value |= (byte & 0x7F) << (7 * index)
        if byte < 0x80:
            return value, position + index + 1
    raise NotAMessage


def _format_scalar(wire_type: int, value: memoryview) -> str:
    if wire_type == VARINT:
        number, _ = _read_varint(value, 0)
        may_be_negative = number >= 1 << 63
        return f"{number} or {number - (1 << 64)}" if may_be_negative else str(number)
    integer = int.from_bytes(value, "little", signed=True)
    real = struct.unpack("<d" if wire_type == FIXED64 else "<f", value)[0]
    return f"{integer} or {real:.9g}, {len(value)} bytes fixed"


def _decode_text(value: memoryview) -> str | None:
    try:
        text = bytes(value).decode()
    except UnicodeDecodeError:
        return None
    return text if all(character.isprintable() or character in "\n\t\r" for character in text) else None


def _find_message_start(data: bytes) -> tuple[int, str]:
    """Return where the message starts, and the writer from HBase's header, if there is one."""
    header_end, writer = _read_hbase_header(data)
    if data.startswith(HBASE_MAGIC, header_end):
        return header_end + len(HBASE_MAGIC), writer or "PBUF"
    if writer and writer.isprintable():
        return header_end, writer  # HBase writes its namespaces without PBUF
    return 0, ""


def _read_hbase_header(data: bytes) -> tuple[int, str]:
    """Return the end of the header and the process that wrote it; (0, "") if there is none."""
    # One fixed byte is followed by the size of an id in 4 bytes, and by that id: the writer and 8 random bytes.
    id_start = 5
    if len(data) <= id_start or data[0] != HBASE_FIRST_BYTE:
        return 0, ""

    id_size = int.from_bytes(data[1:id_start], "big")
    id_end = id_start + id_size
    if not HBASE_SALT_BYTES <= id_size <= MAX_HBASE_ID_BYTES or id_end > len(data):
        return 0, ""
    return id_end, data[id_start : id_end - HBASE_SALT_BYTES].decode(errors="replace")


PROTOBUF = Format("protobuf", "Protobuf", "protobuf", guess_protobuf, show_protobuf)
