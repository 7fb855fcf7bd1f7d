"""How incidents with the same cause are grouped, and what one acknowledgement covers."""

from __future__ import annotations

import json
from dataclasses import replace

from tests.support.builders.observations import T0
from tests.support.builders.planning import EVERYTHING
from tests.support.services.past import Story, rule, to
from zkdash.alerts.causes import get_group_key, group_by_cause, inherit_acknowledgement, is_covered_by_acknowledging
from zkdash.alerts.deliveries import DeliveryKind
from zkdash.alerts.incidents import ClusterLookup, Incident
from zkdash.alerts.message import MessageContext, build_message
from zkdash.alerts.paragraphs import MessageWriter, Problem
from zkdash.alerts.wording import format_headline
from zkdash.common.events import Cause, Severity
from zkdash.common.spans import MINUTE_MS

NAMES = ClusterLookup()
PATHS = ClusterLookup(
    clusters_on_same_ensemble=lambda name: ("kafka", "solr") if name in ("kafka", "solr") else (name,)
)


def incident(id: int, rule: str, severity: Severity = Severity.CRITICAL, **more: object) -> Incident:
    made = Incident(
        id=id, cluster="prod", rule=rule, subject="", severity=severity, cause=Cause.FIRING, reason="",
        opened_at=T0 + id, opened_event_id=id, last_seen_at=T0,
    )  # fmt: skip
    return replace(made, **more)  # type: ignore[arg-type]  # fields of its own


def rules(*incidents: Incident, names: ClusterLookup = NAMES) -> list[list[str]]:
    return [[one.rule for one in group.incidents] for group in group_by_cause(incidents, names)]


def test_lost_cluster_and_its_consequences_are_one_group() -> None:
    groups = rules(
        incident(1, "server-down", Severity.WARNING, subject="zk1:2181"),
        incident(2, "no-leader"),
        incident(3, "sync-timeout"),
        incident(4, "lost"),
        incident(5, "znodes", Severity.WARNING),
    )
    assert groups == [["lost", "no-leader", "sync-timeout", "server-down"], ["znodes"]]


def test_only_paths_of_one_ensemble_share_a_cause() -> None:
    both = (incident(1, "lost", cluster="kafka"), incident(2, "lost", cluster="solr"))
    assert rules(*both) == [["lost"], ["lost"]]
    assert rules(*both, names=PATHS) == [["lost", "lost"]]
    assert get_group_key(both[1], PATHS) == "kafka/outage"


def test_rules_that_the_same_slowness_makes_fire_are_one_group() -> None:
    slow = ("average-latency", "outstanding-requests", "fsync")
    assert len(rules(*(incident(number, name, subject=f"zk{number}") for number, name in enumerate(slow)))) == 1


def test_earlier_outage_is_a_separate_group() -> None:
    yesterday = incident(1, "lost", resolved_at=T0 + MINUTE_MS)
    shortly_after = incident(
        2, "restarted", Severity.INFO, opened_at=T0 + MINUTE_MS + 5_000, resolved_at=T0 + 6 * MINUTE_MS
    )
    today = incident(3, "lost", opened_at=T0 + 60 * MINUTE_MS)
    assert rules(today, shortly_after, yesterday) == [["lost"], ["lost", "restarted"]]


def test_acknowledgement_covers_incidents_that_are_not_worse() -> None:
    lost, down = incident(1, "lost"), incident(2, "server-down", Severity.WARNING)
    assert is_covered_by_acknowledging(down, lost, NAMES)
    assert not is_covered_by_acknowledging(lost, down, NAMES)
    assert not is_covered_by_acknowledging(incident(3, "znodes", Severity.WARNING), lost, NAMES)
    assert not is_covered_by_acknowledging(replace(down, cluster="other"), lost, NAMES)


def test_applications_and_znode_rules_are_acknowledged_separately() -> None:
    """Incidents of different applications are unrelated even if their rules have the same name."""
    kafka, solr = (
        incident(id, "app-unavailable", subject=subject) for id, subject in ((1, "kafka /k"), (2, "solr /s"))
    )
    assert not is_covered_by_acknowledging(solr, kafka, NAMES)
    assert not is_covered_by_acknowledging(replace(kafka, cluster="solr"), replace(kafka, cluster="kafka"), PATHS)
    one, other = (incident(id, "znode", subject=f"heartbeat /beats/{id}") for id in (3, 4))
    assert is_covered_by_acknowledging(other, one, NAMES)
    assert not is_covered_by_acknowledging(incident(5, "znode", subject="lease /lease"), one, NAMES)


def test_a_dead_broker_is_one_cause_with_one_acknowledgement() -> None:
    rules = ("app-unavailable", "app-member-missing", "app-behind", "app-attention")
    first, *later = (incident(id, rule, subject="kafka /k") for id, rule in enumerate(rules, 1))
    assert [len(group.incidents) for group in group_by_cause([first, *later], NAMES)] == [4]
    assert all(is_covered_by_acknowledging(one, first, NAMES) for one in later)
    known = replace(first, acknowledged_at=T0, acknowledged_by="ada")
    assert {inherit_acknowledgement(one, [known], NAMES).acknowledged_by for one in later} == {"ada"}


