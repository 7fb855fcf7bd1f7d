"""A route with paths gets its team's alerts and nothing of others. What no team gets falls to the owner."""

import json
import sqlite3
from contextlib import asynccontextmanager, closing
from dataclasses import replace

import pytest

from tests.support.builders.config import Configured
from tests.support.builders.incidents import incident
from tests.support.builders.observations import T0, connected, lost
from tests.support.fakes.clock import Clock
from tests.support.fakes.inboxes import Inbox
from tests.support.servers.replay import tree
from tests.support.services.alerting import alerting
from tests.support.services.application_desk import application_desk
from zkdash.alerts.incidents import ClusterLookup
from zkdash.alerts.own_notices import choose_routes
from zkdash.alerts.planner import route_matches_incident
from zkdash.alerts.redaction import Redactor
from zkdash.alerts.replay import replay
from zkdash.alerts.wording import describe_impact
from zkdash.cli.check import _describe_routes
from zkdash.common.events import Cause, EventKind, Observation, Severity
from zkdash.common.sentences import Phrase, Sentence
from zkdash.common.team_paths import find_common_ancestor, to_stored_paths
from zkdash.config.alerts import AlertingConfig, UnavailableNotifier
from zkdash.config.route_words import describe_route_after_name
from zkdash.rules.rule import Level
from zkdash.store import Store
from zkdash.timeline.events import Event

CLUSTER = "[zookeeper:prod]\nservers = zk1:2181\n"
TEAM = "[alert:team]\nurl = https://team.example/\n"
OWNER = "[alert:owner]\nurl = https://owner.example/\nleave_to_teams = yes\n"
UNAVAILABLE = "app-unavailable"


@pytest.fixture
def configured(tmp_path):
    return Configured(tmp_path)


def alert(*paths, rule=UNAVAILABLE, severity=Severity.CRITICAL, **fields):
    return replace(incident(1, 0, severity), rule=rule, paths=to_stored_paths(paths), **fields)


def list_matching(config, alert):
    return [route.name for route in config.alerts if route_matches_incident(route, alert, ClusterLookup())]


# Who matches


@pytest.mark.parametrize(
    ("options", "paths", "routes"),
    [
        ("paths = /kafka", ["/kafka/brokers/ids"], ["team"]),
        ("paths = /kafka, /solr", ["/kafka", "/solr/live_nodes"], ["team"]),
        ("paths = /kafka\ngroup_wait = 0s", ["/kafka"], ["team"]),
        ("paths = /kafak", ["/kafka"], ["owner"]),
        ("paths = /kafka", ["/kafka2"], ["owner"]),
        ("paths = /kafka", ["/"], ["owner"]),
        ("paths = /kafka", [], ["owner"]),
        ("paths = /kafka", ["/kafka", "/solr"], ["team", "owner"]),
        ("paths = /kafka/a", ["/kafka/*"], ["team", "owner"]),
        ("paths = /", ["/kafka"], ["team", "owner"]),
        ("paths = /kafka, /", ["/kafka"], ["team", "owner"]),
        ("paths = /kafka\nfor = 1m", ["/kafka"], ["team", "owner"]),
        ("paths = /kafka\ngroup_wait = 1m", ["/kafka"], ["team", "owner"]),
        ("paths = /kafka\nactive = Mon 08:00-18:00 UTC", ["/kafka"], ["team", "owner"]),
        ("paths = /kafka\non = app-*", ["/kafka"], ["team", "owner"]),  # a hook
        ("paths = /kafka\non = RECOVERED", ["/kafka"], ["owner"]),
        ("paths = /kafka\non = none", ["/kafka"], ["owner"]),
        ("paths = /kafka\non = WARNING\nseverity = warning", ["/kafka"], ["owner"]),
        ("paths = /kafka\nclusters = test", ["/kafka"], ["owner"]),
    ],
)
def test_owner_only_skips_what_a_team_is_sure_to_get(configured, options, paths, routes):
    config = configured(f"{CLUSTER}[zookeeper:test]\nservers = zk2:2181\n{TEAM}{options}\n{OWNER}")
    assert list_matching(config, alert(*paths)) == routes


def test_two_teams_together_spare_the_owner_but_not_a_route_without_the_option(configured):
    others = "[alert:solr]\nurl = https://solr.example/\npaths = /solr\n[alert:all]\nurl = https://all.example/\n"
    config = configured(f"{CLUSTER}{TEAM}paths = /kafka\n{OWNER}{others}")
    assert list_matching(config, alert("/kafka", "/solr")) == ["team", "solr", "all"]


