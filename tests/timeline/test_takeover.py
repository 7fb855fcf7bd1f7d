"""What is logged when another replica starts to record."""

from __future__ import annotations

from dataclasses import replace

from zkdash.common.events import Cause, EventKind, Observation, State
from zkdash.timeline.takeover import LastEvent, find_missing_in_log, select_still_needed

NOW = 100_000
CONNECTED = Observation("prod", 1_000, EventKind.STATE, Cause.CONNECTED, State.LOST, State.CONNECTED)
SUSPENDED = Observation("prod", 50_000, EventKind.STATE, Cause.CONNECTION_LOST, State.CONNECTED, State.SUSPENDED)
LOST = Observation("prod", 54_000, EventKind.STATE, Cause.SESSION_TIMEOUT, State.SUSPENDED, State.LOST)
STARTING = Observation("prod", 500, EventKind.STATE, Cause.STARTING, None, State.LOST)
NEVER = Observation("prod", 11_000, EventKind.NOTICE, Cause.NEVER_CONNECTED)
FIRING = Observation("prod", 52_000, EventKind.RULE, Cause.FIRING, rule="no-leader")
RESOLVED = replace(FIRING, at=60_000, cause=Cause.RESOLVED)


def log(what: State | Cause, at: int, *key: str) -> dict[tuple[str, ...], LastEvent]:
    return {("prod", *key): LastEvent(what, at)}


def test_transitions_seen_by_both_replicas_are_written_once() -> None:
    seen = [CONNECTED, SUSPENDED, LOST]
    assert find_missing_in_log(seen, log(State.LOST, 53_900), 52_000, NOW) == ()


def test_transitions_after_a_takeover_are_written_in_order() -> None:
    seen = [CONNECTED, SUSPENDED, LOST, replace(CONNECTED, at=58_000)]
    assert find_missing_in_log(seen, log(State.CONNECTED, 900), 48_000, NOW) == tuple(seen[1:])
    assert find_missing_in_log(seen, log(State.SUSPENDED, 49_900), 48_000, NOW) == tuple(seen[2:])


def test_transition_starts_in_the_logged_state() -> None:
    (one,) = find_missing_in_log([CONNECTED, LOST], log(State.CONNECTED, 900), 53_000, NOW)
    assert (one.from_state, one.to_state, one.at) == (State.CONNECTED, State.LOST, 54_000)


def test_differing_state_is_written_with_the_current_time() -> None:
    (one,) = find_missing_in_log([CONNECTED], log(State.LOST, 90_000), 95_000, NOW)
    assert (one.from_state, one.to_state, one.at) == (State.LOST, State.CONNECTED, NOW)
    never_connected = find_missing_in_log([STARTING, NEVER], log(State.CONNECTED, 900), 95_000, NOW)
    assert [(one.cause, one.at) for one in never_connected] == [(STARTING.cause, NOW), (NEVER.cause, NOW)]


def test_new_run_repeats_only_the_states_of_clusters_that_have_not_changed() -> None:
    reconnected = replace(CONNECTED, at=49_500)  # the other replica has seen this, too
    known = log(State.CONNECTED, 49_600) | log(Cause.FIRING, 51_900, "no-leader", "")
    assert find_missing_in_log([reconnected, SUSPENDED, FIRING, LOST], known, 48_000, NOW, continues_run=False) == (
        SUSPENDED,
        LOST,
    )
    (again,) = find_missing_in_log([reconnected, FIRING], known, 48_000, NOW, continues_run=False)
    assert (again.from_state, again.to_state, again.at) == (None, State.CONNECTED, NOW)


def test_own_start_is_not_logged_for_a_known_cluster() -> None:
    seen = [replace(STARTING, at=49_000), replace(CONNECTED, at=49_100), SUSPENDED]
    assert find_missing_in_log(seen, log(State.CONNECTED, 900), 48_000, NOW) == (SUSPENDED,)
    assert find_missing_in_log(seen, {}, 48_000, NOW) == tuple(seen)


def test_a_notice_is_written_once() -> None:
    known = log(State.LOST, 500) | log(Cause.NEVER_CONNECTED, 10_900, Cause.NEVER_CONNECTED)
    assert find_missing_in_log([STARTING, NEVER], known, 95_000, NOW) == ()
    assert find_missing_in_log([STARTING, NEVER], log(State.LOST, 500), 9_000, NOW) == (NEVER,)


def test_rules_are_written_if_the_log_differs() -> None:
    assert find_missing_in_log([FIRING], log(Cause.FIRING, 51_900, "no-leader", ""), 95_000, NOW) == ()
    assert find_missing_in_log([FIRING], {}, 95_000, NOW) == (replace(FIRING, at=NOW),)
    assert find_missing_in_log([FIRING, RESOLVED], {}, 95_000, NOW) == ()
    assert find_missing_in_log([FIRING, RESOLVED], {}, 51_000, NOW) == (FIRING, RESOLVED)


def test_application_events_are_written_after_the_other_replica_left() -> None:
    left, joined = (
        Observation("prod", at, EventKind.APPLICATION, Cause.APPLICATION, subject="kafka /", reason=reason)
        for at, reason in ((52_000, "broker 2 left"), (53_000, "broker 2 joined"))
    )
    assert find_missing_in_log([left, joined], {}, 51_000, NOW) == (left, joined)
    assert find_missing_in_log([left, joined], {}, 52_500, NOW) == (joined,)
    assert select_still_needed([left, joined], 52_500) == [joined]


def test_only_recorded_and_finished_transitions_are_forgotten() -> None:
    seen = [STARTING, NEVER, CONNECTED, SUSPENDED, FIRING, LOST]
    assert select_still_needed(seen, 53_000) == [FIRING, LOST]
    assert select_still_needed(seen[:2], 53_000) == seen[:2]
