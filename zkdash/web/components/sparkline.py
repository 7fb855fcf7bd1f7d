"""Small charts of a metric."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from zkdash.web.core.formatting import format_value

SPARKLINE_POINTS = 60
"""The number of points in a sparkline."""
WIDTH = 120
HEIGHT = 24
INSET = 2
"""The margin at the top and bottom, so that the line isn't cut off."""
HEADROOM = 1.25
"""Keeps a steady line away from the top."""
FLAT_MS = 5.0
"""The scale for latencies ends at this value or higher."""


def to_svg_path(points: Sequence[float | None], floor: float = 1.0) -> str:
    """Return a sparkline's line as an SVG path of WIDTH x HEIGHT; "" if there's no data.

    The scale starts at 0 and ends at the highest value, or at `floor` if that's higher, so that noise stays flat.
    A single value is a dot.
    """
    values = [value for value in points if value is not None]
    if not values:
        return ""

    scale_top = max(*values, floor)
    step_width = WIDTH / max(len(points) - 1, 1)
    commands = []
    for index, value in enumerate(points):
        if value is None:
            continue
        x = index * step_width
        y = HEIGHT - INSET - max(value, 0) * (HEIGHT - 2 * INSET) / scale_top
        starts_line = index == 0 or points[index - 1] is None
        ends_line = index + 1 == len(points) or points[index + 1] is None

        commands.append(f"{'M' if starts_line else 'L'}{x:.4g} {y:.4g}")
        if starts_line and ends_line:
            commands.append("h.01")  # a dot
    return "".join(commands)


def to_trend_path(points: Sequence[float | None], *, is_current: bool = True) -> str:
    """Return a line from the first known value to the last, which has the whole width also if the history is short.

    Unless the value `is_current`, the line ends early, and leaves a gap for the time without data.
    """
    value_by_index = {index: value for index, value in enumerate(points) if value is not None}
    if not value_by_index:
        return ""
    trimmed = list(points[min(value_by_index) : max(value_by_index) + 1])
    if len(trimmed) == 1:
        trimmed *= 2  # a flat line instead of a dot
    if not is_current:
        trimmed += [None] * max(len(points) - 1 - max(value_by_index), 1)

    highest = max(value_by_index.values())
    return to_svg_path(trimmed, floor=max(HEADROOM * highest, 1.0))


@dataclass(frozen=True, slots=True)
class Sparkline:
    """A server's sparkline: the path, and its description."""

    path: str
    words: str


def build_latency_sparkline(latencies: Sequence[float | None]) -> Sparkline:
    """Return the sparkline of a server's latencies (ms) in the last hour."""
    values = [value for value in latencies if value is not None]
    if not values:
        return Sparkline(path="", words="latency: no data in the last hour")

    highest = format_value(max(values), "ms")
    last = format_value(values[-1], "ms")
    return Sparkline(to_svg_path(latencies, FLAT_MS), f"latency in the last hour: up to {highest}, last {last}")
