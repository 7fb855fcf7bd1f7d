"""Short stories with their own checks, about what zkdash decides once its timers have run out."""

from __future__ import annotations

from collections import Counter

import pytest

from tests.simulation.player import play, play_and_judge
from tests.simulation.stories import write
from tests.support.fakes.receivers import SECRET

ONLY_LOSSES = "[rules]\nno_leader = off\nserver_down = off\n"
ROUTE = """
[alert:{name}]
url = http://127.0.0.1:9000/webhook/chat
secret = {secret}
clusters = {selector}
on = znode, app-unavailable, RECOVERED
group_wait = 0s
group_interval = 1s
"""
"""It leads to the chat, at the address that receivers have in the simulated network."""
SELECTOR_BY_ROUTE = {"a": "team=a", "b": "team=b", "prod": "env=prod"}
KAFKA_AND_STRAY_ZNODE = """\
app = kafka:/kafka
[rules]
app_unavailable = for 0s
[rule:stray]
path = /stray
when = exists
clusters = env=prod
"""
"""Its first line continues the section of the cluster."""


def play_without_errors(story):
    """For stories that the judge can't follow, because they change options or forget a former name."""
    outcome = play(story)
    assert not outcome.errors, outcome.tell(outcome.errors)
    return outcome


def list_responses(outcome, url, key):
    return [response[key] for response in outcome.responses_by_url[url]]


@pytest.mark.parametrize("ends_early", [False, True])
def test_outage_that_outlasts_the_maintenance_pages_and_counts_from_its_end(ends_early):
    outage = (f"maintain {3600 if ends_early else 20} 1", 1, "kill 1", 15, "read incidents?rule=lost")
    ending = "end_silences" if ends_early else 4
    reading = ("read silences", "read outages", "read clusters/orders")
    outcome = play_and_judge(write(*outage, ending, 30, *reading, voters=1))

    ((_alert_during_maintenance,),) = list_responses(outcome, "incidents?rule=lost", "incidents")
    (maintenance,) = outcome.facts["planned 1"]
    assert outcome.chat[0].type == "cluster.lost"
    assert outcome.chat[0].at > maintenance.end

    ((silence,),) = list_responses(outcome, "silences", "silences")
    ((record,),) = list_responses(outcome, "outages", "outages")
    (status,) = list_responses(outcome, "clusters/orders", "status")
    end = silence["ended_at"] or silence["ends_at"]
    assert record["started_at"] == end
    assert (status["level"], status["since"], status["outage_id"]) == ("critical", end, record["id"])


def test_maintenance_of_a_server_excuses_no_loss_of_its_cluster():
    outcome = play_and_judge(write("maintain_server 3600 1", 1, "kill 1", 30, "read clusters/orders", voters=1))

    (status,) = list_responses(outcome, "clusters/orders", "status")
    assert outcome.chat[0].type == "cluster.lost"
    assert status["level"] == "critical"


def test_maintenance_of_a_neighbour_excuses_no_loss():
    outcome = play_and_judge(write("maintain 3600 1", 1, "kill 1", 30, "read clusters", voters=1, paths=2))

    (clusters,) = list_responses(outcome, "clusters", "clusters")
    level_by_name = {cluster["name"]: cluster["status"]["level"] for cluster in clusters}
    assert "search" in outcome.chat[0].data["title"]
    assert level_by_name == {"orders": "maintenance", "search": "critical"}


def test_outage_of_two_paths_of_one_ensemble_is_one_incident():
    config = "[rules]\nno_leader = off\n"  # it could fire before the loss
    outcome = play_without_errors(write("cut refuse", 30, "mend", 30, voters=1, paths=2, config=config))

    sent = [message.data["incidents"] for message in outcome.chat]
    assert [[(alert["rule"], alert["status"], alert["clusters"]) for alert in alerts] for alerts in sent] == [
        [("lost", "firing", ["orders", "search"])],
        [("lost", "resolved", ["orders", "search"])],
    ]


def test_former_name_that_is_added_before_the_new_name_has_a_record_leaves_one_outage():
    renaming = ("configure_names 1 new", 1, "read outages?cluster=new", "configure_names 1 new orders")
    story = write("cut refuse", 30, "read outages", *renaming, 40, "read outages", voters=1, config=ONLY_LOSSES)
    outcome = play_without_errors(story)

    (first_record,), (record,) = list_responses(outcome, "outages", "outages")
    assert outcome.pages
    assert list_responses(outcome, "outages?cluster=new", "outages") == [[]]
    assert (record["cluster"], record["ended_at"]) == ("new", None)
    assert record["started_at"] <= first_record["started_at"]


def test_forgotten_former_name_is_suggested_and_can_be_added_during_the_outage():
    outage = ("cut refuse", 30, "read outages")
    forgetting = ("configure_names 1 new", 30, "read /")
    adding = ("configure_names 1 new orders", 5, "read /", "read events?cluster=new", "read incidents")
    recovery = (1, "mend", 40, "read outages")
    outcome = play_without_errors(write(*outage, *forgetting, *adding, *recovery, voters=1, config=ONLY_LOSSES))

    overview_before, overview_after = outcome.responses_by_url["/"]
    assert "<code>former_name = orders</code>" in overview_before
    assert "banner-renamed" not in overview_after

    (events,) = list_responses(outcome, "events?cluster=new", "events")
    (alerts,) = list_responses(outcome, "incidents", "incidents")
    open_losses = [alert for alert in alerts if alert["severity"] == "critical" and not alert["resolved_at"]]
    assert [event["cause"] for event in sorted(events, key=lambda event: event["id"])][:2] == ["starting", "connected"]
    assert [alert["cluster"] for alert in open_losses] == ["new"]

    added_at = next(at for at, text in outcome.diary if text == "configure names 1 new orders")
    assert len(outcome.pages) == 2, outcome.tell()
    assert all(page.at < added_at and page.closed_at < outcome.ended_at for page in outcome.pages), outcome.tell()

    (first_record,), (record,) = list_responses(outcome, "outages", "outages")
    assert record["cluster"] == "new"
    assert record["started_at"] <= first_record["started_at"]
    assert record["ended_at"]


def test_alerts_of_rules_and_applications_continue_when_a_tag_changes():
    routes = [ROUTE.format(name=name, secret=SECRET, selector=selector) for name, selector in SELECTOR_BY_ROUTE.items()]
    trouble = ("set_team 1 a", 1, "create_znode /stray", "set_kafka out", 30, "read clusters/orders")
    change = ("set_team 1 b", 30, "delete_znode /stray", 30, "read clusters/orders")
    config = KAFKA_AND_STRAY_ZNODE + "".join(routes)
    outcome = play_without_errors(write(*trouble, *change, voters=1, has_kafka=True, config=config))

    sent = Counter(
        (message.data["route"], alert["tags"]["team"], alert["rule"], alert["status"])
        for message in outcome.chat
        for alert in message.data["incidents"]
        if message.data["route"] in SELECTOR_BY_ROUTE
    )
    assert sent == Counter(
        (route, team, rule, status)
        for route, team in (("a", "a"), ("prod", "a"), ("b", "b"))
        for rule, status in (("znode", "firing"), ("app-unavailable", "firing"), ("znode", "resolved"))
    ), outcome.tell()
    session_before, session_after = list_responses(outcome, "clusters/orders", "session_id")
    assert session_after == session_before
    assert [alert["rule"] for alert in outcome.past_by_path[1].alerts].count("app-unavailable") == 1
