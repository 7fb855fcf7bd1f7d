"""The services in asab's sections, with a receiver on loopback in place of Opsgenie and PagerDuty."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator

import pytest

from tests.support.builders.outages import LOST_AT, outage, told
from tests.support.fakes.webhook import Receiver, receiver, status
from zkdash.alerts.deliveries import DeliveryKind
from zkdash.alerts.notifiers import SendResult
from zkdash.alerts.notifiers.asab import AsabSettings
from zkdash.demo import free_port

KEYS = {"opsgenie": (("api_key", "sesame-key"), ("tags", "zk, prod")),
        "pagerduty": (("api_key", "sesame-key"), ("integration_key", "sesame-integration"))}  # fmt: skip


@pytest.fixture
async def there() -> AsyncIterator[Receiver]:
    async with receiver() as one:
        one.otherwise = status(202)
        yield one


async def send(url: str, *providers: str, kind: DeliveryKind = DeliveryKind.FIRING) -> SendResult:
    settings = AsabSettings(tuple((name, (("url", url), *KEYS[name])) for name in providers))
    delivery = told(kind, outage("orders"))
    return await settings.send(delivery, json.loads(delivery.payload), LOST_AT)


async def test_opsgenie_gets_an_alert_that_is_closed(there: Receiver) -> None:
    url = there.url.removesuffix("/hook")
    assert (await send(url, "opsgenie")).error == ""
    await send(url, "opsgenie", kind=DeliveryKind.RESOLVED)
    opened, closed = there.hits
    assert (opened.path, opened.headers["authorization"]) == ("/v2/alerts", "GenieKey sesame-key")
    assert (opened.json()["message"], opened.json()["tags"]) == ("orders is unreachable", ["zk", "prod"])
    assert closed.path == f"/v2/alerts/{opened.json()['alias']}/close"


async def test_each_selected_provider_gets_the_alert(there: Receiver) -> None:
    await send(there.url.removesuffix("/hook"), "opsgenie", "pagerduty")
    _, event = there.hits
    assert (event.path, event.json()["routing_key"]) == ("/v2/enqueue", "sesame-integration")


async def test_alert_that_cannot_be_sent_is_an_error() -> None:
    answer = await send(f"http://127.0.0.1:{free_port()}", "opsgenie")
    assert "connection refused" in answer.error
    assert "sesame" not in repr(answer)


def test_repr_contains_no_key() -> None:
    assert "sesame" not in repr(AsabSettings(tuple(KEYS.items())))
