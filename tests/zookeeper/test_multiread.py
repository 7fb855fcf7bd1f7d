"""The encoding of requests that kazoo lacks, and malformed replies."""

from __future__ import annotations

import asyncio
import contextlib
import struct
from collections.abc import Callable
from unittest.mock import Mock

import pytest
from hypothesis import given
from hypothesis import strategies as st
from kazoo.exceptions import BadArgumentsError, NoAuthError, NoNodeError, ZookeeperError
from kazoo.protocol.serialization import Delete, Exists, GetChildren, GetData
from kazoo.protocol.states import ZnodeStat

from tests.support.fakes.scripted_server import Wire, scripted_server
from tests.support.servers.reading import reading
from tests.support.until import until
from zkdash.zookeeper import InvalidReply, ReplyTooLarge
from zkdash.zookeeper.admin.stats import find_zookeeper_version
from zkdash.zookeeper.frames import MAX_FRAMES_PER_TURN, Frames
from zkdash.zookeeper.frontier import GET_CHILDREN, Frontier
from zkdash.zookeeper.protocol import (
    INT,
    MULTI_END,
    MULTI_HEADER,
    STAT,
    AddWatch,
    BulkRead,
    GetAllChildrenNumber,
    MultiRead,
    RawReply,
    RemoveWatches,
    SetWatches2,
    WatchMode,
    pack_read,
    split_results,
)
from zkdash.zookeeper.read_pipeline import ReadPipeline
from zkdash.zookeeper.states import Connected, Dropped, Signal

SOME_STAT = ZnodeStat(*range(11))


def text(value: str) -> bytes:
    return struct.pack("!i", len(value.encode())) + value.encode()


def data_result(value: bytes | None, stat: ZnodeStat = SOME_STAT) -> bytes:
    length = -1 if value is None else len(value)
    return MULTI_HEADER.pack(4, False, 0) + INT.pack(length) + (value or b"") + STAT.pack(*stat)


def children_result(*names: str) -> bytes:
    return MULTI_HEADER.pack(8, False, 0) + INT.pack(len(names)) + b"".join(map(text, names))


def error_result(code: int) -> bytes:
    return MULTI_HEADER.pack(-1, False, code) + INT.pack(code)


def test_multi_read_is_encoded_as_jute() -> None:
    request = MultiRead([GetData("/a", None), GetChildren("/é", None)])
    assert (request.type, request.serialize()) == (
        22,
        b"\0\0\0\4\0\xff\xff\xff\xff\0\0\0\2/a\0" + b"\0\0\0\x08\0\xff\xff\xff\xff\0\0\0\3/\xc3\xa9\0" + MULTI_END,
    )


def test_each_operation_has_its_own_result_or_error() -> None:
    reply = data_result(b"x") + data_result(None) + children_result("b", "é") + error_result(-101) + error_result(-102)
    value, nothing, names, gone, denied = MultiRead.deserialize(b"head" + reply + MULTI_END, 4)
    assert (value, nothing, names) == ((b"x", SOME_STAT), (None, SOME_STAT), ["b", "é"])
    assert isinstance(gone, NoNodeError)
    assert isinstance(denied, NoAuthError)


@pytest.mark.parametrize("failed_opcode", [GetData.type, GetChildren.type])
def test_keepers_errors_without_a_body_are_read_like_zookeepers(failed_opcode: int) -> None:
    def reply(failure: Callable[[int], bytes]) -> bytes:
        return failure(-101) + data_result(b"x") + failure(-102) + children_result() + failure(-101) + MULTI_END

    keepers = reply(lambda code: MULTI_HEADER.pack(failed_opcode, False, code))
    assert split_results(keepers, 0) == split_results(reply(error_result), 0)


@pytest.mark.parametrize("request_", [MultiRead([]), BulkRead(MultiRead.type, MULTI_END)])
def test_empty_multi_read_is_never_sent_because_it_can_crash_keeper(request_: MultiRead | BulkRead) -> None:
    with pytest.raises(ValueError, match="at least one"):
        request_.serialize()


def test_unknown_error_code_raises_zookeeper_error() -> None:
    (error,) = MultiRead.deserialize(error_result(-4711) + MULTI_END, 0)
    assert isinstance(error, ZookeeperError)
    assert error.code == -4711


