"""Trouble after which real servers look healthy. They only allow `srvr`, as by default."""

from __future__ import annotations

import itertools
import json
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from tests.conftest import kazoo_client
from tests.support.deadlines import patience_s
from tests.support.fakes.scripted_server import Wire, scripted_server
from tests.support.network.http import request
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.zookeeper import Ensemble, ZooKeeperServer
from tests.support.services.probes import QUICK, Container, watched
from zkdash.config.clusters import ClusterConfig
from zkdash.ensemble.verdict import Health

pytestmark = pytest.mark.zookeeper
CONFIG = "[zookeeper]\nadmin = off\nprobe_every = 0.5s\nprobe_full_every = 1s\n"


def open_incidents(dash: ZkDashProcess, rule: str) -> list[dict[str, Any]]:
    return [one for one in dash.api("/incidents", open=1)["incidents"] if one["rule"] == rule]


def fill(server: ZooKeeperServer, dash: ZkDashProcess) -> None:
    """Create znodes, and wait until zkdash has seen them."""
    with kazoo_client(server.address) as client:
        for created in [client.create_async(f"/znode-{number}") for number in range(200)]:
            created.get()
    dash.wait_for(lambda: znodes_seen(dash, server) == 205, patience_s(), "these znodes and its own five")


def znodes_seen(dash: ZkDashProcess, server: ZooKeeperServer) -> float:
    answer = dash.get(f"/api/v1/clusters/prod/servers/{server.address}")
    return float(answer.json()["metrics"].get("znode_count", 0)) if answer.status == 200 else 0


def restart_without_data(server: ZooKeeperServer) -> None:
    server.kill()
    shutil.rmtree(server.data_folder / "version-2")
    server.start()


def test_lost_data_is_critical_until_it_is_acknowledged(tmp_path: Path, zkdash: Callable[..., ZkDashProcess]) -> None:
    with ZooKeeperServer(tmp_path / "server", whitelist="srvr") as server:
        dash = zkdash(f"prod={server.address}", config=CONFIG).start()
        fill(server, dash)
        restart_without_data(server)
        (incident,) = dash.wait_for(lambda: open_incidents(dash, "data-lost"), patience_s(), "the incident")
        assert incident["severity"] == "critical"
        assert "its znode count from 205 to 5" in incident["reason"]

        dash.sigterm()
        dash.restart()
        fill(server, dash)
        assert [one["id"] for one in open_incidents(dash, "data-lost")] == [incident["id"]]

        path, body = f"/api/v1/incidents/{incident['id']}/acknowledge", json.dumps({"by": "Ada"}).encode()
        assert request(dash.port, "POST", path, headers={"Content-Type": "application/json"}, body=body).status == 200
        dash.wait_for(lambda: not open_incidents(dash, "data-lost"), patience_s(), "the incident to resolve")

        dash.sigterm()
        restart_without_data(server)
        dash.restart()
        dash.wait_for(lambda: open_incidents(dash, "data-lost"), patience_s(), "a loss while zkdash was stopped")


def test_repeated_elections_are_a_warning(own_ensemble: Ensemble, zkdash: Callable[..., ZkDashProcess]) -> None:
    dash = zkdash(f"prod={own_ensemble.hosts}", config=CONFIG).start()

    def sees_all_serving() -> bool:
        ensemble = dash.api("/clusters/prod/ensemble")
        return bool(ensemble["serving"] == 3 and ensemble["leader"] == own_ensemble.leader().address)

    for _ in range(7):  # then one of three servers has been killed three times
        dash.wait_for(sees_all_serving, 2 * patience_s(), "all servers")
        if open_incidents(dash, "unstable"):
            break
        leader = own_ensemble.leader()
        leader.kill()
        leader.start(2 * patience_s())

    (incident,) = dash.wait_for(lambda: open_incidents(dash, "unstable"), patience_s(), "the incident")
    assert incident["severity"] == "warning"
    assert not open_incidents(dash, "data-lost")


async def test_configured_follower_of_another_ensemble_is_recognised(
    own_ensemble: Ensemble, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("zkdash.ensemble.outsiders.MAX_MEMBER_LAG_S", 0.5)
    received = itertools.count(1_000_000)

    async def follow_another_leader(wire: Wire) -> None:
        await wire.reader.readexactly(4)
        answer = f"Zookeeper version: 3.9.3\nReceived: {next(received)}\nZxid: 0x7f00000001\nMode: follower\n"
        wire.writer.write(answer.encode())

    ports = {server.number: server.client_port for server in own_ensemble.servers}
    listed = "".join(f"server.{number}=127.0.0.1:2888:3888;{port}\n" for number, port in ports.items())
    async with scripted_server(follow_another_leader) as stranger:
        servers = tuple(("127.0.0.1", port) for port in (*ports.values(), stranger.port))
        async with watched(Container(ClusterConfig("c", servers, admin=(), **QUICK), listed.encode)) as probing:
            verdict = await probing.verdict(lambda verdict: verdict.foreign_outsiders and verdict.serving == 3)

    assert verdict.health is Health.DEGRADED
    assert verdict.sentence.endswith(f"in another ensemble: 127.0.0.1:{stranger.port}")
