"""Two replicas in different zones, one of which can't reach servers that the other one can."""

from __future__ import annotations

import subprocess
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.support.deadlines import SESSION_TIMEOUT_S
from tests.support.fakes.webhook import HookSink
from tests.support.network.faults import Proxy
from tests.support.network.networks import LOCALHOST, skip_without_namespaces, with_hosts
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.zookeeper import ZooKeeperServer
from tests.support.services.stores import PostgreSQL
from tests.support.website.html import Page
from zkdash.demo import free_port, stop_process

NAMES = ("one", "two", "three")
CONFIG = """\
[replicas]
zone = $ZONE
[alerts]
lost_from = all
[rules]
zones_disagree = for 0
[store]
url = {url}
[zookeeper]
session_timeout = {timeout_s}s
admin = off
"""
"""The session timeout is so long that zone b doesn't lose a server that only pauses for some seconds."""


@dataclass
class Zone:
    """A zone with a zkdash, and its connections to the servers."""

    zkdash: ZkDashProcess
    links: Sequence[Proxy]

    def overview(self) -> str:
        return Page(self.zkdash.get("/").text).text


@pytest.fixture
def sink() -> Iterator[HookSink]:
    with HookSink().serving() as sink:
        yield sink


@pytest.fixture
def zones(
    own_server: ZooKeeperServer, sink: HookSink, proxy: Callable[..., Proxy], postgresql: PostgreSQL, tmp_path: Path
) -> Iterator[tuple[Zone, Zone]]:
    """Zone a, which records, and zone b. They share a configuration whose host names resolve to different addresses."""
    skip_without_namespaces()
    port, made, holders = free_port(), list[Zone](), list[subprocess.Popen[bytes]]()
    config = CONFIG.format(url=postgresql.new_database(), timeout_s=2 * SESSION_TIMEOUT_S)
    config += sink.config(on="LOST", clusters="one")
    config += "".join(f"[zookeeper:{name}]\nservers = {name}.test:{port}\n" for name in NAMES)
    for zone in ("a", "b"):
        subnet = 10 + len(made)
        hosts = {name: f"127.0.{subnet}.{number}" for number, name in enumerate(NAMES, 1)}
        links = [proxy(own_server.address, host=address, port=port) for address in hosts.values()]
        file = tmp_path / f"hosts-{zone}"
        file.write_text(LOCALHOST + "".join(f"{address} {name}.test\n" for name, address in hosts.items()))
        holder = with_hosts(file)
        assert holder
        dash = ZkDashProcess(tmp_path / zone, config, environment={"ZONE": zone}, beside=holder.pid)
        made.append(Zone(dash, links))
        holders.append(holder)
        dash.start()
        for name in NAMES:
            dash.wait_state(name, "CONNECTED")
    yield made[0], made[1]
    for one in made:
        one.zkdash.close()
    for holder in holders:
        stop_process(holder)


def test_cluster_lost_from_one_zone_counts_as_lost_once_all_zones_have_lost_it(
    zones: tuple[Zone, Zone], own_server: ZooKeeperServer, sink: HookSink
) -> None:
    a, b = zones
    a.links[0].black_hole()
    a.zkdash.wait_state("one", "LOST")
    for zone in zones:
        zone.zkdash.wait_for(
            lambda zone=zone: "unreachable from zone a, reachable from zone b" in zone.overview(),
            0,
            "the overview to say it",
        )
    b.zkdash.wait_for(lambda: "zones-disagree" in b.zkdash.get("/api/v1/incidents").text, 0, "the rule to fire")
    assert sink.hits == []
    own_server.kill()
    b.zkdash.wait_for(lambda: sink.types("one"), 0, "the notification")
    assert sink.types("one") == ["cluster.lost"]


@pytest.mark.parametrize("cut_off", [Proxy.black_hole, Proxy.refuse], ids=["silence", "refused"])
def test_zone_without_connections_sends_nothing_and_is_named_by_the_other(
    cut_off: Callable[[Proxy], None], zones: tuple[Zone, Zone], sink: HookSink
) -> None:
    a, b = zones
    for link in a.links:
        cut_off(link)
    b.zkdash.wait_for(lambda: "zone a: zkdash can't see the clusters" in b.overview(), 0, "the overview to say it")
    for name in NAMES:
        a.zkdash.wait_state(name, "LOST")
    records = "This replica is now active"
    b.zkdash.wait_for(lambda: records in b.zkdash.log, 0, "the zone that sees the clusters to record")
    for name in NAMES:
        b.zkdash.wait_state(name, "CONNECTED")
    assert sink.hits == []
