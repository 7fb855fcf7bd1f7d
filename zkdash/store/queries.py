"""Helpers for the queries in the other modules."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from functools import cache, lru_cache
from itertools import chain
from typing import Any

import orjson
from sqlalchemy import (
    CTE,
    JSON,
    BigInteger,
    Column,
    CursorResult,
    Executable,
    FromClause,
    Select,
    Table,
    TableValuedAlias,
    Text,
    bindparam,
    cast,
    func,
    literal,
    literal_column,
)
from sqlalchemy.dialects import postgresql, sqlite
from sqlalchemy.ext.compiler import compiles
from sqlalchemy.sql import ColumnElement, delete, insert, select, update
from sqlalchemy.sql.compiler import SQLCompiler
from sqlalchemy.sql.functions import FunctionElement

from zkdash.store.rows import Row
from zkdash.store.schema import Connection


async def fetch(connection: Connection, query: Executable, parameters: Row | None = None) -> list[Row]:
    """Return the rows of a query."""
    return _to_rows(await connection.execute(query, parameters))


def _to_rows(result: CursorResult[Any]) -> list[Row]:
    names = [str(name) for name in result.keys()]  # noqa: SIM118 - it's no dictionary
    return [dict(zip(names, values, strict=True)) for values in result.fetchall()]


async def fetch_one(connection: Connection, query: Executable) -> Row | None:
    """Return the first row of a query; None if there are no rows."""
    result = await connection.execute(query)
    return result.mappings().first()


@dataclass(frozen=True, slots=True)
class Upsert:
    """Inserts rows with the same columns, or replaces those that have the same primary key.

    Rows without ids are new and get increasing ones. The column `returning` is returned in any order.
    """

    table: Table
    rows: Sequence[Row]
    returning: str = ""

    @property
    def column_names(self) -> tuple[str, ...]:
        return tuple(str(name) for name in self.rows[0])


_written_rows: ContextVar[list[Upsert] | None] = ContextVar("written_rows", default=None)


@contextmanager
def collect_written_rows() -> Iterator[list[Upsert]]:
    """Collect the rows that this task writes with an `Upsert` or `update_rows`. New ones need `returning="id"`."""
    written: list[Upsert] = []
    token = _written_rows.set(written)
    try:
        yield written
    finally:
        _written_rows.reset(token)


def note_written_rows(table: Table, rows: Sequence[Row]) -> None:
    """Tell `collect_written_rows` about complete rows that were written in another way."""
    written = _written_rows.get()
    if written is not None and rows:
        written.append(Upsert(table, rows))


def _note_upsert(upsert: Upsert, returned_rows: Sequence[Row]) -> None:
    rows = upsert.rows
    if upsert.returning == "id":
        ids = sorted(row["id"] for row in returned_rows)
        rows = [{**row, "id": row_id} for row, row_id in zip(rows, ids, strict=True)]
    note_written_rows(upsert.table, rows)


async def update_rows(
    connection: Connection, table: Table, /, *conditions: ColumnElement[bool], **values: object
) -> list[Row]:
    """Update columns of the rows that meet the conditions, and return these rows."""
    rows = await fetch(connection, update(table).where(*conditions).values(**values).returning(*table.c))
    note_written_rows(table, rows)
    return rows


async def save(connection: Connection, *upserts: Upsert) -> None:
    """Make several changes in one batch. Those without rows are left out."""
    upserts_with_rows = [upsert for upsert in upserts if upsert.rows]
    if upserts_with_rows:
        await execute_batch(connection, *upserts_with_rows)


async def execute_batch(connection: Connection, /, *queries: Any, **parameters: object) -> list[list[Row]]:
    """Run several queries or `Upsert`s, and return the rows of each.

    PostgreSQL gets all in a single request, because the connection may be slow. So none of them may depend on what
    another one changes. Queries that are built only once get their values from `parameters`.
    """
    execute = _execute_in_one_request if connection.dialect.name == "postgresql" else _execute_one_by_one
    results = await execute(connection, queries, parameters)
    for query, returned_rows in zip(queries, results, strict=True):
        if isinstance(query, Upsert):
            _note_upsert(query, returned_rows)
    return results


async def fetch_together(connection: Connection, /, *queries: Any, **parameters: object) -> list[list[Row]]:
    """Like `execute_batch`, for queries that are built only once, and return a few rows in any order, without bytes.

    SQLite gets them as one statement, too, because handing a statement to its thread takes longer than such a query.
    Its booleans are 0 and 1.
    """
    if connection.dialect.name == "postgresql":
        return await _execute_in_one_request(connection, queries, parameters)
    result = await connection.execute(_combine_for_sqlite(*queries), parameters)
    return [orjson.loads(rows) for rows in result.one()]


@lru_cache(maxsize=128)
def _combine_for_sqlite(*queries: Any) -> Executable:
    def aggregate(rows: FromClause) -> ColumnElement[str]:
        pairs = chain.from_iterable((literal_column(f"'{column.name}'"), column) for column in rows.c)
        return select(func.json_group_array(func.json_object(*pairs))).scalar_subquery()

    return select(*(aggregate(query.subquery()) for query in queries))


async def _execute_one_by_one(
    connection: Connection, queries: Sequence[Any], parameters: Mapping[str, object]
) -> list[list[Row]]:
    results = []
    for query in queries:
        if isinstance(query, Upsert):
            statement = _build_upsert(query.table, query.column_names, returning=query.returning)
            results.append(await connection.execute(statement, query.rows))
        else:
            results.append(await connection.execute(query, parameters))
    return [_to_rows(result) if result.returns_rows else [] for result in results]


async def _execute_in_one_request(
    connection: Connection, queries: Sequence[Any], parameters: Mapping[str, object]
) -> list[list[Row]]:
    is_reusable = bool(parameters) or all(isinstance(query, Upsert) for query in queries)
    parameters = dict(parameters)
    statements = []
    for index, query in enumerate(queries):
        statement = query
        if isinstance(query, Upsert):
            parameter_name = f"rows{index}"
            parameters[parameter_name] = json.dumps([dict(row) for row in query.rows])
            statement = _build_upsert(
                query.table, query.column_names, returning=query.returning, json_parameter=parameter_name
            )
        statements.append(statement)

    combine = _combine_once if is_reusable else _combine
    result = await connection.execute(combine(*statements), parameters)
    return [rows or [] for rows in json.loads(result.scalar_one())]


def _combine(*statements: Any) -> Select[Any]:
    """Make each statement a CTE of one query, which returns a JSON array with the rows of each."""
    ctes = [statement.cte(f"part{index}") for index, statement in enumerate(statements)]
    results_json = func.json_build_array(*[_aggregate_as_json(cte) for cte in ctes])
    return select(cast(results_json, Text)).add_cte(*ctes)


@lru_cache(maxsize=128)
def _combine_once(*statements: Any) -> Select[Any]:
    return _combine(*statements)


def _aggregate_as_json(cte: CTE) -> ColumnElement[Any]:
    if len(cte.columns) == 0:  # a change that returns nothing
        return literal_column("NULL")
    return select(func.json_agg(literal_column(cte.name))).select_from(cte).scalar_subquery()


@cache  # building it takes longer than running it
def _build_upsert(table: Table, column_names: tuple[str, ...], *, returning: str, json_parameter: str = "") -> Any:
    """Return the statement of an `Upsert`. PostgreSQL gets all rows as one `json_parameter`."""
    statement: Any
    if json_parameter:
        row_type: ColumnElement[Any] = literal_column(f"NULL::{table.name}")
        records = func.json_populate_recordset(row_type, cast(bindparam(json_parameter, type_=Text), JSON))
        new_rows = records.table_valued(*column_names, name="given")
        statement = postgresql.insert(table).from_select(column_names, select(*new_rows.c))
    else:
        statement = sqlite.insert(table)

    key_names = [column.name for column in table.primary_key]
    if set(key_names) <= set(column_names):
        new_values = {name: statement.excluded[name] for name in column_names if name not in key_names}
        statement = statement.on_conflict_do_update(index_elements=key_names, set_=new_values)
    if returning:
        statement = statement.returning(table.c[returning])
    return statement


def build_conditions(*filters: tuple[Any, Callable[[Any], ColumnElement[bool]]]) -> list[ColumnElement[bool]]:
    """Return the conditions of the filters that are set, given as (value, condition). None means not set."""
    return [condition(value) for value, condition in filters if value is not None]


def split_by_end[Query: Select[*tuple[Any, ...]]](
    query: Query, end: Column[int], since: int | ColumnElement[int]
) -> list[Query]:
    """Return a query for the rows without an end, and one for those that ended at `since` or later.

    With an OR instead, SQLite would read all older rows, too.
    """
    return [query.where(end.is_(None)), query.where(end >= since)]


def select_distinct(column: Column[Any], *conditions: ColumnElement[bool]) -> Select[Any]:
    """Select the values of a column by jumping through its index from each to the next. DISTINCT would read it all."""
    lowest = select(func.min(column)).where(*conditions).correlate_except(column.table)
    found = select(lowest.scalar_subquery().label("value")).cte(recursive=True)
    following = lowest.where(column > found.c.value).scalar_subquery()
    found = found.union_all(select(following).where(found.c.value.is_not(None)))
    return select(found.c.value).where(found.c.value.is_not(None))


class _ItemsOfJsonArray(FunctionElement[str]):
    name = "items"
    inherit_cache = True


@compiles(_ItemsOfJsonArray)
def _compile_items_of_json_array(element: _ItemsOfJsonArray, compiler: SQLCompiler, **options: Any) -> str:
    array = compiler.process(element.clauses, **options)
    return f"json_each({array})" if compiler.dialect.name == "sqlite" else f"json_array_elements_text({array}::json)"


def to_table(items: Iterable[object]) -> TableValuedAlias:
    """Return a table with the column `value`. PostgreSQL has each item as text, and both have sequences as JSON.

    Unlike VALUES, it lets SQLAlchemy compile the statement only once.
    """
    return _ItemsOfJsonArray(literal(json.dumps(list(items)), Text)).table_valued("value")


def to_parameter_table(parameter: str) -> TableValuedAlias:
    """Like `to_table`, for a query that is built only once. The parameter's value is a JSON array."""
    return _ItemsOfJsonArray(bindparam(parameter, type_=Text)).table_valued("value")