def test_route_whose_notifier_is_broken_is_no_team():
    route = Inbox().route(paths=("/kafka",))
    assert route.sends_each_alert
    assert not replace(route, settings=UnavailableNotifier("plugin")).sends_each_alert


@pytest.mark.parametrize(
    ("rule", "cause", "routes"),
    [
        ("lost", Cause.SESSION_TIMEOUT, ["team", "owner"]),
        ("lost", Cause.AUTH_FAILED, ["team", "owner"]),
        ("no-leader", Cause.FIRING, ["team", "owner"]),
        ("sync-timeout", Cause.FIRING, ["team", "owner"]),
        ("server-down", Cause.FIRING, ["owner"]),
    ],
)
def test_team_hears_of_outages_but_not_of_one_server(configured, rule, cause, routes):
    config = configured(f"{CLUSTER}{TEAM}paths = /kafka\n{OWNER}")
    assert list_matching(config, alert(rule=rule, cause=cause)) == routes


def test_notices_about_zkdash_spare_a_team_and_never_the_owner():
    team = Inbox().route("team", paths=("/kafka",))
    owner = Inbox().route("owner")
    of_one_cluster = replace(owner, clusters=("prod",))
    assert choose_routes([team, owner], T0) == [owner]
    assert of_one_cluster in choose_routes([team, of_one_cluster], T0)


# The configuration


@pytest.mark.parametrize(
    ("options", "error"),
    [
        ("paths =", "write at least one path"),
        ("paths = ,", "write at least one path"),
        ("paths = /kafka/*", "without * and ?"),
        ("paths = /kafka\nleave_to_teams = yes", "can leave alerts to teams"),
        ("paths = /kafka\nweekly = yes", "about whole clusters"),
    ],
)
def test_paths_that_cannot_work_are_refused(configured, options, error):
    assert error in configured.error(f"{CLUSTER}{TEAM}{options}\n")


def test_check_says_what_both_get_and_that_a_team_is_no_owner(configured):
    config = configured(f"{CLUSTER}{TEAM}paths = /kafka\n{OWNER}")
    team, owner = map(describe_route_after_name, config.alerts)
    assert team.endswith("only about /kafka and outages of ZooKeeper")
    assert owner.endswith("except those that teams' receivers get")
    assert not any("LOST" in line for line in _describe_routes(config))
    without_owner = configured(f"{CLUSTER}{TEAM}paths = /kafka\n")
    assert "No route without paths gets LOST alerts for prod" in _describe_routes(without_owner)


def test_team_does_not_hide_that_the_owner_lacks_outages(configured):
    config = configured(f"{CLUSTER}{TEAM}paths = /kafka\n{OWNER}on = server-*\n")
    assert any("no route without paths gets LOST" in str(warning) for warning in config.warnings)


@pytest.mark.parametrize(
    ("path", "when", "is_sent"),
    [
        ("/services/billing/lock", "exists", True),
        ("/services/*/lock", "exists", True),
        ("/services/*/lock", "missing", False),
        ("/services/search/*", "exists", False),
        ("/services", "exists", False),
    ],
)
def test_znode_rule_outside_of_every_team_is_reported_as_unsent(configured, path, when, is_sent):
    rule = f"[rule:locks]\npath = {path}\nwhen = {when}\nseverity = critical\n"
    config = configured(f"{CLUSTER}{TEAM}paths = /services/billing\n{rule}")
    assert any("no route gets this rule" in str(warning) for warning in config.warnings) != is_sent


# While an alert is open


def fires(*paths, subject="kafka /kafka", rule=UNAVAILABLE, severity=Severity.CRITICAL, level=None):
    text = f"broken: {' and '.join(paths)}"
    phrases = Sentence((Phrase(text, "it has problems", find_common_ancestor(paths)),), "prod", level=level)
    event = Observation("prod", T0, EventKind.RULE, Cause.FIRING, rule=rule, subject=subject, severity=severity)
    return replace(event, reason=text, reason_phrases=phrases.to_json(), paths=to_stored_paths(paths))


def resolves(*paths, **fields):
    return replace(fires(*paths, **fields), cause=Cause.RESOLVED)


