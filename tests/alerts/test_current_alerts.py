"""The copy of open alerts in memory, which pages read."""

from unittest.mock import Mock

import pytest

from tests.support.builders.observations import lost
from tests.support.fakes.clock import Clock
from tests.support.fakes.webhook import receiver
from tests.support.services.alerting import alerting, route
from tests.support.until import until
from zkdash.common import priority


@pytest.mark.gate
async def test_reload_waits_while_an_alert_is_on_its_way(store, monkeypatch):
    clock = Clock()
    async with receiver() as hook, alerting(store, clock, route(hook)) as here:
        await here.rests()
        standing_clock = Mock(return_value=0.0)  # claims never end, and waiting work reads it again and again
        monkeypatch.setattr(priority, "ALERTS", priority.RightOfWay(standing_clock))

        await here.record(lost("a", clock.now()))
        await until(lambda: hook.hits, what="the notification")
        await until(
            lambda: standing_clock.call_count > 300 or here.alerts.current.get("a").groups,
            what="the reload to keep waiting, or to end",
        )
        groups_meanwhile = here.alerts.current.get("a").groups

        monkeypatch.setattr(priority, "ALERTS", priority.RightOfWay())
        await until(lambda: here.alerts.current.get("a").groups, what="the reload")

    assert groups_meanwhile == ()
