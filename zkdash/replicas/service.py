"""Decide which replica is active, and so records events and sends alerts.

The active replica holds a lease, which it renews every 2 s. A standby replica takes it after 10 s without a renewal.
Each transaction that writes events or alert state checks the lease, so that a replica that was frozen and has lost the
lease can't write any more (`Store.begin_recording`), nor one that doesn't know that PostgreSQL may have lost
transactions.

Whoever takes the lease compares the log with the present, and so does its holder after PostgreSQL was restarted.

Standby replicas publish the active one's changes on their own bus (relay.py), so that their pages stay up to date.

Events get their times from the *event clock*, which is the same in all replicas: the machine's clock plus an offset.
A standby replica chooses the offset to match the active one, and the active one slowly reduces its offset to 0. The
timeline calls this "the log's time".
"""

from __future__ import annotations

import asyncio
import hashlib
import math
import time
import uuid
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, fields, replace
from typing import Protocol

import orjson

import zkdash
from zkdash.common import StartError
from zkdash.common.clock import now_ms
from zkdash.common.events import State
from zkdash.common.log import NOTICE, get_logger
from zkdash.common.services import Service
from zkdash.common.tasks import GRACE_S, cancel
from zkdash.config import Config
from zkdash.replicas.lease import (
    LEASE_RENEWAL_INTERVAL_S,
    LEASE_S,
    LEASE_TRUST_S,
    SignOfLife,
    SignsOfLife,
    choose_clock_offset_ms,
    step_offset_towards_zero,
    update_signs_of_life,
)
from zkdash.replicas.zones import ZoneStates, group_zones_by_state
from zkdash.store import Store
from zkdash.store import replicas as rows
from zkdash.store.errors import StoreUnavailable
from zkdash.store.replicas import NO_LEASE, Lease
from zkdash.store.rows import Row

L = get_logger(__name__)
RESTART_GRACE_S = 600.0
"""How long replicas must be unchanged until what only others know, such as their clusters and routes, is dropped: one
may be restarting."""
RECONNECT_AFTER_PAUSE_MS = 10_000
"""How long after a pause a replica needs to connect again."""
MIN_PAUSE_S = 3.0
"""A replica that stood still for this long may have missed changes and lost its sessions."""
MIN_DISAGREEMENT_S = 10.0
"""How long zones must disagree about a cluster before it's reported: they don't notice an outage at the same time."""
MAX_COMPARED_OUTAGE_AGE_MS = 15_000
"""For an outage that is older than this, the current states in other replicas are ignored."""
CUT_OFF_REASON = "zkdash reaches none of its clusters, and another one reaches them"
PAUSED_REASON = "zkdash was paused"
WATCHES_FEWER_REASON = "another zkdash watches more clusters"
_LEASE_KEY = "the lease"
"""Stands beside the replicas' ids in the signs of life."""
_CONNECTED_CLUSTERS_KEY = ""
"""In the column `away`, the connected clusters are listed under this name, which no cluster has."""
_UNKNOWN_UNTIL_HEARTBEAT = 0
"""Stands for the time since which a replica has been running, until its next heartbeat sets that again."""
_NO_TERM = 0
_ALREADY_EXPIRED = 0.0
"""A monotonic time in the past."""
_EXPIRY_MARGIN_S = 0.05
_STABLE_ERROR_PREFIX_LENGTH = 40
"""The start of an error stays the same; the counts at its end change all the time."""


@dataclass(frozen=True, slots=True)
class Replica:
    """A running zkdash on the same database."""

    id: str
    name: str
    version: str
    config_hash: str
    offline_reason: str
    """Why it can't check the clusters; empty if it can."""
    clock_minus_database_ms: int
    """How far its machine's clock is ahead of PostgreSQL's."""
    started_at: int
    """When it started or was last paused, UTC ms by PostgreSQL's clock."""
    zone: str = ""
    state_by_disconnected_cluster: Mapping[str, str] = field(default_factory=dict)
    event_clock_offset_ms: int = 0
    """How far the time that it gives to events is ahead of its machine's clock."""
    watched_clusters: frozenset[str] = frozenset()
    """Empty for version 1.0."""
    recording_error: str = ""
    """Why it can't save events; empty if it can."""

    @property
    def is_offline(self) -> bool:
        return bool(self.offline_reason)

    def is_connected_to(self, cluster: str) -> bool:
        return cluster not in self.state_by_disconnected_cluster

    @property
    def event_clock_minus_database_ms(self) -> int:
        """How far the time that it gives to events is ahead of PostgreSQL's clock."""
        return self.clock_minus_database_ms + self.event_clock_offset_ms


