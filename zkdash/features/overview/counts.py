"""Count and filter clusters by the word on their cards. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from zkdash.rules.rule import Impact
from zkdash.status.model import ClusterCondition, Problem
from zkdash.status.wording import name_level

WORD_BY_STATE = {
    "lost": "unavailable",
    "is-unavailable": "unavailable",
    "is-writes-stalled": "writes stalled",
    "is-data-loss": "data loss",
    "is-application-problem": "application problem",
    "is-at-risk": "at risk",
    "is-degraded": "degraded",
    "is-disconnected": "disconnected",
    "is-path-not-found": "path not found",
    "is-critical-alert": "critical alert",
    "is-warning-alert": "warning alert",
    "is-flapping": "flapping",
    "connecting": "connecting",
    "unknown": "unknown",
    "maintenance": "maintenance",
    "fine": "healthy",
}
"""The states of the filter, worst first, each with the word for its clusters if their cards differ.

The states are in bookmarks, so they never change. Without "is-", "at-risk" and "degraded" have a wider meaning.
"""
_STATE_BY_PROBLEM = {
    Problem.APPLICATION: "is-application-problem",
    Problem.AT_RISK: "is-at-risk",
    Problem.DEGRADED: "is-degraded",
    Problem.DISCONNECTED: "is-disconnected",
    Problem.PATH_NOT_FOUND: "is-path-not-found",
    Problem.FLAPPING: "is-flapping",
}
_STATE_BY_IMPACT_OF_ALERT = {
    Impact.UNAVAILABLE: "is-unavailable",
    Impact.NO_WRITES: "is-writes-stalled",
    Impact.DATA_LOST: "is-data-loss",
    Impact.APP_UNAVAILABLE: "is-application-problem",
}
_PLURALS = {
    "data loss": "data losses",
    "application problem": "application problems",
    "critical alert": "critical alerts",
    "warning alert": "warning alerts",
}
SEVERITY_STATES = ("critical", "warning")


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
    if level not in SEVERITY_STATES:
        return level
    if condition.problem is not Problem.ALERT:
        return _STATE_BY_PROBLEM.get(condition.problem, level)
    without_impact = "is-critical-alert" if level == "critical" else "is-warning-alert"
    return _STATE_BY_IMPACT_OF_ALERT.get(condition.impact, without_impact)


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
