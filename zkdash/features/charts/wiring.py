"""Add the feature to zkdash."""

from __future__ import annotations

from zkdash.context import App
from zkdash.features.charts import pages
from zkdash.status.topics import OUTAGES_CHANGED
from zkdash.store.topics import HISTORY_TROUBLE
from zkdash.web.core import Live, ShareMode, menus
from zkdash.web.core.menus import Menu, MenuItem
from zkdash.web.core.team_view import TeamViewPart
from zkdash.zookeeper.topics import CLUSTERS_CHANGED


def setup(app: App) -> None:
    app.site.add_page(
        "/charts",
        pages.show_charts,
        live=Live((CLUSTERS_CHANGED, OUTAGES_CHANGED, HISTORY_TROUBLE)),
        share_link=ShareMode.LIVE_PAGE,
        cluster_filter=pages.filter_clusters,
    )
    app.site.add_to_team_views(TeamViewPart.STATUS, "/charts")
    app.site.add_parameters_without_names("others")
    menus.add(
        Menu.MAIN,
        MenuItem(
            key="all-charts",
            text="Charts",
            href="/charts",
            shortcut="g m",
            search_terms="metrics graphs latency requests connections",
            order=4,
            icon="chart-line",
        ),
    )
