"""Send a read-only command to a server, through AdminServer's HTTP interface or as a four-letter word.

Most commands are expensive for the server, so they are only sent at a user's request, and in turn by the service that
follows sessions. Probes send only the others.
"""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from collections.abc import Callable, Iterator
from typing import Any, cast

import aiohttp
import orjson
from yarl import URL

from zkdash.common import describe_local_shortage
from zkdash.common.bodies import BodyTooLarge, stream_body
from zkdash.common.clock import now_ms
from zkdash.common.tasks import TimedCache
from zkdash.common.tls import get_https_context
from zkdash.zookeeper.addresses import resolve
from zkdash.zookeeper.admin import (
    EXPENSIVE_COMMANDS,
    AdminServerUnreachable,
    ByteCounter,
    Command,
    CommandAnswer,
    CommandError,
    CommandFailure,
    CommandRejected,
    CommandTarget,
    FailureReason,
    TlsFailed,
    Transport,
    four_letter,
    make_too_large_error,
    to_command_error,
    to_command_failure,
)
from zkdash.zookeeper.admin.four_letter import ask_over_raw_socket

COMMAND_TIMEOUT_S = 2.0
"""The timeout of a command, including both transports."""
ADMIN_SERVER_TIMEOUT_S = 1.2
"""AdminServer's share of that timeout if the command can also be sent as a four-letter word."""
CACHE_TTL_S = 60.0
"""How long addresses are cached."""
TLS_CONTEXT_TTL_S = 1.0
"""Short, so that a replaced certificate is used at once. The configuration keeps the context itself."""
MAX_ANSWER_BYTES = 16 * 1024 * 1024
"""The limit for AdminServer's answers, because parsed JSON takes many times its size in memory. If an answer is larger,
the command is sent as a four-letter word instead, if it has one.
"""
MAX_ERROR_CHARS = 200
KEEPALIVE_TIMEOUT_S = 25.0
"""How long an idle connection is kept. Jetty closes it after 30 s."""
CONNECT_S = 0.6
MAX_PARSED_ON_LOOP_BYTES = 64 * 1024
"""Answers up to this size are parsed on the event loop."""


async def ask(target: CommandTarget, command: Command) -> CommandAnswer | CommandFailure:
    """Send a command to a server. Return the answer or the failure within COMMAND_TIMEOUT_S. Raises nothing."""
    failures: list[CommandError] = []
    counter = ByteCounter()
    senders = []
    if target.admin:
        senders.append((Transport.ADMIN, _ask_admin_server))
    if command.word:
        senders.append((Transport.WORD, _ask_client_port))

    try:
        async with asyncio.timeout(COMMAND_TIMEOUT_S):
            for transport, send in senders:
                discarded_bytes = counter.received_bytes
                try:
                    body = await send(target, command, counter)
                except CommandError as failure:
                    failures.append(failure)
                else:
                    return CommandAnswer(target.name, command, transport, body, now_ms(), discarded_bytes)
    except TimeoutError:
        failures.append(CommandError(FailureReason.SILENT, f"timed out after {COMMAND_TIMEOUT_S:.0f} s"))
    return to_command_failure(target, command, failures, counter.received_bytes)


async def _ask_admin_server(target: CommandTarget, command: Command, counter: ByteCounter) -> bytes:
    client = ProbeClient()
    try:
        async with asyncio.timeout(ADMIN_SERVER_TIMEOUT_S if command.word else COMMAND_TIMEOUT_S):
            if target.guessed and target.tls is None:  # AdminServer doesn't report the TLS port
                port = await client.fetch_client_port_from_admin(target)
                if port != target.port:
                    raise make_foreign_admin_error(target, port)
            body, _ = await client.fetch_admin_body_and_json(target, command, counter)
            return body
    except TimeoutError:
        raise CommandError(FailureReason.SILENT, f"its AdminServer at {target.admin} timed out") from None
    finally:
        await client.close()


def make_foreign_admin_error(target: CommandTarget, port: int | None) -> CommandError:
    """Return the error for an AdminServer that belongs to another server, whose client port is `port`."""
    return CommandError(
        FailureReason.FOREIGN_ADMIN_SERVER,
        f"the AdminServer at {target.admin} belongs to client port {port or 'unknown'}, not {target.port} "
        "(check [zookeeper] admin)",
    )


