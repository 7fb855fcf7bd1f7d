"""The web server: the addresses that it listens on, and its limits for connections."""

from __future__ import annotations

import asyncio
import errno
import functools
import os
import resource
import socket
import ssl
import time
from collections import Counter
from collections.abc import Collection, Iterable
from typing import Any, cast

from aiohttp import web
from aiohttp.http import RawRequestMessage
from yarl import URL

from zkdash.access.service import is_in_networks
from zkdash.access.throttle import to_network_key
from zkdash.common import StartError
from zkdash.common.log import NOTICE, RepeatedWarning, get_logger
from zkdash.common.priority import give_way
from zkdash.common.services import Service
from zkdash.common.system import set_unread_timeout
from zkdash.common.tasks import pause_after_work
from zkdash.config import Config
from zkdash.config.sign_in_file import find_used_file
from zkdash.config.web import WebConfig
from zkdash.web.core import Dashboard
from zkdash.web.core.assets import get_assets
from zkdash.web.core.rendering import environment
from zkdash.web.core.urls import url_for
from zkdash.web.https import HttpsEntrance
from zkdash.web.site import Site
from zkdash.zookeeper.addresses import server_name

L = get_logger(__name__)
IDLE_S = 20.0
"""A connection is closed if no complete request head arrives for this long."""
UNREAD_S = 30.0
"""A connection is closed if the client reads none of the pending data for this long."""
_warn_of_malformed_request = RepeatedWarning(L, "Refused a malformed HTTP request.")
RESERVED_OPEN_FILES = 250
"""The number of open files that zkdash needs besides its connections to browsers and ZooKeeper."""
PROXY_HINT = "If all come from one address, and it's a proxy's, add it to [access] proxy_addresses."
FEW_CONNECTIONS = 10
"""A tenth of all connections is reserved for addresses with fewer open connections than this, such as health checks."""
BACKLOG = 128
MAX_LINE_BYTES = 64 * 1024
"""The maximum length of a URL. Percent-encoding makes a znode's path up to three times longer."""
LIKELY_OWNERS = {2180: "another zkdash", 2181: "ZooKeeper", 8080: "ZooKeeper's AdminServer"}
"""The programs that usually listen on these ports of a ZooKeeper host, for error messages."""
STORED_SECOND_PORT = 8080
"""`zkdash setup` in the image of 1.8 has saved this port after 2180. On the host's network, AdminServer may have it."""
TEMPLATE_PAUSE_FACTOR = 4.0
"""How much longer zkdash pauses than it took to load a template.

Compiling one blocks the event loop, of which a transaction needs dozens of turns.
"""
MIN_TEMPLATE_PAUSE_S = 0.01
SHUTDOWN_TIMEOUT_S = 1.0
"""How long zkdash waits for running requests when it stops."""
LOOPBACK_BY_WILDCARD = {"0.0.0.0": "127.0.0.1", "::": "::1"}  # noqa: S104 - nothing is bound here


