"""python -m bench.profile NAME: where zkdash spends its time in a benchmark, sampled by py-spy.

Idle threads aren't counted.
"""

from __future__ import annotations

import argparse
import linecache
import os
import sys
import tempfile
from collections import Counter
from collections.abc import Iterable
from pathlib import Path

import aiosqlite.core

from bench.__main__ import NAMES, load
from bench.processes import SAMPLES
from bench.results import table

MOST = 15
LEAST_SHARE = 2
WAITING = {
    ("concurrent/futures/thread.py", "_worker"),
    ("selectors.py", "select"),
    ("threading.py", "wait"),
    ("queue.py", "get"),
    ("zkdash/app.py", "_watchdog"),
}
OURS = ("zkdash/", "templates/")
LIBRARIES = ("aiohttp", "kazoo", "sqlalchemy", "aiosqlite", "jinja2", "orjson", "asab", "alembic", "yarl", "multidict")

Stack = tuple[str, ...]
"""Frames as py-spy writes them, `function (file:line)`, the innermost last."""


def stacks(raw: str) -> Counter[Stack]:
    """Return each sampled stack with its count, without threads that wait for work."""
    samples: Counter[Stack] = Counter()
    for line in raw.splitlines():
        frames, _, count = line.rpartition(" ")
        stack = tuple(frames.split(";"))
        if not waits(stack[-1]):
            samples[stack] += int(count)
    return samples


def waits(frame: str) -> bool:
    """Return whether the innermost frame waits for a socket, a task or a lock.

    aiosqlite's thread waits and works in the same function, so its line says which.
    """
    file = file_of(frame)
    if file.startswith("aiosqlite"):
        return ".get()" in linecache.getline(aiosqlite.core.__file__, int(frame.rstrip(")").rpartition(":")[2]))
    function = frame.rpartition(" (")[0].rpartition(".")[2]
    return (file, function) in WAITING


def file_of(frame: str) -> str:
    return frame.rpartition("(")[2].rstrip(")").partition(":")[0]


def library_of(frame: str) -> str:
    """Return the part of zkdash, the library, or "Python" for its standard library and everything else."""
    file = file_of(frame)
    if file.startswith(OURS):
        parts = file.split("/")
        return "templates" if parts[0] == "templates" else "/".join(parts[:2]).removesuffix(".py")
    return next((name for name in LIBRARIES if f"{name}/" in f"{file}/"), "Python")


def innermost(stack: Stack, wanted: Iterable[str]) -> str | None:
    """Return the innermost frame whose file starts with one of these paths."""
    return next((frame for frame in reversed(stack) if file_of(frame).startswith(tuple(wanted))), None)


def by_library(samples: Counter[Stack]) -> Counter[str]:
    """Sum the samples by library. The standard library counts for its caller."""
    shares: Counter[str] = Counter()
    for stack, count in samples.items():
        names = (library_of(frame) for frame in reversed(stack))
        shares[next((name for name in names if name != "Python"), "Python")] += count
    return shares


def by_function(samples: Counter[Stack]) -> Counter[str]:
    """Sum the samples by the innermost function of zkdash; if there is none, by the innermost function."""
    shares: Counter[str] = Counter()
    for stack, count in samples.items():
        shares[named(innermost(stack, OURS) or stack[-1])] += count
    return shares


def named(frame: str) -> str:
    """Return the file and function of a frame, such as `web/live/viewers.py: write`."""
    function, file = frame.rpartition(" (")[0], file_of(frame)
    short = "/".join(file.split("/")[-3:]).removeprefix("zkdash/")
    return f"{short}: {function}"


def shares(counts: Counter[str], most: int) -> dict[str, int]:
    """Return percentages, largest first, without very small ones."""
    total = counts.total() or 1
    percents = ((name, round(100 * count / total)) for name, count in counts.most_common(most))
    return {name: share for name, share in percents if share >= LEAST_SHARE}


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m bench.profile", description=__doc__)
    parser.add_argument("name", metavar="NAME", choices=NAMES, help=", ".join(NAMES))
    name = parser.parse_args().name
    with tempfile.TemporaryDirectory(prefix="zkdash-bench-") as folder:
        os.environ[SAMPLES] = folder
        load(name).measure(1)
        samples = stacks("".join(file.read_text() for file in Path(folder).iterdir()))
    for title, counts in (("library", by_library(samples)), ("function of zkdash", by_function(samples))):
        print(table(["%", title], [[str(share), key] for key, share in shares(counts, MOST).items()]))
    return 0


if __name__ == "__main__":
    sys.exit(main())
