"""Alert rules, retry delays, and the texts of messages."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.builders.observations import T0, connected, lost, notice, starting, suspended
from tests.support.builders.planning import silence
from tests.support.builders.verdicts import view_of
from tests.support.services.past import Story, event, rule, to
from zkdash.alerts.causes import get_group_key
from zkdash.alerts.deliveries import DeliveryKind
from zkdash.alerts.incidents import ClusterLookup, Incident
from zkdash.alerts.message import MessageContext, build_message, build_test_message
from zkdash.alerts.planner import route_matches_incident
from zkdash.alerts.sender import compute_retry_delay_s
from zkdash.alerts.silences import find_silences_of_incident
from zkdash.alerts.tracker import evaluate_event
from zkdash.alerts.wording import COMES_AND_GOES, format_headline
from zkdash.common.clock import format_duration, format_iso_time
from zkdash.common.events import Cause, Observation, Severity
from zkdash.config.alerts import STATE_RULES, AlertConfig
from zkdash.config.rules import rule_options
from zkdash.ensemble.failures import describe_quorum_loss, name_proven_outage
from zkdash.rules.catalog import incident_types
from zkdash.timeline.events import Event
from zkdash.web.core.words import explain_incident

GONE: dict[str, bool | None] = {"suspended": None}


@pytest.mark.parametrize(
    ("observation", "expected"),
    [
        (lost("a"), GONE | {"lost": True}),
        (lost("a", cause=Cause.SESSION_EXPIRED), GONE | {"lost": True}),
        (lost("a", cause=Cause.NEW_SESSION), GONE | {"session-replaced": True}),
        (lost("a", cause=Cause.AUTH_FAILED), GONE | {"lost": True}),
        (notice("a", Cause.NEVER_CONNECTED), GONE | {"never-connected": True}),
        (notice("a", Cause.NO_ANSWER), GONE | {"no-answer": True}),
        (notice("a", Cause.AUTH_FAILED), GONE | {"lost": True}),
        (notice("a", Cause.SESSION_EXPIRED), {}),
        (starting("a"), GONE),
        (lost("a", cause=Cause.STOPPED), GONE),
        (suspended("a"), {"suspended": True}),
        (connected("a"), dict.fromkeys(STATE_RULES, False)),
        (rule("a", "server-down"), {"server-down": True}),
        (rule("a", "server-down", fires=False), {"server-down": False}),
    ],
)
def test_start_and_stop_of_zkdash_do_not_count_as_losses(
    observation: Observation, expected: dict[str, bool | None]
) -> None:
    assert {one.rule: one.is_true for one in evaluate_event(event(observation))} == expected


@pytest.mark.parametrize(
    ("route", "incident", "matches"),
    [
        (to(), "orders lost", True),
        (to(), "orders never-connected", True),
        (to(), "orders no-answer", True),
        (to(), "orders session-replaced", True),
        (to(), "orders no-leader", True),
        (to(), "orders suspended", False),
        (to(on=frozenset({"LOST"})), "orders no-leader", False),
        (to(on=frozenset({"suspended"})), "orders suspended", True),
        (to(on=frozenset({"server-*"})), "orders server-down", True),
        (to(on=frozenset({"server-*"})), "orders lost", False),
        (to(on=frozenset({"*"})), "orders lost", True),
        (to(clusters=("prod-*", "search")), "prod-1 lost", True),
        (to(clusters=("prod-*", "search")), "search2 lost", False),
        (to(clusters=("Prod-*",)), "prod-1 lost", False),
        (to(clusters=("prod-[12]",)), "prod-2 lost", True),
        (to(labels=("Label of *",)), "orders lost", True),
        (to(labels=("DC 2",)), "orders lost", False),
        (to(severities=frozenset({"warning"})), "orders lost", False),
        (to(on=frozenset({"*"})), "orders restarted", False),
        (to(on=frozenset({"*"}), severities=frozenset({"info"})), "orders restarted", True),
        (to(on=frozenset({"rest*"})), "orders restarted", True),
    ],
)
def test_route_matches_configured_rules_and_severities(route: AlertConfig, incident: str, matches: bool) -> None:
    cluster, _, name = incident.partition(" ")
    severity = {"restarted": Severity.INFO, "suspended": Severity.WARNING}.get(name, Severity.CRITICAL)
    one = Incident(1, cluster, name, "", severity, Cause.FIRING, "", T0, 1, T0)
    assert route_matches_incident(route, one, ClusterLookup(label=lambda name: f"Label of {name}")) is matches


def test_retry_delay_doubles_from_a_second_to_five_minutes() -> None:
    assert [compute_retry_delay_s(tries, None, 0.5) for tries in range(1, 12)] == [
        1,
        2,
        4,
        8,
        16,
        32,
        64,
        128,
        256,
        300,
        300,
    ]


def test_retry_waits_as_long_as_the_receiver_asks() -> None:
    assert compute_retry_delay_s(1, 30.0, 0.5) == 30
    assert compute_retry_delay_s(6, 30.0, 0.5) == 32
    assert compute_retry_delay_s(1, 86_400.0, 0.5) == 3600


@pytest.mark.slow
@given(st.integers(1, 10**6), st.none() | st.floats(0, 1e12), st.floats(0, 1))
def test_retry_delay_is_between_900_ms_and_an_hour(tries: int, retry_after_s: float | None, chance: float) -> None:
    assert 0.9 <= compute_retry_delay_s(tries, retry_after_s, chance) <= 3600


def incident(number: int = 3, resolved_at: int | None = None, **more: object) -> Incident:
    fields = {"cluster": "orders", "rule": "lost", "subject": "", **more}
    return Incident(
        id=number,
        severity=Severity.CRITICAL,
        cause=Cause.SESSION_TIMEOUT,
        reason="refused",
        opened_at=T0,
        opened_event_id=7,
        last_seen_at=T0,
        firing=resolved_at is None,
        resolved_at=resolved_at,
        resolved_event_id=None if resolved_at is None else 8,
        resolved_why="" if resolved_at is None else "it is connected",
        **fields,  # type: ignore[arg-type]  # fields of its own
    )


def said(kind: DeliveryKind, *incidents: Incident, events: tuple[Event, ...] = (), public_url: str = "") -> dict:
    context = MessageContext(
        {one.id: one for one in events}, {}, ClusterLookup(lambda cluster: f"Label of {cluster}"), public_url
    )
    return json.loads(build_message(kind, incidents, "ops", T0 + 5, context))


def test_loss_message_has_all_details() -> None:
    seen = event(lost("orders", reason="refused"))
    told = said(DeliveryKind.FIRING, incident(), events=(seen,), public_url="https://z.example/")
    data = told["data"]
    assert (told["type"], told["timestamp"]) == ("cluster.lost", "2025-06-15T15:06:40.000Z")
    assert {key: data[key] for key in list(data)[:12]} == {
        "cluster": "orders",
        "label": "Label of orders",
        "state": "LOST",
        "cause": "session-timeout",
        "reason": "refused",
        "since": "2025-06-15T15:06:40.000Z",
        "lasted_ms": 10_000,
        "server": "127.0.0.1:2181",
        "session_id": "0xfffffffffffffffe",
        "event_id": 7,
        "incident_id": 3,
        "url": "https://z.example/timeline/events/7",
    }
    assert data["title"] == "Critical: Label of orders (orders) is unreachable"
    assert "zkdash couldn't reconnect within the session timeout: refused." in data["text"]
    assert "Check that ZooKeeper is running" in data["text"]
    (one,) = data["incidents"]
    assert (one["severity"], one["status"], one["rule"]) == ("critical", "firing", "lost")
    assert one["url"] == "https://z.example/alerts/incidents/3"


def test_recovery_message_has_the_duration() -> None:
    seen = event(connected("orders", T0 + 42_000), 8)
    message = said(DeliveryKind.RESOLVED, incident(resolved_at=T0 + 42_000), events=(seen,))
    assert message["type"] == "cluster.recovered"
    assert message["data"]["state"] == "CONNECTED"
    assert message["data"]["lasted_ms"] == 42_000
    assert message["data"]["url"] is None
    assert message["data"]["incidents"][0]["status"] == "resolved"


def test_end_of_an_outage_that_began_as_a_suspension_is_a_recovery() -> None:
    seen = event(connected("orders", T0 + 42_000), 8)
    suspension = incident(2, T0 + 42_000, rule="suspended")
    told = said(DeliveryKind.RESOLVED, suspension, incident(resolved_at=T0 + 42_000), events=(seen,))
    assert (told["type"], told["data"]["incident_id"], len(told["data"]["incidents"])) == ("cluster.recovered", 3, 2)
    assert told["data"]["title"] == "Resolved: Label of orders (orders) is connected again"
    assert said(DeliveryKind.RESOLVED, suspension, events=(seen,))["type"] == "incidents.resolved"


def test_clock_set_back_causes_no_negative_duration() -> None:
    seen = event(connected("orders", T0 - 1), 8)
    told = said(DeliveryKind.RESOLVED, incident(resolved_at=T0 - 1), events=(seen,))
    assert told["data"]["lasted_ms"] == 0
    assert told["data"]["incidents"][0]["lasted_ms"] == 0


@pytest.mark.parametrize(("subject", "where"), [("config /config/a", "/config/a"), ("config", "a znode")])
def test_incident_of_a_znode_rule_names_the_rule_that_fires(subject: str, where: str) -> None:
    firing = incident(cluster="orders", rule="znode", subject=subject)
    assert format_headline(firing, ClusterLookup()) == f"{where} in orders matches the alert condition config"
    over = incident(cluster="orders", rule="znode", subject=subject, resolved_at=T0)
    assert format_headline(over, ClusterLookup()) == f"{where} in orders no longer matches the alert condition config"


@pytest.mark.parametrize(("resolved_event_id", "names_others"), [(8, True), (None, False)])
def test_closing_for_a_removed_route_does_not_take_its_own_znode_for_others(
    resolved_event_id: int | None, names_others: bool
) -> None:
    ended = replace(incident(rule="znode", subject="pay /pay", resolved_at=T0), resolved_event_id=resolved_event_id)
    context = MessageContext(firing_causes={get_group_key(ended, ClusterLookup())})

    title = json.loads(build_message(DeliveryKind.RESOLVED, [ended], "ops", T0, context))["data"]["title"]

    assert title.startswith("Resolved" if names_others else "No longer monitored")
    assert ("other znodes are still firing" in title) is names_others


def test_late_resolved_notice_says_that_the_problem_is_back() -> None:
    over = incident(resolved_at=T0 + 19_000)
    data = json.loads(build_message(DeliveryKind.RESOLVED, [over], "ops", T0, MessageContext(recurred_ids={over.id})))[
        "data"
    ]
    assert data["title"] == "Recurred: orders is unreachable again after recovering"
    assert data["incidents"][0]["headline"] == "orders is unreachable again after recovering"
    assert data["text"].splitlines() == [
        "The outage of orders lasted 19 s, from 15:06:40 to 15:06:59 UTC.",
        "The problem has since recurred.",
    ]


def test_grouped_message_lists_all_incidents_and_says_once_what_they_share() -> None:
    message = said(DeliveryKind.FIRING, *(incident(number, cluster=f"c{number:03}") for number in range(200)))
    assert message["type"] == "incidents.firing"
    assert len(message["data"]["incidents"]) == 200
    assert message["data"]["title"] == "Critical: 200 clusters are unreachable (c000, c001, c002 and 197 more)"
    assert all(f"(c{number:03})" in message["data"]["text"] for number in range(200))
    assert len(message["data"]["text"].splitlines()) == 6
    assert "cluster" not in message["data"]


def test_incident_resolved_before_sending_is_sent_as_firing_first() -> None:
    seen = event(lost("orders"))
    told = said(DeliveryKind.FIRING, incident(resolved_at=T0 + 1), events=(seen,))
    assert told["type"] == "cluster.lost"
    assert told["data"]["incidents"][0]["status"] == "firing"


def test_server_rule_is_sent_as_an_incident() -> None:
    told = said(DeliveryKind.FIRING, incident(rule="server-down", subject="zk1:2181"))
    assert told["type"] == "incidents.firing"
    assert told["data"]["title"] == "Critical: zk1:2181 in Label of orders (orders) is down"


def test_server_rule_message_has_value_and_advice_once() -> None:
    reason = "zk1:2181: fsync takes 300 ms (limit 100), since 2026-11-26T02:00:00.000Z. Look at the disk of dataLogDir."
    message = said(
        DeliveryKind.FIRING, replace(incident(rule="fsync", subject="zk1:2181"), cause=Cause.FIRING, reason=reason)
    )
    assert message["data"]["incidents"][0]["look_at"] == "Check the disk of dataLogDir."
    assert message["data"]["text"].splitlines()[1:] == [
        "zk1:2181: fsync takes 300 ms (limit 100).",
        "Impact: Clients only wait for this disk if there is no quorum of faster servers.",
        "Next step: Check the disk of dataLogDir.",
    ]


def write_about_servers(servers: str, *incidents: Incident) -> str:
    context = MessageContext(cluster_lookup=ClusterLookup(ensemble=lambda _: view_of(servers)))
    return json.loads(build_message(DeliveryKind.FIRING, incidents, "ops", T0, context))["data"]["text"]


def test_message_names_every_failed_server_once() -> None:
    first, second = (incident(number, rule="server-down", subject=f"zk{number}:2181") for number in (4, 5))
    two_down = "leader, 2 × follower, 2 × down"

    assert "Failed servers: zk4 and zk5 are refusing connections." in write_about_servers(two_down, second)
    assert "Failed servers" not in write_about_servers(two_down, first, second)
    assert "Failed servers" not in write_about_servers("leader, 3 × follower, down", second)
    at_risk = incident(rule="quorum-at-risk")
    assert "Failed servers: zk3 is refusing connections." in write_about_servers("leader, follower, down", at_risk)


@pytest.mark.parametrize(
    ("servers", "is_serving"), [("down, leader, follower", True), ("down, down, not serving", False), ("down", False)]
)
def test_dead_server_only_promises_service_while_the_others_serve(servers: str, is_serving: bool) -> None:
    text = write_about_servers(servers, incident(rule="server-down", subject="zk1:2181"))
    assert ("Impact: Clients can read and write, unless" in text) is is_serving


def test_message_about_a_lost_quorum_says_what_probes_know() -> None:
    view = view_of("down, down, not serving")
    names = ClusterLookup(quorum_loss=lambda _: describe_quorum_loss(view))
    message = build_message(DeliveryKind.FIRING, [incident()], "ops", T0, MessageContext(cluster_lookup=names))
    data = json.loads(message)["data"]
    assert data["text"].splitlines() == [
        "zkdash has had no connection to orders since 15:06:40 UTC.",
        "1 of 3 up; quorum needs 2. zk1 and zk2 are refusing connections; zk3 has no leader.",
        "Impact: Clients can't read or write.",
        "Next step: Check that ZooKeeper is running on zk1 or zk2. Bringing one back restores quorum.",
    ]
    assert data["incidents"][0]["look_at"].startswith("Check that ZooKeeper is running on zk1 or zk2.")
    over = json.loads(
        build_message(
            DeliveryKind.RESOLVED, [incident(resolved_at=T0)], "ops", T0, MessageContext(cluster_lookup=names)
        )
    )
    assert "zk1" not in json.dumps(over)
    assert describe_quorum_loss(view_of("leader, follower, follower")) is None


@pytest.mark.parametrize(
    ("servers", "expected"),
    [
        (["down, down, not serving"], "a has no quorum"),
        (["down"], "a is down"),
        (["3 × silent"], "a is unreachable"),
        (["down", "down"], "2 clusters are down (a and b)"),
        (["down", "3 × silent"], "2 clusters are down or unreachable (a and b)"),
    ],
)
def test_title_says_no_more_and_no_less_than_probes_prove(servers: list[str], expected: str) -> None:
    views = dict(zip("ab", map(view_of, servers), strict=False))
    lookup = ClusterLookup(proven_outage=lambda cluster: name_proven_outage(views[cluster]))
    losses = [incident(number, cluster=cluster) for number, cluster in enumerate(views, start=1)]

    message = build_message(DeliveryKind.FIRING, losses, "ops", T0, MessageContext(cluster_lookup=lookup))

    assert json.loads(message)["data"]["title"] == f"Critical: {expected}"
    assert json.loads(message)["data"]["text"].startswith("Outage in") == ("unreachable" not in expected)


def test_titles_about_a_disconnect_say_that_it_is_zkdashs_own() -> None:
    firing = incident(rule="suspended")
    resolved = incident(rule="suspended", resolved_at=T0)

    assert format_headline(firing, ClusterLookup()) == "zkdash is disconnected from orders"
    assert format_headline(resolved, ClusterLookup()) == "zkdash has reconnected to orders"


def test_every_rule_has_a_title_of_its_own() -> None:
    titles = [rule_type.title for rule_type in incident_types().values()]
    assert all(titles)
    assert len(set(titles)) == len(titles)


def test_times_are_short_only_in_the_text() -> None:
    data = said(DeliveryKind.FIRING, incident())["data"]
    assert "since 15:06:40 UTC." in data["text"]
    assert data["incidents"][0]["opened_at"] == "2025-06-15T15:06:40.000Z"
    tomorrow = build_message(DeliveryKind.FIRING, [incident()], "ops", T0 + 86_400_000, MessageContext())
    assert "since 2025-06-15 15:06:40 UTC." in json.loads(tomorrow)["data"]["text"]


def test_rule_message_contains_its_start_only_once() -> None:
    began, after = format_iso_time(T0 - 60_000), f"zk1:2181 answers again, after {format_duration(75_000)}."
    down = replace(
        incident(rule="server-down", subject="zk1:2181"),
        cause=Cause.FIRING,
        reason=f"zk1:2181 doesn't answer, since {began}. Look at its log.",
    )
    assert said(DeliveryKind.FIRING, down)["data"]["text"].splitlines()[:2] == [
        "Firing in Label of orders (orders) since 15:05:40 UTC.",
        "zk1:2181 doesn't answer.",
    ]
    over = replace(down, resolved_at=T0 + 15_000, resolved_event_id=2, resolved_why=after)
    text = said(DeliveryKind.RESOLVED, over)["data"]["text"]
    assert text.splitlines() == [
        "The problem in Label of orders (orders) lasted 1 min 15 s, from 15:05:40 to 15:06:55 UTC.",
        after,
    ]


def test_headline_of_every_rule_is_filled_in() -> None:
    for name in (*rule_options(), "a {rule} of tomorrow"):
        for resolved_at in (None, T0 + 1):
            one = incident(rule=name, subject="zk1:2181", resolved_at=resolved_at)
            assert "{subject}" not in format_headline(one, ClusterLookup())


def test_test_message_says_that_nothing_is_wrong() -> None:
    told = json.loads(build_test_message("ops", "ada", T0, "https://z.example"))
    assert (told["type"], told["data"]["incidents"]) == ("test", [])
    assert "No action is needed." in told["data"]["text"]


@pytest.mark.slow
@given(st.text(), st.integers(), st.none() | st.integers(-(2**63), 2**63 - 1))
def test_message_can_contain_any_reason_and_time(reason: str, at: int, session_id: int | None) -> None:
    one = Event("a", at, lost("a").kind, lost("a").cause, id=7, reason=reason, session_id=session_id)
    context = MessageContext({7: one}, {3: [one]}, ClusterLookup(lambda _: reason))
    told = build_message(DeliveryKind.FIRING, [incident()], "ops", at, context)
    assert json.loads(told.encode())["data"]["reason"] == reason


PATHS = ClusterLookup(lambda name: name.title(), lambda name: ("kafka", "solr"))


def test_server_incident_names_all_paths_of_the_ensemble() -> None:
    lost = incident(cluster="kafka", rule="no-leader")
    assert format_headline(lost, PATHS) == "the ensemble of Kafka (kafka) and Solr (solr) isn't serving"
    for clusters in (("kafka",), ("solr",)):
        assert route_matches_incident(to(on=frozenset({"*"}), clusters=clusters), lost, PATHS)
        assert not find_silences_of_incident(
            [silence(0, None, clusters=clusters)], lost, PATHS
        )  # the other one isn't silenced
    assert find_silences_of_incident([silence(0, None, clusters=("kafka", "solr"))], lost, PATHS)
    # Each path has its own session, so only this one is named.
    assert format_headline(incident(cluster="kafka"), PATHS) == "Kafka (kafka) is unreachable"


def test_flapping_incident_that_is_not_firing_is_described_correctly() -> None:
    story = Story()
    for second in range(6):
        story.at(second).see(rule("a", "sync-timeout", fires=second % 2 == 0))
    flapping = next(iter(story.past.tracker.open_incidents.values()))
    assert flapping.flapping_since is not None
    assert explain_incident(flapping) == f"{COMES_AND_GOES}sync-timeout was seen."
    story.at(6).see(rule("a", "sync-timeout"))
    assert explain_incident(next(iter(story.past.tracker.open_incidents.values()))) == "sync-timeout was seen."


def test_message_names_every_affected_cluster_that_the_route_selects() -> None:
    lost = incident(cluster="kafka", rule="no-leader")
    for selects, clusters in ((lambda _: True, ["kafka", "solr"]), (lambda name: name == "solr", ["solr"])):
        context = MessageContext(cluster_lookup=PATHS, route_matches_cluster=selects)
        data = json.loads(build_message(DeliveryKind.FIRING, [lost], "ops", T0, context))["data"]
        assert data["clusters"] == data["incidents"][0]["clusters"] == clusters
        assert data["incidents"][0]["cluster"] == clusters[0]
        assert ("kafka" in data["title"] + data["text"]) is ("kafka" in clusters)


def test_most_severe_incidents_are_first_in_the_message() -> None:
    told = [replace(incident(1, rule="znodes"), severity=Severity.WARNING), incident(2, cluster="search")]
    data = said(DeliveryKind.FIRING, *told)["data"]
    assert [one["id"] for one in data["incidents"]] == [2, 1]
    paragraphs = [paragraph.partition("\n") for paragraph in data["text"].split("\n\n")]
    assert [heading.partition(":")[0] for heading, _, _ in paragraphs] == ["Critical", "Warning"]
    assert [text for _, _, text in paragraphs] == [one["text"] for one in data["incidents"]]
