"""The results of probes of real servers, compared with the servers' own logs."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Iterator
from pathlib import Path

import pytest
from kazoo.client import KazooClient

from tests.conftest import kazoo_client
from tests.support.network.faults import Proxy
from tests.support.servers.server_logs import logged, logged_state
from tests.support.servers.zookeeper import Ensemble, ZooKeeperServer
from tests.support.services.probes import Container, Watched, config_of, watched
from tests.support.until import until
from zkdash.ensemble.samples import MemberType, Sample, ServerRole
from zkdash.ensemble.server_states import ServerStatus, advance_server_status
from zkdash.ensemble.verdict import Health
from zkdash.zookeeper.admin import FailureReason, Transport
from zkdash.zookeeper.admin.whitelist import advise_on_whitelist

pytestmark = pytest.mark.zookeeper

READS = 100


@pytest.fixture(scope="module")
def proxied(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Ensemble, dict[tuple[int, int], Proxy]]]:
    """Three servers that reach each other's quorum ports through proxies: (from, to)."""
    # A follower that connects to its proxy before the leader listens retries only when the leader gives up.
    servers = Ensemble(3, tmp_path_factory.mktemp("proxied"), admin=True, config={"initLimit": "6"})
    proxies = {
        (server.number, other.number): Proxy(f"127.0.0.1:{other.quorum_port}").start()
        for server in servers.servers
        for other in servers.servers
        if server is not other
    }
    for (one, other), proxy in proxies.items():
        servers.servers[one - 1].peer_ports[other] = proxy.port
    try:
        servers.start()
        yield servers, proxies
    finally:
        servers.close()
        for proxy in proxies.values():
            proxy.close()


def read_often(server: ZooKeeperServer) -> None:
    """Send many reads of more than 100 bytes each, to raise the server's counters."""
    with kazoo_client(server.address) as client:
        for _ in range(READS):
            client.exists("/" + "x" * 100)


def count_full_samples(probing: Watched, way: Transport) -> int:
    """Return how many servers have answered their last full probe in this way. On a busy machine, some time out."""
    return sum(full.ok and full.way is way for full in probing.view().full_samples.values())


def restarts_logged(samples: Iterable[Sample]) -> list[str]:
    """Return the servers for which these samples, in order, add a restart to the log of states."""
    known: dict[str, ServerStatus] = {}
    states = []
    for sample in samples:
        known[sample.server], change = advance_server_status(known.get(sample.server), sample)
        if change is not None and change.restarted:
            states.append(sample.server)
    return states


async def test_verdict_follows_an_ensemble_through_failures(
    proxied: tuple[Ensemble, dict[tuple[int, int], Proxy]],
) -> None:
    servers, proxies = proxied
    async with watched(Container(config_of(*servers.servers))) as probing:
        # All servers are healthy, and everything is known.
        whole = await probing.verdict(lambda v: v.health is Health.HEALTHY and v.synced == v.serving == 3)
        states = logged(servers)
        assert states[whole.leader or ""] == "LEADING"
        assert [states[name] for name in whole.followers] == ["FOLLOWING", "FOLLOWING"]
        assert (whole.voters, whole.quorum_size, whole.may_fail) == (3, 2, 1)
        assert (whole.skew, whole.drift, whole.diverged) == ({}, {}, {})
        await until(lambda: count_full_samples(probing, Transport.ADMIN) == 3, 20, "AdminServer's answers")
        assert [full.metrics["quorum_size"] for full in probing.view().full_samples.values()] == [3, 3, 3]

        # After enough requests, the leader's counters distinguish a restart from an election.
        leader = servers.server_at(whole.leader or "")
        await asyncio.to_thread(read_often, leader)
        await until(
            lambda: probing.view().full_samples[leader.address].metrics.get("bytes_received_count", 0) > 100 * READS,
            20,
            "what it counted",
        )

        # The leader is killed: the others elect another one.
        await asyncio.to_thread(leader.kill)
        after = await probing.verdict(lambda v: v.leader not in (None, leader.address) and v.serving == 2, 40)
        assert (after.health, after.down, after.may_fail) == (Health.AT_RISK, (leader.address,), 0)
        assert logged_state(servers.server_at(after.leader or "")) == "LEADING"
        await asyncio.to_thread(leader.start)
        await probing.verdict(lambda v: v.health is Health.HEALTHY, 40)
        await until(lambda: leader.address in probing.view().restarts, 10, "restart seen")

        # A follower is frozen: it is silent, not down.
        frozen = servers.server_at(probing.view().verdict.followers[0])
        frozen.freeze()
        during = await probing.verdict(lambda v: v.silent == (frozen.address,) and v.serving == 2)
        assert during.health is Health.AT_RISK
        frozen.thaw()
        await probing.verdict(lambda v: v.health is Health.HEALTHY, 40)

        # All servers run, but none reaches another: the leader has lost its quorum.
        for proxy in proxies.values():
            proxy.refuse()
        everybody = sorted(server.address for server in servers.servers)
        cut = await probing.verdict(
            # An elected server claims to lead while it waits for followers, but no other server confirms it.
            lambda v: v.health is Health.NO_QUORUM and sorted((*v.looking, *v.out_of_quorum)) == everybody
        )
        assert cut.leader is None
        for proxy in proxies.values():
            proxy.heal()
        healed = await probing.verdict(lambda v: v.health is Health.HEALTHY, 40)
        assert logged(servers)[healed.leader or ""] == "LEADING"

        # One follower alone is cut off from its leader.
        lonely = servers.server_at(healed.followers[0])
        leading = servers.server_at(healed.leader or "").number
        proxies[lonely.number, leading].refuse()
        without = await probing.verdict(
            lambda v: lonely.address in (*v.looking, *v.unknown, *v.silent) and v.serving == 2
        )
        assert (without.leader, without.health) == (healed.leader, Health.AT_RISK)
        proxies[lonely.number, leading].heal()

        # An election doesn't count as a restart, neither for the rolling restart nor in the log of states.
        assert set(probing.view().restarts) == {leader.address}
        assert restarts_logged(probing.samples) == [leader.address]


