"""The report of an outage names the likely cause, if there is enough evidence."""

from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.builders.stories import BACK, LEADING, LOST, SUSPENDED, T0, change, evidence, moved
from zkdash.common.events import Cause, Diagnosis, State
from zkdash.ensemble.server_states import QuorumFinding, ServerState, ServerStateChange
from zkdash.status.evidence import Evidence
from zkdash.status.story import FaultLocation, explain_outage
from zkdash.timeline.events import Event


def test_connection_is_blamed_if_all_servers_kept_serving() -> None:
    story = explain_outage(evidence())
    assert story.whose is FaultLocation.LINK
    assert story.sentence == (
        "The connection to zk1 dropped, although that server responded to every probe without restarting. "
        "There was no election."
    )
    assert [one.has_failed for one in story.servers] == [False, False, False]


def test_restart_is_not_ruled_out_without_the_uptime() -> None:
    story = explain_outage(evidence(servers_with_uptime=frozenset({"zk2", "zk3"})))
    assert story.whose is FaultLocation.UNKNOWN
    assert story.why[0].startswith("zk1 responded to every probe, but may have restarted between two probes")


def test_unreachable_servers_are_neither_down_nor_serving() -> None:
    hidden = {"zk2": ServerState.NOT_REACHABLE, "zk3": ServerState.NOT_REACHABLE}
    link = explain_outage(evidence(first=LEADING | hidden))
    assert link.whose is FaultLocation.LINK
    killed = explain_outage(evidence(change(-1, "zk1", ServerState.FOLLOWER, ServerState.DOWN), first=LEADING | hidden))
    assert killed.whose is FaultLocation.SERVER
    assert not any("zk2" in reason for reason in killed.why)
    nobody = explain_outage(evidence(first=dict.fromkeys(LEADING, ServerState.NOT_REACHABLE)))
    assert nobody.whose is FaultLocation.UNKNOWN
    assert "couldn't reach them" in nobody.sentence


def test_the_server_of_the_session_was_killed() -> None:
    story = explain_outage(
        evidence(
            change(-1, "zk1", ServerState.FOLLOWER, ServerState.DOWN),
            change(15, "zk1", ServerState.DOWN, ServerState.NOT_SERVING),
            change(16, "zk1", ServerState.NOT_SERVING, ServerState.FOLLOWER),
        )
    )
    assert story.whose is FaultLocation.SERVER
    assert story.sentence == (
        "zk1, which zkdash was connected to, refused connections (not running, or blocked by a firewall)."
    )
    assert story.why == ("zk2, zk3 responded to every probe.",)
    assert story.servers[0].during == (ServerState.FOLLOWER, ServerState.DOWN, ServerState.NOT_SERVING)
    assert (story.servers[0].before, story.servers[0].after) == (ServerState.FOLLOWER, ServerState.FOLLOWER)


def test_a_later_outage_does_not_count_as_the_state_afterwards() -> None:
    story = explain_outage(
        evidence(
            change(-1, "zk1", ServerState.FOLLOWER, ServerState.DOWN),
            change(15, "zk1", ServerState.DOWN, ServerState.NOT_SERVING),
            change(40, "zk1", ServerState.NOT_SERVING, ServerState.FOLLOWER),
            change(90, "zk1", ServerState.FOLLOWER, ServerState.DOWN),
            change(95, "zk1", ServerState.DOWN, ServerState.LEADER),
        )
    )
    assert story.servers[0].after == ServerState.FOLLOWER


def test_frozen_server_differs_from_a_killed_one() -> None:
    story = explain_outage(evidence(change(1, "zk1", ServerState.FOLLOWER, ServerState.SILENT)))
    assert story.whose is FaultLocation.SERVER
    assert "didn't respond (frozen or unreachable)" in story.sentence


def test_a_restart_that_no_probe_saw_has_no_exact_time() -> None:
    story = explain_outage(evidence(change(12, "zk1", ServerState.FOLLOWER, ServerState.FOLLOWER, restarted=True)))
    assert (story.whose, story.servers[0].restarted) == (FaultLocation.UNKNOWN, False)
    assert story.why == ("zk1 restarted at about the same time, which may be the cause.",)


