"""A silence for a server covers what that server causes, and nothing that another one does."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from tests.support.builders.planning import silence
from tests.support.builders.verdicts import view_of
from tests.support.services.rule_desk import NAMES, WELL, Desk, track_incidents
from zkdash.alerts.incidents import ClusterLookup, Incident
from zkdash.alerts.silences import Matchers, Silence, find_silences_of_incident
from zkdash.common.events import Cause, Severity
from zkdash.common.sentences import Sentence
from zkdash.config.rules import RuleConfig
from zkdash.ensemble.samples import Counters
from zkdash.ensemble.verdict import Health
from zkdash.rules.engine import FiringRule
from zkdash.rules.ensemble import RULES
from zkdash.rules.probes import Probes
from zkdash.store.rows import to_row

ZK1, ZK2, ZK3 = NAMES


def alert(rule: str, *servers: str, subject: str = "") -> Incident:
    named = tuple((address, f"server.{address[2]}") for address in servers)
    phrases = Sentence((), "prod", servers=named).to_json()
    return Incident(1, "prod", rule, subject, Severity.WARNING, Cause.FIRING, "", 0, 0, 0, reason_phrases=phrases)


ALERTS = {
    "down1": alert("server-down", ZK1, subject=ZK1),
    "back1": alert("restarted", ZK1, subject=ZK1),
    "down2": alert("server-down", ZK2, subject=ZK2),
    "risk1": alert("quorum-at-risk", ZK1),
    "risk2": alert("quorum-at-risk", ZK2),
    "risk12": alert("quorum-at-risk", ZK1, ZK2),
    "risk": alert("quorum-at-risk"),
    "election1": alert("election", ZK1),
    "outage": alert("no-leader", ZK1),
    "lost": alert("lost"),
}


def list_muted(*silences: Silence) -> str:
    return " ".join(name for name, each in ALERTS.items() if find_silences_of_incident(silences, each, ClusterLookup()))


@pytest.mark.parametrize(
    ("filters", "muted"),
    [
        ([{"subjects": (ZK1,)}], "down1 back1 risk1 election1"),
        ([{"subjects": ("server.1",)}], "down1 back1 risk1 election1"),
        ([{"subjects": ("zk*", "!server.2")}], "down1 back1 risk1 election1"),
        ([{"subjects": ("server.*", "nosuchhost")}], ""),
        ([{"subjects": (ZK1, ZK2)}], "down1 back1 down2 risk1 risk2 risk12 election1"),
        ([{"subjects": (ZK1,)}, {"subjects": (ZK2,)}], "down1 back1 down2 risk1 risk2 risk12 election1"),
        ([{"subjects": (ZK1,)}, {"subjects": (ZK2,), "clusters": ("other",)}], "down1 back1 risk1 election1"),
        ([{"subjects": (ZK1,), "rules": ("server-down",)}], "down1"),
        ([{"subjects": (ZK1,), "severities": ("info",)}], ""),
        ([{"subjects": (ZK1, "!(none)")}], "down1 back1"),
    ],
)
def test_what_silences_of_servers_mute(filters: list[dict[str, tuple[str, ...]]], muted: str) -> None:
    assert list_muted(*(silence(0, 60, **each) for each in filters)) == muted


def test_silence_that_covers_several_causes_is_named_once() -> None:
    silences = [silence(0, 60, subjects=(ZK1, ZK2)), silence(0, 60, subjects=(ZK3,))]

    assert find_silences_of_incident(silences, alert("quorum-at-risk", *NAMES), ClusterLookup()) == silences


@pytest.mark.parametrize(
    ("stored", "muted"),
    [
        ({"subjects": [ZK1]}, "down1 back1"),
        ({"subjects": [ZK1, "(none)"], "rules": ["server-down", "quorum-at-risk"]}, "down1 risk1 risk2 risk12 risk"),
    ],
)
def test_silence_stored_by_an_earlier_version_keeps_its_meaning(stored: dict[str, list[str]], muted: str) -> None:
    row = to_row(silence(0, 60)) | {"matchers": json.dumps(stored)}

    assert list_muted(Silence.from_row(row)) == muted


@pytest.mark.parametrize(
    ("states", "known", "numbers"),
    [
        ("leader, follower, down", "", [3]),
        ("leader, 3 × follower, down", "", []),
        ("leader, 2 × follower, 2 × down", "", [4, 5]),
        ("leader, follower, follower", "5 servers vote", []),
    ],
)
def test_missing_voters_cause_the_risk(states: str, known: str, numbers: list[int]) -> None:
    rule = next(rule for rule in RULES if rule.name == "quorum-at-risk")
    evaluation = rule.condition(Probes(view_of(states, known), Counters(()), now=0), RuleConfig())[""]

    assert evaluation.caused_by == tuple(f"zk{number}:2181" for number in numbers)


def see_down(desk: Desk, server: str) -> None:
    followers = tuple(name for name in WELL.followers if name != server)
    verdict = replace(WELL, health=Health.AT_RISK, followers=followers, down=(server,), may_fail=0)
    for _ in range(4):
        desk.see(verdict=verdict, gone=(server,))


@pytest.mark.parametrize("is_restarted", [False, True])
async def test_risk_is_no_longer_muted_once_another_server_causes_it(is_restarted: bool) -> None:
    desk = await Desk().start()
    see_down(desk, ZK2)
    (fired,) = [each for each in desk.recorded if each.rule == "quorum-at-risk"]
    assert Matchers(subjects=(ZK2,)).matches_problem(track_incidents([fired])[0])

    if is_restarted:
        desk = await Desk().start()
        desk.engine.load([FiringRule("prod", fired.rule, "", Severity.WARNING, fired.at, fired.reason_phrases)])
    desk.recorded.clear()
    see_down(desk, ZK3)

    (again,) = [each for each in desk.recorded if each.rule == "quorum-at-risk"]
    assert not Matchers(subjects=(ZK2,)).matches_problem(track_incidents([fired, again])[0])


async def test_former_leader_causes_the_election() -> None:
    desk = await Desk().start()
    desk.see(cnt_election_time=1)
    desk.see(verdict=replace(WELL, leader=ZK2, followers=(ZK1, ZK3)), cnt_election_time=2)

    (election,) = track_incidents(each for each in desk.recorded if each.rule == "election")
    assert election.caused_by == (ZK1,)
