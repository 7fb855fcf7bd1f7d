"""*Alert history* with 200 clusters and a store of 401 days, beside commit 77b7a0d8, which had no range or rankings.

That commit is taken from Git, and runs at the same time on a copy of the store. It lists the newest 100 alerts of
all time. Each figure is the average of 10 requests.
"""

from __future__ import annotations

import shutil
import subprocess
from functools import partial
from pathlib import Path

from bench.aged.fleet import Sqlite, running_fleet
from bench.results import ROOT, Measured, alternate
from bench.rules_page import CLUSTERS, DAYS, ask

EARLIER_COMMIT = "77b7a0d8"
PAGE = "/alerts/history"
UNITS = {"CPU": "ms", "wall": "ms"}


def check_out(commit: str, folder: Path) -> Path:
    """It gets today's third-party assets, which aren't in Git."""
    archive = folder / f"{commit}.tar"
    subprocess.run(["git", "archive", "--output", archive, commit], cwd=ROOT, check=True)
    checkout = folder / commit
    shutil.unpack_archive(archive, checkout, filter="data")
    shutil.copytree(ROOT / "static/vendor", checkout / "static/vendor")
    return checkout


def measure(runs: int) -> Measured:
    with running_fleet(CLUSTERS) as fleet:
        checkout = check_out(EARLIER_COMMIT, fleet.folder)
        store_url, copy_url = fleet.create_stores([Sqlite(), Sqlite()], clusters=CLUSTERS, days=DAYS)
        with fleet.watch(store_url, CLUSTERS) as dash, fleet.watch(copy_url, CLUSTERS, checkout=checkout) as earlier:
            ways = {
                "zkdash": partial(ask, dash, PAGE),
                "zkdash, 30 days": partial(ask, dash, f"{PAGE}?range=30d"),
                EARLIER_COMMIT: partial(ask, earlier, PAGE),
            }
            return alternate(ways, runs)
