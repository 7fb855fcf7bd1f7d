"""Add the feature to zkdash."""

from __future__ import annotations

from zkdash.context import App
from zkdash.features.help import gallery, go, manual, pages
from zkdash.web.core import menus
from zkdash.web.core.menus import Menu, MenuItem
from zkdash.web.core.team_view import TeamViewPart


def setup(app: App) -> None:
    site = app.site
    site.add_page("/go", go.show_results)
    site.add_page("/help", manual.show_contents)
    site.add_page("/help/{page}", manual.show_page)
    site.add_page("/components", gallery.show_gallery)
    site.add_page("/keys", pages.show_shortcuts)
    site.add_page("/glossary", pages.show_glossary)
    site.add_page("/about", pages.show_about)
    site.add_to_team_views(TeamViewPart.STATUS, "/go", "/keys", "/glossary")
    menus.add(
        Menu.OTHERS,
        MenuItem(key="help", text="Manual", href="/help", search_terms="help documentation docs configuration"),
    )
    menus.add(
        Menu.OTHERS,
        MenuItem(key="glossary", text="Glossary", href="/glossary", shortcut="g w", search_terms="terms words help"),
    )
    menus.add(
        Menu.OTHERS,
        MenuItem(key="keys", text="Keyboard shortcuts", href="/keys", shortcut="?", search_terms="keys hotkeys help"),
    )
    menus.add(Menu.OTHERS, MenuItem(key="about", text="About", href="/about", search_terms="version replicas database"))
