"""The protocol of a listening observer, and how it reads transactions."""

from __future__ import annotations

import asyncio
import contextlib
import struct
from collections.abc import Iterator

import pytest

from tests.conftest import kazoo_client
from tests.support.deadlines import patience_s
from tests.support.servers.zookeeper import Ensemble
from zkdash.demo import free_port
from zkdash.zookeeper import InvalidReply, WriteRefused, observer
from zkdash.zookeeper.addresses import Address
from zkdash.zookeeper.observer import (
    ZKDASH_SERVER_IDS,
    CannotListen,
    Packet,
    TransactionsMissed,
    WriteKind,
    choose_unused_id,
    is_recent,
    listen,
    parse_quorum_addresses,
    parse_transaction,
    serialize_packet,
)

OWN = ZKDASH_SERVER_IDS[7]
EPOCH = 5 << 32


def test_only_packets_for_listening_are_sent() -> None:
    about = struct.pack(">qiq", OWN, 0x10000, 0)
    allowed = [
        (Packet.OBSERVERINFO, 0, about),
        (Packet.ACKEPOCH, EPOCH + 3, struct.pack(">i", -1)),
        (Packet.ACK, EPOCH, None),
        (Packet.PING, EPOCH + 3, b""),
    ]
    for request_packet in allowed:
        assert serialize_packet(*request_packet)
    refused = [(kind, EPOCH + 3, data) for kind in Packet for data in (None, b"", b"\0" * 12)]
    refused += [
        (Packet.OBSERVERINFO, 0, struct.pack(">qiq", 1, 0x10000, 0)),  # contains a server's id
        (Packet.ACKEPOCH, EPOCH, struct.pack(">i", 5)),  # a vote on the next epoch
        (Packet.ACK, EPOCH + 3, None),  # acknowledges a transaction
        (Packet.PING, EPOCH, b"\0" * 12),  # it would keep a session alive
    ]
    for request_packet in refused:
        if request_packet not in allowed:
            with pytest.raises(WriteRefused):
                serialize_packet(*request_packet)


def test_observer_id_is_not_used_by_the_ensemble(monkeypatch: pytest.MonkeyPatch) -> None:
    choices = iter([OWN, OWN, OWN + 1])
    monkeypatch.setattr(observer.random, "choice", lambda _: next(choices))
    assert choose_unused_id({1, 2, OWN}) == OWN + 1


def test_quorum_ports_are_read_from_the_configuration() -> None:
    config = """server.1=zk1:2888:3888:participant;0.0.0.0:2181
server.2=[2001:db8::2]:2889:3888:observer;2181
server.3=a:1:2|b:3:4:participant
version=100000003"""
    assert parse_quorum_addresses(config) == {1: ("zk1", 2888), 2: ("2001:db8::2", 2889), 3: ("a", 1)}


def test_only_what_leaders_have_in_memory_is_requested() -> None:
    assert is_recent(EPOCH + 600, EPOCH + 1000)
    assert not is_recent(EPOCH + 599, EPOCH + 1000)
    assert is_recent(EPOCH - (1 << 32) + 99, EPOCH + 400)
    assert not is_recent(EPOCH - (1 << 32) + 99, EPOCH + 401)
    assert not is_recent(EPOCH - (2 << 32) + 99, EPOCH)
    assert not is_recent(EPOCH + (1 << 32), EPOCH)


def closed(rest: bytes) -> bytes:
    return struct.pack(">qiqqi", -1, 0, EPOCH + 1, 5, -11) + rest


def test_closed_session_names_its_ephemeral_znodes_or_says_that_it_does_not() -> None:
    digest = struct.pack(">iq", 2, 99)
    path_field = struct.pack(">ii", 1, 4) + b"/abc"
    assert parse_transaction(closed(b"")).writes is None  # before 3.6
    assert parse_transaction(closed(digest)).writes is None
    assert parse_transaction(closed(struct.pack(">i", 0) + digest)).writes == ()
    for rest in (path_field, path_field + digest):
        (write,) = parse_transaction(closed(rest)).writes or ()
        assert (write.kind, write.path) == (WriteKind.DELETE, "/abc")
    assert parse_transaction(closed(b"")).session == (1 << 64) - 1


