"""Begin a rename: move the conditions, open incidents and silences, which alerts need, in one transaction.

These are live rows (`store/live_rows.py`), so it also works while the database can't be written.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from zkdash.alerts.incidents import CLUSTER_UNWATCHED_REASON, Incident
from zkdash.common.retired_names import is_retired
from zkdash.renames.names import KnownName
from zkdash.renames.references import rename_in_silence
from zkdash.renames.reuse import retire_in_silence
from zkdash.store import episodes as episode_rows
from zkdash.store import renames as queries
from zkdash.store import schema
from zkdash.store import silences as silence_rows
from zkdash.store.queries import Upsert, save
from zkdash.store.rows import Row, from_row, to_row
from zkdash.store.schema import Connection
from zkdash.timeline.renames import Rename, rename_in_sentence

RENAMED_REASON = "its cluster was renamed"
_CLEARED = {"present": False, "look_at": None, "changes": "[]", "event_id": 0}
"""What remains of a condition under the former name, until it can be deleted."""


@dataclass(slots=True)
class LiveChanges:
    """The renames that have begun, the incidents that were moved or closed, and the true conditions that were moved."""

    renames: list[Rename] = field(default_factory=list)
    incidents: list[Incident] = field(default_factory=list)
    conditions: list[Row] = field(default_factory=list)


async def begin_renames(
    connection: Connection, new_names: Mapping[str, str], known: Mapping[str, KnownName], now: int
) -> LiveChanges:
    """Store a rename for each former name, and move its live rows."""
    last_events = {}
    for former_name in new_names:
        events = await queries.find_first_and_last_event(connection, former_name)
        last_events[former_name] = events[-1] if events else {"id": 0, "at": now}

    changes = LiveChanges()
    # Of several former names, the one that was watched last has the open alerts.
    for former_name in sorted(new_names, key=lambda name: -last_events[name]["id"]):
        last_event = last_events[former_name]
        name = new_names[former_name]
        new_events = await queries.find_first_and_last_event(connection, name)
        if any(rename.name == name for rename in changes.renames):
            is_late = True
        elif name in known:
            is_late = known[name].removed_at is None
        else:  # versions up to 1.3 didn't store the names
            is_late = bool(new_events) and new_events[-1]["id"] > last_event["id"]

        last_event_id = last_event["id"]
        if is_late and new_events:
            last_event_id = min(last_event_id, new_events[0]["id"] - 1)
        elif last_event_id:  # another path of its ensemble may have opened an incident for it since then
            last_event_id = await queries.find_highest(connection, schema.events.c.id)

        number = await queries.find_highest(connection, schema.renames.c.number) + 1
        rename = Rename(number, former_name, name, at=now, last_event_id=last_event_id, is_late=is_late)
        await _move_live_rows(connection, rename, changes, last_event_at=last_event["at"])
        await _move_silences(connection, rename, known)
    return changes


async def _move_live_rows(connection: Connection, rename: Rename, changes: LiveChanges, *, last_event_at: int) -> None:
    await save(connection, Upsert(schema.renames, [to_row(rename)]))
    changes.renames.append(rename)
    changes.conditions += await _move_conditions(connection, rename)
    changes.incidents += await move_open_incidents(connection, rename)
    await episode_rows.rename_cluster(connection, rename.former_name, rename.name)

    if not rename.is_late:
        await queries.move_newest_events(connection, rename.former_name, rename.name)
        # A resolved one may still keep a pager's incident open for a relapse.
        await queries.move_incidents_with_open_notifications(connection, rename.former_name, rename.name)
    elif not is_retired(rename.former_name):
        # Without this, the outage that goes on under the new name would seem to have ended with a removal.
        await queries.reword_closings(
            connection, rename.former_name, last_event_at, why=CLUSTER_UNWATCHED_REASON, new_why=RENAMED_REASON
        )


async def _move_silences(connection: Connection, rename: Rename, known: Mapping[str, KnownName]) -> None:
    changed = []
    for row in await silence_rows.find_not_ended(connection, rename.at):
        if rename.is_retirement:
            values = retire_in_silence(rename, known[rename.former_name], row)
        else:
            values = rename_in_silence(rename, row)
        if values:
            changed.append({**row, **values})
    await save(connection, Upsert(schema.silences, changed))


async def _move_conditions(connection: Connection, rename: Rename) -> list[Row]:
    """Returns the true conditions that were moved. After a late rename, those of the former name are outdated."""
    moved, others = [], []
    for row in await queries.find_conditions_naming(connection, rename.former_name):
        renamed = {**row, "reason_phrases": rename_in_sentence(row["reason_phrases"], rename.former_name, rename.name)}
        if row["cluster"] == rename.former_name:
            others.append({**row, **_CLEARED, "reason_phrases": ""})
            if not rename.is_late:
                moved.append(renamed | {"cluster": rename.name})
        elif rename.is_late or row["cluster"] != rename.name:
            others.append(renamed)

    await save(connection, Upsert(schema.conditions, others + moved))
    return [row for row in moved if row["present"]]


async def move_open_incidents(connection: Connection, rename: Rename) -> list[Incident]:
    """Move and return them. Those are closed that the new name has found out about by itself, or would have."""
    open_keys = {(row["rule"], row["subject"]) for row in await queries.find_open_incidents(connection, rename.name)}
    incidents = []
    for row in await queries.find_open_incidents(connection, rename.former_name):
        incident = replace(from_row(Incident, row), cluster=rename.name)
        if rename.is_late or (incident.rule, incident.subject) in open_keys:
            incident = incident.close_as_unwatched(rename.at, RENAMED_REASON)
        incidents.append(incident)
    await save(connection, Upsert(schema.incidents, [to_row(incident) for incident in incidents]))
    return incidents
