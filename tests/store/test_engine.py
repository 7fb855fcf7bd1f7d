"""The store on both engines: errors when it can't be opened, and its tables."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import sqlite3
import subprocess
import sys
import threading
import time
from pathlib import Path
from typing import Any

import psutil
import pytest
from sqlalchemy import event, text

from tests.support.deadlines import patience_s
from tests.support.services.stores import PostgreSQL
from tests.support.until import until
from zkdash.common import StartError
from zkdash.common.priority import CAN_WAIT
from zkdash.demo import free_port
from zkdash.store import Store, async_url, deliveries, replicas, schema
from zkdash.store.errors import StoreUnavailable
from zkdash.store.events import take_event_lock
from zkdash.store.replicas import NO_LEASE, take_lease
from zkdash.store.schema import HEAD, metadata
from zkdash.store.sqlite_connection import SqliteConnection


async def refusal(url: str) -> str:
    """Return the error of a store that can't be opened: one line, without a password."""
    one = Store(url, busy_s=0.05)
    with pytest.raises(StartError) as refused:
        await one.open()
    line = str(refused.value)
    assert "\n" not in line
    assert "sesame" not in line
    return line


def open_files(folder: Path) -> list[str]:
    """Return the files in this folder that the test's own process has open."""
    files = [file.path for file in psutil.Process().open_files()]
    return [file for file in files if file.startswith(str(folder))]


@pytest.mark.gate
async def test_the_migrations_make_the_tables_that_the_code_thinks_of(store: Store) -> None:
    from alembic.autogenerate import compare_metadata
    from alembic.migration import MigrationContext

    of_their_own = {schema.samples, schema.server_changes, schema.audit, schema.shares}
    of_their_own |= {schema.saved_views, schema.public_notes, schema.outage_notes, schema.sessions}
    assert of_their_own <= set(metadata.tables.values())
    async with store.begin() as connection:
        differences = await connection.run_sync(
            lambda sync: compare_metadata(MigrationContext.configure(sync, opts={"compare_type": True}), metadata)
        )
    assert differences == []


def test_head_is_the_newest_migration() -> None:
    from alembic.config import Config
    from alembic.script import ScriptDirectory

    from zkdash.store.migrations import FOLDER

    config = Config()
    config.set_main_option("script_location", str(FOLDER))
    assert ScriptDirectory.from_config(config).get_current_head() == HEAD


async def test_data_survives_reopening_the_store(store_url: str) -> None:
    first = Store(store_url)
    await first.open()
    async with first.begin() as connection:
        await connection.execute(text("INSERT INTO runs (started_at, alive_at) VALUES (1, 2)"))
    await first.close()
    await first.open()
    async with first.connect() as connection:
        assert await connection.scalar(text("SELECT alive_at FROM runs")) == 2
    await first.close()


async def test_failed_transaction_is_rolled_back(store: Store) -> None:
    async def fail() -> None:
        async with store.begin() as connection:
            await connection.execute(text("INSERT INTO runs (started_at, alive_at) VALUES (1, 2)"))
            raise ZeroDivisionError

    with pytest.raises(ZeroDivisionError):
        await fail()
    async with store.connect() as connection:
        assert await connection.scalar(text("SELECT count(*) FROM runs")) == 0


async def test_a_reader_sees_one_state_while_others_write(store: Store) -> None:
    count = text("SELECT count(*) FROM runs")
    async with store.connect() as reader:
        assert await reader.scalar(count) == 0
        async with store.begin() as connection:
            await connection.execute(text("INSERT INTO runs (started_at, alive_at) VALUES (1, 2)"))
        assert await reader.scalar(count) == 0
    async with store.connect() as reader:
        assert await reader.scalar(count) == 1


async def test_several_stores_can_be_opened_together(store_url: str) -> None:
    stores = [Store(store_url, busy_s=patience_s()) for _ in range(3)]
    await asyncio.gather(*(one.open() for one in stores))
    for one in stores:
        await one.close()


@pytest.mark.slow
async def test_opening_a_store_that_is_new_or_up_to_date_does_not_load_alembic(
    store: Store, store_url: str, tmp_path: Path
) -> None:
    script = (
        "import asyncio, sys\nfrom zkdash.store import Store\n"
        f"for url in {(store_url, f'sqlite:///{tmp_path}/new.sqlite')}:\n    asyncio.run(Store(url).open())\n"
        "print('alembic' in sys.modules)"
    )
    process = await asyncio.create_subprocess_exec(sys.executable, "-c", script, stdout=subprocess.PIPE)
    output, _ = await process.communicate()
    assert output.decode().strip() == "False"


