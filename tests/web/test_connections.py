"""Limits and deadlines of connections, and requests that aren't valid HTTP."""

from __future__ import annotations

import asyncio
import ipaddress
import logging
import socket
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from types import SimpleNamespace
from typing import Any

import pytest
from aiohttp import web

from tests.support.deadlines import patience_s
from tests.support.until import until
from zkdash.common.log import WARNING_MIN_INTERVAL_S, RepeatedWarning, get_logger
from zkdash.config import Config
from zkdash.config.access import AccessConfig
from zkdash.config.clusters import ClusterConfig
from zkdash.config.store import StoreConfig
from zkdash.config.web import WebConfig
from zkdash.web.server import ConnectionLimits, listen, max_connections

PAGE = bytes(20_000_000)
Opened = tuple[asyncio.StreamReader, asyncio.StreamWriter]


def config_with(**options: object) -> Config:
    return Config(clusters=(), web=WebConfig(**options), store=StoreConfig(url=""))  # type: ignore[arg-type]  # as given


def limits_of(config: Config, open_files: int) -> ConnectionLimits:
    dashboard: Any = SimpleNamespace(config=config, access=SimpleNamespace(crowded=""))
    return ConnectionLimits(dashboard, open_files)


@asynccontextmanager
async def serving(config: Config, open_files: int = 10_000) -> AsyncIterator[tuple[ConnectionLimits, Callable]]:
    """Serve a large page for every request. Yield the connection limits and a function that connects."""

    async def answer(_request: web.BaseRequest) -> web.Response:
        return web.Response(body=PAGE)

    limits = limits_of(config, open_files)
    server = web.Server(answer)
    listening = await listen(server, limits, "127.0.0.1", 0)
    opened: list[asyncio.StreamWriter] = []

    async def connect(sent: bytes = b"") -> Opened:
        reader, writer = await asyncio.open_connection(*listening.sockets[0].getsockname(), limit=1024)
        writer.write(sent)
        opened.append(writer)
        return reader, writer

    try:
        yield limits, connect
    finally:
        for writer in opened:
            writer.transport.abort()
        listening.close()
        await server.shutdown(1.0)


async def ended(reader: asyncio.StreamReader) -> bool:
    """Return whether the server closes the connection without a response."""
    async with asyncio.timeout(patience_s()):
        try:
            return await reader.read(1) == b""
        except ConnectionError:
            return True


@pytest.mark.slow
@pytest.mark.parametrize("sent", [b"", b"GET / HTTP/1.1\r\n", b"GET / HTTP/1.1\r\nHost: localhost\r\nCookie: a"])
async def test_half_open_request_is_closed_after_deadline(monkeypatch: pytest.MonkeyPatch, sent: bytes) -> None:
    monkeypatch.setattr("zkdash.web.server.IDLE_S", 0.2)
    async with serving(config_with()) as (limits, connect):
        reader, _ = await connect(sent)
        assert await ended(reader)
        await until(lambda: limits._total == 0)