def replica_from_row(row: Row) -> Replica:
    """Return a database row as a replica."""
    # The column `away` is a JSON object: the state of each disconnected cluster, and one list of the connected ones.
    state_by_disconnected_cluster = orjson.loads(row["away"])
    connected_clusters = state_by_disconnected_cluster.pop(_CONNECTED_CLUSTERS_KEY, None)
    watched_clusters = []
    if connected_clusters is not None:  # version 1.0 doesn't list them
        watched_clusters = [*state_by_disconnected_cluster, *connected_clusters]

    return Replica(
        id=row["id"],
        name=row["name"],
        version=row["version"],
        config_hash=row["config"],
        offline_reason=row["offline"],
        clock_minus_database_ms=row["clock_ms"],
        started_at=row["started_at"],
        zone=row["zone"],
        state_by_disconnected_cluster=state_by_disconnected_cluster,
        event_clock_offset_ms=row["ahead_ms"],
        watched_clusters=frozenset(watched_clusters),
        recording_error=row["trouble"],
    )


@dataclass(frozen=True, slots=True)
class _Heartbeat:
    """What a replica has read in the transaction in which it reported its own state."""

    sent_at_monotonic: float
    """When (monotonic) it began the transaction."""
    database_now_ms: int
    replica_rows: Sequence[Row]
    lease: Lease
    has_renewed_lease: bool
    """Whether this replica held the lease, and still does."""


@dataclass(frozen=True, slots=True)
class _PageSnapshot:
    """What pages say about replicas. They are only updated when it changes."""

    is_store_unavailable: bool
    active_id: str
    zone_disagreements: Mapping[str, str]
    replicas: Sequence[Replica]


class ReplicaHost(Protocol):
    """The process that a replica runs in: it records events and sends alerts when the replica holds the lease."""

    @property
    def config(self) -> Config: ...

    @property
    def offline_reason(self) -> str:
        """Why this process can't check the clusters; "" if it can. Others are preferred then."""

    @property
    def recording_error(self) -> str:
        """Why this process can't save events; "" if it can."""

    def get_cluster_state(self, cluster: str) -> str:
        """Return a cluster's state as seen by this process."""

    async def become_active(self, was_standby: bool, /) -> None:
        """Start recording. `was_standby`: this process was already watching when the previous one last recorded."""

    async def become_standby(self, flush_pending: bool, /) -> None:
        """Stop recording, because another replica is active. If `flush_pending`, also write the waiting events."""

    async def has_savable_memory(self) -> bool:
        """Return whether this process sends alerts from memory, and the database is still as it was before."""

    async def forget_stored_observations(self) -> None:
        """Drop from memory the events that have been recorded. Called every 2 s."""

    async def on_replicas_changed(self) -> None:
        """Called when replicas start, stop or change, or when another one becomes active."""


