"""Send a test that is as hard on its receiver as an outage.

Only a template gets the sample's alert. The stored test has none, so no script gets one, even after a route's change.
"""

from __future__ import annotations

import json
from collections.abc import Iterable
from dataclasses import replace
from http import HTTPStatus
from typing import Any

from zkdash.alerts import notifiers
from zkdash.alerts.deliveries import Delivery, DeliveryKind, new_delivery
from zkdash.alerts.incidents import LOST, ClusterLookup, Incident
from zkdash.alerts.message import MessageContext, build_announcement, build_message, build_test_message
from zkdash.alerts.notifiers import Message, SendResult, tags_of
from zkdash.alerts.notifiers.next_steps import NextStep, add_next_step, split_next_step
from zkdash.alerts.notifiers.webhook import CloudEventMode, TemplateTrouble, WebhookSettings
from zkdash.common.clock import format_iso_time
from zkdash.common.events import Cause, EventKind, Severity, State
from zkdash.config.alerts import AlertConfig
from zkdash.config.clusters import ClusterConfig
from zkdash.timeline.events import Event

SAMPLE_CLUSTER = "(sample)"
"""No cluster can have this name."""
_OTHER_RULE = "no-leader"
_SERVER = "zk1.invalid:2181"
_REASON = f'{_SERVER} responded with "this is only a test"'
_SENT_AS_OWN_JSON = "sent as JSON"
_REJECTIONS_OF_BODY = (HTTPStatus.BAD_REQUEST, HTTPStatus.UNPROCESSABLE_ENTITY)


def build_test_delivery(route: AlertConfig, by: str, now: int, public_url: str, number: int = 0) -> Delivery:
    """Return a test delivery for a route, due now. If people read its text, that has a sample outage."""
    payload = build_test_message(route.name, by, now, public_url, route.selector.required_tags)
    delivery = new_delivery(number=number, kind=DeliveryKind.TEST, route=route.name, payload=payload, now=now)
    if route.type in ("command", "webhook") or not notifiers.is_built_in(route.type):
        return delivery

    test = json.loads(payload)
    test["data"]["text"] = _write_text(test, _build_sample(DeliveryKind.FIRING, delivery, route))
    return replace(delivery, payload=json.dumps(test))


async def send_test(
    delivery: Delivery, route: AlertConfig, now: int, clusters: Iterable[ClusterConfig] = ()
) -> SendResult:
    """Make one attempt. `clusters` are all that are configured."""
    if type(route.settings) is WebhookSettings and route.settings.template:
        cluster_count = sum(route.covers(cluster.identity) for cluster in clusters)
        return await _test_template(delivery, route, route.settings, now, has_several_clusters=cluster_count > 1)

    result = await notifiers.send(delivery, route, now)
    if getattr(route.settings, "may_need_keyword", False) and not result.error:
        return replace(result, note="if the robot requires a keyword, set keyword: the test may contain it by chance")
    if type(route.settings) is WebhookSettings and route.settings.cloudevents is CloudEventMode.OFF:
        return _mention_own_json(result)
    return result


def _mention_own_json(result: SendResult) -> SendResult:
    """Many chats and pagers accept any JSON and show nothing, so a test that passes proves little."""
    if not result.error:
        return replace(result, note=add_next_step(_SENT_AS_OWN_JSON, NextStep.USE_OWN_FORMAT))

    error, step = split_next_step(result.error)
    if result.status in _REJECTIONS_OF_BODY and step is None:
        return replace(result, error=add_next_step(f"{error}; {_SENT_AS_OWN_JSON}", NextStep.USE_OWN_FORMAT))
    return result


async def _test_template(
    delivery: Delivery, route: AlertConfig, webhook: WebhookSettings, now: int, *, has_several_clusters: bool
) -> SendResult:
    """A template may treat a test differently, so it also has to render the real messages, which aren't sent."""
    test = json.loads(delivery.payload)
    kinds = [DeliveryKind.FIRING if route.notifies_firing else DeliveryKind.RESOLVED]
    if route.notifies_firing and route.notifies_resolved:
        kinds.append(DeliveryKind.RESOLVED)
    real_messages = [_build_sample(kind, delivery, route) for kind in kinds]
    if has_several_clusters:  # if they fail together, the message has the fields of that for any other alert
        real_messages += [_build_sample(kind, delivery, route, rule=_OTHER_RULE) for kind in kinds]

    sample = _mark_as_test(real_messages[0], test)
    result = await webhook.send_rendered(delivery, test, now, to_render=sample, to_check=real_messages)
    if result.error or result.note:
        return result
    return replace(result, note=await _check_other_messages(delivery, route, webhook))


