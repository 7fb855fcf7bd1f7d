"""Record when the states of servers change, and read that log."""

from __future__ import annotations

import contextlib
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from zkdash.common.bus import Bus
from zkdash.common.clock import ClockWatch, now_ms
from zkdash.common.events import Cause, State
from zkdash.common.services import Service
from zkdash.common.spans import HOUR_MS
from zkdash.common.storable import to_storable_text
from zkdash.ensemble.failures import summarize_votes
from zkdash.ensemble.samples import Sample
from zkdash.ensemble.server_states import (
    EarlierFailure,
    ServerState,
    ServerStateChange,
    ServerStatus,
    advance_server_status,
    find_last_failure,
)
from zkdash.ensemble.service import EnsembleService
from zkdash.ensemble.topics import SERVERS_SAMPLED
from zkdash.ensemble.verdict import Health
from zkdash.history.rows import to_storable_name
from zkdash.history.topics import SERVER_STATES_RECORDED
from zkdash.store import Store, events, server_history
from zkdash.store.errors import StoreUnavailable
from zkdash.store.rows import from_row, to_row
from zkdash.store.workers import BatchWriter
from zkdash.zookeeper.addresses import server_name
from zkdash.zookeeper.facts import ClusterFacts
from zkdash.zookeeper.service import ClusterService
from zkdash.zookeeper.topics import CLUSTER_NOTICE, CLUSTERS_CHANGED, REASON_CHANGED

MAX_WAITING_CHANGES = 10_000
"""How many changes are queued if the store fails. Beyond that, the oldest are dropped."""
_MAX_CHANGES_PER_READ = 2_000
MAX_NEWEST_CHANGES = 1_000
RECENT_RESTARTS_MS = 2 * HOUR_MS
"""Restarts of servers are remembered for this long across a restart of zkdash."""
_STOP_DEADLINE_S = 1.0
_MAX_REASON_LENGTH = 300


@dataclass(frozen=True, slots=True)
class ProbedServers:
    """The names of all servers that zkdash probes in a cluster from `at` on (UTC ms)."""

    cluster: str
    at: int
    names: frozenset[str]


@dataclass(frozen=True, slots=True)
class NewestChanges:
    """Changes, sorted by time, from which the states are known since `complete_since` (UTC ms)."""

    changes: Sequence[ServerStateChange] = ()
    complete_since: int = 0


