"""The names of connected clients, for the pages that list them."""

from __future__ import annotations

from collections.abc import Sequence

from zkdash.apps.application import ClusterApplications
from zkdash.ensemble.clients import ClientSession, ConnectedClients
from zkdash.web.components.applications import list_owner_roles


def find_client_roles(
    sessions: Sequence[ClientSession], connected: ConnectedClients, applications: ClusterApplications
) -> tuple[str, ...]:
    """Return the roles that the ephemeral znodes of these sessions show, and "zkdash" if one is its own."""
    roles: tuple[str, ...] = ()
    if applications.statuses:
        roles = list_owner_roles(applications, connected.list_ephemeral_paths(sessions))
    if any(session.connection.is_own for session in sessions):
        roles += ("zkdash",)
    return roles
