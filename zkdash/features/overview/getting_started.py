"""The overview's getting-started section."""

from __future__ import annotations

from zkdash.access.permissions import Permissions
from zkdash.common.clock import now_ms
from zkdash.ensemble.refusals import find_refusals
from zkdash.features.overview.cards import Cards
from zkdash.web.core import Dashboard
from zkdash.zookeeper.facts import ClusterFacts

GETTING_STARTED_MS = 86_400_000
"""How long after the installation the overview shows the getting-started section."""


class GettingStarted:
    """Knows whether to show the section, and which clusters it names."""

    def __init__(self, dashboard: Dashboard, cards: Cards) -> None:
        self._dashboard = dashboard
        self._cards = cards
        self._installed_at = 0

    async def load(self) -> None:
        self._installed_at = await self._dashboard.events.first_start() or now_ms()

    @property
    def is_newly_installed(self) -> bool:
        """Whether zkdash was installed less than a day ago."""
        return now_ms() - self._installed_at < GETTING_STARTED_MS

    def list_with_disabled_commands(self, viewer: Permissions) -> list[ClusterFacts]:
        """Return the clusters whose server settings prevent checks; none if there are too many clusters to list."""
        if self._cards.has_many_clusters(viewer):
            return []
        clusters = [card.cluster for card in self._cards.list_visible(viewer)]
        return [cluster for cluster in clusters if find_refusals(self._dashboard.ensemble.latest(cluster.name))]