class ItemAt(FunctionElement[str]):
    """An item of a sequence in `to_table`. The arguments are the column `value` and a literal index."""

    inherit_cache = True


@compiles(ItemAt)
def _compile_item_at(element: ItemAt, compiler: SQLCompiler, **options: Any) -> str:
    array, index = (compiler.process(argument, **options) for argument in element.clauses)
    return f"json_extract({array}, '$[{index}]')" if compiler.dialect.name == "sqlite" else f"{array}::json ->> {index}"


class FirstWord(FunctionElement[str]):
    """The text of a column up to its first space."""

    type = Text()
    inherit_cache = True


@compiles(FirstWord)
def _compile_first_word(element: FirstWord, compiler: SQLCompiler, **options: Any) -> str:
    text = compiler.process(element.clauses, **options)
    if compiler.dialect.name == "sqlite":
        return f"substr({text}, 1, instr({text} || ' ', ' ') - 1)"
    return f"split_part({text}, ' ', 1)"


def collect_numbers(number: ColumnElement[int], only: ColumnElement[bool] | None = None) -> ColumnElement[str]:
    """Aggregate integers into a text for `parse_numbers`, which is ten times as fast as fetching a row for each."""
    numbers = func.aggregate_strings(cast(number, Text), ",")
    return numbers if only is None else numbers.filter(only)


