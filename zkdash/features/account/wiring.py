"""Add the feature to zkdash."""

from __future__ import annotations

from zkdash.access.permissions import RequiredRole
from zkdash.context import App
from zkdash.features.account import api, audit, pages, sign_in
from zkdash.web.core import menus
from zkdash.web.core.menus import Menu, MenuItem


def setup(app: App) -> None:
    site = app.site
    site.page("/sign-in", sign_in.show_sign_in, RequiredRole.NOTHING)
    site.action("/sign-in", sign_in.sign_in, RequiredRole.NOTHING)
    site.resource("/sign-in/start", sign_in.start_oidc_sign_in, RequiredRole.NOTHING)
    site.resource("/sign-in/callback", sign_in.finish_oidc_sign_in, RequiredRole.NOTHING)
    site.action("/sign-out", sign_in.sign_out, RequiredRole.NOTHING)
    site.page("/account", pages.show_account)
    site.page("/account/everybody", pages.show_all_sessions_and_tokens, RequiredRole.ADMIN)
    site.action("/account/sessions/end", pages.end_all_own_sessions, RequiredRole.VIEWER)
    site.action("/account/sessions/{id}/end", pages.end_session, RequiredRole.VIEWER)
    site.action("/account/tokens", pages.create_token, RequiredRole.VIEWER)
    site.action("/account/tokens/{id}/revoke", pages.revoke_token, RequiredRole.VIEWER)
    site.page("/locale", pages.show_locale_settings)
    site.page("/audit", audit.show_audit_log, RequiredRole.ADMIN)
    site.api(api)
    menus.add(Menu.OTHERS, MenuItem("locale", "Numbers and dates", "/locale", "g f", "locale language format time"))
    menus.add(
        Menu.SIGNED_IN, MenuItem("account", "Your account", "/account", "g y", "who am i role sign out sessions tokens")
    )
    menus.add(Menu.ADMINS, MenuItem("audit", "Audit log", "/audit", "g u", "who did what"))
    menus.add(Menu.ADMINS, MenuItem("everybody", "All sessions and tokens", "/account/everybody", "", "users people"))
