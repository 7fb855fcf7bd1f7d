"""Find the files that a pattern in [general] include stands for, without the copies that editors and people leave."""

from __future__ import annotations

import glob
import os
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

_LEFT_BY_EDITOR = re.compile(r"(?:[~#]|\.swp|\.rpm(?:save|new|orig)|\.(?:dpkg|ucf)-(?:old|new|dist))$")
_SUFFIXES_OF_COPIES = (".bak", ".old", ".orig", ".tmp", ".save", ".disabled", ".example", ".sample", ".dist")
"""The ends of names that people give to copies. A file that is named after a host may end in .example, too."""
_CONFIGURATION_SUFFIXES = (".conf", ".cfg", ".ini")


@dataclass(frozen=True, slots=True)
class FileState:
    """A file's path and fingerprint, which changes when the file is written or replaced; None if it's missing."""

    path: Path
    fingerprint: tuple[int, int, int] | None


Includes = Mapping[tuple[Path, str], tuple[FileState, ...]]
"""The states of included files just before they were read, by (folder of the including file, pattern)."""


def read_file_states(folder: Path, pattern: str) -> tuple[FileState, ...]:
    """Return the current states of the files that match a pattern of `include`."""
    return tuple(map(_read_file_state, find_included_files(folder, pattern)))


def _read_file_state(path: Path) -> FileState:
    try:
        status = path.stat()
    except OSError:
        return FileState(path, None)
    return FileState(path, (status.st_ino, status.st_size, status.st_mtime_ns))


def find_included_files(folder: Path, pattern: str) -> list[Path]:
    """Return the files that match a pattern, next to the including file or else in the working directory."""
    working_directory = ""
    for base in (glob.escape(str(folder)), working_directory):
        if files := [file for file in _glob(base, pattern) if not _is_skipped(file, pattern)]:
            return files

    # A file that is named without wildcards must exist: reading it will report the error.
    return [] if glob.has_magic(pattern) else [folder / pattern]


def is_for_empty_directory(folder: Path, pattern: str) -> bool:
    """Return whether a pattern's directory exists and has only hidden files, so that a typo can't be missing any."""
    directory = (folder / pattern).parent
    return directory.is_dir() and os.access(directory, os.R_OK) and not _glob(glob.escape(str(directory)), "*")


def _glob(base: str, pattern: str) -> list[Path]:
    files = glob.glob(os.path.join(base, pattern))  # noqa: PTH118, PTH207 - patterns may be absolute
    return [Path(file) for file in sorted(files)]


def _is_skipped(file: Path, pattern: str) -> bool:
    if _is_pattern_for_copies(pattern):
        return False
    if _is_doubtful_copy(file):
        return file.suffix != ".example"  # it may be named after a host, such as zk.corp.example
    return _is_certainly_copy(file)


def _is_pattern_for_copies(pattern: str) -> bool:
    return pattern.endswith(_SUFFIXES_OF_COPIES) or _LEFT_BY_EDITOR.search(pattern) is not None


def _is_certainly_copy(file: Path) -> bool:
    """Return whether a file is certainly a copy: a.conf~, a.conf.old, or a.old beside a."""
    if _LEFT_BY_EDITOR.search(file.name):
        return True
    if file.suffix not in _SUFFIXES_OF_COPIES:
        return False
    original = file.with_suffix("")
    return original.suffix in _CONFIGURATION_SUFFIXES or os.path.lexists(original)


def _is_doubtful_copy(file: Path) -> bool:
    """Return whether only the end of a file's name speaks for a copy, as in zk.corp.example."""
    return file.suffix in _SUFFIXES_OF_COPIES and not _is_certainly_copy(file)


def advise_on_doubtful_copies(folder: Path, pattern: str) -> Iterator[str]:
    if _is_pattern_for_copies(pattern):
        return
    files = _glob(glob.escape(str(folder)), pattern) or _glob("", pattern)
    for file in filter(_is_doubtful_copy, files):
        result = "it's skipped" if _is_skipped(file, pattern) else "it's read"
        yield (
            f"{file.name} may be a copy, and {result}. To be clear, call it {file.name}.conf to have it read, or"
            f" {file.stem}.conf{file.suffix} to have it skipped"
        )
