"""Add the feature to zkdash."""

from __future__ import annotations

from zkdash.access.permissions import RequiredRole
from zkdash.context import App
from zkdash.features.notes import pages, published
from zkdash.features.notes.model import NOTES_CHANGED
from zkdash.features.notes.service import ReviewReminder
from zkdash.web.components.slots import CLUSTER_WARNINGS, Section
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

    section = Section(
        id="updates",
        title="Updates",
        render=published.render_section,
        updated_by=(NOTES_CHANGED,),
        is_for_all_readers=True,
    )
    site.add_section(CLUSTER_WARNINGS, section)

    menus.add(
        Menu.OTHERS, MenuItem(key="notes", text="Published notes", href="/notes", search_terms="public review retract")
    )
