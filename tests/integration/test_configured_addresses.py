"""Unusual addresses in `servers`: outdated and duplicate ones, other ensembles, relays, busy servers.

Relays also accept connections for a server that is down, and close them immediately.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Iterator
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread

import pytest

from tests.conftest import kazoo_client
from tests.support.builders.verdicts import incidents
from tests.support.deadlines import PROBE_S, patience_s
from tests.support.network.faults import Proxy
from tests.support.network.forwarder import forward
from tests.support.servers.reading import reading
from tests.support.servers.zookeeper import Ensemble, ZooKeeperServer
from tests.support.services.probes import QUICK, Container, watched
from tests.support.until import until
from zkdash.common.events import Diagnosis
from zkdash.config.clusters import ClusterConfig
from zkdash.demo import free_port
from zkdash.ensemble.server_states import ServerState, to_server_status
from zkdash.ensemble.verdict import Health
from zkdash.zookeeper.connection import CLOSES_EVERYTHING_REASON
from zkdash.zookeeper.service import temporary_container
from zkdash.zookeeper.states import Signal, Unreachable

pytestmark = pytest.mark.zookeeper


LIMIT = 3
"""The maximum number of connections from this machine to a server, where that matters."""
SETTINGS = {"maxClientCnxns": str(LIMIT), "syncLimit": "120"}
"""With this syncLimit, a server that a busy machine pauses causes no election."""


def seen_at(*ports: int) -> Container:
    return Container(ClusterConfig("c", tuple(("127.0.0.1", port) for port in ports), admin=(), **QUICK))


@pytest.fixture(scope="module")
def quiet_ensemble(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Ensemble]:
    """Three servers that answer only `srvr`, so that the leader doesn't say how many follow it."""
    with Ensemble(3, tmp_path_factory.mktemp("quiet"), whitelist="srvr", config=SETTINGS) as servers:
        yield servers


@pytest.fixture
def connections() -> Iterator[contextlib.ExitStack]:
    """Other clients' connections, which are closed after the test."""
    with contextlib.ExitStack() as stack:
        yield stack


async def test_outdated_address_of_a_member_is_not_a_failed_server(quiet_ensemble: Ensemble) -> None:
    ports = [server.client_port for server in quiet_ensemble.servers]
    port = free_port()
    old = f"127.0.0.1:{port}"
    async with watched(seen_at(port, *ports)) as probing:
        verdict = await probing.verdict(lambda verdict: verdict.serving == 3)
        assert (verdict.health, verdict.unreachable) == (Health.HEALTHY, (old,))
        assert incidents(probing.view()) == set()
        # Only a member that pauses may count as failed.
        healths = {verdict.health for verdict in probing.verdicts if not (verdict.silent or verdict.closing)}
        assert healths <= {Health.UNKNOWN, Health.HEALTHY}
        assert not any(old in verdict.down for verdict in probing.verdicts if verdict.followers)


async def test_other_members_count_as_soon_as_the_ensemble_can_list_them(quiet_ensemble: Ensemble) -> None:
    container = seen_at(*(server.client_port for server in quiet_ensemble.servers))
    container.config = replace(container.config, probe_full_every_s=3600.0)
    async with watched(container) as probing:
        await probing.verdict(lambda verdict: verdict.voters == 3)
        await asyncio.sleep(2 * PROBE_S)  # the first full round, which also looks for members
        container.told = lambda: b"".join(b"server.%d=zoo%d:2888:3888:participant\n" % (n, n) for n in range(1, 6))
        await probing.verdict(lambda verdict: verdict.voters == 5)


async def test_session_learns_how_many_voters_divide_a_servers_room(quiet_ensemble):
    container = seen_at(*(server.client_port for server in quiet_ensemble.servers))
    async with watched(container):
        await until(lambda: container.connection.window.voter_count == 3)


async def test_foreign_standalone_server_does_not_hide_members(
    quiet_ensemble: Ensemble, zookeeper: ZooKeeperServer
) -> None:
    ports = [server.client_port for server in quiet_ensemble.servers]
    container = seen_at(zookeeper.client_port, *ports)
    container.told = lambda: b"".join(b"server.%d=zoo%d:2888:3888:participant;2181\n" % (n, n) for n in (1, 2, 3))
    async with watched(container) as probing:
        verdict = await probing.verdict(lambda verdict: verdict.foreign and verdict.serving == 3)
        assert (verdict.foreign, verdict.voters) == ((zookeeper.address,), 3)
        # Only a member that pauses before its first answer is rightly called unreachable.
        said = [verdict.sentence for verdict in probing.verdicts if verdict.serving == 3 or not verdict.unreachable]
        assert "not reachable" not in "".join(said)


async def test_a_server_that_dies_behind_a_relay_is_noticed(
    quiet_ensemble: Ensemble, proxy: Callable[..., Proxy]
) -> None:
    servers = {server.address: proxy(server.address) for server in quiet_ensemble.servers}
    relays = {address: proxy(server.address) for address, server in servers.items()}
    async with watched(seen_at(*(relay.port for relay in relays.values()))) as probing:
        await probing.verdict(lambda verdict: verdict.health is Health.HEALTHY and verdict.serving == 3)
        dead = quiet_ensemble.followers()[0].address
        await asyncio.to_thread(servers[dead].refuse)
        verdict = await probing.verdict(lambda verdict: verdict.closing and verdict.serving == 2)
        assert verdict.closing == (relays[dead].address,)
        # The cause may be the server or a connection limit.
        assert (verdict.health, verdict.quorum, verdict.may_fail) == (Health.DEGRADED, True, None)
        assert incidents(probing.view()) == {"server-down warning"}
        assert to_server_status(probing.view().samples[verdict.closing[0]]).state is ServerState.CLOSING
        await asyncio.to_thread(servers[dead].heal)
        await probing.verdict(lambda verdict: verdict.health is Health.HEALTHY)


