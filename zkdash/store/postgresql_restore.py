"""Make room for `pg_restore` or an SQLite backup, notice when a restore hasn't finished, and keep what was revoked.

`pg_restore --clean` only replaces what is in the dump. Tables that a later version has added would stay, with rows
about events that no longer exist.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from datetime import UTC, datetime

import sqlalchemy
from sqlalchemy import func, literal, select, text
from sqlalchemy.exc import ProgrammingError

from zkdash.common import StartError
from zkdash.store import schema
from zkdash.store.errors import RESTORE_ADVICE
from zkdash.store.events import take_event_lock
from zkdash.store.replicas import LEASE_MS, read_clock
from zkdash.store.revocations import PostgresqlTables, RestoredAccess, keep_revocations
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
_SELECT_SET_ASIDE = text("SELECT nspname::text FROM pg_namespace WHERE rtrim(nspname, '0123456789') = :prefix")
_TIME_IN_SCHEMA = "%Y%m%d%H%M%S%f"
_OWN_TABLES = {*schema.metadata.tables, schema.version.name}
_TABLES_WITH_INITIAL_ROW = {schema.version.name, schema.compatibility.name, schema.feed_identity.name}
_RESTORE_LOCK_KEY = "726473701, hashtext(current_schema())"
"""The event lock would also stop the installations in other schemas."""
_SET_TIMEOUTS_OF_RESTORE = text("""
    SELECT set_config(name, timeout, true) FROM pg_settings JOIN (VALUES
        ('statement_timeout', '0'), ('transaction_timeout', '0'),
        ('idle_in_transaction_session_timeout', '15min'), ('lock_timeout', '10s')
    ) AS timeouts (name, timeout) USING (name)
