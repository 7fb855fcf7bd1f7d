"""A silence for one problem: what stays quiet, and what still alerts."""

from __future__ import annotations

from dataclasses import replace
from itertools import count
from unittest.mock import Mock

import pytest

from tests.support.builders.incidents import incident
from tests.support.builders.observations import T0
from tests.support.builders.planning import silence
from tests.support.builders.verdicts import view_of
from tests.support.services.alerting import route
from zkdash.alerts.incidents import ClusterLookup, Incident
from zkdash.alerts.muting import PlanningContext
from zkdash.alerts.outage_routes import list_routes_for_outage
from zkdash.alerts.silences import Matchers, SilenceDraft, validate_draft
from zkdash.common.events import Severity
from zkdash.common.sentences import Sentence
from zkdash.features.alerts.silence_scopes import list_scopes
from zkdash.features.alerts.silence_subjects import list_offered_servers
from zkdash.features.alerts.silences import _FORM_FIELDS, SilenceForm, _to_form

CRITICAL, WARNING, INFO = Severity
IDS = count(1)


def alert(rule: str, subject: str = "", severity: Severity = WARNING) -> Incident:
    return replace(incident(next(IDS), 0, severity), rule=rule, subject=subject)


ZK1, ZK2, ZK3 = (alert("server-down", f"zk{number}:2181", CRITICAL) for number in (1, 2, 3))
ZK1_OF_FIVE = replace(ZK1, severity=WARNING)
AT_RISK = alert("quorum-at-risk")
OUTAGES = [alert(rule, severity=CRITICAL) for rule in ("lost", "no-answer", "no-leader", "sync-timeout")]
BROKER = alert("app-member-missing", "kafka /kafka")
KAFKA_OUT = alert("app-unavailable", "kafka /kafka", CRITICAL)
KAFKA_WARNING = replace(KAFKA_OUT, severity=WARNING)
LEASE = alert("znode", "lease /a")
ZK1_FSYNC, ZK2_FSYNC = alert("fsync", "zk1:2181"), alert("fsync", "zk2:2181")
ZK2_RESTARTED = alert("restarted", "zk2:2181", INFO)


@pytest.mark.parametrize(
    ("firing", "chosen", "quiet", "heard"),
    [
        pytest.param([AT_RISK, ZK1], [], [ZK1, AT_RISK], [ZK2], id="one of three"),
        pytest.param([AT_RISK, ZK1], [AT_RISK], [ZK1, AT_RISK], [ZK2], id="page of the risk"),
        pytest.param([AT_RISK], [], [AT_RISK], [ZK1], id="behind a load balancer"),
        pytest.param([ZK1_OF_FIVE], [], [ZK1_OF_FIVE, ZK1], [ZK2, AT_RISK], id="one of five"),
        pytest.param([ZK1, ZK2, AT_RISK], [], [ZK1, ZK2, AT_RISK], [ZK3], id="card with two of five"),
        pytest.param([ZK1, ZK2, AT_RISK], [ZK2], [ZK2, AT_RISK], [ZK1, ZK3], id="page of the second"),
        pytest.param([ZK1, ZK1_FSYNC], [], [ZK1, ZK1_FSYNC], [ZK2_FSYNC], id="all about the dead server"),
        pytest.param([ZK1, ZK2_FSYNC, ZK2_RESTARTED], [], [ZK1], [ZK2, ZK2_FSYNC], id="others have lesser alerts"),
        pytest.param([ZK1, ZK1_FSYNC, AT_RISK], [ZK1_FSYNC], [ZK1_FSYNC], [ZK1, AT_RISK], id="lesser alert"),
        pytest.param([BROKER], [], [BROKER], [KAFKA_OUT, replace(BROKER, subject="kafka /b")], id="application"),
        pytest.param([KAFKA_WARNING], [], [KAFKA_WARNING], [KAFKA_OUT], id="application may go down"),
        pytest.param([BROKER, KAFKA_OUT], [], [BROKER, KAFKA_OUT], [ZK1], id="application is down"),
        pytest.param([BROKER, KAFKA_OUT], [BROKER], [BROKER], [KAFKA_OUT], id="lesser alert of an application"),
        pytest.param([LEASE], [], [LEASE], [replace(LEASE, subject="lease /b")], id="znode"),
        pytest.param([replace(OUTAGES[0], firing=False), ZK1], [], [ZK1], [], id="between flapping outages"),
    ],
)
def test_silence_covers_only_the_problem(
    firing: list[Incident], chosen: list[Incident], quiet: list[Incident], heard: list[Incident]
) -> None:
    matchers = next(list_scopes(firing, chosen_ids=[each.id for each in chosen])).matchers

    assert list(filter(matchers.matches_problem, [*quiet, *heard, *OUTAGES, alert("suspended")])) == quiet


