"""Live pages: the present state first, then each change once, not delayed by slow viewers."""

from __future__ import annotations

import asyncio
import re
import socket
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from aiohttp import WSMsgType, WSServerHandshakeError

from tests.support.deadlines import patience_s
from tests.support.servers.timeouts import extend_timeouts
from tests.support.stopwatch import Stopwatch, assert_faster
from tests.support.website.html import Page as Markup
from tests.support.website.site import READS, Site, config_of, message, message_with, running_site
from zkdash.common.priority import CAN_WAIT
from zkdash.web.live import broadcaster, viewers
from zkdash.web.live.service import LIVE_PAGES
from zkdash.web.live.viewers import to_text_frame

EVENT = re.compile(r'class="event event--(\w+)".*?class="event__cluster"[^>]* title="(\w+)"', re.DOTALL)
"""The state and the cluster of an event in a message."""
MANY = "&".join(f"page=/timeline?before={number}" for number in range(9))


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[Site]:
    async with running_site(tmp_path, "a", "b") as running:
        yield running


@pytest.fixture(scope="module")
async def shared_site(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    """A site for tests in which no cluster changes."""
    async with running_site(tmp_path_factory.mktemp("site"), "a", "b") as running:
        yield running


def states(text: str) -> dict[str, str]:
    """Return {cluster: state} of the clusters in a message."""
    return dict(re.findall(r'<(?:article|tr) [^>]*id="cluster-([^"]+)"\s+data-state="([A-Z]+)"', text))


@READS
async def test_reads_for_an_open_page_can_wait_unlike_those_for_a_request(
    shared_site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    read, can_wait = shared_site.platform.store.read, set[bool]()

    async def note_and_read(*args: Any, **kwargs: Any) -> Any:
        can_wait.add(CAN_WAIT.get())
        return await read(*args, **kwargs)

    monkeypatch.setattr(shared_site.platform.store, "read", note_and_read)
    await shared_site.text("/timeline")
    assert can_wait == {False}

    async with await shared_site.listen("/timeline") as viewer:
        await message(viewer)
    assert True in can_wait


@pytest.mark.main_way
async def test_a_viewer_gets_the_present_state_first_and_then_every_change(site: Site) -> None:
    async with await site.listen("/") as viewer:
        assert states(await message(viewer)) == {"a": "CONNECTED", "b": "CONNECTED"}
        site["a"].drop()
        assert states(await message_with(viewer, "SUSPENDED"))["a"] == "SUSPENDED"
        site["a"].time_out()
        assert states(await message_with(viewer, "LOST"))["a"] == "LOST"


async def test_changes_are_sent_only_to_pages_that_show_them(site: Site) -> None:
    async with await site.listen("/clusters/b") as other, await site.listen("/clusters/a") as viewer:
        await message(other)
        await message(viewer)
        site["a"].drop()
        assert 'data-state="SUSPENDED"' in await message_with(viewer, 'data-state="SUSPENDED"')
        site["b"].drop("a cable was pulled")
        assert 'data-state="SUSPENDED"' in await message_with(other, "a cable was pulled")


async def test_simultaneous_changes_are_sent_together(site: Site) -> None:
    async with await site.listen("/") as viewer:
        await message(viewer)
        for name in ("a", "b"):
            site[name].drop()
            site[name].time_out()
        text = await message_with(viewer, "LOST")  # rows may be sent earlier, when lanes are loaded
        assert states(text) == {"a": "LOST", "b": "LOST"}


async def test_the_frame_has_the_summary_the_icon_and_words_for_a_screen_reader(site: Site) -> None:
    async with await site.listen("/frame") as viewer:
        assert 'data-summary="2 healthy"' in await message(viewer)
        site["b"].drop()
        text = await message(viewer)
        assert 'data-summary="1 disconnected, 1 healthy"' in text
        assert 'data-favicon="/favicon.svg?state=suspended"' in text
        assert 'id="side-b"' in text
        site["b"].time_out()
        await message_with(viewer, "b: unavailable.")


async def test_reload_adds_and_removes_clusters_on_open_pages(site: Site) -> None:
    async with await site.listen("/") as viewer:
        await message(viewer)
        site.add(config_of("new"))
        assert states(await message_with(viewer, 'id="cluster-new"'))["new"] == "LOST"
        site.remove("a")
        await message_with(viewer, '<hx-partial id="cluster-a" hx-swap="delete">')


async def test_changes_during_connect_are_sent_exactly_once(site: Site) -> None:
    rounds = 30

    async def flap() -> None:
        for _ in range(rounds):
            site["a"].drop()
            await asyncio.sleep(0)
            site["a"].connect()
            await asyncio.sleep(0)

    flapping = asyncio.create_task(flap())
    async with await site.listen("/timeline?range=15m") as viewer:
        await flapping
        await site.recorded(4 + 2 * rounds)
        seen: list[str] = []
        async with asyncio.timeout(patience_s()):
            while len(seen) < 4 + 2 * rounds:
                seen += re.findall(r'<li class="event[^>]*id="event-(\d+)"', await message(viewer))
        assert sorted(map(int, seen)) == [event.id for event in site.bus.heard["Event.recorded!"]]


async def test_filtered_timeline_receives_only_matching_events(site: Site) -> None:
    (address,) = Markup(await site.text("/timeline?cluster=b&state=CONNECTED")).attribute("hx-ws:connect")
    async with site.client.ws_connect(address) as viewer:
        assert EVENT.findall(await message_with(viewer, 'class="event ')) == [("connected", "b")]
        for name in ("a", "b"):
            site[name].drop()
            site[name].connect()
        assert EVENT.findall(await message_with(viewer, 'class="event ')) == [("connected", "b")]


async def test_the_alerts_are_live(site: Site) -> None:
    async with await site.listen("/alerts") as viewer:
        assert "No active alerts" in await message(viewer)
        site["a"].drop()
        site["a"].time_out()
        assert 'class="incident incident--open"' in await message_with(viewer, "incident--open")


async def test_heartbeat_contains_the_time(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(broadcaster, "HEARTBEAT_INTERVAL_S", 0.05)

    async with running_site(tmp_path, "a") as site, await site.listen("/frame") as viewer:
        await message(viewer)
        first = await viewer.receive_json(timeout=patience_s())
        second = await viewer.receive_json(timeout=patience_s())

    assert second["now"] >= first["now"]


@READS
async def test_page_that_is_missing_or_not_live_is_rejected(shared_site: Site) -> None:
    unknown = "page=nothing", "page=/nothing", "page=/clusters/nobody", "page=//evil.example", "page=/metrics"

    for query in ["", "page=", *unknown, "page=/clusters/a/clients", MANY]:
        with pytest.raises(WSServerHandshakeError) as refused:
            await shared_site.client.ws_connect(f"/live?{query}")
        assert refused.value.status == 400


@READS
async def test_a_page_of_another_site_can_not_listen(shared_site: Site) -> None:
    for origin in ["https://evil.example", "http://127.0.0.1:1", "null", "file://", "http://[", "*"]:
        with pytest.raises(WSServerHandshakeError) as refused:
            await shared_site.listen("/", Origin=origin)
        assert refused.value.status == 403


@READS
async def test_zkdashs_own_pages_and_scripts_can_listen(shared_site: Site) -> None:
    for headers in ({}, {"Origin": f"http://127.0.0.1:{shared_site.client.port}"}):
        async with await shared_site.listen("/", **headers) as viewer:
            assert await message(viewer)


async def test_a_page_without_a_websocket_polls_the_same_state(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    extend_timeouts(monkeypatch)
    async with await site.listen("/frame", "/") as viewer:
        pushed = await message(viewer) + await message(viewer)
    async with site.client.get("/live?page=/frame&page=/") as answer:
        polled = await answer.text()
        assert int(answer.headers["Zkdash-Now"]) > 0
    assert states(polled) == states(pushed)
    assert re.findall('<hx-partial id="([^"]+)"', polled) == re.findall('<hx-partial id="([^"]+)"', pushed)


async def test_a_viewer_that_does_not_read_is_dropped_and_the_others_do_not_wait(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(viewers, "BACKLOG_BYTES", 64 * 1024)
    pages = site.client.app[LIVE_PAGES]  # type: ignore[union-attr]  # a running site has one
    deaf = await deaf_viewer(site)
    async with await site.listen("/") as viewer:
        await message(viewer)
        assert len(pages.broadcaster.viewers) == 2
        (overview,) = pages.pages
        text, sent = "x" * 100_000, 0
        async with asyncio.timeout(patience_s()):
            while len(pages.broadcaster.viewers) == 2:
                sent += 1
                pages.broadcaster.send(overview, f"{sent} {text}")
                assert (await message_with(viewer, f"{sent} xx")).startswith(f"{sent} xx")
        assert pages.broadcaster.dropped == 1
    deaf.close()


async def deaf_viewer(site: Site) -> socket.socket:
    """Open a websocket that never reads."""
    deaf = socket.socket()
    deaf.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
    deaf.setblocking(False)
    loop = asyncio.get_running_loop()
    await loop.sock_connect(deaf, ("127.0.0.1", site.client.port))
    await loop.sock_sendall(
        deaf,
        b"GET /live?page=/ HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
        b"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n",
    )
    assert b" 101 " in await loop.sock_recv(deaf, 16)
    return deaf


@READS
async def test_websocket_with_large_messages_is_closed(shared_site: Site) -> None:
    async with await shared_site.listen("/") as viewer:
        await message(viewer)

        await viewer.send_str("x" * 100_000)

        async for said in viewer:
            assert said.type is WSMsgType.TEXT
        assert viewer.close_code == 1009


@pytest.mark.realtime
async def test_shutdown_asks_viewers_to_reconnect(site: Site) -> None:
    sockets = [await site.listen("/") for _ in range(20)]
    for viewer in sockets:
        await message(viewer)
    closing, watch = asyncio.create_task(site.client.server.close()), Stopwatch()
    async with asyncio.timeout(patience_s()):
        for viewer in sockets:
            while (await viewer.receive()).type is WSMsgType.TEXT:
                pass
            assert viewer.close_code == 1001
        await closing
    assert_faster(watch.seconds, 2)


@pytest.mark.parametrize("compress", [0, 15])
@READS
async def test_frames_are_decoded_by_a_websocket_client(shared_site: Site, compress: int) -> None:
    for size in [0, 1, 125, 126, 65_535, 65_536, 200_000]:
        pages: Any = shared_site.client.app[LIVE_PAGES]  # type: ignore[union-attr]  # a running site has one
        # Unlike the overview, the frame of a page doesn't change by itself.
        async with shared_site.client.ws_connect("/live?page=/frame", compress=compress) as viewer:
            assert viewer.compress == compress
            await message(viewer)

            payload, sender = "x" * size, list(pages.broadcaster.viewers)[-1]
            for text in (payload, "end"):
                sender.write(to_text_frame(text, deflated=sender.inflates))

            assert await message(viewer) == payload
            assert await message(viewer) == "end"


def test_a_message_is_sent_compressed_to_browsers() -> None:
    assert len(to_text_frame("<li>a row of the overview</li>" * 1000, deflated=True)) < 1000
