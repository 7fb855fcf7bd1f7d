"""Finding a server's files in the folders that somebody names."""

from __future__ import annotations

from pathlib import Path

import pytest

from zkdash.features.files import folders
from zkdash.features.files.errors import FileError
from zkdash.features.files.folders import find_server_files


def write_zeros(file: Path) -> Path:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_bytes(bytes(2048))
    return file


def test_zeroed_files_count_as_damaged_and_not_as_foreign(tmp_path: Path) -> None:
    log = write_zeros(tmp_path / "log.1")
    assert [file.path for file in find_server_files(tmp_path).logs] == [log]


def test_file_instead_of_a_folder_is_refused(tmp_path: Path) -> None:
    with pytest.raises(FileError, match="Name the server's dataDir"):
        find_server_files(write_zeros(tmp_path / "log.1"))


def test_named_log_folder_must_have_logs(tmp_path: Path) -> None:
    write_zeros(tmp_path / "data/log.1")
    write_zeros(tmp_path / "other/snapshot.1")
    with pytest.raises(FileError, match="other has no transaction logs"):
        find_server_files(tmp_path / "data", tmp_path / "other")


def test_search_goes_four_folders_deep(tmp_path: Path) -> None:
    log = write_zeros(tmp_path / "backup/var/lib/zookeeper/version-2/log.1")
    assert find_server_files(tmp_path / "backup").folder == log.parent
    with pytest.raises(FileError, match="has no snapshot"):
        find_server_files(tmp_path)


def test_huge_file_is_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(folders, "MAX_FILE_BYTES", 1024)
    write_zeros(tmp_path / "log.1")
    with pytest.raises(FileError, match="is larger than 1 KiB"):
        find_server_files(tmp_path)
