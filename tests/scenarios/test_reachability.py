"""A real ensemble on a private network, watched from outside with the usual configurations.

Outside the network, the servers have different names from those that they use for each other.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.builders.config import scaled_delays
from tests.support.deadlines import patience_s
from tests.support.network.networks import Host, Network, NetworkedServer, NetworkedZkDash, ensemble_on

pytestmark = pytest.mark.zookeeper

CONFIG = """
[zookeeper:dual-stack]
servers = pod-1:2181,pod-2:2181,pod-3:2181

[zookeeper:headless]
servers = pods:2181

[zookeeper:mapped]
servers = localhost:12181,localhost:12182,localhost:12183

[zookeeper:mapped-one]
servers = localhost:12181

[zookeeper:service]
servers = service:2181
session_timeout = 20s

[zookeeper:mixed]
servers = pod-1:2181,pod-2:2181,stranger:2181
"""
"""When zkdash notices that `service` is silent, its session has 7 seconds left to continue at the new address."""


def notify_of(*clusters: str) -> str:
    """Return a configuration that creates the file `notified` when a notification about these clusters is sent."""
    return f"""
[alert:everything]
type = command
command = touch notified
on = *
clusters = {", ".join(clusters)}

{scaled_delays()}"""


class Pods:
    """Servers of one ensemble, each on a host of its own, and zkdash on another one."""

    def __init__(self, network: Network, folder: Path, config: str, *, subnet: int, count: int) -> None:
        self.subnet = subnet
        self.service_address = f"10.77.{subnet}.200"
        self.hosts = [network.host(f"zk{subnet}-{number}", *self.addresses(number)) for number in range(1, count + 1)]
        self.outside = network.host(f"outside{subnet}", *self.addresses(100))
        self.others: dict[str, Host] = {}
        self.zkdash = NetworkedZkDash(self.outside, folder, config)
        self.servers: list[NetworkedServer] = []
        self.publish()

    def addresses(self, number: int) -> tuple[str, str]:
        return f"10.77.{self.subnet}.{number}", f"fd77:0:0:{self.subnet}::{number}"

    def publish(self) -> None:
        """Update the names of all hosts."""
        for host in self.hosts:
            host.resolve({one.name: one.addresses for one in self.hosts})
        names = {f"pod-{number}": host.addresses for number, host in enumerate(self.hosts, 1)}
        names |= {name: host.addresses for name, host in self.others.items()}
        names |= {"pods": [ip for host in self.hosts for ip in host.addresses], "service": self.service_address}
        self.outside.resolve(names)

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        # Java caches host names for half a minute.
        forget = {"sun.net.inetaddr.ttl": "0", "sun.net.inetaddr.negative.ttl": "0"}
        with ensemble_on(self.hosts, properties=forget) as self.servers:
            try:
                self.zkdash.start()
                yield
            finally:
                self.zkdash.close()

    def wait(self, cluster: str, fine: Callable[[dict[str, Any]], object]) -> dict[str, Any]:
        """Wait until zkdash reports an ensemble as healthy."""
        ensembles: list[dict[str, Any]] = []

        def look() -> dict[str, Any] | None:
            ensembles[:] = [self.zkdash.api(f"/clusters/{cluster}/ensemble")]
            return ensembles[0] if fine(ensembles[0]) else None

        try:
            return self.zkdash.wait_for(look, 2 * patience_s(), f"{cluster} to be fine")
        except AssertionError as error:
            raise AssertionError(f"{error}; it is {ensembles}") from None

    def restart_one_by_one(self, *clusters: str) -> None:
        """Restart each server with new addresses, and continue when zkdash reports the ensemble as healthy."""
        for number, (host, server) in enumerate(zip(self.hosts, self.servers, strict=True), 11):
            for cluster in clusters:
                self.wait(cluster, healthy(len(self.hosts)))
            server.stop()
            host.move(*self.addresses(number))
            self.publish()
            server.launch()
            server.wait_ready(2 * patience_s())
        for cluster in clusters:
            self.wait(cluster, healthy(len(self.hosts)))

    def assert_nobody_was_notified(self, *clusters: str) -> None:
        incidents = [one for name in clusters for one in self.zkdash.api(f"/incidents?cluster={name}")["incidents"]]
        assert [one for one in incidents if one["severity"] != "info"] == []
        assert not (self.zkdash.folder / "notified").exists()


def healthy(servers: int) -> Callable[[dict[str, Any]], object]:
    return lambda said: said["health"] == "healthy" and len(said["servers"]) == servers


@pytest.fixture(scope="module")
def pods(network: Network, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pods]:
    config = CONFIG + notify_of("dual-stack", "headless", "mapped")
    pods = Pods(network, tmp_path_factory.mktemp("zkdash"), config, subnet=0, count=3)
    pods.others["stranger"] = network.host("stranger", *pods.addresses(50))
    pods.publish()
    with contextlib.ExitStack() as stack:
        stack.enter_context(NetworkedServer(pods.others["stranger"], tmp_path_factory.mktemp("stranger")))
        for number in (1, 2, 3):
            stack.enter_context(pods.outside.forward(12180 + number, f"pod-{number}:2181"))
        stack.enter_context(pods.running())
        yield pods


def test_hosts_with_two_addresses_are_one_server_each(pods: Pods) -> None:
    ensemble = pods.wait("dual-stack", lambda said: healthy(3)(said) and said["serving"] == 3)
    assert [(one["name"], one["state"]) for one in ensemble["servers"]] == [
        (f"pod-{number}:2181", "serving") for number in (1, 2, 3)
    ]
    assert ensemble["voters"] == 3


def test_headless_service_with_three_pods_has_three_servers(pods: Pods) -> None:
    pods.wait("headless", lambda said: healthy(3)(said) and said["leader"])


def test_servers_behind_mapped_ports_are_the_members_that_they_list(pods: Pods) -> None:
    pods.wait("mapped", healthy(3))
    pods.wait("mapped-one", lambda said: healthy(1)(said) and said["voters"] == 3)


def test_address_that_moves_between_servers_adds_no_server(pods: Pods) -> None:
    first, second = pods.hosts[:2]
    first.ip(f"addr add {pods.service_address}/24 dev eth0")
    pods.zkdash.wait_state("service", "CONNECTED", patience_s())
    pods.wait("service", healthy(1))
    first.ip(f"addr del {pods.service_address}/24 dev eth0")
    second.ip(f"addr add {pods.service_address}/24 dev eth0")
    pods.outside.ip("neigh flush all")
    pods.zkdash.wait_for(
        lambda: pods.zkdash.causes("service").count("reconnected"), 2 * patience_s(), "the session to move as well"
    )
    pods.wait("service", healthy(1))


def test_a_server_of_another_ensemble_is_named_and_not_read_from(pods: Pods) -> None:
    said = pods.wait("mixed", lambda said: "in another ensemble: stranger" in said["sentence"] and said["serving"] == 2)
    assert [(one["state"], one["reason"]) for one in said["servers"] if one["name"] == "stranger:2181"] == [
        ("other ensemble", "it's running standalone")
    ]
    pods.zkdash.wait_for(
        lambda: pods.zkdash.cluster("mixed")["server"] in ("pod-1:2181", "pod-2:2181"),
        patience_s(),
        "zkdash to leave the server of the other ensemble",
    )


def test_rolling_restart_with_new_addresses_sends_no_notification(pods: Pods) -> None:
    clusters = ("dual-stack", "headless", "mapped")  # mapped-one has only one server, so a restart is an outage
    pods.restart_one_by_one(*clusters)
    pods.assert_nobody_was_notified(*clusters)
