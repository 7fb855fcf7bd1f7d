"""Keep the records of outages up to date with the event log, and have their causes reviewed.

The store remembers the last event that was applied. So the same steps derive the records of an existing store, and
catch up after a crash, a rollback or an outage of the database. No firing alert waits for any of it.

Never delete the records to derive them again: the team's notes and links refer to them.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass, replace

from zkdash.alerts.incidents import CLUSTER_UNWATCHED_REASON, Incident, IncidentKey, Recovery
from zkdash.alerts.topics import INCIDENT_CHANGED
from zkdash.common.bus import Bus, Subscriber
from zkdash.common.log import get_logger
from zkdash.common.priority import give_way, in_slices
from zkdash.common.services import Service
from zkdash.common.tasks import Version, later
from zkdash.rules.rule import CauseGroup
from zkdash.status.alert_links import derive_links
from zkdash.status.evidence_reader import Sources, read_maintenance
from zkdash.status.maintenance import list_excused_periods
from zkdash.status.marks import Marking, save_marking
from zkdash.status.outages import Outage
from zkdash.status.recoveries import describe_recovery
from zkdash.status.review import Review, plan_next_review, review_cause
from zkdash.status.rows import outage_from_row, outage_to_row, tracked_from_row, tracked_to_row
from zkdash.status.topics import OUTAGES_CHANGED
from zkdash.status.tracker import OutageTracker, TrackingContext, WatchPeriod
from zkdash.store import events as event_rows
from zkdash.store import incidents as incident_rows
from zkdash.store import outages as outage_rows
from zkdash.store.errors import StoreUnavailable
from zkdash.store.periods import ClusterPeriod
from zkdash.store.queries import Upsert, find_row, save
from zkdash.store.rows import Row, from_row, to_row
from zkdash.store.schema import Connection, outage_progress, outages, watch_periods
from zkdash.store.workers import Worker
from zkdash.timeline.events import event_from_row
from zkdash.timeline.topics import EVENT_RECORDED
from zkdash.zookeeper.topics import CLUSTERS_CHANGED

L = get_logger(__name__)

EVENTS_PER_STEP = 250
"""Few enough that a step holds up neither the event loop nor SQLite's only writer."""
_REVIEWS_PER_STEP = 10
_REST_PER_REVIEW_TIME = 3
"""Reviews take at most a quarter of the time, however many are due."""
_IDLE_INTERVAL_S = 5.0
_REVIEW_INTERVAL_S = 2.0
_STANDBY_RETRY_S = 0.2
_MAX_READER_WAIT_S = 3.0


@dataclass(frozen=True, slots=True)
class _Progress:
    """The last event that was applied. `revision` counts the changes; `started_at` (UTC ms) is that of the first."""

    started_at: int
    last_event_id: int = 0
    revision: int = 0
    last_alert_id: int = 0
    """The last alert whose records were looked up."""


