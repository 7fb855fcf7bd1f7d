"""The judge notices it if a right outcome is falsified."""

from __future__ import annotations

from copy import deepcopy

import pytest

from tests.simulation.judge import judge
from tests.simulation.outcome import Message
from tests.simulation.player import play_and_judge
from tests.simulation.stories import LONG_CALM_S, write

IN_FIRST_OUTAGE_S = 70
IN_SECOND_OUTAGE_S = 260
IN_CALM_S = 500


@pytest.fixture(scope="module")
def right_outcome():
    outages = ("kill 1", 60, "start 1", 60, "kill 1", 200, "start 1", 80)
    return play_and_judge(write(*outages, "pause_jvms 1", 120, "pause_jvms 0", LONG_CALM_S, voters=1))


@pytest.fixture
def outcome(right_outcome):
    return deepcopy(right_outcome)


def list_broken_rules(outcome):
    for entries in (*outcome.messages.values(), outcome.alertmanager.posts):
        entries.sort(key=lambda entry: entry.at)
    return {finding.rule for finding in judge(outcome)}


@pytest.mark.parametrize(
    ("route", "kind", "rules"),
    [
        *((route, "resolved", {"missed-recovery", "left-open"}) for route in ("chat", "everything", "hook", "boss")),
        *((route, "firing", {"missed-lost"}) for route in ("chat", "everything", "hook", "restart", "team1")),
        ("resume", "resolved", {"missed-recovery"}),
        ("boss", "escalation", {"missed-escalation"}),
    ],
)
def test_missing_messages(outcome, route, kind, rules):
    outcome.messages[route] = [message for message in outcome.messages[route] if message.data["kind"] != kind]
    assert rules <= list_broken_rules(outcome)


@pytest.mark.parametrize("route", ["chat", "everything", "hook", "restart", "resume", "team1", "boss"])
def test_every_message_twice(outcome, route):
    outcome.messages[route] *= 2
    assert "too-many-messages" in list_broken_rules(outcome)


@pytest.mark.parametrize(
    ("route", "message_type", "at", "rule"),
    [
        ("chat", "cluster.recovered", IN_SECOND_OUTAGE_S, "all-clear-in-outage"),
        ("resume", "cluster.recovered", IN_SECOND_OUTAGE_S, "all-clear-in-outage"),
        ("chat", "cluster.lost", IN_CALM_S, "needless-lost"),
        ("restart", "cluster.lost", IN_CALM_S, "needless-lost"),
        ("boss", "cluster.lost", IN_FIRST_OUTAGE_S, "early-escalation"),
    ],
)
def test_message_at_the_wrong_time(outcome, route, message_type, at, rule):
    messages = outcome.messages[route]
    index = [message.type for message in messages].index(message_type)
    messages[index] = messages[index]._replace(at=at)
    assert rule in list_broken_rules(outcome)


def test_script_that_runs_for_a_recovery(outcome):
    outcome.messages["restart"].append(outcome.hook[-1])
    assert "needless-run" in list_broken_rules(outcome)


def test_script_that_runs_for_a_notice(outcome):
    outcome.messages["restart"].append(Message(IN_CALM_S, "test", {"kind": "test", "title": "", "incidents": []}))
    assert "needless-run" in list_broken_rules(outcome)


@pytest.mark.parametrize(("fact", "rule"), [("muted 1", "sent-while-muted"), ("discovery failing", "missed-notice")])
def test_fact_that_was_ignored(outcome, fact, rule):
    outcome.facts.note(fact, True, 1)
    assert rule in list_broken_rules(outcome)


def test_duration_that_no_record_has(outcome):
    outcome.chat[1].data["text"] = "The outage of orders lasted 53 s, from 02:00:32 to 02:01:25 UTC."
    assert list_broken_rules(outcome) == {"durations-differ"}


def test_healthy_while_a_paged_alert_is_firing(outcome):
    for _at, _path, status in (each for each in outcome.statuses if each.at in outcome.facts["pausing"]):
        status["level"] = "ok"
    assert list_broken_rules(outcome) == {"wrong-status"}


def test_second_outage_with_the_labels_of_the_first(outcome):
    posts = outcome.alertmanager.posts
    posts[:] = [post for post in posts if post.at not in outcome.facts["down"] or post.ends_at > post.at]
    for post in posts:
        post.labels.pop("zkdash_recurrence", None)
    assert list_broken_rules(outcome) == {"missed-at-alertmanager"}


def test_old_end_that_resolves_the_new_outage(outcome):
    newest = [post for post in outcome.alertmanager.posts if post.at < IN_SECOND_OUTAGE_S][-1]
    outcome.alertmanager.posts.append(newest._replace(at=IN_SECOND_OUTAGE_S, ends_at=IN_FIRST_OUTAGE_S))
    assert list_broken_rules(outcome) == {"closed-early-at-alertmanager"}


def test_alertmanager_that_gets_no_ends(outcome):
    outcome.alertmanager.posts = [post for post in outcome.alertmanager.posts if post.ends_at > post.at]
    assert "closed-late-at-alertmanager" in list_broken_rules(outcome)
