"""Compare a cluster's states as seen from several zones."""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING

from zkdash.common.events import Cause, State
from zkdash.replicas.event_clock import EventClock
from zkdash.replicas.peers import Peers
from zkdash.replicas.replica import Replica, ReplicaHost

if TYPE_CHECKING:
    from zkdash.zookeeper.container import ClusterContainer

MIN_DISAGREEMENT_S = 10.0
"""How long zones must disagree about a cluster before it's reported: they don't notice an outage at the same time."""
MAX_COMPARED_OUTAGE_AGE_MS = 15_000
"""For an outage that is older than this, the current states in other replicas are ignored."""
UNKNOWN_STATE = "UNKNOWN"
"""The state of a cluster to which a replica hasn't connected yet."""
_STATES_BEST_FIRST = (State.CONNECTED, State.SUSPENDED, State.LOST)


@dataclass(frozen=True, slots=True)
class ZoneStates:
    """The zones, grouped by a cluster's state there: connected, suspended, lost or not known yet."""

    connected: tuple[str, ...] = ()
    suspended: tuple[str, ...] = ()
    lost: tuple[str, ...] = ()
    unknown: tuple[str, ...] = ()

    @property
    def has_disagreement(self) -> bool:
        """Whether some zones have lost the cluster while others are connected."""
        return bool(self.lost and self.connected)

    def __str__(self) -> str:
        return f"unreachable from {' and '.join(self.lost)}, reachable from {' and '.join(self.connected)}"

    def is_lost_in_enough_zones(self, zone_requirement: str) -> bool:
        """Return whether enough zones can't reach the cluster: "any", "majority" or "all" of them."""
        disconnected_count = len(self.lost) + len(self.suspended)
        zone_count = disconnected_count + len(self.connected)
        if zone_count == 0:
            return True  # no zone is known to contradict the loss

        min_count_by_requirement = {"any": 1, "majority": zone_count // 2 + 1, "all": zone_count}
        return disconnected_count >= min_count_by_requirement[zone_requirement]


class Zones:
    """Compares what this replica sees with what the replicas in other zones report."""

    def __init__(self, peers: Peers, host: ReplicaHost, event_clock: EventClock) -> None:
        self.disagreements: Mapping[str, str] = {}
        """Clusters that some zones have lost while others are connected -> a description of which zones."""
        self._peers = peers
        self._host = host
        self._event_clock = event_clock
        self._disagree_since_by_cluster: dict[str, float] = {}

    def describe_disagreement(self, cluster: str) -> str:
        """Say from which zones a cluster is lost and from which it's connected; "" if they agree."""
        zone_states = self.get_zone_states(cluster)
        return str(zone_states) if zone_states.has_disagreement else ""

    def get_zone_states(self, cluster: str, assumed_own_state: str | None = None) -> ZoneStates:
        """Return the zones by the cluster's state there. `assumed_own_state` replaces what this replica sees."""
        zone_state_pairs = []
        for replica in self._list_replicas_for_zone_comparison():
            if replica.id == self._peers.own_id:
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

        outage_age_ms = self._event_clock.read_ms() - lost_at_ms
        if outage_age_ms > MAX_COMPARED_OUTAGE_AGE_MS:
            return True  # what other zones see now says nothing about that time

        zone_states = self.get_zone_states(cluster, assumed_own_state=State.LOST)
        return zone_states.is_lost_in_enough_zones(zone_requirement)

    def _list_replicas_for_zone_comparison(self) -> list[Replica]:
        """Return the replicas with a zone that have the same configuration and can check the clusters.

        The list is empty if this replica has no zone.
        """
        own_replica = self._peers.find_replica(self._peers.own_id)
        if own_replica is None or not own_replica.zone:
            return []

        comparable = []
        for replica in self._peers.running_replicas:
            has_same_config_and_version = (
                replica.config_hash == own_replica.config_hash and replica.version == own_replica.version
            )
            if has_same_config_and_version and replica.zone and not replica.is_offline:
                comparable.append(replica)
        return comparable

    def update_disagreements(self) -> None:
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
        self.disagreements = lasting_disagreements


def group_zones_by_state(zone_state_pairs: Iterable[tuple[str, str]]) -> ZoneStates:
    """Group zones by state, given each replica's (zone, state). The best state in a zone counts."""
    states_by_zone = defaultdict(set)
    for zone, state in zone_state_pairs:
        states_by_zone[zone].add(state)

    zones_by_state = defaultdict(list)
    for zone in sorted(states_by_zone):
        # A zone may have several replicas. If one of them reaches the cluster, the zone does.
        best_state = next((state for state in _STATES_BEST_FIRST if state in states_by_zone[zone]), UNKNOWN_STATE)
        zones_by_state[best_state].append(zone)

    return ZoneStates(
        connected=tuple(zones_by_state[State.CONNECTED]),
        suspended=tuple(zones_by_state[State.SUSPENDED]),
        lost=tuple(zones_by_state[State.LOST]),
        unknown=tuple(zones_by_state[UNKNOWN_STATE]),
    )


def get_local_cluster_state(container: ClusterContainer | None) -> str:
    """Return the state of a cluster as seen by this replica."""
    if container is None or container.status.cause in (Cause.STARTING, Cause.STOPPED):
        return UNKNOWN_STATE  # this replica isn't watching the cluster yet, or not any more
    return container.status.state
