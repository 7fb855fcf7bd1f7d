"""Why sessions were lost, from facts such as those that real ensembles gave for each fault."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

import pytest

from zkdash.ensemble.server_states import ServerState, ServerStateChange, find_states_at
from zkdash.features.sessions.facts import LossFacts
from zkdash.features.sessions.session import Session
from zkdash.features.sessions.tracker import ANY_LEADER_KEY
from zkdash.features.sessions.verdict import MAX_TIMEOUT_EVIDENCE, Finding, LossKind, LossVerdict, explain_losses

T0 = 1_700_000_000_000
LEADER, FOLLOWER = ServerState.LEADER, ServerState.FOLLOWER
DOWN, SILENT, LOOKING = ServerState.DOWN, ServerState.SILENT, ServerState.NOT_SERVING
CALM = (("zk1", -900, LEADER), ("zk2", -900, FOLLOWER), ("zk3", -900, FOLLOWER))


def at(seconds: float) -> int:
    return T0 + round(seconds * 1000)


def session(
    id: int,
    ended: float | None = None,
    listed: float | None = None,
    *,
    server: str = "zk2",
    address: str = "10.0.3.14",
    opened: float = -600,
    timeout: float = 18,
    heard: float | None = None,
    left: tuple[str, float] | None = None,
    closed: float | None = None,
) -> Session:
    """Return a session that expired at `ended` (s after T0), or is still open, and was last listed at `listed`.

    `left` is the server that it was connected to before, and when it moved.
    """
    return Session(
        id,
        opened_at=at(opened),
        timeout_ms=round(timeout * 1000),
        ended_at=None if ended is None else at(ended),
        has_expired=None if ended is None else True,
        address=address,
        server=server,
        earlier_servers=() if left is None else ((left[0], at(left[1])),),
        first_listed_at=at(opened + 1),
        last_listed_at=None if listed is None else at(listed),
        client_alive_after=None if heard is None else at(heard),
        disconnected_at=None if closed is None else at(closed),
    )


def others(number: int, server: str = "zk2") -> list[Session]:
    return [session(1000 + one, None, 80, server=server, address=f"10.9.{one}.1") for one in range(number)]


def facts(
    sessions: Sequence[Session],
    *states: tuple[str, float, ServerState] | tuple[str, float, ServerState, int],
    now: float = 100,
    tick: float = 2,
    limit: int = 0,
    before: tuple[tuple[str, float, ServerState], ...] = CALM,
) -> LossFacts:
    """Return what is known if servers had these states, and answered on each tick while they were serving."""
    changes = [
        ServerStateChange("prod", name, at(when), None, state, epoch=epoch[0] if epoch else 5)
        for name, when, state, *epoch in sorted((*before, *states), key=lambda state: state[1])
    ]
    answers: dict[str, list[int]] = {change.server: [] for change in changes}
    for when in range(at(-900), at(now) + 1, round(tick * 1000)):
        for server, state in find_states_at(changes, when - 1).items():
            if state.serves:
                answers[server].append(when)
    return LossFacts(list(sessions), changes, at(now), round(tick * 1000), 4000, limit, answers)


def only(given: LossFacts) -> LossVerdict:
    (verdict,) = explain_losses(given)
    return verdict


def test_frozen_client_is_told_from_a_killed_one_by_its_connection() -> None:
    frozen = only(facts([session(1, 50, 49), *others(61)]))
    assert (frozen.kind, frozen.subject) == (LossKind.CLIENT, "10.0.3.14")
    assert frozen.sentence == (
        "10.0.3.14 lost its session: it sent no heartbeat for at least 18 s while its connection stayed open. "
        "Likely cause: client pause or network partition"
    )
    assert "61 other sessions on zk2 weren't affected." in frozen.evidence
    assert not any("new session" in evidence for evidence in frozen.evidence)
    killed = only(facts([session(1, 50, 31)]))
    assert killed.kind is LossKind.CLIENT
    assert "exited without closing it, or didn't reconnect within 18 s" in killed.sentence


def test_frozen_client_was_silent_for_longer_than_its_timeout() -> None:
    """Otherwise, people raise the timeout by a second, and lose the session again."""
    frozen = only(facts([session(1, 50, 49, timeout=4), session(2, None, 95, opened=58, timeout=4)], tick=0.5))
    assert "no heartbeat for at least 4 s" in frozen.sentence
    assert frozen.evidence[0] == "This address opened a new session 12 s after its last heartbeat."


def test_clients_with_different_timeouts_were_silent_for_the_shortest_one() -> None:
    lost = [session(1, 50, 49, timeout=18), session(2, 42, 41, timeout=10)]
    assert "no heartbeat for at least 10 s" in only(facts(lost)).sentence


def test_frozen_and_killed_clients_of_one_address_share_a_true_sentence() -> None:
    assert "it paused, lost connectivity or exited" in only(facts([session(1, 50, 49), session(2, 50.2, 31)])).sentence


def test_evidence_is_about_the_time_of_the_loss() -> None:
    later = [session(number, 90, 89, address=f"10.0.4.{number}") for number in range(2, 9)]
    first = next(
        each
        for each in explain_losses(facts([session(1, 50, 49), *later], now=95))
        if [lost.id for lost in each.sessions] == [1]
    )
    assert "7 other sessions on zk2 weren't affected." in first.evidence


def test_sessions_that_no_server_lists_any_more_are_not_called_unaffected() -> None:
    """Local and read-only sessions end without a transaction."""
    gone, open_until_later = session(2, None, 20), session(3, None, 60)
    evidence = only(facts([session(1, 50, 49), gone, open_until_later], now=125)).evidence
    assert "1 other session on zk2 wasn't affected." in evidence


def test_evidence_counts_sessions_where_they_were_at_the_loss() -> None:
    lost, stayed = session(1, 50, 49), others(3)
    moved = [session(10 + one, None, 95, server="zk3", left=("zk2", 70), address=f"10.8.{one}.1") for one in range(4)]
    came = session(20, None, 95, left=("zk3", 70), address="10.8.9.1")
    assert "7 other sessions on zk2 weren't affected." in only(facts([lost, *stayed, *moved, came])).evidence


def test_sessions_that_leave_a_server_later_did_not_move_because_it_failed() -> None:
    tied, moved = session(1, 50, 31), session(2, None, 95, server="zk3", left=("zk2", 36), address="10.8.0.1")
    later = session(3, None, 95, server="zk1", left=("zk2", 90), address="10.8.0.2")
    evidence = only(facts([tied, moved, later], ("zk2", 32, SILENT), ("zk2", 56, FOLLOWER))).evidence
    assert evidence == ("1 other client failed over to another server in time.",)


def test_clients_with_a_common_address_are_told_apart() -> None:
    neighbour, frozen = session(9, None, 80), [session(1, 50, 49), session(2, 50, 49)]
    single, both = only(facts([frozen[0], neighbour])), only(facts([*frozen, neighbour]))
    assert single.sentence.startswith("A client on 10.0.3.14 lost its session: it sent no heartbeat for at least")
    assert both.sentence.startswith("2 clients on 10.0.3.14 lost their sessions: each sent no heartbeat for at least")
    assert "1 other session from 10.0.3.14 wasn't affected." in single.evidence


@pytest.mark.parametrize(
    ("states", "sentence"),
    [
        ([("zk2", 32, SILENT), ("zk2", 56, FOLLOWER)], "zk2 was unresponsive for 24 s: 3 clients lost their sessions"),
        ([("zk2", 32, DOWN), ("zk2", 60, FOLLOWER)], "zk2 was down for 28 s: 3 clients lost their sessions"),
        ([("zk2", 32, SILENT)], "zk2 was unresponsive: 3 clients lost their sessions"),
    ],
)
def test_server_that_fails_is_to_blame(states: list[tuple[str, float, ServerState]], sentence: str) -> None:
    tied = [session(one, 48 + one / 10, 31) for one in range(3)]
    moved = [session(10 + one, None, 80, server="zk3", left=("zk2", 36)) for one in range(38)]
    verdict = only(facts([*tied, *moved], *states))
    assert (verdict.kind, verdict.subject, verdict.sentence) == (LossKind.SERVER, "zk2", sentence)
    assert verdict.evidence[0].startswith("38 other clients failed over to another server in time.")


def test_paused_leader_costs_the_sessions_of_other_servers() -> None:
    lost = [session(one, 50, 49, server=f"zk{2 + one % 2}", heard=47, address=f"10.0.{one}.1") for one in range(12)]
    verdict = only(facts(lost, ("zk1", 32, SILENT), ("zk1", 51, LEADER)))
    assert (verdict.kind, verdict.subject, len(verdict.sessions)) == (LossKind.SERVER, "zk1", 12)
    assert "It was the leader, and only the leader expires sessions." in verdict.evidence


def test_paused_leader_is_one_reason_for_sessions_with_different_timeouts() -> None:
    lost = [session(one, 91, 89, server="zk2", timeout=timeout) for one, timeout in enumerate((6, 18, 30, 50))]
    later = session(9, 190, 171, server="zk1")
    pauses = ("zk1", 32, SILENT), ("zk1", 90, LEADER), ("zk1", 172, SILENT), ("zk1", 195, LEADER)
    verdicts = explain_losses(facts([*lost, later], *pauses, now=200))
    assert [(one.kind, one.subject, len(one.sessions)) for one in verdicts] == [
        (LossKind.SERVER, "zk1", 4),
        (LossKind.SERVER, "zk1", 1),
    ]


def test_short_failure_of_a_server_costs_no_session() -> None:
    assert only(facts([session(1, 50, 49)], ("zk2", 33, SILENT), ("zk2", 35, FOLLOWER))).kind is LossKind.CLIENT


def test_failure_that_began_after_the_client_fell_silent_is_not_the_cause() -> None:
    assert only(facts([session(1, 50, 42)], ("zk2", 43, SILENT), ("zk2", 70, FOLLOWER))).kind is LossKind.CLIENT


@pytest.mark.parametrize(("looking_at", "kind"), [(52, LossKind.UNKNOWN), (70, LossKind.CLIENT)])
def test_follower_that_soon_misses_its_leader_may_have_cost_the_session(looking_at, kind):
    assert only(facts([session(1, 50, 49)], ("zk2", looking_at, LOOKING), ("zk2", 80, FOLLOWER))).kind is kind


def test_client_that_froze_after_its_server_had_recovered_lost_its_session_by_itself() -> None:
    assert only(facts([session(1, 50, 48)], ("zk2", 20, LOOKING), ("zk2", 30, FOLLOWER))).kind is LossKind.CLIENT


def test_clients_that_return_too_late_after_an_election() -> None:
    election = ("zk1", 20, DOWN), ("zk2", 20, LOOKING), ("zk2", 22, LEADER, 6)
    slow = [session(one, 41, 19, server="zk3") for one in range(4)]
    back = [session(10 + one, None, 80, opened=60, server="zk3") for one in range(4)]
    verdict = only(facts([*slow, *back], *election, now=130))
    assert verdict.kind is LossKind.ELECTION
    assert (
        verdict.sentence == "4 clients lost their sessions, because they didn't reconnect within 18 s after an election"
    )
    gone = only(facts(slow, *election, now=130))  # they never came back
    assert gone.kind is LossKind.CLIENT
    assert "paused, lost connectivity or exited" in gone.sentence, "the election closed their connections, not they"
    assert only(facts(slow, *election, now=45)).kind is LossKind.ELECTION  # they may still come back
    tied = only(facts([session(1, 41, 19, server="zk1")], *election))
    assert (tied.kind, tied.subject) == (LossKind.SERVER, "zk1")


@pytest.mark.parametrize("early", [(), (("zk2", 30, LEADER, 5),)])  # its epoch may be noticed later
def test_frozen_leader_that_continues_after_an_election_costs_the_sessions_of_clients_that_return_to_it(
    early: tuple[tuple[str, float, ServerState, int], ...],
) -> None:
    """It tells them that their sessions have expired. So they open new ones, and the new leader ends the old ones."""
    frozen = *early, ("zk1", 20, SILENT), ("zk1", 32, LEADER), ("zk2", 32, LEADER, 6), ("zk1", 34, FOLLOWER, 6)
    lost = [session(one, 49, 19, server="zk1", address=f"10.0.{one}.1") for one in range(3)]
    back = [session(10 + one, None, 95, opened=32.3, address=f"10.0.{one}.1") for one in range(3)]
    verdict = only(facts([*lost, *back], *frozen))
    assert (verdict.kind, verdict.subject) == (LossKind.SERVER, "zk1")
    assert verdict.sentence == "zk1 was unresponsive for 12 s: 3 clients lost their sessions"
    assert "a new one was elected during the pause" in verdict.evidence[0]


def test_client_that_had_reconnected_after_an_election_lost_its_session_by_itself() -> None:
    election = ("zk1", 20, DOWN), ("zk2", 22, LEADER, 6)
    assert only(facts([session(1, 46, 45, server="zk3")], *election)).kind is LossKind.CLIENT


def test_ensemble_without_a_quorum() -> None:
    stopped = [(name, 20.0, DOWN) for name, *_ in CALM]
    back = ("zk1", 40, FOLLOWER), ("zk2", 40, LEADER, 6), ("zk3", 40, FOLLOWER)
    slow, later = session(1, 60, 19, server="zk3"), session(2, None, 90, opened=75)
    assert only(facts([slow, later], *stopped, *back, now=150)).kind is LossKind.ENSEMBLE


def test_network_is_named_if_all_of_its_clients_fell_silent_together() -> None:
    cut = [session(one, 50 + one / 4, 49, address=f"10.0.2.{one}") for one in range(1, 5)]
    verdict = only(facts([*cut, *others(3)]))
    assert (verdict.kind, verdict.subject) == (LossKind.NETWORK, "10.0.2.0/24")
    assert verdict.sentence.startswith("Clients in 10.0.2.0/24 lost connectivity or paused at the same time: 4 clients")
    spared, closed = session(9, None, 80, address="10.0.2.9"), session(10, 70, 69, address="10.0.2.9")
    closed.has_expired = False
    for other in (spared, closed):
        assert {one.kind for one in explain_losses(facts([*cut, other]))} == {LossKind.CLIENT}


def test_address_without_a_connection_left() -> None:
    full = [session(100 + one, None, 49, server=f"zk{1 + 2 * (one % 2)}") for one in range(16)]
    given = [session(1, 50, 31), *full], ("zk2", 32, DOWN), ("zk2", 60, FOLLOWER)
    assert only(facts(*given, limit=8)).kind is LossKind.LIMIT
    assert only(facts(*given, limit=9)).kind is LossKind.SERVER


def test_client_that_crashes_after_each_start_is_reported_once() -> None:
    loop = [session(one, 18.5 + one / 3, one / 3, opened=one / 3) for one in range(30)]
    verdict = only(facts(loop))
    assert (verdict.kind, len(verdict.sessions)) == (LossKind.CLIENT, 30)
    assert verdict.sentence == "A client on 10.0.3.14 opens a new session every 0.3 s and doesn't close it"
    earlier = [session(100 + one, one / 3 - 481.5, one / 3 - 500, opened=one / 3 - 500) for one in range(30)]
    twice = [(each.sentence, len(each.sessions)) for each in explain_losses(facts([*earlier, *loop]))]
    assert twice == 2 * [(verdict.sentence, 30)], "it wasn't running in between"
    for lost in loop:
        lost.opened_at = None  # without the observer, zkdash doesn't see all of them
    assert only(facts(loop)).sentence == "A client on 10.0.3.14 keeps opening new sessions and doesn't close them"


def test_losses_of_unknown_clients_that_follow_each_other_are_one_entry() -> None:
    unlisted = [
        Session(one, ended_at=at(50 + 3 * one), has_expired=True, ephemeral_paths=("/lock",)) for one in range(9)
    ]
    assert only(facts(unlisted, tick=0.5)).sentence == "9 clients lost their sessions. Cause unknown"


def test_clients_that_were_open_together_do_not_crash_after_each_start() -> None:
    """Clients of one host that have just started lose their sessions at once if their server fails."""
    started = [session(one, 50 + one / 4, 31, opened=20 + one) for one in range(8)]
    verdict = only(facts(started, ("zk2", 32, DOWN), ("zk2", 60, FOLLOWER)))
    assert (verdict.kind, verdict.subject, len(verdict.sessions)) == (LossKind.SERVER, "zk2", 8)


def test_timeout_is_too_short_if_the_client_is_back_each_time() -> None:
    pauses = [session(one, 10 * one, 10 * one - 1, opened=10 * one - 8.5, timeout=2) for one in range(1, 4)]
    verdict = only(facts([*pauses, session(9, None, 80, opened=31.5, timeout=2)], tick=0.5))
    assert (verdict.kind, len(verdict.sessions)) == (LossKind.TIMEOUT, 3)
    assert "it's 2 s, but the client paused for up to 3.5 s" in verdict.sentence


def test_client_that_is_started_again_before_its_session_expires_has_not_paused() -> None:
    restarts = [session(one, 20 * one + 18, 20 * one, opened=20 * one - 10) for one in (0, 0.6)]
    assert {one.kind for one in explain_losses(facts(restarts))} == {LossKind.CLIENT}


def test_job_that_is_killed_and_started_again_has_not_paused() -> None:
    """Its supervisor waits until the session has expired, so it's back about as late as after a pause."""
    killed = [session(one, 30 * one + 10, 30 * one - 8, opened=30 * one - 17) for one in range(3)]
    verdicts = explain_losses(facts([*killed, *others(3)], now=200))
    assert {(one.kind, "exited without closing it" in one.sentence) for one in verdicts} == {(LossKind.CLIENT, True)}


