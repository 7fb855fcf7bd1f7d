"""Find the snapshots and transaction logs of one server, and open them safely."""

from __future__ import annotations

import glob
import mmap
import os
import re
import stat
import zlib
from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO

from zkdash.common.invisible import escape_invisible
from zkdash.common.words import format_size, listed
from zkdash.features.files.errors import FileError, NoFiles
from zkdash.features.files.shell import find_unpack_command
from zkdash.features.files.znodes import Content

SNAPSHOT_MAGIC = b"ZKSN"
LOG_MAGIC = b"ZKLG"
GZIP_MAGIC = b"\x1f\x8b"
SNAPPY_MAGIC = b"\x82SNAPPY\0"
COMPRESSION_MAGICS = {".gz": GZIP_MAGIC, ".snappy": SNAPPY_MAGIC}

MAX_FILE_BYTES = 32 << 30
USUAL_SEARCH_DEPTH = 4
"""The search only goes deeper if it hasn't found both snapshots and logs by then."""
MAX_SEARCHED_FOLDERS = 20_000
BEGINNING_BYTES = 4096

_ZXID_AND_EXTENSION = r"\.([0-7]?[0-9a-fA-F]{1,15})(\..*)?"
"""Servers also read log.1f4.bak."""
_SNAPSHOT_NAME = re.compile(f"snapshot{_ZXID_AND_EXTENSION}")
_LOG_NAME = re.compile(f"log{_ZXID_AND_EXTENSION}")
_KEEPER_NAME = re.compile(r"(snapshot_\d+|changelog_\d+_\d+)\.bin(\.zstd)?")
_LOG_FOLDER_NAME = re.compile(r"log|txn|transaction", re.IGNORECASE)
_USUAL_NAME_PARTS = re.compile(r"logs?|txn?s?|transactions?|data|dir|zookeeper|zk|[-_. ]", re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class StoredFile:
    """A snapshot or a log. `zxid` is from its name: the last one before a snapshot began, or the first one in a log."""

    zxid: int
    path: Path
    size: int
    compression: str = ""
    """A key of COMPRESSION_MAGICS, or empty."""

    @property
    def name(self) -> str:
        return escape_invisible(self.path.name)

    @property
    def has_extension(self) -> bool:
        return self.path.name.count(".") > 1

    def has_grown(self) -> bool:
        """Return whether the file is larger now than when it was listed."""
        try:
            return self.path.stat().st_size > self.size
        except OSError:
            return False


@dataclass(frozen=True, slots=True)
class ServerFiles:
    """One server's files, the oldest first. `folder` has its snapshots and epochs, and is usually named version-2."""

    folder: Path
    log_folder: Path
    snapshots: tuple[StoredFile, ...]
    logs: tuple[StoredFile, ...]
    is_lone_snapshot: bool = False
    """Whether one file was named, so that nothing else in `folder` counts."""
    possible_log_folder: Path | None = None
    """Another version-2 nearby, which may be in a newly set dataLogDir."""

    @property
    def path(self) -> Path:
        """What names these files in a command."""
        return self.snapshots[0].path if self.is_lone_snapshot else self.folder

    @property
    def needs_logs_option(self) -> bool:
        """Whether `path` alone doesn't lead to these logs."""
        if self.log_folder == self.folder:
            return False
        return has_logs(self.folder) or _find_log_folder_beside(self.folder) != self.log_folder.absolute()

    def list_used_folders(self) -> list[Path]:
        """Return the server's directories that have any of the files."""
        if self.is_lone_snapshot:
            return []
        return list(dict.fromkeys(file.path.parent for file in (*self.snapshots, *self.logs)))

    @property
    def total_bytes(self) -> int:
        return sum(file.size for file in (*self.snapshots, *self.logs))


@dataclass(frozen=True, slots=True)
class _DataFolder:
    """A folder that has snapshots or logs, or is named version-2."""

    path: Path
    has_snapshots: bool
    has_logs: bool


def show_path(path: Path) -> str:
    """Return a path for a message, with its control characters escaped."""
    return escape_invisible(str(path))


def read_modification_times(files: ServerFiles) -> list[int] | None:
    """Return values that change when a server writes, adds or removes files; None if some are gone."""
    paths = [files.path, *files.list_used_folders(), *(log.path for log in files.logs)]
    try:
        return [path.stat().st_mtime_ns for path in paths]
    except OSError:
        return None


def is_log_name(name: str) -> bool:
    return _LOG_NAME.fullmatch(name) is not None


def has_snapshots(folder: Path) -> bool:
    return any(_SNAPSHOT_NAME.fullmatch(entry.name) for entry in folder.iterdir())


def has_logs(folder: Path) -> bool:
    return any(_LOG_NAME.fullmatch(entry.name) for entry in folder.iterdir())


def find_server_files(path: Path, log_folder: Path | None = None) -> ServerFiles:
    """Return the files of the one server in or below a folder, or a lone snapshot. Raises FileError.

    `log_folder` is its dataLogDir, which is only needed if it's neither below the folder nor beside it.
    """
    try:
        if path.exists() and not path.is_dir():
            return _find_lone_snapshot(path, log_folder)
        files = _find_in_folder(path, log_folder)
    except OSError as error:
        raise FileError(f"can't read {show_path(Path(error.filename or path))}: {error.strerror}") from None

    _refuse_foreign_files(files)
    return files


def _find_in_folder(top: Path, named_log_folder: Path | None) -> ServerFiles:
    found = _search(top)
    with_snapshots = _choose_only([folder.path for folder in found if folder.has_snapshots])
    possible_log_folder = None
    if named_log_folder is not None:
        log_folder = _find_named_log_folder(named_log_folder)
        snapshot_folder = with_snapshots or _to_version_2(top)
    else:
        with_logs = _choose_only([folder.path for folder in found if folder.has_logs])
        snapshot_folder = with_snapshots or with_logs or top
        log_folder = with_logs or snapshot_folder
        nearby = _find_log_folder_near(snapshot_folder, top, found)
        if nearby is not None and not with_logs and has_logs(nearby):
            log_folder = nearby
        elif nearby is not None and log_folder == snapshot_folder and _belongs_to_server(nearby, snapshot_folder, top):
            possible_log_folder = nearby
    if log_folder.resolve() == snapshot_folder.resolve():
        log_folder = snapshot_folder

    # A server refuses files in the wrong one of its two directories, but they still have its data.
    snapshots = _list_files(_SNAPSHOT_NAME, snapshot_folder) or _list_files(_SNAPSHOT_NAME, log_folder)
    logs = _list_files(_LOG_NAME, snapshot_folder, log_folder)
    if not snapshots and not logs:
        raise _explain_missing_files(top)
    return ServerFiles(snapshot_folder, log_folder, snapshots, logs, possible_log_folder=possible_log_folder)


def _belongs_to_server(log_folder: Path, snapshot_folder: Path, top: Path) -> bool:
    """Outside the named directory, only names can tell: data1 and log1 belong together, but not zk1 and catalog."""
    if log_folder.resolve().is_relative_to(top.resolve()):
        return True
    own_name = _USUAL_NAME_PARTS.sub("", snapshot_folder.absolute().parent.name)
    return _USUAL_NAME_PARTS.sub("", log_folder.parent.name) in own_name


def are_misplaced(files: ServerFiles, top: Path) -> bool:
    """Return whether files were found where a server doesn't look, as in version-2.bak or version-2/version-2."""
    if files.path == top:
        return False
    if "version-2" in (top.name, *files.folder.relative_to(top).parent.parts):
        return True
    if files.folder.name != "version-2" and (files.folder.parent / "myid").is_file():
        return True

    expected = [folder for folder in (top / "version-2", files.folder.parent / "version-2") if folder.is_dir()]
    return bool(files.snapshots) and any(folder not in (files.folder, files.log_folder) for folder in expected)


def _choose_only(folders: list[Path]) -> Path | None:
    if len(folders) > 1:
        names = listed(map(show_path, folders), most=6)
        raise FileError(f"found files from several servers or copies: {names}. Specify each server's directory")
    return folders[0] if folders else None


def _find_named_log_folder(top: Path) -> Path:
    _refuse_archive(top)
    return _choose_only([folder.path for folder in _search(top) if folder.has_logs]) or _to_version_2(top)


def _to_version_2(folder: Path) -> Path:
    return folder / "version-2" if (folder / "version-2").is_dir() else folder


def _explain_missing_files(top: Path) -> FileError:
    for entry in sorted(top.iterdir()):
        if command := find_unpack_command(entry):
            return FileError(
                f"{show_path(top)} contains an archive. Unpack it, and specify the new directory:\n  {command}"
            )
    return NoFiles(
        f"{show_path(top)} has no snapshot.* or log.* files. Specify the dataDir from zoo.cfg, or a snapshot file"
    )


def _refuse_archive(path: Path) -> None:
    if not path.is_dir() and (command := find_unpack_command(path)):
        raise FileError(f"{show_path(path)} is an archive. Unpack it, and specify the new directory:\n  {command}")


def _find_lone_snapshot(path: Path, log_folder: Path | None) -> ServerFiles:
    """Return a snapshot under any name. Its zxid is 0 if the name doesn't say."""
    _refuse_archive(path)
    with open_file(path) as opened:
        beginning = opened.read(BEGINNING_BYTES)
    name = _SNAPSHOT_NAME.fullmatch(path.name)
    if not _begins_like_snapshot(beginning):
        raise FileError(f"{show_path(path)} isn't a snapshot. Specify the server's dataDir, or its version-2")
    if log_folder is not None:
        raise FileError(f"{show_path(path)} is read without logs. To apply them, specify its directory instead")

    compression = next((key for key, magic in COMPRESSION_MAGICS.items() if beginning.startswith(magic)), "")
    file = StoredFile(int(name[1], 16) if name else 0, path, size=path.stat().st_size, compression=compression)
    return ServerFiles(path.parent, path.parent, snapshots=(file,), logs=(), is_lone_snapshot=True)


def _begins_like_snapshot(beginning: bytes) -> bool:
    if not beginning.startswith(GZIP_MAGIC):
        return beginning.startswith((SNAPSHOT_MAGIC, SNAPPY_MAGIC))
    try:
        return zlib.decompressobj(zlib.MAX_WBITS | 16).decompress(beginning, len(SNAPSHOT_MAGIC)) == SNAPSHOT_MAGIC
    except zlib.error:
        return False


def is_snapshot_among_logs(path: Path) -> bool:
    """Return whether a path is one file of a server's directory, rather than a lone snapshot."""
    try:
        return _SNAPSHOT_NAME.fullmatch(path.name) is not None and path.is_file() and has_logs(path.parent)
    except OSError:
        return False  # reading it reports the error


def _search(top: Path) -> list[_DataFolder]:
    """Return the folders for ZooKeeper's files in or below `top`."""
    used: list[_DataFolder] = []
    empty = []
    has_keeper_files = False
    for searched_count, folder in enumerate(_walk_by_depth(top)):
        has_both = any(found.has_snapshots for found in used) and any(found.has_logs for found in used)
        if has_both and len(folder.relative_to(top).parts) > USUAL_SEARCH_DEPTH and _is_deeper(folder, used[-1].path):
            break
        if searched_count == MAX_SEARCHED_FOLDERS:
            if used:
                break
            raise FileError(
                f"found no snapshot.* or log.* files in the first {MAX_SEARCHED_FOLDERS:,} directories of "
                f"{show_path(top)}, and didn't search the others. Specify the server's own directory"
            )

        has_keeper_files |= any(_KEEPER_NAME.fullmatch(entry.name) for entry in folder.iterdir())
        data_folder = _DataFolder(folder, has_snapshots(folder), has_logs(folder))
        if data_folder.has_snapshots or data_folder.has_logs:
            used.append(data_folder)
        elif folder.name == "version-2":
            empty.append(data_folder)

    if has_keeper_files and not used:
        raise FileError(f"{show_path(top)} has ClickHouse Keeper files. zkdash only reads ZooKeeper's")
    return _without_copies(used, top) + empty


def _is_deeper(folder: Path, other: Path) -> bool:
    return len(folder.parts) > len(other.parts)


def _walk_by_depth(top: Path) -> Iterator[Path]:
    """Yield a folder and the readable ones below it, each once, even if links lead to it again."""
    seen: set[Path] = set()
    queue = deque([top])
    while queue:
        folder = queue.popleft()
        if folder != top and folder.name != "version-2" and not os.access(folder, os.R_OK | os.X_OK):
            continue  # such as lost+found
        if folder.resolve() not in seen:
            seen.add(folder.resolve())
            yield folder
            queue.extend(entry for entry in sorted(folder.iterdir()) if entry.is_dir())


def _without_copies(data_folders: list[_DataFolder], top: Path) -> list[_DataFolder]:
    """Leave out folders that a server wouldn't read, such as version-2.bak beside version-2."""
    if data_folders and data_folders[0].path == top and top.name == "version-2":
        return data_folders[:1]
    return [found for found in data_folders if found.path.name == "version-2"] or data_folders


def _find_log_folder_near(snapshot_folder: Path, top: Path, found: list[_DataFolder]) -> Path | None:
    """Return what looks like the server's dataLogDir, even if it's empty."""
    for folder in found:
        if folder.path != snapshot_folder and _LOG_FOLDER_NAME.search(str(folder.path.relative_to(top))):
            return folder.path
    return _find_log_folder_beside(snapshot_folder)


def _find_log_folder_beside(snapshot_folder: Path) -> Path | None:
    """Return the second of data/version-2 and datalog/version-2, or the like, if it can't be another server's."""
    snapshot_folder = snapshot_folder.absolute()
    if not snapshot_folder.name.startswith("version-2"):
        return None

    neighbours = []
    for folder in snapshot_folder.parent.parent.glob(f"*/{glob.escape(snapshot_folder.name)}"):
        if folder != snapshot_folder and folder.is_dir() and os.access(folder, os.R_OK):
            neighbours.append(folder)
    if len(neighbours) != 1 or not _LOG_FOLDER_NAME.search(neighbours[0].parent.name):
        return None

    return None if has_snapshots(neighbours[0]) else neighbours[0]


def _list_files(name_pattern: re.Pattern[str], *folders: Path) -> tuple[StoredFile, ...]:
    """Return the files with such names. Of two with the same name, the one in the later folder counts."""
    files = {}
    for folder in folders:
        for path in folder.iterdir():
            if match := name_pattern.fullmatch(path.name):
                compression = path.suffix.lower() if path.suffix.lower() in COMPRESSION_MAGICS else ""
                files[path.name] = StoredFile(int(match[1], 16), path, path.stat().st_size, compression=compression)
    return tuple(sorted(files.values(), key=lambda file: (file.zxid, file.name)))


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
