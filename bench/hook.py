"""From a lost cluster to its notification.

The time from the decision that a cluster is LOST to the first byte at the webhook's receiver, including the
transactions that store the event and the notification. A bare aiohttp client posts immediately. The unwritable database
becomes read-only just before each loss, so its time includes the failed write and the switch to memory.
"""

from __future__ import annotations

import asyncio
import tempfile
import time

import aiohttp
from aiohttp import web

from bench.results import Measured
from tests.support.fakes.bus import Bus
from zkdash.alerts.notifiers.webhook import WebhookSettings
from zkdash.common.events import Cause, EventKind, Observation, State
from zkdash.config.alerts import AlertConfig
from zkdash.store import Store
from zkdash.timeline.service import EventService

QUIET_S = 5.1
"""The pause before a loss, because a route groups incidents for up to 5 s after a message."""
UNITS = {"first byte": "ms"}


class Receiver:
    """Knows when each request starts to arrive."""

    def __init__(self) -> None:
        self._arrivals = asyncio.Queue[float]()

    async def take(self, request: web.Request) -> web.Response:
        self._arrivals.put_nowait(time.perf_counter())
        await request.read()
        return web.Response()

    async def next(self) -> float:
        return await self._arrivals.get()


def lost(run: int) -> Observation:
    return Observation(
        f"c{run}",
        time.time_ns() // 1_000_000,
        EventKind.STATE,
        Cause.SESSION_TIMEOUT,
        State.SUSPENDED,
        State.LOST,
    )


async def set_read_only(store: Store, *, read_only: bool) -> None:
    async with store._engine_for(store._writer).connect() as connection:
        driver = (await connection.get_raw_connection()).driver_connection
        assert driver is not None
        await driver.execute(f"PRAGMA query_only = {read_only}")


async def run_all(runs: int) -> Measured:
    receiver = Receiver()
    site = web.Application()
    site.router.add_post("/", receiver.take)
    runner = web.AppRunner(site)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    url = f"http://127.0.0.1:{runner.addresses[0][1]}/"
    measured: Measured = {"zkdash": [], "unwritable database": [], "bare aiohttp": []}
    with tempfile.TemporaryDirectory() as folder:
        store = Store(f"sqlite:///{folder}/bench.db")
        await store.open()
        app = Bus(alerts=(AlertConfig("bench", "webhook", settings=WebhookSettings(url)),))
        events = EventService(app, store)
        await events.start()
        alerts = app.alert_service(store, events, app.config.alerts, may_send=lambda: True)
        await alerts.start()
        async with aiohttp.ClientSession() as client:
            for run in range(runs + 1):
                await asyncio.sleep(QUIET_S)
                began = time.perf_counter()
                events.record(lost(run))
                measured["zkdash"].append({"first byte": 1000 * (await receiver.next() - began)})
                began = time.perf_counter()
                async with client.post(url, data=b"{}"):
                    measured["bare aiohttp"].append({"first byte": 1000 * (await receiver.next() - began)})

                await asyncio.sleep(QUIET_S)
                await set_read_only(store, read_only=True)
                began = time.perf_counter()
                events.record(lost(-1 - run))
                measured["unwritable database"].append({"first byte": 1000 * (await receiver.next() - began)})
                await set_read_only(store, read_only=False)
        await alerts.stop()
        await events.stop()
        await store.close()
    await runner.cleanup()
    return {contender: figures[1:] for contender, figures in measured.items()}  # the first was the warm-up


def measure(runs: int) -> Measured:
    return asyncio.run(run_all(runs))
