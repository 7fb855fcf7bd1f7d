"""Add the feature to zkdash."""

from __future__ import annotations

from zkdash.access.permissions import RequiredRole
from zkdash.context import App
from zkdash.features.notes import pages
from zkdash.features.notes.service import ReviewReminder
from zkdash.web.core import menus
from zkdash.web.core.menus import Menu, MenuItem


def setup(app: App) -> None:
    site = app.site
    app.services.add(ReviewReminder(site.dashboard))

    site.add_page("/notes", pages.list_notes)
    for route in (pages.PUBLIC_ROUTE, pages.INTERNAL_ROUTE):
        site.add_page(route, pages.show_note, RequiredRole.OPERATOR)
        site.add_action(route, pages.edit_note)
        site.add_action(f"{route}/retract", pages.retract_note)

    menus.add(
        Menu.OTHERS, MenuItem(key="notes", text="Published notes", href="/notes", search_terms="public review retract")
    )
