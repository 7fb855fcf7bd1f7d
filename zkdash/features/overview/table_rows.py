"""The overview's table rows, for clusters without a problem."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from functools import lru_cache

from zkdash.access.permissions import Permissions
from zkdash.apps.application import ApplicationStatus, keep_with_problems
from zkdash.common.clock import now_ms
from zkdash.config.releases import Releases
from zkdash.ensemble.verdict import Health
from zkdash.features.overview.cards import Card, Cards, TableRow
from zkdash.features.overview.history import RecentHistory
from zkdash.features.overview.meter import ClusterMeter
from zkdash.features.overview.table import COLUMNS_HIDDEN_IN_SHARE_LINKS, SortOrder
from zkdash.status.model import Level
from zkdash.status.wording import explain_zookeeper
from zkdash.web.components.applications import summarize_problems
from zkdash.web.components.cluster_status import list_server_marks
from zkdash.web.components.sparkline import to_trend_path
from zkdash.web.core import Dashboard
from zkdash.web.core.rendering import fragment

_sees_clients = lru_cache(maxsize=4096)(Permissions.sees_clients)
"""Each of an ensemble's paths asks this about all the others."""


class TableRows:
    """Renders the rows of the table, and keeps their numbers."""

    def __init__(
        self, dashboard: Dashboard, cards: Cards, history: RecentHistory, releases: Callable[[], Releases]
    ) -> None:
        self._dashboard = dashboard
        self._cards = cards
        self._history = history
        self._releases = releases
        self.meters: dict[str, ClusterMeter] = {}
        self._application_summary_cache: dict[tuple[str, str], str] = {}
        """The summaries of applications by cluster and title. Like numbers, they change only once a minute."""

    def reset(self) -> None:
        """Keep a meter for each cluster that has a card."""
        self.meters = {name: self.meters.get(name) or ClusterMeter() for name in self._cards}

    def record_minute_numbers(self, name: str) -> None:
        """Take a cluster's numbers at the end of a minute."""
        if name in self.meters:
            self.meters[name].record_minute(self._dashboard.ensemble.latest(name))
            for title in self._cards.list_application_titles(self._cards[name], sees_all_paths=True):
                self._application_summary_cache.pop((name, title), None)

    def get_table_row(self, name: str, order: SortOrder, viewer: Permissions) -> TableRow:
        """Return a healthy cluster's row."""
        card = self._cards[name]
        permissions = self._cards.simplify_permissions(name, viewer)
        if (order, permissions) not in card.table_row_cache:
            card.table_row_cache[order, permissions] = self._render_table_row(card, order, permissions)
        return card.table_row_cache[order, permissions]

    def _render_table_row(self, card: Card, order: SortOrder, viewer: Permissions) -> TableRow:
        name = card.cluster.name
        condition = card.condition
        meter = self.meters[name]
        health = condition.ensemble.verdict.health

        sees_all_paths = viewer.sees_whole(name)
        applications = self._cards.list_applications(card, sees_all_paths)
        application_titles = self._cards.list_application_titles(card, sees_all_paths)
        application_problems = [
            f"{status.application.type.title}: {summarize_problems(status)}"
            for status in keep_with_problems(applications)
        ]

        server_marks = list_server_marks(condition.ensemble)
        request_rates = list(meter.request_rates) if any(meter.request_rates) else [meter.numbers.requests_per_s]
        sort_key = order.build_sort_key(
            name=name,
            label=card.label,
            applications=" ".join(application_titles),
            server_count=len(server_marks),
            numbers=meter.numbers,
        )

        html = fragment(
            "overview/_table_row.html",
            cluster=card.cluster,
            symbol=card.symbol,
            word=card.word,
            sort_key=sort_key,
            columns_hidden_in_share_links=COLUMNS_HIDDEN_IN_SHARE_LINKS,
            filter_text=self._cards.build_filter_text(card, sees_all_paths),
            application_titles=application_titles,
            application_summary=self._summarize_only_application(name, applications),
            application_problems=application_problems,
            reason="".join(explain_zookeeper(condition)),
            is_unknown=condition.level is Level.UNKNOWN,
            is_probed=health is not Health.NOT_PROBED,
            zone_disagreement=self._dashboard.replicas.zones.disagreements.get(name, ""),
            alerts=self._cards.get_redacted_alerts(name, viewer),
            maintenance=condition.maintenance,
            marks=server_marks,
            numbers=meter.numbers,
            sees_clients=_sees_clients(viewer, self._cards.list_names_on_ensemble(name)),
            upgrade_advice=self._find_upgrade_advice(meter.numbers.versions),
            requests_svg_path=to_trend_path(request_rates),
            lane=self._history.render_lane(card.cluster, now_ms()),
        )
        return TableRow(id=f"cluster-{name}", sort_key=sort_key, html=html, is_healthy=health is Health.HEALTHY)

    def _find_upgrade_advice(self, versions: Iterable[str]) -> str:
        """Return the release to which a cluster should be upgraded; empty if none of its versions is known as old."""
        upgrades = (self._releases().get_status(version).upgrade for version in versions)
        return next(filter(None, upgrades), "")

    def _summarize_only_application(self, name: str, applications: Sequence[ApplicationStatus]) -> str:
        """Return the summary of a cluster's only application; empty if there are more, or if it needs a time."""
        if len(applications) != 1:
            return ""
        (status,) = applications
        if status.model is None:
            return ""

        needs_a_timestamp = status.model.since or status.outdated
        if needs_a_timestamp:
            return ""
        return self._application_summary_cache.setdefault((name, status.application.type.title), status.summary)
