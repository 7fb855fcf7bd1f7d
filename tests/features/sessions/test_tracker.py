"""What transactions, `cons` and `dump` tell about sessions. The answers have the format of ZooKeeper 3.5 to 3.9."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.support.builders.ending_sessions import ID, T0, cons, dump, end_unclearly, mntr
from zkdash.features.sessions.loss_log import MAX_ANNOUNCEMENT_DELAY_MS
from zkdash.features.sessions.tracked_ensemble import EXPLANATION_DELAYS_MS
from zkdash.features.sessions.tracker import ANY_LEADER_KEY, SESSION_RETENTION_MS, SessionTracker
from zkdash.zookeeper.admin import CommandAnswer, Transport
from zkdash.zookeeper.observer import Transaction, WriteKind, ZnodeWrite
from zkdash.zookeeper.protocol import OWN_MS


@pytest.mark.parametrize("client", ["/10.0.3.14:45946[1]", "kafka4/10.0.3.14:45946[1]", "10.0.3.14:45946"])
def test_connections_name_a_session_and_show_when_its_client_was_heard(client: str) -> None:
    tracker = SessionTracker()
    for seconds, received in enumerate((4, 5, 5)):
        tracker.add_answers([cons(received, client=client)], T0 + 1000 * seconds)
    session = tracker.session_by_id[ID]
    assert (session.address, session.server, session.timeout_ms) == ("10.0.3.14", "zk2:2181", 6000)
    assert (session.first_listed_at, session.client_alive_after, session.last_listed_at) == (T0, T0, T0 + 2000)
    assert tracker.guess_opening_server(ID + 1) == "zk2:2181"
    tracker.add_answers([cons(1, "zk3:2181")], T0 + 3000)  # its count starts again
    assert (session.earlier_servers, session.server, session.client_alive_after) == (
        (("zk2:2181", T0 + 3000),),
        "zk3:2181",
        T0,
    )


def test_first_transaction_that_closes_a_session_counts() -> None:
    tracker = SessionTracker()
    removed = (ZnodeWrite(WriteKind.DELETE, "/brokers/ids/4", ephemeral=True),)
    expired = Transaction(2, ID, T0 + 20_000, removed, 0, closed_by=0)
    tracker.add_transactions([Transaction(1, ID, T0, (), 0, timeout=6000)], T0 + 500)
    tracker.add_transactions([expired, Transaction(3, ID, T0 + 20_001, (), 0, closed_by=7)], T0 + 20_600)
    session = tracker.session_by_id[ID]
    assert (session.opened_at, session.timeout_ms, session.has_expired) == (T0 + 500, 6000, True)  # by zkdash's clock
    assert (session.ended_at, session.ephemeral_paths) == (T0 + 20_500, ("/brokers/ids/4",))
    assert list(tracker.answer_times_by_server[ANY_LEADER_KEY]) == [T0 + 500, T0 + 20_500, T0 + 20_501]


@pytest.mark.parametrize("ahead", [-60_000, 60_000])
def test_each_leader_has_its_own_clock(ahead: int) -> None:
    tracker = SessionTracker()
    tracker.add_transactions([Transaction(1, 1, T0 + ahead, (), 0, timeout=6000)], T0)
    tracker.add_transactions([Transaction((1 << 32) + 1, 2, T0 + 20_000, (), 0, closed_by=0)], T0 + 20_000)
    assert (tracker.session_by_id[1].opened_at, tracker.session_by_id[2].ended_at) == (T0, T0 + 20_000)


@pytest.mark.parametrize("way", Transport)
def test_leader_shows_silent_expired_and_closed_sessions(way: Transport) -> None:
    frozen, closed = SessionTracker(500), SessionTracker(500)
    for tracker in (frozen, closed):
        tracker.add_answers([cons(4)], T0)
    for second in range(6):
        frozen.add_answers([dump(second, 8, way)], T0)
        closed.add_answers([dump(second, 8 + second // 2, way)], T0)
    assert frozen.silence_ms_by_session_id == {ID: 5000}
    assert closed.silence_ms_by_session_id == {}
    for tracker in (frozen, closed):
        tracker.add_answers([dump(6, None, way)], T0)
        assert tracker.silence_ms_by_session_id == {}
    assert (frozen.session_by_id[ID].has_expired, frozen.session_by_id[ID].ended_at) == (True, T0 + 6000)
    assert frozen.session_by_id[ID].ephemeral_paths == ("/brokers/ids/4",)
    assert closed.session_by_id[ID].has_expired is False


def test_time_that_only_seems_to_move_is_no_sign_of_life() -> None:
    """The leader computes it anew for each answer, so it may be rounded to another second."""
    tracker = SessionTracker()
    tracker.add_answers([cons(4)], T0)
    for second in range(6):
        tracker.add_answers([dump(second, 8 + second % 2)], T0)
    assert tracker.silence_ms_by_session_id == {ID: 5000}


def test_session_expires_though_the_leader_shows_the_time_of_another_clock_meanwhile() -> None:
    """AdminServer may fail for a moment, and a four-letter word shows the time of day instead."""
    tracker = SessionTracker(500)
    tracker.add_answers([cons(4)], T0)
    for second in range(6):
        tracker.add_answers([dump(second, 8, Transport.WORD if second == 4 else Transport.ADMIN)], T0)
    tracker.add_answers([dump(6, None, Transport.ADMIN)], T0)
    assert tracker.session_by_id[ID].has_expired is True


@pytest.mark.parametrize(("reached", "expired"), [(True, True), (False, None), (None, None)])
def test_long_gap_only_proves_a_loss_if_there_was_no_leader(reached: bool | None, expired: bool | None) -> None:
    tracker = SessionTracker(500)
    tracker.add_answers([cons(4)], T0)
    tracker.add_answers([dump(0, 6)], T0)
    if reached is not None:
        tracker.note_no_leader(are_others_serving=True)
        tracker.note_no_leader(are_others_serving=reached)
    for second in (9, 10):
        tracker.add_answers([dump(second, None)], T0)
    assert tracker.session_by_id[ID].has_expired is expired


def test_leader_that_was_frozen_proves_no_loss_until_it_knows_whether_it_still_leads() -> None:
    """Meanwhile, another one may have been elected. The old one notices within a tick, and ends sessions until then."""
    tracker = SessionTracker(500)
    tracker.add_answers([cons(4), dump(0, 6)], T0)
    tracker.note_no_leader(are_others_serving=True)
    tracker.add_answers([dump(12, None)], T0)
    tracker.add_answers([dump(12.4, None)], T0)
    assert tracker.session_by_id[ID].ended_at is None
    tracker.add_answers([replace(dump(13, 19), server="zk3:2181")], T0)
    assert tracker.session_by_id[ID].ended_at is None
    assert tracker.last_loss_noticed_at == 0


def test_session_that_its_client_closes_just_after_the_leader_was_frozen_was_not_lost() -> None:
    tracker = SessionTracker(500)
    tracker.add_answers([cons(4), dump(0, 6)], T0)
    tracker.note_no_leader(are_others_serving=True)
    for second, due in ((9, 15), (9.5, 15), (10.1, None)):
        tracker.add_answers([dump(second, due)], T0)
    assert tracker.session_by_id[ID].ended_at is not None
    assert tracker.session_by_id[ID].has_expired is None


@pytest.mark.parametrize(("total", "expired"), [(8, True), (7, None)])
def test_leader_counts_the_sessions_that_expired_while_zkdash_reached_no_server(
    total: int, expired: bool | None
) -> None:
    """So zkdash knows whether the only server was frozen, or only zkdash was cut off."""
    tracker = SessionTracker(500)
    tracker.add_answers([cons(4), dump(0, 6)], T0)
    tracker.note_expiry_counter("zk1:2181", 7, T0)
    tracker.note_no_leader(are_others_serving=False)
    for second in (12, 14):
        tracker.add_answers([dump(second, None)], T0 + 1000 * second)
        tracker.note_expiry_counter("zk1:2181", 7, T0 + 11_000)  # an old sample
        assert tracker.session_by_id[ID].has_expired is None
    tracker.note_expiry_counter("zk1:2181", total, T0 + 15_000)
    assert tracker.session_by_id[ID].has_expired is expired
    assert tracker.session_by_id[ID].ephemeral_paths == ("/brokers/ids/4",)


@pytest.mark.parametrize(("total", "expired"), [(8, True), (7, None)])
def test_leader_counts_a_session_that_expired_before_it_seemed_silent(total: int, expired: bool | None) -> None:
    tracker = SessionTracker(500)
    tracker.add_answers([cons(4)], T0)
    tracker.session_by_id[ID].timeout_ms = 2000
    tracker.note_expiry_counter("zk1:2181", 7, T0)
    for second, due in ((0, 1), (0.7, 2), (1.4, 2), (2.1, 2), (2.8, None)):
        tracker.add_answers([dump(second, due)], T0)
    tracker.note_expiry_counter("zk1:2181", total, T0 + 15_000)
    assert tracker.session_by_id[ID].has_expired is expired


@pytest.mark.parametrize("way", [Transport.WORD, Transport.ADMIN])
@pytest.mark.parametrize(("total", "expired"), [(9, True), (8, None)])
def test_loss_just_before_the_leader_counted_is_not_counted_again(
    way: Transport, total: int, expired: bool | None
) -> None:
    tracker = SessionTracker(500)
    tracker.note_expiry_counter("zk1:2181", 7, T0)
    end_unclearly(tracker, ID, 0)
    tracker.add_answers([mntr(2.81, 8, way)], T0)
    assert tracker.session_by_id[ID].has_expired
    tracker.note_expiry_counter("zk1:2181", 7, T0)  # the last full probe is still the older one
    end_unclearly(tracker, ID + 1, 3)
    tracker.add_answers([mntr(5.81, total, way)], T0)
    assert tracker.session_by_id[ID + 1].has_expired is expired
    assert not tracker.counter_needed_after


def test_probe_without_the_counter_proves_no_loss() -> None:
    tracker = SessionTracker(500)
    tracker.note_expiry_counter("zk1:2181", float("nan"), T0)
    end_unclearly(tracker, ID, 0)
    tracker.add_answers([mntr(2.81, 500)], T0)
    assert tracker.session_by_id[ID].has_expired is None


def elected(answer: CommandAnswer) -> CommandAnswer:
    """Return the same answer from the next leader."""
    return replace(answer, server="zk3:2181")


def test_session_that_ends_during_an_election_may_have_been_closed() -> None:
    """Its client may have closed it just before the election, or just after it."""
    tracker = SessionTracker(500)
    tracker.add_answers([cons(4), dump(0, 6)], T0)
    tracker.note_no_leader(are_others_serving=True)
    tracker.add_answers([elected(dump(4, None))], T0)
    assert tracker.counter_needed_after == T0 + 4000
    tracker.add_answers([elected(mntr(4.01, 12))], T0)  # it may have ended these when it led before
    assert tracker.session_by_id[ID].has_expired is None
    assert tracker.last_loss_noticed_at == 0


@pytest.mark.parametrize(("total", "expired"), [(13, True), (12, None), (None, True)])
def test_new_leader_counts_the_sessions_whose_clients_did_not_return(total: int | None, expired: bool | None) -> None:
    """A client may return just to close its session. Before ZooKeeper 3.6, there is no counter that would show it."""
    tracker = SessionTracker(500)
    tracker.add_answers([cons(4), dump(0, 6)], T0)
    tracker.note_no_leader(are_others_serving=True)
    tracker.add_answers([elected(dump(4, 10)), elected(mntr(4.01, 12))], T0)
    for second in range(5, 11):
        tracker.add_answers([elected(dump(second, 10 if second < 10 else None))], T0)
    tracker.note_expiry_counter("zk3:2181", float("nan") if total is None else total, T0 + 10_010)
    assert tracker.session_by_id[ID].has_expired is expired


def test_total_from_before_a_restart_refutes_no_loss() -> None:
    tracker = SessionTracker(500)
    tracker.add_answers([cons(4), dump(0, 6), mntr(0.01, 12)], T0)
    tracker.note_no_leader(are_others_serving=False)
    for second in range(4, 12):
        tracker.add_answers([dump(second, 11 if second < 11 else None)], T0)
    tracker.add_answers([mntr(11.01, 1)], T0)
    assert tracker.session_by_id[ID].has_expired is True


def test_total_is_ignored_until_the_sessions_that_a_frozen_leader_has_ended_are_known() -> None:
    tracker = SessionTracker(500)
    tracker.add_answers([cons(4), dump(0, 6)], T0)
    tracker.note_expiry_counter("zk1:2181", 7, T0)
    tracker.note_no_leader(are_others_serving=False)
    tracker.add_answers([dump(12, None)], T0)
    tracker.note_expiry_counter("zk1:2181", 8, T0 + 12_500)
    tracker.add_answers([dump(14, None), mntr(14.01, 8)], T0)
    assert tracker.session_by_id[ID].has_expired is True


def test_session_that_is_open_after_all_was_not_lost() -> None:
    tracker = SessionTracker(500)
    tracker.add_answers([cons(4)], T0)
    for second in range(6):
        tracker.add_answers([dump(second, 8)], T0)
    tracker.add_answers([dump(6, None)], T0)
    assert tracker.session_by_id[ID].has_expired
    tracker.add_answers([replace(dump(8, 14), server="zk3:2181")], T0)
    session = tracker.session_by_id[ID]
    assert (session.has_expired, session.ended_at, session.ephemeral_paths) == (None, None, None)
    assert tracker.last_loss_noticed_at == T0 + 8000  # so losses are explained again
    tracker.add_transactions([Transaction(1, ID, T0 + 9000, (), 0, closed_by=0)], T0 + 9000)
    tracker.add_answers([dump(10, 14)], T0)
    assert tracker.session_by_id[ID].has_expired  # a transaction proves it


@pytest.mark.parametrize(("listed_until", "expired"), [(1, True), (6, None)])
def test_long_gap_hides_no_loss_of_a_client_without_a_connection(listed_until: int, expired: bool | None) -> None:
    tracker = SessionTracker(500)
    for second in range(7):
        tracker.add_answers([cons(4) if second <= listed_until else replace(cons(4), body=b"\n\n")], T0 + 1000 * second)
        tracker.add_answers([dump(second, 8 + second)], T0 + 1000 * second)
    tracker.add_answers([dump(9.1, None)], T0 + 9100)
    assert tracker.session_by_id[ID].has_expired is expired


@pytest.mark.parametrize(("reconnected", "expired"), [(False, True), (True, False)])
def test_new_leader_starts_the_time_again_though_the_client_is_gone(reconnected: bool, expired: bool) -> None:
    tracker = SessionTracker(500)
    tracker.add_answers([cons(4), dump(0, 6)], T0)
    for second in (3, 4):
        listed = [cons(5, "zk3:2181")] if reconnected else []
        tracker.add_answers([*listed, replace(dump(second, 10), server="zk3:2181")], T0 + 1000 * second)
    tracker.add_answers([replace(dump(9, None), server="zk3:2181")] if not reconnected else [], T0 + 9000)
    tracker.add_answers([replace(dump(5, None), server="zk3:2181")] if reconnected else [], T0 + 5000)
    assert tracker.session_by_id[ID].has_expired is expired


def test_connection_from_before_an_election_does_not_show_that_a_client_is_back() -> None:
    """Followers keep connections for a while after their leader has frozen."""
    tracker = SessionTracker()
    tracker.add_answers([cons(4), dump(0, 6)], T0)
    tracker.add_answers([cons(4)], T0 + 5000)
    tracker.note_no_leader(are_others_serving=True, at=T0 + 8000)
    for second, due in ((9, 15), (12.4, 15), (15, None)):
        tracker.add_answers([replace(dump(second, due), server="zk3:2181")], T0 + round(1000 * second))
    assert tracker.session_by_id[ID].has_expired


def test_transaction_corrects_what_the_leader_seemed_to_show() -> None:
    tracker = SessionTracker(500)
    tracker.add_answers([cons(4)], T0)
    for second in range(6):
        tracker.add_answers([dump(second, 8)], T0)
    tracker.add_answers([dump(6, None)], T0)
    tracker.add_transactions([Transaction(1, ID, T0 + 5900, None, 0, closed_by=9)], T0 + 6100)
    assert tracker.session_by_id[ID].has_expired is False


def test_connections_that_have_not_changed_count_as_listed() -> None:
    tracker = SessionTracker()
    tracker.add_answers([cons(4), cons(4, "zk3:2181")], T0)  # it has moved
    tracker.note_unchanged_connections({"zk2:2181": T0 + 5000, "zk3:2181": T0 + 5000})
    assert tracker.session_by_id[ID].last_listed_at == T0 + 5000
    tracker.note_unchanged_connections({"zk3:2181": T0 + 4000})  # an old sample
    assert tracker.session_by_id[ID].last_listed_at == T0 + 5000
    tracker.add_answers([cons(9, "zk3:2181")], T0 + 9000)
    assert tracker.session_by_id[ID].client_alive_after is None  # nobody knows when it received these


@pytest.mark.parametrize(("is_replaced", "last_listed_at"), [(True, T0), (False, T0 + 5000)])
def test_equal_count_proves_nothing_if_another_connection_has_taken_the_place(is_replaced, last_listed_at):
    tracker = SessionTracker()
    tracker.add_answers([cons(4)], T0)
    tracker.note_unchanged_connections({"zk2:2181": T0 + 5000})

    with_other_session = cons(1).body.replace(f"{ID:x}".encode(), f"{ID + 1:x}".encode())
    body = with_other_session if is_replaced else with_other_session.partition(b"\n")[2]
    tracker.add_answers([replace(cons(1), body=body)], T0 + 6000)

    session = tracker.session_by_id[ID]
    assert (session.last_listed_at, session.disconnected_at) == (last_listed_at, T0 + 6000)


def test_leader_knows_when_the_client_of_an_ended_session_was_alive() -> None:
    tracker = SessionTracker(500)
    tracker.add_answers([cons(4)], T0)
    for second in range(4):
        tracker.add_answers([dump(second, 8 + second)], T0)
    tracker.add_transactions(
        [Transaction(1, ID, T0 + 3500, None, 0, closed_by=0)], T0 + 3600
    )  # an administrator ended it
    assert tracker.session_by_id[ID].client_alive_after == T0 + 2000


def test_sessions_of_any_zkdash_are_not_those_of_clients() -> None:
    """Their timeouts show it, also if another process opened them."""
    tracker = SessionTracker()
    assert tracker.list_timeouts_ms() == [10_000]
    own = cons(4)
    tracker.add_answers([replace(own, body=own.body.replace(b"to=6000", b"to=4003"))], T0)
    tracker.add_transactions([Transaction(1, ID, T0, (), 0, timeout=4003)], T0)
    assert (tracker.session_by_id, tracker.list_timeouts_ms()) == ({}, [4003])
    tracker.add_answers([cons(4)], T0)
    assert tracker.list_timeouts_ms() == [6000]


@pytest.mark.parametrize("is_observer", [False, True])
def test_zkdash_that_is_killed_is_no_client_that_has_lost_its_session(is_observer: bool) -> None:
    tracker, own = SessionTracker(500), cons(4)
    tracker.add_answers([replace(own, body=own.body.replace(b"to=6000", b"to=6003"))], T0)
    for second in range(10):
        tracker.add_answers([dump(second, 8 + min(second, 4))], T0 + 1000 * second)
    if is_observer:
        tracker.add_transactions([Transaction(1, ID, T0 + 10_000, (), 0, closed_by=0)], T0 + 10_000)
    tracker.add_answers([dump(11, None)], T0 + 11_000)
    assert (tracker.session_by_id, tracker.last_loss_noticed_at) == ({}, 0)


def test_ended_sessions_are_forgotten() -> None:
    tracker = SessionTracker()
    tracker.add_answers([cons(4)], T0)
    tracker.add_answers([dump(0, 6)], T0)
    tracker.add_answers([], T0 + 2 * SESSION_RETENTION_MS)
    assert ID in tracker.session_by_id  # the leader still knows it
    tracker.add_answers([dump(1, None)], T0)
    tracker.add_answers([], T0 + 3 * SESSION_RETENTION_MS)
    assert tracker.session_by_id == {}


def test_closed_session_still_proves_that_its_client_was_back_when_a_loss_is_explained_again() -> None:
    tracker = SessionTracker()
    tracker.add_transactions(
        [Transaction(1, ID, T0, (), 0, timeout=6000), Transaction(2, ID, T0 + 9000, (), 0, closed_by=3)], T0 + 9000
    )
    tracker.add_answers([], T0 + EXPLANATION_DELAYS_MS[-1] + MAX_ANNOUNCEMENT_DELAY_MS)
    assert ID in tracker.session_by_id
    tracker.add_answers([], T0 + 2 * (EXPLANATION_DELAYS_MS[-1] + MAX_ANNOUNCEMENT_DELAY_MS))
    assert tracker.session_by_id == {}


def test_lost_session_is_noticed_though_no_server_had_listed_it() -> None:
    tracker = SessionTracker(500)
    other = cons(4)
    tracker.add_answers([replace(other, body=other.body.replace(f"{ID:x}".encode(), b"5"))], T0)
    for second in range(6):
        tracker.add_answers([dump(second, 8)], T0)
    tracker.add_answers([dump(6, None)], T0)
    assert (tracker.session_by_id[ID].has_expired, tracker.session_by_id[ID].address) == (True, "")


def test_connection_that_a_server_no_longer_lists_was_closed() -> None:
    tracker = SessionTracker()
    nobody = replace(cons(4), body=b" /127.0.0.1:45948[0](queued=0,recved=1,sent=0)\n\n")
    tracker.add_answers([cons(4)], T0)
    stopping = replace(cons(4), body=b" /10.0.9.9:45946[1](queued=0,recv")  # it only lists some connections
    for second, answer, closed in (
        (1, cons(5), None),
        (2, stopping, None),
        (3, nobody, T0 + 3000),
    ):
        tracker.add_answers([answer], T0 + 1000 * second)
        assert tracker.session_by_id[ID].disconnected_at == closed
    tracker.add_answers([nobody], T0 + 4000)
    assert tracker.session_by_id[ID].disconnected_at == T0 + 3000
    tracker.add_answers([cons(4, "zk3:2181")], T0 + 5000)
    assert tracker.session_by_id[ID].disconnected_at is None


@pytest.mark.parametrize(("total", "expired"), [(9, True), (8, None)])
def test_known_losses_do_not_show_how_other_sessions_have_ended(total: int, expired: bool | None) -> None:
    tracker = SessionTracker(500)
    tracker.add_answers([cons(4), dump(0, 6)], T0)
    tracker.note_expiry_counter("zk1:2181", 7, T0)
    tracker.add_transactions([Transaction(1, 7, T0 + 9000, (), 0, closed_by=0)], T0 + 9000)
    tracker.note_no_leader(are_others_serving=False)
    for second in (12, 14):
        tracker.add_answers([dump(second, None)], T0 + 1000 * second)
    tracker.note_expiry_counter("zk1:2181", total, T0 + 15_000)
    assert tracker.session_by_id[ID].has_expired is expired


@pytest.mark.parametrize(("due_in", "expired"), [(-1, True), (9, False)])
@pytest.mark.parametrize("hour", [12, 0])
def test_session_that_no_server_lists_was_closed_if_it_was_not_due(due_in: int, expired: bool, hour: int) -> None:
    """Its timeout isn't known, so its client may ping less often than the others."""
    tracker, start = SessionTracker(), 3600 * hour - 6
    tracker.add_answers([cons(4)], T0)
    for second in range(0, 15, 2):
        times = {start + second + 6: ID} | ({start + 12 + due_in: 7} if second < 12 else {})
        lines = (
            f"1 expire at Tue Nov 14 {due // 3600 % 24:02}:{due // 60 % 60:02}:{due % 60:02} UTC 2023:\n\t0x{id:x}\n"
            for due, id in times.items()
        )
        tracker.add_answers([replace(dump(second, None), body="".join(lines).encode())], T0 + 1000 * second)
    assert bool(tracker.session_by_id[7].has_expired) is expired


