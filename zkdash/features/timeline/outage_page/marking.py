"""Mark a past outage as planned or as not an outage, or take that back: for the outage's page and the API."""

from __future__ import annotations

import enum
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

from aiohttp import web

from zkdash.common.clock import now_ms
from zkdash.status.marks import Marking, find_reason_against_marking, is_same_outage
from zkdash.status.outages import Outage
from zkdash.store.outages import MEASURED_KINDS, OutageFilter, OutageMark
from zkdash.web.core import ZKDASH, forms
from zkdash.web.core.audit import write_audit_entry
from zkdash.web.core.permissions import require_operator, require_person
from zkdash.web.core.reader import NO_PERMISSION
from zkdash.web.core.visibility import Visible, visible_to

MAX_REASON_LENGTH = 250
"""Short enough for the audit log, which is the only place that keeps earlier reasons."""
MAX_OTHER_PATHS = 300


class CountsAs(enum.StrEnum):
    """`OutageMark` in forms and the API, where no mark needs a name, too."""

    OUTAGE = "outage"
    PLANNED = "planned"
    NOT_AN_OUTAGE = "not-an-outage"

    @classmethod
    def of(cls, mark: OutageMark) -> CountsAs:
        return cls.OUTAGE if mark is OutageMark.NONE else cls(mark)

    @property
    def mark(self) -> OutageMark:
        return OutageMark.NONE if self is CountsAs.OUTAGE else OutageMark(self)


async def read_marking(request: web.Request, outage: Outage) -> Marking | None:
    """Return who last marked a record and why; None for people outside the team. Raises StoreUnavailable."""
    reader = visible_to(request).reader
    if not reader.policy.notes or find_reason_against_marking(outage):
        return None
    marking = await request.app[ZKDASH].outages.read_marking(outage.id)
    if marking is None or reader.may_read_text(marking.reason, [outage.cluster]):
        return marking
    return replace(marking, reason=NO_PERMISSION)


async def find_on_other_paths(visible: Visible, outage: Outage) -> list[Outage]:
    """Return the visible records of the same outage that can be marked with it. Raises StoreUnavailable."""
    paths = [name for name in visible.outages.list_paths(outage) if name != outage.cluster]
    if not paths or find_reason_against_marking(outage):
        return []
    filters = OutageFilter(paths, since=outage.started_at, until=outage.ended_at, kinds=MEASURED_KINDS)
    overlapping = await visible.outages.find(filters, MAX_OTHER_PATHS)
    same = [other for other in overlapping if is_same_outage(outage, other) and not find_reason_against_marking(other)]
    return sorted(same, key=lambda other: (paths.index(other.cluster), other.id))


def parse_counts_as(body: Mapping[str, Any], field: str, errors: dict[str, str]) -> CountsAs | None:
    try:
        return CountsAs(body.get(field, ""))
    except ValueError:
        errors[field] = f"{field} must be one of: {', '.join(CountsAs)}."
        return None


def parse_marking(body: Mapping[str, Any], by: str, errors: dict[str, str]) -> Marking | None:
    """Return what a form or a JSON body asks for; None if there are `errors`, to which it adds."""
    counts_as = parse_counts_as(body, "counts_as", errors)
    reason = forms.read_text_field(body, "reason", MAX_REASON_LENGTH, errors)
    if not reason:
        errors.setdefault("reason", "Enter a reason.")
    if errors or counts_as is None:
        return None
    return Marking(mark=counts_as.mark, reason=reason, by=by, at=now_ms())


async def mark_and_audit(request: web.Request, seen: Sequence[Outage], marking: Marking) -> None:
    """Mark all of these records, or none. Raises 403, MarkConflict and StoreUnavailable."""
    for outage in seen:
        require_operator(require_person(request), outage.cluster)
    await request.app[ZKDASH].outages.mark(seen, marking)

    for outage in seen:
        await write_audit_entry(
            request,
            "outage-mark",
            f"outage {outage.id}: {marking.reason}",
            cluster=outage.cluster,
            by=marking.by,
            was=CountsAs.of(outage.mark).value,
            counts_as=CountsAs.of(marking.mark).value,
        )
