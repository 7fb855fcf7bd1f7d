"""One watched cluster: asab's ZooKeeperContainer with a read-only client and accurate states."""

from __future__ import annotations

import asyncio
import logging
import random
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, TypeVar, overload

import asab
import kazoo.exceptions
from kazoo.protocol.states import ZnodeStat
from kazoo.security import ACL

from zkdash.common.bus import Bus
from zkdash.common.clock import next_tick, now_ms
from zkdash.common.events import NO_ANSWER_S, Cause, Observation, State
from zkdash.common.log import NOTICE, get_logger
from zkdash.common.priority import TimeSlicedQueue
from zkdash.config.clusters import ClusterConfig, create_tls_context
from zkdash.config.container import read_container_config
from zkdash.zookeeper import (
    MAX_UNASKED_CHILDREN,
    ClusterUnavailable,
    InvalidPath,
    InvalidReply,
    WriteRefused,
    paths,
    protocol,
)
from zkdash.zookeeper.addresses import Address, server_name
from zkdash.zookeeper.admin import Members
from zkdash.zookeeper.asab_types import KazooWrapper, ZooKeeperContainer, ZooKeeperService
from zkdash.zookeeper.features import Features
from zkdash.zookeeper.read_only_client import LoopResult, ReadOnlyClient
from zkdash.zookeeper.reply_timeout import ReplyTimedOut, wait_for_reply
from zkdash.zookeeper.states import (
    NOT_CHECKED,
    ClusterStatus,
    Connected,
    ConnectionStatus,
    Dropped,
    NoAnswer,
    Signal,
    Started,
    Stopped,
    TimeoutPassed,
    Unreachable,
    WriteStatus,
    step,
)
from zkdash.zookeeper.topics import CLUSTER_NOTICE, REASON_CHANGED, TOPIC_OF_STATE, WRITES_CHECKED
from zkdash.zookeeper.watches import CONNECTION_ERRORS, MAX_QUEUED_CHANGES, Subscription
from zkdash.zookeeper.write_checks import MOVED_SESSION_TIMEOUT_S, CheckSession, WriteChecks

L = get_logger(__name__)
T = TypeVar("T")
READ_DEADLINE_S = 1.8
"""How long a server may be silent during a read. Pages then load within two seconds even if it's frozen."""
PATH_CHECK_INTERVAL_S = 15.0
"""How often to check that the configured path exists."""
PAUSE_CHECK_INTERVAL_S = 5.0
"""How often to check whether zkdash itself was paused. If a step takes more than twice this time, NO_ANSWER_S starts
again.
"""


