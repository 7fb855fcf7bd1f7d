"""Whether a cluster accepts writes: real ensembles whose leader or disks are stuck."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterator
from datetime import datetime
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest
from kazoo.protocol.serialization import CloseInstance, PingInstance

from tests.support.deadlines import patience_s, slowness
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.jdwp import AGENT, Debugger
from tests.support.servers.reading import reading
from tests.support.servers.txnlog import Transaction, transactions
from tests.support.servers.zookeeper import Ensemble, ZooKeeperServer
from tests.support.until import until
from zkdash.common.clock import now_ms
from zkdash.common.tasks import timeout_while
from zkdash.zookeeper import write_checks
from zkdash.zookeeper.addresses import Address
from zkdash.zookeeper.handshake import ConnectFailed
from zkdash.zookeeper.read_only_client import ReadOnlyClient
from zkdash.zookeeper.states import CheckStatus, WriteStatus
from zkdash.zookeeper.write_checks import (
    NO_TRANSACTION_REASON,
    TIMEOUTS_UNTIL_STUCK,
    WriteChecks,
    _ask_servers_until_answered,
)

pytestmark = pytest.mark.zookeeper

PROCESS_THREAD = "ProcessThread("
"""The thread of a leader that turns requests into transactions."""
SYNC_THREAD = "SyncThread:"
"""The thread of a server that writes transactions to disk."""


@pytest.fixture(scope="module")
def debugged(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Ensemble]:
    """Three servers whose threads can be suspended.

    A leader drops followers that don't acknowledge a transaction within syncLimit. Here that takes minutes.
    """
    config = {"syncLimit": "1000"}
    with Ensemble(3, tmp_path_factory.mktemp("debugged"), config=config, java_options=(AGENT,)) as servers:
        yield servers


@pytest.fixture
def impatient(monkeypatch: pytest.MonkeyPatch) -> None:
    """Shorten the time after which servers count as silent."""
    monkeypatch.setattr(write_checks, "SYNC_TIMEOUTS_S", (1.0,))
    monkeypatch.setattr(write_checks, "COMMIT_TIMEOUTS_S", (1.0,))


class Checked:
    """The checks of a cluster, and all of their statuses."""

    def __init__(self, client: ReadOnlyClient, sync_every_s: float, commit_every_s: float) -> None:
        self.client = client
        self.statuses: list[WriteStatus] = []
        self.checks = WriteChecks(
            client, sync_every_s=sync_every_s, commit_every_s=commit_every_s, on_status_changed=self.statuses.append
        )
        self.checks.set_connected(True)

    @property
    def now(self) -> WriteStatus:
        return self.checks.status


@contextlib.asynccontextmanager
async def checked(hosts: str, *, sync_every_s: float = 0.5, commit_every_s: float = 0.5) -> AsyncIterator[Checked]:
    async with reading(hosts) as client:
        checks = Checked(client, sync_every_s, commit_every_s)
        try:
            yield checks
        finally:
            await checks.checks.stop()


def read_metric(server: ZooKeeperServer, name: str) -> int:
    told = dict(
        line.split("\t") for line in server.send_four_letter_word("mntr").splitlines() if line.startswith("zk_")
    )
    return int(told[name])


def sessions(server: ZooKeeperServer) -> int:
    """Return the number of sessions of the ensemble, according to one of its servers."""
    return read_metric(server, "zk_global_sessions")


async def all_closed(leader: ZooKeeperServer, after: int) -> list[Transaction]:
    """Wait until every session opened after the zxid `after` is closed. Returns the transactions since."""
    await until(lambda: sessions(leader) == 0, 2, "an ensemble without sessions")
    done = await asyncio.to_thread(transactions, leader, after)
    opened, closed = ({one.session for one in done if one.kind == kind} for kind in ("createSession", "closeSession"))
    assert opened
    assert opened <= closed
    return done


@pytest.mark.gate
async def test_both_checks_confirm_writes_and_close_their_sessions(debugged: Ensemble) -> None:
    leader = debugged.leader()
    before = await asyncio.to_thread(leader.zxid)
    async with checked(debugged.hosts) as checks:
        await until(
            lambda: sum(status.commits.answered is True for status in checks.statuses) > 5 and checks.now.sync.answered,
            20,
        )
        assert checks.now.stuck_since is None
        assert 0 < (checks.now.commits.latency_ms or 0) < 5000
    done = await all_closed(leader, before)
    assert set(Counter(one.kind for one in done)) == {"createSession", "closeSession"}
    opened = Counter(one.session for one in done if one.kind == "createSession")
    assert opened == Counter(one.session for one in done if one.kind == "closeSession")


@pytest.mark.parametrize("is_frozen", [True, False], ids=["fails", "succeeds"])
async def test_session_that_is_moved_is_closed_once(debugged: Ensemble, monkeypatch, is_frozen) -> None:
    monkeypatch.setattr(write_checks, "MOVE_TEST_TIMEOUT_S", 3 * slowness() if is_frozen else patience_s())
    leader, follower = debugged.leader(), debugged.followers()[0]
    addresses = [Address("127.0.0.1", server.client_port, "127.0.0.1") for server in (leader, follower)]
    before, expired = leader.zxid(), read_metric(leader, "zk_stale_sessions_expired")
    try:
        async with reading(leader.address) as client:
            if is_frozen:
                follower.freeze()
            session = write_checks.CheckSession(client, 35.0)  # it outlasts the move, also on the slowest machine
            assert await session.can_move(*addresses) is (None if is_frozen else True)
        done = await all_closed(leader, before)
    finally:
        follower.thaw()

    assert Counter(one.kind for one in done) == {"createSession": 2, "closeSession": 2}
    assert read_metric(leader, "zk_stale_sessions_expired") == expired
    _own, moved = (one.session for one in done if one.kind == "createSession")
    assert list(client.connection.check_session_ids) == [moved]


async def test_stopping_during_a_close_does_not_close_the_session_again(debugged: Ensemble, monkeypatch) -> None:
    async with reading(debugged.hosts) as client:
        session = write_checks.CheckSession(client, session_timeout_s=10)
        await session.measure_sync_ms()
        send_request = Mock(wraps=session._frames.send_request)
        monkeypatch.setattr(session._frames, "send_request", send_request)
        read_reply = AsyncMock(side_effect=asyncio.Event().wait)  # no reply ever arrives
        monkeypatch.setattr(session._frames, "read", read_reply)

        closing = asyncio.create_task(session.measure_close_ms())
        await until(lambda: read_reply.called, what="the close to wait for its replies")
        closing.cancel()
        session.close_without_waiting()

    assert [call.args[1] for call in send_request.call_args_list] == [PingInstance, CloseInstance]


async def test_sync_creates_no_transaction(debugged: Ensemble) -> None:
    async with checked(debugged.hosts, commit_every_s=0) as checks:
        checks.checks._sync_session._session_timeout = 10_000  # its expiry during a pause would be a transaction
        await until(lambda: checks.now.sync.answered, 10)
        zxid = await asyncio.to_thread(debugged.zxid)
        seen = len(checks.statuses)
        await until(lambda: len(checks.statuses) > seen + 3, 10)
        assert await asyncio.to_thread(debugged.zxid) == zxid
        assert checks.now.commits.answered is None


@pytest.mark.usefixtures("impatient")
async def test_stuck_leader_fails_both_write_checks_while_reads_work(
    debugged: Ensemble,
) -> None:
    follower = debugged.followers()[0]
    before = await asyncio.to_thread(debugged.leader().zxid)
    with Debugger(debugged.leader()) as leader:
        async with checked(debugged.hosts) as checks, reading(follower.address) as reader:
            await until(lambda: checks.now.sync.answered and checks.now.commits.answered, 20)
            confirmed_at = min(checks.now.sync.confirmed_at or 0, checks.now.commits.confirmed_at or 0)
            leader.suspend(PROCESS_THREAD)
            await until(lambda: checks.now.sync.answered is False and checks.now.commits.answered is False, 20)
            # Since the first unanswered request, which may have been on its way already, and not since its deadline.
            assert confirmed_at <= (checks.now.stuck_since or 0) <= now_ms() - 1000
            assert await reader.exists_async("/zookeeper")
            assert "imok" in await asyncio.to_thread(follower.send_four_letter_word, "ruok")
            leader.resume(PROCESS_THREAD)
            await until(lambda: checks.now.sync.answered and checks.now.commits.answered, 10)
            assert checks.now.stuck_since is None
        await all_closed(debugged.leader(), before)
        await until(lambda: sessions(follower) == 0, 2, "a follower without sessions")


@pytest.mark.usefixtures("impatient")
async def test_commits_get_no_answer_while_two_of_three_disks_hang(debugged: Ensemble) -> None:
    before = await asyncio.to_thread(debugged.leader().zxid)
    with contextlib.ExitStack() as stack:
        disks = [stack.enter_context(Debugger(server)) for server in debugged.followers()]
        async with checked(debugged.hosts, sync_every_s=0) as checks:
            await until(lambda: checks.now.commits.answered, 20)
            for disk in disks:
                disk.suspend(SYNC_THREAD)
            await until(lambda: checks.now.commits.answered is False, 20)
            for disk in disks:
                disk.resume(SYNC_THREAD)
            await until(lambda: checks.now.commits.answered, 10)
        await all_closed(debugged.leader(), before)


@pytest.mark.usefixtures("impatient")
async def test_single_hanging_server_does_not_mean_stuck_writes(own_ensemble: Ensemble) -> None:
    async with checked(own_ensemble.hosts) as checks:
        await until(lambda: checks.now.sync.answered and checks.now.commits.answered, 20)
        frozen = own_ensemble.followers()[0]
        frozen.freeze()
        seen = len(checks.statuses)
        await until(lambda: len(checks.statuses) > seen + 20, 60)
        assert not [status for status in checks.statuses[seen:] if status.stuck_since]
        frozen.thaw()


@pytest.mark.usefixtures("impatient")
async def test_silence_of_the_only_configured_server_proves_nothing_about_writes(own_ensemble: Ensemble) -> None:
    frozen = own_ensemble.followers()[0]
    async with checked(frozen.address) as checks:
        await until(lambda: checks.now.sync.answered and checks.now.commits.answered)
        frozen.freeze()
        seen = len(checks.statuses)
        nothing = f"no response from {frozen.address}"
        await until(lambda: checks.now.sync.reason == checks.now.commits.reason == nothing)
        assert not [status for status in checks.statuses[seen:] if status.stuck_since]
        frozen.thaw()
        await until(lambda: checks.now.sync.answered and checks.now.commits.answered)


async def test_writes_are_confirmed_soon_after_a_frozen_leader_was_replaced(
    own_ensemble: Ensemble, monkeypatch: pytest.MonkeyPatch
) -> None:
    # A request to the frozen leader would delay the check for longer than this test waits.
    monkeypatch.setattr(write_checks, "SYNC_TIMEOUTS_S", (1.0, 1.0, 10 * patience_s()))
    leader, follower = own_ensemble.leader(), own_ensemble.followers()[0]
    async with checked(leader.address, commit_every_s=0) as checks:
        await until(lambda: checks.now.sync.answered)
        checks.client.set_hosts(f"{leader.address},{follower.address}")
        leader.freeze()
        frozen_at = now_ms()
        await until(lambda: (checks.now.sync.confirmed_at or 0) > frozen_at, what="writes by the new leader")
        assert checks.now.stuck_since is None


async def test_election_does_not_mean_stuck_writes(own_ensemble: Ensemble) -> None:
    async with checked(own_ensemble.hosts) as checks:
        await until(lambda: checks.now.sync.answered and checks.now.commits.answered, 20)
        await asyncio.to_thread(own_ensemble.leader().kill)
        killed_at = now_ms()
        await until(
            lambda: min(checks.now.sync.confirmed_at or 0, checks.now.commits.confirmed_at or 0) > killed_at,
            40,
            "writes after the election",
        )
        assert not [status for status in checks.statuses if status.stuck_since]


async def test_local_sessions_prove_no_commit(tmp_path_factory: pytest.TempPathFactory) -> None:
    config = {"localSessionsEnabled": "true", "localSessionsUpgradingEnabled": "true"}
    alone = Ensemble(1, tmp_path_factory.mktemp("local"), config=config)
    alone.servers[0].dynamic = True  # so that it's a quorum of one
    with alone:
        async with checked(alone.hosts) as one:
            await until(lambda: one.now.sync.answered and one.now.commits.reason == NO_TRANSACTION_REASON, 20)
            assert one.now.commits.answered is None


async def test_blocked_event_loop_is_not_taken_for_a_silent_server() -> None:
    async with timeout_while(lambda: True, 0.5, 0.01):
        time.sleep(1)  # noqa: ASYNC251 - as an overloaded event loop does
        await asyncio.sleep(0.02)
    with pytest.raises(TimeoutError):
        async with timeout_while(lambda: True, 0.05, 0.01):
            await asyncio.Event().wait()


async def test_writes_stay_stuck_when_a_server_hangs_up_instead_of_answering(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(write_checks, "CONNECTION_POLL_INTERVAL_S", 0.01)
    asked = 0

    async def request() -> float:
        nonlocal asked
        asked += 1
        if asked > TIMEOUTS_UNTIL_STUCK:
            raise ConnectFailed("closed the connection")
        return await asyncio.get_running_loop().create_future()

    async def find_frozen() -> str:
        return ""

    session: Any = SimpleNamespace(
        has_reached_server=True, note_silence=lambda: None, check_for_frozen_servers=find_frozen
    )
    asking = _ask_servers_until_answered(CheckStatus(answered=True), session, request, lambda: None, (0.02,))
    assert [status.answered async for status in asking] == [False, False]


async def test_silence_during_an_election_proves_nothing_once_a_request_is_answered(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(write_checks, "CONNECTION_POLL_INTERVAL_S", 0.01)
    asked = 0

    async def request() -> float:
        nonlocal asked
        asked += 1
        return 15.0 if asked == TIMEOUTS_UNTIL_STUCK else await asyncio.get_running_loop().create_future()

    async def find_frozen() -> str:
        return ""

    session: Any = SimpleNamespace(
        has_reached_server=True, note_silence=lambda: None, check_for_frozen_servers=find_frozen, silent_addresses=set()
    )
    asking = _ask_servers_until_answered(CheckStatus(answered=True), session, request, lambda: None, (0.02, 0.02, 30.0))
    assert [status.answered async for status in asking] == [True]


async def test_time_before_the_connection_is_accepted_does_not_count_as_silence(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(write_checks, "CONNECTION_POLL_INTERVAL_S", 0.01)

    async def request() -> float:
        await asyncio.sleep(0.2)
        return 1.0

    session: Any = SimpleNamespace(has_reached_server=False, silent_addresses=set())
    asking = _ask_servers_until_answered(CheckStatus(), session, request, lambda: None, (0.02,))
    assert [status.answered async for status in asking] == [True]


def test_zkdash_raises_an_incident_within_10_s_and_resolves_it(
    debugged: Ensemble, zkdash: Callable[..., ZkDashProcess]
) -> None:
    dash = zkdash(f"prod={debugged.hosts}").start()

    def writes(check: str) -> bool | None:
        answered: bool | None = dash.api("/clusters/prod")["writes"][check]["answered"]
        return answered

    dash.wait_for(lambda: writes("sync") and writes("commits"), 40, "writes to be confirmed")
    dash.wait_for(lambda: dash.cluster("prod")["health"] == "healthy", 20, "a healthy cluster")
    page = dash.get("/clusters/prod").text
    assert "commits confirmed" in page
    assert "sync completed" in page
    with Debugger(debugged.leader()) as leader:
        leader.suspend(PROCESS_THREAD)
        stuck_at = now_ms()
        fired = dash.wait_for(lambda: rule_events(dash, "firing"), 30, "an incident")[0]
        assert fired["severity"] == "critical"
        seen_at = datetime.fromisoformat(fired["at"]).timestamp() * 1000
        assert seen_at - stuck_at < 10_000 + patience_s() * 100  # a busy machine needs some extra time
        dash.wait_for(lambda: dash.cluster("prod")["health"] == "no-writes", 20, "the cluster's health")
        assert dash.get("/api/v1/clusters/prod/znodes?path=/").status in (200, 503)
        leader.resume(PROCESS_THREAD)
        dash.wait_for(lambda: rule_events(dash, "resolved"), 40, "the incident to resolve")
        dash.wait_for(lambda: dash.cluster("prod")["health"] == "healthy", 20, "a healthy cluster")


def rule_events(dash: ZkDashProcess, cause: str) -> list[dict[str, Any]]:
    return [one for one in dash.events("prod") if one["cause"] == cause and one.get("rule") == "sync-timeout"]


def charted(dash: ZkDashProcess, metric: str) -> list[float]:
    """Return the values of a metric in the history, of all servers."""
    lines = dash.api("/clusters/prod/series", metric=metric)["series"]
    return [value for line in lines for value in line["avg"] if value is not None]


def test_commits_that_fail_raise_an_incident(debugged: Ensemble, zkdash: Callable[..., ZkDashProcess]) -> None:
    dash = zkdash(
        config=f"""
