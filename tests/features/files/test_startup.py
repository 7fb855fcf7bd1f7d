"""What zkdash files check says about rare damage, in made-up files. test_check.py compares it with real servers."""

from __future__ import annotations

import json
import os
import shutil
from pathlib import Path

import pytest

from tests.support.builders.made_up_log import MadeUpLog, write_with_snapshots
from tests.support.servers.server_files import find_record_offsets, flip_bit, overwrite
from zkdash.features.files.check import CheckedFolder, check_files
from zkdash.features.files.folders import GZIP_MAGIC, SNAPPY_MAGIC, find_server_files
from zkdash.features.files.plan import make_plan
from zkdash.features.files.releases import parse_release
from zkdash.features.files.report import format_report, to_json


def make_log(**options) -> MadeUpLog:
    """Return a log with four transactions."""
    log = MadeUpLog(**options)
    log.create("/a/b/c/d")
    return log


def check(folder: Path, release: str = "3.8.4", logs: Path | None = None) -> CheckedFolder:
    return CheckedFolder(folder, check_files(find_server_files(folder, logs), parse_release(release)))


def report(folder: Path, release: str = "3.8.4", logs: Path | None = None) -> str:
    return format_report(make_plan([check(folder, release, logs)]))


def damage_record(log: Path, index: int) -> None:
    flip_bit(log, find_record_offsets(log)[index] + 36)


def test_logs_among_snapshots_stop_a_server_with_a_log_folder(tmp_path: Path) -> None:
    data = write_with_snapshots(make_log(), tmp_path / "data", 1)
    said = report(data, logs=make_log().write_to(tmp_path / "wal"))

    assert "won't start: there are logs among its snapshots" in said
    assert f"Its logs are in {tmp_path}/wal/version-2." in said


def test_command_for_the_recovery_names_the_log_folder(tmp_path: Path) -> None:
    data = write_with_snapshots(make_log(), tmp_path / "data", 1)
    (data / "log.1").unlink()
    logs = make_log().write_to(tmp_path / "wal") / "version-2"
    damage_record(logs / "log.1", -1)

    said = report(data, logs=logs)

    assert "The files are exact up to 0x3," in said
    assert "later changes are lost." in said
    assert f"zkdash files snapshot {data} --output restored --logs {logs}" in said


@pytest.mark.parametrize(
    ("name", "content", "summary"),
    [
        ("snapshot.1", b"", "it has neither an intact snapshot nor logs, so its tree is empty"),
        ("snapshot.1.gz", GZIP_MAGIC + bytes(20), "won't start: all its snapshots are damaged"),
        ("snapshot.1.snappy", SNAPPY_MAGIC + bytes(20), "won't start: all its snapshots are damaged"),
    ],
    ids=["empty", "gzip", "snappy"],
)
def test_only_snapshot_is_damaged(tmp_path: Path, name: str, content: bytes, summary: str) -> None:
    (tmp_path / name).write_bytes(content)
    assert f"{summary}. These files have no exact state." in report(tmp_path)


def test_3_4_starts_from_logs_alone(tmp_path: Path) -> None:
    said = report(make_log(has_digests=False).write_to(tmp_path), "3.4")

    assert "is complete up to 0x4" in said
    assert "the checksums are valid, but there is no digest." in said


def test_logs_that_may_be_from_3_4_are_only_refused_by_later_versions(tmp_path: Path) -> None:
    folder = make_log(has_digests=False).write_to(tmp_path)

    said = format_report(make_plan([CheckedFolder(folder, check_files(find_server_files(folder)))]))

    assert "won't start since ZooKeeper 3.5" in said
    assert 'In that case, ZooKeeper logs "No snapshot found' in said
    assert "check again with --zookeeper 3.4" in said
    assert "3.4" not in report(folder, "3.5").replace(str(folder), "")


def test_trusting_an_empty_snapshot_is_not_advised_if_the_logs_lack_their_beginning(tmp_path: Path) -> None:
    log = make_log()
    log.lose(1)
    checked = check(log.write_to(tmp_path))

    assert "won't start: it has logs, but no intact snapshot" in format_report(make_plan([checked]))
    assert "snapshot.trust.empty" not in json.dumps(to_json(make_plan([checked])))


def test_damage_in_a_log_from_before_the_snapshot_is_harmless(tmp_path: Path) -> None:
    log = make_log()
    write_with_snapshots(log, tmp_path, 4)
    log.lose(1)
    log.lose(2)
    log.write_to(tmp_path)
    older = MadeUpLog()
    older.create("/a/b")
    damage_record(older.write_to(tmp_path) / "version-2/log.1", 0)

    said = report(tmp_path)

    assert "is complete up to 0x4" in said
    assert "Note: log.1 is damaged, but the server no longer reads it." in said


