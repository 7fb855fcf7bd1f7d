"""What the scripts that restore a subtree do, and what zkdash says about them."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.builders.made_up_log import MadeUpLog
from tests.support.servers.server_files import connect, make_server
from zkdash.features.files.acls import READ
from zkdash.features.files.folders import find_server_files
from zkdash.features.files.subtree import write_restore_scripts
from zkdash.features.files.subtree_scripts import MAX_ARGUMENT_BYTES, WantedZnode, build_shell_script
from zkdash.features.files.znodes import AclEntry

ZKCLI_FOLDER = "/usr/share/zookeeper/bin"


def restore(log: MadeUpLog, folder: Path, path: str, when: str | None) -> str:
    files = find_server_files(log.write_to(folder / "data"))
    return write_restore_scripts(files, when, folder / "scripts", path, "zk1:2181")


def test_backup_from_before_a_deletion_restores_all_but_ephemeral_znodes(tmp_path: Path) -> None:
    log = MadeUpLog()
    log.create("/app/key", acl=(AclEntry(READ, "sasl", "ada"),))
    log.create("/app/lock", is_ephemeral=True)

    said = restore(log, tmp_path, "/app", when=None)

    assert "To be restored:          2 persistent znodes" in said
    assert "/app/lock" not in (tmp_path / "scripts/restore.py").read_text()
    assert "1 of these had their own, such as /app/key" in said


def test_deleted_ancestors_are_restored_without_their_other_children(tmp_path: Path) -> None:
    log = MadeUpLog()
    log.create("/apps/billing")
    before = log.create("/apps/shop/config")
    log.delete("/apps")

    restore(log, tmp_path, "/apps/shop/config", hex(before))

    assert "create_if_missing('/apps'," in (tmp_path / "scripts/restore.py").read_text()
    assert "billing" not in (tmp_path / "scripts/restore.py").read_text()


@pytest.mark.parametrize("ending", ["files end", "root deleted", "root recreated"])
def test_moment_in_a_deletion_among_other_writers_gets_a_warning(tmp_path: Path, ending: str) -> None:
    log = MadeUpLog()
    for number in range(20):
        before = log.create(f"/app/{number}")
    for number in range(20):
        log.delete(f"/app/{number}")
        log.session += 1
        middle = log.create(f"/other/{number}")
    if ending != "files end":
        log.delete("/app")
    if ending == "root recreated":
        log.create("/app")

    said = restore(log, tmp_path, "/app", hex(middle))

    assert "Warning: 20 of 21 znodes in /app had already been deleted" in said
    assert f"use --at {before:#x}." in said


def test_old_deletions_and_released_locks_get_no_warning(tmp_path: Path) -> None:
    log = MadeUpLog()
    log.create("/app/old")
    log.delete("/app/old")
    log.time += 3_600_000
    log.create("/app/lock", is_ephemeral=True)
    log.delete("/app/lock")

    assert "Warning" not in restore(log, tmp_path, "/app", when=None)


@pytest.mark.zookeeper
class TestOnARealServer:
    """The backup has /app/config with the child a, and after the wanted moment a bad write to that child."""

    @pytest.fixture
    def client(self, tmp_path):
        with make_server(tmp_path / "server") as server, connect(server.address) as client:
            client.create("/app/config", b"root", makepath=True)
            client.create("/app/config/a", b"it's good")
            moment = client.last_zxid
            client.set("/app/config/a", b"bad")
            backup = find_server_files(shutil.copytree(server.data_folder, tmp_path / "backup"))
            write_restore_scripts(backup, hex(moment), tmp_path, "/app/config", server.address)
            yield client

    def run(self, script, *, has_acl=True, overwrites=False, zkcli_folder=ZKCLI_FOLDER):
        text = script.read_text().replace("OVERWRITE = False", f"OVERWRITE = {overwrites}")
        environment = os.environ | {"PATH": f"{zkcli_folder}:{os.environ['PATH']}", "LC_ALL": "C"}
        environment["CLIENT_JVMFLAGS"] = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"
        if has_acl:
            text = text.replace("ACL = None", "ACL = OPEN_ACL_UNSAFE")
            environment["ACL"] = "world:anyone:cdrwa"
        edited = script.with_stem("edited")
        edited.write_text(text)
        program = "sh" if script.suffix == ".sh" else sys.executable
        return subprocess.run([program, edited], env=environment, capture_output=True, text=True, check=False)

    @pytest.mark.parametrize("name", ["restore.py", "restore.sh"])
    def test_write_is_undone_without_asking_for_an_acl(self, client, tmp_path, name):
        assert self.run(tmp_path / name, has_acl=False).returncode == 0
        assert client.get("/app/config/a")[0] == b"it's good"

    @pytest.mark.parametrize("name", ["restore.py", "restore.sh"])
    def test_subtree_and_its_parent_are_created_once_an_acl_is_chosen(self, client, tmp_path, name):
        client.delete("/app", recursive=True)

        assert "Choose the ACL" in self.run(tmp_path / name, has_acl=False).stderr
        assert self.run(tmp_path / name).returncode == 0
        assert client.get("/app/config/a")[0] == b"it's good"

    def test_recreated_root_is_filled_and_a_second_run_succeeds(self, client, tmp_path):
        client.delete("/app/config", recursive=True)
        client.create("/app/config")

        assert self.run(tmp_path / "restore.py").returncode == 0
        assert self.run(tmp_path / "restore.py").returncode == 0
        assert client.get("/app/config")[0] == b"root"
        assert client.get_children("/app/config") == ["a"]

    def test_newer_data_is_only_replaced_on_request(self, client, tmp_path):
        client.set("/app/config/a", b"newer")

        assert "'/app/config/a' has newer data" in self.run(tmp_path / "restore.py").stderr
        assert client.get("/app/config/a")[0] == b"newer"

        assert self.run(tmp_path / "restore.py", overwrites=True).returncode == 0
        assert client.get("/app/config/a")[0] == b"it's good"

    @pytest.mark.parametrize("name", ["restore.py", "restore.sh"])
    def test_recreated_znode_with_the_version_of_the_bad_write_is_kept(self, client, tmp_path, name):
        client.delete("/app/config/a")
        client.create("/app/config/a")
        client.set("/app/config/a", b"newer")

        assert self.run(tmp_path / name).returncode == 1
        assert client.get("/app/config/a")[0] == b"newer"

    def write_shell_script(self, client, folder, data_by_path, undone_mzxid=None):
        znodes = [
            WantedZnode(path, data, is_ancestor=False, undone_mzxid=undone_mzxid) for path, data in data_by_path.items()
        ]
        host, port = client.hosts[0]
        script = folder / "restore.sh"
        script.write_text(build_shell_script(znodes, f"{host}:{port}"))
        return script

    @pytest.mark.parametrize("data", [b"", "größe [*]".encode()])
    def test_shell_script_succeeds_again_after_an_undo(self, client, tmp_path, data):
        path = "/app/config/a"
        script = self.write_shell_script(client, tmp_path, {path: data}, undone_mzxid=client.exists(path).mzxid)

        assert self.run(script).returncode == 0
        assert self.run(script).returncode == 0
        assert client.get(path)[0] == data

    @pytest.mark.parametrize("newer", [b"it's GOOD", b"it's good\nand more"])
    def test_shell_script_keeps_newer_data_and_fails(self, client, tmp_path, newer):
        client.set("/app/config/a", newer)

        assert self.run(tmp_path / "restore.sh").returncode == 1
        assert client.get("/app/config/a")[0] == newer

    @pytest.mark.parametrize(("path", "text"), [("/größe", "size"), ("/size", "größe 大 🙂")])
    def test_shell_script_writes_utf_8_in_an_ascii_locale(self, client, tmp_path, path, text):
        script = self.write_shell_script(client, tmp_path, {path: text.encode()})

        assert self.run(script).returncode == 0
        assert client.get(path)[0] == text.encode()

    def test_shell_script_changes_nothing_if_zkcli_cannot_use_utf_8(self, client, tmp_path):
        script = self.write_shell_script(client, tmp_path, {"/first": b"ascii", "/second": "größe".encode()})
        wrapper = tmp_path / "zkCli.sh"
        wrapper.write_text(f'#!/bin/sh\nLC_ALL=C exec {ZKCLI_FOLDER}/zkCli.sh "$@"\n')
        wrapper.chmod(0o700)

        result = self.run(script, zkcli_folder=tmp_path)

        assert result.returncode == 1
        assert "Nothing was changed" in result.stderr
        assert not client.exists("/first")

    def test_shell_script_skips_large_data_and_restores_the_rest(self, client, tmp_path):
        too_large = b"x" * 128 * 1024
        largest = b"x" * MAX_ARGUMENT_BYTES
        data_by_path = {"/leaf": too_large, "/parent": too_large, "/parent/child": largest}

        result = self.run(self.write_shell_script(client, tmp_path, data_by_path))

        assert result.returncode == 1
        assert "/leaf was not restored" in result.stderr
        assert "/parent was not restored" in result.stderr
        assert not client.exists("/leaf")
        assert client.get("/parent")[0] == b""
        assert client.get("/parent/child")[0] == largest
