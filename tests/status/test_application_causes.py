"""Which outage an application's problem follows, and when that is its cause. Times are seconds."""

from dataclasses import replace

import pytest

from zkdash.apps.application import Application, ApplicationStatus, ClusterApplications, application_types
from zkdash.common.path_aliases import PathAliases
from zkdash.common.team_paths import to_stored_paths
from zkdash.rules.rule import Impact
from zkdash.status.application_causes import Expiry, find_own_znodes, link_to_outage
from zkdash.status.outages import Outage
from zkdash.status.review import plan_next_review
from zkdash.status.story import FaultLocation

NODE = "/solr/live_nodes/1"
ALIASES = PathAliases()
PROBLEM = Outage(id=9, cluster="a", event_id=9, rule="app-unavailable", impact=Impact.APP_UNAVAILABLE, started_at=0)
OUTAGE = Outage(
    id=1, cluster="a", event_id=1, rule="lost", impact=Impact.UNAVAILABLE, started_at=100_000, ended_at=120_000
)


def expiry(at, timeout=40, path=NODE, *, is_clients_fault=False):
    return Expiry(1000 * at, 1000 * timeout, ["/elsewhere", path], is_clients_fault)


def link(began_at, *expiries, outages=(OUTAGE,), problem=PROBLEM):
    linked = link_to_outage(problem, 1000 * began_at, outages, expiries, {NODE})
    return linked.follows_id, linked.expired_sessions


@pytest.mark.parametrize(("began_at", "follows_id"), [(99, None), (100, 1), (110, 1), (240, 1), (241, None)])
def test_timing_alone_is_never_a_cause(began_at, follows_id):
    assert link(began_at) == (follows_id, 0)


@pytest.mark.parametrize(
    ("began_at", "expired", "is_caused"),
    [
        pytest.param(161, expiry(160), True, id="one timeout after the outage"),
        pytest.param(171, expiry(170), True, id="noticed late"),
        pytest.param(172, expiry(171), False, id="outlived its timeout"),
        pytest.param(161, expiry(160, timeout=10), False, id="outlived a short timeout"),
        pytest.param(161, expiry(160, timeout=0), False, id="unknown timeout"),
        pytest.param(110, expiry(99), False, id="before the outage"),
        pytest.param(110, expiry(105), True, id="in the outage"),
        pytest.param(220, expiry(160), True, id="problem a minute later"),
        pytest.param(221, expiry(160), False, id="problem too late"),
        pytest.param(150, expiry(160), True, id="problem seen first"),
        pytest.param(149, expiry(160), False, id="problem too early"),
        pytest.param(161, expiry(160, path="/kafka/controller"), False, id="another application"),
        pytest.param(161, expiry(160, is_clients_fault=True), False, id="fault of the client"),
    ],
)
def test_outage_is_the_cause_only_if_it_cost_a_session_just_before_the_problem(began_at, expired, is_caused):
    assert link(began_at, expired) == (1, int(is_caused))


def test_session_with_a_long_timeout_links_a_problem_that_is_too_late_to_follow():
    assert link(301, expiry(300, timeout=180)) == (1, 1)


def test_cause_comes_before_a_later_outage_that_was_only_followed():
    later = replace(OUTAGE, id=2, started_at=162_000, ended_at=165_000)
    assert link(170, outages=[OUTAGE, later]) == (2, 0)
    assert link(170, expiry(159), expiry(160), outages=[OUTAGE, later]) == (1, 2)


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({"is_own_fault": True}, (None, 0)),
        ({"impact": Impact.NONE}, (None, 0)),
        ({"impact": Impact.NONE, "fault": FaultLocation.SERVER}, (None, 0)),
        ({"impact": Impact.NONE, "fault": FaultLocation.ELECTION}, (1, 1)),
        ({"impact": Impact.NO_WRITES, "ended_at": None}, (1, 1)),
        ({"is_planned": True}, (1, 1)),
    ],
)
def test_problem_only_follows_what_kept_clients_from_using_zookeeper(change, expected):
    assert link(161, expiry(160), outages=[replace(OUTAGE, **change)]) == expected


def test_election_does_not_take_the_blame_from_an_outage():
    election = replace(
        OUTAGE, id=2, impact=Impact.NONE, fault=FaultLocation.ELECTION, started_at=130_000, ended_at=131_000
    )
    assert link(161, expiry(160), outages=[OUTAGE, election]) == (1, 1)


def test_revised_evidence_takes_a_cause_back():
    caused = link_to_outage(PROBLEM, 161_000, [OUTAGE], [expiry(160), expiry(159)], {NODE})
    assert (caused.follows_started_at, caused.first_expired_at) == (100_000, 159_000)
    assert link(161, expiry(160, is_clients_fault=True), problem=caused) == (1, 0)
    assert link_to_outage(caused, 161_000, [], [], {NODE}) == PROBLEM


def test_short_problem_is_reviewed_until_its_losses_are_final():
    short = replace(PROBLEM, ended_at=2_000, follows_id=1)
    assert plan_next_review(short, 140_000) is not None
    assert plan_next_review(short, 181_000) is None
    assert plan_next_review(replace(short, follows_id=None), 140_000) is None


def find_own(subject, type_name="", root="/", places=(), paths=()):
    statuses = ()
    if app_type := application_types().get(type_name):
        subtrees = tuple(map(app_type.forms[0].at, places or [root]))
        statuses = (ApplicationStatus(Application(app_type, root, subtrees), at=0),)
    problem = replace(PROBLEM, subject=subject, paths=to_stored_paths(paths))
    return find_own_znodes(problem, ClusterApplications(statuses), ALIASES)


@pytest.mark.parametrize("type_name", ["kafka", ""], ids=["running", "gone"])
def test_application_without_a_chroot_owns_only_its_own_children(type_name):
    own = find_own("kafka /", type_name)
    assert "/brokers/ids/1" in own
    assert "/controller" in own
    assert NODE not in own


def test_application_is_found_by_the_alias_of_its_path():
    subject = ALIASES.hide_path("solr /solr")
    assert NODE in find_own(subject, "solr", "/solr")
    assert find_own(subject, "solr", "/other") is None


def test_sessions_of_other_tables_are_not_those_of_a_broken_table():
    own = find_own("clickhouse /", "clickhouse", places=["/ch/a", "/ch/b"], paths=["/ch/a"])
    assert "/ch/a/replicas/r1/is_active" in own
    assert "/ch/b/replicas/r1/is_active" not in own
