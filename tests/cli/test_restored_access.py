"""What was revoked after a backup stays revoked when it's restored."""

# ruff: noqa: S608 - the statements only contain constants of this file

from __future__ import annotations

import lzma
import re
import shutil
import sqlite3
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from tests.support.builders.backups import add_run, configure_sign_in, file_of
from tests.support.services.stores import sqlite_store
from zkdash.cli.program import main
from zkdash.store.access import NO_EXPIRY

FUTURE = 1 << 50
RELEASED_STORES = sorted(Path(__file__).parents[1].glob("data/releases/*/store.sqlite.xz"))
COME_BACK = "These work again"


@pytest.fixture
def database(tmp_path: Path) -> Path:
    path = file_of(sqlite_store(tmp_path))
    add_run(path, 1)
    return path


def execute(path: Path, statement: str) -> list[Any]:
    with closing(sqlite3.connect(path)) as connection, connection:
        return connection.execute(statement).fetchall()


def add_credentials(path: Path, name: str, at: int = 5) -> None:
    """Add a token, a session and a share link of Ada, as a process that is alive at a time."""
    execute(
        path,
        "INSERT INTO tokens (id, key, name, who, groups, via, role, clusters, created_at, ends_at, used_from) "
        f"VALUES ('{name}', '{name}', '{name}', 'ada', '[\"admins\"]', 'oidc', 'admin', '[]', {at}, {FUTURE}, '')",
    )
    execute(
        path,
        "INSERT INTO sessions (id, key, who, groups, via, stamp, address, agent, created_at, seen_at, ends_at) "
        f"VALUES ('{name}', '{name}', 'ada', '[\"admins\"]', 'oidc', '', '', '', {at}, {at}, {FUTURE})",
    )
    execute(
        path,
        "INSERT INTO shares (token_hash, title, address, made_at, made_by, via, groups, expires_at, password_hash, "
        "fixed, clusters, content, revoked_by, opened) "
        f"VALUES ('{name}', '{name}', '/', {at}, 'ada', 'oidc', '[\"admins\"]', {FUTURE}, '', 1, '[]', 'page', '', 0)",
    )
    execute(path, f"UPDATE runs SET alive_at = {at} WHERE id = (SELECT max(id) FROM runs)")


def revoke(path: Path, name: str) -> None:
    execute(path, f"DELETE FROM tokens WHERE id = '{name}'")
    execute(path, f"DELETE FROM sessions WHERE id = '{name}'")
    execute(path, f"UPDATE shares SET revoked_at = 9, revoked_by = 'bob', content = '' WHERE title = '{name}'")


def find_valid(path: Path) -> list[str]:
    query = "SELECT id FROM tokens UNION ALL SELECT id FROM sessions UNION ALL SELECT title FROM shares WHERE "
    return sorted(name for (name,) in execute(path, query + "revoked_at IS NULL"))


def back_up(database: Path, name: str = "backup") -> Path:
    backup = database.with_name(name)
    assert main(["backup", str(backup), "--store", f"sqlite:///{database}"]) == 0
    return backup


def restore(backup: Path, database: Path) -> None:
    assert main(["restore", str(backup), "--store", f"sqlite:///{database}", *configure_sign_in(database.parent)]) == 0


@pytest.mark.gate
@pytest.mark.parametrize("runs_are_pruned", [False, True])
def test_revocations_and_lost_groups_are_kept(
    database: Path, runs_are_pruned: bool, capsys: pytest.CaptureFixture[str]
) -> None:
    add_credentials(database, "leaked")
    add_credentials(database, "valid")
    backup = back_up(database)
    before = backup.read_bytes()
    revoke(database, "leaked")
    for table in ("tokens", "sessions", "shares"):
        execute(database, f"UPDATE {table} SET groups = '[]'")
    add_run(database, 20)
    if runs_are_pruned:
        execute(database, "DELETE FROM runs WHERE id = 1")

    for _ in range(2):  # the second time, the first restore is what knows
        restore(backup, database)
        assert find_valid(database) == ["valid"] * 3
        output = capsys.readouterr().out
        assert "1 token, 1 session, 1 share link" in output
        assert COME_BACK not in output

    assert execute(database, "SELECT revoked_by, content FROM shares ORDER BY id") == [("bob", ""), ("", "page")]
    for table in ("tokens", "sessions", "shares"):
        assert execute(database, f"SELECT DISTINCT groups FROM {table}") == [("[]",)]
    assert backup.read_bytes() == before


