"""What a cluster's container reports: with signals from the test, and with servers that misbehave on purpose."""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import replace
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest
from kazoo.exceptions import BadArgumentsError, ConnectionLoss
from kazoo.protocol.states import KeeperState

from tests.support.fakes.bus import Bus
from tests.support.fakes.clock import Clock, skip_ahead
from tests.support.fakes.scripted_server import Wire, scripted_server
from tests.support.services.logs import logged
from tests.support.until import until
from zkdash.common.events import Cause, Observation, State
from zkdash.config.clusters import ClusterConfig, SaslConfig
from zkdash.zookeeper import ClusterUnavailable, InvalidPath, InvalidReply, WriteRefused
from zkdash.zookeeper import container as module
from zkdash.zookeeper.container import ClusterContainer
from zkdash.zookeeper.read_only_client import LoopResult
from zkdash.zookeeper.reply_timeout import ReplyTimedOut
from zkdash.zookeeper.states import CheckStatus, Connected, Dropped, Signal, Unreachable, WriteStatus
from zkdash.zookeeper.topics import REASON_CHANGED, STATE_TOPICS, WRITES_CHECKED

STEP_S = 0.1
NO_ANSWER_S = 3 * STEP_S
SESSION_TIMEOUT_S = 10_000.0
"""So long that the real time that passes in a test doesn't matter."""
CONFIG = ClusterConfig("a", (("zk1", 2181),), session_timeout_s=SESSION_TIMEOUT_S, sync_every_s=0, commit_every_s=0)
CONNECTED = Connected(session_id=7, server="zk1:2181")
DROPPED = Dropped("connection reset by peer")
STAT = object()


class Watcher:
    """A started container whose client never connects, with its clocks and all that it has published."""

    def __init__(self, clock: Clock, **options: Any) -> None:
        self.clock = clock
        self.topics: list[str] = []
        self.observations: list[Observation] = []
        self.bus = Bus(WRITES_CHECKED.name)
        for topic in STATE_TOPICS:
            self.bus.PubSub.subscribe(topic.name, self._hear)

        service = SimpleNamespace(App=self.bus, ProactorService=None)
        self.container = ClusterContainer(service, replace(CONFIG, **options))
        self.client = self.container.ZooKeeper.Client
        self.client.start_async = Mock()
        self.container.start()

    def _hear(self, topic: str, container: ClusterContainer) -> None:
        self.topics.append(topic)
        if topic != REASON_CHANGED.name:
            self.observations.append(container.observation)

    @property
    def causes(self) -> list[Cause]:
        return [observation.cause for observation in self.observations]

    async def send(self, *signals: Signal) -> None:
        """Do what the connection does: tell kazoo, and then the container."""
        for signal in signals:
            is_connected = isinstance(signal, Connected)
            self.client._session_callback(KeeperState.CONNECTED if is_connected else KeeperState.CONNECTING)
            self.container.queue_signal(signal)
            await self.container.work_queue.wait_for_turn()

    async def wait(self, seconds: float) -> None:
        """Advance all clocks, and run what is due."""
        has_passed = asyncio.Event()
        asyncio.get_running_loop().call_later(seconds, has_passed.set)
        self.clock.advance(seconds)
        skip_ahead(seconds)
        await has_passed.wait()
        await self.container.work_queue.wait_for_turn()

    def answer_path_checks(self, stat: object = None, error: Exception | None = None) -> None:
        reply = LoopResult(asyncio.get_running_loop())
        reply.exception = error
        reply.set(stat)
        self.client.exists_async = Mock(return_value=reply)


@pytest.fixture
async def watch(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Callable[..., Watcher]]:
    """A function that starts a Watcher. Its keywords are options of the cluster."""
    clock = Clock()
    monkeypatch.setattr(module, "now_ms", clock.now)
    monkeypatch.setattr(module, "time", SimpleNamespace(monotonic=lambda: clock.at / 1000))
    watchers: list[Watcher] = []

    def start(**options: Any) -> Watcher:
        watchers.append(Watcher(clock, **options))
        return watchers[-1]

    yield start
    for watcher in watchers:
        await watcher.container._stop()


# Messages


async def test_start_is_announced_once_with_the_configured_servers(watch) -> None:
    watcher = watch(servers=(("zk1", 2181), ("zk2", 2182)))

    watcher.container.start()

    (observation,) = watcher.observations
    assert observation.cause is Cause.STARTING
    assert observation.subject == "zk1:2181, zk2:2182"
    assert observation.lasted_ms is None
    watcher.client.start_async.assert_called_once()


