"""Only one server is configured, and it fails: zkdash's session continues with members that the ensemble lists."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from kazoo.security import make_digest_acl

from tests.conftest import SUPERUSER, kazoo_client, renew
from tests.support.deadlines import SESSION_TIMEOUT_S, patience_s
from tests.support.servers.zookeeper import Ensemble, ZooKeeperServer
from tests.support.services.probes import QUICK, Watched, watched
from tests.support.until import until
from zkdash.common.events import State
from zkdash.config.clusters import ClusterConfig
from zkdash.ensemble.verdict import Health
from zkdash.zookeeper.addresses import Address
from zkdash.zookeeper.container import ClusterContainer
from zkdash.zookeeper.service import temporary_container

pytestmark = pytest.mark.zookeeper


@pytest.fixture(scope="module")
def ensemble_with_ports(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Ensemble]:
    """Three servers that list each other with their client ports."""
    servers = Ensemble(3, tmp_path_factory.mktemp("ensemble"), properties=SUPERUSER)
    for server in servers.servers:
        server.dynamic = True
    with servers:
        yield servers


@pytest.fixture
def members(ensemble_with_ports: Ensemble) -> Ensemble:
    """The same three servers, running and empty."""
    renew(ensemble_with_ports)
    return ensemble_with_ports


@pytest.fixture(autouse=True)
def moves_are_tried_again_soon(monkeypatch: pytest.MonkeyPatch) -> None:
    """On a busy machine, the first attempt may time out."""
    monkeypatch.setattr("zkdash.ensemble.prober.MOVE_TEST_RETRY_DELAY_S", 2.0)


def only(server: ZooKeeperServer, **options: Any) -> ClusterConfig:
    servers = (("127.0.0.1", server.client_port),)
    return ClusterConfig("c", servers, **{"session_timeout_s": SESSION_TIMEOUT_S, "admin": ()} | QUICK | options)


async def others_known(container: ClusterContainer, probing: Watched, count: int) -> set[str]:
    """Wait until zkdash knows to which members its session could move."""
    await until(lambda: len(container.connection.others) == count, patience_s())
    await probing.verdict(lambda verdict: verdict.serving >= count + 1)
    return {address.server for address in container.connection.others}


async def may_move(container: ClusterContainer, server: ZooKeeperServer) -> bool:
    """Return whether a session can move to a server. On a slow machine, finding out may take several attempts."""
    address = Address("127.0.0.1", server.client_port, "127.0.0.1")
    answers: list[bool | None] = []

    async def is_known() -> bool:
        answers.append(await container.can_move_to(address))
        return answers[-1] is not None

    await until(is_known)
    return answers[-1] is True


async def test_session_continues_on_an_unconfigured_member(members: Ensemble) -> None:
    configured = members.followers()[0]
    with kazoo_client(configured.address) as client:
        client.create("/app", acl=[make_digest_acl("ada", "right", read=True)])
    time_to_move_s = 3 * SESSION_TIMEOUT_S
    config = only(configured, path="/app", auth=(("digest", "ada:right"),), session_timeout_s=time_to_move_s)
    async with temporary_container(config, patience_s()) as container, watched(container) as probing:
        others = await others_known(container, probing, 2)
        assert others == {server.address for server in members.servers if server is not configured}
        before = container.status
        await asyncio.to_thread(configured.kill)
        await until(lambda: container.is_connected() and container.status.server in others, patience_s())
        # The session continues, so it was never lost.
        assert container.status.session_id == before.session_id
        await probing.verdict(
            lambda verdict: verdict.health is Health.AT_RISK and verdict.down == (configured.address,)
        )
        assert (await container.children("/"))[0] == []  # still with the path that only ada may read
        await asyncio.to_thread(configured.start)
        await probing.verdict(lambda verdict: verdict.health is Health.HEALTHY)

        def is_back() -> bool:
            if container.is_connected() and container.status.server in others:
                container.connection.drop_after_invalid_reply("the test ends this connection")
            return container.is_connected() and container.status.server == configured.address

        await until(is_back, patience_s())  # because the configured server is tried first
        configured.freeze()
        await until(lambda: container.is_connected() and container.status.server in others, patience_s())


async def test_lost_session_is_replaced_on_another_member(members: Ensemble) -> None:
    configured, *rest = members.servers
    async with temporary_container(only(configured), patience_s()) as container, watched(container) as one:
        others = await others_known(container, one, 2)
        await asyncio.to_thread(members.kill)
        await until(lambda: container.status.state is State.LOST, patience_s())
        for server in rest:
            await asyncio.to_thread(server.launch)
        await until(lambda: container.is_connected() and container.status.server in others, patience_s())


async def test_a_listed_address_that_leads_to_another_ensemble_is_never_used(members: Ensemble, tmp_path: Path) -> None:
    configured, other, moved = members.servers
    await asyncio.to_thread(moved.kill)
    stranger = ZooKeeperServer(tmp_path / "stranger")
    stranger.client_port = moved.client_port
    with stranger:
        async with temporary_container(only(configured), patience_s()) as container, watched(container) as probing:
            assert await others_known(container, probing, 1) == {other.address}
            assert await may_move(container, other)
            assert not await may_move(container, stranger)
            assert await container.read_at(Address("127.0.0.1", stranger.client_port, "127.0.0.1"), "/") is None
            await probing.verdict(lambda verdict: verdict.foreign == (stranger.address,))
            await asyncio.to_thread(configured.kill)  # which leaves no quorum
            await until(lambda: container.status.state is State.LOST, patience_s())
            await asyncio.to_thread(configured.start)
            await until(container.is_connected, patience_s())
            assert stranger.address not in {address.server for address in container.connection.addresses}


def list_members_in_zoo_cfg(ensemble: Ensemble) -> None:
    """With their client ports, but without `reconfig`."""
    lines = dict(f"{server.own_line};{server.address}".split("=") for server in ensemble.servers)
    for server in ensemble.servers:
        server.config = lines


async def test_new_member_is_found_though_the_leader_lists_the_one_that_it_replaced(tmp_path: Path) -> None:
    ensemble = Ensemble(3, tmp_path, whitelist="srvr")
    list_members_in_zoo_cfg(ensemble)
    with ensemble:
        replaced, *others = ensemble.servers
        old_address = replaced.address
        await asyncio.to_thread(ensemble.kill)
        replaced.choose_ports()
        list_members_in_zoo_cfg(ensemble)
        for server in others:
            await asyncio.to_thread(server.launch)
        leader = await asyncio.to_thread(ensemble.leader)
        await asyncio.to_thread(replaced.start)

        async with temporary_container(only(leader), patience_s()) as container, watched(container) as probing:
            assert old_address.encode() in (await container.data("/zookeeper/config"))[0]
            await probing.verdict(
                lambda verdict: verdict.health is Health.HEALTHY and replaced.address in verdict.followers
            )
