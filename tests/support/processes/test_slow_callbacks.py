"""The tests' detection of slow callbacks in every zkdash that they start."""

from __future__ import annotations

import asyncio
import importlib
import os
import shutil
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest

from tests.support.deadlines import SLOW_CALLBACKS
from tests.support.processes.health import troubles
from tests.support.processes.zkdash_process import SITE
from zkdash.demo import python_environment

PROGRAM = """\
import asyncio, logging, time

logging.basicConfig()

async def blocks():
    await asyncio.sleep(0.2)
    {what}

asyncio.run(blocks())
"""


def warnings_of(what: str) -> list[str]:
    """Return the warnings about a callback that does `what`."""
    ended = subprocess.run(
        [sys.executable, "-c", PROGRAM.format(what=what)],
        env=python_environment(PYTHONPATH=str(SITE), **SLOW_CALLBACKS),
        capture_output=True,
        text=True,
        check=True,
    )
    return troubles(ended.stderr)


@pytest.mark.long
def test_sleeping_callback_is_reported() -> None:
    assert len(warnings_of("time.sleep(0.4)")) == 1


@pytest.mark.long
def test_computing_callback_is_reported() -> None:
    assert len(warnings_of("ends = time.thread_time() + 1.5\n    while time.thread_time() < ends: pass")) == 1


def test_ended_thread_does_not_hide_waiting_time(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The kernel discards the waiting time of a thread that has ended."""
    for name, waited_ns in ((str(os.getpid()), 1_000_000_000), ("2", 5_000_000_000)):
        (tmp_path / name).mkdir()
        (tmp_path / name / "schedstat").write_text(f"2000000000 {waited_ns} 7\n")
    monkeypatch.syspath_prepend(SITE)
    account = importlib.import_module("schedstat").Account(tmp_path)
    before = account.now()
    shutil.rmtree(tmp_path / "2")
    (tmp_path / str(os.getpid()) / "schedstat").write_text("2100000000 1250000000 9\n")
    waited_s, _, computed_s = (new - old for new, old in zip(account.now(), before, strict=True))
    assert (waited_s, computed_s) == pytest.approx((0.25, 0.1))


def test_waiting_for_a_processor_is_taken_off(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.syspath_prepend(SITE)
    account = Mock(**{"now.return_value": (0.5, 0.0, 0.0)})
    watch = importlib.import_module("schedstat").SlowCallbacks(account)
    handle = asyncio.Handle(print, (), Mock(**{"get_debug.return_value": False}))
    for took_s in (0.55, 0.9):
        watch.tell(handle, took_s, (0.0, 0.0, 0.0))
    (record,) = caplog.records
    assert "took 0.390 seconds (all in all 0.900: 0.500 waiting" in record.getMessage()


def test_suspended_machine_is_not_reported(monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture) -> None:
    monkeypatch.syspath_prepend(SITE)
    schedstat = importlib.import_module("schedstat")
    watch = schedstat.SlowCallbacks(Mock(**{"now.return_value": (0.0, 0.0, 0.0)}))
    handle = asyncio.Handle(print, (), Mock(**{"get_debug.return_value": False}))
    ahead_s = schedstat.clock_ahead_s()
    monkeypatch.setattr(schedstat, "clock_ahead_s", lambda: ahead_s + 30.0)
    watch.tell(handle, 0.9, (0.0, 0.0, 0.0))
    assert caplog.records == []


@pytest.mark.long
def test_quick_callback_is_not_reported() -> None:
    assert warnings_of("pass") == []
