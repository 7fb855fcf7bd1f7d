"""A cluster is renamed while a real zkdash watches it: the pager gets no second page, and one recovery."""

from __future__ import annotations

import json
import re
import time

import pytest

from tests.support.builders.config import QUIET
from tests.support.deadlines import SESSION_TIMEOUT_S
from tests.support.fakes.webhook import HookSink
from tests.support.network.faults import Proxy
from tests.support.network.http import request
from tests.support.processes.share_links import share
from zkdash.common.clock import format_iso_time, now_ms

MOVED = "has the history of its former name"


@pytest.fixture
def pager():
    with HookSink().serving() as sink:
        yield sink


@pytest.fixture
def alertmanager():
    with HookSink().serving() as sink:
        yield sink


@pytest.fixture
def proxy(zookeeper):
    with Proxy(zookeeper.address) as running:
        yield running


@pytest.fixture
def configure(store_url, proxy, pager, alertmanager):
    def build(name, former_name="", *, more=""):
        return (
            f"[store]\nurl = {store_url}\n{QUIET}\nno_leader = off\nserver_down = off\n"
            f"[zookeeper]\nsession_timeout = {SESSION_TIMEOUT_S}s\n"
            f"[zookeeper:{name}]\nservers = {proxy.address}\nformer_name = {former_name}\n"
            f"[asab:alert:pagerduty]\nurl = {pager.url}\napi_key = k\nintegration_key = {'a' * 32}\n"
            f"[alert:labels]\ntype = alertmanager\nurl = {alertmanager.url}\non = LOST, RECOVERED\n"
            f"[alert:pager]\ntype = asab\n[status:house]\nclusters = *\n{more}"
        )

    return build


def reload(dash, config, *, moves=True):
    awaited = MOVED if moves else "Configuration reloaded"
    count = dash.log.count(awaited)
    dash.configure(config)
    dash.sighup()
    dash.wait_for(lambda: dash.log.count(awaited) > count, 0, awaited)


def list_actions(pager):
    return [(hit.json()["event_action"], hit.json()["dedup_key"]) for hit in pager.hits]


def list_losses(dash):
    incidents = dash.api("/incidents")["incidents"]
    return [each for each in incidents if each["severity"] == "critical"]


def cause_outage(dash, proxy, pager):
    proxy.refuse()
    dash.wait_for(lambda: pager.hits, 30, "a page")
    dash.wait_for(
        lambda: {each["state"] for each in dash.api("/deliveries")["deliveries"]} == {"sent"}, 0, "its record"
    )
    return list_actions(pager)[0][1]


def recover(dash, proxy, pager, name):
    proxy.heal()
    dash.wait_state(name, "CONNECTED", 30)
    dash.wait_for(lambda: list_actions(pager)[-1][0] == "resolve", 30, "the recovery")


def wait_for_single_outage(dash):
    """A record that began after the rename is joined with the earlier one when its evidence is reviewed."""
    dash.wait_for(lambda: len(dash.api("/outages")["outages"]) == 1, 30, "a single record")
    return dash.api("/outages")["outages"][0]


def list_feed_ids(dash):
    return re.findall(r"<id>(.*?)</id>", dash.get("/status/house/feed.atom").text)