def test_two_sessions_lost_at_once_are_not_repeated_losses() -> None:
    verdict = only(facts([session(1, 50, 49), session(2, 50.1, 49), session(3, None, 80, opened=55)]))
    assert (verdict.kind, len(verdict.sessions)) == (LossKind.CLIENT, 2)


def test_session_that_did_not_expire_is_not_reported() -> None:
    at_once = session(1, 50, opened=49)  # a client that counts its requests from 0 closed it
    ended_by_command = session(2, 50, 49, heard=47)  # JMX: its client had pinged
    local = session(3)  # no transaction says that it was opened or closed
    closed = session(4, 50, 49)
    closed.has_expired = False
    assert explain_losses(facts([at_once, ended_by_command, local, closed])) == []


def test_session_without_any_traces_may_have_been_an_earlier_zkdash() -> None:
    unseen = Session(1, ended_at=at(50), has_expired=True, ephemeral_paths=())
    assert explain_losses(facts([unseen])) == []
    unseen.ephemeral_paths = ("/brokers/ids/4",)
    assert only(facts([unseen])).kind is LossKind.UNKNOWN


def test_nothing_is_blamed_without_facts() -> None:
    """Each of these facts is needed: without it, the same loss would look like the client's fault."""
    unlisted = Session(1, at(-600), 18_000, at(50), has_expired=True)
    assert only(facts([unlisted, *others(5)])).kind is LossKind.UNKNOWN
    assert "addresses are unknown" in only(facts([unlisted])).evidence[0]
    assert only(facts([session(1, 50, 49)], before=())).kind is LossKind.UNKNOWN  # zkdash doesn't probe the servers
    never_reached = [(name, -800.0, ServerState.NOT_REACHABLE) for name, *_ in CALM]
    assert only(facts([session(1, 50, 49)], *never_reached)).kind is LossKind.UNKNOWN


