"""Failed sign-ins are slowed down, on a simulated clock."""

from __future__ import annotations

from zkdash.access.throttle import FAILURES_WITHOUT_DELAY, MAX_REMEMBERED, RateLimit, Throttle


class Clock:
    def __init__(self) -> None:
        self.now = 0.0

    def __call__(self) -> float:
        return self.now


def test_failed_sign_ins_double_the_delay_up_to_a_limit() -> None:
    clock = Clock()
    throttle = Throttle(clock)
    waits = []
    for _ in range(9):
        throttle.record_attempt("ada", "192.0.2.1")
        waits.append(throttle.wait_s("ada", "198.51.100.1"))
        clock.now += waits[-1]
    assert waits == [0, 0, 1, 2, 4, 8, 16, 30, 30]


def test_an_address_waits_longer_than_an_account_but_not_for_ever() -> None:
    clock = Clock()
    throttle = Throttle(clock)
    for number in range(30):
        throttle.record_attempt(f"user {number}", "192.0.2.1")
    assert throttle.wait_s("ada", "192.0.2.1") == 900
    clock.now += 900
    assert throttle.wait_s("ada", "192.0.2.1") == 0


def test_guesses_during_a_delay_do_not_extend_it() -> None:
    clock = Clock()
    throttle = Throttle(clock)
    for _ in range(FAILURES_WITHOUT_DELAY + 3):
        throttle.record_attempt("ada", "192.0.2.1")
    for _ in range(5):
        assert throttle.wait_s("ada", "192.0.2.1") == 8
    clock.now += 3601
    throttle.record_attempt("ada", "192.0.2.1")
    assert throttle.wait_s("ada", "192.0.2.1") == 0


def test_successful_sign_in_resets_only_its_own_delay() -> None:
    throttle = Throttle(Clock())
    for _ in range(FAILURES_WITHOUT_DELAY):
        throttle.record_attempt("eve", "192.0.2.1")
    throttle.record_attempt("ada", "192.0.2.1")
    throttle.record_success("ada", "192.0.2.1")
    assert throttle.wait_s("ada", "198.51.100.1") == 0
    assert throttle.wait_s("bob", "192.0.2.1") == 1
    assert throttle.wait_s("eve", "198.51.100.1") == 1


def test_simultaneous_guesses_do_not_avoid_the_delay() -> None:
    throttle = Throttle(Clock())
    for _ in range(FAILURES_WITHOUT_DELAY):
        throttle.record_attempt("ada", "192.0.2.1")  # none of them has a response yet
    assert throttle.wait_s("ada", "192.0.2.1") > 0


def test_ipv6_addresses_of_one_network_count_together() -> None:
    throttle = Throttle(Clock())
    for number in range(FAILURES_WITHOUT_DELAY):
        throttle.record_attempt(f"user {number}", f"2001:db8::{number}")
    assert throttle.wait_s("ada", "2001:db8::ffff") == 1
    assert throttle.wait_s("ada", "2001:db8:0:1::1") == 0


def test_number_of_remembered_failures_is_limited() -> None:
    throttle = Throttle(Clock())
    for number in range(MAX_REMEMBERED):
        throttle.record_attempt(f"user {number}", f"10.0.{number // 256}.{number % 256}")
    assert len(throttle) == MAX_REMEMBERED


def test_failures_from_other_addresses_do_not_delay_known_users() -> None:
    throttle = Throttle(Clock())
    throttle.record_attempt("ada", "192.0.2.1")
    throttle.record_success("ada", "192.0.2.1")
    for number in range(30):
        throttle.record_attempt("ada", f"198.51.100.{number}")  # failed sign-ins as ada from other addresses
        throttle.record_attempt(f"user {number}", "192.0.2.1")  # failed sign-ins as others from ada's address
    assert throttle.wait_s("ada", "203.0.113.1") > 0
    assert throttle.wait_s("eve", "192.0.2.1") > 0
    assert throttle.wait_s("ada", "192.0.2.1") == 0


def test_wrong_passwords_from_a_known_address_are_slowed_down_too() -> None:
    throttle = Throttle(Clock())
    throttle.trust("ada", "192.0.2.1")
    for _ in range(30):
        throttle.record_attempt("ada", "192.0.2.1")
    assert throttle.wait_s("ada", "192.0.2.1") == 30


def test_rate_limit_counts_by_address_and_in_total() -> None:
    clock = Clock()
    limit = RateLimit(2, 3, 3600, clock)
    addresses = ("192.0.2.1", "192.0.2.1", "192.0.2.1", "192.0.2.2", "192.0.2.3")
    assert [limit.allows(address) for address in addresses] == [True, True, False, True, False]
    clock.now = 3600
    assert limit.allows("192.0.2.1")


def test_total_rate_limit_does_not_apply_to_known_addresses() -> None:
    throttle = Throttle(Clock())
    throttle.trust("ada", "192.0.2.1")
    limit = RateLimit(2, 3, 60, Clock(), throttle.is_known)
    for number in range(9):
        limit.allows(f"198.51.100.{number}")
    assert [limit.allows("203.0.113.1"), *(limit.allows("192.0.2.1") for _ in range(3))] == [False, True, True, False]


def test_forgiven_events_do_not_count_towards_the_rate_limit() -> None:
    limit = RateLimit(1, 1, 60, Clock())
    for _ in range(5):
        assert limit.allows("192.0.2.1")
        limit.forgive("192.0.2.1")
