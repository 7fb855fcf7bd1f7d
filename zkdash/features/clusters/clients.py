"""The page of connected clients: GET /clusters/{name}/clients."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, replace
from typing import Any
from urllib.parse import quote

from aiohttp import web

from zkdash.apps.application import ClusterApplications
from zkdash.ensemble.clients import (
    Client,
    ClientSort,
    ConnectedClients,
    fetch_clients,
    sort_clients,
    to_zookeeper_notation,
)
from zkdash.features.clusters.server_loads import read_server_loads
from zkdash.features.clusters.views import CLUSTER_VIEWS
from zkdash.web.components.clients import find_client_roles
from zkdash.web.core import REQUEST_COUNTS, SERVER_QUERIES, ZKDASH
from zkdash.web.core.permissions import is_for_share_link
from zkdash.web.core.query import Query
from zkdash.web.core.rendering import render
from zkdash.web.core.urls import url_for, url_for_cluster, with_query
from zkdash.web.core.visibility import require_whole_cluster
from zkdash.web.core.words import OPERATIONS
from zkdash.web.live.endpoint import reroute

MAX_LISTED = 200
"""The maximum number of clients on a page."""
ASCENDING_SORTS = (ClientSort.ADDRESS, ClientSort.OLDEST)
PARAMETERS = ("sort", "find", "address", "watches")


@dataclass(frozen=True, slots=True)
class ClientsQuery:
    """The page's query: `search_text` filters the list, `address` selects one client."""

    cluster: str
    sort: ClientSort = ClientSort.CONNECTIONS
    search_text: str = ""
    address: str = ""
    counts_watches: bool = False

    def url(self, **overrides: Any) -> str:
        """Return the URL of the same page with some parameters replaced."""
        parameters = {
            "sort": self.sort if self.sort is not ClientSort.CONNECTIONS else "",
            "find": self.search_text,
            "watches": 1 if self.counts_watches else "",
        }
        return with_query(f"{url_for_cluster(self.cluster)}/clients", parameters | overrides)

    def column(self, title: str, sort: str) -> dict[str, str]:
        """Return a table column whose heading sorts the clients by `sort`."""
        direction = "ascending" if sort in ASCENDING_SORTS else "descending"
        return {"title": title, "url": self.url(sort=sort), "order": direction if sort == self.sort else ""}

    def filter_and_sort(self, connected: ConnectedClients) -> list[Client]:
        """Return the clients that match the query, sorted."""
        clients = [client for client in connected.clients if self.search_text in client.address]
        if self.address:
            clients = [client for client in clients if client.address == self.address]
        return sort_clients(clients, self.sort)


@dataclass(frozen=True, slots=True, kw_only=True)
class ClientsView:
    """What the page shows. The roles are those in applications, such as a broker."""

    clients: list[Client]
    matching_count: int
    near_connection_limit: tuple[Client, ...]
    idle_count: int
    application_roles_by_address: dict[str, tuple[str, ...]]


async def show_clients(request: web.Request) -> web.StreamResponse:
    """GET /clusters/{name}/clients"""
    cluster = require_whole_cluster(request)
    query = read_clients_query(request)
    if query.address:
        return await _forward_to_client_page(request, query)

    connected = await fetch_clients(
        request.app[SERVER_QUERIES], request.app[REQUEST_COUNTS], cluster, watches=query.counts_watches
    )
    if is_for_share_link(request) and query.search_text:  # totals and warnings follow the filter
        matching = await asyncio.to_thread(query.filter_and_sort, connected)
        connected = replace(connected, clients=tuple(matching), away={})

    applications = request.app[ZKDASH].apps.latest(cluster.name)
    view = await asyncio.to_thread(_build_view, connected, query, applications)
    return render(
        request,
        "clusters/clients.html",
        cluster=cluster,
        connected=connected,
        query=query,
        view=view,
        loads=await read_server_loads(request.app[CLUSTER_VIEWS], cluster.name),
        max_listed=MAX_LISTED,
        operations=OPERATIONS,
    )


async def _forward_to_client_page(request: web.Request, query: ClientsQuery) -> web.StreamResponse:
    path = f"/clusters/{quote(query.cluster, safe='')}/clients/{quote(query.address, safe=':')}"
    page_url = f"{path}?watches=1" if query.counts_watches else path
    if not is_for_share_link(request):
        raise web.HTTPFound(url_for(page_url))

    page_request = await reroute(request, page_url)  # a snapshot can't follow a redirect
    return await page_request.match_info.handler(page_request)


def _build_view(connected: ConnectedClients, query: ClientsQuery, applications: ClusterApplications) -> ClientsView:
    matching = query.filter_and_sort(connected)
    listed_clients = matching[:MAX_LISTED]
    return ClientsView(
        clients=listed_clients,
        matching_count=len(matching),
        near_connection_limit=connected.clients_near_limit,
        idle_count=sum(client.only_pings for client in connected.clients),
        application_roles_by_address={
            client.address: find_client_roles(client.sessions, connected, applications) for client in listed_clients
        },
    )


def read_clients_query(request: web.Request) -> ClientsQuery:
    query = Query(request, PARAMETERS)
    return ClientsQuery(
        cluster=request.match_info["name"],
        sort=query.choice("sort", ClientSort) or ClientSort.CONNECTIONS,
        search_text=to_zookeeper_notation(query.text("find").strip()),
        address=to_zookeeper_notation(query.text("address")),
        counts_watches=query.flag("watches"),
    )