@pytest.mark.parametrize(
    ("record", "opcode", "wire"),
    [
        (GetAllChildrenNumber("/a"), 104, text("/a")),
        (AddWatch("/a", WatchMode.PERSISTENT_RECURSIVE), 106, text("/a") + INT.pack(1)),
        (RemoveWatches("/a"), 18, text("/a") + INT.pack(3)),
        (
            SetWatches2(7, ("/a",), ("/b", "/c")),
            105,
            struct.pack("!qiii", 7, 0, 0, 0) + INT.pack(1) + text("/a") + INT.pack(2) + text("/b") + text("/c"),
        ),
    ],
)
def test_other_requests_are_encoded_as_jute(record: AddWatch, opcode: int, wire: bytes) -> None:
    assert (record.type, record.serialize()) == (opcode, wire)


replies = st.lists(
    st.one_of(
        st.binary(max_size=20).map(data_result),
        st.lists(st.text(st.characters(exclude_categories=["Cs"]), min_size=1, max_size=5), max_size=4).map(
            lambda names: children_result(*names)
        ),
        st.integers(-130, 5).map(error_result),
    ),
    max_size=6,
).map(lambda parts: b"".join(parts) + MULTI_END)


def bent(reply: bytes, at: int, byte: int, cut: int) -> bytes:
    at %= len(reply)
    return (reply[:at] + bytes([byte]) + reply[at + 1 :])[: len(reply) - cut]


hostile = st.one_of(
    st.binary(max_size=200), st.builds(bent, replies, st.integers(0), st.integers(0, 255), st.integers(0, 5))
)


@pytest.mark.slow
@given(replies)
def test_every_valid_multiread_reply_is_parsed(reply: bytes) -> None:
    assert isinstance(MultiRead.deserialize(reply, 0), list)


@pytest.mark.slow
@given(hostile)
def test_hostile_reply_is_parsed_or_raises_invalid_reply(reply: bytes) -> None:
    with contextlib.suppress(InvalidReply):
        MultiRead.deserialize(reply, 0)
    with contextlib.suppress(InvalidReply):
        GetAllChildrenNumber.deserialize(reply, 0)


@pytest.mark.slow
@given(hostile, hostile, st.booleans())
def test_hostile_reply_to_a_crawl_is_parsed_or_raises_invalid_reply(first: bytes, second: bytes, data: bool) -> None:
    frontier = Frontier("/", "/", data=data)
    with contextlib.suppress(InvalidReply):
        for reply in (first, second):
            if segments := frontier.take(6):
                frontier.process_results(segments, split_results(reply, 0))


def test_list_longer_than_its_reply_is_rejected() -> None:
    for reply in (
        MULTI_HEADER.pack(8, False, 0) + INT.pack(2**31 - 1),
        MULTI_HEADER.pack(8, False, 0) + INT.pack(1) + INT.pack(9),
    ):
        with pytest.raises(InvalidReply):
            MultiRead.deserialize(reply + MULTI_END, 0)


@pytest.mark.parametrize("name", [b"a/b", b"a\0b", b"\xff", b""])
def test_impossible_name_ends_a_crawl(name: bytes) -> None:
    frontier = Frontier("/", "/", data=False)
    reply = MULTI_HEADER.pack(GET_CHILDREN, False, 0) + INT.pack(1) + INT.pack(len(name)) + name + MULTI_END
    leaf = MULTI_HEADER.pack(GET_CHILDREN, False, 0) + INT.pack(0) + MULTI_END
    with pytest.raises(InvalidReply):
        [frontier.process_results(frontier.take(1), split_results(each, 0)) for each in (reply, leaf)]


@pytest.mark.slow
@given(st.lists(st.binary(max_size=50), max_size=600), st.lists(st.integers(1, 40)), st.booleans())
def test_frames_are_the_same_however_the_bytes_arrive(sent: list[bytes], cuts: list[int], served: bool) -> None:
    stream = b"".join(INT.pack(len(frame)) + frame for frame in sent)

    async def receive() -> list[bytes]:
        frames = Frames(lambda: None)
        at, got = 0, []
        if served:
            serving = asyncio.ensure_future(frames.deliver_until_closed(got.append, lambda head, length: None))
            await asyncio.sleep(0)
        for cut in cuts:
            frames.data_received(stream[at : at + cut])
            at += cut
        frames.data_received(stream[at:])
        await until(lambda: not frames._is_continuation_scheduled)
        frames.connection_lost(None)
        with contextlib.suppress(asyncio.IncompleteReadError):
            while not served:
                got.append(await frames.read())
            await serving
        return got

    assert asyncio.run(receive()) == sent


