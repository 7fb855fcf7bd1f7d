"""What a server would load can be opened and restored, and is never called an exact moment unless it is one."""

from __future__ import annotations

import gzip

import pytest

from tests.support.builders.made_up_log import MadeUpLog, write_with_snapshots
from zkdash.features.files.archive import Archive, DoubtKind
from zkdash.features.files.check import check_files
from zkdash.features.files.errors import FileError
from zkdash.features.files.folders import find_server_files
from zkdash.features.files.lookup import find_moment
from zkdash.features.files.snapshots import make_empty_snapshot
from zkdash.features.files.writer import write_moment


def open_at(path, when=None):
    return find_moment(Archive(find_server_files(path)), when)


def list_paths(moment):
    return sorted(moment.tree.walk_persistent("/"))


def restore(path, output, when=None):
    return write_moment(find_server_files(path), when, output, zoo_cfg=None)


@pytest.fixture
def without_logs(tmp_path):
    """Has the empty snapshot.0, and one that began after /a and ended after /a/b/c."""
    log = MadeUpLog()
    folder = write_with_snapshots(log, tmp_path / "zk", log.create("/a/b/c"))
    (folder / "snapshot.3").rename(folder / "snapshot.1")
    (folder / "snapshot.0").write_bytes(make_empty_snapshot().content)
    (folder / "log.1").unlink()
    return folder


@pytest.fixture
def with_gap(tmp_path):
    log = MadeUpLog()
    write_with_snapshots(log, tmp_path / "zk", log.create("/old/child"))
    log.lose(log.delete("/old/child"))
    log.lose(log.create("/lost"))
    log.delete("/old")
    log.create("/lost/orphan")
    log.create("/late")
    return log.write_to(tmp_path / "zk")


def test_snapshots_without_logs_are_restored_with_their_data(without_logs, tmp_path):
    said = restore(without_logs, tmp_path / "new")

    assert "what a server would load from these files, not an exact state" in said
    assert list_paths(open_at(tmp_path / "new")) == ["/", "/a", "/a/b", "/a/b/c"]
    assert not open_at(tmp_path / "new").is_confirmed


def test_restore_is_compared_with_simply_starting(without_logs, tmp_path):
    said = restore(without_logs, tmp_path / "new", "0x0")

    assert "If this server is started as is:       6 znodes, last transaction 0x1" in said
    assert "Warning: This server's files may be missing data" in said
    assert "Warning: A server would load 3 more persistent znodes" in said


def test_empty_tree_is_not_restored_unasked(without_logs, tmp_path):
    (without_logs / "snapshot.1").unlink()

    with pytest.raises(FileError, match="only contain an empty tree"):
        restore(without_logs, tmp_path / "new")


def test_tree_after_a_gap_has_no_orphans(with_gap, tmp_path):
    restore(with_gap, tmp_path / "new", "loaded")

    assert list_paths(open_at(tmp_path / "new")) == ["/", "/late"]
    assert check_files(find_server_files(with_gap)).loaded.znode_count == 4


def test_exact_state_is_restored_with_a_warning_about_the_later_tree(with_gap, tmp_path):
    said = restore(with_gap, tmp_path / "new")

    assert list_paths(open_at(tmp_path / "new")) == ["/", "/old", "/old/child"]
    assert "with --at loaded and a new --output: 4 znodes" in said


def test_diverged_server_can_be_opened(tmp_path):
    diverged = MadeUpLog()
    write_with_snapshots(diverged, tmp_path, diverged.create("/only-here"))
    leader = MadeUpLog()
    leader.create("/everywhere-else")
    leader.create("/later")

    moment = open_at(leader.write_to(tmp_path), "loaded")

    assert moment.doubt.kind is DoubtKind.WRONG_DIGEST
    assert list_paths(moment) == ["/", "/later", "/only-here"]


@pytest.mark.parametrize("pack", [bytes, gzip.compress])
def test_download_under_any_name_is_opened_and_restored_beside_it(without_logs, tmp_path, pack):
    download = tmp_path / "download.bin"
    download.write_bytes(pack((without_logs / "snapshot.1").read_bytes()))

    restore(download, tmp_path / "new")

    assert open_at(download).zxid == 3
    assert list_paths(open_at(tmp_path / "new")) == ["/", "/a", "/a/b", "/a/b/c"]


def test_named_snapshot_is_read_without_its_neighbours(with_gap):
    assert list_paths(open_at(with_gap / "version-2/snapshot.2")) == ["/", "/old", "/old/child"]


def test_whole_restore_warns_in_the_middle_of_a_deletion(tmp_path):
    log = MadeUpLog()
    log.create("/app/a/1")
    before = log.create("/app/b/1")
    log.delete("/app")

    said = restore(log.write_to(tmp_path / "zk"), tmp_path / "new", hex(before + 1))

    assert "1 of 5 znodes in /app had already been deleted" in said
    assert "already been deleted" not in restore(tmp_path / "zk", tmp_path / "earlier", hex(before))


@pytest.mark.parametrize("text", ["4294967298", "100000002", "1766545202500", "0x200000000"])
def test_numbers_from_the_api_and_from_pages_name_a_moment(tmp_path, text):
    log = MadeUpLog(epoch=1)
    log.create("/a/b")
    log.zxid = 2 << 32
    log.create("/c")

    assert open_at(log.write_to(tmp_path), text).zxid == 0x100000002


@pytest.mark.parametrize(
    ("text", "error"), [("10", "0x10 if it's hexadecimal, or 0xa if it's decimal"), ("1000", "neither a zxid nor")]
)
def test_number_without_exactly_one_meaning_is_refused(tmp_path, text, error):
    log = MadeUpLog()
    log.create("/a" * 20)

    with pytest.raises(FileError, match=error):
        open_at(log.write_to(tmp_path), text)
