"""What each test used when it last passed, and how that code looked. All of a user's clones share this record."""

from __future__ import annotations

import os
import pickle
import sqlite3
import subprocess
import sys
from array import array
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from tests.changes.outline import Part, digest_of, outline_file
from tests.changes.probes import ROOT

TABLES = """
CREATE TABLE IF NOT EXISTS outlines (file TEXT PRIMARY KEY, digest TEXT, parts BLOB);
CREATE TABLE IF NOT EXISTS versions (version TEXT PRIMARY KEY, digests BLOB);
CREATE TABLE IF NOT EXISTS runs (test TEXT PRIMARY KEY, version TEXT, seconds REAL, slots BLOB);
"""
DELETE_UNUSED_VERSIONS = """
DELETE FROM versions
WHERE version NOT IN (SELECT version FROM runs)
AND rowid < (SELECT max(rowid) FROM versions) - 20 -- another clone may still be testing one of the newest
"""
OUTLINING_CODE = Path(__file__).with_name("outline.py").read_bytes()
FAILED = ""


@dataclass(frozen=True)
class Run:
    """The last run of a test."""

    test: str
    version: str
    """The version of the repository with which it passed, or FAILED."""
    seconds: float
    slots: array


class Record:
    def __init__(self) -> None:
        cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "zkdash")
        cache.mkdir(parents=True, exist_ok=True)
        self._database = sqlite3.connect(cache / f"tests-{sys.implementation.cache_tag}.sqlite", timeout=120)
        self._database.executescript(TABLES)

    def close(self) -> None:
        self._database.close()

    def outline_repository(self) -> dict[str, Part]:
        """Return the parts of all files that git doesn't ignore, and a part `DIRECTORY/` with the names in each one."""
        parts: dict[str, Part] = {}
        entries_by_directory = defaultdict(set)
        with self._database:
            for file in list_files():
                parts |= self._outline(file)
                for entry in (Path(file), *Path(file).parents[:-1]):
                    entries_by_directory[f"{entry.parent}/"].add(entry.name)

        for directory, entries in entries_by_directory.items():
            parts[directory] = Part(digest_of(repr(sorted(entries)).encode()), marks_each_use=True)
        return parts

    def _outline(self, file: str) -> dict[str, Part]:
        """Parsing all files would take a quarter of a minute, so outlines are kept."""
        content = Path(ROOT, file).read_bytes()
        digest = digest_of(OUTLINING_CODE + content)
        query = "SELECT parts FROM outlines WHERE file = ? AND digest = ?"
        if row := self._database.execute(query, (file, digest)).fetchone():
            return pickle.loads(row[0])  # noqa: S301 - this class has written it

        parts = outline_file(file, content)
        self._database.execute("REPLACE INTO outlines VALUES (?, ?, ?)", (file, digest, pickle.dumps(parts)))
        return parts

    def save_version(self, parts: dict[str, Part]) -> str:
        """Keep the digests of all parts, and return an id for them."""
        digests = {name: part.digest for name, part in parts.items()}
        version = digest_of(repr(sorted(digests.items())).encode())
        with self._database:
            self._database.execute(DELETE_UNUSED_VERSIONS)
            self._database.execute("REPLACE INTO versions VALUES (?, ?)", (version, pickle.dumps(digests)))
        return version

    def load_versions(self) -> dict[str, dict[str, str]]:
        """Return the digests of all parts, by version."""
        rows = self._database.execute("SELECT version, digests FROM versions")
        return {version: pickle.loads(digests) for version, digests in rows}  # noqa: S301 - as above

    def save_runs(self, runs: Iterable[Run]) -> None:
        rows = ((run.test, run.version, run.seconds, run.slots.tobytes()) for run in runs)
        with self._database:
            self._database.executemany("REPLACE INTO runs VALUES (?, ?, ?, ?)", rows)

    def load_runs(self) -> dict[str, Run]:
        rows = self._database.execute("SELECT test, version, seconds, slots FROM runs")
        return {test: Run(test, version, seconds, array("I", slots)) for test, version, seconds, slots in rows}


def list_files() -> list[str]:
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    files = subprocess.check_output(command, cwd=ROOT, text=True).split("\0")
    return [file for file in files if Path(ROOT, file).is_file()]
