"""`zkdash restore` fills PostgreSQL from an SQLite backup."""

# ruff: noqa: S608 - the statements only contain names of tables

from __future__ import annotations

import asyncio
import lzma
import random
import shutil
import signal
import sqlite3
import subprocess
import sys
from collections import Counter
from contextlib import closing

import asyncpg
import pytest

from tests.release.record import RELEASES
from tests.release.rows import ROWS
from tests.support.builders.backups import add_run, configure_sign_in, file_of
from tests.support.services.stores import make_tables, sqlite_store
from tests.support.website.site import running_site
from zkdash.cli.program import main
from zkdash.common import StartError
from zkdash.store import Store, schema, to_asyncpg_arguments
from zkdash.store.move import _choose_converter, move_to_postgresql

RELEASED = sorted(file.parent.name for file in RELEASES.glob("*/store.sqlite.xz"))
OF_PROCESSES = ("replicas", "leases")
KILLED_AT_STEP = """
import os, sys
from zkdash.cli.program import main
from zkdash.common.progress import TerminalProgress
TerminalProgress.__call__ = lambda _, step, share: step == sys.argv[1] and share > 0.5 and os.kill(os.getpid(), 9)
main(sys.argv[2:])
"""


class Target:
    """A database without tables."""

    def __init__(self, postgresql):
        self.name = f"moved_{next(postgresql.numbers)}"
        self.url = postgresql.url(self.name)
        self._postgresql = postgresql
        postgresql.psql(f"CREATE DATABASE {self.name}")

    def sql(self, statement):
        return self._postgresql.psql(statement, self.name)

    def restore(self, argument, *options):
        return main(["restore", str(argument), "--store", self.url, *options])

    def count_tables(self):
        return int(self.sql("SELECT count(*) FROM pg_tables WHERE schemaname = 'public'"))

    def fetch(self, *queries):
        async def fetch_all():
            connection = await asyncpg.connect(**to_asyncpg_arguments(self.url))
            try:
                return [[tuple(row) for row in await connection.fetch(query)] for query in queries]
            finally:
                await connection.close()

        return asyncio.run(fetch_all())


@pytest.fixture
def target(postgresql):
    database = Target(postgresql)
    yield database
    postgresql.drop(database.name)


@pytest.fixture
def backup(tmp_path):
    file = file_of(sqlite_store(tmp_path))
    add_run(file, 1)
    return file


def unpack(release, folder):
    file = folder / "released.sqlite"
    file.write_bytes(lzma.decompress((RELEASES / release / "store.sqlite.xz").read_bytes()))
    return file


def execute(file, statement, *parameters):
    with closing(sqlite3.connect(file)) as connection, connection:
        return connection.execute(statement, parameters).fetchall()


def insert(file, table, **values):
    """Insert a row, with anything in the other columns that need a value. Bytes in a text column are stored as text."""
    required = [column for column in table.c if not column.nullable and column is not table.autoincrement_column]
    row = {column.name: column.type.python_type() for column in required} | values
    places = ["CAST(? AS TEXT)" if table.c[name].type.python_type is str else "?" for name in row]
    execute(file, f"INSERT INTO {table.name} ([{'], ['.join(row)}]) VALUES ({', '.join(places)})", *row.values())


def select_all(table):
    return f"""SELECT "{'", "'.join(table.c.keys())}" FROM {table.name}"""


def test_each_column_has_a_type_that_can_be_moved():
    assert all(_choose_converter(column) for table in schema.metadata.tables.values() for column in table.c)