@pytest.fixture(scope="module")
def dynamic(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Ensemble]:
    """Three servers that can be reconfigured while they run, and answer no command but srvr."""
    servers = Ensemble(
        3, tmp_path_factory.mktemp("dynamic"), admin=True, whitelist="srvr", properties={"zookeeper.skipACL": "yes"}
    )
    for server in servers.servers:
        server.dynamic = True
    with servers:
        yield servers


async def test_adminservers_report_voters_without_a_session(dynamic: Ensemble) -> None:
    async with watched(Container(config_of(*dynamic.servers[:2]))) as probing:
        three = await probing.verdict(lambda v: v.health is Health.HEALTHY and v.servers == v.serving == 3, 40)
        assert (three.voters, three.may_fail) == (3, 1)
        await until(lambda: len(probing.view().servers) == 3)
        third = probing.view().servers[2]
        assert (third.name, third.configured, third.listed) == (dynamic.servers[2].address, False, True)


async def test_joined_server_is_discovered_without_configuration(dynamic: Ensemble, tmp_path: Path) -> None:
    observer = ZooKeeperServer(tmp_path / "observer", properties={"zookeeper.skipACL": "yes"})
    observer.number, observer.observer, observer.dynamic = 4, True, True
    observer.members = [*dynamic.servers, observer]
    client: KazooClient
    with kazoo_client(dynamic.hosts) as client:
        config = config_of(*dynamic.servers[:2], admin=())
        try:
            async with watched(Container(config, lambda: client.retry(client.get, "/zookeeper/config")[0])) as probing:
                # The third server isn't configured, but the ensemble lists it.
                three = await probing.verdict(lambda v: v.health is Health.HEALTHY and v.servers == v.serving == 3)
                assert (three.voters, three.may_fail) == (3, 1)
                third = probing.view().servers[2]
                assert (third.name, third.configured, third.listed) == (dynamic.servers[2].address, False, True)
                assert [server.number for server in probing.view().servers] == [1, 2, 3]

                # All of them answer only srvr, and say which setting would allow more.
                await until(lambda: len(probing.view().refusals) == count_full_samples(probing, Transport.WORD) == 3)
                full = probing.view().full_samples.values()
                assert all(one.full and "znode_count" in one.metrics for one in full)
                refusals = probing.view().refusals
                assert len(refusals) == 3
                for refusal in (only for (only,) in refusals.values()):
                    assert refusal.kind is FailureReason.NOT_ALLOWED
                    assert refusal.settings == (advise_on_whitelist(),)

                # An observer joins.
                await asyncio.to_thread(observer.launch)
                line = f"server.4=127.0.0.1:{observer.quorum_port}:{observer.election_port}:observer;{observer.address}"
                await asyncio.to_thread(client.retry, client.reconfig, line, None, None)
                four = await probing.verdict(lambda v: v.observers == (observer.address,) and v.serving == 4)
                assert (four.health, four.voters, four.may_fail) == (Health.HEALTHY, 3, 1)
                assert probing.view().servers[3].peer is MemberType.OBSERVER
                assert probing.view().samples[observer.address].role is ServerRole.OBSERVER
                assert logged_state(observer) == "OBSERVING"

                # A configured voter is removed, and no longer votes. If it was the leader, all connections break.
                await asyncio.to_thread(client.retry, client.reconfig, None, "2", None)
                two = await probing.verdict(lambda v: v.voters == 2)
                assert two.quorum_size == 2
                assert two.outsiders == (dynamic.servers[1].address,)
        finally:
            observer.close()
