"""Commands that nobody has asked for are paced by what they have cost the server, also when they fail."""

import itertools
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from zkdash.features.recorder.writers import WriterLookup
from zkdash.features.slowness.senders import find_senders
from zkdash.zookeeper.admin import (
    Command,
    CommandAnswer,
    CommandFailure,
    CommandTarget,
    FailureReason,
    Members,
    Transport,
)
from zkdash.zookeeper.admin.pacing import MAX_BYTES_PER_SECOND, CommandPacer, choose_pause_s

TARGET = CommandTarget("zk1", "zk1", 2181, "192.0.2.1")
MB = 1_000_000


def answer(size):
    return CommandAnswer("zk1", Command.CONS, Transport.WORD, b"", 0, discarded_bytes=size)


def failure(kind, **details):
    return CommandFailure("zk1", Command.CONS, kind, "", **details)


def list_request_times(replies, seconds=600):
    """Return the seconds at which a command is sent by somebody who would like to send it in each."""
    now = 0
    pacer = CommandPacer(lambda: now)
    times = []
    for now in range(seconds):
        if not pacer.find_reason_to_wait("zk1", Command.CONS):
            times.append(now)
            pacer.note_reply(next(replies))
    return times


@pytest.mark.parametrize(
    ("received_bytes", "cut_off_count", "pause_s"),
    [(0, 0, 0), (3 * MB, 0, 10), (3 * MB, 1, 10), (3 * MB, 3, 40), (0, 4, 8), (3 * MB, 100_000, 3600)],
)
def test_pause_follows_the_size_and_doubles_with_each_cut_off(received_bytes, cut_off_count, pause_s):
    assert choose_pause_s(received_bytes, cut_off_count) == pause_s


@pytest.mark.parametrize(
    "reply",
    [answer(100_000), failure(FailureReason.SILENT), failure(FailureReason.UNREACHABLE)],
    ids=["small", "frozen", "dead"],
)
def test_what_costs_little_is_never_delayed(reply):
    assert len(list_request_times(itertools.repeat(reply))) == 600


@pytest.mark.parametrize("reply", [answer(MB), failure(FailureReason.NONSENSE, received_bytes=MB)])
def test_large_responses_keep_to_the_rate(reply):
    request_count = len(list_request_times(itertools.repeat(reply)))
    assert request_count * MB / 600 == pytest.approx(MAX_BYTES_PER_SECOND, rel=0.01)


@pytest.mark.parametrize(
    ("reply", "times"),
    [
        (failure(FailureReason.TOO_LARGE, received_bytes=30 * MB), [0, 97, 294]),
        (failure(FailureReason.SILENT, received_bytes=6 * MB), [0, 17, 54, 131, 288]),
        (failure(FailureReason.SILENT, refuses_word=True), [0, 1, 2, 3, 8, 21, 50, 111, 236, 489]),
    ],
    ids=["too large", "slow link", "slow AdminServer"],
)
def test_responses_that_are_cut_off_become_rare(reply, times):
    assert list_request_times(itertools.repeat(reply)) == times


def test_answer_ends_the_doubling():
    replies = itertools.cycle([failure(FailureReason.SILENT, received_bytes=100), answer(100)])
    assert len(list_request_times(replies)) == 600


def test_server_that_was_away_only_waits_for_its_bytes():
    now = 0
    pacer = CommandPacer(lambda: now)
    cut_off = failure(FailureReason.SILENT, received_bytes=300_000)
    for _ in range(10):
        pacer.note_reply(cut_off)
    assert pacer.find_reason_to_wait("zk2", Command.CONS) is None
    assert pacer.find_reason_to_wait("zk1", Command.DUMP) is None

    now = 60
    pacer.note_answering_servers({"zk1"})
    assert pacer.find_reason_to_wait("zk1", Command.CONS) is cut_off
    pacer.note_answering_servers({"zk2"})
    assert pacer.find_reason_to_wait("zk1", Command.CONS) is None
    now = 1
    assert pacer.find_reason_to_wait("zk1", Command.CONS) is cut_off


async def test_search_for_busy_clients_pauses(monkeypatch):
    ask = AsyncMock(return_value=failure(FailureReason.TOO_LARGE, received_bytes=30 * MB))
    monkeypatch.setattr("zkdash.features.slowness.senders.ask", ask)
    pacer = CommandPacer()
    for _ in range(2):
        await find_senders([TARGET], 0, pacer)
    assert ask.await_count == 1


async def test_search_for_writers_pauses_and_says_so(monkeypatch):
    ask = AsyncMock(return_value=answer(30 * MB))
    monkeypatch.setattr("zkdash.znodes.holders.ask", ask)
    monkeypatch.setattr("zkdash.znodes.holders.ServerQueries.members", AsyncMock(return_value=Members((TARGET,))))
    monkeypatch.setattr("zkdash.features.recorder.writers.MAX_PAUSE_S", 0)
    writers = WriterLookup(SimpleNamespace(name="prod", label="prod", config=None, status=SimpleNamespace(since=0)))
    for zxid in (1, 2):
        await writers.find_by_zxid({zxid})
    await writers.stop()
    assert ask.await_count == 1
    assert [missing.reason for missing in writers.missing_answers] == [
        "its responses are large, so zkdash asks less often"
    ]
