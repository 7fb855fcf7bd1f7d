"""Add the feature to zkdash."""

from __future__ import annotations

import asyncio

from zkdash.access.permissions import RequiredRole
from zkdash.context import App
from zkdash.features.account import api, audit, own_password, pages, sign_in, user_changes, user_list, users, users_file
from zkdash.web.core import menus
from zkdash.web.core.menus import Menu, MenuItem
from zkdash.web.core.team_view import TeamViewPart


def setup(app: App) -> None:
    site = app.site
    site.add_page("/sign-in", sign_in.show_sign_in, RequiredRole.NOTHING)
    site.add_action("/sign-in", sign_in.sign_in, RequiredRole.NOTHING)
    site.add_resource("/sign-in/start", sign_in.start_oidc_sign_in, RequiredRole.NOTHING)
    site.add_resource("/sign-in/callback", sign_in.finish_oidc_sign_in, RequiredRole.NOTHING)
    site.provide(users_file.TURN, asyncio.Lock())
    site.add_page("/sign-in/password", own_password.show_link_form, RequiredRole.NOTHING)
    site.add_action("/sign-in/password", own_password.submit_link_form, RequiredRole.NOTHING)
    site.add_action("/account/password", own_password.change_password, RequiredRole.VIEWER)
    site.add_action("/sign-out", sign_in.sign_out, RequiredRole.NOTHING)
    site.add_page("/account", pages.show_account)
    site.add_page("/account/everybody", user_list.show_users, RequiredRole.ADMIN)
    site.add_action("/account/everybody", user_changes.submit_change, RequiredRole.ADMIN)
    site.add_action("/account/everybody/sessions/end", users.end_sessions, RequiredRole.ADMIN)
    site.add_page("/account/remove", users.show_removal, RequiredRole.ADMIN)
    site.add_action("/account/remove", users.remove_person, RequiredRole.ADMIN)
    site.add_action("/account/tokens/{id}/reassign", users.reassign_token, RequiredRole.ADMIN)
    site.add_action("/account/sessions/end", pages.end_all_own_sessions, RequiredRole.VIEWER)
    site.add_action("/account/sessions/{id}/end", pages.end_session, RequiredRole.VIEWER)
    site.add_action("/account/tokens", pages.create_token, RequiredRole.VIEWER)
    site.add_action("/account/tokens/{id}/revoke", pages.revoke_token, RequiredRole.VIEWER)
    site.add_action("/account/tokens/{id}/confirm", pages.confirm_cluster, RequiredRole.VIEWER)
    site.add_page("/locale", pages.show_locale_settings)
    site.add_to_team_views(TeamViewPart.STATUS, "/locale")
    site.add_page("/audit", audit.show_audit_log, RequiredRole.ADMIN)
    site.add_api(api)
    menus.add(
        Menu.OTHERS,
        MenuItem(
            key="locale",
            text="Locale",
            href="/locale",
            shortcut="g f",
            search_terms="numbers and dates language format time",
        ),
    )
    menus.add(
        Menu.SIGNED_IN,
        MenuItem(
            key="account",
            text="Your account",
            href="/account",
            shortcut="g y",
            search_terms="who am i role change password sign out sessions tokens",
        ),
    )
    menus.add(
        Menu.ADMINS, MenuItem(key="audit", text="Audit log", href="/audit", shortcut="g u", search_terms="who did what")
    )
    menus.add(
        Menu.ADMINS,
        MenuItem(
            key="everybody",
            text="Users",
            href="/account/everybody",
            search_terms="all sessions and tokens people add invite roles reset remove leaver",
        ),
    )
