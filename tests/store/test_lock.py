"""Only one zkdash runs on an SQLite database."""

from __future__ import annotations

import asyncio
import errno
import os
import stat
import subprocess
from contextlib import ExitStack, closing
from pathlib import Path
from sqlite3 import connect
from unittest.mock import Mock

import pytest

from tests.support.services.stores import sqlite_store
from tests.support.website.site import running_site
from zkdash import platform
from zkdash.cli.program import main
from zkdash.store.backup import database_file
from zkdash.store.lock import DatabaseInUse, lock_database


def dump(database: Path) -> list[str]:
    with closing(connect(database)) as connection:
        return [repr(connection.execute(f"SELECT id FROM {table}").fetchall()) for table in ("runs", "events")]  # noqa: S608 - no input


@pytest.mark.main_way
async def test_second_zkdash_is_refused_under_any_path_but_commands_work(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(platform, "PREDECESSOR_TIMEOUT_S", 0)
    monkeypatch.setattr(os, "nice", Mock())
    monkeypatch.chdir(tmp_path)
    url = sqlite_store(tmp_path)
    database = database_file(url)
    (tmp_path / "link").symlink_to(database)
    (tmp_path / "folder").symlink_to(tmp_path)

    async with running_site(tmp_path, "a", features=()):
        before = dump(database)
        for path in (database, database.name, "link", f"folder/./{database.name}"):
            with pytest.raises(DatabaseInUse, match=f"already using {database}"):
                async with running_site(tmp_path, features=(), store_url=f"sqlite:///{path}"):
                    pass
        assert dump(database) == before

        assert main(["backup", "copy", "--store", url]) == 0
        assert main(["restore", "copy", "--store", url]) == 1
        assert "stop zkdash" in capsys.readouterr().err
        with lock_database(tmp_path / "other.sqlite"):
            pass

    assert main(["restore", "copy", "--store", url]) == 0


async def test_start_waits_for_a_zkdash_that_is_stopping(tmp_path):
    with ExitStack() as predecessor:
        predecessor.enter_context(lock_database(database_file(sqlite_store(tmp_path))))
        asyncio.get_running_loop().call_later(0.1, predecessor.close)
        async with running_site(tmp_path, features=()):
            pass


def test_child_process_does_not_keep_the_lock(tmp_path):
    with lock_database(tmp_path / "db"):
        child = subprocess.Popen(["/bin/cat"], stdin=subprocess.PIPE, close_fds=False)
    with child, lock_database(tmp_path / "db"):
        assert child.poll() is None


def test_lock_has_the_owner_and_mode_of_the_database(tmp_path):
    database = tmp_path / "db"
    database.touch()
    database.chmod(0o660)
    if os.geteuid() == 0:
        os.chown(database, 10001, 10001)

    with lock_database(database):
        lock = (tmp_path / "db.lock").stat()
    assert (lock.st_uid, stat.S_IMODE(lock.st_mode)) == (database.stat().st_uid, 0o660)


def test_file_system_without_locks_does_not_stop_zkdash(tmp_path, monkeypatch):
    flock = Mock(side_effect=OSError(errno.ENOLCK, "No locks available"))
    monkeypatch.setattr("fcntl.flock", flock)
    with lock_database(tmp_path / "db"):
        flock.assert_called_once()
