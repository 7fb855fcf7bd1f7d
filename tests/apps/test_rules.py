"""Problems of applications become incidents like all others."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from tests.support.builders.models import statuses_of
from tests.support.servers.replay import tree
from tests.support.services.plugins import installed_plugin
from tests.support.services.rule_desk import list_outcomes, track_incidents
from zkdash.alerts.redaction import Redactor
from zkdash.apps.application import Application, ApplicationStatus, ClusterApplications, application_types
from zkdash.apps.coverage import Coverage
from zkdash.apps.model import Rule
from zkdash.apps.rule_service import ApplicationRules
from zkdash.apps.systems.locks import Entry, Locks, Queue, QueueKind
from zkdash.apps.systems.patroni import Patroni
from zkdash.common.clock import format_iso_time
from zkdash.common.events import Cause, EventKind, Observation, Severity
from zkdash.common.path_aliases import PathAliases
from zkdash.common.plugins import APPLICATIONS
from zkdash.config.clusters import ClusterConfig
from zkdash.config.rules import RulesConfig, default_rule_settings, parse, rule_options
from zkdash.rules.engine import FiringRule, RuleEngine, RuleLog

SECOND = 1000


ALIASES = PathAliases()
KAFKA, OTHER = ALIASES.hide_path("kafka /kafka"), ALIASES.hide_path("kafka /other")


async def known(name: str, kind: str) -> ClusterApplications:
    return ClusterApplications(tuple(await statuses_of(tree(name), kind)), at=1)


class Judge:
    """The rules of one cluster, with their own clock and log."""

    def __init__(self, *, named: bool = True) -> None:
        self.now = 0
        self.named = named
        self.config = SimpleNamespace(
            rules=RulesConfig(default_rule_settings(), {}),
            access=SimpleNamespace(limits_paths=lambda _cluster, _subtree: not self.named),
        )
        self.log: list[Observation] = []
        self.engine = RuleEngine(Mock(), lambda: self.config, Mock(), RuleLog(self.log.append, now=lambda: self.now))
        apps = Mock(latest=lambda _cluster: ClusterApplications(), aliases=ALIASES)
        self.rules = ApplicationRules(Mock(), Mock(), apps, self.engine)

    def watch(self, applications: ClusterApplications, seconds: int, *, read: bool = True) -> None:
        """Evaluate the rules every 5 s. Unless `read` is false, the applications are read again each time."""
        for _ in range(0, seconds + 1, 5):
            if read:
                statuses = (replace(one, at=self.now) for one in applications.statuses)
                applications = replace(applications, statuses=tuple(statuses))
            self.rules.evaluate_rules("prod", applications)
            self.now += 5 * SECOND

    def configure(self, option: str, text: str) -> None:
        rule = next(one for one in rule_options().values() if one.key == option)
        common = {**self.config.rules.common, rule.name: parse(rule, text)}
        self.config.rules = replace(self.config.rules, common=common)

    def said(self) -> list[tuple[str, str, Cause]]:
        return [(one.rule, one.subject, one.cause) for one in self.log]


async def test_departures_and_new_leaders_are_logged_immediately() -> None:
    judge, down, up = Judge(), await known("kafka-broker-down", "kafka"), await known("kafka", "kafka")
    for applications in (up, up, down, ClusterApplications(), down, up):
        judge.rules.record_changes("prod", applications)
    assert {(one.kind, one.subject) for one in judge.log} == {(EventKind.APPLICATION, "kafka /kafka")}
    assert [one.reason for one in judge.log] == [
        "Kafka: broker 2 left; broker 3 is now the controller; Topic single: partition 1 offline (no leader)",
        "Kafka: broker 2 joined; broker 2 is now the controller",
    ]
    denied = replace(down.statuses[0], coverage=Coverage(member_gaps=frozenset({"/kafka/brokers/ids/2"})))
    judge.rules.record_changes("prod", replace(down, statuses=(denied,)))
    assert len(judge.log) == 2
    judge.named = False
    judge.rules.record_changes("prod", down)
    assert (judge.log[-1].subject, judge.log[-1].reason) == ("kafka", "Kafka has changed")


@pytest.mark.parametrize("named", [True, False])
async def test_two_kafkas_are_told_apart_by_those_who_may_see_their_paths(named: bool) -> None:
    (down,), (up,) = (await known("kafka-broker-down", "kafka")).statuses, (await known("kafka", "kafka")).statuses
    other = replace(up, application=replace(up.application, root="/east"))
    judge = Judge(named=named)
    for status in (up, down, up):
        applications = ClusterApplications((status, other), at=1)
        judge.rules.record_changes("prod", applications)
        judge.watch(applications, 40)

    assert [one.cause for one in judge.log] == [Cause.APPLICATION, Cause.FIRING, Cause.APPLICATION, Cause.RESOLVED]
    assert all(one.reason.startswith("Kafka at /kafka: " if named else "Kafka has ") for one in judge.log)


async def test_changes_during_an_outage_are_logged_without_an_exact_time() -> None:
    judge, down, up = Judge(), await known("kafka-broker-down", "kafka"), await known("kafka", "kafka")
    last = replace(up, statuses=(replace(up.statuses[0], at=1_767_225_600_000),))
    for applications in (last, last.as_outdated(), down, up):
        judge.rules.record_changes("prod", applications)
    during, after = (one.reason for one in judge.log)
    assert during.startswith("Kafka: broker 2 left; ")
    assert during.endswith(", sometime after 2026-01-01T00:00:00.000Z")
    assert after == "Kafka: broker 2 joined; broker 2 is now the controller"


async def test_patroni_failover_is_logged() -> None:
    judge, after = Judge(), await known("patroni", "patroni")
    model = after.statuses[0].model
    assert isinstance(model, Patroni)
    before = replace(after.statuses[0], model=replace(model, primary="pg2"))
    judge.rules.record_changes("prod", replace(after, statuses=(before,)))
    judge.rules.record_changes("prod", after)
    assert [one.reason for one in judge.log] == ["Patroni: pg3 is now the primary"]


async def test_a_partition_that_stays_offline_is_one_critical_incident() -> None:
    judge, down, up = Judge(), await known("kafka-broker-down", "kafka"), await known("kafka", "kafka")
    judge.watch(down, 20)
    assert judge.log == []
    judge.watch(down, 20)
    assert judge.said() == [("app-unavailable", "kafka /kafka", Cause.FIRING)]
    assert judge.log[0].severity is Severity.CRITICAL
    assert "Topic single: partition 1 offline" in judge.log[0].reason
    judge.watch(up, 0)
    assert judge.said()[1:] == [("app-unavailable", "kafka /kafka", Cause.RESOLVED)]


async def test_one_reading_is_no_evidence_that_a_problem_lasts() -> None:
    judge, down = Judge(), await known("kafka-broker-down", "kafka")
    judge.watch(down, 0)
    judge.watch(replace(down, statuses=tuple(replace(one, at=0) for one in down.statuses)), 300, read=False)
    assert judge.log == []
    judge.watch(down, 0)
    assert ("app-unavailable", "kafka /kafka", Cause.FIRING) in judge.said()


async def test_a_problem_began_when_its_znode_changed_but_not_before_it_was_last_seen_fine() -> None:
    judge, down, up = Judge(), await known("kafka-broker-down", "kafka"), await known("kafka", "kafka")
    judge.now = 10**13
    judge.watch(down, 0)
    (offline,) = [one.since for one in down.statuses[0].problems if one.rule is Rule.UNAVAILABLE]
    assert [one.rule for one in judge.log] == ["app-unavailable"]
    assert f"since {format_iso_time(offline)}" in judge.log[0].reason
    later = Judge()
    later.now = 10**13
    later.watch(up, 0)
    later.watch(down, 20)
    assert later.log == []


@pytest.mark.parametrize("since", [0, 1], ids=["unknown", "before it was last seen fine"])
async def test_incident_begins_no_earlier_than_zkdash_can_know(since: int) -> None:
    judge, down, up = Judge(), await known("kafka-broker-down", "kafka"), await known("kafka", "kafka")
    (status,) = down.statuses
    problems = tuple(replace(problem, since=since) for problem in status.problems)
    down = replace(down, statuses=(replace(status, model=replace(status.model, problems=problems)),))
    judge.now = last_fine_at = 10**12

    judge.watch(up, 0)
    judge.watch(down, 40)

    began_at = last_fine_at if since else last_fine_at + 5 * SECOND
    assert f"since {format_iso_time(began_at)}" in judge.log[0].reason


async def test_a_member_that_was_away_between_two_readings_is_logged() -> None:
    judge, up = Judge(), await known("kafka", "kafka")
    first = up.statuses[0]
    again = replace(first, member_czxids={"/kafka/brokers/ids/2": 200, "/kafka/brokers/ids/3": 5})
    for status in (replace(first, member_czxids={"/kafka/brokers/ids/2": 7, "/kafka/brokers/ids/3": 5}), again, again):
        judge.rules.record_changes("prod", replace(up, statuses=(status,)))
    assert [one.reason for one in judge.log] == ["Kafka: broker 2 left and rejoined"]


async def test_a_replica_that_is_missing_on_a_live_server_is_logged() -> None:
    judge, up = Judge(), await known("clickhouse", "clickhouse")
    path = "/clickhouse/tables/1/events"
    znodes = tuple(one for one in tree("clickhouse") if one.path != f"{path}/replicas/ch2/is_active")
    for applications in (up, ClusterApplications(tuple(await statuses_of(znodes, "clickhouse")), at=1)):
        judge.rules.record_changes("prod", applications)
    assert [one.reason for one in judge.log] == [
        f"ClickHouse: ch2 of {path} is down, though its server 127.0.0.1:18512 is up"
    ]


async def test_unreadable_application_neither_fires_nor_resolves() -> None:
    judge, down = Judge(), await known("kafka-broker-down", "kafka")
    judge.watch(down, 40)
    judge.watch(replace(down, statuses=(), trouble="prod is lost"), 600)
    judge.watch((await known("kafka", "kafka")).as_outdated(), 600)
    judge.watch(replace(down, statuses=tuple(replace(one, model=None) for one in down.statuses)), 600)
    assert len(judge.log) == 1


async def test_an_application_that_was_deleted_while_it_served_has_no_problems() -> None:
    judge = Judge()
    judge.watch(await known("patroni", "patroni"), 130)
    judge.watch(ClusterApplications(at=1), 0)
    assert [(one.rule, one.cause) for one in judge.log] == [
        ("app-member-missing", Cause.FIRING),
        ("app-member-missing", Cause.RESOLVED),
    ]


async def test_alert_stays_open_while_the_plugin_of_its_application_cannot_be_loaded(tmp_path) -> None:
    (status,) = (await known("kafka-broker-down", "kafka")).statuses
    own_application = replace(status.application, type=replace(status.application.type, name="own"))
    judge = Judge()
    judge.watch(ClusterApplications((replace(status, application=own_application),), at=1), 130)
    assert ("app-unavailable", "own /kafka", Cause.FIRING) in judge.said()
    judge.log.clear()

    with installed_plugin(tmp_path, APPLICATIONS, "own = own_plugin", "import no_such_module"):
        judge.watch(ClusterApplications(at=1), 600)

    assert judge.log == []


async def test_events_contain_no_names_if_a_grant_is_limited_to_paths() -> None:
    judge = Judge(named=False)
    judge.watch(await known("kafka-broker-down", "kafka"), 700)
    assert {one.subject for one in judge.log} == {KAFKA}
    told = " ".join(one.reason for one in judge.log)
    assert "single" not in told
    assert "/kafka" not in told


def beside(first: ClusterApplications, other: ClusterApplications) -> ClusterApplications:
    """Return both applications, the other one at /other."""
    (status,) = other.statuses
    moved = replace(status, application=replace(status.application, root="/other"))
    return replace(first, statuses=(*first.statuses, moved))


async def test_second_application_with_a_hidden_path_has_its_own_incident() -> None:
    judge, down, up = Judge(named=False), await known("kafka-broker-down", "kafka"), await known("kafka", "kafka")
    judge.watch(beside(up, down), 40)
    judge.watch(beside(down, down), 40)
    judge.watch(beside(down, up), 0)
    assert list_outcomes(judge.log) == [(OTHER, "recovered"), (KAFKA, "open")]


async def test_stored_alert_of_a_type_stands_only_for_the_application_that_was_failing() -> None:
    judge, down, up = Judge(named=False), await known("kafka-broker-down", "kafka"), await known("kafka", "kafka")
    earlier = Judge()
    earlier.watch(down, 40)
    (fired,) = earlier.log
    judge.engine.load(
        [FiringRule("prod", fired.rule, "kafka", Severity.CRITICAL, 0, fired.reason_phrases, fired.paths)]
    )
    judge.watch(beside(down, up), 40)
    assert judge.log == []

    judge.watch(beside(down, down), 40)
    judge.watch(beside(up, down), 0)
    assert judge.said() == [("app-unavailable", OTHER, Cause.FIRING), ("app-unavailable", "kafka", Cause.RESOLVED)]


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize(("named", "subject"), [(True, "kafka /kafka"), (False, KAFKA)], ids=["path", "alias"])
async def test_incident_continues_when_grants_change(named: bool, subject: str, restarts: bool) -> None:
    judge, down = Judge(named=named), await known("kafka-broker-down", "kafka")
    judge.watch(down, 40)
    if restarts:
        (fired,), judge = judge.log, Judge()
        judge.log.append(fired)
        judge.engine.load(
            [
                FiringRule(
                    "prod", fired.rule, fired.subject, Severity.CRITICAL, fired.at, fired.reason_phrases, fired.paths
                )
            ]
        )

    judge.named = not named
    judge.watch(down, 40)
    assert judge.said() == [("app-unavailable", subject, Cause.FIRING)]
    judge.watch(await known("kafka", "kafka"), 0)
    assert list_outcomes(judge.log) == [(subject, "recovered")]


async def test_problem_that_fires_after_a_grant_has_no_path_and_keeps_its_delay() -> None:
    judge, down = Judge(), await known("kafka-broker-down", "kafka")
    judge.watch(down, 40)
    judge.watch(beside(down, down), 20)
    judge.named = False
    judge.watch(beside(down, down), 10)
    assert list_outcomes(judge.log) == [("kafka /kafka", "open"), (OTHER, "open")]


async def test_open_incident_keeps_the_subject_by_which_receivers_know_it() -> None:
    judge = Judge()
    judge.watch(await known("kafka-broker-down", "kafka"), 40)
    (incident,) = track_incidents(judge.log)
    redactor = Redactor(may_send_names=lambda _clusters, _subtree: False)
    assert redactor.redact_incident(incident).subject == "kafka /kafka"


@pytest.mark.parametrize("applications", [None, ()])
async def test_application_that_is_no_longer_configured_ends_as_unwatched(applications: tuple[()] | None) -> None:
    judge = Judge()
    config = ClusterConfig("prod", (), applications=(("kafka", "/kafka"),))
    judge.rules._check_cluster(Mock(config=config, is_connected=lambda: False))
    judge.watch(await known("kafka-broker-down", "kafka"), 40)

    judge.rules._check_cluster(Mock(config=replace(config, applications=applications), is_connected=lambda: False))
    if applications is not None:
        judge.watch(ClusterApplications(at=1), 0)
    assert list_outcomes(judge.log) == [("kafka /kafka", "unwatched")]


async def test_an_unreadable_application_keeps_its_incident_when_grants_change() -> None:
    judge, down = Judge(), await known("kafka-broker-down", "kafka")
    judge.watch(down, 40)
    judge.named, judge.log[:] = False, []
    judge.watch(replace(down, statuses=tuple(replace(one, model=None) for one in down.statuses)), 0)
    assert judge.log == []


def locks(*, held_since: int, at_least: bool, joined: int = 0) -> ClusterApplications:
    """Return a lock that worker-1 has held since `held_since`, after joining its queue at `joined`."""
    holder = Entry("/locks/export/-lock-0000000001", 1, True, False, "worker-1", "1", joined)
    queue = Queue("/locks/export", QueueKind.LOCK, "Curator", (holder,), None, held_since, at_least, joined)
    application = Application(application_types()["locks"], "/", ())
    return ClusterApplications((ApplicationStatus(application, 1, Locks(summary="1 lock", queues=(queue,))),), at=1)


@pytest.mark.gate
def test_a_lock_that_is_held_for_too_long_is_an_incident_only_if_that_is_configured() -> None:
    judge, held = Judge(), locks(held_since=0, at_least=False)
    judge.watch(held, 7200)
    assert judge.log == []
    judge.configure("app_lock_held", "1h / 3h")
    judge.watch(held, 0)
    assert judge.said() == [("app-lock-held", "locks /", Cause.FIRING)]
    assert judge.log[0].severity is Severity.WARNING
    assert "worker-1 has held /locks/export for 2 h" in judge.log[0].reason
    judge.watch(held, 3600)
    assert judge.log[1].severity is Severity.CRITICAL
    judge.watch(locks(held_since=judge.now, at_least=True, joined=judge.now), 0)
    assert judge.said()[2:] == [("app-lock-held", "locks /", Cause.RESOLVED)]


@pytest.mark.gate
def test_lock_age_is_unknown_after_a_restart() -> None:
    """zkdash sees only when a client began to wait for a lock, not when it got it."""
    judge = Judge()
    judge.configure("app_lock_held", "1h")
    judge.watch(locks(held_since=0, at_least=False), 3700)
    judge.watch(locks(held_since=judge.now, at_least=True), 3000)
    assert judge.said() == [("app-lock-held", "locks /", Cause.FIRING)]


async def test_a_rule_that_is_switched_off_resolves() -> None:
    judge, down = Judge(), await known("kafka-broker-down", "kafka")
    judge.watch(down, 40)
    judge.configure("app_unavailable", "off")
    judge.watch(down, 0)
    assert judge.said()[-1] == ("app-unavailable", "kafka /kafka", Cause.RESOLVED)
