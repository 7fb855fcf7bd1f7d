"""Write entries to the audit log, and check and record requests for unmasked values."""

from __future__ import annotations

import time
from dataclasses import replace
from typing import Any

from aiohttp import web

from zkdash.access.audit import AuditEntry
from zkdash.access.permissions import ZnodePermissions
from zkdash.web.core import ZKDASH
from zkdash.web.core.page_address import shows
from zkdash.web.core.permissions import current_person, require_person
from zkdash.web.core.reader import NO_PERMISSION, Reader
from zkdash.web.core.visibility import level_of

LONGEST = 300
"""The maximum number of characters of a text in the log."""
REPEAT_S = 60.0
"""Repeated requests for the same znode within this time are recorded once."""
UNMASKED: web.AppKey[RecentUnmasking] = web.AppKey("unmasked")


async def write_audit_entry(
    request: web.Request, action: str, what: str = "", *, cluster: str = "", by: str = "", **details: Any
) -> None:
    """Write an entry. `by` is the name that the user entered; it's only recorded if they aren't signed in."""
    person = current_person(request)
    if by and not (person and person.name):
        details["by"] = by[:LONGEST]
    await request.app[ZKDASH].audit.record(
        action, person, what[:LONGEST], cluster=cluster, address=request.remote or "", **details
    )


async def visible_entry(request: web.Request, entry: AuditEntry) -> AuditEntry:
    """Return the entry without names of znodes that the sender of the request has no permission to see."""
    permissions = require_person(request).permissions
    if permissions.sees_everything:
        return entry
    reader = Reader(request.app[ZKDASH], permissions)
    address = entry.details.get("of")
    if address is not None:
        is_visible = len(address) < LONGEST and await shows(request, address, permissions)
    elif entry.cluster and entry.what.startswith("/"):
        is_visible = len(entry.what) < LONGEST and permissions.passes(entry.cluster, entry.what)
    elif entry.action.startswith("silence-"):  # it contains the reason
        is_visible = reader.may_read_text(entry.what)
    else:
        is_visible = not entry.action.startswith("share-")  # entries of earlier versions don't say what was shared
    if not entry.cluster and not reader.may_read_name(entry.what):
        is_visible = False  # people choose the names of links, views and tokens

    if is_visible:
        return entry
    details = entry.details if address is None else entry.details | {"of": NO_PERMISSION}
    return replace(entry, what=NO_PERMISSION, details=details)


class RecentUnmasking:
    """Remembers who has seen which unmasked znodes in the last minute."""

    def __init__(self) -> None:
        self._until: dict[tuple[str, str, str], float] = {}

    def is_new(self, who: str, cluster: str, path: str) -> bool:
        """Return whether this request must be recorded, because it isn't a recent repeat."""
        now, key = time.monotonic(), (who, cluster, path)
        self._until = {one: until for one, until in self._until.items() if until > now}
        new = key not in self._until
        self._until.setdefault(key, now + REPEAT_S)
        return new


async def unmask(request: web.Request, cluster: str, path: str, what: str = "unmask") -> bool:
    """Record that the user sees a znode's unmasked values. Return True, or raise 403 without permission.

    Share links never show them.
    """
    person, permissions = current_person(request), ZnodePermissions(level_of(request), cluster, unmask=True)
    if person is None or person.via == "share" or not permissions.unmasks(path):
        raise web.HTTPForbidden(
            text="You don't have permission to see masked values. It requires a grant with unmask = yes."
        )
    if request.app[UNMASKED].is_new(f"{person.name} {person.session}", cluster, path):
        await write_audit_entry(request, what, path, cluster=cluster)
    return True