def test_another_server_that_was_down_does_not_explain_it() -> None:
    story = explain_outage(evidence(change(1, "zk3", ServerState.FOLLOWER, ServerState.DOWN)))
    assert story.whose is FaultLocation.LINK
    assert "although that server responded to every probe" in story.sentence
    assert "zk3 refused connections (not running, or blocked by a firewall)." in story.why


def test_two_of_three_servers_down_is_a_lost_quorum() -> None:
    story = explain_outage(
        evidence(
            change(-1, "zk1", ServerState.FOLLOWER, ServerState.DOWN),
            change(-1, "zk2", ServerState.LEADER, ServerState.DOWN),
            change(0, "zk3", ServerState.FOLLOWER, ServerState.NOT_SERVING),
        )
    )
    assert story.whose is FaultLocation.ENSEMBLE
    assert story.sentence == "zk1 and the leader zk2 stopped."


NO_QUORUM = [
    change(0, "zk1", ServerState.FOLLOWER, ServerState.DOWN),
    change(1, "zk2", ServerState.LEADER, ServerState.DOWN),
    change(2, "zk3", ServerState.FOLLOWER, ServerState.NOT_SERVING),
]


@pytest.mark.parametrize(
    ("changes", "sentence"),
    [
        (NO_QUORUM, "zk1 and the leader zk2 stopped."),
        (
            [
                *NO_QUORUM,
                change(5, "zk2", ServerState.DOWN, ServerState.LEADER),
                change(5, "zk3", ServerState.NOT_SERVING, ServerState.FOLLOWER),
            ],
            "zk1 and the leader zk2 stopped.",
        ),
        (
            NO_QUORUM[:1],
            "zk1, which zkdash was connected to, is refusing connections (not running, or blocked by a firewall).",
        ),
        (
            [change(0, server, stand, ServerState.NOT_SERVING) for server, stand in LEADING.items()],
            "The ensemble has no leader.",
        ),
    ],
)
def test_ongoing_outage_is_described_in_the_present_tense(changes: list[ServerStateChange], sentence: str) -> None:
    assert explain_outage(evidence(*changes, transitions=(SUSPENDED, LOST))).sentence == sentence


def test_failed_leader_causes_an_election() -> None:
    story = explain_outage(
        evidence(
            change(-1, "zk2", ServerState.LEADER, ServerState.DOWN),
            change(0, "zk1", ServerState.FOLLOWER, ServerState.NOT_SERVING),
            change(0, "zk3", ServerState.FOLLOWER, ServerState.NOT_SERVING),
            change(2, "zk3", ServerState.NOT_SERVING, ServerState.LEADER, epoch=5),
            change(2, "zk1", ServerState.NOT_SERVING, ServerState.FOLLOWER),
        )
    )
    assert story.whose is FaultLocation.ELECTION
    assert story.sentence == "Leader zk2 went down, and a new leader was elected."
    assert "zk3 elected leader (epoch 5)." in story.why


SHORT = (SUSPENDED, moved(1, Cause.RECONNECTED, State.SUSPENDED, State.CONNECTED, "zk3"))


@pytest.mark.parametrize("removed", [True, False])
def test_standalone_server_beside_an_ensemble_is_ignored(removed: bool) -> None:
    """From a recording: zk9 belonged to another ensemble and was removed. Then the other three were down for 27 s."""
    removal = [change(-20, "zk9", ServerState.STANDALONE, ServerState.NOT_PROBED)] if removed else []
    killed = [change(1 + at / 10, server, LEADING[server], ServerState.DOWN) for at, server in enumerate(LEADING)]
    again = [change(27, server, ServerState.DOWN, LEADING[server], epoch=5) for server in LEADING]
    flags = [change(38, server, LEADING[server], LEADING[server], restarted=True, epoch=5) for server in LEADING]
    back = moved(28, Cause.CONNECTED, State.LOST, State.CONNECTED)
    story = explain_outage(
        evidence(
            *removal,
            *killed,
            *again,
            *flags,
            first=LEADING | {"zk9": ServerState.STANDALONE},
            transitions=(SUSPENDED, LOST, back),
        )
    )
    assert story.whose is FaultLocation.ENSEMBLE
    assert story.sentence == "zk1, the leader zk2 and zk3 stopped."
    assert [one.server for one in story.servers] == ["zk1", "zk2", "zk3"]
    assert not any("zk9" in reason for reason in story.why)