def test_client_is_not_blamed_if_its_server_or_the_leader_may_have_been_frozen() -> None:
    """Probes don't notice every pause, but it shows in the times of the answers."""
    lost = session(1, 50, 44)
    assert only(facts([lost])).kind is LossKind.CLIENT
    for server in ("zk1", "zk2"):
        for since, until in ((33, 46), (33, 200)):  # the second one hasn't answered again yet
            given = facts([lost])
            given.answer_times_by_server[server][:] = [
                when for when in given.answer_times_by_server[server] if not at(since) < when < at(until)
            ]
            assert only(given).kind is LossKind.UNKNOWN
    given = facts([lost])
    given.answer_times_by_server["zk1"][:] = [
        when for when in given.answer_times_by_server["zk1"] if not at(33) < when < at(46)
    ]
    given.answer_times_by_server = {
        **given.answer_times_by_server,
        ANY_LEADER_KEY: [at(38), at(43)],
    }  # its transactions show that it was at work
    assert only(given).kind is LossKind.CLIENT
    later = facts([lost])  # the client should have pinged zk2 before
    later.answer_times_by_server["zk2"][:] = [when for when in later.answer_times_by_server["zk2"] if when < at(41)]
    assert only(later).kind is LossKind.CLIENT


def test_zkdash_that_was_cut_off_does_not_blame_the_servers() -> None:
    cut_off = [(name, 32.0, SILENT) for name, *_ in CALM]
    back = [(name, 60.0, state) for name, _, state in CALM]
    assert only(facts([session(1, 50, 31)], *cut_off, *back)).kind is LossKind.UNKNOWN


