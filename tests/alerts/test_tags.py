"""Tags reach the receivers, and an open alert keeps its names and tags there, whatever changes in the meantime."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path

import pytest
from jsonschema import Draft202012Validator
from sqlalchemy import select, update

from tests.support.builders.observations import connected, lost
from tests.support.builders.planning import EVERYTHING
from tests.support.fakes.clock import Clock
from tests.support.fakes.inboxes import Inbox, pager
from tests.support.fakes.webhook import receiver
from tests.support.servers.alertmanager import running_alertmanager
from tests.support.services.alerting import alerting
from tests.support.services.past import rule
from tests.support.services.stores import ONE_ENGINE
from tests.support.until import until
from tests.support.website.people import Door, person
from tests.support.website.site import config_of, running_site
from zkdash.access.permissions import Role
from zkdash.alerts.notifiers.alertmanager import AlertmanagerSettings
from zkdash.common.clock import format_iso_time, now_ms
from zkdash.common.events import Severity
from zkdash.common.selectors import parse_selector
from zkdash.common.tags import parse_tags
from zkdash.config.alerts import AlertConfig, SilenceConfig
from zkdash.store import schema

VALIDATOR = Draft202012Validator(json.loads((Path(__file__).parents[2] / "docs/schemas/message.json").read_text()))


def cluster(name, tags="", *, host="", **options):
    """Clusters with the same `host` share their servers."""
    return config_of(name, servers=((host or name, 2181),), tags=parse_tags(tags), **options)


def for_team(inbox, team, **options):
    return inbox.route(team, clusters=(f"team={team}",), **options)


async def reload(here, *clusters, closes_removed=True):
    names = [each.name for each in clusters]
    here.bus.config = replace(here.bus.config, clusters=clusters)
    here.alerts._is_watched = names.__contains__
    here.alerts.reload(here.routes)
    if closes_removed:
        here.alerts.watch_only(names)
    await here.rests()


async def restart_renamed(here, former_name, *clusters):
    """Restart with the stored alerts under the first cluster's name."""
    await here.stop()
    async with here.store.begin() as connection:
        for table in (schema.incidents, schema.conditions, schema.events):
            await connection.execute(update(table).filter_by(cluster=former_name).values(cluster=clusters[0].name))
    here.bus.config = replace(here.bus.config, clusters=clusters)
    await here.start()
    await reload(here, *clusters)


def list_kinds(inbox):
    return [message["data"]["kind"] for message in inbox.messages]


def list_tags(inbox):
    """Return the tags of each cluster in each incident of each message."""
    for message in inbox.messages:
        VALIDATOR.validate(message)
    return [incident["tags_by_cluster"] for message in inbox.messages for incident in message["data"]["incidents"]]


@pytest.mark.gate
async def test_open_alert_keeps_its_names_and_tags_in_every_message(store):
    hook = pager()
    route = hook.route(on=EVERYTHING, group_wait_s=0, repeat_interval_s=100)
    async with alerting(store, Clock(), route) as here:
        await reload(here, cluster("old", "team=a", host="zk", label="Old"))
        await here.observe(rule("old", "server-down"))
        await restart_renamed(here, "old", cluster("new", "team=b, env=prod", host="zk", former_names=("old",)))
        assert list_kinds(hook) == ["firing"]

        await here.wait(100)
        await here.observe(rule("new", "server-down", severity=Severity.CRITICAL))
        await here.wait(70)
        await reload(here, cluster("new", "team=c", host="zk"))
        await here.alerts.actions.acknowledge(hook.messages[0]["data"]["incidents"][0]["id"], by="Ada", note="")
        await here.wait(10)
        await here.observe(rule("new", "server-down", fires=False))
        await here.wait(300)
        *open_messages, resolution = hook.messages
        assert set(list_kinds(hook)) == {"firing", "repeat", "acknowledged", "resolved"}
        assert "new" in resolution["data"]["title"]
        for message in (*open_messages, resolution):
            (alert,) = message["data"]["incidents"]
            assert (alert["cluster"], alert["label"], alert["group"].partition("/")[0]) == ("old", "Old", "old")
            assert (message["data"]["clusters"], message["data"]["tags"]) == (["old"], {"team": "a"})
        assert not hook.open_alerts

        await here.observe(lost("new"))
    assert list_tags(hook)[-2:] == [{"old": {"team": "a"}}, {"new": {"team": "c"}}]


