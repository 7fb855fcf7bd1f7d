"""python -m bench [NAME ...] [--runs N]: the named benchmarks. Without names, all, which updates the tables of figures.

The tables are those of bench/results.md, and those in the manual to which it links.
"""

from __future__ import annotations

import argparse
import importlib
import logging
import resource
import sys
import time
import traceback
from types import ModuleType

from bench import results

NAMES = (
    "states",
    "hook",
    "beside_prometheus",
    "server_load",
    "viewers",
    "pages",
    "first_visit",
    "first_page",
    "large_value",
    "arrow_keys",
    "timeline_zoom",
    "outage_page",
    "history_page",
    "charts_page",
    "rules_page",
    "team_views",
    "verdict",
    "search",
    "bulk_reads",
    "snapshots",
    "moment_pages",
    "applications",
    "distant",
    "lost_sessions",
    "clients",
    "start",
    "transitions",
    "clusters",
    "aged",
    "lost_at_once",
    "large_fleet",
    "idle",
    "idle_fleet",
    "footprint",
    "memory",
    "move",
)
RUNS = 5


def load(name: str) -> ModuleType:
    return importlib.import_module(f"bench.{name}")


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m bench", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="NAME", help=", ".join(NAMES))
    parser.add_argument("--runs", type=int, default=RUNS, help="how often each figure is measured (%(default)s)")
    options = parser.parse_args()
    if unknown := set(options.names) - set(NAMES):
        parser.error(f"no benchmark {min(unknown)}; there are {', '.join(NAMES)}")
    logging.getLogger("kazoo").setLevel(logging.ERROR)  # it reports each lost connection
    most_files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    measured: dict[str, results.Measured] = {}
    for name in options.names or NAMES:
        began = time.monotonic()
        benchmark = load(name)
        try:
            measured[name] = benchmark.measure(options.runs)
        except Exception:
            traceback.print_exc()
            measured[name] = {}  # the others still count
        print(results.section(benchmark, measured[name]), flush=True)
        sys.stderr.write(f"{name}: {time.monotonic() - began:.0f} s\n")
    if not options.names:
        results.write({name: load(name) for name in NAMES}, measured)
    return int(not all(measured.values()))


if __name__ == "__main__":
    sys.exit(main())