def test_only_server_that_freezes_costs_all_of_its_clients_their_sessions() -> None:
    """If only zkdash had been cut off, some would have survived."""
    alone = ("zk2", 32, SILENT), ("zk2", 60, ServerState.STANDALONE)
    before = (("zk2", -900, ServerState.STANDALONE),)
    lost = [session(one, 50, 31, address=f"10.0.{one}.1") for one in range(2)]
    frozen = only(facts(lost, *alone, before=before))
    assert (frozen.kind, frozen.sentence) == (
        LossKind.SERVER,
        "zk2 was unresponsive for 28 s: 2 clients lost their sessions",
    )
    assert only(facts([*lost, *others(1)], *alone, before=before)).kind is LossKind.UNKNOWN


def test_tls_error_is_neither_a_freeze_nor_a_sign_of_health() -> None:
    def explain(*lost: Session) -> LossVerdict:
        given = facts(lost, ("zk2", 32, SILENT), ("zk2", 60, FOLLOWER))
        why_by_state = {SILENT: "TLS failed: certificate has expired"}
        changes = [replace(change, why=why_by_state.get(change.now, "")) for change in given.state_changes]
        return only(replace(given, state_changes=changes))

    assert explain(session(1, 50, 31)).kind is LossKind.UNKNOWN

    left_before = explain(session(1, 46, 27, closed=29))
    assert left_before.kind is LossKind.CLIENT
    assert "zk2 was responsive throughout." not in left_before.evidence


