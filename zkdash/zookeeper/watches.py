"""Watches shared by many listeners and restored after each reconnect.

Since ZooKeeper 3.6, they are persistent (addWatch) and need only one request. On older servers, and on those that
refuse them, they are one-shot watches. These are set again after each change, before the change is reported, so that a
listener who then reads misses nothing. Servers forget watches when a connection ends, even if the session continues.
After a reconnect, all of them are restored with few requests, and every listener receives a GAP.

A watch that would cost its server too much *rests*: it isn't set for a while, and regular GAPs make its listeners poll.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import time
from collections import Counter, defaultdict, deque
from collections.abc import Callable
from dataclasses import dataclass, field
from enum import Enum
from functools import partial
from itertools import chain
from typing import Any, NamedTuple, Self

from kazoo.exceptions import (
    AuthFailedError,
    ConnectionClosedError,
    ConnectionLoss,
    MarshallingError,
    NoAuthError,
    NoNodeError,
    NoWatcherError,
    SessionExpiredError,
    UnimplementedError,
    ZookeeperError,
)
from kazoo.protocol.serialization import Watch
from kazoo.protocol.states import KazooState

from zkdash.common.log import RepeatedWarning, get_logger
from zkdash.common.tasks import Wakeup
from zkdash.zookeeper.paths import ancestors
from zkdash.zookeeper.pauses import MIN_PAUSE_S, choose_pause_s
from zkdash.zookeeper.protocol import INT, AddWatch, RemoveWatches, SetWatches2, WatchMode

MAX_QUEUED_CHANGES = 256
"""The maximum number of changes queued for a listener. If there are more, a GAP replaces them."""
L = get_logger(__name__)
_warn_of_refused_watch = RepeatedWarning(L, "A server refused to set a watch.")


MAX_REQUEST_BYTES = 64 * 1024
WATCH_KIND_CHECK_INTERVAL_S = 10.0
"""How often to check whether a server whose version is unknown has turned out to support persistent watches."""
RETRY_AFTER_REFUSAL_S = 2.0
POLL_INTERVAL_S = 5.0
MAX_CHILDREN_FOR_ONE_SHOT = 10_000
"""Setting a one-shot watch on a znode's children lists them all, after each of their changes."""
MAX_NAMES_PER_S = 50_000
"""How fast one-shot watches may list children that keep changing."""
MAX_RECENT_EVENTS = 2000
"""How many of the last events decide which watches are the busiest."""
MIN_BUSY_SHARE = 0.1
"""A watch with this share of the busiest one's events rests, too."""
CONNECTION_ERRORS = (ConnectionLoss, SessionExpiredError, ConnectionClosedError, AuthFailedError)


class ChangeKind(Enum):
    """The type of a change. GAP means that changes may have been missed, so read the data again."""

    CREATED = 1
    DELETED = 2
    CHANGED = 3
    CHILDREN = 4
    GAP = 0


KIND_BY_EVENT_TYPE = {kind.value: kind for kind in ChangeKind if kind is not ChangeKind.GAP}


@dataclass(slots=True)
class _WatchState:
    has_data_watch: bool = False
    has_child_watch: bool = False
    child_count: int = 0
    unreported_changes: list[ChangeKind] = field(default_factory=lambda: [ChangeKind.GAP])


