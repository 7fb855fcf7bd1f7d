"""Put small faults into a copy of the code, one at a time, and show those that the quicker tests miss."""

from __future__ import annotations

import argparse
import asyncio
import difflib
import json
import math
import os
import shutil
import signal
import sys
import time
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import closing
from pathlib import Path
from typing import TypeVar

from tests.changes.effects import file_of
from tests.changes.outline import digest_of
from tests.changes.record import Record, Run
from tests.mutants.choice import choose_tests, find_tests
from tests.mutants.runner import PYTEST, WORKERS, Result, run_tests
from tests.mutants.sample import Mutant, add_probes, draw_sample
from tests.mutants.targets import CannotRun, find_lines

T = TypeVar("T")
FOLDER = Path("build/mutants")
NOT_COPIED = {".git", ".venv", ".tools", ".mypy_cache", ".demo", ".screenshots", "build", "node_modules"}
FILES_AT_ONCE = 6
PADDED_BYTES = 64_000

# What is known of a test and a mutant: after the run without faults, and after the one with this fault.
MISSES, MAY_CATCH = "misses", "may catch"
PASSES, CATCHES = "passes", "catches"


class Trial:
    """Tries mutants in copies of the repository. A test that a mutant has had isn't run again until either changes."""

    def __init__(self, mutants: Sequence[Mutant], runs: Sequence[Run], budget_s: float) -> None:
        self._mutants = mutants
        self._budget_s = budget_s
        self._originals = {mutant.file: Path(mutant.file).read_text() for mutant in mutants}
        ranked = find_tests(self._originals, runs)
        self._tests = {mutant: ranked[mutant.file][mutant.function] for mutant in mutants}

        digests = {file: digest_of(Path(file).read_bytes()) for file in {file_of(run.test) for run in runs}}
        self._keys = {run.test: f"{run.test} {digests[file_of(run.test)]}" for run in runs}
        self._outcomes = {mutant: load_outcomes(mutant) for mutant in mutants}
        self._copies = [copy_repository(f"gw{number}", len(mutants)) for number in range(WORKERS)]

    async def record(self) -> None:
        """Run the chosen tests without a fault. One that fails, or in which a condition never decides, can't catch."""
        runs_by_file: dict[str, dict[str, Run]] = defaultdict(dict)
        for mutant in self._list_survivors():
            for run in choose_tests(self._tests[mutant], self._budget_s):
                if self._get_outcome(mutant, run) is None:
                    runs_by_file[file_of(run.test)][run.test] = run

        probed = {}
        for file, code in self._originals.items():
            numbered = [(number, each) for number, each in enumerate(self._mutants) if each.file == file]
            probed[file] = add_probes(code, {number: each.dropped for number, each in numbered if each.dropped})

        files = sorted(runs_by_file)

        async def record_part(copy: Path, start: int) -> None:
            print(f"Without faults: {start} of {len(files)} files, from {files[start]}")
            runs = [run for file in files[start : start + FILES_AT_ONCE] for run in runs_by_file[file].values()]
            write_code(copy, probed)
            self._note_reach(runs, await run_tests(copy, runs, until_failure=False))

        await self._share(record_part, range(0, len(files), FILES_AT_ONCE))

    def _note_reach(self, runs: Sequence[Run], results: Sequence[Result]) -> None:
        for result in results:
            if result.test == PYTEST:
                raise CannotRun(f"Without a fault, pytest {result.failure}")
            if result.failure:
                print(f"Left out, because it fails without a fault: {result.test}: {result.failure}")

        tests = {run.test for run in runs}
        reached_by_test = {result.test: result.reached for result in results if not result.failure}
        for number, mutant in enumerate(self._mutants):
            for test in tests.intersection(run.test for run in self._tests[mutant]):
                may_catch = test in reached_by_test and (not mutant.dropped or number in reached_by_test[test])
                self._outcomes[mutant].setdefault(self._keys[test], MAY_CATCH if may_catch else MISSES)
            save_outcomes(mutant, self._outcomes[mutant])

    async def try_mutants(self) -> None:
        async def try_mutant(copy: Path, mutant: Mutant) -> None:
            began = time.monotonic()
            candidates = [run for run in self._tests[mutant] if self._get_outcome(mutant, run) in (MAY_CATCH, PASSES)]
            chosen = choose_tests(candidates, self._budget_s)
            untried = [run for run in chosen if self._get_outcome(mutant, run) == MAY_CATCH]
            if not untried:
                return

            write_code(copy, self._originals | {mutant.file: mutant.code})
            results = await run_tests(copy, untried, until_failure=True)
            failed = next((result.test for result in results if result.failure), None)
            if failed is None:
                self._outcomes[mutant] |= {self._keys[run.test]: PASSES for run in untried}
            else:
                self._outcomes[mutant][self._keys[untried[0].test if failed == PYTEST else failed]] = CATCHES
            save_outcomes(mutant, self._outcomes[mutant])

            count = f"{self._mutants.index(mutant) + 1}/{len(self._mutants)}"
            outcome = f"caught by {failed}" if failed else "SURVIVED"
            print(f"{count} {time.monotonic() - began:3.0f} s {mutant.file}:{mutant.line} {outcome}")

        await self._share(try_mutant, self._list_survivors())

    def report(self) -> None:
        """Print each survivor as a diff, and the totals."""
        survivors = sorted(self._list_survivors(), key=lambda mutant: (mutant.file, mutant.line))
        for mutant in survivors:
            tests = self._tests[mutant]
            tried = sum(self._get_outcome(mutant, run) in (MISSES, PASSES) for run in tests)
            fault = f"Dropping `{mutant.dropped.text}`" if mutant.dropped else "A mutation"
            print(f"\n{fault} survived {tried} of the {len(tests)} tests that run {mutant.function}:")
            before, after = self._originals[mutant.file].splitlines(True), mutant.code.splitlines(True)
            sys.stdout.writelines(difflib.unified_diff(before, after, f"a/{mutant.file}", f"b/{mutant.file}"))

        conditions = sum(bool(mutant.dropped) for mutant in self._mutants)
        print(f"\nSurvived: {len(survivors)} of {len(self._mutants)} faults")
        print(f"Among them: {sum(bool(mutant.dropped) for mutant in survivors)} of {conditions} dropped conditions")

    def _list_survivors(self) -> list[Mutant]:
        return [mutant for mutant in self._mutants if not self._is_caught(mutant)]

    def _is_caught(self, mutant: Mutant) -> bool:
        return any(self._get_outcome(mutant, run) == CATCHES for run in self._tests[mutant])

    def _get_outcome(self, mutant: Mutant, run: Run) -> str | None:
        return self._outcomes[mutant].get(self._keys[run.test])

    async def _share(self, work: Callable[[Path, T], Awaitable[None]], tasks: Iterable[T]) -> None:
        """Do each task in one of the copies."""
        remaining = iter(tasks)

        async def work_in(copy: Path) -> None:
            for task in remaining:
                await work(copy, task)

        await asyncio.gather(*map(work_in, self._copies))


