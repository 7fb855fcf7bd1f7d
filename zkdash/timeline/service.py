"""Read and write the event log. Only EventService accesses it.

Events are written in order, each in one transaction with its consequences. When a replica takes over recording from
another replica, both have watched the clusters and have seen the same outage at slightly different times. So the new
one only writes what is missing in the log, and where the log still differs from the present. It does the same after
PostgreSQL may have lost its last transactions.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import replace
from typing import Any, Protocol, Unpack

from zkdash.common import StartError, crashpoints
from zkdash.common.bus import Bus
from zkdash.common.clock import now_ms
from zkdash.common.log import get_logger
from zkdash.common.services import Service
from zkdash.common.tasks import Later, MinInterval, later
from zkdash.store import Store
from zkdash.store import events as event_rows
from zkdash.store.errors import StoreUnavailable
from zkdash.store.events import EventFilter
from zkdash.store.queries import change, get, insert_one
from zkdash.store.rows import Row, of_row, words
from zkdash.store.schema import Connection, events, runs
from zkdash.store.topics import HISTORY_TROUBLE
from zkdash.store.workers import BatchWriter
from zkdash.timeline.events import (
    ALIVE_MS,
    WINDOWS_MS,
    Availability,
    Event,
    LaneSegment,
    ProcessRun,
    Transition,
    availability,
    event_of,
    mark_of,
    row_of,
    segments,
)
from zkdash.timeline.takeover import LATE_MS, Key, Known, missing_in_log, without_recorded
from zkdash.timeline.topics import EVENT_RECORDED
from zkdash.zookeeper.facts import ClusterFacts
from zkdash.zookeeper.states import Cause, EventKind, Observation, State
from zkdash.zookeeper.topics import CLUSTER_NOTICE, STATE_CHANGES

L = get_logger(__name__)

TransactionHook = Callable[[Connection, Sequence[Event]], Awaitable[None]]
"""Called with the events of a transaction, in order, before it's committed."""
TOGETHER_S = 0.03
"""Observations within this time after the start of the last transaction share the next one."""
BEAT_S = 5.0
KEEP_MS = 60_000
"""How long observations are kept after they were recorded, in case PostgreSQL loses its last transactions."""
NO_RUN = ProcessRun(id=0, started_at=0, alive_at=0)
_STOP_DEADLINE_S = 3.5  # and half a second more for a store that hangs


