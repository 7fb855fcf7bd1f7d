"""Clusters with a history of metrics in a site, and the figures that its charts print."""

from __future__ import annotations

import re
from dataclasses import replace

from tests.support.fakes.ensembles import HEALTHY, serving
from tests.support.website.html import Page
from tests.support.website.site import Site
from zkdash.common.clock import now_ms
from zkdash.common.spans import HOUR_MS, MINUTE_MS
from zkdash.ensemble.samples import Sample
from zkdash.web.core.query import format_datetime_local
from zkdash.zookeeper.admin import Command, CommandFailure, FailureReason

SERVERS = ("zk1:2181", "zk2:2181", "zk3:2181")
UNTIL = now_ms() // HOUR_MS * HOUR_MS - HOUR_MS
SINCE = UNTIL - 20 * MINUTE_MS
EVERY_MS = 15_000


def between(since: int = SINCE, until: int = UNTIL) -> str:
    return f"range=own&from={format_datetime_local(since)}&to={format_datetime_local(until)}"


def build_samples(cluster: str, size: int, *, has_only_srvr: bool) -> list[Sample]:
    """Return samples whose figures grow with `size`, and rise and fall every few minutes."""
    samples = []
    for step, at in enumerate(range(SINCE, UNTIL, EVERY_MS)):
        for number, server in enumerate(SERVERS, 1):
            metrics = {
                "packets_received": size * number * (150 * step + 30 * (step // 7)),
                "num_alive_connections": size * (number + step % 9),
                "znode_count": 1000 * size + step + number,
            }
            if number == 1 + step // 50:  # the leader changes once
                metrics["sync_latency"] = size * (1 + step % 5)
            if not has_only_srvr:
                metrics["approximate_data_size"] = size * (2**20 + 5000 * step)
            samples.append(replace(serving(server, at=at, cluster=cluster), metrics=metrics))
    return samples


async def record_history(site: Site, cluster: str, size: int, *, has_only_srvr: bool = False) -> None:
    """Give a cluster three servers, with samples from SINCE to UNTIL."""
    samples = build_samples(cluster, size, has_only_srvr=has_only_srvr)
    site.platform.ensemble.told(*samples[-len(SERVERS) :])
    await site.platform.history._save([(cluster, sample) for sample in samples])
    if has_only_srvr:
        refusals = {name: (CommandFailure(name, Command.MNTR, FailureReason.NOT_ALLOWED, ""),) for name in SERVERS}
        site.platform.ensemble.judged(cluster, HEALTHY, refusals=refusals)


def read_legend(page: str, metric: str) -> dict[str, list[str]]:
    """Return the cells of each row in the legend of a chart across clusters."""
    legend = re.search(
        rf'<table class="compared__legend" aria-labelledby="title-{metric}">.*?</table>', page, re.DOTALL
    )
    assert legend is not None
    cells_by_name = {}
    for name, cells in re.findall(r'<th scope="row">(.*?)</th>(.*?)</tr>', legend[0], re.DOTALL):
        texts = [Page(cell).line for cell in re.findall(r"<td.*?</td>", cells, re.DOTALL)]
        cells_by_name[Page(name).line.partition(" :")[0]] = texts
    return cells_by_name
