"""Add the feature to zkdash."""

from __future__ import annotations

from zkdash.context import App
from zkdash.features.forecast import api, pages
from zkdash.features.forecast.rules import BREAKS_SOON
from zkdash.features.forecast.service import ForecastService
from zkdash.features.forecast.weekly import WeeklyMessages
from zkdash.features.versions.pages import RELEASES
from zkdash.web.components.slots import CLUSTER_PAGE, Section
from zkdash.web.core import menus
from zkdash.web.core.menus import Menu, MenuItem


def setup(app: App) -> None:
    site = app.site
    releases = site.require(RELEASES, feature="versions")
    service = ForecastService(app.bus, app.config, app.clusters, app.ensemble, app.history, releases)
    app.services.add(service)
    app.services.add(WeeklyMessages(app.config, app.clusters, app.alerts, service), only_in_active_replica=True)
    app.server_rules.add(BREAKS_SOON, lambda probes: service.get_outlook(probes.status.cluster, probes.now))

    site.provide(pages.FORECASTS, service)
    site.add_page("/next", pages.show_all_risks)
    site.add_page("/clusters/{name}/next", pages.show_cluster_risks)
    site.add_section(CLUSTER_PAGE, Section(id="next", title="Risks", render=pages.render_section))
    site.add_checks(pages.read_checks)
    site.add_api(api)

    keywords = "what breaks next forecast prediction what if capacity failure"
    all_risks = MenuItem(
        key="next",
        text="Risks",
        href="/next",
        shortcut="g x",
        search_terms=keywords,
        order=4,
        icon="zap",
    )
    menus.add(Menu.MAIN, all_risks)
    one_cluster = MenuItem(
        key="next",
        text="Risks",
        href="/clusters/{name}/next",
        shortcut="c x",
        search_terms=keywords,
        order=7,
        parent_key="state",
    )
    menus.add(Menu.CLUSTER, one_cluster)
