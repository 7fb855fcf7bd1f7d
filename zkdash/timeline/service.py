"""Read and write the event log. Only EventService accesses it.

A cluster's container publishes each change of its state on PubSub. `EventService` queues it, writes it in one
transaction with its consequences (incidents and notifications), and then publishes EVENT_RECORDED. The order is kept.

When a standby replica becomes active, both have watched the clusters and have seen the same outage at slightly
different times. So the new one only writes what is missing in the log, and where the log still differs from the present
(takeover.py). It does the same after PostgreSQL may have lost its last transactions.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Awaitable, Callable, Collection, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from functools import partial
from typing import Any, Unpack

from zkdash.common import StartError, crashpoints, priority
from zkdash.common.bus import Bus
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause, EventKind, Observation, State
from zkdash.common.log import get_logger
from zkdash.common.services import Service
from zkdash.common.tasks import Later, MinInterval, later
from zkdash.store import Store
from zkdash.store import events as event_rows
from zkdash.store import transitions as transition_rows
from zkdash.store.errors import StoreUnavailable
from zkdash.store.events import EventFilter
from zkdash.store.fallback import FallbackStore
from zkdash.store.missing_paths import fill_missing_paths
from zkdash.store.queries import Upsert, execute_batch, find_row, insert_one, save
from zkdash.store.rows import Row, from_row, to_row
from zkdash.store.schema import Connection, events, runs
from zkdash.store.topics import HISTORY_TROUBLE
from zkdash.store.workers import BatchWriter
from zkdash.timeline.cluster_log import ClusterLog
from zkdash.timeline.events import (
    MAX_SIGN_OF_LIFE_AGE_MS,
    Event,
    LaneSegment,
    ProcessRun,
    build_lane,
    event_from_row,
    to_event_row,
)
from zkdash.timeline.renames import RenameLog, rename_in_observation
from zkdash.timeline.takeover import (
    MAX_OBSERVATION_DELAY_MS,
    LastEvent,
    SubjectKey,
    application_key,
    find_missing_in_log,
    notice_key,
    rule_key,
    select_still_needed,
    state_key,
)
from zkdash.timeline.topics import EVENT_RECORDED
from zkdash.timeline.transitions import read_transitions
from zkdash.zookeeper.facts import ClusterFacts
from zkdash.zookeeper.topics import CLUSTER_NOTICE, STATE_CHANGES

L = get_logger(__name__)

TransactionHook = Callable[[Connection, Sequence[Event]], Awaitable[None]]
"""Called with the events of a transaction, in order, before it's committed."""
BATCH_WINDOW_S = 0.03
"""Observations within this time after the start of the last transaction share the next one."""
SIGN_OF_LIFE_INTERVAL_S = 5.0
OBSERVATION_RETENTION_MS = 60_000
"""How long observations are kept after they were recorded, in case PostgreSQL loses its last transactions."""
_MAX_WAITING_WITHOUT_PRIORITY = 20
"""With more observations, the next alert would have to wait for them."""
_MAX_KEPT_IN_MEMORY = 20_000
"""How many events wait to be published, and how many observations to be compared with the log, at most."""
NO_RUN = ProcessRun(id=0, started_at=0, alive_at=0)
_STOP_DEADLINE_S = 3.5  # and half a second more for a store that hangs


