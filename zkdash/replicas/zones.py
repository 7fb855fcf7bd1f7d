"""Compare a cluster's states as seen from several zones."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from zkdash.common.events import Cause, State

if TYPE_CHECKING:
    from zkdash.zookeeper.container import ClusterContainer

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
