"""*Rules* with 200 clusters, 32 receivers and a store of 401 days, beside *Alert history* and the health check.

A tenth of the clusters have limits of their own. Each figure is the average of 10 requests.
"""

from __future__ import annotations

from functools import partial

from bench.aged.fleet import Sqlite, running_fleet
from bench.aged.pages import request
from bench.processes import ZkDash, timed
from bench.results import Figures, Measured, alternate
from tests.support.builders.aged_store import name_cluster

CLUSTERS, DAYS, RECEIVERS, REQUESTS = 200, 401, 30, 10
PATHS = {"zkdash": "/alerts/rules", "zkdash, history": "/alerts/history", "health check": "/healthz"}
UNITS = {"CPU": "ms", "wall": "ms"}


def build_config(hook_url: str) -> str:
    routes = [f"[alert:team{number}]\nurl = {hook_url}\nclusters = c*{number % 10}\n" for number in range(RECEIVERS)]
    limits = [f"[rules:{name_cluster(number)}]\nheap = {60 + number % 3}\n" for number in range(0, CLUSTERS, 10)]
    return "".join([*routes, *limits])


def ask(dash: ZkDash, path: str, requests: int = REQUESTS) -> Figures:
    with timed(dash.process) as figures:
        for _ in range(requests):
            assert request(dash, path)[0] == 200, path
    return {name: ms / requests for name, ms in figures.items()}


def measure(runs: int) -> Measured:
    with running_fleet(CLUSTERS) as fleet:
        (store_url,) = fleet.create_stores([Sqlite()], clusters=CLUSTERS, days=DAYS)
        with fleet.watch(store_url, CLUSTERS, build_config(fleet.working_receiver.url)) as dash:
            return alternate({name: partial(ask, dash, path) for name, path in PATHS.items()}, runs)
