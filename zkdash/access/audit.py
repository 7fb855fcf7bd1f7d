"""The audit log of who did what. It's append-only and contains no secrets."""

from __future__ import annotations

from collections import deque
from collections.abc import AsyncIterator
from dataclasses import dataclass, field, replace
from typing import Any

import orjson

from zkdash.access.permissions import Person
from zkdash.access.saver import Saver
from zkdash.access.throttle import RateLimit
from zkdash.common.clock import now_ms
from zkdash.common.log import RepeatedWarning, get_logger
from zkdash.store import Store, access, renames, schema
from zkdash.store.access import AuditFilter
from zkdash.store.errors import StoreUnavailable
from zkdash.store.queries import insert_one
from zkdash.store.rows import Row, from_row, to_row_without_id
from zkdash.timeline.renames import RenameLog

L = get_logger(__name__)
READ_BATCH_SIZE = 500
"""The number of entries that are read at a time when streaming."""
MAX_UNSAVED_ENTRIES = 10_000
"""The number of entries that wait in memory while the store can't be written."""
VISITOR_ACTIONS = frozenset({"sign-in-failed", "share-open", "share-refused"})
VISITS_PER_ADDRESS = 60
VISITS_PER_HOUR = 300
"""The maximum number of entries per hour for VISITOR_ACTIONS, for each address and in total."""


@dataclass(frozen=True, slots=True)
class AuditEntry:
    """An entry of the audit log: somebody's action at the time `at` (UTC ms).

    `action` is a name such as "sign-in", "sign-in-failed", "share-open", "unmask", "silence-create",
    "incident-acknowledge", "share-create" or "export". `what` is the object of the action, and `address` the client's
    address.
    """

    action: str
    what: str = ""
    cluster: str = ""
    who: str = ""
    via: str = ""
    address: str = ""
    details: dict[str, Any] = field(default_factory=dict)
    at: int = 0
    id: int = 0


def _to_storable(text: str) -> str:
    """Escape what PostgreSQL refuses in a text. Such an entry would be retried for ever."""
    return text.replace("\0", "\\x00").encode(errors="backslashreplace").decode()


async def add_entry(connection: schema.Connection, entry: AuditEntry) -> None:
    """Write an entry in the transaction of the change that it's about."""
    await insert_one(connection, schema.audit, _to_row(replace(entry, at=now_ms())))


def _to_row(entry: AuditEntry) -> Row:
    return to_row_without_id(entry) | {"details": orjson.dumps(entry.details).decode()}


class AuditLog:
    """Writes and reads the audit log. Entries can't be changed; old ones are deleted according to `keep_audit`."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._unsaved_rows: deque[Row] = deque()
        self._saver = Saver("The audit log", self._write_unsaved)
        self._visit_limit = RateLimit(VISITS_PER_ADDRESS, VISITS_PER_HOUR, period_s=3600.0)
        self._warn_of_dropped_entry = RepeatedWarning(L, "Too many visitors: an action was left out of the audit log.")

    async def record(
        self,
        action: str,
        person: Person | None,
        what: str = "",
        *,
        cluster: str = "",
        address: str = "",
        **details: Any,
    ) -> None:
        """Write an entry. While the store can't be written, it waits in memory and the action goes on.

        Entries for visitors who aren't signed in are limited per hour, so that they can't fill the store.
        """
        if action in VISITOR_ACTIONS and not self._visit_limit.allows(address):
            self._warn_of_dropped_entry(action=action, address=address)
            return

        entry = AuditEntry(
            action=action,
            what=_to_storable(what),
            cluster=_to_storable(cluster),
            who=person.name if person else "",
            via=person.via if person else "",
            address=address,
            details=details,
            at=now_ms(),
        )
        if len(self._unsaved_rows) >= MAX_UNSAVED_ENTRIES:
            L.warning(
                "Audit entry dropped: too many are waiting for the database.",
                struct_data={"action": action, "who": entry.who, "address": address},
            )
            return

        self._unsaved_rows.append(_to_row(entry))
        await self._saver.save()

    async def _write_unsaved(self) -> None:
        while self._unsaved_rows:
            try:
                await self._store.write(insert_one, schema.audit, self._unsaved_rows[0])
            except StoreUnavailable:
                raise
            except Exception:  # it must not hold up later entries
                L.exception("An audit entry couldn't be saved.")
            self._unsaved_rows.popleft()

    async def stop(self) -> None:
        """Try to write the waiting entries."""
        await self._saver.stop()

    async def entries(self, audit_filter: AuditFilter, limit: int) -> list[AuditEntry]:
        """Return audit entries, newest first. Raises StoreUnavailable."""
        if audit_filter.clusters:
            log = RenameLog(await self._store.read(renames.find_all))
            found = (rename for cluster in audit_filter.clusters for rename in log.list_renames_of(cluster))
            audit_filter = replace(audit_filter, former_names=tuple((each.former_name, each.at) for each in found))
        rows = await self._store.read(access.find_audit_entries, audit_filter, limit)
        return [from_row(AuditEntry, row, details=orjson.loads(row["details"])) for row in rows]

    async def all(self, audit_filter: AuditFilter) -> AsyncIterator[AuditEntry]:
        """Yield every entry, newest first. Raises StoreUnavailable."""
        while True:
            entries = await self.entries(audit_filter, READ_BATCH_SIZE)
            for entry in entries:
                yield entry
            if len(entries) < READ_BATCH_SIZE:
                return
            audit_filter = replace(audit_filter, before=entries[-1].id)
