"""Write entries to the audit log, and check and record requests for unmasked values."""

from __future__ import annotations

import time
from dataclasses import replace
from typing import Any

from aiohttp import web

from zkdash.access.audit import AuditEntry
from zkdash.access.permissions import Permissions, ZnodePermissions
from zkdash.web.core import ZKDASH
from zkdash.web.core.page_address import is_page_visible
from zkdash.web.core.permissions import current_person, require_person
from zkdash.web.core.reader import NO_PERMISSION, Reader
from zkdash.web.core.visibility import get_permissions_key

MAX_AUDIT_TEXT_LENGTH = 300
"""The maximum number of characters of a text in the log."""
UNMASK_REPEAT_WINDOW_S = 60.0
"""Repeated requests for the same znode within this time are recorded once."""
RECENT_UNMASKING: web.AppKey[RecentUnmasking] = web.AppKey("unmasked")


async def write_audit_entry(
    request: web.Request, action: str, what: str = "", *, cluster: str = "", by: str = "", **details: Any
) -> None:
    """Write an entry. `by` is the name that the user entered; it's only recorded if they aren't signed in."""
    person = current_person(request)
    if by and not (person and person.name):
        details["by"] = by[:MAX_AUDIT_TEXT_LENGTH]
    await request.app[ZKDASH].audit.record(
        action, person, what[:MAX_AUDIT_TEXT_LENGTH], cluster=cluster, address=request.remote or "", **details
    )


async def redact_entry(request: web.Request, entry: AuditEntry) -> AuditEntry:
    """Return the entry without names of znodes that the sender of the request has no permission to see."""
    permissions = require_person(request).permissions
    if permissions.sees_everything or await _may_read_entry(request, entry, permissions):
        return entry

    details = entry.details
    if details.get("of") is not None:
        details = details | {"of": NO_PERMISSION}
    return replace(entry, what=NO_PERMISSION, details=details)


async def _may_read_entry(request: web.Request, entry: AuditEntry, permissions: Permissions) -> bool:
    """Return whether these permissions cover what an entry names. A truncated URL or path can't be checked."""
    reader = Reader(request.app[ZKDASH], permissions)
    if not entry.cluster and not reader.may_read_name(entry.what):
        return False  # people choose the names of links, views and tokens

    page_url = entry.details.get("of")
    if page_url is not None:
        return len(page_url) < MAX_AUDIT_TEXT_LENGTH and await is_page_visible(request, page_url, permissions)
    if entry.cluster and entry.what.startswith("/"):
        return len(entry.what) < MAX_AUDIT_TEXT_LENGTH and permissions.sees_name(entry.cluster, entry.what)
    if entry.action.startswith("app-"):  # it names a path, and may quote data
        return permissions.sees_whole(entry.cluster)
    if entry.action.startswith(("silence-", "outage-mark")):  # it contains the reason
        return reader.may_read_text(entry.what)
    return not entry.action.startswith("share-")  # entries of earlier versions don't say what was shared


class RecentUnmasking:
    """Remembers who has seen which unmasked znodes in the last minute."""

    def __init__(self) -> None:
        self._expiry_by_viewing: dict[tuple[str, str, str], float] = {}

    def should_record(self, who: str, cluster: str, path: str) -> bool:
        """Return whether this request must be recorded, because it isn't a recent repeat."""
        now = time.monotonic()
        self._expiry_by_viewing = {key: expiry for key, expiry in self._expiry_by_viewing.items() if expiry > now}

        if (who, cluster, path) in self._expiry_by_viewing:
            return False
        self._expiry_by_viewing[who, cluster, path] = now + UNMASK_REPEAT_WINDOW_S
        return True


async def authorize_unmasking(request: web.Request, cluster: str, path: str, what: str = "unmask") -> bool:
    """Record that the user sees a znode's unmasked values. Return True, or raise 403 without permission.

    Share links never show them.
    """
    person = current_person(request)
    permissions = ZnodePermissions(get_permissions_key(request), cluster, unmask=True)
    if person is None or person.via == "share" or not permissions.unmasks(path):
        raise web.HTTPForbidden(
            text="You don't have permission to see masked values. It requires a grant with unmask = yes."
        )

    if request.app[RECENT_UNMASKING].should_record(f"{person.name} {person.session}", cluster, path):
        await write_audit_entry(request, what, path, cluster=cluster)
    return True
