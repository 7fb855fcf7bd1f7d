"""Keep a ZooKeeper session open on the event loop, without kazoo's connection thread.

It replaces kazoo.protocol.connection.ConnectionHandler and keeps kazoo's parts that need no thread: the
protocol's records, the matching of replies to requests, and the client's states. It tries every server in turn,
resolves names again in each round, and pauses only briefly between rounds, so that a recovery is noticed quickly.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import math
import random
import struct
import time
from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field, replace
from types import SimpleNamespace
from typing import Any

from cachetools import TLRUCache
from kazoo.exceptions import AuthFailedError, ConnectionLoss, SessionExpiredError
from kazoo.protocol.connection import PING_XID, WATCH_XID, ConnectionHandler
from kazoo.protocol.serialization import CloseInstance, PingInstance, ReplyHeader, Watch
from kazoo.protocol.states import KeeperState

from zkdash.common.clock import TICK_S
from zkdash.common.events import Diagnosis
from zkdash.common.log import get_logger
from zkdash.common.priority import TimeSlicedQueue
from zkdash.common.tasks import cancel
from zkdash.config.clusters import SaslConfig
from zkdash.zookeeper import InvalidReply, ReplyTooLarge
from zkdash.zookeeper.addresses import KNOWN_HOST_TIMEOUT_S, Address, resolve, server_name
from zkdash.zookeeper.admin import CommandError, FailureReason, TlsFailed, four_letter, is_clickhouse_keeper
from zkdash.zookeeper.admin.stats import ServerStats, parse_srvr
from zkdash.zookeeper.frames import MAX_FRAME_BYTES, Frames
from zkdash.zookeeper.handshake import (
    ConnectFailed,
    Credentials,
    Explanation,
    describe_network_error,
    explain_tls_mismatch,
    has_tls_mismatch,
    identify_other_service,
    open_session,
)
from zkdash.zookeeper.protocol import NO_SESSION_PASSWORD, NOT_SERVING_ERRORS, get_epoch
from zkdash.zookeeper.request_window import RequestWindow
from zkdash.zookeeper.states import AuthFailed, Connected, Dropped, Expired, Signal, SwitchedServer, Unreachable
from zkdash.zookeeper.watch_backlog import WatchBacklog

L = get_logger(__name__)
AUTH_RETRY_DELAY_S = 30.0
"""How often rejected credentials are tried again, in case somebody has changed them on the server."""
STABLE_CONNECTION_S = 5.0
"""After a connection has lasted this long, the delay between attempts is reset."""
MAX_ATTEMPT_TIMEOUT_S = 5.0
MIN_ATTEMPT_TIMEOUT_S = 1.0
OTHER_ENSEMBLE_REASON = "belongs to another ensemble"
CLOSES_EVERYTHING_REASON = (
    "is closing every new connection: it has too many from this host (maxClientCnxns), "
    "or it's a proxy in front of a server that is down"
)
CLOSES_EVERYTHING_WITH_TLS_REASON = (
    "is closing every new connection: it requires a client certificate that it trusts, has too many connections from "
    "this host, or is a proxy in front of a server that is down"
)
"""A server that rejects a client may hang up before its TLS alert can be read."""


@dataclass(frozen=True, slots=True, order=True)
class Failure:
    """Why an attempt has failed. Of those at a server's addresses, the greatest is reported."""

    is_informative: bool
    is_ipv4: bool
    reason: str
    diagnosis: Diagnosis | None = field(default=None, compare=False)


Failures = dict[str, Failure]
"""The failure of each server, by its name."""


def _get_explanation_expiry(_key: object, explanation: Explanation | None, now: float) -> float:
    return now + (EXPLANATION_TTL_S if explanation else NO_EXPLANATION_TTL_S)


MAX_XID = 0x7FFFFFFF
MAX_BACKOFF_DOUBLINGS = 10
MAX_TIMER_DELAY_S = 0.25
EXPLANATION_TTL_S = 30.0
"""How often the reason why a server hangs up is checked again."""
NO_EXPLANATION_TTL_S = 3.0
"""How often it's checked as long as it isn't known, for example because the server answered too late."""
CONFIGURED_SERVERS_TIMEOUT_SHARE = 0.25
"""The share of the session timeout that is spent on the configured servers if there are others to try."""
FIRST_RETRY_DELAY_S = 0.1
MAX_RETRY_DELAY_S = 2.0
LONG_OUTAGE_S = 60.0
LONG_OUTAGE_MAX_RETRY_DELAY_S = 5.0


