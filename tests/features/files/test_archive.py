"""Each moment in the files of a real server is what a client read from it, or isn't known."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.servers.server_files import (
    Recording,
    damage,
    record_files,
    to_seen_znodes,
)
from zkdash.features.files.archive import Archive
from zkdash.features.files.errors import MomentNotKnown
from zkdash.features.files.folders import find_server_files
from zkdash.features.files.snapshots import SnapshotDigest, read_snapshot
from zkdash.features.files.transactions import Operation, TransactionKind
from zkdash.features.files.tree import Tree

pytestmark = pytest.mark.zookeeper

DEBIAN_JNI = ":".join(map(str, Path("/usr/lib").glob("*/jni")))
"""Debian's jar of Snappy has its library there, where only Debian's own Java looks."""


def open_archive(folder: Path) -> Archive:
    return Archive(find_server_files(folder))


def check_all_moments(recording: Recording) -> None:
    archive = open_archive(recording.folder)
    for name, view in recording.moments.items():
        moment = archive.moment_at(view.zxid)
        assert to_seen_znodes(moment.tree) == view.znodes, name
        assert moment.is_confirmed == (recording.version >= (3, 6)), name
        assert moment.tree.count_descendants("/") == len(list(moment.tree.walk())) - 1


@pytest.mark.gate
def test_each_moment_is_what_a_client_read(recording: Recording) -> None:
    check_all_moments(recording)


@pytest.mark.parametrize(
    ("properties", "suffix"),
    [
        ({"zookeeper.snapshot.compression.method": "gz", "file.encoding": "US-ASCII"}, ".gz"),
        ({"zookeeper.snapshot.compression.method": "snappy", "java.library.path": DEBIAN_JNI}, ".snappy"),
    ],
)
def test_compressed_snapshots_and_digests_in_ascii(tmp_path: Path, properties: dict[str, str], suffix: str) -> None:
    recording = record_files(tmp_path, acl_count=250, **properties)

    check_all_moments(recording)
    if recording.version >= (3, 6):
        assert {file.path.suffix for file in find_server_files(tmp_path).snapshots} == {suffix}


def test_snapshot_that_differs_from_its_digest_at_a_failed_transaction_is_not_used(recording, monkeypatch):
    archive = open_archive(recording.folder)
    transactions = archive.read_transactions(archive.zxids[0])
    failed = next(each for each in transactions if each.kind is TransactionKind.FAILED and each.digest is None)
    file = archive.files.snapshots[0]
    snapshot = read_snapshot(file)
    snapshot.zxid, snapshot.recorded_digest = failed.zxid - 1, SnapshotDigest(failed.zxid, 1)
    monkeypatch.setattr(archive, "open_snapshot", lambda _file: snapshot)
    with pytest.raises(MomentNotKnown, match="its own digest"):
        archive.replay(file, failed.zxid)


def test_every_snapshot_leads_to_the_same_tree_and_agrees_with_every_digest(recording: Recording) -> None:
    archive = open_archive(recording.folder)
    assert len(archive.files.snapshots) >= 4

    for file in archive.files.snapshots:
        tree = Tree(read_snapshot(file))
        for transaction in archive.read_transactions(file.zxid + 1):
            tree.apply(transaction)
            assert tree.zxid <= tree.snapshot.last_seen_zxid or not tree.is_contradicted, hex(tree.zxid)
        assert to_seen_znodes(tree) == recording.moments["last"].znodes, file.name

        # A snapshot may have a part of the next transaction. This moment then comes from the snapshot before.
        if tree.snapshot.recorded_digest is not None:
            assert archive.moment_at(tree.snapshot.recorded_digest.zxid).is_confirmed, file.name


def test_history_names_the_session_that_deleted_a_znode(recording: Recording) -> None:
    archive = open_archive(recording.folder)

    creation, deletion = archive.find_changes(recording.deleted_path)

    assert (creation.write.operation, deletion.write.operation) == (Operation.CREATE, Operation.DELETE)
    assert deletion.transaction.session == recording.deleting_session
    assert archive.moment_at(deletion.transaction.zxid).tree.get(recording.deleted_path) is None
    assert archive.moment_at(archive.zxid_before(deletion.transaction.zxid)).tree.get(recording.deleted_path)


def test_history_has_the_deletion_of_an_ephemeral_znode_with_its_session(recording: Recording) -> None:
    ephemeral = next(path for path in recording.moments["with-ephemerals"].znodes if path.startswith("/members/"))

    creation, deletion, *_ = open_archive(recording.folder).find_changes(ephemeral)

    assert deletion.write.operation is Operation.DELETE
    assert deletion.transaction.kind is TransactionKind.CLOSE_SESSION
    assert deletion.transaction.session == creation.transaction.session


def test_time_means_the_last_transaction_up_to_it(recording: Recording) -> None:
    archive = open_archive(recording.folder)

    for time in (archive.times[0], archive.times[500], archive.times[-1] - 1, archive.times[-1]):
        expected = max(transaction.zxid for transaction in archive.read_transactions() if transaction.time <= time)
        assert archive.zxid_at_time(time) == expected
    with pytest.raises(MomentNotKnown, match="the logs begin at"):
        archive.zxid_at_time(archive.times[0] - 1)
    with pytest.raises(MomentNotKnown, match="the logs end with"):
        archive.zxid_at_time(archive.times[-1] + 1)


def test_only_the_last_proposals_of_the_last_leader_may_be_uncommitted(recording: Recording) -> None:
    archive = open_archive(recording.folder)
    is_ensemble = recording.version >= (3, 5)

    assert archive.last_moment().may_be_uncommitted == is_ensemble
    assert not archive.may_be_uncommitted(archive.files.snapshots[-1].zxid)
    assert not archive.may_be_uncommitted(recording.moments["before-deletion"].zxid)


@pytest.mark.parametrize("name", ["zeroed-page", "flipped-log", "missing-log", "no-logs", "flipped-snapshot"])
def test_moments_of_damaged_files_are_exact_or_not_known(recording: Recording, tmp_path: Path, name: str) -> None:
    intact = open_archive(recording.folder)
    damage(recording.copy_to(tmp_path), name, recording.last_zxid)
    damaged = open_archive(tmp_path)

    unknown_zxids = []
    for zxid in (*intact.zxids[::400], *(file.zxid for file in intact.files.snapshots), recording.last_zxid):
        try:
            moment = damaged.moment_at(zxid)
        except MomentNotKnown:
            unknown_zxids.append(zxid)
        else:
            assert moment.zxid == zxid
            assert to_seen_znodes(moment.tree) == to_seen_znodes(intact.moment_at(zxid).tree), hex(zxid)

    assert (recording.last_zxid in unknown_zxids) == (name != "flipped-snapshot")