async def _check_other_messages(delivery: Delivery, route: AlertConfig, webhook: WebhookSettings) -> str:
    """Return a warning about the first message that a template can't render; empty if there is none."""
    kind = DeliveryKind.FIRING if route.notifies_firing else DeliveryKind.RESOLVED
    notice = build_announcement(route, delivery.created_at, title="Title", text="Text", public_url="", path="")
    for description, message in (
        ("other alerts than one lost cluster", _build_sample(kind, delivery, route, rule=_OTHER_RULE)),
        ("labels with quotes", _build_sample(kind, delivery, route, label='"Sample"')),
        ("zkdash's own notices", json.loads(notice)),
    ):
        try:
            await webhook.render_body(message)
        except TemplateTrouble as trouble:
            return webhook.explain_trouble(f"the template will fail for {description}", trouble)
    return ""


def build_sample_loss(test: Delivery, route: AlertConfig) -> dict[str, Any]:
    """Return the message that the route would get for a made-up LOST. It's only for showing."""
    return _build_sample(DeliveryKind.FIRING, test, route)


def _build_sample(
    kind: DeliveryKind, test: Delivery, route: AlertConfig, *, rule: str = LOST, label: str = SAMPLE_CLUSTER
) -> dict[str, Any]:
    """Return the message about an outage, or about its end, with the time, tags and link of a test."""
    test_data = json.loads(test.payload)["data"]
    at = test.created_at
    incident = Incident(
        id=0,
        cluster=SAMPLE_CLUSTER,
        rule=rule,
        subject="",
        severity=Severity.CRITICAL,
        cause=Cause.SESSION_TIMEOUT,
        reason=_REASON,
        opened_at=at,
        opened_event_id=0,
        last_seen_at=at,
    )
    event = Event(
        id=0,
        cluster=SAMPLE_CLUSTER,
        at=at,
        kind=EventKind.STATE,
        cause=incident.cause,
        to_state=State.LOST,
        session_id=0,
        server=_SERVER,
        lasted_ms=0,
        reason=_REASON,
    )
    status = {"level": "unknown", "impact": "none", "problem": "Test", "since": format_iso_time(at)}
    if kind is DeliveryKind.RESOLVED:
        incident = replace(incident, resolved_at=at, resolved_event_id=0, firing=False)
        event = replace(event, to_state=State.CONNECTED)

    context = MessageContext(
        events={event.id: event},
        cluster_lookup=ClusterLookup(
            label=lambda _cluster: label, tags=lambda _cluster: tuple(tags_of(test_data).items())
        ),
        threads={incident.id: test.id},
        time_zone=route.time_zone,
        describe_cluster_status=lambda _incident: status,
    )
    message: dict[str, Any] = json.loads(build_message(kind, [incident], route.name, at, context))
    for fields in (message["data"], *message["data"]["incidents"]):
        if "url" in fields:
            fields["url"] = test_data.get("url")  # the sample has no page
    return message


def _write_text(test: Message, sample: Message) -> str:
    lines = [f"{test['data']['text']} A made-up example follows.", "", sample["data"]["text"]]
    if url := test["data"].get("url"):
        lines.append(url)
    return "\n".join(lines)


def _mark_as_test(sample: Message, test: Message) -> Message:
    """Return a test with the further fields of a sample. Whichever text a template picks says that it's a test."""
    text = _write_text(test, sample)
    marks = {"severity": Severity.INFO.value, "headline": test["data"]["title"], "text": text}
    incidents = [incident | marks for incident in sample["data"]["incidents"]]
    return {**test, "data": {**sample["data"], **test["data"], "text": text, "incidents": incidents}}