async def test_each_state_has_its_own_topic(watch) -> None:
    watcher = watch()

    await watcher.send(CONNECTED, DROPPED)

    assert watcher.topics == [f"ZooKeeperContainer.state/{state}!" for state in ("LOST", "CONNECTED", "SUSPENDED")]


async def test_transition_says_where_and_when_it_happened_and_how_long_the_last_state_lasted(watch) -> None:
    watcher = watch()
    await watcher.wait(2)
    await watcher.send(CONNECTED)
    await watcher.wait(30)

    await watcher.send(DROPPED)

    observation = watcher.observations[-1]
    assert observation.cluster == "a"
    assert observation.at == watcher.clock.at
    assert observation.lasted_ms == 30_000
    assert observation.subject == ""
    assert watcher.container.status.since == watcher.clock.at


async def test_setting_the_wall_clock_does_not_change_how_long_a_state_lasted(watch, monkeypatch) -> None:
    watcher = watch()
    await watcher.send(CONNECTED)
    await watcher.wait(30)
    monkeypatch.setattr(module, "now_ms", lambda: watcher.clock.at - 3_600_000)

    await watcher.send(DROPPED)

    assert watcher.observations[-1].lasted_ms == 30_000


async def test_notice_does_not_begin_a_new_state(watch) -> None:
    watcher = watch()
    started_at = watcher.clock.at

    await watcher.wait(SESSION_TIMEOUT_S)

    assert watcher.topics[-1] == "ZooKeeperContainer.notice!"
    assert watcher.causes[-1] is Cause.NEVER_CONNECTED
    assert watcher.container.status.since == started_at

    await watcher.send(CONNECTED)

    assert watcher.observations[-1].lasted_ms == 1000 * SESSION_TIMEOUT_S


async def test_replaced_session_is_announced_as_lost_and_then_as_connected(watch) -> None:
    watcher = watch()
    await watcher.send(CONNECTED)

    await watcher.send(replace(CONNECTED, session_id=8))

    assert watcher.causes[2:] == [Cause.NEW_SESSION, Cause.CONNECTED]


async def test_reason_is_announced_only_when_it_changes(watch) -> None:
    watcher = watch()

    await watcher.send(Unreachable("refused"), Unreachable("refused"), Unreachable("timed out"))

    assert watcher.topics.count(REASON_CHANGED.name) == 2
    assert watcher.container.status.reason == "timed out"


async def test_disconnect_is_logged_as_a_warning_but_the_start_is_not(watch, caplog) -> None:
    caplog.set_level(logging.WARNING)

    await watch().send(CONNECTED, DROPPED)

    details = {"cluster": "a", "state": "SUSPENDED", "cause": Cause.CONNECTION_LOST, "reason": DROPPED.reason}
    assert logged(caplog, "") == [details]


async def test_log_has_the_start_the_states_and_the_stop(watch, caplog) -> None:
    caplog.set_level(logging.INFO, module.L.name)
    watcher = watch()

    await watcher.send(CONNECTED)
    watcher.container.stop_watching()

    messages = [record.message for record in caplog.records if record.name == module.L.name]
    assert messages == ["Connecting to the cluster.", "Cluster state.", "Disconnecting from the cluster."]
    assert logged(caplog, "onnecting") == [{"cluster": "a", "servers": "zk1:2181"}] * 2


async def test_nothing_is_announced_after_the_stop(watch) -> None:
    watcher = watch()
    await watcher.send(CONNECTED, DROPPED)

    watcher.container.stop_watching()
    await watcher.send(CONNECTED)
    await watcher.wait(SESSION_TIMEOUT_S)

    assert watcher.causes[3:] == [Cause.STOPPED]


# The session timeout


async def test_session_is_lost_when_the_negotiated_timeout_has_passed(watch) -> None:
    watcher = watch()
    watcher.container.connection.negotiated_timeout_s = 5000
    await watcher.send(CONNECTED, DROPPED)

    await watcher.wait(4500)

    assert watcher.container.status.state is State.SUSPENDED
    assert not watcher.container.connection.is_session_overdue

    await watcher.wait(500)

    assert watcher.causes[-1] is Cause.SESSION_TIMEOUT
    assert watcher.container.connection.is_session_overdue


async def test_failed_attempts_do_not_postpone_the_session_timeout(watch) -> None:
    watcher = watch()
    await watcher.send(CONNECTED, DROPPED)
    await watcher.wait(SESSION_TIMEOUT_S / 2)

    await watcher.send(Unreachable("refused"))
    await watcher.wait(SESSION_TIMEOUT_S / 2)

    assert watcher.container.status.state is State.LOST


