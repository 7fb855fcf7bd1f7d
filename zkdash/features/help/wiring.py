"""Add the feature to zkdash."""

from __future__ import annotations

from zkdash.context import App
from zkdash.features.help import gallery, go, manual, pages
from zkdash.web.core import menus
from zkdash.web.core.menus import Menu, MenuItem


def setup(app: App) -> None:
    site = app.site
    site.page("/go", go.show_results)
    site.page("/help", manual.show_contents)
    site.page("/help/{page}", manual.show_page)
    site.page("/components", gallery.show_gallery)
    site.page("/keys", pages.show_shortcuts)
    site.page("/glossary", pages.show_glossary)
    site.page("/about", pages.show_about)
    menus.add(Menu.OTHERS, MenuItem("help", "Manual", "/help", "", "help documentation docs configuration"))
    menus.add(Menu.OTHERS, MenuItem("glossary", "Glossary", "/glossary", "g w", "words help"))
    menus.add(Menu.OTHERS, MenuItem("keys", "Keys", "/keys", "?", "keyboard shortcuts help"))
    menus.add(Menu.OTHERS, MenuItem("about", "About", "/about", "", "version replicas database"))
