"""A healthy ensemble that restarts or is partly unreachable causes no alert, and a dead one is never healthy."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from tests.support.builders.config import scaled_delays
from tests.support.deadlines import patience_s
from tests.support.network.networks import Host, Network, NetworkedServer, NetworkedZkDash, ensemble_on
from tests.support.servers.timeouts import LONG_SESSION_S
from tests.support.until import block_until

pytestmark = pytest.mark.zookeeper

CONFIG = """
[zookeeper:c]
servers = {}
admin = off
probe_every = 2s
probe_full_every = 2s
[rules]
no_leader = for 1s
quorum_at_risk = for 1s
server_down = for 1s
average_latency = off
"""
"""A server has 3.5 seconds to answer: until the end of the second round of probes."""
ALERTS = """
[alert:default]
type = command
command = touch notified

[alert:everything]
type = command
command = touch notified-of-everything
on = *
"""
FORGET = ("-Dsun.net.inetaddr.ttl=1", "-Dsun.net.inetaddr.negative.ttl=0")
"""Java caches host names for half a minute."""


@pytest.fixture(scope="module")
def hosts(network: Network) -> list[Host]:
    """The servers, a load balancer, and the host that zkdash runs on. All can look up all names."""
    hosts = [network.host(name, f"10.77.0.{number}") for number, name in enumerate(NAMES, 1)]
    publish(hosts)
    return hosts


def publish(hosts: Sequence[Host]) -> None:
    """Update the addresses of all hosts in each host's name lookup."""
    for host in hosts:
        host.resolve({one.name: one.addresses for one in hosts})


NAMES = ("zk1", "zk2", "zk3", "zk4", "zk5", "balancer", "monitor")


@pytest.fixture(scope="module")
def servers(hosts: list[Host]) -> Iterator[list[NetworkedServer]]:
    with ensemble_on(hosts[:5], whitelist="srvr,mntr", java_options=FORGET) as servers:
        yield servers


@contextmanager
def zkdash_on(monitor: Host, folder: Path, servers: str, options: str = "") -> Iterator[NetworkedZkDash]:
    zkdash = NetworkedZkDash(monitor, folder, CONFIG.format(f"{servers}\n{options}"))
    try:
        yield zkdash.start()
    finally:
        zkdash.close()


def ensemble(zkdash: NetworkedZkDash) -> Any:
    return zkdash.api("/clusters/c/ensemble")


def wait_for(zkdash: NetworkedZkDash, expected: Callable[[Any], object], what: str) -> Any:
    """Wait for the expected verdict, and return it."""
    return zkdash.wait_for(lambda: (said := ensemble(zkdash)) and expected(said) and said, 60, what)


def watch(zkdash: NetworkedZkDash, rounds: int) -> set[str]:
    """Return all health values that zkdash reports during this many probes."""
    seen = set()
    for _ in range(rounds):
        at = ensemble(zkdash)["servers"][0]["at"]
        time.sleep(1.0)  # half the time until the next probe, which saves most requests
        seen.add(wait_for(zkdash, lambda said, at=at: said["servers"][0]["at"] != at, "another sample")["health"])
    return seen


def incidents(zkdash: NetworkedZkDash) -> list[str]:
    return [one["rule"] for one in zkdash.api("/incidents")["incidents"]]


@pytest.mark.usefixtures("servers")
def test_ensemble_behind_a_load_balancer_stays_healthy(hosts: list[Host], tmp_path: Path) -> None:
    *members, balancer, monitor = hosts
    targets = [f"{host.name}:2181" for host in members]
    monitor.resolve({balancer.name: balancer.addresses})
    with balancer.forward(2181, *targets), zkdash_on(monitor, tmp_path, "balancer:2181") as zkdash:
        wait_for(zkdash, lambda said: said["sentence"] == "serving through a load balancer", "the load balancer")
        assert watch(zkdash, 12) == {"healthy"}
        assert [one["role"] for one in ensemble(zkdash)["servers"]] == ["load-balancer"]
        assert "The servers behind the load balancer are serving." in zkdash.get("/clusters/c").text
        assert incidents(zkdash) == []


