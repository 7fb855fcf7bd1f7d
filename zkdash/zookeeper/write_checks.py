"""Check whether a cluster accepts writes, without writing a znode.

- It sends a `sync` every few seconds. This creates no transaction, and is only answered if the leader processes
  requests.
- It opens and closes a session once a minute. Both are transactions that a quorum writes to disk, and the only ones
  that a client causes by connecting.

A server that doesn't answer may just be slow, frozen, or cut off from its leader, or the leader is being replaced.
Writes only count as stuck if the next two requests aren't answered either, and the last one went to a server that isn't
frozen.

The checks don't use the session that reads znodes. ZooKeeper answers the requests of a session in order, even after a
reconnect, so an unanswered `sync` would block all later reads.
"""

from __future__ import annotations

import asyncio
import itertools
import math
import random
import struct
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from dataclasses import replace
from typing import Any, NamedTuple

from kazoo.exceptions import AuthFailedError, SessionExpiredError
from kazoo.protocol.connection import PING_XID
from kazoo.protocol.serialization import CloseInstance, GetData, PingInstance, ReplyHeader, Sync

from zkdash.common.clock import now_ms, wait_for_tick
from zkdash.common.log import get_logger
from zkdash.common.tasks import cancel, timeout_while
from zkdash.zookeeper import WriteRefused
from zkdash.zookeeper.addresses import Address, resolve
from zkdash.zookeeper.admin import CommandError, FailureReason
from zkdash.zookeeper.admin.four_letter import ask
from zkdash.zookeeper.frames import Frames
from zkdash.zookeeper.handshake import ConnectFailed, describe_network_error, open_session
from zkdash.zookeeper.protocol import NO_SESSION_PASSWORD, NOT_SERVING_ERRORS, UNSIGNED_64
from zkdash.zookeeper.read_only_client import READS, ReadOnlyClient
from zkdash.zookeeper.states import CheckStatus, WriteStatus

L = get_logger(__name__)
TIMEOUTS_UNTIL_STUCK = 3
"""How many consecutive requests must time out before writes count as stuck.

The last one rules out an election that has just ended.
"""
SYNC_TIMEOUTS_S = (2.0, 3.0, 1.0, 30.0)
"""The timeouts of a `sync` for the first, second and third server, and for each one after that."""
COMMIT_TIMEOUTS_S = (5.0, 5.0, 5.0, 5.0, 5.0, 5.0, 60.0)
"""The timeouts for opening and closing a session, which takes longer because servers write to disk."""
COMMIT_SESSION_TIMEOUT_S = 4.0
"""The shortest session timeout that servers allow by default."""
FIRST_COMMIT_DELAY_S = 15.0
CONNECT_TIMEOUT_S = 1.0
HANDSHAKE_TIMEOUT_S = 600.0
"""The timeout for opening a session after a server has accepted the connection. Callers usually give up earlier."""
CONNECTION_POLL_INTERVAL_S = 0.25
LIVENESS_TIMEOUT_S = 2.0
"""The timeout for proving that a server isn't frozen."""
LIVENESS_REQUEST_COUNT = 5
"""How many requests a server must answer to prove that it isn't frozen."""
MOVE_TEST_TIMEOUT_S = 5.0
"""The timeout for opening a session and moving it to another server."""
MOVED_SESSION_TIMEOUT_S = 2 * MOVE_TEST_TIMEOUT_S
"""The session must outlast a move to a frozen server, or it expires before it can be closed."""
AVOID_FROZEN_SERVER_S = 30.0
"""How long to avoid a frozen server if others are alive."""
STUCK_CHECK_INTERVAL_S = 3.0
"""The interval between checks while writes are stuck."""
NO_TRANSACTION_REASON = "the servers open sessions without a transaction (localSessionsEnabled)"


class _Reply(NamedTuple):
    xid: int
    zxid: int
    error: int
    body: bytes


