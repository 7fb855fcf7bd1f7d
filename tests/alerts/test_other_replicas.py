"""While replicas run with different configurations, the one that records may lack routes and clusters of another."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest

from tests.support.builders.observations import T0, connected, lost
from tests.support.fakes.clock import Clock
from tests.support.fakes.webhook import Receiver, receiver, status
from tests.support.services.alerting import alerting, route
from tests.support.until import until
from zkdash.alerts.deliveries import DeliveryState
from zkdash.store import Store


@pytest.fixture
async def there() -> AsyncIterator[Receiver]:
    async with receiver() as one:
        yield one


@pytest.mark.gate
@pytest.mark.parametrize("differ", [True, False])
async def test_messages_of_a_route_that_this_replica_lacks_are_kept(
    store: Store, there: Receiver, differ: bool
) -> None:
    clock = Clock(T0)
    there.otherwise = status(503)
    slow, new = route(there, "slow", for_s=60.0), route(there, "new")
    async with alerting(store, clock, new, slow) as here:
        await here.record(lost("a"))
        await here.tried(1)
    there.otherwise = status(200)
    async with alerting(store, clock, route(there, "old", clusters=("b",)), differ=differ) as here:
        here.alerts.watch_only(["b"])
        await here.rests()
        clock.advance(120)
        await here.rests()
    hits = len(there.hits)
    async with alerting(store, clock, new, slow) as here:
        await here.rests()
        await here.record(connected("a", clock.at))
        await here.rests()
        states = {one.route: one.state for one in await here.alerts.deliveries()}
    sent = [(hit.json()["data"]["route"], hit.json()["data"]["kind"]) for hit in there.hits[hits:]]
    if differ:
        assert sorted(sent) == [("new", "firing"), ("new", "resolved"), ("slow", "firing"), ("slow", "resolved")]
    else:
        assert (sent, states) == ([], {"new": DeliveryState.DROPPED})


@pytest.mark.gate
async def test_replica_that_takes_over_sends_new_alerts_before_it_checks_everything(
    store: Store, there: Receiver
) -> None:
    clock = Clock(T0)
    old, new = route(there, "old"), route(there, "new", clusters=("a",))
    async with alerting(store, clock, old) as here:
        await here.record(lost("a"))
        await here.tried(1)
    async with alerting(store, clock, old, new, alongside=True) as here:
        await here.record(lost("b"))
        await here.rests()
        assert [hit.json()["data"]["route"] for hit in there.hits] == ["old", "old"]
        clock.advance(10)
        await here.rests()
        assert [hit.json()["data"]["route"] for hit in there.hits] == ["old", "old", "new"]


@pytest.mark.gate
async def test_replica_that_loses_its_lease_while_it_prepares_a_message_does_not_send_it(
    store: Store, there: Receiver, monkeypatch: pytest.MonkeyPatch
) -> None:
    clock = Clock(T0)
    async with alerting(store, clock, route(there)) as here:
        start_attempt = here.alerts._sender._start_attempt

        async def lose_lease_and_start_attempt(*arguments):
            here.has_lease = False
            await start_attempt(*arguments)

        monkeypatch.setattr(here.alerts._sender, "_start_attempt", lose_lease_and_start_attempt)
        await here.record(lost("a"))
        await until(lambda: not here.has_lease)
        await here.rests()
    assert there.hits == []

    async with alerting(store, clock, route(there)) as successor:
        await successor.tried(1)
    assert len(there.hits) == 1
