"""Decide which replica is active, and so records events and sends alerts.

The active replica holds a lease, which it renews every 2 s. A standby replica takes it after 10 s without a renewal.
Each transaction that writes events or alert state checks the lease, so that a replica that was frozen and has lost the
lease can't write any more (`Store.begin_recording`), nor one that doesn't know that PostgreSQL may have lost
transactions.

Whoever takes the lease compares the log with the present, and so does its holder after PostgreSQL was restarted.

Standby replicas publish the active one's changes on their own bus (relay.py), so that their pages stay up to date.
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
from zkdash.common.log import NOTICE, get_logger
from zkdash.common.services import Service
from zkdash.common.tasks import GRACE_S, cancel
from zkdash.config import Config
from zkdash.replicas.lease import (
    LEASE_RENEWAL_INTERVAL_S,
    LEASE_S,
    LEASE_TRUST_S,
    SignsOfLife,
    choose_clock_offset_ms,
    slew_clock_offset_ms,
    update_signs_of_life,
)
from zkdash.replicas.zones import ZoneStates, group_zones_by_state
from zkdash.store import Store
from zkdash.store import replicas as rows
from zkdash.store.errors import StoreUnavailable
from zkdash.store.replicas import NO_LEASE, Lease
from zkdash.store.rows import Row, from_row
from zkdash.zookeeper.states import State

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
_NOT_AWAKE_YET = 0
_NO_TERM = 0
_EXPIRY_MARGIN_S = 0.05
_STABLE_ERROR_LENGTH = 40
"""The start of an error stays the same; the counts at its end change all the time."""


@dataclass(frozen=True, slots=True)
class Replica:
    """A running zkdash on the same database.

    `config` is a hash of its configuration. `offline` is the reason why it can't check the clusters; empty if it can.
    `clock_ms` is how far its clock is ahead of PostgreSQL's, and `ahead_ms` how far the log's time is ahead of its
    clock. `started_at` is when it started or was last paused, UTC ms by PostgreSQL's clock. `away` maps the clusters to
    which it isn't connected to their states. `clusters` are all that it watches; empty for version 1.0. `trouble` says
    why it can't save events.
    """

    id: str
    name: str
    version: str
    config: str
    offline: str
    clock_ms: int
    started_at: int
    zone: str = ""
    away: Mapping[str, str] = field(default_factory=dict)
    ahead_ms: int = 0
    clusters: frozenset[str] = frozenset()
    trouble: str = ""

    def is_connected_to(self, cluster: str) -> bool:
        return cluster not in self.away

    @property
    def log_time_minus_database_ms(self) -> int:
        """How far the time that it gives to events is ahead of PostgreSQL's clock."""
        return self.clock_ms + self.ahead_ms


def replica_from_row(row: Row) -> Replica:
    """Return a database row as a replica. Version 1.0 doesn't list its connected clusters."""
    state_by_disconnected_cluster = orjson.loads(row["away"])
    connected_clusters = state_by_disconnected_cluster.pop(_CONNECTED_CLUSTERS_KEY, None)
    clusters = [] if connected_clusters is None else [*state_by_disconnected_cluster, *connected_clusters]
    return from_row(Replica, row, away=state_by_disconnected_cluster, clusters=frozenset(clusters))


@dataclass(frozen=True, slots=True)
class _Heartbeat:
    """What a replica has read in the transaction in which it reported its own state."""

    started_at: float
    """When (monotonic) it began the transaction."""
    database_now_ms: int
    replica_rows: Sequence[Row]
    lease: Lease
    is_renewed: bool
    """Whether this replica held the lease, and still does."""