def test_frozen_server_behind_a_load_balancer_is_reported_steadily(
    hosts: list[Host], servers: list[NetworkedServer], tmp_path: Path
) -> None:
    *members, balancer, monitor = hosts
    monitor.resolve({balancer.name: balancer.addresses})
    targets = [f"{host.name}:2181" for host in members]
    with balancer.forward(2181, *targets), zkdash_on(monitor, tmp_path, "balancer:2181") as zkdash:
        wait_for(zkdash, lambda said: said["sentence"] == "serving through a load balancer", "the load balancer")
        frozen = next(server for server in servers if server.mode() == "follower")
        frozen.freeze()
        try:
            wait_for(zkdash, lambda said: "some connections get no response" in said["sentence"], "the frozen server")
            assert watch(zkdash, 12) == {"degraded"}
        finally:
            frozen.thaw()


@pytest.mark.usefixtures("servers")
def test_load_balancer_in_front_of_dead_servers_is_down(hosts: list[Host], tmp_path: Path) -> None:
    *members, balancer, monitor = hosts
    monitor.resolve({balancer.name: balancer.addresses})
    with zkdash_on(monitor, tmp_path, "balancer:2181") as zkdash:
        with balancer.forward(2181, *(f"{host.name}:2181" for host in members)):
            wait_for(zkdash, lambda said: said["sentence"] == "serving through a load balancer", "the load balancer")
        with balancer.forward(2181, *(f"{host.name}:1" for host in members)):
            for _ in range(2):  # the first answer may be older than the outage
                at = ensemble(zkdash)["servers"][0]["at"]
                said = wait_for(zkdash, lambda said, at=at: said["servers"][0]["at"] != at, "another sample")
            assert said["serving"] == 0
            assert "serving through" not in said["sentence"]


def test_nobody_is_notified_of_a_rolling_restart_in_which_every_address_changes(
    hosts: list[Host], servers: list[NetworkedServer], tmp_path: Path
) -> None:
    """Like Kubernetes, restart one server at a time, each with a new address."""
    monitor = hosts[-1]
    publish(hosts)
    clusters = f"c={','.join(one.address for one in servers)}"
    dash = NetworkedZkDash(monitor, tmp_path / "zkdash", ALERTS + scaled_delays(), clusters)
    try:
        dash.start()
        dash.wait_for(lambda: dash.cluster("c")["health"] == "healthy", 2 * patience_s(), "a healthy cluster")
        for server in sorted(servers, key=lambda server: server.mode() == "leader"):  # the leader last
            server.stop()
            server.host.move(f"10.77.0.{server.number + 105}")
            publish(hosts)
            server.start(3 * patience_s())
            block_until(lambda: all(one.mode() for one in servers), "all servers to serve")
        dash.wait_for(lambda: is_quiet(dash), 3 * patience_s(), "a healthy cluster without open incidents")
        assert not (dash.folder / "notified").exists()
        assert not (dash.folder / "notified-of-everything").exists()
    finally:
        dash.close()


def is_quiet(dash: NetworkedZkDash) -> bool:
    """Return whether the cluster is healthy and has no open incidents, except informational ones."""
    open_ones = dash.api("/incidents", open=1)["incidents"]
    return dash.cluster("c")["health"] == "healthy" and all(one["severity"] == "info" for one in open_ones)


def test_two_reachable_servers_of_five_suffice_for_a_verdict(
    hosts: list[Host], servers: list[NetworkedServer], tmp_path: Path
) -> None:
    *members, _, monitor = hosts
    monitor.resolve({host.name: host.addresses for host in members})
    for host in members[2:]:
        host.block(monitor)
    addresses = ",".join(f"{host.name}:2181" for host in members)
    # The blocked servers may be tried first, which takes most of a short session.
    with zkdash_on(monitor, tmp_path, addresses, f"session_timeout = {LONG_SESSION_S}s") as zkdash:
        found = wait_for(zkdash, lambda said: said["health"] == "healthy" and said["serving"] == 2, "a verdict")
        assert found["quorum"] is True
        assert [one["state"] for one in found["servers"]] == ["serving"] * 2 + ["not reachable from zkdash"] * 3
        assert watch(zkdash, 5) == {"healthy"}
        zkdash.wait_for(lambda: zkdash.cluster("c")["state"] == "CONNECTED", 20, "a session")
        assert incidents(zkdash) == []

        # Now the quorum is really lost, though zkdash can't see all of that.
        for server in servers[1:4]:
            server.kill()
        wait_for(zkdash, lambda said: said["servers"][0]["state"] == "not serving", "the loss")
        assert watch(zkdash, 3) == {"unknown"}
        assert zkdash.cluster("c")["health"] in ("suspended", "lost")
        zkdash.wait_for(lambda: {"lost", "suspended"} & {*incidents(zkdash)}, 60, "an incident")
