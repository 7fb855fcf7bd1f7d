"""Figures of the benchmarks, as tables for people."""

from __future__ import annotations

import os
import platform
import re
import statistics
import subprocess
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from types import ModuleType

import psutil

from zkdash.common.words import capitalise

ROOT = Path(__file__).parent.parent
PAGE = ROOT / "bench" / "results.md"
TABLE = re.compile(r"(?:^\|.*\n)+", re.MULTILINE)

INTRODUCTION = """\
# Benchmark results

`make bench` measures all of this in about an hour and a half, and updates this page and the tables in
[performance](../docs/how-it-works/performance.md) and [operations](../docs/guides/operations.md#sizing).
Each figure is the median (minimum–maximum) of several runs, in which zkdash and what it's compared with take turns.
`python -m bench.profile NAME` shows where zkdash spends its time in a benchmark.
"""
MEMORY_HEADING = "\n## Memory under churn\n"
"""From here on are the figures of `bench.memory` and `bench.move`, which `make bench` leaves as they are."""

Figures = dict[str, float]
"""The figures of one run by name."""
Measured = dict[str, list[Figures]]
"""The runs of zkdash, and of what it's compared with."""


@dataclass(frozen=True, slots=True)
class Promise:
    """A figure that matters. A `goal` is in the same unit. docs/how-it-works/performance.md has the headlines."""

    text: str
    benchmark: str
    figure: str
    unit: str
    goal: float | None = None
    contender: str = "zkdash"
    is_headline: bool = False

    def measured(self, measured: Mapping[str, Measured]) -> str:
        runs = measured[self.benchmark].get(self.contender)
        return f"{number(statistics.median(run[self.figure] for run in runs))} {self.unit}" if runs else "not measured"