@pytest.mark.gate
@pytest.mark.parametrize("release", [*RELEASED, "current"])
def test_every_table_arrives_as_an_upgrade_would_leave_it(release, target, tmp_path, capsys, monkeypatch):
    monkeypatch.setattr("uuid.uuid4", lambda: "drawn by a migration")
    backup = unpack(RELEASED[-1] if release == "current" else release, tmp_path)
    upgraded = shutil.copy(backup, tmp_path / "upgraded")
    make_tables(f"sqlite:///{upgraded}")
    tables = list(schema.metadata.tables.values())
    if release == "current":  # a table that no release has yet needs its rows in tests/release/rows.py
        for table in (table for table in tables if not execute(upgraded, select_all(table))):
            for row in ROWS[table.name]:
                insert(upgraded, table, **row)
        shutil.copy(upgraded, backup)
    sign_in = configure_sign_in(tmp_path)
    before = backup.read_bytes(), sorted(tmp_path.iterdir())

    assert target.restore(backup, *sign_in) == 0

    assert (backup.read_bytes(), sorted(tmp_path.iterdir())) == before
    assert "can't store" not in capsys.readouterr().out
    execute(upgraded, "UPDATE renames SET upgraded_at = 0 WHERE upgraded_at > 0")  # the time of a migration
    target.sql("UPDATE renames SET upgraded_at = 0 WHERE upgraded_at > 0")
    for table, rows in zip(tables, target.fetch(*map(select_all, tables)), strict=True):
        expected = [] if table.name in OF_PROCESSES else execute(upgraded, select_all(table))
        assert Counter(rows) == Counter(expected), table.name
    make_tables(target.url)


@pytest.mark.gate
def test_tables_are_those_of_a_new_database(target, backup, postgresql):
    def dump(url):
        lines = subprocess.check_output([postgresql.bin / "pg_dump", "--schema-only", url], text=True).splitlines()
        return [line for line in lines if not line.startswith("\\")]  # \restrict has a random key

    assert target.restore(backup) == 0
    assert dump(target.url) == dump(postgresql.new_database())


def test_no_id_is_used_twice_even_if_its_row_was_deleted(target, backup):
    tables = [table for table in schema.metadata.tables.values() if table.autoincrement_column is not None]
    tables.remove(schema.audit)
    for table in tables:
        insert(backup, table, id=2**40)
        if table is not schema.sample_blocks:  # nothing refers to its ids, which SQLite reuses
            execute(backup, f"DELETE FROM {table.name}")

    assert target.restore(backup) == 0

    queries = [f"SELECT nextval('{table.name}_id_seq')" for table in (schema.audit, *tables)]
    assert target.fetch(*queries) == [[(1,)]] + [[(2**40 + 1,)]] * len(tables)


@pytest.mark.gate
def test_values_that_postgresql_refuses_are_adjusted_and_reported(target, backup, capsys):
    random_path = "/" + random.Random(1).randbytes(3000).hex()
    compressible_path = "/a" * 3000
    insert(backup, schema.audit, who="a\0b", what=b"\xff \xed\xa0\x80 ok", details='["\\u0000\\ud800", "ž"]')
    for subject in ("a\0", "a\ufffd", b"a\xfe", b"a\xff"):
        insert(backup, schema.people, subject=subject)
    for path in (f"{random_path}/1", f"{random_path}/2", compressible_path):
        insert(backup, schema.znode_changes, cluster="prod", path=path, zxid=1, value=b"\0\xff")
    insert(backup, schema.probed_servers, id=1)
    insert(backup, schema.samples, server_id=1, took_ms=2**31, zxid=2**63 - 1, heap_max=-1e30, heap_used=1.75)

    assert target.restore(backup) == 0

    audit, subjects, changes, samples = target.fetch(
        "SELECT who, what, details FROM audit",
        "SELECT subject FROM people",
        "SELECT cluster, path, value FROM znode_changes ORDER BY id",
        "SELECT took_ms, zxid, heap_max, heap_used FROM samples",
    )
    assert audit == [("a\ufffdb", "? ??? ok", '["\\u0000\\ud800", "ž"]')]
    assert len(subjects) == 4
    assert ("a\ufffd",) in subjects
    assert [path[:401] for _, path, _ in changes[:2]] == [f"{random_path[:400]}…"] * 2
    assert changes[2] == ("prod", compressible_path, b"\0\xff")
    assert samples == [(2**31 - 1, 2**63 - 1, -(2**63), 2)]
    assert [line.strip() for line in capsys.readouterr().out.splitlines() if line.startswith("  ")] == [
        "1 value of audit.what",
        "1 value of audit.who",
        "3 values of people.subject",
        "1 value of samples.heap_max",
        "1 value of samples.heap_used",
        "1 value of samples.took_ms",
        "2 values of znode_changes.path",
    ]


