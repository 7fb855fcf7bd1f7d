"""Add the feature to zkdash."""

from __future__ import annotations

from zkdash.context import App
from zkdash.features.versions import pages
from zkdash.features.versions.releases import follow_releases
from zkdash.web.core import menus
from zkdash.web.core.menus import Menu, MenuItem


def setup(app: App) -> None:
    app.site.provide(pages.RELEASES, follow_releases(app.config))
    app.site.add_page("/versions", pages.show_versions)
    app.site.add_checks(pages.read_checks)

    keywords = "releases upgrade vulnerabilities cve"
    menus.add(
        Menu.OTHERS,
        MenuItem(
            key="versions", text="Versions", href="/versions", shortcut="g r", search_terms=keywords, parent_key="next"
        ),
    )