def test_only_the_leaders_lists_show_that_a_session_is_new() -> None:
    old, new = SessionTracker(), SessionTracker()
    old.add_answers([dump(0, 6)], T0)
    new.add_answers([dump(0, None)], T0)
    for tracker in (old, new):
        tracker.add_answers([cons(4), dump(2, 8)], T0 + 2000)
    assert (old.session_by_id[ID].earliest_opened_at, new.session_by_id[ID].earliest_opened_at) == (None, T0)


@pytest.mark.parametrize(("owns_a_znode", "silent"), [(True, {ID: 4000}), (False, {})])
def test_session_that_was_left_at_once_only_counts_as_silent_if_it_owns_a_znode(
    owns_a_znode: bool, silent: dict[int, int]
) -> None:
    tracker = SessionTracker(500)
    tracker.add_answers([dump(0, None)], T0)
    tracker.add_answers([cons(4)], T0 + 1000)
    for second in range(1, 6):
        answer = dump(second, 8)
        if not owns_a_znode:
            answer = replace(answer, body=answer.body.replace(b"\t/brokers/ids/4\n", b""))
        tracker.add_answers([replace(cons(4), body=b"\n\n"), answer], T0 + 1000 * second + 1)
    assert tracker.silence_ms_by_session_id == silent


@pytest.mark.parametrize(
    ("due", "expired_total", "missed_count", "has_expired"),
    [
        pytest.param(58, 7, 0, None, id="nothing happened"),
        pytest.param(58, 19, 12, None, id="opened and expired in between"),
        pytest.param(None, 8, 0, True, id="a known session expired"),
        pytest.param(None, 10, 2, True, id="a known one and two others"),
        pytest.param(None, 7, 0, None, id="a known session was closed"),
        pytest.param(58, 2, None, None, id="the leader has restarted"),
        pytest.param(58, None, None, None, id="no counter"),
    ],
)
def test_counter_shows_what_expired_between_rare_dumps(due, expired_total, missed_count, has_expired):
    tracker = SessionTracker()
    tracker.add_answers([cons(4), dump(0, 6), mntr(0.1, 7)], T0)

    tracker.add_answers([dump(50, due)], T0)
    assert tracker.needs_counter_reading
    if expired_total is not None:
        tracker.add_answers([mntr(50.1, expired_total)], T0)

    assert tracker.take_long_gap() == (T0, T0 + 50_000, missed_count)
    assert tracker.session_by_id[ID].has_expired is has_expired
    assert tracker.take_long_gap() is None


