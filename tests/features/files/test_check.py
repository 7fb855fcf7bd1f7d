"""zkdash files check says what a real server does with its files, what is lost, and what to do."""

from __future__ import annotations

import gzip
import json
import os
import shutil
from pathlib import Path

import pytest

from tests.support.servers.server_files import Recording, connect, damage, make_server_from, read_everything
from zkdash.cli import main
from zkdash.common import StartError
from zkdash.features.files.check import CheckedFolder, CheckResult, Outcome, check_files
from zkdash.features.files.folders import find_server_files
from zkdash.features.files.plan import make_plan
from zkdash.features.files.releases import Releases, parse_release
from zkdash.features.files.report import format_report

pytestmark = pytest.mark.zookeeper

SUMMARIES = {
    "intact": "is complete up to",
    "torn-end": "is complete up to",
    "cut-log": "is truncated at byte",
    "log-cut-between-records": "is truncated at byte",
    "renamed-empty-log": ".broken is empty. Removing it loses nothing.",
    "renamed-log": "is complete up to",
    "cut-snapshot": "is complete up to",
    "flipped-snapshot": "is complete up to",
    "empty-log": "is empty. Removing it loses nothing.",
    "zeroed-log": "has only zeros. Removing it loses nothing.",
    "flipped-log": "without the last 20 transactions.",
    "wrong-length": "without the last 20 transactions.",
    "zeroed-page": "starts, but without its last 100 transactions",
    "no-snapshots": "it has logs, but no intact snapshot. Nothing is lost.",
    "all-snapshots-flipped": "all its snapshots are damaged. Nothing is lost.",
    "missing-log": "starts, but with wrong data: the transactions between",
    "no-logs": "starts, but",
    "old-epoch": "won't start: currentEpoch is 0",
    "old-accepted-epoch": "won't start: acceptedEpoch is 0",
    "empty-epoch": "won't start: currentEpoch is empty",
}
NEED_AN_ENSEMBLE = ("old-epoch", "old-accepted-epoch", "empty-epoch")
MAIN_DAMAGES = (
    "empty-log",
    "flipped-log",
    "zeroed-page",
    "flipped-snapshot",
    "missing-log",
    "old-epoch",
    "cut-log",
    "renamed-empty-log",
)
TRIED_DAMAGES = SUMMARIES if "ZOOKEEPER_HOME" in os.environ else MAIN_DAMAGES
"""Starting a server is slow, so only `make test-matrix` tries all."""


def copy_with_damage(recording: Recording, folder: Path, name: str) -> Path:
    if name in NEED_AN_ENSEMBLE and recording.version < (3, 5):
        pytest.skip("a single server of 3.4 has no epochs")
    damage(recording.copy_to(folder), name, recording.last_zxid)
    return folder


def check(folder: Path, releases: Releases | None = None) -> CheckResult:
    return check_files(find_server_files(folder), releases)


def report(folder: Path, release: str = "3.8.4") -> str:
    return format_report(make_plan([CheckedFolder(folder, check(folder, parse_release(release)))]))


@pytest.mark.parametrize("name", SUMMARIES)
def test_summary_says_what_happens_and_what_is_lost(recording: Recording, tmp_path: Path, name: str) -> None:
    text = report(copy_with_damage(recording, tmp_path, name))

    assert SUMMARIES[name] in text.partition("\n")[0]
    assert ("Next steps:\n1. Copy the files" in text) == ("is complete" not in text)


@pytest.mark.parametrize("name", TRIED_DAMAGES)
def test_real_server_does_what_was_predicted(recording: Recording, tmp_path: Path, name: str) -> None:
    folder = copy_with_damage(recording, tmp_path / "files", name)
    result = check(folder, Releases(recording.version, recording.version))
    server = make_server_from(tmp_path / "server", folder / "version-2")

    try:
        server.start()
        with connect(server.address) as client:
            is_complete = read_everything(client).znodes == recording.moments["last"].znodes
        outcome = Outcome.COMPLETE if is_complete else Outcome.LOSES
    except StartError:
        outcome = Outcome.REFUSES
        assert result.main_finding.server_logs in server.log_file.read_text()
    finally:
        server.close()

    assert result.outcome is outcome


def test_outcome_depends_on_the_release(recording: Recording, tmp_path: Path) -> None:
    folder = copy_with_damage(recording, tmp_path, "empty-log")

    assert check(folder, parse_release("3.9.2")).outcome is Outcome.REFUSES
    assert check(folder, parse_release("3.9.3")).outcome is Outcome.COMPLETE
    assert "won't start before ZooKeeper 3.9.3: log." in report(folder, "3.9")


def test_release_is_inferred_from_the_files(recording: Recording) -> None:
    releases = check(recording.folder).releases

    assert releases.first <= recording.version <= releases.last


