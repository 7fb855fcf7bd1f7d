"""Logs of how clusters were configured."""

from zkdash.common.tags import ClusterIdentity
from zkdash.timeline.cluster_log import ClusterLog, ClusterVersion


def always_together(*names):
    """Return a log in which these clusters have always been paths of one ensemble."""
    return ClusterLog(ClusterVersion(name, ClusterIdentity(name, name), "ensemble", since=1) for name in names)
