"""Decide who is alive, and what time it is, without trusting PostgreSQL's clock. Pure functions.

The clock may be set, or differ after a failover. So replicas only watch whether the others' signs of life change, and
measure by their own monotonic clocks how long they haven't.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from zkdash.store.replicas import LEASE_MS

LEASE_RENEWAL_INTERVAL_S = 2.0
"""How often a replica renews the lease, or tries to take it."""
LEASE_S = LEASE_MS / 1000
LEASE_TRUST_S = LEASE_S - LEASE_RENEWAL_INTERVAL_S
"""How long after a successful renewal the holder can be sure that no other replica has the lease."""
MIN_CLOCK_DIFFERENCE_MS = 500
"""Smaller differences between clocks are ignored."""
MAX_SLEW_MS = 20
"""By how much the log's time approaches the clock of the active replica with each renewal."""


class SignOfLife(NamedTuple):
    """The last sign of life: its time by PostgreSQL's clock (UTC ms), and by this replica's monotonic clock (s)."""

    database_ms: int
    monotonic_s: float


SignsOfLife = Mapping[str, SignOfLife]
"""For each replica, and for the lease."""


def update_signs_of_life(
    previous: SignsOfLife, timestamps: Mapping[str, int], database_now_ms: int, now_s: float
) -> SignsOfLife:
    """Return the signs of life after their `timestamps` were read from the database at `now_s` (monotonic).

    PostgreSQL's clock only tells how old the first sign is. A later one is at most one renewal old, or this replica was
    paused and must wait for the next.
    """
    signs_by_key = {}
    for key, timestamp in timestamps.items():
        age_s = max(database_now_ms - timestamp, 0) / 1000
        if key not in previous:  # only now must PostgreSQL's clock be trusted
            signs_by_key[key] = SignOfLife(timestamp, now_s - age_s)
        elif previous[key].database_ms != timestamp:  # a new sign, so it's at most one renewal old
            signs_by_key[key] = SignOfLife(timestamp, now_s - min(age_s, LEASE_RENEWAL_INTERVAL_S))
        else:
            signs_by_key[key] = previous[key]
    return signs_by_key


def choose_clock_offset_ms(offset_ms: int, previous_measured_ms: int, measured_ms: int) -> int:
    """Return how far the log's time is ahead of this machine's clock: as before, or as in the last two measurements.

    These differ for a moment if PostgreSQL's clock was set, because replicas compare theirs with it one after another.
    """
    is_confirmed = abs(measured_ms - previous_measured_ms) < MIN_CLOCK_DIFFERENCE_MS
    has_changed = abs(measured_ms - offset_ms) >= MIN_CLOCK_DIFFERENCE_MS
    return measured_ms if is_confirmed and has_changed else offset_ms


def slew_clock_offset_ms(offset_ms: int) -> int:
    """Return `offset_ms` a step closer to 0: the log's time slowly approaches the clock of the active replica."""
    step_ms = max(-MAX_SLEW_MS, min(MAX_SLEW_MS, offset_ms))
    return offset_ms - step_ms
