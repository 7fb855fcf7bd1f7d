"""An observer hangs up if it falls behind, and only then."""

import contextlib
import itertools
import struct
from types import SimpleNamespace

import pytest

from tests.support.fakes.scripted_server import scripted_server
from zkdash.zookeeper import observer
from zkdash.zookeeper.addresses import Address
from zkdash.zookeeper.observer import FellBehind, LagMeter, Packet, listen

HOUR_S = 3600


def find_time_of_hanging_up(times):
    """`times` are pairs of seconds: when a transaction was committed, by the leader's clock, and when it arrived."""
    meter = LagMeter()
    for committed_s, received_s in times:
        meter.note_transaction(round(committed_s * 1000), received_s)
        if meter.is_too_far_behind:
            return received_s
    return None


@pytest.mark.parametrize("clock_s", [0, -HOUR_S, HOUR_S])
@pytest.mark.parametrize(("share", "expected_s"), [(0.5, 14), (0.1, 9), (0.95, 105)])
def test_link_that_carries_only_a_share_of_the_writes_is_given_up(clock_s, share, expected_s):
    times = ((clock_s + second * share, second) for second in range(200))
    assert find_time_of_hanging_up(times) == pytest.approx(expected_s, abs=1)


def test_observer_that_has_just_caught_up_stays():
    behind = [(0, 0), (0, 7.5), (0, 9)]
    assert find_time_of_hanging_up([*behind, (10, 10)]) is None
    assert find_time_of_hanging_up([*behind, (0, 10)]) == 10


def test_catching_up_earns_no_credit():
    old = [(minute * 60 - HOUR_S, 0) for minute in range(60)]
    slow = [(second / 2, second) for second in range(100)]
    assert find_time_of_hanging_up(old + slow) == 14


@pytest.mark.parametrize(
    "times",
    [
        [(second - (HOUR_S if second > 50 else 0), second) for second in range(100)],
        [(second + (HOUR_S if second > 50 else 0), second) for second in range(100)],
        [(second * 0.9995, second) for second in range(0, 24 * HOUR_S, 60)],
        [(second - HOUR_S, second / 10) for second in range(400)],
        [(second, 60 + second / 100 if 10 < second < 60 else second) for second in range(100)],
        [(second // 10 * 10, second) for second in range(100) if second % 10 < 5],
    ],
    ids=["clock set back", "clock set forward", "slow clock", "catching up", "zkdash stood still", "bursts"],
)
def test_observer_that_keeps_up_stays(times):
    assert find_time_of_hanging_up(times) is None


def test_what_has_waited_while_zkdash_stood_still_is_old():
    meter = LagMeter()
    ages_s = []
    for second in (100, 101, 160, 161, 163):
        meter.note_read(second)
        ages_s.append(meter.age_s)
    assert ages_s == [0, 0, 59, 60, 0]


def packet(kind, data=b""):
    return struct.pack(">iqi", kind, 0, len(data)) + data + struct.pack(">i", -1)


@pytest.mark.parametrize("is_idle_in_between", [False, True])
async def test_transactions_with_the_same_time_are_a_backlog_unless_the_server_is_idle(monkeypatch, is_idle_in_between):
    seconds = itertools.count()
    monkeypatch.setattr(observer, "time", SimpleNamespace(monotonic=lambda: next(seconds)))
    monkeypatch.setattr(observer, "BATCH_WINDOW_S", 0)
    wires = []

    async def lead(wire):
        wires.append(wire)
        await wire.send(packet(Packet.DIFF))
        await wire.reader.read()

    async with (
        scripted_server(lead) as server,
        contextlib.aclosing(listen(Address("zk1", server.port, "127.0.0.1"), 0, {1})) as messages,
    ):
        await anext(messages)
        with contextlib.nullcontext() if is_idle_in_between else pytest.raises(FellBehind):
            for zxid in range(1, 20):
                inform = packet(Packet.INFORM, struct.pack(">qiqqi", 7, 0, zxid, 5000, -11))
                ping = packet(Packet.PING)
                wires[0].writer.write(inform + ping if is_idle_in_between else ping + inform)
                await anext(messages)
