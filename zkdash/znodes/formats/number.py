"""Data that is a number, as text or as bytes."""

from __future__ import annotations

import re
import struct

from zkdash.common.words import format_size
from zkdash.znodes.formats import Body, Confidence, Content, Fact, Facts, Format, Guess

DECIMAL = re.compile(r"\s*([+-]?\d{1,40})(\.\d{1,40})?\s*", re.ASCII)
MAX_TEXT_BYTES = 100
MIN_PLAUSIBLE_FLOAT = 1e-6
MAX_PLAUSIBLE_FLOAT = 1e15
PLAUSIBLE_SIZES = range(1024, 1 << 70)
MAX_LIKELY_INT = 1 << 16
MAX_LIKELY_LONG = 1 << 40
"""An eight-byte number below this is probably a counter or a time in milliseconds."""


def guess_number(content: Content) -> Guess | None:
    """Recognise decimal text, and 4 or 8 binary bytes. Binary numbers are only likely if they are small, as counters
    are.
    """
    if content.confidence is Confidence.CERTAIN and content.text is not None:
        return (
            Guess(Confidence.CERTAIN)
            if len(content.data) < MAX_TEXT_BYTES and DECIMAL.fullmatch(content.text)
            else None
        )
    data = content.data
    if len(data) not in (4, 8):
        return None

    value = int.from_bytes(data, "big", signed=True)
    is_small = abs(value) < (MAX_LIKELY_LONG if len(data) == 8 else MAX_LIKELY_INT)
    return Guess(Confidence.LIKELY if is_small else Confidence.POSSIBLE, f"{len(data)} bytes")


def show_number(content: Content) -> Body:
    """Return the number in several representations."""
    if content.confidence is Confidence.CERTAIN:
        match = DECIMAL.fullmatch(content.text or "")
        return Facts(_describe_decimal(match) if match else ())

    data = content.data
    big_endian = _describe_binary(data, "Big-endian", note="Java's byte order")
    little_endian = _describe_binary(data[::-1], "Little-endian")
    return Facts((*big_endian, *little_endian, Fact("Hexadecimal", f"0x{data.hex()}")))


def _describe_binary(big_endian_bytes: bytes, label: str, note: str = "") -> list[Fact]:
    """Read 4 or 8 bytes as an integer and, if the result is plausible, as a floating-point number."""
    signed = int.from_bytes(big_endian_bytes, "big", signed=True)
    rows = [Fact(label, f"{signed:,}", note)]
    if signed < 0:
        unsigned = int.from_bytes(big_endian_bytes, "big")
        rows.append(Fact(f"{label}, unsigned", f"{unsigned:,}"))

    (real,) = struct.unpack(">f" if len(big_endian_bytes) == 4 else ">d", big_endian_bytes)
    if MIN_PLAUSIBLE_FLOAT < abs(real) < MAX_PLAUSIBLE_FLOAT:
        rows.append(Fact(f"{label}, floating-point", f"{real:.9g}"))
    return rows


def _describe_decimal(match: re.Match[str]) -> tuple[Fact, ...]:
    integer = int(match[1])
    fraction = match[2] or ""
    rows = [Fact("Number", match[0].strip())]
    if abs(integer) >= 1000:
        rows.append(Fact("Formatted", f"{integer:,}{fraction}"))
    if fraction:
        return tuple(rows)
    rows.append(Fact("Hexadecimal", f"{integer:#x}"))
    if integer in PLAUSIBLE_SIZES:
        rows.append(Fact("As a size", format_size(integer)))
    return tuple(rows)


NUMBER = Format("number", "Number", "a number", guess_number, show_number)
