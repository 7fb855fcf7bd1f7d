"""Cases of replaying and writing a tree that the files of the tests' server don't have."""

from __future__ import annotations

import io
from pathlib import Path

from tests.support.builders.made_up_log import SESSION, MadeUpLog
from zkdash.features.files.archive import Archive
from zkdash.features.files.folders import find_server_files
from zkdash.features.files.snapshots import Snapshot, SnapshotDigest
from zkdash.features.files.transactions import Transaction, TransactionKind
from zkdash.features.files.tree import Tree
from zkdash.features.files.writer import write_snapshot
from zkdash.features.files.znodes import AclEntry


def replay(log: MadeUpLog, folder: Path) -> Tree:
    return Archive(find_server_files(log.write_to(folder))).last_moment().tree


def write_and_read(tree: Tree) -> Tree:
    file = io.BytesIO()
    write_snapshot(tree, file, members=b"")
    return Tree(Snapshot(file.getvalue(), tree.zxid))


def test_closed_session_of_an_old_server_takes_only_the_znodes_that_it_still_owns(tmp_path: Path) -> None:
    log = MadeUpLog(has_digests=False)
    log.create("/jobs/member", is_ephemeral=True)
    log.create("/jobs/leader", is_ephemeral=True)
    log.delete("/jobs/leader")
    log.session = SESSION + 1
    log.create("/jobs/leader", is_ephemeral=True)
    log.session = SESSION
    log.close_session()

    assert replay(log, tmp_path).children("/jobs") == ["leader"]


def test_new_acl_replaces_none_of_a_snapshot_whose_numbers_have_gaps(tmp_path: Path) -> None:
    old_acl, new_acl = (AclEntry(1, "ip", "10.0.0.1"),), (AclEntry(1, "ip", "10.0.0.2"),)
    log = MadeUpLog()
    log.create("/old", acl=old_acl)
    log.create("/new")
    tree = replay(log, tmp_path)
    tree.snapshot.acls[2] = old_acl  # servers drop the numbers of ACLs that are no longer used
    tree = write_and_read(tree)

    tree.changed["/new"] = tree.get("/new")._replace(acl=new_acl)
    written = write_and_read(tree)

    assert (written.get("/old").acl, written.get("/new").acl) == (old_acl, new_acl)


def test_snapshot_confirms_the_failed_transaction_that_its_digest_is_from(tmp_path):
    log = MadeUpLog()
    log.create("/a")
    snapshot = write_and_read(replay(log, tmp_path)).snapshot
    snapshot.recorded_digest = SnapshotDigest(snapshot.zxid + 1, snapshot.recorded_digest.value)
    tree = Tree(snapshot)

    tree.apply(
        Transaction(
            snapshot.zxid + 1,
            0,
            SESSION,
            TransactionKind.FAILED,
            writes=(),
            digest=None,
            timeout_ms=0,
            omits_ephemerals=False,
        )
    )

    assert tree.is_confirmed
