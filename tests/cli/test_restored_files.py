"""After a restore, zkdash has what the backup had, minus the access that was taken away since."""

from __future__ import annotations

import os
import shlex
import shutil
import subprocess
import time

import pytest

from tests.cli.test_setup import URL, list_roles, machine  # noqa: F401 - a fixture
from zkdash.access.passwords import hash_password
from zkdash.cli.program import main
from zkdash.config.people import load_users

SAVED = "# Format 1\n[zookeeper:prod]\nservers = zk1:2181\n[alert:hook]\nurl = https://hooks.example.com/lost\n"
DENIAL = "[grant:no-secrets]\nusers = *\nrole = none\npaths = /secrets\n\n"
NAMES = ("zkdash.saved.ini", "zkdash.users", "zkdash.setup.crt", "zkdash.setup.key", "zkdash.sign-in.ini")
EVERYBODY = {"admin": {"ada", "bob"}, "operator": {"eve"}, "viewer": {"ada", "bob", "eve"}}


class Team:
    """An installation with three users, a cluster and a receiver, and its backup."""

    def __init__(self, machine, backup):  # noqa: F811 - the imported fixture
        self.machine, self.backup, self.run = machine, backup, machine.run
        self.folder, self.users = machine.folder, machine.folder / "zkdash.users"
        machine.set_up()
        self.run("user", "add", "bob", "--role", "admin")
        self.run("user", "add", "eve", "--role", "operator")
        (self.folder / "zkdash.saved.ini").write_text(SAVED)
        for name in NAMES:
            os.utime(self.folder / name, (time.time() - 60,) * 2)
        self.run("backup", str(backup))
        self.backed_up = self.read_files()

    def restore(self, *more, code=0):
        return self.run("restore", str(self.backup), *more, code=code)

    def read_files(self):
        return {name: (self.folder / name).read_bytes() for name in NAMES if (self.folder / name).exists()}

    def remove(self, pattern):
        for file in set(self.folder.glob(pattern)) - {self.machine.conf}:
            file.unlink()

    def edit(self, name, old, new):
        file = self.folder / name
        assert old in file.read_text()
        file.write_text(file.read_text().replace(old, new))

    def get_hash(self, name):
        return load_users(self.users)[name].hash

    def remove_by_hand(self, name):
        lines = self.users.read_text().splitlines(keepends=True)
        self.users.write_text("".join(line for line in lines if not line.startswith(name)))

    def list_roles(self):
        return list_roles(self.machine.start())


@pytest.fixture
def team(machine, tmp_path_factory):  # noqa: F811 - the imported fixture
    return Team(machine, tmp_path_factory.mktemp("backups") / "backup")


def move(team, place):
    """Leave what a place has before the restore."""
    if place != "same machine":
        team.remove("zkdash.*")
        team.run("setup", "ada", "--url", "https://other.example.com:2180")
    if place == "another installation":
        for command in ("add bob", "add eve", "remove eve", "add zoe --role admin", "password ada"):
            team.run("user", *command.split())
        team.edit("zkdash.sign-in.ini", "[access]", f"{DENIAL}[access]")
        (team.folder / "zkdash.saved.ini").write_text("[zookeeper:trial]\nservers = zk9:2181\n")


def undo(output):
    lines = output.partition("while zkdash is stopped:\n")[2].splitlines()
    for command in (shlex.split(line) for line in lines if line.startswith("  ")):
        assert (main(command[1:]) if command[0] == "zkdash" else subprocess.call(command)) == 0


def spoil(file, state):
    content = file.read_bytes()
    match state:
        case "missing":
            file.unlink()
        case "empty":
            file.write_bytes(b"")
        case "cut off":
            file.write_bytes(content[:-9])
        case "overwritten":
            file.write_bytes(b"\xff\x00" + content)
        case "older":
            file.write_bytes(b"".join(content.splitlines(keepends=True)[:-1]))
            os.utime(file, (0, 0))
        case "newer":
            file.write_bytes(content + b"# later\n")


@pytest.mark.parametrize("state", ["missing", "empty", "cut off", "overwritten", "older", "newer"])
@pytest.mark.parametrize("place", ["same machine", "new machine", "another installation"])
@pytest.mark.parametrize(
    "names",
    [
        pytest.param(NAMES, id="all", marks=pytest.mark.gate),
        *(pytest.param([name], id=name, marks=pytest.mark.long) for name in NAMES),
    ],
)
def test_files_are_those_of_the_backup_and_every_replaced_one_is_kept(team, place, names, state):
    move(team, place)
    for name in names:
        spoil(team.folder / name, state)
    before = team.read_files()

    output = team.restore()

    assert team.read_files() == team.backed_up
    replaced = {name: content for name, content in before.items() if content != team.backed_up[name]}
    assert {name: (team.folder / f"{name}.replaced").read_bytes() for name in replaced} == replaced
    assert all(f"kept as {name}.replaced" in output for name in replaced)
    assert "zkdash now has 1 cluster, 1 receiver and 3 users." in output
    assert team.list_roles() == EVERYBODY


