"""Decide which replica is best suited to hold the lease. Nothing here reads or writes the database."""

from __future__ import annotations

from zkdash.common.events import State
from zkdash.replicas.lease import LEASE_RENEWAL_INTERVAL_S
from zkdash.replicas.peers import Peers
from zkdash.replicas.replica import ReplicaHost
from zkdash.replicas.zones import MIN_DISAGREEMENT_S

CUT_OFF_REASON = "zkdash reaches none of its clusters, and another one reaches them"
PAUSED_REASON = "zkdash was paused"
WATCHES_FEWER_REASON = "another zkdash watches more clusters"


class Succession:
    """Decides whether this replica should give up the lease, or take a free one."""

    def __init__(self, peers: Peers, host: ReplicaHost) -> None:
        self._peers = peers
        self._host = host
        self._cut_off_cycle_count = 0
        """For how many lease cycles in a row only this replica has lost all of its clusters."""
        self._fewer_clusters_cycle_count = 0
        """For how many lease cycles in a row another replica has watched more clusters."""

    def compare_with_other_replicas(self) -> None:
        """Note in what, and for how long, this replica has differed from the others."""
        if self._has_lost_all_clusters_alone():
            self._cut_off_cycle_count += 1
        else:
            self._cut_off_cycle_count = 0

        if self._watches_fewer_clusters():
            self._fewer_clusters_cycle_count += 1
        else:
            self._fewer_clusters_cycle_count = 0

    def get_cut_off_reason(self) -> str:
        """Return CUT_OFF_REASON if only this replica keeps losing all of its clusters; otherwise ""."""
        # One cycle isn't enough, because replicas report their states at different times.
        is_confirmed = self._cut_off_cycle_count > 1
        return CUT_OFF_REASON if is_confirmed else ""

    def find_reason_to_resign(self, offline_reason: str, *, was_paused: bool) -> str:
        """Return why another replica should be active instead of this one; "" if none should."""
        if not self._peers.list_other_online_replicas():
            return ""  # nobody could take over
        if offline_reason:
            return offline_reason
        if was_paused:
            return PAUSED_REASON
        watching_fewer_for_s = self._fewer_clusters_cycle_count * LEASE_RENEWAL_INTERVAL_S
        if watching_fewer_for_s > MIN_DISAGREEMENT_S:  # replicas don't reload their configurations at the same time
            return WATCHES_FEWER_REASON
        return ""

    def has_priority_for_lease(self, *, is_offline: bool) -> bool:
        """Return whether this replica should take a free lease.

        Replicas that watch more clusters come first, then those that have run for longer.
        """
        others = self._peers.list_other_online_replicas()
        if is_offline and others:
            return False

        # The sort is stable, so among those with as many clusters, the longest running one stays first.
        by_priority = sorted(
            self._peers.running_replicas, key=lambda replica: len(replica.watched_clusters), reverse=True
        )
        position_by_id = {replica.id: position for position, replica in enumerate(by_priority)}
        return all(position_by_id[self._peers.own_id] < position_by_id[other.id] for other in others)

    def _has_lost_all_clusters_alone(self) -> bool:
        """Return whether this replica has lost all of its clusters (at least two) while another one reaches some."""
        clusters = [cluster.name for cluster in self._host.config.clusters]
        if len(clusters) < 2:
            return False  # the loss of a single cluster doesn't show that this replica is the problem

        has_lost_all = all(
            self._host.get_cluster_state(cluster) in (State.SUSPENDED, State.LOST) for cluster in clusters
        )
        own_replica = self._peers.find_replica(self._peers.own_id)
        if not has_lost_all or own_replica is None:
            return False

        for replica in self._peers.list_other_online_replicas():
            watches_same_clusters = replica.config_hash == own_replica.config_hash
            if watches_same_clusters and any(replica.is_connected_to(cluster) for cluster in clusters):
                return True
        return False

    def _watches_fewer_clusters(self) -> bool:
        """Return whether another replica watches more clusters, for example during a change of the configuration."""
        own_cluster_count = len(self._host.config.clusters)
        return any(
            len(replica.watched_clusters) > own_cluster_count for replica in self._peers.list_other_online_replicas()
        )
