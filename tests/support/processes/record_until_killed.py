"""A process that records losses and recoveries until it is killed; its last run ends after all notifications.

In run N, clusters N and N+1 are lost, recover, and are lost again.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import replace

from tests.support.builders.observations import connected, lost
from tests.support.deadlines import patience_s
from tests.support.fakes.bus import Bus
from tests.support.processes.crashing import at_rest
from tests.support.until import until
from zkdash.alerts.notifiers.webhook import WebhookSettings
from zkdash.common.clock import now_ms
from zkdash.config.alerts import AlertConfig, AlertingConfig
from zkdash.store import Store
from zkdash.timeline.service import EventService


async def main(store_url: str, hook_url: str, run: int, ready: Callable[[], None]) -> None:
    bus = Bus("Event.recorded!")
    # Flapping is switched off, so that each loss and each recovery is sent.
    bus.config = replace(bus.config, alerting=AlertingConfig(flap_changes=100))
    store = Store(store_url)
    await store.open()
    events = EventService(bus, store)
    await events.start()
    route = AlertConfig("ops", "webhook", settings=WebhookSettings(hook_url), repeat_interval_s=None)
    alerts = bus.alert_service(store, events, (replace(route, group_interval_s=0.2),), may_send=lambda: True)
    await alerts.start()
    ready()
    said = 0
    for cluster in (f"c{run}", f"c{run + 1}"):
        for observation in (lost(cluster, now_ms()), connected(cluster, now_ms()), lost(cluster, now_ms())):
            bus.observe(observation)
            said += 1
            await asyncio.sleep(0.05)  # so that it's killed while working
    await until(lambda: len(bus.heard["Event.recorded!"]) == said, 30.0)
    async with asyncio.timeout(4 * patience_s()):
        while not await at_rest(store):  # noqa: ASYNC110 - as `until`, of what only the store knows
            await asyncio.sleep(0.05)
    await alerts.stop()
    await events.stop()
    await store.close()


def live(store_url: str, hook_url: str, run: int, ready: Callable[[], None]) -> None:
    """Run in the new process."""
    asyncio.run(main(store_url, hook_url, run, ready))
