"""The manual's commands restore a backup from before an upgrade, and a half-restored database says what to do."""

from __future__ import annotations

import asyncio
import lzma
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.cli.test_move_to_postgresql import insert
from tests.cli.test_restored_access import add_credentials
from tests.release.record import RELEASES
from tests.release.stores import load_recorded_store
from tests.support.builders.backups import add_run, configure_sign_in, file_of
from tests.support.services.stores import make_tables, sqlite_store
from tests.support.website.site import running_site
from zkdash.cli.program import main
from zkdash.common import StartError
from zkdash.store import schema
from zkdash.store.schema import HEAD

GUIDE = (Path(__file__).parents[2] / "docs/guides/backup.md").read_text()
BACK_UP, SET_ASIDE, RESTORE = re.findall(r"`(.+?)`", re.search(r"^\| PostgreSQL \|.*", GUIDE, re.MULTILINE)[0])


def unpack_store(release, folder):
    file = folder / "released.sqlite"
    file.write_bytes(lzma.decompress((RELEASES / release / "store.sqlite.xz").read_bytes()))
    return file


class Database:
    def __init__(self, postgresql, folder):
        self.url = postgresql.new_database()
        self._postgresql = postgresql
        self._folder = folder

    def sql(self, statement):
        return self._postgresql.psql(statement, self.url.rpartition("/")[2])

    def shell(self, *commands, stdin=""):
        path = f"{self._postgresql.bin}:{Path(sys.executable).parent}:{os.environ['PATH']}"
        environment = {**os.environ, "DATABASE_URL": self.url, "PATH": path}
        shell = ["sh", "-c", " && ".join(commands)]
        subprocess.run(shell, cwd=self._folder, env=environment, input=stdin, text=True, check=True)

    def set_aside(self):
        return main(["restore", "--set-aside", "--store", self.url])


@pytest.fixture
def database(postgresql, tmp_path):
    return Database(postgresql, tmp_path)


@pytest.mark.gate
def test_older_dump_is_restored_twice_and_nothing_is_dropped(database, tmp_path):
    asyncio.run(load_recorded_store("1.2.0", database.url, tmp_path))
    database.sql("TRUNCATE runs CASCADE; INSERT INTO runs (started_at, alive_at) VALUES (1, 1)")
    database.shell(BACK_UP)
    make_tables(database.url)
    database.sql("CREATE TABLE invoices AS SELECT 42")

    for _ in range(2):
        database.sql("INSERT INTO runs (started_at, alive_at) VALUES (2, 2)")
        database.shell(SET_ASIDE, RESTORE)
        make_tables(database.url)
        assert database.sql("SELECT started_at FROM runs") == "1"

    assert database.sql("TABLE alembic_version") == HEAD
    assert database.sql("TABLE invoices") == "42"
    schemas = database.sql("SELECT nspname FROM pg_namespace WHERE nspname LIKE 'zkdash%'").split()
    assert [len(database.sql(f"TABLE {schema}.runs").split()) for schema in schemas] == [2, 2]


@pytest.mark.gate
def test_start_after_pg_restore_keeps_what_was_revoked_or_ended_but_only_once(database, tmp_path):
    source = file_of(sqlite_store(tmp_path))
    add_run(source, 1)
    add_credentials(source, "leaked")
    add_credentials(source, "valid")
    insert(source, schema.silences, reason="upgrade", created_at=5)
    assert main(["restore", str(source), "--store", database.url]) == 0
    database.shell(BACK_UP)
    database.sql("DELETE FROM tokens WHERE id = 'leaked'; UPDATE shares SET revoked_at = 9 WHERE title = 'leaked'")
    database.sql("UPDATE silences SET ended_at = 9; UPDATE tokens SET groups = '[]'")

    for _ in range(2):  # the second time, the tables that are set aside know nothing
        database.shell(SET_ASIDE, RESTORE)
    make_tables(database.url)

    assert database.sql("SELECT id, groups FROM tokens") == "valid|[]"
    assert database.sql("SELECT title FROM shares WHERE revoked_at IS NULL") == "valid"
    assert database.sql("SELECT ended_at FROM silences") == "9"

    database.sql("UPDATE runs SET alive_at = 9e12; UPDATE tokens SET groups = '[1]'")
    make_tables(database.url)
    assert database.sql("SELECT groups FROM tokens") == "[1]"


@pytest.mark.parametrize(
    "damage",
    [
        "UPDATE alembic_version SET version_num = '0020'",
        "DELETE FROM alembic_version",
        "DROP TABLE alembic_version",
        "DROP TABLE leases",
        "ALTER TABLE leases DROP CONSTRAINT pk_leases",
    ],
)
def test_error_about_half_restored_database_names_the_repair(database, damage):
    database.shell(BACK_UP)
    database.sql(damage)
    with pytest.raises(StartError, match='run "zkdash restore --set-aside", and then pg_restore again'):
        make_tables(database.url)

    assert database.set_aside() == 0
    database.shell(RESTORE)
    make_tables(database.url)


def test_zkdash_does_not_start_empty_before_pg_restore_and_tables_can_be_moved_back(database, capsys):
    assert database.set_aside() == database.set_aside() == 0
    (schema,) = re.findall(r"zkdash_replaced\w+", capsys.readouterr().out)
    with pytest.raises(StartError, match=f"{schema}, and no backup has been restored"):
        make_tables(database.url)

    database.shell('psql "$DATABASE_URL"', stdin=re.search(r"SELECT format.*", GUIDE)[0].replace("NAME", schema))
    make_tables(database.url)


async def test_tables_that_are_in_use_or_newer_are_not_moved(database, tmp_path, capsys):
    async with running_site(tmp_path, features=(), store_url=database.url):
        assert await asyncio.to_thread(database.set_aside) == 1
    assert "stop all replicas" in capsys.readouterr().err

    database.sql("UPDATE alembic_version SET version_num = '9999'")
    assert await asyncio.to_thread(database.set_aside) == 1
    assert "newer zkdash" in capsys.readouterr().err


@pytest.mark.long
@pytest.mark.parametrize("release", sorted(file.parent.name for file in RELEASES.glob("*/store.sqlite.xz")))
def test_sqlite_backup_of_each_release_replaces_a_current_database(release, tmp_path):
    url = sqlite_store(tmp_path)
    assert main(["restore", "--set-aside", "--store", url]) == 1
    assert main(["restore", str(unpack_store(release, tmp_path)), "--store", url, *configure_sign_in(tmp_path)]) == 0
    make_tables(url)
