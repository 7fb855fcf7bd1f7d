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
import math
import time
import uuid
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

import zkdash
from zkdash.common import StartError
from zkdash.common.clock import now_ms
from zkdash.common.log import NOTICE, get_logger
from zkdash.common.services import Service
from zkdash.common.tasks import GRACE_S, cancel
from zkdash.replicas.comparison import hash_shared_config
from zkdash.replicas.event_clock import EventClock
from zkdash.replicas.lease import (
    LEASE_RENEWAL_INTERVAL_S,
    LEASE_S,
    LEASE_TRUST_S,
    SignOfLife,
    SignsOfLife,
    update_signs_of_life,
)
from zkdash.replicas.peers import Peers
from zkdash.replicas.replica import Replica, ReplicaHost, encode_cluster_states, replica_from_row
from zkdash.replicas.succession import Succession
from zkdash.replicas.zones import Zones
from zkdash.store import Store
from zkdash.store import replicas as rows
from zkdash.store.errors import StoreUnavailable
from zkdash.store.memory import try_writing
from zkdash.store.replicas import NO_LEASE, Lease
from zkdash.store.rows import Row

L = get_logger(__name__)
RECONNECT_AFTER_PAUSE_MS = 10_000
"""How long after a pause a replica needs to connect again."""
MIN_PAUSE_S = 3.0
"""A replica that stood still for this long may have missed changes and lost its sessions."""
_LEASE_KEY = "the lease"
"""Stands beside the replicas' ids in the signs of life."""
_UNKNOWN_UNTIL_HEARTBEAT = 0
"""Stands for the time since which a replica has been running, until its next heartbeat sets that again."""
_NO_TERM = 0
_ALREADY_EXPIRED = 0.0
"""A monotonic time in the past."""
_EXPIRY_MARGIN_S = 0.05
_STABLE_ERROR_PREFIX_LENGTH = 40
"""The start of an error stays the same; the counts at its end change all the time."""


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