class EventService(Service):
    """Records what the clusters' containers observe, and publishes EVENT_RECORDED after each commit.

    If the store fails, observations are kept in memory, in order, and `trouble` describes the problem. Every reading
    method raises StoreUnavailable. `ahead_ms` returns how far the log's time is ahead of this machine's clock, and
    `trouble_elsewhere` why the replica that records can't save events.
    """

    def __init__(
        self,
        bus: Bus,
        store: Store,
        *,
        now: Callable[[], int] = now_ms,
        ahead_ms: Callable[[], int] = lambda: 0,
        trouble_elsewhere: Callable[[], str] = str,
        later: Later = later,
    ) -> None:
        self._bus = bus
        self.consequences: list[TransactionHook] = []
        """Hooks that write more data in an event's transaction: `async def (connection, events)`."""
        self.last_alive: int | None = None
        """The time (UTC ms) of the last sign of life of the previous recording process; None if there was none."""
        self.newest_id = 0
        """The highest id of an event that this replica knows."""
        self._run = NO_RUN
        self._seen: list[Observation] = []
        """The observations of the last minute, and older ones that describe the present. Empty with SQLite."""
        self._follows = False
        """Whether another replica records."""
        self._store = store
        self._now = now
        self._ahead_ms = ahead_ms
        self._trouble_elsewhere = trouble_elsewhere
        self._writer: BatchWriter[Observation] = BatchWriter(
            "The history",
            self._write,
            gather=MinInterval(TOGETHER_S).turn,
            saved=self._publish,
            idle_s=BEAT_S,
            problem_changed=lambda: self._bus.publish(HISTORY_TROUBLE),
            now=now,
            later=later,
        )
        self._next_seq = 1
        self._in_doubt = False
        self._unpublished: list[Event] = []
        self._late = 0
        """The number of observations from an outage of the store that are still to be saved, now that it works."""
        for topic in (*STATE_CHANGES, CLUSTER_NOTICE):
            topic.subscribe(self._bus, self._on_observation)

    @property
    def trouble(self) -> str:
        """Why the log can't be written, since when, and how many events are waiting; empty if there is no problem.

        While another replica records, this may also be its problem.
        """
        away = f"{self._store.where} can't be reached." if self._store.is_away and not self._store.is_file else ""
        return self._writer.problem or away or self._trouble_elsewhere()

    @property
    def catches_up(self) -> bool:
        """Whether the log is still behind after an outage of the store, so that its last states are outdated."""
        return self._late > 0

    def record(self, observation: Observation) -> None:
        """Queue an observation; never blocks."""
        crashpoints.reached("transition-seen")
        if ahead_ms := self._ahead_ms():
            observation = replace(observation, at=observation.at + ahead_ms)
        if not self._store.is_file:
            self._seen.append(observation)
        if not self._follows:
            self._writer.add([observation])

    async def start(self) -> None:
        await self.start_recording()

    async def start_recording(self, *, alongside: bool = False) -> tuple[Observation, ...]:
        """Record the start of this process, and start writing. Raises StartError.

        After `follow`, the observations missing in the log are written first, and returned. If this process was
        watching `alongside` the previous recording replica, it continues that replica's run. Otherwise it starts a
        new run, because there may be a gap in between.
        """
        try:
            last, log = await self._begin_run(alongside=alongside)
        except StoreUnavailable as error:
            raise StartError(f"can't write the history: {error}") from error
        self.last_alive = None if last is None else last["alive_at"]
        # No other replica has recorded since that transaction, so anything seen in the meantime is new.
        since = (self.last_alive or 0) - LATE_MS
        missing = missing_in_log(self._seen, log, since, self._now(), continues=alongside)
        self._follows, self._late = False, len(missing)
        if missing:
            self._writer.add(missing)
        self._writer.start()
        return missing

    async def _begin_run(self, *, alongside: bool) -> tuple[Row | None, dict[Key, Known]]:
        """Begin or continue a run.

        Returns the previous run, and the last known states of the observed clusters in the log.
        """
        at, clusters = self._now(), {observation.cluster for observation in self._seen}
        last, transitions, conditions = await self._store.read(event_rows.recorded, clusters)
        log = _logged_rules(conditions) | await self._store.read(_logged_states, transitions)
        if last is not None and any(seen.kind is EventKind.APPLICATION for seen in self._seen):
            log |= await self._store.read(_logged_application_events, last["alive_at"] - KEEP_MS)
        if last is not None and alongside:
            run, next_seq = ProcessRun(last["id"], last["started_at"], last["alive_at"]), last["last_seq"] + 1
        else:
            async with self._store.begin_recording() as connection:
                run_id = await insert_one(connection, runs, {"started_at": at, "alive_at": at})
            run, next_seq = ProcessRun(run_id, at, at), 1
        if not self._store.is_file and (last is None or self.newest_id > last["newest_id"]):
            async with self._store.begin_recording() as connection:
                await event_rows.skip_lost_ids(connection, self.newest_id)
        self._run, self._next_seq, self._in_doubt, self._unpublished = run, next_seq, False, []
        return last, log

    async def follow(self) -> None:
        """Keep observations in memory from now on, because another replica records."""
        self._follows = True
        await self._writer.give_up()
        self._late = 0
        self._run = NO_RUN

    async def forget_recorded(self) -> None:
        """Drop the observations that were recorded more than a minute ago. Raises StoreUnavailable."""
        if len(without_recorded(self._seen, self._now() - KEEP_MS)) == len(self._seen):
            return
        last = await self._store.read(event_rows.last_run)
        if last is not None:
            self._seen = without_recorded(self._seen, last["alive_at"] - KEEP_MS)

    async def stop(self) -> None:
        """Write the waiting events and the end of this run. If that takes more than 4 s, log that they are lost."""
        await self._writer.stop(_STOP_DEADLINE_S)

    async def _write(self, batch: list[Observation]) -> None:
        """Save events with their consequences.

        An event that fails twice is saved without them, so that it isn't lost.
        """
        for consequences in (self.consequences, self.consequences, []):
            try:
                return await self._commit(batch, consequences)
            except StoreUnavailable:
                self._late = 0
                raise
            except Exception as error:
                if len(batch) > 1:
                    raise  # they are then written one by one
                L.exception("An event couldn't be saved with its incidents and notifications.")
                why = str(error) or type(error).__name__
        self._late = 0
        raise StoreUnavailable(why)

    async def _commit(self, batch: list[Observation], consequences: Sequence[TransactionHook]) -> None:
        now, stops = self._now(), self._writer.stopping and self._writer.waiting == len(batch)
        started_at = min(self._run.started_at, now, *(observation.at for observation in batch))
        in_doubt, self._in_doubt = self._in_doubt, True
        # started_at only changes if the clock was set back, and stopped_at if the previous replica had stopped.
        run = ProcessRun(self._run.id, started_at, now, now if stops else None)
        async with self._store.begin_recording() as connection:
            events = await self._add(connection, batch, run, consequences, in_doubt=in_doubt)
            if batch:
                crashpoints.reached("before-commit")
        if batch:
            crashpoints.reached("after-commit")
        self._late = max(0, (self._writer.waiting if self._writer.problem else self._late) - len(batch))
        self._run = run
        self._in_doubt = False
        self._next_seq += len(batch)
        self._unpublished += events

    async def _add(
        self,
        connection: Connection,
        batch: list[Observation],
        run: ProcessRun,
        consequences: Sequence[TransactionHook],
        *,
        in_doubt: bool,
    ) -> list[Event]:
        first, last = self._next_seq, self._next_seq + len(batch) - 1
        # If the connection broke during the last commit, it may still have succeeded.
        held = await event_rows.of_run(connection, run.id, first, last) if in_doubt and batch else []
        events = [event_of(row) for row in held]
        new = [
            row_of(observation, run.id, seq) for seq, observation in enumerate(batch[len(held) :], first + len(held))
        ]
        if not new:
            await change(connection, runs, run.id, **words(run))
            return events
        await _compare_addresses(connection, new)
        ids = await event_rows.add(connection, new, words(run))
        notices = [id for id, row in zip(ids, new, strict=True) if row["kind"] == EventKind.NOTICE]
        about = await event_rows.link_notices(connection, notices) if notices else {}
        for event_id, row in zip(ids, new, strict=True):
            events.append(event_of({**row, "id": event_id, "about": about.get(event_id)}))
        for consequence in consequences:
            await consequence(connection, events[len(held) :])
        return events

    async def _publish(self) -> None:
        events, self._unpublished = self._unpublished, []
        for event in events:
            self.newest_id = event.id
            self._bus.publish(EVENT_RECORDED, event)
            await asyncio.sleep(0)  # subscribers render on this loop, so let other tasks run

    async def get(self, event_id: int) -> Event | None:
        """Return the event with this id, or None if it doesn't exist."""
        row = await self._store.read(get, events, id=event_id)
        return None if row is None else event_of(row)

    async def about(self, event_id: int) -> list[Event]:
        """Return the notices that belong to a transition, oldest first."""
        return [event_of(row) for row in await self._store.read(event_rows.about, event_id)]

    async def clusters(self) -> list[str]:
        """Return the names of all clusters with events, watched or not."""
        return await self._store.read(event_rows.clusters)

    async def find(self, **wanted: Unpack[EventFilter]) -> list[Event]:
        """Return the events that match the filter, with its limit and order."""
        return [event_of(row) for row in await self._store.read(event_rows.find, **wanted)]

    async def first_start(self) -> int | None:
        """Return the time (UTC ms) when zkdash first started with this log; None if it never did."""
        return await self._store.read(event_rows.first_start)

    async def lanes(self, clusters: Collection[str], since: int, until: int) -> dict[str, tuple[LaneSegment, ...]]:
        """Return the lane of each cluster over [since, until], ending now at the latest."""
        async with self._store.connect() as connection:
            rows = await event_rows.transitions(connection, clusters, since, until)
            recent = [of_row(ProcessRun, row) for row in await event_rows.alive_since(connection, since - ALIVE_MS)]
        now = self._now()
        own = self._run
        if own.stopped_at is None and not self.trouble:  # else recent events are only in memory
            own = replace(own, alive_at=now)
        runs = [*(run for run in recent if run.id != own.id), own]
        marks: dict[str, list[Transition]] = {name: [] for name in clusters}
        for row in rows:
            marks[row["cluster"]].append(mark_of(row))
        return {name: segments(marks[name], runs, since, until, now) for name in clusters}

    async def applications(self, cluster: str, since: int) -> list[str]:
        """Return the types of applications that a cluster's events after a time (UTC ms) are about."""
        subjects = await self._store.read(event_rows.applications_of, cluster, since)
        return sorted({subject.partition(" ")[0] for subject in subjects})

    def _on_observation(self, message: str, container: ClusterFacts) -> None:
        if container.observation is not None:
            self.record(container.observation)


