"""Run functions that handle data of others in processes with limits of CPU time, memory and output.

If such a function does something wrong, only its result is missing. Processes start when they are first needed, and
end with zkdash.

The size of data doesn't tell how long it takes. So each function first gets a short time, and if that isn't enough, it
starts again in the queue of slow ones. Slow functions can't take all processes, so quick ones never wait for them.
"""

from __future__ import annotations

import asyncio
import atexit
import contextlib
import enum
import os
import pickle
import signal
import socket
import subprocess
import sys
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from multiprocessing.connection import Connection
from queue import LifoQueue
from threading import Semaphore
from types import FrameType
from typing import Any, cast

from zkdash.common.cgroup import read_memory_limit
from zkdash.common.log import RepeatedWarning, get_logger
from zkdash.common.system import limit_decoding_process, limit_own_data

L = get_logger(__name__)
PROCESSES = 4
SLOW_PROCESSES = 2
"""How many of the processes may run slow functions at the same time."""
SECONDS = 8
"""The limit of CPU time for each function."""
QUICK_S = 0.25
"""The CPU time after which a function counts as slow."""
MEMORY_BYTES = 768 << 20
"""The limit of each process's address space."""
SHARE_OF_CONTAINER = 0.5
"""How much of a container's memory limit all processes together may take."""
MIN_DATA_BYTES = 96 << 20
"""What a process needs for ordinary znodes and for the templates of notifications, however small the container is."""
RESULT_BYTES = 64 << 20
_QUICK_KILL_S = 1.0
"""The CPU time after which a quick attempt costs its process, because code in C can't be interrupted."""
_WAIT_S = 30.0
"""The limit of elapsed time, because a process may have to wait for a CPU."""
_STDIN_DESCRIPTOR = 0
_OUT_OF_MEMORY_STATUS = 12
_CRASH_STATUSES = {_OUT_OF_MEMORY_STATUS, -signal.SIGSEGV, -signal.SIGABRT, -signal.SIGFPE, -signal.SIGILL}
"""The exit statuses that a function causes itself. Others, such as SIGKILL, come from outside."""
_QUICK_THREADS = ThreadPoolExecutor(PROCESSES - SLOW_PROCESSES, thread_name_prefix="worker-quick")
_SLOW_THREADS = ThreadPoolExecutor(SLOW_PROCESSES, thread_name_prefix="worker-slow")
_SLOW_SLOTS = Semaphore(SLOW_PROCESSES)
_warn_unavailable = RepeatedWarning(L, "A decoder process failed twice. Check the machine's memory and load.")


class Failed(Exception):
    """A function raised an exception, or exceeded a limit."""


class Unavailable(Failed):
    """No process could finish a function just now. This says nothing about its arguments, so don't cache it."""


class _OutOfTime(Failed):
    """A function has used up its CPU time."""


class _Crashed(Exception):
    """A process ran out of memory, or crashed."""


def run_limited[T](function: Callable[..., T], *arguments: object) -> T:
    """Run a function of a module in a limited process, and return its result. This blocks.

    The function may run more than once. Raises Failed, or its subclass Unavailable.
    """
    with contextlib.suppress(_OutOfTime):
        return cast(T, _run_with_retry(_build_quick_call(function, arguments)))
    return cast(T, _run_in_slow_slot(_build_slow_call(function, arguments)))


async def run_limited_async[T](function: Callable[..., T], *arguments: object) -> T:
    """Like `run_limited`. While a slow function waits for its turn, it holds no thread that quick ones need."""
    loop = asyncio.get_running_loop()
    with contextlib.suppress(_OutOfTime):
        return cast(
            T, await loop.run_in_executor(_QUICK_THREADS, _run_with_retry, _build_quick_call(function, arguments))
        )
    return cast(T, await loop.run_in_executor(_SLOW_THREADS, _run_in_slow_slot, _build_slow_call(function, arguments)))


@dataclass(frozen=True, slots=True)
class _Call:
    function: Callable[..., Any]
    arguments: tuple[object, ...]
    is_quick: bool
    kill_after_s: float


def _build_quick_call(function: Callable[..., Any], arguments: tuple[object, ...]) -> _Call:
    return _Call(function, arguments, is_quick=True, kill_after_s=_QUICK_KILL_S)


def _build_slow_call(function: Callable[..., Any], arguments: tuple[object, ...]) -> _Call:
    return _Call(function, arguments, is_quick=False, kill_after_s=SECONDS)


class _Outcome(enum.IntEnum):
    """The first item of a process's reply. The second one is the result, or the name of an exception."""

    RETURNED = enum.auto()
    RAISED = enum.auto()
    TOO_LARGE = enum.auto()
    INTERRUPTED = enum.auto()


def _run_in_slow_slot(call: _Call) -> Any:
    with _SLOW_SLOTS:
        return _run_with_retry(call)


def _run_with_retry(call: _Call) -> Any:
    """Run a call in a free process. If that ends, the call may not be the reason, so a new one tries again."""
    worker = _IDLE_WORKERS.get()
    try:
        with contextlib.suppress(Unavailable, _Crashed):
            return worker.run(call)
        return worker.run(call)  # the second and last attempt, in a new process
    except _Crashed:
        raise Failed from None
    except Unavailable as error:
        _warn_unavailable(why=str(error))
        raise
    finally:
        _IDLE_WORKERS.put(worker)


