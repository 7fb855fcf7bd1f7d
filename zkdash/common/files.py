"""Read the tables beside the code, and replace files that people and services share."""

from __future__ import annotations

import glob
import os
import shutil
import stat
import tempfile
import tomllib
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

_ROOT_ID = 0
_DRAFT = ".zkdash-draft-"


def read_toml(module: str, name: str) -> Any:
    """Return the content of a TOML file beside a module: `read_toml(__file__, "texts.toml")`."""
    return tomllib.loads(Path(module).with_name(name).read_text(encoding="utf-8"))


def write_file(path: Path, text: str, mode: int = 0o600, *, errors: str = "strict") -> None:
    """Replace a file's text atomically. Its owner, group, mode and symbolic links stay. Raises OSError."""
    target = path.resolve()
    remove_drafts(target)
    descriptor, temporary = tempfile.mkstemp(dir=target.parent, prefix=f".{target.name}{_DRAFT}")  # with mode 0600
    try:
        with os.fdopen(descriptor, "w", encoding="utf-8", errors=errors) as file:
            file.write(text)
            file.flush()
            os.fsync(file.fileno())
        try:
            copy_owner_and_mode(Path(temporary), target, mode)
            Path(temporary).replace(target)
        except OSError:
            if not target.exists():
                raise
            shutil.copyfile(temporary, target)  # somebody else's file, or a mounted one
    finally:
        Path(temporary).unlink(missing_ok=True)


def remove_drafts(path: Path) -> None:
    """Delete what a `write_file` that was killed has left, because it may have secrets."""
    target = path.resolve()
    for draft in target.parent.glob(f".{glob.escape(target.name)}{_DRAFT}*"):
        with suppress(OSError):
            draft.unlink()


def copy_owner_and_mode(new: Path, target: Path, mode: int) -> None:
    """Give `new` the owner, group and mode of `target`, which it replaces. Raises OSError.

    If there is no target yet, it gets `mode`. If root creates it, it belongs to the folder's owner and group, and the
    group of a folder of root may read it, because that is how services get their configuration.
    """
    if target.exists():
        target_stat = target.stat()
        mode = stat.S_IMODE(target_stat.st_mode)
        os.chown(new, target_stat.st_uid, target_stat.st_gid)
    elif os.geteuid() == _ROOT_ID:
        folder_stat = target.parent.stat()
        is_for_service_group = folder_stat.st_uid == _ROOT_ID and folder_stat.st_gid != _ROOT_ID
        if is_for_service_group:
            mode |= stat.S_IRGRP
        os.chown(new, folder_stat.st_uid, folder_stat.st_gid)
    new.chmod(mode)


@contextmanager
def acting_as_owner_of(folder: Path) -> Iterator[None]:
    """Let root act as the user whom a directory belongs to, or its nearest parent that exists. Raises OSError.

    That user can then use the new files, and can't make root write elsewhere with a symbolic link.
    """
    existing = next(each for each in (folder, *folder.absolute().parents) if os.path.lexists(each))
    if os.geteuid() != _ROOT_ID or (folder_stat := existing.stat()).st_uid == _ROOT_ID:
        yield
        return

    groups, group = os.getgroups(), os.getegid()
    try:
        os.setgroups([])
        os.setegid(folder_stat.st_gid)
        os.seteuid(folder_stat.st_uid)
        yield
    finally:
        os.seteuid(_ROOT_ID)
        os.setegid(group)
        os.setgroups(groups)
