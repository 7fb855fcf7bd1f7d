"""The past doesn't change, and claims only what is known. Besides these checks, the judge applies all of its rules."""

from __future__ import annotations

import pytest

from tests.simulation.player import play_and_judge
from tests.simulation.stories import WARM_UP_S, write


def list_records(outcome, path=1):
    return [record for record in outcome.past_by_path[path].records if record["kind"] != "disconnect"]


def describe(outcome):
    return [(record["kind"], record["title"], record["fault"]) for record in list_records(outcome)]


def test_path_keeps_its_alerts_when_the_first_one_is_removed_and_zkdash_restarts():
    outcome = play_and_judge(write("kill 1 2", 20, "start 1 2", 15, "remove 1", 8, "restart 2", 10, paths=2))
    critical = [alert for alert in outcome.past_by_path[2].alerts if alert["severity"] == "critical"]
    assert {alert["rule"] for alert in critical} == {"lost", "no-leader"}
    assert all(alert["clusters"] == ["orders", "search"] for alert in critical)


@pytest.mark.parametrize(
    ("before", "kinds"), [((), ["planned", "downtime"]), (("retag 1", 8), ["downtime", "planned"])], ids=["out", "in"]
)
def test_tag_that_changes_in_an_outage_counts_from_then_on(before, kinds):
    steps = ("maintain 150 env=prod", 2, "kill 1", 25, "retag 1", 25, "start 1", 10, "restart 2", 10)
    records = list_records(play_and_judge(write(*before, *steps, voters=1)))
    assert [record["kind"] for record in records] == kinds
    assert [record["span"].length for record in records] == pytest.approx([25, 25], abs=3)


def test_overrun_is_in_the_page_and_in_the_recovery():
    outcome = play_and_judge(write("maintain 30", 2, "kill 1", 68, "start 1", 10, voters=1))
    (page,) = outcome.pages
    assert "It has outlasted planned maintenance, which ended at " in page.text
    assert "It outlasted planned maintenance by about 4" in outcome.hook[-1].data["text"]
    assert list_records(outcome)[-1]["span"].length == pytest.approx(40, abs=2)


def test_outage_after_a_maintenance_does_not_mention_it():
    outcome = play_and_judge(write("maintain 5", 15, "kill 1", 20, "start 1", 10, voters=1))
    assert len(outcome.hook) == 2
    assert not [message for message in outcome.hook if "maintenance" in message.data["text"]]


def test_freeze_within_a_cut_stays_an_outage_and_a_mere_cut_does_not():
    steps = ("cut refuse", 45, "freeze 1", 22, "start 1", "mend", 40, "cut refuse", 67, "mend", 25)
    assert describe(play_and_judge(write(*steps, voters=1))) == [
        ("downtime", "Unreachable", "link"),
        ("own-fault", "Not monitored", "link"),
    ]


def test_evidence_at_the_end_of_a_cut_also_corrects_its_part_before_a_maintenance():
    outcome = play_and_judge(write("cut refuse", 20, "maintain 200", 75, "mend", 25, voters=1))
    assert describe(outcome) == [("own-fault", "Not monitored", "link")] * 2


def test_stall_that_becomes_an_outage_while_zkdash_restarts_is_one_record():
    outcome = play_and_judge(write("freeze 1 2", 14, "restart 2", 20, "start 1 2", 25))
    assert describe(outcome) == [("downtime", "Unreachable", "ensemble")]


def test_disconnect_that_becomes_an_outage_while_zkdash_restarts_is_one_record():
    outcome = play_and_judge(write("kill 1 2", 4, "restart 2", 20, "start 1 2", 15))
    (record,) = outcome.past_by_path[1].records
    assert (record["kind"], record["span"].start) == ("downtime", pytest.approx(WARM_UP_S, abs=1))


@pytest.mark.parametrize("upkeep", ["rename 1", "remove 1"])
def test_upkeep_of_the_first_path_as_servers_freeze_does_not_delay_the_record(upkeep):
    outcome = play_and_judge(write("freeze 1 2", 0.5, upkeep, 25, "start 1 2", 15, paths=2, words=("srvr",)))
    (record,) = list_records(outcome, path=2)
    assert record["span"].start == pytest.approx(WARM_UP_S, abs=3)


@pytest.mark.parametrize(("maintenance_s", "kind"), [(12, "downtime"), (22, "planned")])
def test_outage_that_the_session_survives_is_only_planned_if_most_of_it_was(maintenance_s, kind):
    steps = (f"maintain {maintenance_s}", 10, "freeze 1 2", 14, "start 1 2", 30)
    assert [record["kind"] for record in list_records(play_and_judge(write(*steps)))] == [kind]


def test_server_that_was_restarted_behind_a_closed_tunnel_is_blamed():
    steps = ("cut refuse", 5, "kill 1", 20, "start 1", 15, "mend", 30)
    assert describe(play_and_judge(write(*steps, voters=1))) == [("downtime", "Down", "ensemble")]


def test_servers_that_died_while_zkdash_was_stopped_are_not_called_an_election():
    outcome = play_and_judge(write("restart 10", 5, "kill 1 2 3", 35, "start 1 2 3", 15))
    assert describe(outcome) == [("downtime", "Unreachable", "unreachable")]


def test_outage_says_how_long_zkdash_was_stopped_in_it():
    outcome = play_and_judge(write("kill 1 2", 20, "restart 20", 45, "start 1 2", 15, "read /timeline"))
    (record,) = list_records(outcome)
    assert record["not_monitored"] == pytest.approx(20, abs=1)
    assert "not monitored)" in outcome.responses_by_url["/timeline"][0]


def test_rename_just_after_a_freeze_does_not_delay_the_record():
    outcome = play_and_judge(write("freeze 1", 2, "rename 1", 33, "start 1", 15, voters=1))
    (record,) = [each for each in outcome.past_by_path[1].records if each["kind"] == "downtime"]
    assert record["span"].length > 32


@pytest.mark.parametrize(
    ("steps", "title", "impact"),
    [
        (("freeze 1 2", 9, "start 1 2"), "Only partly monitored", "writes may have hung"),
        (("kill 1", 20, "freeze 2", 9, "start 1 2"), "Only partly monitored", "writes may have hung"),
        (("freeze 1", 9, "start 1", 5, "freeze 2", 9, "start 2"), "No sign of trouble", "could read and write"),
    ],
    ids=["two frozen", "one dead and one frozen", "in turn"],
)
def test_majority_that_hangs_before_the_leader_notices_is_no_all_clear(steps, title, impact):
    api, page = "clusters/orders/retrospect?from=2027-03-08T03:00:22", "/timeline?view=outages&cluster=orders"
    outcome = play_and_judge(write(10, *steps, 20, f"read {api}", f"read {page}", 1, words=("srvr",)))
    assert outcome.responses_by_url[api][0]["title"] == title
    assert impact in outcome.responses_by_url[page][0]