class _Worker:
    """Runs one function at a time in a process, and starts a new process if the last one has ended."""

    def __init__(self) -> None:
        self._process: _Process | None = None

    def run(self, call: _Call) -> Any:
        """Return the function's result. Raises Failed and _Crashed."""
        try:
            self._process = self._process or _Process()
            outcome, result = self._process.exchange(call)
        except (EOFError, OSError) as error:
            raise self._end_process_and_explain(error) from None

        if outcome == _Outcome.INTERRUPTED:
            raise _OutOfTime
        if outcome == _Outcome.RAISED:
            L.error("Data couldn't be decoded.", struct_data={"function": call.function.__qualname__, "error": result})
        if outcome != _Outcome.RETURNED:
            raise Failed
        return result

    def stop(self) -> None:
        if self._process is not None:
            self._process.end()
            self._process = None

    def _end_process_and_explain(self, error: Exception) -> Exception:
        """End a process that hasn't replied, and return the exception that says why."""
        if self._process is None:
            return Unavailable(f"it couldn't be started: {error}")

        status = self._process.end()
        self._process = None
        if status == -signal.SIGPROF:
            return _OutOfTime()
        if status in _CRASH_STATUSES:
            return _Crashed()
        if isinstance(error, TimeoutError):
            return Unavailable(f"it didn't reply within {_WAIT_S:.0f} s")
        return Unavailable(f"it exited with status {status}")


class _Process:
    """A process that runs `main`."""

    def __init__(self) -> None:
        ours, theirs = socket.socketpair()
        with ours, theirs:
            self._popen = subprocess.Popen(  # noqa: S603 - this file
                [sys.executable, "-P", "-B", "-m", __name__, str(_choose_data_bytes())],
                stdin=theirs.fileno(),
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                env={"PYTHONPATH": os.pathsep.join(sys.path), "PYTHONUTF8": "1"},
                start_new_session=True,
            )
            self._connection = Connection(ours.detach())

    def exchange(self, call: _Call) -> Any:
        """Send a call, and return the reply. Raises EOFError and OSError."""
        self._connection.send((call.function, call.arguments, call.is_quick, call.kill_after_s))
        if not self._connection.poll(_WAIT_S):
            raise TimeoutError
        return pickle.loads(self._connection.recv_bytes(RESULT_BYTES))  # noqa: S301 - from main()

    def end(self) -> int:
        """End the process, and return its exit status."""
        self._popen.kill()
        self._connection.close()
        return self._popen.wait()


def _choose_data_bytes() -> int:
    """Return how much a process may allocate, so that it fails before its container is killed."""
    container = read_memory_limit()
    if container is None:
        return MEMORY_BYTES
    return max(MIN_DATA_BYTES, round(SHARE_OF_CONTAINER * container.limit_bytes / PROCESSES))


_IDLE_WORKERS: LifoQueue[_Worker] = LifoQueue()
"""The workers that have nothing to do. The last one is used first, so that few processes start."""
for _ in range(PROCESSES):
    _IDLE_WORKERS.put(_Worker())


@atexit.register
def _stop_idle_workers() -> None:
    for worker in list(_IDLE_WORKERS.queue):
        worker.stop()


# In the process


class _Interrupted(BaseException):
    """Stops a function. It's no Exception, because decoders catch those."""


class _QuickTimer:
    """Interrupts a function after QUICK_S. The process stays, because starting another one takes longer."""

    def __init__(self) -> None:
        self.has_fired = False
        self._is_running = False

    def run(self, function: Callable[..., Any], arguments: tuple[object, ...]) -> Any:
        signal.signal(signal.SIGVTALRM, self._interrupt)
        self._is_running = True
        signal.setitimer(signal.ITIMER_VIRTUAL, QUICK_S, QUICK_S)
        try:
            return function(*arguments)
        finally:
            self._is_running = False
            signal.setitimer(signal.ITIMER_VIRTUAL, 0)

    def _interrupt(self, _signal: int, frame: FrameType | None) -> None:
        # A package that is half imported would break later functions.
        is_importing = any("importlib" in caller.f_code.co_filename for caller, _ in traceback.walk_stack(frame))
        if self._is_running and not is_importing:
            self._is_running = False
            self.has_fired = True
            raise _Interrupted


def main() -> None:
    """Run functions until zkdash closes the connection."""
    limit_decoding_process(MEMORY_BYTES)
    limit_own_data(int(sys.argv[1]))
    connection = Connection(os.dup(_STDIN_DESCRIPTOR))
    try:
        while True:
            connection.send_bytes(_reply_to(_Call(*connection.recv())))
    except EOFError:
        return
    except MemoryError:
        os._exit(_OUT_OF_MEMORY_STATUS)


def _reply_to(call: _Call) -> bytes:
    # This signal ends the process. RLIMIT_CPU can't be moved on: its clock differs from Python's.
    signal.setitimer(signal.ITIMER_PROF, call.kill_after_s)
    outcome, result = _execute(call)
    reply = pickle.dumps((outcome.value, result))
    signal.setitimer(signal.ITIMER_PROF, 0)

    if len(reply) > RESULT_BYTES:
        return pickle.dumps((_Outcome.TOO_LARGE.value, None))
    return reply


def _execute(call: _Call) -> tuple[_Outcome, Any]:
    timer = _QuickTimer()
    try:
        result = timer.run(call.function, call.arguments) if call.is_quick else call.function(*call.arguments)
        outcome = _Outcome.RETURNED
    except MemoryError:
        raise
    except (Exception, _Interrupted) as error:
        result = type(error).__name__
        outcome = _Outcome.RAISED

    # A library may have turned the interruption into an error of its own, and so into a wrong result.
    if timer.has_fired:
        return _Outcome.INTERRUPTED, None
    return outcome, result


if __name__ == "__main__":
    main()
