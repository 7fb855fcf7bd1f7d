"""A cluster's status, without a running site."""

from __future__ import annotations

from zkdash.ensemble.verdict import EnsembleStatus
from zkdash.status.assess import Signals, assess_cluster
from zkdash.status.model import ClusterCondition
from zkdash.zookeeper.states import ClusterStatus


def condition_of(session: ClusterStatus, ensemble: EnsembleStatus | None = None) -> ClusterCondition:
    return assess_cluster(Signals(session, ensemble or EnsembleStatus("a"), rules={}), now=session.since)
