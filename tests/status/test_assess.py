"""The table of cases: what each combination of session, probes, alerts and applications makes of a cluster."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from tests.support.builders.verdicts import view_of
from zkdash.alerts.causes import IncidentGroup
from zkdash.alerts.current import ClusterAlerts
from zkdash.alerts.incidents import STATE_RULES, Incident
from zkdash.alerts.silences import Matchers, Silence, SilenceSource
from zkdash.apps.model import Problem, Rule
from zkdash.common.events import Cause, Severity, State
from zkdash.common.sentences import Sentence
from zkdash.ensemble.samples import Sample
from zkdash.ensemble.server_states import EarlierFailure
from zkdash.ensemble.verdict import EnsembleStatus, Health, Verdict
from zkdash.rules.catalog import incident_types
from zkdash.rules.rule import Impact
from zkdash.status.assess import Signals, assess_cluster
from zkdash.status.audiences import get_public_level
from zkdash.status.outage_parts import join_parts
from zkdash.status.outages import Outage
from zkdash.status.story import FaultLocation
from zkdash.status.wording import describe_condition, explain_zookeeper, name_problem
from zkdash.zookeeper.states import ClusterStatus

ALERT_OPENED_AT, SESSION_SINCE, PROBED_AT, NOW = 40, 100, 150, 200
CONNECTED = ClusterStatus(State.CONNECTED, Cause.CONNECTED, SESSION_SINCE, 1, "zk1:2181", "", 10.0)
RECONNECTED = replace(CONNECTED, since=PROBED_AT + 1)
SUSPENDED = replace(CONNECTED, state=State.SUSPENDED, cause=Cause.CONNECTION_LOST)
LOST = replace(CONNECTED, state=State.LOST, cause=Cause.SESSION_TIMEOUT)
STARTING = replace(LOST, cause=Cause.STARTING)
NEVER_CONNECTED = replace(LOST, cause=Cause.NEVER_CONNECTED)
DENIED = replace(LOST, cause=Cause.AUTH_FAILED)
PRESENT: Any = object()
"""Stands for a silence or a rule's settings, of which only the presence matters."""


def alert(rule: str, severity: Severity = Severity.CRITICAL, **changes: Any) -> Incident:
    return replace(Incident(1, "a", rule, "", severity, Cause.FIRING, "", ALERT_OPENED_AT, 1, NOW), **changes)


def application(rule: Rule, severity: Severity = Severity.CRITICAL, *, outdated: bool = False) -> Any:
    return SimpleNamespace(severity=severity, outdated=outdated, problems=[Problem(rule, "", severity=severity)])


def given(
    session: ClusterStatus = CONNECTED,
    health: str = "healthy",
    *,
    alerts: Sequence[Incident] = (),
    is_silenced: bool = False,
    maintenance: Sequence[Silence] = (),
    down: tuple[str, ...] = (),
    **others: Any,
) -> Signals:
    samples = {"zk1:2181": Sample("a", "zk1:2181", PROBED_AT, ok=True)}
    ensemble = EnsembleStatus("a", samples=samples, verdict=Verdict(Health(health), "as probed", servers=3, down=down))
    groups = tuple(IncidentGroup((each,)) for each in alerts)
    cluster_alerts = ClusterAlerts(
        groups, silence=PRESENT if is_silenced else None, maintenance_silences=tuple(maintenance)
    )
    return Signals(session, ensemble, dict.fromkeys(Rule, PRESENT), cluster_alerts)._replace(**others)


SLOW = alert("slow", Severity.WARNING)
DATA_LOST = alert("data-lost")
FLAPPING = alert("no-leader", id=2, firing=False, flapping_since=50)
OFFLINE_PARTITION = application(Rule.UNAVAILABLE)
RECORD = Outage(id=7, cluster="a", event_id=1, rule="lost", impact=Impact.UNAVAILABLE, started_at=30)
OWN_FAULT = replace(RECORD, is_own_fault=True, fault=FaultLocation.ZKDASH)
STUCK_WITHOUT_PROBES = EnsembleStatus("a", verdict=Verdict(Health.NO_WRITES, "nothing can be written"))
PLANNED = Silence(3, Matchers(("a",)), 20, NOW + 50, "", "why", "ada", SilenceSource.API, 20, is_maintenance=True)
PLANNED_FOR_ZK1 = replace(PLANNED, matchers=Matchers(("a",), subjects=("zk1:2181",)))

