"""Choose which znodes of a rule have an alert of their own, and which share one. Pure.

A znode stays with the alert that has reported it until it recovers. Moving it would resolve an alert whose problem
still exists, and would notify people of new alerts during a recovery.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field

from zkdash.rules.firing import MAX_UNKNOWN_MS

MAX_OWN_ALERTS = 100
"""How many znodes of one rule in one cluster have an alert of their own at a time."""


@dataclass(slots=True)
class Overflow:
    """What one rule remembers about its znodes in one cluster. Times are UTC ms."""

    true_since: dict[str, int] = field(default_factory=dict)
    """Since when the condition has been true, by path, the oldest first."""
    shared_paths: set[str] = field(default_factory=set)
    """The znodes that share one alert, because there was no room when their delay ended."""
    path_by_alias: dict[str, str] = field(default_factory=dict)
    """The znodes whose own alerts have an alias in place of their path."""
    _checked_at: int = 0

    def note_results(self, true_paths: Collection[str], is_unknown: Callable[[str], bool], now: int) -> None:
        """Take over the znodes for which the condition is true now, and forget those that have recovered."""
        was_interrupted = not 0 <= now - self._checked_at <= MAX_UNKNOWN_MS
        earlier: Mapping[str, int] = {} if was_interrupted else self.true_since
        self._checked_at = now

        self.true_since = {path: since for path, since in earlier.items() if path in true_paths}
        self.true_since |= dict.fromkeys(sorted(path for path in true_paths if path not in earlier), now)
        self.shared_paths = {path for path in self.shared_paths if path in true_paths or is_unknown(path)}

    def list_unassigned(self, own_paths: Collection[str]) -> list[str]:
        """Return the znodes for which the condition is true, but that belong to no alert yet, the oldest first."""
        return [path for path in self.true_since if path not in own_paths and path not in self.shared_paths]

    def assign(self, paths: list[str], *, own_count: int, delay_ms: float) -> list[str]:
        """Return those of these znodes that get an alert of their own. The others share one after their delay."""
        room = max(MAX_OWN_ALERTS - own_count, 0)
        self.shared_paths.update(path for path in paths[room:] if self._checked_at - self.true_since[path] >= delay_ms)
        return paths[:room]

    def list_shared(self) -> list[str]:
        """Return the znodes of the shared alert for which the condition is known to be true, the oldest first."""
        return [path for path in self.true_since if path in self.shared_paths]
