"""Which target runs a test, and in which order. tests/conftest.py imports these hooks of pytest.

Tests are marked by what they start. One that starts a site or a process is `long`, unless it's marked `main_way`.
A test that is marked `gate` is long too, but CI runs it.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from pathlib import Path

import pytest

from tests.support.deadlines import patience_s
from tests.support.starts import find_what_test_starts
from tests.support.stopwatch import TooSlow

MARKERS_BY_FOLDER = {"browser": "browser", "integration": "zookeeper", "scenarios": "zookeeper"}
MARKERS_BY_FIXTURE = {
    "zookeeper": "zookeeper",
    "server_with": "zookeeper",
    "spare_server": "zookeeper",
    "spare_ensemble": "zookeeper",
    "postgresql": "postgresql",
    "network": "long",
    "promtool": "long",
    "alertmanager": "long",
    "site": "site",
    "own_site": "site",
    "shared_site": "site",
    "empty_site": "site",
}
ALWAYS_LONG = {"long", "postgresql", "realtime", "alone"}
SERVERS = {"browser", "zookeeper"}
LONG_UNLESS_MAIN_WAY = {*SERVERS, "site", "process", "gate"}
SHARE_OF_RUN_BY_FOLDER = {"scenarios": 0.5, "integration": 0.8, "browser": 0.8}
"""The files of these folders start within this share of a run, because they take longer than the rest."""
MAX_TEST_S = 1200.0
"""The longest deadline of a test that doesn't have its own."""


def choose_default_suite(config: pytest.Config) -> None:
    """Run the tests of `make test`, unless the command line chooses some."""
    has_paths = config.args_source is pytest.Config.ArgsSource.ARGS
    if not has_paths and not any(config.getoption(name, None) for name in ("markexpr", "keyword", "lf")):
        config.option.markexpr = "not long"


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Leave out files that have none of the selected tests, because importing them is slow."""
    if not collection_path.match("test_*.py"):
        return None

    selection = config.getoption("markexpr")
    if selection in ("realtime", "realtime or alone"):
        needed_markers = selection.split(" or ")
    elif selection.startswith("gate and "):
        needed_markers = ["gate"]
    elif selection.startswith("not long") and collection_path.parent.name in MARKERS_BY_FOLDER:
        needed_markers = ["main_way"]
    else:
        return None
    text = collection_path.read_text()
    return not any(f"mark.{marker}" in text for marker in needed_markers) or None


def pytest_collection_modifyitems(items: list[pytest.Function]) -> None:
    """Mark the tests, give them a deadline, and sort them."""
    deadline = pytest.mark.timeout(min(10 * patience_s(), MAX_TEST_S))
    for item in items:
        written = {marker.name for marker in item.iter_markers()}
        for marker in derive_markers(item, written):
            item.add_marker(marker)

        if "timeout" not in written:
            item.add_marker(deadline)
        if "realtime" in written and item.config.pluginmanager.hasplugin("rerunfailures"):
            item.add_marker(pytest.mark.flaky(reruns=2, only_rerun=[TooSlow]))

    starts = plan_starts(item.path for item in items)
    items.sort(key=lambda item: starts[item.path])


def show_repeated_tests(terminal: pytest.TerminalReporter) -> None:
    if reports := terminal.stats.get("rerun"):
        terminal.section("repeated, because they were too slow", yellow=True)
        for report in reports:
            terminal.write_line(f"{report.nodeid}: {report.longrepr.reprcrash.message.splitlines()[-1]}")


def derive_markers(item: pytest.Function, written: set[str]) -> set[str]:
    """Return the markers that follow from a test's folder, its fixtures, its code and the markers written on it."""
    markers = {MARKERS_BY_FIXTURE[name] for name in item.fixturenames if name in MARKERS_BY_FIXTURE}
    if item.path.parent.name in MARKERS_BY_FOLDER:
        markers.add(MARKERS_BY_FOLDER[item.path.parent.name])
    markers |= find_what_test_starts(item)

    all_markers = markers | written
    if all_markers & ALWAYS_LONG:
        markers.add("long")
    if all_markers & LONG_UNLESS_MAIN_WAY and "main_way" not in written:
        markers.add("long")
    if needs_only_pushes(all_markers):
        markers.add("only_pushes")
    return markers


def needs_only_pushes(markers: set[str]) -> bool:
    """Return whether a test's site does without periodic rendering. A test that lets real time pass may need that."""
    if "site" not in markers or markers & ALWAYS_LONG:
        return False
    return "main_way" in markers or not markers & SERVERS


def plan_starts(files: Iterable[Path]) -> dict[Path, float]:
    """Return when each file starts, as a share of the run.

    Folders are mixed, so that some tests compute while others wait. Large files come first, so that none is left over.
    """
    files_by_folder: dict[str, list[Path]] = defaultdict(list)
    for file in dict.fromkeys(files):
        folder = file.parent.name if file.parent.name in SHARE_OF_RUN_BY_FOLDER else ""
        files_by_folder[folder].append(file)

    starts = {}
    for folder, files_of_folder in files_by_folder.items():
        files_of_folder.sort(key=lambda file: file.stat().st_size, reverse=True)
        step = SHARE_OF_RUN_BY_FOLDER.get(folder, 1.0) / len(files_of_folder)
        for number, file in enumerate(files_of_folder):
            starts[file] = number * step
    return starts
