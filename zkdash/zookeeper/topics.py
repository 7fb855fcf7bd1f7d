"""The messages about watched clusters. The first argument of most is the cluster's container."""

from __future__ import annotations

from collections.abc import Sequence

from zkdash.common.bus import Topic
from zkdash.common.events import State
from zkdash.zookeeper.facts import ClusterFacts
from zkdash.zookeeper.states import WriteStatus

CLUSTER_CONNECTED: Topic[[ClusterFacts]] = Topic("ZooKeeperContainer.state/CONNECTED!")
CLUSTER_SUSPENDED: Topic[[ClusterFacts]] = Topic("ZooKeeperContainer.state/SUSPENDED!")
CLUSTER_LOST: Topic[[ClusterFacts]] = Topic("ZooKeeperContainer.state/LOST!")
TOPIC_OF_STATE = {State.CONNECTED: CLUSTER_CONNECTED, State.SUSPENDED: CLUSTER_SUSPENDED, State.LOST: CLUSTER_LOST}
STATE_CHANGES = tuple(TOPIC_OF_STATE.values())
CLUSTER_NOTICE: Topic[[ClusterFacts]] = Topic("ZooKeeperContainer.notice!")
"""Something has happened that doesn't change the state."""
REASON_CHANGED: Topic[[ClusterFacts]] = Topic("Cluster.reason!")
"""The reason for the state has changed, or whether the configured path exists."""
STATE_TOPICS = (*STATE_CHANGES, CLUSTER_NOTICE, REASON_CHANGED)
"""All messages that change what pages say about a cluster's state."""
WRITES_CHECKED: Topic[[Sequence[str], WriteStatus]] = Topic("Cluster.writes!")
"""A check of whether these clusters accept writes is complete."""
CLUSTERS_CHANGED: Topic[[]] = Topic("Clusters.changed!")
"""The configuration was loaded again, or clusters were added or removed."""
