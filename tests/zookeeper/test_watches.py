"""Watches on servers that are old, refuse them or lose the connection. tests/integration has real ones."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest
from kazoo.exceptions import (
    ConnectionLoss,
    MarshallingError,
    NoAuthError,
    NoNodeError,
    NoWatcherError,
    SystemZookeeperError,
)
from kazoo.protocol.serialization import Watch
from kazoo.protocol.states import KazooState

from tests.support.deadlines import patience_s
from tests.support.fakes.clock import skip_ahead
from tests.support.until import until
from zkdash.zookeeper.pauses import MIN_PAUSE_S
from zkdash.zookeeper.protocol import AddWatch, RemoveWatches, SetWatches2, WatchMode
from zkdash.zookeeper.read_pipeline import NO_STAT
from zkdash.zookeeper.watches import (
    MAX_CHILDREN_FOR_ONE_SHOT,
    POLL_INTERVAL_S,
    WATCH_KIND_CHECK_INTERVAL_S,
    ChangeKind,
    Subscription,
    Watches,
    ZnodeChange,
    take_paths_for_one_request,
)

GAP = ZnodeChange(ChangeKind.GAP, "/a")


class Client:
    """A connected client whose requests all succeed, unless a test gives them a side effect."""

    def __init__(self, *, has_persistent_watches: bool) -> None:
        self.connected = True
        self.connection = SimpleNamespace(connection_number=1, address=SimpleNamespace(server="zk1:2181"))
        self.last_zxid = 7
        self.ask = AsyncMock()
        self.exists_async = AsyncMock(return_value=NO_STAT)
        self.get_children_async = AsyncMock(return_value=[])
        self.server = SimpleNamespace(persistent_watches=has_persistent_watches, is_known=True)
        self.features = Mock(get=AsyncMock(side_effect=self._get_features))
        self.watches = Watches(self)

    async def _get_features(self) -> SimpleNamespace:
        await asyncio.sleep(0)  # yields to other tasks, as a real request does
        return self.server

    def add_listener(self, listener: Callable[[str], None]) -> None:
        self._listener = listener

    def reconnect(self) -> None:
        self._listener(KazooState.SUSPENDED)
        self.connection.connection_number += 1
        self._listener(KazooState.CONNECTED)

    def trigger(self, kind: ChangeKind, path: str = "/a") -> None:
        self.watches.on_event(Watch(kind.value, 3, path))

    async def watch(self, path: str = "/a", **options: object) -> Subscription:
        """Return a subscription whose watch is set."""
        changes = self.watches.subscribe(path, **options)
        await until(changes.take)
        return changes


@pytest.mark.parametrize(
    ("kind", "data_watches", "child_watches"),
    [(ChangeKind.CHANGED, 2, 1), (ChangeKind.CHILDREN, 1, 2), (ChangeKind.CREATED, 2, 2)],
)
async def test_old_server_gets_used_watches_again_before_the_change_is_reported(
    kind: ChangeKind, data_watches: int, child_watches: int
) -> None:
    client = Client(has_persistent_watches=False)
    changes = await client.watch()

    client.trigger(kind)
    assert changes.take() == []

    assert await until(changes.take) == [ZnodeChange(kind, "/a")]
    assert client.exists_async.await_count == data_watches
    assert client.get_children_async.await_count == child_watches
    client.ask.assert_not_called()


async def test_old_server_watches_children_only_once_the_znode_exists() -> None:
    client = Client(has_persistent_watches=False)
    client.exists_async.return_value = None
    changes = await client.watch()
    client.get_children_async.assert_not_called()

    client.exists_async.return_value = NO_STAT
    client.trigger(ChangeKind.CREATED)

    assert await until(changes.take) == [ZnodeChange(ChangeKind.CREATED, "/a")]
    assert client.exists_async.await_args.args == ("/a",)
    assert client.get_children_async.await_args.args == ("/a",)


async def test_znode_that_is_deleted_between_both_watches_is_watched_for_its_return() -> None:
    client = Client(has_persistent_watches=False)
    client.exists_async.side_effect = [NO_STAT, None]
    client.get_children_async.side_effect = NoNodeError

    await client.watch()

    assert client.exists_async.await_count == 2


async def test_old_server_is_asked_only_once_about_an_unreadable_znode() -> None:
    client = Client(has_persistent_watches=False)
    client.exists_async.side_effect = client.get_children_async.side_effect = NoAuthError

    await client.watch()

    client.exists_async.assert_awaited_once()
    client.get_children_async.assert_awaited_once()


async def test_viewers_share_shallow_watches_on_an_old_server_and_then_it_is_left_alone() -> None:
    client = Client(has_persistent_watches=False)
    first = await client.watch(recursive=True)

    second = await client.watch(recursive=True)

    assert first.shallow
    assert second.shallow
    client.exists_async.assert_awaited_once()
    await until(lambda: asyncio.all_tasks() == {asyncio.current_task()})


async def test_server_that_refuses_persistent_watches_gets_one_shot_watches() -> None:
    client = Client(has_persistent_watches=True)
    client.ask.side_effect = MarshallingError
    client.features.note_persistent_watches_refused = lambda: setattr(client.server, "persistent_watches", False)

    await client.watch()

    client.ask.assert_awaited_once()
    client.exists_async.assert_awaited_once()


async def test_watch_is_requested_again_after_another_error(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("zkdash.zookeeper.watches.RETRY_AFTER_REFUSAL_S", 0)
    client = Client(has_persistent_watches=True)
    client.ask.side_effect = [SystemZookeeperError, True]

    await client.watch()

    assert client.ask.await_count == 2
    client.ask.assert_awaited_with(AddWatch("/a", WatchMode.PERSISTENT))
    client.features.note_persistent_watches_refused.assert_not_called()


async def test_one_request_restores_all_watches_after_a_reconnect_and_viewers_get_a_gap() -> None:
    client = Client(has_persistent_watches=True)
    znode = await client.watch()
    subtree = await client.watch("/b", recursive=True)
    client.ask.reset_mock()

    client.reconnect()

    assert await until(znode.take) == [GAP]
    assert subtree.take() == [ZnodeChange(ChangeKind.GAP, "/b")]
    client.ask.assert_awaited_once_with(SetWatches2(client.last_zxid, ("/a",), ("/b",)))


async def test_slow_viewer_gets_a_gap_instead_of_too_many_changes() -> None:
    client = Client(has_persistent_watches=True)
    changes = await client.watch(max_queued_changes=2)

    for _ in range(3):
        client.trigger(ChangeKind.CHANGED)

    assert changes.take() == [GAP]


async def test_paths_of_changes_are_relative_to_the_chroot() -> None:
    client = Client(has_persistent_watches=True)
    changes = await client.watch(recursive=True, chroot="/a")

    client.trigger(ChangeKind.CHANGED, "/a")
    client.trigger(ChangeKind.CREATED, "/a/b")
    client.trigger(ChangeKind.CREATED, "/ab")

    assert [change.path for change in changes.take()] == ["/", "/b"]


@pytest.mark.parametrize("parent", ["/", "/a"])
async def test_viewers_of_a_znode_and_of_its_subtree_share_a_recursive_watch(parent):
    client = Client(has_persistent_watches=True)
    subtree = await client.watch(parent, recursive=True)
    znode = await client.watch(parent)
    child = f"{parent.rstrip('/')}/child"

    client.trigger(ChangeKind.CREATED, child)
    client.trigger(ChangeKind.CHANGED, child)
    client.trigger(ChangeKind.CHANGED, parent)

    own_change = ZnodeChange(ChangeKind.CHANGED, parent)
    assert znode.take() == [ZnodeChange(ChangeKind.CHILDREN, parent), own_change]
    assert subtree.take() == [(ChangeKind.CREATED, child), (ChangeKind.CHANGED, child), own_change]
    assert not subtree.shallow
    client.ask.assert_awaited_once_with(AddWatch(parent, WatchMode.PERSISTENT_RECURSIVE))


async def test_change_reaches_every_subtree_that_contains_it():
    client = Client(has_persistent_watches=True)
    other, outer, inner = [await client.watch(path, recursive=True) for path in ("/other", "/", "/a")]

    client.trigger(ChangeKind.DELETED, "/a/b/c")

    assert other.take() == []
    assert outer.take() == inner.take() == [ZnodeChange(ChangeKind.DELETED, "/a/b/c")]


async def test_watch_follows_what_its_viewers_need_and_ends_with_the_last():
    client = Client(has_persistent_watches=True)
    client.ask.side_effect = [True, NoWatcherError, True, True]
    znode = await client.watch()
    subtree = await client.watch(recursive=True)

    znode.close()
    subtree.close()

    await until(lambda: client.ask.await_count == 4)
    assert [call.args[0] for call in client.ask.await_args_list] == [
        AddWatch("/a", WatchMode.PERSISTENT),
        RemoveWatches("/a"),
        AddWatch("/a", WatchMode.PERSISTENT_RECURSIVE),
        RemoveWatches("/a"),
    ]


@pytest.mark.parametrize("has_persistent_watches", [True, False])
async def test_viewer_may_leave_while_its_watch_is_being_set(has_persistent_watches):
    client = Client(has_persistent_watches=has_persistent_watches)
    leaving = client.watches.subscribe("/leaving")
    client.ask.side_effect = client.exists_async.side_effect = lambda *_, **__: leaving.close()

    staying = client.watches.subscribe("/a")

    assert await until(staying.take) == [GAP]


@pytest.mark.parametrize("error", [None, ConnectionLoss])
async def test_watch_is_set_again_if_the_connection_changes_during_its_request(error):
    client = Client(has_persistent_watches=True)

    def reconnect_once(_request):
        client.ask.side_effect = None
        client.reconnect()
        if error:
            raise error

    client.ask.side_effect = reconnect_once
    await client.watch()

    assert client.ask.await_count == 2


async def test_features_of_an_earlier_connection_do_not_choose_the_kind_of_watches():
    client = Client(has_persistent_watches=False)

    async def reconnect_once():
        client.features.get.side_effect = client._get_features
        client.reconnect()
        return SimpleNamespace(persistent_watches=True, is_known=True)

    client.features.get.side_effect = reconnect_once
    await client.watch()

    client.ask.assert_not_called()


async def test_persistent_watches_replace_others_once_the_version_is_known():
    client = Client(has_persistent_watches=False)
    client.server.is_known = False
    changes = await client.watch(recursive=True)
    await until(lambda: asyncio.all_tasks() == {asyncio.current_task()})
    client.server = SimpleNamespace(persistent_watches=True, is_known=True)

    skip_ahead(WATCH_KIND_CHECK_INTERVAL_S)

    assert await until(changes.take) == [GAP]
    assert not changes.shallow


async def test_connection_keeps_its_persistent_watches_if_the_version_is_forgotten():
    client = Client(has_persistent_watches=True)
    await client.watch()
    client.server = SimpleNamespace(persistent_watches=False, is_known=False)

    await client.watch("/b")

    client.exists_async.assert_not_called()


async def test_stop_ends_the_streams_of_viewers():
    client = Client(has_persistent_watches=True)
    changes = await client.watch()
    reading = asyncio.ensure_future(anext(changes, "the end"))
    await until(lambda: changes._waiting_reader is not None)

    client.connected = False
    client.watches.stop()

    await until(reading.done)
    assert reading.result() == "the end"


@pytest.mark.parametrize(
    ("lengths", "taken_count"), [([32_764, 32_764], 2), ([32_764, 32_765], 1), ([70_000, 1], 1), ([1, 1, 70_000], 2)]
)
def test_request_has_the_paths_that_fit_but_at_least_one(lengths, taken_count):
    paths = ["/" * length for length in lengths]

    assert take_paths_for_one_request(paths) == paths[:taken_count]


async def flood(client, path):
    """Let the events of a path pile up, and hang up as the connection does. Returns the requests of the next one."""
    for _ in range(100):
        client.trigger(ChangeKind.CHANGED, path)
    client.watches.rest_busiest(missed_s=7)
    client.ask.reset_mock()
    client.reconnect()
    await until(lambda: asyncio.all_tasks() == {asyncio.current_task()})
    return [call.args[0] for call in client.ask.await_args_list]


async def test_only_the_busy_watch_rests_and_its_listeners_poll():
    client = Client(has_persistent_watches=True)
    busy, quiet, parent = [await client.watch(path, recursive=path != "/") for path in ("/a", "/b", "/")]
    client.trigger(ChangeKind.CHANGED, "/b/x")

    assert await flood(client, "/a/x") == [SetWatches2(client.last_zxid, ("/",), ("/b",))]
    latecomer = client.watches.subscribe("/a")
    assert [each.is_resting for each in (busy, latecomer, quiet, parent)] == [True, True, False, False]
    assert busy.take() == latecomer.take() == [GAP]
    assert quiet.take() == [ZnodeChange(ChangeKind.GAP, "/b")]
    assert quiet.missed_since is not None, "its events were in the same queue"
    await asyncio.wait_for(quiet.pause.sleep(3600), patience_s())

    skip_ahead(POLL_INTERVAL_S)
    assert await until(busy.take) == [GAP]
    assert quiet.take() == []
    assert client.ask.await_count == 1


async def test_busy_watch_of_a_single_znode_rests_too():
    client = Client(has_persistent_watches=True)
    busy = await client.watch("/a")

    await flood(client, "/a")

    assert busy.is_resting


async def test_watch_is_set_again_after_its_rest_which_doubles_if_that_fails():
    client = Client(has_persistent_watches=True)
    busy = await client.watch(recursive=True)

    for rest_s in (MIN_PAUSE_S, 2 * MIN_PAUSE_S):
        await flood(client, "/a/x")
        busy.take()
        skip_ahead(rest_s - POLL_INTERVAL_S)
        await until(busy.take)
        client.ask.assert_not_called()

        skip_ahead(POLL_INTERVAL_S)
        assert await until(busy.take) == [GAP]
        assert not busy.is_resting
        client.ask.assert_awaited_once_with(AddWatch("/a", WatchMode.PERSISTENT_RECURSIVE))


async def test_old_server_does_not_list_many_children_for_a_watch():
    client = Client(has_persistent_watches=False)
    client.exists_async.return_value = NO_STAT._replace(numChildren=MAX_CHILDREN_FOR_ONE_SHOT + 1)
    changes = await client.watch()
    skip_ahead(POLL_INTERVAL_S)
    assert await until(changes.take) == [GAP]
    client.get_children_async.assert_not_called()

    client.exists_async.return_value = NO_STAT._replace(numChildren=MAX_CHILDREN_FOR_ONE_SHOT)
    skip_ahead(MIN_PAUSE_S)
    await until(lambda: not changes.is_resting)
    client.get_children_async.assert_awaited_once()


async def test_old_server_stops_listing_children_for_a_watch_once_they_are_many():
    client = Client(has_persistent_watches=False)
    client.get_children_async.return_value = ["child"] * (MAX_CHILDREN_FOR_ONE_SHOT + 1)
    changes = await client.watch()

    client.trigger(ChangeKind.CHILDREN)

    await until(lambda: changes.is_resting)
    client.get_children_async.assert_awaited_once()
