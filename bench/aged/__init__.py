"""A store of 401 days, beside an empty one and one of a day.

`tests/support/builders/aged_store.py` describes the data, in which one cluster has flapped 10,080 times, and a server
of another one 14,400 times. All pages and API lists are found from the routes, and are about the first. A page's CPU
time includes PostgreSQL's, and is the lowest of three rounds.

| figure | what it is | goal |
| --- | --- | --- |
| start | the time until all clusters are connected, compared with an empty store | 1.5 |
| memory | the peak until 5 s after that, compared with an empty store | 1.5 |
| default range | a page's CPU time, compared with a one-day store (median of all pages) | 2 for each page |
| longest range | the same at a page's longest range (median of the pages with a range selector) | 10 for each page |
| ten times | a page's CPU time, compared with a tenth of the clusters (the worst page) | 10 |
| uptime | the CPU time of this or last month's uptime, whichever is more, compared with the 30-day timeline | 1 |
| hook | the time from LOST to the hook during heavy pages, pruning and a backup, compared with idle | 2 |
| longest stall | how late a timer on the event loop was meanwhile, at most | 100 ms |
| slowest response | the longest that a health check took meanwhile, including its client's own delays | |
"""

from __future__ import annotations

import statistics
import time
from collections.abc import Mapping
from pathlib import Path

from bench.aged.alerts import LOSSES, measure_alerts
from bench.aged.fleet import Database, Fleet, running_databases, running_fleet
from bench.aged.pages import PageCost, measure_pages
from bench.processes import ZkDash
from bench.results import Figures, Measured, number, table
from tests.support.website.aged_pages import list_longest_urls

CLUSTER_COUNTS, DAYS = (30, 300), 401
MAX_ROUNDS = 3
SETTLE_S = 5.0
DEFAULT_RANGE_GOAL, LONGEST_RANGE_GOAL = 2, 10
HEAVIEST_COUNT = 6
UNITS = {
    "start": "times",
    "memory": "times",
    "default range": "times",
    "longest range": "times",
    "ten times": "times",
    "longest timeline": "ms",
    "uptime": "times",
    "hook": "times",
    "hook under load": "ms",
    "longest stall": "ms",
    "slowest response": "ms",
}


def measure(runs: int) -> Measured:
    measured: Measured = {}
    costs_of_fewest: dict[str, Mapping[str, PageCost]] = {}
    with running_fleet(max(CLUSTER_COUNTS) + 2 * LOSSES) as fleet, running_databases() as databases:
        for clusters in CLUSTER_COUNTS:
            stores = [fleet.create_stores(databases, clusters=clusters, days=days) for days in (0, 1, DAYS)]
            for database, *urls in zip(databases, *stores, strict=True):
                figures, costs = _measure_stores(fleet, database, urls, clusters, rounds=min(runs, MAX_ROUNDS))
                fewest = costs_of_fewest.setdefault(database.name, costs)
                if fewest is not costs:
                    growth = {f"growth of {page}": cost.cpu_ms / fewest[page].cpu_ms for page, cost in costs.items()}
                    figures |= growth | {"ten times": max(growth.values())}
                measured[f"zkdash, {database.name}, {clusters} clusters"] = [figures]
    return measured


def _measure_stores(
    fleet: Fleet, database: Database, store_urls: list[str], clusters: int, *, rounds: int
) -> tuple[Figures, Mapping[str, PageCost]]:
    empty_url, day_url, aged_url = store_urls
    began = time.monotonic()
    with fleet.watch(empty_url, clusters) as empty:
        empty_start = _finish_start(empty, began)

    began = time.monotonic()
    with fleet.watch(aged_url, clusters) as aged:
        figures = {name: value / empty_start[name] for name, value in _finish_start(aged, began).items()}
        with fleet.watch(day_url, clusters) as day:
            day_costs, costs = measure_pages([day, aged], database, fleet.proxies[1].address, rounds)

    for page, cost in costs.items():
        figures[f"CPU of {page}"] = cost.cpu_ms
        figures[f"ratio of {page}"] = cost.cpu_ms / day_costs[page].cpu_ms
        figures[f"size of {page}"] = cost.size_bytes / max(day_costs[page].size_bytes, 1)

    longest = list_longest_urls()
    figures["default range"] = statistics.median(figures[f"ratio of {page}"] for page in costs if page not in longest)
    figures["longest range"] = statistics.median(figures[f"ratio of {page}"] for page in longest)
    figures["longest timeline"] = costs["timeline, 30 days"].cpu_ms
    uptime_ms = max(costs["uptime, last month"].cpu_ms, costs["uptime, this month"].cpu_ms)
    figures["uptime"] = uptime_ms / figures["longest timeline"]

    heaviest = [cost.url for cost in sorted(costs.values(), reverse=True)[:HEAVIEST_COUNT]]
    return figures | measure_alerts(fleet, database, aged_url, clusters, heaviest), costs


def _finish_start(dash: ZkDash, began: float) -> Figures:
    took_s = time.monotonic() - began
    time.sleep(SETTLE_S)
    status = Path(f"/proc/{dash.process.pid}/status").read_text()
    return {"start": took_s, "memory": int(status.partition("VmHWM:")[2].split()[0])}


def describe_details(measured: Measured) -> str:
    """List the pages that miss their goal with any store."""
    columns = [runs[0] for runs in measured.values()]
    pages = [name.removeprefix("ratio of ") for name in columns[0] if name.startswith("ratio of ")]
    longest = list_longest_urls()

    rows = []
    for page in pages:
        goal = LONGEST_RANGE_GOAL if page in longest else DEFAULT_RANGE_GOAL
        if any(figures[f"ratio of {page}"] > goal for figures in columns):
            cells = [_describe_page(page, figures, goal) for figures in columns]
            rows.append([page if page in longest else f"`{page}`", *cells])

    summary = ""
    for contender, (figures, *_) in measured.items():
        if "ten times" in figures:
            page = next(page for page in pages if figures[f"growth of {page}"] == figures["ten times"])
            summary += f"With *{contender}*, `{page}` has grown most: to {number(figures[f'CPU of {page}'])} ms.\n"
    summary += f"\n{len(pages) - len(rows)} of {len(pages)} pages meet their goal with every store."
    if not rows:
        return f"{summary}\n"
    head = ["", *(name.removeprefix("zkdash, ") for name in measured)]
    summary += (
        " The others follow, each with its ratio, its CPU time, and how many times as large its response is.\n"
        "A ratio is bold if it exceeds both the goal and the growth of the response.\n"
    )
    return f"{summary}\n{table(head, rows)}"


def _describe_page(page: str, figures: Figures, goal: float) -> str:
    ratio, cpu_ms, growth = (figures[f"{figure} of {page}"] for figure in ("ratio", "CPU", "size"))
    ratio_text = f"**{number(ratio)}**" if ratio > max(goal, growth) else number(ratio)
    return f"{ratio_text} ({number(cpu_ms)} ms, ×{number(growth)})"
