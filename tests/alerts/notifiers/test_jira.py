"""The notifier for Jira Service Management and Opsgenie: what test_services.py doesn't cover."""

from __future__ import annotations

import json

import pytest

from tests.support.builders.outages import LOST_AT, outage, told
from tests.support.fakes.receivers import Services
from zkdash.alerts.deliveries import DeliveryKind
from zkdash.alerts.notifiers.jira import JiraSettings


@pytest.mark.gate
@pytest.mark.parametrize("scheme", ["jira", "opsgenie"])
async def test_alert_has_the_details_of_the_url(services: Services, scheme: str) -> None:
    settings = JiraSettings(f"{scheme}://key-of-ops/%23data?priority=high&tags=zk,prod&+team=ops&verify=no")
    delivery = told(DeliveryKind.FIRING, outage("orders" * 30))
    answer = await settings.send(delivery, json.loads(delivery.payload), LOST_AT)
    assert (answer.error, answer.note.partition(":")[0]) == ("", "queued by the service")
    (alert,) = services[scheme].incidents
    assert len(alert["title"]) == 130
    assert (alert["priority"], alert["tags"], alert["details"]["team"]) == ("P2", ["zk", "prod"], "ops")
    assert alert["responders"] == [{"type": "team", "name": "data"}]


@pytest.mark.parametrize(
    ("written", "sent"),
    [("emergency", "P1"), ("High", "P2"), ("moderate", "P4"), ("l", "P5"), ("P1", "P1"), ("5", "P5"), ("soon", "P3")],
)
async def test_priority_is_a_word_or_a_number(services: Services, written: str, sent: str) -> None:
    settings = JiraSettings(f"jira://key-of-ops/?priority={written}&verify=no")
    delivery = told(DeliveryKind.FIRING, outage("orders"))
    await settings.send(delivery, json.loads(delivery.payload), LOST_AT)
    assert [alert["priority"] for alert in services["jira"].incidents] == [sent]


async def test_alert_of_an_older_message_is_closed_by_its_cause(services: Services) -> None:
    """Messages from before an upgrade name no thread. Their group may contain signs that end a URL's path."""
    settings = JiraSettings("jira://key-of-ops/?verify=no")
    for kind in (DeliveryKind.FIRING, DeliveryKind.RESOLVED):
        delivery = told(kind, outage("orders"))
        message = json.loads(delivery.payload)
        for one in message["data"]["incidents"]:
            del one["thread"], one["text"]
        assert (await settings.send(delivery, message, LOST_AT)).error == ""
    assert [one["state"] for one in services["jira"].incidents] == ["resolved"]