async def _ask_client_port(target: CommandTarget, command: Command, counter: ByteCounter) -> bytes:
    return await four_letter.ask(
        target.ip, target.port, command.word, tls=target.tls, host=target.host, counter=counter
    )


class ProbeClient:
    """Sends commands, and reuses connections to AdminServers, their addresses, and TLS contexts."""

    def __init__(self) -> None:
        self._session: aiohttp.ClientSession | None = None
        self._cache = TimedCache[Any]()

    def send_four_letter_word(self, target: CommandTarget, command: Command) -> asyncio.Future[bytes]:
        """Send a four-letter word. Return a future with the answer, which may be invalid, or a CommandError.

        There is no timeout: cancel the future if it takes too long.
        """
        _refuse_expensive_command(command)
        if target.tls is None:
            return ask_over_raw_socket(target.ip, target.port, command.word.encode())
        return asyncio.ensure_future(self._send_word_over_tls(target, target.tls, command))

    async def _send_word_over_tls(
        self, target: CommandTarget, tls: Callable[[], ssl.SSLContext], command: Command
    ) -> bytes:
        try:
            context = await self._get_tls_context(tls)
        except (OSError, ValueError) as error:
            raise TlsFailed(str(error)) from None
        return await four_letter.ask(
            target.ip, target.port, command.word, tls=lambda: context, host=target.host, limit=MAX_ANSWER_BYTES
        )

    async def fetch_certificate_expiry(self, target: CommandTarget) -> int | None:
        """Return the time (UTC ms) when the TLS certificate of the server's client port expires.

        Returns None without TLS, or if zkdash doesn't verify the certificate. Raises CommandError; there is no timeout.
        """
        if target.tls is None:
            return None
        try:
            context = await self._get_tls_context(target.tls)
            _, writer = await asyncio.open_connection(target.ip, target.port, ssl=context, server_hostname=target.host)
        except (OSError, ValueError) as error:
            raise CommandError(FailureReason.UNREACHABLE, f"TLS failed: {error}") from None
        certificate = writer.get_extra_info("peercert")
        writer.transport.abort()
        return int(ssl.cert_time_to_seconds(certificate["notAfter"])) * 1000 if certificate else None

    async def ask_admin_server(self, target: CommandTarget, command: Command) -> dict[str, Any]:
        """Send a command to the AdminServer and return its answer. Raises CommandError; there is no timeout."""
        _refuse_expensive_command(command)
        _, answer_json = await self.fetch_admin_body_and_json(target, command, ByteCounter())
        return answer_json

    async def fetch_client_port_from_admin(self, target: CommandTarget) -> int | None:
        """Return the client port of the server that an AdminServer belongs to, as several servers may share an address.

        Raises CommandError; there is no timeout.
        """
        port = (await self.ask_admin_server(target, Command.CONF)).get("client_port")
        return port if isinstance(port, int) else None

    async def fetch_admin_body_and_json(
        self, target: CommandTarget, command: Command, counter: ByteCounter
    ) -> tuple[bytes, dict[str, Any]]:
        """Like `ask_admin_server`, but return both the raw and the parsed answer."""
        if self._session is None:
            self._session = aiohttp.ClientSession(
                connector=aiohttp.TCPConnector(
                    limit=0, keepalive_timeout=KEEPALIVE_TIMEOUT_S
                ),  # each server has its own connection
                cookie_jar=aiohttp.DummyCookieJar(),
                auto_decompress=False,
                timeout=aiohttp.ClientTimeout(total=None, sock_connect=CONNECT_S),
            )
        url = URL(target.admin)
        with _convert_network_errors(target.admin):
            ip = target.ip
            if not target.guessed:
                host, port = url.host or "", url.port or 80
                addresses = await self._cache.get(host, lambda: resolve(host, port, CONNECT_S), CACHE_TTL_S)
                ip = addresses[0].ip

            tls: ssl.SSLContext | bool = True  # unused with http
            if url.scheme == "https":
                tls = await (self._get_tls_context(target.tls) if target.tls else get_https_context())
            return await _fetch_admin_answer(self._session, url, ip, command.admin_name, counter, tls)

    async def _get_tls_context(self, create_context: Callable[[], ssl.SSLContext]) -> ssl.SSLContext:
        # All servers of a cluster share one `create_context`.
        return cast(
            ssl.SSLContext,
            await self._cache.get(create_context, lambda: asyncio.to_thread(create_context), TLS_CONTEXT_TTL_S),
        )

    async def close(self) -> None:
        """Close the connections, first the one that warns if it stays open because the caller's time is up."""
        if self._session is not None:
            await self._session.close()
        await self._cache.stop()


