"""A plugin of pytest for `make test-changed`. One run lists the tests, and others run only those."""

from __future__ import annotations

import json
from collections.abc import Iterable
from contextlib import closing
from functools import cache
from pathlib import Path

import pytest

from tests.changes.effects import file_of
from tests.changes.record import Record
from tests.changes.selection import Selection, Selector

MAX_NAMED_FILES = 5
SUMMARY = pytest.StashKey[list[str]]()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--list-changed", type=Path, metavar="DIR", help="list the tests that have to run in DIR")
    parser.addoption("--only-listed", type=Path, metavar="FILE", help="run only the tests in FILE")


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if file := config.getoption("only_listed"):
        item_by_id = {item.nodeid: item for item in items}
        items[:] = [item_by_id[test] for test in read_list(file) if test in item_by_id]
    elif directory := config.getoption("list_changed"):
        with closing(Record()) as record:
            selector = Selector(record.outline_repository(), record.load_runs(), record.load_versions())
        selection = selector.select(item.nodeid for item in items)
        config.stash[SUMMARY] = list(describe(selection, len(items))) if items else []

        selected = set(selection.tests)
        items[:] = [item for item in items if item.nodeid in selected]
        packages = {Path(file).parent.name for file in selection.changed_files}
        items.sort(key=lambda item: item.path.parent.name not in packages)  # their own tests are most likely to fail
        write_list(directory / "alone", [item.nodeid for item in items if runs_alone(item)])
        write_list(directory / "together", [item.nodeid for item in items if not runs_alone(item)])


def runs_alone(item: pytest.Item) -> bool:
    return any(marker.name in ("realtime", "alone") for marker in item.iter_markers())


def pytest_sessionfinish(session: pytest.Session) -> None:
    """It's a success that no test has to run, unless the arguments have matched none."""
    if session.config.stash.get(SUMMARY, None) and session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:
        session.exitstatus = pytest.ExitCode.OK


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    if "error" not in terminalreporter.stats:
        for line in terminalreporter.config.stash.get(SUMMARY, []):
            terminalreporter.write_line(f"zkdash: {line}")


def describe(selection: Selection, test_count: int) -> Iterable[str]:
    if selection.changed_files:
        yield f"changed since their tests passed: {name_files(selection.changed_files)}"
    if selection.unknown_files:
        yield f"any test may use {name_files(selection.unknown_files)}"

    known_count = len(selection.tests) - selection.new_count
    if known_count:
        yield f"{known_count} of {test_count} tests have failed or use a change ({format_time(selection.seconds)})"
    if selection.new_count:
        yield f"{selection.new_count} of {test_count} tests haven't run on this machine yet"
    if selection.postponed:
        seconds = sum(run.seconds for run in selection.postponed)
        yield (
            f"left to CI: {len(selection.postponed)} tests that use the changed feature only in passing"
            f" ({format_time(seconds)})"
        )
    if not selection.tests:
        yield "no test has to run"


def name_files(files: set[str]) -> str:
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
