"""Add the feature to zkdash."""

from __future__ import annotations

from zkdash.context import App
from zkdash.features.api_docs import api
from zkdash.web.core import menus
from zkdash.web.core.menus import Menu, MenuItem


def setup(app: App) -> None:
    app.site.provide(api.DOCUMENT, api.ApiDocument(app.site.operations))
    app.site.add_api(api)
    menus.add(Menu.OTHERS, MenuItem(key="api", text="API", href="/api/docs", search_terms="json openapi"))
