"""How long a stream rests after zkdash has ended it to protect its server. Pure."""

from __future__ import annotations

MIN_PAUSE_S = 30.0
MAX_PAUSE_S = 3600.0
KEPT_UP_S = 600.0
"""After keeping up for so long, the next pause is the shortest one again."""


def choose_pause_s(last_pause_s: float, listened_s: float) -> float:
    """Return how long not to listen, after an attempt that has burdened a server. `last_pause_s` is 0 at first."""
    if listened_s >= KEPT_UP_S:
        return MIN_PAUSE_S
    return min(max(2 * last_pause_s, MIN_PAUSE_S), MAX_PAUSE_S)
