"""`zkdash backup` and `zkdash restore`."""

from __future__ import annotations

import asyncio
import errno
import os
import sqlite3
import stat
import subprocess
import sys
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

import pytest

from tests.support.builders.backups import add_run, file_of
from tests.support.services.stores import sqlite_store
from zkdash.cli import program
from zkdash.cli.program import main
from zkdash.common import StartError
from zkdash.common.scratch import scratch_folder
from zkdash.store import Store
from zkdash.store.backup import back_up, open_unnamed_backup


@pytest.fixture
def url(tmp_path: Path) -> str:
    return sqlite_store(tmp_path)


def runs(path: Path) -> list[int]:
    with closing(sqlite3.connect(path)) as connection:
        return [at for (at,) in connection.execute("SELECT started_at FROM runs ORDER BY id")]


async def test_backup_contains_what_a_running_zkdash_has_just_written(url: str, tmp_path: Path) -> None:
    store, copy = Store(url), tmp_path / "copy"
    await store.open()
    try:
        add_run(file_of(url), 1)  # still in the -wal file
        assert main(["backup", str(copy), "--store", url]) == 0
        assert runs(copy) == [1]
        assert stat.filemode(copy.stat().st_mode) == "-rw-------"
        assert main(["restore", str(copy), "--store", url]) == 1
    finally:
        await store.close()


async def test_restore_replaces_everything_but_owner_and_mode(url: str, tmp_path: Path) -> None:
    store, copy, path = Store(url), tmp_path / "copy", file_of(url)
    await store.open()
    await store.close()
    add_run(path, 1)
    assert main(["backup", str(copy), "--store", url]) == 0
    path.chmod(0o640)
    add_run(path, 2)
    assert main(["restore", str(copy), "--store", url]) == 0
    assert (runs(path), stat.S_IMODE(path.stat().st_mode)) == ([1], 0o640)


def test_backup_ends_although_zkdash_writes_after_each_step(url: str, tmp_path: Path, monkeypatch) -> None:
    database, backup = file_of(url), tmp_path / "backup"
    steps = []

    def write_meanwhile(_file) -> None:
        steps.append(add_run(database, -1))
        assert len(steps) < 1000, "it starts again and again"

    with closing(sqlite3.connect(database)) as running:
        running.execute("PRAGMA journal_mode = WAL")
        monkeypatch.setattr("zkdash.store.backup._PAGES_PER_SYNC", 10)
        monkeypatch.setattr("zkdash.store.backup.os", SimpleNamespace(fsync=write_meanwhile, path=os.path))
        back_up(database, backup)

    assert len(steps) > 1
    with closing(sqlite3.connect(backup)) as copy:
        assert copy.execute("SELECT count(*) FROM runs WHERE started_at = -1").fetchone() == (0,)


def test_restore_creates_no_files_beside_a_backup_which_may_be_in_a_read_only_folder(url: str, tmp_path: Path) -> None:
    copy = tmp_path / "backups" / "copy"
    copy.parent.mkdir()
    copy.write_bytes(file_of(url).read_bytes())
    with closing(sqlite3.connect(copy)) as connection:
        connection.execute("PRAGMA journal_mode = WAL")  # as .backup of sqlite3 leaves it
    assert main(["restore", str(copy), "--store", url]) == 0
    assert list(copy.parent.iterdir()) == [copy]


def test_the_database_is_not_its_own_backup(url: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["restore", str(file_of(url)), "--store", url]) != 0
    assert "is the database itself" in capsys.readouterr().err


