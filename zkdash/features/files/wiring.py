"""Add the feature to zkdash."""

from __future__ import annotations

from zkdash.context import App
from zkdash.features.files import pages
from zkdash.features.files.opening import WORKERS, open_moments
from zkdash.features.files.service import WorkerService
from zkdash.web.components.slots import CLUSTER_PAGE, Section
from zkdash.web.core import menus
from zkdash.web.core.menus import Menu, MenuItem


def setup(app: App) -> None:
    site = app.site
    site.provide(WORKERS, app.services.add(WorkerService(app.bus, app.config, app.clusters)))
    site.app.middlewares.append(open_moments)
    site.add_page("/files", pages.show)
    site.add_section(CLUSTER_PAGE, Section(id="files", title="Point in time", render=pages.render_section))

    keywords = "files snapshots transaction logs version-2 backup deleted past"
    menus.add(
        Menu.OTHERS,
        MenuItem(key="files", text="Point in time", href="/files", search_terms=keywords, order=1, parent_key="search"),
    )
