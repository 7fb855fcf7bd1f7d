"""A snapshot can lack an ACL that was first used while it was written (ZOOKEEPER-4846)."""

from __future__ import annotations

from pathlib import Path
from zlib import adler32

import pytest

from tests.support.builders.made_up_log import RESERVED_SPACE
from zkdash.features.files.archive import Archive
from zkdash.features.files.check import Outcome, check_files
from zkdash.features.files.folders import LOG_MAGIC, find_server_files
from zkdash.features.files.missing_acls import fails_on_missing_acl
from zkdash.features.files.releases import parse_release
from zkdash.features.files.snapshots import END_MARK, HEADER, OPEN_ACL_NUMBER, STORED_STAT
from zkdash.features.files.transactions import TRANSACTION_HEADER, Operation, Write
from zkdash.features.files.writer import write_moment
from zkdash.features.files.znodes import INT, LONG, AclEntry, encode_acl, encode_buffer

CREATE = 1
SET_DATA = 5


def write_files(folder: Path, acl_number: int) -> Path:
    """Write a snapshot with no ACLs that already has /job, and a log that creates /job and then sets its data."""
    snapshot = HEADER + INT.pack(0) + INT.pack(0)
    for path in (b"", b"/zookeeper", b"/zookeeper/quota", b"/job"):
        number = acl_number if path == b"/job" else OPEN_ACL_NUMBER
        snapshot += encode_buffer(path) + encode_buffer(b"") + STORED_STAT.pack(number, *[0] * 9)
    snapshot += END_MARK

    path_and_data = encode_buffer(b"/job") + encode_buffer(b"")
    creation = path_and_data + encode_acl((AclEntry(1, "world", "anyone"),)) + b"\0" + INT.pack(1)
    log = LOG_MAGIC + INT.pack(2) + LONG.pack(0)
    for zxid, opcode, body in ((1, CREATE, creation), (2, SET_DATA, path_and_data + INT.pack(1))):
        transaction = TRANSACTION_HEADER.pack(7, zxid, zxid, 1000, opcode) + body
        log += LONG.pack(adler32(transaction)) + encode_buffer(transaction) + b"B"

    folder.mkdir()
    (folder / "snapshot.0").write_bytes(snapshot + LONG.pack(adler32(snapshot)) + END_MARK)
    (folder / "log.1").write_bytes(log + RESERVED_SPACE)
    return folder


@pytest.mark.parametrize(
    ("acl_number", "release", "outcome"),
    [
        (5, "3.9.3", Outcome.REFUSES),
        (1, "3.9.3", Outcome.COMPLETE),
        (5, "3.9.4", Outcome.COMPLETE),
        (5, "3.7.2", Outcome.COMPLETE),
    ],
    ids=["number stays missing", "number comes back", "repaired by the creation", "never looked up"],
)
def test_server_refuses_if_it_looks_up_the_acl(tmp_path: Path, acl_number: int, release: str, outcome: Outcome) -> None:
    files = find_server_files(write_files(tmp_path / "files", acl_number))

    assert check_files(files, parse_release(release)).outcome is outcome


ADA = (AclEntry(1, "sasl", "ada"),)
BOB = (AclEntry(1, "sasl", "bob"),)
CREATE_A = Write(Operation.CREATE, "/a", acl=ADA)
CREATE_B = Write(Operation.CREATE, "/b", acl=ADA)
DELETE_A = Write(Operation.DELETE, "/a")
SET_JOB = Write(Operation.SET, "/job")


@pytest.mark.parametrize(
    ("writes", "fails"),
    [
        pytest.param([Write(Operation.DELETE, "/job")], True, id="deletion looks it up"),
        pytest.param([Write(Operation.CREATE, "/job/step", acl=ADA)], True, id="creation of a child looks it up"),
        pytest.param([Write(Operation.ACL, "/job", acl=BOB), SET_JOB], False, id="replaced before it's looked up"),
        pytest.param([CREATE_A, DELETE_A, SET_JOB], True, id="number is forgotten with its last use"),
        pytest.param([CREATE_A, CREATE_B, DELETE_A, SET_JOB], False, id="number is still in use"),
        pytest.param([Write(Operation.SET, "/gone")], False, id="znode is gone"),
        pytest.param([Write(Operation.CREATE, "/gone/a", acl=ADA), SET_JOB], True, id="failed creation has no number"),
    ],
)
def test_replayed_writes_decide_whether_the_acl_is_missed(tmp_path: Path, writes: list[Write], fails: bool) -> None:
    archive = Archive(find_server_files(write_files(tmp_path / "files", acl_number=1)))
    snapshot = archive.open_snapshot(archive.files.snapshots[0])
    transaction = next(archive.read_transactions())._replace(writes=tuple(writes))

    assert fails_on_missing_acl(snapshot, [transaction], repairs_znodes=False) is fails


def test_refusal_names_the_release_that_repairs_the_acl(tmp_path: Path) -> None:
    files = find_server_files(write_files(tmp_path / "files", acl_number=5))

    assert check_files(files, parse_release("3.9")).main_finding.condition.endswith(", before 3.9.4")


def test_znode_whose_acl_was_lost_with_the_logs_is_restored_closed(tmp_path: Path) -> None:
    (write_files(tmp_path / "files", acl_number=5) / "log.1").unlink()

    said = write_moment(find_server_files(tmp_path / "files"), "loaded", tmp_path / "new", zoo_cfg=None)

    restored = Archive(find_server_files(tmp_path / "new")).last_moment().tree
    assert restored.get("/job").acl == (AclEntry(0, "world", "anyone"),)
    assert "The files lack the ACL of /job." in said