class ClusterContainer(ZooKeeperContainer):
    """asab's container, adapted to watch clusters that zkdash must not change.

    It supports these parts of asab's API: `Path`, the reads of `ZooKeeper` and its `Client`, `is_connected()` and the
    three messages `ZooKeeperContainer.state/…!`. While a message is published, `observation` contains its details.
    Unlike asab's container, it creates no znodes, starts no thread, and reports LOST when the session timeout has
    passed.

    With a ClusterConfig, its owner starts and stops it, and all clusters share one `work_queue`. With the arguments of
    asab's container, it registers with the service, and starts and stops with the application. Then it raises
    ConfigError for invalid settings.
    """

    @overload
    def __init__(
        self, service: ZooKeeperService, config: ClusterConfig, work_queue: TimeSlicedQueue | None = None
    ) -> None: ...

    @overload
    def __init__(
        self,
        service: ZooKeeperService,
        config_section_name: str = "zookeeper",
        config: Mapping[str, object] | None = None,
        z_path: str | None = None,
    ) -> None: ...

    def __init__(self, service: ZooKeeperService, *arguments: Any, **options: Any) -> None:
        # asab's own __init__ would start a blocking KazooClient on a thread, so only its base class's is called.
        config = arguments[0] if arguments else options.get("config")
        if isinstance(config, ClusterConfig):
            self._init_for_zkdash(service, *arguments, **options)
        else:
            self._init_like_asab(service, *arguments, **options)

    def _init_for_zkdash(
        self, service: ZooKeeperService, config: ClusterConfig, work_queue: TimeSlicedQueue | None = None
    ) -> None:
        asab.Configurable.__init__(self, config_section_name=config.section or "zookeeper", config={})
        self._announces_start = True
        self._set_up(service, config, work_queue or TimeSlicedQueue(), asyncio.get_running_loop())

    def _init_like_asab(
        self,
        service: ZooKeeperService,
        config_section_name: str = "zookeeper",
        config: Mapping[str, object] | None = None,
        z_path: str | None = None,
    ) -> None:
        asab.Configurable.__init__(self, config_section_name=config_section_name, config=config)
        self._announces_start = False  # asab's container doesn't, so the application would take it for an outage
        loop = service.App.Loop  # it isn't running yet in an application's __init__
        self._set_up(service, read_container_config(config_section_name, self.Config, z_path), TimeSlicedQueue(), loop)

        service.Containers.append(self)
        loop.call_soon(self.start)

    def _set_up(
        self,
        service: ZooKeeperService,
        config: ClusterConfig,
        work_queue: TimeSlicedQueue,
        loop: asyncio.AbstractEventLoop,
    ) -> None:
        self.App = service.App
        self.bus = Bus(service.App.PubSub)
        self.ConfigSectionName = config.section
        self.ProactorService = service.ProactorService
        self.Advertisments: dict[str, object] = {}
        self.DataWatchers: set[object] = set()
        self.Path = config.path.lstrip("/")

        self.config = config
        self.name = config.name
        self.label = config.label or config.name
        self.observation: Observation | None = None
        self.members: Members | None = None
        """The cluster's servers; None until probes have found them."""
        self.has_worked = False
        """Whether zkdash was connected to one of the configured servers before it was started."""
        self.clusters_sharing_write_checks: Sequence[ClusterContainer] = (self,)
        """The clusters on this ensemble with the same credentials. The first connected one checks writes for all."""

        self._status: ConnectionStatus | None = None
        self._since = now_ms()
        self._state_since_monotonic = time.monotonic()

        self._session_timer: asyncio.TimerHandle | None = None
        self._no_answer_task: asyncio.Task[None] | None = None

        self._write_checks: WriteChecks | None = None
        self._next_path_check: asyncio.TimerHandle | None = None
        self._is_path_missing = False

        self.read_timeout_s = READ_DEADLINE_S
        self.max_unasked_children: float = MAX_UNASKED_CHILDREN
        self.work_queue = work_queue
        self.ZooKeeper = ReadOnlyWrapper(self, loop)
        self.connection = self.ZooKeeper.Client.connection

    def apply_if_only_label_changed(self, config: ClusterConfig) -> bool:
        """Apply the new configuration if only the label, tags or former names differ. Return whether it was."""
        if config == self.config or not self.config.is_watched_like(config):
            return False
        self.config = config
        self.label = config.label or config.name
        return True

    def apply_if_only_credentials_changed(self, config: ClusterConfig) -> None:
        """Take over new credentials without a change of the state, unless the connection differs otherwise."""
        updated = replace(self.config, auth=config.auth, sasl=config.sasl, observer_sasl=config.observer_sasl)
        if updated != self.config and updated.is_watched_like(config):
            self.config = updated
            self.connection.use_credentials(config.auth, config.sasl)

    # Lifecycle
    def start(self) -> None:
        """Start watching: report LOST (starting) and connect in the background. Further calls do nothing."""
        if self._write_checks is not None:
            return
        self._write_checks = WriteChecks(
            self.ZooKeeper.Client,
            sync_every_s=self.config.sync_every_s,
            commit_every_s=self.config.commit_every_s,
            on_status_changed=self._on_write_status,
            should_check=self._is_checking_writes,
        )
        self._apply_signal(Started())
        self.ZooKeeper.Client.start_async()

    def stop_watching(self) -> None:
        """Stop watching immediately. Report LOST (stopped) unless the state is already LOST; ignore later signals."""
        self._apply_signal(Stopped())
        self._cancel_timers()
        if self._next_path_check is not None:
            self._next_path_check.cancel()

    async def _stop(self) -> None:
        """Stop watching and close the session. asab calls this to stop a container."""
        self.stop_watching()
        if self._write_checks is not None:
            await self._write_checks.stop()
        await self.ZooKeeper.Client.close_async()

    @property
    def status(self) -> ClusterStatus:
        """The current status. Before `start()` it's LOST (starting)."""
        current = self._status or ConnectionStatus()
        path_is_missing = self._is_path_missing and current.state is State.CONNECTED
        return ClusterStatus(
            state=current.state,
            cause=current.cause,
            since=self._since,
            session_id=current.session_id,
            server=current.server,
            reason=current.reason,
            session_timeout_s=self.connection.session_timeout_s,
            missing_path=self.config.path if path_is_missing else "",
            diagnosis=current.diagnosis,
        )

    @property
    def session_addresses(self) -> list[Address]:
        """The servers with which zkdash currently has a session, either for write checks or for reading."""
        addresses = []
        if self._write_checks is not None:
            addresses += self._write_checks.addresses
        if self.is_connected() and self.connection.address is not None:
            addresses.append(self.connection.address)
        return addresses

    # From signals to messages
    #
    # The connection reports what happens to it as a signal. The state machine (states.py) turns that into observations,
    # and each of these is published on asab's PubSub. Open pages and the event log (timeline/service.py) subscribe.

    def queue_signal(self, signal: Signal) -> None:
        """Queue a signal from the session, so that signals from hundreds of clusters at once don't block other work."""
        self.work_queue.do(partial(self._apply_signal, signal))

    def _apply_signal(self, signal: Signal) -> None:
        previous = self._status
        if previous is not None and previous.cause is Cause.STOPPED:
            return  # the signal was queued before the cluster was stopped

        self._status, observations = step(previous, signal)
        for observation in observations:
            self._publish_observation(observation)
            if observation.to_state is not None:
                self._update_checks(is_connected=observation.to_state is State.CONNECTED)

        if observations:
            self._update_timers(signal)
        elif previous is not None and self._status is not None and previous.reason != self._status.reason:
            self.bus.publish(REASON_CHANGED, self)

    def _publish_observation(self, observation: Observation) -> None:
        """Add the cluster and the times to an observation, and announce it."""
        now = now_ms()
        now_monotonic = time.monotonic()
        previous_state_ms = round((now_monotonic - self._state_since_monotonic) * 1000)
        self.observation = replace(
            observation,
            cluster=self.name,
            at=now,
            lasted_ms=previous_state_ms if observation.from_state else None,
            subject=self._configured_servers if observation.cause is Cause.STARTING else "",
        )
        self._log_observation(observation)

        if observation.to_state is None:
            self.bus.publish(CLUSTER_NOTICE, self)
            return

        self._since = now
        self._state_since_monotonic = now_monotonic
        if observation.cause is not Cause.STARTING or self._announces_start:
            self.bus.publish(TOPIC_OF_STATE[observation.to_state], self)

    def _update_checks(self, *, is_connected: bool) -> None:
        """Resume or pause the checks of writes and of the configured path after a transition."""
        if self._write_checks is not None:
            self._write_checks.set_connected(is_connected)
            if is_connected:
                self._adopt_shared_write_status(self._write_checks)
        if is_connected and self.config.path != "/":
            self._check_path()

    def _adopt_shared_write_status(self, own_checks: WriteChecks) -> None:
        for cluster in self.clusters_sharing_write_checks:
            if cluster is not self and cluster.is_connected():
                own_checks.status = cluster.writes
                return

    @property
    def _configured_servers(self) -> str:
        return ", ".join(server_name(host, port) for host, port in self.config.servers)

    def _log_observation(self, observation: Observation) -> None:
        if observation.cause in (Cause.STARTING, Cause.STOPPED):  # LOST would sound like an outage
            is_starting = observation.cause is Cause.STARTING
            message = "Connecting to the cluster." if is_starting else "Disconnecting from the cluster."
            L.log(NOTICE, message, struct_data={"cluster": self.name, "servers": self._configured_servers})
            return

        level = NOTICE if observation.to_state is State.CONNECTED else logging.WARNING
        details = {
            "cluster": self.name,
            "state": str(observation.to_state or self.status.state),
            "cause": str(observation.cause),
            "reason": observation.reason,
        }
        L.log(level, "Cluster state.", struct_data=details)

    # The configured path

    def _check_path(self) -> None:
        """Check now and then regularly, while connected, whether the configured path exists.

        This works without read permission.
        """
        if self._next_path_check is not None:
            self._next_path_check.cancel()
        if not self.is_connected():
            return

        loop = asyncio.get_running_loop()
        delay_s = PATH_CHECK_INTERVAL_S * random.uniform(0.8, 1.0)  # noqa: S311 - spreads the checks of many clusters
        self._next_path_check = loop.call_at(next_tick(loop.time() + delay_s), self._check_path)
        self.ZooKeeper.Client.exists_async(self.config.path).rawlink(self._on_path_checked)

    def _on_path_checked(self, answer: LoopResult) -> None:
        is_refused = isinstance(answer.exception, kazoo.exceptions.NoAuthError)
        if answer.exception is not None and not is_refused:
            return  # the connection broke

        is_missing = answer.value is None and not is_refused
        if is_missing != self._is_path_missing:
            self._is_path_missing = is_missing
            self.bus.publish(REASON_CHANGED, self)

    # Write checks

    @property
    def writes(self) -> WriteStatus:
        """Whether the cluster accepts writes."""
        return NOT_CHECKED if self._write_checks is None else self._write_checks.status

    def _is_checking_writes(self) -> bool:
        """Return whether this is the first connected cluster among those that share write checks."""
        if not self.is_connected():
            return False
        connected = (cluster for cluster in self.clusters_sharing_write_checks if cluster.is_connected())
        return next(connected, self) is self

    def _on_write_status(self, writes: WriteStatus) -> None:
        """Publish the new status, which is that of all connected clusters if this one checks writes for them."""
        if self._status is None or self._status.cause is Cause.STOPPED:
            return

        if self._is_checking_writes():
            clusters = [cluster for cluster in self.clusters_sharing_write_checks if cluster.is_connected()]
        else:
            clusters = [self]

        for cluster in clusters:
            if cluster._write_checks is not None:
                cluster._write_checks.status = writes
        self.bus.publish(WRITES_CHECKED, [cluster.name for cluster in clusters], writes)

    # Timers that run while there is no connection

    def _update_timers(self, signal: Signal) -> None:
        if isinstance(signal, Connected):
            self._cancel_timers()
        elif isinstance(signal, (Started, Dropped, Unreachable)):  # no Dropped comes first if zkdash itself hung up
            self._cancel_timers()
            loop = asyncio.get_running_loop()
            self._session_timer = loop.call_later(self.connection.session_timeout_s, self._on_session_timer)
            self._no_answer_task = loop.create_task(
                self._wait_and_report_no_answer(), name="zkdash: wait for an answer"
            )

    async def _wait_and_report_no_answer(self) -> None:
        """Report an outage after NO_ANSWER_S without a connection, not counting time when zkdash itself was paused."""
        silent_s = 0.0
        while silent_s < NO_ANSWER_S:
            started_at = time.monotonic()
            await asyncio.sleep(PAUSE_CHECK_INTERVAL_S)
            was_paused = time.monotonic() - started_at > 2 * PAUSE_CHECK_INTERVAL_S
            silent_s = 0.0 if was_paused else silent_s + PAUSE_CHECK_INTERVAL_S

        self._no_answer_task = None
        self.work_queue.do(self._report_no_answer)

    def _report_no_answer(self) -> None:
        if self._no_answer_task is None:  # otherwise another outage has started in the meantime
            self._apply_signal(NoAnswer())

    def _on_session_timer(self) -> None:
        self._session_timer = None
        self.work_queue.do(self._report_session_timeout)

    def _report_session_timeout(self) -> None:
        if self._session_timer is not None:
            return  # another outage has started since the timer fired
        if not self.is_connected():
            self.connection.is_session_overdue = True
        self._apply_signal(TimeoutPassed())

    def _cancel_timers(self) -> None:
        if self._session_timer is not None:
            self._session_timer.cancel()
            self._session_timer = None
        if self._no_answer_task is not None:
            self._no_answer_task.cancel()
            self._no_answer_task = None

    async def can_move_to(self, address: Address) -> bool | None:
        """Return whether the server at `address` accepts a session of the connected server; None if it can't be tested.

        This is tested with a temporary session.
        """
        current_address = self.connection.address
        if current_address is None or not self.is_connected():
            return None
        return await CheckSession(self.ZooKeeper.Client, MOVED_SESSION_TIMEOUT_S).can_move(current_address, address)

    async def read_at(self, address: Address, server_path: str) -> bytes | None:
        """Return a znode's value as another member serves it, or None. It's read with a temporary session."""
        current_address = self.connection.address
        if current_address is None or not self.is_connected():
            return None
        session = CheckSession(self.ZooKeeper.Client, MOVED_SESSION_TIMEOUT_S)
        return await session.read_after_move(server_path, current_address, address)

    # Reading (paths are relative to the cluster's configured path)

    async def data(self, path: str) -> tuple[bytes | None, ZnodeStat]:
        """Return a znode's value (None: it has none) and stat. Errors as in `_await_reply`."""
        value, stat = await self._await_reply(self.ZooKeeper.Client.get_async(self._to_server_path(path)))
        return value, stat

    async def children(self, path: str) -> tuple[list[str], ZnodeStat]:
        """Return the names of all of a znode's children, unordered, and its stat. Errors as in `_await_reply`."""
        frame, offset = await self._await_reply(
            self.ZooKeeper.Client.ask(protocol.build_get_children_request(self._to_server_path(path)))
        )
        is_long = len(frame) >= protocol.MAX_PARSED_ON_LOOP_BYTES
        return await self._parse_reply(lambda: protocol.read_children(frame, offset), on_thread=is_long)

    async def stat(self, path: str) -> ZnodeStat | None:
        """Return a znode's stat, or None if it doesn't exist. Errors as in `_await_reply`."""
        return await self._await_reply(self.ZooKeeper.Client.exists_async(self._to_server_path(path)))

    async def acl(self, path: str) -> tuple[list[ACL], ZnodeStat]:
        """Return a znode's ACL and stat. Errors as in `_await_reply`."""
        acls, stat = await self._await_reply(self.ZooKeeper.Client.get_acls_async(self._to_server_path(path)))
        return acls, stat

    def _to_server_path(self, path: str) -> str:
        """Return the path on the server. Raises InvalidPath, and ClusterUnavailable if there is no connection, so that
        requests don't queue up.
        """
        server_path = paths.server_path(self.config.path, paths.check(path))
        if not self.is_connected():
            raise self._unavailable_error()
        return server_path

    async def _await_reply(self, reply: Awaitable[T], *, patient: bool = False) -> T:
        """Wait for the answer until the server has been silent for `read_timeout_s`, or if `patient`, through stalls.

        Raises ClusterUnavailable, kazoo's NoNodeError and NoAuthError, and InvalidPath for a path that the server
        rejects.
        """
        try:
            return await wait_for_reply(self.connection, reply, None if patient else self.read_timeout_s)
        except ReplyTimedOut as error:
            raise self._unavailable_error(str(error), stalled_s=error.duration_s) from None
        except (*CONNECTION_ERRORS, kazoo.exceptions.OperationTimeoutError):
            raise self._unavailable_error() from None
        except InvalidReply as error:
            raise self._unavailable_error(f"the server sent an invalid reply: {error}") from None
        except kazoo.exceptions.BadArgumentsError:
            raise InvalidPath("ZooKeeper rejected this path") from None

    async def _parse_reply(self, parse: Callable[[], T], *, on_thread: bool) -> T:
        """Parse a reply. If it's invalid, reconnect and raise ClusterUnavailable."""
        try:
            return await asyncio.to_thread(parse) if on_thread else parse()
        except InvalidReply as error:
            self.connection.drop_after_invalid_reply(str(error))
            raise self._unavailable_error(f"the server sent an invalid reply: {error}") from None

    def _unavailable_error(self, reason: str = "", *, stalled_s: float | None = None) -> ClusterUnavailable:
        status = self.status
        failing_since = now_ms() - round(1000 * (stalled_s or 0))
        return ClusterUnavailable(
            cluster=self.name,
            state=status.state,
            since=failing_since if status.state is State.CONNECTED else status.since,
            reason=reason or status.reason,
            starting=status.cause is Cause.STARTING,
            timed_out=stalled_s is not None,
            label=self.label,
        )

    def advertise(self, data: object, path: str) -> None:
        raise WriteRefused("advertise()")