class ServerStateLog(Service):
    """Records changes of server states from SERVERS_SAMPLED. All methods that read raise StoreUnavailable."""

    def __init__(
        self,
        bus: Bus,
        store: Store,
        clusters: ClusterService,
        ensemble: EnsembleService,
        *,
        now: Callable[[], int] = now_ms,
    ) -> None:
        self._bus = bus
        self._clusters = clusters
        self._ensemble = ensemble
        self._store = store
        self._now = now
        self._statuses: dict[tuple[str, str], ServerStatus] = {}
        """By server and the first cluster on its ensemble."""
        self._probed_servers: dict[str, frozenset[str]] = {}
        self._cluster_by_name: dict[str, object] = {}
        self._first_path_by_name: dict[str, str] = {}
        self._watched_since: dict[str, int] = {}
        """The time (UTC ms) when continuous monitoring of each cluster began. Earlier states are recorded again."""
        self._recorded_at: dict[tuple[str, str], int] = {}
        self._clock_watch = ClockWatch(self._on_clock_set)
        self._writer: BatchWriter[ServerStateChange | ProbedServers] = BatchWriter(
            "The server state log", self._save_entries, max_waiting=MAX_WAITING_CHANGES
        )
        SERVERS_SAMPLED.subscribe(self._bus, self._on_sampled)
        CLUSTERS_CHANGED.subscribe(self._bus, self._on_clusters_changed)
        CLUSTER_NOTICE.subscribe(self._bus, self._check_whether_ever_connected)

    async def start(self) -> None:
        self._probed_servers = {}  # servers may have been removed while another replica or none was recording
        self._watched_since = dict.fromkeys(self._cluster_by_name, self._now())
        self._writer.start()

    async def stop(self) -> None:
        """Write the queued changes, with a timeout of 1 s."""
        await self._writer.stop(_STOP_DEADLINE_S)

    def rename(self, former_name: str, name: str) -> None:
        """Give a cluster its new name in the queued changes."""
        self._writer.change_waiting(lambda each: replace(each, cluster=name) if each.cluster == former_name else each)

    async def between(
        self, cluster: str, since: int, until: int, limit: int = _MAX_CHANGES_PER_READ
    ) -> list[ServerStateChange]:
        """Return the changes for since < time <= until (UTC ms), and each server's last one before, sorted by time."""
        return [
            from_row(ServerStateChange, row)
            for row in await self._store.read(server_history.find_state_changes_between, cluster, since, until, limit)
        ]

    async def newest_between(self, cluster: str, since: int, until: int) -> NewestChanges:
        """Like `between`, but of too many changes, the oldest are left out."""
        since = await self._store.read(
            server_history.find_time_before_newest, cluster, since, until, MAX_NEWEST_CHANGES
        )
        return NewestChanges(await self.between(cluster, since, until), complete_since=since)

    async def changes_since(self, since: int) -> dict[str, list[ServerStateChange]]:
        """Return the changes since a time (UTC ms), oldest first, by cluster."""
        changes: dict[str, list[ServerStateChange]] = {}
        for row in await self._store.read(server_history.find_state_changes_since, since):
            changes.setdefault(row["cluster"], []).append(from_row(ServerStateChange, row))
        return changes

    async def find_failures(self, clusters: Collection[str]) -> dict[str, EarlierFailure]:
        """Return those of the clusters whose log ends with failing servers."""
        rows = await self._store.read(server_history.find_last_state_changes, clusters)
        failing = {row["cluster"] for row in rows if ServerState(row["now"]).fails}
        return {name: find_last_failure((await self.newest_between(name, 0, self._now())).changes) for name in failing}

    async def find_servers_that_served(self) -> dict[str, set[str]]:
        """Return the servers of each cluster that zkdash has ever seen serving."""
        serving_states = [state.value for state in ServerState if state.serves]
        servers: dict[str, set[str]] = {}
        for cluster, server in await self._store.read(server_history.find_servers_ever_in_state, serving_states):
            servers.setdefault(cluster, set()).add(server)
        return servers

    def _on_clock_set(self, _jump_ms: int) -> None:
        """Forget all times, because later ones can't be compared with them: servers would seem to have restarted."""
        self._watched_since = {}
        self._recorded_at = {}
        self._statuses = {
            key: replace(status, restart_baseline=None, probed_at=None, activity=None, seemed_stopped_at=None)
            for key, status in self._statuses.items()
        }

    def _on_sampled(self, message: str, clusters: Sequence[str], samples: Collection[Sample]) -> None:
        self._clock_watch.check_for_jump()
        self._update_probed_servers(clusters, min((sample.at for sample in samples), default=self._now()))
        watched_since = max(self._watched_since.get(cluster, 0) for cluster in clusters)

        for sample in samples:
            key = (clusters[0], sample.server)
            if sample.at < self._recorded_at.get(key, 0):
                continue  # a full probe took so long that the server's state has changed since

            self._statuses[key], change = advance_server_status(self._statuses.get(key), sample)
            if change is None and self._recorded_at.get(key, 0) < watched_since:
                _, change = advance_server_status(None, sample)
            if change is not None and self._writer.running:  # else another replica records it
                if (status := self._ensemble.latest(clusters[0])) is not None:
                    change = replace(change, quorum=summarize_votes(status.verdict))
                self._writer.add([replace(change, cluster=cluster) for cluster in clusters])
                self._recorded_at[key] = change.at

    def _update_probed_servers(self, clusters: Sequence[str], at: int) -> None:
        """Forget servers that are no longer probed, and record that in the log."""
        status = self._ensemble.latest(clusters[0])
        if status is None or not (status.servers or status.verdict.health is Health.NOT_PROBED):
            return  # they aren't known yet

        names = frozenset(server.name for server in status.servers)
        changed = [cluster for cluster in clusters if self._probed_servers.get(cluster) != names]
        if not changed:
            return

        self._probed_servers |= dict.fromkeys(changed, names)
        self._forget_servers(lambda cluster, server: cluster == clusters[0] and server not in names)
        if self._writer.running:
            self._writer.add([ProbedServers(cluster, at, names) for cluster in changed])

    def _on_clusters_changed(self, message: str) -> None:
        previous_cluster_by_name = self._cluster_by_name
        self._cluster_by_name = {name: self._clusters.get(name) for name in self._clusters.names()}

        self._follow_first_paths(previous_cluster_by_name)

        watched_since = {}
        for name, cluster in self._cluster_by_name.items():
            is_unchanged = previous_cluster_by_name.get(name) is cluster
            watched_since[name] = self._watched_since.get(name, 0) if is_unchanged else self._now()
        self._watched_since = watched_since

        for removed in self._probed_servers.keys() - self._cluster_by_name.keys():
            del self._probed_servers[removed]
        self._forget_servers(lambda cluster, _server: cluster not in self._cluster_by_name)

    def _follow_first_paths(self, previous_cluster_by_name: Mapping[str, object]) -> None:
        """Keep what is known about an ensemble's servers when its first path is renamed, removed or displaced."""
        previous_first_by_id = {
            id(each): self._first_path_by_name[name] for name, each in previous_cluster_by_name.items()
        }
        self._first_path_by_name = {name: self._clusters.on_same_ensemble(name)[0] for name in self._cluster_by_name}
        successors = {
            previous_first_by_id[id(cluster)]: self._first_path_by_name[name]
            for name, cluster in self._cluster_by_name.items()
            if id(cluster) in previous_first_by_id
        }
        self._statuses = {(successors.get(path, path), server): each for (path, server), each in self._statuses.items()}
        self._recorded_at = {
            (successors.get(path, path), server): at for (path, server), at in self._recorded_at.items()
        }

    def _forget_servers(self, is_gone: Callable[[str, str], bool]) -> None:
        for cluster, server in list(self._statuses):
            if is_gone(cluster, server):
                del self._statuses[cluster, server]
                self._recorded_at.pop((cluster, server), None)

    async def _check_whether_ever_connected(self, _message: str, facts: ClusterFacts) -> None:
        """Find out whether a cluster that hasn't answered since zkdash was started has ever worked at its addresses."""
        cluster = self._clusters.get(facts.name)
        if cluster is None or facts.observation is None or facts.observation.cause is not Cause.NEVER_CONNECTED:
            return

        with contextlib.suppress(StoreUnavailable):
            filters: Any = {"clusters": [cluster.name], "states": [State.CONNECTED]}
            connection_events = await self._store.read(events.find, **filters)
            once_connected = {event["server"] for event in connection_events}
            cluster.has_worked = any(server_name(*server) in once_connected for server in cluster.config.servers)
            self._bus.publish(REASON_CHANGED, cluster)

    async def _save_entries(self, entries: list[ServerStateChange | ProbedServers]) -> None:
        clusters = {entry.cluster for entry in entries if isinstance(entry, ProbedServers)}
        async with self._store.begin() as connection:
            rows = await server_history.find_last_state_changes(connection, clusters) if clusters else []
            changes = _to_changes(entries, [from_row(ServerStateChange, row) for row in rows])
            if changes:
                await server_history.add_state_changes(connection, [_change_to_row(change) for change in changes])
        if changes:
            self._bus.publish(SERVER_STATES_RECORDED, {change.cluster for change in changes})


