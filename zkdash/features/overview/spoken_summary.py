"""What screen readers hear about the clusters. static/js/announce.js says it whenever it has changed.

It's coarser than the status, so that it stays the same while one failure goes through its stages.
"""

from __future__ import annotations

from collections.abc import Sequence

from zkdash.common.words import listed
from zkdash.features.overview.cards import Card
from zkdash.rules.rule import Impact
from zkdash.status.model import Problem

MAX_NAMES = 10
_UNDECIDED = (Problem.DISCONNECTED, Problem.CONNECTING)


class SpokenSummary:
    """Sums up clusters. One that is only disconnected counts as before, until it's back or lost."""

    def __init__(self) -> None:
        self._card_before_disconnect: dict[str, Card] = {}

    def note_change(self, previous: Card, card: Card) -> None:
        if card.condition.problem is Problem.DISCONNECTED:
            self._card_before_disconnect[card.cluster.name] = previous
        else:
            self._card_before_disconnect.pop(card.cluster.name, None)

    def describe(self, cards: Sequence[Card]) -> str:
        """Return "a and b: unavailable. c: attention needed."; empty if it's too early for an all-clear."""
        labels_by_trouble: dict[str, list[str]] = {}
        for card in sorted(cards, key=lambda card: (not card.condition.is_lost, card.condition.impact is Impact.NONE)):
            if trouble := self._name_trouble(card):
                labels_by_trouble.setdefault(trouble, []).append(card.label)

        if labels_by_trouble:
            return " ".join(
                f"{listed(sorted(labels), MAX_NAMES)}: {trouble}." for trouble, labels in labels_by_trouble.items()
            )
        return "" if any(card.condition.problem in _UNDECIDED for card in cards) else "No cluster needs attention."

    def _name_trouble(self, card: Card) -> str:
        if card.condition.problem is Problem.DISCONNECTED:
            before = self._card_before_disconnect.get(card.cluster.name)
            if before is not None and card.team is not None:
                before = before.by_team.get(card.team)
            if before is None or before.condition.problem is Problem.DISCONNECTED:
                return ""
            card = before

        condition = card.condition
        if condition.is_lost_unplanned or condition.impact in (Impact.UNAVAILABLE, Impact.NO_WRITES):
            return "unavailable"
        if condition.impact is not Impact.NONE or condition.problem is Problem.NOT_MONITORED:
            return card.word
        return "attention needed" if condition.needs_attention else ""
