"""Add the feature to zkdash."""

from __future__ import annotations

from zkdash.access.permissions import RequiredRole
from zkdash.alerts.topics import ALERTS_CHANGED, INCIDENT_CHANGED
from zkdash.apps.topics import APPLICATIONS_CHANGED
from zkdash.context import App
from zkdash.ensemble.topics import VERDICT_CHANGED
from zkdash.features.clusters import (
    api,
    availability,
    availability_api,
    charts,
    clients,
    clients_api,
    form_actions,
    form_page,
    pages,
)
from zkdash.features.clusters.server_page import show_server
from zkdash.features.clusters.views import CLUSTER_VIEWS, ClusterViews
from zkdash.history.topics import SERVER_STATES_RECORDED
from zkdash.status.topics import OUTAGES_CHANGED, STATUS_CHANGED
from zkdash.timeline.topics import EVENT_RECORDED
from zkdash.web.core import Live, ShareMode, menus
from zkdash.web.core.menus import Menu, MenuItem
from zkdash.web.core.team_view import TeamViewPart
from zkdash.zookeeper.topics import CLUSTERS_CHANGED, STATE_TOPICS

SERVER_TOPICS = VERDICT_CHANGED, SERVER_STATES_RECORDED, CLUSTERS_CHANGED
OTHER_TOPICS = ALERTS_CHANGED, INCIDENT_CHANGED, EVENT_RECORDED, APPLICATIONS_CHANGED, STATUS_CHANGED, OUTAGES_CHANGED
LIVE = Live((*SERVER_TOPICS, *OTHER_TOPICS, *STATE_TOPICS))
"""Only changes of state. For the figures of each probe, the pages call `render_again`."""


def setup(app: App) -> None:
    site = app.site
    site.provide(CLUSTER_VIEWS, app.services.add(ClusterViews(site.dashboard)))
    site.add_page("/clusters/{name}", pages.show_cluster, live=LIVE, share_link=ShareMode.LIVE_PAGE)
    site.add_page("/clusters/{name}/availability", availability.show_availability, share_link=ShareMode.LIVE_PAGE)
    site.add_page("/clusters/{name}/charts", charts.show_charts, live=LIVE, share_link=ShareMode.LIVE_PAGE)
    site.add_page("/clusters/{name}/servers/{server}", show_server, live=LIVE, share_link=ShareMode.LIVE_PAGE)
    site.add_page("/clusters/{name}/clients", clients.show_clients, share_link=ShareMode.SNAPSHOT_WITH_CLIENTS)
    site.add_resource("/clusters/{name}/series.json", api.get_series.respond)
    site.add_to_team_views(
        TeamViewPart.STATUS,
        "/clusters/{name}",
        "/clusters/{name}/availability",
        "/clusters/{name}/charts",
        "/clusters/{name}/series.json",
        "/clusters/{name}/servers/{server}",
    )
    site.add_page("/add-cluster", form_page.show_new_cluster, RequiredRole.OPERATOR)
    site.add_page("/clusters/{name}/settings", form_page.show_settings, RequiredRole.OPERATOR)
    site.add_action("/add-cluster", form_actions.submit_form)
    site.add_action("/remove-cluster", form_actions.remove_cluster)
    site.add_parameters_without_names("as", "watches", "window")
    site.add_api(api)
    site.add_api(availability_api)
    site.add_api(clients_api)
    menus.add(
        Menu.CLUSTER,
        MenuItem(
            key="state",
            text="Summary",
            href="/clusters/{name}",
            shortcut="c s",
            search_terms="state servers ensemble",
            order=1,
        ),
        MenuItem(
            key="charts",
            text="Charts",
            href="/clusters/{name}/charts",
            shortcut="c c",
            search_terms="metrics latency",
            order=5,
        ),
        MenuItem(
            key="clients",
            text="Clients",
            href="/clusters/{name}/clients",
            shortcut="c k",
            search_terms="connections sessions",
            order=4,
            text_as_first_tab="Connections",
            shows_clients=True,
        ),
        MenuItem(
            key="availability",
            text="Uptime",
            href="/clusters/{name}/availability",
            shortcut="c a",
            search_terms="availability outages",
            order=8,
            parent_key="timeline",
        ),
    )
    menus.add(
        Menu.OTHERS,
        MenuItem(
            key="add",
            text="Add a cluster",
            href="/add-cluster",
            search_terms="new configuration test connection",
            is_for_configuring=True,
        ),
    )
