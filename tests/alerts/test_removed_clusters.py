"""Nobody gets news of a cluster that has been removed, because they would never hear that it has recovered."""

from __future__ import annotations

from collections.abc import AsyncIterator
from unittest.mock import AsyncMock, Mock

import pytest

from tests.support.builders.observations import T0, connected, lost
from tests.support.fakes.clock import Clock
from tests.support.fakes.webhook import Receiver, receiver
from tests.support.services.alerting import alerting, route
from zkdash.platform import Platform
from zkdash.store import Store


@pytest.fixture
async def there() -> AsyncIterator[Receiver]:
    async with receiver() as one:
        yield one


def list_messages(there: Receiver, route_name: str) -> list[tuple[str, str]]:
    """Return the kind and the cluster of each incident that a route was sent."""
    messages = []
    for hit in there.hits:
        message = hit.json()["data"]
        if message["route"] == route_name:
            messages += [(message["kind"], incident["cluster"]) for incident in message["incidents"]]
    return messages


@pytest.mark.gate
async def test_new_route_hears_of_a_cluster_only_while_it_is_watched(store: Store, there: Receiver) -> None:
    """With several replicas or an unreachable Kubernetes, the incidents of other clusters stay open for a while."""
    clock = Clock(T0)
    watched = {"prod"}
    async with alerting(store, clock) as here:
        here.alerts._is_watched = watched.__contains__
        await here.record(lost("prod"), lost("staging"))
        here.alerts.reload((route(there, "new"),))
        await here.tried(1)
        await here.rests()
        assert list_messages(there, "new") == [("firing", "prod")]

        clock.advance(60)
        watched.add("staging")
        here.alerts.recheck()
        await here.tried(2)
        await here.record(connected("staging", clock.at))
        await here.tried(3)
    assert list_messages(there, "new")[1:] == [("firing", "staging"), ("resolved", "staging")]


async def test_incidents_of_removed_clusters_are_closed_before_anything_is_sent() -> None:
    steps = Mock()
    platform = AsyncMock(
        rules=Mock(), services=Mock(in_active_replica=()), _close_incidents_of_unwatched_clusters=steps.close_others
    )
    platform.alerts.start_sending.side_effect = steps.start_sending

    await Platform.become_active(platform, was_standby=False)

    assert [name for name, *_ in steps.mock_calls] == ["close_others", "start_sending"]
