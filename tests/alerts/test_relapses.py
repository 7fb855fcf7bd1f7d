"""Probes and the session both report a relapse, seconds apart. It's sent and escalated once."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.support.services.past import Story, rule, to
from zkdash.common.events import Severity

NO_LEADER = rule("a", "no-leader", subject="", severity=Severity.CRITICAL)
LEADER = rule("a", "no-leader", subject="", fires=False)
RELAPSE_S = 300


def let_only_no_leader_flap(*routes):
    story = Story(*routes).regain("a")
    for second in (0, 40, 80):
        story.at(second).see(NO_LEADER).at(second + 20).see(LEADER)
    return story.at(RELAPSE_S)


def list_since_relapse(story):
    return [(second - RELAPSE_S, *rest) for second, *rest in story.at(400).told if second >= RELAPSE_S]


@pytest.mark.parametrize("leader_s", [19, 22], ids=["probes first", "session first"])
def test_relapse_that_costs_the_session_is_only_sent_as_a_loss(leader_s):
    team = to(escalate_after_s=100, escalate_to="boss")
    story = let_only_no_leader_flap(team, to("boss", on=frozenset({"none"})))
    story.suspend("a").at(RELAPSE_S + 7).see(NO_LEADER).at(RELAPSE_S + 10).lose("a")
    if leader_s < 20:
        story.at(RELAPSE_S + leader_s).see(LEADER).at(RELAPSE_S + 20).regain("a")
    else:
        story.at(RELAPSE_S + 20).regain("a").at(RELAPSE_S + leader_s).see(LEADER)
    assert list_since_relapse(story) == [(10, "ops", "firing", ["a lost"]), (20, "ops", "resolved", ["a lost"])]


def test_relapse_that_the_session_survives_is_sent_at_once():
    story = let_only_no_leader_flap().see(NO_LEADER)
    assert list_since_relapse(story)[0] == (0, "ops", "flapping", ["a no-leader"])


def test_relapse_that_outlasts_the_reconnect_is_sent_ten_seconds_later():
    story = let_only_no_leader_flap().suspend("a").see(NO_LEADER).at(RELAPSE_S + 4).regain("a")
    assert list_since_relapse(story)[0] == (pytest.approx(15, abs=1), "ops", "flapping", ["a no-leader"])


@pytest.mark.parametrize(("route_type", "message_count"), [("discord", 1), ("webhook", 2)])
def test_chat_gets_a_relapse_and_its_end_once_although_both_rules_flap(route_type, message_count):
    story = Story(to(type=route_type, on=frozenset({"*"}))).regain("a")
    for start in (0, 60, 120, RELAPSE_S):
        story.at(start).see(NO_LEADER).at(start + 4).lose("a").at(start + 20).regain("a").at(start + 24).see(LEADER)
    assert [kind for _, _, kind, _ in list_since_relapse(story)] == ["flapping"] * 2 * message_count


def test_route_that_names_the_rule_does_not_wait_for_the_session():
    story = let_only_no_leader_flap(to(on=frozenset({"no-leader", "CRITICAL", "RECOVERED"})))
    story.suspend("a").see(NO_LEADER)
    assert list_since_relapse(story)[0] == (0, "ops", "flapping", ["a no-leader"])


@pytest.mark.parametrize("has_recovered", [True, False])
def test_relapse_only_counts_as_lasting_once_a_starting_zkdash_has_looked(has_recovered):
    story, starting = Story(), set()
    tracker = story.past.tracker
    tracker._cluster_lookup = replace(tracker._cluster_lookup, is_starting=starting.__contains__)
    for second in (0, 40, 80):
        story.at(second).lose("a").at(second + 20).regain("a")
    story.at(120).lose("a")
    starting.add("a")
    story.at(200)
    starting.clear()
    if has_recovered:
        story.regain("a")

    successors = [each for each in story.at(202).past.incidents.values() if each.follows_flapping]
    assert len(successors) == (0 if has_recovered else 1)
