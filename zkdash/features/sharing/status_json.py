"""What a status page shows now, as JSON. docs/guides/status-pages.md lists the fields."""

from __future__ import annotations

import json
from collections.abc import Mapping

from zkdash.common.clock import format_iso_time
from zkdash.features.sharing.public_incidents import PublicIncident
from zkdash.features.sharing.status_content import StatusPage
from zkdash.features.sharing.status_maintenance import PublicMaintenance
from zkdash.status.model import Level

_STATUS_BY_LEVEL: Mapping[Level, str] = {
    Level.OK: "operational",
    Level.WARNING: "partial-outage",
    Level.CRITICAL: "major-outage",
    Level.MAINTENANCE: "maintenance",
}


def format_status_json(page: StatusPage) -> str:
    return json.dumps(
        {
            "title": page.config.title,
            "checked_at": format_iso_time(page.at),
            "status": _name_level(page.headline_level),
            "headline": page.headline,
            "services": [
                {"name": service.name, "label": service.label, "status": _name_level(service.level)}
                for service in page.services
            ],
            "incidents": [_describe_incident(incident) for incident in page.current_incidents],
            "incidents_may_be_missing": page.is_incomplete,
            "maintenance": [
                _describe_maintenance(each) for each in (*page.current_maintenance, *page.upcoming_maintenance)
            ],
        }
    )


def _name_level(level: Level) -> str:
    return _STATUS_BY_LEVEL.get(level, "unknown")


def _describe_incident(incident: PublicIncident) -> dict[str, object]:
    trouble = incident.trouble
    return {
        "id": incident.id,
        "service": incident.cluster,
        "title": incident.current_title,
        "server": trouble.server if trouble and trouble.server else None,
        "started_at": format_iso_time(trouble.opened_at) if trouble else None,
        "notes": [{"text": note.text, "posted_at": format_iso_time(note.at)} for note in reversed(incident.notes)],
    }


def _describe_maintenance(maintenance: PublicMaintenance) -> dict[str, object]:
    return {
        "id": str(maintenance.id),
        "state": maintenance.state,
        "title": maintenance.services,
        "message": maintenance.message,
        "starts_at": format_iso_time(maintenance.period.start),
        "ends_at": format_iso_time(maintenance.period.end) if maintenance.has_end else None,
    }
