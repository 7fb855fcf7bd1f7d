"""A server whose files seem to have grown for two weeks, so that *Risks* has a forecast with a date."""

from __future__ import annotations

from collections.abc import Collection

from zkdash.common.clock import now_ms
from zkdash.common.spans import DAY_MS
from zkdash.demo.sample_disk import USED_BYTES
from zkdash.history.blocks import pack
from zkdash.history.rollups import QUARTERS, collect_into_buckets
from zkdash.store import Store, server_history

_BYTES_PER_DAY = 10 << 20
_HISTORY_DAYS = 15


async def record_disk_growth(url: str, clusters: Collection[str], address: str) -> None:
    """Store the past sizes of the server at `address`, which belongs to all of these clusters."""
    now = now_ms()
    begin = (now // DAY_MS - _HISTORY_DAYS) * DAY_MS
    sizes = [(at, USED_BYTES - (now - at) * _BYTES_PER_DAY / DAY_MS) for at in range(begin, now, QUARTERS.step_ms)]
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
