"""Clusters that are paths of one ensemble share incidents."""

from __future__ import annotations

import json

import pytest

from tests.support.builders.observations import T0, connected, lost, notice
from tests.support.builders.outages import LOST_AT, outage
from tests.support.fakes.clock import Clock
from tests.support.fakes.webhook import receiver
from tests.support.services.alerting import alerting, route
from tests.support.services.past import ALERTING, ALONE, Story, event, rule, to
from tests.support.services.stores import ONE_ENGINE
from zkdash.alerts.deliveries import DeliveryKind
from zkdash.alerts.incidents import ClusterLookup
from zkdash.alerts.message import MessageContext, build_message
from zkdash.alerts.tracker import IncidentTracker
from zkdash.common.events import Cause, Severity
from zkdash.common.tags import ClusterIdentity
from zkdash.store import Store
from zkdash.store.deliveries import VisibleTo
from zkdash.timeline.cluster_log import ClusterLog, ClusterVersion

PATHS = ["kafka", "solr"]
TOGETHER = ClusterLookup(clusters_on_same_ensemble=lambda name: PATHS if name in PATHS else (name,))


def story(**more: object) -> Story:
    """Return a story in which both paths and another cluster are connected."""
    return Story(to(on=frozenset({"LOST", "RECOVERED", "*"})), names=TOGETHER).regain(*PATHS, "other")


def test_lost_ensemble_is_one_incident_until_all_its_paths_are_connected() -> None:
    past = story().suspend(*PATHS).at(10).lose("kafka").at(11).lose("solr", "other")
    assert [(kind, incidents) for _, _, kind, incidents in past.told] == [
        ("firing", ["kafka lost"]),
        ("firing", ["other lost"]),
    ]
    lost_ones = [one for one in past.past.incidents.values() if one.rule == "lost"]
    assert [TOGETHER.describe_affected(one) for one in lost_ones] == ["the ensemble of kafka and solr", "other"]
    past.at(60).regain("kafka").at(70)
    assert len(past.told) == 2
    past.regain("solr").at(80)
    assert past.told[2:] == [(70, "ops", "resolved", ["kafka lost"])]


def test_title_names_a_few_of_many_paths_and_the_text_names_all() -> None:
    paths = [f"team-{number:02}" for number in range(1, 13)]
    context = MessageContext(cluster_lookup=ClusterLookup(clusters_on_same_ensemble=lambda _: paths))
    message = build_message(DeliveryKind.FIRING, outage(paths[0], all_paths=True), "ops", LOST_AT, context)
    data = json.loads(message)["data"]
    assert data["title"] == "Critical: the ensemble of team-01, team-02, team-03 and 9 more is unreachable"
    assert f"{', '.join(paths[:-1])} and {paths[-1]}" in data["text"]


def test_ensemble_flaps_whichever_path_is_lost_first() -> None:
    past, at = story(), 0
    for first, second in [PATHS, PATHS[::-1]] * 4:
        past.at(at).suspend(*PATHS).lose(first).lose(second).at(at + 20).regain(second).regain(first)
        at += 50
    kinds = [kind for _, kind in past.at(at).kinds]
    assert kinds == ["firing", "resolved"] * 2 + ["firing", "flapping"]


def flap_kafka_alone():
    past = story()
    for at in range(0, 200, 50):
        past.at(at).suspend("kafka").lose("kafka").at(at + 20).regain("kafka")
    return past.at(200)


def list_open_losses(past):
    losses = [each for each in past.past.tracker.open_incidents.values() if each.rule == "lost"]
    return [(list(TOGETHER.affected_clusters(each)), each.is_flapping) for each in losses]


@pytest.mark.parametrize("order", [PATHS, PATHS[::-1]])
def test_lost_ensemble_replaces_the_alert_that_was_flapping_for_one_path(order):
    past = flap_kafka_alone()
    sent_before = len(past.kinds)
    for at in (200, 250):
        past.at(at).suspend(*PATHS).lose(*order).at(at + 20)
        assert list_open_losses(past) == [(PATHS, False)]
        past.regain(*PATHS)

    assert [kind for _, kind in past.at(1200).kinds[sent_before:]] == ["firing", "resolved"] * 2
    assert list_open_losses(past) == []


def test_path_goes_on_flapping_while_another_one_is_connected():
    past = flap_kafka_alone().suspend("kafka").lose("kafka").at(220)
    assert list_open_losses(past) == [(["kafka"], True)]