class LoopConnection(ConnectionHandler):  # type: ignore[misc]  # kazoo has no types
    """Keeps the session of a `ReadOnlyClient` open, on any server of the ensemble."""

    def __init__(
        self, client: Any, credentials: Credentials, *, listener: Callable[[Signal], None], work_queue: TimeSlicedQueue
    ) -> None:
        super().__init__(client, retry_sleeper=None, logger=logging.getLogger(__name__))
        self._loop: asyncio.AbstractEventLoop = client.loop
        self._on_signal = listener
        self._work_queue = work_queue
        self.credentials = credentials
        self._credentials_changed = asyncio.Event()
        """Set if they have changed since the last attempt to connect began."""
        self._has_outdated_identity = False
        """Whether the current connection has other permissions than the credentials would give it."""
        self._task: asyncio.Task[None] | None = None
        self._write_sock: SimpleNamespace | None = None
        """Stands for the socket that wakes the writer thread of kazoo's client."""

        self._frames: Frames | None = None
        self.is_session_open = False
        self.connection_number = 0
        """The number of connections that have had a session so far."""
        self.address: Address | None = None
        """The server of the current or last session."""
        self.addresses: set[Address] = set()
        """All addresses that have ever accepted a session."""
        self.window = RequestWindow(lambda: len(client._pending))  # kazoo replaces that list for a new session

        self._backlog = WatchBacklog(self._loop.time())
        self._has_left_backlog = False
        """Whether the current connection was dropped, so that its server frees the watch events that it had queued."""
        self._drop_reason = ""
        self._last_server_fell_silent = False
        """Whether the last connection ended because its server stopped responding."""
        self._silent_servers: dict[Address, Failure] = {}
        """The servers that timed out in the last round."""
        self._heartbeat = Heartbeat(self._send_ping, self._on_silence, self._loop)

        self.negotiated_timeout_s = 0.0
        self.is_session_overdue = False
        """Whether the old session must have expired by now. Servers may hang up instead of confirming that, so some of
        the next attempts request a new session.
        """
        self._addresses_needing_new_session: set[Address] = set()
        """Servers that may not know the session, so that the next attempt there requests a new one."""
        self._left_other_ensemble = False
        """Whether the last session belongs to another ensemble, so that the next attempts request a new one."""

        self.avoided: frozenset[tuple[str, int]] = frozenset()
        """The addresses (ip, port) of servers that don't belong to the ensemble."""
        self.others: tuple[Address, ...] = ()
        """Members of the ensemble that aren't in the configuration. They are tried after all configured servers."""
        self.check_session_ids: deque[int] = deque(maxlen=32)
        """The last sessions that checks have opened (unsigned). They expire if their server fails before the close."""
        self.private_address: Address | None = None
        """If set, the client talks only through its private socket, and never looks for servers."""
        self._explanation_cache: TLRUCache[tuple[Address, bool], Explanation | None] = TLRUCache(
            math.inf, _get_explanation_expiry
        )
        """The results of investigating failures, by address and whether the server had hung up."""

    @property
    def session_timeout_s(self) -> float:
        """The negotiated session timeout; before the first session, the requested one."""
        return self.negotiated_timeout_s or float(self.client._session_timeout) / 1000.0

    # Lifecycle

    def start(self) -> None:
        # kazoo's client announces each queued request by writing to this socket. Send the request right away instead.
        self._write_sock = SimpleNamespace(send=lambda _: self._send_queued())
        self.connection_closed.clear()
        self.connection_stopped.clear()
        self._task = self._loop.create_task(self._run())

    def stop(self, timeout: float | None = None) -> bool:
        return self._task is None

    def close(self) -> None:
        self.connection_closed.set()

    async def aclose(self, timeout_s: float) -> None:
        """Close the session and wait for the answer for up to `timeout_s`; then disconnect."""
        task = self._task
        if task is None:
            return
        self._task = None

        if self.is_session_open:
            self._send(self._take_next_xid(), CloseInstance, result=None)
            await asyncio.wait({task}, timeout=timeout_s)
        await cancel(task)

    def use_credentials(self, auth: tuple[tuple[str, str], ...], sasl: SaslConfig | None) -> None:
        """Sign in with these credentials from now on. If the old ones were rejected, try again at once.

        Permissions belong to a connection, so the session moves to a new one if they may differ. A new SASL password
        alone changes none, and the servers may not know it yet, so it waits for the next connection.
        """
        old_sasl = self.credentials.sasl
        has_other_sasl_user = (sasl and sasl.username) != (old_sasl and old_sasl.username)
        if set(auth) != self.client.auth_data or has_other_sasl_user:
            self._has_outdated_identity = True

        self.client.auth_data.clear()  # the sessions of write checks share this set
        self.client.auth_data.update(auth)
        self.credentials = replace(self.credentials, sasl=sasl)
        self._credentials_changed.set()
        self._reconnect_if_identity_is_outdated()

    def _reconnect_if_identity_is_outdated(self) -> None:
        if self.is_session_open and self._has_outdated_identity:
            self._drop_connection("the credentials have changed")

    async def _run(self) -> None:
        failed_rounds = 0
        failing_since = time.monotonic()
        try:
            while not self.client._stopped.is_set():
                round_started_at = time.monotonic()
                try:
                    was_connected = await self._try_all_servers()
                except Exception:
                    L.exception("Connecting to a cluster failed.", struct_data={"servers": str(self.client.hosts)})
                    was_connected = False

                was_stable = time.monotonic() - round_started_at > STABLE_CONNECTION_S
                if was_connected and (was_stable or self._credentials_changed.is_set()):
                    failed_rounds = 0
                if was_connected:
                    failing_since = time.monotonic()

                await asyncio.sleep(choose_retry_delay_s(failed_rounds, time.monotonic() - failing_since))
                failed_rounds += 1
        finally:
            self._write_sock = None
            self.connection_stopped.set()
            self.client._session_callback(KeeperState.CLOSED)

    async def _try_all_servers(self) -> bool:
        """Try each address until one accepts a session.

        Return True once that connection has ended, or False if no server accepted a session.
        """
        if self.private_address is not None:
            await self._use_private_socket(self.private_address)
            return True

        failures: Failures = {}
        if await self._try_configured_servers(failures):
            return True
        if await self._try_other_members():
            return True

        self._on_signal(_to_unreachable_signal(failures))
        return False

    async def _use_private_socket(self, address: Address) -> None:
        """Keep a session until the socket is closed, and then stop, because it can't be connected again."""
        try:
            frames = await self._connect(address, self.session_timeout_s)
            await self._process_replies(frames)
        except ConnectFailed as error:
            self._on_signal(Unreachable(str(error)))
        finally:
            self._hang_up()
            self.client._stopped.set()

    async def _try_configured_servers(self, failures: Failures) -> bool:
        silent_in_last_round = self._silent_servers
        self._silent_servers = {}
        servers = self._order_servers(silent_in_last_round)

        # A lookup that takes long continues while the other servers are tried.
        first_lookup_timeout_s = KNOWN_HOST_TIMEOUT_S if len(servers) > 1 else MAX_ATTEMPT_TIMEOUT_S
        queue = deque((host, port, first_lookup_timeout_s) for host, port in servers)
        while queue:
            host, port, lookup_timeout_s = queue.popleft()
            try:
                addresses = await resolve(host, port, lookup_timeout_s)
            except OSError as error:
                if isinstance(error, TimeoutError) and lookup_timeout_s < MAX_ATTEMPT_TIMEOUT_S:
                    queue.append((host, port, MAX_ATTEMPT_TIMEOUT_S))
                else:
                    failures[server_name(host, port)] = Failure(
                        is_informative=False, is_ipv4=False, reason=str(error), diagnosis=Diagnosis.NAME_NOT_FOUND
                    )
                continue

            # One name may stand for all servers, as that of a headless service in Kubernetes does.
            timeout_s = self._compute_attempt_timeout_s(max(len(servers), len(addresses)))
            for address in sorted(addresses, key=lambda address: address in silent_in_last_round):
                if self.is_avoided(address):
                    failures[address.server] = Failure(is_informative=True, is_ipv4=False, reason=OTHER_ENSEMBLE_REASON)
                elif await self._try_server_then_previous(
                    address, timeout_s, failures, silent_in_last_round.get(address)
                ):
                    return True
        return False

    def _order_servers(self, silent_addresses: Iterable[Address]) -> list[tuple[str, int]]:
        """Shuffle the configured servers, but put the one that was just lost last, and then those that timed out."""
        silent_servers = {(address.host, address.port) for address in silent_addresses}
        last_server = None if self.address is None else (self.address.host, self.address.port)

        servers = list(self.client.hosts)
        random.shuffle(servers)
        return sorted(servers, key=lambda server: (server in silent_servers, server == last_server))

    async def _try_other_members(self) -> bool:
        timeout_s = self._compute_attempt_timeout_s(len(self.client.hosts))
        for address in random.sample(self.others, len(self.others)):
            if not self.is_avoided(address) and await self._try_server(address, timeout_s, failures={}):
                return True
        return False

    def _compute_attempt_timeout_s(self, server_count: int) -> float:
        """Return how long to wait for one of so many servers."""
        # When a silent server is dropped, a third of the session timeout is left to continue the session elsewhere.
        share = CONFIGURED_SERVERS_TIMEOUT_SHARE if self.others else 1.0
        timeout_s = self.session_timeout_s * share / server_count
        return min(MAX_ATTEMPT_TIMEOUT_S, max(MIN_ATTEMPT_TIMEOUT_S, timeout_s))

    async def _try_server_then_previous(
        self, address: Address, timeout_s: float, failures: Failures, earlier_timeout_failure: Failure | None
    ) -> bool:
        """Try one server. If it times out, also try the last one that served, which may have restarted by now.

        `earlier_timeout_failure` is this server's failure if it timed out in the last round. It then gets less time.
        """
        if len(self.client.hosts) <= 1:
            earlier_timeout_failure = None  # it keeps no other server waiting
        if earlier_timeout_failure is not None:
            timeout_s = MIN_ATTEMPT_TIMEOUT_S

        if await self._try_server(address, timeout_s, failures):
            return True
        has_timed_out = address in self._silent_servers
        if not has_timed_out:
            return False

        if earlier_timeout_failure is not None:
            failures[address.server] = earlier_timeout_failure
            del self._silent_servers[address]  # it gets the full timeout again in the next round

        previous_address = self.address
        if previous_address is None or previous_address == address or self._last_server_fell_silent:
            return False
        if (previous_address.host, previous_address.port) not in self.client.hosts or self.is_avoided(previous_address):
            return False
        return await self._try_server(previous_address, MIN_ATTEMPT_TIMEOUT_S, failures)

    async def _try_server(self, address: Address, timeout_s: float, failures: Failures) -> bool:
        """Try one server, and stay connected if it accepts a session.

        Return True after the connection has ended, or if the server reported an expired session or bad credentials.
        """
        await self._work_queue.wait_for_turn()
        try:
            frames = await self._connect(address, timeout_s)
            await self._process_replies(frames)
        except ConnectFailed as error:
            if address not in self.others:
                await self._record_failure(address, error, failures)
                await self._choose_next_session(address, error)
            return False
        except SessionExpiredError:
            # Another server refuses a local session at once (localSessionsEnabled). That's no loss.
            has_expired = self._heartbeat.silence_s() >= self.negotiated_timeout_s
            self.client._session_callback(KeeperState.EXPIRED_SESSION)
            self._on_signal(Expired(address.server) if has_expired else SwitchedServer())
        except AuthFailedError as error:
            reason = str(error) or f"{address.server} refused the credentials"
            self.client._session_callback(KeeperState.AUTH_FAILED)
            self._on_signal(AuthFailed(reason))
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(AUTH_RETRY_DELAY_S):
                    await self._credentials_changed.wait()
        finally:
            self._hang_up()
        return True

    # After a failed attempt

    async def _record_failure(self, address: Address, error: ConnectFailed, failures: Failures) -> None:
        better_explanation = await self._investigate_failure(address, error)
        explanation = better_explanation or Explanation(str(error), error.diagnosis)

        reason = explanation.text
        if address.lookup_error:
            reason = f"{address.lookup_error}; at its last known address {address.ip}: {reason}"
        failure = Failure(
            is_informative=error.got_answer or better_explanation is not None,
            is_ipv4=not address.is_ipv6,
            reason=reason,
            diagnosis=explanation.diagnosis,
        )

        failures[address.server] = max(failure, failures.get(address.server, failure))
        if error.timed_out:
            self._silent_servers[address] = failures[address.server]

    async def _choose_next_session(self, address: Address, error: ConnectFailed) -> None:
        """Decide whether the next attempt at this address continues the session or requests a new one.

        A server whose data was reset always hangs up on our old session, but so does one that isn't serving yet. If we
        can't tell which it is, every other attempt requests a new session once the old one is overdue.
        """
        refused_old_session = error.hung_up and address not in self._addresses_needing_new_session
        if refused_old_session and (self.is_session_overdue or await self._was_ensemble_recreated(address)):
            self._addresses_needing_new_session.add(address)
        else:
            self._addresses_needing_new_session.discard(address)

    async def _was_ensemble_recreated(self, address: Address) -> bool:
        """Return whether the ensemble was recreated, so that its last transaction is older than the last one we saw.

        Only a leader or standalone server can prove that, because a follower is an epoch behind until the first
        transaction after an election.
        """
        if not self.client.last_zxid:
            return False
        stats = await self._ask_srvr(address)
        if not isinstance(stats, ServerStats) or stats.zxid is None:
            return False

        last_seen_zxid = int(self.client.last_zxid)
        if stats.state == "standalone":
            return stats.zxid < last_seen_zxid
        has_older_epoch = get_epoch(stats.zxid) < get_epoch(last_seen_zxid)
        return stats.state == "leader" and has_older_epoch

    async def _investigate_failure(self, address: Address, error: ConnectFailed) -> Explanation | None:
        """Look for a better explanation of a failed attempt than its error; None if there is none.

        If the server hung up, this checks what it expects. Before the first session, it also checks whether something
        other than ZooKeeper is listening.
        """
        had_session = self.connection_number > 0
        if had_session and not self.is_session_overdue:
            return None  # the time is needed to continue the session on another server

        # Services other than ZooKeeper often just don't answer its handshake.
        may_be_other_service = error.timed_out and not had_session and self.credentials.tls is None
        if not error.hung_up and not may_be_other_service:
            return None

        with contextlib.suppress(KeyError):
            return self._explanation_cache[address, error.hung_up]

        if error.hung_up:
            explanation = await self._explain_hang_up(address, error)
        else:
            explanation = await identify_other_service(address)
        self._explanation_cache[address, error.hung_up] = explanation
        return explanation

    async def _explain_hang_up(self, address: Address, error: ConnectFailed) -> Explanation | None:
        uses_tls = self.credentials.tls is not None
        if not uses_tls or error.during_tls_handshake:  # otherwise, both sides use TLS
            is_mismatch = await has_tls_mismatch(address, uses_tls=uses_tls)
            if is_mismatch is None:
                return None
            if is_mismatch:
                return explain_tls_mismatch(uses_tls=uses_tls)

        match await self._ask_srvr(address):
            case TlsFailed() as failure:
                return Explanation(failure.reason, failure.diagnosis)
            case CommandError(kind=FailureReason.HUNG_UP):
                reason = CLOSES_EVERYTHING_WITH_TLS_REASON if uses_tls else CLOSES_EVERYTHING_REASON
                return Explanation(reason, Diagnosis.CLOSES_CONNECTIONS)
        return None

    async def _ask_srvr(self, address: Address) -> ServerStats | CommandError | None:
        """Return the parsed answer to `srvr`, None if it's invalid or late, or why the command has failed."""
        tls = self.credentials.tls
        try:
            async with asyncio.timeout(MIN_ATTEMPT_TIMEOUT_S):
                answer = await four_letter.ask(address.ip, address.port, "srvr", tls=tls, host=address.host)
        except CommandError as failure:
            return failure
        except TimeoutError:
            return None
        return parse_srvr(answer)

    # Opening a session

    async def _connect(self, address: Address, timeout_s: float) -> Frames:
        """Open a session with the server at `address`. Raises ConnectFailed, SessionExpiredError, AuthFailedError."""
        client = self.client
        if client._state != KeeperState.CONNECTING:
            client._session_callback(KeeperState.CONNECTING)
        self._xid = 0
        self._backlog = WatchBacklog(self._loop.time())
        self._has_left_backlog = False
        self._credentials_changed.clear()
        self._has_outdated_identity = False

        wants_new_session = self._left_other_ensemble or address in self._addresses_needing_new_session
        # A server that isn't in the configuration must prove that it belongs to the ensemble by knowing our session.
        requests_new_session = wants_new_session and address not in self.others
        continued_id = None if requests_new_session else client._session_id
        frames, reply = await open_session(
            client, address, self.credentials, timeout_s, self._create_frames, new_session=requests_new_session
        )
        was_replaced = continued_id and reply.session_id != continued_id
        if was_replaced and await self._is_replacement_harmless(address, reply.passwd):
            self._on_signal(SwitchedServer())

        self._left_other_ensemble = False
        self._addresses_needing_new_session = set()
        self._explanation_cache.clear()
        self._last_server_fell_silent = False
        self.is_session_overdue = False

        self.negotiated_timeout_s = round(reply.time_out / 1000, 2)  # without OWN_MS
        self.address = address
        self.addresses.add(address)
        self.connection_number += 1
        self.is_session_open = True
        self._heartbeat.start(self.negotiated_timeout_s)

        client._session_callback(KeeperState.CONNECTED)
        self._on_signal(Connected(reply.session_id, address.server))
        self._send_queued()
        # The servers to avoid and the credentials may have changed while the session was being opened.
        self.avoid(self.avoided)
        self._reconnect_if_identity_is_outdated()
        return frames

    async def _is_replacement_harmless(self, address: Address, new_password: bytes) -> bool:
        """Return whether a server has only replaced the session because it's a ClickHouse Keeper, which continues none.

        It's a loss on any other server, and if the session has ended because no server responded for its timeout.
        """
        if self._last_server_fell_silent and self._heartbeat.silence_s() >= self.negotiated_timeout_s:
            return False
        if new_password == NO_SESSION_PASSWORD:
            return True  # Keeper has no use for one. This shows even if its four-letter commands are switched off
        stats = await self._ask_srvr(address)
        return isinstance(stats, ServerStats) and is_clickhouse_keeper(stats.version)

    def _create_frames(self) -> Frames:
        self._frames = Frames(self._heartbeat.note_data_received)
        return self._frames

    # Serving a session

    async def _process_replies(self, frames: Frames) -> None:
        """Process replies until the connection ends, and report the reason to the listener."""
        self._drop_reason = ""
        client = self.client
        try:
            await frames.deliver_until_closed(self._dispatch_reply, self._skip_too_long_reply)
        except asyncio.IncompleteReadError:
            reason = self._drop_reason or "closed by server"
        except OSError as error:
            reason = self._drop_reason or describe_network_error(error)
        except Exception as error:  # nothing that a server sends may affect more than its own connection
            L.warning("A server's reply could not be read.", struct_data={"error": repr(error)}, exc_info=True)
            reason = f"the server sent an invalid reply ({type(error).__name__})"

        self.is_session_open = False
        await self._work_queue.wait_for_turn()
        if client._stopped.is_set():
            return
        client._session_callback(KeeperState.CONNECTING)
        left_on_purpose = self._left_other_ensemble or self._has_outdated_identity or self._has_left_backlog
        self._on_signal(SwitchedServer() if left_on_purpose else Dropped(reason))

    def _dispatch_reply(self, frame: bytes) -> None:
        header, offset = ReplyHeader.deserialize(frame, 0)
        if header.err in NOT_SERVING_ERRORS:
            self._drop_reason = "the server stopped serving requests"
            raise ConnectionAbortedError
        if header.xid == WATCH_XID:
            event, _ = Watch.deserialize(frame, offset)
            self.client.watches.on_event(event)
            self._read_watch_event(frame, offset)
            self._limit_backlog(len(frame))
            return
        self._backlog.note_reply(len(frame))
        if header.xid == PING_XID:
            return

        result = None
        if self.client._pending:
            _, result, _ = self.client._pending[0]
        try:
            self._read_response(header, frame, offset)
        except Exception:
            if result is not None and not result.ready():
                result.set_exception(ConnectionLoss())
            raise

        if result is not None and isinstance(result.exception, InvalidReply):
            raise result.exception
        self._send_queued()

    def _limit_backlog(self, event_bytes: int) -> None:
        """Hang up if events pile up. Removing their watch would leave the queued ones ahead of every reply."""
        self._backlog.note_event(event_bytes)
        now = self._loop.time()
        if self._backlog.needs_ping:
            self._send_ping()
        elif self._backlog.is_too_long(now) and not self._has_left_backlog:
            self._has_left_backlog = True
            self.client.watches.rest_busiest(missed_s=now - self._backlog.complete_until)
            self._drop_connection("znodes change faster than zkdash can receive their watch events")

    def _skip_too_long_reply(self, header_bytes: bytes, length: int) -> None:
        """Skip a reply and let its request raise ReplyTooLarge. Raises ValueError if no request is waiting for it."""
        header, _ = ReplyHeader.deserialize(header_bytes, 0)
        if not self.client._pending:
            raise ValueError(f"a frame of {length} bytes")
        request, result, xid = self.client._pending[0]
        if xid != header.xid:
            raise ValueError(f"a frame of {length} bytes")

        self.client._pending.popleft()
        self._backlog.note_reply(length)
        if header.zxid > 0:
            self.client.last_zxid = header.zxid
        if result is not None:
            result.set_exception(ReplyTooLarge(getattr(request, "path", ""), length, MAX_FRAME_BYTES))
        self._send_queued()

    def count_reply_bytes(self) -> int:
        """Return how many bytes of replies have arrived on the current connection."""
        return 0 if self._frames is None else self._frames.reply_bytes

    def drop_after_invalid_reply(self, reason: str) -> None:
        """Reconnect after an invalid reply from the server."""
        self._drop_connection(f"the server sent an invalid reply ({reason})")

    def avoid(self, endpoints: frozenset[tuple[str, int]]) -> None:
        """Never connect to these addresses (ip, port), and disconnect if the current server is one of them."""
        self.avoided = endpoints
        current_endpoint = self._frames.get_peer_endpoint() if self.is_session_open and self._frames else None
        if self.address and current_endpoint in endpoints:
            self._left_other_ensemble = True
            self._drop_connection(f"{self.address.server} {OTHER_ENSEMBLE_REASON}")

    def is_avoided(self, address: Address) -> bool:
        return (address.ip, address.port) in self.avoided

    def _send_queued(self) -> None:
        """Send the queued requests that have room. kazoo's client calls it for each request, through `_write_sock`."""
        queue = self.client._queue
        while self.is_session_open and queue and self.address and self.window.has_room(self.address):
            request, result = queue.popleft()
            try:
                self._send(self._take_next_xid(), request, result)
            except (ValueError, struct.error) as error:  # it can't be serialised, for example because of its path
                result.set_exception(error)

    def _send(self, xid: int, request: Any, result: Any) -> None:
        if self._frames is not None:
            self._frames.send_request(xid, request)
        if request is PingInstance:
            self._heartbeat.note_ping_sent()
        else:
            self.client._pending.append((request, result, xid))
        self._backlog.note_request(self._loop.time())

    def _take_next_xid(self) -> int:
        self._xid = (self._xid % MAX_XID) + 1
        return self._xid

    def _send_ping(self) -> None:
        self._send(PING_XID, PingInstance, result=None)

    def _on_silence(self, silence_s: float) -> None:
        self._last_server_fell_silent = True
        self._drop_connection(f"no response for {silence_s:.1f} s")

    def _drop_connection(self, reason: str) -> None:
        self._drop_reason = reason
        if self._frames is not None:
            self._frames.abort()

    def _hang_up(self) -> None:
        self.is_session_open = False
        self._heartbeat.stop()
        if self._frames is not None:
            with contextlib.suppress(OSError, RuntimeError):  # the connection or its event loop is already closed
                self._frames.abort()
            self._frames = None


