"""Notifications, deliveries and attempts, as the store keeps them."""

from __future__ import annotations

import enum
import json
import uuid
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Any

from zkdash.alerts.incidents import list_equivalent_rules
from zkdash.common import released_texts
from zkdash.store.deliveries import (
    DISCOVERY_NOTICE_ID_PREFIX,
    NOTICE_ID_PREFIXES,
    OUTAGE_NOTICE_ID_PREFIX,
    SAVED_NOTICE_ID_PREFIX,
)
from zkdash.store.periods import FOREVER
from zkdash.store.rows import Row, from_row, to_row


class MessageType(enum.StrEnum):
    """The type of a message: it reports a problem, its end, or a test."""

    LOST = "LOST"
    RECOVERED = "RECOVERED"
    TEST = "TEST"


class DeliveryKind(enum.StrEnum):
    """The reason for creating a delivery."""

    FIRING = "firing"
    FLAPPING = "flapping"
    REPEAT = "repeat"
    ESCALATION = "escalation"
    ACKNOWLEDGED = "acknowledged"
    """Somebody acknowledged incidents of which the receiver was notified. Only for receivers that can show that."""
    RESOLVED = "resolved"
    TEST = "test"


class DeliveryState(enum.StrEnum):
    """The state of a delivery."""

    PENDING = "owed"
    SENT = "sent"
    FAILED = "failed"
    """Given up: rejected permanently, or not accepted within a day."""
    DROPPED = "dropped"
    """No longer needed, for example because its route has been removed. `last_error` says why."""


_ACKNOWLEDGED_PAYLOAD_START = '{"type": "incidents.acknowledged"'
WEEKLY_ID_PREFIX = "weekly-"
"""How the id of the weekly message begins, also if it's sent again."""


@dataclass(frozen=True, slots=True)
class Delivery:
    """A message to a route, retried until the receiver accepts it. Times are UTC ms.

    `id` and `payload` are the same for every attempt, so that a receiver can ignore duplicates (see
    `message.py`). `number` increases with each delivery: messages about one incident are sent in this order.
    `incident_id` and `event_id` belong to the first incident in the message, None for a test; `cluster` is empty if
    there are several. `last_status` is the status of the last response, None without one; `last_error` says why
    the last attempt failed. `may_have_run`: a hook may have acted on it, although it hasn't accepted it.
    `retry_not_before` is None until the first attempt, and after somebody has resent it; FOREVER for a spared hook.
    """

    id: str
    number: int
    kind: DeliveryKind
    route: str
    payload: str
    next_try_at: int
    created_at: int
    incident_id: int | None = None
    event_id: int | None = None
    cluster: str = ""
    state: DeliveryState = DeliveryState.PENDING
    tries: int = 0
    refusals: int = 0
    last_error: str = ""
    last_status: int | None = None
    sent_at: int | None = None
    may_have_run: bool = False
    retry_not_before: int | None = None

    def __post_init__(self) -> None:
        # An acknowledgement is stored as a repeat (see `to_row`), so only the message's field `type` shows what it is.
        if self.kind is DeliveryKind.REPEAT and self.payload.startswith(_ACKNOWLEDGED_PAYLOAD_START):
            object.__setattr__(self, "kind", DeliveryKind.ACKNOWLEDGED)

    @property
    def row(self) -> Row:
        """The delivery as a row. An acknowledgement is stored as a repeat."""
        kind = DeliveryKind.REPEAT if self.kind is DeliveryKind.ACKNOWLEDGED else self.kind
        return {**to_row(self), "kind": kind.value}

    @property
    def due_at(self) -> int:
        """The earliest time of the next attempt. A hook that has to wait is checked before that."""
        return max(self.next_try_at, self.retry_not_before or 0)

    @property
    def is_retry(self) -> bool:
        """Whether it has been attempted since it was created, or since somebody resent it."""
        return self.retry_not_before is not None

    @property
    def is_spared_hook(self) -> bool:
        """Whether its hook has failed at it, and isn't run again."""
        return self.state is DeliveryState.DROPPED and (self.may_have_run or self.retry_not_before == FOREVER)

    def to_closing(self) -> Delivery:
        """Return the part of it that resolves the threads which its incidents have left. That is never stored."""
        return replace(self, id=f"{self.id}-replaced", kind=DeliveryKind.RESOLVED)

    @property
    def is_weekly(self) -> bool:
        """Whether it's the weekly message, the only one of the kind TEST that names clusters."""
        if self.kind is not DeliveryKind.TEST:
            return False
        return self.id.startswith(WEEKLY_ID_PREFIX) or released_texts.is_weekly_message(self.payload)

    @property
    def is_requested_test(self) -> bool:
        """Whether somebody is testing a receiver. zkdash's own notices, and copies of them, have the same kind."""
        if self.kind is not DeliveryKind.TEST:
            return False
        data = json.loads(self.payload)["data"]
        return bool(data.get("title") == format_test_title(data.get("route", "")))

    @property
    def is_about_database(self) -> bool:
        return self.id.startswith(OUTAGE_NOTICE_ID_PREFIX)

    @property
    def is_about_discovery(self) -> bool:
        return self.id.startswith(DISCOVERY_NOTICE_ID_PREFIX)

    @property
    def is_about_saved_file(self) -> bool:
        return self.id.startswith(SAVED_NOTICE_ID_PREFIX)

    @property
    def is_own_notice(self) -> bool:
        return self.id.startswith(NOTICE_ID_PREFIXES)

    @property
    def is_unwatched(self) -> bool:
        """Whether it closes incidents that are no longer watched. Quotes in texts are escaped, so this is the field."""
        return self.kind is DeliveryKind.RESOLVED and '"unwatched": true' in self.payload

    @property
    def what(self) -> MessageType:
        if self.kind is DeliveryKind.TEST:
            return MessageType.TEST
        return MessageType.RECOVERED if self.kind is DeliveryKind.RESOLVED else MessageType.LOST