async def test_sending_slowly_does_not_extend_the_deadline(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("zkdash.web.server.IDLE_S", 0.2)
    async with serving(config_with()) as (_, connect):
        reader, writer = await connect(b"GET / HTTP/1.1\r\n")

        async def trickle() -> None:
            while not writer.is_closing():
                writer.write(b"X-More: 1\r\n")
                await asyncio.sleep(0.01)

        sending = asyncio.create_task(trickle())
        assert await ended(reader)
        sending.cancel()


@pytest.mark.slow
@pytest.mark.skipif(not hasattr(socket, "TCP_USER_TIMEOUT"), reason="only Linux has this option")
async def test_client_that_reads_nothing_is_disconnected(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("zkdash.web.server.UNREAD_S", 0.5)
    async with serving(config_with()) as (limits, connect):
        reader, _ = await connect(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")
        assert await reader.readline() == b"HTTP/1.1 200 OK\r\n"  # the reader buffers 2 KiB and then stops reading
        await until(lambda: limits._total == 0)


async def test_one_address_can_not_take_all_connections() -> None:
    async with serving(config_with(connections_per_address=2)) as (limits, connect):
        first, _ = await connect(), await connect()
        await until(lambda: limits._total == 2)
        refused, _ = await connect()
        assert await ended(refused)
        first[1].close()
        await until(lambda: limits._total == 1)
        reader, _ = await connect(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")
        assert await reader.readline() == b"HTTP/1.1 200 OK\r\n"


def test_address_with_too_many_connections_is_named_until_they_close() -> None:
    limits = limits_of(config_with(connections_per_address=2), 10_000)
    assert [limits.admit(address) for address in ("192.0.2.1", "192.0.2.1", "192.0.2.1", "192.0.2.2")] == [1, 1, 0, 1]
    limits.release("192.0.2.2")
    assert limits._dashboard.access.crowded == "192.0.2.1"
    limits.release("192.0.2.1")
    limits.release("192.0.2.1")
    assert limits._dashboard.access.crowded == ""


def test_trusted_proxy_has_only_the_total_limit() -> None:
    proxies = AccessConfig(proxies=(ipaddress.ip_network("10.0.0.1"),))
    config = Config((), WebConfig(connections=3, connections_per_address=1), StoreConfig(""), proxies)
    limits = limits_of(config, 10_000)
    assert [limits.admit(address) for address in ("10.0.0.1", "10.0.0.1", "10.0.0.2", "10.0.0.2")] == [1, 1, 1, 0]
    assert not limits.admit("10.0.0.1")
    limits.release("10.0.0.2")
    assert limits.admit("10.0.0.1")


def test_one_address_has_half_of_few_connections() -> None:
    limits = limits_of(config_with(connections=100), 10_000)
    admitted = [limits.admit(address) for address in ["192.0.2.1"] * 100 + ["192.0.2.2"] * 100]
    assert (admitted.count(True), admitted[49:51], admitted[100:101]) == (90, [True, False], [True])


def test_flood_of_connections_does_not_block_other_addresses() -> None:
    limits = limits_of(config_with(connections=100), 10_000)
    for number in range(300):
        limits.admit(f"192.0.2.{number % 3}")
    assert limits._total == 90
    assert limits.admit("198.51.100.1")
    assert not limits.admit("192.0.2.1")


def test_addresses_of_one_ipv6_network_count_together() -> None:
    limits = limits_of(config_with(connections_per_address=1), 10_000)
    assert [limits.admit(address) for address in ("2001:db8::1", "2001:db8::2", "2001:db8:0:1::1")] == [1, 0, 1]


def test_files_for_clusters_are_reserved() -> None:
    cluster = ClusterConfig("prod", (("zk1", 2181), ("zk2", 2181), ("zk3", 2181)))

    def allowed(open_files: int, clusters: int) -> int:
        config = Config((cluster,) * clusters, WebConfig(connections=10_000), StoreConfig(""))
        return max_connections(config, open_files)

    assert allowed(65_536, 100) == 10_000
    assert allowed(1_024, 1) == 767
    assert allowed(1_024, 50) == 424
    assert allowed(1_024, 1_000) == 256


async def test_malformed_request_is_logged_without_its_content(caplog: pytest.LogCaptureFixture) -> None:
    request = (
        b"GET / HTTP/1.1\r\nAuthorization: Bearer s3cret\r\nCookie: zkdash-session=s3cret\r\nBad Header: s3cret\r\n\r\n"
    )
    async with serving(config_with()) as (_, connect):
        with caplog.at_level(logging.DEBUG):
            reader, _ = await connect(request)
            answer = await reader.read(1000)
    assert answer.startswith(b"HTTP/1.0 400 Bad Request\r\n")
    assert b"\r\nServer: zkdash\r\n" in answer
    assert b"s3cret" not in answer
    assert "s3cret" not in caplog.text + "".join(str(vars(record)) for record in caplog.records)
    assert "Traceback" not in caplog.text


def test_repeated_warning_is_logged_once_a_minute(caplog: pytest.LogCaptureFixture) -> None:
    times = iter((0.0, 1.0, 2.0, WARNING_MIN_INTERVAL_S + 1.0))
    warn = RepeatedWarning(get_logger("test"), "Too many.", lambda: next(times))
    for _ in range(4):
        warn(address="192.0.2.1")
    said = [vars(record)["_struct_data"] for record in caplog.records]
    assert said == [{"address": "192.0.2.1", "times": 1}, {"address": "192.0.2.1", "times": 3}]