class ReplicaService(Service):
    """Decides whether this replica records events and sends alerts, and tells its `host`."""

    def __init__(self, store: Store, name: str, host: ReplicaHost) -> None:
        self.id = uuid.uuid4().hex
        self.name = name
        self.running_replicas: tuple[Replica, ...] = ()
        """All running replicas, longest running first. Empty with SQLite."""
        self.active_id = ""
        """The id of the active replica; empty if it isn't known."""
        self.event_clock_offset_ms = 0
        """How far the event clock, which is the same for all replicas, is ahead of this machine's clock."""
        self.zone_disagreements: Mapping[str, str] = {}
        """Clusters that some zones have lost while others are connected -> a description of which zones."""

        self._store = store
        self._host = host
        self._background_tasks: list[asyncio.Task[None]] = []
        self._takeover_task: asyncio.Task[None] | None = None

        self._held_lease = NO_LEASE
        self._unconfirmed_lease_term = _NO_TERM
        """The term of a lease that this replica has tried to take or release without an answer."""
        self._lease_trusted_until = _ALREADY_EXPIRED
        """Until when (monotonic) no other replica can have taken the lease."""
        self._is_database_failing = False
        """Whether the last lease cycle has failed, and not because this replica was paused."""
        self._next_cycle_delay_s = LEASE_RENEWAL_INTERVAL_S
        self._sign_of_life_by_replica_or_lease: SignsOfLife = {}

        self._clock_minus_database_ms = 0
        """How far this machine's clock is ahead of PostgreSQL's."""
        self._last_measured_clock_offset_ms: int | None = None
        self._unpaused_since_ms = _UNKNOWN_UNTIL_HEARTBEAT
        """Since when this replica has been running without a pause, by PostgreSQL's clock."""

        self._cut_off_cycle_count = 0
        """For how many lease cycles in a row only this replica has lost all of its clusters."""
        self._fewer_clusters_cycle_count = 0
        """For how many lease cycles in a row another replica has watched more clusters."""
        self._setup_last_differed_at = -RESTART_GRACE_S  # monotonic, and long enough ago not to count
        self._disagree_since_by_cluster: dict[str, float] = {}

    @property
    def is_active(self) -> bool:
        """Whether this process records events and sends alerts, and no other one can be doing so."""
        return self.active_id == self.id and time.monotonic() < self._lease_trusted_until

    @property
    def _holds_lease(self) -> bool:
        return self._held_lease is not NO_LEASE

    @property
    def _was_just_paused(self) -> bool:
        """Whether no lease cycle has run since this replica stood still."""
        return self._unpaused_since_ms == _UNKNOWN_UNTIL_HEARTBEAT

    def read_event_clock_ms(self) -> int:
        """Return the time that an event would get now (UTC ms)."""
        return now_ms() + self.event_clock_offset_ms

    @property
    def active_replica_error(self) -> str:
        """On a standby replica: why the active one can't save events; empty if it can."""
        if self.active_id == self.id:
            return ""  # this replica reports its own errors directly
        if self._is_database_failing:
            return f"{self._store.where} can't be written."
        active = self._find_replica(self.active_id)
        if active is None or not active.recording_error:
            return ""
        return f"{active.name}: {active.recording_error}"

    @property
    def unrecorded_clusters(self) -> list[str]:
        """The clusters that the active replica doesn't watch, so that nobody is notified about them."""
        active = self._find_replica(self.active_id)
        if active is None or not active.watched_clusters:
            return []  # it isn't known what the active replica watches

        all_clusters: set[str] = set()
        for replica in self.running_replicas:
            all_clusters |= replica.watched_clusters
        return sorted(all_clusters - active.watched_clusters)

    @property
    def what_differs(self) -> str:
        """How the replicas differ: "versions" or "configurations"; empty if they are the same."""
        if len({replica.version for replica in self.running_replicas}) > 1:
            return "versions"
        if len({replica.config_hash for replica in self.running_replicas}) > 1:
            return "configurations"
        return ""

    @property
    def config_differed_recently(self) -> bool:
        """Whether another replica has or recently had a different configuration, with routes that this one lacks."""
        replicas_differ_now = bool(self.what_differs)  # in their versions or configurations
        seconds_since_difference = time.monotonic() - self._setup_last_differed_at
        return replicas_differ_now or seconds_since_difference < RESTART_GRACE_S

    @property
    def offline_replicas(self) -> list[Replica]:
        """The other replicas that can't check the clusters at the moment."""
        return [replica for replica in self.running_replicas if replica.is_offline and replica.id != self.id]

    @property
    def is_another_active(self) -> bool:
        return self.active_id not in ("", self.id)

    def may_send(self, *, from_memory: bool = False) -> bool:
        """Return whether this replica may send alerts, because no other one can be sending now.

        Without the database, nobody knows that. Then the last active one sends: a duplicate is better than silence.
        """
        return self.is_active or (from_memory and self._holds_lease and self._is_database_failing)

    def _find_replica(self, replica_id: str) -> Replica | None:
        return next((replica for replica in self.running_replicas if replica.id == replica_id), None)

    def _list_other_online_replicas(self) -> list[Replica]:
        """Return the other replicas that can check the clusters."""
        return [replica for replica in self.running_replicas if replica.id != self.id and not replica.is_offline]

    # Zones

    def describe_disagreement(self, cluster: str) -> str:
        """Say from which zones a cluster is lost and from which it's connected; "" if they agree."""
        zone_states = self.get_zone_states(cluster)
        return str(zone_states) if zone_states.has_disagreement else ""

    def get_zone_states(self, cluster: str, assumed_own_state: str | None = None) -> ZoneStates:
        """Return the zones by the cluster's state there. `assumed_own_state` replaces what this replica sees."""
        zone_state_pairs = []
        for replica in self._list_replicas_for_zone_comparison():
            if replica.id == self.id:
                state = assumed_own_state or self._host.get_cluster_state(cluster)
            else:
                state = replica.state_by_disconnected_cluster.get(cluster, State.CONNECTED)
            zone_state_pairs.append((f"zone {replica.zone}", state))
        return group_zones_by_state(zone_state_pairs)

    def counts_as_lost(self, cluster: str, lost_at_ms: int) -> bool:
        """Return whether enough zones have lost a cluster that this replica lost at `lost_at_ms` (UTC)."""
        zone_requirement = self._host.config.alerting.lost_from  # "any", "majority" or "all"
        if zone_requirement == "any":
            return True  # this replica's own zone is enough

        outage_age_ms = self.read_event_clock_ms() - lost_at_ms
        if outage_age_ms > MAX_COMPARED_OUTAGE_AGE_MS:
            return True  # what other zones see now says nothing about that time

        zone_states = self.get_zone_states(cluster, assumed_own_state=State.LOST)
        return zone_states.is_lost_in_enough_zones(zone_requirement)

    def _list_replicas_for_zone_comparison(self) -> list[Replica]:
        """Return the replicas with a zone that have the same configuration and can check the clusters.

        The list is empty if this replica has no zone.
        """
        own_replica = self._find_replica(self.id)
        if own_replica is None or not own_replica.zone:
            return []

        comparable = []
        for replica in self.running_replicas:
            has_same_config_and_version = (
                replica.config_hash == own_replica.config_hash and replica.version == own_replica.version
            )
            if has_same_config_and_version and replica.zone and not replica.is_offline:
                comparable.append(replica)
        return comparable

    def _update_zone_disagreements(self) -> None:
        """Note the clusters about which zones have disagreed for MIN_DISAGREEMENT_S seconds."""
        clusters_disconnected_somewhere: set[str] = set()
        for replica in self._list_replicas_for_zone_comparison():
            clusters_disconnected_somewhere.update(replica.state_by_disconnected_cluster)

        now = time.monotonic()
        disagree_since_by_cluster = {}
        lasting_disagreements = {}
        for cluster in clusters_disconnected_somewhere:
            zone_states = self.get_zone_states(cluster)
            if not zone_states.has_disagreement:
                continue
            disagree_since_by_cluster[cluster] = self._disagree_since_by_cluster.get(cluster, now)
            if now - disagree_since_by_cluster[cluster] >= MIN_DISAGREEMENT_S:
                lasting_disagreements[cluster] = str(zone_states)

        self._disagree_since_by_cluster = disagree_since_by_cluster
        self.zone_disagreements = lasting_disagreements

    # Starting and stopping

    async def start(self) -> None:
        """Become active, or stand by if another replica is. Raises StartError."""
        if self._store.is_sqlite:
            await self._become_only_replica()
            return

        self._store.lease = NO_LEASE
        flush_pending = False  # it has recorded nothing yet
        await self._host.become_standby(flush_pending)
        try:
            async with asyncio.timeout(LEASE_TRUST_S), self._store.begin() as connection:
                await rows.delete_stale_replicas(connection)
                database_now_ms = await rows.read_clock(connection)
            self._unpaused_since_ms = database_now_ms
            self._clock_minus_database_ms = now_ms() - database_now_ms
            await self._run_lease_cycle()
        except (StoreUnavailable, TimeoutError) as error:
            raise StartError(f"can't find out which zkdash records events: {error or 'timed out'}") from error

        self._background_tasks = [
            asyncio.create_task(self._repeat_lease_cycles(), name="zkdash: hold the lease"),
            asyncio.create_task(self._watch_for_process_pauses(), name="zkdash: notice pauses"),
        ]
        if self._takeover_task is not None:
            await self._takeover_task  # the first cycle has taken the lease

    async def _become_only_replica(self) -> None:
        self.active_id = self.id
        self._lease_trusted_until = math.inf  # no other replica can take over
        was_standby = False
        await self._host.become_active(was_standby)

    async def hand_over(self) -> None:
        """Let another replica become active, if there is one, because this one is about to stop."""
        was_running = bool(self._background_tasks)
        tasks = list(self._background_tasks)
        if self._takeover_task is not None:
            tasks.append(self._takeover_task)
        self._background_tasks = []
        await cancel(*tasks, at_most_s=GRACE_S)

        has_successor = len(self.running_replicas) > 1  # this replica is one of them
        if was_running and self._holds_lease and has_successor:
            # Even a replica that can't check the clusters now is a better successor than none.
            await self._step_down(flush_pending=True)
            await self.stop()

    async def stop(self) -> None:
        """Remove this replica and release the lease, so that the next one doesn't have to wait until it expires."""
        await cancel(*self._background_tasks, at_most_s=GRACE_S)
        if self._store.is_sqlite:
            return

        try:
            await self._store.write(rows.deregister, self.id)
        except StoreUnavailable as error:
            L.warning("The lease can't be released.", struct_data={"why": str(error)})

    # Background tasks

    async def _repeat_lease_cycles(self) -> None:
        announced_snapshot = self._snapshot_what_pages_show()
        delay_reduction_s = 0.0
        while True:
            await asyncio.sleep(max(0.0, self._next_cycle_delay_s - delay_reduction_s))
            self._next_cycle_delay_s = LEASE_RENEWAL_INTERVAL_S  # the cycle shortens it if the lease is about to expire
            cycle_started_at = time.monotonic()
            await self._run_lease_cycle_and_log_errors()

            snapshot = self._snapshot_what_pages_show()
            if snapshot != announced_snapshot:
                announced_snapshot = snapshot
                await self._host.on_replicas_changed()

            # The cycle's own duration counts towards the interval, but even after a slow one, wait for half of it.
            cycle_took_s = time.monotonic() - cycle_started_at
            delay_reduction_s = min(cycle_took_s, LEASE_RENEWAL_INTERVAL_S / 2)

    async def _run_lease_cycle_and_log_errors(self) -> None:
        was_paused_before = self._was_just_paused
        try:
            await self._run_lease_cycle()
        except (StoreUnavailable, TimeoutError) as error:
            L.warning("The lease can't be renewed.", struct_data={"why": str(error) or "timed out"})
            if isinstance(error, TimeoutError):
                self._store.is_unavailable = True
            self._is_database_failing = was_paused_before or not self._was_just_paused
        except Exception:
            L.exception("Electing the active replica failed.")

    def _snapshot_what_pages_show(self) -> _PageSnapshot:
        """Return a value that changes whenever pages say something else about replicas."""
        return _PageSnapshot(
            is_store_unavailable=self._store.is_unavailable or self._is_database_failing,
            active_id=self.active_id,
            zone_disagreements=self.zone_disagreements,
            replicas=[_blank_volatile_fields(replica) for replica in self.running_replicas],
        )

    async def _watch_for_process_pauses(self) -> None:
        while True:
            monotonic_before = time.monotonic()
            wall_before_ms = now_ms()
            await asyncio.sleep(MIN_PAUSE_S / 3)

            # A sleep that took much too long reveals that the process was frozen. Both clocks are needed, because the
            # monotonic one stands still while the whole machine is suspended.
            slept_s = max(time.monotonic() - monotonic_before, (now_ms() - wall_before_ms) / 1000)
            if slept_s > MIN_PAUSE_S:
                self._distrust_lease_after_pause()

    def _distrust_lease_after_pause(self) -> None:
        """Let another replica become active after this one stood still: it may only have lost its own sessions."""
        self._unpaused_since_ms = _UNKNOWN_UNTIL_HEARTBEAT
        self._lease_trusted_until = _ALREADY_EXPIRED
        self._is_database_failing = False
        if self._holds_lease and self._list_other_online_replicas():
            # Write no more events. The replica that takes over compares what it has seen with the recorded ones.
            self._store.lease = NO_LEASE

    # The lease

    async def _run_lease_cycle(self) -> None:
        """Report this replica's state, and renew, take or release the lease.

        One transaction writes this replica's row, renews the lease if it's ours, and reads the other replicas. After a
        renewal, this replica stays active, unless another one is better suited. Otherwise it's on standby, and takes
        the lease if that is free or has expired, and no other replica comes first.
        """
        await self._release_lease_if_takeover_failed()

        offline_reason = self._host.offline_reason or self._get_cut_off_reason()
        was_paused = self._was_just_paused
        heartbeat = await self._send_heartbeat(offline_reason)
        has_database_returned = self._is_database_failing
        self._is_database_failing = False
        if has_database_returned:
            self._give_holder_time_to_return(heartbeat)
        self._update_running_replicas(heartbeat)
        self._compare_with_other_replicas()

        # Both may have changed while it waited for the database.
        offline_reason = offline_reason or self._get_cut_off_reason()
        was_paused = was_paused or self._was_just_paused

        if heartbeat.has_renewed_lease and has_database_returned:
            await self._stay_active_or_resign(heartbeat, reason_to_resign="")  # first, it saves what is in memory
        elif heartbeat.has_renewed_lease:
            reason_to_resign = self._find_reason_to_resign(offline_reason, was_paused=was_paused)
            await self._stay_active_or_resign(heartbeat, reason_to_resign)
        else:
            await self._stand_by_or_take_lease(heartbeat, is_offline=bool(offline_reason))

    async def _release_lease_if_takeover_failed(self) -> None:
        if self._takeover_task is None or not self._takeover_task.done():
            return
        if error := self._takeover_task.exception():
            L.error("This zkdash can't record events.", struct_data={"why": str(error)})
            await self._release_lease()

    async def _send_heartbeat(self, offline_reason: str) -> _Heartbeat:
        """Write this replica's row, renew the lease if it holds it, and compare its clock with PostgreSQL's."""
        sent_at_monotonic = time.monotonic()
        asked_at_ms = now_ms()
        own_lease = self._held_lease
        was_paused = self._was_just_paused

        async with asyncio.timeout(LEASE_TRUST_S), self._store.begin(lease=True) as connection:
            if was_paused:
                # Until its own sessions are back, what this replica sees doesn't tell whether clusters were lost.
                self._unpaused_since_ms = await rows.read_clock(connection) + RECONNECT_AFTER_PAUSE_MS
                asked_at_ms = now_ms()
            own_row = self._build_own_row(offline_reason)
            # `current_lease` is None if the renewal has failed.
            database_now_ms, replica_rows, current_lease = await rows.record_heartbeat(connection, own_row, own_lease)
            answered_at_ms = now_ms()
            lease = current_lease or await rows.read_lease(connection)

        # PostgreSQL has read its clock about halfway between the request and the answer.
        halfway_ms = (asked_at_ms + answered_at_ms) // 2
        self._clock_minus_database_ms = halfway_ms - database_now_ms
        return _Heartbeat(
            sent_at_monotonic=sent_at_monotonic,
            database_now_ms=database_now_ms,
            replica_rows=replica_rows,
            lease=lease,
            has_renewed_lease=own_lease is not NO_LEASE and current_lease is not None,
        )

    def _give_holder_time_to_return(self, heartbeat: _Heartbeat) -> None:
        """Let the lease count as just renewed: its holder couldn't renew it, and must save what it has sent since."""
        renewal = SignOfLife(database_ms=heartbeat.lease.renewed_at, monotonic_s=heartbeat.sent_at_monotonic)
        self._sign_of_life_by_replica_or_lease = {**self._sign_of_life_by_replica_or_lease, _LEASE_KEY: renewal}

    def _update_running_replicas(self, heartbeat: _Heartbeat) -> None:
        """Note which replicas are alive."""
        # A replica shows that it's alive by updating its row, and the lease's holder by renewing it.
        timestamp_by_key = {row["id"]: row["seen_at"] for row in heartbeat.replica_rows}
        timestamp_by_key[_LEASE_KEY] = heartbeat.lease.renewed_at
        self._sign_of_life_by_replica_or_lease = update_signs_of_life(
            self._sign_of_life_by_replica_or_lease,
            timestamp_by_key,
            database_now_ms=heartbeat.database_now_ms,
            monotonic_now_s=heartbeat.sent_at_monotonic,
        )
        alive_rows = [
            row
            for row in heartbeat.replica_rows
            if self._get_seconds_since_sign_of_life(row["id"], heartbeat) < LEASE_S
        ]
        self.running_replicas = tuple(replica_from_row(row) for row in alive_rows)

    def _compare_with_other_replicas(self) -> None:
        """Note in what, and for how long, this replica has differed from the others."""
        if self.what_differs:
            self._setup_last_differed_at = time.monotonic()

        if self._has_lost_all_clusters_alone():
            self._cut_off_cycle_count += 1
        else:
            self._cut_off_cycle_count = 0

        if self._watches_fewer_clusters():
            self._fewer_clusters_cycle_count += 1
        else:
            self._fewer_clusters_cycle_count = 0

        self._update_zone_disagreements()

    def _get_seconds_since_sign_of_life(self, replica_id_or_lease_key: str, heartbeat: _Heartbeat) -> float:
        """Return the time since the last sign of life of a replica, or of the lease."""
        last_sign = self._sign_of_life_by_replica_or_lease[replica_id_or_lease_key]
        return heartbeat.sent_at_monotonic - last_sign.monotonic_s

    def _get_lease_age_s(self, heartbeat: _Heartbeat) -> float:
        return self._get_seconds_since_sign_of_life(_LEASE_KEY, heartbeat)

    def _find_reason_to_resign(self, offline_reason: str, *, was_paused: bool) -> str:
        """Return why another replica should be active instead of this one; "" if none should."""
        if not self._list_other_online_replicas():
            return ""  # nobody could take over
        if offline_reason:
            return offline_reason
        if was_paused:
            return PAUSED_REASON
        watching_fewer_for_s = self._fewer_clusters_cycle_count * LEASE_RENEWAL_INTERVAL_S
        if watching_fewer_for_s > MIN_DISAGREEMENT_S:  # replicas don't reload their configurations at the same time
            return WATCHES_FEWER_REASON
        return ""

    async def _stay_active_or_resign(self, heartbeat: _Heartbeat, reason_to_resign: str) -> None:
        self._held_lease = heartbeat.lease
        self._lease_trusted_until = heartbeat.sent_at_monotonic + LEASE_TRUST_S
        # An offset that was adopted from the previous active replica shrinks slowly, so that event times don't jump.
        self.event_clock_offset_ms = step_offset_towards_zero(self.event_clock_offset_ms)

        if reason_to_resign:
            L.log(NOTICE, "Another replica is taking over.", struct_data={"why": reason_to_resign})
            await self._release_lease()
            return

        self._store.lease = heartbeat.lease  # allows the store to write events
        await self._host.forget_stored_observations()

    async def _stand_by_or_take_lease(self, heartbeat: _Heartbeat, *, is_offline: bool) -> None:
        """Stop being active if this replica was, and take the lease if it's its turn."""
        stored_lease = heartbeat.lease
        self._adopt_event_clock_of_active_replica(stored_lease.holder)

        is_still_ours = self._is_lease_still_ours(stored_lease)
        if self._holds_lease and is_still_ours and await self._host.has_savable_memory():
            await self._stay_active_until_saved(heartbeat)
            return
        if self._holds_lease:
            # The renewal has failed. If the lease is still ours by right, the database has lost it.
            _log_lost_lease(was_lost_by_database=is_still_ours)
            await self._step_down()

        lease_age_s = self._get_lease_age_s(heartbeat)
        has_live_holder = bool(stored_lease.holder) and lease_age_s < LEASE_S
        if has_live_holder and not is_still_ours:
            self.active_id = stored_lease.holder
            until_just_after_expiry_s = LEASE_S - lease_age_s + _EXPIRY_MARGIN_S
            self._next_cycle_delay_s = min(LEASE_RENEWAL_INTERVAL_S, until_just_after_expiry_s)
            await self._host.forget_stored_observations()
            return

        self.active_id = ""
        is_abandoned = lease_age_s >= 2 * LEASE_S  # those who come first may be unable to take it
        if is_still_ours or self._has_priority_for_lease(is_offline=is_offline) or is_abandoned:
            await self._take_lease(stored_lease)

    async def _stay_active_until_saved(self, heartbeat: _Heartbeat) -> None:
        """Keep sending after a restart of PostgreSQL: a takeover needs to write, which may still be impossible.

        `_held_lease` remains the old one, so renewals keep failing, and the takeover follows once the memory is saved.
        """
        async with self._store.begin(lease=True) as connection:
            lease = await rows.take_lease(connection, self.id, heartbeat.lease)
        if lease is not None:
            self._store.lease = lease
            self._lease_trusted_until = heartbeat.sent_at_monotonic + LEASE_TRUST_S

    def _is_lease_still_ours(self, stored_lease: Lease) -> bool:
        """Return whether this replica may take the lease at once, although it hasn't renewed it."""
        is_recorded_as_holder = stored_lease.holder == self.id
        if not self._holds_lease:
            # An attempt to take or release it got no answer, and has left it with this replica.
            return is_recorded_as_holder and stored_lease.term == self._unconfirmed_lease_term
        if is_recorded_as_holder:
            return True  # the renewal has only failed because PostgreSQL was restarted or restored

        # Nobody can have taken over this early, so the other holder comes from a restored database.
        return time.monotonic() < self._lease_trusted_until

    def _adopt_event_clock_of_active_replica(self, active_id: str) -> None:
        """Give events the same times as the active replica does, even if the machines' clocks differ."""
        active = self._find_replica(active_id)
        if active is None or active.id == self.id:
            return

        # Both replicas know how their clocks differ from PostgreSQL's, which tells how they differ from each other.
        measured_offset_ms = active.event_clock_minus_database_ms - self._clock_minus_database_ms
        if self._last_measured_clock_offset_ms is None:
            self._last_measured_clock_offset_ms = measured_offset_ms  # the first measurement needs no confirmation

        self.event_clock_offset_ms = choose_clock_offset_ms(
            current_offset_ms=self.event_clock_offset_ms,
            previous_measurement_ms=self._last_measured_clock_offset_ms,
            latest_measurement_ms=measured_offset_ms,
        )
        self._last_measured_clock_offset_ms = measured_offset_ms

    def _has_lost_all_clusters_alone(self) -> bool:
        """Return whether this replica has lost all of its clusters (at least two) while another one reaches some."""
        clusters = [cluster.name for cluster in self._host.config.clusters]
        if len(clusters) < 2:
            return False  # the loss of a single cluster doesn't show that this replica is the problem

        has_lost_all = all(
            self._host.get_cluster_state(cluster) in (State.SUSPENDED, State.LOST) for cluster in clusters
        )
        own_replica = self._find_replica(self.id)
        if not has_lost_all or own_replica is None:
            return False

        for replica in self._list_other_online_replicas():
            watches_same_clusters = replica.config_hash == own_replica.config_hash
            if watches_same_clusters and any(replica.is_connected_to(cluster) for cluster in clusters):
                return True
        return False

    def _get_cut_off_reason(self) -> str:
        """Return CUT_OFF_REASON if only this replica keeps losing all of its clusters; otherwise ""."""
        # One cycle isn't enough, because replicas report their states at different times.
        is_confirmed = self._cut_off_cycle_count > 1
        return CUT_OFF_REASON if is_confirmed else ""

    def _watches_fewer_clusters(self) -> bool:
        """Return whether another replica watches more clusters, for example during a change of the configuration."""
        own_cluster_count = len(self._host.config.clusters)
        return any(len(replica.watched_clusters) > own_cluster_count for replica in self._list_other_online_replicas())

    def _has_priority_for_lease(self, *, is_offline: bool) -> bool:
        """Return whether this replica should take a free lease.

        Replicas that watch more clusters come first, then those that have run for longer.
        """
        others = self._list_other_online_replicas()
        if is_offline and others:
            return False

        # The sort is stable, so among those with as many clusters, the longest running one stays first.
        by_priority = sorted(self.running_replicas, key=lambda replica: len(replica.watched_clusters), reverse=True)
        position_by_id = {replica.id: position for position, replica in enumerate(by_priority)}
        return all(position_by_id[self.id] < position_by_id[other.id] for other in others)

    async def _take_lease(self, previous_lease: Lease) -> None:
        # If the answer gets lost, the next cycle recognises the lease as ours by this term.
        self._unconfirmed_lease_term = max(previous_lease.term, 0) + 1
        async with self._store.begin(lease=True) as connection:
            asked_at = time.monotonic()
            lease = await rows.take_lease(connection, self.id, previous_lease)
        self._unconfirmed_lease_term = _NO_TERM
        if lease is None:
            return  # another replica was faster

        L.log(
            NOTICE, "This replica is now active: it records events and sends alerts.", struct_data={"term": lease.term}
        )
        self._store.lease = self._held_lease = lease
        self.active_id = self.id
        self._lease_trusted_until = asked_at + LEASE_TRUST_S

        was_standby = self._has_run_without_pause_since(previous_lease.renewed_at)
        # This can take long, so it runs in a task while the lease keeps being renewed.
        self._takeover_task = asyncio.create_task(self._host.become_active(was_standby), name="zkdash: take over")

    def _has_run_without_pause_since(self, database_time_ms: int) -> bool:
        """Return whether this replica has been watching the clusters without a pause since this time."""
        is_still_starting = not self._background_tasks
        if is_still_starting or self._was_just_paused:
            return False
        return self._unpaused_since_ms <= database_time_ms

    async def _step_down(self, *, flush_pending: bool = False) -> None:
        """Stop recording and sending. If `flush_pending`, also write the waiting events."""
        if not flush_pending:
            self._store.lease = NO_LEASE  # from now on, the store refuses to write events

        takeover = self._takeover_task
        self._takeover_task = None
        if takeover is not None:
            await asyncio.wait({takeover})  # the host must finish becoming active before it becomes standby

        self._lease_trusted_until = _ALREADY_EXPIRED
        await self._host.become_standby(flush_pending)
        self.active_id = ""
        self._store.lease = self._held_lease = NO_LEASE

    async def _release_lease(self) -> None:
        """Release the lease so that another replica can take it immediately."""
        self._unconfirmed_lease_term = self._held_lease.term  # until it's known that it's released
        await self._step_down()
        await self._store.write(rows.release_lease, self.id)
        self._unconfirmed_lease_term = _NO_TERM

    def _build_own_row(self, offline_reason: str) -> dict[str, object]:
        config = self._host.config
        return {
            "id": self.id,
            "name": self.name,
            "version": zkdash.__version__,
            "config": hash_shared_config(config),
            "offline": offline_reason,
            "clock_ms": self._clock_minus_database_ms,
            "ahead_ms": self.event_clock_offset_ms,
            "started_at": self._unpaused_since_ms,
            "zone": config.replicas.zone,
            "away": self._encode_cluster_states(),
            "trouble": self._host.recording_error,
        }

    def _encode_cluster_states(self) -> str:
        clusters = [cluster.name for cluster in self._host.config.clusters]
        state_by_cluster = {cluster: self._host.get_cluster_state(cluster) for cluster in clusters}
        disconnected = {cluster: state for cluster, state in state_by_cluster.items() if state != State.CONNECTED}
        connected = sorted(state_by_cluster.keys() - disconnected.keys())
        # The list of connected clusters shares the JSON object, under a key that no cluster has as its name.
        return orjson.dumps({**disconnected, _CONNECTED_CLUSTERS_KEY: connected}).decode()