class WriteChecks:
    """Runs both checks of one cluster while zkdash is connected to it.

    `on_status_changed` gets each new status. An interval (seconds) of 0 switches its check off. Nothing is checked
    unless `should_check()`, because another cluster may check the same ensemble.
    """

    def __init__(
        self,
        client: ReadOnlyClient,
        *,
        sync_every_s: float,
        commit_every_s: float,
        on_status_changed: Callable[[WriteStatus], None],
        should_check: Callable[[], bool] = lambda: True,
    ) -> None:
        self.status = WriteStatus(
            sync=CheckStatus() if sync_every_s else _make_switched_off_status("sync_every"),
            commits=CheckStatus() if commit_every_s else _make_switched_off_status("commit_every"),
        )
        self._on_status_changed = on_status_changed
        self._should_check = should_check
        self._connected = asyncio.Event()
        self._sync_session = CheckSession(client, session_timeout_s=3 * sync_every_s)
        self._commit_session = CheckSession(client, COMMIT_SESSION_TIMEOUT_S)
        self._tasks: list[asyncio.Task[None]] = []
        if sync_every_s:
            self._tasks.append(asyncio.create_task(self._repeat_check(self._check_sync, sync_every_s, sync_every_s)))
        if commit_every_s:
            max_first_delay_s = min(FIRST_COMMIT_DELAY_S, commit_every_s)
            self._tasks.append(
                asyncio.create_task(self._repeat_check(self._check_commit, max_first_delay_s, commit_every_s))
            )
        on_status_changed(self.status)

    def set_connected(self, is_connected: bool) -> None:
        """Resume or pause the checks. A check that is already waiting for an answer continues."""
        if is_connected:
            self._connected.set()
        elif self._connected.is_set():
            self._connected.clear()
            sync, commits = self.status.sync, self.status.commits
            self._update_status(
                sync=sync.as_unknown() if sync.answered else sync,
                commits=commits.as_unknown() if commits.answered else commits,
            )

    @property
    def addresses(self) -> list[Address]:
        """The servers with which the checks currently have a session."""
        connected = (session.address for session in (self._sync_session, self._commit_session))
        return [address for address in connected if address is not None]

    async def stop(self) -> None:
        """End the checks, and close their sessions."""
        await cancel(*self._tasks)
        self._sync_session.close_without_waiting()
        self._commit_session.close_without_waiting()

    def _update_status(self, **checks: CheckStatus) -> None:
        """Replace the status of one or both checks."""
        self.status = replace(self.status, **checks)
        self._on_status_changed(self.status)

    async def _repeat_check(
        self, check: Callable[[], Awaitable[None]], max_first_delay_s: float, interval_s: float
    ) -> None:
        """Run a check periodically, with random delays so that the checks of many clusters don't coincide."""
        wait_s = random.uniform(0, max_first_delay_s)  # noqa: S311 - no secret
        while True:
            await wait_for_tick(time.monotonic() + wait_s)
            if not self._connected.is_set():
                await self._connected.wait()
                is_verdict_outdated = self.status.stuck_since is not None  # it would be sent 10 s after the outage
                max_delay_s = (
                    min(max_first_delay_s, STUCK_CHECK_INTERVAL_S) if is_verdict_outdated else max_first_delay_s
                )
                await asyncio.sleep(random.uniform(0, max_delay_s))  # noqa: S311 - as above
            try:
                if self._should_check():
                    await check()
            except Exception:
                L.exception("A write check failed.")

            are_writes_stuck = self.status.stuck_since is not None
            wait_s = min(interval_s, STUCK_CHECK_INTERVAL_S) if are_writes_stuck else interval_s
            wait_s *= random.uniform(0.9, 1.0)  # noqa: S311 - as above

    async def _check_sync(self) -> None:
        session = self._sync_session
        async for sync in _ask_servers_until_answered(
            self.status.sync, session, session.measure_sync_ms, session.hang_up, SYNC_TIMEOUTS_S
        ):
            self._update_status(sync=sync)

    async def _check_commit(self) -> None:
        session = self._commit_session
        statuses = _ask_servers_until_answered(
            self.status.commits, session, session.measure_close_ms, session.close_without_waiting, COMMIT_TIMEOUTS_S
        )
        async for commits in statuses:
            self._update_status(commits=commits)


