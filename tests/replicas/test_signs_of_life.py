"""Who is alive and what time it is doesn't depend on PostgreSQL's clock."""

from __future__ import annotations

import random

from zkdash.common.spans import MINUTE_MS
from zkdash.replicas.lease import (
    LEASE_RENEWAL_INTERVAL_S,
    LEASE_S,
    LEASE_TRUST_S,
    SignsOfLife,
    choose_clock_offset_ms,
    step_offset_towards_zero,
    update_signs_of_life,
)


def test_age_of_the_first_sign_is_taken_from_the_clock_of_postgresql() -> None:
    assert update_signs_of_life({}, {"a": 1_000}, 13_000, 100.0) == {"a": (1_000, 88.0)}
    # A standby whose clock is behind: it may be a new sign.
    assert update_signs_of_life({}, {"a": 70_000}, 10_000, 100.0) == {"a": (70_000, 100.0)}


def test_unchanged_sign_ages_by_the_own_clock() -> None:
    signs = update_signs_of_life({}, {"a": 1_000}, 1_000, 100.0)
    for now_ms in (1_000 + MINUTE_MS, 1_000 - MINUTE_MS):
        assert update_signs_of_life(signs, {"a": 1_000}, now_ms, 104.0) == signs


def test_new_sign_is_at_most_a_turn_old() -> None:
    signs = update_signs_of_life({}, {"a": 1_000}, 1_000, 100.0)
    assert update_signs_of_life(signs, {"a": 2_000}, 2_000 + MINUTE_MS, 102.0) == {
        "a": (2_000, 102.0 - LEASE_RENEWAL_INTERVAL_S)
    }
    assert update_signs_of_life(signs, {"a": 2_000}, 2_500, 102.0) == {"a": (2_000, 101.5)}


def test_lease_never_expires_while_its_holder_trusts_it() -> None:
    """Whatever PostgreSQL's clock does, nobody else takes the lease within LEASE_TRUST_S after the last renewal."""
    chance = random.Random(7)
    for _ in range(300):
        signs: SignsOfLife = {}
        now, jump_ms = 1_000.0, 0
        renewed_at, renewed = round(now * 1000), now
        signs = update_signs_of_life(signs, {"lease": renewed_at}, renewed_at, now)
        for _ in range(12):
            now += chance.uniform(0.1, 3.0)
            if chance.random() < 0.3:
                jump_ms += chance.choice((-1, 1)) * chance.randrange(2 * MINUTE_MS)
            if chance.random() < 0.4:
                renewed = now - chance.uniform(0.0, 0.1)
                renewed_at = round(renewed * 1000) + jump_ms
            signs = update_signs_of_life(signs, {"lease": renewed_at}, round(now * 1000) + jump_ms, now)
            if now - signs["lease"][1] >= LEASE_S:
                assert now - renewed >= LEASE_TRUST_S


def test_clocks_are_compared_twice() -> None:
    assert choose_clock_offset_ms(0, -30_000, -30_010) == -30_010
    assert choose_clock_offset_ms(0, 60_000, 0) == 0  # PostgreSQL's clock was set between two reports
    assert choose_clock_offset_ms(0, 60_000, 5) == 0
    assert choose_clock_offset_ms(0, 120, 130) == 0


def test_the_time_of_the_log_approaches_the_clock_of_the_recording_replica() -> None:
    assert [step_offset_towards_zero(one) for one in (30_000, -30_000, 7, 0)] == [29_980, -29_980, 0, 0]