async def test_second_outage_has_the_whole_session_timeout(watch) -> None:
    watcher = watch()
    await watcher.send(CONNECTED, DROPPED)
    await watcher.wait(SESSION_TIMEOUT_S / 2)

    await watcher.send(CONNECTED, DROPPED)
    await watcher.wait(SESSION_TIMEOUT_S / 2)

    assert watcher.container.status.state is State.SUSPENDED


async def test_timeout_that_waited_in_the_queue_does_not_end_a_later_outage(watch) -> None:
    watcher = watch()
    await watcher.send(CONNECTED, DROPPED)
    waiting_calls: list[Callable[[], None]] = []
    watcher.container.work_queue = SimpleNamespace(do=waiting_calls.append, wait_for_turn=AsyncMock())
    await watcher.send(CONNECTED, DROPPED)
    await watcher.wait(SESSION_TIMEOUT_S)
    assert len(waiting_calls) == 3

    for call in waiting_calls:
        call()

    assert watcher.container.status.state is State.SUSPENDED


# The configured path


async def test_missing_path_is_announced_until_it_is_created(watch) -> None:
    watcher = watch(path="/app")
    watcher.answer_path_checks(stat=None)

    await watcher.send(CONNECTED)

    assert watcher.container.status.missing_path == "/app"

    watcher.answer_path_checks(stat=STAT)
    await watcher.wait(2 * module.PATH_CHECK_INTERVAL_S)

    assert watcher.container.status.missing_path == ""
    assert watcher.topics.count(REASON_CHANGED.name) == 2


async def test_path_is_not_missing_if_its_check_fails(watch) -> None:
    watcher = watch(path="/app")
    watcher.answer_path_checks(error=ConnectionLoss())

    await watcher.send(CONNECTED)

    assert watcher.container.status.missing_path == ""


async def test_path_is_neither_missing_nor_checked_without_a_connection(watch) -> None:
    watcher = watch(path="/app")
    watcher.answer_path_checks(stat=None)
    await watcher.send(CONNECTED, DROPPED)
    watcher.client.exists_async.reset_mock()

    await watcher.wait(2 * module.PATH_CHECK_INTERVAL_S)

    assert watcher.container.status.missing_path == ""
    watcher.client.exists_async.assert_not_called()


# Write checks


async def test_first_connected_cluster_reports_writes_for_the_other_connected_ones(watch) -> None:
    watchers = disconnected, first, second = [watch(name=name) for name in ("disconnected", "first", "second")]
    for watcher in watchers:
        watcher.container.clusters_sharing_write_checks = [member.container for member in watchers]
    await first.send(CONNECTED)
    await second.send(CONNECTED)
    stuck = WriteStatus(sync=CheckStatus().unanswered(since=1))

    first.container._on_write_status(stuck)

    assert first.bus.heard[WRITES_CHECKED.name] == [["first", "second"]]
    assert second.container.writes == stuck
    assert disconnected.container.writes != stuck

    await disconnected.send(CONNECTED)

    assert disconnected.container.writes == stuck


async def test_only_the_first_connected_cluster_checks_writes(watch) -> None:
    watchers = first, second = [watch(name=name) for name in ("first", "second")]
    for watcher in watchers:
        watcher.container.clusters_sharing_write_checks = [first.container, second.container]

    def list_checking():
        return [watcher for watcher in watchers if watcher.container._write_checks._should_check()]

    assert list_checking() == []

    await first.send(CONNECTED)
    await second.send(CONNECTED)

    assert list_checking() == [first]

    await first.send(DROPPED)

    assert list_checking() == [second]


async def test_move_of_a_session_is_tried_from_the_connected_server(watch, monkeypatch) -> None:
    can_move = AsyncMock(return_value=True)
    monkeypatch.setattr(module.CheckSession, "can_move", can_move)
    watcher = watch()
    watcher.container.connection.address = "zk1"
    assert await watcher.container.can_move_to("zk2") is None
    assert watcher.container.session_addresses == []

    await watcher.send(CONNECTED)

    assert await watcher.container.can_move_to("zk2") is True
    can_move.assert_awaited_once_with("zk1", "zk2")
    assert watcher.container.session_addresses == ["zk1"]


# Reads


async def test_read_is_relative_to_the_configured_path(watch) -> None:
    watcher = watch(path="/app")
    watcher.answer_path_checks(stat=STAT)
    await watcher.send(CONNECTED)

    assert await watcher.container.stat("/config") is STAT
    watcher.client.exists_async.assert_called_with("/app/config")


