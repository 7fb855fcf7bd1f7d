"""Add the feature to zkdash."""

from __future__ import annotations

from zkdash.context import App
from zkdash.features.data_loss.rules import DATA_LOST
from zkdash.features.data_loss.service import DataLossService


def setup(app: App) -> None:
    service = DataLossService(
        app.bus,
        store=app.store,
        clusters=app.clusters,
        ensemble=app.ensemble,
        alerts=app.alerts,
        on_loss=app.server_rules.forget_quiet_clusters,  # so that the rule is evaluated at once
    )
    app.services.add(service)
    app.server_rules.add(DATA_LOST, lambda probes: service.get_status(probes.status.cluster))