""")
"""It only sets those that the server has. The transaction is idle while an old backup is upgraded."""
_ENCODINGS_FOR_ANY_TEXT = ("UTF8", "SQL_ASCII")


async def take_restore_lock(connection: Connection) -> None:
    """Let this transaction take long, and keep other restores and starting replicas out until it ends."""
    await connection.execute(_SET_TIMEOUTS_OF_RESTORE)
    await connection.exec_driver_sql(f"SELECT pg_advisory_xact_lock({_RESTORE_LOCK_KEY})")


async def check_no_restore_is_running(connection: Connection, where: str) -> None:
    """Raise StartError if another process has called `take_restore_lock`."""
    is_free = await connection.scalar(text(f"SELECT pg_try_advisory_xact_lock_shared({_RESTORE_LOCK_KEY})"))
    if is_free is False:  # None if there is no schema
        raise StartError(f"can't open {where}: zkdash restore is running; try again when it has finished")


async def make_room_for_backup(connection: Connection, where: str) -> None:
    """Drop zkdash's tables if they have no data. Raises StartError if the database can't take an SQLite backup."""
    encoding = await connection.scalar(select(func.current_setting("server_encoding")))
    if encoding not in _ENCODINGS_FOR_ANY_TEXT:
        raise StartError(
            f"{where} has the encoding {encoding}, which can't store all text: "
            "create one with CREATE DATABASE NAME ENCODING 'UTF8' TEMPLATE template0"
        )

    tables = set(await connection.scalars(_SELECT_TABLES)) & _OWN_TABLES
    if not tables:
        return
    if not tables >= TABLES_OF_EVERY_RELEASE:
        raise StartError(f"{where} already has a table {min(tables)}: give zkdash a database of its own")
    await _check_replaceable(connection, tables, where)

    names = ", ".join(sorted(tables))
    await connection.exec_driver_sql(f"LOCK TABLE {names} IN SHARE MODE")  # a replica may be starting
    for name in sorted(tables - _TABLES_WITH_INITIAL_ROW):
        if await connection.scalar(select(literal(1)).select_from(schema.metadata.tables[name]).limit(1)):
            raise StartError(
                f"{where} already has data: run this command with --set-aside instead of the file, "
                "which keeps that data in another schema, and then as before"
            )
    await connection.exec_driver_sql(f"DROP TABLE {names}")


async def set_tables_aside(connection: Connection, where: str) -> str:
    """Move zkdash's tables, and no others, to a new schema. Returns its name; empty if there are none.

    Raises StartError if zkdash is running, or if a newer version may have added tables.
    """
    tables = set(await connection.scalars(_SELECT_TABLES))
    if not tables >= TABLES_OF_EVERY_RELEASE:
        return ""  # another program may have tables with some of these names
    await _check_replaceable(connection, tables, where)

    prefix = await connection.scalar(_SELECT_SCHEMA_PREFIX)
    quote = connection.dialect.identifier_preparer.quote
    new_schema = quote(f"{prefix}{datetime.now(UTC):{_TIME_IN_SCHEMA}}")
    await connection.exec_driver_sql(f"CREATE SCHEMA {new_schema}")
    for table in sorted(tables & _OWN_TABLES):
        await connection.exec_driver_sql(f"ALTER TABLE {quote(table)} SET SCHEMA {new_schema}")
    return new_schema


async def _check_replaceable(connection: Connection, tables: set[str], where: str) -> None:
    if (await connection.scalar(select(schema.version)) or "") > HEAD:
        raise StartError(f"{where} was written by a newer zkdash: run this command with that version")
    if schema.replicas.name in tables and await _is_any_replica_running(connection):
        raise StartError(
            f"{where} is in use: stop all replicas, wait {LEASE_MS // 1000} s, "
            "and run this command with --set-aside instead of a file"
        )


async def _is_any_replica_running(connection: Connection) -> bool:
    seen_at: int = await connection.scalar(select(func.max(schema.replicas.c.seen_at))) or 0
    return abs(await read_clock(connection) - seen_at) < LEASE_MS


async def check_nothing_is_set_aside(connection: Connection, where: str) -> None:
    """Raise StartError if a database without tables is waiting for a restore."""
    prefix = await connection.scalar(_SELECT_SCHEMA_PREFIX)
    if kept_in := max(await connection.scalars(_SELECT_SET_ASIDE, {"prefix": prefix}), default=""):
        raise StartError(
            f"can't open {where}: its tables were moved to the schema {kept_in}, and no backup has been restored; "
            "run pg_restore or zkdash restore FILE, or rename that schema to start without data"
        )


async def keep_revocations_of_set_aside(connection: Connection) -> RestoredAccess | None:
    """Revoke and end what the tables that were set aside have. None if zkdash has run since, or there are none."""
    prefix = await connection.scalar(_SELECT_SCHEMA_PREFIX)
    names = (await connection.scalars(_SELECT_SET_ASIDE, {"prefix": prefix})).all()
    alive_at: int = await connection.scalar(select(func.max(schema.runs.c.alive_at))) or 0
    name_at_last_run = f"{prefix}{datetime.fromtimestamp(alive_at / 1000, UTC):{_TIME_IN_SCHEMA}}"

    pending = [name for name in names if name > name_at_last_run]  # several, if the wrong dump was restored first
    if not pending:
        return None
    await take_event_lock(connection)  # replicas may start at once
    return await connection.run_sync(_keep_revocations_of, pending)


def _keep_revocations_of(connection: sqlalchemy.Connection, schemas: Iterable[str]) -> RestoredAccess:
    """The tables on which zkdash ran last have the last word. Of equal ones, those that were set aside first have."""
    quote = connection.dialect.identifier_preparer.quote
    replaced = [PostgresqlTables(connection, f"{quote(name)}.") for name in sorted(schemas, reverse=True)]
    reports = [keep_revocations(PostgresqlTables(connection), each) for each in sorted(replaced, key=_read_last_run)]
    return reports[-1]


def _read_last_run(tables: PostgresqlTables) -> int:
    with suppress(ProgrammingError):  # they may have been moved back
        return int(tables.read("runs", "max(alive_at) AS at")[0]["at"] or 0)
    return 0


async def check_tables_are_complete(connection: Connection, where: str) -> None:
    """Raise StartError if `pg_restore` was interrupted. It adds the primary keys after all rows."""
    has_key_by_table = {row[0]: row[1] for row in await connection.execute(_SELECT_TABLES)}
    for name, table in schema.metadata.tables.items():
        if name not in has_key_by_table or (table.primary_key.columns and not has_key_by_table[name]):
            raise StartError(f"can't open {where}: the table {name} is missing or incomplete; {RESTORE_ADVICE}")
