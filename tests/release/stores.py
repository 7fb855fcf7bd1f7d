"""Put a recorded store, which is an SQLite file, into a database of either engine."""

from __future__ import annotations

import lzma
from pathlib import Path

from sqlalchemy import MetaData, create_engine, event, text
from sqlalchemy.ext.asyncio import create_async_engine
from sqlalchemy.pool import NullPool

from tests.release.record import RELEASES
from zkdash.store import async_url


async def load_recorded_store(version, url, folder):
    """Replace the database at `url` with the tables and rows that a release has left, without migrating them."""
    is_sqlite = url.startswith("sqlite")
    file = Path(url.removeprefix("sqlite:///")) if is_sqlite else folder / "recorded.sqlite"
    file.write_bytes(lzma.decompress((RELEASES / version / "store.sqlite.xz").read_bytes()))
    if is_sqlite:
        return

    recorded = MetaData()
    event.listen(recorded, "column_reflect", _to_postgresql_column)
    with create_engine(f"sqlite:///{file}", poolclass=NullPool).connect() as source:
        recorded.reflect(source)
        rows_by_table = {table: source.execute(table.select()).mappings().all() for table in recorded.sorted_tables}
    for table in recorded.tables.values():
        for index in table.indexes:
            index.dialect_kwargs["postgresql_where"] = index.dialect_kwargs.get("sqlite_where")

    async with create_async_engine(async_url(url), poolclass=NullPool).begin() as connection:
        await connection.execute(text("DROP SCHEMA public CASCADE"))
        await connection.execute(text("CREATE SCHEMA public"))
        await connection.run_sync(recorded.create_all)
        for table, rows in rows_by_table.items():
            await connection.execute(table.insert(), [dict(row) for row in rows])


def _to_postgresql_column(_inspector, _table, column):
    column["type"] = column["type"].as_generic()
    if column["default"] is not None and column["type"].python_type is bool:
        column["default"] = "true" if column["default"] == "1" else "false"


async def read_rows(url):
    """Return all rows by table, in the order of their keys."""
    tables = MetaData()
    async with create_async_engine(async_url(url), poolclass=NullPool).connect() as connection:
        await connection.run_sync(tables.reflect)
        return {
            name: (await connection.execute(table.select().order_by(*table.primary_key))).mappings().all()
            for name, table in tables.tables.items()
        }
