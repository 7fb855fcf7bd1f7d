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
MAX_OFFSET_STEP_MS = 20
"""By how much the event clock approaches the clock of the active replica's machine with each renewal."""


class SignOfLife(NamedTuple):
    """The last sign of life: its time by PostgreSQL's clock (UTC ms), and by this replica's monotonic clock (s)."""

    database_ms: int
    monotonic_s: float


SignsOfLife = Mapping[str, SignOfLife]
"""For each replica, and for the lease."""


def update_signs_of_life(
    previous_signs: SignsOfLife, timestamp_by_key: Mapping[str, int], database_now_ms: int, monotonic_now_s: float
) -> SignsOfLife:
    """Return the signs of life after their timestamps were read from the database at `monotonic_now_s`.

    PostgreSQL's clock only tells how old the first sign is. A later one is at most one renewal old, or this replica was
    paused and must wait for the next.
    """
    sign_by_key = {}
    for key, timestamp_ms in timestamp_by_key.items():  # a key is a replica's id, or stands for the lease
        previous_sign = previous_signs.get(key)
        if previous_sign is not None and previous_sign.database_ms == timestamp_ms:
            sign_by_key[key] = previous_sign  # there is no new sign, so the last one keeps ageing
            continue

        age_s = max(database_now_ms - timestamp_ms, 0) / 1000
        if previous_sign is not None:
            # It has changed since the last cycle, so it can't be older, even if PostgreSQL's clock was set.
            age_s = min(age_s, LEASE_RENEWAL_INTERVAL_S)
        sign_by_key[key] = SignOfLife(database_ms=timestamp_ms, monotonic_s=monotonic_now_s - age_s)
    return sign_by_key


def choose_clock_offset_ms(current_offset_ms: int, previous_measurement_ms: int, latest_measurement_ms: int) -> int:
    """Return how far the event clock is ahead of this machine's: as before, or as in the last two measurements."""
    # A single measurement may be wrong: if PostgreSQL's clock is set, replicas notice that one after another.
    do_measurements_agree = abs(latest_measurement_ms - previous_measurement_ms) < MIN_CLOCK_DIFFERENCE_MS
    has_offset_changed = abs(latest_measurement_ms - current_offset_ms) >= MIN_CLOCK_DIFFERENCE_MS
    if do_measurements_agree and has_offset_changed:
        return latest_measurement_ms
    return current_offset_ms


def step_offset_towards_zero(offset_ms: int) -> int:
    """Return `offset_ms` a step closer to 0: the event clock slowly approaches the machine's clock."""
    if offset_ms > 0:
        return max(offset_ms - MAX_OFFSET_STEP_MS, 0)
    return min(offset_ms + MAX_OFFSET_STEP_MS, 0)
