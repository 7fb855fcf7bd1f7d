"""Run pytest in a copy of the repository, in a fork of a process that has imported the libraries but not zkdash."""

from __future__ import annotations

import asyncio
import contextlib
import multiprocessing
import os
import signal
import sys
import tempfile
import time
from collections.abc import Generator, Sequence
from dataclasses import dataclass, field
from multiprocessing.connection import Connection
from pathlib import Path

import psutil
import pytest

WORKERS = 3
PATIENCE_S = 6.0
"""Replaces the deadline of tests/support/deadlines.py, because many mutants make a test wait in vain."""
LIBRARIES = [
    *("aiohttp.test_utils", "aiohttp.web", "aiosqlite", "alembic.command", "apprise", "asyncpg", "hypothesis"),
    *("hypothesis.stateful", "jinja2", "jsonschema", "kazoo.client", "markdown_it", "playwright.sync_api"),
    *("prometheus_client", "sqlalchemy.dialects.postgresql", "sqlalchemy.ext.asyncio", "yaml"),
]
OPTIONS = ["-m", "not long or only_pushes", "-p", "no:xdist", "-W", "ignore::pytest.PytestAssertRewriteWarning"]

FORKS = multiprocessing.get_context("forkserver")
FORKS.set_forkserver_preload([*LIBRARIES, __name__])


@dataclass
class Result:
    """How one test went."""

    test: str
    needs_server: bool = False
    seconds: float = 0.0
    reached: list[int] = field(default_factory=list)
    """The numbers of the mutants whose probes it ran."""
    failure: str = ""


async def run_tests(copy: Path, files: Sequence[str], chosen: Sequence[Result] = ()) -> list[Result]:
    """Run all tests of the files, or only the chosen ones until the first fails. No process is left afterwards."""
    ours, theirs = FORKS.Pipe()
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as temporary, ours:
        process = FORKS.Process(target=run_pytest, args=(copy, temporary, files, chosen, theirs))
        process.start()
        theirs.close()
        deadline_s = 60 + 3 * sum(result.seconds for result in chosen) if chosen else None
        try:
            if await asyncio.to_thread(ours.poll, deadline_s):
                return ours.recv()
            return [Result("pytest", failure="hangs")]
        except EOFError:
            return [Result("pytest", failure="crashed")]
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


def run_pytest(copy: Path, temporary: str, files: Sequence[str], chosen: Sequence[Result], parent: Connection) -> None:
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
    recorder = Recorder(chosen, parent)
    status = pytest.main([*OPTIONS, "--tb=line", *files], plugins=[recorder])
    if status not in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED, pytest.ExitCode.NO_TESTS_COLLECTED):
        recorder.results.append(Result("pytest", failure=f"can't load the tests: see {copy}/pytest.log"))
    recorder.finish()


class Recorder:
    """A plugin of pytest that collects a Result for each test."""

    def __init__(self, chosen: Sequence[Result], parent: Connection) -> None:
        from tests.mutants.probes import REACHED

        self.results: list[Result] = []
        self._chosen = {result.test: result for result in chosen}
        self._parent = parent
        self._probes = REACHED
        self._reached_by_fixture: dict[str, set[int]] = {}

    @pytest.hookimpl(trylast=True)
    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> None:
        """Keep the chosen tests, with short deadlines. Those of a file stay together, since they share fixtures."""
        if not self._chosen:
            return
        files = [test.partition("::")[0] for test in self._chosen]
        items[:] = [item for item in items if item.nodeid in self._chosen]
        items.sort(key=lambda item: files.index(item.nodeid.partition("::")[0]))
        for item in items:
            deadline_s = 5 * PATIENCE_S + 3 * self._chosen[item.nodeid].seconds
            item.add_marker(pytest.mark.timeout(deadline_s), append=False)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Function) -> Generator[None, object, object]:
        needs_server = any(mark.name in ("zookeeper", "browser") for mark in item.iter_markers())
        result = Result(item.nodeid, needs_server)
        self.results.append(result)
        self._probes[:] = bytes(len(self._probes))

        outcome = yield

        by_fixtures = [self._reached_by_fixture.get(name, set()) for name in item.fixturenames]
        result.reached = sorted(self._read_probes().union(*by_fixtures))
        return outcome

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(self, fixturedef: pytest.FixtureDef) -> Generator[None, object, object]:
        """What a shared fixture runs counts for all tests that use it. Its time counts for none."""
        before, began = self._read_probes(), time.monotonic()
        value = yield
        if fixturedef.scope != "function":
            self.results[-1].seconds -= time.monotonic() - began
        self._reached_by_fixture[fixturedef.argname] = self._read_probes() - before
        return value

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self.results[-1].seconds += report.duration
        if report.failed:
            self.results[-1].failure = report.longreprtext.strip().rpartition("\n")[2][:200] or "failed"
            if self._chosen:
                self.finish()

    def finish(self) -> None:
        """Send the results, and wait to be killed: with a mutant, a teardown may never end."""
        with contextlib.suppress(EOFError, OSError):
            self._parent.send(self.results)
            self._parent.recv()
        os.kill(os.getpid(), signal.SIGKILL)

    def _read_probes(self) -> set[int]:
        return {number for number, is_reached in enumerate(self._probes[:]) if is_reached}