def test_usual_pace_and_elections_are_no_long_gaps():
    tracker = SessionTracker()
    tracker.add_answers([cons(4), dump(0, 6), dump(5, 11)], T0)
    tracker.note_no_leader(are_others_serving=False, at=T0 + 7000)
    tracker.add_answers([replace(dump(30, 36), server="zk3:2181")], T0)

    assert tracker.take_long_gap() is None


def test_own_session_that_expires_in_a_long_gap_is_not_a_missed_one():
    tracker = SessionTracker()
    own = replace(cons(4), body=cons(4).body.replace(b"to=6000", f"to={6000 + OWN_MS}".encode()))
    with_closed_session = dump(0, 6).body.replace(b"\t0x5\n", b"\t0x5\n\t0x6\n")
    tracker.add_answers([own, replace(dump(0, 6), body=with_closed_session), mntr(0.1, 7)], T0)

    tracker.add_answers([dump(50, None), mntr(50.1, 8)], T0)

    assert tracker.take_long_gap().missed_count == 0


def test_failed_dump_does_not_hide_the_long_gap_before_it():
    tracker = SessionTracker()
    tracker.add_answers([cons(4), dump(0, 6), mntr(0.1, 7)], T0)
    tracker.note_no_leader(are_others_serving=False, at=T0 + 20_000)

    tracker.add_answers([dump(23, 29), dump(45, 51), mntr(45.1, 19)], T0)

    assert tracker.take_long_gap() == (T0, T0 + 45_000, 12)


@pytest.mark.parametrize(("expired_total", "has_expired"), [(8, True), (7, None)])
def test_counter_decides_about_a_session_that_slower_dumps_have_shown_late(expired_total, has_expired):
    """Dumps only speed up once its short timeout is known. By then, most of its silence has passed unseen."""
    tracker = SessionTracker(200)
    tracker.add_answers([dump(0, None), mntr(0.1, 7)], T0)
    tracker.add_answers([cons(4), dump(4, 6), dump(5, 6), dump(6, 6), dump(7, None)], T0)
    tracker.add_answers([mntr(7.1, expired_total)], T0)

    assert tracker.session_by_id[ID].has_expired is has_expired
