"""Which growth before a failure is unusual."""

import random

import pytest

from zkdash.common.spans import DAY_MS, HOUR_MS, MINUTE_MS
from zkdash.history.build_up import Point, find_growth

STEPS_BY_AGE = ((HOUR_MS, 15_000), (DAY_MS, 5 * MINUTE_MS), (7 * DAY_MS, HOUR_MS // 2), (90 * DAY_MS, 9 * HOUR_MS))


def record(value_at_age, monitored_ms=90 * DAY_MS):
    """Return the highest values up to the time 0, in steps that grow with their age, as the history has them."""
    points, age = [], 0
    for max_age, step in STEPS_BY_AGE:
        while age < min(max_age, monitored_ms):
            points.append(Point(-age, max(value_at_age(age + step * part // 7) for part in range(7)), step))
            age += step
    return points[::-1]


def rise(before, after, took_ms, ended_ago_ms=0):
    return lambda age: after - (after - before) * min(max(age - ended_ago_ms, 0) / took_ms, 1)


def fill_and_drain(period_ms):
    fill = rise(1000, 500_000, period_ms)
    return lambda age: fill(age % period_ms)


@pytest.mark.parametrize("took_ms", [3 * MINUTE_MS, 5 * HOUR_MS, 3 * DAY_MS, 60 * DAY_MS])
def test_growth_is_found_from_where_it_began_in_spite_of_noise(took_ms):
    noise, leak = random.Random(took_ms), rise(100_000, 900_000, took_ms)

    growth = find_growth("znode_count", record(lambda age: leak(age) + noise.randrange(3000)))

    assert (growth.before, growth.after) == (pytest.approx(125_000, rel=0.2), pytest.approx(900_000, rel=0.01))
    assert -growth.since == pytest.approx(took_ms, rel=0.15)
    assert growth.values[0] < 110_000 < 890_000 < growth.values[-1]
    assert None not in growth.values


@pytest.mark.parametrize(
    "value_at_age",
    [
        pytest.param(lambda _age: 5_000_000, id="large and steady"),
        pytest.param(rise(1_000_000, 1_600_000, 30 * DAY_MS), id="ordinary"),
        pytest.param(rise(5, 15_000, HOUR_MS), id="small"),
        pytest.param(rise(900_000, 100_000, HOUR_MS), id="shrinking"),
        pytest.param(rise(5, 900_000, HOUR_MS, ended_ago_ms=2 * DAY_MS), id="imported days ago"),
    ],
)
def test_other_changes_are_no_build_up(value_at_age):
    assert find_growth("znode_count", record(value_at_age)) is None


@pytest.mark.parametrize("period_ms", [10 * MINUTE_MS, 2 * HOUR_MS, DAY_MS, 7 * DAY_MS, 30 * DAY_MS])
@pytest.mark.parametrize("monitored_periods", [1.9, 1000])
def test_tree_that_fills_and_drains_is_no_build_up(period_ms, monitored_periods):
    assert find_growth("znode_count", record(fill_and_drain(period_ms), monitored_periods * period_ms)) is None


def test_tree_that_has_stopped_draining_is_a_build_up():
    usual, stuck = fill_and_drain(HOUR_MS), rise(1000, 3_000_000, 6 * HOUR_MS)
    growth = find_growth("znode_count", record(lambda age: stuck(age) if age < 6 * HOUR_MS else usual(age)))
    assert growth.after == 3_000_000


def test_data_has_its_own_minimum():
    assert find_growth("approximate_data_size", record(rise(100, 5 << 20, HOUR_MS))) is None
    assert find_growth("approximate_data_size", record(rise(100, 50 << 20, HOUR_MS))) is not None


def test_chart_has_a_gap_where_nothing_was_measured():
    points = [each for each in record(rise(0, 900_000, 10 * HOUR_MS)) if not -4 * HOUR_MS < each.at < -2 * HOUR_MS]
    assert None in find_growth("znode_count", points).values


def test_single_value_is_no_build_up():
    assert find_growth("znode_count", [Point(0, 900_000, 15_000)]) is None
