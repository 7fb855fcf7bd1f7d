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

`make bench` measures all of this in about two hours, and writes this page. Run nothing else meanwhile.
A figure is the median (minimum–maximum) of several runs; what zkdash is compared with is measured by the same command.
One without a range was measured once, or didn't vary. For a section without figures, run its command.

To compare with another commit, run the same command in a checkout of it: `git worktree add ../before COMMIT`, and then
`make -C ../before bench ARGS=NAME`. `python -m bench.profile NAME` shows where zkdash spends its time.
"""
TABLES_IN_MANUAL = {
    "beside_prometheus": ("docs/how-it-works/performance.md", "Beside Prometheus"),
    "server_load": ("docs/how-it-works/performance.md", "Load on servers"),
    "clusters": ("docs/guides/operations.md", "Sizing"),
}
"""The page and the heading of the figures that users need. bench/results.md only links to them."""

Figures = dict[str, float]
"""The figures of one run by name."""
Measured = dict[str, list[Figures]]
"""The runs of zkdash, and of what it's compared with."""


@dataclass(frozen=True, slots=True)
class Ratio:
    """A figure of zkdash divided by that of another contender in the same run, whatever the machine."""

    benchmark: str
    figure: str
    contender: str
    other: str
    goal: float | None = None

    def measured(self, measured: Measured) -> str:
        pairs = zip(measured[self.contender], measured[self.other], strict=True)
        return format_cell([own[self.figure] / other[self.figure] for own, other in pairs])