async def test_a_store_of_a_newer_zkdash_is_left_alone_if_its_tables_have_changed_too_much(
    store: Store, store_url: str
) -> None:
    async with store.begin() as connection:
        await connection.execute(text("UPDATE alembic_version SET version_num = '9999'"))
        await connection.execute(text("UPDATE compatibility SET oldest = '9999'"))
    line = await refusal(store_url)
    assert f"was written by a newer zkdash (its tables are at 9999, this one knows {HEAD}); start that version" in line


async def test_closed_store_raises_store_unavailable(store: Store) -> None:
    await store.close()
    with pytest.raises(StoreUnavailable, match="closed"):
        async with store.begin():
            pass


# SQLite


@pytest.mark.slow
async def test_sqlite_syncs_every_commit_and_checks_references(tmp_path: Path) -> None:
    created = Store(f"sqlite:///{tmp_path}/deep/er/zkdash.sqlite")
    await created.open()
    async with created.begin() as connection:
        modes = {
            name: await connection.scalar(text(f"PRAGMA {name}"))
            for name in ("journal_mode", "synchronous", "foreign_keys")
        }
    await created.close()
    assert modes == {"journal_mode": "wal", "synchronous": 2, "foreign_keys": 1}
    assert (tmp_path / "deep/er").stat().st_mode & 0o777 == 0o700
    assert (tmp_path / "deep/er/zkdash.sqlite").stat().st_mode & 0o777 == 0o600


@pytest.mark.slow
async def test_writers_on_one_sqlite_file_wait_for_each_other(tmp_path: Path) -> None:
    stores = [Store(f"sqlite:///{tmp_path}/zkdash.sqlite", busy_s=patience_s()) for _ in range(2)]
    for store in stores:
        await store.open()

    async def write(store: Store) -> None:
        async with store.begin() as connection:
            highest = await connection.scalar(text("SELECT coalesce(max(started_at), 0) FROM runs"))
            new = {"at": highest + 1}
            await connection.execute(text("INSERT INTO runs (started_at, alive_at) VALUES (:at, 0)"), new)

    await asyncio.gather(*(write(store) for _ in range(20) for store in stores))
    async with stores[0].connect() as connection:
        assert await connection.scalar(text("SELECT max(started_at) FROM runs")) == 40
    for store in stores:
        await store.close()


