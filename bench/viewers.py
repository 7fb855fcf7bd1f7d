"""A change on 1,000 open pages.

A cluster goes down or recovers: the time until one process with all viewers has read the cluster's row of the overview,
or its lane of the timeline. The CPU time includes the updates that follow, such as the recorded event. A bare aiohttp
server sends as many bytes as the row's message has.
"""

from __future__ import annotations

import subprocess
import sys
from contextlib import ExitStack

from bench.processes import sampled
from bench.results import Figures, Measured, alternate

VIEWERS = 1000
OVERVIEW, TIMELINE = ("/", 'id="cluster-c0"'), ("/timeline", 'id="lane-c0"')
"""Pages, each with the text in the message that shows the change."""
UNITS = {"median": "ms", "p99": "ms", "CPU": "ms"}


class Process:
    """A process that answers lines."""

    def __init__(self, stack: ExitStack, *arguments: str) -> None:
        command = [sys.executable, "-m", *arguments]
        self.popen = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        stack.callback(self.popen.wait)
        stack.callback(self.popen.kill)

    def read(self) -> list[str]:
        words = self.popen.stdout.readline().split()
        assert words, "it has ended"
        return words

    def write(self) -> None:
        self.popen.stdin.write("\n")
        self.popen.stdin.flush()


class Side:
    """A server and its viewers. With a `size`, it's the bare server."""

    def __init__(self, stack: ExitStack, page: str, text: str, size: int = 0) -> None:
        self.size = size
        self._server = Process(stack, "bench.live_server", str(size))
        port, path = self._server.read()[0], f"/live?page=/frame&page={page}"
        self._viewers = Process(stack, "bench.live_viewers", port, str(VIEWERS), path, text)
        self._viewers.read()

    def change(self) -> Figures:
        """Make one change, and return its delays and its CPU time."""
        self._viewers.write()
        self._viewers.read()
        with sampled(self._server.popen.pid):
            self._server.write()
            median, p99, _, self.size = map(int, self._viewers.read())
            began, cpu_ms = map(float, self._server.read())
        return {"median": (median - began) / 1e6, "p99": (p99 - began) / 1e6, "CPU": cpu_ms}


def measure(runs: int) -> Measured:
    with ExitStack() as stack:
        overview, timeline = Side(stack, *OVERVIEW), Side(stack, *TIMELINE)
        overview.change()
        bare = Side(stack, "/", "x", overview.size)
        ways = {"zkdash": overview.change, "zkdash, timeline": timeline.change, "bare aiohttp": bare.change}
        return alternate(ways, 2 * runs)
