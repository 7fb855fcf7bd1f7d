"""What renames and reused names have done to a stored link, token or silence, as far as its reader may know."""

from __future__ import annotations

from aiohttp import web

from zkdash.access.permissions import Permissions
from zkdash.access.removed_clusters import list_unconfirmed
from zkdash.timeline.renames import RenameNotice
from zkdash.web.core import ZKDASH, Dashboard
from zkdash.web.core.forms import read_form
from zkdash.web.core.visibility import visible_to


class NameChanges:
    def __init__(self, request: web.Request) -> None:
        self._dashboard = request.app[ZKDASH]
        self._sees = visible_to(request).clusters.sees

    def list_notices(self, kind: str, entry_id: int | str) -> list[RenameNotice]:
        own = (each for each in self._dashboard.rename_notices if (each.kind, each.id) == (kind, entry_id))
        return [each for each in own if self._sees(each.cluster)]

    def list_unconfirmed(self, removed_clusters: str) -> list[str]:
        return list(filter(self._sees, list_unconfirmed(removed_clusters, self._dashboard.config.clusters)))


async def read_cluster_to_confirm(request: web.Request, removed_clusters: str) -> str:
    """Return the form's field `cluster`. Raises 409 unless the link or token leaves that cluster out."""
    name = (await read_form(request, ("cluster",)))["cluster"]
    if name not in NameChanges(request).list_unconfirmed(removed_clusters):
        raise web.HTTPConflict(text="This cluster is already included, or is no longer monitored. Reload the list.")
    return name


def reviews_renames(viewer: Permissions, dashboard: Dashboard) -> bool:
    """Return whether somebody gets the notices of all owners: an admin or, without sign-in, every member."""
    return viewer.may_configure or (dashboard.access.config.sign_in == "none" and viewer.sees_everything)