class LaneReader(Protocol):
    """The event log, or the part of it that a user has permission to see."""

    async def lanes(self, clusters: Collection[str], since: int, until: int) -> dict[str, tuple[LaneSegment, ...]]: ...


async def availability_by_window(log: LaneReader, container: ClusterFacts, now: int) -> dict[str, Availability]:
    """Return a cluster's availability in each time window up to now, keyed by window name. Raises StoreUnavailable."""
    longest = max(WINDOWS_MS.values())
    lanes = await log.lanes([container.name], now - longest, now)
    patience_ms = round(container.config.session_timeout_s * 1000)
    lane = lanes[container.name]
    return {name: availability(lane, now - span, now, patience_ms) for name, span in WINDOWS_MS.items()}


async def _compare_addresses(connection: Connection, rows: Sequence[dict[str, Any]]) -> None:
    """Set the reason of start events whose cluster has none of its earlier addresses any more."""
    starts = [row for row in rows if row["cause"] == Cause.STARTING and row["subject"]]
    if not starts:
        return
    before = await event_rows.last_addresses(connection, {row["cluster"] for row in starts})
    for row in starts:
        cluster, now = row["cluster"], row["subject"]
        earlier, before[cluster] = before.get(cluster), now
        if earlier and set(earlier.split(", ")).isdisjoint(now.split(", ")):
            row["reason"] = f"{now} instead of {earlier}"


