"""A team's pages with a store of 401 days and 100 open team views, beside commit ac4395282.

That commit showed every team the same status. It's taken from Git, and runs at the same time on a copy of the store.
There are 10 clusters, and the first has 20,000 alerts about the znodes of the 100 teams. Each view has the paths of one
team, and an open overview. The figure of a page is the average of 10 requests through different views, which go to
both versions in turn. In a *disconnect*, both reconnect to the first cluster, and update all open overviews.
"""

import time
from contextlib import ExitStack
from hashlib import sha256
from itertools import product
from urllib.parse import urlencode

from bench.aged.fleet import Fleet, Sqlite, running_fleet
from bench.aged.pages import request
from bench.processes import ZkDash, timed
from bench.release import check_out_release
from bench.results import Figures, Measured
from bench.viewers import Process
from tests.support.builders.aged_store import Age, fill_stores, name_cluster

BEFORE = "ac4395282"
CLUSTERS, DAYS, TEAMS, ALERTS, REQUESTS = 10, 401, 100, 20_000, 10
SETTLING_S = 8
PAGES = {
    "overview": "/",
    "cluster": f"/clusters/{name_cluster(0)}",
    "timeline": "/timeline?range=30d",
    "all events": "/timeline?view=events",
}
UNITS = dict.fromkeys([*PAGES, "disconnect"], "ms of CPU")
SECRETS = [sha256(bytes([team])).hexdigest() for team in range(TEAMS)]
VIEWS = "".join(
    f"[view:team{team}]\nclusters = *\npaths = /jobs/{team}\nsecret = {secret}\n" for team, secret in enumerate(SECRETS)
)


def open_overviews(stack: ExitStack, dash: ZkDash) -> None:
    query = urlencode([("page", "/frame"), ("page", "/")])
    paths = " ".join(f"/s/{secret}/live?{query}" for secret in SECRETS)
    Process(stack, "bench.live_viewers", str(dash.port), str(TEAMS), paths).read()


def use(fleet: Fleet, dashes: dict[str, ZkDash]) -> dict[str, Figures]:
    figures: dict[str, Figures] = {version: dict.fromkeys(UNITS, 0.0) for version in dashes}
    for (name, page), secret, (version, dash) in product(PAGES.items(), SECRETS[:REQUESTS], dashes.items()):
        with timed(dash.process) as spent:
            assert request(dash, f"/s/{secret}{page}")[0] == 200, page
        figures[version][name] += spent["CPU"] / REQUESTS

    with ExitStack() as stack:
        spent_by_version = {version: stack.enter_context(timed(dash.process)) for version, dash in dashes.items()}
        fleet.proxies[0].cut()
        time.sleep(SETTLING_S)
    return {version: figures[version] | {"disconnect": spent["CPU"]} for version, spent in spent_by_version.items()}


def measure(runs: int) -> Measured:
    with running_fleet(CLUSTERS) as fleet, ExitStack() as stack:
        urls = [Sqlite().create_store(fleet.folder) for _ in range(2)]
        age = Age(CLUSTERS, DAYS, znode_alerts=ALERTS, znodes=TEAMS, address_of=lambda n: fleet.proxies[n].address)
        fill_stores(urls, age)
        dashes = {
            "zkdash": stack.enter_context(fleet.watch(urls[0], CLUSTERS, VIEWS)),
            BEFORE: stack.enter_context(
                fleet.watch(urls[1], CLUSTERS, VIEWS, checkout=check_out_release(fleet.folder, BEFORE))
            ),
        }
        for dash in dashes.values():
            open_overviews(stack, dash)
        _warm_up, *rounds = (use(fleet, dashes) for _ in range(runs + 1))
        return {version: [figures[version] for figures in rounds] for version in dashes}