def test_only_what_follows_from_an_acknowledged_incident_is_acknowledged_with_it() -> None:
    down = incident(1, "server-down", subject="zk1:2181", acknowledged_at=T0, acknowledged_by="ada")
    lost = incident(2, "lost", acknowledged_at=T0, acknowledged_by="ada")
    follower = incident(3, "followers-behind", Severity.WARNING)
    news = (
        incident(4, "no-leader"),
        incident(5, "server-down", subject="zk2:2181"),
        incident(6, "lost", cluster="other"),
        incident(7, "zxid-lag", subject="zk2:2181"),
    )
    assert inherit_acknowledgement(follower, [down], NAMES).acknowledged_by == "ada"
    assert [inherit_acknowledgement(one, [down], NAMES) for one in news] == list(news)
    assert inherit_acknowledgement(news[1], [lost], NAMES).acknowledged_by == "ada"


def test_group_is_acknowledged_when_none_of_its_incidents_would_be_repeated() -> None:
    (group,) = group_by_cause(
        [incident(1, "lost", acknowledged_at=T0), incident(2, "server-down", Severity.WARNING)], NAMES
    )
    assert group.unacknowledged is None  # the acknowledged loss also covers the server
    (group,) = group_by_cause([incident(1, "no-leader", acknowledged_at=T0), incident(2, "sync-timeout")], NAMES)
    assert group.unacknowledged is not None
    assert group.unacknowledged.rule == "sync-timeout"


def test_incidents_with_the_same_cause_are_repeated_in_one_message() -> None:
    story = Story(to(on=EVERYTHING, repeat_interval_s=3600.0))
    story.see(rule("a", "no-leader", subject="", severity=Severity.CRITICAL)).at(8)
    story.see(rule("a", "sync-timeout", subject="", severity=Severity.CRITICAL)).at(2 * 3600 + 60)
    repeats = [(second, told) for second, _, kind, told in story.told if kind == "repeat"]
    assert repeats == [(second, ["a no-leader", "a sync-timeout"]) for second in (3608.0, 7208.0)]


def test_message_about_many_znodes_begins_with_their_number() -> None:
    single = incident(1, "znode", subject="jobs /jobs/a", reason="/jobs/a exists.")
    shared = incident(2, "znode", subject="jobs /jobs/* (other znodes)", reason="150 znodes match.")
    message = json.loads(build_message(DeliveryKind.FIRING, [single, shared], "ops", T0, MessageContext()))["data"]
    assert message["text"].splitlines()[1] == "150 znodes match."


def test_message_counts_the_owners_that_it_leaves_out() -> None:
    alerts = [incident(number, "no-leader", cluster=f"c{number}") for number in range(23)]
    lookup = ClusterLookup(help_lines=lambda cluster: [f"Owner: #{cluster}"])
    problems = [Problem(group, (), has_recurred=False, url=None) for group in group_by_cause(alerts, lookup)]
    text = MessageWriter(DeliveryKind.FIRING, lookup, T0, alerts_url=None).write_text(problems)
    assert text.endswith("Owner: #c19 (for c19)\n… and 3 more.")


def test_a_message_describes_a_cause_once() -> None:
    texts = [
        incident(1, "server-down", Severity.WARNING, subject="zk1:2181"),
        incident(2, "no-leader"),
        incident(3, "znodes", Severity.WARNING, cluster="other"),
    ]
    message = json.loads(build_message(DeliveryKind.FIRING, texts, "ops", T0, MessageContext()))["data"]
    assert message["title"] == "Critical: prod isn't serving (+1 warning in other)"
    assert message["text"].startswith("Critical: prod isn't serving\n")
    assert "Related: zk1:2181 is down." in message["text"]
    assert [one["group"] for one in message["incidents"]] == ["prod/outage", "prod/outage", "other/znodes"]
    message = json.loads(build_message(DeliveryKind.FIRING, texts[:2], "ops", T0, MessageContext()))["data"]
    assert message["title"] == "Critical: prod isn't serving"


def test_advice_for_a_single_server_does_not_mention_a_quorum() -> None:
    serves_not = incident(9, "no-leader")
    assert format_headline(serves_not, ClusterLookup(has_single_server=lambda _: True)) == "prod isn't serving"
    for alone, words in ((True, "is running, has free disk space"), (False, "is running, has quorum")):
        context = MessageContext(cluster_lookup=ClusterLookup(has_single_server=lambda _, alone=alone: alone))
        text = json.loads(build_message(DeliveryKind.FIRING, [incident(1, "lost")], "ops", T0, context))["data"]["text"]
        assert f"that ZooKeeper {words}" in text


def test_what_follows_from_a_dead_broker_is_not_sent_again_unless_it_remains() -> None:
    story = Story(to(on=EVERYTHING, group_wait_s=0.0))
    for second, name in ((0, "app-unavailable"), (90, "app-member-missing"), (600, "app-behind")):
        severity = Severity.CRITICAL if second == 0 else Severity.WARNING
        story.at(second).see(rule("a", name, subject="kafka /kafka", severity=severity))
    story.at(1200).see(rule("a", "app-unavailable", subject="kafka /kafka", fires=False))
    story.at(1203).see(rule("a", "app-behind", subject="kafka /kafka", fires=False)).at(1300)
    told = [(kind, incidents) for _, _, kind, incidents in story.told]
    assert told == [
        ("firing", ["a app-unavailable"]),
        ("resolved", ["a app-unavailable"]),
        ("firing", ["a app-member-missing"]),
    ]
