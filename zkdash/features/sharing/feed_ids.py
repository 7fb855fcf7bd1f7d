"""The ids of feeds and their entries, which must be unique everywhere and never change (RFC 4287, 4.2.6).

Those of versions up to 1.3 weren't unique. What had such an id keeps it, or feed readers would show it again.
"""

from __future__ import annotations

from dataclasses import dataclass
from uuid import UUID, uuid5

from zkdash.features.sharing.public_incidents import PublicIncident
from zkdash.features.sharing.status_maintenance import PublicMaintenance
from zkdash.store import Store
from zkdash.store import renames as rename_rows
from zkdash.store.queries import find_row
from zkdash.store.rows import from_row
from zkdash.store.schema import feed_identity
from zkdash.timeline.renames import RenameLog


@dataclass(frozen=True, slots=True)
class FeedIds:
    namespace: str
    """A random UUID for each database."""
    last_legacy_event_id: int | None
    """The last event that a version up to 1.3 recorded; None if a later one created the database."""
    renames: RenameLog

    def for_feed(self, page: str) -> str:
        if self.last_legacy_event_id is not None:
            return f"urn:zkdash:status:{page}"
        return uuid5(UUID(self.namespace), page).urn

    def for_entry(self, page: str, entry: PublicIncident) -> str:
        cluster = self.renames.get_name_at(entry.cluster, entry.first_event_id)
        if self.last_legacy_event_id is not None and entry.first_event_id <= self.last_legacy_event_id:
            alert_id, _, rest = entry.id.partition("-")
            names_cluster = alert_id.isdigit() and rest == entry.cluster
            return f"urn:zkdash:status:{page}:incident:{f'{alert_id}-{cluster}' if names_cluster else entry.id}"
        return uuid5(UUID(self.namespace), f"{page} {cluster} {entry.origin}").urn

    def for_maintenance(self, page: str, entry: PublicMaintenance) -> str:
        return uuid5(UUID(self.namespace), f"{page} maintenance {entry.id} {entry.announced_at}").urn


async def read_feed_ids(store: Store) -> FeedIds:
    """Raises StoreUnavailable."""
    row = await store.read(find_row, feed_identity)
    renames = RenameLog(await store.read(rename_rows.find_all))
    if row is None:  # somebody has emptied the table
        return FeedIds(namespace=str(UUID(int=0)), last_legacy_event_id=None, renames=renames)
    return from_row(FeedIds, row, renames=renames)
