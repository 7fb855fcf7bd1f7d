"""What chats, scripts and Alertmanager get. Besides what each test checks, the judge applies all of its rules."""

from __future__ import annotations

import re

import pytest

from tests.simulation.player import play, play_and_judge
from tests.simulation.stories import write

OUTAGE = ("kill 1", 20, "start 1", 20)
STANDALONE = {"voters": 1, "words": ("srvr",)}


def list_types(outcome, route):
    return [message.type for message in outcome.messages[route]]


@pytest.mark.gate
def test_recovery_says_what_is_still_down_and_only_people_wait_for_that():
    outcome = play_and_judge(write("freeze 1 2", 30, "kill 1", "start 2", 15))
    chat, hook = outcome.chat[-1], outcome.hook[-1]
    (record,) = [each for each in outcome.past_by_path[1].records if each["kind"] == "downtime"]

    assert chat.type == hook.type == "cluster.recovered"
    assert f"The outage of orders lasted {int(record['span'].length)} s" in chat.data["text"]
    assert "127.0.0.11:2181 is refusing connections" in chat.data["text"]
    assert hook.data["text"].startswith("orders was unreachable for")
    assert chat.data["lasted_ms"] == hook.data["lasted_ms"] < 1000 * (record["span"].length - 3)
    assert hook.at == pytest.approx(outcome.pages[-1].closed_at, abs=0.5)
    assert hook.at < chat.at < hook.at + 5


def test_recovery_names_a_server_that_is_still_frozen():
    outcome = play_and_judge(write("freeze 1 2 3", 15, "start 1", 20, "start 2", 15, paths=2))
    assert "127.0.0.13:2181 isn't responding" in outcome.chat[-1].data["text"]


def test_recovery_names_a_server_that_was_frozen_when_zkdash_started():
    outcome = play_and_judge(write("freeze 1 2", 25, "restart 2", 21, "start 2", 15))
    assert "127.0.0.11:2181 isn't responding" in outcome.chat[-1].data["text"]


@pytest.mark.parametrize("restart", [(), ("restart 2", 15)])
def test_followers_of_a_frozen_majority_prove_no_quorum_when_a_cut_ends(restart):
    outcome = play(write("cut refuse", 20, *restart, "mend", "freeze 1 3 5", 20, voters=5))
    assert {message.data["kind"] for message in outcome.messages["everything"]} == {"firing"}


@pytest.mark.gate
def test_failing_discovery_runs_no_script():
    outcome = play_and_judge(write("fail_discovery 45", 55, has_discovery=True, **STANDALONE))
    assert {route for route, messages in outcome.messages.items() if messages} == {"chat", "everything"}


def test_pauses_that_outlast_a_maintenance_page_and_show_in_the_status():
    outcome = play_and_judge(write("maintain 100", "pause_jvms 1", 510, voters=1))
    assert len(outcome.pages) == 1
    assert outcome.statuses[-1].status["level"] == "critical"


def test_maintenance_does_not_excuse_pauses_that_have_paged_before_it():
    outcome = play_and_judge(write("pause_jvms 1", 330, "maintain 10", 60, voters=1))
    assert outcome.pages[0].at < min(outcome.facts["planned 1"]).start
    assert outcome.statuses[-1].status["level"] == "critical"


def test_alertmanager_notifies_of_a_second_outage_although_another_one_is_slow():
    outcome = play_and_judge(write("kill 1", 45, "start 1", 40, "kill 1", 70, has_slow_alertmanager=True, **STANDALONE))
    assert len(outcome.alertmanager.list_notifications()) == 2


def test_silence_at_alertmanager_also_covers_the_next_outage():
    steps = ("kill 1", 45, "silence_at_alertmanager", "start 1", 20, "kill 1", 45)
    assert len(play_and_judge(write(*steps, **STANDALONE)).alertmanager.list_notifications()) == 1