class Office:
    """Two teams, and an owner that leaves to them."""

    def __init__(self):
        self.inboxes = {name: Inbox(name) for name in ("a", "b", "owner")}

    def build_routes(self, *, leaves=True, owner_on="CRITICAL", **options_by_team):
        options_by_team = {"a": {"paths": ("/kafka/a",)}, "b": {"paths": ("/kafka/b",)}} | options_by_team
        teams = tuple(self.inboxes[name].route(name, **options) for name, options in options_by_team.items() if options)
        owner = self.inboxes["owner"].route("owner", on=frozenset({owner_on, "RECOVERED"}))
        return (*teams, replace(owner, leave_to_teams=True, teams=teams) if leaves else owner)

    async def reload(self, **options):
        self.services.alerts.reload(self.build_routes(**options))
        await self.services.wait(10)

    async def observe(self, *events):
        await self.services.observe(*events)
        await self.services.wait(60)  # without a session, alerts wait for a possible loss
        await self.services.wait(30)

    def take_kinds(self):
        kinds = {name: [each["data"]["kind"] for each in inbox.messages] for name, inbox in self.inboxes.items()}
        for inbox in self.inboxes.values():
            inbox.messages.clear()
        return {name: sent for name, sent in kinds.items() if sent}

    def read(self, name):
        return json.dumps(self.inboxes[name].messages)

    @asynccontextmanager
    async def running(self, file, at=T0, **options):
        store = Store(f"sqlite:///{file}")
        await store.open()
        try:
            async with alerting(store, Clock(at), *self.build_routes(**options)) as self.services:
                yield self
        finally:
            await store.close()


@pytest.fixture
async def office(tmp_path):
    async with Office().running(tmp_path / "store") as running:
        await running.observe(connected("prod"))
        yield running


@pytest.mark.gate
async def test_further_paths_only_notify_those_who_do_not_know_yet(office):
    await office.observe(fires("/kafka/a"))
    assert "broken: /kafka/a" in office.read("a")
    assert office.take_kinds() == {"a": ["firing"]}

    await office.services.alerts.actions.acknowledge(1, "ada", "", can_operate=lambda _cluster: True)
    await office.observe(fires("/kafka/a", "/kafka/b"))
    assert "it has problems" in office.read("b")
    assert "/kafka/a" not in office.read("b")
    assert office.take_kinds() == {"b": ["firing"]}

    await office.observe(fires("/kafka/a", "/kafka/b", "/kafka/c"))
    assert office.take_kinds() == {"owner": ["firing"]}
    await office.observe(resolves("/kafka/a", "/kafka/b", "/kafka/c"))
    assert "/kafka/c" not in office.read("a") + office.read("b")
    assert office.take_kinds() == {name: ["resolved"] for name in office.inboxes}


async def test_relapse_in_another_path_reaches_the_owner_while_the_alert_is_flapping(office):
    for _ in range(4):
        await office.observe(fires("/kafka/a", level=Level.EXPOSED))
        await office.observe(resolves("/kafka/a"))
    assert "flapping" in office.read("a")
    assert list(office.take_kinds()) == ["a"]

    await office.observe(fires("/kafka/c", level=Level.EXPOSED))
    assert office.take_kinds()["owner"] == ["firing"]


@pytest.mark.gate
@pytest.mark.parametrize("options", [None, {"paths": ("/kafak",)}, {"paths": ("/kafka/a",), "clusters": ("test",)}])
async def test_owner_takes_over_when_the_route_of_a_team_is_removed_or_edited(office, options):
    await office.observe(fires("/kafka/a"))
    await office.reload(a=options)
    await office.observe(resolves("/kafka/a"))
    assert office.take_kinds() == {"a": ["firing", "resolved"], "owner": ["firing", "resolved"]}


async def test_renamed_team_keeps_its_alert(office):
    await office.observe(fires("/kafka/a"))
    office.inboxes["renamed"] = office.inboxes.pop("a")
    await office.reload(a=None, renamed={"paths": ("/kafka/a",)})
    await office.observe(resolves("/kafka/a"))
    assert office.take_kinds() == {"renamed": ["firing", "resolved"]}


async def test_owner_that_begins_to_leave_to_teams_gets_the_end_of_its_page(office):
    await office.reload(leaves=False)
    await office.observe(fires("/kafka/a"))
    await office.reload()
    await office.observe(resolves("/kafka/a"))
    assert office.take_kinds() == {"a": ["firing", "resolved"], "owner": ["firing", "resolved"]}


async def test_owner_gets_an_alert_that_becomes_too_severe_for_the_team(office):
    only_warnings = {"paths": ("/kafka/a",), "on": frozenset({"WARNING"}), "severities": frozenset({"warning"})}
    await office.reload(a=only_warnings, owner_on="WARNING")
    await office.observe(fires("/kafka/a", severity=Severity.WARNING))
    assert office.take_kinds() == {"a": ["firing"]}
    await office.observe(fires("/kafka/a"))
    assert office.take_kinds()["owner"] == ["firing"]


