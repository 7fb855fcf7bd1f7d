"""The lines, the band and the scale of a chart across clusters."""

from __future__ import annotations

import json
from math import isnan, nan

import pytest

from zkdash.features.charts.address import CHARTS
from zkdash.features.charts.comparison import Ensemble, choose_colours, compare, find_finest_grid
from zkdash.features.charts.drawing import choose_top, draw
from zkdash.history.lines import Line
from zkdash.history.rollups import Grid

ZNODES = CHARTS["znode_count"]


def ensemble(name, *values):
    """Return an ensemble whose znodes fill four seconds."""
    peak = max(value for value in values if not isnan(value))
    line = Line(Grid(0, 4000 // len(values), len(values)), values, average=peak / 2, peak=peak, ceiling=peak)
    return Ensemble(name=name, label=name, line_by_metric={ZNODES.metric: line})


def plot(*ensembles):
    grid = find_finest_grid(ensembles)
    comparison = compare(ZNODES, ensembles, choose_colours(ensembles, ZNODES.metric), grid)
    return draw(comparison, grid, since=0, until=4000)


def test_gap_interrupts_a_line_and_a_single_value_is_a_dot():
    (stroke,) = plot(ensemble("a", 10, 5, nan, 0)).strokes
    assert (stroke.line, stroke.dots) == ("M125 0.0 375 50.0", "M875 100.0h.01")


def test_band_spans_the_others_that_have_data():
    top = [ensemble(f"top{number}", 9, 9, 9, 9) for number in range(5)]
    drawn = plot(*top, ensemble("x", 1, nan, nan, 4), ensemble("y", 3, 2, nan, 0))
    assert json.loads(drawn.values_json)[-1] == [[1, 2, None, 0], [3, 2, None, 4]]
    assert drawn.band == "M125 70.0 375 80.0 375 80.0 125 90.0zM875 60.0 875 100.0z"


def test_cluster_that_is_probed_less_often_has_no_gaps():
    drawn = plot(ensemble("fast", 5, 6, 7, 8), ensemble("slow", 1, 2))
    assert json.loads(drawn.values_json) == [[[5, 6, 7, 8]], [[1, 1, 2, 2]]]


def test_clusters_keep_their_colours_when_their_ranks_change():
    before = choose_colours([ensemble("a", 1), ensemble("b", 2)], ZNODES.metric)
    assert before == choose_colours([ensemble("a", 3), ensemble("b", 2)], ZNODES.metric) == {"a": 1, "b": 8}


@pytest.mark.parametrize(
    ("peak", "unit", "top"),
    [(0, "", 2), (3, "", 4), (100, "ms", 100), (85_037, "", 100_000), (167 << 20, "B", 200 << 20), (1010, "B", 1024)],
)
def test_scale_ends_at_a_round_value(peak, unit, top):
    assert choose_top(peak, unit) == top
