"""Messages as notifiers receive them."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

from zkdash.alerts.deliveries import Delivery, DeliveryKind, DeliveryState

NOW = 1_750_000_000_123
OPENED = "2025-06-15T15:05:00.000Z"
URL = "https://zkdash.example.com/timeline/events/7"


def incident(**fields: object) -> dict[str, Any]:
    """Return an incident as it is in a message."""
    return {
        "id": 3, "cluster": "prod", "label": "Bestellungen ü", "rule": "lost", "subject": "", "severity": "critical",
        "status": "firing", "reason": "nothing heard for 10 s", "opened_at": OPENED, "resolved_at": None, "url": URL,
    } | fields  # fmt: skip


def message(*incidents: Mapping[str, Any], kind: str = "firing") -> dict[str, Any]:
    """Return a message about these incidents, or about a default one."""
    described = list(incidents) or [incident()]
    text = "\n".join(f"{one['cluster']}: {one['rule']}\n{one['reason']}\n{one['url']}" for one in described)
    return {
        "type": f"incidents.{kind}",
        "timestamp": "2025-06-15T15:06:40.123Z",
        "data": {
            "title": f"{described[0]['label']} ({described[0]['cluster']}) is unreachable",
            "text": text,
            "incidents": described,
        },
    }


def delivery(
    described: Mapping[str, Any] | str, kind: DeliveryKind = DeliveryKind.FIRING, id: str = "msg_1"
) -> Delivery:
    """Return a delivery of a message, or of a text."""
    return Delivery(
        id=id, number=1, kind=kind, incident_id=3, event_id=7, route="ops", cluster="prod",
        payload=described if isinstance(described, str) else json.dumps(described), state=DeliveryState.PENDING,
        tries=0, next_try_at=NOW, created_at=NOW,
    )  # fmt: skip
