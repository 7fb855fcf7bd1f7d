"""When the recorder tries again to observe an ensemble."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from tests.support.until import until
from zkdash.common.tasks import cancel
from zkdash.features.recorder import listening, subtree
from zkdash.zookeeper.observer import CannotListen, FellBehind, NewTransactions, TransactionsMissed


async def test_attempts_wait_for_the_session_and_follow_it_at_once(monkeypatch):
    answers = [False] * 30
    attempts = []

    async def find_quorum_servers(_container):
        attempts.append(len(answers))
        raise CannotListen("no server accepts observers" if not answers else "zkdash has no connection to the cluster")

    monkeypatch.setattr(listening, "MIN_RECONNECT_DELAY_S", 0.001)
    monkeypatch.setattr(listening, "find_quorum_servers", find_quorum_servers)
    container = SimpleNamespace(
        name="a",
        config=SimpleNamespace(name="a", record=("/",)),
        is_connected=lambda: answers.pop() if answers else True,
    )
    unused = dict.fromkeys(("store", "writer_lookup", "get_masking_rules", "now", "previous_run_ended_at"))
    recorder = listening.ListeningRecorder(container, publish_update=lambda: None, **unused)

    task = asyncio.create_task(recorder._receive_forever())
    try:
        await until(lambda: "accepts observers" in recorder.problem)
    finally:
        await cancel(task)
    assert attempts[:2] == [30, 0]


def test_pause_doubles_up_to_an_hour_until_the_observer_has_kept_up():
    pauses_s = [0.0]
    for _ in range(9):
        pauses_s.append(listening.choose_pause_s(pauses_s[-1], listened_s=20))
    assert pauses_s[1:] == [30, 60, 120, 240, 480, 960, 1920, 3600, 3600]
    assert listening.choose_pause_s(3600, listened_s=900) == 30


@pytest.mark.parametrize(
    ("error", "attempts", "reason", "gap_starts"),
    [
        (FellBehind(last_committed_at=4000), 1, "from zk1 fast enough", [4000]),
        (TransactionsMissed(), listening.MAX_MISSED_JOINS, "without a snapshot", []),
    ],
)
async def test_observer_that_burdens_a_server_pauses_and_tries_no_other(
    monkeypatch, error, attempts, reason, gap_starts
):
    asked_servers = []

    async def listen(address, *_):
        asked_servers.append(address.server)
        if isinstance(error, FellBehind):
            yield NewTransactions(8, [])
        raise error

    addresses = [SimpleNamespace(server=name) for name in ("zk1", "zk2")]
    monkeypatch.setattr(listening, "MIN_RECONNECT_DELAY_S", 0)
    monkeypatch.setattr(listening, "find_quorum_servers", AsyncMock(return_value=({1, 2}, addresses)))
    monkeypatch.setattr(listening, "fetch_last_zxid", AsyncMock(return_value=7))
    monkeypatch.setattr(listening, "listen", listen)
    config = SimpleNamespace(name="a", record=("/",), observer_tls=None, observer_sasl=None)
    container = SimpleNamespace(name="a", config=config, is_connected=lambda: True)
    unused = dict.fromkeys(("store", "writer_lookup", "get_masking_rules", "previous_run_ended_at"))
    recorder = listening.ListeningRecorder(container, publish_update=lambda: None, now=lambda: 11_000, **unused)

    task = asyncio.create_task(recorder._receive_forever())
    try:
        await until(lambda: reason in recorder.problem)
    finally:
        await cancel(task)
    assert asked_servers == ["zk1"] * attempts
    assert recorder.problem.startswith("zkdash has paused observing for 30 s")
    assert recorder.observed_server == ""
    assert [work.args[0] for work in recorder._queue if work.func == recorder._store_gap_starts] == gap_starts


@pytest.mark.parametrize(("pause_s", "is_announced"), [(1, False), (64, True)])
async def test_long_pause_after_slow_reads_is_shown_while_it_lasts(pause_s, is_announced):
    shown = []
    unused = dict.fromkeys(("store", "writer_lookup", "get_masking_rules", "now", "previous_run_ended_at"))
    recorder = subtree.SubtreeRecorder(
        SimpleNamespace(name="a"), "/large", publish_update=lambda: shown.append(recorder.problem), **unused
    )
    subscription = SimpleNamespace(pause=AsyncMock())

    await recorder._pause(subscription, pause_s)

    subscription.pause.sleep.assert_awaited_once_with(pause_s)
    assert ["Recording of /large is behind" in problem for problem in shown] == [True, False] * is_announced