# The expected level, impact, problem and public level.
CASES = {
    "healthy": (given(), "ok none none ok"),
    "maintenance, up": (given(maintenance=[PLANNED]), "maintenance none maintenance maintenance"),
    "maintenance, off": (
        given(LOST, "no-quorum", alerts=[alert("no-leader")], maintenance=[PLANNED_FOR_ZK1, PLANNED]),
        "maintenance none maintenance maintenance",
    ),
    "maintenance hides no data loss": (
        given(LOST, "no-quorum", alerts=[DATA_LOST], maintenance=[PLANNED]),
        "critical data-lost alert warning",
    ),
    "maintenance of one server": (
        given(LOST, "no-quorum", maintenance=[PLANNED_FOR_ZK1]),
        "critical unavailable no-quorum critical",
    ),
    "not probed": (given(health="not-probed"), "ok none none ok"),
    "probes don't tell": (given(health="unknown"), "unknown none health-unknown ok"),
    "a follower has failed": (given(health="degraded"), "warning none degraded ok"),
    "at risk": (given(health="at-risk"), "warning none at-risk ok"),
    "missing path": (given(replace(CONNECTED, missing_path="/a")), "warning none path-not-found ok"),
    "no writes": (given(health="no-writes"), "critical no-writes no-writes critical"),
    "no writes, not probed": (given(ensemble=STUCK_WITHOUT_PROBES), "critical no-writes no-writes critical"),
    "starting": (given(STARTING, alerts=[SLOW]), "connecting none connecting connecting"),
    "starting in an outage": (given(STARTING, alerts=[alert("lost")]), "critical unavailable alert critical"),
    "starting after denied access": (
        given(STARTING, alerts=[alert("lost", cause=Cause.AUTH_FAILED)]),
        "connecting none connecting connecting",
    ),
    "disconnected": (given(SUSPENDED, "at-risk"), "warning none disconnected warning"),
    "no quorum": (given(SUSPENDED, "no-quorum"), "critical unavailable no-quorum critical"),
    "no response": (given(replace(SUSPENDED, cause=Cause.NO_ANSWER)), "critical unavailable unreachable critical"),
    "lost": (given(LOST, alerts=[DATA_LOST]), "critical unavailable unreachable critical"),
    "lost from this zone only": (given(LOST, ongoing_outages=[OWN_FAULT]), "critical none unreachable unknown"),
    "never connected": (given(NEVER_CONNECTED), "critical unavailable never-connected critical"),
    "connected in an earlier run": (
        given(NEVER_CONNECTED, has_worked=True),
        "critical unavailable unreachable critical",
    ),
    "denied": (given(DENIED, alerts=[alert("lost")]), "critical none access-denied unknown"),
    "denied, no quorum": (given(DENIED, "no-quorum"), "critical unavailable no-quorum critical"),
    "reconnected": (given(RECONNECTED, "no-quorum", alerts=[alert("lost"), alert("server-down")]), "ok none none ok"),
    "reconnected without data": (
        given(RECONNECTED, "no-quorum", alerts=[DATA_LOST]),
        "critical data-lost alert warning",
    ),
    "zkdash is offline": (
        given(LOST, "no-quorum", alerts=[alert("no-leader")], is_zkdash_offline=True),
        "unknown none not-monitored unknown",
    ),
    "zkdash is overloaded": (given(is_zkdash_offline=True), "ok none none ok"),
    "zkdash is overloaded, servers refuse": (
        given(LOST, "no-quorum", down=("zk1",), is_zkdash_offline=True),
        "critical unavailable no-quorum critical",
    ),
    "info": (given(alerts=[alert("election", Severity.INFO)]), "ok none none ok"),
    "warning": (given(alerts=[SLOW]), "warning none alert ok"),
    "critical alert, at risk": (given(health="at-risk", alerts=[alert("slow")]), "critical none at-risk ok"),
    "data lost, at risk": (given(health="at-risk", alerts=[DATA_LOST]), "critical data-lost alert warning"),
    "rule that no longer exists": (given(alerts=[alert("removed")]), "critical none alert ok"),
    "flapping, not firing": (given(alerts=[FLAPPING]), "critical none flapping ok"),
    "flapping and firing": (given(alerts=[replace(FLAPPING, firing=True)]), "critical unavailable alert critical"),
    "silenced alerts": (given(alerts=[SLOW, FLAPPING], is_silenced=True), "ok none none ok"),
    "silenced, at risk": (given(health="at-risk", is_silenced=True), "warning none at-risk ok"),
    "application unavailable": (
        given(applications=[OFFLINE_PARTITION]),
        "critical app-unavailable application warning",
    ),
    "its rule is off": (given(applications=[OFFLINE_PARTITION], rules={}), "ok none none ok"),
    "outdated application": (given(applications=[application(Rule.UNAVAILABLE, outdated=True)]), "ok none none ok"),
    "application behind": (
        given(applications=[application(Rule.BEHIND, Severity.WARNING)]),
        "warning none application ok",
    ),
    "silenced deadlock": (
        given(applications=[application(Rule.DEADLOCK)], is_silenced=True),
        "warning none application ok",
    ),
}