def test_clusters_that_recover_do_not_wait_for_the_others_at_a_pager():
    failure = ("kill 1", "kill_neighbour billing", "kill_neighbour mail", 20)
    outcome = play_and_judge(write(*failure, "start 1", "start_neighbour billing", 50, neighbours=2, **STANDALONE))
    assert [page.title for page in outcome.pages if page.closed_at > outcome.ended_at] == ["mail is down"]


def test_api_and_page_show_the_group_interval_that_applies():
    responses = play_and_judge(write("read alert-routes", "read /alerts/routes/pager", **STANDALONE)).responses_by_url
    intervals = {route["name"]: route["group_interval"] for route in responses["alert-routes"][0]["routes"]}
    assert (intervals["pager"], intervals["prometheus"], intervals["chat"]) == (0, 0, 300)
    assert "<dt>Group interval</dt><dd>None</dd>" in responses["/alerts/routes/pager"][0]


def test_maintenance_of_one_path_mutes_its_team_and_nobody_else():
    reports = ("read /timeline/outages/1", "read /timeline/outages/2")
    outcome = play_and_judge(write("maintain 200 1", "kill 1", 115, *reports, "start 1", 10, paths=2, **STANDALONE))
    assert list_types(outcome, "team1") == []
    for route in ("team2", "chat", "boss"):
        assert list_types(outcome, route) == ["cluster.lost", "cluster.recovered"]
    assert "orders" not in str(outcome.messages["team2"])
    assert outcome.messages["team2"][-1].data["text"].startswith("The outage of search lasted")

    (planned_report,) = [page for (page,) in outcome.responses_by_url.values() if "See the outage of" in page]
    assert re.search(r"See the outage of <a [^>]*>search</a>", planned_report)


def test_relapse_pages_after_three_minutes_however_many_pages_came_before():
    outcome = play_and_judge(write(*OUTAGE * 3, 50, *OUTAGE, 110, *OUTAGE, "kill 1", 200, **STANDALONE))
    assert len(outcome.pages) == 6
    assert outcome.pages[-1].at - max(outcome.facts["down"]).start == pytest.approx(10 + 180, abs=2)


def test_flapping_does_not_end_with_an_all_clear_if_zkdash_starts_in_an_outage():
    outcome = play_and_judge(write(*OUTAGE * 3, "restart 600", 590, "kill 1", 105, **STANDALONE))
    assert list_types(outcome, "hook") == ["cluster.lost", "cluster.recovered"] * 3 + ["cluster.lost"]


@pytest.mark.parametrize("path", [1, 2])
def test_nothing_is_sent_when_a_path_is_removed_while_a_server_is_down(path):
    outcome = play_and_judge(write("kill 1", 100, f"remove {path}", 20, "start 1", 40, paths=2, words=("srvr",)))
    assert [message.data["kind"] for message in outcome.chat] == ["firing", "resolved"]
    assert "No longer monitored" not in outcome.chat[-1].data["title"]
    assert outcome.messages[f"team{path}"][-1].data["title"].startswith("No longer monitored")
    assert len(outcome.pages) == 1


@pytest.mark.parametrize("path", [1, 2])
def test_outage_pages_once_and_stays_at_alertmanager_when_a_path_is_removed(path):
    outcome = play_and_judge(write("kill 1", 35, f"remove {path}", 20, "start 1", 10, paths=2, **STANDALONE))
    assert list_types(outcome, "hook") == ["cluster.lost", "cluster.recovered"]


def test_alertmanager_notifies_of_the_next_outage_after_the_first_path_is_removed():
    outcome = play_and_judge(write(*OUTAGE, "remove 1", 8, "kill 1", 50, paths=2, **STANDALONE))
    *_, last = (each for each in outcome.alertmanager.list_notifications() if each.labels["rule"] == "lost")
    assert (last.labels["cluster"], "zkdash_recurrence" in last.labels) == ("search", True)
