"""Add the feature to zkdash."""

from __future__ import annotations

from zkdash.access.permissions import RequiredRole
from zkdash.context import App
from zkdash.features.sharing import edit_view, entrance, links, new_link, status, team_pages, viewer, views
from zkdash.features.sharing.rail import SAVED_VIEW_CACHE, SavedViewCache, add_saved_views_to_rail
from zkdash.features.sharing.service import SHARED_PAGE_TOPICS, SHARING, Sharing
from zkdash.features.sharing.status import STATUS_PAGE_CACHE, StatusPageCache
from zkdash.features.sharing.team_views import TEAM_VIEWS, TeamViews, remember_websocket
from zkdash.web.core import SHARE_LINKS, SHOWN_CLUSTERS, Live, menus
from zkdash.web.core.menus import Menu, MenuItem


def setup(app: App) -> None:
    site = app.site
    sharing = app.services.add(Sharing(site.dashboard))
    site.provide(SHARING, sharing)
    site.provide(SHARE_LINKS, sharing.links)
    team_views = app.services.add(TeamViews(site.dashboard, sharing.links))
    site.provide(TEAM_VIEWS, team_views)
    site.provide(SHOWN_CLUSTERS, team_views.list_shown_clusters)
    site.app.on_response_prepare.append(remember_websocket)
    site.provide(STATUS_PAGE_CACHE, app.services.add(StatusPageCache(site.dashboard)).pages)
    site.provide(SAVED_VIEW_CACHE, app.services.add(SavedViewCache(site.dashboard)))
    site.app.middlewares.append(add_saved_views_to_rail)

    site.add_page("/views", views.list_views)
    site.add_action("/views", views.save_view, RequiredRole.VIEWER)
    site.add_action("/views/{id}", views.change_view, RequiredRole.VIEWER)
    site.add_action("/views/{id}/remove", views.remove_view, RequiredRole.VIEWER)

    site.add_page("/shares", links.list_links)
    site.add_action("/shares", new_link.create_link)
    site.add_page("/shares/new", new_link.show_form, RequiredRole.OPERATOR)
    site.add_action("/shares/summary", new_link.show_summary)
    site.add_action("/shares/preview", new_link.preview_link)
    site.add_page("/shares/{id}/edit", edit_view.show_form, RequiredRole.OPERATOR)
    site.add_action("/shares/{id}/edit", edit_view.save_view)
    site.add_action("/shares/{id}/replace", links.replace_url)
    site.add_action("/shares/{id}/extend", links.extend_link)
    site.add_action("/shares/{id}/confirm", links.confirm_cluster)
    site.add_action("/shares/{id}/revoke", links.revoke_link)
    site.add_action("/shares/{id}/take-over", links.take_over_link, RequiredRole.ADMIN)
    site.add_action("/shares/{id}/release", links.release_held_link, RequiredRole.ADMIN)

    shared_page_updates = Live(SHARED_PAGE_TOPICS, guard=viewer.end_updates_if_expired)
    site.add_page("/s/{token}", team_pages.open_link, RequiredRole.NOTHING, live=shared_page_updates)
    site.add_action("/s/{token}", entrance.unlock_link, RequiredRole.NOTHING)
    site.add_resource(entrance.UPDATES_ROUTE, team_pages.serve_updates, RequiredRole.NOTHING)
    site.add_resource("/s/{token}/snapshot.css", viewer.serve_snapshot_styles, RequiredRole.NOTHING)
    site.add_resource("/s/{token}/{page:.*}", team_pages.show_page, RequiredRole.NOTHING)
    site.add_action("/s/{token}/{page:.*}", entrance.unlock_link, RequiredRole.NOTHING)

    site.add_page("/status/{page}", status.show_page, RequiredRole.NOTHING)
    site.add_resource("/status/{page}/badge.svg", status.show_badge, RequiredRole.NOTHING)
    site.add_resource("/status/{page}/feed.atom", status.show_feed, RequiredRole.NOTHING)
    site.add_resource("/status/{page}/status.json", status.show_json, RequiredRole.NOTHING)

    menus.add(
        Menu.MAIN,
        MenuItem(
            key="shares",
            text="Views",
            href="/shares",
            shortcut="g l",
            search_terms="team views share links shared read-only saved views filters named pinned",
            order=6,
            icon="layers",
            text_as_first_tab="Team views and links",
        ),
    )
    menus.add(
        Menu.OTHERS,
        MenuItem(
            key="views", text="Saved views", href="/views", shortcut="g v", parent_key="shares", is_only_shortcut=True
        ),
    )
