"""What people read for servers that share a host."""

from __future__ import annotations

import pytest

from zkdash.ensemble.facts import ServerConfig
from zkdash.ensemble.names import add_server_ids, name_servers, name_servers_on_shared_hosts
from zkdash.ensemble.samples import Server
from zkdash.ensemble.verdict import EnsembleStatus


def server(host: str, port: int, number: int | None, **facts: bool | str) -> Server:
    return Server(f"{host}:{port}", host, port, number, **facts)


def test_only_members_that_share_a_host_get_their_id() -> None:
    servers = (
        server("localhost", 1, 1),
        server("localhost", 2, 0),
        server("localhost", 3, None),
        server("localhost", 4, 4, balanced=True),
        server("localhost", 5, 5, other_ensemble="its data differs"),
        server("zk6", 1, 6),
        server("10.0.0.7", 1, 7),
    )
    assert list(name_servers(EnsembleStatus("prod", servers)).values()) == [
        "server.1 (localhost:1)",
        "server.0 (localhost:2)",
        "localhost:3",
        "localhost:4",
        "localhost:5",
        "zk6",
        "10.0.0.7:1",
    ]


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("zk:218 stopped, then the leader zk:2181.", "server.1 (zk:218) stopped, then the leader server.2 (zk:2181)."),
        ("server.2 (zk:2181) is down", "server.2 (zk:2181) is down"),
        ("zk:21810, old-zk:2181 and /hosts/zk:2181", "zk:21810, old-zk:2181 and /hosts/zk:2181"),
    ],
)
def test_stored_sentences_get_ids_only_for_whole_addresses(text: str, shown: str) -> None:
    names = name_servers_on_shared_hosts(EnsembleStatus("prod", (server("zk", 218, 1), server("zk", 2181, 2))))
    assert add_server_ids(text, names) == shown


def test_cluster_that_is_no_longer_watched_keeps_its_addresses() -> None:
    assert add_server_ids("zk:2181 stopped.", name_servers_on_shared_hosts(None)) == "zk:2181 stopped."


def test_server_that_is_gone_keeps_its_id_until_another_has_it():
    configs = {"zk:1": ServerConfig(number=1), "zk:2": ServerConfig(number=2)}
    status = EnsembleStatus(
        "prod", (server("zk", 1, None), server("zk", 2, None), server("zk", 3, 2)), server_configs=configs
    )

    assert name_servers_on_shared_hosts(status) == {"zk:1": "server.1 (zk:1)", "zk:3": "server.2 (zk:3)"}