@pytest.mark.gate
@pytest.mark.parametrize("is_database_new", [False, True])
def test_view_without_expiry_that_has_ended_and_been_pruned_does_not_return(database, is_database_new):
    add_credentials(database, "ended")
    add_credentials(database, "valid")
    execute(database, f"UPDATE shares SET expires_at = {NO_EXPIRY}")
    backup = back_up(database)
    execute(database, "DELETE FROM shares WHERE title = 'ended'")
    if is_database_new:  # it can't tell
        database.unlink()

    restore(backup, database)

    working = execute(database, "SELECT title FROM shares WHERE revoked_at IS NULL ORDER BY id")
    assert working == ([("ended",), ("valid",)] if is_database_new else [("valid",)])


def test_token_that_was_reassigned_keeps_the_groups_of_its_owner_in_the_backup(database: Path) -> None:
    add_credentials(database, "deploy")
    backup = back_up(database)
    execute(database, "UPDATE tokens SET who = 'root', via = 'proxy', groups = '[]'")

    restore(backup, database)

    assert execute(database, "SELECT who, groups FROM tokens") == [("ada", '["admins"]')]


@pytest.mark.gate
@pytest.mark.parametrize("replaced", ["missing", "empty", "damaged", "new", "new and started"])
def test_what_works_again_is_listed_if_the_replaced_database_cannot_tell(
    database: Path, replaced: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    add_credentials(database, "deploy")
    backup = back_up(database)
    (tmp_path / "other").mkdir()
    target = file_of(sqlite_store(tmp_path / "other"))
    if replaced == "missing":
        target.unlink()
    elif replaced == "empty":
        target.write_bytes(b"")
    elif replaced == "damaged":
        target.write_bytes(b"no database" * 1000)
    elif replaced == "new and started":
        add_run(target, 20)
        add_credentials(target, "other", at=30)

    restore(backup, target)
    assert find_valid(target) == ["deploy"] * 3
    listed = capsys.readouterr().out.partition(COME_BACK)[2]
    assert '\n  token "deploy" of ada\n  session of ada\n  share link "deploy" of ada\n' in listed


def test_another_installation_revokes_nothing_although_it_is_older_and_busier(database):
    add_credentials(database, "deploy")
    backup = back_up(database)
    revoke(database, "deploy")
    add_run(database, 20)
    for statement in ("DELETE FROM runs WHERE id = 1", "DELETE FROM shares", "UPDATE feed_identity SET namespace = ''"):
        execute(database, statement)

    restore(backup, database)
    assert find_valid(database) == ["deploy"] * 3


def test_replaced_url_stays_dead_and_former_owner_gets_no_groups_of_the_new_one(database: Path) -> None:
    add_credentials(database, "leaked")
    backup = back_up(database)
    execute(database, "UPDATE shares SET token_hash = 'new', made_by = 'root', groups = '[\"owners\"]'")

    restore(backup, database)

    assert execute(database, "SELECT token_hash, made_by, groups FROM shares") == [("new", "ada", '["admins"]')]


def test_damaged_table_costs_only_its_own_revocations(database: Path, capsys: pytest.CaptureFixture[str]) -> None:
    add_credentials(database, "leaked")
    backup = back_up(database)
    revoke(database, "leaked")
    ((page, page_size),) = execute(
        database, "SELECT rootpage, page_size FROM sqlite_master, pragma_page_size WHERE name = 'tokens'"
    )
    with database.open("r+b") as file:
        file.seek((page - 1) * page_size)
        file.write(b"\xff" * page_size)

    restore(backup, database)
    assert find_valid(database) == ["leaked"]
    assert 'token "leaked" of ada' in capsys.readouterr().out.partition(COME_BACK)[2]


def test_undoing_a_restore_brings_back_newer_credentials_but_not_those_revoked_since(database: Path) -> None:
    add_credentials(database, "old")
    backup = back_up(database)
    add_credentials(database, "new", at=10)
    restore(backup, database)
    add_run(database, 20)
    revoke(database, "old")

    restore(Path(f"{database}.replaced"), database)
    assert find_valid(database) == ["new"] * 3


@pytest.mark.gate
@pytest.mark.parametrize("released", RELEASED_STORES, ids=lambda path: path.parent.name)
def test_backup_of_a_release_is_restored_with_later_revocations(released: Path, tmp_path: Path) -> None:
    backup = tmp_path / "backup"
    backup.write_bytes(lzma.decompress(released.read_bytes()))
    database = Path(shutil.copy(backup, tmp_path / "zkdash.sqlite"))
    assert execute(database, "SELECT id FROM tokens")
    execute(database, "DELETE FROM tokens")
    execute(database, "UPDATE shares SET revoked_at = 9")
    sessions = execute(database, "SELECT * FROM sessions")

    restore(backup, database)
    assert execute(database, "SELECT id FROM tokens UNION SELECT id FROM shares WHERE revoked_at IS NULL") == []
    assert execute(database, "SELECT * FROM sessions") == sessions
    back_up(database)  # the release's backup may be replaced


# Silences and maintenance

STAY_ENDED = "stay that way:\n"
AFTER_LIST = "To undo this restore"
MUTE_AGAIN = "Check them on /alerts/silences:\n"


def add_maintenance(path: Path, reason: str, at: int = 5, ends_at: int | None = FUTURE, source: str = "page") -> None:
    window = "" if ends_at else "Sun 02:00-04:00 UTC"
    execute(
        path,
        'INSERT INTO silences (name, matchers, starts_at, ends_at, "window", reason, author, source, created_at, '
        f"ended_by, is_maintenance) VALUES ('', '{{}}', {at}, {ends_at or 'NULL'}, '{window}', '{reason}', 'ada', "
        f"'{source}', {at}, '', 1)",
    )
    execute(path, f"UPDATE runs SET alive_at = {at} WHERE id = (SELECT max(id) FROM runs)")


def find_muting(path: Path, at: int) -> list[str]:
    is_active = f"ended_at IS NULL AND starts_at <= {at} AND coalesce(ends_at > {at}, 1)"
    return [reason for (reason,) in execute(path, f"SELECT reason FROM silences WHERE {is_active} ORDER BY id")]


@pytest.mark.gate
@pytest.mark.parametrize("ends_at", [FUTURE, None], ids=["once", "recurring"])
@pytest.mark.parametrize(
    ("change", "mutes_before"),
    [
        ("UPDATE silences SET ended_at = 9, ended_by = 'bob'", False),
        ("UPDATE silences SET ends_at = 9, changed_at = 8", False),
        (f"UPDATE silences SET ends_at = {FUTURE - 1}, changed_at = 8", True),
        ("DELETE FROM silences", False),
    ],
    ids=["ended", "shortened and over", "shortened", "pruned"],
)
def test_ended_maintenance_stays_ended_and_others_still_apply(database, ends_at, change, mutes_before, capsys):
    add_maintenance(database, "done", ends_at=ends_at)
    add_maintenance(database, "needed", ends_at=ends_at)
    backup = back_up(database)
    execute(database, f"{change} WHERE reason = 'done'")

    for _ in range(2):
        restore(backup, database)
        assert find_muting(database, FUTURE - 1) == ["needed"]
        assert ("done" in find_muting(database, FUTURE - 2)) is mutes_before
        assert f'{STAY_ENDED}  maintenance "done"\n{AFTER_LIST}' in capsys.readouterr().out


@pytest.mark.parametrize(
    "edit",
    [f"starts_at = {FUTURE}, ends_at = {FUTURE + 9}", 'matchers = \'{"clusters": ["b"]}\'', "\"window\" = 'Mon'"],
)
def test_moved_maintenance_does_not_mute_what_it_first_covered(database, edit, capsys):
    add_maintenance(database, "moved")
    backup = back_up(database)
    execute(database, f"UPDATE silences SET {edit}, changed_at = 8")

    restore(backup, database)
    assert find_muting(database, FUTURE - 1) == []
    assert 'Create them again:\n  maintenance "moved"' in capsys.readouterr().out


def test_renamed_extended_and_configured_silences_are_restored_as_they_were(database, capsys):
    for reason in ("renamed", "extended"):
        add_maintenance(database, reason)
    add_maintenance(database, "configured", source="config")
    backup = back_up(database)
    execute(database, 'UPDATE silences SET matchers = \'{"clusters": ["b"]}\' WHERE id = 1')
    execute(database, f"UPDATE silences SET ends_at = {FUTURE + 9}, changed_at = 8 WHERE id = 2")
    execute(database, "UPDATE silences SET ended_at = 9 WHERE id = 3")

    restore(backup, database)
    assert execute(database, "SELECT * FROM silences") == execute(backup, "SELECT * FROM silences")

    restore(Path(f"{database}.replaced"), database)
    assert find_muting(database, FUTURE) == ["extended"]
    assert "These" not in capsys.readouterr().out


def test_end_of_another_silence_with_the_same_id_is_not_taken_over(database):
    backup = back_up(database)
    add_maintenance(database, "needed")
    restore(backup, database)
    add_run(database, 20)
    add_maintenance(database, "other", at=30)
    execute(database, "UPDATE silences SET ended_at = 40 WHERE id = 1")

    restore(Path(f"{database}.replaced"), database)
    assert find_muting(database, 50) == ["needed"]


@pytest.mark.gate
@pytest.mark.parametrize("replaced", ["missing", "damaged", "new", "damaged table"])
def test_silences_are_listed_if_the_replaced_database_cannot_tell(database, replaced, tmp_path, capsys):
    add_maintenance(database, "unknown")
    add_maintenance(database, "expired", ends_at=9)
    backup = back_up(database)
    (tmp_path / "other").mkdir()
    target = file_of(sqlite_store(tmp_path / "other"))
    if replaced == "missing":
        target.unlink()
    elif replaced == "damaged":
        target.write_bytes(b"no database" * 1000)
    elif replaced == "damaged table":
        target = database
        ((page, size),) = execute(
            target, "SELECT rootpage, page_size FROM sqlite_master, pragma_page_size WHERE name = 'silences'"
        )
        with target.open("r+b") as file:
            file.seek((page - 1) * size)
            file.write(b"\xff" * size)

    restore(backup, target)
    assert find_muting(target, 50) == ["unknown"]
    assert re.search(f'{MUTE_AGAIN}  maintenance "unknown"\n[^ ]', capsys.readouterr().out)


@pytest.mark.gate
@pytest.mark.parametrize("released", RELEASED_STORES, ids=lambda path: path.parent.name)
def test_silence_in_the_backup_of_a_release_stays_shortened(released, tmp_path, capsys):
    backup = tmp_path / "backup"
    backup.write_bytes(lzma.decompress(released.read_bytes()))
    execute(backup, f"UPDATE silences SET ends_at = {FUTURE} WHERE id = 2")
    database = Path(shutil.copy(backup, tmp_path / "zkdash.sqlite"))
    if not execute(database, "SELECT 1 FROM pragma_table_info('silences') WHERE name = 'changed_at'"):
        execute(database, "ALTER TABLE silences ADD COLUMN changed_at")
    execute(database, f"UPDATE silences SET ends_at = {FUTURE - 1}, changed_at = {FUTURE - 9} WHERE id = 2")

    for _ in range(2):
        restore(backup, database)
        assert execute(database, "SELECT ends_at, ended_at FROM silences WHERE id = 2") == [(FUTURE - 1, None)]
        assert f'{STAY_ENDED}  silence "new kernels"\n{AFTER_LIST}' in capsys.readouterr().out