@dataclass(frozen=True, slots=True)
class _DeliveryWithoutPayload(Delivery):
    closes_unwatched: bool = False

    @property
    def is_unwatched(self) -> bool:
        return self.closes_unwatched


def hide_payload(delivery: Delivery, placeholder: str) -> Delivery:
    """Return a delivery for a reader who may not see its message, but must not mistake it for an all-clear."""
    return from_row(
        _DeliveryWithoutPayload, to_row(delivery), payload=placeholder, closes_unwatched=delivery.is_unwatched
    )


def format_test_title(route: str) -> str:
    return f"Test notification from zkdash ({route})"


def new_delivery_id() -> str:
    return f"msg_{uuid.uuid4().hex}"


def new_delivery(
    number: int, kind: DeliveryKind, route: str, payload: str, now: int, *, delivery_id: str = ""
) -> Delivery:
    """Return a delivery that is due now and isn't about an incident."""
    return Delivery(
        id=delivery_id or new_delivery_id(),
        number=number,
        kind=kind,
        route=route,
        payload=payload,
        next_try_at=now,
        created_at=now,
    )


def parse_incidents(payload: str) -> list[Mapping[str, Any]]:
    """Return the incidents in the JSON of a message."""
    return list(json.loads(payload)["data"]["incidents"])


def list_clusters(incident: Mapping[str, Any]) -> list[str]:
    """Return the clusters of an incident in a message. Those of version 0.1 name only one."""
    return list(incident.get("clusters", [incident["cluster"]]))


def list_tagged_clusters(payload: str) -> set[str]:
    """Return the clusters whose tags are in the JSON of a message."""
    if '"tags_by_cluster"' not in payload:
        return set()
    incidents = parse_incidents(payload)
    return {cluster for incident in incidents for cluster, tags in incident["tags_by_cluster"].items() if tags}


def name_problems(incident: Mapping[str, Any]) -> set[str]:
    """Return a name for each affected cluster, which is the same for consecutive incidents of one kind."""
    rule = list_equivalent_rules(incident["rule"])[0]
    return {f"{cluster} {rule} {incident['subject']}" for cluster in list_clusters(incident)}


def extract_last_sent_incidents(rows: Iterable[Row], route: str) -> list[Mapping[str, Any]]:
    """Return incidents as they were last sent to a route, from the rows of `store.deliveries.find_last_sent`."""
    payload_by_incident_id = {row["incident_id"]: row["payload"] for row in rows if row["route"] == route}

    # Many incidents may share a large payload, so each is parsed once.
    incidents_by_payload = {}
    for payload in set(payload_by_incident_id.values()):
        incidents_by_payload[payload] = {incident["id"]: incident for incident in parse_incidents(payload)}

    last_sent = []
    for incident_id, payload in payload_by_incident_id.items():
        incident = incidents_by_payload[payload].get(incident_id)
        if incident is not None:
            last_sent.append(incident)
    return last_sent


@dataclass(frozen=True, slots=True)
class Attempt:
    """One attempt to send a delivery. `n` counts from 1; `request` and `response` are excerpts without secrets."""

    delivery_id: str
    n: int
    at: int
    took_ms: int
    status: int | None = None
    error: str = ""
    request: str = ""
    response: str = ""


class NotificationState(enum.StrEnum):
    """The state of a route's notification about an incident."""

    WAITING = "waiting"
    """Not sent yet: waiting for related incidents, or silenced."""
    NOTIFIED = "told"
    """Sent while the incident was firing."""
    DONE = "done"
    """The incident has resolved, and the route was notified of that if it's configured to be."""
    SKIPPED = "skipped"
    """The incident resolved before the notification was due."""
    DROPPED = "dropped"
    """The route no longer matches, or the cluster is no longer watched."""


OPEN_STATES = (NotificationState.WAITING, NotificationState.NOTIFIED)
"""The states in which a notification may still lead to a message."""


@dataclass(frozen=True, slots=True)
class Notification:
    """A route's notification about an incident. Times are UTC ms.

    `since` is when its waiting times start, `next_at` when to check it again. `why` says what it waits for or why
    nothing was sent; `muted` is what holds it back (held, inhibited, silenced, maintenance, off-hours, damped).
    `group_id` is the delivery that first included the incident. `thread` identifies the problem at a pager, and only
    changes there if it gets worse. `severity` and `acknowledged_at` are those that the receiver last got, and `level`
    is the lowest since then. `resolved_told_at` is set while its last message says that the incident has ended.
    """

    id: int
    route: str
    incident_id: int
    state: NotificationState
    since: int
    next_at: int
    why: str = ""
    muted: str = ""
    group_id: str = ""
    told_at: int | None = None
    last_told_at: int | None = None
    flapping_told_at: int | None = None
    resolved_told_at: int | None = None
    escalation: bool = False
    escalated_at: int | None = None
    acknowledged_at: int | None = None
    thread: str = ""
    severity: str = ""
    level: int | None = None
