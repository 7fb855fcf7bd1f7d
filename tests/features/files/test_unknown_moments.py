"""If the files don't determine a moment, zkdash says why, and never takes a neighbouring one."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.builders.made_up_log import BEGINS_AT, MadeUpLog
from tests.support.servers.server_files import find_record_offsets, flip_bit
from zkdash.features.files.archive import COMMIT_WITHIN_MS, Archive
from zkdash.features.files.check import Outcome, check_files
from zkdash.features.files.errors import MomentNotKnown
from zkdash.features.files.folders import find_server_files
from zkdash.features.files.writer import write_snapshot


def open_archive(folder: Path) -> Archive:
    return Archive(find_server_files(folder))


def make_log(**options) -> MadeUpLog:
    """Return a log that creates /a, /b and /c, a second apart."""
    log = MadeUpLog(**options)
    for path in ("/a", "/b", "/c"):
        log.create(path)
    return log


def add_snapshot(folder: Path, zxid: int) -> None:
    tree = open_archive(folder).moment_at(zxid).tree
    with (folder / "version-2" / f"snapshot.{zxid:x}").open("wb") as file:
        write_snapshot(tree, file, members=b"")


def test_time_in_a_gap_is_not_known(tmp_path: Path) -> None:
    log = make_log()
    log.lose(2)

    with pytest.raises(MomentNotKnown, match="transactions are missing between 0x1 and 0x3"):
        open_archive(log.write_to(tmp_path)).zxid_at_time(BEGINS_AT + 2500)


def test_time_that_the_leaders_clock_showed_twice_is_not_known(tmp_path: Path) -> None:
    log = make_log()
    log.time = BEGINS_AT
    log.create("/d")

    with pytest.raises(MomentNotKnown, match="the leader's clock went back"):
        open_archive(log.write_to(tmp_path)).zxid_at_time(BEGINS_AT + 1500)


def test_snapshot_without_logs_is_one_moment_without_a_time(tmp_path: Path) -> None:
    add_snapshot(make_log().write_to(tmp_path), 2)
    (tmp_path / "version-2" / "log.1").unlink()
    archive = open_archive(tmp_path)

    assert (archive.last_moment().zxid, archive.last_moment().time) == (2, None)
    with pytest.raises(MomentNotKnown, match="snapshots have no timestamp"):
        archive.zxid_at_time(BEGINS_AT + 2000)


def test_time_during_an_election_means_the_last_transaction_of_the_old_leader(tmp_path: Path) -> None:
    log = make_log(epoch=1)
    last_of_old_leader = log.zxid
    log.zxid = 2 << 32
    first_of_new_leader = log.create("/d")
    archive = open_archive(log.write_to(tmp_path))

    assert archive.zxid_at_time(log.time - 500) == last_of_old_leader
    assert archive.zxid_before(first_of_new_leader) == last_of_old_leader
    with pytest.raises(MomentNotKnown, match="nothing before 0x100000001"):
        archive.zxid_before(archive.zxids[0])


def test_digest_shows_that_the_end_of_an_epoch_is_missing(tmp_path: Path) -> None:
    log = make_log(epoch=1)
    add_snapshot(log.write_to(tmp_path), log.zxid - 2)
    log.lose(log.zxid)
    log.zxid = 2 << 32
    log.create("/d")
    archive = open_archive(log.write_to(tmp_path))

    with pytest.raises(MomentNotKnown, match="transactions are missing"):
        archive.zxid_at_time(log.time - 500)
    with pytest.raises(MomentNotKnown, match="digest contradicts"):
        archive.moment_at(log.zxid)
    assert archive.last_moment().zxid == 0x100000002
    assert check_files(archive.files, None).outcome is Outcome.LOSES


def test_without_digests_a_snapshot_only_leads_to_moments_after_its_certain_end(tmp_path: Path) -> None:
    log = make_log(has_digests=False)
    add_snapshot(log.write_to(tmp_path), 1)
    (tmp_path / "version-2" / "log.1").unlink()
    log.lose(1)
    archive = open_archive(log.write_to(tmp_path))

    with pytest.raises(MomentNotKnown, match="may have later changes"):
        archive.moment_at(2)
    assert archive.moment_at(3).tree.get("/c") is not None


def test_logs_that_lack_their_beginning_have_no_moment(tmp_path: Path) -> None:
    log = make_log()
    log.lose(1)

    with pytest.raises(MomentNotKnown, match="the logs don't go back to the beginning"):
        open_archive(log.write_to(tmp_path)).last_moment()


def test_log_that_changes_after_it_was_opened_is_not_replayed(tmp_path: Path) -> None:
    archive = open_archive(make_log().write_to(tmp_path))
    file = archive.files.logs[0].path
    flip_bit(file, find_record_offsets(file)[1] + 36)

    with pytest.raises(MomentNotKnown, match="has changed since zkdash opened it"):
        archive.moment_at(3)


def test_proposal_is_in_doubt_until_its_leader_has_gone_on_for_long(tmp_path: Path) -> None:
    log = make_log(epoch=1)
    log.time += COMMIT_WITHIN_MS
    last = log.create("/d")
    archive = open_archive(log.write_to(tmp_path))

    assert "may never have been committed" in archive.moment_at(last).describe_certainty()[-1]
    assert archive.moment_at(last - 1).describe_certainty() == ["Verified by the server's digest."]
