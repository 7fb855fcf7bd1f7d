"""A server whose files seem to have grown for two weeks, so that *Risks* has a forecast with a date."""

from __future__ import annotations

from collections.abc import Collection
from pathlib import Path

from zkdash.common.clock import now_ms
from zkdash.common.spans import DAY_MS
from zkdash.history.blocks import pack
from zkdash.history.rollups import QUARTERS, collect_into_buckets
from zkdash.store import Store, server_history

DISK_LIMIT_MIB = 500
"""The threshold of the rule disk-use."""
_MIB = 1 << 20
_PRESENT_BYTES = 380 * _MIB
_BYTES_PER_DAY = 10 * _MIB
_HISTORY_DAYS = 15


def fill_disk(data_folder: Path) -> None:
    """Let a server report the size in which the made-up growth ends. The file is sparse, and ZooKeeper ignores it."""
    with (data_folder / "version-2" / "sample-history").open("wb") as file:
        file.truncate(_PRESENT_BYTES)


async def record_disk_growth(url: str, clusters: Collection[str], address: str) -> None:
    """Store the past sizes of the server at `address`, which belongs to all of these clusters."""
    now = now_ms()
    begin = (now // DAY_MS - _HISTORY_DAYS) * DAY_MS
    sizes = [(at, _PRESENT_BYTES - (now - at) * _BYTES_PER_DAY / DAY_MS) for at in range(begin, now, QUARTERS.step_ms)]
    block_by_day = {
        day: pack({"disk_bytes": collect_into_buckets(sizes, day, QUARTERS.step_ms, QUARTERS.buckets_per_block)})
        for day in range(begin, now, QUARTERS.span_ms)
    }

    store = Store(url)
    await store.open()
    try:
        async with store.begin() as connection:
            ids = await server_history.find_or_create_server_ids(connection, [(name, address) for name in clusters])
            for name in clusters:
                for day, block in block_by_day.items():
                    await server_history.put_block(
                        connection, ids[name, address], step_s=QUARTERS.step_s, at=day, data=block
                    )
    finally:
        await store.close()