def test_dead_server_is_silenced_by_its_address_alone_if_the_cause_of_the_risk_is_known() -> None:
    at_risk = replace(AT_RISK, reason_phrases=Sentence((), "prod", servers=(("zk1:2181", "zk1"),)).to_json())

    assert [scope.matchers for scope in list_scopes([at_risk, ZK1])] == [Matchers(subjects=("zk1:2181",))]


@pytest.mark.parametrize("outage", [*OUTAGES, alert("suspended")], ids=lambda outage: outage.rule)
def test_outage_can_only_be_silenced_as_a_whole(outage: Incident) -> None:
    assert not list(list_scopes([ZK1, AT_RISK, outage], chosen_ids=[ZK1.id]))


def test_each_problem_has_a_scope_unless_it_is_silenced() -> None:
    scopes = list_scopes([LEASE, ZK1, ZK2, AT_RISK, ZK2_RESTARTED], silenced_ids=[ZK1.id])

    assert [scope.subjects for scope in scopes] == [("zk2:2181",), ("lease /a",)]


@pytest.mark.parametrize(
    ("subject", "other"),
    [
        ("lease /a,b", "lease /a-b"),
        ("lease /a*", "lease /ab"),
        ("lease /a[,]?", "lease /a,b"),
        ("lease /a ", "lease /a"),
        ("lease /a\u200b", "lease /b\u200b"),
        ("lease /" + "[" * 300, "lease /b"),
        ("[::1]:2181", "1:2181"),
    ],
)
def test_any_subject_passes_through_the_form(subject: str, other: str) -> None:
    shown = replace(LEASE, subject=subject)
    (scope,) = list_scopes([shown])
    matchers = SilenceForm({"subjects": ", ".join(scope.matchers.subjects)}).parse_matchers()

    validate_draft(SilenceDraft(matchers, "why", "ada", ends_at=T0 + 1), T0, T0)
    assert matchers.matches_problem(shown)
    assert not matchers.matches_problem(replace(shown, subject=other))


def test_hidden_path_stays_hidden() -> None:
    (scope,) = list_scopes([LEASE], show_subject=lambda _: "lease")

    assert (scope.subjects, scope.matchers.subjects) == (("lease",), ("lease *",))


def test_too_many_servers_are_silenced_by_their_rule() -> None:
    (scope,) = list_scopes([alert("certificate", f"zk{number}:2281") for number in range(101)])

    assert scope.matchers == Matchers(rules=("certificate",))


@pytest.mark.parametrize(
    ("on", "silenced_rule", "is_sent"),
    [
        ("LOST", "server-down", True),
        ("CRITICAL", "lost", True),
        ("LOST", "lost", False),
        ("RECOVERED", "server-down", False),
        ("server-down", "fsync", False),
    ],
)
def test_outage_is_only_promised_if_a_route_would_send_it(on: str, silenced_rule: str, is_sent: bool) -> None:
    routes = [route("http://127.0.0.1:9/", on=frozenset({on}))]
    context = PlanningContext(T0, (silence(0, 60, rules=(silenced_rule,)),))

    assert bool(list_routes_for_outage(routes, "prod", context, checks_leader=True)) is is_sent


@pytest.mark.parametrize(("clusters", "is_probed"), [(["a", "hidden"], True), (["a"], False)])
def test_no_server_is_offered_with_a_hidden_cluster_or_before_a_probe(clusters: list[str], is_probed: bool) -> None:
    visible = Mock(clusters={"a": object()})
    visible.alerts.names_of_clusters = ClusterLookup(clusters_on_same_ensemble=lambda _name: clusters)
    visible.unfiltered.ensemble.latest = lambda _name: view_of("leader, follower, follower") if is_probed else None

    assert list_offered_servers(visible, clusters) == []


@pytest.mark.parametrize(
    ("what", "choose", "labels"), [("", "", "Shop"), ("everything", "pattern", "Shop"), ("everything", "clusters", "")]
)
def test_labels_are_only_dropped_if_the_form_has_hidden_them(what: str, choose: str, labels: str) -> None:
    typed = dict.fromkeys(_FORM_FIELDS, "") | {"labels": "Shop", "what": what, "choose": choose}

    assert _to_form(typed).typed["labels"] == labels
