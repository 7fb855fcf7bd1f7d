"""The running replicas, and how they differ."""

from __future__ import annotations

import time

from zkdash.replicas.replica import Replica

RESTART_GRACE_S = 600.0
"""How long replicas must be unchanged until what only others know, such as their clusters and routes, is dropped: one
may be restarting."""


class Peers:
    """The replicas that were alive at the last heartbeat, including this one."""

    def __init__(self, own_id: str) -> None:
        self.own_id = own_id
        self.running_replicas: tuple[Replica, ...] = ()
        """All running replicas, longest running first. Empty with SQLite."""
        self._setup_last_differed_at = -RESTART_GRACE_S  # monotonic, and long enough ago not to count

    def update(self, running_replicas: tuple[Replica, ...]) -> None:
        self.running_replicas = running_replicas
        if self.what_differs:
            self._setup_last_differed_at = time.monotonic()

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
        return [replica for replica in self.running_replicas if replica.is_offline and replica.id != self.own_id]

    def find_replica(self, replica_id: str) -> Replica | None:
        return next((replica for replica in self.running_replicas if replica.id == replica_id), None)

    def list_other_online_replicas(self) -> list[Replica]:
        """Return the other replicas that can check the clusters."""
        return [replica for replica in self.running_replicas if replica.id != self.own_id and not replica.is_offline]