def test_cluster_is_renamed_again_and_again_during_one_outage(zkdash, configure, proxy, pager, alertmanager):
    dash = zkdash(config=configure("a")).start()
    dash.wait_state("a", "CONNECTED")
    link = share(dash.port, "/clusters/a")
    snapshot = share(dash.port, "/clusters/a", kind="fixed")
    key = cause_outage(dash, proxy, pager)
    (loss,) = list_losses(dash)
    body = json.dumps({"by": "ada"}).encode()
    path = f"/api/v1/incidents/{loss['id']}/acknowledge"
    assert request(dash.port, "POST", path, headers={"Content-Type": "application/json"}, body=body).status == 200
    dash.wait_for(lambda: len(pager.hits) == 2 and len(list_feed_ids(dash)) == 2, 0, "the acknowledgement and the feed")
    feed_ids = list_feed_ids(dash)
    causes = dash.causes("a")

    reload(dash, configure("b", "a"))
    assert dash.causes("b") == causes
    reload(dash, configure("a"))  # a rollback
    assert dash.causes("a") == causes

    dash.sigterm()
    dash.configure(configure("c", "a"))
    dash.launch(ZKDASH_CRASH_AT="rename-begun").wait_ended()
    dash.start()
    dash.wait_for(lambda: MOVED in dash.log, 30, "the rest of the rename")
    dash.wait_cause("c", "never-connected", 30)
    reload(dash, configure("d", "c, a"))
    reload(dash, configure("d"), moves=False)
    healed_at = time.monotonic()
    recover(dash, proxy, pager, "d")

    assert list_actions(pager) == [("trigger", key), ("acknowledge", key), ("resolve", key)]
    assert [(each["id"], each["cluster"], each["acknowledged_by"]) for each in list_losses(dash)] == [
        (loss["id"], "d", "ada")
    ]
    outage = wait_for_single_outage(dash)
    assert outage["cluster"] == "d"
    assert outage["ended_at"] is not None
    assert list_feed_ids(dash) == feed_ids

    def list_alerts():
        return [(hit.at < healed_at, alert) for hit in alertmanager.hits for alert in hit.json()]

    ends_at = list_losses(dash)[0]["resolved_at"]
    dash.wait_for(lambda: list_alerts()[-1][1]["endsAt"] == ends_at, 30, "the end in Alertmanager")
    assert len({json.dumps(alert["labels"]) for _, alert in list_alerts()}) == 1
    assert all(alert["endsAt"] > ends_at for is_during_outage, alert in list_alerts() if is_during_outage)

    reload(dash, configure("d", more=f"[zookeeper:a]\nservers = {proxy.address}/other\n"), moves=False)
    dash.wait_cause("a", "connected")
    assert dash.causes("a") == ["starting", "connected"]
    assert [dash.get(each).status for each in (link, snapshot)] == [200, 200]
    assert "/other" not in dash.get(link).text
    assert "banner-renamed" not in dash.get("/").text


@pytest.mark.parametrize("store_url", ["postgresql"], indirect=True)  # tests/simulation plays it on SQLite
def test_forgotten_line_is_suggested_and_can_be_added_during_the_outage(zkdash, configure, proxy, pager):
    dash = zkdash(config=configure("old")).start()
    dash.wait_state("old", "CONNECTED")
    cause_outage(dash, proxy, pager)
    (first_record,) = dash.wait_for(lambda: dash.api("/outages")["outages"], 0, "its record")

    reload(dash, configure("new"), moves=False)
    dash.wait_for(lambda: "<code>former_name = old</code>" in dash.get("/").text, 0, "the suggestion")
    assert dash.log.count("former_name = old") == 1
    dash.wait_for(lambda: [action for action, _ in list_actions(pager)].count("trigger") == 2, 30, "the new page")

    reload(dash, configure("new", "old"))
    dash.wait_for(lambda: "banner-renamed" not in dash.get("/").text, 0, "the end of the suggestion")
    assert dash.causes("new")[:2] == ["starting", "connected"]
    assert [each["cluster"] for each in list_losses(dash) if not each["resolved_at"]] == ["new"]

    proxy.heal()
    dash.wait_for(lambda: len(pager.hits) >= 4, 30, "the recovery")
    assert sorted(action for action, _ in list_actions(pager)) == ["resolve", "resolve", "trigger", "trigger"]
    assert set({key: action for action, key in list_actions(pager)}.values()) == {"resolve"}
    dash.wait_for(lambda: all(each["ended_at"] for each in dash.api("/outages")["outages"]), 0, "the outages to end")
    outage = wait_for_single_outage(dash)
    assert (outage["cluster"], outage["started_at"] <= first_record["started_at"]) == ("new", True)