def test_single_lost_path_has_its_own_incident() -> None:
    past = story().suspend("kafka").lose("kafka")
    assert [TOGETHER.describe_affected(one) for one in past.past.incidents.values()] == ["kafka"]
    past.at(60).suspend("solr").lose("solr").at(120)
    assert [incidents for *_, incidents in past.told] == [["kafka lost"], ["solr lost"]]


def test_rejected_credentials_affect_only_their_own_path() -> None:
    past = Story(names=TOGETHER).see(notice("kafka", Cause.AUTH_FAILED))
    assert [TOGETHER.describe_affected(one) for one in past.past.incidents.values()] == ["kafka"]


def test_a_long_outage_with_different_session_timeouts_stays_one_incident() -> None:
    past = story().suspend(*PATHS).at(20).lose("kafka").at(60).see(notice("solr", Cause.NO_ANSWER)).at(90).lose("solr")
    past.at(100).regain("solr").at(101).regain("kafka").at(200)
    assert past.kinds == [(20, "firing"), (101, "resolved")]


def test_other_rules_about_a_lost_ensemble_are_inhibited_for_all_its_paths() -> None:
    past = story().suspend(*PATHS).lose("kafka")
    past.see(rule("solr", "no-leader", subject="", severity=Severity.CRITICAL)).at(30)
    assert past.kinds == [(0, "firing")]


def test_problem_of_the_servers_is_notified_while_only_one_path_is_lost() -> None:
    past = story().suspend("kafka").lose("kafka").at(60)
    past.see(rule("solr", "quorum-at-risk", subject="")).at(180)
    assert [incidents for *_, incidents in past.told] == [["kafka lost"], ["solr quorum-at-risk"]]


def test_paths_with_different_rules_share_the_incident_when_both_rules_fire() -> None:
    past = story().see(rule("kafka", "average-latency")).at(60)
    past.see(rule("solr", "average-latency")).at(120).see(rule("kafka", "average-latency", fires=False)).at(180)
    assert past.kinds == [(30, "firing")]
    past.see(rule("solr", "average-latency", fires=False)).at(240)
    assert past.kinds == [(30, "firing"), (180, "resolved")]


def test_critical_route_is_notified_when_an_incident_becomes_critical() -> None:
    routes = to("all", on=frozenset({"*"})), to("critical", on=frozenset({"*"}), severities=frozenset({"critical"}))
    past = Story(*routes, names=TOGETHER).see(rule("kafka", "average-latency")).at(60)
    past.see(rule("solr", "average-latency", severity=Severity.CRITICAL)).at(120)
    assert [(second, route) for second, route, *_ in past.told] == [(30, "all"), (60, "all"), (60, "critical")]


@pytest.mark.parametrize(("is_relapsing", "clusters"), [(True, ["solr"]), (False, [])])
def test_path_that_remains_gets_an_incident_at_once_if_the_flapping_one_was_firing(is_relapsing, clusters):
    past = story()
    for second in (0, 40, 80):
        past.at(second).suspend(*PATHS).lose(*PATHS).at(second + 20).regain(*PATHS)
    if is_relapsing:
        past.at(120).suspend(*PATHS).lose(*PATHS)
    tracker = IncidentTracker(
        ALERTING,
        cluster_lookup=ALONE,
        conditions=past.past.tracker.conditions.values(),
        incidents=past.past.tracker.open_incidents.values(),
    )

    tracker.close_unwatched(lambda cluster: cluster == "solr", past.past.at)
    tracker.open_missing_incidents(lambda cluster: cluster == "solr", past.past.at)
    assert [incident.cluster for incident in tracker.open_incidents.values()] == clusters


def remove_path(past, removed, *, ensemble_of_other="one"):
    """Return a tracker after one path was removed, and the rules that it has handed over."""
    (other,) = set(PATHS) - {removed}
    now = past.past.at
    log = ClusterLog(
        [
            ClusterVersion(removed, ClusterIdentity(removed), "one", T0, now),
            ClusterVersion(other, ClusterIdentity(other), ensemble_of_other, T0),
        ]
    )
    tracker = IncidentTracker(
        ALERTING,
        cluster_lookup=ClusterLookup(log=lambda: log),
        conditions=past.past.tracker.conditions.values(),
        incidents=past.past.tracker.open_incidents.values(),
    )
    rules = tracker.hand_over_shared(other.__eq__)
    tracker.close_unwatched(other.__eq__, now)
    tracker.open_missing_incidents(other.__eq__, now)
    return tracker, [(each.cluster, each.rule) for each in rules]


