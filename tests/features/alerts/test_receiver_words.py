"""What a receiver's page says about its route and its deliveries."""

from __future__ import annotations

import json
from dataclasses import replace
from typing import Any

import pytest

from tests.support.builders.messages import delivery, incident, message
from tests.support.builders.outages import LOST_AT, outage
from zkdash.alerts.deliveries import DeliveryKind, DeliveryState
from zkdash.alerts.message import MessageContext, build_message
from zkdash.config.alerts import AlertConfig
from zkdash.config.route_words import (
    add_critical_to_on,
    describe_notifications,
    describe_route,
    summarise_notifications,
)
from zkdash.features.alerts.delivery_rows import build_row


@pytest.mark.parametrize(
    ("on", "options", "words"),
    [
        ("LOST CRITICAL RECOVERED", {"send_resolved": False}, "critical alerts"),
        ("LOST", {}, "lost sessions"),
        ("RECOVERED", {}, "recoveries from lost sessions"),
        ("WARNING RECOVERED", {}, "critical alerts, warnings and recoveries"),
        ("*", {}, "critical alerts, warnings and recoveries"),
        ("* LOST", {"severities": frozenset({"info"})}, "info alerts"),
        ("server-*", {"severities": frozenset({"critical"})}, "server-* alerts (critical only) and recoveries"),
        ("none", {}, ""),
        ("none", {"weekly": True}, "the weekly risk report"),
    ],
)
def test_sentence_names_only_what_the_route_gets(on: str, options: dict[str, Any], words: str) -> None:
    assert describe_notifications(AlertConfig("ops", on=frozenset(on.split()), **options)) == words


@pytest.mark.parametrize(
    ("on", "options", "sentence", "summary"),
    [
        ("LOST RECOVERED", {}, "Notified when any cluster is LOST, and when it's back.", "LOST"),
        ("LOST", {"clusters": ("a", "b*")}, "Notified when a cluster matching a, b* is LOST.", "LOST"),
        ("*", {}, "Gets critical alerts, warnings and recoveries for all clusters.", "everything"),
        ("*", {"severities": frozenset({"info"})}, "Gets info alerts and recoveries for all clusters.", None),
        ("none", {}, "Gets only alerts that are escalated to it.", "only escalations"),
    ],
)
def test_route_in_a_sentence_and_in_a_table(on: str, options: dict[str, Any], sentence: str, summary: str) -> None:
    route = AlertConfig("ops", on=frozenset(on.split()), **options)

    assert "".join(phrase.text for phrase in describe_route(route)) == sentence
    assert summarise_notifications(route) == (summary or describe_notifications(route))


@pytest.mark.parametrize(
    ("options", "on", "summary"),
    [
        ({}, "LOST, CRITICAL", "LOST"),
        ({"weekly": True}, "", None),
        ({"severities": frozenset({"critical"})}, "", None),
    ],
)
def test_only_a_plain_route_for_losses_is_called_so_and_advised_to_get_more(options, on, summary):
    route = AlertConfig("ops", on=frozenset({"LOST"}), **options)

    assert add_critical_to_on(route) == on
    assert summarise_notifications(route) == (summary or describe_notifications(route))


def test_remark_on_the_format_is_harmless():
    remark = "sent as zkdash's own JSON. Nothing in your chat or pager? Check its URL format"
    row = build_row(replace(delivery(message()), state=DeliveryState.SENT, last_error=remark))

    assert (row.error, row.is_remark_harmless) == ("sent as zkdash's own JSON", True)


@pytest.mark.parametrize(("status", "is_rejected"), [(401, True), (200, True), (502, False), (1, False), (None, False)])
def test_only_a_pending_delivery_that_was_refused_is_rejected(status: int | None, is_rejected: bool) -> None:
    attempted = replace(delivery(message()), tries=1, last_status=status, last_error="no")

    assert build_row(attempted).is_rejected is is_rejected
    assert not build_row(replace(attempted, state=DeliveryState.SENT)).is_rejected


@pytest.mark.parametrize(
    ("fields", "level"), [({}, "over"), ({"recurred": True}, "closed"), ({"unwatched": True}, "closed")]
)
def test_overtaken_or_unwatched_resolution_does_not_look_like_an_all_clear(fields: dict[str, bool], level: str) -> None:
    assert build_row(delivery(message(incident(**fields)), DeliveryKind.RESOLVED)).level == level


def test_resolution_that_was_written_after_a_relapse_does_not_look_like_an_all_clear():
    incidents = outage("orders", resolved_at=LOST_AT, resolved_event_id=8, firing=False)
    payload = build_message(DeliveryKind.RESOLVED, incidents, "ops", LOST_AT, MessageContext(recurred_ids={1}))
    assert build_row(delivery(json.loads(payload), DeliveryKind.RESOLVED)).level == "closed"