@pytest.mark.slow
async def test_no_thread_of_a_connection_that_was_given_up_outlives_the_store(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    of_other_tests = set(threading.enumerate())
    store = Store(f"sqlite:///{tmp_path}/zkdash.sqlite")
    await store.open()
    connect, begun = sqlite3.connect, threading.Event()

    def slowly(*args: Any, **options: Any) -> sqlite3.Connection:
        begun.set()
        time.sleep(0.3)  # a slow connection
        return connect(*args, **options)

    async def read() -> None:
        async with store.connect():
            pass

    monkeypatch.setattr(sqlite3, "connect", slowly)
    monkeypatch.setattr("zkdash.store._CLOSE_TIMEOUT_S", patience_s())
    reading = asyncio.create_task(read())
    await asyncio.to_thread(begun.wait)
    reading.cancel()
    await asyncio.gather(reading, return_exceptions=True)
    await store.close()
    threads = set(threading.enumerate()) - of_other_tests
    assert not [thread for thread in threads if "_connection_worker_thread" in thread.name]


async def test_closing_the_store_closes_connections_that_are_in_use(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("zkdash.store._CLOSE_TIMEOUT_S", patience_s())
    store = Store(f"sqlite:///{tmp_path}/zkdash.sqlite")
    await store.open()

    async def read() -> None:
        async with store.connect() as connection:
            await connection.execute(text("SELECT 1"))
            await store.close()
            assert open_files(tmp_path) == []
            await connection.execute(text("SELECT 1"))

    with pytest.raises(StoreUnavailable, match="no active connection"):
        await read()


async def test_connection_that_is_stopped_while_it_opens_is_closed(tmp_path):
    is_opening, may_finish = threading.Event(), threading.Event()

    def open_slowly():
        is_opening.set()
        may_finish.wait(patience_s())
        return sqlite3.connect(tmp_path / "a.sqlite", check_same_thread=False)

    connection = SqliteConnection(open_slowly, 64)
    opening = asyncio.ensure_future(connection)
    await until(is_opening.is_set)

    connection.stop()
    may_finish.set()
    connection._thread.join()  # the thread ends before the event loop learns of the connection

    with pytest.raises(sqlite3.OperationalError, match="closed"):
        await opening
    assert open_files(tmp_path) == []


async def test_closed_store_opens_no_connection_for_a_query_that_was_waiting(tmp_path):
    store = Store(f"sqlite:///{tmp_path}/zkdash.sqlite")
    await store.open()
    waiting = store._reader.connect()

    await store.close()

    with pytest.raises(StoreUnavailable, match="closed"):
        await waiting
    assert open_files(tmp_path) == []


async def test_file_that_is_not_a_database_is_rejected_unchanged(tmp_path: Path) -> None:
    file = tmp_path / "shopping.txt"
    file.write_text("bread, milk, " * 100)
    assert await refusal(f"sqlite:///{file}") == (
        f"can't open the file {file}: it is not an SQLite database; choose another file ([store] url)"
    )
    assert file.read_text() == "bread, milk, " * 100


async def test_database_of_another_program_is_rejected_unchanged(tmp_path: Path) -> None:
    file = tmp_path / "mail.sqlite"
    with sqlite3.connect(file) as mail:
        mail.execute("CREATE TABLE letters (id)")
    mail.close()
    before = file.read_bytes()
    assert "it belongs to another program; choose another file" in await refusal(f"sqlite:///{file}")
    assert file.read_bytes() == before


async def test_a_folder_is_refused(tmp_path: Path) -> None:
    assert "it is a folder" in await refusal(f"sqlite:///{tmp_path}")


@pytest.mark.parametrize("folder", ["/proc/nowhere", "{tmp}/a-file"])
async def test_a_folder_that_cannot_be_written_is_refused(folder: str, tmp_path: Path) -> None:
    (tmp_path / "a-file").touch()
    line = await refusal(f"sqlite:///{folder.format(tmp=tmp_path)}/zkdash.sqlite")
    assert line.startswith(f"can't open the file {folder.format(tmp=tmp_path)}/zkdash.sqlite: ")
    assert "allow this user to write there, or set [store] url to another file" in line


@pytest.mark.slow
async def test_a_locked_file_is_refused(tmp_path: Path) -> None:
    url = f"sqlite:///{tmp_path}/zkdash.sqlite"
    one = Store(url)
    await one.open()
    await one.close()
    holder = sqlite3.connect(tmp_path / "zkdash.sqlite")
    holder.execute("BEGIN EXCLUSIVE")
    line = await refusal(url)
    holder.close()
    assert "another program has locked the file; stop that program or choose another file" in line


@pytest.mark.slow
async def test_pending_deliveries_are_found_by_index(tmp_path: Path) -> None:
    opened = Store(f"sqlite:///{tmp_path}/zkdash.sqlite")
    await opened.open()
    asked: list[tuple[str, tuple[object, ...]]] = []
    async with opened.connect() as connection:
        event.listen(connection.sync_connection, "before_cursor_execute", lambda *query: asked.append(query[2:4]))
        await deliveries.find_next_pending(connection, "ops", excluded_ids=["msg_1"], limit=8)
        statement, parameters = asked[-1]
        plan = await connection.exec_driver_sql(f"EXPLAIN QUERY PLAN {statement}", parameters)
        steps = [row[-1] for row in plan]
    await opened.close()
    assert any("USING INDEX ix_deliveries_owed" in step for step in steps), steps
    assert not any(step.startswith("SCAN") for step in steps), steps


# PostgreSQL


async def test_an_unreachable_postgresql_is_refused() -> None:
    port = free_port()
    assert await refusal(f"postgresql://zkdash:sesame@127.0.0.1:{port}/log") == (
        f"can't open the PostgreSQL database log at 127.0.0.1:{port}: connection refused; "
        "check that it's running and reachable from here ([store] url)"
    )


async def test_wrong_password_is_refused_without_showing_it(postgresql: PostgreSQL) -> None:
    line = await refusal(postgresql.url("postgres", "close sesame"))
    assert "the username or password was rejected" in line


async def test_a_missing_database_is_refused(postgresql: PostgreSQL) -> None:
    assert 'database "nowhere" does not exist; create it' in await refusal(postgresql.url("nowhere"))


async def test_a_process_that_hangs_in_a_transaction_loses_its_locks(postgresql: PostgreSQL) -> None:
    url = postgresql.new_database()
    first, other = Store(url), Store(url)
    await first.open()
    await other.open()

    async def hang() -> None:
        async with first.begin() as connection:
            await connection.execute(text("SET idle_in_transaction_session_timeout = '50ms'"))
            await take_event_lock(connection)
            async with other.begin() as waiting:
                await take_event_lock(waiting)  # waits until PostgreSQL ends the first transaction

    with pytest.raises(StoreUnavailable):
        await hang()
    async with first.begin() as connection:
        assert await connection.scalar(text("SHOW idle_in_transaction_session_timeout")) == "5s"
    await first.close()
    await other.close()


async def test_a_session_that_ends_right_before_its_commit_makes_the_store_unavailable(postgresql: PostgreSQL) -> None:
    store = Store(postgresql.new_database())
    await store.open()

    async def commit_between_error_and_close() -> None:
        async with store.begin_recording() as connection:
            pid = await connection.scalar(text("SELECT pg_backend_pid()"))
            postgresql.psql(f"SELECT pg_terminate_backend({pid}, 5000)")  # blocks the event loop, like a pause
            # In two turns, the event loop reads PostgreSQL's error, but not yet that the connection is closed.
            await asyncio.sleep(0)
            await asyncio.sleep(0)

    with pytest.raises(StoreUnavailable):
        await commit_between_error_and_close()
    async with store.begin_recording() as connection:
        assert await connection.scalar(text("SELECT 1")) == 1
    await store.close()


@pytest.mark.gate
async def test_a_process_that_hangs_after_preparing_a_statement_cannot_keep_another_one_from_recording(
    postgresql: PostgreSQL, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(replicas, "FROZEN_AFTER_S", 0.0)
    url = postgresql.new_database()
    first, other = Store(url), Store(url)
    await first.open()
    await other.open()
    lease = None
    with contextlib.suppress(StoreUnavailable):  # PostgreSQL ended its session
        async with first.begin() as connection:
            await take_event_lock(connection)
            driver = (await connection.get_raw_connection()).driver_connection
            await driver.prepare("SELECT 1")  # type: ignore[union-attr]  # asyncpg's
            async with other.begin(lease=True) as waiting:
                lease = await take_lease(waiting, "other", NO_LEASE)
    assert lease is not None
    await first.close()
    await other.close()


async def test_pgbouncer_may_pool_sessions_but_not_transactions(postgresql: PostgreSQL) -> None:
    url = postgresql.new_database()
    with postgresql.pooled("session") as port:
        relayed = Store(url.replace(str(postgresql.port), str(port)))
        await relayed.open()
        async with relayed.begin() as connection:
            assert await connection.scalar(text("SHOW idle_in_transaction_session_timeout")) == "5s"
        await relayed.close()
    with postgresql.pooled("transaction") as port:
        line = await refusal(url.replace(str(postgresql.port), str(port)))
    assert "PgBouncer gives each transaction another connection; set pool_mode = session" in line


# Database URLs


@pytest.mark.parametrize(
    ("configured", "expected"),
    [
        ("sqlite:///a.db", "sqlite+aiosqlite:///a.db"),
        ("sqlite:////var/a.db", "sqlite+aiosqlite:////var/a.db"),
        ("postgresql://u:p@h/d", "postgresql+asyncpg://u:p@h/d"),
        ("postgres://u@h:1/d", "postgresql+asyncpg://u@h:1/d"),
        ("postgresql://u@h/d?sslmode=require", "postgresql+asyncpg://u@h/d?ssl=require"),
    ],
)
def test_url_selects_the_async_driver(configured: str, expected: str) -> None:
    assert async_url(configured).render_as_string(hide_password=False) == expected


@pytest.mark.parametrize("configured", ["mysql://h/d", "sqlite://", "sqlite:///:memory:", "zkdash.db", "", "://sesame"])
async def test_other_database_urls_are_rejected(configured: str) -> None:
    assert "[store] url" in await refusal(configured)


@pytest.mark.slow
async def test_cancelled_transactions_leave_nothing_behind(store: Store, caplog: pytest.LogCaptureFixture) -> None:
    async def write(step: asyncio.Event) -> None:
        async with store.begin() as connection:
            step.set()
            while True:
                await connection.execute(text("UPDATE runs SET alive_at = alive_at"))

    for _ in range(20):
        step = asyncio.Event()
        writing = asyncio.create_task(write(step))
        await step.wait()
        for _ in range(3):  # also while the first cancellation closes the connection
            writing.cancel()
            await asyncio.sleep(0)
        await asyncio.wait({writing})
    async with store.begin() as connection:
        await connection.execute(text("UPDATE runs SET alive_at = alive_at"))
    gc.collect()
    assert "was destroyed but it is pending" not in caplog.text


async def test_reads_that_can_wait_leave_a_connection_free_and_all_get_their_turn(store: Store) -> None:
    has_begun, may_end = asyncio.Event(), asyncio.Event()

    async def hold(connection: schema.Connection) -> int:
        has_begun.set()
        await may_end.wait()
        return await connection.scalar(text("SELECT 1"))

    async def update_page() -> int:
        CAN_WAIT.set(True)
        return await store.read(hold)

    updates = asyncio.gather(*(update_page() for _ in range(5)))
    try:
        async with asyncio.timeout(patience_s()):
            await has_begun.wait()
            assert await store.read(lambda connection: connection.scalar(text("SELECT 2"))) == 2
    finally:
        may_end.set()
    assert await updates == [1] * 5
