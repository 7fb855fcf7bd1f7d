"""The whole text of each kind of message, and of a receiver's refusal."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from tests.support.builders.outages import LOST_AT, outage, told
from zkdash.alerts.deliveries import DeliveryKind, hide_payload
from zkdash.alerts.incidents import CLUSTER_UNWATCHED_REASON, ClusterLookup, Incident
from zkdash.alerts.message import MessageContext, build_message
from zkdash.alerts.notifiers.refusals import Destination, explain_log
from zkdash.alerts.notifiers.text import fit_paragraphs
from zkdash.alerts.silences import Matchers
from zkdash.common.events import Cause, EventKind
from zkdash.common.sentences import Sentence, to_phrases
from zkdash.config.rules import ZNODE_RULE
from zkdash.rules.catalog import incident_types
from zkdash.rules.firing import SERVER_LEFT_REASON
from zkdash.rules.rule import Impact, IncidentType
from zkdash.timeline.events import Event
from zkdash.web.core.words import describe_matchers, format_rule_name, name_delivery_kind


def lines(kind: DeliveryKind, incidents: list[Incident], context: MessageContext | None = None) -> list[str]:
    data = json.loads(build_message(kind, incidents, "ops", LOST_AT + 900_000, context or MessageContext()))["data"]
    return [data["title"], *data["text"].splitlines()]


def test_clusters_that_are_lost_together_share_all_but_their_reasons() -> None:
    lost = [replace(one, reason=f"refused by {one.cluster}1") for one in outage("a", "b", "c")]
    title, opening, cause, *own, harm, advice = lines(DeliveryKind.FIRING, lost)
    assert title == "Critical: 3 clusters are unreachable (a, b and c)"
    assert opening == "zkdash has had no connection to a, b and c since 14:13:20 UTC."
    assert cause == "zkdash couldn't reconnect within the session timeout."
    assert own == ["a: Refused by a1.", "b: Refused by b1.", "c: Refused by c1."]
    assert harm.startswith("Impact: Any client")
    assert advice.startswith("Next step: Check that ZooKeeper is running")


def test_cluster_that_denies_access_is_not_called_unreachable() -> None:
    a, b, c = outage("a", "b", "c")
    denied = [replace(incident, cause=Cause.AUTH_FAILED) for incident in (b, c)]

    assert lines(DeliveryKind.FIRING, denied)[0] == "Critical: b is denying access to zkdash (also in c)"
    assert lines(DeliveryKind.FIRING, [a, *denied])[0] == "Critical: a is unreachable (+2 problems in b and c)"


def test_clusters_that_were_lost_at_different_times_each_have_their_time() -> None:
    early, late = outage("a", "b")
    text = lines(DeliveryKind.FIRING, [early, replace(late, opened_at=LOST_AT + 600_000)])
    assert text[1] == "zkdash has had no connection to a and b."
    assert text[4:6] == ["a: It began at 14:13:20 UTC.", "b: It began at 14:23:20 UTC."]


@pytest.mark.parametrize(
    ("zone", "time"),
    [("Asia/Tokyo", "23:13:20 JST"), ("Asia/Dubai", "18:13:20 UTC+04"), ("Pacific/Auckland", "02:13:20 NZST")],
)
def test_times_are_in_the_zone_of_the_route(zone, time):
    opening = lines(DeliveryKind.FIRING, outage("a"), MessageContext(time_zone=zone))[1]
    assert opening == f"zkdash has had no connection to a since {time}."


def test_outage_across_a_change_of_the_clocks_names_both_zones():
    change = 1_792_890_000_000  # 2026-10-25 01:00 UTC
    incidents = outage("a", opened_at=change - 60_000, resolved_at=change + 60_000, resolved_event_id=8, firing=False)
    opening = lines(DeliveryKind.RESOLVED, incidents, MessageContext(time_zone="Europe/Prague"))[1]
    assert "from 2026-10-25 02:59:00 CEST to 2026-10-25 02:01:00 CET" in opening


def test_text_that_only_looks_like_a_time_is_kept():
    incidents = outage("a", reason="saw 2026-13-45T99:00:00.000Z")
    assert "2026-13-45T99:00:00.000Z" in str(lines(DeliveryKind.FIRING, incidents, MessageContext()))


def test_labels_with_commas_are_joined_by_semicolons() -> None:
    context = MessageContext(cluster_lookup=ClusterLookup(label=lambda name: f"Kafka, {name}"))
    opening = lines(DeliveryKind.FIRING, outage("a", "b", "c"), context)[1]
    assert "Kafka, a (a); Kafka, b (b); and Kafka, c (c) since" in opening


def test_short_message_about_200_clusters_counts_those_that_it_does_not_name() -> None:
    _, *text = lines(DeliveryKind.FIRING, outage(*(f"orders-{number:03}" for number in range(200))))
    opening = fit_paragraphs(["\n".join(text)], 1000).partition("\n")[0]
    assert opening.endswith("orders-008 and 191 more since 14:13:20 UTC.")


def test_resolved_notice_says_only_how_long_it_lasted() -> None:
    over = outage("orders", resolved_at=LOST_AT + 60_000, resolved_event_id=2, resolved_why="it is connected")
    assert lines(DeliveryKind.RESOLVED, over) == [
        "Resolved: orders is connected again",
        "The outage of orders lasted 1 min, from 14:13:20 to 14:14:20 UTC.",
    ]


@pytest.mark.parametrize(
    ("kind", "mark", "why"),
    [(DeliveryKind.REPEAT, "Reminder", "Still"), (DeliveryKind.ESCALATION, "Escalated", "Escalated to you: still")],
)
def test_reminder_and_escalation_say_why_they_are_sent(kind: DeliveryKind, mark: str, why: str) -> None:
    title, _, remark, *_ = lines(kind, outage("orders"))
    assert (title, remark) == (f"{mark}: orders is unreachable", f"{why} unacknowledged after 15 min.")


def test_only_recent_changes_that_may_explain_a_problem_are_mentioned() -> None:
    restart = Event("orders", LOST_AT - 30_000, EventKind.RULE, Cause.FIRING, id=2, rule="restarted", subject="zk1")
    broke = Event("orders", LOST_AT, EventKind.STATE, Cause.CONNECTION_LOST, id=3)
    context = MessageContext(histories={1: [broke, restart, replace(restart, at=0, subject="zk2")]})
    assert "Preceded by: zk1 restarted (14:12:50 UTC)." in lines(DeliveryKind.FIRING, outage("orders"), context)


def test_preceding_failures_have_the_time_at_which_they_began() -> None:
    restart = Event("orders", LOST_AT - 30_000, EventKind.RULE, Cause.FIRING, id=2, rule="restarted", subject="zk1")
    phrases = Sentence((), "orders", since=LOST_AT - 70_000).to_json()
    down = replace(restart, id=3, at=LOST_AT - 10_000, rule="server-down", subject="zk2", reason_phrases=phrases)

    text = lines(DeliveryKind.FIRING, outage("orders"), MessageContext(histories={1: [down, restart]}))
    assert "Preceded by: zk2 is down (14:12:10 UTC); zk1 restarted (14:12:50 UTC)." in text


def test_rule_that_fired_after_the_start_is_not_shortly_before() -> None:
    consequence = Event("orders", LOST_AT + 5000, EventKind.RULE, Cause.FIRING, id=2, rule="no-leader")

    context = MessageContext(histories={1: [consequence]})
    data = json.loads(build_message(DeliveryKind.FIRING, outage("orders"), "ops", LOST_AT, context))["data"]

    assert "Preceded by" not in data["text"]
    assert data["incidents"][0]["changed_before"] == ""


def test_words_of_the_rule_no_leader_are_true_of_a_standalone_server() -> None:
    (lost,) = outage("orders")
    not_serving = replace(lost, id=2, rule="no-leader", cause=Cause.FIRING)
    resolved = replace(not_serving, resolved_at=LOST_AT + 1000, resolved_event_id=9)

    text = lines(DeliveryKind.FIRING, [not_serving]) + lines(DeliveryKind.FIRING, [lost, not_serving])
    text += [*lines(DeliveryKind.RESOLVED, [resolved]), format_rule_name("no-leader")]

    assert "leader" not in " ".join(text)


def test_new_rule_with_an_impact_is_described_as_an_outage(monkeypatch: pytest.MonkeyPatch) -> None:
    full = IncidentType(
        name="full", description="", severity="critical", firing="is full", resolved="has room", impact=Impact.NO_WRITES
    )
    monkeypatch.setitem(incident_types(), "full", full)
    (firing,) = outage("orders", rule="full", cause=Cause.FIRING)
    resolved = replace(firing, resolved_at=LOST_AT + 60_000, resolved_event_id=9)

    _title, opening, _reason, effect = lines(DeliveryKind.FIRING, [firing])

    assert opening == "Outage in orders since 14:13:20 UTC."
    assert effect == "Impact: Clients can't write."
    assert lines(DeliveryKind.RESOLVED, [resolved])[1].startswith("The outage of orders lasted 1 min")


def test_refusal_is_a_sentence_without_secrets() -> None:
    logged = [
        "Failed to send Mattermost notification: Unauthorized., error=401.",
        """Response Details:\r\nb'{"id": "web.incoming", "message": "No webhook sesame."}'""",
    ]
    assert explain_log(logged, lambda text: text.replace("sesame", "(hidden)"), Destination()) == (
        "the service returned 401 Unauthorized: No webhook (hidden). Check the key or token in its URL"
    )


def test_silence_calls_only_servers_servers() -> None:
    assert describe_matchers(Matchers(rules=("znode",), subjects=("jobs /jobs/x",)))[1][0] == "rule and znode"
    assert describe_matchers(Matchers(subjects=("kafka /kafka",)))[0][0] == "applications or znodes"
    assert describe_matchers(Matchers(subjects=("zk1:2181",)))[0][0] == "servers"


def test_long_paragraph_loses_its_middle_and_keeps_its_link() -> None:
    paragraph = "\n".join(["title", "opening", *["detail"] * 20, "harm", "advice", "link"])
    shortened = "title\nopening\ndetail\n…\nharm\nadvice\nlink"
    assert fit_paragraphs([paragraph], len(shortened)) == shortened


@pytest.mark.parametrize(
    ("clusters", "size", "text"),
    [
        ("a", 5, "a is…"),
        ("abc", 56, "a is unreachable\nb is unreachable\nc is unreachable"),
        ("abcde", 49, "a is unreachable\nb is unreachable\n… and 3 more."),
    ],
)
def test_tiny_message_keeps_headlines_and_counts_the_rest(clusters: str, size: int, text: str) -> None:
    paragraphs = [f"{cluster} is unreachable\nzkdash couldn't reconnect in time." for cluster in clusters]
    assert fit_paragraphs(paragraphs, size) == text


def test_reminder_does_not_call_an_acknowledged_incident_unacknowledged() -> None:
    acknowledged = outage("orders", acknowledged_at=LOST_AT + 1000, acknowledged_by="ada")
    assert "unacknowledged" not in " ".join(lines(DeliveryKind.REPEAT, acknowledged))


def test_reasons_that_are_not_listed_are_counted() -> None:
    lost = [replace(one, reason=f"refused by {one.cluster}") for one in outage(*(f"c{at}" for at in range(30)))]
    text = lines(DeliveryKind.FIRING, lost)
    listed_count = sum(": Refused by" in line for line in text)
    assert f"… and {30 - listed_count} more." in text


def test_closing_with_a_hidden_message_is_not_called_resolved() -> None:
    closing = told(DeliveryKind.RESOLVED, outage("orders"))
    recovery = told(DeliveryKind.RESOLVED, outage("orders", resolved_event_id=9))

    assert name_delivery_kind(hide_payload(closing, "hidden")) == "no longer monitored"
    assert name_delivery_kind(hide_payload(recovery, "hidden")) == "resolved"


@pytest.mark.parametrize(
    ("rule", "subject", "reason", "unmonitored", "may_still_exist"),
    [
        ("server-down", "zk3:2181", SERVER_LEFT_REASON, "zk3:2181 in a (alert server-down)", False),
        ("server-down", "zk3:2181", "The rule is disabled.", "zk3:2181 in a (alert server-down)", True),
        ("app-unavailable", "kafka /k", "It was retired.", "Kafka at /k in a (alert app-unavailable)", True),
        (ZNODE_RULE, "beat /jobs/x", "It's gone.", f"/jobs/x in a (alert {ZNODE_RULE} beat)", True),
        ("drift", "", "The rule is disabled.", "alert drift in a", True),
        ("drift", "", CLUSTER_UNWATCHED_REASON, "a (alert drift)", True),
    ],
)
def test_closing_names_what_is_no_longer_monitored(
    rule: str, subject: str, reason: str, unmonitored: str, may_still_exist: bool
) -> None:
    (incident,) = outage("a", rule=rule, subject=subject, cause=Cause.FIRING)
    closed = incident.close_as_unwatched(LOST_AT + 60_000, reason)
    if reason != CLUSTER_UNWATCHED_REASON:  # the rule has ended it
        closed = replace(closed, resolved_why_phrases=Sentence(to_phrases(reason), "a", is_unwatched=True).to_json())

    title, opening, *_ = lines(DeliveryKind.RESOLVED, [closed])

    assert title == f"No longer monitored: {unmonitored}"
    assert ("may still exist" in opening) == may_still_exist
