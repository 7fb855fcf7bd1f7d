"""How soon a lost quorum pages, and how often upkeep does, beside Prometheus.

All four contenders watch the same ensemble of three real servers with six idle clients, through four-letter commands.
Each run has new servers. zkdash has its default settings and rules; tuned, its route also has `no-leader` in `on`.
Prometheus scrapes an exporter that sends `ruok` and `mntr`, has one rule (no server leads), and notifies through
Alertmanager. Its usual settings are a scrape and an evaluation every 15 s, `for: 1m` and `group_wait: 30s`. The tuned
ones are 2 s, no waiting, and `group_interval: 1s`.

The leader is killed and started again five times, and then all servers are restarted one by one, the leader last.
Clients tolerate that, so each notification other than a resolution is a false page. Finally, the contenders are
restarted, and both followers are killed at a random moment: *webhook* is the time from the kill to the request. The
goal for the tuned zkdash is 3 s.
"""

from __future__ import annotations

import contextlib
import random
import time
from collections.abc import Callable, Iterator
from functools import partial

from bench.processes import wait_for
from bench.results import Figures, Measured, format_cell, table
from bench.watchers import TUNED, USUAL, ensemble_with_clients, watched_by_prometheus, watched_by_zkdash
from tests.support.fakes.webhook import Hit, HookSink
from tests.support.servers.zookeeper import Ensemble

ELECTIONS = 5
SETTLE_S, SLOWEST_SCRAPE_S, MAX_WAIT_S = 20.0, 15.0, 200.0
PAUSE_S = 8.0
"""After each step of upkeep: long enough for the tuned contenders to page and resolve."""
WATCHERS = {
    "zkdash, default": watched_by_zkdash,
    "Prometheus, usual": partial(watched_by_prometheus, timing=USUAL),
    "zkdash, tuned": partial(watched_by_zkdash, on="LOST, CRITICAL, RECOVERED, no-leader"),
    "Prometheus, tuned": partial(watched_by_prometheus, timing=TUNED),
}


@contextlib.contextmanager
def watched_by_all(ensemble: Ensemble) -> Iterator[dict[str, HookSink]]:
    """Yield the receiver of each contender, once all have seen the healthy ensemble."""
    with contextlib.ExitStack() as stack:
        hooks = {name: stack.enter_context(HookSink().serving()) for name in WATCHERS}
        for name, watched in WATCHERS.items():
            stack.enter_context(watched(ensemble, hooks[name]))
        time.sleep(SETTLE_S)
        yield hooks


def is_page(hit: Hit) -> bool:
    message = hit.json()
    is_from_zkdash = "data" in message
    kind = message["data"]["kind"] if is_from_zkdash else message["status"]
    return kind != "resolved"


def list_pages(hook: HookSink) -> list[Hit]:
    return [hit for hit in hook.hits if is_page(hit)]


def cause_elections(ensemble: Ensemble) -> None:
    for _ in range(ELECTIONS):
        leader = ensemble.leader()
        leader.kill()
        ensemble.leader()
        leader.start()
        time.sleep(PAUSE_S + random.uniform(0, 2))  # so that the next one falls anywhere between two scrapes


def restart_one_by_one(ensemble: Ensemble) -> None:
    for server in (*ensemble.followers(), ensemble.leader()):
        server.stop()
        server.start()
        time.sleep(PAUSE_S)


def count_pages(upkeep: Callable[[Ensemble], None], ensemble: Ensemble, hooks: dict[str, HookSink]) -> dict[str, int]:
    for hook in hooks.values():
        hook.hits.clear()
    upkeep(ensemble)
    return {name: len(list_pages(hook)) for name, hook in hooks.items()}


def measure_webhook_s(ensemble: Ensemble, hooks: dict[str, HookSink]) -> dict[str, float]:
    followers = ensemble.followers()
    time.sleep(random.uniform(0, SLOWEST_SCRAPE_S))
    killed_at = time.monotonic()
    for server in followers:
        server.kill()
    wait_for(lambda: all(map(list_pages, hooks.values())), MAX_WAIT_S, "all webhooks", every_s=0.5)
    return {name: list_pages(hook)[0].at - killed_at for name, hook in hooks.items()}


def measure_once() -> dict[str, Figures]:
    with ensemble_with_clients(admin=False) as ensemble:
        with watched_by_all(ensemble) as hooks:
            for_elections = count_pages(cause_elections, ensemble, hooks)
            for_restart = count_pages(restart_one_by_one, ensemble, hooks)
        # A false page must not make the true one a repetition, which both contenders would hold back.
        with watched_by_all(ensemble) as hooks:
            webhook_s = measure_webhook_s(ensemble, hooks)
    return {
        name: {
            "webhook": webhook_s[name],
            "elections": for_elections[name],
            "rolling restart": for_restart[name],
        }
        for name in WATCHERS
    }


def measure(runs: int) -> Measured:
    figures_of_runs = [measure_once() for _ in range(runs)]
    return {name: [figures[name] for figures in figures_of_runs] for name in WATCHERS}


def format_table(measured: Measured) -> str:
    """The false pages of all runs are added up."""
    rows = []
    for contender, runs in measured.items():
        for_elections = f"{sum(run['elections'] for run in runs):g} in {ELECTIONS * len(runs)}"
        for_restarts = f"{sum(run['rolling restart'] for run in runs):g} in {len(runs)}"
        rows.append([contender, format_cell([run["webhook"] for run in runs]), for_elections, for_restarts])
    head = ["", "from a lost quorum to the webhook, s", "false pages for elections", "for rolling restarts"]
    return table(head, rows)
