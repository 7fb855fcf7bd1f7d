"""zkdash as its users run it: as a process, with requests over HTTP."""

from __future__ import annotations

import itertools
import math
import os
import re
import signal
import subprocess
import sys
import time
import weakref
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, ClassVar, Self, TypeVar
from urllib.parse import urlencode

import psutil
import pytest

from tests.support.deadlines import PATIENT, patience_s
from tests.support.network.http import Answer, request
from tests.support.processes import forked
from tests.support.processes.forked import REPO, SITE
from tests.support.processes.health import assert_healthy, troubles
from tests.support.services.stores import sqlite_store
from tests.support.stopwatch import Stopwatch
from zkdash.demo import python_environment, spawn, stop_process, wait_until

T = TypeVar("T")
_COLOUR = re.compile(r"\x1b\[[0-9;]*m")
READY_LINE = re.compile(r"^zkdash: https?://127\.0\.0\.1:(\d+)/", re.MULTILINE)


class ZkDashProcess:
    """One `python -m zkdash` with a folder, a store and a configuration of its own, on a free port.

    `config` is the INI text without [web] listen and [store] url; `clusters` are arguments NAME=SERVERS. It shares the
    network and the mounts of the process `beside`, if there is one, or its command begins with `shell`. In a test that
    measures time, it logs every callback that takes more than 100 ms. Its pages wait for a paused ZooKeeper server
    unless `environment` is IMPATIENT (tests/support/in_zkdash).
    """

    open: ClassVar[weakref.WeakSet[ZkDashProcess]] = weakref.WeakSet()
    """All processes that aren't closed yet. A failing test shows their logs."""

    def __init__(
        self,
        folder: Path,
        config: str = "",
        *clusters: str,
        environment: Mapping[str, str] | None = None,
        beside: int = 0,
    ):
        self.folder = folder
        self.folder.mkdir(parents=True, exist_ok=True)
        self.clusters = clusters
        self.environment = dict(environment or {})
        self.beside = beside
        self.shell: Sequence[str] = ()
        self.log_file = folder / "zkdash.common.log"
        self.config_file = folder / "zkdash.conf"
        self.listen = "127.0.0.1:0"
        self.port = 0
        self.process: subprocess.Popen[bytes] | None = None
        self._log_starts: list[int] = []
        self._was_frozen = False
        self.open.add(self)
        self.configure(config)

    def configure(self, config: str) -> None:
        """Write its configuration file. Without an AdminServer in it, none is asked: others may listen on port 8080."""
        if not re.search(r"^admin *=", config, re.MULTILINE):
            head, zookeeper, rest = config.partition("[zookeeper]\n")
            config = f"{head}[zookeeper]\nadmin = off\n{rest}" if zookeeper else f"[zookeeper]\nadmin = off\n{config}"
        listen = "" if "[web]" in config else f"[web]\nlisten = {self.listen}\n"
        store = "" if "[store]" in config else f"[store]\nurl = {sqlite_store(self.folder)}\n"
        self.config_file.write_text(f"{listen}{store}{config}\n")

    # Life

    def launch(self, **environment: str) -> Self:
        """Start the process and return immediately."""
        own = self.environment | environment
        arguments = ["-c", str(self.config_file), *self.clusters] if self.config_file.exists() else [*self.clusters]
        usual = {"PYTHONFAULTHANDLER": "1", "PYTHONPATH": f"{SITE}:{REPO}"} | PATIENT
        whole = python_environment(**usual | own)
        with self.log_file.open("ab") as log:
            self._log_starts.append(log.tell())
            plain = not self.shell and not any(name.startswith("PYTHON") for name in own.keys() - {"PYTHONPATH"})
            if self.beside or (forked.AVAILABLE and plain):
                self.process = forked.fork_zkdash(arguments, self.folder, self.log_file, whole, beside=self.beside)
            else:
                command = [*self.shell, sys.executable, "-m", "zkdash", *arguments]
                self.process = spawn(command, folder=self.folder, output=log, environment=whole)
        return self

    def start(self, **environment: str) -> Self:
        """Start it and wait until it serves pages."""
        self.launch(**environment)
        self.port = int(wait_until(self._ready, 2 * patience_s(), "zkdash to say its address")[1])
        return self

    def _ready(self) -> re.Match[str] | None:
        if not self.running:
            raise AssertionError(f"zkdash ended while starting:\n{self.log}")
        return READY_LINE.search(self.log)

    def restart(self, **environment: str) -> Self:
        """Start it again on the same port."""
        self.config_file.write_text(self.config_file.read_text().replace("127.0.0.1:0\n", f"127.0.0.1:{self.port}\n"))
        return self.start(**environment)

    @property
    def running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    @property
    def pid(self) -> int:
        assert self.process is not None
        return self.process.pid

    def kill9(self) -> None:
        """Kill it, like a power cut."""
        assert self.process is not None
        stop_process(self.process, sign=signal.SIGKILL)

    def sigterm(self) -> float:
        """Ask it to stop. Returns the seconds that it took, measured by a Stopwatch."""
        process = self.process
        assert process is not None
        watch = Stopwatch(process.pid)
        process.terminate()

        def ended() -> bool:
            watch.look()  # the kernel discards the waiting time of an ended process
            return process.poll() is not None

        wait_until(ended, patience_s(), "zkdash to end")
        return watch.seconds

    def wait_ended(self) -> int:
        """Wait until it has ended by itself. Returns its exit code (negative: the signal that killed it)."""
        assert self.process is not None
        return self.process.wait(2 * patience_s())

    def freeze(self) -> None:
        """Suspend the process. From then on, slow callbacks in its log are ignored."""
        os.kill(self.pid, signal.SIGSTOP)
        self._was_frozen = True

    def thaw(self) -> None:
        os.kill(self.pid, signal.SIGCONT)

    def set_clock(self, seconds: float) -> None:
        """Let its next start have a clock that is ahead of the machine's, or behind it. Needs Debian's libfaketime."""
        library = next(Path("/usr/lib").glob("*/faketime/libfaketime.so.1"), None)
        if library is None:
            pytest.skip("there is no libfaketime here")
        self.shell = ("env", f"LD_PRELOAD={library}", f"FAKETIME={seconds:+}")

    def sighup(self) -> None:
        os.kill(self.pid, signal.SIGHUP)

    def threads(self) -> int:
        return psutil.Process(self.pid).num_threads()

    # Requests

    def url(self, path: str) -> str:
        """Return the URL of a page."""
        return f"http://127.0.0.1:{self.port}{path}"

    def get(self, path: str, /, **headers: str) -> Answer:
        """Send a GET request. Header names are written with _ instead of -."""
        named = {name.replace("_", "-"): value for name, value in headers.items()}
        return request(self.port, "GET", path, headers=named)

    def api(self, path: str, /, **query: object) -> Any:
        """Return the JSON of GET /api/v1`path`, and check that its status is 200."""
        answer = self.get(f"/api/v1{path}" + (f"?{urlencode(query)}" if query else ""))
        assert answer.status == 200, f"{path}: {answer.status} {answer.text}"
        return answer.json()

    def cluster(self, name: str) -> dict[str, Any]:
        """Return a cluster of GET /api/v1/clusters."""
        return next(one for one in self.api("/clusters")["clusters"] if one["name"] == name)

    def state(self, name: str) -> str:
        return str(self.cluster(name)["state"])

    def events(self, cluster: str = "", **query: object) -> list[dict[str, Any]]:
        """Return the events, oldest first."""
        if cluster:
            query["cluster"] = cluster
        events: list[dict[str, Any]] = self.api("/events", **query)["events"]
        return sorted(events, key=lambda event: event["id"])

    def causes(self, cluster: str) -> list[str]:
        """Return the causes of all events of a cluster, oldest first."""
        return [event["cause"] for event in self.events(cluster)]

    def page_repairs(self) -> dict[str, float]:
        """Return how often open pages have fetched their content again, by reason."""
        samples = re.findall(r'zkdash_page_repairs_total\{reason="(\w+)"\} (\S+)', self.get("/metrics").text)
        return {reason: float(count) for reason, count in samples}

    def wait_for(self, predicate: Callable[[], T | None], deadline_s: float, what: str) -> T:
        """Return the first true value of `predicate`, like `until`. The error contains the log if there is none."""
        try:
            return wait_until(predicate, max(deadline_s, patience_s()), what)
        except TimeoutError as error:
            raise AssertionError(f"{error}; the log:\n{self.log[-4000:]}") from None

    def wait_state(self, name: str, state: str, deadline_s: float = 0.0) -> float:
        """Wait until a cluster is in this state. Returns the seconds that it took."""
        began = time.monotonic()
        self.wait_for(lambda: self.state(name) == state, deadline_s, f"{name} to be {state}")
        return time.monotonic() - began

    def wait_cause(self, name: str, cause: str, deadline_s: float = 0.0, *, after: int = 0) -> dict[str, Any]:
        """Return the first event of a cluster with this cause after the event `after`."""

        def found() -> dict[str, Any] | None:
            events = self.events(name)
            return next((event for event in events if event["cause"] == cause and event["id"] > after), None)

        return self.wait_for(found, deadline_s, f"{cause} of {name}")

    # Its log

    def account(self) -> str:
        """Return its state and the end of its log, for a test that failed."""
        code = None if self.process is None else self.process.poll()
        how = "not started" if self.process is None else "running" if code is None else f"ended with code {code}"
        return f"{how}; it logged last:\n{_COLOUR.sub('', self.log)[-4000:] if self._log_starts else ''}"

    @property
    def log(self) -> str:
        """Return its log since its last start."""
        return self._log_between(self._log_starts[-1], None)

    def _log_between(self, start: int, end: int | None) -> str:
        return self.log_file.read_bytes()[start:end].decode(errors="replace")

    def close(self) -> None:
        """Stop it if it's running, and fail if it has ever logged what a healthy zkdash doesn't."""
        self.open.discard(self)
        if self.running:
            self.sigterm()
        found = self.troubles()
        log = self.log_file.read_text(errors="replace") if found else ""
        assert_healthy(found, "\n".join(["zkdash logged:", *found, "the log:", log, "the trouble again:", *found]))

    def troubles(self) -> list[str]:
        """Return the lines that it has logged and that a healthy zkdash doesn't."""
        logs = [self._log_between(*bounds) for bounds in itertools.pairwise([*self._log_starts, None])]
        return [line for log in logs for line in self._troubles(log)]

    def _troubles(self, log: str) -> list[str]:
        ready = READY_LINE.search(log)  # slow callbacks don't matter before it's ready
        if ready is None or self._was_frozen:
            return troubles(log, slow_s=math.inf)
        return troubles(log[ready.end() :])
