"""Open alerts are sent again to receivers that would otherwise consider them resolved."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

import pytest

from tests.support.builders.messages import incident, message
from tests.support.builders.observations import connected, lost
from tests.support.fakes.clock import Clock
from tests.support.fakes.webhook import receiver
from tests.support.fakes.webhook import status as respond
from tests.support.services.alerting import alerting
from tests.support.services.past import rule
from tests.support.until import until
from zkdash.alerts.deliveries import extract_last_sent_incidents
from zkdash.alerts.notifiers.alertmanager import AlertmanagerSettings
from zkdash.common.clock import format_iso_time
from zkdash.config.alerts import AlertConfig
from zkdash.store import Store


def row(route: str, incident_id: int, *told: Mapping[str, Any]) -> dict[str, Any]:
    return {"route": route, "incident_id": incident_id, "payload": json.dumps(message(*told))}


def test_refresh_repeats_the_last_notification_of_each_incident() -> None:
    first, again, other = incident(id=1), incident(id=1, severity="warning"), incident(id=2)
    rows = [row("am", 1, first, incident(id=9)), row("am", 1, again), row("else", 2, other)]
    assert extract_last_sent_incidents(rows, "am") == [again]
    assert extract_last_sent_incidents(rows, "else") == [other]
    assert extract_last_sent_incidents([], "am") == []


@pytest.mark.gate
async def test_open_incidents_are_refreshed_and_resolved_ones_stay_resolved(store: Store) -> None:
    clock = Clock()
    async with receiver() as am:
        settings = AlertmanagerSettings((am.url.removesuffix("/hook"),), hold_s=300.0)
        route = AlertConfig("am", "alertmanager", settings=settings)
        async with alerting(store, clock, route) as here:
            await here.rests()  # a refresh that is still in progress would include the new alert
            await here.record(lost("prod", clock.now()))
            await here.tried(1)
        # As after a restart, when the alerts to send again are read from the database.
        async with alerting(store, clock, route) as here:
            await until(lambda: len(am.hits) == 2, what="the alert to be sent again at the start")
            await until(lambda: clock.advance(5) or len(am.hits) >= 3, what="the alert to be sent again after a minute")
            await here.record(connected("prod", clock.now()))
            await here.tried(1)
            sent, ended_at = len(am.hits), format_iso_time(clock.now())
            await until(lambda: clock.advance(5) or len(am.hits) > sent, what="the resolved alert to be sent again")
    alerts = [hit.json()[0] for hit in am.hits]
    assert len({str(alert["labels"]) for alert in alerts}) == 1
    assert alerts[0]["endsAt"] == format_iso_time(Clock().at + 300_000)
    assert alerts[2]["endsAt"] >= format_iso_time(Clock().at + 360_000)
    assert {alert["endsAt"] <= ended_at for alert in alerts[sent - 1 :]} == {True}


@pytest.mark.gate
async def test_end_is_not_refreshed_while_the_next_alert_may_have_arrived(store):
    """A warning has the same labels each time, and a receiver may have accepted what it seems to have refused."""
    async with receiver() as am:
        settings = AlertmanagerSettings((am.url,))
        route = AlertConfig("am", "alertmanager", settings=settings, on=frozenset({"fsync"}), group_wait_s=0)
        async with alerting(store, Clock(), route) as here:
            await here.observe(rule("a", "fsync"))
            await here.observe(rule("a", "fsync", fires=False))
            await here.wait(55)
            am.script.append(respond(404))
            await here.observe(rule("a", "fsync"))
            await here.wait(6)

    assert len(am.hits) == 3