@pytest.mark.parametrize(
    ("seconds", "third", "sentence"),
    [
        (29, ServerState.NOT_SERVING, "The ensemble elected a leader."),
        (300, ServerState.NOT_SERVING, "With all voters running, the ensemble had no leader for 5 min."),
        (300, ServerState.DOWN, "With enough voters running, the ensemble had no leader for 5 min."),
    ],
)
def test_long_time_without_a_leader_is_no_election(seconds, third, sentence):
    states = {"zk1": ServerState.NOT_SERVING, "zk2": ServerState.NOT_SERVING, "zk3": third}
    changes = [change(0, name, LEADING[name], state, quorum=QuorumFinding.NO_LEADER) for name, state in states.items()]
    changes += [change(seconds, name, state, LEADING[name], epoch=5) for name, state in states.items()]
    back = moved(seconds, Cause.CONNECTED, State.LOST, State.CONNECTED)

    story = explain_outage(evidence(*changes, transitions=(SUSPENDED, LOST, back), now=T0 + 400_000))

    assert (story.whose, story.sentence) == (FaultLocation.ELECTION, sentence)
    assert (story.recovery is not None) == (seconds == 300)  # which dates its end


def test_an_election_between_two_probes_is_known_by_the_new_epoch() -> None:
    story = explain_outage(
        evidence(change(2, "zk1", ServerState.FOLLOWER, ServerState.FOLLOWER, epoch=5), transitions=SHORT)
    )
    assert (story.whose, story.sentence) == (FaultLocation.ELECTION, "The ensemble elected a leader.")
    assert story.why == ("Leader elected (epoch 5).",)


def test_a_frozen_leader_that_the_session_was_with_is_an_election() -> None:
    story = explain_outage(
        evidence(
            change(-3, "zk2", ServerState.LEADER, ServerState.SILENT),
            change(4, "zk3", ServerState.FOLLOWER, ServerState.LEADER, epoch=5),
            transitions=(moved(0, Cause.CONNECTION_LOST, State.CONNECTED, State.SUSPENDED, "zk2"), SHORT[1]),
        )
    )
    assert story.whose is FaultLocation.ELECTION
    assert "Leader zk2 didn't respond" in story.sentence
    assert not any("responded to every probe" in reason for reason in story.why)


def test_an_epoch_that_another_server_has_shown_before_is_no_new_election() -> None:
    story = explain_outage(
        evidence(
            change(-12, "zk2", ServerState.LEADER, ServerState.LEADER, epoch=5),
            change(1, "zk1", ServerState.FOLLOWER, ServerState.FOLLOWER, epoch=5),
        )
    )
    assert story.whose is FaultLocation.LINK


@pytest.mark.parametrize(
    "given",
    [
        {"now": T0 + 21_000},
        {"is_probed_often": False},
        {"transitions": (SUSPENDED, replace(LOST, reason="all 2 servers: closed the connection, not serving"), BACK)},
        {"transitions": (SUSPENDED, replace(LOST, reason="reworded", diagnosis=Diagnosis.NOT_SERVING), BACK)},
    ],
    ids=["no full probe since", "probed rarely", "version 1.1 found servers that don't serve", "found in other words"],
)
def test_the_connection_is_blamed_only_with_proof(given: dict[str, object]) -> None:
    story = explain_outage(evidence(**given))  # type: ignore[arg-type]  # a test's shorthand
    assert story.whose is FaultLocation.UNKNOWN
    assert story.sentence.startswith("zkdash can't tell")


def test_a_rolling_restart_s_outage_is_explained_by_the_server_that_was_stopped_then() -> None:
    """From a recording: zk1 restarted 25 s before the outage, the leader zk2 when it began, and zk3 10 s later."""
    restarts = [
        change(-25, "zk1", ServerState.FOLLOWER, ServerState.DOWN),
        change(-18, "zk1", ServerState.DOWN, ServerState.FOLLOWER),
        change(-4, "zk1", ServerState.FOLLOWER, ServerState.FOLLOWER, restarted=True),
        change(1, "zk2", ServerState.LEADER, ServerState.DOWN),
        change(2, "zk1", ServerState.FOLLOWER, ServerState.LEADER, epoch=5),
        change(7, "zk2", ServerState.DOWN, ServerState.FOLLOWER, epoch=5),
        change(10, "zk3", ServerState.FOLLOWER, ServerState.DOWN),
        change(16, "zk3", ServerState.DOWN, ServerState.FOLLOWER, epoch=5),
        change(18, "zk2", ServerState.FOLLOWER, ServerState.FOLLOWER, restarted=True, epoch=5),
        change(19, "zk3", ServerState.FOLLOWER, ServerState.FOLLOWER, restarted=True, epoch=5),
    ]
    for server in LEADING:
        suspended = moved(0, Cause.CONNECTION_LOST, State.CONNECTED, State.SUSPENDED, server)
        story = explain_outage(evidence(*restarts, transitions=(suspended, SHORT[1])))
        assert story.sentence == "Leader zk2 was restarted, and a new leader was elected."
        assert story.why == ("zk2 was restarted.", "zk1 elected leader (epoch 5).")


