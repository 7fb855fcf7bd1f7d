"""Timeline lanes: geometry and texts."""

from __future__ import annotations

from dataclasses import replace
from itertools import pairwise
from unittest.mock import patch

import pytest
from hypothesis import given
from hypothesis import strategies as st

from zkdash.common.events import State
from zkdash.rules.rule import Impact
from zkdash.status.outages import Outage
from zkdash.status.uptime import Period
from zkdash.store.outages import OutageMark
from zkdash.timeline.events import LaneSegment
from zkdash.web.components.lanes import (
    DRAWING_ORDER,
    MIN_LANE_SPAN_MS,
    LaneSpan,
    append_current_state,
    describe_lane,
    find_axis_start,
    lay_out_bars,
    list_ticks,
    overlay_outages,
    to_spans,
)

HOUR = 3_600_000
WORDS = st.sampled_from(DRAWING_ORDER)


@st.composite
def lanes(draw: st.DrawFn) -> tuple[LaneSpan, ...]:
    """Return a lane that starts at 0 and has no gaps."""
    start, made = 0, []
    for length in draw(st.lists(st.integers(1, 10_000), min_size=1, max_size=30)):
        made.append(LaneSpan(draw(WORDS), start, start + length))
        start += length
    return tuple(made)


def lane_of(*words: str, length: int = 1) -> tuple[LaneSpan, ...]:
    return tuple(LaneSpan(word, i * length, (i + 1) * length) for i, word in enumerate(words))


def test_bars_are_positioned_by_time_with_problems_on_top() -> None:
    lane = (LaneSpan("lost", 0, 25), LaneSpan("connected", 25, 75), LaneSpan("suspended", 75, 100))
    assert [(bar.span.state, bar.x, bar.width) for bar in lay_out_bars(lane, 0, 100)] == [
        ("connected", 25.0, 50.0),
        ("suspended", 75.0, 25.0),
        ("lost", 0.0, 25.0),
    ]


def test_a_short_outage_can_be_seen() -> None:
    lane = (LaneSpan("connected", 0, HOUR), LaneSpan("lost", HOUR, HOUR + 1), LaneSpan("connected", HOUR + 1, 2 * HOUR))
    assert lay_out_bars(lane, 0, 2 * HOUR)[-1].width >= 0.3


@pytest.mark.parametrize("ago_ms", [1000, HOUR])
def test_the_present_does_not_cover_the_last_outage(ago_ms: int) -> None:
    end = 24 * HOUR - ago_ms
    lane = (LaneSpan("connected", 0, end - 1), LaneSpan("lost", end - 1, end), LaneSpan("connected", end, 24 * HOUR))
    _, outage, present = lay_out_bars(lane, 0, 24 * HOUR, extends_to_present=True)
    assert outage.span.state == "lost"
    assert present.x - outage.x == pytest.approx(0.3)


def test_live_lane_continues_in_its_present_state() -> None:
    for lasted in (0, 1, 1000):  # from the first millisecond
        lane = (LaneSpan("connected", 0, HOUR), LaneSpan("lost", HOUR, HOUR + lasted))
        last = lay_out_bars(lane, 0, HOUR + lasted, extends_to_present=True)[-1]
        assert last.span.state == "lost"
        assert last.x < 100 < last.x + last.width


def test_the_present_state_is_shown_though_it_was_not_recorded() -> None:
    recorded = (LaneSpan("unknown", 0, 10), LaneSpan("connected", 10, 100, 1))
    assert append_current_state(recorded, "lost", 60, 100) == (
        LaneSpan("unknown", 0, 10),
        LaneSpan("connected", 10, 60, 1),
        LaneSpan("lost", 60, 100),
    )
    assert append_current_state((), "suspended", 60, 100) == (LaneSpan("suspended", 60, 100),)
    assert append_current_state(recorded, "connected", 10, 120)[-1] == LaneSpan("connected", 10, 120, 1)


def test_first_connection_of_zkdash_is_not_a_loss() -> None:
    lane = (
        LaneSegment(None, 0, 10),
        LaneSegment(State.LOST, 10, 20),
        LaneSegment(State.CONNECTED, 20, 30),
        LaneSegment(State.LOST, 30, 35, 7),
    )
    assert [each.state for each in to_spans(lane, 10)] == ["unknown", "connecting", "connected", "lost"]
    assert [each.state for each in to_spans(lane, 9)] == ["unknown", "lost", "connected", "lost"]
    assert to_spans(lane, 9)[-1] == LaneSpan("lost", 30, 35, 7)


def test_lane_description_sums_each_state() -> None:
    lane = (
        LaneSpan("unknown", 0, HOUR),
        LaneSpan("connected", HOUR, 2 * HOUR),
        LaneSpan("lost", 2 * HOUR, 2 * HOUR + 60_000),
        LaneSpan("connected", 2 * HOUR + 60_000, 3 * HOUR),
        LaneSpan("lost", 3 * HOUR, 3 * HOUR + 60_000),
    )
    assert describe_lane(lane, 0, 4 * HOUR) == "LOST 2 min (2 times), unknown 1 h, CONNECTED 1 h 59 min"
    assert describe_lane((), 0, HOUR) == "no data"


