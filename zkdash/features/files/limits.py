"""Limits for a process that reads a server's files, and a worker process that runs one function under them.

The workers of zkdash.common.worker have fixed limits for a znode's data. These grow with the files, because an honest
snapshot may have gigabytes.
"""

from __future__ import annotations

import contextlib
import os
import pickle
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from types import FrameType
from typing import cast

from zkdash.common.cgroup import read_memory_limit
from zkdash.common.system import limit_own_data
from zkdash.features.files.errors import FileError
from zkdash.features.files.folders import ServerFiles

BASE_MEMORY_BYTES = 1 << 30
MEMORY_PER_FILE_BYTE = 8
SHARE_OF_FREE_MEMORY = 0.75
"""How much a reader may take of what a container has left."""
BASE_CPU_S = 20.0
CPU_S_PER_MIB = 2.0
"""About four times what replaying a log of small transactions takes."""
ASSUMED_COMPRESSION_RATIO = 10
_WORKER_CODE = "from zkdash.features.files.limits import answer_call; answer_call()"


def _estimate_unpacked_bytes(all_files: tuple[ServerFiles, ...]) -> int:
    total_bytes = 0
    for files in all_files:
        packed_bytes = sum(file.size for file in files.snapshots if file.compression)
        total_bytes += files.total_bytes + packed_bytes * ASSUMED_COMPRESSION_RATIO
    return total_bytes


def limit_this_process(*files: ServerFiles) -> None:
    """Limit the memory besides mapped files, and forbid core dumps, which would contain the data."""
    limit_own_data(choose_memory_bytes(_estimate_unpacked_bytes(files)))


def choose_memory_bytes(unpacked_bytes: int) -> int:
    """Return the memory that reading files of this size may take."""
    needed_bytes = BASE_MEMORY_BYTES + MEMORY_PER_FILE_BYTE * unpacked_bytes
    container = read_memory_limit()
    if container is None:
        return needed_bytes
    free_bytes = max(0, container.limit_bytes - container.used_bytes)
    return min(needed_bytes, round(SHARE_OF_FREE_MEMORY * free_bytes))


@contextlib.contextmanager
def cpu_budget(*files: ServerFiles) -> Iterator[None]:
    """Raise FileError in a block that takes too much CPU time or memory. Only for a process's main thread."""
    budget_s = BASE_CPU_S + CPU_S_PER_MIB * _estimate_unpacked_bytes(files) / (1 << 20)

    def give_up(signal_number: int, frame: FrameType | None) -> None:
        raise FileError(f"reading the files took more than {budget_s:.0f} s of CPU time, far too much for their size")

    previous_handler = signal.signal(signal.SIGPROF, give_up)
    signal.setitimer(signal.ITIMER_PROF, budget_s)
    try:
        yield
    except MemoryError:
        raise FileError("there isn't enough memory to read the files") from None
    finally:
        signal.setitimer(signal.ITIMER_PROF, 0)
        signal.signal(signal.SIGPROF, previous_handler)


def run_in_worker[T](function: Callable[..., T], files: ServerFiles, *arguments: object) -> T:
    """Return `function(files, *arguments)` from a new process with the limits for these files. Raises FileError."""
    worker = subprocess.run(  # noqa: S603 - this Python, with fixed arguments
        [sys.executable, "-P", "-c", _WORKER_CODE],
        input=pickle.dumps((function, files, arguments)),
        stdout=subprocess.PIPE,
        env=os.environ | {"PYTHONPATH": os.pathsep.join(sys.path)},
        check=False,
    )
    if worker.returncode == -signal.SIGBUS:
        raise FileError(
            "a file was truncated while zkdash read it, or its disk has failed. Try a copy of the directory"
        )
    if worker.returncode != 0:
        raise FileError(f"the file reader process exited with status {worker.returncode}")

    result = pickle.loads(worker.stdout)  # noqa: S301 - from zkdash's own worker
    if isinstance(result, FileError):
        raise result
    return cast(T, result)


def answer_call() -> None:
    """Be the worker: read a call from standard input, and write its result or its FileError to standard output."""
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # Ctrl-C ends it without a traceback
    function, files, arguments = pickle.load(sys.stdin.buffer)  # noqa: S301 - from the zkdash that started it
    other_files = [argument for argument in arguments if isinstance(argument, ServerFiles)]
    limit_this_process(files, *other_files)
    try:
        with cpu_budget(files, *other_files):
            result = function(files, *arguments)
    except FileError as error:
        result = FileError(str(error))
    pickle.dump(result, sys.stdout.buffer)