async def _logged_states(connection: Connection, transitions: Sequence[Row]) -> dict[Key, Known]:
    """Return each cluster's state after its last transition in the log, and the notices after that."""
    known: dict[Key, Known] = {}
    for row in transitions:
        # A replica that stopped watching a cluster says nothing about its state.
        known[row["cluster"],] = (None if row["cause"] == Cause.STOPPED else State(row["to_state"])), row["at"]
    away = {row["cluster"]: row["id"] for row in transitions if row["to_state"] != State.CONNECTED}
    for event in await event_rows.notices_after(connection, away):
        known[event["cluster"], event["cause"]] = Cause(event["cause"]), event["at"]
    return known


async def _logged_application_events(connection: Connection, since: int) -> dict[Key, Known]:
    """Return the events of applications after a time (UTC ms), each with the time when it was last logged."""
    rows = await event_rows.of_applications(connection, since)
    return {(row["cluster"], row["subject"], row["reason"]): (Cause.APPLICATION, row["at"]) for row in rows}


def _logged_rules(conditions: Sequence[Row]) -> dict[Key, Known]:
    """Return the last state of each rule in the log, firing or resolved, and the time (UTC ms) when it began."""
    return {
        (row["cluster"], row["rule"], row["subject"]): (
            Cause.FIRING if row["present"] else Cause.RESOLVED,
            row["since"],
        )
        for row in conditions
    }