async def _ask_servers_until_answered(
    status: CheckStatus,
    session: CheckSession,
    measure_ms: Callable[[], Awaitable[float | None]],
    give_up: Callable[[], None],
    timeouts_s: Sequence[float],
) -> AsyncIterator[CheckStatus]:
    """Send a request to one server after another until one answers, and yield each new status."""
    asked_at = now_ms()
    for timeout_count in itertools.count():
        is_last_chance = timeout_count >= TIMEOUTS_UNTIL_STUCK - 1
        if is_last_chance and (frozen_names := await session.check_for_frozen_servers()):
            yield status.as_unknown(f"no response from {frozen_names}")
            return
        if timeout_count >= TIMEOUTS_UNTIL_STUCK:
            status = status.unanswered(asked_at)
            yield status

        timeout_s = timeouts_s[min(timeout_count, len(timeouts_s) - 1)]
        try:
            # The time until a server has accepted the connection doesn't count.
            async with timeout_while(lambda: session.has_reached_server, timeout_s, CONNECTION_POLL_INTERVAL_S):
                latency_ms = await measure_ms()
        except TimeoutError:
            session.note_silence()
            give_up()
        except ConnectFailed as error:
            # A server also hangs up if it couldn't open the session in time, so this doesn't prove that writes work.
            are_writes_stuck = status.answered is False
            yield status if are_writes_stuck else status.as_unknown(str(error))
            return
        else:
            session.silent_addresses.clear()
            if latency_ms is None:
                yield CheckStatus(reason=NO_TRANSACTION_REASON)
            else:
                yield status.confirmed(now_ms(), latency_ms)
            return