class ReplicaService(Service):
    """Decides whether this replica records events and sends alerts, and tells its `host`."""

    def __init__(self, store: Store, name: str, host: ReplicaHost) -> None:
        self.id = uuid.uuid4().hex
        self.name = name
        self.active_id = ""
        """The id of the active replica; empty if it isn't known."""
        self.peers = Peers(self.id)
        self.event_clock = EventClock(self.peers)
        self.zones = Zones(self.peers, host, self.event_clock)

        self._succession = Succession(self.peers, host)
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
        self._unpaused_since_ms = _UNKNOWN_UNTIL_HEARTBEAT
        """Since when this replica has been running without a pause, by PostgreSQL's clock."""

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

    @property
    def active_replica_error(self) -> str:
        """On a standby replica: why the active one can't save events; empty if it can."""
        if self.active_id == self.id:
            return ""  # this replica reports its own errors directly
        if self._is_database_failing:
            return f"{self._store.where} can't be written."
        active = self.peers.find_replica(self.active_id)
        if active is None or not active.recording_error:
            return ""
        return f"{active.name}: {active.recording_error}"

    @property
    def lease_error(self) -> str:
        """On the last active replica: says that the database has let its lease run out; otherwise empty."""
        if self._holds_lease and self._is_database_failing and not self.is_active:
            return f"{self._store.where}: the lease can't be renewed"
        return ""

    @property
    def unrecorded_clusters(self) -> list[str]:
        """The clusters that the active replica doesn't watch, so that nobody is notified about them."""
        active = self.peers.find_replica(self.active_id)
        if active is None or not active.watched_clusters:
            return []  # it isn't known what the active replica watches

        all_clusters: set[str] = set()
        for replica in self.peers.running_replicas:
            all_clusters |= replica.watched_clusters
        return sorted(all_clusters - active.watched_clusters)

    @property
    def is_another_active(self) -> bool:
        return self.active_id not in ("", self.id)

    def may_send(self, *, from_memory: bool = False) -> bool:
        """Return whether this replica may send alerts, because no other one can be sending now.

        Without the database, nobody knows that. Then the last active one sends: a duplicate is better than silence.
        """
        return self.is_active or (from_memory and bool(self.lease_error))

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
            self.event_clock.clock_minus_database_ms = now_ms() - database_now_ms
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

        has_successor = len(self.peers.running_replicas) > 1  # this replica is one of them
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
        except Exception:
            L.exception("Electing the active replica failed.")
        else:
            self._is_database_failing = False
            return
        self._is_database_failing = was_paused_before or not self._was_just_paused

    def _snapshot_what_pages_show(self) -> _PageSnapshot:
        """Return a value that changes whenever pages say something else about replicas."""
        return _PageSnapshot(
            is_store_unavailable=self._store.is_unavailable or self._is_database_failing,
            active_id=self.active_id,
            zone_disagreements=self.zones.disagreements,
            replicas=[_blank_volatile_fields(replica) for replica in self.peers.running_replicas],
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
        if self._holds_lease and self.peers.list_other_online_replicas():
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

        offline_reason = self._host.offline_reason or self._succession.get_cut_off_reason()
        was_paused = self._was_just_paused
        heartbeat = await self._send_heartbeat(offline_reason)
        has_database_returned = self._is_database_failing
        if has_database_returned:
            self._give_holder_time_to_return(heartbeat)
        self._update_running_replicas(heartbeat)
        self._succession.compare_with_other_replicas()
        self.zones.update_disagreements()

        # Both may have changed while it waited for the database.
        offline_reason = offline_reason or self._succession.get_cut_off_reason()
        was_paused = was_paused or self._was_just_paused

        if heartbeat.has_renewed_lease and has_database_returned:
            await self._stay_active_or_resign(heartbeat, reason_to_resign="")  # first, it saves what is in memory
        elif heartbeat.has_renewed_lease:
            reason_to_resign = self._succession.find_reason_to_resign(offline_reason, was_paused=was_paused)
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
        self.event_clock.clock_minus_database_ms = halfway_ms - database_now_ms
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
        self.peers.update(tuple(replica_from_row(row) for row in alive_rows))

    def _get_seconds_since_sign_of_life(self, replica_id_or_lease_key: str, heartbeat: _Heartbeat) -> float:
        """Return the time since the last sign of life of a replica, or of the lease."""
        last_sign = self._sign_of_life_by_replica_or_lease[replica_id_or_lease_key]
        return heartbeat.sent_at_monotonic - last_sign.monotonic_s

    def _get_lease_age_s(self, heartbeat: _Heartbeat) -> float:
        return self._get_seconds_since_sign_of_life(_LEASE_KEY, heartbeat)

    async def _stay_active_or_resign(self, heartbeat: _Heartbeat, reason_to_resign: str) -> None:
        self._held_lease = heartbeat.lease
        self._lease_trusted_until = heartbeat.sent_at_monotonic + LEASE_TRUST_S
        self.event_clock.approach_own_clock()

        if reason_to_resign:
            L.log(NOTICE, "Another replica is taking over.", struct_data={"why": reason_to_resign})
            await self._release_lease()
            return

        self._store.lease = heartbeat.lease  # allows the store to write events
        await self._host.forget_stored_observations()

    async def _stand_by_or_take_lease(self, heartbeat: _Heartbeat, *, is_offline: bool) -> None:
        """Stop being active if this replica was, and take the lease if it's its turn."""
        stored_lease = heartbeat.lease
        self.event_clock.follow_active_replica(stored_lease.holder)

        is_still_ours = self._is_lease_still_ours(stored_lease)
        if self._holds_lease and is_still_ours and await self._host.has_savable_memory():
            await self._stay_active_until_saved(heartbeat)
            return
        if self._holds_lease and is_still_ours:
            await self._store.write(try_writing)  # after stepping down, it can't send until a takeover has succeeded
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
        if is_still_ours or self._succession.has_priority_for_lease(is_offline=is_offline) or is_abandoned:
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
        self._is_database_failing = False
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
            "clock_ms": self.event_clock.clock_minus_database_ms,
            "ahead_ms": self.event_clock.offset_ms,
            "started_at": self._unpaused_since_ms,
            "zone": config.replicas.zone,
            "away": encode_cluster_states(self._host),
            "trouble": self._host.recording_error,
        }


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