class OneShotWatches:
    """The one-shot watches set on the server, by path, and the changes that listeners haven't received yet."""

    def __init__(self, client: Any, on_too_many_children: Callable[[str], None]) -> None:
        self._client = client
        self._on_too_many_children = on_too_many_children
        self._state_by_path: dict[str, _WatchState] = {}

    def is_armed(self, path: str) -> bool:
        """Return whether both watches of `path` are set and all changes have been delivered."""
        state = self._state_by_path.get(path)
        return state is not None and state.has_data_watch and state.has_child_watch and not state.unreported_changes

    def note_triggered(self, path: str, kind: ChangeKind) -> bool:
        """Record a triggered watch. Returns False if it isn't one of ours."""
        state = self._state_by_path.get(path)
        if state is None:
            return False
        if kind is ChangeKind.CHILDREN:
            state.has_child_watch = False
        else:
            state.has_data_watch = False
            state.has_child_watch = state.has_child_watch and kind is ChangeKind.CHANGED
        state.unreported_changes.append(kind)
        return True

    async def arm(self, path: str) -> list[ChangeKind]:
        """Set missing watches, and return the changes to report. Raises ConnectionLoss and similar errors."""
        state = self._state_by_path.setdefault(path, _WatchState())
        while not (state.has_data_watch and state.has_child_watch):
            if not state.has_data_watch:
                state.has_data_watch = True
                if not await self._watch_existence(path, state):
                    state.has_child_watch = True  # its creation will be reported
                    continue
            if state.child_count > MAX_CHILDREN_FOR_ONE_SHOT:
                self.forget(path)
                self._on_too_many_children(path)
                break
            if not state.has_child_watch:
                state.has_child_watch = True
                await asyncio.sleep(state.child_count / MAX_NAMES_PER_S)
                try:
                    state.child_count = len(await self._client.get_children_async(path, watch=_ignore_event))
                except NoNodeError:
                    state.has_data_watch = False
                except NoAuthError:
                    pass  # without read permission, its children can't be watched
        changes, state.unreported_changes = state.unreported_changes, []
        return changes

    async def _watch_existence(self, path: str, state: _WatchState) -> bool:
        """Set the watch on a znode's data, and return whether the znode exists."""
        try:
            stat = await self._client.exists_async(path, watch=_ignore_event)
        except NoAuthError:  # newer servers check the ACL here, too. The other paths must still be watched
            return True
        state.child_count = 0 if stat is None else stat.numChildren
        return stat is not None

    def forget(self, path: str) -> None:
        """Forget a path without listeners. Its watch stays on the server until it triggers, as 3.4 can't remove it."""
        self._state_by_path.pop(path, None)

    def clear(self) -> None:
        """Forget all watches, because the connection was lost."""
        self._state_by_path.clear()


def _ignore_event(event: object) -> None:
    """Do nothing. kazoo requires a callback, but the connection passes events to Watches directly."""


class ZnodeChange(NamedTuple):
    """A change to the znode at `path`. GAP means that anything in the subscription may have changed."""

    kind: ChangeKind
    path: str


class Subscription:
    """An ordered stream of changes to a path.

    Usage: `async with watches.subscribe(path) as changes: async for change in changes`.

    The first change is a GAP, sent when the watch is set. Read the data then; later changes keep it current. Another
    GAP follows after each reconnect, or if the listener was too slow. Without `recursive`, changes cover the znode and
    the names of its children (CHILDREN); with it, the whole subtree. If the server has no recursive watches,
    or as long as its version is unknown, `shallow` is true. While the watch `is_resting`, there are only regular GAPs.
    """

    def __init__(
        self,
        path: str,
        recursive: bool,
        on_close: Callable[[Subscription], None],
        chroot: str = "/",
        max_queued_changes: int = MAX_QUEUED_CHANGES,
    ) -> None:
        self.path = path
        self._max_queued_changes = max_queued_changes
        self._chroot_length = 0 if chroot == "/" else len(chroot)
        self.recursive = recursive
        self.shallow = False
        self.is_resting = False
        self.missed_since: float | None = None
        """From when on (monotonic) changes were lost with a server's backlog. A listener that needs it resets it."""
        self.pause = Wakeup()
        """For a listener's pause after a slow read. It ends with a backlog, because that is why the read was slow."""
        self._on_close: Callable[[Subscription], None] | None = on_close
        self._queue: deque[ZnodeChange] = deque()
        self._waiting_reader: asyncio.Future[None] | None = None

    @property
    def _is_closed(self) -> bool:
        return self._on_close is None

    def queue_change(self, change: ZnodeChange) -> None:
        """Queue a change. If too many are waiting, replace them all with a GAP."""
        if change.kind is ChangeKind.GAP or len(self._queue) >= self._max_queued_changes:
            self._queue.clear()
            change = ZnodeChange(ChangeKind.GAP, self.path)
        self._queue.append(change)
        self._wake_reader()

    def report_gap(self) -> None:
        """Report that changes may have been missed."""
        self.queue_change(ZnodeChange(ChangeKind.GAP, self.path))

    def close(self) -> None:
        """Stop listening. Closing the last subscription of a path also removes the watch on the server."""
        on_close, self._on_close = self._on_close, None
        if on_close is not None:
            on_close(self)
            self._wake_reader()

    def take(self) -> list[ZnodeChange]:
        """Return all queued changes without waiting."""
        return [self._pop_change() for _ in range(len(self._queue))]

    def _pop_change(self) -> ZnodeChange:
        kind, path = self._queue.popleft()
        return ZnodeChange(kind, path[self._chroot_length :] or "/")

    def _wake_reader(self) -> None:
        if self._waiting_reader is not None and not self._waiting_reader.done():
            self._waiting_reader.set_result(None)

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> ZnodeChange:
        while not self._is_closed:
            if self._queue:
                return self._pop_change()
            self._waiting_reader = asyncio.get_running_loop().create_future()
            await self._waiting_reader
        raise StopAsyncIteration

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()