@pytest.mark.long
@ONE_ENGINE
async def test_flapping_alert_keeps_its_tags(store):
    hook = Inbox()
    async with alerting(store, Clock(), hook.route()) as here:
        for number in range(6):
            await reload(here, cluster("a", f"round={number}"))
            await here.observe(lost("a"))
            await reload(here, cluster("a", "round=none"))
            await here.wait(10)
            await here.observe(connected("a"))
            await here.wait(10)
        await here.wait(3600)

    assert "flapping" in list_kinds(hook)
    tags_by_id = {}
    for message in hook.messages:
        (alert,) = message["data"]["incidents"]
        assert tags_by_id.setdefault(alert["id"], alert["tags"]) == alert["tags"] != {"round": "none"}


@pytest.mark.gate
@ONE_ENGINE
async def test_routes_follow_a_tag_that_changes_during_an_alert(store):
    former, present, everything = pager("former"), pager("present"), pager("everything")
    routes = for_team(former, "a"), for_team(present, "b"), everything.route(clusters=("env=prod",))
    async with alerting(store, Clock(), *routes) as here:
        await reload(here, cluster("orders", "team=a, env=prod"))
        await here.observe(lost("orders"))
        for team in "bab":
            await reload(here, cluster("orders", f"team={team}, env=prod"))
            await here.wait(60)
        assert [list_kinds(inbox) for inbox in (former, present, everything)] == [["firing"]] * 3

        await here.observe(connected("orders"))
    for inbox, team in ((former, "a"), (present, "b"), (everything, "a")):
        assert [message["type"] for message in inbox.messages] == ["cluster.lost", "cluster.recovered"]
        assert list_tags(inbox) == [{"orders": {"team": team, "env": "prod"}}] * 2
        assert not inbox.open_alerts


@pytest.mark.gate
@ONE_ENGINE
async def test_each_team_gets_only_its_own_tags_of_shared_servers(store):
    team_a, team_b, everything, boss = Inbox("a"), Inbox("b"), Inbox("everything"), Inbox("boss")
    routes = (
        for_team(team_a, "a", escalate_after_s=30, escalate_to="boss"),
        for_team(team_b, "b"),
        everything.route(),
        for_team(boss, "boss"),
    )
    kafka, solr = cluster("kafka", "team=a, env=prod", host="zk"), cluster("solr", "team=b, env=prod", host="zk")
    async with alerting(store, Clock(), *routes) as here:
        await reload(here, kafka, solr)
        await here.observe(lost("kafka"), lost("solr"))
        await here.wait(10)
        await here.wait(60)
        await reload(here, replace(kafka, tags=(("team", "c"),)), solr)
        await here.observe(connected("kafka"), connected("solr"))

    assert list_tags(team_a) == [{"kafka": dict(kafka.tags)}] * 2
    assert "solr" not in team_a.titles[-1]
    assert list_tags(team_b) == [{"solr": dict(solr.tags)}] * 2
    assert list_tags(everything) == [{"kafka": dict(kafka.tags), "solr": dict(solr.tags)}] * 2
    assert [message["data"]["tags"] for message in everything.messages] == [{"env": "prod"}] * 2
    assert list_tags(boss) == [{"kafka": {}, "solr": {}}] * 2


