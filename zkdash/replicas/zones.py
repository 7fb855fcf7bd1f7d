"""Compare a cluster's states as seen from several zones."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from zkdash.zookeeper.states import Cause, State

if TYPE_CHECKING:
    from zkdash.zookeeper.container import ClusterContainer

UNKNOWN = "UNKNOWN"
"""The state of a cluster to which a replica hasn't connected yet."""
_BEST_FIRST = (State.CONNECTED, State.SUSPENDED, State.LOST)


@dataclass(frozen=True, slots=True)
class ZoneStates:
    """The zones, grouped by a cluster's state there: connected, suspended, lost or not known yet."""

    connected: tuple[str, ...] = ()
    suspended: tuple[str, ...] = ()
    lost: tuple[str, ...] = ()
    unknown: tuple[str, ...] = ()

    @property
    def differ(self) -> bool:
        """Whether some zones have lost the cluster while others are connected."""
        return bool(self.lost and self.connected)

    def __str__(self) -> str:
        return f"lost from {' and '.join(self.lost)}, connected from {' and '.join(self.connected)}"

    def count_as_lost(self, lost_from: str) -> bool:
        """Return whether enough zones can't reach the cluster: "any", "majority" or "all" of them."""
        away = len(self.lost) + len(self.suspended)
        zones = away + len(self.connected)
        return not zones or away >= {"any": 1, "majority": zones // 2 + 1, "all": zones}[lost_from]


def zone_states(seen: Iterable[tuple[str, str]]) -> ZoneStates:
    """Group zones by state, given each replica's (zone, state). The best state in a zone counts."""
    by_zone = defaultdict(set)
    for zone, state in seen:
        by_zone[zone].add(state)
    best = {
        zone: next((state for state in _BEST_FIRST if state in states), UNKNOWN) for zone, states in by_zone.items()
    }
    in_state = (tuple(sorted(zone for zone in best if best[zone] == state)) for state in (*_BEST_FIRST, UNKNOWN))
    return ZoneStates(*in_state)


def state_of(container: ClusterContainer | None) -> str:
    """Return the state of a cluster as seen by this replica."""
    if container is None or container.status.cause in (Cause.STARTING, Cause.STOPPED):
        return UNKNOWN
    return container.status.state
