"""zkdash takes over a database in which version 1.6 left failed hooks in the middle of an outage.

Running this file in a checkout of c6bbb4e8, with that as PYTHONPATH, writes the database.
"""

from __future__ import annotations

import asyncio
import lzma
import tempfile
from pathlib import Path

import pytest

from tests.support.builders.observations import T0, connected, lost
from tests.support.fakes.clock import Clock
from tests.support.fakes.inboxes import Inbox
from tests.support.services.alerting import alerting
from zkdash.alerts.notifiers import SendResult
from zkdash.store import Store

DATABASE = Path(__file__).parents[1] / "data/retries_of_1.6.sqlite.xz"
RESULT_BY_HOOK = {
    "killed": SendResult(error="timed out after 10 s and was killed"),
    "failed": SendResult(1, "exited with code 1"),
    "gateway": SendResult(504, "HTTP 504 Gateway Timeout"),
    "did-nothing": SendResult(75, "exited with code 75"),
    "refused": SendResult(500, "HTTP 500 Internal Server Error"),
    "unanswered": SendResult(error="no response within 10 s"),
}


def create_routes(on=("LOST",)):
    hooks = {name: Inbox().route(name, on=frozenset(on)) for name in RESULT_BY_HOOK}
    return {"chat": Inbox().route("chat"), **hooks}


async def record_database(file):
    routes = create_routes()
    for name, result in RESULT_BY_HOOK.items():
        routes[name].settings.send = lambda *_, result=result: asyncio.sleep(0, result)

    store = Store(f"sqlite:///{file}")
    await store.open()
    async with alerting(store, Clock(), *routes.values()) as services:
        await services.observe(lost("a"))
        await services.wait(2)
    await store.close()
    DATABASE.write_bytes(lzma.compress(file.read_bytes()))


@pytest.fixture
async def store_of_1_6(tmp_path):
    (tmp_path / "store").write_bytes(lzma.decompress(DATABASE.read_bytes()))
    store = Store(f"sqlite:///{tmp_path}/store")
    await store.open()
    yield store
    await store.close()


@pytest.mark.gate
@pytest.mark.parametrize(
    ("outage_lasts", "retried"), [(True, list(RESULT_BY_HOOK)), (False, ["did-nothing", "refused", "unanswered"])]
)
async def test_upgrade_loses_no_retry_and_only_spares_hooks_that_ran(store_of_1_6, outage_lasts, retried):
    routes = create_routes(on=("LOST", "RECOVERED"))
    async with alerting(store_of_1_6, Clock(T0 + 30_000), *routes.values()) as services:
        await services.wait(10 if outage_lasts else 1)
        await services.observe(connected("a"))
        await services.wait(10)
        await services.wait(600)

    kinds = {name: [each["data"]["kind"] for each in route.settings.messages] for name, route in routes.items()}
    assert kinds == {
        "chat": ["resolved"],
        **{name: ["firing"] * (name in retried) + ["resolved"] for name in RESULT_BY_HOOK},
    }


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        asyncio.run(record_database(Path(folder) / "store"))