def _blank_volatile_fields(replica: Replica) -> Replica:
    """Return a copy without the values that change all the time, so that it can be compared with an earlier one."""
    return replace(
        replica,
        clock_minus_database_ms=0,
        event_clock_offset_ms=0,
        state_by_disconnected_cluster={},
        recording_error=replica.recording_error[:_STABLE_ERROR_PREFIX_LENGTH],  # the counts at its end keep changing
    )


def _log_lost_lease(*, was_lost_by_database: bool) -> None:
    if was_lost_by_database:
        L.log(NOTICE, "PostgreSQL was restarted or restored.")
    else:
        L.log(NOTICE, "Another replica is now active: it records events and sends alerts.")


def hash_shared_config(config: Config) -> str:
    """Return a short hash of the settings that must be the same in all replicas."""
    per_replica_sections = {
        "web",
        "store",
        "files",
        "includes",
        "warnings",
        "warning_places",
        "asab",
        "replicas",
        "kubernetes",
        "origin",
    }
    shared_settings = {
        setting.name: getattr(config, setting.name)
        for setting in fields(config)
        if setting.name not in per_replica_sections
    }
    shared_settings["samples"] = config.store.samples  # the only option of [store] that must be the same
    # Leave out servers from DNS (SRV records), because replicas may see a change at different times.
    shared_settings["clusters"] = [
        replace(cluster, servers=()) if cluster.srv else cluster for cluster in config.clusters
    ]

    text = orjson.dumps(shared_settings, default=_to_json_value, option=orjson.OPT_SORT_KEYS | orjson.OPT_NON_STR_KEYS)
    return hashlib.sha256(text).hexdigest()[:8]


def _to_json_value(value: object) -> object:
    """Convert a value that orjson doesn't support to one that is the same in every process."""
    if isinstance(value, Mapping):
        return dict(value)
    if isinstance(value, (set, frozenset)):
        return sorted(map(str, value))  # the order of a set differs between processes
    return str(value)
