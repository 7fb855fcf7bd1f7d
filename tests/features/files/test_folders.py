"""Finding a server's files in the folders that somebody names."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

import pytest

from zkdash.features.files import folders
from zkdash.features.files.errors import FileError
from zkdash.features.files.folders import find_server_files


def write_zeros(file: Path) -> Path:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_bytes(bytes(2048))
    return file


def test_search_that_gives_up_does_not_claim_that_there_are_no_files(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(folders, "MAX_SEARCHED_FOLDERS", 2)
    (tmp_path / "a").mkdir()
    with pytest.raises(FileError, match="has no snapshot"):
        find_server_files(tmp_path)

    write_zeros(tmp_path / "b" / "snapshot.1")
    with pytest.raises(FileError, match=r"in the first 2 directories of .*, and didn't search the others"):
        find_server_files(tmp_path)


def test_zeroed_files_count_as_damaged_and_not_as_foreign(tmp_path: Path) -> None:
    log = write_zeros(tmp_path / "log.1")
    assert [file.path for file in find_server_files(tmp_path).logs] == [log]


def test_file_instead_of_a_folder_is_refused(tmp_path: Path) -> None:
    with pytest.raises(FileError, match="Specify the server's dataDir"):
        find_server_files(write_zeros(tmp_path / "log.1"))


def test_named_log_folder_must_exist(tmp_path: Path) -> None:
    write_zeros(tmp_path / "data/log.1")
    with pytest.raises(FileError, match="typo: No such file"):
        find_server_files(tmp_path / "data", tmp_path / "typo")


def test_files_are_found_at_any_depth_despite_a_loop_of_links(tmp_path: Path) -> None:
    log = write_zeros(tmp_path / "backup/var/lib/docker/volumes/zk/_data/version-2/log.1")
    (tmp_path / "backup/loop").symlink_to(tmp_path)
    assert find_server_files(tmp_path).folder == log.parent


def test_deep_files_of_two_servers_are_refused(tmp_path: Path) -> None:
    for server in ("zk1", "zk2"):
        write_zeros(tmp_path / server / "var/lib/zookeeper/data/version-2/log.1")
        write_zeros(tmp_path / server / "var/lib/zookeeper/data/version-2/snapshot.0")
    with pytest.raises(FileError, match="several servers"):
        find_server_files(tmp_path)


def test_archive_gets_a_command_that_unpacks_it(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    write_zeros(tmp_path / "data/log.1")
    shutil.make_archive("ada's 03:10", "gztar", "data")

    with pytest.raises(FileError, match="is an archive") as refusal:
        find_server_files(Path("ada's 03:10.tar.gz"))
    subprocess.run(["sh", "-c", str(refusal.value).splitlines()[-1]], check=True)

    assert find_server_files(Path("ada's 03:10")).logs


def test_huge_file_is_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(folders, "MAX_FILE_BYTES", 1024)
    write_zeros(tmp_path / "log.1")
    with pytest.raises(FileError, match="is larger than 1 KiB"):
        find_server_files(tmp_path)
