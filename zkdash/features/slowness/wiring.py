"""Add the feature to zkdash."""

from __future__ import annotations

from zkdash.context import App
from zkdash.features.slowness import api, pages
from zkdash.features.slowness.rules import DISK_STALL, EXPLAINED, SLOW, LastStalls
from zkdash.features.slowness.service import SlownessService
from zkdash.rules.probes import Probes
from zkdash.web.components.slots import CLUSTER_WARNINGS, Section


def setup(app: App) -> None:
    service = SlownessService(
        app.bus,
        clusters=app.clusters,
        ensemble=app.ensemble,
        history=app.history,
        on_stall=app.server_rules.forget_quiet_clusters,  # so that the rules are evaluated at once
    )
    app.services.add(service)

    def find_stalls(probes: Probes) -> LastStalls:
        stalls = service.get_last_stalls(probes.status.cluster)
        return LastStalls(
            by_server={server: stalls.get(server) for server in probes.servers},
            now=probes.now,
            watched_ms=probes.watched_ms,
        )

    app.server_rules.add(DISK_STALL, find_stalls)
    app.server_rules.add(SLOW, lambda probes: service.get_main_explanations(probes.status.cluster))

    # Incidents of these rules get the cause as their explanation.
    app.server_rules.explain(EXPLAINED, service.get_main_explanations)
    app.server_rules.explain(["fsync"], service.explain_disks)

    app.site.provide(pages.SLOWNESS, service)
    section = Section(id="slowness", title="Why it's slow", render=pages.render_section, is_for_all_readers=True)
    app.site.add_section(CLUSTER_WARNINGS, section)
    app.site.add_checks(pages.read_checks)
    app.site.add_api(api)
