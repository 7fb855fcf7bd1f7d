"""A plugin of pytest for `make test-changed`. One run writes a list of tests, and others run only those."""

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


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--list-changed", type=Path, metavar="FILE", help="write the tests that have to run to FILE")
    parser.addoption("--only-listed", type=Path, metavar="FILE", help="run only the tests in FILE")


def pytest_collection_finish(session: pytest.Session) -> None:
    if file := session.config.getoption("list_changed"):
        with closing(Record()) as record:
            selector = Selector(record.outline_repository(), record.load_runs(), record.load_versions())
        selection = selector.select(item.nodeid for item in session.items)
        file.write_text(json.dumps(selection.tests) if selection.tests else "")

        terminal = session.config.pluginmanager.get_plugin("terminalreporter")
        for line in describe(selection, len(session.items)):
            terminal.write_line(f"zkdash: {line}")


def describe(selection: Selection, test_count: int) -> Iterable[str]:
    if selection.changed_files:
        yield f"changed: {name_files(selection.changed_files)}"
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
    return f"{seconds / 60:.1f} min without workers"


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    file = config.getoption("only_listed")
    if file is None or not collection_path.match("test_*.py"):
        return None
    return str(collection_path.relative_to(config.rootpath)) not in read_list(file) or None


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if file := config.getoption("only_listed"):
        items[:] = [item for item in items if item.nodeid in read_list(file)]


@cache
def read_list(file: Path) -> set[str]:
    """Return the listed tests and their files."""
    tests = json.loads(file.read_text())
    return {*tests, *map(file_of, tests)}
