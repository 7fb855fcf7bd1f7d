"""*Alert history* with 200 clusters and a store of 401 days, beside commit 77b7a0d8, which had no range or rankings.

That commit is taken from Git, and runs at the same time on a copy of the store. It lists the newest 100 alerts of
all time. Each figure is the average of 10 requests. The last two rows average 3 requests. They are for one cluster
with 100,000 alerts of a znode rule, which are each about another znode, or all about the same one.
"""

from __future__ import annotations

from contextlib import ExitStack
from functools import partial

from bench.aged.fleet import Fleet, Sqlite, running_fleet
from bench.release import RELEASE, check_out_release
from bench.results import Measured, alternate
from bench.rules_page import CLUSTERS, DAYS, ask
from tests.support.builders.aged_store import Age, fill_stores

PAGE = "/alerts/history"
ZNODE_ALERTS = 100_000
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
            measured = alternate(ways, runs)
        return measured | measure_znode_alerts(fleet, runs)


def measure_znode_alerts(fleet: Fleet, runs: int) -> Measured:
    with ExitStack() as stack:
        ways = {}
        for name, znodes in {"zkdash, 100,000 znodes": ZNODE_ALERTS, "one znode": 1}.items():
            store_url = Sqlite().create_store(fleet.folder)
            fill_stores([store_url], Age(1, days=2, znode_alerts=ZNODE_ALERTS, znodes=znodes, has_metrics=False))
            ways[name] = partial(ask, stack.enter_context(fleet.watch(store_url, 1)), PAGE, requests=3)
        return alternate(ways, runs)
