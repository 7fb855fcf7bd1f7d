"""ReplicaService: decide which replica records events and sends alerts.

The recording replica holds a lease, which it renews every 2 s. Another one takes it after 10 s without a renewal. Each
transaction that writes events or alert state checks the lease, so that a replica that was frozen and has lost the lease
can't write any more (`Store.begin_recording`), nor one that doesn't know that PostgreSQL may have lost transactions.

Whoever takes the lease compares the log with the present, and so does its holder after PostgreSQL was restarted.

The other replicas publish its changes on their own bus, so that their pages stay up to date.
"""

from __future__ import annotations

import asyncio
import hashlib
import time
import uuid
from collections.abc import Mapping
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
from zkdash.replicas.lease import LEASE_S, TRUST_S, TURN_S, Signs, agreed_ahead_ms, signs_of_life, slewed_ms
from zkdash.replicas.zones import ZoneStates, zone_states
from zkdash.store import Store
from zkdash.store import replicas as rows
from zkdash.store.errors import StoreUnavailable
from zkdash.store.replicas import NOBODY, Lease
from zkdash.store.rows import Row, of_row
from zkdash.zookeeper.states import State

L = get_logger(__name__)
ABSENT_S = 600.0
"""How long replicas must be unchanged until what only others know, such as their clusters and routes, is dropped: one
may be restarting."""
RECONNECTS_MS = 10_000
"""How long after a pause a replica needs to connect again."""
PAUSED_S = 3.0
"""A replica that stood still for this long may have missed changes and lost its sessions."""
SETTLED_S = 10.0
"""How long zones must disagree about a cluster before it's reported: they don't notice an outage at the same time."""
FRESH_MS = 15_000
"""For an outage that is older than this, the current states in other replicas are ignored."""
CUT_OFF = "zkdash reaches none of its clusters, and another one reaches them"
PAUSED = "zkdash was paused"
FEWER = "another zkdash watches more clusters"
_LEASE = "the lease"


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


def replica_of(row: Row) -> Replica:
    """Return a database row as a replica. Except in version 1.0, `away` also lists the connected clusters, under ""."""
    away = orjson.loads(row["away"])
    connected = away.pop("", None)
    return of_row(Replica, row, away=away, clusters=frozenset(() if connected is None else (*away, *connected)))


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

    def state_of(self, cluster: str) -> str:
        """Return a cluster's state as seen by this process."""

    async def lead(self, alongside: bool) -> None:
        """Start recording. `alongside`: this process was already watching while the previous one recorded."""

    async def follow(self, in_time: bool) -> None:
        """Stop recording, because another replica records. If `in_time`, also write the waiting events."""

    async def tidy(self) -> None:
        """Forget what has been recorded. Called every 2 s."""

    async def replicas_changed(self) -> None:
        """Called when replicas start, stop or change, or when another one starts to record."""


