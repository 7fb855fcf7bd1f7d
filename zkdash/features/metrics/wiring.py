"""Add the feature to zkdash."""

from __future__ import annotations

from zkdash.context import App
from zkdash.features.metrics.service import METRICS, Metrics, metrics
from zkdash.features.recorder.pages import RECORDER
from zkdash.features.timeline.api import STREAMS
from zkdash.web.live.service import LIVE_PAGES


def setup(app: App) -> None:
    site = app.site
    service = Metrics(site.dashboard, site.app[LIVE_PAGES], site.app[STREAMS], site.app[RECORDER])
    site.provide(METRICS, app.services.add(service))
    site.resource("/metrics", metrics)
