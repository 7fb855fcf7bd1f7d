"""The public notes on open alerts. They are read in the background, so that the overview never waits for them."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from zkdash.access.permissions import Permissions
from zkdash.common.tasks import later
from zkdash.features.notes.audiences import ScopedNote, read_public_notes
from zkdash.features.notes.model import Note
from zkdash.features.overview.cards import Cards
from zkdash.store.workers import Worker
from zkdash.web.core import Dashboard
from zkdash.web.core.visibility import Visible

MIN_READ_INTERVAL_S = 0.5
POLL_INTERVAL_S = 15.0
"""Nothing announces the notes that are written on other replicas."""


class PublicNotes:
    """The notes of each cluster that are on a status page."""

    def __init__(self, dashboard: Dashboard, cards: Cards, refresh_cluster: Callable[[str], None]) -> None:
        self._dashboard = dashboard
        self._cards = cards
        self._refresh_cluster = refresh_cluster
        self._notes_by_cluster: dict[str, list[ScopedNote]] = {}
        self.reader = Worker("read the public notes", self._read, later, min_interval_s=MIN_READ_INTERVAL_S)

    def find_newest(self, clusters: Iterable[str], viewer: Permissions) -> Note | None:
        """Return the newest note on these clusters that the viewer may read."""
        visible = Visible(self._dashboard, viewer)
        notes = [note for name in clusters for note in self._notes_by_cluster.get(name, ())]
        readable = [each.redact_for(visible).note for each in notes if each.is_readable_by(visible)]
        return max(readable, key=lambda note: note.id, default=None)

    async def _read(self) -> float:
        alert_ids = {alert.id for name in self._cards for alert in self._cards.alerts.get(name).incidents}
        notes_by_cluster: dict[str, list[ScopedNote]] = {}
        for notes in (await read_public_notes(self._dashboard, alert_ids)).values():
            for scoped in notes:
                if scoped.pages and not scoped.note.is_retracted:
                    notes_by_cluster.setdefault(scoped.clusters[0], []).append(scoped)

        previous, self._notes_by_cluster = self._notes_by_cluster, notes_by_cluster
        for name in previous.keys() | notes_by_cluster.keys():
            if previous.get(name) != notes_by_cluster.get(name):
                self._refresh_cluster(name)
        return POLL_INTERVAL_S
