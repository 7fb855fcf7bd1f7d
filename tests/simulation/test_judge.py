"""The judge notices it if a right outcome is falsified."""

from __future__ import annotations

import math
from copy import deepcopy
from dataclasses import replace

import pytest

from tests.simulation.judge import grade_story, judge, select_wrong
from tests.simulation.outcome import Finding, Message, Run
from tests.simulation.player import play_and_judge
from tests.simulation.spans import Span
from tests.simulation.stories import LONG_CALM_S, write

IN_FIRST_OUTAGE_S = 70
BETWEEN_OUTAGES_S = 120
IN_SECOND_OUTAGE_S = 260
IN_CALM_S = 500
RECEIVERS = {"script_habits": ("hangs", "busy", "fails", "quick"), "office_minutes": (0, 3), "discord_on": "*"}


@pytest.fixture(scope="module")
def right_outcome():
    outages = ("kill 1", 60, "start 1", 60, "kill 1", 200, "start 1", 80)
    return play_and_judge(write(*outages, "pause_jvms 1", 120, "pause_jvms 0", LONG_CALM_S, voters=1, **RECEIVERS))


@pytest.fixture
def outcome(right_outcome):
    return deepcopy(right_outcome)


def list_broken_rules(outcome):
    """Imprecisions don't count."""
    for entries in (*outcome.messages.values(), *outcome.runs.values(), outcome.alertmanager.posts):
        entries.sort(key=lambda entry: entry.at)
    return {finding.rule for finding in select_wrong(judge(outcome))}


