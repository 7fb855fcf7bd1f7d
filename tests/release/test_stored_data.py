"""The database of any release opens whole."""

from __future__ import annotations

import pytest
from alembic.autogenerate import compare_metadata
from alembic.migration import MigrationContext

from tests.release.record import versions
from tests.release.stores import load_recorded_store, read_rows
from zkdash.store import Store
from zkdash.store.schema import OLDEST, metadata

pytestmark = pytest.mark.gate

FILLED_BY_MIGRATIONS = ("shares.title_follows_outage", "losses.finding")
"""Columns whose NULL a migration replaces. Name each one: for `revoked_at`, that would be a loss."""


@pytest.mark.parametrize("version", versions())
async def test_recorded_store_opens_whole(version, store_url, tmp_path):
    """Every row and column is still there, and the tables are those that the code expects."""
    await load_recorded_store(version, store_url, tmp_path)
    before = await read_rows(store_url)
    (released,) = before.pop("alembic_version")[0].values()
    before.pop("compatibility", None)

    store = Store(store_url)
    await store.open()
    async with store.begin() as connection:
        for table in metadata.tables.values():
            await connection.execute(table.select())
        if store.is_sqlite:  # on PostgreSQL, the old tables have SQLite's types
            missing = await connection.run_sync(
                lambda sync: compare_metadata(MigrationContext.configure(sync, opts={"compare_type": True}), metadata)
            )
            assert missing == [], "Released migrations never run again: put changes of tables into a new migration."
    await store.close()

    after = await read_rows(store_url)
    assert after["compatibility"] == [{"oldest": OLDEST}], "OLDEST is only stored by a migration, so add one"
    for table, rows in before.items():
        assert rows, f"the recorded table {table} is empty, so it tests nothing"
        assert_rows_are_kept(table, rows, after[table])
    if released >= OLDEST:
        required = {
            f"{table.name}.{column.name}"
            for table in metadata.tables.values()
            for column in table.columns
            if table.name in before and column.name not in before[table.name][0]
            if not column.nullable and column.server_default is None
        }
        assert required == set(), f"{version} can't write to these tables: raise OLDEST, or give the column a default"


def assert_rows_are_kept(table, before, after):
    assert len(after) == len(before), table
    for was, now in zip(before, after, strict=True):
        for column, value in was.items():
            if value is not None or f"{table}.{column}" not in FILLED_BY_MIGRATIONS:
                assert now[column] == value, f"{table}.{column}"
