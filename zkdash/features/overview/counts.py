"""Count and filter clusters by the word on their cards. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from zkdash.status.model import ClusterCondition
from zkdash.status.wording import name_level, name_problem

_WORDS_OF_REACHABLE_CLUSTERS = (
    "unavailable",
    "writes stalled",
    "data loss",
    "application problem",
    "at risk",
    "degraded",
    "disconnected",
    "path not found",
    "critical alert",
    "warning alert",
    "flapping",
)
_PLURALS = {
    "data loss": "data losses",
    "application problem": "application problems",
    "critical alert": "critical alerts",
    "warning alert": "warning alerts",
}
SEVERITY_STATES = ("critical", "warning")


def _to_state(word: str) -> str:
    """Without the prefix, "at-risk" and "degraded" are released values with a wider meaning."""
    return f"is-{word.replace(' ', '-')}"


WORD_BY_STATE = {
    "lost": "unavailable",
    **{_to_state(word): word for word in _WORDS_OF_REACHABLE_CLUSTERS},
    "connecting": "connecting",
    "unknown": "unknown",
    "maintenance": "maintenance",
    "fine": "healthy",
}
"""The states of the filter as in URLs, worst first, each with the word for its clusters if their cards differ."""


class Count(NamedTuple):
    word: str
    number: int

    @property
    def noun(self) -> str:
        """The word as it follows the number."""
        if self.word == "maintenance":
            return "in maintenance"
        return self.word if self.number == 1 else _PLURALS.get(self.word, self.word)


def choose_state(condition: ClusterCondition) -> str:
    """Return a key of WORD_BY_STATE."""
    level = name_level(condition)
    return _to_state(name_problem(condition)) if level in SEVERITY_STATES else level


def count_clusters(states_and_words: Iterable[tuple[str, str]]) -> Mapping[str, Count]:
    """Return a count for each state that a cluster has, worst first."""
    words_by_state: dict[str, list[str]] = {state: [] for state in WORD_BY_STATE}
    for state, word in states_and_words:
        words_by_state.setdefault(state, []).append(word)
    return {
        state: Count(words[0] if len(set(words)) == 1 else WORD_BY_STATE[state], len(words))
        for state, words in words_by_state.items()
        if words
    }


def summarize_counts(counts: Iterable[Count]) -> str:
    """Return "1 at risk, 3 healthy"; "no clusters" if there are none."""
    return ", ".join(f"{count.number} {count.noun}" for count in counts) or "no clusters"
