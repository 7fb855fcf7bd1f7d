"""Remember an application's large values between its readings, so that they are only downloaded when they change."""

from __future__ import annotations

import asyncio
import zlib
from collections.abc import Callable, Hashable, Mapping
from dataclasses import dataclass, replace
from weakref import WeakSet

from kazoo.protocol.states import ZnodeStat

from zkdash.apps.model import Znode
from zkdash.znodes.masking import NOT_CHECKED, MaskedValue, list_applied_rules

LARGE_VALUE_BYTES = 4096
"""Smaller values cost a server much less than the request for their stat."""
MAX_KEPT_BYTES = 32 * 1024 * 1024
"""For the compressed values of all applications and rules together. Further values are downloaded each time."""


@dataclass(frozen=True, slots=True)
class _LargeZnode:
    stat: ZnodeStat
    compressed_value: bytes
    """Empty if the value wasn't read, or there was no room for it."""
    masking_rules: tuple[str, ...]

    def decompress(self) -> Znode:
        value = zlib.decompress(self.compressed_value)
        return Znode(MaskedValue(value, self.masking_rules) if self.masking_rules else value, self.stat)


class LargeValues:
    """The large znodes of one application or rule, as they were last read. Their values are masked."""

    def __init__(self) -> None:
        self._znodes_by_path: dict[str, _LargeZnode] = {}
        self._view: Hashable = None
        self.kept_bytes = 0
        _ALL.add(self)

    def __contains__(self, path: str) -> bool:
        return path in self._znodes_by_path

    def use_view(self, view: Hashable) -> None:
        """Forget everything if it was read with other credentials or masking rules. See `BulkReads.view`."""
        if view != self._view:
            self._view = view
            self.retain(lambda _path: False)

    def retain(self, is_needed: Callable[[str], bool]) -> None:
        for path in [path for path in self._znodes_by_path if not is_needed(path)]:
            self._forget(path)

    def _forget(self, path: str) -> None:
        if (znode := self._znodes_by_path.pop(path, None)) is not None:
            self.kept_bytes -= len(znode.compressed_value)

    async def remember(self, znodes: Mapping[str, Znode | None]) -> None:
        """Keep those that are large, in place of what was known about these paths."""
        for path in self._znodes_by_path.keys() & znodes.keys():
            self._forget(path)
        large = {
            path: (znode.value, znode.stat)
            for path, znode in znodes.items()
            if znode is not None and znode.stat is not None and znode.stat.dataLength >= LARGE_VALUE_BYTES
        }
        if not large:
            return

        compressed_by_path = await asyncio.to_thread(_compress_while_they_fit, large, _count_free_bytes())
        room_bytes = _count_free_bytes()  # another reader may have taken some meanwhile
        for path, (value, stat) in large.items():
            compressed = compressed_by_path.get(path, b"")
            if len(compressed) > room_bytes:
                compressed = b""
            room_bytes -= len(compressed)
            self.kept_bytes += len(compressed)
            self._znodes_by_path[path] = _LargeZnode(stat, compressed, list_applied_rules(value))

    async def restore_unchanged(self, stats: Mapping[str, ZnodeStat]) -> dict[str, Znode]:
        """Return the znodes with these current stats whose values are known. Reading a stat has checked the ACL."""
        unchanged = {}
        for path, stat in stats.items():
            known = self._znodes_by_path.get(path)
            if known is not None and known.compressed_value and _get_version(known.stat) == _get_version(stat):
                masked_size = known.stat.dataLength
                unchanged[path] = replace(known, stat=stat._replace(dataLength=masked_size))
        return await asyncio.to_thread(_decompress, unchanged) if unchanged else {}


_ALL: WeakSet[LargeValues] = WeakSet()


def _count_free_bytes() -> int:
    return MAX_KEPT_BYTES - sum(each.kept_bytes for each in _ALL)


def _get_version(stat: ZnodeStat) -> tuple[int, ...]:
    return stat.czxid, stat.mzxid, stat.mtime  # a rebuilt ensemble uses the same zxids again


def _compress_while_they_fit(znodes: Mapping[str, tuple[bytes | None, ZnodeStat]], room_bytes: int) -> dict[str, bytes]:
    compressed = {}
    for path, (value, _) in znodes.items():
        if value and NOT_CHECKED not in list_applied_rules(value):  # that is only hidden for this time
            compressed[path] = zlib.compress(value, zlib.Z_BEST_SPEED)
            room_bytes -= len(compressed[path])
        if room_bytes <= 0:
            break
    return compressed


def _decompress(znodes: Mapping[str, _LargeZnode]) -> dict[str, Znode]:
    return {path: znode.decompress() for path, znode in znodes.items()}
