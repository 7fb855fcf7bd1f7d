"""The load on watched servers, beside Prometheus.

Each contender watches its own ensemble of three real servers with six idle clients, all at the same time. zkdash has
its default settings. Prometheus scrapes an exporter that sends `ruok` and `mntr`: usually every 15 s, and tuned every
2 s. Each run is a calm minute, less what an unwatched ensemble needs. *Follower* is the busier of the two. The goal
with AdminServer is 6,000 lines a day.
"""

from __future__ import annotations

import contextlib
import time
from functools import partial

from bench.processes import cpu_s
from bench.results import Figures, Measured
from bench.watchers import TUNED, USUAL, ensemble_with_clients, watched_by_prometheus, watched_by_zkdash
from tests.support.fakes.webhook import HookSink
from tests.support.servers.zookeeper import Ensemble, ZooKeeperServer
from zkdash.common.spans import DAY_MS

SETTLE_S, CALM_S = 90.0, 60.0
WATCHERS = {
    "zkdash, AdminServer": watched_by_zkdash,
    "zkdash, four-letter commands": watched_by_zkdash,
    "Prometheus, usual": partial(watched_by_prometheus, timing=USUAL),
    "Prometheus, tuned": partial(watched_by_prometheus, timing=TUNED),
}
UNITS = {
    "leader's lines": "a day",
    "follower's lines": "a day",
    "leader's CPU": "% of a core",
    "follower's CPU": "% of a core",
}


def read_totals(server: ZooKeeperServer) -> tuple[int, float]:
    """Return the lines that a server has logged, and the CPU time (s) that it has used."""
    return server.log_file.read_bytes().count(b"\n"), cpu_s(server.process)


def measure_load(ensembles: dict[str, Ensemble]) -> dict[str, Figures]:
    leaders = {name: ensemble.leader() for name, ensemble in ensembles.items()}
    servers = [server for ensemble in ensembles.values() for server in ensemble.servers]
    totals_before = {server: read_totals(server) for server in servers}
    time.sleep(CALM_S)
    totals_after = {server: read_totals(server) for server in servers}

    figures: dict[str, Figures] = {name: {} for name in ensembles}
    for name, ensemble in ensembles.items():
        for server in ensemble.servers:
            role = "leader" if server is leaders[name] else "follower"
            lines, used_s = (
                after - before for before, after in zip(totals_before[server], totals_after[server], strict=True)
            )
            for figure, value in (("lines", lines * DAY_MS / 1000 / CALM_S), ("CPU", 100 * used_s / CALM_S)):
                key = f"{role}'s {figure}"
                figures[name][key] = max(value, figures[name].get(key, 0))

    unwatched = figures.pop("unwatched")
    return {name: {key: max(0, value - unwatched[key]) for key, value in own.items()} for name, own in figures.items()}


def measure(runs: int) -> Measured:
    with contextlib.ExitStack() as stack:
        ensembles = {
            name: stack.enter_context(ensemble_with_clients(admin=name.endswith("AdminServer")))
            for name in ("unwatched", *WATCHERS)
        }
        hook = stack.enter_context(HookSink().serving())
        for name, watched in WATCHERS.items():
            stack.enter_context(watched(ensembles[name], hook))

        time.sleep(SETTLE_S)
        loads = [measure_load(ensembles) for _ in range(runs)]
    return {name: [load[name] for load in loads] for name in WATCHERS}
