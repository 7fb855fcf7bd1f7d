"""The stream of events: complete, ordered, without duplicates, and not delayed by slow listeners."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from aiohttp import WSMsgType, WSServerHandshakeError

from tests.support.deadlines import SESSION_TIMEOUT_S, patience_s
from tests.support.until import until
from tests.support.website.site import READS, Site, running_site
from zkdash.features.timeline import api
from zkdash.features.timeline import api as api_events
from zkdash.features.timeline.api import STREAMS
from zkdash.timeline import events as timeline_events
from zkdash.timeline.service import EventService

URL = "/api/v1/events/stream"


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[Site]:
    async with running_site(tmp_path, "a", "b") as running:
        yield running


@pytest.fixture(scope="module")
async def shared_site(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    """A site for tests of who may listen."""
    async with running_site(tmp_path_factory.mktemp("site"), "a") as running:
        yield running


def streams(site: Site) -> api.EventStreams:
    app = site.client.app
    assert app is not None
    return app[STREAMS]


async def listen(site: Site, query: str = "", **headers: str) -> Any:
    return await site.client.ws_connect(URL + query, headers=headers)


async def take(listener: Any, count: int) -> list[dict[str, Any]]:
    return [await listener.receive_json(timeout=patience_s()) for _ in range(count)]


async def logged(site: Site, query: str = "?after=0&limit=1000") -> list[dict[str, Any]]:
    async with site.client.get(f"/api/v1/events{query}") as answer:
        events: list[dict[str, Any]] = (await answer.json())["events"]
    return events


async def flap(site: Site, name: str, times: int, reason: str = "refused") -> None:
    """Lose the connection and reconnect, as often as `times` says."""
    before = len(site.bus.heard["Event.recorded!"])
    for _ in range(times):
        site[name].drop(reason)
        site[name].connect()
    await site.recorded(before + 2 * times)


async def test_listener_receives_each_event_as_logged(site: Site) -> None:
    async with await listen(site) as listener:
        await flap(site, "a", 2)
        events = await take(listener, 4)
        assert events == (await logged(site))[-4:]
        assert [event["to"] for event in events] == ["SUSPENDED", "CONNECTED"] * 2


async def test_stream_resumes_after_last_event_id(site: Site) -> None:
    await flap(site, "a", 3)
    everything = await logged(site)
    async with await listen(site, f"?after={everything[4]['id']}") as listener:
        assert await take(listener, 5) == everything[5:]
        await flap(site, "b", 1)
        assert await take(listener, 2) == (await logged(site))[-2:]


async def test_stream_is_complete_without_duplicates_during_replay(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(api_events, "EVENTS_PER_READ", 3)
    await flap(site, "a", 10)
    flapping = asyncio.create_task(flap(site, "b", 30))
    async with await listen(site, "?after=0") as listener:
        events = await take(listener, 84)
        await flapping
        assert events == await logged(site)


async def test_slow_listener_gets_every_event(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(api, "EVENTS_PER_READ", 7)
    async with await listen(site) as listener:
        await flap(site, "a", 40)
        assert await take(listener, 80) == (await logged(site))[-80:]


async def test_listener_can_select_clusters(site: Site) -> None:
    async with await listen(site, "?cluster=b&after=0") as listener:
        assert [event["cluster"] for event in await take(listener, 2)] == ["b", "b"]
        await flap(site, "a", 1)
        await flap(site, "b", 1)
        assert [event["cluster"] for event in await take(listener, 2)] == ["b", "b"]


@pytest.mark.long
async def test_stalled_listener_is_disconnected_without_affecting_others(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(api, "SEND_TIMEOUT_S", SESSION_TIMEOUT_S)  # long enough for the other listener after a pause
    monkeypatch.setattr(timeline_events, "_MAX_TEXT_CHARS", 1_000_000)
    server = site.client.server
    with socket.socket() as silent:
        silent.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        silent.setblocking(False)
        await asyncio.get_running_loop().sock_connect(silent, ("127.0.0.1", server.port))
        handshake = "Upgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\n"
        key = "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n"
        silent.send(f"GET {URL} HTTP/1.1\r\nHost: 127.0.0.1:{server.port}\r\n{handshake}{key}\r\n".encode())
        await until(lambda: len(streams(site).listeners) == 1)
        async with await listen(site) as listener:
            await until(lambda: len(streams(site).listeners) == 2)
            taking = asyncio.create_task(take(listener, 40))
            await flap(site, "a", 20, "x" * 1_000_000)
            assert len(await taking) == 40
            await until(lambda: streams(site).dropped == 1)
            await until(lambda: len(streams(site).listeners) == 1)


@READS
async def test_a_page_of_another_site_is_refused(shared_site: Site) -> None:
    with pytest.raises(WSServerHandshakeError) as refused:
        await listen(shared_site, Origin="https://evil.example")

    assert refused.value.status == 403


@READS
async def test_a_program_without_origin_and_our_own_page_may_listen(shared_site: Site) -> None:
    async with (
        await listen(shared_site),
        await listen(shared_site, Origin=str(shared_site.client.make_url("")).rstrip("/")),
    ):
        await until(lambda: len(streams(shared_site).listeners) == 2)


@READS
async def test_invalid_parameter_is_named(shared_site: Site) -> None:
    for query, words in [
        ("?after=x", "after"),
        ("?after=-1", "after"),
        ("?after=1&after=2", "after"),
        ("?since=1", "since"),
    ]:
        assert f"parameter {words}" in (await shared_site.text(URL + query, 400)).replace("“", "").replace("”", "")


@READS
async def test_plain_http_request_for_the_stream_is_426(shared_site: Site) -> None:
    assert "websocket" in await shared_site.text(URL, 426)


async def test_disconnected_listener_is_removed(site: Site) -> None:
    async with await listen(site):
        await until(lambda: len(streams(site).listeners) == 1)
    await until(lambda: len(streams(site).listeners) == 0)


async def test_disconnecting_listener_does_not_cancel_queries(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    begun, may_end, ended = asyncio.Event(), asyncio.Event(), asyncio.Event()
    find = EventService.find

    async def slowly(*arguments: Any, **named: Any) -> Any:
        begun.set()
        await may_end.wait()
        found = await find(*arguments, **named)
        ended.set()
        return found

    monkeypatch.setattr(EventService, "find", slowly)
    listener = await listen(site, "?after=0")
    await begun.wait()
    (there,) = streams(site).listeners
    await listener.close()
    await until(lambda: there.response.closed, what="the stream to know that nobody listens")
    may_end.set()
    async with asyncio.timeout(patience_s()):
        await ended.wait()
    await until(lambda: not streams(site).listeners)


async def test_shutdown_asks_listeners_to_reconnect(site: Site) -> None:
    async with await listen(site) as listener:
        await streams(site).stop()
        assert (await listener.receive(timeout=patience_s())).type is WSMsgType.CLOSE
        assert listener.close_code == 1001
