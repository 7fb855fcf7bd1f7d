"""From a lost quorum to the webhook of a route that asks for it at once.

The ensemble and its clients are those of `beside_prometheus`, with four-letter commands. zkdash has its default
settings, and the route has `no-leader` in `on`. Once the ensemble is calm, both followers are killed, at a random
moment of the leader's tick of 2 s. The time is from the kill to the request. Each run has new servers and a new zkdash.
"""

from __future__ import annotations

import random
import time

from bench.beside_prometheus import ensemble_with_clients, measure_webhook_s
from bench.processes import wait_for, zkdash
from bench.results import Figures, Measured, alternate
from tests.support.fakes.webhook import HookSink
from zkdash.demo import free_port
from zkdash.ensemble.quiet_probe import CALM_AFTER_S

TICK_S = 2.0
UNITS = {"webhook": "s"}


def measure_once() -> Figures:
    with ensemble_with_clients(admin=False) as ensemble, HookSink().serving() as hook:
        route = hook.config(on="LOST, CRITICAL, RECOVERED, no-leader")
        with zkdash(f"[zookeeper:prod]\nservers = {ensemble.hosts}\nadmin = off\n{route}", free_port()) as dash:
            wait_for(dash.answers, 120, "the first page")
            time.sleep(CALM_AFTER_S + 1 + random.uniform(0, TICK_S))
            return {"webhook": measure_webhook_s({"prod": ensemble}, {"prod": hook})["prod"]}


def measure(runs: int) -> Measured:
    return alternate({"zkdash": measure_once}, runs, warm_up=False)