@pytest.mark.parametrize("store_url", ["postgresql"], indirect=True)
def test_replicas_with_the_old_and_the_new_name_take_over_from_each_other(zkdash, configure, proxy, pager):
    old = zkdash(config=configure("old")).start()
    old.wait_state("old", "CONNECTED")
    new = zkdash(config=configure("new", "old")).start()
    new.wait_state("new", "CONNECTED")
    key = cause_outage(old, proxy, pager)

    old.sigterm()
    new.wait_for(lambda: MOVED in new.log, 30, "the rename")
    old.start()
    old.wait_for(lambda: old.cluster("old")["cause"] == "never-connected", 30, "the outage")
    new.sigterm()
    old.wait_for(lambda: MOVED in old.log, 30, "the way back")
    recover(old, proxy, pager, "old")

    assert list_actions(pager) == [("trigger", key), ("resolve", key)]
    assert [each["cluster"] for each in list_losses(old)] == ["old"]
    assert [each["cluster"] for each in old.api("/outages")["outages"]] == ["old"]


@pytest.mark.gate
@pytest.mark.parametrize("store_url", ["postgresql"], indirect=True)
def test_replica_with_the_old_name_keeps_denying_the_moved_history(zkdash, configure):
    access = (
        "[access]\nsign_in = proxy\nproxy_addresses = 127.0.0.1\n[grant:all]\nusers = *\n"
        "[grant:guests]\nusers = gus\nrole = none\nclusters = old\n"
    )
    active = zkdash(config=configure("old", more=access)).start()
    standby = zkdash(config=configure("old", more=access)).start()

    def list_events(user):
        return standby.get("/api/v1/events?cluster=new", X_Forwarded_User=user).json()["events"]

    reload(active, configure("new", "old", more=access))
    standby.wait_for(lambda: list_events("ada") and not list_events("gus"), 0, "the denial of the new name")


@pytest.mark.parametrize("store_url", ["sqlite"], indirect=True)
def test_healthy_cluster_keeps_its_session_its_firing_rule_and_its_recording(zkdash, configure, tree, pager):
    tree.make("/etc/x", b"1")

    def with_rule(name, former_name=""):
        own = f"[zookeeper:{name}]\nservers = {tree.address}\nrecord = /etc\nsession_timeout = 30s\n"
        rule = "[rule:lease]\npath = /etc/lease\nwhen = missing\nfor = 0s\nseverity = critical\n"
        return configure("neighbour", more=f"{own}former_name = {former_name}\n{rule}clusters = {name}\n")

    dash = zkdash(config=with_rule("old")).start()
    dash.wait_for(lambda: pager.hits, 30, "a page")
    session_id = dash.cluster("old")["session_id"]

    reload(dash, with_rule("new", "old"))
    tree.make("/etc/lease", b"")
    dash.wait_for(lambda: len(pager.hits) == 2, 30, "the recovery")
    dash.wait_for(lambda: "/etc/lease" in dash.get("/clusters/new/changes").text, 0, "the recorded change")

    assert [action for action, _ in list_actions(pager)] == ["trigger", "resolve"]
    assert dash.cluster("new")["session_id"] == session_id
    assert dash.causes("new") == ["starting", "connected", "firing", "resolved"]
    assert dash.api("/outages")["outages"] == []


ACCESS = (
    "[access]\nsign_in = proxy\nproxy_addresses = 127.0.0.1\n[grant:admin]\nusers = ada\nrole = admin\n"
    "[grant:shop]\nusers = sue\nclusters = team=shop\n"
)


def write_kafka(tree, team):
    return f"{ACCESS}[zookeeper:kafka]\nservers = {tree.address}/{team}\ntags = team={team}\nrecord = /\n"


def read_as(dash, user, path):
    return dash.get(path, X_Forwarded_User=user).text


def change_until_recorded(dash, tree, user, path):
    """The page doesn't list what a znode had when the recording began."""

    def is_recorded():
        tree.client.set(f"{tree.root}{path}", b"changed")
        return path[path.rindex("/") :] in read_as(dash, user, "/clusters/kafka/changes")

    dash.wait_for(is_recorded, 30, "the recording")