async def test_short_frame_after_many_long_ones_is_not_delayed() -> None:
    frames = [b"long" * 10] * MAX_FRAMES_PER_TURN + [b"short"]
    reader = Frames(lambda: None)
    reader.data_received(b"".join(INT.pack(len(frame)) + frame for frame in frames))
    await until(lambda: not reader._is_continuation_scheduled)
    assert list(reader._unread_frames) == frames


async def answer_with(wire: Wire, payload: bytes) -> None:
    xid, _ = struct.unpack("!ii", (await wire.frame())[:8])
    await wire.say(struct.pack("!iqi", xid, 7, 0) + payload)


@pytest.mark.slow
async def test_invalid_reply_only_closes_the_connection() -> None:
    async def lie(wire: Wire) -> None:
        await wire.welcome()
        await answer_with(wire, MULTI_HEADER.pack(8, False, 0) + INT.pack(-5) + b"?")
        await wire.answer_pings()

    async def tell(wire: Wire) -> None:
        await wire.welcome()
        await answer_with(wire, children_result("a") + MULTI_END)
        await wire.answer_pings()

    signals: list[Signal] = []
    async with scripted_server(lie, tell) as server, reading(f"127.0.0.1:{server.port}", signals=signals) as client:
        with pytest.raises(InvalidReply):
            await client.ask(MultiRead([GetChildren("/", None)]))
        await until(lambda: len([one for one in signals if isinstance(one, Connected)]) == 2)
        assert isinstance(signals[1], Dropped)
        assert await client.ask(MultiRead([GetChildren("/", None)])) == [["a"]]


@pytest.mark.slow
async def test_oversized_reply_is_skipped_and_connection_stays_open(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("zkdash.zookeeper.frames.MAX_FRAME_BYTES", 1000)

    async def tell(wire: Wire) -> None:
        await wire.welcome()
        await answer_with(wire, bytes(200_000))
        await answer_with(wire, children_result("a") + MULTI_END)
        await wire.answer_pings()

    signals: list[Signal] = []
    async with scripted_server(tell) as server, reading(f"127.0.0.1:{server.port}", signals=signals) as client:
        with pytest.raises(ReplyTooLarge, match=r"jute\.maxbuffer"):
            await client.get_children_async("/huge")
        assert await client.ask(MultiRead([GetChildren("/", None)])) == [["a"]]
        assert [type(one) for one in signals] == [Connected]


async def test_request_above_the_limit_of_a_server_is_halved() -> None:
    sizes = []

    async def exchange(requests, _max_pending):
        (request,) = requests
        sizes.append((len(request.serialize()) - len(MULTI_END)) // len(read))
        return [BadArgumentsError() if sizes[-1] > limit else RawReply(data_result(b"") * sizes[-1] + MULTI_END, 0)]

    read, limit = pack_read(GetData.type, b"/a"), 2
    pipeline = ReadPipeline(Mock(), Mock(), is_crawl=True)
    pipeline._exchange = exchange
    assert len(await pipeline._fetch_together([[read] * 7])) == 7
    assert sizes == [7, 3, 1, 2, 4, 2, 2]

    limit = 0
    with pytest.raises(BadArgumentsError):
        await pipeline._fetch_together([[read] * 2])


@pytest.mark.slow
async def test_only_reads_without_watchers_go_into_one_request() -> None:
    async def stay(wire: Wire) -> None:
        await wire.welcome()
        await wire.answer_pings()

    async with scripted_server(stay) as server, reading(f"127.0.0.1:{server.port}") as client:
        for operation in (Delete("/a", -1), Exists("/a", None), GetData("/a", print)):
            with pytest.raises(ValueError, match="MultiRead takes"):
                await client.ask(MultiRead([operation]))


@pytest.mark.parametrize(
    ("answer", "version"),
    [
        ("Zookeeper version: 3.4.14-4c25d480e66aadd, built on 03/06/2019 16:18 GMT\nLatency", (3, 4, 14)),
        ("Zookeeper version: 3.6.4--d65253dcf68e9097c6e95a126463fd5fdeb4521c, built on 12/18/2022", (3, 6, 4)),
        ("zk_version\t3.9.3-c26634f34490, built on 2024-10-17 23:21 UTC\nzk_server_state", (3, 9, 3)),
        ("srvr is not executed because it is not in the whitelist.", None),
        ("ClickHouse Keeper version: v23.3.1.2823-testing", None),
        ("", None),
    ],
)
def test_the_version_is_what_the_server_says(answer: str, version: tuple[int, int, int] | None) -> None:
    assert find_zookeeper_version(answer) == version