class ReplicaService(Service):
    """Decides whether this replica records events and sends alerts, and tells its `host`."""

    def __init__(self, store: Store, name: str, host: ReplicaHost) -> None:
        self.id = uuid.uuid4().hex
        self.name = name
        self.present: tuple[Replica, ...] = ()
        """All running replicas, longest running first. Empty with SQLite."""
        self.recorder = ""
        """The id of the recording replica; empty if it isn't known."""
        self.ahead_ms = 0
        """How far the log's time, which is the same for all replicas, is ahead of this machine's clock."""
        self.divided: Mapping[str, str] = {}
        """Clusters that some zones have lost while others are connected -> a description of which zones."""
        self._store = store
        self._host = host
        self._differ_since: dict[str, float] = {}
        self._signs: Signs = {}
        self._measured_ms: int | None = None
        self._clock_ms = 0
        self._lease = NOBODY
        """The lease, while this replica holds it."""
        self._claimed = 0
        """The term of a lease that this replica has tried to take without an answer."""
        self._trusted_until = 0.0
        self._next_turn_s = TURN_S
        self._cut_off_turns = 0
        self._fewer_turns = 0
        self._differed_at = -ABSENT_S
        self._awake_since = 0
        """Since when this replica has been running without a pause, by PostgreSQL's clock; 0 until the next turn."""
        self._leading: asyncio.Task[None] | None = None
        self._tasks: list[asyncio.Task[None]] = []

    @property
    def records(self) -> bool:
        """Whether this process records events and sends alerts, and no other one can be doing so."""
        return self.recorder == self.id and time.monotonic() < self._trusted_until

    def now(self) -> int:
        """Return the log's time (UTC ms)."""
        return now_ms() + self.ahead_ms

    @property
    def trouble(self) -> str:
        """Why the recording replica can't save events, if another one records; empty if it can."""
        recorder = next((replica for replica in self.present if replica.id == self.recorder != self.id), None)
        return f"{recorder.name}: {recorder.trouble}" if recorder and recorder.trouble else ""

    @property
    def unrecorded(self) -> list[str]:
        """The clusters that the recording replica doesn't watch, so that nobody is notified about them."""
        known = next((replica.clusters for replica in self.present if replica.id == self.recorder), None)
        return sorted({name for replica in self.present for name in replica.clusters} - known) if known else []

    @property
    def difference(self) -> str:
        """How the replicas differ: "versions" or "configurations"; empty if they are the same."""
        if len({replica.version for replica in self.present}) > 1:
            return "versions"
        return "configurations" if len({replica.config for replica in self.present}) > 1 else ""

    @property
    def differed_lately(self) -> bool:
        """Whether another replica has or recently had a different configuration, with routes that this one lacks."""
        return bool(self.difference) or time.monotonic() - self._differed_at < ABSENT_S

    @property
    def blind(self) -> list[Replica]:
        """The other replicas that can't check the clusters at the moment."""
        return [replica for replica in self.present if replica.offline and replica.id != self.id]

    def describe_disagreement(self, cluster: str) -> str:
        """Say from which zones a cluster is lost and from which it's connected; "" if they agree."""
        zones = self.zones_of(cluster)
        return str(zones) if zones.differ else ""

    def zones_of(self, cluster: str, own: str | None = None) -> ZoneStates:
        """Return the zones by the cluster's state there. `own` replaces the state as seen by this replica."""
        return zone_states(
            (
                f"zone {replica.zone}",
                (own or self._host.state_of(cluster))
                if replica.id == self.id
                else replica.away.get(cluster, State.CONNECTED),
            )
            for replica in self._comparable()
        )

    def counts_as_lost(self, cluster: str, at: int) -> bool:
        """Return whether enough zones have lost a cluster that this replica lost at `at` (UTC ms)."""
        lost_from = self._host.config.alerting.lost_from
        if lost_from == "any" or self.now() - at > FRESH_MS:
            return True
        return self.zones_of(cluster, State.LOST).count_as_lost(lost_from)

    def _comparable(self) -> list[Replica]:
        """Return the replicas with a zone that have the same configuration and can check the clusters.

        The list is empty if this replica has no zone.
        """
        own = next((replica for replica in self.present if replica.id == self.id), None)
        if own is None or not own.zone:
            return []
        alike = (replica for replica in self.present if (replica.config, replica.version) == (own.config, own.version))
        return [replica for replica in alike if replica.zone and not replica.offline]

    def _compare(self) -> None:
        """Update `divided`: the clusters about which zones have disagreed for SETTLED_S seconds."""
        now = time.monotonic()
        away = {name for replica in self._comparable() for name in replica.away}
        divided = {name: zones for name in away if (zones := self.zones_of(name)).differ}
        self._differ_since = {name: self._differ_since.get(name, now) for name in divided}
        self.divided = {name: str(divided[name]) for name in divided if now - self._differ_since[name] >= SETTLED_S}

    def may_send(self) -> bool:
        """Return whether this replica may send alerts, because no other one can be sending now."""
        return self.records

    async def start(self) -> None:
        """Start recording, or following the recording replica. Raises StartError."""
        if self._store.is_file:
            self.recorder, self._trusted_until = self.id, float("inf")
            await self._host.lead(False)
            return
        self._store.lease = NOBODY
        await self._host.follow(False)
        try:
            async with asyncio.timeout(TRUST_S), self._store.begin() as connection:
                await rows.forget_gone(connection)
                self._awake_since = await rows.clock(connection)
            self._clock_ms = now_ms() - self._awake_since
            await self._turn()
        except (StoreUnavailable, TimeoutError) as error:
            raise StartError(f"can't find out which zkdash records events: {error or 'no answer in time'}") from error
        self._tasks = [
            asyncio.create_task(self._work(), name="zkdash: hold the lease"),
            asyncio.create_task(self._notice_pauses(), name="zkdash: notice pauses"),
        ]
        if self._leading is not None:
            await self._leading

    async def hand_over(self) -> None:
        """Let another replica record, if there is one, because this one is about to stop."""
        tasks, self._tasks = self._tasks, []
        await cancel(*tasks, *filter(None, [self._leading]), at_most_s=GRACE_S)
        if tasks and self._lease is not NOBODY and len(self.present) > 1:
            await self._step_down(in_time=True)  # one that can't check the clusters now is better than none
            await self.stop()

    async def stop(self) -> None:
        """Remove this replica and release the lease, so that the next one doesn't have to wait until it expires."""
        await cancel(*self._tasks, at_most_s=GRACE_S)
        if self._store.is_file:
            return
        try:
            await self._store.write(rows.leave, self.id)
        except StoreUnavailable as error:
            L.warning("The lease can't be released.", struct_data={"why": str(error)})

    async def _work(self) -> None:
        shown, took_s = self._shown(), 0.0
        while True:
            await asyncio.sleep(max(0.0, self._next_turn_s - took_s))
            self._next_turn_s, began = TURN_S, time.monotonic()
            try:
                await self._turn()
            except (StoreUnavailable, TimeoutError) as error:
                # No other replica can take the lease now either. Continue, but stop sending once it may have expired.
                L.warning("The lease can't be renewed.", struct_data={"why": str(error) or "no answer in time"})
                self._store.is_away = True
            except Exception:
                L.exception("Deciding which zkdash records has failed.")
            if self._shown() != shown:
                shown = self._shown()
                await self._host.replicas_changed()
            took_s = min(time.monotonic() - began, TURN_S / 2)

    def _shown(self) -> object:
        present = [
            replace(replica, clock_ms=0, ahead_ms=0, away={}, trouble=replica.trouble[:40]) for replica in self.present
        ]
        return self._store.is_away, self.recorder, self.divided, present

    async def _notice_pauses(self) -> None:
        """Let another replica record after this one stood still: it may only have lost its own sessions."""
        while True:
            began = time.monotonic(), now_ms()
            await asyncio.sleep(PAUSED_S / 3)
            if max(time.monotonic() - began[0], (now_ms() - began[1]) / 1000) > PAUSED_S:
                self._awake_since, self._trusted_until = 0, 0.0
                if self._lease is not NOBODY and self._others():
                    self._store.lease = NOBODY  # the next one compares what it has seen with the log

    async def _turn(self) -> None:
        """Report this replica's state, and renew, take or release the lease."""
        if self._leading is not None and self._leading.done() and (error := self._leading.exception()):
            L.error("This zkdash can't record events.", struct_data={"why": str(error)})
            await self._release()
        asked, asked_ms, held = time.monotonic(), now_ms(), self._lease
        offline, was_paused = self._host.offline or self._cut_off(), not self._awake_since
        async with asyncio.timeout(TRUST_S), self._store.begin(lease=True) as connection:
            if was_paused:
                # Until its own sessions are back, what this replica sees doesn't tell whether clusters were lost.
                self._awake_since = await rows.clock(connection) + RECONNECTS_MS
                asked_ms = now_ms()
            now, known, current = await rows.take_turn(connection, self._row(offline), held)
            answered_ms = now_ms()
            renewed = None if held is NOBODY else current
            lease = current or await rows.lease(connection)
        self._clock_ms = (asked_ms + answered_ms) // 2 - now
        signs = {row["id"]: row["seen_at"] for row in known} | {_LEASE: lease.renewed_at}
        self._signs = signs_of_life(self._signs, signs, now, asked)
        silent_s = {name: asked - since for name, (_, since) in self._signs.items()}
        self.present = tuple(replica_of(row) for row in known if silent_s[row["id"]] < LEASE_S)
        if self.difference:
            self._differed_at = time.monotonic()
        self._cut_off_turns = self._cut_off_turns + 1 if self._reaches_less() else 0
        self._fewer_turns = self._fewer_turns + 1 if self._knows_less() else 0
        offline, was_paused = offline or self._cut_off(), was_paused or not self._awake_since
        self._compare()
        if renewed is not None:
            self._lease, self._trusted_until = renewed, asked + TRUST_S
            self.ahead_ms = slewed_ms(self.ahead_ms)
            why = offline or (was_paused and PAUSED) or (self._fewer_turns * TURN_S > SETTLED_S and FEWER)
            if why and self._others():
                L.log(NOTICE, "Another zkdash records from now on.", struct_data={"why": why})
                await self._release()
            else:
                self._store.lease = renewed
                await self._host.tidy()
            return
        self._follow_clock(lease.holder)
        # While this replica can be sure that no other one has the lease, an older lease was restored with the database.
        is_own = lease.holder == self.id and (held is not NOBODY or lease.term == self._claimed)
        is_own = is_own or (held is not NOBODY and time.monotonic() < self._trusted_until)
        if held is not NOBODY:
            why = (
                "PostgreSQL was restarted or restored"
                if is_own
                else "Another zkdash records events and sends alerts now"
            )
            L.log(NOTICE, f"{why}.")
            await self._step_down()
        if is_own or not lease.holder or silent_s[_LEASE] >= LEASE_S:
            self.recorder = ""
            # Nobody else may be able to take it, though others are there.
            if is_own or self._is_next(offline) or silent_s[_LEASE] >= 2 * LEASE_S:
                await self._take(lease)
            return
        self.recorder = lease.holder
        self._next_turn_s = min(TURN_S, LEASE_S - silent_s[_LEASE] + 0.05)  # or just after it expires
        await self._host.tidy()

    def _follow_clock(self, recorder: str) -> None:
        """Use the recording replica's time for the log, if the machines' clocks differ."""
        for replica in self.present:
            if replica.id == recorder != self.id:
                ahead_ms = replica.clock_ms + replica.ahead_ms - self._clock_ms
                before, self._measured_ms = self._measured_ms, ahead_ms
                self.ahead_ms = agreed_ahead_ms(self.ahead_ms, ahead_ms if before is None else before, ahead_ms)

    def _reaches_less(self) -> bool:
        """Return whether this replica has lost all of its clusters (at least two) while another one reaches some."""
        names = [cluster.name for cluster in self._host.config.clusters]
        if len(names) < 2 or any(self._host.state_of(name) not in (State.SUSPENDED, State.LOST) for name in names):
            return False
        config = next((replica.config for replica in self.present if replica.id == self.id), "")
        alike = [
            replica for replica in self._others() if replica.config == config
        ]  # others may not watch these clusters
        return any(name not in replica.away for replica in alike for name in names)

    def _cut_off(self) -> str:
        """Return CUT_OFF if `_reaches_less` was true for two turns in a row, else "".

        One turn isn't enough, because replicas report their states at different times.
        """
        return CUT_OFF if self._cut_off_turns > 1 else ""

    def _knows_less(self) -> bool:
        """Return whether another replica watches more clusters, for example during a change of the configuration."""
        return any(len(replica.clusters) > len(self._host.config.clusters) for replica in self._others())

    def _is_next(self, offline: str) -> bool:
        """Return whether this replica should take a free lease.

        Replicas that watch more clusters come first, then those that have run for longer.
        """
        others = self._others()
        if offline and others:
            return False
        order = [replica.id for replica in sorted(self.present, key=lambda replica: -len(replica.clusters))]
        return all(order.index(self.id) < order.index(replica.id) for replica in others)

    def _others(self) -> list[Replica]:
        """Return the other replicas that can check the clusters."""
        return [replica for replica in self.present if replica.id != self.id and not replica.offline]

    async def _take(self, before: Lease) -> None:
        self._claimed = max(before.term, 0) + 1
        async with self._store.begin(lease=True) as connection:
            asked = time.monotonic()
            lease = await rows.take(connection, self.id, before)
        self._claimed = 0
        if lease is None:
            return
        was_awake = 0 < self._awake_since <= before.renewed_at  # 0 if it was paused during this turn
        alongside = was_awake and bool(self._tasks)  # there are none during the start
        L.log(NOTICE, "This zkdash records events and sends alerts now.", struct_data={"term": lease.term})
        self._store.lease = self._lease = lease
        self.recorder, self._trusted_until = self.id, asked + TRUST_S
        # The lease is renewed meanwhile, because this takes long if the connection is slow.
        self._leading = asyncio.create_task(self._host.lead(alongside), name="zkdash: take over")

    async def _step_down(self, *, in_time: bool = False) -> None:
        """Stop recording and sending. If `in_time`, also write the waiting events."""
        if not in_time:
            self._store.lease = NOBODY
        leading, self._leading = self._leading, None
        if leading is not None:
            await asyncio.wait({leading})
        self._trusted_until = 0.0
        await self._host.follow(in_time)
        self.recorder, self._store.lease, self._lease = "", NOBODY, NOBODY

    async def _release(self) -> None:
        """Release the lease so that another replica can take it immediately."""
        self._claimed = self._lease.term  # until it's known that it's released
        await self._step_down()
        await self._store.write(rows.release, self.id)
        self._claimed = 0

    def _row(self, offline: str) -> dict[str, object]:
        config = self._host.config
        states = {cluster.name: self._host.state_of(cluster.name) for cluster in config.clusters}
        away = {name: state for name, state in states.items() if state != State.CONNECTED}
        return {
            "id": self.id,
            "name": self.name,
            "version": zkdash.__version__,
            "config": fingerprint(config),
            "offline": offline,
            "clock_ms": self._clock_ms,
            "ahead_ms": self.ahead_ms,
            "started_at": self._awake_since,
            "zone": config.replicas.zone,
            "away": orjson.dumps(away | {"": sorted(states.keys() - away.keys())}).decode(),
            "trouble": self._host.recording_trouble,
        }


def fingerprint(config: Config) -> str:
    """Return a short hash of the settings that must be the same in all replicas."""
    own = {"web", "store", "files", "includes", "warnings", "warning_places", "asab", "replicas", "kubernetes"}
    # Leave out servers from DNS, because replicas may see a change there at different times.
    config = replace(
        config, clusters=tuple(replace(cluster, servers=()) if cluster.srv else cluster for cluster in config.clusters)
    )
    shared = {setting.name: getattr(config, setting.name) for setting in fields(config) if setting.name not in own}
    shared["samples"] = config.store.samples
    text = orjson.dumps(shared, default=_plain, option=orjson.OPT_SORT_KEYS | orjson.OPT_NON_STR_KEYS)
    return hashlib.sha256(text).hexdigest()[:8]


def _plain(value: object) -> object:
    """Convert a value that orjson doesn't support to one that is the same in every process."""
    if isinstance(value, Mapping):
        return dict(value)
    return sorted(map(str, value)) if isinstance(value, (set, frozenset)) else str(value)
