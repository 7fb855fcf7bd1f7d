"""Members that are listed with several addresses: server.1=a:2888:3888|b:2888:3888."""

from __future__ import annotations

import pytest

from zkdash.config.clusters import ClusterConfig
from zkdash.ensemble.discovery import ServerKnowledge, discover_servers
from zkdash.zookeeper import members
from zkdash.zookeeper.addresses import Address
from zkdash.zookeeper.admin.commands import ProbeClient

IPS = {"zk1a": "127.0.1.1", "zk1b": "127.0.2.1", "zk2b": "127.0.2.2", "zk3a": "127.0.1.3", "zk3b": "127.0.2.3"}
LISTED = b"".join(b"server.%d=zk%da:2888:3888|zk%db:2888:3888:participant;2181\n" % (n, n, n) for n in (1, 2, 3))


async def resolve(host: str, port: int, _timeout_s: float) -> list[Address]:
    if host not in IPS:
        raise OSError("host name not found")
    return [Address(host, port, IPS[host])]


async def test_all_addresses_of_a_member_are_probed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(members, "resolve", resolve)
    client = ProbeClient()
    found, _ = await discover_servers(ClusterConfig("c", (("zk1b", 2181),)), LISTED, ServerKnowledge(), client)
    await client.close()

    hosts = {server.number: [target.host for target in found.targets[server.name]] for server in found.servers}
    assert hosts == {1: ["zk1b"], 2: ["zk2b"], 3: ["zk3a", "zk3b"]}
    assert not found.lookup_errors


def test_client_address_replaces_the_other_addresses() -> None:
    (member,) = members.parse_dynamic_config(b"server.1=a:2888:3888|b:2888:3888:observer;c:2181")
    assert (member.hosts, member.is_observer) == (("c",), True)


def test_every_address_is_checked_before_it_can_be_copied() -> None:
    (member,) = members.parse_dynamic_config(b"server.1=-oProxy:2888:3888|b:2888:3888|c\x03:2888:3888;2181")
    assert member.hosts == ("b",)
