"""Measure running servers, so that a made-up past can end in their real numbers."""

from __future__ import annotations

import time
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from itertools import chain

from zkdash.demo.servers import STOCK_WHITELIST, ZooKeeperServer
from zkdash.zookeeper.admin.stats import parse_srvr

MEASURING_DURATION_S = 2.0


@dataclass(frozen=True, slots=True)
class Measurement:
    """A server's role, its metrics by their names in `mntr` without `zk_`, and how much each grows in a second."""

    role: str
    metrics: Mapping[str, float]
    growth: Mapping[str, float]


Measurements = dict[str, dict[str, Measurement]]
"""By the cluster's name and the server's address."""


class Meter:
    """Measures each server from the last `begin` for it until `finish`, so that other work can be done meanwhile."""

    def __init__(self) -> None:
        self._first_readings: dict[ZooKeeperServer, tuple[float, dict[str, float]]] = {}

    def begin(self, servers: Iterable[ZooKeeperServer]) -> None:
        for server in servers:
            server.send_four_letter_word("srst")  # or its average latency would be that of loading the sample data
            metrics = _to_numbers(_read_metrics(server))
            self._first_readings[server] = (time.monotonic(), metrics)

    def finish(self, clusters: Mapping[str, Collection[ZooKeeperServer]]) -> Measurements:
        """Return the measurements of those servers that serve. Clusters may share servers."""
        measurements = self._measure_servers()
        by_cluster = {}
        for name, servers in clusters.items():
            addresses = [server.address for server in servers if server.address in measurements]
            by_cluster[name] = {address: measurements[address] for address in addresses}
        return by_cluster

    def _measure_servers(self) -> dict[str, Measurement]:
        measurements = {}
        for server, (first_read_at, first_metrics) in self._first_readings.items():
            answer = _read_metrics(server)
            elapsed_s = time.monotonic() - first_read_at
            metrics = _to_numbers(answer)
            growth = {name: (value - first_metrics.get(name, value)) / elapsed_s for name, value in metrics.items()}
            if "server_state" in answer:
                measurements[server.address] = Measurement(answer["server_state"], metrics, growth)
        return measurements


def measure_clusters(clusters: Mapping[str, Collection[ZooKeeperServer]]) -> Measurements:
    """Measure the servers of these clusters for `MEASURING_DURATION_S`."""
    meter = Meter()
    meter.begin(set(chain.from_iterable(clusters.values())))
    time.sleep(MEASURING_DURATION_S)
    return meter.finish(clusters)


def _read_metrics(server: ZooKeeperServer) -> dict[str, str]:
    """Return what `mntr` reports; for a stock server, the part of it that `srvr` has."""
    if server.whitelist == STOCK_WHITELIST:
        stats = parse_srvr(server.send_four_letter_word("srvr").encode())
        if stats is None:
            return {}
        return {name: str(value) for name, value in stats.metrics.items()} | {"server_state": stats.state}

    lines = (line.partition("\t") for line in server.send_four_letter_word("mntr").splitlines())
    return {name.removeprefix("zk_"): value for name, _, value in lines}


def _to_numbers(answer: Mapping[str, str]) -> dict[str, float]:
    return {name: float(value) for name, value in answer.items() if value.replace(".", "", 1).isdecimal()}