AGED_FLEET = "zkdash, SQLite, 300 clusters"
PROMISES = (
    Promise(
        "a cluster is shown as disconnected after its server was killed", "states", "SUSPENDED", "ms", is_headline=True
    ),
    Promise("… and as LOST after the session timeout has passed", "states", "LOST", "ms"),
    Promise("… and as CONNECTED again after the server is back", "states", "CONNECTED", "ms"),
    Promise(
        "a notification after a session is LOST: first byte at the receiver",
        "hook",
        "first byte",
        "ms",
        is_headline=True,
    ),
    Promise(
        "a proven loss of quorum reaches a route that asks", "beside_prometheus", "webhook", "s", 3, "zkdash, tuned"
    ),
    Promise("lines in a leader's log", "server_load", "leader's lines", "a day", 6000, "zkdash, AdminServer"),
    Promise("a cluster state change reaches 99% of 1,000 open overviews", "viewers", "p99", "ms", 50, is_headline=True),
    Promise("… and 99% of 1,000 open timelines", "viewers", "p99", "ms", 50, "zkdash, timeline"),
    Promise(
        "… and 99% of overviews among 200 different pages", "viewers", "p99", "ms", 250, "zkdash, 200 different pages"
    ),
    Promise("CPU time for a cluster state change, with an open overview", "transitions", "CPU", "ms"),
    Promise("an unchanged overview with 100 clusters, CPU time", "pages", "CPU", "ms"),
    Promise(
        "a first visit to the overview, 150 ms away", "first_visit", "scripts have run", "ms", contender="overview"
    ),
    Promise("the first page of a znode with 100,000 children", "first_page", "first page", "ms", is_headline=True),
    Promise("the next page of a znode with 100,000 children", "first_page", "next page", "ms"),
    Promise("the first page of a znode with 1 MB of JSON", "large_value", "first page", "ms"),
    Promise("from an arrow key in the tree to the next znode's data", "arrow_keys", "wall", "ms"),
    Promise(
        "zooming into the timeline of 300 clusters and 30 days", "timeline_zoom", "wall", "ms", None, "zkdash, zoom"
    ),
    Promise("an outage report, CPU time", "outage_page", "CPU", "ms"),
    Promise("a search through 111,000 znodes", "search", "end", "s", is_headline=True),
    Promise(
        "the server's CPU time for a search through the data of 100,000 znodes",
        "bulk_reads",
        "server's CPU",
        "s",
        None,
        "zkdash, search by data",
    ),
    Promise("opening a snapshot of a million znodes with all checks, CPU time", "snapshots", "CPU", "s"),
    Promise("… and for each million of ten million", "snapshots", "CPU", "s", contender="zkdash, ten million"),
    Promise("the memory for a snapshot of a million znodes, besides the mapped file", "snapshots", "memory", "MiB", 60),
    Promise("a znode's page at a point in time", "moment_pages", "a znode", "ms"),
    Promise("a Kafka cluster with 2,000 topics of 6 partitions, read for the first time", "applications", "first", "s"),
    Promise("… and after a change", "applications", "after a change", "s"),
    Promise("comparing 2,000 znodes of a distant cluster", "distant", "compare", "round trips"),
    Promise("… and exporting 5,300", "distant", "export", "round trips"),
    Promise(
        "CPU time to track 10,000 clients for a minute in which 1,000 lose their sessions", "lost_sessions", "CPU", "s"
    ),
    Promise("the *Clients* page with 100,000 sessions, CPU time", "clients", "CPU", "s"),
    Promise("the timeline of 30 days with 300 clusters, CPU time", "aged", "longest timeline", "ms", None, AGED_FLEET),
    Promise(
        "a notification during pages, pruning and a backup, with SQLite",
        "aged",
        "hook under load",
        "ms",
        None,
        AGED_FLEET,
    ),
    Promise(
        "the first notification when 1,000 clusters fail at once",
        "lost_at_once",
        "first hook",
        "ms",
        1000,
        is_headline=True,
    ),
    Promise("queries with a cluster's page open, compared with idle", "footprint", "open page", "times", 3),
    Promise("the first keys in *Go to*, compared with later ones", "footprint", "first keys", "times", 15),
    Promise("a query in *Go to* with 300 clusters, compared with a cluster's page", "footprint", "Go to", "times", 1),
    Promise("memory after viewing large znodes, compared with the start", "footprint", "large znodes", "times", 1.48),
    Promise("CPU time for one probe of all metrics", "idle", "a probe", "ms", None, "zkdash, 10 top-level znodes"),
    Promise("startup with 50 clusters, until the first page", "start", "first page", "s", is_headline=True),
    Promise(
        "idle, with 1,000 clusters on one server",
        "clusters",
        "CPU",
        "% of a core",
        10,
        "zkdash, 1,000 clusters",
        is_headline=True,
    ),
    Promise("… and their memory", "clusters", "memory", "MiB", None, "zkdash, 1,000 clusters"),
    Promise(
        "… and the slowest response while all fail at once and recover",
        "clusters",
        "slowest answer",
        "ms",
        None,
        "zkdash, 1,000 clusters",
    ),
)


@dataclass(frozen=True, slots=True)
class Ratio:
    """A figure of zkdash divided by that of another contender in the same run, whatever the machine."""

    benchmark: str
    figure: str
    contender: str
    other: str
    goal: float | None = None

    def measured(self, measured: Measured) -> str:
        if not measured.get(self.contender) or not measured.get(self.other):
            return "not measured"
        pairs = zip(measured[self.contender], measured[self.other], strict=True)
        return _cell([own[self.figure] / other[self.figure] for own, other in pairs])


