"""Contenders as separate processes, measured from outside."""

from __future__ import annotations

import contextlib
import json
import os
import signal
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import psutil

from bench import instrumented
from bench.results import ROOT, Figures
from zkdash.demo import free_port

SAMPLES = "ZKDASH_BENCH_SAMPLES"
"""The environment variable with the folder for py-spy's samples."""


def cpu_s(process: psutil.Process | subprocess.Popen[bytes]) -> float:
    """Return the CPU time of its threads, to the nanosecond if the system supports that."""
    counts = Path(f"/proc/{process.pid}/task").glob("*/schedstat")
    with contextlib.suppress(OSError):
        if exact := sum(int(file.read_text().split()[0]) for file in counts):
            return exact / 1e9
    return float(sum(psutil.Process(process.pid).cpu_times()[:2]))


def wait_for(condition: Callable[[], bool], deadline_s: float, what: str, every_s: float = 0.02) -> float:
    """Return the seconds until `condition()` is true, which is checked periodically."""
    began = time.monotonic()
    while not condition():
        if time.monotonic() - began > deadline_s:
            raise TimeoutError(f"not within {deadline_s} s: {what}")
        time.sleep(every_s)
    return time.monotonic() - began


@contextmanager
def sampled(pid: int) -> Iterator[None]:
    """Mark what `python -m bench.profile` shows: there, py-spy samples the process meanwhile."""
    if SAMPLES not in os.environ:
        yield
        return
    file = Path(os.environ[SAMPLES]) / f"{time.monotonic_ns()}"
    py_spy = [str(Path(sys.executable).with_name("py-spy")), "record", "--rate", "250", "--format", "raw"]
    command = [*py_spy, "--pid", str(pid), "--output", str(file)]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as spy:
        yield
        spy.send_signal(signal.SIGINT)


@contextmanager
def timed(process: psutil.Process) -> Iterator[Figures]:
    """Yield figures that have the wall time and the process's CPU time (ms) at the end."""
    figures: Figures = {}
    with sampled(process.pid):
        began, cpu = time.perf_counter(), cpu_s(process)
        yield figures
        figures |= {"wall": 1000 * (time.perf_counter() - began), "CPU": 1000 * (cpu_s(process) - cpu)}


class ZkDash:
    """zkdash as its own process with a configuration and a store of its own."""

    def __init__(self, process: subprocess.Popen[bytes], port: int) -> None:
        self.process = psutil.Process(process.pid)
        self.port = port
        self.config_file = process.args[-1]
        self.url = f"http://127.0.0.1:{port}"

    def get(self, path: str, headers: dict[str, str] | None = None) -> bytes:
        request = urllib.request.Request(self.url + path, headers=headers or {})  # noqa: S310 - our own loopback address
        with urllib.request.urlopen(request, timeout=60) as answer:  # noqa: S310 - our own loopback address
            body: bytes = answer.read()
        return body

    def memory_mib(self) -> float:
        return self.process.memory_info().rss / 2**20

    def read_counts(self) -> Figures:
        """Return the queries and the longest garbage collection (ms) so far. Only for `instrumented_zkdash`."""
        file = Path(self.config_file).with_name(instrumented.COUNTS_FILE)
        file.unlink(missing_ok=True)
        self.process.send_signal(signal.SIGUSR2)
        wait_for(file.exists, 60, "the counts")
        return json.loads(file.read_text())

    def answers(self) -> bool:
        try:
            self.get("/healthz")
        except OSError:
            if self.process.status() == psutil.STATUS_ZOMBIE:
                raise  # it will never answer
            return False
        return True

    def count(self, state: str) -> int:
        clusters = json.loads(self.get("/api/v1/clusters"))["clusters"]
        return sum(cluster["state"] == state for cluster in clusters)


class Slowest:
    """Sends health checks in a loop: the longest response time shows how long the event loop was blocked."""

    def __init__(self, dash: ZkDash) -> None:
        self.ms = 0.0
        self._dash = dash
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._ask)

    def __enter__(self) -> Slowest:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        self._thread.join()

    def _ask(self) -> None:
        while not self._stop.wait(0.02):
            began = time.perf_counter()
            self._dash.answers()
            self.ms = max(self.ms, 1000 * (time.perf_counter() - began))


@contextmanager
def zkdash(
    config: str, port: int, *, store_url: str = "", module: str = "zkdash", checkout: Path = ROOT
) -> Iterator[ZkDash]:
    """Run zkdash with this configuration. Its store is empty unless `store_url` names one."""
    with tempfile.TemporaryDirectory(prefix="zkdash-bench-") as folder:
        file = Path(folder) / "zkdash.conf"
        store_url = store_url or f"sqlite:///{folder}/zkdash.db"
        file.write_text(f"[web]\nlisten = 127.0.0.1:{port}\n[store]\nurl = {store_url}\n{config}")
        with (Path(folder) / "log").open("wb") as log:
            command = [sys.executable, "-m", module, "-c", str(file)]
            process = subprocess.Popen(command, stdout=log, stderr=log, cwd=checkout)
        try:
            yield ZkDash(process, port)
        except OSError:  # it doesn't answer, or not in time
            sys.stderr.write((Path(folder) / "log").read_text()[-2000:])
            raise
        finally:
            process.terminate()
            process.wait(60)  # a busy machine takes its time


@contextmanager
def instrumented_zkdash(config: str) -> Iterator[ZkDash]:
    """Like `zkdash`, with `read_counts`. It has started."""
    with zkdash(config, free_port(), module=instrumented.__name__) as dash:
        wait_for(dash.answers, 120, "the first page")
        yield dash
