"""Converting samples to the points of a chart, without invented or out-of-range values."""

from __future__ import annotations

import math

import pytest
from hypothesis import given
from hypothesis import strategies as st

from zkdash.common.spans import DAY_MS, HOUR_MS, MINUTE_MS
from zkdash.ensemble.samples import CHARTED_METRICS, MAX_GAP_MS, compute_counter_increase
from zkdash.history import blocks, rollups
from zkdash.history.blocks import Columns
from zkdash.history.rollups import (
    MINUTES,
    QUARTERS,
    Bucket,
    BucketMerger,
    Grid,
    add_samples_to_block,
    build_grid,
    choose_resolution,
    collect_into_buckets,
    compute_rates,
)

NUMBERS = st.floats(-(2.0**90), 2.0**90, width=32, allow_subnormal=False)
TIMES = st.lists(st.integers(0, 3_600_000), unique=True, max_size=60).map(sorted)


@st.composite
def buckets(draw: st.DrawFn, count: int) -> list[Bucket | None]:
    def one() -> Bucket | None:
        if not draw(st.booleans()):
            return None
        low, high = sorted((draw(NUMBERS), draw(NUMBERS)))
        return low, low + (high - low) / 2, high

    return [one() for _ in range(count)]


def points(values: list[float | None]) -> list[tuple[int, float | None]]:
    return [(15_000 * number, value) for number, value in enumerate(values)]


def test_counter_is_charted_as_its_increase_per_second() -> None:
    assert list(compute_rates(points([100, 130, 130, 145]))) == [(15_000, 2.0), (30_000, 0.0), (45_000, 1.0)]


def test_restarted_counter_causes_no_negative_rate() -> None:
    assert list(compute_rates(points([1_000_000, 30]))) == [(15_000, 2.0)]
    assert compute_counter_increase(5, 3) == 3


def test_a_gap_in_a_counter_is_bridged_unless_it_is_long() -> None:
    assert list(compute_rates(points([0, None, 30]))) == [(30_000, 1.0)]
    assert list(compute_rates([(0, 1), (MAX_GAP_MS + 1, 5)])) == []


@pytest.mark.slow
@given(st.lists(st.none() | st.floats(0, 1e15), max_size=40))
def test_a_rate_is_never_negative_and_never_more_than_was_counted(values: list[float | None]) -> None:
    assert all(0 <= rate * 15 <= 1e15 + 1 for _, rate in compute_rates(points(values)))


@pytest.mark.parametrize("later", [0x2_0000_0005, 0x1_B000_0005, 0x2_F000_0005])
def test_new_epoch_or_restored_backup_does_not_count_as_many_transactions(later: int) -> None:
    zxids = [(0, 0x1_C000_0064), (10_000, 0x1_C000_0078), (20_000, later), (30_000, later + 5)]
    assert list(rollups.to_chart_points("zxid", zxids)) == [(10_000, 2.0), (30_000, 0.5)]