class WebServer(Service):
    """Serves the website on the configured addresses. `urls` are the URLs to open in a browser."""

    def __init__(self, site: Site, config: WebConfig) -> None:
        self._site = site
        self._config = config
        self._runner: web.AppRunner | None = None
        max_open_files, _hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
        self._limits = ConnectionLimits(site.dashboard, max_open_files)
        self._ssl_context = config.ssl_context
        self._https = HttpsEntrance(self._limits, self._get_ssl_context, IDLE_S)
        self._listeners: list[asyncio.Server] = []
        self._https_ports: set[int] = set()
        self._template_loading: asyncio.Task[None] | None = None
        self.urls: list[str] = []

    async def start(self) -> None:
        """Listen on every address. Raises StartError if one isn't available, or if static files are missing."""
        get_assets()
        runner = web.AppRunner(self._site.app, access_log=None, shutdown_timeout=SHUTDOWN_TIMEOUT_S)
        await runner.setup()
        self._runner = runner
        server = cast(web.Server, runner.server)
        if self._config.is_base_path_optional:
            restore_base_path(server, self._config.base_path)

        try:
            await self._listen_on_all_addresses(server)
        except BaseException:
            await self.stop()
            raise

        addresses = []
        for listener in self._listeners:
            addresses += [listening_socket.getsockname()[:2] for listening_socket in listener.sockets]
        self.urls = list_browser_urls(addresses, self._config.public_url, self._https_ports)

        self._template_loading = asyncio.create_task(load_templates(), name="zkdash: load templates")
        for url in self.urls:
            L.log(NOTICE, "Open in a browser.", struct_data={"url": url})

    async def _listen_on_all_addresses(self, server: web.Server) -> None:
        has_sign_in_file = find_used_file(self._site.dashboard.config.files) is not None
        for host, port in self._config.listen:
            try:
                self._listeners.append(await self._listen(server, host, port))
            except StartError as error:
                if not (has_sign_in_file and self._listeners and port == STORED_SECOND_PORT):
                    raise
                L.warning("A port in the sign-in file isn't available.", struct_data={"error": f"{error}"})

    async def stop(self) -> None:
        """Stop listening, close the websockets and let running requests finish, within about two seconds."""
        if self._template_loading is not None:
            self._template_loading.cancel()
        for listener in self._listeners:
            listener.close()
        await self._https.stop()
        self._site.dashboard.access.passwords.close()

        runner, self._runner = self._runner, None
        if runner is not None:
            await runner.cleanup()
        self._listeners = []
        self.urls = []

    async def _listen(self, server: web.Server, host: str, port: int) -> asyncio.Server:
        https = self._https if (host, port) in self._config.https_addresses else None
        try:
            listener = await listen(server, self._limits, host, port, https)
        except OSError as error:
            reason = f"can't listen on {server_name(host, port)}: {explain_listen_error(error, port)}"
            advice = "choose another address with --listen or [web] listen"
            if error.errno == errno.EADDRINUSE:
                advice += ", unless a zkdash there already monitors these clusters"
            raise StartError(f"{reason}; {advice}") from None
        if https is not None:
            self._https_ports.update(each.getsockname()[1] for each in listener.sockets)
        return listener

    def _get_ssl_context(self) -> ssl.SSLContext:
        """Return the newest certificate. If a reload has removed ssl, the last one serves until the restart."""
        self._ssl_context = self._site.dashboard.config.web.ssl_context or self._ssl_context
        return cast(ssl.SSLContext, self._ssl_context)


def restore_base_path(server: web.Server, base_path: str) -> None:
    """Put base_path back in front of the requests from which a proxy has removed it, before they are routed."""
    create_request = server.request_factory

    def create_request_with_base_path(message: RawRequestMessage, *others: Any) -> web.BaseRequest:
        if not f"{message.url.raw_path}/".startswith(f"{base_path}/"):
            target = base_path + message.url.raw_path_qs
            message = message._replace(path=target, url=URL(target, encoded=True))
        return create_request(message, *others)

    server.request_factory = create_request_with_base_path


async def load_templates() -> None:
    """Load all templates one by one, so that only the first requests have to wait for theirs."""
    for name in environment().list_templates():
        await give_way()
        began_at = time.monotonic()
        await asyncio.to_thread(environment().get_template, name)  # a busy disk can take most of a second
        await pause_after_work(began_at, TEMPLATE_PAUSE_FACTOR, MIN_TEMPLATE_PAUSE_S)


def list_browser_urls(
    addresses: Iterable[tuple[str, int]], public_url: str, https_ports: Collection[int] = ()
) -> list[str]:
    """Return the URLs to open for the addresses that zkdash listens on. 0.0.0.0 is none: browsers refuse it."""
    urls = []
    for host, port in addresses:
        if host in LOOPBACK_BY_WILDCARD and public_url:
            continue
        scheme = "https" if port in https_ports else "http"
        urls.append(f"{scheme}://{server_name(LOOPBACK_BY_WILDCARD.get(host, host), port)}{url_for('/')}")
    if public_url:
        urls.append(f"{public_url}/")
    return list(dict.fromkeys(urls))


def explain_listen_error(error: OSError, port: int) -> str:
    """Explain why an address isn't available."""
    match error.errno:
        case errno.EADDRINUSE:
            if port in LIKELY_OWNERS:
                return f"the address is already in use, probably by {LIKELY_OWNERS[port]}"
            return "the address is already in use"
        case errno.EADDRNOTAVAIL | None:  # asyncio skips such addresses, and has no number if none is left
            return "this machine doesn't have that address"
        case errno.EACCES:
            return "this user isn't allowed to listen there"
    if isinstance(error, socket.gaierror):
        return "host name not found"
    return os.strerror(error.errno).lower()