class EventService(Service):
    """Records what the clusters' containers observe, and publishes EVENT_RECORDED after each commit.

    While the database can't be written, the log goes on in memory, and `trouble` describes the problem; its events are
    published once they are saved. Every reading method raises StoreUnavailable. `clock_offset_ms` returns how far the
    log's time is ahead of this machine's clock, and `active_replica_error` why the active replica can't save events.
    """

    def __init__(
        self,
        bus: Bus,
        store: Store,
        *,
        now: Callable[[], int] = now_ms,
        clock_offset_ms: Callable[[], int] = lambda: 0,
        active_replica_error: Callable[[], str] = lambda: "",
        lease_error: Callable[[], str] = lambda: "",
        later: Later = later,
    ) -> None:
        self.consequences: list[TransactionHook] = []
        """Hooks that write more data in an event's transaction: `async def (connection, events)`."""
        self.after_commit: list[Callable[[Sequence[Event]], None]] = []
        """Called with the events of each transaction, even if they are only in memory."""
        self.before_writing: list[Callable[[], Awaitable[None]]] = []
        """Awaited before each transaction, so that what they write comes before its events."""
        self.renames = RenameLog()
        self.cluster_log = ClusterLog()
        self.live_store = FallbackStore(store, lease_error=lease_error, now=now, later=later)
        self.live_store.on_switched.append(self._on_store_switched)
        self.live_store.on_abandoned.append(self._forget_unpublished_events)
        self.last_alive: int | None = None
        """The time (UTC ms) of the last sign of life of the previously active process; None if there was none."""
        self.newest_id = 0
        """The highest id of an event that this replica knows."""

        self._bus = bus
        self._store = store
        self._now = now
        self._get_clock_offset_ms = clock_offset_ms
        self._get_active_replica_error = active_replica_error
        self._writer: BatchWriter[Observation] = BatchWriter(
            "The history",
            self._write_batch,
            gather=MinInterval(BATCH_WINDOW_S).wait,
            saved=self._publish_committed,
            idle_s=SIGN_OF_LIFE_INTERVAL_S,
            problem_changed=lambda: self._bus.publish(HISTORY_TROUBLE),
            now=now,
            later=later,
        )

        self._is_standby = False
        self._recent_observations: list[Observation] = []
        """The observations of the last minute, and older ones that describe the present. Empty with SQLite."""
        self._run = NO_RUN
        self._next_seq = 1
        """The position of the next event within this run."""
        self._unpublished_events: deque[Event] = deque(maxlen=_MAX_KEPT_IN_MEMORY)
        self._claims_of_commit: ExitStack | None = None
        """Released when the current transaction ends; None between transactions."""
        self._backlog_size = 0
        """The number of observations that had to wait, such as for a takeover, and are still to be saved."""

        for topic in (*STATE_CHANGES, CLUSTER_NOTICE):
            topic.subscribe(self._bus, self._on_observation)

    @property
    def trouble(self) -> str:
        """Why the log can't be written, since when, and how many events are waiting; empty if there is no problem.

        On a standby replica, this may also be the active one's problem.
        """
        if self.live_store.is_in_memory:
            return self.live_store.describe_problem(queued_event_count=self._writer.waiting)
        if self._writer.problem:
            return self._writer.problem
        if self._store.is_unavailable and not self._store.is_sqlite:
            return f"{self._store.where} can't be reached."
        return self._get_active_replica_error()

    @property
    def is_catching_up(self) -> bool:
        """Whether the log is still behind after a takeover or a rename, so that its last states are outdated."""
        return self._backlog_size > 0 or bool(self.renames.pending)

    # From an observation to an event

    def _on_observation(self, _message: str, cluster: ClusterFacts) -> None:
        if cluster.observation is not None:
            self.record(cluster.observation)

    def record(self, observation: Observation) -> None:
        """Queue an observation; never blocks."""
        crashpoints.crash_if_enabled("transition-seen")
        if clock_offset_ms := self._get_clock_offset_ms():
            observation = replace(observation, at=observation.at + clock_offset_ms)

        self.live_store.clusters.add(observation.cluster)
        if not self._store.is_sqlite:
            self._remember(observation)
        if not self._is_standby:
            self._writer.add([observation])
            if _is_loss(observation):
                priority.ALERTS.note_loss()
                if self._claims_of_commit is not None:  # the loss has to wait for it
                    self._claims_of_commit.enter_context(priority.ALERTS.claim())

    def rename(self, former_name: str, name: str) -> None:
        """Give a cluster its new name in the observations that are still in memory."""
        change = partial(rename_in_observation, former_name=former_name, name=name)
        self._writer.change_waiting(change)
        self._recent_observations = list(map(change, self._recent_observations))
        self.live_store.clusters.add(name)

    def wake(self) -> None:
        """Begin a transaction soon, even without events."""
        self._writer.add([])

    def _remember(self, observation: Observation) -> None:
        self._recent_observations.append(observation)
        if len(self._recent_observations) % _MAX_KEPT_IN_MEMORY == 0:
            newer_half_since = self._recent_observations[-_MAX_KEPT_IN_MEMORY // 2].at
            self._recent_observations = select_still_needed(self._recent_observations, since=newer_half_since)

    async def _write_batch(self, batch: list[Observation]) -> None:
        """Save events with their consequences.

        An event that fails twice is saved without them, so that it isn't lost.
        """
        for prepare in self.before_writing:
            await prepare()

        # Twice with the consequences, then without them.
        hooks_of_attempts: Sequence[Sequence[TransactionHook]] = (self.consequences, self.consequences, [])
        for hooks in hooks_of_attempts:
            try:
                return await self._commit(batch, hooks)
            except StoreUnavailable:
                self._backlog_size = 0
                raise
            except Exception as error:
                if len(batch) > 1:
                    raise  # they are then written one by one
                L.exception("Failed to save an event with its alerts and notifications.")
                last_error = str(error) or type(error).__name__

        self._backlog_size = 0
        raise StoreUnavailable(last_error)

    async def _commit(self, batch: list[Observation], hooks: Sequence[TransactionHook]) -> None:
        """Write a batch, which may be empty, and this run's sign of life in one transaction."""
        run = self._compute_run_after(batch)

        async def insert(connection: Connection) -> list[Event]:
            new_events = await _insert_events(connection, batch, run, self._next_seq)
            if new_events:
                for hook in hooks:
                    await hook(connection, new_events)
            if batch:
                crashpoints.crash_if_enabled("before-commit")
            return new_events

        with self._prioritize_commit(batch):
            new_events = await self.live_store.record(insert)
        if batch:
            crashpoints.crash_if_enabled("after-commit")

        backlog_size = self._writer.waiting if self._writer.problem else self._backlog_size
        self._backlog_size = max(0, backlog_size - len(batch))
        self._run = run
        self._next_seq += len(batch)
        self._unpublished_events += new_events
        for listener in self.after_commit:
            listener(new_events)

    @contextmanager
    def _prioritize_commit(self, batch: Sequence[Observation]) -> Iterator[None]:
        """Claim the right of way if an alert may depend on this transaction, now or before it ends."""
        with ExitStack() as claims:
            if self._writer.waiting > _MAX_WAITING_WITHOUT_PRIORITY or any(map(_may_need_alert, batch)):
                claims.enter_context(priority.ALERTS.claim())
            self._claims_of_commit = claims
            try:
                yield
            finally:
                self._claims_of_commit = None

    def _compute_run_after(self, batch: Sequence[Observation]) -> ProcessRun:
        """Return this run as it will be after the batch is written."""
        now = self._now()
        is_last_batch = self._writer.stopping and self._writer.waiting == len(batch)
        observed_times = [observation.at for observation in batch]
        return ProcessRun(
            id=self._run.id,
            started_at=min(self._run.started_at, now, *observed_times),  # it only changes if the clock was set back
            alive_at=now,
            stopped_at=now if is_last_batch else None,  # None also resumes a run that the previous replica had stopped
        )

    async def _publish_committed(self) -> None:
        """The next batch waits for this, so it doesn't give way to alerts."""
        while self._unpublished_events and not self.live_store.is_in_memory:
            slice_ends_at = time.perf_counter() + priority.SLICE_S
            while self._unpublished_events and time.perf_counter() < slice_ends_at:
                self._publish(self._unpublished_events.popleft())
            await asyncio.sleep(0)

    def _publish(self, event: Event) -> None:
        if event.id > self.newest_id:  # else the relay has found it in the database first
            self.newest_id = event.id
            self._bus.publish(EVENT_RECORDED, event)

    def _on_store_switched(self) -> None:
        self._writer.add([])  # after each transaction, it publishes what is saved
        self._bus.publish(HISTORY_TROUBLE)

    async def _forget_unpublished_events(self, _memory: Store) -> None:
        self._unpublished_events.clear()

    # Starting, taking over and stopping

    async def start(self) -> None:
        await self.start_recording()

    async def start_recording(self, *, was_standby: bool = False) -> tuple[Observation, ...]:
        """Record the start of this process, and start writing. Raises StartError.

        After `become_standby`, the observations missing in the log are written first, and returned. If this process
        `was_standby` when the previous replica last recorded, it continues that replica's run. Otherwise it starts a
        new run, because there may be a gap in between.
        """
        started_at = self._now()
        try:
            previous_run, last_events = await self._read_end_of_log()
            await self._begin_run(previous_run, started_at, was_standby=was_standby)
            async with self._store.begin_recording() as connection:
                await fill_missing_paths(connection)
            await self.live_store.start()
        except StoreUnavailable as error:
            raise StartError(f"can't write the history: {error}") from error
        self.last_alive = None if previous_run is None else previous_run["alive_at"]

        # No other replica has recorded since that sign of life, so anything seen in the meantime is new.
        since = (self.last_alive or 0) - MAX_OBSERVATION_DELAY_MS
        unlogged_observations = find_missing_in_log(
            self._recent_observations, last_events, since, self._now(), continues_run=was_standby
        )

        self._is_standby = False
        self._backlog_size = len(unlogged_observations)
        if unlogged_observations:
            self._writer.add(unlogged_observations)
        self._writer.start()
        return unlogged_observations

    async def _read_end_of_log(self) -> tuple[Row | None, dict[SubjectKey, LastEvent]]:
        """Return the previous run, and what the log last said about the observed clusters."""
        clusters = {observation.cluster for observation in self._recent_observations}
        previous_run, last_transitions, rule_rows = await self._store.read(event_rows.read_recorded_state, clusters)

        last_events = _to_last_rule_events(rule_rows)
        last_events |= await self._store.read(_read_last_state_events, last_transitions)

        observed_kinds = {observation.kind for observation in self._recent_observations}
        if previous_run is not None and EventKind.APPLICATION in observed_kinds:
            last_events |= await self._store.read(
                _read_last_application_events, previous_run["alive_at"] - OBSERVATION_RETENTION_MS
            )
        return previous_run, last_events

    async def _begin_run(self, previous_run: Row | None, started_at: int, *, was_standby: bool) -> None:
        if previous_run is not None and was_standby:
            run = ProcessRun(
                previous_run["id"], started_at=previous_run["started_at"], alive_at=previous_run["alive_at"]
            )
            next_seq = previous_run["last_seq"] + 1
        else:
            async with self._store.begin_recording() as connection:
                run_id = await insert_one(connection, runs, {"started_at": started_at, "alive_at": started_at})
            run = ProcessRun(run_id, started_at=started_at, alive_at=started_at)
            next_seq = 1

        may_have_lost_events = previous_run is None or self.newest_id > previous_run["newest_id"]
        if may_have_lost_events and not self._store.is_sqlite:
            async with self._store.begin_recording() as connection:
                await event_rows.skip_lost_ids(connection, self.newest_id)

        self._run = run
        self._next_seq = next_seq

    async def become_standby(self) -> None:
        """Keep observations in memory from now on, because another replica records."""
        self._is_standby = True
        await self._writer.abort()
        await self.live_store.pause()
        self._backlog_size = 0
        self._run = NO_RUN

    async def forget_stored_observations(self) -> None:
        """Forget the observations in memory that were recorded more than a minute ago. Raises StoreUnavailable."""
        if not self._has_expired_observations():
            return  # no need to ask the store

        last_run = await self._store.read(event_rows.find_last_run)
        if last_run is not None:
            safely_stored_until = last_run["alive_at"] - OBSERVATION_RETENTION_MS
            self._recent_observations = select_still_needed(self._recent_observations, since=safely_stored_until)

    def _has_expired_observations(self) -> bool:
        still_needed = select_still_needed(self._recent_observations, since=self._now() - OBSERVATION_RETENTION_MS)
        return len(still_needed) < len(self._recent_observations)

    async def stop(self) -> None:
        """Write the waiting events and the end of this run. If that takes more than 4 s, log that they are lost."""
        deadline = time.monotonic() + _STOP_DEADLINE_S
        await self._writer.stop(_STOP_DEADLINE_S)
        await self.live_store.stop(deadline - time.monotonic())

    # Reading

    async def get(self, event_id: int) -> Event | None:
        """Return the event with this id, or None if it doesn't exist."""
        row = await self._store.read(find_row, events, id=event_id)
        return None if row is None else event_from_row(row)

    async def find_notices_about(self, event_id: int) -> list[Event]:
        """Return the notices that belong to a transition, oldest first."""
        return [event_from_row(row) for row in await self._store.read(event_rows.find_notices_about, event_id)]

    async def clusters(self) -> list[str]:
        """Return the names of all clusters with events, watched or not."""
        return await self._store.read(event_rows.find_cluster_names)

    async def find(self, **filters: Unpack[EventFilter]) -> list[Event]:
        """Return the events that match the filter, with its limit and order."""
        return [event_from_row(row) for row in await self._store.read(event_rows.find, **filters)]

    async def first_start(self) -> int | None:
        """Return the time (UTC ms) when zkdash first started with this log; None if it never did."""
        return await self._store.read(event_rows.find_first_start_time)

    async def lanes(self, clusters: Collection[str], since: int, until: int) -> dict[str, tuple[LaneSegment, ...]]:
        """Return the lane of each cluster over [since, until], ending now at the latest."""
        run_rows, count_rows = await self._store.read(
            execute_batch,
            event_rows.select_runs_alive_since(since - MAX_SIGN_OF_LIFE_AGE_MS),
            transition_rows.select_counts(clusters, since, until),
        )
        now = self._now()
        own_run = self._run
        is_log_up_to_date = own_run.stopped_at is None and not self.trouble
        if is_log_up_to_date:
            own_run = replace(own_run, alive_at=now)
        process_runs = [from_row(ProcessRun, row) for row in run_rows if row["id"] != own_run.id]
        process_runs.append(own_run)

        lanes = {}
        async for cluster, transitions in read_transitions(self._store, clusters, since, until, count_rows):
            removal_times = self.cluster_log.list_removal_times(cluster)
            lanes[cluster] = build_lane(transitions, process_runs, since, until, now, removal_times)
        return {cluster: lanes[cluster] for cluster in clusters}

    def find_end_of_run(self, run_row: Row) -> int:
        """Return until when (UTC ms) the log has all events of a run."""
        run = from_row(ProcessRun, run_row)
        is_another_run = self._run is not NO_RUN and run.id != self._run.id
        if is_another_run or self.trouble:
            return run.stopped_at or run.alive_at
        return run.end_as_of(self._now())

    async def list_application_types(self, cluster: str, since: int) -> list[str]:
        """Return the types of applications that a cluster's events after a time (UTC ms) are about."""
        subjects = await self._store.read(event_rows.find_application_subjects, cluster, since)
        return sorted({_parse_application_type(subject) for subject in subjects})


def _is_loss(observation: Observation) -> bool:
    return observation.to_state is State.LOST and observation.cause not in (Cause.STARTING, Cause.STOPPED)


def _may_need_alert(observation: Observation) -> bool:
    return _is_loss(observation) or observation.kind is EventKind.NOTICE or observation.cause is Cause.FIRING


def _parse_application_type(subject: str) -> str:
    application_type, _, _root = subject.partition(" ")
    return application_type


async def _insert_events(
    connection: Connection, observations: Sequence[Observation], run: ProcessRun, first_seq: int
) -> list[Event]:
    """Insert observations as events, and update the row of their run."""
    if not observations:
        await save(connection, Upsert(runs, [to_row(run)]))
        return []

    rows = [to_event_row(observation, run.id, seq) for seq, observation in enumerate(observations, first_seq)]
    await _mark_moved_clusters(connection, rows)
    event_ids = await event_rows.add(connection, rows, to_row(run))
    row_by_event_id = dict(zip(event_ids, rows, strict=True))

    notice_ids = [event_id for event_id, row in row_by_event_id.items() if row["kind"] == EventKind.NOTICE]
    transition_id_by_notice_id = (
        await event_rows.link_notices_to_last_loss(connection, notice_ids) if notice_ids else {}
    )
    return [
        event_from_row({**row, "id": event_id, "about": transition_id_by_notice_id.get(event_id)})
        for event_id, row in row_by_event_id.items()
    ]


async def _mark_moved_clusters(connection: Connection, rows: Sequence[dict[str, Any]]) -> None:
    """Set the reason of start events whose cluster has none of its earlier addresses any more."""
    # The subject of a start event lists the cluster's addresses.
    start_rows = [row for row in rows if row["cause"] == Cause.STARTING and row["subject"]]
    if not start_rows:
        return

    address_list_by_cluster = await event_rows.find_last_addresses(connection, {row["cluster"] for row in start_rows})
    for row in start_rows:
        address_list = row["subject"]
        earlier_address_list = address_list_by_cluster.get(row["cluster"])
        if earlier_address_list and _share_no_address(address_list, earlier_address_list):
            row["reason"] = f"{address_list} instead of {earlier_address_list}"
        address_list_by_cluster[row["cluster"]] = address_list


def _share_no_address(address_list: str, other_address_list: str) -> bool:
    return set(address_list.split(", ")).isdisjoint(other_address_list.split(", "))


async def _read_last_state_events(
    connection: Connection, last_transitions: Sequence[Row]
) -> dict[SubjectKey, LastEvent]:
    """Return each cluster's state after its last transition in the log, and the notices after that."""
    last_events: dict[SubjectKey, LastEvent] = {}
    for row in last_transitions:
        # A replica that stopped watching a cluster says nothing about its state.
        state = None if row["cause"] == Cause.STOPPED else State(row["to_state"])
        last_events[state_key(row["cluster"])] = LastEvent(state, row["at"])

    open_outages = [row for row in last_transitions if row["to_state"] != State.CONNECTED]
    outage_id_by_cluster = {row["cluster"]: row["id"] for row in open_outages}
    for notice in await event_rows.find_notices_after(connection, outage_id_by_cluster):
        key = notice_key(notice["cluster"], notice["cause"])
        last_events[key] = LastEvent(Cause(notice["cause"]), notice["at"])
    return last_events


async def _read_last_application_events(connection: Connection, since: int) -> dict[SubjectKey, LastEvent]:
    """Return the events of applications after a time (UTC ms), each with the time when it was last logged."""
    rows = await event_rows.find_application_events(connection, since)
    return {
        application_key(row["cluster"], row["subject"], row["reason"]): LastEvent(Cause.APPLICATION, row["at"])
        for row in rows
    }


def _to_last_rule_events(rule_rows: Sequence[Row]) -> dict[SubjectKey, LastEvent]:
    """Return the last state of each rule in the log, firing or resolved, and the time (UTC ms) when it began."""
    last_events: dict[SubjectKey, LastEvent] = {}
    for row in rule_rows:
        cause = Cause.FIRING if row["present"] else Cause.RESOLVED
        last_events[rule_key(row["cluster"], row["rule"], row["subject"])] = LastEvent(cause, row["since"])
    return last_events