@pytest.mark.slow
@given(TIMES, st.data())
def test_bucket_has_the_minimum_and_maximum_of_its_samples(times: list[int], data: st.DataObject) -> None:
    seen = [(at, data.draw(st.floats(-1e9, 1e9))) for at in times]
    for index, bucket in enumerate(collect_into_buckets(seen, 0, MINUTE_MS, 60)):
        within = [value for at, value in seen if at // MINUTE_MS == index]
        assert (bucket is None) == (not within)
        if bucket is not None:
            low, average, high = bucket
            assert (low, high) == (min(within), max(within))
            assert low <= average <= high


@pytest.mark.slow
@given(st.data())
def test_merged_bucket_has_the_minimum_and_maximum_of_its_parts(data: st.DataObject) -> None:
    parts = data.draw(buckets(12))
    merger = BucketMerger(Grid(start=0, step=4000, intervals=3), narrow_step_ms=1000)
    merger.add(0, Columns.of(parts[:5]))
    merger.add(5000, Columns.of(parts[5:]))

    for index, bucket in enumerate(merger.to_buckets()):
        within = [part for part in parts[4 * index : 4 * index + 4] if part]
        assert (bucket is None) == (not within)
        if bucket is not None:
            assert bucket[0] == min(part[0] for part in within)
            assert bucket[2] == max(part[2] for part in within)
            assert bucket[0] <= bucket[1] <= bucket[2]


@pytest.mark.slow
@given(st.data())
def test_a_block_keeps_minimum_and_maximum_and_the_average_to_a_thousandth(data: st.DataObject) -> None:
    columns = {"avg_latency": data.draw(buckets(6)), "znode_count": data.draw(buckets(6))}
    opened = blocks.unpack(blocks.pack(columns))
    for name, before in columns.items():
        for old, new in zip(before, opened.get(name, [None] * 6), strict=True):
            assert (old is None) == (new is None)
            if old and new:
                assert (new[0], new[2]) == (pytest.approx(old[0], rel=1e-6), pytest.approx(old[2], rel=1e-6))
                assert new[0] <= new[1] <= new[2]
                assert new[1] == pytest.approx(old[1], rel=1e-3, abs=1e-35)


def test_only_requested_columns_of_a_block_are_returned() -> None:
    block = blocks.pack({"avg_latency": [(1.0, 2.0, 3.0)], "znode_count": [(7.0, 7.0, 7.0)], "up": [None]})
    assert blocks.unpack(block, ["znode_count", "up"]) == {"znode_count": [(7.0, 7.0, 7.0)]}


@given(st.binary(max_size=80))
def test_invalid_block_raises_broken_block(junk: bytes) -> None:
    for block in (junk, blocks.VERSION + junk):
        with pytest.raises(blocks.BrokenBlock):
            blocks.unpack(block)


def row(at: int, **columns: float | None) -> tuple[object, ...]:
    values = {"up": True} | columns
    return (1, at, *(values.get(name) for name in CHARTED_METRICS))


def test_rolling_up_an_hour_twice_changes_nothing() -> None:
    rows = [row(15_000 * number, avg_latency=number % 7, packets_sent=100 * number) for number in range(240)]
    once = add_samples_to_block(None, MINUTES, 0, rows, 0, HOUR_MS)
    assert once is not None
    assert add_samples_to_block(once, MINUTES, 0, rows, 0, HOUR_MS) == once


def test_block_keeps_data_after_its_samples_expire() -> None:
    rows = [row(15_000 * number, avg_latency=5, znode_count=9) for number in range(240)]
    day = add_samples_to_block(None, QUARTERS, 0, rows, 0, HOUR_MS)
    again = add_samples_to_block(day, QUARTERS, 0, rows[200:], 0, HOUR_MS)
    assert again is not None
    assert [bucket is not None for bucket in blocks.unpack(again)["avg_latency"][:5]] == [True] * 4 + [False]


def test_hour_without_samples_creates_no_block() -> None:
    assert add_samples_to_block(None, MINUTES, 0, [], 0, HOUR_MS) is None


def test_broken_block_is_replaced() -> None:
    made = add_samples_to_block(b"\x01junk", MINUTES, 0, [row(0, avg_latency=1)], 0, HOUR_MS)
    assert made is not None
    assert blocks.unpack(made)["up"][0] == (1, 1, 1)


@given(
    st.integers(0, 10**13), st.integers(1, 10**11), st.integers(2, 2000), st.sampled_from([1000, MINUTE_MS, 900_000])
)
def test_chart_grid_covers_its_range_with_a_limited_number_of_points(
    since: int, span: int, points: int, unit: int
) -> None:
    start, step, count = build_grid(since, since + span, points, unit)
    assert start <= since < since + span <= start + count * step
    assert count <= points
    assert step % unit == 0
    assert start % step == 0


@pytest.mark.parametrize(
    ("hours", "level"), [(1, None), (2, None), (24, MINUTES), (48, MINUTES), (7 * 24, QUARTERS), (24 * 90, QUARTERS)]
)
def test_range_determines_the_resolution(hours: int, level: object) -> None:
    now = 10**12
    assert choose_resolution(now - hours * HOUR_MS, now, 600, dict.fromkeys((0, 60, 900), 0)) == level


def test_level_without_enough_history_is_skipped() -> None:
    now = 10**12
    oldest = {0: now - 2 * HOUR_MS, 60: now - 48 * HOUR_MS, 900: 0}
    assert choose_resolution(now - 3 * HOUR_MS, now - 2 * HOUR_MS, 600, oldest) == MINUTES
    assert choose_resolution(now - 50 * HOUR_MS, now - 49 * HOUR_MS, 600, oldest) == QUARTERS


def test_short_history_is_shown_at_full_resolution() -> None:
    now = 10**12
    assert (
        choose_resolution(now - HOUR_MS, now, 600, {0: now - MINUTE_MS, 60: now - MINUTE_MS, 900: now - MINUTE_MS})
        is None
    )
    assert choose_resolution(now - HOUR_MS, now, 600, {}) is None


@pytest.mark.parametrize(
    ("age_minutes", "hours", "level"),
    [(5, 1, None), (50, 1, None), (100, 2, None), (100, 24, MINUTES), (300, 6, MINUTES)],
)
def test_charts_of_a_new_installation_have_all_points(age_minutes: int, hours: int, level: object) -> None:
    """Its blocks begin with the hour and the day, before the first sample."""
    now = 20_000 * DAY_MS + 10 * HOUR_MS + 20 * MINUTE_MS
    began = now - age_minutes * MINUTE_MS
    oldest = {0: max(began, now - 2 * HOUR_MS), 60: began // HOUR_MS * HOUR_MS, 900: began // DAY_MS * DAY_MS}
    assert choose_resolution(now - hours * HOUR_MS, now, 600, oldest) == level


def test_infinite_numbers_stay_within_a_block() -> None:
    opened = blocks.unpack(blocks.pack({"up": [(-math.inf, 0.0, math.inf)]}))
    assert all(map(math.isfinite, opened["up"][0] or ()))


@pytest.mark.parametrize(("steps", "level"), [((60, 900), MINUTES), ((900,), QUARTERS), ((0,), None)])
def test_resolution_whose_data_has_all_expired_is_skipped(steps: tuple[int, ...], level: object) -> None:
    assert choose_resolution(DAY_MS, DAY_MS + HOUR_MS, 600, dict.fromkeys(steps, 0)) == level
