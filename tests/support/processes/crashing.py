"""Run the services that record events and send notifications, and kill them at a crash point."""

from __future__ import annotations

import asyncio
import multiprocessing
from unittest.mock import patch

from sqlalchemy import case, func, select

from tests.support.builders.observations import connected, lost, notice, starting
from tests.support.deadlines import patience_s
from tests.support.fakes.bus import Bus
from tests.support.until import until
from zkdash.alerts.deliveries import DeliveryState, NotificationState
from zkdash.alerts.notifiers.webhook import WebhookSettings
from zkdash.common import crashpoints
from zkdash.common.events import Cause
from zkdash.config.alerts import AlertConfig
from zkdash.store import Store
from zkdash.store.schema import deliveries, incidents, notifications
from zkdash.timeline.service import EventService

SEEN = {
    "lost": lost("a"),
    "connected": connected("a"),
    "starting": starting("a"),
    "never-connected": notice("a", Cause.NEVER_CONNECTED),
}


PROCESSES = multiprocessing.get_context("forkserver")
"""Each process is forked from one that has imported everything, because importing takes longer than the rest."""


async def crash(store_url: str, hook_url: str, seen: str, crash_at: str) -> int | None:
    """Run the services in a new process until it reaches a crash point. Returns its exit code."""
    PROCESSES.set_forkserver_preload([__name__])
    process = PROCESSES.Process(target=live, args=(store_url, hook_url, seen, crash_at), daemon=True)
    process.start()
    await asyncio.to_thread(process.join, 4 * patience_s())
    return process.exitcode


def live(store_url: str, hook_url: str, seen: str, crash_at: str) -> None:
    """Run in the new process."""
    patch.object(crashpoints, "ARMED", crash_at).start()
    asyncio.run(run(store_url, hook_url, seen))


async def run(store_url: str, hook_url: str, *seen: str) -> None:
    """Observe "lost", "connected", "starting" or "never-connected", until everything has been recorded and sent."""
    bus = Bus("Event.recorded!")
    store = Store(store_url)
    await store.open()
    events = EventService(bus, store)
    await events.start()
    alerts = bus.alert_service(
        store,
        events,
        (AlertConfig("ops", "webhook", settings=WebhookSettings(hook_url, b"key")),),
        may_send=lambda: True,
    )
    await alerts.start()
    # Otherwise, its first look at the store may find a delivery that was committed before the crash point.
    await until(lambda: alerts._sender.resting)
    for word in seen:
        bus.observe(SEEN[word])
    await until(lambda: len(bus.heard["Event.recorded!"]) == len(seen), 20.0)
    async with asyncio.timeout(patience_s()):
        while not await at_rest(store):  # noqa: ASYNC110 - as `until`, of what only the store knows
            await asyncio.sleep(0.02)
    await alerts.stop()
    await events.stop()
    await store.close()


async def at_rest(store: Store) -> bool:
    """Return whether every route has been notified of all open and resolved incidents."""
    known = case((incidents.c.resolved_at.is_(None), NotificationState.NOTIFIED), else_=NotificationState.DONE)
    others = (
        select(func.count())
        .select_from(notifications.join(incidents, incidents.c.id == notifications.c.incident_id))
        .where(notifications.c.state != known)
    )
    owed = select(func.count()).select_from(deliveries).where(deliveries.c.state == DeliveryState.PENDING)
    async with store.connect() as connection:
        return not await connection.scalar(others) and not await connection.scalar(owed)
