"""zkdash sends the notifications of every committed event, even if it's killed at any point before delivery."""

from __future__ import annotations

import signal
from collections.abc import AsyncIterator

import pytest

from tests.support.fakes.bus import Bus
from tests.support.fakes.webhook import Receiver, receiver
from tests.support.processes import crashing
from zkdash.alerts.deliveries import DeliveryState
from zkdash.common.events import Cause
from zkdash.store import Store
from zkdash.timeline.events import Event
from zkdash.timeline.service import EventService

pytestmark = [pytest.mark.gate, pytest.mark.long]  # each test starts a process

BEFORE_COMMIT = ("transition-seen", "before-commit")
AFTER_COMMIT = (
    "after-commit",
    "before-delivery-commit",
    "after-delivery-commit",
    "before-send",
    "after-send",
    "before-sent-commit",
)
TOLD_BEFORE = {"after-send": 1, "before-sent-commit": 1}
"""How many notifications the receiver has accepted when the process is killed at this point."""


@pytest.fixture
async def there() -> AsyncIterator[Receiver]:
    async with receiver() as one:
        yield one


async def crash(store_url: str, there: Receiver, seen: str, point: str) -> None:
    """Observe `seen` in a process that is killed at this point."""
    assert await crashing.crash(store_url, there.url, seen, point) == -signal.SIGKILL


async def log_of(store_url: str) -> list[Event]:
    """Return all events, and check that nothing is pending."""
    store = Store(store_url)
    await store.open()
    bus = Bus()
    events = EventService(bus, store)
    deliveries = await bus.alert_service(store, events, (), may_send=lambda: True).deliveries()
    recorded = await events.find(after=0)
    await store.close()
    assert {delivery.state for delivery in deliveries} == {DeliveryState.SENT}
    return recorded


def ids(there: Receiver, kind: str) -> list[str]:
    return [hit.id for hit in there.hits if hit.json()["type"] == kind]


@pytest.mark.parametrize("point", [*BEFORE_COMMIT, *AFTER_COMMIT])
async def test_loss_is_notified_wherever_zkdash_is_killed(store_url: str, there: Receiver, point: str) -> None:
    await crash(store_url, there, "lost", point)
    assert len(there.hits) == TOLD_BEFORE.get(point, 0)
    # If the loss wasn't committed, zkdash detects the missing connection again when it starts.
    await crashing.run(store_url, there.url, "starting", "never-connected")
    causes = [event.cause for event in await log_of(store_url)]
    assert causes.count(Cause.SESSION_TIMEOUT) == (1 if point in AFTER_COMMIT else 0)
    assert causes.count(Cause.NEVER_CONNECTED) == 1
    assert len(there.hits) == 1 + TOLD_BEFORE.get(point, 0)
    assert len(set(ids(there, "cluster.lost"))) == 1
    assert len({hit.body for hit in there.hits}) == 1
    assert all(hit.is_signed_with(b"key") for hit in there.hits)


@pytest.mark.parametrize("store_url", ["sqlite"], indirect=True)
@pytest.mark.parametrize("point", [*BEFORE_COMMIT, *AFTER_COMMIT])
async def test_recovery_is_notified_wherever_zkdash_is_killed(store_url: str, there: Receiver, point: str) -> None:
    await crashing.run(store_url, there.url, "lost")
    await crash(store_url, there, "connected", point)
    await crashing.run(store_url, there.url, "starting", "connected")
    causes = [event.cause for event in await log_of(store_url)]
    assert causes.count(Cause.CONNECTED) == (2 if point in AFTER_COMMIT else 1)
    assert len(ids(there, "cluster.lost")) == 1
    recovered = ids(there, "cluster.recovered")
    assert len(recovered) == 1 + TOLD_BEFORE.get(point, 0)
    assert len(set(recovered)) == 1