@pytest.mark.parametrize(("read", "kazoo_method"), [("data", "get_async"), ("acl", "get_acls_async")])
async def test_read_returns_its_result_and_the_stat(watch, read, kazoo_method) -> None:
    watcher = watch()
    setattr(watcher.client, kazoo_method, AsyncMock(side_effect=lambda path: (f"of {path}", STAT)))
    await watcher.send(CONNECTED)

    assert await getattr(watcher.container, read)("/config") == ("of /config", STAT)


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({}, {"recursive": False, "max_queued_changes": 256}),
        ({"recursive": True, "most_waiting": 5}, {"recursive": True, "max_queued_changes": 5}),
    ],
)
async def test_watch_is_relative_to_the_configured_path(watch, options, expected) -> None:
    watcher = watch(path="/app")
    watcher.client.watches.subscribe = Mock()

    module.watch(watcher.container, "/config", **options)

    watcher.client.watches.subscribe.assert_called_once_with("/app/config", chroot="/app", **expected)


async def test_invalid_list_of_children_ends_the_connection_and_says_why(watch, monkeypatch) -> None:
    monkeypatch.setattr(module.protocol, "read_children", Mock(side_effect=InvalidReply("cut off")))
    watcher = watch()
    watcher.client.ask = AsyncMock(return_value=(b"", 0))
    watcher.container.connection.drop_after_invalid_reply = drop = Mock()
    await watcher.send(CONNECTED)

    with pytest.raises(ClusterUnavailable, match="the server sent an invalid reply: cut off"):
        await watcher.container.children("/")

    drop.assert_called_once_with("cut off")


async def test_read_before_the_first_connection_says_since_when_it_is_starting(watch) -> None:
    watcher = watch()

    with pytest.raises(ClusterUnavailable) as unavailable:
        await watcher.container.stat("/")

    assert unavailable.value.cluster == "a"
    assert unavailable.value.state is State.LOST
    assert unavailable.value.since == watcher.clock.at
    assert unavailable.value.starting


async def test_container_has_the_attributes_of_asab_but_does_not_advertise(watch) -> None:
    container = watch(path="/app", section="zookeeper:a").container

    with pytest.raises(WriteRefused, match=r"advertise\(\)"):
        container.advertise({}, "/services")

    assert container.Path == "app"
    assert container.ConfigSectionName == "zookeeper:a"
    assert container.Advertisments == {}
    assert container.DataWatchers == set()


async def test_read_without_a_connection_is_not_sent_and_says_why(watch) -> None:
    watcher = watch(label="Orders")
    watcher.client.get_async = Mock()
    await watcher.send(CONNECTED, DROPPED)

    with pytest.raises(ClusterUnavailable, match=f"Orders .*: {DROPPED.reason}"):
        await watcher.container.data("/")

    watcher.client.get_async.assert_not_called()


async def test_read_without_a_response_times_out(watch) -> None:
    watcher = watch()
    watcher.container.read_timeout_s = 0.0
    watcher.client.get_async = lambda _path: asyncio.Event().wait()
    await watcher.send(CONNECTED)

    with pytest.raises(ClusterUnavailable, match="no response within"):
        await watcher.container.data("/")


@pytest.mark.parametrize(
    ("cause", "ago_ms"), [(ReplyTimedOut("no response", 1.8), 1800), (ConnectionLoss, 0), (InvalidReply("cut off"), 0)]
)
async def test_failed_read_is_not_dated_back_to_the_start_of_the_session(watch, cause, ago_ms) -> None:
    watcher = watch()
    watcher.client.get_async = AsyncMock(side_effect=cause)
    await watcher.send(CONNECTED)
    watcher.clock.advance(3600)

    with pytest.raises(ClusterUnavailable) as unavailable:
        await watcher.container.data("/")

    assert unavailable.value.since == watcher.clock.at - ago_ms


@pytest.mark.parametrize(("cause", "error"), [(ConnectionLoss, ClusterUnavailable), (BadArgumentsError, InvalidPath)])
async def test_failed_read_raises_an_error_that_pages_can_show(watch, cause, error) -> None:
    watcher = watch()
    watcher.client.get_async = AsyncMock(side_effect=cause)
    await watcher.send(CONNECTED)

    with pytest.raises(error):
        await watcher.container.data("/")


# Reloads


async def test_new_label_is_applied_only_if_nothing_else_has_changed(watch) -> None:
    container = watch().container

    assert not container.apply_if_only_label_changed(CONFIG)
    assert not container.apply_if_only_label_changed(replace(CONFIG, label="Orders", path="/orders"))
    assert container.label == "a"

    assert container.apply_if_only_label_changed(replace(CONFIG, label="Orders"))
    assert container.label == "Orders"


