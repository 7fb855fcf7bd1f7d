"""Find the snapshots and transaction logs of one server, and open them safely."""

from __future__ import annotations

import mmap
import os
import re
import stat
from collections import deque
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO

from zkdash.common.invisible import escape_invisible
from zkdash.common.words import format_size, listed
from zkdash.features.files.errors import FileError
from zkdash.features.files.znodes import Content

SNAPSHOT_MAGIC = b"ZKSN"
LOG_MAGIC = b"ZKLG"
GZIP_MAGIC = b"\x1f\x8b"
SNAPPY_MAGIC = b"\x82SNAPPY\0"

MAX_FILE_BYTES = 32 << 30
MAX_SEARCH_DEPTH = 4
MAX_SEARCHED_FOLDERS = 2000

_SNAPSHOT_NAME = re.compile(r"snapshot\.([0-7]?[0-9a-f]{1,15})(\.gz|\.snappy)?")
_LOG_NAME = re.compile(r"log\.([0-7]?[0-9a-f]{1,15})")
_KEEPER_NAME = re.compile(r"(snapshot_\d+|changelog_\d+_\d+)\.bin(\.zstd)?")
_LOG_FOLDER_NAME = re.compile(r"log|txn|transaction", re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class StoredFile:
    """A snapshot or a log. `zxid` is from its name: the last one before a snapshot began, or the first one in a log."""

    zxid: int
    path: Path
    size: int

    @property
    def name(self) -> str:
        return self.path.name


@dataclass(frozen=True, slots=True)
class ServerFiles:
    """One server's files, the oldest first. `folder` has its snapshots and epochs, and is usually named version-2."""

    folder: Path
    log_folder: Path
    snapshots: tuple[StoredFile, ...]
    logs: tuple[StoredFile, ...]

    @property
    def total_bytes(self) -> int:
        return sum(file.size for file in (*self.snapshots, *self.logs))


@dataclass(frozen=True, slots=True)
class _DataFolder:
    """A folder that has snapshots, logs or both."""

    path: Path
    has_snapshots: bool
    has_logs: bool


def show_path(path: Path) -> str:
    """Return a path for a message, with its control characters escaped."""
    return escape_invisible(str(path))


def has_snapshots(folder: Path) -> bool:
    return any(_SNAPSHOT_NAME.fullmatch(entry.name) for entry in folder.iterdir())


def has_logs(folder: Path) -> bool:
    return any(_LOG_NAME.fullmatch(entry.name) for entry in folder.iterdir())


def find_server_files(folder: Path, log_folder: Path | None = None) -> ServerFiles:
    """Return the files of the one server in or below a folder. Raises FileError.

    `log_folder` is its dataLogDir, which is only needed if it's neither below the folder nor beside it.
    """
    try:
        snapshot_folder, log_folder = _find_folders(folder, log_folder)
        files = ServerFiles(
            folder=snapshot_folder,
            log_folder=log_folder,
            snapshots=_list_files(snapshot_folder, _SNAPSHOT_NAME),
            logs=_list_files(log_folder, _LOG_NAME),
        )
    except OSError as error:
        raise FileError(f"can't read {show_path(Path(error.filename or folder))}: {error.strerror}") from None

    _refuse_foreign_files(files)
    return files


def _find_folders(folder: Path, log_folder: Path | None) -> tuple[Path, Path]:
    """Return the folder of the snapshots and that of the logs."""
    data_folders = _search(folder)
    with_snapshots = [found.path for found in data_folders if found.has_snapshots]
    with_logs = [found.path for found in data_folders if found.has_logs]
    if log_folder is not None:
        with_logs = [found.path for found in _search(log_folder) if found.has_logs]
        if not with_logs:
            raise FileError(f"{show_path(log_folder)} has no transaction logs (log.*)")

    for candidates in (with_snapshots, with_logs):
        if len(candidates) > 1:
            names = listed(map(show_path, candidates), most=6)
            raise FileError(f"there are files of several servers or copies: {names}. Name the folder of each server")

    if not with_snapshots:
        return with_logs[0], with_logs[0]
    if not with_logs:
        return with_snapshots[0], _find_logs_beside(with_snapshots[0]) or with_snapshots[0]
    return with_snapshots[0], with_logs[0]


def _search(top: Path) -> list[_DataFolder]:
    """Return the folders with ZooKeeper's files in or below `top`. Raises FileError if there is none."""
    if top.exists() and not top.is_dir():
        raise FileError(f"{show_path(top)} isn't a folder. Name the server's dataDir, or its version-2")

    data_folders = []
    has_keeper_files = False
    queue = deque([top])
    for _ in range(MAX_SEARCHED_FOLDERS):
        if not queue:
            break
        folder = queue.popleft()
        if folder != top and folder.name != "version-2" and not os.access(folder, os.R_OK | os.X_OK):
            continue  # such as lost+found

        entries = sorted(folder.iterdir())
        has_keeper_files |= any(_KEEPER_NAME.fullmatch(entry.name) for entry in entries)
        data_folder = _DataFolder(folder, has_snapshots(folder), has_logs(folder))
        if data_folder.has_snapshots or data_folder.has_logs:
            data_folders.append(data_folder)
        if len(folder.relative_to(top).parts) < MAX_SEARCH_DEPTH:
            queue.extend(entry for entry in entries if entry.is_dir())

    if data_folders:
        return _without_copies(data_folders, top)
    if has_keeper_files:
        raise FileError(f"{show_path(top)} has files of ClickHouse Keeper. zkdash only reads those of ZooKeeper")
    raise FileError(f"{show_path(top)} has no snapshot.* or log.* files. zoo.cfg names the dataDir and dataLogDir")


def _without_copies(data_folders: list[_DataFolder], top: Path) -> list[_DataFolder]:
    """Leave out folders that a server wouldn't read, such as version-2.bak beside version-2."""
    if data_folders[0].path == top and top.name == "version-2":
        return data_folders[:1]
    return [found for found in data_folders if found.path.name == "version-2"] or data_folders


def _find_logs_beside(snapshot_folder: Path) -> Path | None:
    """Return the logs in a layout such as data/version-2 and datalog/version-2, if they can't be another server's."""
    snapshot_folder = snapshot_folder.absolute()
    if snapshot_folder.name != "version-2":
        return None

    neighbours = []
    for folder in snapshot_folder.parent.parent.glob("*/version-2"):
        if folder != snapshot_folder and folder.is_dir() and os.access(folder, os.R_OK):
            neighbours.append(folder)
    if len(neighbours) != 1 or not _LOG_FOLDER_NAME.search(neighbours[0].parent.name):
        return None

    return neighbours[0] if has_logs(neighbours[0]) and not has_snapshots(neighbours[0]) else None


def _list_files(folder: Path, name_pattern: re.Pattern[str]) -> tuple[StoredFile, ...]:
    files = []
    for path in folder.iterdir():
        if match := name_pattern.fullmatch(path.name):
            files.append(StoredFile(zxid=int(match[1], 16), path=path, size=path.stat().st_size))
    return tuple(sorted(files, key=lambda file: (file.zxid, file.name)))


def _refuse_foreign_files(files: ServerFiles) -> None:
    """Raise FileError if the files only have the right names. One foreign file among ZooKeeper's counts as damage."""
    beginnings = []
    for file in (*files.snapshots, *files.logs):
        with open_file(file.path) as opened:
            beginnings.append(opened.read(len(SNAPPY_MAGIC)))

    if any(beginning.startswith((SNAPSHOT_MAGIC, LOG_MAGIC, GZIP_MAGIC, SNAPPY_MAGIC)) for beginning in beginnings):
        return
    if any(beginning.strip(b"\0") for beginning in beginnings):
        raise FileError(f"the files in {show_path(files.folder)} weren't written by ZooKeeper")


def open_file(path: Path) -> BinaryIO:
    """Open a regular file for reading. Raises FileError, also for pipes and devices, which may never end."""
    try:
        status = path.stat()
        if not stat.S_ISREG(status.st_mode):
            raise FileError(f"{show_path(path)} isn't a regular file")
        if status.st_size > MAX_FILE_BYTES:
            raise FileError(f"{show_path(path)} is larger than {format_size(MAX_FILE_BYTES)}")
        return os.fdopen(os.open(path, os.O_RDONLY | os.O_NONBLOCK), "rb")
    except OSError as error:
        raise FileError(f"can't read {show_path(path)}: {error.strerror}") from None


def map_file(file: BinaryIO) -> Content:
    """Return a file's content without reading it into memory. It stays valid after the file is closed."""
    if os.fstat(file.fileno()).st_size == 0:
        return b""
    return mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ)
