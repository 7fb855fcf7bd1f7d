"""Count what the database has to do for a piece of code. Unlike a time, that's the same on every machine."""

from __future__ import annotations

import asyncio
import json
import re
import sqlite3
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from dataclasses import dataclass, field

import asyncpg
from sqlalchemy import Engine, event

from zkdash.store import to_asyncpg_arguments

STEPS_PER_CALL = 10
STEPS_PER_SCANNED_ROW = 3


@dataclass(frozen=True)
class Statement:
    """`steps` are the instructions of SQLite's virtual machine. A scan takes at least three for each row.

    For PostgreSQL, they are three for each row that it has read.
    """

    sql: str
    rows: int
    steps: int


@dataclass
class StoreWork:
    statements: list[Statement] = field(default_factory=list)

    @property
    def rows(self) -> int:
        return sum(statement.rows for statement in self.statements)

    @property
    def steps(self) -> int:
        return sum(statement.steps for statement in self.statements)

    def __str__(self) -> str:
        totals = f"{len(self.statements)} statements, {self.rows} rows, {self.steps} steps"
        return f"{totals}, most of them in {max(self.statements, key=lambda each: each.steps, default=None)}"


@contextmanager
def count_work(store_url: str, *, includes_background: bool = False) -> Iterator[StoreWork]:
    """Yield the work of the statements in this block, which is counted at its end by repeating them."""
    executed = []

    def note(connection, _cursor, sql, parameters, _context, _is_many) -> None:
        is_background = asyncio.current_task().get_name().startswith("zkdash: ")
        is_query = sql.startswith(("SELECT", "WITH", "UPDATE", "DELETE"))
        is_of_store = store_url.endswith(str(connection.engine.url.database))
        if is_query and is_of_store and (includes_background or not is_background):
            executed.append((sql, parameters[0] if isinstance(parameters, list) else parameters))

    work = StoreWork()
    event.listen(Engine, "before_cursor_execute", note)
    try:
        yield work
    finally:
        event.remove(Engine, "before_cursor_execute", note)

    if not store_url.startswith("sqlite"):
        with ThreadPoolExecutor(1) as thread:  # this one runs an event loop
            work.statements += thread.submit(asyncio.run, _explain_all(store_url, executed)).result()
    elif executed:
        with closing(sqlite3.connect(store_url.removeprefix("sqlite:///"))) as original, _copy(original) as database:
            work.statements += [_repeat(database, sql, parameters) for sql, parameters in executed]


def _copy(original: sqlite3.Connection) -> closing[sqlite3.Connection]:
    """Return a copy in memory, since the running zkdash may hold the lock for writing."""
    copy = sqlite3.connect(":memory:")
    original.backup(copy)
    return closing(copy)


def _repeat(database: sqlite3.Connection, sql: str, parameters: tuple[object, ...]) -> Statement:
    calls = []
    database.set_progress_handler(lambda: calls.append(None), STEPS_PER_CALL)
    rows = database.execute(sql, parameters).fetchall()
    database.rollback()
    return Statement(" ".join(sql.split()), len(rows), len(calls) * STEPS_PER_CALL)


async def _explain_all(store_url: str, executed: list[tuple[str, tuple[object, ...]]]) -> list[Statement]:
    """Repeat statements that only read, in PostgreSQL. Their parameters are written as in SQLite."""
    connection = await asyncpg.connect(**to_asyncpg_arguments(store_url))
    await connection.execute("SET default_transaction_read_only = on; SET jit = off")
    statements = []
    for sql, parameters in executed:
        (explanation,) = json.loads(await connection.fetchval(f"EXPLAIN (ANALYZE, FORMAT JSON) {sql}", *parameters))
        plan = explanation["Plan"]
        plain_sql = re.sub(r"\$\d+::\w+", "?", " ".join(sql.split()))
        statements.append(Statement(plain_sql, plan["Actual Rows"], STEPS_PER_SCANNED_ROW * _count_read_rows(plan)))
    await connection.close()
    return statements


def _count_read_rows(plan: dict) -> int:
    per_loop = plan["Actual Rows"] + plan.get("Rows Removed by Filter", 0) if "Relation Name" in plan else 0
    return per_loop * plan["Actual Loops"] + sum(map(_count_read_rows, plan.get("Plans", ())))
