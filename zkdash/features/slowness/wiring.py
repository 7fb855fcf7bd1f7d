"""Add the feature to zkdash."""

from __future__ import annotations

from zkdash.context import App
from zkdash.features.slowness import api, pages
from zkdash.features.slowness.rules import EXPLAINED, SLOW
from zkdash.features.slowness.service import SlownessService
from zkdash.web.components.slots import CLUSTER_WARNINGS, Section


def setup(app: App) -> None:
    service = app.services.add(SlownessService(app.bus, app.clusters, app.history))
    app.server_rules.add(SLOW, lambda probes: service.clearest(probes.status.cluster))
    app.server_rules.explain(EXPLAINED, service.clearest)

    app.site.provide(pages.SLOWNESS, service)
    app.site.section(CLUSTER_WARNINGS, Section(id="slowness", title="Why it's slow", render=pages.render_section))
    app.site.api(api)
