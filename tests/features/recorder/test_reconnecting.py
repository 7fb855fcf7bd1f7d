"""When the recorder tries again to observe an ensemble."""

import asyncio
from types import SimpleNamespace

from tests.support.until import until
from zkdash.common.tasks import cancel
from zkdash.features.recorder import listening
from zkdash.zookeeper.observer import CannotListen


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
