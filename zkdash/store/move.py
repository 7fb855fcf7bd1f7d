"""Fill a PostgreSQL database from an SQLite backup, in one transaction.

The tables are those of `schema.py`, so a new one is moved without a change here. SQLite accepts more than PostgreSQL:
any bytes as text, any number in any column, and keys of any length. Such values are adjusted, and no row is left out.
"""

# ruff: noqa: S608 - only names from schema.py are put into the queries

from __future__ import annotations

import sqlite3
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import chain, islice
from pathlib import Path
from typing import Any

import asyncpg
from sqlalchemy import BigInteger, Boolean, Column, Float, Integer, LargeBinary, Table, Text, UniqueConstraint, text
from sqlalchemy.exc import DBAPIError, IntegrityError

from zkdash.common import StartError
from zkdash.common.progress import Progress
from zkdash.common.storable import SAFE_KEY_BYTES, shorten_key, to_storable_text
from zkdash.store import Store, postgresql_restore, schema
from zkdash.store.backup import read_as_current_version
from zkdash.store.errors import explain_error
from zkdash.store.postgresql_connection import DRIVER_ERRORS
from zkdash.store.revocations import RestoredAccess, SqliteTables, keep_revocations
from zkdash.store.schema import Connection

_TABLES_NOT_MOVED = (schema.compatibility, schema.leases, schema.replicas)
"""They describe the database and the processes that use it now."""
_ROWS_PER_COPY = 2_000
_SHORT_KEY_BYTES = 400
"""An index has few enough text columns that each can have this much."""
_SELECT_FOREIGN_KEYS = text("""
    SELECT conrelid::regclass::text, quote_ident(conname), pg_get_constraintdef(oid)
    FROM pg_constraint WHERE contype = 'f' AND conrelid = ANY (CAST(CAST(:tables AS text[]) AS regclass[]))
""")
_SET_LAST_ID = text("SELECT setval(pg_get_serial_sequence(:table, :column), :last_id)")


@dataclass(frozen=True, slots=True)
class MoveReport:
    """What a move has done. `adjusted` counts the values that PostgreSQL can't store as they were, by TABLE.COLUMN."""

    row_count: int
    adjusted: Counter[str]
    access: RestoredAccess


async def move_to_postgresql(backup: Path, store: Store, progress: Progress) -> MoveReport:
    """Fill a closed store that has no data, from a backup that has passed `check_backup`. Raises StartError."""
    async with store.begin_restore() as target:
        await postgresql_restore.make_room_for_backup(target, store.where)
        await schema.create_tables(target)

        try:
            with read_as_current_version(backup, progress) as source:
                copier = _Copier(source, target, progress)
                await copier.copy_tables()
                await schema.save_compatibility(target)
                access = await postgresql_restore.keep_revocations_of_set_aside(target)
                access = access or keep_revocations(SqliteTables(source), None)
                return MoveReport(copier.copied_rows, copier.adjusted, access)
        except sqlite3.Error as error:
            raise StartError(f"can't read {backup}: {error}; nothing was restored") from error
        except (DBAPIError, *DRIVER_ERRORS) as error:
            raise StartError(f"can't fill {store.where}: {explain_error(error)}; nothing was restored") from error


