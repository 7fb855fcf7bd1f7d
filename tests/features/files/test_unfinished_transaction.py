"""A server changes znodes before it notes their digest, so a snapshot can be ahead of the digest at its end."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from tests.support.builders.made_up_log import MadeUpLog
from tests.support.servers.server_files import find_record_offsets
from zkdash.features.files.archive import Archive
from zkdash.features.files.check import Outcome, check_files
from zkdash.features.files.errors import MomentNotKnown
from zkdash.features.files.folders import find_server_files
from zkdash.features.files.writer import write_snapshot


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    """Has three transactions, and a snapshot with the digest of the second and the data of the third."""
    log = MadeUpLog()
    log.create("/job", b"first")
    log.set("/job", b"second")
    log.set("/job", b"third")
    folder = log.write_to(tmp_path) / "version-2"

    archive = Archive(find_server_files(folder))
    tree = archive.moment_at(2).tree
    tree.changed["/job"] = archive.moment_at(3).tree.get("/job")
    with (folder / "snapshot.2").open("wb") as file:
        write_snapshot(tree, file, members=b"")
    return folder


def test_moments_are_exact_and_the_files_complete(folder: Path) -> None:
    files = find_server_files(folder)

    moments = [Archive(files).moment_at(zxid) for zxid in (1, 2, 3)]

    assert [moment.tree.get("/job").data for moment in moments] == [b"first", b"second", b"third"]
    assert all(moment.is_confirmed for moment in moments)
    assert check_files(files, None).outcome is Outcome.COMPLETE


def test_snapshot_alone_is_no_moment(folder: Path) -> None:
    (folder / "log.1").unlink()

    with pytest.raises(MomentNotKnown, match="digest contradicts"):
        Archive(find_server_files(folder)).moment_at(2)


def test_files_are_not_complete_if_the_log_lacks_that_transaction(folder: Path) -> None:
    os.truncate(folder / "log.1", find_record_offsets(folder / "log.1")[-1])

    assert check_files(find_server_files(folder), None).outcome is Outcome.LOSES
