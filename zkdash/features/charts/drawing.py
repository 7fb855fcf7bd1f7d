"""Turn a comparison into the paths and labels of an SVG that is 1000 wide and 100 high. Pure functions."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import groupby

import orjson

from zkdash.features.charts.comparison import Comparison
from zkdash.features.clusters.chart_data import format_label
from zkdash.history.rollups import Grid
from zkdash.history.tracks import Values

_WIDTH = 1000
_HEIGHT = 100
_MIN_TOP = 2
"""Half of it is still a whole number."""
_MAGNITUDES = ((1e9, "B"), (1e6, "M"), (1e3, "K"))
_MAX_WRITTEN_OUT = 10_000


@dataclass(frozen=True, slots=True)
class Stroke:
    """The paths of a line, and of its single values between gaps."""

    colour: int
    line: str
    dots: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Plot:
    """A chart. `scale` has its labels from the top. `values_json` has the columns of each row of its tooltip."""

    scale: Sequence[str]
    strokes: Sequence[Stroke]
    band: str
    values_json: str


def draw(comparison: Comparison, grid: Grid, *, since: int, until: int) -> Plot | None:
    """Return None if there's no data."""
    if comparison.peak is None:
        return None

    unit = comparison.chart.unit
    top = choose_top(comparison.peak, unit)
    middles = (grid.start + (index + 0.5) * grid.step for index in range(grid.intervals))
    xs = [f"{min(max((at - since) / (until - since), 0), 1) * _WIDTH:.4g}" for at in middles]

    strokes = [_draw_line(row.colour, _to_runs(xs, row.values, top)) for row in comparison.drawn_rows]
    columns = [[row.values] for row in comparison.drawn_rows]
    band = ""
    if others := comparison.others:
        edges = zip(_to_runs(xs, others.highs, top), _to_runs(xs, others.lows, top), strict=True)
        band = "".join(f"M{' '.join([*upper, *reversed(lower)])}z" for upper, lower in edges)
        columns.append([others.lows, others.highs])

    return Plot(
        scale=[_format_tick(top, unit), _format_tick(top / 2, unit), "0"],
        strokes=strokes[::-1],  # the highest peak lies on top
        band=band,
        values_json=orjson.dumps([list(map(_shorten, row)) for row in columns]).decode(),
    )


def choose_top(peak: float, unit: str) -> float:
    """Return the lowest round end of a scale whose half is round, too."""
    if peak <= _MIN_TOP:
        return _MIN_TOP
    base = 1024 ** int(math.log2(peak) // 10) if unit == "B" else 1
    power = 10 ** math.floor(math.log10(peak / base))
    top: float = next(factor * power for factor in (1, 2, 4, 6, 8, 10) if factor * power * base >= peak)
    return base * (1024 if unit == "B" and top >= 1000 and peak <= 1024 * base else top)


def _format_tick(value: float, unit: str) -> str:
    if unit in ("", "/s") and value >= _MAX_WRITTEN_OUT:
        size, letter = next(magnitude for magnitude in _MAGNITUDES if value >= magnitude[0])
        return f"{value / size:g}{letter}{unit}"
    return format_label(value, unit)


def _to_runs(xs: Sequence[str], values: Values, top: float) -> Iterator[list[str]]:
    """Yield the coordinates of each part of a line between its gaps."""
    for is_gap, points in groupby(zip(xs, values, strict=True), key=lambda point: math.isnan(point[1])):
        if not is_gap:
            yield [f"{x} {_HEIGHT - _HEIGHT * value / top:.1f}" for x, value in points]


def _draw_line(colour: int, runs: Iterator[list[str]]) -> Stroke:
    line, dots = [], []
    for run in runs:
        if len(run) == 1:
            dots.append(f"M{run[0]}h.01")
        else:
            line.append(f"M{' '.join(run)}")
    return Stroke(colour, "".join(line), "".join(dots))


def _shorten(values: Values) -> list[float]:
    """Round values for JSON, in which NaN becomes null."""
    return [round(value, 0 if value >= 10 else 2) for value in values]
