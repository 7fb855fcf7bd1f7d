"""The charts on the page of an outage."""

import pytest

from zkdash.features.timeline.outage_page.figure import build_charts
from zkdash.history.lines import Line
from zkdash.history.rollups import Grid
from zkdash.status.uptime import Period


def draw_connections(ceiling=4):
    line = Line(Grid(0, 50, 3), [4, 2, float("nan")], average=3, peak=4, ceiling=ceiling)
    (chart,) = build_charts({"num_alive_connections": line}, not_serving=[Period(30, 80)])
    return chart


def test_columns_leave_out_the_time_in_which_nothing_served():
    assert draw_connections().path == "M0.00 100v-100.0H30.00V100zM80.00 100v-50.0H100.00V100z"


@pytest.mark.parametrize(("ceiling", "is_exact"), [(4, True), (4.2, True), (7, False), (float("inf"), False)])
def test_maximum_is_the_peak_or_says_that_it_is_a_lower_bound(ceiling, is_exact):
    chart = draw_connections(ceiling)
    assert (chart.maximum, chart.is_exact) == (4, is_exact)