def test_a_restart_before_the_outage_does_not_explain_it() -> None:
    story = explain_outage(
        evidence(
            change(-25, "zk1", ServerState.FOLLOWER, ServerState.DOWN),
            change(-18, "zk1", ServerState.DOWN, ServerState.FOLLOWER),
            change(-4, "zk1", ServerState.FOLLOWER, ServerState.FOLLOWER, restarted=True),
        )
    )
    assert story.whose is FaultLocation.UNKNOWN
    assert not any("restarted" in reason for reason in story.why)


def test_servers_that_were_down_one_after_the_other_lost_no_quorum() -> None:
    story = explain_outage(
        evidence(
            change(1, "zk1", ServerState.FOLLOWER, ServerState.DOWN),
            change(6, "zk1", ServerState.DOWN, ServerState.FOLLOWER),
            change(12, "zk3", ServerState.FOLLOWER, ServerState.DOWN),
        )
    )
    assert story.whose is FaultLocation.SERVER


def test_sentence_for_a_single_server_is_singular() -> None:
    silent = change(1, "zk1", ServerState.STANDALONE, ServerState.SILENT)
    story = explain_outage(evidence(silent, first={"zk1": ServerState.STANDALONE}, other_clusters={"prod-2": "prod-2"}))
    assert story.sentence == (
        "zkdash lost contact with the only server. It can't tell a network problem from a failure of its host."
    )
    assert story.why == ("1 other cluster wasn't affected.",)


def test_failure_of_the_only_server_is_a_failure_of_the_ensemble() -> None:
    story = explain_outage(
        evidence(change(0, "zk1", ServerState.STANDALONE, ServerState.DOWN), first={"zk1": ServerState.STANDALONE})
    )
    assert (story.whose, story.sentence) == (
        FaultLocation.ENSEMBLE,
        "zk1 refused connections (not running, or blocked by a firewall).",
    )


@pytest.mark.parametrize("removed_s", [-3_600, -2])
def test_a_server_that_was_removed_before_the_outage_is_not_counted(removed_s: float) -> None:
    story = explain_outage(
        evidence(
            change(removed_s, "old", ServerState.STANDALONE, ServerState.NOT_PROBED),
            change(removed_s, "new", None, ServerState.STANDALONE),
            change(0, "new", ServerState.STANDALONE, ServerState.DOWN),
            first={"old": ServerState.STANDALONE},
            first_s=removed_s - 60,
        )
    )
    assert story.sentence == ("new refused connections (not running, or blocked by a firewall).")
    assert [one.server for one in story.servers] == ["new"]


def test_a_server_that_replaces_another_during_the_outage_is_not_counted() -> None:
    story = explain_outage(
        evidence(
            change(0, "old", ServerState.STANDALONE, ServerState.DOWN),
            change(15, "old", ServerState.DOWN, ServerState.NOT_PROBED),
            change(15, "new", None, ServerState.STANDALONE),
            first={"old": ServerState.STANDALONE},
        )
    )
    assert story.sentence == ("old refused connections (not running, or blocked by a firewall).")
    assert [(one.server, one.after) for one in story.servers] == [("old", None)]


