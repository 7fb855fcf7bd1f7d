"""A change on many open pages.

A cluster goes down or recovers: the time until one process with 1,000 viewers has read the cluster's row of the
overview, or its lane of the timeline. The CPU time includes the updates that follow, such as the recorded event. A bare
aiohttp server sends as many bytes as the row's message has. The readers of a team view have its overview open.
Assessing and rendering the change comes before the first write, so it weighs more in the median than at the end.
The goal is 50 ms for 99% of them.

With 200 different pages, 20 are overviews and the others are of all kinds, with znodes of a real server. A cluster is
lost or recovers 0.1 s after all the others have changed: the time until each overview has its row. The goal is 250 ms.
"""

from __future__ import annotations

import subprocess
import sys
from contextlib import ExitStack
from urllib.parse import urlencode

from bench import different_pages
from bench.processes import sampled
from bench.results import ROOT, Figures, Measured, alternate
from tests.support.processes.share_links import share
from tests.support.website.team_views import team_form

VIEWERS = 1000
ROW, LANE = 'id="cluster-c0"', 'id="lane-c0"'
"""The texts in the messages that show the change on the overview and in the timeline."""
UNITS = {"median": "ms", "p99": "ms", "last viewer": "ms", "CPU": "ms"}


class Process:
    """A process that answers lines."""

    def __init__(self, stack: ExitStack, *arguments: str) -> None:
        command = [sys.executable, "-m", *arguments]
        self.popen = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, cwd=ROOT)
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
    """A server of this `kind` (see bench.live_server), with `count` viewers that open the pages in turn."""

    def __init__(
        self,
        stack: ExitStack,
        kind: str,
        pages: list[str],
        text: str,
        count: int = VIEWERS,
        *,
        team_view: bool = False,
    ) -> None:
        self.size = 0
        self._stack = stack
        self._server = Process(stack, "bench.live_server", kind)
        self._port = self._server.read()[0]
        self._link = share(int(self._port), **team_form(pattern="c*")) if team_view else ""
        self._viewers = self.open(pages, count, text)

    def open(self, pages: list[str], count: int, text: str = "") -> Process:
        """Open pages, each with its frame, as browsers do."""
        paths = " ".join(f"{self._link}/live?{urlencode([('page', '/frame'), ('page', page)])}" for page in pages)
        viewers = Process(self._stack, "bench.live_viewers", self._port, str(count), paths, text)
        viewers.read()
        return viewers

    def change(self) -> Figures:
        """Make one change, and return its delays and its CPU time."""
        self._viewers.write()
        self._viewers.read()
        with sampled(self._server.popen.pid):
            self._server.write()
            median, p99, last, self.size = map(int, self._viewers.read())
            began, cpu_ms = map(float, self._server.read())
        arrivals = {"median": median, "p99": p99, "last viewer": last}
        return {figure: (at - began) / 1e6 for figure, at in arrivals.items()} | {"CPU": cpu_ms}


def measure(runs: int) -> Measured:
    with ExitStack() as stack:
        overview = Side(stack, "zkdash", ["/"], ROW)
        timeline = Side(stack, "zkdash", ["/timeline"], LANE)
        team_view = Side(stack, "zkdash", ["/"], ROW, team_view=True)
        overview.change()
        bare = Side(stack, str(overview.size), ["/"], "x")
        ways = {
            "zkdash": overview.change,
            "zkdash, timeline": timeline.change,
            "zkdash, team view": team_view.change,
            "bare aiohttp": bare.change,
        }
        measured = alternate(ways, 2 * runs)

    with ExitStack() as stack:  # afterwards, because it's never idle
        busy = Side(stack, "busy", different_pages.OVERVIEWS, ROW, count=len(different_pages.OVERVIEWS))
        busy.open(different_pages.OTHERS, len(different_pages.OTHERS))
        return measured | alternate({"zkdash, 200 different pages": busy.change}, 2 * runs)
