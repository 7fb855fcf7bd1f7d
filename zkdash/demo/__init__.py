"""Real ZooKeeper servers, sample data and outages, for `zkdash demo` and the tests.

The servers are child processes. On Linux, they end with their parent even if that is killed.
"""

from __future__ import annotations

import os
import random
import signal
import socket
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import IO

from zkdash.common import StartError
from zkdash.common.system import build_end_with_parent

# The kernel sends the "parent died" signal when the thread that forked ends, not the process. All children are
# therefore started by one thread that lives as long as the interpreter.
_spawning_thread = ThreadPoolExecutor(max_workers=1, thread_name_prefix="forker")
LOOPBACK = "127.0.0.1"
# These are below the kernel's range for outgoing connections, so a killed server's port stays free for its restart.
PORTS = range(17_000, 32_000)
_returned_ports: set[int] = set()


def spawn(
    command: Sequence[str], *, folder: Path, output: IO[bytes] | int, environment: Mapping[str, str] | None = None
) -> subprocess.Popen[bytes]:
    """Start `command` in `folder` in its own process group. Linux kills it when this process ends.

    Because of its own process group, Ctrl-C doesn't reach it. Raises OSError if it can't be started.
    """

    def fork() -> subprocess.Popen[bytes]:
        return subprocess.Popen(
            command,
            cwd=folder,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.STDOUT,
            process_group=0,
            preexec_fn=build_end_with_parent(),
        )

    forking = _spawning_thread.submit(fork)
    try:
        return forking.result()
    except KeyboardInterrupt:
        stop_process(forking.result(), sign=signal.SIGKILL)  # the caller never gets it, so it couldn't stop it
        raise


def stop_process(
    process: subprocess.Popen[bytes], *, sign: signal.Signals = signal.SIGTERM, deadline_s: float = 10.0
) -> None:
    """Signal a child and wait until it has ended; kill it after `deadline_s` seconds."""
    if process.poll() is not None:
        return

    process.send_signal(sign)
    process.send_signal(signal.SIGCONT)
    try:
        process.wait(deadline_s)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()


def python_environment(**variables: str) -> dict[str, str]:
    """Return the environment for a Python child: unbuffered output, and `variables`."""
    return {**os.environ, "PYTHONUNBUFFERED": "1", **variables}


def free_port() -> int:
    """Return a free loopback port that this function hasn't returned before."""
    for port in random.sample(PORTS, 500):
        if port not in _returned_ports and is_port_free(port):
            _returned_ports.add(port)
            return port
    raise StartError(f"no free port on {LOOPBACK} between {PORTS.start} and {PORTS.stop}")


def is_port_free(port: int) -> bool:
    """Return whether a server could listen on this loopback port."""
    with socket.socket() as listener:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            listener.bind((LOOPBACK, port))
        except OSError:
            return False
        return True


def wait_until[T](condition: Callable[[], T | None], deadline_s: float, what: str, *, max_interval_s: float = 0.5) -> T:
    """Wait until `condition` returns a true value, and return it.

    Raises TimeoutError, which names `what`, after `deadline_s` seconds.

    The condition is checked every 20 ms at first, and less often later (up to `max_interval_s`), because a check may
    be a request to a server.
    """
    started_at = time.monotonic()
    while True:
        if value := condition():
            return value

        waited_s = time.monotonic() - started_at
        if waited_s > deadline_s:
            raise TimeoutError(f"waited {deadline_s:g} s for {what}")
        time.sleep(min(max(0.02, waited_s / 10), max_interval_s))