async def listen(
    server: web.Server, limits: ConnectionLimits, host: str, port: int, https: HttpsEntrance | None = None
) -> asyncio.Server:
    """Serve on an address. Raises OSError."""
    loop = asyncio.get_running_loop()
    connection_factory = functools.partial(
        Connection,
        server,
        limits,
        is_for_https=https is not None,
        loop=loop,
        access_log=None,
        auto_decompress=False,  # prevents decompression bombs
        keepalive_timeout=IDLE_S,
        max_line_size=MAX_LINE_BYTES,
        max_field_size=MAX_LINE_BYTES,
    )

    factory = connection_factory if https is None else functools.partial(https.create_protocol, connection_factory)
    listener = await loop.create_server(factory, host, port, backlog=BACKLOG, start_serving=False)
    for listening_socket in listener.sockets:
        set_unread_timeout(listening_socket, UNREAD_S)
    await listener.start_serving()
    return listener


class Connection(web.RequestHandler):
    """A client's connection, which is closed immediately if there are too many."""

    __slots__ = ("_address", "_limits", "is_for_https")

    def __init__(self, manager: web.Server, limits: ConnectionLimits, *, is_for_https: bool, **options: Any) -> None:
        super().__init__(manager, **options)
        self._limits = limits
        self._address: str | None = None
        self.is_for_https = is_for_https
        """Whether it came to a port for HTTPS, even if it has no TLS."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        peer = transport.get_extra_info("peername")
        address = str(peer[0]) if peer else ""
        if not self._limits.admit(address):
            cast(asyncio.Transport, transport).abort()
            return
        self._address = address
        super().connection_made(transport)

    def connection_lost(self, exc: BaseException | None) -> None:
        if self._address is not None:
            self._limits.release(self._address)
            self._address = None
        super().connection_lost(exc)

    def handle_error(
        self, request: web.BaseRequest, status: int = 500, exc: BaseException | None = None, message: str | None = None
    ) -> web.StreamResponse:
        """Answer a malformed request. aiohttp would log all of it, including cookies and tokens."""
        if status >= 500:
            return super().handle_error(request, status, exc, message)
        _warn_of_malformed_request(address=request.remote, error=type(exc).__name__)
        headers = {"Server": "zkdash", "Zkdash-Response": "1"}
        response = web.Response(status=status, text="Malformed HTTP request.", headers=headers)
        response.force_close()
        return response


class ConnectionLimits:
    """Counts open connections by address, so that one client can't use them all.

    Trusted proxies have no limit per address, because each of them serves many users.
    """

    def __init__(self, dashboard: Dashboard, open_files: int) -> None:
        self._dashboard = dashboard
        self._open_files = open_files
        self._count_by_network: Counter[str] = Counter()
        self._total = 0
        self._warn_of_refusal = RepeatedWarning(L, f"Too many connections: a new one was closed. {PROXY_HINT}")

    def admit(self, address: str) -> bool:
        """Count a new connection. Returns False if there are too many, in total or from this address."""
        config = self._dashboard.config
        network = to_network_key(address)
        open_count = self._count_by_network[network]
        total_limit = max_connections(config, self._open_files)

        address_limit = min(config.web.connections_per_address, total_limit // 2)
        is_over_address_limit = open_count >= address_limit and not is_in_networks(address, config.access.proxies)
        if is_over_address_limit:
            self._dashboard.access.crowded = address

        reserved_for_others = total_limit // 10 if open_count >= FEW_CONNECTIONS else 0
        if is_over_address_limit or self._total >= total_limit - reserved_for_others:
            self._warn_of_refusal(address=address, open=self._total, from_address=open_count)
            return False

        self._count_by_network[network] += 1
        self._total += 1
        return True

    def release(self, address: str) -> None:
        """Stop counting an admitted connection that has closed."""
        network = to_network_key(address)
        self._total -= 1
        self._count_by_network[network] -= 1
        if not self._count_by_network[network]:
            del self._count_by_network[network]
            if network == to_network_key(self._dashboard.access.crowded):
                self._dashboard.access.crowded = ""


def max_connections(config: Config, open_files: int) -> int:
    """Return the maximum number of connections from browsers for this limit of open files.

    Each cluster can need one connection for its session and two for each server. At least a quarter of the files is
    reserved for browsers.
    """
    # Each cluster needs its session, and two connections to each server.
    for_clusters = sum(1 + 2 * len(cluster.servers) for cluster in config.clusters)
    for_browsers = max(open_files - RESERVED_OPEN_FILES - for_clusters, open_files // 4)
    return min(config.web.connections, for_browsers)