def test_missing_last_log_is_not_called_complete_if_a_snapshot_shows_it(recording: Recording, tmp_path: Path) -> None:
    files = find_server_files(recording.copy_to(tmp_path))
    files.snapshots[-1].path.write_bytes(b"")
    for log in files.logs:
        if log.zxid > files.snapshots[-2].zxid + 1:
            log.path.unlink()
    os.truncate(find_server_files(tmp_path).logs[-1].path, 16)

    result = check(tmp_path)

    assert result.outcome is Outcome.LOSES
    assert not result.has_everything


@pytest.mark.gate
def test_command_names_the_best_server_and_changes_nothing(
    recording: Recording, tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    for server, name in {"zk1": "zeroed-log", "zk2": "zeroed-page", "zk3": "intact"}.items():
        copy_with_damage(recording, tmp_path / server, name)
    contents = {file: file.read_bytes() for file in tmp_path.glob("*/version-2/*")}

    assert main(["files", "check", "zk1", "zk2", "zk3"]) == 1

    lines = capsys.readouterr().out.splitlines()
    assert lines[0].startswith("zk1  won't start: log.")
    assert lines[1].startswith("zk2  starts, but without its last 100 transactions: log.")
    assert lines[2].startswith(f"zk3  is complete up to {recording.last_zxid:#x}, ")
    assert lines[3] == "Use the files of zk3."
    assert {file: file.read_bytes() for file in tmp_path.glob("*/version-2/*")} == contents


def test_damaged_files_that_go_furthest_are_not_recommended_as_they_are(recording: Recording, tmp_path: Path) -> None:
    folders = [copy_with_damage(recording, tmp_path / name, name) for name in ("zeroed-page", "flipped-log")]

    text = format_report(make_plan([CheckedFolder(folder, check(folder)) for folder in folders]))

    assert f"The files of {folders[1]} are the most recent, but don't use them as is" in text
    assert f"It's missing the last 80 transactions of {folders[1]}." in text
    assert "or a backup: they may be more recent" in text


def test_intact_files_are_copied_before_others_replace_them(recording: Recording, tmp_path: Path) -> None:
    folders = [copy_with_damage(recording, tmp_path / name, name) for name in ("zeroed-log", "torn-end")]

    text = format_report(make_plan([CheckedFolder(folder, check(folder)) for folder in folders]))

    assert f"move the version-2 of {folders[1]} aside" in text
    assert f"cp -a {folders[1]}/version-2 " in text


def test_backup_of_only_the_first_snapshot_is_not_called_complete(recording: Recording, tmp_path: Path) -> None:
    files = find_server_files(recording.copy_to(tmp_path))
    if files.snapshots[0].zxid != 0:
        pytest.skip("this version writes no snapshot of the empty tree")
    for file in (*files.snapshots[1:], *files.logs):
        file.path.unlink()

    assert check(tmp_path).outcome is Outcome.LOSES
    assert "it has no logs, and only the empty tree" in report(tmp_path)
    assert "specify it with --logs" in report(tmp_path)


def test_separate_log_folder_is_found(recording: Recording, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    data = recording.copy_to(tmp_path / "data")
    logs = tmp_path / "datalog" / "version-2"
    logs.mkdir(parents=True)
    for log in find_server_files(data).logs:
        shutil.move(log.path, logs)

    assert find_server_files(tmp_path).log_folder == logs
    assert main(["files", "check", "--json", str(data), str(logs)]) == 0

    answer = json.loads(capsys.readouterr().out)
    (server,) = answer["servers"]
    assert (server["outcome"], server["log_folder"]) == ("complete", str(logs))
    assert server["last_moment"]["zxid"] == f"{recording.last_zxid:#x}"
    assert (answer["best"], answer["steps"]) == (str(data), [])

    logs.parent.rename(tmp_path / "elsewhere")
    assert "specify it with --logs" in report(data)


@pytest.mark.gate
@pytest.mark.parametrize(
    ("contents", "message"),
    [
        ({}, "has no snapshot.* or log.* files"),
        ({"snapshot_10.bin.zstd": b"x", "changelog_1_100000.bin": b"x"}, "has ClickHouse Keeper files"),
        ({"log.1": b"a line of another program"}, "weren't written by ZooKeeper"),
        ({"a/version-2/snapshot.1": b"", "b/version-2/snapshot.1": b""}, "Specify each server's directory"),
    ],
)
def test_other_files_are_refused(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], contents: dict[str, bytes], message: str
) -> None:
    for name, content in contents.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_bytes(content)

    assert main(["files", "check", str(tmp_path)]) == 3
    assert message in capsys.readouterr().out


def test_endless_files_are_refused(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    os.mkfifo(tmp_path / "log.1")
    assert main(["files", "check", str(tmp_path)]) == 3
    assert "isn't a regular file" in capsys.readouterr().out

    (tmp_path / "log.1").unlink()
    (tmp_path / "snapshot.1.gz").write_bytes(gzip.compress(b"ZKSN") + gzip.compress(bytes(1 << 20)) * 200)
    assert main(["files", "check", str(tmp_path)]) == 3
    assert "unpacks to far more than snapshots do" in capsys.readouterr().out