class OutageRecorder(Service):
    """Writes the records in the active replica, and publishes OUTAGES_CHANGED in every replica."""

    def __init__(
        self,
        bus: Bus,
        sources: Sources,
        *,
        is_active: Callable[[], bool],
        is_watched: Callable[[str], bool],
        now: Callable[[], int],
    ) -> None:
        self._bus = bus
        self._sources = sources
        self._store = sources.store
        self._is_active = is_active
        self._is_watched = is_watched
        self._now = now
        self._progress = _Progress(started_at=now())
        self._announced_revision: int | None = None
        self.is_far_behind = False
        """Whether many events are still to be applied, as after an upgrade."""
        self._has_more_to_link = False
        self._last_ended_by_cluster: dict[str, Outage] = {}
        """Outages of ZooKeeper, as of their last review."""
        self._steps = Version()
        self._write_lock = asyncio.Lock()
        self._follower = Worker("record outages", self._follow_log, later, min_interval_s=0.02)
        self._reviewer = Worker("find the causes of outages", self._review_at_leisure, later)

    def subscribers(self) -> Iterable[Subscriber]:
        yield EVENT_RECORDED.subscriber(self._bus, self._on_change)
        yield INCIDENT_CHANGED.subscriber(self._bus, self._on_change)
        yield CLUSTERS_CHANGED.subscriber(self._bus, self._on_clusters_changed)

    async def start(self) -> None:
        await super().start()
        self._follower.start()
        self._reviewer.start()

    async def stop(self) -> None:
        await super().stop()
        await asyncio.gather(self._follower.cancel(), self._reviewer.cancel())

    def wake(self) -> None:
        self._follower.wake()

    def _on_change(self, _message: str, *_details: object) -> None:
        self._follower.wake()

    def _on_clusters_changed(self, _message: str) -> None:
        for removed in self._last_ended_by_cluster.keys() - self._sources.clusters.names():
            del self._last_ended_by_cluster[removed]
        self._follower.wake()

    def describe_recovery(self, alert: Incident) -> Recovery | None:
        """Return what a message can say about the end of an outage, from memory."""
        record = self._last_ended_by_cluster.get(alert.cluster)
        return describe_recovery(alert, record, self._sources.ensemble.latest(alert.cluster))

    @property
    def is_incomplete(self) -> bool:
        """Whether records are missing for more than a moment."""
        return self.is_far_behind or bool(self._sources.events.trouble)

    async def wait_for_recorded_events(self) -> None:
        """Wait briefly until the records include all events so far, so that a page doesn't contradict itself."""
        newest_id = self._sources.events.newest_id
        deadline = time.monotonic() + _MAX_READER_WAIT_S
        while self._progress.last_event_id < newest_id and not self.is_incomplete:
            if time.monotonic() >= deadline:
                self.is_far_behind = True
                return
            await self._steps.wait_for_change(self._steps.number, deadline - time.monotonic())

    async def update(self) -> None:
        """Do now all that the background would do soon. Raises StoreUnavailable."""
        while await self._apply_next_events() or self._has_more_to_link:
            pass
        while await self._review_due():
            pass
        self.is_far_behind = False

    @property
    def _may_write(self) -> bool:
        # Only once the clusters are watched is it known which of them are paths of one ensemble.
        is_watching = bool(self._sources.clusters.names()) or not self._sources.config.clusters
        return is_watching and self._is_active() and not self._sources.events.trouble and not self._is_paused

    @property
    def _is_paused(self) -> bool:
        """At the start of a rename, a cluster's events and its ongoing records have different names."""
        renames = self._sources.events.renames
        unfinished = {rename.number for rename in renames.unfinished}
        return bool(renames.pending or unfinished - renames.with_moved_records)

    @property
    def _is_evidence_moving(self) -> bool:
        """Links and reviews wait for the end of a rename: they would miss the rows that still have the former name."""
        return bool(self._sources.events.renames.moving_names)

    # Following the event log

    async def _follow_log(self) -> float:
        """Take one step. Returns the seconds until the next one."""
        try:
            await give_way()
            if self._may_write:
                await self._sources.blind_periods.save()
                self.is_far_behind = await self._apply_next_events()
                return 0 if self.is_far_behind or self._has_more_to_link else _IDLE_INTERVAL_S
            if self._sources.events.trouble or (self._is_paused and self._is_active()):
                return _IDLE_INTERVAL_S
            return await self._follow_active_replica()
        finally:
            self._steps.increase()

    async def _follow_active_replica(self) -> float:
        await self._announce(await self._store.read(self._read_progress))
        waiting = await self._store.read(event_rows.find, after=self._progress.last_event_id, limit=EVENTS_PER_STEP)
        self.is_far_behind = len(waiting) == EVENTS_PER_STEP
        return _STANDBY_RETRY_S if waiting and not self.is_far_behind else _REVIEW_INTERVAL_S

    async def _apply_next_events(self) -> bool:
        """Apply some events to the records. Returns whether more may be waiting."""
        async with self._write_lock:
            async with self._store.connect() as connection:
                progress = await self._read_progress(connection)
                rows = await event_rows.find(connection, after=progress.last_event_id, limit=EVENTS_PER_STEP)
                get_destination = self._sources.events.renames.get_destination
                rows = [{**row, "cluster": get_destination(row["cluster"])} for row in rows]
                tracker = await self._track(connection, rows)
            await self._apply_maintenance(tracker, rows[-1]["at"] if len(rows) == EVENTS_PER_STEP else self._now())
            if self._is_paused:
                return False

            if rows or tracker.changed_outages:
                last_event_id = rows[-1]["id"] if rows else progress.last_event_id
                progress = replace(progress, last_event_id=last_event_id, revision=progress.revision + 1)
                if not await self._store.write(_save_changes, tracker, progress, self._now()):
                    return True
            if len(rows) < EVENTS_PER_STEP:  # until then, an old record may only seem to be ongoing
                progress = await self._link_alerts(progress)
            await self._announce(progress)

        if any(not tracked.outage.is_disconnect for tracked in tracker.changed_outages):
            self._reviewer.wake()  # disconnects are frequent, and can wait for its next round
        return len(rows) == EVENTS_PER_STEP

    async def _link_alerts(self, progress: _Progress) -> _Progress:
        """Store which alerts belong to some new or changed records. Returns the progress afterwards."""
        if self._is_evidence_moving:
            self._has_more_to_link = False
            return progress
        changes = await self._store.read(derive_links, self._sources.alerts.names, progress.last_alert_id)
        self._has_more_to_link = changes is not None
        if changes is None:
            return progress
        following = replace(progress, last_alert_id=changes.last_alert_id, revision=progress.revision + 1)
        async with self._store.begin() as connection:
            if not await outage_rows.save_next_progress(connection, to_row(following)):
                return progress
            await changes.save(connection, following.revision)
        self._has_more_to_link = changes.has_more
        return following

    async def _read_progress(self, connection: Connection) -> _Progress:
        row = await find_row(connection, outage_progress)
        progress = _Progress(self._progress.started_at) if row is None else from_row(_Progress, row)
        if self._announced_revision is None:
            self._announced_revision = progress.revision
        return progress

    async def _track(self, connection: Connection, rows: Sequence[Row]) -> OutageTracker:
        """Return a tracker that has applied these rows of the event log."""
        tracker = await self._load_tracker(connection, rows)
        async for row in in_slices(rows):
            tracker.apply_event(event_from_row(row), row["run_id"])
        if len(rows) < EVENTS_PER_STEP and tracker.has_ongoing:
            conditions = await incident_rows.find_active_conditions(connection)
            firing = {IncidentKey(row["cluster"], row["rule"], row["subject"]) for row in conditions}
            tracker.end_abandoned(self._is_watched, firing, self._now())
        return tracker

    async def _apply_maintenance(self, tracker: OutageTracker, until: int) -> None:
        records = tracker.list_excusable()
        if not records:
            return
        clusters = {tracked.outage.cluster for tracked in records}
        since = min(tracked.outage.started_at for tracked in records)
        maintenance = await read_maintenance(self._sources, clusters, since, until)
        async for tracked in in_slices(records):
            tracker.split_at_maintenance(tracked, list_excused_periods(maintenance[tracked.outage.cluster]), until)

    async def _load_tracker(self, connection: Connection, new_event_rows: Sequence[Row]) -> OutageTracker:
        on_same_ensemble = self._sources.clusters.on_same_ensemble
        ongoing_rows = await outage_rows.find_ongoing(connection)
        clusters: set[str] = set()
        for row in (*new_event_rows, *ongoing_rows):
            if row["cluster"] not in clusters:
                clusters.update(on_same_ensemble(row["cluster"]))
        if not clusters:
            return OutageTracker(TrackingContext(on_same_ensemble, {}, {}), ongoing=(), watches=())

        watch_rows = await outage_rows.find_open_watch_periods(connection, clusters)
        run_rows = await outage_rows.find_runs(connection, {row["run_id"] for row in (*new_event_rows, *watch_rows)})
        context = TrackingContext(
            on_same_ensemble,
            end_by_run={row["id"]: self._sources.events.find_end_of_run(row) for row in run_rows},
            removal_times=await outage_rows.find_closing_times(connection, CLUSTER_UNWATCHED_REASON),
        )
        watches = [from_row(WatchPeriod, row) for row in watch_rows]
        return OutageTracker(context, map(tracked_from_row, ongoing_rows), watches)

    async def _announce(self, progress: _Progress) -> None:
        """Publish what has changed up to this progress, whichever replica has changed it."""
        self._progress = progress
        if progress.revision == self._announced_revision:
            return
        clusters = await self._store.read(outage_rows.find_changed_clusters, self._announced_revision or 0)
        self._announced_revision = progress.revision
        for cluster in clusters:
            self._bus.publish(OUTAGES_CHANGED, cluster)

    # Marks

    async def mark(self, seen: Sequence[Outage], marking: Marking) -> None:
        """Mark all of these records or none, in any replica. Raises MarkConflict and StoreUnavailable.

        That is a revision like any other: a review of an earlier one isn't saved, and every replica announces it.
        """
        await self.revise(lambda connection, revision: save_marking(connection, seen, marking, revision))

    async def revise(self, change: Callable[[Connection, int], Awaitable[None]]) -> None:
        """Change records in a transaction that gets the next revision. Raises StoreUnavailable."""
        async with self._write_lock:
            is_saved = False
            while not is_saved:  # another replica may take the revision first
                async with self._store.begin() as connection:
                    progress = await self._read_progress(connection)
                    progress = replace(progress, revision=progress.revision + 1)
                    is_saved = await outage_rows.save_next_progress(connection, to_row(progress))
                    if is_saved:
                        await change(connection, progress.revision)
            with contextlib.suppress(StoreUnavailable):  # it's saved, and the next step will announce it
                await self._announce(progress)

    # Reviewing causes

    async def _review_at_leisure(self) -> float:
        started_at = time.monotonic()
        if self._may_write and not self.is_far_behind and await self._review_due():
            return _REST_PER_REVIEW_TIME * (time.monotonic() - started_at)
        return _REVIEW_INTERVAL_S

    async def _review_due(self) -> bool:
        """Review the causes of some records. Returns whether more may be due."""
        if self._is_evidence_moving:
            return False
        now = self._now()
        renames = self._sources.events.renames.stored
        rows = await self._store.read(outage_rows.find_due_for_review, now, _REVIEWS_PER_STEP)
        if not rows:
            return False
        reviewed = [await self._review(row, now) for row in rows]

        async with self._write_lock:
            if self._sources.events.renames.stored is not renames or self._is_evidence_moving:
                return False  # the records may have got another name meanwhile
            async with self._store.begin() as connection:
                progress = await self._read_progress(connection)
                progress = replace(progress, revision=progress.revision + 1)
                if not await outage_rows.save_next_progress(connection, to_row(progress)):
                    return True
                for row, review in zip(rows, reviewed, strict=True):
                    await _save_review(connection, row, review, progress.revision, now)
            for review in reviewed:
                self._remember_if_last_ended(review.outage)
            await self._announce(progress)
        return len(rows) == _REVIEWS_PER_STEP

    def _remember_if_last_ended(self, outage: Outage) -> None:
        if outage.is_ongoing or outage.is_disconnect or outage.cause_name != CauseGroup.OUTAGE:
            return
        if self._sources.clusters.get(outage.cluster) is None:  # its last record is reviewed after its removal
            return
        if outage.id >= self._last_ended_by_cluster.get(outage.cluster, outage).id:
            self._last_ended_by_cluster[outage.cluster] = outage

    async def _review(self, row: Row, now: int) -> Review:
        await give_way()
        try:
            return await review_cause(self._sources, tracked_from_row(row), now)
        except StoreUnavailable:
            raise
        except Exception:  # it would stay due, and keep all others from being reviewed
            L.exception("Failed to determine the cause of an outage.", struct_data={"outage": row["id"]})
            return Review(outage_from_row(row))


