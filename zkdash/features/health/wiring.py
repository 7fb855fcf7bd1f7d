"""Add the feature to zkdash."""

from __future__ import annotations

from zkdash.access.permissions import RequiredRole
from zkdash.context import App
from zkdash.features.health import api
from zkdash.web.core.urls import get_base_path


def setup(app: App) -> None:
    base_path = get_base_path()
    for path, handler in (("/healthz", api.healthz), ("/readyz", api.readyz)):
        app.site.add_resource(path, handler, RequiredRole.NOTHING)
        if base_path:
            app.site.app.router.add_get(path, handler)  # health checks also work without base_path