def test_record_without_its_end_mark_hides_the_rest_of_the_log(tmp_path: Path) -> None:
    log = make_log()
    log.create("/e", b"x" * 500)
    log.create("/f")
    file = write_with_snapshots(log, tmp_path, 1) / "log.1"
    overwrite(file, find_record_offsets(file)[-1] - 1, b"?")

    assert "starts, but without its last 2 transactions: log.1 is damaged at byte" in report(tmp_path)


def test_huge_record_needs_a_larger_buffer(tmp_path: Path) -> None:
    log = make_log()
    log.set("/a", b"x" * (3 << 20))
    said = report(write_with_snapshots(log, tmp_path, 1))

    assert "won't start with the default jute.maxbuffer: log.1 has a record of 3" in said
    assert "start all servers with -Djute.maxbuffer=3145" in said


@pytest.mark.parametrize(
    ("release", "verdict"),
    [
        ("3.9.3", "starts, but with wrong data"),
        ("3.9", "won't start since ZooKeeper 3.9.4"),
        ("3.9.4", "won't start"),
        ("3.9.4", "If it starts, data is missing"),
    ],
)
def test_only_newer_releases_notice_a_gap(tmp_path: Path, release: str, verdict: str) -> None:
    log = make_log()
    write_with_snapshots(log, tmp_path, 1)
    log.lose(3)

    assert f"{verdict}: the transactions between 0x2 and 0x4 are missing." in report(log.write_to(tmp_path), release)


def test_name_of_a_damaged_snapshot_shows_that_transactions_are_lost(tmp_path: Path) -> None:
    (write_with_snapshots(make_log(), tmp_path, 1) / "snapshot.9").touch()
    assert "starts, but without its last 5 transactions: its logs end with 0x4" in report(tmp_path)


def test_lost_transactions_are_not_counted_across_epochs(tmp_path: Path) -> None:
    (write_with_snapshots(make_log(epoch=1), tmp_path, 0x100000001) / "snapshot.200000009").touch()
    assert "starts, but without its last transactions:" in report(tmp_path)


def test_snapshot_without_logs_may_be_incomplete(tmp_path: Path) -> None:
    (write_with_snapshots(make_log(), tmp_path, 2) / "log.1").unlink()
    assert "may be incomplete: it has no logs, so it's missing anything after 0x2." in report(tmp_path)


def test_newer_releases_finish_writing_the_epoch(tmp_path: Path) -> None:
    folder = write_with_snapshots(make_log(epoch=1), tmp_path, 0x100000001)
    (folder / "currentEpoch").write_text("0")
    (folder / "currentEpoch.tmp").write_text("1")

    assert "is complete up to 0x100000004" in report(folder, "3.7.1")
    assert "won't start unless it reads currentEpoch.tmp" in report(folder, "3.6")


def test_every_reason_for_a_refusal_is_named(tmp_path: Path) -> None:
    folder = write_with_snapshots(make_log(epoch=1), tmp_path, 0x100000001)
    (folder / "currentEpoch").write_text("0")
    (folder / "acceptedEpoch").write_text("0")

    said = report(folder)

    assert "won't start: currentEpoch is 0" in said
    assert "It won't start: acceptedEpoch is 0, but the current epoch is 1." in said


def test_folder_that_cannot_be_checked_is_an_error_in_json() -> None:
    assert to_json(make_plan([CheckedFolder(Path("zk1"), error="it has no files")])) == {
        "servers": [{"folder": "zk1", "outcome": "error", "summary": "can't be checked: it has no files."}],
        "best": None,
        "options": [],
        "steps": [],
    }


def test_damaged_copy_beside_a_repaired_log_has_to_be_moved_away(tmp_path: Path) -> None:
    folder = write_with_snapshots(make_log(), tmp_path, 1)
    damage_record(shutil.copy(folder / "log.1", folder / "log.1.bak"), -1)

    assert "won't start: log.1.bak has a checksum mismatch" in report(folder)
    assert "move log.1.bak out of the directory" in report(folder)
    assert "is complete up to 0x4" in report(folder, "3.5")


def test_older_releases_ignore_a_renamed_log(tmp_path: Path) -> None:
    folder = write_with_snapshots(make_log(), tmp_path, 1)
    (folder / "log.1").rename(folder / "log.1.fixed")

    assert "without its last 3 transactions: servers before ZooKeeper 3.6 ignore log.1.fixed" in report(folder, "3.5")


def test_log_that_a_new_leader_has_shortened_is_not_called_cut_off(tmp_path: Path) -> None:
    folder = write_with_snapshots(make_log(epoch=1), tmp_path, 0x100000001)
    os.truncate(folder / "log.100000001", find_record_offsets(folder / "log.100000001")[-1])
    for name in ("currentEpoch", "acceptedEpoch"):
        (folder / name).write_text("2")

    assert "is complete up to 0x100000003" in report(folder)


def test_last_log_with_unreadable_content_is_not_called_needless(tmp_path: Path) -> None:
    (write_with_snapshots(make_log(), tmp_path, 1) / "log.5.gz").write_bytes(GZIP_MAGIC * 100)

    assert "Nothing is lost" not in report(tmp_path)
