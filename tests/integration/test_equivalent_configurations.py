"""The same three servers, configured in all the usual ways.

The ensemble lists its members by IPv6 addresses, and no client ports.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.deadlines import patience_s
from tests.support.network.networks import Network, NetworkedServer, NetworkedZkDash, ensemble_on

pytestmark = pytest.mark.zookeeper

NUMBERS = (1, 2, 3)
IPV4 = {number: f"10.77.9.{number}" for number in NUMBERS}
IPV6 = {number: f"fd77:0:0:9::{number}" for number in NUMBERS}
VIRTUAL = "10.77.9.200"
NAMES: dict[str, tuple[str, ...]] = {
    **{f"zk{number}": (IPV4[number], IPV6[number]) for number in NUMBERS},
    **{f"ipv4-{number}": (IPV4[number],) for number in NUMBERS},
    **{f"no-route-{number}": (IPV4[number], f"2001:db8::{number}") for number in NUMBERS},
    "virtual": (VIRTUAL,),
}
WAYS = {
    "names": "zk1:2181,zk2:2181,zk3:2181",
    "capitals": "ZK1:2181,Zk2:2181,zk3:2181",
    "name-and-address": f"zk1:2181,{IPV4[1]}:2181,zk2:2181,zk3:2181",
    "ipv4-names": "ipv4-1:2181,ipv4-2:2181,ipv4-3:2181",
    "ipv4-addresses": ",".join(f"{ip}:2181" for ip in IPV4.values()),
    "ipv6-addresses": ",".join(f"[{ip}]:2181" for ip in IPV6.values()),
    "ipv6-without-route": "no-route-1:2181,no-route-2:2181,no-route-3:2181",
    "one-of-them": "ipv4-2:2181",
    "virtual-address": "virtual:2181",
}


@pytest.fixture(scope="module")
def zkdash_outside(network: Network, tmp_path_factory: pytest.TempPathFactory) -> Iterator[NetworkedZkDash]:
    """A zkdash on its own host, which watches the ensemble once for each way to configure it."""
    hosts = [network.host(f"zk{number}", IPV4[number], IPV6[number]) for number in NUMBERS]
    hosts[0].ip(f"addr add {VIRTUAL}/24 dev eth0")
    outside = network.host("outside", "10.77.9.100", "fd77:0:0:9::100")
    for host in (*hosts, outside):
        host.resolve(NAMES)
    members = {f"server.{number}": f"[{ip}]:2888:3888" for number, ip in IPV6.items()}
    config = "".join(f"[zookeeper:{name}]\nservers = {servers}\n" for name, servers in WAYS.items())
    with ensemble_on(hosts, config={"clientPort": "2181", **members}):
        dash = NetworkedZkDash(outside, tmp_path_factory.mktemp("zkdash"), config)
        try:
            yield dash.start()
        finally:
            dash.close()


@pytest.mark.parametrize("name", WAYS)
def test_same_three_servers_are_found_for_every_way_to_configure_them(
    zkdash_outside: NetworkedZkDash, name: str
) -> None:
    ensemble = zkdash_outside.wait_for(
        lambda: (
            (one := zkdash_outside.api(f"/clusters/{name}/ensemble"))["sentence"].startswith("3 of 3 serving") and one
        ),
        2 * patience_s(),
        f"{name}: three servers",
    )
    assert (ensemble["health"], len(ensemble["servers"]), ensemble["voters"]) == ("healthy", 3, 3)
    incidents = zkdash_outside.api("/incidents", cluster=name)["incidents"]
    assert [one for one in incidents if one["severity"] != "info"] == []


def test_single_server_on_localhost_has_no_warnings(network: Network, tmp_path: Path) -> None:
    """A new user with ZooKeeper on the same machine and its usual ports sees no warnings."""
    laptop = network.host("laptop", "10.77.9.50", "fd77:0:0:9::50")
    dash = NetworkedZkDash(laptop, tmp_path / "zkdash", "[zookeeper:prod]\nservers = localhost:2181\n")
    with NetworkedServer(laptop, tmp_path / "zookeeper"):
        try:
            dash.start()
            dash.wait_for(lambda: dash.api("/clusters/prod")["writes"]["commits"]["answered"], 60, "a commit")
            dash.wait_for(
                lambda: dash.api("/clusters/prod/ensemble")["health"] != "unknown", 0, "an answer of the server"
            )
            ensemble = dash.api("/clusters/prod/ensemble")
            assert (ensemble["health"], ensemble["sentence"], ensemble["warnings"]) == (
                "healthy", "standalone server, serving", []
            )  # fmt: skip
            assert [one["name"] for one in ensemble["servers"]] == ["localhost:2181"]
            assert dash.api("/incidents")["incidents"] == []
            assert "<title>1 healthy · zkdash</title>" in dash.get("/").text
        finally:
            dash.close()