@pytest.mark.parametrize(("signals", "expected"), CASES.values(), ids=CASES)
def test_status_follows_the_table(signals: Signals, expected: str) -> None:
    condition = assess_cluster(signals, NOW)
    assert f"{condition.level} {condition.impact} {condition.problem} {get_public_level(condition)}" == expected
    assert name_problem(condition)
    assert describe_condition(condition).sentence.endswith(".")
    assert "".join(explain_zookeeper(condition)).endswith(".")


@pytest.mark.parametrize(
    "rule",
    [name for name, rule in incident_types().items() if rule.impact is not Impact.NONE and name not in STATE_RULES],
)
def test_rule_with_an_impact_is_critical_despite_a_silence_and_names_no_znode(rule: str) -> None:
    severity = Severity.CRITICAL if rule == "app-unavailable" else Severity.WARNING
    firing = alert(rule, severity, subject="kafka /secret", reason="/secret")
    condition = assess_cluster(given(alerts=[firing], is_silenced=True), NOW)
    assert (condition.level, condition.impact, condition.rule) == ("critical", incident_types()[rule].impact, rule)
    assert not condition.is_urgent
    assert "secret" not in f"{condition} {describe_condition(condition)}"


@pytest.mark.parametrize(
    ("alerts", "shown"),
    [
        ([alert("suspended", Severity.WARNING), alert("election", Severity.INFO)], None),
        ([replace(FLAPPING, severity=Severity.WARNING), SLOW], SLOW.id),
        ([FLAPPING, SLOW], FLAPPING.id),
        ([alert("lost"), FLAPPING], FLAPPING.id),
    ],
)
def test_serving_cluster_shows_the_alert_that_explains_its_level(alerts: list[Incident], shown: int | None) -> None:
    assert assess_cluster(given(alerts=alerts), NOW).alert_id == shown


ZK3_DOWN = EarlierFailure(frozenset({"zk3"}), 70)
STARTS = {
    "suspended, then lost": ([given(SUSPENDED), given(replace(LOST, since=180))], SESSION_SINCE),
    "lost again": ([given(LOST), given(), given(replace(LOST, since=180))], 180),
    "lost before a restart": ([given(NEVER_CONNECTED, alerts=[alert("lost")])], ALERT_OPENED_AT),
    "flapping": ([given(LOST, alerts=[alert("lost", flapping_since=50)])], SESSION_SINCE),
    "a server was down before": ([given(LOST, alerts=[alert("server-down")])], SESSION_SINCE),
    "recorded": ([given(LOST, ongoing_outages=[RECORD])], RECORD.started_at),
    "the database has gone away": ([given(LOST, ongoing_outages=[RECORD]), given(LOST)], RECORD.started_at),
    "record of another cause": ([given(alerts=[DATA_LOST], ongoing_outages=[RECORD])], ALERT_OPENED_AT),
    "at risk before a restart": ([given(health="at-risk", alerts=[alert("server-down")])], ALERT_OPENED_AT),
    "at risk before a restart, and no alert yet": (
        [given(health="at-risk", down=("zk3",), earlier_failure=ZK3_DOWN)],
        70,
    ),
    "at risk since an outage, and then a restart": (
        [given(health="at-risk", down=("zk3",), alerts=[alert("server-down")], earlier_failure=ZK3_DOWN)],
        70,
    ),
    "another server was down before a restart": (
        [given(health="at-risk", down=("zk2",), earlier_failure=ZK3_DOWN)],
        NOW,
    ),
    "at risk after an outage": ([given(LOST), given(health="at-risk", alerts=[alert("server-down")])], NOW + 1),
    "at risk during a maintenance": (
        [given(health="at-risk", maintenance=[PLANNED]), given(health="at-risk", alerts=[alert("server-down")])],
        ALERT_OPENED_AT,
    ),
    "lost only after a maintenance": (
        [given(LOST, maintenance=[PLANNED]), given(), given(replace(LOST, since=202))],
        202,
    ),
    "recovered": ([given(health="at-risk"), given(), given()], NOW + 1),
    "application before the settings were saved": (
        [given(applications=[OFFLINE_PARTITION], application_problem_starts={Rule.UNAVAILABLE: 70})],
        70,
    ),
    "another problem of an application": (
        [given(applications=[OFFLINE_PARTITION], application_problem_starts={Rule.BEHIND: 70})],
        NOW,
    ),
}


