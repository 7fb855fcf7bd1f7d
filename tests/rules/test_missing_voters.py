"""The alert about a configured voter that has never responded, from its start to each of its ends."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from tests.support.builders.verdicts import NOW, ensemble, view_of
from tests.support.services.rule_desk import Desk, list_outcomes, track_incidents
from zkdash.alerts.deliveries import DeliveryKind
from zkdash.alerts.message import MessageContext, build_message
from zkdash.ensemble.failures import choose_first_step
from zkdash.ensemble.verdict import assess_ensemble
from zkdash.features.clusters.servers import determine_server_state
from zkdash.rules.engine import FiringRule

ZK3 = "zk3:2181"
MISSING = "leader, follower, not reachable"


def watch(desk: Desk, servers: str, known: str = "", *, has_asked_for_members: bool = True) -> None:
    """Show the same ensemble for longer than the rules' delays."""
    status = replace(view_of(servers, known), cluster="prod", has_asked_for_members=has_asked_for_members)
    for _ in range(3):
        desk.now += 40_000
        desk.service.evaluate(status, [], desk.now)


async def restart(desk: Desk) -> Desk:
    restarted = await Desk().start()
    restarted.now = desk.now
    restarted.recorded += desk.recorded
    restarted.engine.load(
        FiringRule(alert.cluster, alert.rule, alert.subject, alert.severity, alert.began_at, alert.reason_phrases)
        for alert in track_incidents(desk.recorded)
    )
    return restarted


@pytest.mark.parametrize(("state", "predicate"), [("not reachable", "isn't responding"), ("down", "is down")])
async def test_message_only_says_down_with_evidence_and_else_how_to_end_the_alert(state: str, predicate: str) -> None:
    desk = await Desk().start()
    watch(desk, f"leader, follower, {state}")

    message = build_message(DeliveryKind.FIRING, track_incidents(desk.recorded), "ops", desk.now, MessageContext())
    alert = next(each for each in json.loads(message)["data"]["incidents"] if each["rule"] == "server-down")

    assert (alert["headline"], alert["severity"]) == (f"{ZK3} in prod {predicate}", "critical")
    assert ("firewall" in alert["look_at"]) == (state == "not reachable")


async def test_restart_of_zkdash_neither_ends_nor_repeats_the_alert() -> None:
    desk = await Desk().start()
    watch(desk, MISSING)

    restarted = await restart(desk)
    watch(restarted, "3 × not asked", "members not listed")
    watch(restarted, MISSING, "members not listed")
    watch(restarted, MISSING)

    assert restarted.recorded == desk.recorded
    assert list_outcomes(restarted.recorded) == [(ZK3, "open")]


@pytest.mark.parametrize("is_restarted", [False, True])
@pytest.mark.parametrize(
    ("servers", "known", "outcome"),
    [
        ("leader, 2 × follower", "", "recovered"),
        (MISSING, "the leader counts 3 in sync", "recovered"),
        (MISSING, "zk3 isn't configured", "unwatched"),
        ("leader, follower", "", "unwatched"),
        ("2 × follower, not reachable", "", "open"),
    ],
)
async def test_alert_ends_once_the_server_is_seen_or_removed(
    servers: str, known: str, outcome: str, is_restarted: bool
) -> None:
    desk = await Desk().start()
    watch(desk, MISSING)
    if is_restarted:
        desk = await restart(desk)

    watch(desk, servers, known)

    assert list_outcomes(desk.recorded) == [(ZK3, outcome)]


async def test_unconfigured_member_that_was_seen_to_fail_keeps_its_alert_after_a_restart() -> None:
    desk = await Desk().start()
    watch(desk, "leader, follower, down", "zk3 isn't configured")

    restarted = await restart(desk)
    watch(restarted, "leader, follower", "members not listed", has_asked_for_members=False)
    watch(restarted, MISSING, "zk3 isn't configured")

    assert (ZK3, "open") in list_outcomes(restarted.recorded)


@pytest.mark.parametrize(("known", "state"), [("", "silent"), ("zk3 isn't configured", "not reachable from zkdash")])
def test_pages_and_api_show_the_state_that_the_verdict_counts(known: str, state: str) -> None:
    status = view_of(MISSING, known)
    assert determine_server_state(ZK3, status.samples[ZK3], status.verdict) == state
    assert ("firewall" in choose_first_step(status, "", ("zk1", 2181)).text) == (state == "silent")


async def test_voter_that_became_an_observer_is_not_missed_while_the_list_is_outdated() -> None:
    desk = await Desk().start()
    watch(desk, "leader, follower, not serving")

    watch(
        desk, "leader, follower, observer", "zk3 is listed as a voter; zk3 last served as an observer; 3 servers vote"
    )

    # Two voters aren't fault tolerant again, so that alert is closed without a recovery.
    assert list_outcomes(desk.recorded) == [("", "unwatched"), (ZK3, "recovered")]


def test_server_that_is_too_slow_for_probes_is_not_missing_while_it_has_a_session() -> None:
    servers, samples = ensemble(MISSING.split(", "))
    assert assess_ensemble(servers, samples, NOW, listed_voter_count=3).missing == (ZK3,)
    assert assess_ensemble(servers, samples, NOW, listed_voter_count=3, servers_with_sessions=[ZK3]).missing == ()


def test_voter_behind_a_firewall_is_not_missing_between_rare_counts_of_the_leader() -> None:
    status = view_of(MISSING, "the leader counts 3 in sync")
    verdict = assess_ensemble(
        status.servers, status.samples, NOW + 120_000, full_samples=status.full_samples, listed_voter_count=3
    )
    assert (verdict.synced, verdict.missing) == (None, ())
