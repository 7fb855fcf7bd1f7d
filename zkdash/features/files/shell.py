"""Paths in the commands that people are advised to run."""

from __future__ import annotations

import os
import shlex
from pathlib import Path

from zkdash.common.invisible import escape_invisible

TAR_SUFFIXES = (".tar", ".tgz", ".tbz2", ".txz", ".tar.gz", ".tar.bz2", ".tar.xz", ".tar.zst")
UNPACK_COMMANDS = {
    **dict.fromkeys(TAR_SUFFIXES, "mkdir {target} && tar -xf {archive} -C {target}"),
    ".zip": "unzip {archive} -d {target}",
    ".7z": "7z x {archive} -o{target}",
}


def quote(path: Path) -> str:
    """Return a path as one argument, which no program takes for an option."""
    text = f"./{path}" if str(path).startswith("-") else str(path)
    return escape_invisible(shlex.quote(text))


def find_unused_path(wanted: str) -> Path:
    """Return the path, with a number at its end if it exists already."""
    path = wanted
    number = 1
    while os.path.lexists(path):
        number += 1
        path = f"{wanted}-{number}"
    return Path(path)


def find_unpack_command(file: Path) -> str | None:
    """Return the command that unpacks a file into a new directory; None unless it's named like an archive."""
    for suffix, command in UNPACK_COMMANDS.items():
        if file.name.lower().endswith(suffix):
            target = find_unused_path(file.name[: -len(suffix)] or "unpacked")
            archive = file.absolute() if ":" in str(file) else file  # tar takes "name:" for a host
            return command.format(archive=quote(archive), target=quote(target))
    return None
