"""Lost sessions: a list for each cluster, and a page for each client."""

from __future__ import annotations

from zkdash.web.core import Live, Shared, menus
from zkdash.web.core.menus import Menu, MenuItem
from zkdash.web.core.site import Site
from zkdash.web.sessions import page

LOSSES_LIVE = Live(("Sessions.lost!",))
CLIENT_LIVE = Live(("Sessions.lost!",), check_interval_s=60.0)


def setup(site: Site) -> None:
    site.page("/clusters/{name}/losses", page.index, live=LOSSES_LIVE, shared=Shared.CLIENTS)
    site.page("/clusters/{name}/clients/{address}", page.client, live=CLIENT_LIVE, shared=Shared.CLIENTS)
    also = "expired sessions disconnected clients why"
    menus.add(Menu.CLUSTER, MenuItem("losses", "Lost sessions", "/clusters/{name}/losses", "c l", also, order=6))
