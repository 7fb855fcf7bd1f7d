"""Messages about lost clusters, as zkdash builds them."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from zkdash.alerts.deliveries import Delivery, DeliveryKind, new_delivery
from zkdash.alerts.incidents import Incident
from zkdash.alerts.message import MessageContext, build_message, build_test_message
from zkdash.common.events import Cause, Severity

LOST_AT = 1_790_000_000_000
PUBLIC_URL = "https://zkdash.example.com"


def outage(*clusters: str, reason: str = "refused", **fields: Any) -> list[Incident]:
    """Return an incident for each lost cluster."""
    first = Incident(1, "", "lost", "", Severity.CRITICAL, Cause.SESSION_TIMEOUT, reason, LOST_AT, 7, LOST_AT)
    return [replace(first, id=id, cluster=cluster, **fields) for id, cluster in enumerate(clusters, 1)]


def told(kind: DeliveryKind, incidents: list[Incident], threads: Mapping[int, str] | None = None) -> Delivery:
    """Return the delivery of a message about these incidents."""
    if kind is DeliveryKind.TEST:
        return new_delivery(1, kind, "ops", build_test_message("ops", "Ann", LOST_AT, PUBLIC_URL), LOST_AT)
    if kind is DeliveryKind.RESOLVED:
        over = {"resolved_at": LOST_AT + 60_000, "resolved_why": "it is connected", "firing": False}
        incidents = [replace(one, **over) for one in incidents]  # type: ignore[arg-type]  # fields of its own
    if kind is DeliveryKind.ACKNOWLEDGED:
        incidents = [replace(one, acknowledged_at=LOST_AT, acknowledged_by="Ann") for one in incidents]
    context = MessageContext(public_url=PUBLIC_URL, threads=threads or {one.id: f"msg_1.{one.id}" for one in incidents})
    return new_delivery(1, kind, "ops", build_message(kind, incidents, "ops", LOST_AT, context), LOST_AT)