def test_clients_of_a_load_balancer_are_not_blamed_if_a_server_behind_it_may_have_failed() -> None:
    before = (("zk2", -900, ServerState.LOAD_BALANCER),)
    flaps = ("zk2", 36, SILENT), ("zk2", 38, ServerState.LOAD_BALANCER)
    for listed, states, kind in ((49, (), LossKind.CLIENT), (49, flaps, LossKind.UNKNOWN), (31, (), LossKind.UNKNOWN)):
        assert only(facts([session(1, 50, listed), *others(1)], *states, before=before)).kind is kind


def test_client_that_had_gone_before_its_server_failed_lost_its_session_by_itself() -> None:
    gone = session(1, 46, 27, closed=29)
    follower = ("zk2", 32, DOWN), ("zk2", 60, FOLLOWER)
    assert only(facts([gone, *others(3, "zk1")], *follower)).kind is LossKind.CLIENT
    election = ("zk1", 32, DOWN), ("zk3", 34, LEADER, 6), ("zk1", 60, FOLLOWER, 6)
    for server in ("zk1", "zk2"):
        gone = session(1, 53, 27, closed=29, server=server)
        assert only(facts([gone, *others(3, "zk3")], *election, now=56)).kind is LossKind.CLIENT


def test_server_that_fails_again_and_again_is_to_blame_though_it_had_closed_the_connection_before() -> None:
    flaps = ("zk2", 30, DOWN), ("zk2", 33, FOLLOWER), ("zk2", 35, DOWN), ("zk2", 55, FOLLOWER)
    verdict = only(facts([session(1, 48, 29, closed=33.5)], *flaps))
    assert (verdict.kind, verdict.subject) == (LossKind.SERVER, "zk2")