class Heartbeat:
    """Calls `ping` every third of the session timeout, and `on_silence` if nothing was received for two thirds of it.

    Reads don't replace a ping: a ClickHouse Keeper follower serves them alone, and its leader would end the session.
    """

    def __init__(
        self, ping: Callable[[], None], on_silence: Callable[[float], None], loop: asyncio.AbstractEventLoop
    ) -> None:
        self._loop = loop
        self._send_ping = ping
        self._on_silence = on_silence
        self._timeout_s = 0.0
        self._sent_at = 0.0
        self._received_at = 0.0
        self._certainly_received_at = -math.inf
        """Like `_received_at`, but without allowance for pauses of this process."""
        self._resumed_at = -math.inf
        """When the last pause of this process ended."""
        self._check_due_at = 0.0
        self._timer: asyncio.TimerHandle | None = None

    def start(self, timeout_s: float) -> None:
        """Start with the negotiated session timeout."""
        self._timeout_s = timeout_s
        self._received_at = self._sent_at = self._certainly_received_at = self._loop.time()
        self._schedule_check(self._compute_next_ping_time())

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def note_data_received(self) -> None:
        """Reset the silence timer. This is called for all received data, even a part of a long reply."""
        self._received_at = self._loop.time()

        # It doesn't end the silence of the session if it may have arrived while this process was paused, or if it's the
        # greeting of the next connection, which may say that the session has expired.
        is_running = self._timer is not None
        is_on_time = self._resumed_at + MAX_TIMER_DELAY_S < self._received_at < self._check_due_at + MAX_TIMER_DELAY_S
        if is_running and is_on_time:
            self._certainly_received_at = self._received_at

    def silence_s(self) -> float:
        """Return the time since data was last received, including time when zkdash was paused."""
        return self._loop.time() - self._certainly_received_at

    def note_ping_sent(self) -> None:
        self._sent_at = self._loop.time()

    def _compute_next_ping_time(self) -> float:
        """Return the time of the next ping, rounded so that the pings of many clusters are sent together."""
        ping_interval_s = self._timeout_s / 3.0
        tick_s = min(TICK_S, ping_interval_s / 10.0)
        return math.floor((self._sent_at + ping_interval_s) / tick_s) * tick_s

    def _schedule_check(self, due_at: float) -> None:
        self._check_due_at = due_at
        self._timer = self._loop.call_at(due_at, self._ping_or_report_silence)

    def _ping_or_report_silence(self) -> None:
        now = self._loop.time()
        late_s = now - self._check_due_at
        if late_s > MAX_TIMER_DELAY_S:
            # This process was delayed, not the server, whose data may still be waiting to be read.
            self._received_at += late_s
            self._resumed_at = now

        max_silence_s = self._timeout_s * 2.0 / 3.0
        if now - self._received_at >= max_silence_s:
            self._on_silence(max_silence_s)
            return

        if now >= self._compute_next_ping_time():
            self._send_ping()
        self._schedule_check(min(self._received_at + max_silence_s, self._compute_next_ping_time()))