@pytest.mark.parametrize(
    ("others", "hit", "whose"),
    [
        ({"a": "a", "b": "b", "c": "c", "d": "d"}, ("a", "b", "c"), FaultLocation.UNREACHABLE),
        ({"a": "a", "b": "b"}, ("a", "b"), FaultLocation.ZKDASH),
        ({"a": "a"}, ("a",), FaultLocation.UNREACHABLE),
        ({"a": "a", "b": "a", "c": "a", "d": "d", "e": "e"}, ("a", "b", "c"), FaultLocation.UNREACHABLE),
        ({"a": "a"}, (), FaultLocation.UNREACHABLE),
        ({}, (), FaultLocation.UNREACHABLE),
    ],
)
def test_zkdash_is_blamed_if_other_clusters_fell_silent_too(
    others: dict[str, str], hit: tuple[str, ...], whose: FaultLocation
) -> None:
    silent = [change(1, server, stand, ServerState.SILENT) for server, stand in LEADING.items()]
    assert explain_outage(evidence(*silent, other_clusters=others, also_affected=hit)).whose is whose


@pytest.mark.parametrize(
    ("was_blind", "restarted", "whose"),
    [
        (True, [], FaultLocation.ZKDASH),
        (True, ["zk1"], FaultLocation.ZKDASH),
        (True, ["zk1", "zk2"], FaultLocation.ENSEMBLE),
        (None, ["zk1", "zk2", "zk3"], FaultLocation.ENSEMBLE),
        (False, [], FaultLocation.UNREACHABLE),
    ],
)
def test_zkdash_is_not_blamed_if_it_was_online_or_a_quorum_restarted(was_blind, restarted, whose):
    silent = [change(1, server, state, ServerState.SILENT) for server, state in LEADING.items()]
    back = [change(21, name, ServerState.SILENT, state, restarted=name in restarted) for name, state in LEADING.items()]
    dark_site = evidence(
        *silent, *back, was_blind=was_blind, other_clusters={"a": "a", "b": "b"}, also_affected=("a", "b")
    )

    assert explain_outage(dark_site).whose is whose


def test_outage_without_probes_has_no_explanation() -> None:
    story = explain_outage(evidence(first={}))
    assert (story.whose, story.servers) == (FaultLocation.UNKNOWN, ())


def test_rejected_credentials_are_not_an_outage() -> None:
    refused = moved(0, Cause.AUTH_FAILED, State.CONNECTED, State.LOST)
    assert explain_outage(evidence(transitions=(refused,))).whose is FaultLocation.CREDENTIALS


def test_an_observer_has_no_vote() -> None:
    first = {**LEADING, "zk4": ServerState.OBSERVER, "zk5": ServerState.OBSERVER, "zk6": ServerState.OBSERVER}
    gone = [change(0, server, ServerState.OBSERVER, ServerState.DOWN) for server in ("zk4", "zk5", "zk6")]
    session = moved(0, Cause.CONNECTION_LOST, State.CONNECTED, State.SUSPENDED, "zk5")
    assert explain_outage(evidence(*gone, first=first, transitions=(session,))).whose is FaultLocation.SERVER


STEPS = st.lists(
    st.builds(
        change,
        st.floats(-100, 100),
        st.sampled_from(["zk1", "zk2", "zk3"]),
        st.none(),
        st.sampled_from(list(ServerState)),
        restarted=st.booleans(),
    ),
    max_size=12,
)


@pytest.mark.slow
@given(STEPS, st.sampled_from([(SUSPENDED,), (SUSPENDED, LOST), (SUSPENDED, LOST, BACK)]), st.booleans())
def test_explanation_claims_only_what_was_observed(
    changes: list[ServerStateChange], transitions: tuple[Event, ...], compared: bool
) -> None:
    seen = Evidence(
        transitions=transitions,
        changes=tuple(sorted(changes, key=lambda change: change.at)),
        other_clusters={"other": "other"} if compared else {},
        now=T0 + 100_000,
        is_probed_often=True,
        servers_with_uptime=frozenset(LEADING),
    )
    story = explain_outage(seen)
    assert story.sentence.endswith(".")
    assert story.whose is FaultLocation.UNKNOWN or any(server.was_reached for server in story.servers)
    if story.whose is FaultLocation.SERVER:
        assert next(server for server in story.servers if server.server == "zk1").has_failed
    if story.whose is FaultLocation.LINK:
        assert all(ServerState.SILENT not in server.during or server.server != "zk1" for server in story.servers)
    for server in story.servers:
        assert server.before is None or server.before in [
            each.now for each in changes if each.server == server.server and each.at <= seen.probes_since
        ]