@pytest.mark.parametrize(("steps", "since"), STARTS.values(), ids=STARTS)
def test_since_is_when_the_problem_began(steps: list[Signals], since: int) -> None:
    condition = None
    for now, signals in enumerate(steps, NOW):
        condition = assess_cluster(signals, now, condition)
    assert condition is not None
    assert condition.since == since


@pytest.mark.parametrize(
    ("signals", "is_urgent"),
    [
        (given(LOST), True),
        (given(SUSPENDED), False),
        (given(SUSPENDED, alerts=[SLOW]), False),
        (given(SUSPENDED, alerts=[alert("lost")]), True),
        (given(CONNECTED, alerts=[alert("lost")]), False),
        (given(STARTING, alerts=[alert("slow")]), False),
        (given(SUSPENDED)._replace(alerts=ClusterAlerts((), worsening_paths=frozenset({""}))), True),
    ],
    ids=["lost", "disconnected", "warning", "critical alert", "recovered", "connecting", "about to worsen"],
)
def test_cluster_is_urgent_while_it_is_critical_or_about_to_be(signals, is_urgent) -> None:
    assert assess_cluster(signals, NOW).is_urgent is is_urgent


def test_missing_path_is_named_without_advice_because_links_show_it_too() -> None:
    condition = assess_cluster(given(replace(CONNECTED, missing_path="/app"), "not-probed"), NOW)

    assert explain_zookeeper(condition) == ("The configured path ", "/app", " doesn't exist in this cluster.")
    assert describe_condition(condition) == ("/app doesn't exist in this cluster.", "Connected.")


@pytest.mark.parametrize("records", [[], [RECORD], [replace(RECORD, is_planned=True)]])
def test_an_outage_that_outlasts_a_maintenance_counts_from_its_end(records: list[Outage]) -> None:
    off = given(LOST, "no-quorum", alerts=[alert("no-leader")], ongoing_outages=records)
    planned = off._replace(alerts=replace(off.alerts, maintenance_silences=(PLANNED,)))

    during = assess_cluster(planned, NOW)
    after = assess_cluster(off, NOW + 60, during)
    later = assess_cluster(off, NOW + 900, after)

    assert (during.since, during.is_urgent, during.zookeeper.problem) == (PLANNED.starts_at, False, "no-quorum")
    assert (after.level, after.counted_since, after.is_urgent) == ("critical", PLANNED.ends_at, True)
    assert later.counted_since == PLANNED.ends_at
    assert after.since == later.since == (RECORD.started_at if records else ALERT_OPENED_AT)


def test_a_split_outage_keeps_its_start_after_a_restart() -> None:
    planned = replace(RECORD, is_planned=True, is_continued=True, ended_at=90)
    rest = replace(RECORD, id=8, is_continuation=True, started_at=90)

    condition = assess_cluster(given(LOST, ongoing_outages=[rest], joined_outages=join_parts([planned, rest])), NOW)

    assert (condition.since, condition.counted_since, condition.outage_id) == (planned.started_at, 90, rest.id)


@pytest.mark.parametrize(
    ("servers", "known", "word"),
    [
        ("leader, follower, refuses", "zk3 isn't listed there", "at risk"),
        ("leader, follower, refuses", "zk3 isn't listed there; the leader counts 3 in sync", "healthy"),
        ("leader, follower, refuses", "", "at risk"),
        ("leader, follower, not reachable", "", "at risk"),
        ("leader, follower, not reachable", "zk3 isn't configured", "healthy"),
        ("leader, 2 × follower, refuses", "members not listed", "healthy"),
        ("leader, 2 × follower", "5 servers vote", "healthy"),
    ],
)
def test_server_that_never_answered_counts_if_it_is_a_missing_voter(servers: str, known: str, word: str) -> None:
    assert name_problem(assess_cluster(given(ensemble=view_of(servers, known)), NOW)) == word


def test_risk_from_missing_voters_keeps_its_start_after_a_restart() -> None:
    phrases = Sentence((), "a", since=ALERT_OPENED_AT, is_unproven=True).to_json()
    alerts = [alert("server-down", subject="zk5:2181", reason_phrases=phrases)]
    servers = "leader, 2 × follower, 2 × not reachable"

    without_list = assess_cluster(given(alerts=alerts, ensemble=view_of(servers, "members not listed")), NOW)
    with_list = assess_cluster(given(alerts=alerts, ensemble=view_of(servers)), NOW + 1, without_list)

    assert (name_problem(with_list), with_list.since) == ("at risk", ALERT_OPENED_AT)
