"""Add the feature to zkdash."""

from __future__ import annotations

from zkdash.context import App
from zkdash.features.checks import api, pages
from zkdash.features.checks.service import ServerChecks
from zkdash.web.components.slots import CLUSTER_PAGE, Section


def setup(app: App) -> None:
    site = app.site
    site.provide(pages.SERVER_CHECKS, app.services.add(ServerChecks(app.bus, app.clusters, app.ensemble)))
    site.add_checks(pages.read_server_checks)
    site.add_section(CLUSTER_PAGE, Section(id="checks", title="Checks", render=pages.render_section))
    site.add_api(api)