@pytest.mark.parametrize(("removed", "other"), [PATHS, PATHS[::-1]])
def test_acknowledged_outage_goes_on_under_the_path_that_remains(removed, other):
    past = story().suspend(*PATHS).lose(*PATHS).at(60)
    past.past.acknowledge(-1)
    tracker, rules = remove_path(past, removed)
    assert [(each.id, each.cluster, each.is_acknowledged) for each in tracker.open_incidents.values()] == [
        (-1, other, True)
    ]
    assert not rules

    tracker.apply_event(event(connected(other)))
    assert not tracker.open_incidents


def test_rule_about_servers_goes_on_under_the_path_that_remains():
    tracker, rules = remove_path(story().see(rule("kafka", "server-down")).at(60), "kafka")
    assert rules == [("solr", "server-down")]
    assert [(each.id, each.cluster) for each in tracker.open_incidents.values()] == [(-1, "solr")]

    tracker.apply_event(event(rule("solr", "server-down", fires=False)))
    assert not tracker.open_incidents


def test_nothing_is_handed_over_to_other_servers_or_to_a_path_that_has_recovered():
    elsewhere, _ = remove_path(story().see(rule("kafka", "server-down")).at(60), "kafka", ensemble_of_other="two")
    recovered, _ = remove_path(story().suspend(*PATHS).lose(*PATHS).regain("solr").at(60), "kafka")
    for tracker in (elsewhere, recovered):
        assert [(each.cluster, each.is_unwatched) for each in tracker.changed_incidents.values()] == [("kafka", True)]


@pytest.mark.gate
async def test_a_path_that_remains_keeps_an_incident_when_the_other_one_is_removed(store: Store) -> None:
    clock = Clock(T0)
    async with receiver() as there, alerting(store, clock, route(there)) as services:
        services.bus.clusters.on_same_ensemble = TOGETHER.clusters_on_same_ensemble
        await services.record(lost("kafka"), lost("solr"))
        await services.tried(1)
        (delivery,) = await services.alerts.deliveries()
        for seen, entire, visible in ((["kafka"], [], False), (PATHS, PATHS, True)):
            bounds = VisibleTo(tuple(seen), (), tuple(entire), notified_routes=("ops",))
            assert (await services.alerts.delivery(delivery.id, bounds) is not None) is visible
        services.bus.clusters.on_same_ensemble = lambda name: (name,)
        clock.at += 60_000
        services.alerts.watch_only(["solr"])
        await services.tried(3)
        clock.at += 60_000
        await services.record(connected("solr"))
        await services.tried(4)
        sent = [hit.json() for hit in there.hits]
    assert sorted((one["type"], one["data"]["incidents"][0]["clusters"]) for one in sent) == [
        ("cluster.lost", ["kafka", "solr"]),
        ("cluster.lost", ["solr"]),
        ("cluster.recovered", ["solr"]),
        ("incidents.resolved", ["kafka"]),
    ]


@pytest.mark.gate
@ONE_ENGINE
async def test_each_route_hears_of_the_clusters_that_it_selects(store: Store) -> None:
    clock = Clock(T0)
    async with receiver() as there:
        routes = [route(there, name, clusters=(name,)) for name in PATHS]
        async with alerting(store, clock, *routes, route(there, "all")) as services:
            services.bus.clusters.on_same_ensemble = TOGETHER.clusters_on_same_ensemble
            await services.record(lost("kafka"), lost("solr"))
            await services.tried(3)
            clock.at += 60_000
            await services.record(connected("solr"), connected("kafka"))
            await services.tried(6)
        sent = [hit.json()["data"] for hit in there.hits]
    selected = {data["route"]: ({data["cluster"], *data["clusters"]}, data["title"]) for data in sent}
    assert selected == {
        "kafka": ({"kafka"}, "Resolved: kafka is connected again"),
        "solr": ({"solr"}, "Resolved: solr is connected again"),
        "all": ({"kafka", "solr"}, "Resolved: the ensemble of kafka and solr is connected again"),
    }
    threads = {(data["route"], incident["thread"]) for data in sent for incident in data["incidents"]}
    assert len(threads) == 3  # the same when firing and when resolved
