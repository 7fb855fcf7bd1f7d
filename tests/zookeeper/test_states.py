"""The connection state machine: what each signal means in each state."""

from __future__ import annotations

from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st

from zkdash.common.events import Cause, Diagnosis, EventKind, Observation, State
from zkdash.zookeeper.states import (
    AuthFailed,
    Connected,
    ConnectionStatus,
    Dropped,
    Expired,
    NoAnswer,
    Signal,
    Started,
    Stopped,
    SwitchedServer,
    TimeoutPassed,
    Unreachable,
    step,
)

SIGNALS = st.one_of(
    st.just(Started()),
    st.builds(Connected, st.sampled_from([1, 2]), st.sampled_from(["zk1:2181", "zk2:2181"])),
    st.builds(Dropped, st.sampled_from(["", "reset"])),
    st.builds(Unreachable, st.just("refused")),
    st.just(NoAnswer()),
    st.just(SwitchedServer()),
    st.just(TimeoutPassed()),
    st.builds(Expired, st.just("zk1:2181")),
    st.builds(AuthFailed, st.just("wrong password")),
    st.just(Stopped()),
)


def run(*signals: Signal) -> tuple[ConnectionStatus | None, list[Observation]]:
    status: ConnectionStatus | None = None
    said: list[Observation] = []
    for signal in signals:
        status, steps = step(status, signal)
        said += steps
    return status, said


def told(*signals: Signal) -> list[tuple[State | None, State | None, Cause]]:
    return [(one.from_state, one.to_state, one.cause) for one in run(*signals)[1]]


STARTING = (None, State.LOST, Cause.STARTING)
CONNECTED = (State.LOST, State.CONNECTED, Cause.CONNECTED)
SUSPENDED = (State.CONNECTED, State.SUSPENDED, Cause.CONNECTION_LOST)
UP = Connected(1, "zk1:2181")


def test_a_cluster_starts_lost_and_is_then_connected() -> None:
    assert told(Started(), UP) == [STARTING, CONNECTED]


def test_unwatched_cluster_has_no_observations() -> None:
    assert told(UP, Dropped("x"), TimeoutPassed()) == []


def test_a_short_outage_is_suspended_and_reconnected() -> None:
    assert told(Started(), UP, Dropped("reset"), UP)[2:] == [
        SUSPENDED,
        (State.SUSPENDED, State.CONNECTED, Cause.RECONNECTED),
    ]


def test_cluster_is_lost_when_the_session_timeout_has_passed() -> None:
    assert told(Started(), UP, Dropped("reset"), TimeoutPassed())[2:] == [
        SUSPENDED,
        (State.SUSPENDED, State.LOST, Cause.SESSION_TIMEOUT),
    ]


def test_late_expiry_report_is_a_notice_instead_of_a_second_loss() -> None:
    outage = (Started(), UP, Dropped("reset"), TimeoutPassed(), Expired("zk1:2181"), Expired("zk1:2181"))
    assert told(*outage, Connected(2, "zk1:2181"))[3:] == [
        (State.SUSPENDED, State.LOST, Cause.SESSION_TIMEOUT),
        (None, None, Cause.SESSION_EXPIRED),
        (State.LOST, State.CONNECTED, Cause.CONNECTED),
    ]


def test_a_session_that_the_server_still_knows_after_lost_is_reconnected() -> None:
    assert told(Started(), UP, Dropped(""), TimeoutPassed(), UP)[-1] == (
        State.LOST,
        State.CONNECTED,
        Cause.RECONNECTED,
    )


def test_reported_expiry_before_the_timeout_is_the_loss() -> None:
    assert told(Started(), UP, Dropped(""), Expired("zk1:2181"), TimeoutPassed())[3:] == [
        (State.SUSPENDED, State.LOST, Cause.SESSION_EXPIRED)
    ]


def test_a_local_session_that_another_server_does_not_know_is_no_loss() -> None:
    assert told(Started(), UP, Dropped("reset"), SwitchedServer(), Connected(2, "zk2:2181"))[2:] == [
        SUSPENDED,
        (State.SUSPENDED, State.CONNECTED, Cause.CONNECTED),
    ]


def test_changed_session_id_means_a_missed_loss() -> None:
    other = Connected(2, "zk2:2181")
    assert told(Started(), UP, Dropped(""), other)[3:] == [
        (State.SUSPENDED, State.LOST, Cause.NEW_SESSION),
        (State.LOST, State.CONNECTED, Cause.CONNECTED),
    ]
    assert told(Started(), UP, other)[2:] == [
        (State.CONNECTED, State.LOST, Cause.NEW_SESSION),
        (State.LOST, State.CONNECTED, Cause.CONNECTED),
    ]


def test_missed_loss_has_the_old_session_and_the_recovery_the_new_one() -> None:
    _, said = run(Started(), UP, Dropped(""), Connected(2, "zk2:2181"))
    assert [(one.session_id, one.server) for one in said[3:]] == [(1, "zk1:2181"), (2, "zk2:2181")]


def test_no_connection_within_the_timeout_is_noticed_once() -> None:
    assert told(Started(), Unreachable("refused"), TimeoutPassed(), TimeoutPassed()) == [
        STARTING,
        (None, None, Cause.NEVER_CONNECTED),
    ]
    status, observations = run(Started(), Unreachable("refused"), TimeoutPassed())
    assert status is not None
    assert status.cause is Cause.NEVER_CONNECTED
    assert observations[-1].reason == "refused"


