"""Functions in limited processes: what goes wrong there costs only their result."""

from __future__ import annotations

import operator
import os
import signal
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.linux import ONLY_ON_LINUX
from tests.support.processes.limited import get_killed, swallow_interruption
from zkdash.common import worker
from zkdash.common.worker import PROCESSES, Failed, Unavailable, run_limited


def compute_forever() -> None:
    while True:
        pass


def test_result_is_returned_from_another_process() -> None:
    assert run_limited(operator.add, 1, 2) == 3
    assert run_limited(os.getpid) != os.getpid()


@pytest.mark.long
@pytest.mark.parametrize(
    ("function", "arguments"),
    [
        pytest.param(operator.mul, (b"x", 4 << 30), marks=ONLY_ON_LINUX),
        (operator.mul, (b"x", worker.RESULT_BYTES + 1)),
        (operator.truediv, (1, 0)),
        (os.abort, ()),
    ],
    ids=["memory", "output", "exception", "crash"],
)
def test_function_that_fails_does_not_affect_the_next_one(function: object, arguments: tuple[object, ...]) -> None:
    for _ in range(PROCESSES + 1):
        with pytest.raises(Failed) as failure:
            run_limited(function, *arguments)  # type: ignore[arg-type]
        assert not isinstance(failure.value, Unavailable)
    with ThreadPoolExecutor(4 * PROCESSES) as threads:
        assert list(threads.map(lambda number: run_limited(abs, number), range(-99, 0))) == list(range(99, 0, -1))


@pytest.mark.long
async def test_endless_function_ends_and_leaves_the_event_loop_alone(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(worker, "SECONDS", 2)
    began = time.process_time()
    with pytest.raises(Failed) as failure:
        await worker.run_limited_async(compute_forever)
    assert not isinstance(failure.value, Unavailable)
    assert time.process_time() - began < worker.SECONDS / 2, "it used another process's time"


def test_process_sees_no_secrets_of_the_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PASSWORD", "x")
    assert run_limited(os.getenv, "PASSWORD") is None


def test_process_that_has_ended_is_replaced_without_a_failure() -> None:
    os.kill(run_limited(os.getpid), signal.SIGKILL)
    assert run_limited(operator.add, 1, 2) == 3


@pytest.mark.slow
def test_process_that_is_killed_again_or_does_not_start_is_unavailable(monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(Unavailable):
        run_limited(get_killed)

    monkeypatch.setattr("sys.executable", "/missing")
    with pytest.raises(Unavailable, match="couldn't be started"):
        run_limited(operator.add, 1, 2)


def test_process_that_gets_no_cpu_is_unavailable(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(worker, "_WAIT_S", 0.01)
    with pytest.raises(Unavailable, match="didn't reply"):
        run_limited(signal.pause)


@pytest.mark.slow
def test_result_of_an_interrupted_function_is_not_used() -> None:
    assert run_limited(swallow_interruption) == "valid"
