"""Add the feature to zkdash."""

from __future__ import annotations

from functools import partial

from zkdash.context import App
from zkdash.features.sessions import api, pages, queries, views
from zkdash.features.sessions.client_finder import find_clients
from zkdash.features.sessions.expiries import read_expiries
from zkdash.features.sessions.service import SessionService
from zkdash.features.sessions.topics import SESSION_VISIBILITY_CHANGED, SESSIONS_LOST
from zkdash.web.components.client_finder import CLIENT_FINDER
from zkdash.web.core import Live, ShareMode, menus
from zkdash.web.core.menus import Menu, MenuItem

LOSSES_LIVE = Live((SESSIONS_LOST, SESSION_VISIBILITY_CHANGED))
CLIENT_LIVE = Live((SESSIONS_LOST, SESSION_VISIBILITY_CHANGED), check_interval_s=60.0)


def setup(app: App) -> None:
    service = SessionService(app.bus, app.store, app.clusters, app.ensemble, app.server_states, app.rules)
    app.services.add(service, only_in_active_replica=True)
    app.retention.add(queries.prune, days=lambda config: config.store.keep_events_days)
    app.outages.provide_expiries(partial(read_expiries, app.store, app.clusters, app.events))

    site = app.site
    site.provide(CLIENT_FINDER, partial(find_clients, site.dashboard, service))
    site.add_page(
        "/clusters/{name}/losses", pages.show_losses, live=LOSSES_LIVE, share_link=ShareMode.SNAPSHOT_WITH_CLIENTS
    )
    site.add_page(
        "/clusters/{name}/clients/{address}",
        pages.show_client,
        live=CLIENT_LIVE,
        share_link=ShareMode.SNAPSHOT_WITH_CLIENTS,
    )
    site.add_api(api)
    site.provide(views.SESSIONS, service)
    site.add_checks(views.read_checks)
    search_words = "lost sessions disconnected clients why"
    menus.add(
        Menu.CLUSTER,
        MenuItem(
            key="losses",
            text="Expired sessions",
            href="/clusters/{name}/losses",
            shortcut="c l",
            search_terms=search_words,
            order=7,
            parent_key="clients",
            shows_clients=True,
        ),
    )