def test_sessions_are_opened_with_a_timeout_and_closed_by_a_request_or_the_servers() -> None:
    opened = parse_transaction(struct.pack(">qiqqi", 7, 0, EPOCH + 1, 5, -10) + struct.pack(">i", 18_000))
    assert (opened.timeout, opened.closed_by, opened.writes) == (18_000, None, ())
    by_client = parse_transaction(struct.pack(">qiqqi", 7, 5, EPOCH + 2, 5, -11))
    assert (by_client.timeout, by_client.closed_by) == (None, 5)
    assert parse_transaction(closed(b"")).closed_by == 0


@pytest.mark.parametrize("rest", [b"\0", struct.pack(">ii", 1, 99), struct.pack(">ii", 1, 1) + b"\xff"])
def test_invalid_transactions_are_rejected(rest: bytes) -> None:
    with pytest.raises(InvalidReply):
        parse_transaction(closed(rest))
    with pytest.raises(InvalidReply):
        parse_transaction(struct.pack(">qiqqi", 1, 0, EPOCH + 1, 5, 77) + struct.pack(">i", 0))


@pytest.fixture(scope="module")
def dynamic(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Ensemble]:
    """An ensemble of one server, to which more can be added. It keeps observers that don't answer for 30 s."""
    options = {"config": {"syncLimit": "60"}, "properties": {"zookeeper.skipACL": "yes"}}
    servers = Ensemble(1, tmp_path_factory.mktemp("dynamic"), **options)
    servers.servers[0].dynamic = True
    with servers:
        yield servers


@pytest.mark.gate
@pytest.mark.slow
async def test_packet_in_several_reads_is_received_completely(dynamic: Ensemble) -> None:
    (server,) = dynamic.servers
    with kazoo_client(dynamic.hosts) as client:
        before = server.zxid()
        written = [client.create("/large-", bytes(100_000), sequence=True) for _ in range(30)]
        heard: list[str] = []
        async with asyncio.timeout(patience_s()):
            async with contextlib.aclosing(
                listen(Address("localhost", server.quorum_port, "127.0.0.1"), before, {1})
            ) as messages:
                while len(heard) < len(written):
                    some = (await anext(messages)).transactions
                    heard += [write.path for one in some for write in one.writes or ()]
    assert heard == written


@pytest.mark.gate
async def test_listening_ends_when_a_server_gets_the_chosen_id(
    dynamic: Ensemble, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(observer, "choose_unused_id", lambda _: OWN)
    (server,) = dynamic.servers
    place = Address("localhost", server.quorum_port, "127.0.0.1")
    with kazoo_client(dynamic.hosts) as client:
        client.create("/before", b"")
        before = server.zxid()
        client.create("/after", b"")
        async with asyncio.timeout(patience_s()):
            messages = listen(place, before, {1})
            heard: list[str] = []
            while not heard:
                heard += [write.path for one in (await anext(messages)).transactions for write in one.writes or ()]
            assert heard == ["/after"]
            ports = [free_port() for _ in range(3)]
            line = f"server.{OWN}=127.0.0.1:{ports[0]}:{ports[1]}:observer;127.0.0.1:{ports[2]}"
            await asyncio.to_thread(client.reconfig, joining=line, leaving=None, new_members=None)
            with pytest.raises(CannotListen, match="chooses another one"):
                async for _ in messages:
                    pass
            # If the configuration was read too early, this is noticed before anything is acknowledged.
            with pytest.raises(CannotListen, match="chooses another one"):
                await anext(listen(place, server.zxid(), {1}))
            monkeypatch.undo()
            with pytest.raises(TransactionsMissed):  # the leader would send a snapshot
                await anext(listen(place, 1, {1}))
