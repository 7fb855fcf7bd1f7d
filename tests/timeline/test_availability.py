"""Availability: shares add up to the whole, and unobserved time is neither up nor down."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from zkdash.timeline.events import WINDOWS_MS, LaneSegment, compute_availability, drop_redundant_windows, find_outages
from zkdash.zookeeper.states import State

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
    result = compute_availability(lane((UP, 100), (SUSPENDED, 5), (LOST, 15), (UP, 80)), 0, 200)
    assert (result.up_ms, result.suspended_ms, result.lost_ms, result.unknown_ms) == (180, 5, 15, 0)
    assert result.ratio == 0.9
    (outage,) = result.outages
    assert (outage.start, outage.end, outage.lost, outage.ended, outage.event_id) == (100, 120, True, True, 2)


def test_unknown_time_counts_neither_as_up_nor_as_down() -> None:
    told = compute_availability(lane((None, 600), (UP, 300), (LOST, 100)), 0, 1000)
    assert (told.ratio, told.known_fraction) == (0.75, 0.4)
    assert told.unknown_ms == 600


def test_availability_without_data_is_unknown() -> None:
    told = compute_availability([], 0, 1000)
    assert (told.ratio, told.known_fraction, told.unknown_ms, told.outages) == (None, 0.0, 1000, ())
    assert compute_availability(lane((None, 1000)), 0, 1000).ratio is None


def test_first_connection_is_not_an_outage_unless_the_cluster_never_answers() -> None:
    told = compute_availability(lane((None, 50), (LOST, 10), (UP, 40)), 0, 100, PATIENCE_MS)
    assert (told.ratio, told.unknown_ms, told.outages) == (1.0, 60, ())
    told = compute_availability(lane((None, 50), (LOST, 11), (UP, 39)), 0, 100, PATIENCE_MS)
    assert (told.lost_ms, len(told.outages)) == (11, 1)


def test_outage_with_an_unknown_end_is_marked() -> None:
    told = compute_availability(lane((UP, 10), (LOST, 20), (None, 30), (UP, 40), (SUSPENDED, 50)), 0, 150)
    goes_on, unseen = told.outages
    assert (goes_on.start, goes_on.end, goes_on.ended, goes_on.lost) == (100, 150, False, False)
    assert (unseen.start, unseen.end, unseen.ended, unseen.lost) == (10, 30, False, True)


def test_outage_in_which_zkdash_was_restarted_is_one() -> None:
    result = compute_availability(
        lane((UP, 10), (SUSPENDED, 5), (LOST, 20), (None, 30), (LOST, 40), (UP, 50)), 0, 155, PATIENCE_MS
    )
    (outage,) = result.outages
    assert (outage.start, outage.end, outage.ended, outage.lost, outage.event_id) == (10, 105, True, True, 2)
    assert (result.down_ms, result.unknown_ms) == (65, 30)


def test_outage_that_began_before_the_window_counts_from_the_windows_start() -> None:
    told = compute_availability(lane((UP, 100), (LOST, 100), (UP, 100)), 150, 300)
    (outage,) = told.outages
    assert (outage.start, outage.end, outage.lasted_ms, told.down_ms) == (150, 200, 50, 50)
    assert compute_availability(lane((LOST, 100), (UP, 100)), 100, 200).outages == ()


@given(
    st.lists(st.tuples(st.sampled_from([*State, None]), st.integers(1, 1000)), max_size=20),
    st.integers(0, 5000),
    st.integers(1, 20_000),
)
def test_states_add_up_to_the_window_and_outages_contain_the_time_down(
    parts: list[tuple[State | None, int]], since: int, span: int
) -> None:
    drawn = lane(*parts)
    result = compute_availability(drawn, since, since + span, PATIENCE_MS)
    assert result.up_ms + result.down_ms + result.unknown_ms == span
    assert result.down_ms <= sum(each.lasted_ms for each in result.outages) <= result.down_ms + result.unknown_ms
    assert result.ratio is None or 0 <= result.ratio <= 1
    assert all(one.end <= other.start for other, one in zip(result.outages, result.outages[1:], strict=False))
    assert [each.start for each in find_outages(drawn)] == sorted(each.start for each in find_outages(drawn))


def test_windows_that_reach_back_before_watching_began_are_left_out() -> None:
    day = WINDOWS_MS["24h"]
    for watched, names in ((1000, ["24h"]), (3 * day, ["24h", "7d"]), (100 * day, list(WINDOWS_MS))):
        recorded = lane((None, 200 * day), (State.CONNECTED, watched))
        now = recorded[-1].end
        found = {name: compute_availability(recorded, now - span, now) for name, span in WINDOWS_MS.items()}
        assert list(drop_redundant_windows(found)) == names
        assert found["24h"].began == now - min(watched, day)
