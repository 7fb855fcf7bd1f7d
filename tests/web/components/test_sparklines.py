"""Sparklines: an hour of latencies, with gaps where there is no data."""

from __future__ import annotations

import re

from hypothesis import given
from hypothesis import strategies as st

from zkdash.web.components.sparkline import HEIGHT, WIDTH, Sparkline, build_latency_sparkline, to_svg_path


def test_sparkline_names_the_highest_and_the_last_latency() -> None:
    found = build_latency_sparkline((None, 2.0, 5.0, 3.0, None))
    assert (found.path.count("M"), found.words) == (1, "latency in the last hour: up to 5 ms, last 3 ms")
    assert build_latency_sparkline((None, None)) == Sparkline("", "latency: no data in the last hour")


def test_sparkline_has_gaps_and_shows_single_values_as_dots() -> None:
    assert to_svg_path((None, None)) == ""
    assert to_svg_path((1.0, 1.0, None, 0.0)).count("M") == 2
    assert to_svg_path((None, 1.0, None)).endswith("h.01")


@given(st.lists(st.one_of(st.none(), st.floats(0, 1e12)), min_size=1, max_size=70))
def test_every_line_stays_in_its_box(points: list[float | None]) -> None:
    drawn = re.findall(r"[ML](\S+?) ([\d.e+-]+)", to_svg_path(points))
    assert len(drawn) == sum(point is not None for point in points)
    assert all(0 <= float(x) <= WIDTH and 0 <= float(y) <= HEIGHT for x, y in drawn)
