"""The limits of the extra rounds of probes that look for proof of a lost quorum after a session has dropped."""

from __future__ import annotations

import time
from collections.abc import Callable

EXTRA_ROUND_GAP_S = 0.3
MAX_EXTRA_ROUNDS = 10
"""After each disconnect. A leader without followers keeps serving for up to a tick, which is 2 s by default."""
MAX_SAVED_ROUNDS = 100
NEW_ROUNDS_PER_S = 10


class RoundBudget:
    """The extra rounds that all ensembles share, so that a large outage doesn't overload zkdash."""

    def __init__(self, now: Callable[[], float] = time.monotonic) -> None:
        self._now = now
        self._saved_rounds: float = MAX_SAVED_ROUNDS
        self._counted_at = now()

    def take_round(self) -> bool:
        """Use up a round. Return False if none is left."""
        now = self._now()
        new_rounds = (now - self._counted_at) * NEW_ROUNDS_PER_S
        self._saved_rounds = min(MAX_SAVED_ROUNDS, self._saved_rounds + new_rounds)
        self._counted_at = now

        if self._saved_rounds < 1:
            return False
        self._saved_rounds -= 1
        return True
