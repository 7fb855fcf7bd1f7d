"""Recorded changes of znodes: a list for each cluster, and the history of one znode."""

from __future__ import annotations

from zkdash.web.changes import page, restore
from zkdash.web.core import Live, Shared, menus
from zkdash.web.core.menus import Menu, MenuItem
from zkdash.web.core.site import Site

LIVE = Live(("Znodes.recorded!", "Applications.changed!"))


def setup(site: Site) -> None:
    site.page("/clusters/{name}/changes", page.index, live=LIVE, shared=Shared.LIVE)
    site.page("/clusters/{name}/restore", restore.show, shared=Shared.SNAPSHOT)
    also = "history recorder who changed deleted"
    menus.add(Menu.CLUSTER, MenuItem("changes", "Changes", "/clusters/{name}/changes", "c h", also, order=7))