async def _save_review(connection: Connection, row: Row, review: Review, revision: int, now: int) -> None:
    outage, unreviewed = review.outage, outage_from_row(row)
    values = {"review_at": plan_next_review(outage, now)}
    if outage != unreviewed:
        values |= outage_to_row(outage) | {"revision": revision}
    await outage_rows.update_if_unchanged(connection, row, values)

    if review.began_earlier and not outage.is_own_fault:
        backdated = ClusterPeriod(outage.cluster, outage.started_at, unreviewed.started_at)
        await outage_rows.delete_disconnects_inside(connection, backdated)
        await outage_rows.join_interrupted_records(connection, outage.cluster, revision, id=outage.id)
    if outage.is_continuation and (outage.fault, outage.is_own_fault) != (unreviewed.fault, unreviewed.is_own_fault):
        await outage_rows.review_earlier_parts(connection, row, now)


async def _save_changes(connection: Connection, tracker: OutageTracker, progress: _Progress, now: int) -> bool:
    """Save what a tracker has changed. Returns False, and saves nothing, if another replica was faster."""
    if not await outage_rows.save_next_progress(connection, to_row(progress)):
        return False
    rows = []
    for tracked in tracker.changed_outages:
        review_at = min(tracked.outage.end_as_of(now), now)  # the latest are reviewed first
        rows.append(tracked_to_row(tracked) | {"revision": progress.revision, "review_at": review_at})
    await save(
        connection,
        Upsert(outages, [row for row in rows if "id" in row]),
        Upsert(outages, [row for row in rows if "id" not in row]),
        Upsert(watch_periods, [to_row(watch) for watch in tracker.changed_watches.values()]),
    )
    return True
