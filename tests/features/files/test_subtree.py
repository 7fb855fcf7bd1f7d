"""What the scripts that restore a subtree do, and what zkdash says about them."""

from __future__ import annotations

from pathlib import Path

from tests.support.made_up_log import MadeUpLog
from zkdash.features.files.acls import READ
from zkdash.features.files.folders import find_server_files
from zkdash.features.files.subtree import write_restore_scripts
from zkdash.features.files.znodes import AclEntry


def restore(log: MadeUpLog, folder: Path, path: str, when: str | None) -> str:
    files = find_server_files(log.write_to(folder / "data"))
    return write_restore_scripts(files, when, folder / "scripts", path, "zk1:2181")


def test_backup_from_before_a_deletion_restores_all_but_ephemeral_znodes(tmp_path: Path) -> None:
    log = MadeUpLog()
    log.create("/app/key", acl=(AclEntry(READ, "sasl", "ada"),))
    log.create("/app/lock", is_ephemeral=True)

    said = restore(log, tmp_path, "/app", when=None)

    assert "the scripts expect that it has been deleted" in said
    assert "They create 2 znodes, and set the data of 0. They skip 1," in said
    assert "1 of these had their own, such as /app/key" in said


def test_deleted_ancestors_are_restored_without_their_other_children(tmp_path: Path) -> None:
    log = MadeUpLog()
    log.create("/apps/billing")
    before = log.create("/apps/shop/config")
    log.delete("/apps")

    assert "They create 3 znodes" in restore(log, tmp_path, "/apps/shop/config", hex(before))
    assert "billing" not in (tmp_path / "scripts/restore.py").read_text()


def test_overwritten_data_is_restored_without_asking_for_an_acl(tmp_path: Path) -> None:
    log = MadeUpLog()
    before = log.create("/app", b"replicas=3")
    log.set("/app", b"replicas=0")

    said = restore(log, tmp_path, "/app", hex(before))

    assert "They create 0 znodes, and set the data of 1." in said
    assert "ACL" not in said
    assert "replicas=3" in (tmp_path / "scripts/restore.py").read_text()