def test_row_that_refers_to_a_deleted_one_arrives_but_no_further_one_is_accepted(target, backup):
    insert(backup, schema.mutes, silence_id=7, incident_id=7)

    assert target.restore(backup) == 0

    assert target.sql("SELECT silence_id FROM mutes") == "7"
    with pytest.raises(asyncpg.ForeignKeyViolationError):
        target.fetch("INSERT INTO mutes VALUES (8, 8, 0)")


def test_what_may_have_been_revoked_or_ended_is_listed(target, backup, capsys):
    insert(backup, schema.tokens, name=b"deploy\xff", who="ada", ends_at=2**50)
    insert(backup, schema.silences, reason="upgrade")

    assert target.restore(backup) == 0

    access, silences = capsys.readouterr().out.split("These work again")[1].split("These mute alerts again")
    assert 'token "deploy\\xff" of ada' in access
    assert 'silence "upgrade"' in silences


@pytest.mark.parametrize(
    ("damage", "message"),
    [
        ("UPDATE runs SET alive_at = 'x'", "runs.alive_at has a value of the wrong type; nothing was restored"),
        ("ALTER TABLE tokens DROP COLUMN limits", "no such column: limits; nothing was restored"),
        ("UPDATE alembic_version SET version_num = '0020'", "can't upgrade a copy"),
        ("UPDATE alembic_version SET version_num = '9999'", "written by a newer zkdash"),
    ],
)
def test_backup_that_cannot_be_moved_completely_changes_nothing(damage, message, target, backup, capsys):
    execute(backup, damage)

    assert target.restore(backup) == 1

    assert message in capsys.readouterr().err
    assert target.count_tables() == 0


def test_move_waits_until_the_configuration_has_what_was_saved(target, backup, tmp_path, capsys):
    sections = (
        "[zookeeper:prod]\nservers = zk1:2181\nauth = a:s3cret\n[alert:hook]\nurl = https://hooks.example.com/s3cret\n"
        "[alerts]\nheartbeat_url = https://monitor.example.com/s3cret\n"
    )
    backup.with_suffix(".saved.ini").write_text(sections)
    conf, moved = tmp_path / "own.conf", tmp_path / "moved"
    assert main(["backup", str(moved), "--store", f"sqlite:///{backup}"]) == 0
    restore = ["restore", str(moved), "--store", target.url, "-c", str(conf)]

    conf.write_text(sections.partition("[alert")[0])
    assert (main(restore), target.count_tables()) == (1, 0)
    printed = capsys.readouterr().out
    assert "[alert:hook]\nurl = URL" in printed
    assert "s3cret" not in printed
    assert "[zookeeper:prod]" not in printed

    conf.write_text(sections.partition("heartbeat_url")[0] + "flap_changes = 8\n")
    assert (main(restore), target.count_tables()) == (1, 0)
    assert "[alerts]\nheartbeat_url = URL" in capsys.readouterr().out

    conf.write_text(sections)
    assert main(restore) == 0


def test_data_is_only_replaced_after_it_was_set_aside(target, backup, capsys):
    make_tables(target.url)  # tables alone are no data
    assert target.restore(backup) == 0
    add_run(backup, 2)

    assert target.restore(backup) == 1
    assert "already has data: run this command with --set-aside" in capsys.readouterr().err
    assert target.sql("SELECT count(*) FROM runs") == "1"

    assert target.restore("--set-aside") == target.restore(backup) == 0
    assert target.sql("SELECT count(*) FROM runs") == "2"
    make_tables(target.url)


async def test_database_of_a_running_replica_is_refused(target, backup, tmp_path, capsys):
    async with running_site(tmp_path, features=(), store_url=target.url):
        assert await asyncio.to_thread(target.restore, backup) == 1
    assert "stop all replicas, wait 10 s, and run this command with --set-aside" in capsys.readouterr().err


def test_table_of_another_program_is_kept(target, backup, capsys):
    target.sql("CREATE TABLE events (); CREATE TABLE invoices AS SELECT 42")
    assert target.restore(backup) == 1
    assert "already has a table events" in capsys.readouterr().err

    target.sql("DROP TABLE events")
    assert target.restore(backup) == 0
    assert target.sql("TABLE invoices") == "42"


