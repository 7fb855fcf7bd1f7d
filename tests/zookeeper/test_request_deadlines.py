"""Requests to a silent cluster time out, but long answers that are still arriving don't."""

from __future__ import annotations

import asyncio
import struct
from collections.abc import Callable

import pytest

from tests.support.deadlines import patience_s
from tests.support.fakes.scripted_server import Wire, scripted_server
from tests.support.servers.reading import reading
from tests.support.stopwatch import assert_faster
from tests.support.until import until
from zkdash.common.tasks import timeout_while
from zkdash.zookeeper import protocol


async def waited_s(arriving: Callable[[], bool], answer_after_s: float, at_most_s: float = 0.5) -> float:
    """Return how long the request took, until an answer or the deadline."""
    loop = asyncio.get_running_loop()
    began = loop.time()
    try:
        async with timeout_while(lambda: not arriving(), 0.05, 0.02, at_most_s=at_most_s):
            await asyncio.sleep(answer_after_s)
    except TimeoutError:
        return loop.time() - began
    return answer_after_s


@pytest.mark.realtime
async def test_request_ends_at_its_deadline() -> None:
    seconds = await waited_s(lambda: False, 10)
    assert seconds >= 0.05
    assert_faster(seconds, 0.4)


async def test_arriving_reply_extends_the_deadline() -> None:
    assert await waited_s(lambda: True, 0.2, patience_s()) == 0.2


@pytest.mark.realtime
async def test_endless_reply_hits_the_deadline() -> None:
    seconds = await waited_s(lambda: True, 10)
    assert seconds >= 0.5
    assert_faster(seconds, 5)


@pytest.mark.realtime
async def test_stalled_reply_ends_the_request() -> None:
    looks = iter([True, True])
    seconds = await waited_s(lambda: next(looks, False), 10)
    assert seconds >= 0.05
    assert_faster(seconds, 0.45)


@pytest.mark.slow
async def test_long_reply_counts_as_arriving_until_it_stalls(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("zkdash.zookeeper.frames.STALL_TIMEOUT_S", 60.0)
    go_on = asyncio.Event()
    names = [f"child-{number:07}" for number in range(200_000)]
    packed = b"".join(struct.pack("!i", len(name)) + name.encode() for name in names)

    async def talk(wire: Wire) -> None:
        await wire.welcome(timeout_ms=20_000)
        (xid,) = struct.unpack("!i", (await wire.frame())[:4])
        reply = struct.pack("!iqi", xid, 1, 0) + struct.pack("!i", len(names)) + packed + bytes(68)
        wire.writer.write(struct.pack("!i", len(reply)) + reply[:100_000])
        await go_on.wait()
        wire.writer.write(reply[100_000:])
        await wire.answer_pings()

    async with scripted_server(talk) as server, reading(f"127.0.0.1:{server.port}", session_timeout_s=20.0) as client:
        assert not client.connection.is_receiving_long_reply()
        asked = client.ask(protocol.build_get_children_request("/wide"))
        await until(client.connection.is_receiving_long_reply, what="a long reply is arriving")
        monkeypatch.setattr("zkdash.zookeeper.frames.STALL_TIMEOUT_S", 0.0)
        assert not client.connection.is_receiving_long_reply()
        monkeypatch.setattr("zkdash.zookeeper.frames.STALL_TIMEOUT_S", 60.0)
        assert client.connection.is_receiving_long_reply()
        go_on.set()
        frame, at = await asked
        assert protocol.read_children(frame, at)[0] == names
        assert not client.connection.is_receiving_long_reply()
