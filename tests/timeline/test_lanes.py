"""Timeline lanes show only known states."""

from __future__ import annotations

import itertools

import pytest
from hypothesis import given
from hypothesis import strategies as st

from zkdash.common.events import Cause, State
from zkdash.timeline.events import MAX_SIGN_OF_LIFE_AGE_MS, LaneSegment, ProcessRun, Transition, build_lane

CONNECTED, SUSPENDED, LOST = State.CONNECTED, State.SUSPENDED, State.LOST


def mark(event_id: int, at: int, state: State, run_id: int = 1, cause: Cause = Cause.CONNECTED) -> Transition:
    return Transition(event_id, run_id, at, cause, state)


def test_cluster_without_events_is_unknown_throughout() -> None:
    assert build_lane([], [], 10, 20, 100) == (LaneSegment(None, 10, 20),)


def test_state_lasts_until_the_next_one() -> None:
    marks = [mark(1, 10, LOST), mark(2, 20, CONNECTED), mark(3, 30, SUSPENDED)]
    assert build_lane(marks, [ProcessRun(1, 5, 100)], 0, 40, 100) == (
        LaneSegment(None, 0, 10),
        LaneSegment(LOST, 10, 20, 1),
        LaneSegment(CONNECTED, 20, 30, 2),
        LaneSegment(SUSPENDED, 30, 40, 3),
    )


def test_a_state_from_before_the_range_reaches_into_it() -> None:
    assert build_lane([mark(1, 10, CONNECTED)], [ProcessRun(1, 5, 100)], 50, 60, 100) == (
        LaneSegment(CONNECTED, 50, 60, 1),
    )


def test_running_process_counts_up_to_the_present() -> None:
    run = ProcessRun(1, 0, alive_at=100)
    assert (
        build_lane([mark(1, 10, CONNECTED)], [run], 10, 10**9, 100 + MAX_SIGN_OF_LIFE_AGE_MS)[-1].end
        == 100 + MAX_SIGN_OF_LIFE_AGE_MS
    )
    assert build_lane([mark(1, 10, CONNECTED)], [run], 10, 10**9, 101 + MAX_SIGN_OF_LIFE_AGE_MS) == (
        LaneSegment(CONNECTED, 10, 100, 1),
        LaneSegment(None, 100, 101 + MAX_SIGN_OF_LIFE_AGE_MS),
    )


def test_cluster_is_unknown_between_two_runs_of_zkdash() -> None:
    runs = [ProcessRun(1, 0, 50), ProcessRun(2, 80, 10**6)]
    marks = [mark(1, 10, LOST), mark(2, 82, LOST, 2, Cause.STARTING), mark(3, 84, CONNECTED, 2)]
    assert build_lane(marks, runs, 0, 100, 10**6) == (
        LaneSegment(None, 0, 10),
        LaneSegment(LOST, 10, 50, 1),
        LaneSegment(None, 50, 82),
        LaneSegment(LOST, 82, 84, 2),
        LaneSegment(CONNECTED, 84, 100, 3),
    )


def test_state_of_a_removed_cluster_is_unknown() -> None:
    marks = [mark(1, 10, CONNECTED), mark(2, 20, LOST, cause=Cause.STOPPED)]
    assert build_lane(marks, [ProcessRun(1, 0, 100)], 10, 100, 100) == (
        LaneSegment(CONNECTED, 10, 20, 1),
        LaneSegment(None, 20, 100),
    )


def test_later_record_wins_after_clock_was_set_back() -> None:
    marks = [mark(1, 50, CONNECTED), mark(2, 30, LOST), mark(3, 40, CONNECTED)]
    assert build_lane(marks, [ProcessRun(1, 0, 100)], 20, 60, 100) == (
        LaneSegment(None, 20, 30),
        LaneSegment(LOST, 30, 40, 2),
        LaneSegment(CONNECTED, 40, 60, 3),
    )


def test_run_with_an_end_in_the_future_ends_now() -> None:
    assert ProcessRun(1, 0, 500, stopped_at=500).end_as_of(100) == 100


TIMES = st.integers(-50, 200)
RUNS = st.lists(st.tuples(TIMES, TIMES, st.none() | TIMES), max_size=4).map(
    lambda runs: [ProcessRun(id, started, alive, stopped) for id, (started, alive, stopped) in enumerate(runs)]
)
MARKS = st.lists(st.tuples(st.integers(0, 5), TIMES, st.sampled_from(Cause), st.sampled_from(State)), max_size=12).map(
    lambda marks: [Transition(id, *one) for id, one in enumerate(marks, 1)]
)


@pytest.mark.slow
@given(MARKS, RUNS, TIMES, TIMES, TIMES)
def test_lane_covers_its_range_and_shows_unwatched_time_as_unknown(
    marks: list[Transition], runs: list[ProcessRun], since: int, until: int, now: int
) -> None:
    lane = build_lane(marks, runs, since, until, now)
    end = min(until, now)
    if since >= end:
        assert lane == ()
        return
    assert lane[0].start == since
    assert lane[-1].end == end
    by_id = {one.event_id: one for one in marks}
    for left, right in itertools.pairwise(lane):
        assert left.end == right.start
        assert not (left.state is None and right.state is None)
    for part in lane:
        assert part.start < part.end
        if part.state is None:
            assert part.event_id is None
            continue
        assert part.event_id is not None
        source = by_id[part.event_id]
        run = next(run for run in runs if run.id == source.run_id)
        assert part.state == source.state
        assert source.cause is not Cause.STOPPED
        assert run.started_at <= part.start
        assert part.end <= run.end_as_of(now)


@pytest.mark.slow
@given(st.lists(st.tuples(st.integers(0, 100), st.sampled_from(State)), min_size=1, max_size=12), TIMES)
def test_while_one_run_watches_the_lane_shows_at_each_time_the_last_transition_before(
    transitions: list[tuple[int, State]], at: int
) -> None:
    ordered = sorted(transitions, key=lambda one: one[0])
    marks = [mark(id, time, state) for id, (time, state) in enumerate(ordered, 1)]
    lane = build_lane(marks, [ProcessRun(1, 0, 1000)], 0, 200, 1000)
    shown = next((part.state for part in lane if part.start <= at < part.end), None)
    before = [state for time, state in ordered if time <= at < 200]
    assert shown == (before[-1] if before else None)