def _to_changes(
    entries: Iterable[ServerStateChange | ProbedServers], last_stored: Iterable[ServerStateChange]
) -> list[ServerStateChange]:
    last_changes_by_cluster: dict[str, dict[str, ServerStateChange]] = defaultdict(dict)
    for change in last_stored:
        last_changes_by_cluster[change.cluster][change.server] = change

    changes = []
    for entry in entries:
        last_by_server = last_changes_by_cluster[entry.cluster]
        if isinstance(entry, ProbedServers):
            new_changes = list(_build_changes_for_removed_servers(entry, last_by_server.values()))
        else:
            new_changes = [replace(entry, server=to_storable_name(entry.server))]
        last_by_server.update((change.server, change) for change in new_changes)
        changes += new_changes
    return changes


def _build_changes_for_removed_servers(
    probed: ProbedServers, last_changes: Iterable[ServerStateChange]
) -> Iterator[ServerStateChange]:
    """Yield a change to NOT_PROBED for each server that is no longer probed."""
    names = set(map(to_storable_name, probed.names))
    for change in last_changes:
        if change.server not in names and change.now is not ServerState.NOT_PROBED:
            yield ServerStateChange(probed.cluster, change.server, probed.at, change.now, ServerState.NOT_PROBED)


def _change_to_row(change: ServerStateChange) -> dict[str, Any]:
    row = to_row(change)
    row["version"] = to_storable_text(change.version)
    row["why"] = to_storable_text(change.why[:_MAX_REASON_LENGTH])
    return row