@pytest.mark.slow
@given(lanes())
def test_bars_fill_the_lane(lane: tuple[LaneSpan, ...]) -> None:
    made = sorted(lay_out_bars(lane, 0, lane[-1].end), key=lambda bar: bar.span.start)
    assert made[0].x == 0
    for one, following in pairwise(made):
        assert one.x + one.width >= following.x - 0.01
    assert made[-1].x + made[-1].width >= 99.99


@pytest.mark.gate
@given(st.lists(WORDS, min_size=41, max_size=120), st.integers(1, 1000), st.booleans())
def test_a_flapping_cluster_is_drawn_in_few_bars_that_hide_no_loss(
    words: list[str], length: int, extends_to_present: bool
) -> None:
    lane = lane_of(*words, length=length)
    with patch("zkdash.web.components.lanes.MAX_BARS", 40):
        made = lay_out_bars(lane, 0, lane[-1].end, extends_to_present)
    assert len(made) <= 42
    lost = [bar.span for bar in made if bar.span.state == "lost"]
    assert all(any(bar.start <= each.start < bar.end for bar in lost) for each in lane if each.state == "lost")
    assert not extends_to_present or made[-1].span.state == words[-1]


def test_axis_has_a_few_round_times() -> None:
    for span in (15 * 60_000, HOUR, 6 * HOUR, 24 * HOUR, 7 * 24 * HOUR, 400 * 24 * HOUR):
        ticks = list_ticks(HOUR * 1000 + 123, HOUR * 1000 + 123 + span)
        assert 2 <= len(ticks) <= 7
        assert all(0 <= tick.x <= 100 for tick in ticks)
        assert len(list_ticks(0, span, extends_to_present=True)) >= len(list_ticks(0, span)) * 1.5
    assert [tick.text for tick in list_ticks(0, HOUR)] == [
        "00:00",
        "00:10",
        "00:20",
        "00:30",
        "00:40",
        "00:50",
        "01:00",
    ]


def test_lanes_start_where_watching_began() -> None:
    new = (LaneSegment(None, 0, 5 * HOUR), LaneSegment(State.LOST, 5 * HOUR, 6 * HOUR))
    newer = (LaneSegment(None, 0, 6 * HOUR - 1), LaneSegment(State.CONNECTED, 6 * HOUR - 1, 6 * HOUR))
    assert find_axis_start([new, newer], 0, 6 * HOUR) == 5 * HOUR
    assert find_axis_start([new, newer], 5 * HOUR + 1, 6 * HOUR) == 5 * HOUR + 1
    assert find_axis_start([newer], 0, 6 * HOUR) == 6 * HOUR - MIN_LANE_SPAN_MS
    assert find_axis_start([()], 0, 6 * HOUR) == 0


def record(start: int, end: int | None, *, is_own_fault: bool = False) -> Outage:
    return Outage(
        id=1,
        cluster="a",
        event_id=1,
        rule="",
        impact=Impact.NO_WRITES,
        started_at=start,
        ended_at=end,
        is_own_fault=is_own_fault,
    )


def test_lane_is_not_connected_during_an_outage_and_keeps_its_transitions_and_gaps() -> None:
    lane = [
        LaneSpan("connected", 0, 20),
        LaneSpan("suspended", 20, 30),
        LaneSpan("unknown", 30, 40),
        LaneSpan("connected", 40, 90),
    ]
    spans = overlay_outages(lane, [record(80, None), record(10, 50), record(15, 18)])
    assert [span.start for span in spans] == [0, 10, 20, 30, 40, 50, 80]
    assert " ".join(span.state for span in spans) == "connected outage suspended unknown outage connected outage"


def test_lane_is_unknown_while_zkdash_is_blind_unless_an_outage_is_known() -> None:
    lane = [LaneSpan("connected", 0, 10), LaneSpan("lost", 10, 50), LaneSpan("lost", 50, 50)]
    spans = overlay_outages(lane, [record(10, None, is_own_fault=True), record(20, 30)])
    assert [span.state for span in spans] == ["connected", "unknown", "lost", "unknown", "unknown"]


@pytest.mark.parametrize(
    ("changes", "maintenance", "expected"),
    [
        ({"is_planned": True}, [], "connected maintenance maintenance maintenance connected"),
        (
            {"is_planned": True},
            [Period(0, 90)],
            "up-in-maintenance maintenance maintenance maintenance up-in-maintenance",
        ),
        ({"mark": OutageMark.PLANNED}, [], "connected maintenance maintenance maintenance connected"),
        ({"mark": OutageMark.NOT_AN_OUTAGE}, [], "connected not-an-outage connected"),
        ({"impact": Impact.DATA_LOST}, [], "connected data-loss lost data-loss connected"),
        ({"impact": Impact.APP_UNAVAILABLE}, [], "connected application-problem lost application-problem connected"),
        ({"impact": Impact.APP_UNAVAILABLE, "mark": OutageMark.PLANNED}, [], "connected lost connected"),
        ({}, [Period(0, 90)], "up-in-maintenance outage lost outage up-in-maintenance"),
        ({"is_own_fault": True}, [Period(0, 90)], "up-in-maintenance unknown up-in-maintenance"),
    ],
)
def test_lane_is_only_down_for_downtime(changes: dict, maintenance: list[Period], expected: str) -> None:
    lane = [LaneSpan("connected", 0, 20), LaneSpan("lost", 20, 30), LaneSpan("connected", 30, 90)]
    spans = overlay_outages(lane, [replace(record(10, 40), **changes)], maintenance)
    assert " ".join(span.state for span in spans) == expected