def test_client_that_does_not_return_after_a_short_failure_may_have_ended() -> None:
    assert only(facts([session(1, 50, 31)], ("zk2", 32, DOWN), ("zk2", 42, FOLLOWER))).kind is LossKind.UNKNOWN


def test_nothing_is_known_about_the_time_before_zkdash_was_started() -> None:
    given = facts([session(1, 50, 49)])
    for times in given.answer_times_by_server.values():
        times[:] = [when for when in times if when > at(35)]
    assert only(given).kind is LossKind.UNKNOWN


# Clients as they really behave

STANDALONE = ServerState.STANDALONE


def with_restart(given: LossFacts, server: str) -> LossFacts:
    """Return the facts if the last change of a server's state has shown that it was restarted."""
    last = [change for change in given.state_changes if change.server == server][-1]
    changes = [replace(change, restarted=True) if change is last else change for change in given.state_changes]
    return replace(given, state_changes=changes)


def standalone_restart(*sessions: Session, state: ServerState = DOWN) -> LossFacts:
    """The only server is away from 20 to 26 s, so a timeout of 18 s ends at 44 s."""
    given = facts(sessions, ("zk2", 20, state), ("zk2", 26, STANDALONE), before=(("zk2", -900, STANDALONE),))
    return with_restart(given, "zk2")