def test_another_server_that_failed_in_the_same_way_is_still_a_reason() -> None:
    five = LEADING | {"zk4": ServerState.FOLLOWER, "zk5": ServerState.FOLLOWER}
    stops = [change(1, name, ServerState.FOLLOWER, ServerState.DOWN) for name in ("zk1", "zk3")]
    starts = [change(5, name, ServerState.DOWN, ServerState.FOLLOWER, restarted=True) for name in ("zk1", "zk3")]
    story = explain_outage(evidence(*stops, *starts, first=five))
    assert story.sentence == "zk1, which zkdash was connected to, was restarted."
    assert "zk3 was restarted." in story.further_reasons


def fall_silent(*servers: str) -> list[ServerStateChange]:
    return [change(1, server, LEADING[server], ServerState.SILENT) for server in servers]


def test_silence_is_only_claimed_of_servers_that_zkdash_can_reach() -> None:
    story = explain_outage(evidence(*fall_silent("zk1", "zk2"), first=LEADING | {"zk3": ServerState.NOT_REACHABLE}))
    assert story.sentence.startswith("zkdash lost contact with all 2 servers that it could reach.")


@pytest.mark.parametrize(
    ("affected", "reason"),
    [((), "3 other clusters weren't affected."), (("a",), "Within seconds, a disconnected too.")],
)
def test_own_network_is_not_blamed_if_most_clusters_stay_connected(affected: tuple[str, ...], reason: str) -> None:
    others = {name: name for name in "abc"}
    story = explain_outage(evidence(*fall_silent(*LEADING), other_clusters=others, also_affected=affected))
    assert (story.whose, story.why) == (FaultLocation.UNREACHABLE, (reason,))


def test_silent_majority_is_not_called_down() -> None:
    changes = [*fall_silent("zk1", "zk2"), change(2, "zk3", ServerState.FOLLOWER, ServerState.NOT_SERVING)]
    ongoing = explain_outage(evidence(*changes, transitions=(SUSPENDED, LOST)))
    over = explain_outage(evidence(*changes))
    sentence = "zk1 and the leader zk2 stopped responding, which left zk3 without a quorum."
    assert ongoing.sentence == over.sentence == sentence


def test_no_election_is_claimed_without_a_sign_of_it() -> None:
    changes = [change(1, server, state, ServerState.NOT_SERVING) for server, state in LEADING.items()]
    assert explain_outage(evidence(*changes)).sentence == "The ensemble was temporarily without a leader."


def test_new_leader_shows_an_election_without_its_epoch() -> None:
    story = explain_outage(evidence(change(2, "zk3", ServerState.FOLLOWER, ServerState.LEADER, epoch=None)))
    assert (story.whose, story.why) == (FaultLocation.ELECTION, ("zk3 elected leader.",))


def test_connection_is_not_blamed_if_the_leader_was_silent() -> None:
    story = explain_outage(evidence(*fall_silent("zk2")))
    assert story.whose is FaultLocation.UNKNOWN
    assert "zk2 was the leader, so there may have been an election." in story.why


def test_connection_is_not_blamed_if_an_election_would_be_invisible() -> None:
    without_epochs = tuple(replace(one, epoch=None) for one in evidence().changes)
    assert explain_outage(replace(evidence(), changes=without_epochs)).whose is FaultLocation.UNKNOWN


@pytest.mark.parametrize(
    ("third", "subject"),
    [(ServerState.FOLLOWER, "every server"), (ServerState.NOT_REACHABLE, "every server that zkdash can reach")],
)
def test_session_through_another_address_is_compared_with_every_server(third: ServerState, subject: str) -> None:
    transitions = (replace(SUSPENDED, server="relay"), LOST, BACK)
    story = explain_outage(evidence(first=LEADING | {"zk3": third}, transitions=transitions))
    assert story.sentence.startswith(f"The connection to relay dropped, although {subject} responded to every probe")


def test_expiry_after_a_broken_connection_is_explained() -> None:
    story = explain_outage(evidence(transitions=(SUSPENDED, replace(LOST, cause=Cause.SESSION_EXPIRED), BACK)))
    assert story.whose is FaultLocation.LINK
    assert story.why[0].startswith("The session expired because the servers received no heartbeat from zkdash")


def test_unknown_server_of_the_session_is_not_named() -> None:
    story = explain_outage(evidence(transitions=(replace(SUSPENDED, server=None), LOST, BACK), is_probed_often=False))
    assert story.sentence == "zkdash can't tell why it had no connection."
