"""The Teams notifier: what test_services.py doesn't cover."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.builders.config import Configured
from tests.support.builders.outages import outage, told
from tests.support.fakes.receivers import Services
from tests.support.until import until
from zkdash.alerts.deliveries import DeliveryKind
from zkdash.alerts.notifiers import send
from zkdash.alerts.notifiers.teams import TeamsSettings, build_workflow_url
from zkdash.alerts.notifiers.webhook import WebhookSettings

HOST = "default12.ab.environment.api.powerplatform.com"
PATH = "workflows/643e/triggers/manual/paths/invoke?api-version=1&sig=token"


@pytest.mark.parametrize(
    "url",
    [
        f"https://{HOST}:443/powerautomate/automations/direct/{PATH}&verify=no",
        f"workflows://{HOST}/643e/token?pa=yes&verify=no",
    ],
)
async def test_workflow_gets_a_card_and_the_delivery_says_that_it_only_started(
    services: Services, tmp_path: Path, url: str
) -> None:
    (route,) = Configured(tmp_path)(f"[alert:ops]\nurl = {url}\n").alerts
    answer = await send(told(DeliveryKind.FIRING, outage("orders")), route, 0)
    assert (answer.status, answer.error) == (202, "")
    assert "run history" in answer.note
    await until(lambda: bool(services["teams"].messages), what="the card")


@pytest.mark.parametrize("options", ["type = webhook", "template = {}", "secret = sesame", "cloudevents = binary"])
def test_workflow_that_expects_something_else_remains_a_webhook(tmp_path: Path, options: str) -> None:
    alerts = Configured(tmp_path)(f"[alert:ops]\nurl = https://{HOST}/{PATH}\n{options}\n").alerts
    assert isinstance(alerts[0].settings, WebhookSettings)
    assert not isinstance(alerts[0].settings, TeamsSettings)


@pytest.mark.parametrize("option", ["route", "routeid"])
def test_route_of_power_automate_is_part_of_the_workflows_url(option: str) -> None:
    url = build_workflow_url(f"workflow://{HOST}/643e/token?pa=yes&{option}=17")
    assert url.startswith(f"https://{HOST}:443/powerautomate/automations/direct/cu/17/workflows/643e/")