@pytest.mark.parametrize("lost", ["nothing", "zkdash.users", "zkdash.sqlite*"])
@pytest.mark.gate
def test_removed_users_lowered_roles_and_old_passwords_do_not_return(team, lost):
    old_hash = team.get_hash("eve")
    for command in ("remove bob", "role eve viewer", "password eve", "add zoe"):
        team.run("user", *command.split())
    new_hash = team.get_hash("eve")
    team.remove(lost)

    for _ in range(2):
        output = team.restore()
        assert "Removed after the backup, and still removed: bob." in output
        assert team.list_roles() == {"admin": {"ada"}, "viewer": {"ada", "eve"}}
        assert team.get_hash("eve") != old_hash
        assert (team.get_hash("eve") == new_hash) is (lost != "zkdash.users")


@pytest.mark.gate
def test_old_copy_of_the_users_file_brings_nobody_back(team):
    old_hash = team.get_hash("eve")
    for command in ("remove bob", "role eve viewer", "password eve"):
        team.run("user", *command.split())
    team.users.write_bytes(team.backed_up["zkdash.users"])

    assert "the audit log doesn't" not in team.restore()

    assert team.list_roles() == {"admin": {"ada"}, "viewer": {"ada", "eve"}}
    assert team.get_hash("eve") != old_hash


@pytest.mark.gate
def test_users_file_without_its_last_line_gets_advice_that_works(team):
    team.run("user", "remove", "bob")
    team.remove_by_hand("eve")

    output = team.restore()

    assert "the audit log doesn't: eve. If that file was cut off" in output
    undo(output)
    team.remove("zkdash.users")
    team.restore()
    assert set(load_users(team.users)) == {"ada", "eve"}


@pytest.mark.gate
def test_link_of_a_removed_user_is_not_said_to_work_again(team):
    for name in ("bob", "eve"):
        team.machine.add_link(name)
        team.machine.sql("UPDATE shares SET made_by = title, via = 'basic'")
    team.run("backup", str(team.backup))
    team.run("user", "remove", "bob")
    team.remove("zkdash.sqlite*")

    output = team.restore()

    assert ('link "bob"' in output, 'link "eve"' in output) == (False, True)


@pytest.mark.gate
def test_password_that_setup_has_replaced_does_not_return(team):
    old_hashes = team.get_hash("ada"), team.get_hash("bob")
    team.machine.set_up()
    team.run("setup", "bob", typed="\n")
    team.remove("zkdash.users")

    assert "need a new password, because they got one after the backup, and it's lost: ada." in team.restore()
    assert (team.get_hash("ada") == old_hashes[0], team.get_hash("bob") == old_hashes[1]) == (False, True)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.gate
def test_edits_by_hand_count_too(team, encoding):
    team.remove_by_hand("bob")
    team.edit("zkdash.users", "role:operator", "contractors")
    team.edit("zkdash.users", team.get_hash("ada"), hash_password("another horse"))
    team.edit("zkdash.sign-in.ini", "[access]", f"{DENIAL}[access]")
    team.edit("zkdash.sign-in.ini", URL, "https://typo.example.com")
    users = load_users(team.users)
    for file in (team.users, team.machine.sign_in):
        file.write_text(file.read_text(), encoding=encoding, newline="\r\n")

    team.restore()

    config = team.machine.start()
    assert load_users(team.users) == users
    assert ("no-secrets" in [grant.name for grant in config.access.grants], config.web.public_url) == (True, URL)


@pytest.mark.gate
def test_admin_whom_setup_has_promoted_again_stays_one(team):
    team.run("user", "role", "bob", "viewer")
    team.run("setup", "bob", typed="\n")
    team.restore()
    assert team.list_roles() == EVERYBODY


@pytest.mark.gate
def test_access_that_was_given_since_goes(team):
    team.run("user", "role", "eve", "admin")
    team.run("user", "add", "zoe")
    assert "aren't in the backup, and can no longer sign in: zoe." in team.restore()
    assert team.list_roles() == EVERYBODY


@pytest.mark.gate
def test_users_file_that_setup_has_begun_anew_removes_nobody(team):
    team.remove("zkdash.users")
    team.machine.set_up()
    new_hash = team.get_hash("ada")

    team.restore()

    assert (team.list_roles(), team.get_hash("ada")) == (EVERYBODY, new_hash)


@pytest.mark.gate
def test_later_backup_gives_back_whom_an_earlier_one_lacked(team):
    later = team.backup.with_name("later")
    team.run("user", "add", "zoe")
    team.run("backup", str(later))
    team.run("user", "remove", "bob")

    team.restore()
    team.run("restore", str(later))

    assert set(load_users(team.users)) == {"ada", "eve", "zoe"}


@pytest.mark.gate
def test_admin_whom_the_backups_grant_names_stays_one_after_setup_has_made_a_group(team):
    team.edit("zkdash.users", ":role:admin", "")
    team.edit("zkdash.sign-in.ini", "groups = role:admin", "users = ada")
    team.run("backup", str(team.backup))
    team.run("setup", "ada", typed="\n")

    team.restore()

    assert team.list_roles()["admin"] == {"ada"}


