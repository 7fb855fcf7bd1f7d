"""A replica as the others see it, and the process that it runs in."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Protocol

import orjson

from zkdash.common.events import State
from zkdash.config import Config
from zkdash.store.rows import Row

_CONNECTED_CLUSTERS_KEY = ""
"""In the column `away`, the connected clusters are listed under this name, which no cluster has."""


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
    connected_clusters = state_by_disconnected_cluster.pop(_CONNECTED_CLUSTERS_KEY, ())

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
        watched_clusters=frozenset((*state_by_disconnected_cluster, *connected_clusters)),
        recording_error=row["trouble"],
    )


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


def encode_cluster_states(host: ReplicaHost) -> str:
    clusters = [cluster.name for cluster in host.config.clusters]
    state_by_cluster = {cluster: host.get_cluster_state(cluster) for cluster in clusters}
    disconnected = {cluster: state for cluster, state in state_by_cluster.items() if state != State.CONNECTED}
    connected = sorted(state_by_cluster.keys() - disconnected.keys())
    # The list of connected clusters shares the JSON object, under a key that no cluster has as its name.
    return orjson.dumps({**disconnected, _CONNECTED_CLUSTERS_KEY: connected}).decode()
