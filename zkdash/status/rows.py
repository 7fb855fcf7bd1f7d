"""Convert records of outages to and from rows."""

from __future__ import annotations

import json
from typing import Any

from zkdash.alerts.incidents import IncidentKey
from zkdash.rules.rule import Impact
from zkdash.status.outages import Outage, RepeatedOutage
from zkdash.status.story import FaultLocation
from zkdash.status.tracker import NOT_STORED, TrackedOutage
from zkdash.store.queries import parse_numbers
from zkdash.store.rows import Row, from_row, to_row


def outage_from_row(row: Row) -> Outage:
    return from_row(Outage, row, reasons=tuple(json.loads(row["reasons"])))


def repeats_from_row(row: Row) -> RepeatedOutage:
    """Convert a row of `store.outages.sum_up_repeats`."""
    names = ("id", "cluster", "event_id", "rule", "subject", "name", "started_at", "ended_at", "paths")
    columns = {name: row[name] for name in names}
    fault = FaultLocation(row["fault"]) if row["fault_count"] == 1 else FaultLocation.UNKNOWN
    ids = frozenset(parse_numbers(row["repeat_ids"]))
    return RepeatedOutage(
        impact=Impact(row["impact"]), fault=fault, repeat_ids=ids, total_ms=int(row["total_ms"]), **columns
    )


def outage_to_row(outage: Outage) -> dict[str, Any]:
    row = to_row(outage) | {"reasons": json.dumps(outage.reasons)}
    if outage.id == NOT_STORED:
        del row["id"]
    return row


def tracked_from_row(row: Row) -> TrackedOutage:
    conditions = {IncidentKey(*key) for key in json.loads(row["conditions"])}
    return from_row(TrackedOutage, row, outage=outage_from_row(row), conditions=conditions)


def tracked_to_row(tracked: TrackedOutage) -> dict[str, Any]:
    return outage_to_row(tracked.outage) | {
        "conditions": json.dumps(sorted(tracked.conditions)),
        "session_event_id": tracked.session_event_id,
        "unseen_since": tracked.unseen_since,
    }