@pytest.mark.parametrize("state", [DOWN, SILENT])  # a pod that's gone refuses no connection
def test_client_that_opens_a_new_session_after_a_restart_has_not_crashed(state: ServerState) -> None:
    verdict = only(standalone_restart(session(1, 45, 19, closed=28), session(2, None, 95, opened=27), state=state))
    assert (verdict.kind, verdict.finding) == (LossKind.SERVER, Finding.REPLACED_SESSION)
    assert verdict.sentence == "zk2 took 6 s to restart: 1 client lost its session"
    assert verdict.evidence == ("It opened a new session instead of resuming the old one.",)


def test_restart_is_named_if_the_client_does_not_come_back() -> None:
    verdict = only(standalone_restart(session(1, 45, 19, closed=28)))
    assert (verdict.kind, verdict.finding, verdict.evidence) == (LossKind.SERVER, Finding.RESTARTED_SERVER, ())


def test_client_is_not_blamed_for_a_session_that_has_vanished_in_a_restart() -> None:
    given = facts([session(1, 34, 30, closed=34)], ("zk2", 46, STANDALONE), before=(("zk2", -900, STANDALONE),))
    verdict = only(replace(with_restart(given, "zk2"), start_times_by_server={"zk2": [at(32)]}))
    assert verdict.sentence == "zk2 restarted: 1 client lost its session"


def test_restart_is_not_blamed_for_a_client_that_left_before_or_froze_after_it() -> None:
    assert only(standalone_restart(session(1, 45, 12, closed=16))).kind is LossKind.CLIENT
    assert only(standalone_restart(session(1, 50, 49))).kind is LossKind.CLIENT


def test_restart_that_was_too_short_for_the_probes_is_named() -> None:
    sessions = [session(1, 50, 30, closed=34), session(2, None, 95, opened=33, server="zk3")]
    noticed_late = with_restart(facts(sessions, ("zk2", 46, FOLLOWER)), "zk2")
    verdict = only(replace(noticed_late, start_times_by_server={"zk2": [at(-900), at(32)]}))
    assert verdict.sentence == "zk2 restarted: 1 client lost its session"
    assert only(replace(noticed_late, start_times_by_server={"zk2": [at(-900), at(44)]})).kind is LossKind.CLIENT


@pytest.mark.parametrize(("state", "until"), [(DOWN, 36), (DOWN, 70), (SILENT, 40), (SILENT, 42), (SILENT, 70)])
def test_client_that_leaves_a_failed_follower_with_a_new_session_knows_other_servers(
    state: ServerState, until: int
) -> None:
    sessions = [session(1, 50, 31), session(2, None, 95, opened=38, server="zk3")]
    verdict = only(facts(sessions, ("zk2", 32, state), ("zk2", until, FOLLOWER)))
    assert (verdict.kind, verdict.subject, verdict.finding) == (LossKind.SERVER, "zk2", Finding.REPLACED_SESSION)


def test_client_that_opens_a_new_session_after_an_election_was_not_late() -> None:
    sessions = [session(1, 41, 19, server="zk3"), session(2, None, 95, opened=23, server="zk3")]
    verdict = only(facts(sessions, ("zk1", 20, DOWN), ("zk2", 22, LEADER, 6)))
    assert (verdict.kind, verdict.finding) == (LossKind.ELECTION, Finding.REPLACED_SESSION)
    assert verdict.sentence == "1 client lost its session after an election"


def test_client_that_replaces_its_session_by_itself_is_not_said_to_have_ended() -> None:
    verdict = only(facts([session(1, 50, 31, closed=35), session(2, None, 95, opened=33)]))
    assert verdict.sentence == "10.0.3.14 lost its session: it opened a new session without closing the old one"