@pytest.mark.parametrize("place", ["same machine", "another installation"])
@pytest.mark.gate
def test_printed_commands_undo_a_restore(team, place):
    move(team, place)
    team.run("user", "add", "dan")
    team.remove("zkdash.saved.ini")
    before = team.read_files(), team.machine.sql("SELECT * FROM audit")

    undo(team.restore())

    assert (team.read_files(), team.machine.sql("SELECT * FROM audit")) == before


@pytest.mark.gate
def test_restore_fails_if_nobody_could_sign_in(team):
    for command in ("remove bob", "remove eve", "password ada"):
        team.run("user", *command.split())
    team.remove("zkdash.users")

    output = team.restore(code=1)

    assert ("nobody could sign in" in output, "Start zkdash" in output) == (True, False)
    team.machine.set_up()
    assert team.list_roles()["admin"] == {"ada"}


@pytest.mark.parametrize("name", ["zkdash.saved.ini", "zkdash.users", "zkdash.setup.key", "zkdash.sign-in.ini"])
@pytest.mark.gate
def test_restore_fails_if_the_backup_itself_has_a_damaged_file(team, name):
    (team.folder / name).write_text("damaged\n")
    team.run("backup", str(team.backup))
    (team.folder / name).write_bytes(team.backed_up[name])

    output = team.restore(code=1)

    assert ("the backup is restored, but" in output, "To undo" in output) == (True, True)


@pytest.mark.gate
def test_clusters_of_the_command_line_count_for_the_check(team):
    team.machine.conf.write_text("[alert:ops]\nurl = https://hooks.example.com/ops\nclusters = test\n")
    assert "zkdash wouldn't start" in team.restore(code=1)
    assert "2 clusters, 2 receivers" in team.restore("test=zk2:2181")


@pytest.mark.parametrize(("lost", "code"), [("nothing", 0), ("zkdash.sign-in.ini", 1)])
@pytest.mark.gate
def test_backup_from_before_setup_never_turns_sign_in_off(machine, lost, code):  # noqa: F811 - the imported fixture
    backup, saved = machine.folder / "backup", machine.folder / "zkdash.saved.ini"
    machine.start()
    machine.run("backup", str(backup))
    machine.set_up()
    saved.write_text(SAVED)
    (machine.folder / lost).unlink(missing_ok=True)

    machine.run("restore", str(backup), code=code)

    assert (machine.needs_sign_in, "prod" in saved.read_text()) == (True, False)


@pytest.mark.gate
def test_bare_database_says_what_it_lacks_and_changes_no_file(team):
    shutil.copy(team.folder / "zkdash.sqlite", team.backup)
    assert "only a database, without clusters, receivers or users" in team.restore()
    assert team.read_files() == team.backed_up

    team.remove("zkdash.*")
    assert "zkdash.sign-in.ini is missing" in team.restore(code=1)


@pytest.mark.gate
def test_backup_brings_sign_in_to_a_database_of_another_name(team, tmp_path_factory):
    team.edit("zkdash.sign-in.ini", "zkdash.users", "zkdash.users  # ours")
    assert "has secrets. Only its owner can read it." in team.run("backup", str(team.backup))
    folder = tmp_path_factory.mktemp("other") / "state"
    url = f"sqlite:///{folder}/other.db"

    assert "as they did at the time of the backup: ada, bob, eve. If one has left" in team.restore("--store", url)

    config = team.machine.load(store_url=url)
    assert (list_roles(config), config.web.cert) == (EVERYBODY, folder / "other.setup.crt")
    assert {file.stat().st_mode & 0o077 for file in folder.iterdir()} == {0}
    assert b"PRIVATE KEY" not in (folder / "other.db").read_bytes()


@pytest.mark.gate
def test_certificate_of_another_program_is_not_overwritten(team):
    move(team, "new machine")
    for name in ("zkdash.setup.crt", "zkdash.setup.key"):
        (team.folder / name).symlink_to((team.folder / name).rename(team.backup.with_name(name)))
    key = team.read_files()["zkdash.setup.key"]

    team.restore()

    assert team.read_files()["zkdash.setup.key"] == key != team.backed_up["zkdash.setup.key"]


@pytest.mark.gate
def test_key_that_cannot_be_read_fails_a_backup_and_is_repaired_by_a_restore(team):
    key = team.folder / "zkdash.setup.key"
    key.unlink()
    key.symlink_to("/nowhere/key")

    assert f"can't read {key}" in team.run("backup", str(team.backup), code=1)
    team.restore()
    assert team.read_files() == team.backed_up


@pytest.mark.gate
def test_restore_that_failed_at_a_file_still_knows_the_removals(team, monkeypatch):
    team.run("user", "remove", "bob")
    team.remove("zkdash.users")
    with monkeypatch.context() as full_disk:
        full_disk.setattr("zkdash.cli.restore_files.write_file", lambda *_, **__: os.write(-1, b""))
        assert "run this command again" in team.restore(code=1)

    team.restore()

    assert set(load_users(team.users)) == {"ada", "eve"}