def start_and_remove_payroll(zkdash, configure, tree):
    tree.make("/payroll/bonus", b"4711")
    tree.make("/shop/basket", b"")
    dash = zkdash(config=configure("other", more=write_kafka(tree, "payroll"))).start()
    change_until_recorded(dash, tree, "ada", "/payroll/bonus")
    reload(dash, configure("other", more=ACCESS), moves=False)
    dash.wait_for(lambda: "stopped" in read_as(dash, "ada", "/api/v1/events?cluster=kafka"), 0, "the removal")
    return dash


def assert_shop_has_only_its_own_past(dash, tree):
    change_until_recorded(dash, tree, "sue", "/shop/basket")
    assert "/bonus" not in read_as(dash, "sue", "/clusters/kafka/changes")
    assert "stopped" not in read_as(dash, "sue", "/api/v1/events?cluster=kafka")
    line = re.compile(r"former_name = (\S+)</code>")
    (retired_name,) = dash.wait_for(lambda: line.findall(read_as(dash, "ada", "/about")), 0, "the notice")
    events = json.loads(read_as(dash, "ada", f"/api/v1/events?cluster={retired_name}"))["events"]
    assert sorted(each["cause"] for each in events) == ["connected", "starting", "stopped"]
    return retired_name


def test_name_is_reused_across_a_restart_and_crashes_and_its_past_is_given_back(zkdash, configure, tree):
    dash = start_and_remove_payroll(zkdash, configure, tree)
    dash.sigterm()
    dash.configure(configure("other", more=write_kafka(tree, "shop")))
    for point in ("rename-begun", "history-partly-moved"):
        dash.launch(ZKDASH_CRASH_AT=point).wait_ended()
    dash.start()
    retired_name = assert_shop_has_only_its_own_past(dash, tree)

    reload(dash, configure("other", more=f"{write_kafka(tree, 'shop')}former_name = {retired_name}\n"))
    assert "/bonus" in read_as(dash, "sue", "/clusters/kafka/changes")

    def has_only_present_znodes():
        recorded = read_as(dash, "sue", f"/api/v1/clusters/kafka/export?at={format_iso_time(now_ms())}")
        return "basket" in recorded and "bonus" not in recorded

    dash.wait_for(has_only_present_znodes, 0, "the end of what only the old path had")


@pytest.mark.parametrize("store_url", ["postgresql"], indirect=True)
@pytest.mark.parametrize("takes_over", [False, True])
def test_standby_that_is_first_to_reuse_a_name_shows_nothing_of_its_past(zkdash, configure, tree, takes_over):
    active = start_and_remove_payroll(zkdash, configure, tree)
    reused = configure("other", more=write_kafka(tree, "shop"))
    standby = zkdash(config=reused).start()
    assert "Not monitored yet: kafka" in read_as(standby, "ada", "/")
    assert json.loads(read_as(standby, "sue", "/api/v1/events?cluster=kafka"))["events"] == []
    assert "/bonus" not in read_as(standby, "sue", "/clusters/kafka/changes")

    if takes_over:
        active.sigterm()
    else:
        reload(active, reused, moves=False)
    assert_shop_has_only_its_own_past(standby, tree)


@pytest.mark.parametrize("store_url", ["postgresql"], indirect=True)
def test_replica_takes_over_an_outage_under_the_name_of_a_removed_cluster(zkdash, configure, proxy, pager, tree):
    old = zkdash(config=configure("queue", more=f"[zookeeper:kafka]\nservers = {tree.address}\n")).start()
    old.wait_state("queue", "CONNECTED")
    reload(old, configure("queue"), moves=False)
    key = cause_outage(old, proxy, pager)
    new = zkdash(config=configure("kafka", "queue")).start()

    old.sigterm()
    new.wait_for(lambda: MOVED in new.log, 30, "the rename")
    new.wait_cause("kafka", "never-connected", 30)
    recover(new, proxy, pager, "kafka")
    assert list_actions(pager) == [("trigger", key), ("resolve", key)]
    assert wait_for_single_outage(new)["cluster"] == "kafka"
    assert "stopped" not in new.causes("kafka")