RATIOS = (
    Ratio("viewers", "last viewer", "zkdash", "bare aiohttp", goal=1.5),
    Ratio("pages", "CPU", "zkdash", "health check", goal=3),
    Ratio("viewers", "last viewer", "zkdash, team view", "bare aiohttp", goal=1.5),
    Ratio("server_load", "leader's CPU", "zkdash, AdminServer", "Prometheus, usual", goal=2),
    Ratio("arrow_keys", "wall", "zkdash", "twice the API and a frame", goal=1),
    Ratio("timeline_zoom", "wall", "zkdash, zoom", "first load", goal=2),
    Ratio("charts_page", "CPU", "zkdash, 24h", "one cluster, 24h", goal=5),
    Ratio("charts_page", "CPU", "zkdash, 30d", "one cluster, 30d", goal=5),
    Ratio("charts_page", "CPU", "zkdash, 200 clusters, a year", "200 clusters, 24h", goal=1.5),
    Ratio("charts_page", "hook", "zkdash, 200 clusters, a year", "200 clusters, 24h", goal=2),
    Ratio("outage_page", "CPU", "zkdash", "summary", goal=2),
    Ratio("history_page", "CPU", "zkdash", "77b7a0d8", goal=1.5),
    Ratio("history_page", "CPU", "zkdash, 100,000 znodes", "one znode", goal=1.5),
    *(
        Ratio("team_views", figure, "zkdash", "ac4395282", goal=1.2)
        for figure in ("overview", "cluster", "timeline", "all events", "disconnect")
    ),
    *(Ratio("verdict", figure, "zkdash", "without the verdict", goal=1.3) for figure in ("hour", "year")),
    *(
        Ratio("verdict", figure, "the verdict in the API", "without the verdict", goal=0.3)
        for figure in ("hour", "year")
    ),
    Ratio("search", "end", "zkdash", "kazoo"),
    Ratio("bulk_reads", "server's CPU", "zkdash, search by data", "kazoo, all data"),
    Ratio("snapshots", "CPU", "zkdash", "SnapshotRecursiveSummary", goal=0.8),
    Ratio("snapshots", "reading", "zkdash", "skipping through the file", goal=8),
    Ratio("moment_pages", "a znode", "zkdash", "the live cluster", goal=2),
    Ratio("moment_pages", "10,000 children", "zkdash", "the live cluster", goal=2),
    Ratio("moment_pages", "search", "zkdash", "the live cluster", goal=2),
    Ratio("moment_pages", "sizes", "zkdash", "the live cluster", goal=2),
    Ratio("moment_pages", "export", "zkdash", "the live cluster", goal=2),
    Ratio("distant", "large znode", "zkdash", "kazoo"),
    Ratio("clients", "CPU", "zkdash", "parsing cons", goal=1.5),
    Ratio("start", "first page", "zkdash", "libraries and an empty page"),
    Ratio("transitions", "CPU", "zkdash, no open page", "SQLite, a row each"),
    Ratio("large_fleet", "Receivers", "zkdash", "77b7a0d8", goal=0.5),
    Ratio("large_fleet", "Views", "zkdash", "77b7a0d8", goal=0.5),
    Ratio("large_fleet", "all lost", "zkdash", "77b7a0d8", goal=0.6),
    Ratio("idle_fleet", "CPU", "zkdash", "77b7a0d8", goal=0.75),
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


def section(benchmark: ModuleType, measured: Measured, *, link_to_table: str = "") -> str:
    """Return a benchmark's command and description, and its figures if it was measured."""
    name = benchmark.__name__.rpartition(".")[2]
    title, _, text = (benchmark.__doc__ or "").strip().partition("\n\n")
    parts = [f"## {title.rstrip('.')}\n", f"`python -m bench {name}`\n"]
    if text:
        parts.append(f"{text}\n")
    if not measured:
        return "\n".join(parts)

    parts.append(link_to_table or figures_table(benchmark, measured))
    for ratio in RATIOS:
        if ratio.benchmark == name:
            figure = f"{capitalise(ratio.figure)} of *{ratio.contender}*"
            goal = "" if ratio.goal is None else f" The goal is {ratio.goal:g}."
            parts.append(f"{figure}: {ratio.measured(measured)} times *{ratio.other}*.{goal}\n")
    if hasattr(benchmark, "describe_details"):
        parts.append(benchmark.describe_details(measured))
    return "\n".join(parts)


def figures_table(benchmark: ModuleType, measured: Measured) -> str:
    """Return the medians with their ranges, unless the benchmark has its own `format_table`."""
    if hasattr(benchmark, "format_table"):
        return benchmark.format_table(measured)

    units: Mapping[str, str] = benchmark.UNITS
    rows = []
    for contender, runs in measured.items():
        cells = [format_cell([run[figure] for run in runs if figure in run]) for figure in units]
        rows.append([f"**{contender}**" if contender.startswith("zkdash") else contender, *cells])
    return table(["", *(f"{figure}, {unit}" for figure, unit in units.items())], rows)


def format_cell(values: Sequence[float]) -> str:
    if not values:
        return "–"
    middle, least, most = map(number, (statistics.median(values), min(values), max(values)))
    return middle if least == most else f"{middle} ({least}–{most})"


def machine() -> str:
    """Describe the commit and the machine."""
    git = ["git", "describe", "--always", "--dirty", "--exclude=*"]
    commit = subprocess.run(git, cwd=ROOT, capture_output=True, text=True).stdout.strip() or "unknown"
    models = re.findall(r"model name\s*: (.+)", Path("/proc/cpuinfo").read_text())
    memory = f"{psutil.virtual_memory().total / 2**30:.0f} GiB of memory"
    cores = f"{os.cpu_count()} cores of {models[0] if models else platform.machine()}"
    return f"Commit {commit}, Python {platform.python_version()}, {cores}, {memory}."


def write(benchmarks: Mapping[str, ModuleType], measured: Mapping[str, Measured]) -> None:
    """Write bench/results.md and the tables in docs/."""
    sections = []
    for name, benchmark in benchmarks.items():
        link = ""
        if name in TABLES_IN_MANUAL and measured[name]:
            file, heading = TABLES_IN_MANUAL[name]
            page = ROOT / file
            page.write_text(replace_table(page.read_text(), heading, figures_table(benchmark, measured[name])))
            link = f"The figures are in the manual: [{heading}](../{file}#{heading.lower().replace(' ', '-')}).\n"
        sections.append(section(benchmark, measured[name], link_to_table=link))
    PAGE.write_text("\n".join([INTRODUCTION, f"{machine()}\n", *sections]))


def replace_table(text: str, heading: str, new_table: str) -> str:
    """Replace the first table below a heading of a page."""
    start = text.index(f"# {heading}\n")
    return text[:start] + TABLE.sub(lambda _: new_table, text[start:], count=1)
