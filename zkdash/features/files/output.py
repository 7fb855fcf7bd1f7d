"""Create the files that restore a moment: private, complete or not at all, and never among a server's files."""

from __future__ import annotations

import contextlib
import os
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO, cast

from zkdash.features.files.errors import FileError
from zkdash.features.files.folders import ServerFiles, has_logs, has_snapshots, show_path


def check_output_folder(folder: Path, files: ServerFiles) -> None:
    """Raise FileError unless zkdash may write into a folder, which needn't exist yet."""
    for source in files.list_used_folders():
        if folder.resolve().is_relative_to(source.resolve()):
            raise FileError(f"zkdash never writes to a directory that it reads: {show_path(folder)}")

    if folder.name.startswith("snapshot.") or folder.is_file():
        raise FileError(
            "--output must be a directory. zkdash names the file, because servers read a zxid from its name"
        )
    try:
        if folder.is_dir() and (has_snapshots(folder) or has_logs(folder)):
            raise FileError(f"{show_path(folder)} already has snapshots or logs. Specify a new directory")
    except OSError as error:
        raise FileError(f"can't read {show_path(folder)}: {error.strerror}") from None


@contextlib.contextmanager
def create_private_file(path: Path) -> Iterator[BinaryIO]:
    """Yield a file with the mode 0600, which only gets its name if the block succeeds. Raises FileError."""
    try:
        if os.path.lexists(path):
            raise FileError(f"{show_path(path)} already exists. Specify a new directory")
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)

        with tempfile.NamedTemporaryFile(dir=path.parent, prefix=".unfinished-", delete=False) as file:
            try:
                yield cast(BinaryIO, file)
                file.flush()
                os.fsync(file.fileno())
                Path(file.name).rename(path)
            finally:
                Path(file.name).unlink(missing_ok=True)
    except OSError as error:
        raise FileError(f"can't write {show_path(path)}: {error.strerror}") from None
