"""Group clusters that have the same problem."""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Sequence
from itertools import chain

from zkdash.access.permissions import Permissions
from zkdash.alerts.wording import describe_observation
from zkdash.features.overview.cards import Card, Cards
from zkdash.status.model import Level, Problem
from zkdash.web.components.labels import find_common_traits
from zkdash.web.components.lost_at_once import MIN_GROUP_SIZE, group_simultaneous_losses
from zkdash.web.core import Dashboard


class ProblemGroups:
    """Decides which clusters share a row or a tile."""

    def __init__(self, dashboard: Dashboard, cards: Cards) -> None:
        self._dashboard = dashboard
        self._cards = cards

    def group_into_rows(
        self, cards: Sequence[Card], viewer: Permissions, *, has_many_clusters: bool
    ) -> list[list[Card]]:
        """Return the clusters of each row, in order. If there are many, those with the same problem share one."""
        groups = self._group_by_problem(cards, viewer) if has_many_clusters else [[card] for card in cards]
        for group in groups:
            group.sort(key=lambda card: card.sort_key)
        return sorted(groups, key=lambda group: group[0].sort_key)

    def _group_by_problem(self, cards: Sequence[Card], viewer: Permissions) -> list[list[Card]]:
        """Group clusters that have the same problem, and ensembles that were lost at the same time."""
        cards_by_problem: dict[Hashable, list[Card]] = {}
        for card in cards:
            cards_by_problem.setdefault(self.fingerprint_problem(card, viewer), []).append(card)

        same_problem_groups = []
        lost_groups = []
        for group in cards_by_problem.values():
            condition = group[0].condition
            if condition.is_lost_unplanned or condition.problem is Problem.NOT_MONITORED:
                lost_at = min(card.condition.since for card in group)
                lost_groups.append((lost_at, find_common_traits([card.identity for card in group]), group))
            else:
                same_problem_groups.append(group)

        rows = []
        ensemble_count = self.count_ensembles(self._cards.list_visible(viewer))
        for simultaneous_groups in group_simultaneous_losses(lost_groups, ensemble_count):
            if len(simultaneous_groups) > 1:
                rows.append(list(chain.from_iterable(simultaneous_groups)))
            else:
                same_problem_groups += simultaneous_groups

        for group in same_problem_groups:
            if len(group) >= MIN_GROUP_SIZE:
                rows.append(group)
            else:
                rows.extend([card] for card in group)
        return rows

    def fingerprint_problem(self, card: Card, viewer: Permissions) -> Hashable:
        """Return a value that is equal for clusters whose rows would say the same."""
        name = card.cluster.name
        condition = card.condition
        alerts = self._cards.alerts.get(name)
        has_unsilenced_problem = condition.needs_attention and not alerts.is_silenced
        may_share_row = has_unsilenced_problem or condition.level is Level.MAINTENANCE
        if not may_share_row or not self._cards.sees_all_paths(viewer, name):
            return name

        acknowledged_by = alerts.acknowledged.acknowledged_by if alerts.acknowledged else None
        status = self._cards.build_status_view(card, alerts, sees_all_paths=True)
        application_problems = tuple((problem.title, problem.text) for problem in status.application_problems)
        servers = None if condition.is_serving else (self.get_ensemble_name(card), condition.session.missing_path)
        alert = (status.alert.rule, describe_observation(status.alert)) if status.alert else None
        state = (card.section, status.word, status.symbol, condition.maintenance)
        return state, acknowledged_by, application_problems, servers, alert

    def get_ensemble_name(self, card: Card) -> str:
        """Return the name of the first cluster on the same servers."""
        return self._dashboard.clusters.on_same_ensemble(card.cluster.name)[0]

    def count_ensembles(self, cards: Iterable[Card]) -> int:
        return len({self.get_ensemble_name(card) for card in cards})
