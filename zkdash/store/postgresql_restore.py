"""Make room for `pg_restore`, and notice when it hasn't finished.

`pg_restore --clean` only replaces what is in the dump. Tables that a later version has added would stay, with rows
about events that no longer exist.
"""

from __future__ import annotations

from datetime import UTC, datetime

from sqlalchemy import func, select, text

from zkdash.common import StartError
from zkdash.store import schema
from zkdash.store.errors import RESTORE_ADVICE
from zkdash.store.replicas import LEASE_MS, read_clock
from zkdash.store.schema import HEAD, Connection

TABLES_OF_EVERY_RELEASE = {
    "alembic_version",
    "runs",
    "events",
    "incidents",
    "deliveries",
    "sessions",
    "tokens",
    "shares",
}
"""They tell a database of zkdash from that of another program."""
_SELECT_TABLES = text("""
    SELECT relname, EXISTS (SELECT FROM pg_index WHERE indrelid = pg_class.oid AND indisprimary)
    FROM pg_class WHERE relkind IN ('r', 'p') AND pg_table_is_visible(oid)
""")
_SELECT_SCHEMA_PREFIX = text("SELECT 'zkdash_replaced_' || left(current_schema(), 24) || '_'")
"""Installations may share a database, each in its own schema. A name has at most 63 bytes."""
_SELECT_LAST_SET_ASIDE = text(
    "SELECT max(nspname::text) FROM pg_namespace WHERE rtrim(nspname, '0123456789') = :prefix"
)


async def set_tables_aside(connection: Connection, where: str) -> str:
    """Move zkdash's tables, and no others, to a new schema. Returns its name; empty if there are none.

    Raises StartError if zkdash is running, or if a newer version may have added tables.
    """
    tables = set(await connection.scalars(_SELECT_TABLES))
    if not tables >= TABLES_OF_EVERY_RELEASE:
        return ""  # another program may have tables with some of these names
    if (await connection.scalar(select(schema.version)) or "") > HEAD:
        raise StartError(f"{where} was written by a newer zkdash: run this command with that version")
    if schema.replicas.name in tables and await _is_any_replica_running(connection):
        raise StartError(f"{where} is in use: stop all replicas, wait {LEASE_MS // 1000} s, and try again")

    prefix = await connection.scalar(_SELECT_SCHEMA_PREFIX)
    quote = connection.dialect.identifier_preparer.quote
    new_schema = quote(f"{prefix}{datetime.now(UTC):%Y%m%d%H%M%S%f}")
    await connection.exec_driver_sql(f"CREATE SCHEMA {new_schema}")
    for table in sorted(tables & {*schema.metadata.tables, schema.version.name}):
        await connection.exec_driver_sql(f"ALTER TABLE {quote(table)} SET SCHEMA {new_schema}")
    return new_schema


async def _is_any_replica_running(connection: Connection) -> bool:
    seen_at: int = await connection.scalar(select(func.max(schema.replicas.c.seen_at))) or 0
    return abs(await read_clock(connection) - seen_at) < LEASE_MS


async def check_nothing_is_set_aside(connection: Connection, where: str) -> None:
    """Raise StartError if a database without tables is waiting for `pg_restore`."""
    prefix = await connection.scalar(_SELECT_SCHEMA_PREFIX)
    if kept_in := await connection.scalar(_SELECT_LAST_SET_ASIDE, {"prefix": prefix}):
        raise StartError(
            f"can't open {where}: its tables were moved to the schema {kept_in}, and no backup has been restored; "
            "run pg_restore, or rename that schema to start without data"
        )


async def check_tables_are_complete(connection: Connection, where: str) -> None:
    """Raise StartError if `pg_restore` was interrupted. It adds the primary keys after all rows."""
    has_key_by_table = {row[0]: row[1] for row in await connection.execute(_SELECT_TABLES)}
    for name, table in schema.metadata.tables.items():
        if name not in has_key_by_table or (table.primary_key.columns and not has_key_by_table[name]):
            raise StartError(f"can't open {where}: the table {name} is missing or incomplete; {RESTORE_ADVICE}")
