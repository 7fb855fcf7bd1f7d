"""Ten idle clusters, beside commit 77b7a0d8.

Each cluster has three addresses of its own in front of one real ensemble, with 3,000 znodes and 20 writes a second.
Both commits watch it at the same time, with default intervals and without an AdminServer. A run is a whole minute,
because zkdash looks for applications once a minute.
"""

from __future__ import annotations

import contextlib
import tempfile
import time
from pathlib import Path

from bench.clusters import MANY, writing_to
from bench.idle import SETTLE_S, measure_idle_percent
from bench.processes import wait_for, zkdash
from bench.release import RELEASE, check_out_release
from bench.results import ROOT, Measured
from bench.trees import make_tree
from bench.watchers import DEFAULT_TICKS
from tests.support.network.faults import Proxy
from tests.support.servers.zookeeper import Ensemble
from zkdash.demo import free_port

CLUSTERS, ZNODES = 10, 3000
UNITS = {"CPU": "% of a core"}


def build_config(stack: contextlib.ExitStack, ensemble: Ensemble, subnet: int) -> str:
    config = "[zookeeper]\nadmin = off\n"
    for cluster in range(CLUSTERS):
        proxies = [
            stack.enter_context(Proxy(server.address, host=f"127.{subnet}.{cluster}.{server.number}"))
            for server in ensemble.servers
        ]
        config += f"[zookeeper:c{cluster}]\nservers = {','.join(proxy.address for proxy in proxies)}\n"
    return config


def measure(runs: int) -> Measured:
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="zkdash-bench-")))
        ensemble = stack.enter_context(Ensemble(3, config=MANY | DEFAULT_TICKS, whitelist="srvr, mntr, conf, ruok"))
        make_tree(ensemble.servers[0].address, "/tree", ZNODES, fanout=99)
        stack.enter_context(writing_to(ensemble.servers[0]))

        dashes = []
        for subnet, checkout in enumerate((check_out_release(folder), ROOT), 1):
            config = build_config(stack, ensemble, subnet)
            dashes.append(stack.enter_context(zkdash(config, free_port(), checkout=checkout)))
        wait_for(lambda: all(dash.answers() for dash in dashes), 120, "the first pages")
        time.sleep(SETTLE_S)
        percents = [measure_idle_percent(dashes) for _ in range(runs)]
    return {"zkdash": [{"CPU": own} for _, own in percents], RELEASE: [{"CPU": earlier} for earlier, _ in percents]}
