"""Decide which clusters have the same failure."""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Sequence
from dataclasses import dataclass
from itertools import chain

from zkdash.access.permissions import OPERATOR_OF_ALL, Permissions
from zkdash.alerts.wording import describe_observation
from zkdash.ensemble.connection_advice import find_connection_step
from zkdash.ensemble.verdict import shorten_server_names
from zkdash.features.overview.cards import Card, Cards, Section
from zkdash.features.overview.transitions import Transitions, keep_those_of_failure
from zkdash.rules.rule import Impact
from zkdash.status.model import Problem
from zkdash.status.wording import describe_condition
from zkdash.web.components.labels import describe_what_is_common, find_common_traits
from zkdash.web.components.lost_at_once import MIN_GROUP_SIZE, NEARLY_ALL_RATIO, group_simultaneous_losses


@dataclass(frozen=True, slots=True)
class Failure:
    """Clusters that are shown as one. The first needs somebody most."""

    cards: tuple[Card, ...]
    ensemble_count: int = 1
    were_lost_at_once: bool = False
    """Whether they have nothing in common but the time, and perhaps a tag."""

    @property
    def first(self) -> Card:
        return self.cards[0]

    @property
    def name(self) -> str:
        """That of a cluster, which stays the same when they change their order."""
        return min(card.cluster.name for card in self.cards)

    @property
    def word(self) -> str:
        condition = self.first.condition
        if not condition.needs_attention:
            return "maintenance" if condition.is_in_maintenance else "partial maintenance"
        return self.first.word if all(card.word == self.first.word for card in self.cards) else self.first.level_label

    @property
    def symbol(self) -> str:
        return self.first.symbol if self.first.condition.needs_attention else "maintenance"

    @property
    def gist(self) -> str:
        """What to say after the word where there is little space."""
        condition = self.first.condition
        description = describe_condition(condition)
        return description.effect_on_clients if condition.is_lost else description.sentence

    @property
    def since(self) -> int:
        return min(card.condition.since for card in self.cards)

    @property
    def is_down(self) -> bool:
        return self.first.condition.is_lost_unplanned or self.first.condition.impact is not Impact.NONE

    @property
    def needs_somebody(self) -> bool:
        """Whether it's urgent, and neither acknowledged nor silenced."""
        return self.first.section is Section.NOBODY_ON_IT

    @property
    def transitions(self) -> Transitions:
        """Those of the first cluster's session, if the failure has affected it."""
        condition = self.first.condition
        if not condition.zookeeper.level.needs_attention:
            return ()
        return keep_those_of_failure(self.first.transitions, condition.since)

    @property
    def location(self) -> str:
        """What follows the number of clusters: "on zk1's ensemble", "at once, all with region=eu"; may be empty."""
        if self.were_lost_at_once:
            in_common = describe_what_is_common([card.identity for card in self.cards])
            return f"at once, all {in_common}" if in_common else "at once"
        if self.ensemble_count > 1:
            return ""

        server_names = list(shorten_server_names(self.first.condition.ensemble.servers).values())
        if not server_names:
            return "on the same servers"
        return f"on {server_names[0]}" if len(server_names) == 1 else f"on {server_names[0]}'s ensemble"


