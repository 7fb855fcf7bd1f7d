"""Live pages and the stream of events over real websockets."""

from __future__ import annotations

import asyncio
import base64
import os
import socket
from collections.abc import Awaitable, Callable
from typing import Any

import aiohttp
import pytest

from tests.support.deadlines import SESSION_TIMEOUT_S, patience_s
from tests.support.network.faults import Proxy
from tests.support.network.http import request
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.stopwatch import Stopwatch

pytestmark = pytest.mark.gate

MakeProcess = Callable[..., ZkDashProcess]
VIEWER_METRICS = ("zkdash_viewers ", "zkdash_stream_listeners ")
HANDSHAKE = {
    "Connection": "Upgrade",
    "Upgrade": "websocket",
    "Sec-WebSocket-Version": "13",
    "Sec-WebSocket-Key": base64.b64encode(os.urandom(16)).decode(),
}


@pytest.mark.main_way
@pytest.mark.parametrize("path", ["/live?page=/", "/api/v1/events/stream"])
@pytest.mark.parametrize(
    "origin", ["https://evil.example", "http://127.0.0.1:1", "null", "http://localhost.evil.example"]
)
def test_pages_of_other_sites_are_refused(shared_dash: ZkDashProcess, path: str, origin: str) -> None:
    assert request(shared_dash.port, "GET", path, headers={**HANDSHAKE, "Origin": origin}).status == 403


@pytest.mark.parametrize("path", ["/live?page=/", "/api/v1/events/stream"])
def test_requests_from_own_pages_are_accepted(shared_dash: ZkDashProcess, path: str) -> None:
    viewer = handshake(shared_dash.port, path)
    viewer.close()


def test_requests_for_unknown_host_names_are_refused(shared_dash: ZkDashProcess) -> None:
    for path in ("/", "/api/v1/clusters", "/metrics"):
        answer = request(shared_dash.port, "GET", path, headers={"X-Forwarded-Host": "localhost"})
        assert answer.status == 200
        assert shared_dash.get(path, Host="evil.example").status in (400, 403, 421)


async def test_pages_get_each_state_and_the_stream_each_event_once_across_a_restart(
    link: Proxy, zkdash: MakeProcess
) -> None:
    dash = zkdash(f"prod={link.address}", config=f"[zookeeper]\nsession_timeout = {SESSION_TIMEOUT_S}s\n").start()
    got: list[dict[str, Any]] = []
    await asyncio.to_thread(dash.wait_cause, "prod", "connected", 5)
    await pushed(dash.port, "CONNECTED")
    await listen(dash.port, got, after=0, until="connected")
    # A slow start adds a notice.
    assert [event["cause"] for event in got if event["cause"] != "never-connected"] == ["starting", "connected"]

    await asyncio.gather(
        listen(dash.port, got, after=got[-1]["id"], until="session-timeout"),
        pushed(dash.port, "LOST"),
        asyncio.to_thread(link.refuse),
    )
    await pushed(dash.port, "LOST")  # later viewers see it immediately

    await asyncio.to_thread(dash.sigterm)
    await asyncio.to_thread(dash.restart)
    await asyncio.to_thread(link.heal)
    await listen(dash.port, got, after=got[-1]["id"], until="connected")
    ids = [event["id"] for event in got]
    assert ids == sorted(set(ids))
    events = await asyncio.to_thread(dash.events, "prod")
    assert got == [event for event in events if event["id"] <= ids[-1]]


async def test_slow_viewer_does_not_delay_others(link: Proxy, zkdash: MakeProcess) -> None:
    config = "[zookeeper]\nsession_timeout = 30s\n"  # SUSPENDED lasts until the page has shown it
    dash = zkdash(f"prod={link.address}", config=config).start()
    await asyncio.to_thread(dash.wait_state, "prod", "CONNECTED")
    lazy = [handshake(dash.port, path) for path in ("/live?page=/", "/api/v1/events/stream?after=0") * 10]
    try:
        last = (await asyncio.to_thread(dash.wait_cause, "prod", "connected"))["id"]
        seen = asyncio.create_task(pushed(dash.port, "SUSPENDED"))
        listening = asyncio.create_task(listen(dash.port, [], after=last, until="connection-lost"))
        await asyncio.to_thread(dash.wait_for, lambda: viewers(dash) >= 22, 5, "the viewers to be there")
        await asyncio.to_thread(link.refuse)
        watch = Stopwatch(dash.pid)
        await seen
        await listening
        assert watch.seconds < 3.0  # zkdash waits up to 10 s for one of those streams
    finally:
        for viewer in lazy:
            viewer.close()


def viewers(dash: ZkDashProcess) -> int:
    """Return the number of open websockets, according to its metrics."""
    lines = dash.get("/metrics").text.splitlines()
    return sum(int(float(line.split()[1])) for line in lines if line.startswith(VIEWER_METRICS))


def handshake(port: int, path: str) -> socket.socket:
    """Open a websocket that is never read, with the smallest receive buffer that the kernel allows."""
    viewer = socket.socket()
    viewer.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1)
    viewer.settimeout(patience_s())
    viewer.connect(("127.0.0.1", port))
    headers = {**HANDSHAKE, "Host": f"127.0.0.1:{port}", "Origin": f"http://127.0.0.1:{port}"}
    lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
    viewer.sendall(f"GET {path} HTTP/1.1\r\n{lines}\r\n".encode())
    assert viewer.recv(12) == b"HTTP/1.1 101"
    return viewer


async def listen(port: int, got: list[dict[str, Any]], *, after: int, until: str) -> None:
    """Append the stream's events to `got` until one has the cause `until`."""

    async def each(socket: aiohttp.ClientWebSocketResponse) -> None:
        async for message in socket:
            got.append(message.json())
            if got[-1]["cause"] == until:
                return
        raise AssertionError(f"the stream ended (code {socket.close_code})")

    await _connected(port, f"/api/v1/events/stream?after={after}", each)


async def pushed(port: int, state: str) -> None:
    """Wait until a live overview shows this state of the cluster."""

    async def each(socket: aiohttp.ClientWebSocketResponse) -> None:
        async for message in socket:
            if f'data-state="{state}"' in message.data or f'data-state=\\"{state}\\"' in message.data:
                return
        raise AssertionError("the websocket ended")

    await _connected(port, "/live?page=/", each)


async def _connected(port: int, path: str, talk: Callable[[aiohttp.ClientWebSocketResponse], Awaitable[None]]) -> None:
    url = f"http://127.0.0.1:{port}"
    async with (
        asyncio.timeout(patience_s()),
        aiohttp.ClientSession(headers={"Origin": url}) as session,
        session.ws_connect(f"{url}{path}") as socket,
    ):
        await talk(socket)