class Watches:
    """The watches of one ReadOnlyClient. Paths are those on the server. Everything runs on the event loop."""

    def __init__(self, client: Any) -> None:
        self._client = client
        self._subscriptions_by_path: defaultdict[str, set[Subscription]] = defaultdict(set)
        self._server_mode_by_path: dict[str, WatchMode] = {}
        self._one_shot_watches = OneShotWatches(client, partial(self._rest, duration_s=MIN_PAUSE_S))
        self._recent_event_paths: deque[str] = deque(maxlen=MAX_RECENT_EVENTS)
        self._rest_ends_at_by_path: dict[str, float] = {}
        self._last_rest_s = 0.0
        self._last_rest_ends_at = -math.inf
        self._poll_timer: asyncio.TimerHandle | None = None
        self._uses_persistent_watches = True
        self._kind_chosen_for_connection = 0
        self._choose_kind_timer: asyncio.TimerHandle | None = None
        self._update_task: asyncio.Task[None] | None = None
        client.add_listener(self._on_state)

    def subscribe(
        self, path: str, *, recursive: bool = False, chroot: str = "/", max_queued_changes: int = MAX_QUEUED_CHANGES
    ) -> Subscription:
        """Subscribe to changes of `path`, even if it doesn't exist or the cluster isn't connected.

        The paths of changes are relative to `chroot`. If `max_queued_changes` changes are queued, the next one replaces
        them all with a GAP.
        """
        subscription = Subscription(path, recursive, self._unsubscribe, chroot, max_queued_changes)
        self._subscriptions_by_path[path].add(subscription)

        has_persistent_watch = self._server_mode_by_path.get(path) is self._get_needed_mode(path)
        subscription.is_resting = path in self._rest_ends_at_by_path
        if has_persistent_watch or self._one_shot_watches.is_armed(path) or subscription.is_resting:
            # The first GAP tells a subscriber to read. It's otherwise sent when the watch has been set.
            subscription.shallow = recursive and not self._uses_persistent_watches
            subscription.report_gap()
        self._schedule_update()
        return subscription

    def stop(self) -> None:
        """Close every subscription. The server removes the watches when the session ends."""
        if self._update_task is not None:
            self._update_task.cancel()
        for timer in (self._choose_kind_timer, self._poll_timer):
            if timer is not None:
                timer.cancel()
        for subscriptions in list(self._subscriptions_by_path.values()):
            for subscription in list(subscriptions):
                subscription.close()

    def on_event(self, event: Watch) -> None:
        """Process an event from the server. The connection calls this."""
        kind = KIND_BY_EVENT_TYPE.get(event.type)
        if kind is None or not self._subscriptions_by_path:
            return

        self._recent_event_paths.append(event.path)
        if not self._uses_persistent_watches:
            if event.path in self._subscriptions_by_path and self._one_shot_watches.note_triggered(event.path, kind):
                self._schedule_update()
            return

        change = ZnodeChange(kind, event.path)
        if kind is ChangeKind.CHILDREN:
            self._report_changed_children(change.path)
            return

        for subscription in self._subscriptions_by_path.get(change.path, ()):
            subscription.queue_change(change)
        self._report_to_ancestors(change)

        # Recursive watches don't report CHILDREN, so derive it from created and deleted znodes.
        if kind is not ChangeKind.CHANGED and change.path != "/":
            parent = change.path.rpartition("/")[0] or "/"
            if self._server_mode_by_path.get(parent) is WatchMode.PERSISTENT_RECURSIVE:
                self._report_changed_children(parent)

    def _report_changed_children(self, path: str) -> None:
        for subscription in self._subscriptions_by_path.get(path, ()):
            if not subscription.recursive:
                subscription.queue_change(ZnodeChange(ChangeKind.CHILDREN, path))

    def _report_to_ancestors(self, change: ZnodeChange) -> None:
        for root, subscriptions in self._subscriptions_by_path.items():
            prefix = root if root == "/" else root + "/"
            if root == change.path or not change.path.startswith(prefix):
                continue
            for subscription in subscriptions:
                if subscription.recursive:
                    subscription.queue_change(change)

    def _get_needed_mode(self, path: str) -> WatchMode:
        recursive = any(subscription.recursive for subscription in self._subscriptions_by_path[path])
        return WatchMode.PERSISTENT_RECURSIVE if recursive else WatchMode.PERSISTENT

    def _unsubscribe(self, subscription: Subscription) -> None:
        subscriptions = self._subscriptions_by_path.get(subscription.path, set())
        subscriptions.discard(subscription)
        if not subscriptions:
            self._subscriptions_by_path.pop(subscription.path, None)
            self._one_shot_watches.forget(subscription.path)
        self._schedule_update()

    def _on_state(self, state: str) -> None:
        self._server_mode_by_path.clear()
        self._one_shot_watches.clear()
        if state == KazooState.CONNECTED:
            self._schedule_update()

    # Resting

    def rest_busiest(self, missed_s: float) -> None:
        """Let the watches rest whose events have piled up. The connection calls this before it hangs up.

        All listeners then miss the changes of the last `missed_s`.
        """
        for subscription in chain.from_iterable(self._subscriptions_by_path.values()):
            subscription.missed_since = subscription.missed_since or time.monotonic() - missed_s
            subscription.pause.wake()

        now = asyncio.get_running_loop().time()
        self._last_rest_s = choose_pause_s(self._last_rest_s, now - self._last_rest_ends_at)
        self._last_rest_ends_at = now + self._last_rest_s
        for path in self._find_busiest():
            details = {"server": self._client.connection.address.server, "path": path, "seconds": self._last_rest_s}
            L.warning("Znodes change faster than zkdash can receive their watch events. Pausing.", struct_data=details)
            self._rest(path, self._last_rest_s)

    def _find_busiest(self) -> list[str]:
        count_by_watch: Counter[str] = Counter()
        for event_path, event_count in Counter(self._recent_event_paths).items():
            for path in (event_path, *ancestors(event_path)):
                mode = self._server_mode_by_path.get(path)
                if mode is WatchMode.PERSISTENT_RECURSIVE or (mode is not None and path == event_path):
                    count_by_watch[path] += event_count
        self._recent_event_paths.clear()

        min_count = MIN_BUSY_SHARE * max(count_by_watch.values(), default=0)
        return [path for path, event_count in count_by_watch.items() if event_count >= min_count]

    def _rest(self, path: str, duration_s: float) -> None:
        self._rest_ends_at_by_path[path] = asyncio.get_running_loop().time() + duration_s
        for subscription in self._subscriptions_by_path.get(path, ()):
            subscription.is_resting = True
            subscription.report_gap()
        if self._poll_timer is None:
            self._poll_timer = asyncio.get_running_loop().call_later(POLL_INTERVAL_S, self._poll_resting)

    def _poll_resting(self) -> None:
        """Make the listeners of resting watches read, and set those watches again whose rest is over."""
        now = asyncio.get_running_loop().time()
        for path, ends_at in list(self._rest_ends_at_by_path.items()):
            if now < ends_at:
                for subscription in self._subscriptions_by_path.get(path, ()):
                    subscription.report_gap()
            else:
                del self._rest_ends_at_by_path[path]
                self._schedule_update()

        self._poll_timer = None
        if self._rest_ends_at_by_path:
            self._poll_timer = asyncio.get_running_loop().call_later(POLL_INTERVAL_S, self._poll_resting)

    def _list_paths_to_watch(self) -> list[str]:
        return [path for path in self._subscriptions_by_path if path not in self._rest_ends_at_by_path]

    # Setting and removing watches on the server

    def _schedule_update(self) -> None:
        if self._client.connected and (self._update_task is None or self._update_task.done()):
            self._update_task = asyncio.get_running_loop().create_task(self._update_watches())

    async def _update_watches(self) -> None:
        while self._client.connected and (self._subscriptions_by_path or self._server_mode_by_path):
            connection_number = self._client.connection.connection_number
            features = await self._client.features.get()
            if not self._is_still_connected(connection_number):
                continue
            if self._kind_chosen_for_connection != connection_number:
                self._choose_watch_kind(
                    connection_number, persistent=features.persistent_watches, is_final=features.is_known
                )

            update = self._update_persistent_watches if self._uses_persistent_watches else self._rearm_one_shot_watch
            try:
                has_sent_request = await update(connection_number)
                if not has_sent_request:
                    return
            except UnimplementedError:
                self._client.features.note_unimplemented()
            except CONNECTION_ERRORS:
                continue  # the loop condition checks whether there is a new connection
            except ZookeeperError as error:
                await self._handle_refusal(error)

    async def _handle_refusal(self, error: ZookeeperError) -> None:
        # A server sends MarshallingError for any exception of its own, here UnsupportedOperationException.
        if isinstance(error, MarshallingError) and self._uses_persistent_watches:
            L.info("A server refuses persistent watches, so one-shot watches are used.")
            self._client.features.note_persistent_watches_refused()
            self._kind_chosen_for_connection = 0
            return

        _warn_of_refused_watch(error=repr(error))
        self._one_shot_watches.clear()
        await asyncio.sleep(RETRY_AFTER_REFUSAL_S)

    def _choose_watch_kind(self, connection_number: int, *, persistent: bool, is_final: bool) -> None:
        """Choose the kind of watches for a connection. One-shot watches do until the server's version is known.

        Persistent watches may replace one-shot watches, but never the reverse: servers before 3.9 keep only one mode
        for each path and connection.
        """
        self._uses_persistent_watches = persistent
        if persistent:
            self._one_shot_watches.clear()

        if self._choose_kind_timer is not None:
            self._choose_kind_timer.cancel()
        if is_final:
            self._kind_chosen_for_connection = connection_number
        else:
            self._choose_kind_timer = asyncio.get_running_loop().call_later(
                WATCH_KIND_CHECK_INTERVAL_S, self._schedule_update
            )

    async def _update_persistent_watches(self, connection_number: int) -> bool:
        """Send the next request to add or remove watches. Return False if there is nothing to do."""
        needed_modes = {path: self._get_needed_mode(path) for path in self._list_paths_to_watch()}
        for path, mode in self._server_mode_by_path.items():
            if needed_modes.get(path) is not mode:
                del self._server_mode_by_path[path]
                with contextlib.suppress(NoWatcherError):
                    await self._client.ask(RemoveWatches(path))
                return True

        missing_paths = [path for path in needed_modes if path not in self._server_mode_by_path]
        if not missing_paths:
            return False

        new_modes = {path: needed_modes[path] for path in take_paths_for_one_request(missing_paths)}
        await self._add_watches(new_modes)
        if self._is_still_connected(connection_number):
            self._server_mode_by_path.update(new_modes)
            for path in new_modes:
                for subscription in self._subscriptions_by_path.get(path, ()):
                    subscription.shallow = False
                    subscription.is_resting = False
                    subscription.report_gap()
        return True

    async def _add_watches(self, modes: dict[str, WatchMode]) -> None:
        if len(modes) == 1:
            [(path, mode)] = modes.items()
            await self._client.ask(AddWatch(path, mode))
            return

        persistent = tuple(path for path, mode in modes.items() if mode is WatchMode.PERSISTENT)
        recursive = tuple(path for path, mode in modes.items() if mode is WatchMode.PERSISTENT_RECURSIVE)
        await self._client.ask(SetWatches2(self._client.last_zxid, persistent, recursive))

    def _is_still_connected(self, connection_number: int) -> bool:
        """Return whether the connection is still the one with this serial number."""
        return bool(self._client.connected and self._client.connection.connection_number == connection_number)

    async def _rearm_one_shot_watch(self, connection_number: int) -> bool:
        path = next((path for path in self._list_paths_to_watch() if not self._one_shot_watches.is_armed(path)), None)
        if path is None:
            return False
        changes = await self._one_shot_watches.arm(path)
        if self._is_still_connected(connection_number):
            for subscription in self._subscriptions_by_path.get(path, ()):
                subscription.shallow = subscription.recursive
                subscription.is_resting = path in self._rest_ends_at_by_path
                for kind in changes:
                    subscription.queue_change(ZnodeChange(kind, path))
        return True


def take_paths_for_one_request(paths: list[str]) -> list[str]:
    """Return the first paths that fit into one request, but at least one."""
    request_bytes = 0
    for fitting_count, path in enumerate(paths):
        request_bytes += INT.size + len(path.encode())
        if request_bytes > MAX_REQUEST_BYTES and fitting_count:
            return paths[:fitting_count]
    return paths
