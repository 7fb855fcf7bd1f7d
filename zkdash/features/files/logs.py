"""Find the intact records and the damage in a transaction log.

After its header, a log has records of a checksum, a length, a transaction and the letter B. The rest is zeros, with
which the server has reserved space.

Sources: ZooKeeper's FileTxnLog and persistence.Util.
"""

from __future__ import annotations

import enum
import re
import struct
from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple
from zlib import adler32

from zkdash.features.files.folders import LOG_MAGIC
from zkdash.features.files.transactions import TRANSACTION_HEADER
from zkdash.features.files.znodes import DEFAULT_JUTE_MAXBUFFER, Content

LOG_HEADER_BYTES = 16
MIN_RESERVED_BYTES = 4096
"""A server has reserved at least so much space before it writes a record."""
MAX_DAMAGES = 100
"""After so many damaged places, the rest of a log counts as one."""
_RECORD_HEADER = struct.Struct(">qi")
_END_OF_RECORD = b"B"
_POSSIBLE_RECORD = re.compile(rb"\0\0\0\0(?!\0\0\0\0)(?=.{4}[\0-\x0f])", re.DOTALL)
"""A checksum has 32 bits in a field of 64, and the length that follows is below 256 MiB."""
_NOT_ZERO = re.compile(rb"[^\0]")
_ZEROS = bytes(1 << 16)


class DamageKind(enum.StrEnum):
    NO_HEADER = "no-header"
    """The file is empty, or shorter than a header."""
    WRONG_HEADER = "wrong-header"
    WRONG_CHECKSUM = "wrong-checksum"
    WRONG_LENGTH = "wrong-length"
    HOLE = "hole"
    """A server takes this place for the end of the file, although intact records follow."""
    TORN_END = "torn-end"
    """The last record is incomplete, as after a crash."""
    CUT_OFF = "cut-off"
    """The file ends within a record. After a crash, the reserved zeros would follow."""
    NO_RESERVE = "no-reserve"
    """The file ends right after a record: it was cut off there, or a new leader has made the server shorten it."""


@dataclass(frozen=True, slots=True)
class Damage:
    """The bytes of a log from `start` to before `end`, which aren't what a server writes."""

    kind: DamageKind
    start: int
    end: int
    zero_bytes: int = 0
    """For a hole, the number of zeros with which it begins."""


class Record(NamedTuple):
    """An intact record at `offset`. `size` is that of its transaction."""

    offset: int
    size: int
    zxid: int
    time: int


def scan_log(content: Content, jute_maxbuffer: int = DEFAULT_JUTE_MAXBUFFER) -> Iterator[Record | Damage]:
    """Yield what a log contains. Unlike a server, this goes on with the next intact record after damage."""
    if len(content) < LOG_HEADER_BYTES:
        yield Damage(DamageKind.NO_HEADER, 0, len(content))
        return
    if content[: len(LOG_MAGIC)] != LOG_MAGIC:
        yield Damage(DamageKind.WRONG_HEADER, 0, LOG_HEADER_BYTES)

    used_bytes = count_used_bytes(content)
    offset = LOG_HEADER_BYTES
    damage_count = 0
    record_offset = offset
    while offset < used_bytes:
        transaction = read_record(content, offset)
        if transaction is not None:
            _, _, zxid, time, _ = TRANSACTION_HEADER.unpack_from(transaction)
            yield Record(offset, len(transaction), zxid, time)
            record_offset = offset
            offset += _RECORD_HEADER.size + len(transaction) + len(_END_OF_RECORD)
            continue

        damage_count += 1
        next_offset = _find_next_record(content, offset, used_bytes) if damage_count < MAX_DAMAGES else used_bytes
        kind = _classify_damage(content, offset, jute_maxbuffer, has_later_records=next_offset < used_bytes)
        zero_bytes = _count_leading_zeros(content, offset) if kind is DamageKind.HOLE else 0
        yield Damage(kind, offset, next_offset, zero_bytes)
        offset = next_offset

    ends_with_record = len(content) < offset + _RECORD_HEADER.size
    if not damage_count and ends_with_record and len(content) < record_offset + MIN_RESERVED_BYTES:
        yield Damage(DamageKind.NO_RESERVE, offset, len(content))


def read_record(content: Content, offset: int) -> bytes | None:
    """Return the transaction of the record at an offset; None if there is no intact record."""
    start = offset + _RECORD_HEADER.size
    if start > len(content):
        return None

    checksum, size = _RECORD_HEADER.unpack_from(content, offset)
    end = start + size
    if size < TRANSACTION_HEADER.size or content[end : end + 1] != _END_OF_RECORD:
        return None

    transaction = content[start:end]
    return transaction if adler32(transaction) == checksum else None


def count_used_bytes(content: Content) -> int:
    """Return the size of a log without the zeros at its end."""
    end = len(content)
    while end > 0:
        start = max(end - len(_ZEROS), 0)
        block = content[start:end]
        if block != _ZEROS[: len(block)]:
            return start + len(block.rstrip(b"\0"))
        end = start
    return 0


def _count_leading_zeros(content: Content, offset: int) -> int:
    first_other_byte = _NOT_ZERO.search(content, offset)
    return 0 if first_other_byte is None else first_other_byte.start() - offset


def _find_next_record(content: Content, damaged_offset: int, used_bytes: int) -> int:
    """Return the offset of the next intact record, or `used_bytes` if there is none."""
    offset = damaged_offset
    while candidate := _POSSIBLE_RECORD.search(content, offset + 1, used_bytes):
        offset = candidate.start()
        if read_record(content, offset) is not None:
            return offset
    return used_bytes


def _classify_damage(content: Content, offset: int, jute_maxbuffer: int, has_later_records: bool) -> DamageKind:
    """Return what a server makes of a damaged record. It checks the length first, then the B, then the checksum."""
    start = offset + _RECORD_HEADER.size
    if start > len(content):
        return DamageKind.CUT_OFF

    _, size = _RECORD_HEADER.unpack_from(content, offset)
    if not 0 <= size <= 2 * jute_maxbuffer:  # servers allow as much again
        return DamageKind.WRONG_LENGTH
    if size > 0 and content[start + size : start + size + 1] == _END_OF_RECORD:
        return DamageKind.WRONG_CHECKSUM
    if has_later_records:
        return DamageKind.HOLE
    return DamageKind.CUT_OFF if start + size >= len(content) else DamageKind.TORN_END
