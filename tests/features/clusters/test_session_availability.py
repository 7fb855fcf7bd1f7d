"""The released fields of the availability API: shares add up, and unobserved time is neither up nor down."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from zkdash.common.events import State
from zkdash.features.clusters.session_availability import compute_session_availability
from zkdash.timeline.events import LaneSegment

UP, SUSPENDED, LOST = State.CONNECTED, State.SUSPENDED, State.LOST
PATIENCE_MS = 10


def lane(*parts: tuple[State | None, int], start: int = 0) -> list[LaneSegment]:
    """Return successive segments, each with a state and a length."""
    made = []
    for number, (state, length) in enumerate(parts, 1):
        made.append(LaneSegment(state, start, start + length, None if state is None else number))
        start += length
    return made


def test_outage_lasts_from_the_suspension_to_the_recovery() -> None:
    result = compute_session_availability(lane((UP, 100), (SUSPENDED, 5), (LOST, 15), (UP, 80)), 0, 200)
    assert (result.up_ms, result.suspended_ms, result.lost_ms, result.unknown_ms) == (180, 5, 15, 0)
    assert result.ratio == 0.9
    (outage,) = result.interruptions
    assert (outage.start, outage.end, outage.lost, outage.ended, outage.event_id) == (100, 120, True, True, 2)


def test_unknown_time_counts_neither_as_up_nor_as_down() -> None:
    told = compute_session_availability(lane((None, 600), (UP, 300), (LOST, 100)), 0, 1000)
    assert told.ratio == 0.75
    assert told.unknown_ms == 600


def test_availability_without_data_is_unknown() -> None:
    told = compute_session_availability([], 0, 1000)
    assert (told.ratio, told.unknown_ms, told.interruptions) == (None, 1000, ())
    assert compute_session_availability(lane((None, 1000)), 0, 1000).ratio is None


def test_first_connection_is_not_an_outage_unless_the_cluster_never_answers() -> None:
    told = compute_session_availability(lane((None, 50), (LOST, 10), (UP, 40)), 0, 100, PATIENCE_MS)
    assert (told.ratio, told.unknown_ms, told.interruptions) == (1.0, 60, ())
    told = compute_session_availability(lane((None, 50), (LOST, 11), (UP, 39)), 0, 100, PATIENCE_MS)
    assert (told.lost_ms, len(told.interruptions)) == (11, 1)


def test_outage_with_an_unknown_end_is_marked() -> None:
    told = compute_session_availability(lane((UP, 10), (LOST, 20), (None, 30), (UP, 40), (SUSPENDED, 50)), 0, 150)
    goes_on, unseen = told.interruptions
    assert (goes_on.start, goes_on.end, goes_on.ended, goes_on.lost) == (100, 150, False, False)
    assert (unseen.start, unseen.end, unseen.ended, unseen.lost) == (10, 30, False, True)


def test_outage_in_which_zkdash_was_restarted_is_one() -> None:
    result = compute_session_availability(
        lane((UP, 10), (SUSPENDED, 5), (LOST, 20), (None, 30), (LOST, 40), (UP, 50)), 0, 155, PATIENCE_MS
    )
    (outage,) = result.interruptions
    assert (outage.start, outage.end, outage.ended, outage.lost, outage.event_id) == (10, 105, True, True, 2)
    assert (result.suspended_ms + result.lost_ms, result.unknown_ms) == (65, 30)


def test_outage_that_began_before_the_window_counts_from_the_windows_start() -> None:
    told = compute_session_availability(lane((UP, 100), (LOST, 100), (UP, 100)), 150, 300)
    (outage,) = told.interruptions
    assert (outage.start, outage.end, told.lost_ms) == (150, 200, 50)
    assert compute_session_availability(lane((LOST, 100), (UP, 100)), 100, 200).interruptions == ()


@given(
    st.lists(st.tuples(st.sampled_from([*State, None]), st.integers(1, 1000)), max_size=20),
    st.integers(0, 5000),
    st.integers(1, 20_000),
)
def test_states_add_up_to_the_window_and_outages_contain_the_time_down(
    parts: list[tuple[State | None, int]], since: int, span: int
) -> None:
    drawn = lane(*parts)
    result = compute_session_availability(drawn, since, since + span, PATIENCE_MS)
    down_ms = result.suspended_ms + result.lost_ms
    assert result.up_ms + down_ms + result.unknown_ms == span
    assert down_ms <= sum(each.end - each.start for each in result.interruptions) <= down_ms + result.unknown_ms
    assert result.ratio is None or 0 <= result.ratio <= 1
    assert all(
        one.end <= other.start for other, one in zip(result.interruptions, result.interruptions[1:], strict=False)
    )
