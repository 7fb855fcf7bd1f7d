"""From a lost cluster to the incident at PagerDuty, through the store and the planner."""

from __future__ import annotations

import asyncio

import pytest

from tests.support.builders.observations import connected, lost
from tests.support.fakes.clock import Clock
from tests.support.fakes.receivers import Services
from tests.support.services.alerting import alerting
from tests.support.services.past import rule
from tests.support.until import until
from zkdash.alerts.deliveries import DeliveryKind
from zkdash.alerts.notifiers.pagerduty import PagerDutySettings
from zkdash.common.events import Severity
from zkdash.config.alerts import AlertConfig
from zkdash.store import Store
from zkdash.store.incidents import find_open

URL = f"pagerduty://{'a' * 32}@zkdash?verify=no"
MANY = [f"region-{number:02}" for number in range(1, 13)]


def states(services: Services) -> list[str]:
    return [one["state"] for one in services["pagerduty"].incidents]


@pytest.mark.long
async def test_large_outage_is_one_incident_until_the_last_cluster_is_back(store: Store, services: Services) -> None:
    clock = Clock()
    route = AlertConfig("pager", "pagerduty", settings=PagerDutySettings(URL), group_wait_s=5.0, group_interval_s=0.0)
    async with alerting(store, clock, route) as here:
        await here.record(*(lost(name, clock.now()) for name in MANY))
        await here.rests()
        clock.advance(6)
        await until(lambda: states(services) == ["open"], what="one incident")
        first, *others = [row["id"] for row in await store.read(find_open)]
        await here.alerts.actions.acknowledge(first, "Ann")
        await here.rests()
        assert states(services) == ["open"]
        for incident in others:
            await here.alerts.actions.acknowledge(incident, "Ann")
        await until(lambda: states(services) == ["acknowledged"], what="all to be acknowledged")
        await here.record(*(connected(name, clock.now()) for name in MANY[1:]))
        await here.rests()
        clock.advance(6)
        await here.rests()
        assert states(services) == ["acknowledged"]
        assert "still firing" in here.bus.heard["Delivery.changed!"][-1].last_error
        await here.record(connected(MANY[0], clock.now()))
        await until(lambda: states(services) == ["resolved"], what="its end")
    assert services["pagerduty"].refused == []


@pytest.mark.slow
async def test_loss_after_an_acknowledged_warning_is_a_new_incident(store: Store, services: Services) -> None:
    """A pager notifies nobody of what is added to an acknowledged incident."""
    clock = Clock()
    on = frozenset({"*"})
    route = AlertConfig("pager", "pagerduty", on=on, settings=PagerDutySettings(URL), group_wait_s=0.0)
    async with alerting(store, clock, route) as here:
        await here.record(rule("orders", "server-down"))
        await until(lambda: states(services) == ["open"], what="the warning")
        (warning,) = [row["id"] for row in await store.read(find_open)]
        await here.alerts.actions.acknowledge(warning, "Ann")
        await until(lambda: states(services) == ["acknowledged"], what="the warning to be acknowledged")
        clock.advance(2)
        await here.record(rule("orders", "no-leader", subject="", severity=Severity.CRITICAL))
        await here.rests()
        clock.advance(10)
        await until(lambda: states(services) == ["acknowledged", "open"], what="a new incident")


@pytest.mark.slow
async def test_loss_is_a_new_incident_while_the_acknowledgement_is_being_saved(
    store: Store, services: Services
) -> None:
    """The pager has accepted the acknowledgement, but the store doesn't say so yet."""
    clock = Clock()
    route = AlertConfig("pager", "pagerduty", on=frozenset({"*"}), settings=PagerDutySettings(URL), group_wait_s=0.0)
    async with alerting(store, clock, route) as here:
        await here.record(rule("orders", "server-down"))
        await here.tried(1)

        sender = here.alerts._sender
        may_save = asyncio.Event()
        save = sender._attempt_writer.write

        async def save_when_allowed(attempts: list) -> None:
            await may_save.wait()
            await save(attempts)

        sender._attempt_writer.write = save_when_allowed
        (warning,) = [row["id"] for row in await store.read(find_open)]
        await here.alerts.actions.acknowledge(warning, "Ann")
        await until(lambda: states(services) == ["acknowledged"], what="the warning to be acknowledged")

        def is_loss_queued() -> bool:
            deliveries = here.bus.heard["Delivery.changed!"]
            return len({delivery.id for delivery in deliveries if delivery.kind is DeliveryKind.FIRING}) == 2

        clock.advance(2)
        await here.record(rule("orders", "no-leader", subject="", severity=Severity.CRITICAL))
        await until(lambda: is_loss_queued() and sender._worker.resting, what="the sender to see the loss")
        may_save.set()
        await until(lambda: states(services) == ["acknowledged", "open"], what="a new incident")