def health_check(id: int, *, is_listed: bool) -> Session:
    """Return a session with a timeout of 30 s that was used for a second, as the leader's lists show it."""
    opened = 10 * id
    seen = Session(
        id,
        ended_at=at(opened + 32),
        has_expired=True,
        ephemeral_paths=(),
        absent_from_dump_at=at(opened - 3),
        last_renewed_at=at(opened + 2),
    )
    seen.client_alive_after = seen.absent_from_dump_at
    if not is_listed:
        return seen
    return replace(
        seen,
        timeout_ms=30_000,
        address="127.0.0.1",
        server="zk2",
        first_listed_at=at(opened),
        last_listed_at=at(opened),
    )


def test_short_sessions_that_owned_nothing_are_one_harmless_entry() -> None:
    checks = [health_check(id, is_listed=id % 3 == 0) for id in range(1, 40)]
    verdict = only(facts(checks, now=500))
    assert (verdict.kind, len(verdict.sessions)) == (LossKind.NOT_CLOSED, 39)


@pytest.mark.parametrize(
    "difference",
    [
        {"ephemeral_paths": ("/lock",)},
        {"ephemeral_paths": None},
        {"absent_from_dump_at": at(-60)},
        {"absent_from_dump_at": None},
        {"last_listed_at": at(41)},
    ],
)
def test_session_is_only_harmless_if_it_was_short_owned_nothing_and_had_no_connection(
    difference: dict[str, Any],
) -> None:
    assert only(facts([replace(health_check(1, is_listed=True), **difference)])).kind is LossKind.CLIENT


def test_health_check_is_not_the_return_of_a_client() -> None:
    lost = session(9, 15, -16, address="127.0.0.1", timeout=30)
    assert facts([lost, health_check(1, is_listed=True)]).find_client_return_time(lost) is None


@pytest.mark.parametrize(("longest", "is_named"), [(2000, True), (40_000, False)])
def test_timeout_that_the_server_has_cut_is_named(longest: int, is_named: bool) -> None:
    pauses = [session(one, 10 * one, 10 * one - 1, opened=10 * one - 8.5, timeout=2) for one in range(1, 4)]
    for lost, finding in ((pauses, Finding.LONGEST_TIMEOUT), (pauses[:1], Finding.FROZEN_CLIENT)):
        verdict = only(replace(facts(lost, tick=0.5), max_timeout_ms_by_server={"zk2": longest}))
        assert (MAX_TIMEOUT_EVIDENCE in verdict.evidence) is is_named
        assert verdict.finding is finding or not is_named


@pytest.mark.parametrize(("absent", "back"), [(None, None), (at(-300), None), (at(52), at(56))])
def test_session_that_zkdash_sees_for_the_first_time_may_be_old(absent: int | None, back: int | None) -> None:
    lost = session(1, 50, 49)
    seen = replace(session(2, None, 95, opened=55), opened_at=None, absent_from_dump_at=absent)
    assert facts([lost, seen]).find_client_return_time(lost) == back


def test_new_session_behind_a_shared_address_is_only_a_return_if_it_has_the_same_znode() -> None:
    lost = replace(session(1, 50, 49), ephemeral_paths=("/brokers/ids/4",))
    neighbour = session(2, None, 95)
    new = session(3, None, 95, opened=55)
    assert facts([lost, new]).find_client_return_time(lost) == at(55)
    assert facts([lost, neighbour, new]).find_client_return_time(lost) is None
    assert facts([lost, neighbour, replace(new, ephemeral_paths=lost.ephemeral_paths)]).find_client_return_time(
        lost
    ) == at(55)


def test_new_session_is_the_return_of_only_one_client_with_the_same_timeout() -> None:
    lost = [session(one, 50, 49) for one in range(3)]
    given = facts([*lost, session(8, None, 95, opened=53, timeout=30), session(9, None, 95, opened=55)])
    assert [given.find_client_return_time(one) for one in lost] == [at(55), None, None]


def test_clients_behind_a_shared_address_are_not_blamed_for_an_election() -> None:
    sessions = [session(1, 41, 19, server="zk3"), session(2, None, 120), session(3, None, 120, opened=60)]
    assert only(facts(sessions, ("zk1", 20, DOWN), ("zk2", 22, LEADER, 6), now=130)).kind is LossKind.ELECTION
