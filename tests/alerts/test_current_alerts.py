"""The copy of open alerts in memory, which pages read."""

import asyncio

from tests.support.builders.observations import lost
from tests.support.fakes.clock import Clock
from tests.support.fakes.webhook import receiver
from tests.support.services.alerting import alerting, route
from tests.support.until import until
from zkdash.common import priority


async def test_reload_waits_while_an_alert_is_on_its_way(store, monkeypatch):
    clock = Clock()
    async with receiver() as hook, alerting(store, clock, route(hook)) as here:
        await here.rests()
        monkeypatch.setattr(priority, "ALERTS", priority.RightOfWay(clock=lambda: 0.0))  # its claims never end

        await here.record(lost("a", clock.now()))
        await until(lambda: hook.hits, what="the notification")
        await asyncio.sleep(0.5)  # longer than the pauses between reloads
        groups_meanwhile = here.alerts.current.get("a").groups

        monkeypatch.setattr(priority, "ALERTS", priority.RightOfWay())
        await until(lambda: here.alerts.current.get("a").groups, what="the reload")

    assert groups_meanwhile == ()
