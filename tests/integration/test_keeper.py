"""Crawls, applications, rules and states on a simulated ClickHouse Keeper."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Callable, Iterator

import pytest
from kazoo.exceptions import ConnectionLoss, NoAuthError, NoNodeError

from tests.support.deadlines import patience_s
from tests.support.fakes.keeper import Keeper
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.reading import reading
from tests.support.servers.trees import Tree, secret_in
from tests.support.servers.zookeeper import ZooKeeperServer
from tests.support.until import until
from zkdash.common.events import Diagnosis
from zkdash.config.clusters import ClusterConfig
from zkdash.zookeeper.addresses import Address
from zkdash.zookeeper.bulk_reads import BulkReads
from zkdash.zookeeper.crawl import crawl_with_client
from zkdash.zookeeper.handshake import ConnectFailed
from zkdash.zookeeper.service import temporary_container
from zkdash.zookeeper.states import Connected, Dropped, Signal, SwitchedServer, Unreachable
from zkdash.zookeeper.watches import ChangeKind
from zkdash.zookeeper.write_checks import CheckSession


@pytest.fixture
def keeper(zookeeper: ZooKeeperServer) -> Iterator[Keeper]:
    with Keeper(zookeeper.address, has_words=False) as one:
        yield one


def address_of(keeper: Keeper) -> Address:
    return Address(keeper.host, keeper.port, keeper.host)


async def test_missing_and_forbidden_znodes_fail_only_their_own_reads(keeper: Keeper, tree: Tree) -> None:
    tree.make("/a/b", b"value")
    config = ClusterConfig("c", ((keeper.host, keeper.port),), path=tree.root, sync_every_s=0, commit_every_s=0)
    with secret_in(tree) as secret:
        async with temporary_container(config, patience_s()) as cluster:
            client = cluster.ZooKeeper.Client
            assert (await client.features.get()).multi_read

            gone, (value, _), denied = await BulkReads(cluster).data(["/gone", "/a/b", secret])
            assert (type(gone), value, type(denied)) == (NoNodeError, b"value", NoAuthError)
            denied, names, gone = await BulkReads(cluster).children([secret, "/a", "/gone"])
            assert (type(denied), names, type(gone)) == (NoAuthError, ["b"], NoNodeError)

            batches = [one async for one in crawl_with_client(client, tree.root, "/", data=True, rate_limit=None)]
            assert {"/", "/a", "/a/b"} <= {path for batch in batches for path in batch.paths}
            assert sum(len(batch.failed) for batch in batches) == 1
            assert client.connection.connection_number == 1


@pytest.mark.gate
async def test_credentials_and_watches_come_back_with_the_next_session(keeper: Keeper, tree: Tree) -> None:
    signals: list[Signal] = []
    with secret_in(tree) as secret:
        async with reading(keeper.address, signals=signals) as client:
            client.connection.use_credentials((("digest", "somebody:else"),), None)
            await until(lambda: len(signals) == 4)
            signals.clear()
            changes = client.watches.subscribe(f"{tree.root}/a")
            await until(changes.take)

            keeper.end_sessions()
            assert [change.kind for change in await until(changes.take)] == [ChangeKind.GAP]
            assert signals[:2] == [Dropped("the server stopped serving requests"), SwitchedServer()]
            tree.make("/a")
            assert [change.kind for change in await until(changes.take)] == [ChangeKind.CREATED]
            assert await client.get_async(f"{tree.root}{secret}")


@pytest.mark.parametrize("request_", ["ping", "read"])
async def test_keeper_without_a_leader_is_left_though_it_keeps_the_connection(keeper: Keeper, request_: str) -> None:
    signals: list[Signal] = []
    async with reading(keeper.address, signals=signals) as client:
        check = CheckSession(client, 10.0)
        await check.measure_sync_ms()
        keeper.has_leader = False
        with pytest.raises(ConnectFailed, match="stopped serving"):
            await check.measure_sync_ms()

        if request_ == "ping":
            client.connection._send_ping()
        else:
            with pytest.raises(ConnectionLoss):
                await client.get_async("/")
        await until(lambda: len(signals) >= 3)
        assert signals[1:3] == [
            Dropped("the server stopped serving requests"),
            Unreachable(f"{keeper.address}: not serving requests", Diagnosis.NOT_SERVING),
        ]

        keeper.has_leader = True
        await until(lambda: isinstance(signals[-1], Connected))


@pytest.mark.realtime
@pytest.mark.parametrize("pings", [True, False])
async def test_reads_from_a_follower_keep_the_session_only_with_pings(keeper: Keeper, pings: bool) -> None:
    timeout_s = 1.5
    keeper.role = "follower"
    keeper.min_session_timeout_ms = 0
    signals: list[Signal] = []
    async with reading(keeper.address, signals=signals, session_timeout_s=timeout_s) as client:
        if not pings:
            client.connection._heartbeat.stop()
        ends_at = time.monotonic() + 1.3 * timeout_s
        with contextlib.suppress(ConnectionLoss):
            while time.monotonic() < ends_at and len(signals) == 1:
                await client.get_async("/")
                await asyncio.sleep(0.05)

        assert signals[1:2] == ([] if pings else [Dropped("closed by server")])


async def test_features_stay_unknown_if_keeper_has_no_leader_when_they_are_tried(keeper: Keeper) -> None:
    async with reading(keeper.address) as client:
        keeper.has_leader = False
        assert not (await client.features.get()).is_known


@pytest.mark.gate
async def test_accepting_a_session_proves_no_membership(keeper: Keeper) -> None:
    async with reading(keeper.address) as client:
        assert await CheckSession(client, 10.0).can_move(address_of(keeper), address_of(keeper)) is False


CONFIG = """\
[zookeeper]
session_timeout = 4s
[rule:leader]
path = /leader
severity = critical
"""


def test_dead_replica_and_outage_alert_but_a_rolling_restart_does_not(
    tree: Tree, zkdash: Callable[..., ZkDashProcess]
) -> None:
    table = "/clickhouse/tables/1/orders"
    for path in ("log", "block_numbers", "replicas/ch1/queue", "replicas/ch2/queue"):
        tree.make(f"{table}/{path}")
    for replica in ("ch1", "ch2"):
        for name, value in (("is_lost", b"0"), ("log_pointer", b"0"), ("host", f"host: {replica}\n".encode())):
            tree.make(f"{table}/replicas/{replica}/{name}", value)
    tree.make(f"{table}/replicas/ch1/is_active", ephemeral=True)

    with contextlib.ExitStack() as stack:
        roles = ("leader", "follower", "follower")
        keepers = {one.address: one for one in (Keeper(tree.server.address, role=role) for role in roles)}
        for keeper in keepers.values():
            keeper.min_session_timeout_ms = 4000
            stack.enter_context(keeper)
        dash = zkdash(f"prod={','.join(keepers)}{tree.root}", config=CONFIG).start()

        def alerts() -> str:
            return dash.get("/api/v1/incidents").text

        def problems() -> str:
            return str([one["problems"] for one in dash.api("/clusters/prod/apps")["applications"]])

        def causes() -> list[str]:
            return [event["cause"] for event in dash.events("prod") if event["kind"] == "state"]

        dash.wait_state("prod", "CONNECTED", 10)
        dash.wait_for(lambda: "ch2" in problems(), 10, "the replica that is down")
        dash.wait_for(lambda: "/leader" in alerts(), 10, "the alert about the missing znode")

        restarted = keepers[dash.cluster("prod")["server"]]
        restarted.refuse()
        dash.wait_for(lambda: len(causes()) >= 4, 10, "a session on another server")
        restarted.heal()
        assert causes() == ["starting", "connected", "connection-lost", "connected"]

        for keeper in keepers.values():
            keeper.has_leader = False
        dash.wait_for(lambda: "session-timeout" in causes(), 15, "the loss")
        dash.wait_for(lambda: '"lost"' in alerts(), 10, "the alert about the loss")
        assert "session-replaced" not in alerts()
