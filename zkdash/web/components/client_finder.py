"""Where a client connects. One feature may provide CLIENT_FINDER, and others use it without importing that one."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Protocol

from aiohttp import web

from zkdash.web.core.reader import Reader


@dataclass(frozen=True, slots=True)
class FoundClient:
    """A client of a cluster. One that isn't connected has lost a session there."""

    cluster: str
    address: str
    is_connected: bool


@dataclass(frozen=True, slots=True)
class FoundClients:
    """The result of a search. `unlisted` are the clusters whose clients zkdash doesn't know."""

    clients: Sequence[FoundClient]
    unlisted: Sequence[str]


class ClientFinder(Protocol):
    async def __call__(self, reader: Reader, clusters: Sequence[str], part_of_address: str) -> FoundClients:
        """Return the matching clients of these clusters, without asking any server."""


CLIENT_FINDER: web.AppKey[ClientFinder] = web.AppKey("client finder")