def locate_outcomes(mutant: Mutant) -> Path:
    return FOLDER / f"{digest_of((mutant.file + mutant.code).encode())}.json"


def load_outcomes(mutant: Mutant) -> dict[str, str]:
    file = locate_outcomes(mutant)
    return json.loads(file.read_text()) if file.exists() else {}


def save_outcomes(mutant: Mutant, outcomes: dict[str, str]) -> None:
    locate_outcomes(mutant).write_text(json.dumps(outcomes))


def copy_repository(name: str, mutant_count: int) -> Path:
    copy = (FOLDER / name).resolve()
    shutil.rmtree(copy, ignore_errors=True)
    shutil.copytree(Path(), copy, ignore=shutil.ignore_patterns(*NOT_COPIED))
    (copy / ".tools").symlink_to(Path(".tools").resolve())
    (copy / "reached").write_bytes(bytes(mutant_count))
    return copy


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


def load_runs() -> list[Run]:
    with closing(Record()) as record:
        runs = [run for run in record.load_runs().values() if Path(file_of(run.test)).exists()]
    if not runs:
        raise CannotRun("It isn't recorded yet which tests run which code. Run make test RECORD_TESTS=yes first.")
    return runs


def parse_arguments(words: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.mutants", description=__doc__)
    add = parser.add_argument
    add("paths", nargs="*", type=Path, help="files or directories in zkdash/; default: lines changed since the release")
    add("--since", metavar="COMMIT", help="only lines that were added or changed after this commit")
    add("--only-conditions", action="store_true", help="only drop conditions, without the mutations of mutmut")
    add("--seed", type=int, default=1, help="the same seed draws the same mutants from the same code")
    add("--size", type=int, default=100, help="how many mutants, at most (default: 100)")
    add("--seconds", type=float, default=20, help="limits the tests for each mutant (default: 20)")

    arguments = parser.parse_intermixed_args(words)
    for name in ("size", "seconds"):
        if not 0 < getattr(arguments, name) < math.inf:
            parser.error(f"--{name} must be a number above 0")
    return arguments


def prepare_trial(arguments: argparse.Namespace) -> Trial:
    lines_by_file = find_lines(arguments.paths, arguments.since)
    runs = load_runs()
    print(f"Drawing up to {arguments.size} mutants from {sum(map(len, lines_by_file.values()))} lines")
    mutants = draw_sample(lines_by_file, arguments.seed, arguments.size, only_conditions=arguments.only_conditions)
    if not mutants:
        raise CannotRun("No fault fits into these lines: only functions get faults. Name other files.")
    return Trial(mutants, runs, arguments.seconds)


async def run_trial(trial: Trial) -> None:
    # By default, SIGTERM or a second Ctrl-C would interrupt the killing of the servers.
    for number in (signal.SIGINT, signal.SIGTERM):
        asyncio.get_running_loop().add_signal_handler(number, asyncio.current_task().cancel)
    await trial.record()
    await trial.try_mutants()
    trial.report()


if __name__ == "__main__":
    sys.stdout.reconfigure(line_buffering=True)
    try:
        asyncio.run(run_trial(prepare_trial(parse_arguments(sys.argv[1:]))))
    except CannotRun as error:
        sys.exit(f"zkdash: {error}")
    except KeyboardInterrupt, asyncio.CancelledError:
        sys.exit("Interrupted. The same command continues.")