@pytest.mark.long
@ONE_ENGINE
@pytest.mark.parametrize(("removed", "kept"), ["ab", "ba"])
async def test_removed_cluster_is_closed_with_its_tags(store, removed, kept):
    inboxes = {team: pager(team) for team in "ab"}
    clusters = {team: cluster(team, f"team={team}", host="zk") for team in "ab"}
    async with alerting(store, Clock(), *(for_team(inbox, team) for team, inbox in inboxes.items())) as here:
        await reload(here, *clusters.values())
        await here.observe(lost("a"), lost("b"))
        await here.wait(10)
        await reload(here, clusters[kept])
        await here.wait(120)

    assert inboxes[removed].titles[1:] == [f"No longer monitored: {removed} (alert lost)"]
    assert (inboxes[removed].open_clusters, inboxes[kept].open_clusters) == (set(), {kept})
    for team, inbox in inboxes.items():
        assert all(tags == {team: {"team": team}} for tags in list_tags(inbox))


@pytest.mark.gate
@ONE_ENGINE
async def test_silence_follows_tags_but_outlasts_a_removed_cluster(store):
    hook = Inbox()
    async with alerting(store, Clock(), hook.route(repeat_interval_s=100)) as here:
        silence = SilenceConfig("tests", clusters=("env=test",), reason="noisy")
        here.bus.config = replace(here.bus.config, silences=(silence,))
        await reload(here, cluster("promoted", "env=test"), cluster("removed", "env=test"))
        await here.observe(lost("promoted"), lost("removed"))
        assert not hook.messages

        await reload(here, cluster("promoted", "env=prod"), closes_removed=False)  # as with several replicas
        await here.wait(10)
        assert hook.open_clusters == {"promoted"}

        await reload(here, cluster("promoted", "env=test"))
        await here.wait(300)
        await here.observe(connected("promoted"))
    assert list_tags(hook) == [{"promoted": {"env": "prod"}}] * 2
    assert list_kinds(hook) == ["firing", "resolved"]


@ONE_ENGINE
async def test_test_message_has_the_tags_that_its_route_requires(store):
    hook = Inbox()
    selector = "{team=a, env=prod} or {team=a, env=test, cluster=x} or {team=a, env!=x}"
    routes = [
        hook.route(f"route-{number}", clusters=parse_selector(text))
        for number, text in enumerate((selector, "env=prod, team in (a, b), region=eu-*, x!=y, cluster=z", "*"))
    ]
    async with alerting(store, Clock(), *routes) as here:
        for route in routes:
            await here.alerts.actions.send_test(route.name, "Ada")
            await here.rests()
    assert [message["data"]["tags"] for message in hook.messages] == [{"team": "a"}, {"env": "prod"}, {}]


async def test_reader_gets_no_stored_tags_of_a_cluster_that_has_left_their_servers(tmp_path):
    hook = Inbox()
    async with running_site(tmp_path, routes=(hook.route(on=EVERYTHING, group_wait_s=0),)) as site:
        site.platform.clusters.paths = ["mine", "theirs"]
        site.add(cluster("mine", "team=zqmine"), cluster("theirs", "team=zqtheirs"))
        for name in ("mine", "theirs"):
            site[name].connect()
        site.platform.events.record(rule("mine", "server-down", at=now_ms()))
        await until(lambda: hook.messages)
        site.platform.access = door = Door(site.platform.access)
        pages = (f"/api/v1/deliveries/{hook.ids[0]}", f"/alerts/deliveries/{hook.ids[0]}")

        site.platform.clusters.paths = []
        for clusters, is_shown in ((("mine", "theirs"), True), (("mine",), False)):
            door.person = person(Role.VIEWER, clusters)
            assert [("zqtheirs" in await site.text(page)) for page in pages] == [is_shown] * 2


async def forget_stored_tags(store):
    """Make the stored messages look like those of version 1.3."""
    async with store.begin() as connection:
        for row in (await connection.execute(select(schema.deliveries))).all():
            message = json.loads(row.payload)
            del message["data"]["tags"]
            for incident in message["data"]["incidents"]:
                del incident["tags"], incident["tags_by_cluster"]
            await connection.execute(update(schema.deliveries).filter_by(id=row.id).values(payload=json.dumps(message)))