[zookeeper:prod]
servers = {debugged.hosts}
commit_every = 500ms
probe_full_every = 2s

[rules]
commit_timeout = for 1s
""",
        environment={"ZKDASH_TEST_QUICK_COMMITS": "yes"},
    ).start()

    def incidents() -> list[dict[str, Any]]:
        return list(dash.api("/incidents", cluster="prod", rule="commit-timeout", open=1)["incidents"])

    dash.wait_for(lambda: dash.api("/clusters/prod")["writes"]["commits"]["answered"], 40, "a commit")
    for check, chart in (("sync", "sync_latency"), ("commit", "commit_latency")):
        dash.wait_for(lambda chart=chart: charted(dash, chart), 40, f"the chart {chart}")
        assert f'zkdash_cluster_writes_latency_seconds{{check="{check}",cluster="prod"}}' in dash.get("/metrics").text
    with contextlib.ExitStack() as stack:
        disks = [stack.enter_context(Debugger(server)) for server in debugged.followers()]
        for disk in disks:
            disk.suspend(SYNC_THREAD)
        (incident,) = dash.wait_for(incidents, 30, "an incident")
        assert incident["severity"] == "critical"
        dash.wait_for(lambda: dash.cluster("prod")["health"] == "no-writes", 20, "the cluster's health")
        for disk in disks:
            disk.resume(SYNC_THREAD)
        dash.wait_for(lambda: not incidents(), 40, "the incident to resolve")
