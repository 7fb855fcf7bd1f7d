"""The page of connected clients: GET /clusters/{name}/clients."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from aiohttp import web

from zkdash.ensemble.clients import Client, ClientSort, ConnectedClients, as_listed, fetch_clients, ordered
from zkdash.web.components.applications import holders_in
from zkdash.web.core import HOLDERS, REQUEST_COUNTS, ZKDASH
from zkdash.web.core.query import Query
from zkdash.web.core.rendering import render
from zkdash.web.core.urls import url_for_cluster, with_query
from zkdash.web.core.visibility import whole_cluster_of
from zkdash.web.core.words import OPERATIONS

SHOWN = 200
"""The maximum number of clients on a page, and of sessions of one client."""
PARAMETERS = ("sort", "find", "address", "watches")


@dataclass(frozen=True, slots=True)
class ClientsQuery:
    """The page's query: `find` filters the list, `address` opens one client."""

    name: str
    sort: ClientSort = ClientSort.CONNECTIONS
    find: str = ""
    address: str = ""
    watches: bool = False

    def url(self, **changes: Any) -> str:
        """Return the URL of the same page with changes."""
        wished = {
            "sort": self.sort if self.sort is not ClientSort.CONNECTIONS else "",
            "find": self.find,
            "address": self.address,
            "watches": int(self.watches) or "",
        }
        return with_query(f"{url_for_cluster(self.name)}/clients", wished | changes)

    def chosen(self, census: ConnectedClients) -> list[Client]:
        """Return the clients that match the query, sorted."""
        chosen = [client for client in census.clients if self.address in ("", client.address)]
        return ordered([client for client in chosen if self.find in client.address], self.sort)


async def index(request: web.Request) -> web.Response:
    """GET /clusters/{name}/clients"""
    container, query = whole_cluster_of(request), read_clients_query(request)
    census = await fetch_clients(request.app[HOLDERS], request.app[REQUEST_COUNTS], container, watches=query.watches)
    clients, known = query.chosen(census), request.app[ZKDASH].apps.latest(container.name)
    return render(
        request,
        "clusters/clients.html",
        cluster=container,
        census=census,
        query=query,
        clients=clients[:SHOWN],
        matching=len(clients),
        opened=clients[0] if query.address and clients else None,
        shown=SHOWN,
        names_of=lambda sessions: holders_in(known, census.paths_of(sessions)),
        operations=OPERATIONS,
    )


def read_clients_query(request: web.Request) -> ClientsQuery:
    query = Query(request, PARAMETERS)
    return ClientsQuery(
        request.match_info["name"],
        query.choice("sort", ClientSort) or ClientSort.CONNECTIONS,
        as_listed(query.text("find").strip()),
        as_listed(query.text("address")),
        query.flag("watches"),
    )
