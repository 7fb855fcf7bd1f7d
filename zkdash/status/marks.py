"""What operators say about past outages. It's stored beside what was measured, and changes only how they count."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from zkdash.alerts.causes import JOIN_WINDOW_MS
from zkdash.status.outages import Outage
from zkdash.status.rows import outage_from_row
from zkdash.store import outages as outage_rows
from zkdash.store.outages import OutageMark
from zkdash.store.queries import find_row
from zkdash.store.schema import Connection, outages


@dataclass(frozen=True, slots=True, kw_only=True)
class Marking:
    """The last change of a record's mark, at `at` (UTC ms). Unlike the mark itself, it's only for the team."""

    mark: OutageMark
    reason: str
    by: str
    at: int


class MarkConflict(Exception):
    """A record can't be marked, or is no longer as its operator saw it. The text is for that operator."""

    def __init__(self, text: str = "Somebody else has just changed this outage. Check it, and try again.") -> None:
        super().__init__(text)


def find_reason_against_marking(outage: Outage) -> str:
    """Return why a record can't be marked; "" if it can."""
    if outage.is_disconnect:
        return "A disconnect doesn't count as an outage, so it can't be marked."
    if outage.is_own_fault:
        return "A monitoring gap doesn't count as an outage, so it can't be marked."
    if outage.is_planned:
        return "This outage happened during planned maintenance, so it already counts as planned."
    if outage.is_ongoing:
        return "This outage is still ongoing. You can mark it when it has ended."
    return ""


def is_same_outage(outage: Outage, of_other_path: Outage) -> bool:
    """Return whether two paths of an ensemble have recorded the same outage. A much longer or shorter one isn't."""
    if outage.ended_at is None or of_other_path.ended_at is None:
        return False
    if outage.application_title or of_other_path.cause_name != outage.cause_name:
        return False
    apart_ms = max(abs(outage.started_at - of_other_path.started_at), abs(outage.ended_at - of_other_path.ended_at))
    return apart_ms <= JOIN_WINDOW_MS and outage.overlaps(of_other_path, outage.ended_at)


async def read_marking(connection: Connection, outage_id: int) -> Marking | None:
    row = await find_row(connection, outages, id=outage_id)
    if row is None or row["marked_at"] is None:
        return None
    return Marking(mark=OutageMark(row["mark"]), reason=row["mark_reason"], by=row["marked_by"], at=row["marked_at"])


async def save_marking(connection: Connection, seen: Sequence[Outage], marking: Marking, revision: int) -> None:
    """Mark records that are still as an operator has `seen` them. Raises MarkConflict."""
    values = {
        "mark": marking.mark.value,
        "mark_reason": marking.reason,
        "marked_by": marking.by,
        "marked_at": marking.at,
        "revision": revision,
    }
    for outage in seen:
        row = await find_row(connection, outages, id=outage.id)
        if row is None:
            raise MarkConflict("This outage has just been deleted, because it's past the retention period.")
        if reason := find_reason_against_marking(outage_from_row(row)):
            raise MarkConflict(reason)
        if row["mark"] != outage.mark:
            raise MarkConflict
        await outage_rows.update_if_unchanged(connection, row, values)
