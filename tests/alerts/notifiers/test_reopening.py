"""An acknowledged incident gets worse, and the pager refuses one of the two requests that replace it."""

from __future__ import annotations

import json
from typing import Any

import pytest

from tests.support.builders.outages import LOST_AT, outage, told
from tests.support.fakes.receivers import Refusal, Services
from zkdash.alerts.deliveries import DeliveryKind
from zkdash.alerts.notifiers import SendResult, thread_of
from zkdash.alerts.notifiers.apprise import AppriseSettings
from zkdash.alerts.notifiers.jira import JiraSettings
from zkdash.alerts.notifiers.pagerduty import PagerDutySettings

PAGERS = {
    "pagerduty": PagerDutySettings(f"pagerduty://{'a' * 32}@zkdash?verify=no"),
    "jira": JiraSettings("jira://key-of-ops/?verify=no"),
    "opsgenie": JiraSettings("opsgenie://key-of-ops/?verify=no"),
}
CLOSE, OPEN = 1, 2


async def send(pager: AppriseSettings, kind: DeliveryKind, *, reopened: bool = False) -> SendResult:
    delivery = told(kind, outage("orders"))
    message = json.loads(delivery.payload)
    if reopened:
        message["reopened"] = {thread_of(incident) for incident in message["data"]["incidents"]}
    return await pager.send(delivery, message, LOST_AT)


def refuse_one_request(monkeypatch: pytest.MonkeyPatch, double: Any, *, number: int, status: int) -> None:
    receive = double.receive
    requests = []

    def receive_or_refuse(request: Any) -> Any:
        requests.append(request)
        if len(requests) == number:
            raise Refusal(status, {"message": "not now"})
        return receive(request)

    monkeypatch.setattr(double, "receive", receive_or_refuse)


@pytest.mark.parametrize("name", PAGERS)
@pytest.mark.parametrize(("refused", "status"), [(CLOSE, 429), (CLOSE, 503), (CLOSE, 403), (OPEN, 429)])
async def test_attempt_fails_until_there_is_a_new_incident(
    services: Services, monkeypatch: pytest.MonkeyPatch, name: str, refused: int, status: int
) -> None:
    pager, double = PAGERS[name], services[name]
    await send(pager, DeliveryKind.FIRING)
    double.incidents[0]["state"] = "acknowledged"
    refuse_one_request(monkeypatch, double, number=refused, status=status)

    first = await send(pager, DeliveryKind.FIRING, reopened=True)
    assert first.status == status
    assert "not now" in first.error

    second = await send(pager, DeliveryKind.FIRING, reopened=True)
    assert second.error == ""
    assert [incident["state"] for incident in double.incidents] == ["resolved", "open"]


@pytest.mark.parametrize("name", PAGERS)
async def test_pager_that_will_never_close_the_incident_still_gets_the_new_one(
    services: Services, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    refuse_one_request(monkeypatch, services[name], number=CLOSE, status=400)
    answer = await send(PAGERS[name], DeliveryKind.FIRING, reopened=True)
    assert answer.error.startswith("the acknowledged incident couldn't be replaced with a new one: HTTP 400")
    assert [incident["state"] for incident in services[name].incidents] == ["open"]