def choose_retry_delay_s(failed_rounds: int, outage_s: float) -> float:
    """Return the delay before the next round: short, so that a recovery is noticed quickly, and random."""
    limit_s = MAX_RETRY_DELAY_S if outage_s < LONG_OUTAGE_S else LONG_OUTAGE_MAX_RETRY_DELAY_S
    backoff_s: float = min(limit_s, FIRST_RETRY_DELAY_S * 2 ** min(failed_rounds, MAX_BACKOFF_DOUBLINGS))
    return backoff_s * random.uniform(0.5, 1.0)  # noqa: S311 - jitter, no secret


def _to_unreachable_signal(failures: Failures) -> Unreachable:
    reason_by_server = {server: failure.reason for server, failure in failures.items()}
    diagnoses = {failure.diagnosis for failure in failures.values()}
    main_diagnosis = next((diagnosis for diagnosis in Diagnosis if diagnosis in diagnoses), None)
    return Unreachable(summarize_failures(reason_by_server), main_diagnosis)


def summarize_failures(reason_by_server: dict[str, str]) -> str:
    """Summarise a round of failed attempts. The same failures always produce the same text."""
    if not reason_by_server:
        return "no server to try"
    if len(reason_by_server) == 1:
        ((server, reason),) = reason_by_server.items()
        return f"{server}: {reason}"
    if len(set(reason_by_server.values())) == 1:
        return f"all {len(reason_by_server)} servers: {next(iter(reason_by_server.values()))}"
    return "; ".join(f"{server}: {reason}" for server, reason in sorted(reason_by_server.items()))
