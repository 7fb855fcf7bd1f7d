"""Decode Protocol Buffers without a schema.

HBase writes a header before the message (RecoverableZooKeeper, ProtobufMagic), which is mentioned and skipped.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from dataclasses import dataclass

from zkdash.znodes.formats import LIMITS, Body, Confidence, Content, Format, Guess, Lines

VARINT, FIXED64, BYTES, FIXED32 = 0, 1, 2, 5
MAX_FIELD_NUMBER = (1 << 29) - 1
MAX_LIKELY_FIELD_NUMBER = 200
MIN_LIKELY_BYTES = 6
HBASE, HBASE_MAGIC = 0xFF, b"PBUF"
MAX_HBASE_ID_BYTES = 512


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
    start, header = _find_message_start(content.data)
    try:
        fields = list(_read_fields(memoryview(content.data)[start:], LIMITS.items))
    except NotAMessage:
        return None
    if not fields:
        return None

    has_text = any(wire == BYTES and _decode_text(value) for _, wire, value in fields)
    plausible = max(number for number, _, _ in fields) <= MAX_LIKELY_FIELD_NUMBER
    likely = header or (plausible and len(content.data) >= MIN_LIKELY_BYTES and (has_text or len(fields) > 2))
    return Guess(Confidence.LIKELY if likely else Confidence.POSSIBLE, "with HBase's header" if header else "")


def show_protobuf(content: Content) -> Body:
    """Return a line for each field, with nested messages indented."""
    start, header = _find_message_start(content.data)
    budget = _Budget(LIMITS.items)
    lines = list(_format_fields(memoryview(content.data)[start:], 0, budget))
    notes = ["Decoded without a schema: field numbers instead of names, and nesting is a guess."]
    if header:
        notes.append(f"HBase's header: {header}.")
    if budget.fields_left < 0:
        notes.append(f"Showing the first {LIMITS.items:,} fields.")
    return Lines("\n".join(lines), " ".join(notes))


def message(data: bytes) -> dict[int, int | bytes]:
    """Return the last value of each field (bytes or an integer) by field number. HBase's header is skipped.

    Raises NotAMessage.
    """
    start, _ = _find_message_start(data)
    fields: dict[int, int | bytes] = {}
    for number, wire, value in _read_fields(memoryview(data)[start:], LIMITS.items):
        if wire == BYTES:
            fields[number] = bytes(value)
        elif wire == VARINT:
            fields[number], _ = _read_varint(value, 0)
        else:
            fields[number] = int.from_bytes(value, "little")
    return fields


def _format_fields(data: memoryview, depth: int, budget: _Budget) -> Iterator[str]:
    indent = "  " * depth
    for number, wire, value in _read_fields(data, LIMITS.items):
        budget.fields_left -= 1
        if budget.fields_left < 0:
            return
        if wire != BYTES:
            yield f"{indent}{number}: {_format_scalar(wire, value)}"
            continue
        text = _decode_text(value)
        is_nested = not text and _is_nested_message(value, depth, budget)
        if text is not None:
            cut = "…" if len(text) > LIMITS.shown_chars else ""
            yield f'{indent}{number}: "{text[: LIMITS.shown_chars]}{cut}"'.replace("\n", "⏎")
        elif is_nested:
            yield f"{indent}{number}: {{"
            yield from _format_fields(value, depth + 1, budget)
            yield f"{indent}}}"
        else:
            shown = value[: LIMITS.shown_chars // 4]
            yield f"{indent}{number}: {len(value):,} bytes {shown.hex(' ')}{' …' if len(shown) < len(value) else ''}"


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


def _read_fields(data: memoryview, most: int) -> Iterator[tuple[int, int, memoryview]]:
    """Yield (number, wire type, value) for at most `most` fields. Raises NotAMessage."""
    at = 0
    for _ in range(most):
        if at == len(data):
            return
        tag, at = _read_varint(data, at)
        number, wire = tag >> 3, tag & 7
        if not 0 < number <= MAX_FIELD_NUMBER:
            raise NotAMessage
        if wire == BYTES:
            size, start = _read_varint(data, at)
        elif wire == VARINT:
            start, size = at, _read_varint(data, at)[1] - at
        elif wire in (FIXED64, FIXED32):
            start, size = at, 8 if wire == FIXED64 else 4
        else:
            raise NotAMessage
        at = start + size
        if at > len(data):
            raise NotAMessage
        yield number, wire, data[start:at]


def _read_varint(data: memoryview, at: int) -> tuple[int, int]:
    value = 0
    for shift, byte in enumerate(data[at : at + 10]):
        value |= (byte & 0x7F) << (7 * shift)
        if byte < 0x80:
            return value, at + shift + 1
    raise NotAMessage


def _format_scalar(wire: int, value: memoryview) -> str:
    if wire == VARINT:
        number = _read_varint(value, 0)[0]
        return f"{number} or {number - (1 << 64)}" if number >> 63 else str(number)
    integer = int.from_bytes(value, "little", signed=True)
    real = struct.unpack("<d" if wire == FIXED64 else "<f", value)[0]
    return f"{integer} or {real:.9g}, {len(value)} bytes fixed"


def _decode_text(value: memoryview) -> str | None:
    try:
        text = bytes(value).decode()
    except UnicodeDecodeError:
        return None
    return text if all(character.isprintable() or character in "\n\t\r" for character in text) else None


def _find_message_start(data: bytes) -> tuple[int, str]:
    """Return where the message starts, and the writer from HBase's header, if there is one."""
    start, writer = 0, ""
    if len(data) > 5 and data[0] == HBASE:
        size = int.from_bytes(data[1:5], "big")
        if 8 <= size <= MAX_HBASE_ID_BYTES and len(data) >= 5 + size:
            start, writer = 5 + size, data[5 : 5 + size - 8].decode(errors="replace")
    if data.startswith(HBASE_MAGIC, start):
        return start + len(HBASE_MAGIC), writer or "PBUF"
    return (start, writer) if writer.isprintable() and writer else (0, "")  # HBase writes its namespaces without PBUF


PROTOBUF = Format("protobuf", "Protobuf", "protobuf", guess_protobuf, show_protobuf)
