"""A plugin of pytest that records what each test uses: `pytest -p tests.changes.recording`."""

from __future__ import annotations

import os
import sys
import sysconfig
import tempfile
import time
from array import array
from collections.abc import Generator, Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from tests.changes import probes
from tests.changes.effects import BROWSER
from tests.changes.record import FAILED, Record, Run

VERSION_VARIABLE = "ZKDASH_TEST_VERSION"
STARTUP_LINE = f"import os; os.environ.get({probes.MARKS_VARIABLE!r}) and __import__({probes.__name__!r}, fromlist=['install']).install()\n"  # noqa: E501 - Python runs one line of a .pth file


@pytest.hookimpl(wrapper=True, tryfirst=True)  # before pytest captures the output
def pytest_load_initial_conftests(early_config: pytest.Config) -> Generator[None, object, object]:
    """Begin before conftest.py imports zkdash. Workers record the version that their controller has found."""
    if os.environ.get("RECORD_TESTS") == "no" or not Path(probes.ROOT, ".git").exists():
        return (yield)
    with never_failing():
        if "PYTEST_XDIST_WORKER" not in os.environ:
            prepare_recording()
        if VERSION_VARIABLE in os.environ:
            start_recording(early_config)
    return (yield)


@contextmanager
def never_failing() -> Iterator[None]:
    """The tests also run without a usable git, or with a cache that is read-only or damaged."""
    try:
        yield
    except Exception as error:
        sys.stderr.write(f"zkdash: this run isn't recorded for make test-changed: {error}\n")


def prepare_recording() -> None:
    with closing(Record()) as record:
        version = record.save_version(record.outline_repository())
    # Its name sorts after the file that puts this repository on the path.
    Path(sysconfig.get_path("purelib"), "zkdash_test_probes.pth").write_text(STARTUP_LINE)
    os.environ[VERSION_VARIABLE] = version


def start_recording(early_config: pytest.Config) -> None:
    descriptor, file = tempfile.mkstemp(prefix="zkdash-marks-")
    os.truncate(descriptor, probes.SLOTS)
    os.close(descriptor)
    early_config.add_cleanup(Path(file).unlink)
    os.environ[probes.MARKS_VARIABLE] = file
    early_config.pluginmanager.register(Recorder())


class Recorder:
    def __init__(self) -> None:
        self._marks = probes.install()
        self._version = os.environ[VERSION_VARIABLE]
        self._slots_by_file: dict[Path, set[int]] = {}
        self._slots_by_fixture: dict[str, set[int]] = {}
        self._slots: set[int] = set()
        self._seconds = 0.0
        self._has_failed = False
        self._runs: list[Run] = []

    @pytest.hookimpl(wrapper=True)
    def pytest_make_collect_report(self, collector: pytest.Collector) -> Generator[None, object, object]:
        """What a test file uses while it's imported counts for all its tests."""
        if not isinstance(collector, pytest.Module):
            return (yield)
        self._take_marks()
        report = yield
        self._slots_by_file[collector.path] = self._take_marks()
        return report

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(self, fixturedef: pytest.FixtureDef) -> Generator[None, object, object]:
        """What a shared fixture uses counts for all tests that use the fixture. Its time counts for none."""
        if fixturedef.scope == "function":
            return (yield)
        self._slots |= self._take_marks()
        began = time.monotonic()
        value = yield
        self._seconds -= time.monotonic() - began
        self._slots_by_fixture[fixturedef.argname] = self._take_marks()
        self._slots |= self._slots_by_fixture[fixturedef.argname]
        return value

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Function) -> Generator[None, object, object]:
        self._slots = set(self._slots_by_file.get(item.path, ()))
        self._seconds = 0.0
        self._has_failed = False
        self._take_marks()

        outcome = yield

        self._slots |= self._take_marks()
        for fixture in item.fixturenames:
            self._slots |= self._slots_by_fixture.get(fixture, set())
        self._slots.update(map(probes.slot_of, list_implied_parts(item)))
        version = FAILED if self._has_failed else self._version
        self._runs.append(Run(item.nodeid, version, max(0.0, self._seconds), array("I", self._slots)))
        return outcome

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._seconds += report.duration
        self._has_failed |= report.failed

    def pytest_sessionfinish(self) -> None:
        """Save what has run, also after Ctrl-C."""
        with never_failing(), closing(Record()) as record:
            record.save_runs(self._runs)

    def _take_marks(self) -> set[int]:
        """Return the marked slots, and clear them."""
        slots = set()
        slot = self._marks.find(b"\1", 0)
        while slot != -1:
            slots.add(slot)
            self._marks[slot] = 0
            slot = self._marks.find(b"\1", slot + 1)
        return slots


def list_implied_parts(item: pytest.Function) -> list[str]:
    """Return what a test uses without marking it: its own file, the conftests above it, and maybe a browser."""
    file = item.path.relative_to(probes.ROOT)
    parts = [f"{file}::", *(f"{directory}/conftest.py::" for directory in file.parents)]
    if item.get_closest_marker("browser"):
        parts.append(BROWSER)
    return parts
