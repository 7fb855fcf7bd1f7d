"""Read incidents, notifications, deliveries and silences for pages and the API."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Iterable, Sequence
from dataclasses import dataclass, replace
from typing import TypeVar

from zkdash.alerts.deliveries import Attempt, Delivery, DeliveryState, Notification
from zkdash.alerts.incidents import ClusterNames, Incident, is_about_one_cluster
from zkdash.alerts.silences import Silence, silence_of
from zkdash.common.clock import now_ms
from zkdash.rules.catalog import incident_types
from zkdash.store import Store
from zkdash.store import deliveries as delivery_rows
from zkdash.store import incidents as incident_rows
from zkdash.store import silences as silence_rows
from zkdash.store.deliveries import DeliveryFilter, VisibleTo
from zkdash.store.incidents import IncidentFilter
from zkdash.store.queries import insert_one
from zkdash.store.rows import Row, of_row, words
from zkdash.store.schema import public_notes


@dataclass(frozen=True, slots=True)
class SilencedIncident:
    """An incident that a silence held back, first at `at` (UTC ms). `over` is whether the silence has ended."""

    silence_id: int
    incident_id: int
    at: int
    reason: str
    over: bool


@dataclass(frozen=True, slots=True)
class DeliveryProgress:
    """The state of the newest message, and whether it was `tried`.

    A message that waits for an earlier one counts as tried with it. `first_sent_at` and `sent_at` are the times (UTC
    ms) when the receiver accepted the first and the latest message.
    """

    state: DeliveryState
    tried: bool
    first_sent_at: int | None = None
    sent_at: int | None = None


_NOTHING_SENT = DeliveryProgress(DeliveryState.DROPPED, tried=False)


@dataclass(frozen=True, slots=True)
class PublicNote:
    """A note about an incident for status pages. `at` is UTC ms; `by` is only shown to the team."""

    incident_id: int
    at: int
    by: str
    text: str


T = TypeVar("T")
AboutIncident = TypeVar("AboutIncident", Notification, SilencedIncident, PublicNote)
ALL_INCIDENTS, ALL_DELIVERIES = IncidentFilter(), DeliveryFilter()


class AlertQueries:
    """The queries of `AlertService`. Every coroutine raises StoreUnavailable."""

    _store: Store

    @property
    def names(self) -> ClusterNames:
        """The clusters' names, and which clusters belong to the same ensemble."""
        raise NotImplementedError

    async def _read(self, kind: type[T], query: Callable[..., Awaitable[Sequence[Row]]], *arguments: object) -> list[T]:
        return [of_row(kind, row) for row in await self._store.read(query, *arguments)]

    async def incidents(
        self, wanted: IncidentFilter = ALL_INCIDENTS, limit: int = 200, *, open_first: bool = True
    ) -> list[Incident]:
        """Return incidents, newest first; with `open_first`, open ones before all others.

        An incident that affects several clusters is returned with the name of one that matches the filter.
        """
        rows = await self._store.read(
            incident_rows.incident_page,
            wanted,
            limit,
            together=self.names.together,
            own_rules=[rule for rule in incident_types() if is_about_one_cluster(rule)],
            open_first=open_first,
        )
        return [_as_wanted(of_row(Incident, row), wanted, self.names) for row in rows]

    async def incident(self, incident_id: int) -> Incident | None:
        return next(iter(await self._read(Incident, incident_rows.incidents_by_id, [incident_id])), None)

    async def incident_names(self, within: Collection[str] | None = None) -> tuple[list[str], list[str]]:
        """Return the clusters and rules that have had incidents, optionally limited to some clusters."""
        return await self._store.read(incident_rows.incident_names, within)

    async def of_event(self, event_id: int) -> list[Incident]:
        """Return the incidents that an event opened or resolved."""
        return await self._read(Incident, incident_rows.of_event, event_id)

    async def opened_by(self, event_ids: Collection[int]) -> list[Incident]:
        """Return the incidents that any of these events opened."""
        return await self._read(Incident, incident_rows.opened_by, event_ids)

    async def muted_by(self, silence_id: int) -> list[Incident]:
        """Return the incidents that a silence held back, newest first."""
        return await self._read(Incident, silence_rows.muted_by, silence_id)

    async def notifications(self, incident_ids: Collection[int]) -> dict[int, list[Notification]]:
        """Return the notifications of all routes about these incidents, keyed by incident id."""
        if not incident_ids:
            return {}
        return by_incident(incident_ids, await self._read(Notification, incident_rows.notifications_of, incident_ids))

    async def progress_of(self, incident_ids: Collection[int]) -> dict[tuple[int, str], DeliveryProgress]:
        """Return the progress of the newest delivery, keyed by incident id and route."""
        if not incident_ids:
            return {}
        progress: dict[tuple[int, str], DeliveryProgress] = {}
        for row in await self._store.read(delivery_rows.last_deliveries, incident_ids):
            key, state = (row["incident_id"], row["route"]), DeliveryState(row["state"])
            before = progress.get(key, _NOTHING_SENT)
            tried = row["tries"] > 0 or (before.tried and before.state is DeliveryState.PENDING)
            sent_at = row["sent_at"] or before.sent_at
            progress[key] = DeliveryProgress(state, tried, before.first_sent_at or sent_at, sent_at)
        return progress

    async def mutes(self, incident_ids: Collection[int], now: int) -> dict[int, list[SilencedIncident]]:
        """Return the silences that held back these incidents, keyed by incident id."""
        mutes = [
            of_row(SilencedIncident, row, over=row["ended_at"] is not None or (row["ends_at"] or now + 1) <= now)
            for row in await self._store.read(silence_rows.silences_of, incident_ids)
        ]
        return by_incident(incident_ids, mutes)

    async def public_notes(self, incident_ids: Collection[int]) -> dict[int, list[PublicNote]]:
        """Return the notes on these incidents, oldest first."""
        return by_incident(incident_ids, await self._read(PublicNote, incident_rows.public_notes_of, incident_ids))

    async def add_public_note(self, incident_id: int, by: str, text: str) -> None:
        """Add a note about an incident."""
        await self._store.write(insert_one, public_notes, words(PublicNote(incident_id, now_ms(), by, text)))

    async def deliveries(self, wanted: DeliveryFilter = ALL_DELIVERIES, limit: int = 200) -> list[Delivery]:
        """Return deliveries, newest first."""
        return await self._read(Delivery, delivery_rows.find, wanted, limit)

    async def delivery(self, delivery_id: str, within: VisibleTo | None = None) -> Delivery | None:
        """Return a delivery, or None if it doesn't exist or isn't visible `within` these limits."""
        if within is not None and not await self._store.read(delivery_rows.is_visible, delivery_id, within):
            return None
        return next(iter(await self._read(Delivery, delivery_rows.by_id, [delivery_id])), None)

    async def incidents_of(self, delivery_id: str) -> list[int]:
        """Return the ids of the incidents in a delivery."""
        return [row["id"] for row in await self._store.read(delivery_rows.incidents_in, delivery_id)]

    async def attempts(self, delivery_id: str) -> list[Attempt]:
        """Return the attempts of a delivery, oldest first."""
        return await self._read(Attempt, delivery_rows.attempts_of, delivery_id)

    async def silences(self) -> list[Silence]:
        """Return silences, newest first, including those that have ended."""
        return [silence_of(row) for row in await self._store.read(silence_rows.find)]


def _as_wanted(incident: Incident, wanted: IncidentFilter, names: ClusterNames) -> Incident:
    fine = (
        cluster
        for cluster in (incident.cluster, *names.of(incident))
        if (not wanted.clusters or cluster in wanted.clusters) and (wanted.within is None or cluster in wanted.within)
    )
    return replace(incident, cluster=next(fine, incident.cluster))


def by_incident(ids: Iterable[int], items: Iterable[AboutIncident]) -> dict[int, list[AboutIncident]]:
    """Group items by incident. Incidents without any get an empty list."""
    grouped: dict[int, list[AboutIncident]] = {id: [] for id in ids}
    for item in items:
        grouped[item.incident_id].append(item)
    return grouped