class Failures:
    """Groups the clusters that a reader sees."""

    def __init__(self, cards: Cards) -> None:
        self._cards = cards

    def group(self, cards: Iterable[Card], viewer: Permissions) -> list[Failure]:
        """Return the failures of those clusters that need attention or have a maintenance, the most urgent first."""
        cards_by_failure: dict[Hashable, list[Card]] = {}
        for card in cards:
            if card.condition.needs_attention or card.condition.maintenance:
                cards_by_failure.setdefault(self._identify_failure(card), []).append(card)

        losses, others = [], []
        for failure in map(self._to_failure, cards_by_failure.values()):
            condition = failure.first.condition
            is_loss = condition.is_lost_unplanned or condition.problem is Problem.NOT_MONITORED
            if is_loss and not condition.has_wrong_settings:
                losses.append(failure)
            else:
                others.append(failure)

        failures = [*self._merge_simultaneous(losses, viewer), *self._merge_alike(others, viewer)]
        return sorted(failures, key=lambda failure: failure.first.sort_key)

    def is_own_network_suspect(self, failure: Failure) -> bool:
        """Return whether nearly all clusters are lost, and none of their servers says that it isn't serving."""
        if any(card.condition.ensemble.verdict.looking for card in failure.cards):
            return False
        return failure.ensemble_count >= NEARLY_ALL_RATIO * self._count_visible_ensembles(OPERATOR_OF_ALL)

    def get_ensemble_name(self, card: Card) -> str:
        """Return the name of the first cluster on the same servers."""
        return self._cards.list_names_on_ensemble(card.cluster.name)[0]

    def _identify_failure(self, card: Card) -> Hashable:
        condition = card.condition
        if not condition.needs_attention:
            return condition.maintenance
        match condition.problem:
            case Problem.APPLICATION | Problem.PATH_NOT_FOUND | Problem.ACCESS_DENIED:
                return card.cluster.name
            case Problem.ALERT | Problem.FLAPPING:
                return condition.alert_id or card.cluster.name
        mistake = condition.session.diagnosis if condition.has_wrong_settings else None  # paths may differ in this
        return self.get_ensemble_name(card), card.word, mistake

    def _merge_simultaneous(self, losses: Sequence[Failure], viewer: Permissions) -> list[Failure]:
        if len(losses) < MIN_GROUP_SIZE:
            return list(losses)
        dated = [(each.since, find_common_traits([card.identity for card in each.cards]), each) for each in losses]
        groups = group_simultaneous_losses(dated, self._count_visible_ensembles(viewer))
        return [self._merge(group, were_lost_at_once=len(group) > 1) for group in groups]

    def _merge_alike(self, failures: Iterable[Failure], viewer: Permissions) -> list[Failure]:
        """Merge the failures of several ensembles if they would say the same, such as a warning after an upgrade."""
        failures_by_wording: dict[Hashable, list[Failure]] = {}
        for failure in failures:
            failures_by_wording.setdefault(self._fingerprint_wording(failure, viewer), []).append(failure)

        merged = []
        for alike in failures_by_wording.values():
            merged += [self._merge(alike)] if len(alike) >= MIN_GROUP_SIZE else alike
        return merged

    def _fingerprint_wording(self, failure: Failure, viewer: Permissions) -> Hashable:
        card = failure.first
        if card.condition.is_lost_unplanned and card.condition.has_wrong_settings:
            return card.word, find_connection_step(card.cluster, card.condition.ensemble)

        alerts = self._cards.get_alerts(card)
        is_only_alert = card.condition.is_serving and card.condition.needs_attention and not alerts.is_silenced
        if not is_only_alert or not self._cards.sees_all_paths(viewer, card.cluster.name):
            return failure

        acknowledged_by = alerts.acknowledged.acknowledged_by if alerts.acknowledged else None
        status = self._cards.build_status_view(card, alerts, viewer)
        application_problems = tuple((problem.title, problem.text) for problem in status.application_problems)
        alert = (status.alert.rule, describe_observation(status.alert)) if status.alert else None
        state = (card.section, status.word, status.symbol, card.condition.maintenance)
        return state, acknowledged_by, application_problems, alert

    def _merge(self, failures: Iterable[Failure], *, were_lost_at_once: bool = False) -> Failure:
        cards = chain.from_iterable(failure.cards for failure in failures)
        return self._to_failure(cards, were_lost_at_once=were_lost_at_once)

    def _to_failure(self, cards: Iterable[Card], *, were_lost_at_once: bool = False) -> Failure:
        in_order = tuple(sorted(cards, key=lambda card: card.sort_key))
        return Failure(in_order, self._count_ensembles(in_order), were_lost_at_once)

    def _count_visible_ensembles(self, viewer: Permissions) -> int:
        return self._count_ensembles(self._cards.list_visible(viewer))

    def _count_ensembles(self, cards: Iterable[Card]) -> int:
        return len(set(map(self.get_ensemble_name, cards)))
