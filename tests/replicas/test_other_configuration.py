"""While replicas have different configurations, one that takes over keeps what only the others' routes need."""

from __future__ import annotations

import pytest

from tests.support.builders.observations import T0, lost
from tests.support.fakes.clock import Clock
from tests.support.fakes.webhook import receiver, status
from tests.support.services.alerting import alerting, route
from tests.support.services.stores import ONE_ENGINE
from tests.support.until import until
from zkdash.store import Store


@pytest.mark.gate
@ONE_ENGINE
async def test_messages_of_a_route_that_only_other_replicas_have_are_kept(store: Store) -> None:
    clock = Clock(T0)
    async with receiver() as there, alerting(store, clock, route(there, "only here"), route(there, "slow")) as here:
        there.otherwise = status(500)
        await here.record(lost("a"))
        await here.tried(2)
        here.bus.replicas.config_differed_recently = True
        here.alerts.reload((route(there, "slow"),))
        await until(lambda: here.alerts._dispatcher.worker.resting)
        assert here.alerts.delivery_stats.count_deliveries()["dropped"] == 0
        here.bus.replicas.config_differed_recently = False
        here.alerts.reload((route(there, "slow"),))
        await until(lambda: here.alerts.delivery_stats.count_deliveries()["dropped"] == 1)