def test_unsuitable_database_is_refused_without_its_password(backup, postgresql, capsys):
    postgresql.psql("CREATE DATABASE western ENCODING 'LATIN1' TEMPLATE template0")
    for url, message in (
        (postgresql.url("western"), "has the encoding LATIN1"),
        (postgresql.url("missing"), "create it"),
        (postgresql.url("western", "wrong sesame"), "password was rejected"),
    ):
        assert main(["restore", str(backup), "--store", url]) == 1
        error = capsys.readouterr().err
        assert message in error
        assert "sesame" not in error


@pytest.mark.parametrize(("step", "is_set_aside"), [("Copying rows", False), ("Checking references", True)])
def test_killed_move_leaves_nothing_and_can_be_repeated(step, is_set_aside, target, tmp_path):
    backup = unpack(RELEASED[-1], tmp_path)
    if is_set_aside:
        make_tables(target.url)
        assert target.restore("--set-aside") == 0

    command = [sys.executable, "-c", KILLED_AT_STEP, step, "restore", backup, "--store", target.url]
    assert subprocess.run(command, check=False).returncode == -signal.SIGKILL

    assert target.count_tables() == 0
    assert target.restore(backup, *configure_sign_in(tmp_path)) == 0


def test_lost_connection_is_explained(target, backup):
    def disconnect(_step, _share_done):
        target.sql(
            "SELECT pg_terminate_backend(pid) FROM pg_stat_activity"
            " WHERE datname = current_database() AND application_name = 'zkdash'"
        )

    with pytest.raises(StartError, match=r"connection.*; nothing was restored"):
        asyncio.run(move_to_postgresql(backup, Store(target.url), disconnect))
    assert target.count_tables() == 0


def test_replica_does_not_start_during_a_move_but_one_in_another_schema_does(target, backup, postgresql):
    target.sql("CREATE SCHEMA AUTHORIZATION CURRENT_USER")  # the first of the default search_path
    target.sql(f"CREATE ROLE {target.name} LOGIN PASSWORD 'x'; CREATE SCHEMA AUTHORIZATION {target.name}")
    steps = []

    def start_replicas(step, _share_done):
        if not steps:
            with pytest.raises(StartError, match="zkdash restore is running"):
                make_tables(target.url)
            make_tables(f"postgresql://{target.name}:x@127.0.0.1:{postgresql.port}/{target.name}")
        steps.append(step)

    asyncio.run(move_to_postgresql(backup, Store(target.url), start_replicas))

    assert steps
    make_tables(target.url)


def test_move_outlasts_timeouts_and_works_through_pgbouncer(target, backup, postgresql, monkeypatch):
    target.sql(
        "CREATE FUNCTION pause() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN"
        " IF current_query() LIKE '%CREATE TABLE runs%' THEN PERFORM pg_sleep(1.2); END IF; END $$;"
        " CREATE EVENT TRIGGER slow ON ddl_command_start EXECUTE FUNCTION pause();"
        f" ALTER DATABASE {target.name} SET statement_timeout = '1s'"
    )
    monkeypatch.setattr("zkdash.store._COMMAND_TIMEOUT_S", 1.0)

    with postgresql.pooled("session") as port:
        assert main(["restore", str(backup), "--store", target.url.replace(str(postgresql.port), str(port))]) == 0


def test_log_gets_progress_as_plain_lines(target, tmp_path, capsys, monkeypatch):
    monkeypatch.setattr("zkdash.common.progress.LOG_INTERVAL_S", 0)

    assert target.restore(unpack(RELEASED[0], tmp_path)) == 0

    progress = capsys.readouterr().err
    assert "Upgrading a copy of the backup: 100%\nCopying rows: " in progress
    assert "Copying rows: 100%\nChecking references: 0%\n" in progress


def test_check_says_that_an_empty_database_can_be_filled(target, capsys):
    assert main(["check", "prod=zk1:2181", "--store", target.url]) == 0

    assert "no data in this database yet. To bring yours from SQLite" in capsys.readouterr().out
    assert target.count_tables() == 0