def watch(
    container: ClusterContainer, path: str, *, recursive: bool = False, most_waiting: int = MAX_QUEUED_CHANGES
) -> Subscription:
    """Subscribe to changes of `path`, even if the cluster isn't connected. Paths are relative to the cluster's path.

    Raises InvalidPath.
    """
    chroot = container.config.path
    server_path = paths.server_path(chroot, paths.check(path))
    return container.ZooKeeper.Client.watches.subscribe(
        server_path, recursive=recursive, chroot=chroot, max_queued_changes=most_waiting
    )


async def fetch_features(container: ClusterContainer) -> Features:
    """Return the features of the server to which a cluster is connected; UNKNOWN without a connection."""
    features: Features = await container.ZooKeeper.Client.features.get()
    return features


class ReadOnlyWrapper(KazooWrapper):
    """asab's `container.ZooKeeper`: its `Client` is read-only, and its writing methods raise an error."""

    def __init__(self, container: ClusterContainer, loop: asyncio.AbstractEventLoop) -> None:
        config = container.config
        self.App = container.App
        self.ProactorService = container.ProactorService
        tls = config.tls
        self.Client = ReadOnlyClient(
            ",".join(server_name(host, port) for host, port in config.servers),
            session_timeout_s=config.session_timeout_s,
            listener=container.queue_signal,
            auth=config.auth,
            sasl=config.sasl,
            tls=(lambda: create_tls_context(tls)) if tls is not None else None,
            work_queue=container.work_queue,
            loop=loop,
        )

    async def _refuse(self, *args: Any, **kwargs: Any) -> None:
        raise WriteRefused("a write")

    ensure_path = set_data = delete = create = upsert = _refuse