@pytest.mark.parametrize(("has_team_heard", "kinds"), [(True, {"a": ["firing"]}), (False, {"owner": ["firing"]})])
async def test_owner_gets_the_warning_that_remains_of_an_alert_which_the_team_never_got(office, has_team_heard, kinds):
    await office.reload(owner_on="WARNING")
    if not has_team_heard:
        await office.observe(lost("prod"))  # which holds back all others
    await office.observe(fires("/kafka/a", level=Level.EXPOSED))
    await office.observe(fires("/kafka/a", level=Level.FINE))
    await office.observe(connected("prod"))
    await office.services.wait(600)

    for inbox in office.inboxes.values():
        inbox.messages[:] = [each for each in inbox.messages if UNAVAILABLE in json.dumps(each["data"]["incidents"])]
    assert office.take_kinds() == kinds


async def test_team_escalates_to_the_owner_that_has_left_the_alert_to_it(office):
    await office.reload(a={"paths": ("/kafka/a",), "escalate_after_s": 60, "escalate_to": "owner"})
    office.inboxes["a"].status = 503
    await office.observe(fires("/kafka/a"))
    await office.services.wait(60)
    assert office.take_kinds() == {"owner": ["escalation"]}


async def test_worse_alert_of_another_team_holds_nothing_back(office):
    await office.reload(b={"paths": ("/kafka/b",), "on": frozenset({"WARNING"})})
    await office.observe(fires("/kafka/a"), fires("/kafka/b", rule="app-behind", severity=Severity.WARNING))
    assert office.take_kinds() == {"a": ["firing"], "b": ["firing"]}


def test_replay_follows_paths_that_grow():
    events = [
        Event("prod", T0 + 120_000 * id, EventKind.RULE, Cause.FIRING, id=id, rule=UNAVAILABLE, subject="kafka /kafka")
        for id in (1, 2)
    ]
    events = [
        replace(event, severity=Severity.CRITICAL, reason="broken", paths=to_stored_paths([path]))
        for event, path in zip(events, ("/kafka/a", "/kafka/c"), strict=True)
    ]
    team, other_team, owner = (
        replay(route, events, [], T0 + 600_000, AlertingConfig(), ClusterLookup()) for route in Office().build_routes()
    )
    assert (len(team), len(other_team), len(owner)) == (1, 0, 1)
    assert team[0].at < events[1].at <= owner[0].at


@pytest.mark.gate
@pytest.mark.parametrize("may_name_paths", [True, False])
async def test_upgrade_during_an_outage_of_an_application_sends_nothing_twice(tmp_path, may_name_paths):
    office, file = Office(), tmp_path / "alerts"
    async with application_desk(tmp_path) as desk:

        async def watch():
            known_count = len(desk.log)
            await desk.watch(60_000)
            await office.observe(*(event for event in desk.log[known_count:] if event.rule == UNAVAILABLE))

        desk.may_name_paths = may_name_paths
        desk.plant(tree("kafka"))
        await desk.watch()
        desk.plant(tree("kafka-broker-down"))
        async with office.running(file, a=None, b=None, leaves=False):
            await office.observe(connected("prod"))
            await watch()
        assert office.take_kinds() == {"owner": ["firing"]}

        with closing(sqlite3.connect(file)) as database, database:
            for table in ("events", "conditions", "incidents", "outages"):
                database.execute(f"DROP INDEX ix_{table}_without_paths")
                database.execute(f"ALTER TABLE {table} DROP COLUMN paths")
            for table in ("events", "conditions", "incidents"):  # the text of an application needed the whole tree
                database.execute(
                    f"UPDATE {table} SET reason_phrases = json_set(reason_phrases, '$.phrases[0].path', '/')"  # noqa: S608 - our own names
                    " WHERE reason_phrases <> ''"
                )
            database.execute("DROP INDEX ix_server_changes_roles")
            database.execute("DROP INDEX ix_server_changes_silences")
            database.execute("DROP INDEX ix_outages_followers")
            for column in (
                "follows_id",
                "follows_started_at",
                "follows_election",
                "expired_sessions",
                "first_expired_at",
            ):
                database.execute(f"ALTER TABLE outages DROP COLUMN {column}")
            database.execute("UPDATE alembic_version SET version_num = '0041'")

        def read_paths():
            with closing(sqlite3.connect(file)) as database:
                ((paths,),) = database.execute("SELECT paths FROM incidents")
            return paths

        async with office.running(file, T0 + 300_000, a={"paths": ("/kafka",)}, b=None):
            migrated = read_paths()
            assert migrated == to_stored_paths(["/kafka" if may_name_paths else "/"])
            desk.log[:] = [replace(event, paths=migrated) for event in desk.log]
            await desk.restart()
            await office.observe(connected("prod"))
            await watch()
            assert "/kafka/brokers/topics/" in read_paths()
            assert office.take_kinds() == {"a": ["firing"]}

            desk.plant(tree("kafka"))
            await watch()
            assert office.take_kinds() == {"a": ["resolved"], "owner": ["resolved"]}