class ReplicaHost(Protocol):
    """The process that a replica runs in: it records events and sends alerts when the replica holds the lease."""

    @property
    def config(self) -> Config: ...

    @property
    def offline(self) -> str:
        """Why this process can't check the clusters; "" if it can. Others are preferred then."""

    @property
    def recording_trouble(self) -> str:
        """Why this process can't save events; "" if it can."""

    def get_cluster_state(self, cluster: str) -> str:
        """Return a cluster's state as seen by this process."""

    async def become_active(self, was_standby: bool, /) -> None:
        """Start recording. `was_standby`: this process was already watching when the previous one last recorded."""

    async def become_standby(self, flush_pending: bool, /) -> None:
        """Stop recording, because another replica is active. If `flush_pending`, also write the waiting events."""

    async def forget_stored_observations(self) -> None:
        """Drop from memory the events that have been recorded. Called every 2 s."""

    async def replicas_changed(self) -> None:
        """Called when replicas start, stop or change, or when another one becomes active."""


class ReplicaService(Service):
    """Decides whether this replica records events and sends alerts, and tells its `host`."""

    def __init__(self, store: Store, name: str, host: ReplicaHost) -> None:
        self.id = uuid.uuid4().hex
        self.name = name
        self.present: tuple[Replica, ...] = ()
        """All running replicas, longest running first. Empty with SQLite."""
        self.active_id = ""
        """The id of the active replica; empty if it isn't known."""
        self.clock_offset_ms = 0
        """How far the log's time, which is the same for all replicas, is ahead of this machine's clock."""
        self.zone_disagreements: Mapping[str, str] = {}
        """Clusters that some zones have lost while others are connected -> a description of which zones."""

        self._store = store
        self._host = host
        self._tasks: list[asyncio.Task[None]] = []
        self._takeover_task: asyncio.Task[None] | None = None

        self._held_lease = NO_LEASE
        self._unconfirmed_term = _NO_TERM
        """The term of a lease that this replica has tried to take or release without an answer."""
        self._lease_trusted_until = 0.0
        """Until when (monotonic) no other replica can have taken the lease."""
        self._next_cycle_delay_s = LEASE_RENEWAL_INTERVAL_S
        self._signs_of_life: SignsOfLife = {}

        self._clock_minus_database_ms = 0
        """How far this machine's clock is ahead of PostgreSQL's."""
        self._last_measured_offset_ms: int | None = None
        self._awake_since = _NOT_AWAKE_YET
        """Since when this replica has been running without a pause, by PostgreSQL's clock."""

        self._cycles_cut_off = 0
        self._cycles_watching_fewer = 0
        self._last_differed_at = -RESTART_GRACE_S
        self._zones_disagree_since: dict[str, float] = {}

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
        return self._awake_since == _NOT_AWAKE_YET

    def now(self) -> int:
        """Return the log's time (UTC ms)."""
        return now_ms() + self.clock_offset_ms

    @property
    def active_replica_error(self) -> str:
        """On a standby replica: why the active one can't save events; empty if it can."""
        active = self._find_replica(self.active_id)
        if active is None or active.id == self.id or not active.trouble:
            return ""
        return f"{active.name}: {active.trouble}"

    @property
    def unrecorded(self) -> list[str]:
        """The clusters that the active replica doesn't watch, so that nobody is notified about them."""
        active = self._find_replica(self.active_id)
        if active is None or not active.clusters:
            return []

        all_clusters: set[str] = set()
        for replica in self.present:
            all_clusters |= replica.clusters
        return sorted(all_clusters - active.clusters)

    @property
    def difference(self) -> str:
        """How the replicas differ: "versions" or "configurations"; empty if they are the same."""
        if len({replica.version for replica in self.present}) > 1:
            return "versions"
        if len({replica.config for replica in self.present}) > 1:
            return "configurations"
        return ""

    @property
    def config_differed_recently(self) -> bool:
        """Whether another replica has or recently had a different configuration, with routes that this one lacks."""
        replicas_differ_now = bool(self.difference)  # in their versions or configurations
        seconds_since_difference = time.monotonic() - self._last_differed_at
        return replicas_differ_now or seconds_since_difference < RESTART_GRACE_S

    @property
    def offline_replicas(self) -> list[Replica]:
        """The other replicas that can't check the clusters at the moment."""
        return [replica for replica in self.present if replica.offline and replica.id != self.id]

    def may_send(self) -> bool:
        """Return whether this replica may send alerts, because no other one can be sending now."""
        return self.is_active

    def _find_replica(self, replica_id: str) -> Replica | None:
        return next((replica for replica in self.present if replica.id == replica_id), None)

    def _list_other_online_replicas(self) -> list[Replica]:
        """Return the other replicas that can check the clusters."""
        return [replica for replica in self.present if replica.id != self.id and not replica.offline]

    # Zones

    def describe_disagreement(self, cluster: str) -> str:
        """Say from which zones a cluster is lost and from which it's connected; "" if they agree."""
        zones = self.get_zone_states(cluster)
        return str(zones) if zones.disagree else ""

    def get_zone_states(self, cluster: str, own_state: str | None = None) -> ZoneStates:
        """Return the zones by the cluster's state there. `own_state` replaces the state as seen by this replica."""
        zone_state_pairs = []
        for replica in self._list_comparable_replicas():
            if replica.id == self.id:
                state = own_state or self._host.get_cluster_state(cluster)
            else:
                state = replica.away.get(cluster, State.CONNECTED)
            zone_state_pairs.append((f"zone {replica.zone}", state))
        return group_zones_by_state(zone_state_pairs)

    def counts_as_lost(self, cluster: str, at: int) -> bool:
        """Return whether enough zones have lost a cluster that this replica lost at `at` (UTC ms)."""
        required_zones = self._host.config.alerting.lost_from
        if required_zones == "any" or self.now() - at > MAX_COMPARED_OUTAGE_AGE_MS:
            return True
        return self.get_zone_states(cluster, own_state=State.LOST).is_lost_in_enough_zones(required_zones)

    def _list_comparable_replicas(self) -> list[Replica]:
        """Return the replicas with a zone that have the same configuration and can check the clusters.

        The list is empty if this replica has no zone.
        """
        own = self._find_replica(self.id)
        if own is None or not own.zone:
            return []

        comparable = []
        for replica in self.present:
            is_alike = replica.config == own.config and replica.version == own.version
            if is_alike and replica.zone and not replica.offline:
                comparable.append(replica)
        return comparable

    def _update_zone_disagreements(self) -> None:
        """Note the clusters about which zones have disagreed for MIN_DISAGREEMENT_S seconds."""
        disconnected_somewhere: set[str] = set()
        for replica in self._list_comparable_replicas():
            disconnected_somewhere.update(replica.away)

        now = time.monotonic()
        disagree_since_by_cluster = {}
        lasting_disagreements = {}
        for cluster in disconnected_somewhere:
            zones = self.get_zone_states(cluster)
            if not zones.disagree:
                continue
            disagree_since_by_cluster[cluster] = self._zones_disagree_since.get(cluster, now)
            if now - disagree_since_by_cluster[cluster] >= MIN_DISAGREEMENT_S:
                lasting_disagreements[cluster] = str(zones)

        self._zones_disagree_since = disagree_since_by_cluster
        self.zone_disagreements = lasting_disagreements

    # Starting and stopping

    async def start(self) -> None:
        """Become active, or stand by if another replica is. Raises StartError."""
        if self._store.is_sqlite:
            self.active_id = self.id
            self._lease_trusted_until = math.inf
            was_standby = False
            await self._host.become_active(was_standby)
            return

        self._store.lease = NO_LEASE
        flush_pending = False  # it has recorded nothing yet
        await self._host.become_standby(flush_pending)
        try:
            async with asyncio.timeout(LEASE_TRUST_S), self._store.begin() as connection:
                await rows.delete_stale_replicas(connection)
                self._awake_since = await rows.read_clock(connection)
            self._clock_minus_database_ms = now_ms() - self._awake_since
            await self._run_lease_cycle()
        except (StoreUnavailable, TimeoutError) as error:
            raise StartError(f"can't find out which zkdash records events: {error or 'no answer in time'}") from error

        self._tasks = [
            asyncio.create_task(self._repeat_lease_cycles(), name="zkdash: hold the lease"),
            asyncio.create_task(self._notice_pauses(), name="zkdash: notice pauses"),
        ]
        if self._takeover_task is not None:
            await self._takeover_task

    async def hand_over(self) -> None:
        """Let another replica become active, if there is one, because this one is about to stop."""
        was_running = bool(self._tasks)
        tasks = self._tasks if self._takeover_task is None else [*self._tasks, self._takeover_task]
        self._tasks = []
        await cancel(*tasks, at_most_s=GRACE_S)

        has_successor = len(self.present) > 1
        if was_running and self._holds_lease and has_successor:
            # Even a replica that can't check the clusters now is a better successor than none.
            await self._step_down(flush_pending=True)
            await self.stop()

    async def stop(self) -> None:
        """Remove this replica and release the lease, so that the next one doesn't have to wait until it expires."""
        await cancel(*self._tasks, at_most_s=GRACE_S)
        if self._store.is_sqlite:
            return

        try:
            await self._store.write(rows.deregister, self.id)
        except StoreUnavailable as error:
            L.warning("The lease can't be released.", struct_data={"why": str(error)})

    # Background tasks

    async def _repeat_lease_cycles(self) -> None:
        announced_summary = self._summarize_for_pages()
        last_cycle_took_s = 0.0
        while True:
            await asyncio.sleep(max(0.0, self._next_cycle_delay_s - last_cycle_took_s))
            self._next_cycle_delay_s = LEASE_RENEWAL_INTERVAL_S
            started_at = time.monotonic()

            try:
                await self._run_lease_cycle()
            except (StoreUnavailable, TimeoutError) as error:
                # No other replica can take the lease now either. Continue, but stop sending once it may have expired.
                L.warning("The lease can't be renewed.", struct_data={"why": str(error) or "no answer in time"})
                self._store.is_unavailable = True
            except Exception:
                L.exception("Deciding which zkdash records has failed.")

            summary = self._summarize_for_pages()
            if summary != announced_summary:
                announced_summary = summary
                await self._host.replicas_changed()
            # Even after a slow cycle, wait for half of the interval.
            last_cycle_took_s = min(time.monotonic() - started_at, LEASE_RENEWAL_INTERVAL_S / 2)

    def _summarize_for_pages(self) -> object:
        """Return a value that changes whenever pages say something else about replicas."""
        # Leave out what changes all the time.
        replicas = [
            replace(replica, clock_ms=0, ahead_ms=0, away={}, trouble=replica.trouble[:_STABLE_ERROR_LENGTH])
            for replica in self.present
        ]
        return self._store.is_unavailable, self.active_id, self.zone_disagreements, replicas

    async def _notice_pauses(self) -> None:
        """Let another replica become active after this one stood still: it may only have lost its own sessions."""
        while True:
            monotonic_before = time.monotonic()
            wall_before_ms = now_ms()
            await asyncio.sleep(MIN_PAUSE_S / 3)

            # The monotonic clock stands still while the whole machine is suspended.
            slept_s = max(time.monotonic() - monotonic_before, (now_ms() - wall_before_ms) / 1000)
            if slept_s <= MIN_PAUSE_S:
                continue

            self._awake_since = _NOT_AWAKE_YET
            self._lease_trusted_until = 0.0
            if self._holds_lease and self._list_other_online_replicas():
                self._store.lease = NO_LEASE  # the next one compares what it has seen with the log

    # The lease

    async def _run_lease_cycle(self) -> None:
        """Report this replica's state, and renew, take or release the lease.

        One transaction writes this replica's row, renews the lease if it's ours, and reads the other replicas. After a
        renewal, this replica stays active, unless another one is better suited. Otherwise it's on standby, and takes
        the lease if that is free or has expired, and no other replica comes first.
        """
        await self._release_if_takeover_failed()

        offline_reason = self._host.offline or self._get_cut_off_reason()
        was_paused = self._was_just_paused
        heartbeat = await self._exchange_heartbeat(offline_reason)
        self._update_replicas(heartbeat)

        # Both may have changed while it waited for the database.
        offline_reason = offline_reason or self._get_cut_off_reason()
        was_paused = was_paused or self._was_just_paused

        if heartbeat.is_renewed:
            await self._stay_active(heartbeat, self._find_reason_to_resign(offline_reason, was_paused=was_paused))
        else:
            await self._stand_by(heartbeat, is_offline=bool(offline_reason))

    async def _release_if_takeover_failed(self) -> None:
        if self._takeover_task is None or not self._takeover_task.done():
            return
        if error := self._takeover_task.exception():
            L.error("This zkdash can't record events.", struct_data={"why": str(error)})
            await self._release_lease()

    async def _exchange_heartbeat(self, offline_reason: str) -> _Heartbeat:
        """Write this replica's row, renew the lease if it holds it, and compare its clock with PostgreSQL's."""
        started_at = time.monotonic()
        asked_ms = now_ms()
        own_lease = self._held_lease
        was_paused = self._was_just_paused

        async with asyncio.timeout(LEASE_TRUST_S), self._store.begin(lease=True) as connection:
            if was_paused:
                # Until its own sessions are back, what this replica sees doesn't tell whether clusters were lost.
                self._awake_since = await rows.read_clock(connection) + RECONNECT_AFTER_PAUSE_MS
                asked_ms = now_ms()
            own_row = self._build_own_row(offline_reason)
            database_now_ms, replica_rows, current_lease = await rows.record_heartbeat(connection, own_row, own_lease)
            answered_ms = now_ms()
            lease = current_lease or await rows.read_lease(connection)

        self._clock_minus_database_ms = (asked_ms + answered_ms) // 2 - database_now_ms
        return _Heartbeat(
            started_at=started_at,
            database_now_ms=database_now_ms,
            replica_rows=replica_rows,
            lease=lease,
            is_renewed=own_lease is not NO_LEASE and current_lease is not None,
        )

    def _update_replicas(self, heartbeat: _Heartbeat) -> None:
        """Note which replicas are alive, and how they compare with this one."""
        timestamps_by_key = {row["id"]: row["seen_at"] for row in heartbeat.replica_rows}
        timestamps_by_key[_LEASE_KEY] = heartbeat.lease.renewed_at
        self._signs_of_life = update_signs_of_life(
            self._signs_of_life,
            timestamps_by_key,
            database_now_ms=heartbeat.database_now_ms,
            now_s=heartbeat.started_at,
        )
        alive_rows = [
            row
            for row in heartbeat.replica_rows
            if self._get_seconds_since_sign_of_life(row["id"], heartbeat) < LEASE_S
        ]
        self.present = tuple(replica_from_row(row) for row in alive_rows)

        if self.difference:
            self._last_differed_at = time.monotonic()
        self._cycles_cut_off = self._cycles_cut_off + 1 if self._is_cut_off_from_clusters() else 0
        self._cycles_watching_fewer = self._cycles_watching_fewer + 1 if self._watches_fewer_clusters() else 0
        self._update_zone_disagreements()

    def _get_seconds_since_sign_of_life(self, key: str, heartbeat: _Heartbeat) -> float:
        """Return the time since the last sign of life of a replica, or of the lease."""
        return heartbeat.started_at - self._signs_of_life[key].monotonic_s

    def _get_lease_age_s(self, heartbeat: _Heartbeat) -> float:
        return self._get_seconds_since_sign_of_life(_LEASE_KEY, heartbeat)

    def _find_reason_to_resign(self, offline_reason: str, *, was_paused: bool) -> str:
        """Return why another replica should be active instead of this one; "" if none should."""
        if not self._list_other_online_replicas():
            return ""
        if offline_reason:
            return offline_reason
        if was_paused:
            return PAUSED_REASON
        watching_fewer_for_s = self._cycles_watching_fewer * LEASE_RENEWAL_INTERVAL_S
        if watching_fewer_for_s > MIN_DISAGREEMENT_S:
            return WATCHES_FEWER_REASON
        return ""

    async def _stay_active(self, heartbeat: _Heartbeat, reason_to_resign: str) -> None:
        self._held_lease = heartbeat.lease
        self._lease_trusted_until = heartbeat.started_at + LEASE_TRUST_S
        self.clock_offset_ms = slew_clock_offset_ms(self.clock_offset_ms)

        if reason_to_resign:
            L.log(NOTICE, "Another zkdash records from now on.", struct_data={"why": reason_to_resign})
            await self._release_lease()
            return

        self._store.lease = heartbeat.lease
        await self._host.forget_stored_observations()

    async def _stand_by(self, heartbeat: _Heartbeat, *, is_offline: bool) -> None:
        """Stop being active if this replica was, and take the lease if it's its turn."""
        stored_lease = heartbeat.lease
        self._adopt_clock_of_active(stored_lease.holder)

        may_reclaim = self._may_reclaim_lease(stored_lease)
        if self._holds_lease:
            # The renewal has failed. If the lease is still ours by right, the database has lost it.
            _log_lost_lease(was_lost_by_database=may_reclaim)
            await self._step_down()

        lease_age_s = self._get_lease_age_s(heartbeat)
        is_held = bool(stored_lease.holder) and lease_age_s < LEASE_S
        if is_held and not may_reclaim:
            self.active_id = stored_lease.holder
            just_after_expiry_s = LEASE_S - lease_age_s + _EXPIRY_MARGIN_S
            self._next_cycle_delay_s = min(LEASE_RENEWAL_INTERVAL_S, just_after_expiry_s)
            await self._host.forget_stored_observations()
            return

        self.active_id = ""
        is_abandoned = lease_age_s >= 2 * LEASE_S  # those who come first may be unable to take it
        if may_reclaim or self._is_first_in_line(is_offline=is_offline) or is_abandoned:
            await self._take_lease(stored_lease)

    def _may_reclaim_lease(self, stored_lease: Lease) -> bool:
        """Return whether this replica may take the lease at once, although it hasn't renewed it."""
        is_recorded_as_holder = stored_lease.holder == self.id
        if not self._holds_lease:
            # An attempt to take or release it got no answer, and has left it with this replica.
            return is_recorded_as_holder and stored_lease.term == self._unconfirmed_term
        if is_recorded_as_holder:
            return True

        # Nobody can have taken over this early, so the other holder comes from a restored database.
        return time.monotonic() < self._lease_trusted_until

    def _adopt_clock_of_active(self, active_id: str) -> None:
        """Use the active replica's time for the log, if the machines' clocks differ."""
        active = self._find_replica(active_id)
        if active is None or active.id == self.id:
            return

        measured_ms = active.log_time_minus_database_ms - self._clock_minus_database_ms
        previous_ms = measured_ms if self._last_measured_offset_ms is None else self._last_measured_offset_ms
        self.clock_offset_ms = choose_clock_offset_ms(self.clock_offset_ms, previous_ms, measured_ms)
        self._last_measured_offset_ms = measured_ms

    def _is_cut_off_from_clusters(self) -> bool:
        """Return whether this replica has lost all of its clusters (at least two) while another one reaches some."""
        clusters = [cluster.name for cluster in self._host.config.clusters]
        has_lost_all = all(
            self._host.get_cluster_state(cluster) in (State.SUSPENDED, State.LOST) for cluster in clusters
        )
        own = self._find_replica(self.id)
        if len(clusters) < 2 or not has_lost_all or own is None:
            return False

        for replica in self._list_other_online_replicas():
            watches_same_clusters = replica.config == own.config
            if watches_same_clusters and any(replica.is_connected_to(cluster) for cluster in clusters):
                return True
        return False

    def _get_cut_off_reason(self) -> str:
        """One cycle isn't enough, because replicas report their states at different times."""
        is_confirmed = self._cycles_cut_off > 1
        return CUT_OFF_REASON if is_confirmed else ""

    def _watches_fewer_clusters(self) -> bool:
        """Return whether another replica watches more clusters, for example during a change of the configuration."""
        own_count = len(self._host.config.clusters)
        return any(len(replica.clusters) > own_count for replica in self._list_other_online_replicas())

    def _is_first_in_line(self, *, is_offline: bool) -> bool:
        """Return whether this replica should take a free lease.

        Replicas that watch more clusters come first, then those that have run for longer.
        """
        others = self._list_other_online_replicas()
        if is_offline and others:
            return False

        by_priority = sorted(self.present, key=lambda replica: -len(replica.clusters))
        position_by_id = {replica.id: position for position, replica in enumerate(by_priority)}
        return all(position_by_id[self.id] < position_by_id[other.id] for other in others)

    async def _take_lease(self, previous: Lease) -> None:
        self._unconfirmed_term = max(previous.term, 0) + 1
        async with self._store.begin(lease=True) as connection:
            asked_at = time.monotonic()
            lease = await rows.take_lease(connection, self.id, previous)
        self._unconfirmed_term = _NO_TERM
        if lease is None:
            return  # another replica was faster

        L.log(NOTICE, "This zkdash records events and sends alerts now.", struct_data={"term": lease.term})
        self._store.lease = self._held_lease = lease
        self.active_id = self.id
        self._lease_trusted_until = asked_at + LEASE_TRUST_S

        was_awake_at_last_renewal = not self._was_just_paused and self._awake_since <= previous.renewed_at
        is_starting = not self._tasks
        was_standby = was_awake_at_last_renewal and not is_starting
        # This can take long, so it runs in a task while the lease keeps being renewed.
        self._takeover_task = asyncio.create_task(self._host.become_active(was_standby), name="zkdash: take over")

    async def _step_down(self, *, flush_pending: bool = False) -> None:
        """Stop recording and sending. If `flush_pending`, also write the waiting events."""
        if not flush_pending:
            self._store.lease = NO_LEASE

        takeover = self._takeover_task
        self._takeover_task = None
        if takeover is not None:
            await asyncio.wait({takeover})

        self._lease_trusted_until = 0.0
        await self._host.become_standby(flush_pending)
        self.active_id = ""
        self._store.lease = self._held_lease = NO_LEASE

    async def _release_lease(self) -> None:
        """Release the lease so that another replica can take it immediately."""
        self._unconfirmed_term = self._held_lease.term  # until it's known that it's released
        await self._step_down()
        await self._store.write(rows.release_lease, self.id)
        self._unconfirmed_term = _NO_TERM

    def _build_own_row(self, offline_reason: str) -> dict[str, object]:
        config = self._host.config
        return {
            "id": self.id,
            "name": self.name,
            "version": zkdash.__version__,
            "config": hash_shared_config(config),
            "offline": offline_reason,
            "clock_ms": self._clock_minus_database_ms,  # this machine's clock, compared with PostgreSQL's
            "ahead_ms": self.clock_offset_ms,  # the log's time, compared with this machine's clock
            "started_at": self._awake_since,
            "zone": config.replicas.zone,
            "away": self._encode_cluster_states(),
            "trouble": self._host.recording_trouble,
        }

    def _encode_cluster_states(self) -> str:
        clusters = [cluster.name for cluster in self._host.config.clusters]
        state_by_cluster = {cluster: self._host.get_cluster_state(cluster) for cluster in clusters}
        disconnected = {cluster: state for cluster, state in state_by_cluster.items() if state != State.CONNECTED}
        connected = sorted(state_by_cluster.keys() - disconnected.keys())
        return orjson.dumps({**disconnected, _CONNECTED_CLUSTERS_KEY: connected}).decode()


def _log_lost_lease(*, was_lost_by_database: bool) -> None:
    if was_lost_by_database:
        L.log(NOTICE, "PostgreSQL was restarted or restored.")
    else:
        L.log(NOTICE, "Another zkdash records events and sends alerts now.")


def hash_shared_config(config: Config) -> str:
    """Return a short hash of the settings that must be the same in all replicas."""
    local_sections = {
        "web",
        "store",
        "files",
        "includes",
        "warnings",
        "warning_places",
        "asab",
        "replicas",
        "kubernetes",
    }
    shared_settings = {
        setting.name: getattr(config, setting.name) for setting in fields(config) if setting.name not in local_sections
    }
    shared_settings["samples"] = config.store.samples
    # Leave out servers from DNS, because replicas may see a change there at different times.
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
        return sorted(map(str, value))
    return str(value)
