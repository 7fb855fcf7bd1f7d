"""What the charts across clusters show: the top clusters as lines, and the others as a band. Pure functions."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import filterfalse
from math import inf, isnan, nan
from statistics import fmean

from zkdash.features.clusters.chart_data import ChartKind
from zkdash.history.lines import Line
from zkdash.history.rollups import Grid
from zkdash.history.tracks import Values

COLOURS = (1, 8, 2, 3, 4)
"""The colours of the top clusters. The fifth is grey, like the band."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Ensemble:
    """The clusters on the same servers. `name` is the one whose history is shown."""

    name: str
    label: str
    line_by_metric: Mapping[str, Line]
    has_only_srvr: bool = False

    def get_peak(self, metric: str) -> float:
        line = self.line_by_metric.get(metric)
        return -inf if line is None else line.peak


@dataclass(frozen=True, slots=True)
class Row:
    """An ensemble in one chart. Those in the band have no colour, and no `values`."""

    ensemble: Ensemble
    line: Line | None
    colour: int = 0
    values: Values = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Others:
    """The ensembles with data that aren't among the top ones: the lowest and the highest of them at each time."""

    rows: Sequence[Row]
    lows: Values
    highs: Values
    average: float
    peak: float
    ceiling: float


@dataclass(frozen=True, slots=True, kw_only=True)
class Comparison:
    """One chart. Its rows begin with the highest peak."""

    chart: ChartKind
    rows: Sequence[Row]
    others: Others | None
    only_srvr_count: int
    """How many of the ensembles that aren't among the top ones are missing because they refuse `mntr`."""

    @property
    def drawn_rows(self) -> list[Row]:
        return [row for row in self.rows if row.line]

    @property
    def peak(self) -> float | None:
        """None if there's no data."""
        peaks = [row.line.peak for row in self.rows if row.line]
        if self.others:
            peaks.append(self.others.peak)
        return max(peaks, default=None)


def choose_colours(ensembles: Sequence[Ensemble], ranked_by: str) -> dict[str, int]:
    """Return the colours of the ensembles with the highest peaks, by name. They don't swap when their ranks do."""
    ranked = sorted(ensembles, key=lambda each: (-each.get_peak(ranked_by), not each.line_by_metric))
    top_names = {ensemble.name for ensemble in ranked[: len(COLOURS)]}
    return dict(zip((each.name for each in ensembles if each.name in top_names), COLOURS, strict=False))


def find_finest_grid(ensembles: Sequence[Ensemble]) -> Grid | None:
    """Return None if there's no data. The grids only differ if clusters are probed at different intervals."""
    grids: list[Grid] = []
    for ensemble in ensembles:
        grids += [line.grid for line in ensemble.line_by_metric.values()]
    return min(grids, key=lambda grid: grid.step, default=None)


def compare(chart: ChartKind, ensembles: Sequence[Ensemble], colours: Mapping[str, int], grid: Grid) -> Comparison:
    top_rows, other_rows, other_lines = [], [], []
    only_srvr_count = 0
    for ensemble in sorted(ensembles, key=lambda each: -each.get_peak(chart.metric)):
        line = ensemble.line_by_metric.get(chart.metric)
        if ensemble.name in colours:
            top_rows.append(Row(ensemble, line, colours[ensemble.name], _resample(line, grid) if line else ()))
        elif line:
            other_rows.append(Row(ensemble, line))
            other_lines.append(line)
        elif ensemble.has_only_srvr and chart.needs_full_probe:
            only_srvr_count += 1

    others = _build_band(other_rows, other_lines, grid) if other_rows else None
    return Comparison(chart=chart, rows=top_rows, others=others, only_srvr_count=only_srvr_count)


def _build_band(rows: Sequence[Row], lines: Sequence[Line], grid: Grid) -> Others:
    lows, highs = [], []
    for values in zip(*(_resample(line, grid) for line in lines), strict=True):
        known = [*filterfalse(isnan, values)]
        lows.append(min(known, default=nan))
        highs.append(max(known, default=nan))

    return Others(
        rows=rows,
        lows=lows,
        highs=highs,
        average=fmean(line.average for line in lines),
        peak=max(line.peak for line in lines),
        ceiling=max(line.ceiling for line in lines),
    )


def _resample(line: Line, grid: Grid) -> Values:
    """Return a line's values in the middle of each interval of a grid that is at least as fine."""
    if line.grid == grid:
        return line.values
    first_at = grid.start + grid.step // 2
    indexes = ((first_at + index * grid.step - line.grid.start) // line.grid.step for index in range(grid.intervals))
    return [line.values[min(max(index, 0), len(line.values) - 1)] for index in indexes]
