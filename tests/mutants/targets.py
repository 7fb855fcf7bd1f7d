"""Which lines get faults: those of the named files, or those that have changed since a commit."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Sequence
from pathlib import Path

LAST_RELEASE = "ac4395282"
PACKAGE = Path("zkdash")
HUNK = re.compile(r"@@ -\S+ \+(?P<first>\d+)(?:,(?P<count>\d+))? @@")


class CannotRun(Exception):
    """Its message says why, and what to do."""


def find_lines(paths: Sequence[Path], since: str | None) -> dict[str, set[int]]:
    """Return the line numbers by file. Without paths or a commit, they are those changed since the last release."""
    lines_by_file = {}
    for path in paths or [PACKAGE]:
        for file in list_modules(path):
            lines_by_file[str(file)] = set(range(1, file.read_bytes().count(b"\n") + 2))
    if paths and since is None:
        return lines_by_file

    since = LAST_RELEASE if since is None else since
    changed = read_changed_lines(since)
    for file in run_git("ls-files", "--others", "--exclude-standard", str(PACKAGE)).splitlines():
        changed[file] = lines_by_file.get(file, set())
    lines_by_file = {file: changed[file] for file in lines_by_file if changed.get(file)}
    if not lines_by_file:
        raise CannotRun(f"No line was added or changed since {since}. Name files without --since to test all lines.")
    return lines_by_file


def list_modules(path: Path) -> list[Path]:
    if not path.exists():
        raise CannotRun(f"{path} doesn't exist.")
    files = sorted(path.rglob("*.py")) if path.is_dir() else [path]
    if not path.resolve().is_relative_to(PACKAGE.resolve()) or not files or files[0].suffix != ".py":
        raise CannotRun(f"{path} isn't Python code in {PACKAGE}/. Name the code that gets the faults.")
    return [PACKAGE / file.resolve().relative_to(PACKAGE.resolve()) for file in files]


def read_changed_lines(since: str) -> dict[str, set[int]]:
    if run_git("rev-parse", "--is-shallow-repository").strip() == "true":
        advice = "This clone is shallow: run git fetch --unshallow, or name files without --since."
    else:
        advice = "Name another one with --since."
    try:
        commit = run_git("rev-parse", "--verify", "--end-of-options", f"{since}^{{commit}}").strip()
    except CannotRun:
        raise CannotRun(f'Commit "{since}" not found. {advice}') from None
    options = ["--unified=0", "--find-renames", "--no-prefix", "--no-color", "--no-ext-diff"]
    return parse_diff(run_git("diff", *options, commit, "--", f"{PACKAGE}/*.py"))


def parse_diff(diff: str) -> dict[str, set[int]]:
    """Return the added lines of a diff that has neither context nor prefixes."""
    lines_by_file: dict[str, set[int]] = {}
    lines: set[int] = set()
    for line in diff.split("\n"):
        if line.startswith("+++ "):
            lines = lines_by_file.setdefault(line.removeprefix("+++ "), set())
        elif hunk := HUNK.match(line):
            first = int(hunk["first"])
            lines.update(range(first, first + int(hunk["count"] or 1)))
    return lines_by_file


def run_git(*arguments: str) -> str:
    try:
        return subprocess.run(["git", *arguments], capture_output=True, text=True, check=True).stdout
    except FileNotFoundError, subprocess.CalledProcessError:
        raise CannotRun("Finding changed lines needs git and a clone. Name files without --since instead.") from None
