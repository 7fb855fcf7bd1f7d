"""Made-up incidents for tests of pages."""

from __future__ import annotations

from tests.support.builders.observations import T0
from zkdash.alerts.incidents import Incident
from zkdash.common.events import Severity


def incident(id: int, at: int, severity: Severity, resolved_at: int | None = None) -> Incident:
    return Incident(
        id=id,
        cluster="prod",
        rule="server-down",
        subject="zk2:2181",
        severity=severity,
        cause="firing",
        reason="it does not answer",
        opened_at=T0 + at,
        opened_event_id=id,
        last_seen_at=T0 + at,
        resolved_at=None if resolved_at is None else T0 + resolved_at,
    )
