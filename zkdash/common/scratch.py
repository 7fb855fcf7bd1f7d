"""Directories for large, unfinished copies."""

from __future__ import annotations

import fcntl
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

_PREFIX = ".zkdash-unfinished-"


@contextmanager
def scratch_folder(parent: Path) -> Iterator[Path]:
    """Yield a private directory that is deleted afterwards. Raises OSError."""
    remove_abandoned_folders(parent)
    with tempfile.TemporaryDirectory(dir=parent, prefix=_PREFIX) as folder, Path(folder, "lock").open("w") as lock:
        with suppress(OSError):  # some file systems have no locks
            fcntl.flock(lock, fcntl.LOCK_EX)
        yield Path(folder)


def remove_abandoned_folders(parent: Path) -> None:
    """Delete what killed processes have left. The system has released their locks."""
    for folder in parent.glob(f"{_PREFIX}*"):
        with suppress(OSError), (folder / "lock").open("r+") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            shutil.rmtree(folder)
