"""Trouble after which real servers look healthy. Most only allow `srvr`, as by default."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
import shutil
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from kazoo.exceptions import NodeExistsError
from kazoo.security import make_digest_acl

from tests.conftest import kazoo_client
from tests.support.deadlines import patience_s
from tests.support.fakes.scripted_server import Wire, scripted_server
from tests.support.network.forwarder import forward
from tests.support.network.http import request
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.zookeeper import Ensemble, ZooKeeperServer
from tests.support.services.probes import QUICK, Container, config_of, watched
from tests.support.until import until
from zkdash.config.clusters import ClusterConfig
from zkdash.demo import free_port
from zkdash.ensemble.verdict import Health
from zkdash.zookeeper.service import temporary_container
from zkdash.zookeeper.tree_origin import TreeOrigin, read_tree_origin

pytestmark = pytest.mark.zookeeper
CONFIG = "[zookeeper]\nadmin = off\nprobe_every = 0.5s\nprobe_full_every = 1s\n"


def open_incidents(dash: ZkDashProcess, rule: str) -> list[dict[str, Any]]:
    return [one for one in dash.api("/incidents", open=1)["incidents"] if one["rule"] == rule]


def fill(server: ZooKeeperServer, dash: ZkDashProcess) -> None:
    """Create znodes, and wait until zkdash has seen them."""
    # A busy machine may pause the server until the client gives up its connection.
    with kazoo_client(server.address, command_retry={"max_tries": -1, "deadline": patience_s()}) as client:
        client.retry(create_missing_znodes, client)
    dash.wait_for(lambda: znodes_seen(dash, server) == 205, patience_s(), "these znodes and its own five")


def create_missing_znodes(client):
    missing = {f"znode-{number}" for number in range(200)}.difference(client.get_children("/"))
    for created in [client.create_async(f"/{name}") for name in missing]:
        with contextlib.suppress(NodeExistsError):  # a request of the lost connection has arrived after all
            created.get()


def znodes_seen(dash: ZkDashProcess, server: ZooKeeperServer) -> float:
    answer = dash.get(f"/api/v1/clusters/prod/servers/{server.address}")
    return float(answer.json()["metrics"].get("znode_count", 0)) if answer.status == 200 else 0


def restart_without_data(server: ZooKeeperServer) -> None:
    server.kill()
    shutil.rmtree(server.data_folder / "version-2")
    server.start()


@pytest.mark.gate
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


def test_tree_that_empty_servers_outvote_is_lost_data(tmp_path: Path, zkdash: Callable[..., ZkDashProcess]) -> None:
    ensemble = Ensemble(3, tmp_path / "ensemble", whitelist="srvr")
    first, *added = ensemble.servers
    first.members = []
    try:
        first.start()
        dash = zkdash(f"prod={first.address}", config=CONFIG).start()
        fill(first, dash)
        for server in added:
            server.launch()
        for server in added:
            server.wait_ready()
        with kazoo_client(added[0].address) as client:
            client.create("/recreated/by/a/client", makepath=True)

        first.kill()
        first.members = ensemble.servers
        first.start()
        (incident,) = dash.wait_for(lambda: open_incidents(dash, "data-lost"), 2 * patience_s(), "the incident")
        assert "fell from 205 to 9 without a deletion" in incident["reason"]
    finally:
        ensemble.kill()


@pytest.mark.parametrize("parent", ["", "/app", "/zookeeper/quota"])
@pytest.mark.parametrize("is_ephemeral", [False, True], ids=["multi", "ephemeral"])
async def test_deletions_leave_no_tree_that_looks_new(tmp_path: Path, parent: str, is_ephemeral: bool) -> None:
    """A tree looks new if it was empty before the current epoch, which is 1 here."""

    def create_and_remove_znodes() -> None:
        with kazoo_client(server.address) as client:
            client.ensure_path(parent or "/")
            deletion = client.transaction()
            for number in range(20):
                deletion.delete(client.create(f"{parent}/{number}", ephemeral=is_ephemeral))
            if not is_ephemeral:
                deletion.commit()

    with ZooKeeperServer(tmp_path, whitelist="srvr") as server:
        await asyncio.to_thread(create_and_remove_znodes)
        server.kill()
        server.number, server.members = 1, [server]
        server.config["standaloneEnabled"] = "false"
        await asyncio.to_thread(server.start)
        async with temporary_container(config_of(server), patience_s()) as container:
            assert await read_tree_origin(container) == TreeOrigin(1, first_epoch=0 if parent == "/app" else None)


@pytest.mark.gate
async def test_origin_is_that_of_the_whole_tree_unless_it_is_protected(tmp_path: Path) -> None:
    with ZooKeeperServer(tmp_path) as server, kazoo_client(server.address) as client:
        client.create("/app")
        async with temporary_container(replace(config_of(server), path="/app"), patience_s()) as container:
            assert await read_tree_origin(container) == TreeOrigin(0, first_epoch=0)
            client.set_acls("/", [make_digest_acl("owner", "secret", all=True)])
            assert await read_tree_origin(container) == TreeOrigin(0, first_epoch=None)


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


@pytest.mark.gate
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


async def test_ensembles_are_told_apart_if_the_session_is_on_the_busier_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("zkdash.ensemble.identity.MAX_MEMBER_LAG_S", 3.0)
    with (
        Ensemble(3, tmp_path / "quiet", whitelist="srvr") as quiet,
        Ensemble(2, tmp_path / "busy", whitelist="srvr") as busy,
    ):
        for ensemble, count in ((quiet, 1), (busy, 20)):
            with kazoo_client(ensemble.hosts) as client:
                for number in range(count):
                    client.create(f"/{number}")
        listed = "".join(f"server.{one.number}=127.0.0.1:2888:3888;{one.address}\n" for one in busy.servers)
        config = config_of(*quiet.followers(), busy.leader(), admin=())
        async with watched(Container(config, listed.encode)) as probing:
            verdict = await probing.verdict(lambda verdict: len(verdict.foreign) == 2, patience_s())

    assert (verdict.health, set(verdict.foreign)) == (Health.DEGRADED, {one.address for one in busy.servers})


async def test_leader_shows_a_dead_server_behind_a_load_balancer(own_ensemble: Ensemble) -> None:
    dying, other = own_ensemble.followers()
    port = free_port()
    balancer = asyncio.create_task(forward(port, [other.address, own_ensemble.leader().address]))
    try:
        async with watched(Container(ClusterConfig("c", (("127.0.0.1", port),), admin=(), **QUICK))) as probing:
            await probing.verdict(lambda verdict: verdict.balanced and verdict.may_fail == 1)
            await asyncio.to_thread(dying.kill)
            await probing.verdict(lambda verdict: verdict.health is Health.AT_RISK)

            seen_verdicts, seen_samples = len(probing.verdicts), len(probing.samples)
            await until(lambda: sum(sample.full for sample in probing.samples[seen_samples:]) > 4)
            assert Health.HEALTHY not in {verdict.health for verdict in probing.verdicts[seen_verdicts:]}

            await asyncio.to_thread(dying.start)
            await probing.verdict(lambda verdict: verdict.health is Health.HEALTHY and verdict.may_fail == 1)
    finally:
        balancer.cancel()
        await asyncio.gather(balancer, return_exceptions=True)
