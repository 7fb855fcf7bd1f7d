"""Add the feature to zkdash."""

from __future__ import annotations

from zkdash.access.permissions import RequiredRole
from zkdash.context import App
from zkdash.features.health import api


def setup(app: App) -> None:
    app.site.add_monitoring_resource("/healthz", api.healthz, RequiredRole.NOTHING)
    app.site.add_monitoring_resource("/readyz", api.readyz, RequiredRole.NOTHING)
