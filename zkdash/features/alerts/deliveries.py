"""Messages to receivers, and sending them again: GET /alerts/deliveries."""

from __future__ import annotations

import json

from aiohttp import web

from zkdash.alerts.deliveries import Delivery, DeliveryState
from zkdash.features.alerts.incidents import SHOWN
from zkdash.store.deliveries import DeliveryFilter
from zkdash.web.core import ZKDASH, forms
from zkdash.web.core.audit import write_audit_entry
from zkdash.web.core.forms import submit_action
from zkdash.web.core.permissions import permissions_of, require_operator, require_operator_somewhere, require_person
from zkdash.web.core.query import Query
from zkdash.web.core.rendering import render
from zkdash.web.core.urls import at, url_for_delivery, with_query
from zkdash.web.core.visibility import visible_to

LONGEST_ID = 80


async def index(request: web.Request) -> web.Response:
    """GET /alerts/deliveries?route=&state=&before="""
    query = Query(request, ("route", "state", "before"))
    routes, states = query.texts("route"), query.choices("state", DeliveryState)
    alerts = visible_to(request).alerts
    rows = await alerts.deliveries(DeliveryFilter(routes, states, before=query.integer("before")), SHOWN + 1)
    asked = {"route": routes, "state": [str(state) for state in states]}
    return render(
        request,
        "alerts/deliveries.html",
        deliveries=rows[:SHOWN],
        asked=asked,
        routes=list(dict.fromkeys([*(route.name for route in alerts.routes()), *routes])),
        states=list(DeliveryState),
        older=with_query(at("/alerts/deliveries"), {**asked, "before": rows[SHOWN - 1].number})
        if len(rows) > SHOWN
        else "",
        newest=with_query(at("/alerts/deliveries"), asked) if "before" in query else "",
    )


async def show(request: web.Request) -> web.Response:
    """GET /alerts/deliveries/{id}"""
    Query(request, ())
    delivery = await find(request)
    visible = visible_to(request)
    return render(
        request,
        "alerts/delivery.html",
        delivery=delivery,
        incidents=await visible.alerts.incidents_of(delivery.id),
        attempts=await visible.alerts.attempts(delivery.id),
        message=pretty(delivery.payload),
        can_resend=visible.alerts.route(delivery.route) is not None,
        may_resend=await _can_resend(request, delivery),
        name=forms.remembered_name(request),
    )


async def resend(request: web.Request) -> web.Response:
    """POST /alerts/deliveries/{id}/resend (by)"""
    delivery = await find(request)
    await may_resend(request, delivery)

    async def do(by: str) -> str:
        made = await request.app[ZKDASH].alerts.resend(delivery.id, by)
        await audit(request, delivery, by)
        return url_for_delivery(made.id)

    return await submit_action(request, do, "resent")


async def audit(request: web.Request, delivery: Delivery, by: str) -> None:
    """Record in the audit log that a delivery was resent."""
    what = f"delivery {delivery.id} to {delivery.route}"
    await write_audit_entry(request, "delivery-resend", what, cluster=delivery.cluster or "", by=by)


async def _can_resend(request: web.Request, delivery: Delivery) -> bool:
    permissions, clusters = permissions_of(request), await clusters_of(request, delivery)
    return all(map(permissions.operates, clusters)) if clusters else permissions.operates_some


async def may_resend(request: web.Request, delivery: Delivery) -> None:
    """Raise 403 unless the user is an operator of all clusters in the delivery, or of any cluster for a test."""
    person, clusters = require_person(request), await clusters_of(request, delivery)
    for name in clusters:
        require_operator(person, name)
    if not clusters:
        require_operator_somewhere(person)


async def clusters_of(request: web.Request, delivery: Delivery) -> set[str]:
    """Return the names of the clusters in a delivery."""
    alerts = visible_to(request).alerts
    incidents = [await alerts.incident(each) for each in await alerts.incidents_of(delivery.id)]
    return {delivery.cluster or "", *(each.cluster for each in incidents if each is not None)} - {""}


async def find(request: web.Request) -> Delivery:
    """Return the delivery in the URL. Raises 404."""
    delivery_id = request.match_info["id"]
    delivery = await visible_to(request).alerts.delivery(delivery_id) if len(delivery_id) <= LONGEST_ID else None
    if delivery is None:
        raise web.HTTPNotFound(text="Delivery not found. It may have been deleted because of its age.")
    return delivery


def pretty(payload: str) -> str:
    """Return a delivery's payload, indented if it's JSON."""
    try:
        return json.dumps(json.loads(payload), indent=2, ensure_ascii=False)
    except ValueError:
        return payload
