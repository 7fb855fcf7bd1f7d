"""zkdash takes over a database that version 1.5 left in the middle of a bad night.

Running this file in a checkout of 7d091f09, with that as PYTHONPATH, writes the database.
"""

from __future__ import annotations

import asyncio
import json
import lzma
import tempfile
from dataclasses import replace
from pathlib import Path

import pytest
from sqlalchemy import select

from tests.support.builders.observations import T0, connected, lost
from tests.support.fakes.clock import Clock
from tests.support.fakes.inboxes import Inbox
from tests.support.services.alerting import alerting
from zkdash.store import Store, schema

DATABASE = Path(__file__).parents[1] / "data/bad_night_of_1.5.sqlite.xz"
UPGRADE_AT_S = 200
CHANGES_BY_CLUSTER = {
    "out": (190,),
    "flapping": (100, 110, 120, 130, 140, 150),
    "relapsed": (120, 130, 140, 150, 160, 170, 190),
    "replaced": (0, 10, 20, 30, 40, 50, 60),
}
"""The seconds at which each is lost and connected, in turn."""
OPTIONS_BY_RECEIVER = {
    "pager": {},
    "alertmanager": {"type": "alertmanager"},
    "chat": {},
    "hook": {"on": frozenset({"LOST", "RECOVERED"})},
    "script": {"on": frozenset({"LOST"})},
}


def create_routes():
    routes = {}
    for cluster in CHANGES_BY_CLUSTER:
        for receiver, options in OPTIONS_BY_RECEIVER.items():
            route = Inbox(acknowledges=receiver == "pager").route(f"{cluster}-{receiver}", clusters=(cluster,))
            routes[route.name] = replace(route, **options)
    return routes


async def record_database(file):
    store = Store(f"sqlite:///{file}")
    await store.open()
    async with alerting(store, Clock(), *create_routes().values()) as services:
        for second in range(0, UPGRADE_AT_S, 10):
            for cluster, changes in CHANGES_BY_CLUSTER.items():
                if second in changes:
                    await services.observe(connected(cluster) if changes.index(second) % 2 else lost(cluster))
            await services.wait(10)
    await store.close()
    DATABASE.write_bytes(lzma.compress(file.read_bytes()))


@pytest.fixture
async def store_of_1_5(tmp_path):
    (tmp_path / "store").write_bytes(lzma.decompress(DATABASE.read_bytes()))
    store = Store(f"sqlite:///{tmp_path}/store")
    await store.open()
    yield store
    await store.close()


def take_kinds(routes):
    kinds = {name: [each["data"]["kind"] for each in route.settings.messages] for name, route in routes.items()}
    for route in routes.values():
        route.settings.messages.clear()
    return {name: sent for name, sent in kinds.items() if sent}


@pytest.mark.gate
async def test_upgrade_adds_and_loses_no_message_and_leaves_nothing_open(store_of_1_5):
    routes = create_routes()
    async with store_of_1_5.connect() as connection:
        for delivery in await connection.execute(select(schema.deliveries).order_by(schema.deliveries.c.number)):
            await routes[delivery.route].settings.send(delivery, json.loads(delivery.payload), T0)
    assert take_kinds(routes)["replaced-hook"][-2:] == ["resolved", "firing"]  # the false all-clear of 1.5

    async with alerting(store_of_1_5, Clock(T0 + 1000 * UPGRADE_AT_S), *routes.values()) as services:
        await services.wait(10)
        assert take_kinds(routes) == {"relapsed-hook": ["firing"]}  # it gets every relapse

        await services.wait(15)
        assert take_kinds(routes) == {f"relapsed-{name}": ["firing"] for name in OPTIONS_BY_RECEIVER.keys() - {"hook"}}

        await services.observe(connected("out"), connected("relapsed"), connected("replaced"))
        await services.wait(1000)

    kinds = take_kinds(routes)
    for cluster in CHANGES_BY_CLUSTER:
        assert kinds[f"{cluster}-chat"] == kinds[f"{cluster}-hook"] == ["resolved"]
        assert set(kinds[f"{cluster}-alertmanager"]) == {"resolved"}
        assert f"{cluster}-script" not in kinds
        assert not any(routes[f"{cluster}-{receiver}"].settings.open_alerts for receiver in ("pager", "chat", "hook"))


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        asyncio.run(record_database(Path(folder) / "store"))
