"""The store that `python -m tests.release.record` saves for the next release."""

from __future__ import annotations

import lzma
from pathlib import Path

from sqlalchemy import select

from tests.release.record import RELEASES, upgrade, versions
from zkdash.replicas.replica import replica_from_row
from zkdash.store import Store, schema


async def test_recorded_replicas_can_be_read_and_one_of_them_holds_the_lease(tmp_path: Path) -> None:
    path = tmp_path / "zkdash.sqlite"
    newest = RELEASES / versions()[-1] / "store.sqlite.xz"
    path.write_bytes(lzma.decompress(newest.read_bytes()))
    await upgrade(path)

    store = Store(f"sqlite:///{path}")
    await store.open()
    try:
        async with store.connect() as connection:
            rows = (await connection.execute(schema.replicas.select())).mappings().all()
            holder = await connection.scalar(select(schema.leases.c.holder))
    finally:
        await store.close()

    by_id = {row["id"]: replica_from_row(row) for row in rows}
    assert by_id[holder].watched_clusters == {"edge", "ens"}
