"""Two teams' routes and an owner that leaves to them. The judge must notice it if their messages are falsified."""

from copy import deepcopy

import pytest

from tests.simulation.judge import judge, select_wrong
from tests.simulation.player import play_and_judge
from tests.simulation.routes import OTHER_TEAM_ROUTE, OWNER_ROUTE, TEAM_ROUTE
from tests.simulation.stories import KAFKA_PATH, TOPIC_PATH, write
from tests.simulation.teams import is_about_kafka

ONE_SERVER = {"voters": 1, "words": ("srvr",), "has_kafka": True}


def select_about_kafka(outcome, route):
    return [message for message in outcome.messages[route] if any(map(is_about_kafka, message.alerts))]


def list_kinds(outcome, route):
    return [message.data["kind"] for message in select_about_kafka(outcome, route)]


def list_broken_rules(outcome):
    for messages in outcome.messages.values():
        messages.sort(key=lambda message: message.at)
    return {finding.rule for finding in select_wrong(judge(outcome))}


@pytest.fixture(scope="module")
def right_outcome():
    steps = ("set_kafka partly", 70, "kill 1", 25, "start 1", 60, "mistype_team", 120, "set_kafka up", 50)
    return play_and_judge(write(*steps, team_paths=KAFKA_PATH, **ONE_SERVER))


@pytest.fixture
def outcome(right_outcome):
    return deepcopy(right_outcome)


def test_owner_only_gets_the_alert_of_a_team_after_a_typo(outcome):
    assert list_kinds(outcome, TEAM_ROUTE) == list_kinds(outcome, OWNER_ROUTE) == ["firing", "resolved"]
    assert select_about_kafka(outcome, OWNER_ROUTE)[0].at in outcome.facts["team mistyped"]
    assert [message.type for message in outcome.messages[OTHER_TEAM_ROUTE]] == ["cluster.lost", "cluster.recovered"]


def test_owner_joins_when_the_problem_outgrows_the_team():
    steps = ("set_kafka partly", 70, "set_kafka out", 120, "set_kafka up", 50)
    outcome = play_and_judge(write(*steps, team_paths=TOPIC_PATH, **ONE_SERVER))
    assert "single" in select_about_kafka(outcome, TEAM_ROUTE)[0].data["text"]
    assert list_kinds(outcome, OWNER_ROUTE) == ["firing", "resolved"]


@pytest.mark.parametrize("route", [TEAM_ROUTE, OWNER_ROUTE])
def test_judge_misses_an_alert_about_kafka(outcome, route):
    about_kafka = select_about_kafka(outcome, route)
    outcome.messages[route] = [message for message in outcome.messages[route] if message not in about_kafka]
    assert "missed-alert" in list_broken_rules(outcome)


@pytest.mark.parametrize("route", [TEAM_ROUTE, OTHER_TEAM_ROUTE, OWNER_ROUTE])
def test_judge_misses_an_outage(outcome, route):
    outcome.messages[route] = select_about_kafka(outcome, route)
    assert "missed-alert" in list_broken_rules(outcome)


@pytest.mark.parametrize(("route", "rule"), [(OTHER_TEAM_ROUTE, "wrong-team"), (OWNER_ROUTE, "unwanted-alert")])
def test_judge_notices_that_another_route_gets_the_alert_of_the_team(outcome, route, rule):
    outcome.messages[route].append(select_about_kafka(outcome, TEAM_ROUTE)[0])
    assert rule in list_broken_rules(outcome)


def test_judge_notices_the_status_of_another_team_in_a_recovery(outcome):
    outcome.messages[OTHER_TEAM_ROUTE][-1].data["cluster_status"]["impact"] = "app-unavailable"
    assert "wrong-team" in list_broken_rules(outcome)