async def test_servers_are_not_down_if_zkdash_uses_the_last_allowed_connection(
    quiet_ensemble: Ensemble, connections: contextlib.ExitStack
) -> None:
    addresses = tuple(("127.0.0.1", server.client_port) for server in quiet_ensemble.servers)
    for server in quiet_ensemble.servers * (LIMIT - 1):
        await asyncio.to_thread(connections.enter_context, kazoo_client(server.address))
    async with temporary_container(ClusterConfig("c", addresses, admin=(), **QUICK), patience_s()) as container:
        await until(lambda: container.writes.sync.answered)
        async with watched(container) as probing:
            verdict = await probing.verdict(
                lambda verdict: len(verdict.unknown) > 1 and not (verdict.closing or verdict.silent)
            )
            assert container.status.server in verdict.unknown
            assert incidents(probing.view()) == set()


async def test_slow_relay_hides_no_server(zookeeper: ZooKeeperServer, proxy: Callable[..., Proxy]) -> None:
    relay = proxy(zookeeper.address)
    async with watched(seen_at(relay.port)) as probing:
        relay.delay(0.6 * probing.service._prober_by_cluster["c"]._round_timeout_s)  # in each direction
        await probing.verdict(lambda verdict: verdict.health is Health.HEALTHY and verdict.standalone)
        seen = len(probing.samples)
        await until(lambda: sum(sample.ok for sample in probing.samples[seen:]) > 3)


async def test_server_with_too_many_connections_can_be_in_the_quorum(
    tmp_path: Path, connections: contextlib.ExitStack
) -> None:
    # zkdash trusts the leader's count only after syncLimit, which is 10 s here.
    with Ensemble(3, tmp_path, config=SETTINGS | {"syncLimit": "20"}) as servers:
        full = servers.followers()[0]
        async with watched(seen_at(*(server.client_port for server in servers.servers))) as probing:
            await probing.verdict(lambda verdict: verdict.health is Health.HEALTHY and verdict.synced == 3)
            for _ in range(LIMIT):
                await asyncio.to_thread(connections.enter_context, kazoo_client(full.address))
            verdict = await probing.verdict(lambda verdict: verdict.unknown and not verdict.silent)
            assert (verdict.health, verdict.unknown, verdict.may_fail) == (Health.HEALTHY, (full.address,), 1)
            assert incidents(probing.view()) == set()
            seen = {verdict.health for verdict in probing.verdicts if not verdict.silent}  # while no server pauses
            assert seen <= {Health.UNKNOWN, Health.HEALTHY, Health.DEGRADED}
            await asyncio.to_thread(connections.close)
            await until(lambda: probing.view().verdict.serving == 3)


@contextlib.asynccontextmanager
async def slow_relay(target: str) -> AsyncIterator[int]:
    """A relay that delays the first of four connections by more than zkdash's initial timeout."""
    port = free_port()
    task = asyncio.create_task(forward(port, [target], (1.5, 0.0, 0.0, 0.0)))
    try:
        yield port
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


async def test_a_server_behind_a_relay_that_delays_connections_is_counted_once(own_server: ZooKeeperServer) -> None:
    async with slow_relay(own_server.address) as port, watched(seen_at(own_server.client_port, port)) as probing:
        prober = probing.service._prober_by_cluster["c"]
        await until(lambda: len(prober._server_search._last_knowledge.identities.server_by_endpoint) == 2, patience_s())
        await probing.verdict(lambda verdict: verdict.health is Health.HEALTHY)
        assert {verdict.serving for verdict in probing.verdicts} <= {0, 1}
        assert [server.name for server in probing.view().servers] == [own_server.address]


async def test_a_server_with_too_many_connections_says_which_setting_to_raise(
    quiet_ensemble: Ensemble, connections: contextlib.ExitStack, monkeypatch: pytest.MonkeyPatch
) -> None:
    for timeout in (
        "connection.MIN_ATTEMPT_TIMEOUT_S",
        "connection.MAX_ATTEMPT_TIMEOUT_S",
        "handshake.DIAGNOSIS_TIMEOUT_S",
    ):
        monkeypatch.setattr(f"zkdash.zookeeper.{timeout}", patience_s())  # the server may pause
    signals: list[Signal] = []
    server = quiet_ensemble.servers[0]
    for _ in range(LIMIT):
        await asyncio.to_thread(connections.enter_context, kazoo_client(server.address))
    async with reading(server.address, signals=signals, connected=False):
        await until(lambda: signals)
    assert signals[0] == Unreachable(f"{server.address}: {CLOSES_EVERYTHING_REASON}", Diagnosis.CLOSES_CONNECTIONS)
    assert "(maxClientCnxns)" in CLOSES_EVERYTHING_REASON


class Page(BaseHTTPRequestHandler):
    def log_message(self, *_: object) -> None:
        pass


async def test_the_ensemble_says_that_an_http_server_answers() -> None:
    with ThreadingHTTPServer(("127.0.0.1", 0), Page) as server:
        Thread(target=server.serve_forever, daemon=True).start()
        try:
            async with watched(seen_at(server.server_port)) as one:
                verdict = await one.verdict(lambda verdict: "HTTP" in verdict.sentence)
                assert (verdict.health, verdict.sentence) == (
                    Health.UNKNOWN,
                    f"127.0.0.1:{server.server_port} can't be probed: an HTTP server is listening on this port",
                )
        finally:
            server.shutdown()
