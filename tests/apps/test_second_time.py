"""Trouble keeps its date while it lasts, and gets a new one when it comes again."""

from __future__ import annotations

from types import SimpleNamespace

from zkdash.apps.coverage import Coverage
from zkdash.apps.lifecycle import History, _follow_presence
from zkdash.apps.members import follow_groups
from zkdash.apps.model import MemberGroup
from zkdash.apps.standing import Presence

ALIVE, DEAD, GONE = Presence.ALIVE, Presence.DEAD, Presence.GONE


def follow_members(*readings):
    """Yield a group's history after readings at the times 0, 1 and so on. Each letter is a member."""
    histories = ()
    for now, members in enumerate(readings):
        group = MemberGroup("broker", tuple(members))
        histories = follow_groups(histories, [group], Coverage(), now=now, is_first=now == 0)
        yield histories[0]


def follow_presence(*readings):
    history = History(places={})
    for now, presence in enumerate(readings):
        history = _follow_presence(history, SimpleNamespace(presence=presence, at=now))
        yield history


def test_second_shortage_has_its_own_date_and_names():
    histories = list(follow_members("abc", "a", "ab", "abd", "bd"))
    assert [each.short_since for each in histories] == [None, 1, 1, None, 4]
    assert [each.joined_at for each in histories] == [0, 0, 2, 0, 0]
    assert histories[-1].departed == ("a",)


def test_each_surplus_has_to_last_by_itself():
    histories = follow_members("ab", "abc", "abc", "ab", "abc", "a", "abc")
    assert [each.surplus_since for each in histories] == [None, 1, 1, None, 4, None, 6]


def test_second_failure_has_its_own_date():
    histories = follow_presence(ALIVE, DEAD, GONE, ALIVE, DEAD)
    assert [each.dead_since for each in histories] == [None, 1, 1, None, 4]


def test_each_loss_of_the_znodes_has_its_own_date():
    histories = follow_presence(ALIVE, GONE, GONE, ALIVE, GONE, DEAD, GONE)
    assert [each.gone_since for each in histories] == [None, 1, 1, None, 4, None, 6]