class _Copier:
    """Streams the rows, so that it only holds a few of them at a time."""

    def __init__(self, source: sqlite3.Connection, target: Connection, progress: Progress) -> None:
        self.copied_rows = 0
        self.adjusted: Counter[str] = Counter()
        self._source = source
        self._target = target
        self._progress = progress
        self._tables = [table for table in schema.metadata.tables.values() if table not in _TABLES_NOT_MOVED]
        self._total_rows = sum(self._read_number(f"SELECT count(*) FROM {table.name}") for table in self._tables)

    async def copy_tables(self) -> None:
        foreign_keys = (await self._target.execute(_SELECT_FOREIGN_KEYS, {"tables": [*schema.metadata.tables]})).all()
        for table_name, name, _ in foreign_keys:
            await self._target.exec_driver_sql(f"ALTER TABLE {table_name} DROP CONSTRAINT {name}")
        await self._target.execute(schema.feed_identity.delete())  # feeds keep the ids that they had

        for table in self._tables:
            await self._copy_rows(table)
            await self._continue_ids(table)
            await self._target.exec_driver_sql(f"ANALYZE {table.name}")

        for done, (table_name, name, definition) in enumerate(foreign_keys):
            self._progress("Checking references", done / len(foreign_keys))
            await self._add_foreign_key(f"ALTER TABLE {table_name} ADD CONSTRAINT {name} {definition}")

    async def _copy_rows(self, table: Table) -> None:
        key_sizes = [f"ifnull(length(CAST([{column.name}] AS BLOB)), 0)" for column in _list_text_keys(table)]
        key_bytes = " + ".join(key_sizes) or "0"

        rows = self._read_rows(table, f"{key_bytes} <= {SAFE_KEY_BYTES}")
        for first_row in rows:
            await self._write_rows(table, chain([first_row], islice(rows, _ROWS_PER_COPY - 1)))

        for row in self._read_rows(table, f"{key_bytes} > {SAFE_KEY_BYTES}"):
            try:
                async with self._target.begin_nested():
                    await self._write_rows(table, [row])
            except asyncpg.ProgramLimitExceededError:
                await self._write_rows(table, [self._shorten_keys(table, row)])

    def _read_rows(self, table: Table, condition: str) -> Iterator[list[Any]]:
        """Yield rows with values that PostgreSQL accepts."""
        columns = [(column, _choose_converter(column)) for column in table.c]
        names = ", ".join(f"[{column.name}]" for column in table.c)  # in quotes, a missing column would be a string

        for stored_row in self._source.execute(f"SELECT {names} FROM {table.name} WHERE {condition}"):
            row = []
            for (column, convert), stored in zip(columns, stored_row, strict=True):
                try:
                    value = None if stored is None else convert(stored)
                except TypeError, ValueError:
                    raise sqlite3.DataError(f"{column} has a value of the wrong type") from None
                if value != stored:
                    self.adjusted[str(column)] += 1
                row.append(value)
            self.copied_rows += 1
            yield row

    def _shorten_keys(self, table: Table, row: Sequence[Any]) -> list[Any]:
        values = dict(zip(table.c.keys(), row, strict=True))
        for column in _list_text_keys(table):
            if len((values[column.name] or "").encode()) > _SHORT_KEY_BYTES:
                values[column.name] = _to_short_key(values[column.name])
                self.adjusted[str(column)] += 1
        return list(values.values())

    async def _write_rows(self, table: Table, rows: Iterable[Sequence[Any]]) -> None:
        driver: Any = (await self._target.get_raw_connection()).driver_connection
        await driver.copy_records_to_table(table.name, records=rows, columns=table.c.keys())
        self._progress("Copying rows", self.copied_rows / self._total_rows)

    async def _continue_ids(self, table: Table) -> None:
        """Skip the ids of deleted rows too: links, other rows and readers of the API may still know them."""
        column = table.autoincrement_column
        if column is None:
            return

        last_id = max(
            self._read_number(f"SELECT max({column.name}) FROM {table.name}"),
            self._read_number(f"SELECT max(seq) FROM sqlite_sequence WHERE name = '{table.name}'"),
        )
        if last_id > 0:
            await self._target.execute(_SET_LAST_ID, {"table": table.name, "column": column.name, "last_id": last_id})

    async def _add_foreign_key(self, statement: str) -> None:
        """Keep rows that refer to a deleted one, as SQLite does. Its shell doesn't check references."""
        try:
            async with self._target.begin_nested():
                await self._target.exec_driver_sql(statement)
        except IntegrityError:
            await self._target.exec_driver_sql(f"{statement} NOT VALID")  # it still applies to all changes

    def _read_number(self, query: str) -> int:
        return int(self._source.execute(query).fetchone()[0] or 0)


def _list_text_keys(table: Table) -> list[Column[Any]]:
    """Return the text columns that are part of an index."""
    unique_constraints = [constraint for constraint in table.constraints if isinstance(constraint, UniqueConstraint)]
    indexes: list[Any] = [table.primary_key, *table.indexes, *unique_constraints]
    names = {column.name for index in indexes for column in index.columns}
    return [column for column in table.c if column.name in names and isinstance(column.type, Text)]


def _choose_converter(column: Column[Any]) -> Callable[[Any], object]:
    """Return a function that turns any value of an SQLite column, except NULL, into one for PostgreSQL."""
    if column in _list_text_keys(column.table):
        return _to_key
    converters: dict[type, Callable[[Any], object]] = {
        Text: _to_text,
        LargeBinary: _to_bytes,
        Boolean: bool,
        Float: float,
        Integer: partial(_to_integer, 2**31),
        BigInteger: partial(_to_integer, 2**63),
    }
    return converters[type(column.type)]


def _to_integer(limit: int, number: float) -> int:
    if -limit <= number <= limit - 1:
        return round(number)
    return limit - 1 if number > 0 else -limit


def _to_bytes(value: str | bytes) -> bytes:
    return value if isinstance(value, bytes) else str.encode(value, errors="surrogateescape")


def _to_text(value: str | bytes) -> str:
    return to_storable_text(value if isinstance(value, str) else value.decode(errors="surrogateescape"))


def _to_key(value: str | bytes) -> str:
    storable = _to_text(value)
    return storable if storable == value else _to_short_key(value)


def _to_short_key(value: str | bytes) -> str:
    return shorten_key(_to_bytes(value), _SHORT_KEY_BYTES)