RATIOS = (
    Ratio("viewers", "last viewer", "zkdash", "bare aiohttp", goal=1.5),
    Ratio("pages", "CPU", "zkdash", "health check", goal=3),
    Ratio("viewers", "last viewer", "zkdash, team view", "bare aiohttp", goal=1.5),
    Ratio("server_load", "leader's CPU", "zkdash, AdminServer", "Prometheus, usual", goal=2),
    Ratio("large_value", "first page", "zkdash", "the last release", goal=0.5),
    Ratio("large_value", "next page", "zkdash", "the last release", goal=0.1),
    Ratio("arrow_keys", "wall", "zkdash", "twice the API and a frame", goal=1),
    Ratio("timeline_zoom", "wall", "zkdash, zoom", "first load", goal=2),
    Ratio("outage_page", "CPU", "zkdash", "summary", goal=2),
    *(
        Ratio("bulk_reads", "wall", f"zkdash, search by {what}", f"version 1.6, search by {what}", goal=2)
        for what in ("name", "data", "name, 30 ms", "data, 30 ms")
    ),
    Ratio("snapshots", "CPU", "zkdash", "SnapshotRecursiveSummary", goal=0.8),
    Ratio("snapshots", "reading", "zkdash", "skipping through the file", goal=8),
    Ratio("moment_pages", "a znode", "zkdash", "the live cluster", goal=2),
    Ratio("moment_pages", "10,000 children", "zkdash", "the live cluster", goal=2),
    Ratio("moment_pages", "search", "zkdash", "the live cluster", goal=2),
    Ratio("moment_pages", "sizes", "zkdash", "the live cluster", goal=2),
    Ratio("moment_pages", "export", "zkdash", "the live cluster", goal=2),
    Ratio("distant", "large znode", "zkdash", "kazoo"),
    Ratio("distant", "compare", "zkdash", "the baseline", goal=0.5),
    Ratio("distant", "export", "zkdash", "the baseline", goal=0.5),
    Ratio("clients", "CPU", "zkdash", "parsing cons", goal=1.5),
    Ratio("start", "first page", "zkdash", "libraries and an empty page"),
    Ratio("transitions", "CPU", "zkdash, no open page", "SQLite, a row each"),
    Ratio("clusters", "slowest answer", "zkdash, 1,000 clusters", "version 1.5, 1,000 clusters"),
    Ratio("clusters", "CPU", "zkdash, 1,000 clusters", "version 1.5, 1,000 clusters"),
    Ratio("viewers", "last viewer", "zkdash", "version 1.5"),
    Ratio("lost_at_once", "first hook", "zkdash", "version 1.5"),
    Ratio("idle", "CPU", "zkdash, 1,000 top-level znodes", "zkdash, 10 top-level znodes", goal=1.5),
    Ratio("idle", "CPU for a server", "zkdash, 1,000 top-level znodes", "zkdash, 10 top-level znodes", goal=1.5),
)


def alternate(ways: Mapping[str, Callable[[], Figures]], runs: int, *, warm_up: bool = True) -> Measured:
    """Measure each way in turn. With `warm_up`, the first run doesn't count."""
    measured = [{name: measure() for name, measure in ways.items()} for _ in range(runs + warm_up)]
    return {name: [run[name] for run in measured[warm_up:]] for name in ways}


def number(value: float) -> str:
    """Format a number with three significant digits: 0.0421, 12.3, 1,230."""
    return f"{float(f'{value:.3g}'):,.10g}"