def test_an_outage_shorter_than_the_session_timeout_is_noticed_once() -> None:
    outage = (Started(), UP, Dropped("reset"), Unreachable("refused"), NoAnswer(), NoAnswer())
    assert told(*outage, TimeoutPassed())[2:] == [
        SUSPENDED,
        (None, None, Cause.NO_ANSWER),
        (State.SUSPENDED, State.LOST, Cause.SESSION_TIMEOUT),
    ]
    assert run(*outage)[1][-1].reason == "refused"
    assert told(Started(), NoAnswer(), TimeoutPassed()) == [STARTING, (None, None, Cause.NEVER_CONNECTED)]
    assert told(Started(), UP, NoAnswer()) == [STARTING, CONNECTED]


def test_rejected_credentials_are_a_loss_with_the_reason() -> None:
    status, said = run(Started(), UP, AuthFailed("wrong password"))
    assert (said[-1].to_state, said[-1].cause, said[-1].reason) == (State.LOST, Cause.AUTH_FAILED, "wrong password")
    assert status is not None
    assert status.state is State.LOST


def test_refused_credentials_at_the_start_are_a_notice_that_is_not_repeated() -> None:
    assert told(Started(), AuthFailed("a"), AuthFailed("b"), TimeoutPassed()) == [
        STARTING,
        (None, None, Cause.AUTH_FAILED),
    ]


def test_moving_the_session_to_another_server_is_not_a_transition() -> None:
    status, said = run(Started(), UP, Connected(1, "zk2:2181"))
    assert len(said) == 2
    assert status is not None
    assert status.server == "zk2:2181"


def test_failure_while_lost_changes_only_the_reason() -> None:
    status, said = run(Started(), UP, Dropped("a"), TimeoutPassed(), Unreachable("b"))
    assert status is not None
    assert (status.reason, said[-1].cause) == ("b", Cause.SESSION_TIMEOUT)


def test_end_of_watching_is_the_last_loss() -> None:
    assert told(Started(), UP, Stopped(), UP, Dropped(""), Stopped())[2:] == [
        (State.CONNECTED, State.LOST, Cause.STOPPED)
    ]
    assert told(Started(), Stopped(), UP) == [STARTING]


@given(st.lists(SIGNALS, max_size=60))
def test_each_transition_starts_in_the_previous_state_and_changes_it(signals: list[Signal]) -> None:
    transitions = [one for one in run(*signals)[1] if one.kind is EventKind.STATE]
    for one in transitions:
        assert one.from_state is not one.to_state
    for before, after in pairwise(transitions):
        assert after.from_state is before.to_state
    assert [one.from_state for one in transitions].count(None) <= 1


@pytest.mark.slow
@given(st.lists(SIGNALS, max_size=60))
def test_each_outage_is_lost_once(signals: list[Signal]) -> None:
    states = [one.to_state for one in run(*signals)[1] if one.kind is EventKind.STATE]
    assert not any(a is b is State.LOST for a, b in pairwise(states))


@pytest.mark.slow
@given(st.lists(SIGNALS, max_size=60))
def test_status_is_the_state_after_the_last_transition(signals: list[Signal]) -> None:
    status, said = run(*signals)
    transitions = [one for one in said if one.kind is EventKind.STATE]
    assert (status.state if status else None) is (transitions[-1].to_state if transitions else None)


@given(st.lists(SIGNALS, max_size=60))
def test_notices_occur_only_during_outages_and_change_no_state(signals: list[Signal]) -> None:
    status: ConnectionStatus | None = None
    for signal in signals:
        status, said = step(status, signal)
        for observation in said:
            if observation.kind is EventKind.NOTICE:
                assert status is not None
                assert (observation.from_state, observation.to_state) == (None, None)
                assert status.state is State.LOST or (status.state, observation.cause) == (
                    State.SUSPENDED,
                    Cause.NO_ANSWER,
                )


@pytest.mark.slow
def test_moving_the_session_is_an_outage_only_if_it_fails() -> None:
    assert told(Started(), UP, SwitchedServer(), Connected(2, "zk2:2181")) == [STARTING, CONNECTED]
    assert told(Started(), UP, SwitchedServer(), Unreachable("refused")) == [STARTING, CONNECTED, SUSPENDED]


DIAGNOSIS = Diagnosis.NOT_SERVING
DISCONNECT = (Started(), UP, Unreachable("refused", DIAGNOSIS))


@pytest.mark.parametrize(
    ("signals", "reason", "diagnosis"),
    [
        ((), "refused", DIAGNOSIS),
        ((NoAnswer(),), "refused", DIAGNOSIS),
        ((TimeoutPassed(),), "refused", DIAGNOSIS),
        ((Dropped("reset"), TimeoutPassed()), "reset", None),
        ((Expired("zk2:2181"),), "session expired (reported by zk2:2181)", None),
        ((TimeoutPassed(), Expired("zk2:2181")), "session expired (reported by zk2:2181)", None),
        ((AuthFailed("wrong password"),), "wrong password", Diagnosis.ACCESS_DENIED),
        ((TimeoutPassed(), AuthFailed("wrong password")), "wrong password", Diagnosis.ACCESS_DENIED),
        ((Stopped(),), "monitoring stopped", None),
        ((UP,), "", None),
    ],
)
def test_observation_names_the_session_and_only_its_own_reason(signals, reason, diagnosis):
    status, observations = run(*DISCONNECT, *signals)

    last = observations[-1]
    assert last.reason == status.reason == reason
    assert last.diagnosis is status.diagnosis is diagnosis
    assert last.session_id == UP.session_id
    assert last.server == UP.server


def test_replaced_session_is_lost_with_its_own_id_and_a_reason():
    *_, loss, connection = run(Started(), UP, Connected(2, "zk2:2181"))[1]

    assert loss.reason == "the server issued a new one"
    assert loss.session_id == 1
    assert connection.session_id == 2
    assert connection.server == "zk2:2181"