def parse_numbers(text: str | None) -> list[int]:
    numbers: list[int] = orjson.loads(f"[{text or ''}]")
    return numbers


def select_ids_for_each(wanted: FromClause, *id_queries: Select[Any]) -> Select[Any]:
    """Select all ids that queries find, which refer to a row of `wanted`, and are run for each of its rows.

    The detour through a JSON array makes PostgreSQL use an index for each. For a join or a list of values, it may read
    those of all others, too.
    """
    array: ColumnElement[str] = literal("[", Text)
    for query in id_queries:
        ids_for_one_row = query.with_only_columns(collect_numbers(query.selected_columns[0])).scalar_subquery()
        array += func.coalesce(func.aggregate_strings(ids_for_one_row, ",") + ",", "")
    array += "0]"  # something must follow the last comma, and ids begin with 1

    items = _ItemsOfJsonArray(select(array).select_from(wanted).scalar_subquery()).table_valued("value")
    return select(cast(items.c.value, BigInteger))


def is_among(id_column: Column[int], ids: Iterable[int]) -> ColumnElement[bool]:
    """Like `in_`, for any number of ids."""
    return id_column.in_(select(cast(to_table(ids).c.value, BigInteger)))


async def find_row(connection: Connection, table: Table, /, **values: object) -> Row | None:
    """Return the row with these column values, or None if no row matches."""
    return next(iter(await fetch(connection, _select_first_row(table, tuple(values)), values)), None)


@cache  # building it takes longer than running it
def _select_first_row(table: Table, column_names: tuple[str, ...]) -> Select[Any]:
    return select(table).where(*(table.c[name] == bindparam(name) for name in column_names)).limit(1)


async def insert_one(connection: Connection, table: Table, row: Row) -> int:
    """Insert a row and return its id."""
    result = await connection.execute(insert(table).returning(table.c.id), [dict(row)])
    return int(result.scalar_one())


def insert_into(connection: Connection, table: Table) -> Any:
    """Return an INSERT that supports ON CONFLICT. SQLAlchemy has one for each engine, though the syntax is the same."""
    if connection.dialect.name == "postgresql":
        return postgresql.insert(table)
    return sqlite.insert(table)


async def update_row(connection: Connection, table: Table, row_id: str | int, /, **values: object) -> None:
    """Update columns of a row."""
    await connection.execute(update(table).where(table.c.id == row_id).values(**values))


async def delete_first(connection: Connection, order: Column[Any], *conditions: ColumnElement[bool], limit: int) -> int:
    """Delete the first `limit` rows that meet the conditions, sorted by `order`. Returns the number deleted."""
    table = order.table
    first_ids = select(table.c.id).where(*conditions).order_by(order).limit(limit)
    result = await connection.execute(delete(table).where(table.c.id.in_(first_ids)))
    return result.rowcount