def _refuse_expensive_command(command: Command) -> None:
    if command in EXPENSIVE_COMMANDS:
        raise ValueError(f"{command.title} is not for timers")


@contextlib.contextmanager
def _convert_network_errors(admin_url: str) -> Iterator[None]:
    """Convert network errors to CommandError."""
    try:
        yield
    except aiohttp.ClientSSLError as error:
        raise CommandError(FailureReason.NO_ADMIN_SERVER, f"TLS with its AdminServer failed ({error})") from None
    except (aiohttp.ClientConnectionError, OSError) as error:
        cause = error.__cause__ if isinstance(error.__cause__, OSError) else None
        if isinstance(error, OSError) and (shortage := describe_local_shortage(cause or error)):
            raise CommandError(FailureReason.NOT_ASKED, shortage) from None

        network_error = cause or error
        reason = ""
        if isinstance(network_error, OSError) and not isinstance(error, TimeoutError):
            reason = to_command_error(network_error).reason
        raise AdminServerUnreachable(admin_url, reason or "no connection") from None
    except aiohttp.ClientError, ValueError:
        raise CommandError(FailureReason.NONSENSE, f"{admin_url} doesn't respond like an AdminServer") from None


async def _fetch_admin_answer(
    session: aiohttp.ClientSession,
    url: URL,
    ip: str,
    command_name: str,
    counter: ByteCounter,
    tls: ssl.SSLContext | bool,
) -> tuple[bytes, dict[str, Any]]:
    """Send an HTTP request to an AdminServer. Return both the raw and the parsed answer."""
    host = f"[{url.host}]" if ":" in (url.host or "") else url.host
    headers = {"Host": f"{host}:{url.port}", "Accept": "application/json", "Accept-Encoding": "identity"}
    server_hostname = url.host if url.scheme == "https" else None
    async with session.get(
        (url / command_name).with_host(ip),
        headers=headers,
        allow_redirects=False,
        server_hostname=server_hostname,
        ssl=tls,
    ) as reply:
        pieces = []
        try:
            async for piece in stream_body(reply, MAX_ANSWER_BYTES):
                pieces.append(piece)
                counter.received_bytes += len(piece)
        except BodyTooLarge:
            raise make_too_large_error(MAX_ANSWER_BYTES) from None

    body = b"".join(pieces)
    if len(body) > MAX_PARSED_ON_LOOP_BYTES:
        return await asyncio.to_thread(_parse_admin_answer, url, reply.status, body)
    return _parse_admin_answer(url, reply.status, body)


def _parse_admin_answer(url: URL, status: int, body: bytes) -> tuple[bytes, dict[str, Any]]:
    """Parse an AdminServer's answer. Return it both raw and parsed. Raises CommandError if it's invalid or an error."""
    try:
        answer_json = orjson.loads(body)
    except orjson.JSONDecodeError:
        answer_json = None
    if not isinstance(answer_json, dict) or "command" not in answer_json:
        reason = f"HTTP {status}" if status != 200 else "not its JSON"
        raise CommandError(FailureReason.NO_ADMIN_SERVER, f"{url} isn't an AdminServer ({reason})")
    error = answer_json.get("error")
    if error:
        text = str(error)[:MAX_ERROR_CHARS]
        if "not currently serving" in text:  # ZooKeeper has no code for this
            raise CommandError(FailureReason.NOT_SERVING, "it's not serving requests")
        raise CommandRejected(FailureReason.NO_ADMIN_SERVER, f"its AdminServer says: {text}")
    return body, answer_json
