"""Deliveries as the rows of a list. The URL's parameter `open` names the one that is unfolded."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from http import HTTPStatus
from typing import Any

import orjson

from zkdash.alerts.deliveries import Attempt, Delivery, DeliveryKind, DeliveryState
from zkdash.alerts.notifiers.next_steps import NextStep, split_next_step
from zkdash.alerts.roles import is_hook
from zkdash.common.priority import in_slices
from zkdash.common.words import first_sentence
from zkdash.web.core.urls import with_query
from zkdash.web.core.visibility import VisibleAlerts

_MAX_ID_LENGTH = 80
_ALL_FOLDED = "none"
"""A value of `open`. Without any, a receiver's page unfolds its last error."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DeliveryRow:
    """`title` and `text` are empty if the message is hidden from the user. `level` is for the macro `severity`."""

    delivery: Delivery
    title: str
    text: str
    level: str
    error: str
    """Why it failed or was dropped, or a remark on one that was delivered."""
    step: NextStep | None

    @property
    def brief_error(self) -> str:
        return first_sentence(self.error)

    @property
    def is_remark_harmless(self) -> bool:
        """Whether `error` only says in which format it was delivered."""
        return self.delivery.state is DeliveryState.SENT and self.step is NextStep.USE_OWN_FORMAT

    @property
    def is_rejected(self) -> bool:
        """Whether it's pending because the receiver refused it. Some do that in the body of a 200."""
        status = self.delivery.last_status or 0
        is_refusal = HTTPStatus.OK <= status < HTTPStatus.INTERNAL_SERVER_ERROR
        return self.delivery.state is DeliveryState.PENDING and is_refusal


@dataclass(frozen=True, slots=True, kw_only=True)
class DeliveryList:
    """`attempts` are those of the unfolded row, oldest first. `path` and `parameters` are the page's URL."""

    rows: Sequence[DeliveryRow]
    open_id: str
    attempts: Sequence[Attempt]
    configured_routes: Sequence[str]
    hooks: Sequence[str]
    path: str
    parameters: Mapping[str, object]

    @property
    def last_request(self) -> str:
        """A retry that fails like the attempt before it has no request of its own."""
        return next((attempt.request for attempt in reversed(self.attempts) if attempt.request), "")

    def build_toggle_url(self, delivery_id: str) -> str:
        open_id = _ALL_FOLDED if delivery_id == self.open_id else delivery_id
        return with_query(self.path, {**self.parameters, "open": open_id})


async def read_delivery_list(
    alerts: VisibleAlerts,
    deliveries: Sequence[Delivery],
    open_id: str,
    *,
    path: str,
    parameters: Mapping[str, object],
    routes: Sequence[str] = (),
) -> DeliveryList:
    """Return visible deliveries as rows, newest first. Raises StoreUnavailable.

    The unfolded one stays while newer ones push it out of `deliveries`, unless it went to none of the page's `routes`.
    """
    delivery_by_id = {delivery.id: delivery for delivery in deliveries}
    if open_id not in (*delivery_by_id, "", _ALL_FOLDED):
        unfolded = await read_delivery(alerts, open_id)
        if unfolded is not None and (not routes or unfolded.route in routes):
            delivery_by_id[open_id] = unfolded

    newest_first = sorted(delivery_by_id.values(), key=lambda delivery: -delivery.number)
    return DeliveryList(
        rows=[build_row(delivery) async for delivery in in_slices(newest_first)],
        open_id=open_id,
        attempts=await alerts.attempts(open_id) if open_id in delivery_by_id else (),
        configured_routes=[route.name for route in alerts.routes()],
        hooks=[route.name for route in alerts.routes() if is_hook(route)],
        path=path,
        parameters=parameters,
    )


async def read_delivery(alerts: VisibleAlerts, delivery_id: str) -> Delivery | None:
    """Return the visible delivery with an id from a URL."""
    is_valid = len(delivery_id) <= _MAX_ID_LENGTH and delivery_id.isprintable()
    return await alerts.delivery(delivery_id) if is_valid else None


def build_row(delivery: Delivery) -> DeliveryRow:
    """The delivery must be redacted for the user."""
    try:
        message = orjson.loads(delivery.payload)["data"]
    except ValueError, KeyError:
        message = {}
    error, step = split_next_step(delivery.last_error, delivery.last_status)
    return DeliveryRow(
        delivery=delivery,
        title=message.get("title", ""),
        text=message.get("text", ""),
        level=_choose_level(delivery, message),
        error=error,
        step=step,
    )


def _choose_level(delivery: Delivery, message: Mapping[str, Any]) -> str:
    """Return the severity of the message's first, worst alert. The symbol of "closed" is a neutral ring."""
    incidents = message.get("incidents")
    if not incidents or delivery.is_unwatched:
        return "closed"
    if delivery.kind is DeliveryKind.RESOLVED:
        was_overtaken = any(incident.get("recurred") for incident in incidents)
        title = message.get("title", "")  # no field says that it had recurred when it was written
        has_recurred = title.startswith("Recurred:") or title.endswith(" recurred")
        return "closed" if was_overtaken or has_recurred else "over"
    return str(incidents[0].get("severity", "closed"))