def table(head: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    lines = [head, ["---"] * len(head), *rows]
    return "".join(f"|{'|'.join(f' {cell} ' if cell else ' ' for cell in cells)}|\n" for cells in lines)


def section(benchmark: ModuleType, measured: Measured) -> str:
    """Return a benchmark's description and its medians, with the ranges."""
    units: Mapping[str, str] = benchmark.UNITS
    rows = []
    for contender, runs in measured.items():
        cells = [_cell([run[figure] for run in runs if figure in run]) for figure in units]
        rows.append([f"**{contender}**" if contender.startswith("zkdash") else contender, *cells])
    head = ["", *(f"{figure}, {unit}" for figure, unit in units.items())]
    name = benchmark.__name__.rpartition(".")[2]
    title, _, text = (benchmark.__doc__ or "").strip().partition("\n\n")
    parts = [f"## {title.rstrip('.')}\n", f"`python -m bench {name}`\n"]
    if text:
        parts.append(f"{text}\n")
    parts.append(table(head, rows))
    for ratio in RATIOS:
        if ratio.benchmark == name:
            figure = f"{capitalise(ratio.figure)} of *{ratio.contender}*"
            goal = "" if ratio.goal is None else f" The goal is {ratio.goal:g}."
            parts.append(f"{figure}: {ratio.measured(measured)} times *{ratio.other}*.{goal}\n")
    if measured and hasattr(benchmark, "describe_details"):
        parts.append(benchmark.describe_details(measured))
    return "\n".join(parts)


def _cell(values: Sequence[float]) -> str:
    if not values:
        return "–"
    middle, least, most = map(number, (statistics.median(values), min(values), max(values)))
    return middle if least == most else f"{middle} ({least}–{most})"


def promises(measured: Mapping[str, Measured]) -> str:
    """Return the first table of docs/how-it-works/performance.md."""
    return table(["", ""], [[each.text, each.measured(measured)] for each in PROMISES if each.is_headline])


def paging(measured: Mapping[str, Measured]) -> str:
    """Return the comparison with Prometheus, with the false pages of all runs together; empty if it wasn't measured."""
    rows = []
    for contender, runs in measured["beside_prometheus"].items():
        totals = {figure: sum(run[figure] for run in runs) for figure in runs[0]}
        for_elections = f"{totals['elections']:g} in {totals['elections caused']:g}"
        for_restarts = f"{totals['rolling restart']:g} in {len(runs)}"
        rows.append([contender, _cell([run["webhook"] for run in runs]), for_elections, for_restarts])
    head = ["", "from a lost quorum to the webhook, s", "false pages for elections", "for rolling restarts"]
    return table(head, rows) if rows else ""


def server_load(measured: Mapping[str, Measured]) -> str:
    """Return what each contender costs a leader; empty if it wasn't measured."""
    rows = []
    for contender, runs in measured["server_load"].items():
        medians = [statistics.median(run[figure] for run in runs) for figure in ("leader's CPU", "leader's lines")]
        rows.append([contender, *map(number, medians)])
    return table(["", "CPU, % of a core", "log lines a day"], rows) if rows else ""


def sizing(measured: Mapping[str, Measured]) -> str:
    """Return the table of docs/guides/operations.md; empty if it wasn't measured."""
    rows = [
        [name.removeprefix("zkdash, "), *(number(statistics.median(run[figure] for run in runs)) for figure in SIZES)]
        for name, runs in measured["clusters"].items()
        if name.startswith("zkdash")
    ]
    return table(["", *SIZES.values()], rows) if rows else ""


SIZES = {"memory": "memory, MiB", "CPU": "CPU when idle, % of a core", "files": "open files"}
DOCS = {"docs/how-it-works/performance.md": (promises, paging, server_load), "docs/guides/operations.md": (sizing,)}
"""What replaces the first tables of these pages, in their order."""


def goals(measured: Mapping[str, Measured]) -> str:
    rows = [
        [each.text, each.measured(measured), f"{each.goal:,g} {each.unit}"]
        for each in PROMISES
        if each.goal is not None
    ]
    return table(["", "measured", "goal"], rows)


def machine() -> str:
    """Describe the commit and the machine."""
    git = ["git", "describe", "--always", "--dirty", "--exclude=*"]
    commit = subprocess.run(git, cwd=ROOT, capture_output=True, text=True).stdout.strip() or "unknown"
    models = re.findall(r"model name\s*: (.+)", Path("/proc/cpuinfo").read_text())
    memory = f"{psutil.virtual_memory().total / 2**30:.0f} GiB of memory"
    cores = f"{os.cpu_count()} cores of {models[0] if models else platform.machine()}"
    return f"Commit {commit}, Python {platform.python_version()}, {cores}, {memory}."


def write(benchmarks: Mapping[str, ModuleType], measured: Mapping[str, Measured], runs: int) -> None:
    """Write bench/results.md and the tables in docs/."""
    load = f"{runs} runs; the machine's load at the end was {os.getloadavg()[2]:.1f}."
    sections = "\n".join(section(benchmark, measured[name]) for name, benchmark in benchmarks.items())
    _, heading, memory_results = PAGE.read_text().partition(MEMORY_HEADING)
    PAGE.write_text(f"{INTRODUCTION}\n{machine()} {load}\n\n{goals(measured)}\n{sections}{heading}{memory_results}")
    for name, fills in DOCS.items():
        page = ROOT / name
        page.write_text(replace_tables(page.read_text(), [fill(measured) for fill in fills]))


def replace_tables(text: str, tables: Sequence[str]) -> str:
    """Replace the first tables of a page. An empty one leaves the page's own in place."""
    remaining = iter(tables)
    return TABLE.sub(lambda found: next(remaining) or found[0], text, count=len(tables))
