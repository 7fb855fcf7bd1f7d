"""Run pytest in a copy of the repository, in a fork of a process that has imported the libraries but not zkdash."""

from __future__ import annotations

import asyncio
import contextlib
import multiprocessing
import os
import signal
import sys
import tempfile
from collections.abc import Generator, Sequence
from dataclasses import dataclass, field
from multiprocessing.connection import Connection
from pathlib import Path

import psutil
import pytest

from tests.changes.record import Run

WORKERS = 3
PYTEST = "pytest"
"""Stands in for the name of a test if pytest itself fails."""
PATIENCE_S = 6.0
"""Replaces the deadline of tests/support/deadlines.py, because many mutants make a test wait in vain."""
LIBRARIES = [
    *("aiohttp.test_utils", "aiohttp.web", "aiosqlite", "alembic.command", "apprise", "asyncpg", "hypothesis"),
    *("hypothesis.stateful", "jinja2", "jsonschema", "kazoo.client", "markdown_it", "playwright.sync_api"),
    *("prometheus_client", "sqlalchemy.dialects.postgresql", "sqlalchemy.ext.asyncio", "yaml"),
]
OPTIONS = [
    "-m",
    "not (realtime or alone or postgresql)",
    "-p",
    "no:xdist",
    "-W",
    "ignore::pytest.PytestAssertRewriteWarning",
]

FORKS = multiprocessing.get_context("forkserver")
FORKS.set_forkserver_preload([*LIBRARIES, __name__])


@dataclass
class Result:
    """How one test went."""

    test: str
    reached: set[int] = field(default_factory=set)
    """The numbers of the mutants whose probes it has marked."""
    failure: str = ""


async def run_tests(copy: Path, runs: Sequence[Run], *, until_failure: bool) -> list[Result]:
    """Run these tests, or only until the first fails. No process is left afterwards."""
    seconds_by_test = {run.test: run.seconds for run in runs}
    ours, theirs = FORKS.Pipe()
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as temporary, ours:
        process = FORKS.Process(target=run_pytest, args=(copy, temporary, seconds_by_test, until_failure, theirs))
        process.start()
        theirs.close()
        try:
            if await asyncio.to_thread(ours.poll, 60 + 3 * sum(seconds_by_test.values())):
                return ours.recv()
            return [Result(PYTEST, failure="hangs")]
        except EOFError:
            return [Result(PYTEST, failure="crashed")]
        finally:
            kill_with_children(process.pid)
            process.join()


def kill_with_children(pid: int) -> None:
    with contextlib.suppress(psutil.NoSuchProcess):
        parent = psutil.Process(pid)
        parent.suspend()  # or it could start another one meanwhile
        for process in (*parent.children(recursive=True), parent):
            with contextlib.suppress(psutil.NoSuchProcess):
                process.kill()


def run_pytest(
    copy: Path, temporary: str, seconds_by_test: dict[str, float], until_failure: bool, parent: Connection
) -> None:
    """Make this process and its children import the copy instead of the working tree, and run the tests."""
    sys.path[:] = [str(copy), *(entry for entry in sys.path if not Path(entry, "zkdash").is_dir())]
    for name in [name for name in sys.modules if name.startswith("tests") and name != __name__]:
        del sys.modules[name]
    assert "zkdash" not in sys.modules

    os.chdir(copy)
    os.environ.update(PYTHONPATH=str(copy), TMPDIR=temporary)
    os.environ.update(PYTEST_XDIST_WORKER=copy.name, PYTEST_XDIST_WORKER_COUNT=str(WORKERS))  # for ports of its own
    tempfile.tempdir = temporary
    with Path("pytest.log").open("w") as log:
        os.dup2(log.fileno(), 1)
        os.dup2(log.fileno(), 2)

    from tests.support import deadlines

    deadlines.PATIENCE_S = PATIENCE_S
    recorder = Recorder(seconds_by_test, parent, until_failure=until_failure)
    status = pytest.main([*OPTIONS, "--tb=line", *recorder.files], plugins=[recorder])
    if status not in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED, pytest.ExitCode.NO_TESTS_COLLECTED):
        recorder.results.append(Result(PYTEST, failure=f"can't load the tests: see {copy}/pytest.log"))
    recorder.finish()


class Recorder:
    """A plugin of pytest that collects a Result for each test."""

    def __init__(self, seconds_by_test: dict[str, float], parent: Connection, *, until_failure: bool) -> None:
        from tests.mutants.probes import open_marks

        self.results: list[Result] = []
        self.files = list(dict.fromkeys(test.partition("::")[0] for test in seconds_by_test))
        self._seconds_by_test = seconds_by_test
        self._until_failure = until_failure
        self._parent = parent
        self._probes = open_marks()
        self._reached_by_fixture: dict[str, set[int]] = {}

    @pytest.hookimpl(trylast=True)
    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> None:
        """Keep the chosen tests, with short deadlines. Those of a file stay together, since they share fixtures."""
        items[:] = [item for item in items if item.nodeid in self._seconds_by_test]
        items.sort(key=lambda item: self.files.index(item.nodeid.partition("::")[0]))
        for item in items:
            deadline_s = 5 * PATIENCE_S + 3 * self._seconds_by_test[item.nodeid]
            item.add_marker(pytest.mark.timeout(deadline_s), append=False)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Function) -> Generator[None, object, object]:
        result = Result(item.nodeid)
        self.results.append(result)
        self._probes[:] = bytes(len(self._probes))

        outcome = yield

        by_fixtures = [self._reached_by_fixture.get(name, set()) for name in item.fixturenames]
        result.reached = self._read_probes().union(*by_fixtures)
        return outcome

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(self, fixturedef: pytest.FixtureDef) -> Generator[None, object, object]:
        """What a shared fixture runs counts for all tests that use it."""
        before = self._read_probes()
        value = yield
        self._reached_by_fixture[fixturedef.argname] = self._read_probes() - before
        return value

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.failed:
            self.results[-1].failure = report.longreprtext.strip().rpartition("\n")[2][:200] or "failed"
            if self._until_failure:
                self.finish()

    def finish(self) -> None:
        """Send the results, and wait to be killed: with a mutant, a teardown may never end."""
        with contextlib.suppress(EOFError, OSError):
            self._parent.send(self.results)
            self._parent.recv()
        os.kill(os.getpid(), signal.SIGKILL)

    def _read_probes(self) -> set[int]:
        return {number for number, is_reached in enumerate(self._probes[:]) if is_reached}
