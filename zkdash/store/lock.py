"""Let only one zkdash run on an SQLite database, or restore it. Commands such as `backup` work beside that one."""

from __future__ import annotations

import fcntl
import os
import stat
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from zkdash.common import StartError

_RETRY_INTERVAL_S = 0.05


class DatabaseInUse(StartError):
    """Another zkdash is running on the database, or restoring it."""


@contextmanager
def lock_database(database: Path, *, wait_s: float = 0.0) -> Iterator[None]:
    """Hold the lock of a database, whose path must be resolved. This blocks. Raises DatabaseInUse after `wait_s`.

    The system releases the lock when the process ends, however that happens. Child processes don't inherit it.
    """
    with ExitStack() as stack:
        # Opening the database reports an unusable directory. A file system without locks mustn't stop the monitoring.
        with suppress(OSError):
            descriptor = _open_lock_file(database)
            stack.callback(os.close, descriptor)
            if not _wait_for_lock(descriptor, wait_s):
                raise DatabaseInUse(
                    f"another zkdash is already using {database}: use that one, or stop it first. "
                    "To monitor other clusters separately, choose another database with --store or [store] url"
                )
        yield


def note_listen_argument(database: Path, listen: str) -> None:
    """Leave the --listen of a running zkdash in its lock file, or "": no other file has it. This blocks."""
    with suppress(OSError), open(_open_lock_file(database), "w", encoding="utf-8") as file:
        file.truncate()
        file.write(listen)


def read_listen_argument(database: Path) -> str:
    """Return the --listen of the zkdash that ran last; "" if it had none."""
    with suppress(OSError):
        return Path(f"{database}.lock").read_text(encoding="utf-8", errors="replace")
    return ""


def _open_lock_file(database: Path) -> int:
    """Locking the database itself would lock out SQLite on macOS and NFS, and a restore replaces that file.

    The file is never deleted, or two processes could each lock a file of that name.
    """
    database.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    descriptor = os.open(f"{database}.lock", os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600)

    # Whoever may use the database must be able to lock it, also after root has run a command.
    with suppress(OSError):
        owned = (database if database.exists() else database.parent).stat()
        os.fchown(descriptor, owned.st_uid, owned.st_gid)
    with suppress(OSError):
        os.fchmod(descriptor, stat.S_IMODE(database.stat().st_mode) | 0o600)
    return descriptor


def _wait_for_lock(descriptor: int, wait_s: float) -> bool:
    deadline = time.monotonic() + wait_s
    while True:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            if time.monotonic() >= deadline:
                return False
            time.sleep(_RETRY_INTERVAL_S)
        else:
            return True