@pytest.mark.parametrize(
    ("route", "kind", "rules"),
    [
        *((route, "resolved", {"missed-recovery", "left-open"}) for route in ("chat", "everything", "hook", "boss")),
        *((route, "firing", {"missed-lost"}) for route in ("chat", "everything", "hook", "restart", "team1")),
        *((route, "firing", {"missed-lost"}) for route in ("guarded", "sms", "discord")),
        *((route, "resolved", {"missed-recovery", "left-open"}) for route in ("sms", "discord")),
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


def test_hook_that_gets_another_type(outcome):
    outcome.hook[-1] = outcome.hook[-1]._replace(type="incidents.flapping")
    assert list_broken_rules(outcome) == {"wrong-type"}


def test_hook_that_gets_two_ensembles_at_once(outcome):
    outcome.setup = replace(outcome.setup, neighbours=1)
    outcome.hook[0].alerts[0]["clusters"].append("billing")
    assert "several-ensembles" in list_broken_rules(outcome)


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


# Wrong or imprecise


@pytest.mark.parametrize(
    ("span", "verdict", "rule"),
    [
        (Span(30, 60), "no-sign", "trouble-denied"),
        (Span(-3600, -60), "no-sign", "gap-denied"),
        (Span(120, 124), "trouble", "trouble-invented"),
        (Span(120, 124), "partly-monitored", "gap-invented"),
    ],
)
def test_wrong_verdict_on_a_range(outcome, span, verdict, rule):
    asked = outcome.retrospects[0]
    outcome.retrospects = [asked._replace(span=span, answer=asked.answer | {"verdict": verdict})]
    assert list_broken_rules(outcome) == {rule}


def list_grades(outcome):
    return {(finding.grade, finding.rule) for finding in judge(outcome)}


@pytest.mark.parametrize(
    ("start_s", "end_s", "grade"),
    [(0, 10, "imprecise"), (0, -10, "imprecise"), (-10, 0, "imprecise"), (0, 25, "wrong"), (25, 0, "wrong")],
)
def test_record_whose_edge_has_moved(outcome, start_s, end_s, grade):
    record = max(outcome.past_by_path[1].records, key=lambda each: each["span"].length)
    record["span"] = Span(record["span"].start + start_s, record["span"].end + end_s)
    assert {each for each, rule in list_grades(outcome) if rule == "outage-misdated"} == {grade}


def test_record_with_a_short_hole_is_wrong(outcome):
    records = outcome.past_by_path[1].records
    longest = max(records, key=lambda each: each["span"].length)
    records.append(longest | {"span": Span(IN_SECOND_OUTAGE_S + 10, longest["span"].end)})
    longest["span"] = Span(longest["span"].start, IN_SECOND_OUTAGE_S)
    assert ("wrong", "outage-misdated") in list_grades(outcome)


def test_second_page_for_an_outage(outcome):
    outcome.pages.append(replace(outcome.pages[1], at=IN_SECOND_OUTAGE_S, key="another"))
    assert "needless-page" in list_broken_rules(outcome)


@pytest.mark.parametrize(
    ("imprecise", "grade"), [((), "right"), ((True,), "imprecise"), ((True, False), "wrong"), ((False,), "wrong")]
)
def test_worst_finding_grades_a_story(imprecise, grade):
    assert grade_story([Finding("rule", 0, "", is_imprecise=each) for each in imprecise]) == grade


# Single alerts


def find_message(outcome, route, rule, kind="firing"):
    return next(each for each in outcome.messages[route] if (each.alerts[0]["rule"], each.data["kind"]) == (rule, kind))


@pytest.mark.parametrize("route", ["restart", "hook", "guarded", "chat"])
def test_warning_at_a_route_that_did_not_ask_for_it(outcome, route):
    warning = find_message(outcome, "everything", "jvm-pauses")
    assert warning.alerts[0]["severity"] == "warning"
    outcome.messages[route].append(warning)
    assert "unwanted-alert" in list_broken_rules(outcome)


@pytest.mark.parametrize(
    ("route", "rule"),
    [("chat", "lost"), ("team1", "lost"), ("everything", "lost"), ("discord", "no-leader"), ("chat", "jvm-pauses")],
)
def test_one_alert_twice(outcome, route, rule):
    message = find_message(outcome, route, rule)
    outcome.messages[route].append(message._replace(at=message.at + 20))
    assert list_broken_rules(outcome) == {"too-many-messages"}


@pytest.mark.parametrize("route", ["chat", "discord"])
def test_chat_that_hears_an_outage_as_no_leader_and_as_lost(outcome, route):
    other_rule = "lost" if route == "discord" else "no-leader"
    outcome.messages[route].append(find_message(outcome, "everything", other_rule))
    assert "too-many-messages" in list_broken_rules(outcome)


@pytest.mark.parametrize("route", ["restart", "hook", "guarded", "sms", "chat", "team1"])
def test_route_that_misses_a_lost_which_others_got(outcome, route):
    del outcome.messages[route][0]
    assert "missed-alert" in list_broken_rules(outcome)


@pytest.mark.parametrize("routes", [["everything"], ["team1"], ["discord"], ["chat", "everything", "team1", "discord"]])
def test_missing_alert_that_is_no_outage(outcome, routes):
    for route in routes:
        outcome.messages[route] = [each for each in outcome.messages[route] if each.alerts[0]["rule"] != "jvm-pauses"]
    assert "missed-alert" in list_broken_rules(outcome)


def test_late_end_of_an_alert_that_is_no_outage(outcome):
    end = find_message(outcome, "chat", "jvm-pauses", "resolved")
    outcome.chat[outcome.chat.index(end)] = end._replace(at=end.at + 60)
    assert list_broken_rules(outcome) == {"left-open"}


def test_alert_that_nothing_explains(outcome):
    find_message(outcome, "chat", "jvm-pauses").alerts[0]["rule"] = "sessions-lost"
    assert "unexplained-alert" in list_broken_rules(outcome)


@pytest.mark.parametrize(("route", "rule"), [("team1", "wrong-team"), ("chat", "unexplained-alert")])
def test_alert_about_another_cluster(outcome, route, rule):
    outcome.setup = replace(outcome.setup, neighbours=1)
    find_message(outcome, route, "jvm-pauses").alerts[0]["clusters"].append("billing")
    assert list_broken_rules(outcome) >= {rule}


@pytest.mark.parametrize(("field", "text"), [("title", "Critical: billing is down"), ("cluster", "billing")])
def test_message_that_names_another_cluster(outcome, field, text):
    outcome.setup = replace(outcome.setup, neighbours=1)
    outcome.hook[0].data[field] = text
    assert list_broken_rules(outcome) == {"wrong-cluster"}


@pytest.mark.parametrize(("route", "rule"), [("discord", "left-open"), ("chat", "needless-run")])
def test_end_of_a_notice_at_the_wrong_chat(outcome, route, rule):
    notice = Message(IN_CALM_S, "test", {"kind": "test", "title": "", "incidents": []})
    outcome.messages[route].append(notice)
    outcome.chat.append(Message(IN_CALM_S + 20, "incidents.resolved", notice.data | {"kind": "resolved"}))
    assert rule in list_broken_rules(outcome)


# Scripts. The guarded one is killed in the first outage. In the second, it exits with 75, with 1, and then with 0.


def add_retry(outcome, run, at, *, is_late=False):
    retry = Run(run.delivery, run.message._replace(at=at, is_late=is_late), ended_at=at + 0.1, exit_code=0)
    outcome.runs["guarded"].append(retry)


def test_script_that_cannot_tell_that_the_outage_is_over(outcome):
    killed = outcome.runs["guarded"][0]
    killed.exit_code = 75
    add_retry(outcome, killed, BETWEEN_OUTAGES_S)
    assert "acts-on-healthy-cluster" in list_broken_rules(outcome)


def test_webhook_that_cannot_tell_that_the_outage_is_over(outcome):
    outcome.messages["restart"][0] = outcome.messages["restart"][0]._replace(at=BETWEEN_OUTAGES_S)
    assert "acts-on-healthy-cluster" in list_broken_rules(outcome)


def test_script_that_leaves_although_the_outage_goes_on(outcome):
    run = outcome.runs["guarded"][0]
    run.message = run.message._replace(is_late=True)
    assert list_broken_rules(outcome) == {"marked-in-outage"}


def test_retry_after_the_outage_of_a_script_that_has_run(outcome):
    add_retry(outcome, outcome.runs["guarded"][0], BETWEEN_OUTAGES_S, is_late=True)
    assert list_broken_rules(outcome) == {"needless-retry"}


def test_retry_of_a_script_that_has_succeeded(outcome):
    add_retry(outcome, outcome.runs["guarded"][-1], IN_SECOND_OUTAGE_S)
    assert list_broken_rules(outcome) == {"needless-retry"}


def test_retry_soon_after_a_kill(outcome):
    add_retry(outcome, outcome.runs["guarded"][0], IN_FIRST_OUTAGE_S)
    assert list_broken_rules(outcome) == {"early-retry"}


@pytest.mark.parametrize("fact", ["muted 1", "stopped"])
def test_retry_during_a_silence_or_just_after_a_start(outcome, fact):
    retry = outcome.runs["guarded"][-1]
    outcome.facts.note(fact, True, retry.at - 2)
    outcome.facts.note(fact, False, retry.at - 1 if fact == "stopped" else retry.at + 2)
    assert "early-retry" in list_broken_rules(outcome)


def test_recovery_that_is_retried_in_the_next_outage(outcome):
    recovery = next(run for run in outcome.runs["sms"] if run.message.data["kind"] == "resolved")
    outcome.runs["sms"].append(Run(recovery.delivery, recovery.message._replace(at=IN_SECOND_OUTAGE_S), exit_code=0))
    assert "all-clear-in-outage" in list_broken_rules(outcome)


def test_retry_of_an_acknowledged_alert(outcome):
    busy = outcome.runs["guarded"][1]
    outcome.acknowledged_at_by_alert[busy.message.alerts[0]["id"]] = busy.at
    assert "early-retry" in list_broken_rules(outcome)


def test_no_retry_during_the_outage(outcome):
    del outcome.runs["guarded"][-1]
    assert list_broken_rules(outcome) == {"missed-retry"}


def test_retry_after_a_known_outage_of_a_script_that_has_not_run(outcome):
    busy = outcome.runs["guarded"][0]
    busy.ended_at, busy.exit_code = min(outcome.facts["down"]).end, 75
    assert not list_broken_rules(outcome)
    add_retry(outcome, busy, BETWEEN_OUTAGES_S, is_late=True)
    assert "needless-retry" in list_broken_rules(outcome)


def test_no_retry_after_the_outage_although_nobody_else_was_reached(outcome):
    outcome.facts.note("refusing", True, 1)
    outcome.facts.note("refusing", False, 130)
    outcome.messages["chat"].clear()
    assert "missed-retry" in list_broken_rules(outcome)


# Mentions, active hours, escalations and causes


def test_outage_that_mentions_nobody(outcome):
    outcome.messages["discord"][0] = outcome.messages["discord"][0]._replace(mentions_people=False)
    assert list_broken_rules(outcome) == {"missed-mention"}


def test_lasting_outage_that_is_only_sent_as_flapping(outcome):
    messages = outcome.messages["discord"]
    messages[2] = messages[2]._replace(mentions_people=False, data=messages[2].data | {"kind": "flapping"})
    assert list_broken_rules(outcome) == {"missed-mention"}


def test_recovery_that_mentions_people(outcome):
    outcome.messages["discord"][1] = outcome.messages["discord"][1]._replace(mentions_people=True)
    assert list_broken_rules(outcome) == {"needless-mention"}


def test_incident_that_stays_open_outside_active_hours(outcome):
    assert outcome.office_pages[-1].closed_at not in outcome.facts["office hours"]
    outcome.office_pages[-1].closed_at = math.inf
    assert list_broken_rules(outcome) == {"closed-late"}


def test_page_outside_active_hours(outcome):
    outcome.office_pages.append(outcome.pages[-1])
    assert list_broken_rules(outcome) == {"page-outside-hours"}


def test_no_page_within_active_hours(outcome):
    del outcome.office_pages[0]
    assert list_broken_rules(outcome) == {"missed-page"}


def test_acknowledgement_of_an_earlier_outage_that_stops_an_escalation(outcome):
    outcome.acknowledged_at_by_alert[0] = IN_FIRST_OUTAGE_S
    outcome.messages["boss"].clear()
    assert list_broken_rules(outcome) == {"missed-escalation"}


def test_long_outage_that_is_called_an_election(outcome):
    outcome.past_by_path[1].records[0]["cause"] = "The ensemble elected a leader."
    assert list_broken_rules(outcome) == {"outage-called-election"}


def test_partition_that_is_blamed_on_a_failed_server(outcome):
    outcome.facts.note("partitioned", True, IN_CALM_S)
    outcome.past_by_path[1].records[0]["span"] = Span(IN_CALM_S, IN_CALM_S + 60)
    assert "partition-misnamed" in list_broken_rules(outcome)