class CheckSession:
    """A session that is only used for checks, one at a time. It's opened on demand with the credentials of `client`.

    After a disconnect, it continues on another server if possible.
    """

    def __init__(self, client: ReadOnlyClient, session_timeout_s: float) -> None:
        self.has_reached_server = False
        """Whether a server has accepted the connection. The timeout of a request starts then."""
        self.session_timeout_s = session_timeout_s
        self.silent_addresses: set[Address] = set()
        """The servers that have timed out since the last successful request."""
        self._client = client
        self._frames: Frames | None = None
        self._has_sent_close = False
        """Whether the current connection has carried a close request. The server logs each as a transaction."""
        self._last_tried_address: Address | None = None
        self._frozen_addresses: frozenset[Address] = frozenset()
        self._frozen_until = -math.inf
        self._xids = itertools.count(1)
        # `open_session` reads and sets these attributes.
        self.auth_data = client.auth_data
        self.last_zxid = 0
        self._session_timeout = round(session_timeout_s * 1000)
        self._session_id = 0
        self._session_passwd = NO_SESSION_PASSWORD

    @property
    def address(self) -> Address | None:
        """The server that the session is currently connected to, if any."""
        is_open = self._session_id and self._frames is not None and not self._frames.closed.done()
        return self._last_tried_address if is_open else None

    async def measure_sync_ms(self) -> float:
        """Send a `sync`, and return the response time in milliseconds. Raises ConnectFailed."""
        await self._connect()
        started_at = time.perf_counter()
        await self._send_requests(Sync("/"))
        return (time.perf_counter() - started_at) * 1000

    async def measure_close_ms(self) -> float | None:
        """Close the session, after opening one if necessary. Return the time that closing took, in milliseconds.

        Returns None if closing it didn't create a transaction. Raises ConnectFailed.
        """
        await self._connect()
        started_at = time.perf_counter()
        ping_reply, close_reply = await self._send_requests(PingInstance, CloseInstance)
        took_ms = (time.perf_counter() - started_at) * 1000
        self._session_id = 0
        self.hang_up()
        was_committed = close_reply.zxid > ping_reply.zxid  # a local session closes without a transaction
        return took_ms if was_committed else None

    def note_silence(self) -> None:
        """Record that the most recently tried server hasn't answered."""
        if self._last_tried_address is not None:
            self.silent_addresses.add(self._last_tried_address)

    async def check_for_frozen_servers(self) -> str:
        """Find out which servers are frozen, and avoid them for AVOID_FROZEN_SERVER_S.

        If all silent servers are frozen, return their names: their silence says nothing about the ensemble. Otherwise
        return "".
        """
        self._frozen_addresses = frozenset()
        addresses = await self._list_servers_to_try()
        liveness = await asyncio.gather(*map(self._is_alive, addresses))
        self._frozen_addresses = frozenset(
            address for address, is_alive in zip(addresses, liveness, strict=True) if not is_alive
        )
        self._frozen_until = time.monotonic() + AVOID_FROZEN_SERVER_S

        are_all_silent_ones_frozen = self.silent_addresses <= self._frozen_addresses
        if not are_all_silent_ones_frozen:
            return ""
        return ", ".join(sorted({address.server for address in self.silent_addresses}))

    async def _is_alive(self, address: Address) -> bool:
        """Return whether a server answers `srvr`, which doesn't involve the leader.

        Several requests are sent at once, because a load balancer may have both frozen and healthy servers behind it.
        """
        tls = self._client.connection.credentials.tls
        requests = [
            ask(address.ip, address.port, "srvr", tls=tls, host=address.host) for _ in range(LIVENESS_REQUEST_COUNT)
        ]
        try:
            async with asyncio.timeout(LIVENESS_TIMEOUT_S):
                answers = await asyncio.gather(*requests, return_exceptions=True)
        except TimeoutError:
            return False
        # A refused command is an answer.
        no_answer = (FailureReason.UNREACHABLE, FailureReason.HUNG_UP)
        return not any(isinstance(answer, CommandError) and answer.kind in no_answer for answer in answers)

    def close_without_waiting(self) -> None:
        """Close the session without waiting for the answer. If it's still being opened, the server closes it then."""
        if self._frames is not None and not self._has_sent_close:
            self._frames.send_request(next(self._xids), CloseInstance)
        self._session_id = 0
        self.hang_up()

    def hang_up(self) -> None:
        """Disconnect without closing the session."""
        if self._frames is not None:
            self._frames.abort()
            self._frames = None

    async def _connect(self) -> None:
        last_address = self._last_tried_address
        if last_address is not None and (last_address.ip, last_address.port) in self._client.connection.avoided:
            self.close_without_waiting()  # it belongs to another ensemble
        if self._frames is not None and not self._frames.closed.done():
            return
        self.has_reached_server = False
        last_error = ConnectFailed("no server to try")
        for address in await self._list_servers_to_try():
            self._last_tried_address = address
            try:
                await self._open_session(address)
            except (ConnectFailed, SessionExpiredError, AuthFailedError) as error:
                if isinstance(error, ConnectFailed) and error.hung_up:
                    reason = "isn't serving requests, or is refusing new connections"
                else:
                    reason = str(error) or "no session"
                last_error = ConnectFailed(f"{address.server}: {reason}")
                self.hang_up()
            else:
                return
        raise last_error

    async def _list_servers_to_try(self) -> list[Address]:
        """Return the servers to try in random order: configured ones first, then other members, then silent ones."""
        lookups = [resolve(host, port, CONNECT_TIMEOUT_S) for host, port in self._client.hosts]
        addresses: list[Address] = []
        for result in await asyncio.gather(*lookups, return_exceptions=True):
            if not isinstance(result, BaseException):
                addresses += result

        unconfigured = self._client.connection.others
        avoided = self._client.connection.avoided
        addresses = [address for address in (*addresses, *unconfigured) if (address.ip, address.port) not in avoided]
        if time.monotonic() < self._frozen_until:
            not_frozen = [address for address in addresses if address not in self._frozen_addresses]
            addresses = not_frozen or addresses

        def rank(address: Address) -> tuple[bool, bool, bool]:
            return address in self.silent_addresses, address in unconfigured, address == self._last_tried_address

        random.shuffle(addresses)
        return sorted(addresses, key=rank)

    async def _open_session(self, address: Address) -> None:
        """Continue the session on this server, or open a new one."""
        if self._session_id:
            try:
                return await self._shake_hands(address, new_session=False)
            except SessionExpiredError:
                self.hang_up()
        return await self._shake_hands(address, new_session=True)

    async def _shake_hands(self, address: Address, *, new_session: bool) -> None:
        self.has_reached_server = False
        self._has_sent_close = False
        _, reply = await open_session(
            self,
            address,
            self._client.connection.credentials,
            CONNECT_TIMEOUT_S,
            self._on_connection_accepted,
            new_session=new_session,
            answer_timeout_s=HANDSHAKE_TIMEOUT_S,
        )
        self.session_timeout_s = reply.time_out / 1000
        if new_session:
            self._client.connection.check_session_ids.append(reply.session_id & UNSIGNED_64)

    async def can_move(self, from_address: Address, to_address: Address) -> bool | None:
        """Return whether a session opened on one server can continue on another; None if that can't be tested.

        Only servers of the same ensemble know each other's sessions. ClickHouse Keeper proves nothing: it accepts any
        session, and replaces it.
        """
        try:
            async with asyncio.timeout(MOVE_TEST_TIMEOUT_S):
                return await self._move(from_address, to_address)
        except SessionExpiredError:
            return False
        except ConnectFailed, AuthFailedError, TimeoutError:
            return None
        finally:
            self.close_without_waiting()

    async def read_after_move(self, path: str, from_address: Address, to_address: Address) -> bytes | None:
        """Return a znode's value on another server of the same ensemble; None if it isn't one, or can't be read."""
        try:
            async with asyncio.timeout(MOVE_TEST_TIMEOUT_S):
                if not await self._move(from_address, to_address):
                    return None
                (reply,) = await self._send_requests(GetData(path, watcher=None))
                value: bytes | None = GetData.deserialize(reply.body, 0)[0]
                return value
        except SessionExpiredError, ConnectFailed, AuthFailedError, TimeoutError, struct.error:
            return None
        finally:
            self.close_without_waiting()

    async def _move(self, from_address: Address, to_address: Address) -> bool:
        """Open a session, and continue it on another server. Return whether it's still the same session."""
        await self._shake_hands(from_address, new_session=True)
        opened_id = self._session_id
        first_connection, self._frames = self._frames, None
        has_moved = False
        try:
            await self._shake_hands(to_address, new_session=False)
            has_moved = self._session_id == opened_id
        finally:
            if first_connection is not None:
                if not has_moved:  # otherwise it would expire, and count as a client's lost session
                    first_connection.send_request(next(self._xids), CloseInstance)
                first_connection.abort()
        return has_moved

    def _on_connection_accepted(self) -> Frames:
        self.has_reached_server = True
        self._frames = Frames(lambda: None)
        return self._frames

    async def _send_requests(self, *requests: Any) -> list[_Reply]:
        """Send requests together, and return their replies."""
        if self._frames is None:
            raise ConnectFailed("no connection")

        xids = []
        for request in requests:
            if request.type not in READS and request not in (PingInstance, CloseInstance):
                raise WriteRefused(request)
            xid = PING_XID if request is PingInstance else next(self._xids)
            xids.append(xid)
            self._frames.send_request(xid, request)
        self._has_sent_close = CloseInstance in requests

        try:
            replies = [_parse_reply(await self._frames.read()) for _ in requests]
        except EOFError:
            raise ConnectFailed("closed the connection") from None
        except OSError as error:
            raise ConnectFailed(describe_network_error(error)) from None
        except (struct.error, ValueError) as error:
            replies = []
            reason = str(error)
        else:
            reason = ", ".join(f"error {reply.error}" for reply in replies if reply.error)

        if any(reply.error in NOT_SERVING_ERRORS for reply in replies):
            self.close_without_waiting()
            raise ConnectFailed("stopped serving requests")
        if reason or [reply.xid for reply in replies] != xids:
            self.close_without_waiting()
            raise ConnectFailed(f"sent an invalid reply ({reason or 'to another request'})")
        return replies


def _parse_reply(frame: bytes) -> _Reply:
    header, offset = ReplyHeader.deserialize(frame, 0)
    return _Reply(xid=header.xid, zxid=header.zxid, error=header.err, body=frame[offset:])


def _make_switched_off_status(option: str) -> CheckStatus:
    return CheckStatus(reason=f"switched off ({option} = off)", is_switched_off=True)