async def test_the_configuration_of_the_service_leads_to_its_database(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """systemd sets STATE_DIRECTORY only for the service, not for the shell of somebody who makes a backup."""
    config, state = tmp_path / "etc/zkdash.conf", tmp_path / "state"
    config.parent.mkdir()
    config.write_text("[zookeeper]\nservers = h\n")
    state.mkdir()
    monkeypatch.delenv("STATE_DIRECTORY", raising=False)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setattr(program, "SERVICE_CONFIG_FOLDER", config.parent)
    monkeypatch.setattr(program, "SERVICE_STATE_FOLDER", state)
    store = Store(f"sqlite:///{state}/zkdash.sqlite")
    await store.open()
    await store.close()
    assert main(["backup", str(tmp_path / "copy"), "-c", str(config)]) == 0
    assert main(["restore", str(tmp_path / "copy"), "-c", str(config)]) == 0
    assert f"Restored {state}/zkdash.sqlite" in capsys.readouterr().out


async def test_missing_folder_of_a_backup_is_named(
    url: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    store = Store(url)
    await store.open()
    await store.close()
    assert main(["backup", str(tmp_path / "backups/copy"), "--store", url]) == 1
    assert capsys.readouterr().err == f"zkdash: directory {tmp_path}/backups not found\n"


def test_restore_keeps_a_damaged_database_under_another_name(url: str, tmp_path: Path) -> None:
    path, copy = file_of(url), tmp_path / "copy"
    copy.write_bytes(path.read_bytes())
    path.write_bytes(b"no database" * 1000)
    assert main(["restore", str(copy), "--store", url]) == 0
    assert runs(path) == []
    assert Path(f"{path}.damaged").read_bytes() == b"no database" * 1000


def test_restore_ignores_the_log_of_a_deleted_database(url: str, tmp_path: Path) -> None:
    path, copy = file_of(url), tmp_path / "copy"
    copy.write_bytes(path.read_bytes())
    with closing(sqlite3.connect(path)) as connection:
        connection.execute("PRAGMA journal_mode = WAL")
        connection.execute("CREATE TABLE other (id)")
        left = Path(f"{path}-wal").read_bytes()
    path.unlink()
    Path(f"{path}-wal").write_bytes(left)
    assert main(["restore", str(copy), "--store", url]) == 0
    assert runs(path) == []


@pytest.mark.parametrize("text", [b"", b"no database", b"SQLite format 3\x00"])
def test_other_files_are_no_backups(url: str, tmp_path: Path, text: bytes, capsys: pytest.CaptureFixture[str]) -> None:
    before = file_of(url).read_bytes() if file_of(url).exists() else None
    (tmp_path / "copy").write_bytes(text)
    assert main(["restore", str(tmp_path / "copy"), "--store", url]) == 1
    assert "is not a zkdash backup" in capsys.readouterr().err
    assert (file_of(url).read_bytes() if file_of(url).exists() else None) == before


def test_postgresql_has_its_own_tools(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["backup", str(tmp_path / "copy"), "--store", "postgresql://db/zkdash"]) == 1
    assert "use pg_dump and pg_restore" in capsys.readouterr().err


def write_foreign_database(path: Path) -> None:
    with closing(sqlite3.connect(path)) as connection, connection:
        connection.execute("CREATE TABLE alembic_version (version_num)")
        connection.execute("INSERT INTO alembic_version VALUES ('0001')")
        connection.execute("CREATE TABLE orders (id)")


def test_database_of_another_program_is_neither_restored_nor_replaced_nor_backed_up(url: str, tmp_path: Path) -> None:
    foreign, own = tmp_path / "shop.sqlite", file_of(url)
    write_foreign_database(foreign)
    before = foreign.read_bytes(), own.read_bytes()

    assert main(["restore", str(foreign), "--store", url]) == 1
    assert main(["restore", str(own), "--store", f"sqlite:///{foreign}"]) == 1
    assert main(["backup", str(foreign), "--store", url]) == 1
    assert main(["backup", str(own), "--store", f"sqlite:///{foreign}"]) == 1
    assert (foreign.read_bytes(), own.read_bytes()) == before


def test_every_replaced_database_is_kept(url: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path, copy = file_of(url), tmp_path / "copy"
    path.chmod(0o600)
    assert main(["backup", str(copy), "--store", url]) == 0

    for at in (1, 2):
        add_run(path, at)
        assert main(["restore", str(copy), "--store", url]) == 0

    kept = Path(f"{path}.replaced")
    assert (runs(kept), runs(Path(f"{kept}-2")), runs(path)) == ([1], [2], [])
    assert stat.S_IMODE(kept.stat().st_mode) == 0o600
    assert f"kept as {kept}." in capsys.readouterr().out


def test_database_of_another_owner_is_restored_in_place(
    url: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: object) -> None:
        raise PermissionError

    path, copy = file_of(url), tmp_path / "copy"
    assert main(["backup", str(copy), "--store", url]) == 0
    add_run(path, 1)
    monkeypatch.setattr("os.chown", refuse)

    assert main(["restore", str(copy), "--store", url]) == 0
    assert (runs(Path(f"{path}.replaced")), runs(path)) == ([1], [])


def test_backup_replaces_only_backups_and_empty_files(
    url: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    target = tmp_path / "zkdash.conf"
    target.write_text("[zookeeper]\n")
    assert main(["backup", str(target), "--store", url]) == 1
    assert "exists and is not a zkdash backup" in capsys.readouterr().err
    assert target.read_text() == "[zookeeper]\n"

    target.write_text("")
    assert main(["backup", str(target), "--store", url]) == 0
    add_run(file_of(url), 1)
    assert main(["backup", str(target), "--store", url]) == 0
    assert runs(target) == [1]


async def test_backup_replaces_no_part_of_a_database_in_use(url: str, tmp_path: Path) -> None:
    path, copy, pipe = file_of(url), tmp_path / "copy", tmp_path / "pipe"
    assert main(["backup", str(copy), "--store", url]) == 0
    os.mkfifo(pipe)
    store = Store(url)
    await store.open()
    try:
        add_run(path, 1)
        for target in (path, f"{path}-wal", f"{path}-journal", pipe):
            assert main(["backup", str(target), "--store", url]) == 1
        assert main(["backup", str(path), "--store", f"sqlite:///{copy}"]) == 1
        assert runs(path) == [1]
    finally:
        await store.close()


@pytest.mark.gate
async def test_backup_runs_with_a_lower_priority(url, tmp_path):
    store = Store(url)
    await store.open()
    await store.close()
    script = "import os, sys; from zkdash.cli.program import main; main(sys.argv[1:]); sys.exit(os.nice(0))"

    backup = await asyncio.create_subprocess_exec(
        sys.executable, "-c", script, "backup", tmp_path / "b", "--store", url
    )

    assert await backup.wait() == min(os.nice(0) + 10, 19)


async def test_backup_works_if_its_priority_is_fixed(url, tmp_path, monkeypatch):
    store = Store(url)
    await store.open()
    await store.close()
    monkeypatch.setattr(os, "nice", mock.Mock(side_effect=PermissionError))

    assert main(["backup", str(tmp_path / "copy"), "--store", url]) == 0


# Space, and copies that are left behind


def pretend_free_space(monkeypatch, free_by_folder):
    monkeypatch.setattr("shutil.disk_usage", lambda folder: SimpleNamespace(free=free_by_folder[folder]))


@pytest.mark.parametrize(("free", "place"), [(3, "state"), (1.5, "tmp")])
def test_backup_to_standard_output_leaves_room_for_the_running_zkdash(tmp_path, monkeypatch, free, place):
    state, temporary = tmp_path / "state", tmp_path / "tmp"
    for folder in (state, temporary):
        folder.mkdir()
    database = file_of(sqlite_store(state))
    monkeypatch.setattr("tempfile.tempdir", str(temporary))
    pretend_free_space(monkeypatch, {state: free * database.stat().st_size, temporary: 1 << 40})

    with open_unnamed_backup(database, []) as copy:
        assert (Path(copy.name).is_relative_to(tmp_path / place), Path(copy.name).exists()) == (True, False)
        assert copy.read(6) == b"SQLite"


@pytest.mark.parametrize("command", ["backup", "restore"])
def test_too_little_space_is_one_line_and_changes_nothing(url, tmp_path, monkeypatch, capsys, command):
    assert main(["backup", str(tmp_path / "copy"), "--store", url]) == 0
    add_run(file_of(url), 1)
    capsys.readouterr()
    pretend_free_space(monkeypatch, {tmp_path: 1024})

    assert main([command, str(tmp_path / "copy"), "--store", url]) == 1

    (line,) = capsys.readouterr().err.splitlines()
    assert f"{tmp_path} has 1 KiB free, and needs" in line
    assert (runs(file_of(url)), runs(tmp_path / "copy")) == ([1], [])


def test_full_disk_at_standard_output_is_one_line_and_leaves_no_part(url, tmp_path, monkeypatch, capsys):
    def fill_disk(source, target):
        target.write(source.read(100_000))
        raise OSError(errno.ENOSPC, "No space left on device")

    with (tmp_path / "copy").open("w") as output, monkeypatch.context() as patched:
        patched.setattr("sys.stdout", output)
        patched.setattr("shutil.copyfileobj", fill_disk)
        assert main(["backup", "-", "--store", url]) == 1

    assert capsys.readouterr().err == "zkdash: can't write the backup to standard output: No space left on device\n"
    assert (tmp_path / "copy").read_bytes() == b""


@pytest.mark.gate
@pytest.mark.parametrize("command", ["backup", "restore"])
@pytest.mark.parametrize("stop", ["SIGTERM", "SIGKILL"])
def test_stopped_command_leaves_no_copy_and_spares_that_of_a_running_one(url, tmp_path, command, stop):
    arguments = [command, str(tmp_path / "copy"), "--store", url]
    script = (
        "import os, signal, sys; from zkdash.cli.program import main; "
        f"os.fsync = lambda _: signal.raise_signal(signal.{stop}); sys.exit(main(sys.argv[1:]))"
    )
    assert main(["backup", *arguments[1:]]) == 0

    with scratch_folder(tmp_path) as in_use:
        assert subprocess.call([sys.executable, "-c", script, *arguments]) != 0
        assert len(list(tmp_path.glob(".*"))) == (2 if stop == "SIGKILL" else 1)
        assert main(arguments) == 0
        assert list(tmp_path.glob(".*")) == [in_use]


def test_directory_that_cannot_be_entered_is_not_called_empty(url, tmp_path, monkeypatch):
    monkeypatch.setattr(Path, "stat", mock.Mock(side_effect=PermissionError(errno.EACCES, "Permission denied")))
    with pytest.raises(StartError, match="Permission denied"):
        back_up(file_of(url), tmp_path / "copy")