# What messages say


def changes(path):
    event = Observation("prod", T0, EventKind.APPLICATION, Cause.APPLICATION, subject="app")
    phrases = Sentence((Phrase(f"{path} has a new leader", "it has changed", path),), "prod")
    return replace(
        event, reason=f"{path} has a new leader", reason_phrases=phrases.to_json(), paths=to_stored_paths([path])
    )


@pytest.mark.gate
async def test_earlier_events_are_those_of_the_team_and_name_no_clients(office):
    client = Sentence((Phrase.about_clients("10.0.0.7 expired", "a session expired"),), "prod")
    expiry = replace(
        changes("/"), subject="sessions", reason="10.0.0.7 expired", reason_phrases=client.to_json(), paths=""
    )
    await office.observe(changes("/kafka/a"), expiry, *(changes(f"/solr/{number}") for number in range(3)))
    await office.observe(fires("/kafka/a"))

    sent = office.read("a")
    assert "Preceded by: /kafka/a has a new leader" in sent
    assert "a session expired" in sent
    assert not any(word in sent for word in ("solr", "it has changed", "10.0.0.7", '"paths"'))


async def test_only_alerts_about_applications_quote_applications(office):
    await office.observe(changes("/solr"))
    await office.observe(fires("/kafka/c"))
    assert "Preceded by: /solr has a new leader" in office.read("owner")
    office.take_kinds()

    await office.observe(lost("prod"))
    for name in office.inboxes:
        assert "cluster.lost" in office.read(name)
        assert "solr" not in office.read(name)
        assert "kafka" not in office.read(name)


async def test_end_of_a_znode_does_not_count_those_of_other_teams(office):
    async def end_one_of_two(other):
        await office.observe(*(fires(path, subject=f"locks {path}", rule="znode") for path in ("/kafka/a/1", other)))
        await office.observe(resolves("/kafka/a/1", subject="locks /kafka/a/1", rule="znode"))
        await office.services.wait(300)
        return office.inboxes["a"].titles[-1]

    assert "still" not in await end_one_of_two("/kafka/b/1")
    assert "still" in await end_one_of_two("/kafka/a/2")


@pytest.mark.parametrize(
    ("grant", "paths", "is_named"),
    [
        ("role = viewer\npaths = /billing", ["/t/a/x"], True),
        ("role = viewer\npaths = /billing", ["/t/a/x", "/t/b/*"], True),
        ("role = viewer\npaths = /billing", ["/t/a/x", "/t/c"], False),
        ("role = viewer\npaths = /billing", ["/t/*"], False),
        ("role = viewer\npaths = /billing", [], False),
        ("role = none\npaths = /t/a/secret", ["/t/a/x"], True),
        ("role = none\npaths = /t/a/secret", ["/t/a/secret/x"], False),
        ("role = none\npaths = /t/a/secret", ["/t/a/*"], False),
    ],
)
def test_team_reads_names_if_all_paths_are_its_own_and_none_is_denied(configured, grant, paths, is_named):
    access = f"[access]\nsign_in = proxy\nproxy_addresses = 127.0.0.1\n[grant:eve]\nusers = eve\n{grant}\n"
    config = configured(f"{CLUSTER}{access}[grant:ada]\nusers = ada\nrole = admin\n{TEAM}paths = /t/a, /t/b\n")
    redactor = Redactor(lambda _clusters, _subtree: False, is_partly_denied=config.access.denies_part_of)
    stored = alert(*paths, reason="it has problems", reason_phrases=fires(*paths).reason_phrases)
    assert redactor.for_route(config.alerts[0]).redact_incident(stored).reason.startswith("broken") == is_named


def test_impact_does_not_show_an_alias():
    behind = alert("/kafka", rule="app-behind", subject="kafka #3fa9c2d107be")
    assert describe_impact(behind, ClusterLookup()) == "May affect clients of Kafka."
