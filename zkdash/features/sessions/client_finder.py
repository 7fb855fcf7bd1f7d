"""Find the clusters that a client uses, by what zkdash already knows of their sessions."""

from __future__ import annotations

import asyncio
import ipaddress
from collections.abc import Sequence

from zkdash.common.priority import in_slices
from zkdash.ensemble.clients import to_zookeeper_notation
from zkdash.features.sessions import queries
from zkdash.features.sessions.service import SessionService
from zkdash.store.errors import StoreUnavailable
from zkdash.web.components.client_finder import FoundClient, FoundClients
from zkdash.web.core import Dashboard
from zkdash.web.core.reader import Reader

MAX_ADDRESSES_PER_CLUSTER = 8
STORE_TIMEOUT_S = 1.0


async def find_clients(
    dashboard: Dashboard, session_service: SessionService, reader: Reader, clusters: Sequence[str], part_of_address: str
) -> FoundClients:
    """Return the connected clients whose address contains the text, and the one with that address if it has left."""
    address = to_zookeeper_notation(part_of_address.lower())
    connected = await asyncio.to_thread(_find_connected_clients, session_service, clusters, address)

    clusters_with_connection = {client.cluster for client in connected.clients if client.address == address}
    other_clusters = [cluster for cluster in clusters if cluster not in clusters_with_connection]
    clusters_with_losses = await _find_clusters_with_losses(dashboard, reader, other_clusters, address)
    # A client that has left is only known by the sessions that it has lost.
    former_clients = [FoundClient(cluster, address, is_connected=False) for cluster in clusters_with_losses]

    return FoundClients(clients=[*connected.clients, *former_clients], unlisted=connected.unlisted)


def _find_connected_clients(
    session_service: SessionService, clusters: Sequence[str], part_of_address: str
) -> FoundClients:
    clients: list[FoundClient] = []
    clusters_without_list: list[str] = []
    for cluster in clusters:
        addresses = session_service.list_client_addresses(cluster)
        if addresses is None:
            clusters_without_list.append(cluster)
            continue
        matching_addresses = sorted(address for address in addresses if part_of_address in address)
        clients += [
            FoundClient(cluster, address, is_connected=True)
            for address in matching_addresses[:MAX_ADDRESSES_PER_CLUSTER]
        ]
    return FoundClients(clients, unlisted=clusters_without_list)


async def _find_clusters_with_losses(
    dashboard: Dashboard, reader: Reader, clusters: Sequence[str], address: str
) -> list[str]:
    """Return the clusters in which this address has lost a session; none if the database doesn't answer at once."""
    try:
        ipaddress.ip_address(address)  # raises ValueError for a mere part of an address
        async with asyncio.timeout(STORE_TIMEOUT_S):
            losses = await dashboard.store.read(queries.find_times_of_client, address)
    except ValueError, StoreUnavailable, TimeoutError:
        return []  # the search still shows the connected clients

    # A loss is stored for only one of the clusters that shared their servers.
    last_lost_at: dict[str, int] = {}
    async for loss in in_slices(reversed(losses)):
        paths = dashboard.events.cluster_log.list_neighbours(loss["cluster"], loss["first"], loss["last"])
        last_lost_at |= dict.fromkeys(paths, loss["first"])
    return [
        cluster
        async for cluster in in_slices(clusters)
        if cluster in last_lost_at and last_lost_at[cluster] >= reader.find_start_of_visible_clients(cluster)
    ]
