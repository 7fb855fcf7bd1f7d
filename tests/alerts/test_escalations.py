"""An escalation says that nobody has acknowledged an incident, so it's only sent while that is true."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest

from tests.support.builders.observations import T0, connected, lost
from tests.support.fakes.clock import Clock
from tests.support.fakes.webhook import Receiver, receiver, status
from tests.support.services.alerting import AlertingServices, alerting, route
from zkdash.alerts.deliveries import DeliveryKind, DeliveryState
from zkdash.store import Store
from zkdash.store.deliveries import DeliveryFilter


@pytest.fixture
async def boss() -> AsyncIterator[Receiver]:
    async with receiver() as one:
        one.otherwise = status(503)
        yield one


@pytest.fixture
async def here(store: Store, boss: Receiver) -> AsyncIterator[AlertingServices]:
    """Two clusters are lost, and the receiver of the escalation answers with errors."""
    async with receiver() as there:
        ops = route(there, escalate_after_s=900.0, escalate_to="boss")
        async with alerting(store, Clock(T0), ops, route(boss, "boss", clusters=("none",))) as services:
            await services.record(lost("a"), lost("b"))
            await pass_s(services, 10)
            await pass_s(services, 900)
            (delivery,) = await services.alerts.deliveries(DeliveryFilter(routes=("boss",)))
            assert (delivery.kind, delivery.state) == (DeliveryKind.ESCALATION, DeliveryState.PENDING)
            yield services


async def pass_s(here: AlertingServices, seconds: float) -> None:
    await here.rests()
    here.clock.advance(seconds)
    await here.rests()


def clusters(boss: Receiver) -> list[tuple[str, list[str]]]:
    data = [hit.json()["data"] for hit in boss.hits]
    return [(one["kind"], [incident["cluster"] for incident in one["incidents"]]) for one in data]


@pytest.mark.gate
async def test_escalation_is_dropped_when_somebody_acknowledges(here: AlertingServices, boss: Receiver) -> None:
    attempts = len(boss.hits)
    boss.otherwise = status(200)
    for incident in (1, 2):
        await here.alerts.actions.acknowledge(incident, "ada")
    await pass_s(here, 3600)
    await here.record(connected("a", here.clock.at), connected("b", here.clock.at))
    await pass_s(here, 3600)
    assert len(boss.hits) == attempts
    found = await here.alerts.deliveries(DeliveryFilter(routes=("boss",)))
    assert {(one.state, one.last_error) for one in found} == {(DeliveryState.DROPPED, "ada acknowledged it first")}


@pytest.mark.gate
async def test_escalation_is_dropped_when_the_clusters_recover(here: AlertingServices, boss: Receiver) -> None:
    attempts = len(boss.hits)
    boss.otherwise = status(200)
    await here.record(connected("a", here.clock.at), connected("b", here.clock.at))
    await pass_s(here, 3600)
    assert len(boss.hits) == attempts


@pytest.mark.gate
async def test_incidents_that_nobody_acknowledged_are_escalated_again(here: AlertingServices, boss: Receiver) -> None:
    attempts = len(boss.hits)
    boss.otherwise = status(200)
    await here.alerts.actions.acknowledge(1, "ada")
    await pass_s(here, 10)
    assert clusters(boss)[attempts:] == [("escalation", ["b"])]
    await here.alerts.actions.unacknowledge(1, "ada")
    await pass_s(here, 10)
    await here.record(connected("b", here.clock.at))
    await pass_s(here, 10)
    assert clusters(boss)[attempts + 1 :] == [("escalation", ["a"]), ("resolved", ["b"])]


@pytest.mark.gate
async def test_a_failing_route_is_known_with_the_time_of_its_first_failure(here: AlertingServices) -> None:
    failed_at = T0 + 910_000
    await pass_s(here, 60)
    assert here.alerts.failing_since == {"boss": failed_at}
    await here.alerts.reload_and_find_incidents([])  # as after a restart
    assert here.alerts.failing_since == {"boss": failed_at}
