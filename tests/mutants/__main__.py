"""Put small faults into a copy of the core, one at a time, and show those that the quicker tests miss."""

from __future__ import annotations

import argparse
import asyncio
import difflib
import json
import os
import shutil
import signal
import sys
import time
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import asdict
from pathlib import Path
from typing import TypeVar

from tests.mutants.runner import WORKERS, Result, run_tests
from tests.mutants.sample import CORE, Mutant, add_probes, draw_sample
from tests.support.suites import MARKERS_BY_FOLDER

T = TypeVar("T")
RELATED = [
    *(
        "access",
        "alerts",
        "replicas",
        "status",
        "timeline",
        "web/*",
        "zookeeper",
        "browser",
        "integration",
        "scenarios",
    ),
    *(f"features/{name}" for name in ("alerts", "clusters", "overview", "sharing", "timeline", "znodes")),
]
"""The directories whose tests are run."""
NOT_COPIED = {".git", ".venv", ".tools", ".mypy_cache", ".demo", ".screenshots", "build", "node_modules"}
FILES_AT_ONCE = 12
PADDED_BYTES = 64_000


class Run:
    """A sample with its copies and results. All of it is kept in a folder, so that an interrupted run continues."""

    def __init__(self, seed: int, size: int) -> None:
        self.folder = Path(f"build/mutants/seed-{seed}-size-{size}").resolve()
        self.original = self.folder / "original"
        self.copies = [self.folder / f"gw{number}" for number in range(WORKERS)]

        sample = self.folder / "sample.json"
        if sample.exists():
            print(f"Continuing with the code in {self.folder}. Remove that directory to test newer code.")
        else:
            print(f"Drawing {size} mutants")
            shutil.rmtree(self.folder, ignore_errors=True)
            shutil.copytree(Path(), self.original, ignore=shutil.ignore_patterns(*NOT_COPIED))
            (self.original / ".tools").symlink_to(Path(".tools").resolve())
            (self.original / "reached").write_bytes(bytes(size))
            for copy in self.copies:
                shutil.copytree(self.original, copy, symlinks=True)
            sample.write_text(json.dumps([asdict(mutant) for mutant in draw_sample(seed, size)]))
        self.mutants = [Mutant(**fields) for fields in json.loads(sample.read_text())]
        self.files = {mutant.file: (self.original / mutant.file).read_text() for mutant in self.mutants}

    async def record(self) -> list[Result]:
        """Run the tests without a fault, and return those that pass and reach a mutant."""
        files = list_test_files(self.original)
        starts = range(0, len(files), FILES_AT_ONCE)
        probed = {
            file: add_probes(code, [mutant for mutant in self.mutants if mutant.file == file])
            for file, code in self.files.items()
        }

        async def record_part(copy: Path, start: int) -> None:
            part = files[start : start + FILES_AT_ONCE]
            print(f"Without faults: {start} of {len(files)} files, from {part[0]}")
            write_code(copy, probed)
            results = await run_tests(copy, part)
            if results and results[-1].test == "pytest":
                sys.exit(f"pytest {results[-1].failure}")
            self._save(f"tests-{start}", results)

        await self._share(record_part, [start for start in starts if self._load(f"tests-{start}") is None])
        related = [result for start in starts for result in self._load(f"tests-{start}") if result.reached]
        for result in related:
            if result.failure:
                print(f"Left out, because it fails without a fault: {result.test}: {result.failure}")
        return [result for result in related if not result.failure]

    async def try_mutants(self, tests: list[Result], budget_s: float) -> None:
        async def try_mutant(copy: Path, mutant: Mutant) -> None:
            began = time.monotonic()
            chosen = choose_tests(mutant, tests, budget_s)
            files = list(dict.fromkeys(result.test.partition("::")[0] for result in chosen))
            write_code(copy, self.files | {mutant.file: mutant.code})
            results = await run_tests(copy, files, chosen) if chosen else []
            self._save(f"mutant-{mutant.number}", results)

            outcome = f"caught by {results[-1].test}" if is_caught(results) else "SURVIVED"
            place = f"{mutant.file}:{mutant.line}"
            print(f"{mutant.number + 1}/{len(self.mutants)} {time.monotonic() - began:3.0f} s {place} {outcome}")

        await self._share(try_mutant, [each for each in self.mutants if self._load(f"mutant-{each.number}") is None])

    def report(self, tests: list[Result]) -> None:
        """Print each survivor as a diff, and the totals."""
        survivors = []
        for mutant in self.mutants:
            results = self._load(f"mutant-{mutant.number}")
            if is_caught(results):
                continue
            survivors.append(mutant)
            reaching = sum(mutant.number in result.reached for result in tests)
            print(f"\nMutant {mutant.number + 1} survived {len(results)} of the {reaching} tests that reach it:")
            before, after = self.files[mutant.file].splitlines(True), mutant.code.splitlines(True)
            sys.stdout.writelines(difflib.unified_diff(before, after, f"a/{mutant.file}", f"b/{mutant.file}"))

        print()
        for area in CORE:
            print(f"{area}: {sum(mutant.area == area for mutant in survivors)} survived")
        print(f"Caught {len(self.mutants) - len(survivors)} of {len(self.mutants)}")

    async def _share(self, work: Callable[[Path, T], Awaitable[None]], tasks: Iterable[T]) -> None:
        """Do each task in one of the copies."""
        remaining = iter(tasks)

        async def work_in(copy: Path) -> None:
            for task in remaining:
                await work(copy, task)

        await asyncio.gather(*map(work_in, self.copies))

    def _save(self, name: str, results: list[Result]) -> None:
        (self.folder / f"{name}.json").write_text(json.dumps([asdict(result) for result in results]))

    def _load(self, name: str) -> list[Result] | None:
        file = self.folder / f"{name}.json"
        return [Result(**fields) for fields in json.loads(file.read_text())] if file.exists() else None