@pytest.mark.long
@ONE_ENGINE
async def test_refresh_ends_an_alert_whose_successor_has_other_tags(store):
    async with receiver() as there:
        route = AlertConfig("ops", "alertmanager", settings=AlertmanagerSettings((there.url,)))
        async with alerting(store, Clock(), route) as here:
            for team in "ab":
                await reload(here, cluster("orders", f"team={team}"))
                await here.observe(connected("orders"))
                await here.observe(lost("orders"))
                await here.wait(61)

    now = format_iso_time(here.clock.at)
    assert {alert["labels"]["team"]: alert["endsAt"] > now for alert in there.hits[-1].json()} == {
        "a": False,
        "b": True,
    }


@pytest.mark.long
@ONE_ENGINE
async def test_real_alertmanager_routes_by_team_and_keeps_one_alert(store, tmp_path):
    def list_news(hook):
        """Return each change that a team has been told of."""
        alerts = [alert for hit in hook.hits for alert in hit.json()["alerts"]]
        return sorted((alert["labels"]["cluster"], alert["status"]) for alert in alerts)

    async with receiver() as team_a, receiver() as team_b, receiver() as others:
        hooks = {"a": team_a, "b": team_b, "others": others}
        config = {
            "route": {
                "receiver": "others",
                "group_by": ["..."],
                "group_wait": "0s",
                "group_interval": "1s",
                "routes": [{"matchers": [f"team={team}"], "receiver": team} for team in "ab"],
            },
            "receivers": [{"name": name, "webhook_configs": [{"url": hook.url}]} for name, hook in hooks.items()],
        }
        with running_alertmanager(tmp_path, json.dumps(config)) as alertmanager:
            settings = AlertmanagerSettings((alertmanager.url,), labels=(("env", "all"),), hold_s=86_400)
            route = AlertConfig("am", "alertmanager", settings=settings, repeat_interval_s=100)
            kafka = cluster("kafka", "team=a, env=prod, service=shop, cost-center=7", host="zk")
            solr = cluster("solr", "team=b", host="zk")
            # Its times must be over for the real Alertmanager.
            async with alerting(store, Clock(now_ms() - 3_600_000), route) as here:
                await reload(here, cluster("plain"))
                await here.observe(lost("plain"))
                await forget_stored_tags(store)
                await reload(here, kafka, solr, cluster("plain", "team=a"))
                await here.observe(lost("kafka"), lost("solr"))
                await here.wait(10)
                await until(lambda: all(hook.hits for hook in hooks.values()), what="each team to be paged")
                labels = alertmanager.list_labels()
                assert labels[0] == {
                    "alertname": "ZooKeeperLost", "cluster": "kafka", "rule": "lost", "severity": "critical",
                    "service": "zookeeper", "env": "all", "team": "a", "tag_env": "prod", "tag_service": "shop",
                    "cost_center": "7",
                }  # fmt: skip

                events = cluster("events", "team=b", host="zk", former_names=("kafka",))
                await restart_renamed(here, "kafka", events, solr, cluster("plain", "team=b"))
                for _ in range(3):  # refreshes and reminders
                    assert alertmanager.list_labels() == labels
                    await here.wait(61)

                await here.observe(*map(connected, ("events", "solr", "plain")))
                await until(lambda: all(len(hook.hits) == 2 for hook in hooks.values()), what="the recoveries")
                assert alertmanager.list_labels() == []
                assert list_news(team_a) == [("kafka", "firing"), ("kafka", "resolved")]
                assert list_news(others) == [("plain", "firing"), ("plain", "resolved")]

                await here.wait(10)
                await here.observe(lost("plain"))
                await until(lambda: len(team_b.hits) == 3, what="the next alert, with the new tag")
                assert list_news(team_b) == [("plain", "firing"), ("solr", "firing"), ("solr", "resolved")]
