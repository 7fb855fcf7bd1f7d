"""*Alert history* with 200 clusters and a store of 401 days, beside commit 77b7a0d8, which had no range or rankings.

That commit is taken from Git, and runs at the same time on a copy of the store. It lists the newest 100 alerts of
all time. Each figure is the average of 10 requests.
"""

from __future__ import annotations

from functools import partial

from bench.aged.fleet import Sqlite, running_fleet
from bench.release import RELEASE, check_out_release
from bench.results import Measured, alternate
from bench.rules_page import CLUSTERS, DAYS, ask

PAGE = "/alerts/history"
UNITS = {"CPU": "ms", "wall": "ms"}


def measure(runs: int) -> Measured:
    with running_fleet(CLUSTERS) as fleet:
        checkout = check_out_release(fleet.folder)
        store_url, copy_url = fleet.create_stores([Sqlite(), Sqlite()], clusters=CLUSTERS, days=DAYS)
        with fleet.watch(store_url, CLUSTERS) as dash, fleet.watch(copy_url, CLUSTERS, checkout=checkout) as earlier:
            ways = {
                "zkdash": partial(ask, dash, PAGE),
                "zkdash, 30 days": partial(ask, dash, f"{PAGE}?range=30d"),
                RELEASE: partial(ask, earlier, PAGE),
            }
            return alternate(ways, runs)