async def test_new_credentials_are_applied_only_for_the_same_servers(watch) -> None:
    watcher = watch()
    auth = (("digest", "ada:second"),)

    watcher.container.apply_if_only_credentials_changed(replace(CONFIG, auth=auth, servers=(("zk2", 2181),)))

    assert watcher.client.auth_data == set()

    watcher.container.apply_if_only_credentials_changed(replace(CONFIG, auth=auth))

    assert watcher.client.auth_data == set(auth)


async def test_sasl_credentials_are_used_and_renewed(watch) -> None:
    first, second = SaslConfig("ada", "first"), SaslConfig("ada", "second")
    container = watch(sasl=first).container
    assert container.connection.credentials.sasl == first
    renewed = replace(CONFIG, sasl=second, observer_sasl=second)

    container.apply_if_only_credentials_changed(replace(renewed, label="Orders"))

    assert container.connection.credentials.sasl == second
    assert container.config == renewed


# With a scripted server


@pytest.fixture
def short_outages(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "NO_ANSWER_S", NO_ANSWER_S)
    monkeypatch.setattr(module, "PAUSE_CHECK_INTERVAL_S", STEP_S)


@asynccontextmanager
async def watching(port: int) -> AsyncIterator[list[tuple[Cause, float]]]:
    """Yield the causes that a container reports, with the event loop's time. Its sessions last for an hour."""
    bus, causes = Bus(), []

    class Heard:
        def hear(self, _message: str, container: ClusterContainer) -> None:
            assert container.observation is not None
            causes.append((container.observation.cause, asyncio.get_running_loop().time()))

    heard = Heard()
    for message in ("state/CONNECTED", "state/SUSPENDED", "state/LOST", "notice"):
        bus.PubSub.subscribe(f"ZooKeeperContainer.{message}!", heard.hear)
    config = ClusterConfig("a", (("127.0.0.1", port),), session_timeout_s=3600.0)
    container = ClusterContainer(SimpleNamespace(App=bus, ProactorService=None), config)  # type: ignore[arg-type]  # all it needs
    container.start()
    try:
        yield causes
    finally:
        await container._stop()


async def serve_once(wire: Wire) -> None:
    await wire.welcome(timeout_ms=3_600_000)


async def hang_up(_wire: Wire) -> None:
    """Disconnect without an answer."""


@pytest.mark.usefixtures("short_outages")
async def test_an_outage_is_reported_long_before_the_session_timeout() -> None:
    async with scripted_server(serve_once, hang_up) as server, watching(server.port) as causes:
        await until(lambda: len(causes) == 4, 20)
        assert [cause for cause, _ in causes] == [
            Cause.STARTING, Cause.CONNECTED, Cause.CONNECTION_LOST, Cause.NO_ANSWER
        ]  # fmt: skip


@pytest.mark.usefixtures("short_outages")
async def test_cluster_that_was_never_reachable_is_reported_in_time() -> None:
    async with scripted_server(hang_up) as server, watching(server.port) as causes:
        await until(lambda: len(causes) == 2, 20)
        assert causes[1][0] is Cause.NEVER_CONNECTED


@pytest.mark.slow
@pytest.mark.usefixtures("short_outages")
async def test_time_while_zkdash_was_paused_does_not_count() -> None:
    async with scripted_server(serve_once, hang_up) as server, watching(server.port) as causes:
        await until(lambda: len(causes) == 3, 20)
        time.sleep(2 * NO_ANSWER_S)  # noqa: ASYNC251 - the loop stands still, as when the process is stopped
        resumed_at = asyncio.get_running_loop().time()
        await until(lambda: len(causes) == 4, 20)
        assert causes[3][0] is Cause.NO_ANSWER
        assert causes[3][1] - resumed_at >= NO_ANSWER_S - STEP_S / 10


@pytest.mark.usefixtures("short_outages")
async def test_outage_that_begins_with_new_credentials_is_reported() -> None:
    async def serve(wire: Wire) -> None:
        await serve_once(wire)
        await wire.reader.read()

    async with scripted_server(serve, hang_up) as server:
        config = ClusterConfig("a", (("127.0.0.1", server.port),), session_timeout_s=3600.0)
        container = ClusterContainer(SimpleNamespace(App=Bus(), ProactorService=None), config)  # type: ignore[arg-type]  # all it needs
        container.start()
        try:
            await until(container.is_connected, 20)
            container.apply_if_only_credentials_changed(replace(config, auth=(("digest", "ada:second"),)))
            await until(lambda: container.status.cause is Cause.NO_ANSWER, 20)
        finally:
            await container._stop()
