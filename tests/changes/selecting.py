"""A plugin of pytest for `make test-changed`. One run lists the tests, and others run only those."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Collection, Iterable
from contextlib import closing
from functools import cache
from pathlib import Path
from subprocess import CalledProcessError

import pytest

from tests.changes.effects import file_of
from tests.changes.guessing import (
    BUDGET_S,
    Guess,
    estimate_seconds,
    find_start_of_work,
    guess_tests,
    list_changed_files,
)
from tests.changes.record import Record
from tests.changes.selection import Selection, Selector
from tests.support.deadlines import SLOW_CORE

MAX_NAMED_FILES = 5
MAX_LISTED_FILES = 10
SUMMARY = pytest.StashKey[list[str]]()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--list-changed", type=Path, metavar="DIR", help="list the tests that have to run in DIR")
    parser.addoption("--only-listed", type=Path, metavar="FILE", help="run only the tests in FILE")
    parser.addoption("--since", metavar="COMMIT", help="choose tests without a record by the changes since COMMIT")


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if file := config.getoption("only_listed"):
        item_by_id = {item.nodeid: item for item in items}
        items[:] = [item_by_id[test] for test in read_list(file) if test in item_by_id]
    elif (directory := config.getoption("list_changed")) and items:
        items[:] = choose_tests(items, config)
        write_list(directory / "alone", [item.nodeid for item in items if runs_alone(item)])
        write_list(directory / "together", [item.nodeid for item in items if not runs_alone(item)])


def choose_tests(items: list[pytest.Item], config: pytest.Config) -> list[pytest.Item]:
    """Choose recorded tests by what they use, and the others by their names."""
    with closing(Record()) as record:
        runs = record.load_runs()
        selector = Selector(record.outline_repository(), runs, record.load_versions())
    selection = selector.select(item.nodeid for item in items if item.nodeid in runs)
    summary = config.stash[SUMMARY] = list(describe_selection(selection, len(items)))

    guess = Guess()
    if unrecorded := [item for item in items if item.nodeid not in runs]:
        since = config.getoption("since") or find_start_of_work()
        try:
            changed_files = list_changed_files(since)
        except CalledProcessError:
            raise pytest.UsageError(f'Commit "{since}" not found. Name another one with --since.') from None
        seconds_by_test = {item.nodeid: estimate_seconds(item.nodeid, list_markers(item)) for item in unrecorded}
        guess = guess_tests(seconds_by_test, changed_files, BUDGET_S / SLOW_CORE)
        summary += describe_guess(guess, len(unrecorded), changed_files, since)
    if not selection.tests and not guess.tests:
        summary.append("no test has to run")

    packages = {Path(file).parent.name for file in selection.changed_files}
    item_by_id = {item.nodeid: item for item in items}
    selected = set(selection.tests)
    recorded = [item for item in items if item.nodeid in selected]
    recorded.sort(key=lambda item: item.path.parent.name not in packages)  # their own tests are most likely to fail
    return [*recorded, *(item_by_id[test] for test in guess.tests)]


def list_markers(item: pytest.Item) -> set[str]:
    return {marker.name for marker in item.iter_markers()}


def runs_alone(item: pytest.Item) -> bool:
    return not list_markers(item).isdisjoint({"realtime", "alone"})


def pytest_sessionfinish(session: pytest.Session) -> None:
    """It's a success that no test has to run, unless the arguments have matched none."""
    if session.config.stash.get(SUMMARY, None) and session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:
        session.exitstatus = pytest.ExitCode.OK


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    if "error" not in terminalreporter.stats:
        for line in terminalreporter.config.stash.get(SUMMARY, []):
            terminalreporter.write_line(f"zkdash: {line}")


def describe_selection(selection: Selection, test_count: int) -> Iterable[str]:
    if selection.changed_files:
        yield f"changed since their tests passed: {name_files(selection.changed_files)}"
    if selection.unknown_files:
        yield f"any test may use {name_files(selection.unknown_files)}"

    if count := len(selection.tests):
        yield f"{count} of {test_count} tests have failed or use a change ({format_time(selection.seconds)})"
    if selection.postponed:
        seconds = sum(run.seconds for run in selection.postponed)
        yield (
            f"left to make test-long: {len(selection.postponed)} tests that use the changed feature only in passing"
            f" ({format_time(seconds)})"
        )


def describe_guess(guess: Guess, test_count: int, changed_files: Collection[str], since: str) -> Iterable[str]:
    yield f"{test_count} tests haven't run on this machine yet, so they are chosen by the names of changed files"
    yield f"changed since {since}: {name_files(changed_files) or 'nothing'} (ARGS=--since=COMMIT looks further back)"
    unrelated_count = test_count - len(guess.tests) - len(guess.left_out)
    yield f"{len(guess.tests)} of these tests run now, and {unrelated_count} are left out because they name no change"
    if guess.left_out:
        yield f"{len(guess.left_out)} more are left out for lack of time. The next make test-changed continues with:"
        counts = Counter(map(file_of, guess.left_out))
        for file, count in list(counts.items())[:MAX_LISTED_FILES]:
            yield f"  {count} in {file}"
        if len(counts) > MAX_LISTED_FILES:
            yield f"  and those of {len(counts) - MAX_LISTED_FILES} more files"


def name_files(files: Collection[str]) -> str:
    names = ", ".join(sorted(files)[:MAX_NAMED_FILES])
    return names if len(files) <= MAX_NAMED_FILES else f"{names} and {len(files) - MAX_NAMED_FILES} more"


def format_time(seconds: float) -> str:
    duration = f"{seconds:.0f} s" if seconds < 120 else f"{seconds / 60:.0f} min"
    return f"{duration} without workers"


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    file = config.getoption("only_listed")
    if file is None or not collection_path.match("test_*.py"):
        return None
    return str(collection_path.relative_to(config.rootpath)) not in list_files(file) or None


def write_list(file: Path, tests: list[str]) -> None:
    if tests:
        file.write_text(json.dumps(tests))


def read_list(file: Path) -> list[str]:
    return json.loads(file.read_text())


@cache
def list_files(file: Path) -> set[str]:
    return set(map(file_of, read_list(file)))
