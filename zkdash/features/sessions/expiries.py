"""The stored losses as evidence for the cause of an application's problem."""

from zkdash.common.paths import to_relative_path
from zkdash.common.priority import in_slices
from zkdash.features.sessions.losses import read_stored_losses
from zkdash.features.sessions.verdict import LossKind
from zkdash.status.application_causes import Expiry
from zkdash.store import Store
from zkdash.timeline.service import EventService
from zkdash.zookeeper.facts import Clusters

_FAULTS_OF_CLIENTS = (LossKind.CLIENT, LossKind.NETWORK, LossKind.TIMEOUT, LossKind.NOT_CLOSED)
_MAX_LOSSES = 200


async def read_expiries(
    store: Store, clusters: Clusters, events: EventService, name: str, since: int, until: int
) -> list[Expiry]:
    """Return the sessions of the losses that overlap a period (UTC ms). Raises StoreUnavailable."""
    cluster = clusters.get(name)
    if cluster is None:
        return []
    shared = events.cluster_log.find_shared_rows([name])
    losses = await read_stored_losses(store, name, _MAX_LOSSES, shared=shared, since=since, until=until + 1)

    expiries = []
    async for loss in in_slices(losses):
        for session in loss.sessions:
            # Stored paths are the servers'. Those outside the cluster's chroot are left out.
            paths = list(filter(None, (to_relative_path(path, cluster.config.path) for path in session.paths)))
            expiries.append(Expiry(session.ended, session.timeout_ms, paths, loss.kind in _FAULTS_OF_CLIENTS))
    return expiries
