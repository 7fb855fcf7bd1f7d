"""The index of periods, compared with looking at every millisecond."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from zkdash.status.uptime import Period, PeriodIndex

PERIODS = st.tuples(st.integers(0, 50), st.integers(0, 50)).map(lambda times: Period(*sorted(times)))


def list_milliseconds(periods, window):
    return {at for period in periods for at in range(max(period.start, window.start), min(period.end, window.end))}


@given(st.lists(PERIODS), PERIODS)
def test_index_measures_periods_that_overlap(periods, window):
    index = PeriodIndex.of(periods)
    touching = [period for period in periods if period.end >= window.start and period.start <= window.end]

    assert index.count(window.start, window.end) == len(touching)
    assert index.sum_ms(window.start, window.end) == len(list_milliseconds(periods, window))
    assert list_milliseconds(index.list_pieces(window), window) == list_milliseconds(periods, window)
