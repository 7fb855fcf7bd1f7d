"""Add the feature to zkdash."""

from __future__ import annotations

from zkdash.context import App
from zkdash.features.metrics.service import METRICS, Metrics, serve_metrics
from zkdash.features.recorder.pages import RECORDER
from zkdash.features.sessions.views import SESSIONS
from zkdash.features.timeline.api import STREAMS
from zkdash.web.live.service import LIVE_PAGES


def setup(app: App) -> None:
    site = app.site
    streams = site.require(STREAMS, feature="timeline")
    recorder = site.require(RECORDER, feature="recorder")
    sessions = site.require(SESSIONS, feature="sessions")

    service = Metrics(site.dashboard, site.app[LIVE_PAGES], streams=streams, recorder=recorder, sessions=sessions)
    site.provide(METRICS, app.services.add(service))
    site.add_monitoring_resource("/metrics", serve_metrics)
