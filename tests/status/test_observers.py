"""Observers have no part in the cause of an outage."""

from dataclasses import replace
from itertools import product

import pytest

from tests.support.builders.stories import LEADING, change, evidence
from zkdash.ensemble.server_states import ServerState
from zkdash.status.story import explain_outage

OBSERVER, FOLLOWER, DOWN = ServerState.OBSERVER, ServerState.FOLLOWER, ServerState.DOWN


@pytest.mark.parametrize("was_blind", [False, True])
@pytest.mark.parametrize(("was", "current_observers"), [(OBSERVER, ()), (None, ("zk4",))], ids=["seen", "only listed"])
def test_observer_that_was_down_throughout_changes_no_cause(was, current_observers, was_blind):
    def conclude(facts):
        story = explain_outage(facts)
        return story.whose, story.sentence, story.proven_outage

    for states in product((None, DOWN, ServerState.NOT_SERVING, ServerState.SILENT), repeat=3):
        failures = [change(1, name, LEADING[name], now) for name, now in zip(LEADING, states, strict=True) if now]
        without = evidence(*failures, was_blind=was_blind)
        changes = (change(-3600, "zk4", was, DOWN), *without.changes)
        with_observer = replace(without, changes=changes, current_observers=frozenset(current_observers))
        if set(states) == {ServerState.SILENT}:
            continue  # the observer's refusals show that zkdash's own network works
        assert conclude(with_observer) == conclude(without), states


@pytest.mark.parametrize(("before", "after", "is_voter"), [(FOLLOWER, OBSERVER, True), (OBSERVER, FOLLOWER, False)])
def test_later_reconfig_does_not_change_who_voted(before, after, is_voter):
    changes = (change(1, "zk4", before, DOWN), change(40, "zk4", DOWN, after))
    current_observers = frozenset({"zk4"} if after is OBSERVER else ())
    story = explain_outage(evidence(*changes, first=LEADING | {"zk4": before}, current_observers=current_observers))
    assert story.servers[-1].is_voter is is_voter