def list_test_files(root: Path) -> list[str]:
    files = [file for folder in RELATED for file in sorted(root.glob(f"tests/{folder}/test_*.py"))]
    return [str(file.relative_to(root)) for file in files if is_in_make_test(file)]


def is_in_make_test(file: Path) -> bool:
    return file.parent.name not in MARKERS_BY_FOLDER or "mark.main_way" in file.read_text()


def write_code(copy: Path, code_by_file: dict[str, str]) -> None:
    """Write modules, always with the same size and time: otherwise zkdash compiles all its templates again."""
    for name, code in code_by_file.items():
        file = copy / name
        padded = code.encode().ljust(PADDED_BYTES, b"\n")
        if file.read_bytes() != padded:
            file.write_bytes(padded)
            os.utime(file, (0, 0))
            for compiled in file.parent.glob(f"__pycache__/{file.stem}.*"):
                compiled.unlink()  # Python, too, goes by size and time


def choose_tests(mutant: Mutant, tests: list[Result], budget_s: float) -> list[Result]:
    """Return tests that reach the mutant: those without a server, then those with one, each for `budget_s`.

    Tests that are named like its module or package come first, and among equals the cheapest.
    """
    file = Path(mutant.file)
    reaching = [result for result in tests if mutant.number in result.reached]
    reaching.sort(key=lambda each: (f"/{file.parent.name}/" not in each.test, file.stem not in each.test, each.seconds))

    chosen = []
    for needs_server in (False, True):
        spent_s = 0.0
        for result in reaching:
            if result.needs_server == needs_server and spent_s + result.seconds <= budget_s:
                chosen.append(result)
                spent_s += result.seconds
    return chosen


def is_caught(results: list[Result]) -> bool:
    return any(result.failure for result in results)


async def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.mutants", description=__doc__)
    parser.add_argument("--seed", type=int, default=1, help="the same seed draws the same mutants from the same code")
    parser.add_argument("--size", type=int, default=100, help="how many mutants")
    parser.add_argument("--seconds", type=float, default=20, help="limits the tests for a mutant, of each kind")
    arguments = parser.parse_args()

    run = Run(arguments.seed, arguments.size)
    # By default, a second Ctrl-C would interrupt the killing of the servers.
    asyncio.get_running_loop().add_signal_handler(signal.SIGINT, asyncio.current_task().cancel)
    tests = await run.record()
    await run.try_mutants(tests, arguments.seconds)
    run.report(tests)


if __name__ == "__main__":
    sys.stdout.reconfigure(line_buffering=True)
    try:
        asyncio.run(main())
    except (KeyboardInterrupt, asyncio.CancelledError):
        sys.exit("Interrupted. The same command continues.")
