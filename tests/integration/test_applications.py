"""Applications on a real server: trees of real systems are replayed, and pages and the API describe them correctly."""

from __future__ import annotations

import json
import os
import re
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any
from urllib.parse import quote, unquote

import pytest

from tests.conftest import kazoo_client
from tests.support.processes.zkdash_process import REPO, ZkDashProcess
from tests.support.servers.replay import Sessions, names, sessions
from tests.support.servers.software import wait_summary
from tests.support.servers.trees import delete_tree
from tests.support.servers.zookeeper import ZooKeeperServer
from tests.support.until import block_until
from tests.support.website.application_pages import SUMMARIES
from tests.support.website.html import Page
from zkdash.demo import free_port, spawn, stop_process

TREES = tuple(names())
ROOT = "/applications"
LOCK = f"{ROOT}/locking/locks/export"
CONFIG = """\
[zookeeper]
session_timeout = 40s
[rules]
app_lock_held = 1s
[rule:lease]
path = /lease
severity = critical
clusters = kazoo
[rule:locks]
path = /kazoo/*
when = children > 1000
clusters = kazoo
"""


@pytest.fixture(scope="module")
def clients(zookeeper: ZooKeeperServer) -> Iterator[Sessions]:
    """The sessions that hold the ephemeral znodes of all trees. One of them holds LOCK until a test releases it."""
    with sessions(zookeeper.address) as clients:
        for name in TREES:
            clients.replay(name, f"{ROOT}/{name}")
        clients.clients[0].Lock(LOCK, "worker-1").acquire()
        yield clients
        for name in TREES:
            clients.remove(name, f"{ROOT}/{name}")
        delete_tree(clients.clients[0], ROOT)


@pytest.fixture(scope="module")
def site(
    clients: Sessions, zookeeper: ZooKeeperServer, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[ZkDashProcess]:
    """A zkdash that watches each tree as a cluster of the same name, and four paths that single tests use."""
    clusters = [
        f"{name}={zookeeper.address}{ROOT}/{name}" for name in (*TREES, "failing", "leaving", "locking", "unseen")
    ]
    clusters.append(f"services={zookeeper.address}/asab")
    process = ZkDashProcess(tmp_path_factory.mktemp("applications"), CONFIG, *clusters).start()
    try:
        for name in TREES:
            process.wait_state(name, "CONNECTED", 10)
        yield process
    finally:
        process.close()


def page(site: ZkDashProcess, path: str) -> str:
    answer = site.get(path)
    assert answer.status == 200, answer.text
    return " ".join(Page(answer.text).text.split())


def app(site: ZkDashProcess, cluster: str, kind: str) -> dict[str, Any]:
    found: dict[str, Any] = site.api(f"/clusters/{cluster}/apps/{kind}")
    return found


@pytest.mark.parametrize(("name", "kind", "summary"), [(name, *expected) for name, expected in SUMMARIES.items()])
def test_page_and_api_agree_on_each_system(site: ZkDashProcess, name: str, kind: str, summary: str) -> None:
    found = site.api(f"/clusters/{name}/apps")
    assert (found["trouble"], found["complete"]) == ("", True)
    (listed,) = found["applications"]
    assert (listed["app"], listed["summary"]) == (kind, summary)
    assert summary in page(site, f"/clusters/{name}/apps")
    details = app(site, name, kind)
    assert (details["summary"], details["not_understood"]) == (summary, [])
    text = page(site, f"/clusters/{name}/apps/{kind}")
    assert all(problem["text"] in text for problem in details["problems"])


@pytest.mark.main_way
def test_a_dead_broker_and_what_it_took_offline_are_on_the_page(site: ZkDashProcess) -> None:
    text = page(site, "/clusters/kafka-broker-down/apps/kafka")
    assert "2 of 3 brokers, 1 partition offline" in text
    assert "Topic single: partition 1 offline (no leader)." in text
    assert "Broker 2 is missing" in text
    assert "Skipped znodes" not in text


@pytest.mark.gate
@pytest.mark.parametrize(
    ("cluster", "kind", "parts", "key"),
    [("kafka", "kafka", "topics", "name"), ("solr", "solr", "collections", "name"),
     ("clickhouse", "clickhouse", "tables", "path"), ("curator", "locks", "queues", "path")],
)  # fmt: skip
def test_go_to_finds_topics_collections_tables_and_locks(
    site: ZkDashProcess, cluster: str, kind: str, parts: str, key: str
) -> None:
    name = app(site, cluster, kind)["details"][parts][0][key].rpartition("/")[2]
    links = Page(site.get(f"/go?q={quote(name)}+{cluster}").text).links
    found = [link for link in links if link.startswith(f"/clusters/{cluster}/") and unquote(link).endswith(name)]
    assert found
    assert [site.get(link).status for link in found] == [200] * len(found)


@pytest.mark.gate
def test_znode_of_a_topic_links_to_its_settings_and_back(site: ZkDashProcess) -> None:
    topic = app(site, "kafka", "kafka")["details"]["topics"][0]["name"]
    links = Page(site.get(f"/go?q={topic}+kafka").text).links
    partitions = next(link for link in links if link.startswith("/clusters/kafka/") and "/brokers/topics/" in link)
    settings = partitions.replace("/brokers/", "/config/")
    assert f'href="{settings}" hx-boost="false">View settings' in site.get(partitions).text
    assert f'href="{partitions}" hx-boost="false">View partitions' in site.get(settings).text


def test_passwords_in_statements_are_masked(site: ZkDashProcess) -> None:
    """ClickHouse stores ON CLUSTER statements with their passwords."""
    cluster = "clickhouse-replica-down"
    for text in (page(site, f"/clusters/{cluster}/apps/clickhouse"), json.dumps(app(site, cluster, "clickhouse"))):
        assert "CREATE TABLE default.crm" in text
        assert "-pw-" not in text


def test_page_of_a_znode_says_what_it_means_to_its_application(site: ZkDashProcess) -> None:
    site.api("/clusters/kafka/apps")
    assert "Kafka: live broker 2" in page(site, "/clusters/kafka/znodes/kafka/brokers/ids/2")
    assert "Kafka" not in page(site, "/clusters/kafka/znodes/")
    topics = site.get("/clusters/kafka/apps/kafka").text
    settings = re.search(r'href="([^"]*)"\s+title="Config overrides for ([^"]*)"', topics)
    assert settings
    assert f"Kafka: config overrides for topic {settings[2]}" in page(site, settings[1])


@pytest.mark.gate
@pytest.mark.only_pushes
def test_lock_shows_its_holder_and_waiting_clients_with_addresses(site: ZkDashProcess) -> None:
    # A server that has missed its first probe isn't asked for its clients before the next full one.
    site.wait_for(lambda: site.api("/clusters/curator/ensemble")["health"] == "healthy", 0, "an answer to a probe")
    site.wait_for(lambda: site.api("/clusters/curator/clients")["servers"], 0, "the server to list its clients")
    text = page(site, "/clusters/curator/apps/locks?path=/curator/locks/nightly-export")
    assert "worker-1@10.0.0.1 has held this lock for" in text
    assert "; 3 waiting." in text
    assert "127.0.0.1:" in text
    details = app(site, "curator", "locks")["details"]
    (lock,) = (one for one in details["queues"] if one["path"].endswith("nightly-export"))
    assert [entry["data"][:8] for entry in lock["entries"]] == ["worker-1", "worker-2", "worker-3", "worker-4"]


@pytest.mark.main_way
def test_new_holder_of_a_lock_is_shown_immediately(site: ZkDashProcess, clients: Sessions) -> None:
    """An open page's websocket keeps the application up to date."""
    lock = f"{ROOT}/kazoo/kazoo/lock/deploy"
    client = clients.clients[0]
    page = "/live?page=%2Fclusters%2Fkazoo%2Fapps%2Flocks%3Fpath%3D%252Fkazoo%252Flock%252Fdeploy"
    block_until(lambda: "deployer-0" in site.get(page).text, "the page to be rendered")
    first = min(client.get_children(lock), key=lambda name: name[-10:])
    client.delete(f"{lock}/{first}")
    block_until(lambda: "deployer-1</span> has held" in site.get(page).text or None, "the next to hold the lock")


def test_a_broker_that_leaves_is_on_the_page_and_in_the_timeline(site: ZkDashProcess, clients: Sessions) -> None:
    clients.replay("kafka", f"{ROOT}/leaving")
    wait_summary(site, "kafka", "3 brokers, 6 topics", "leaving")
    clients.clients[0].delete(f"{ROOT}/leaving/kafka/brokers/ids/2")
    site.wait_for(lambda: "Broker 2 is missing" in page(site, "/clusters/leaving/apps/kafka"), 10, "the page to say so")

    def recorded() -> bool:
        events = (event for event in site.events("leaving") if event["kind"] == "application")
        return any("broker 2 left" in event["reason"] for event in events)

    site.wait_for(recorded, 10, "the timeline to say so")


def test_members_that_leave_are_in_the_timeline_within_seconds_though_nobody_looks(
    site: ZkDashProcess, clients: Sessions
) -> None:
    owners = clients.replay("kafka", f"{ROOT}/unseen")
    wait_summary(site, "kafka", "3 brokers, 6 topics", "unseen")
    path = f"{ROOT}/unseen/kafka/brokers/ids/1"
    (client,) = [one for one in owners.values() if one.exists(path).ephemeralOwner == one.client_id[0]]
    data, _ = client.get(path)
    client.delete(path)

    def reasons() -> str:
        return " ".join(event["reason"] for event in site.events("unseen") if event["kind"] == "application")

    site.wait_for(lambda: "broker 1 left" in reasons(), 5, "the departure to be in the timeline")
    client.create(path, data, ephemeral=True)
    site.wait_for(lambda: "broker 1 joined" in reasons(), 5, "the return to be in the timeline")
    restart = client.transaction()  # so that zkdash can't read in between
    restart.delete(path)
    restart.create(path, data, ephemeral=True)
    assert restart.commit() == [True, path]
    site.wait_for(lambda: "broker 1 left and rejoined" in reasons(), 5, "the restart to be in the timeline")


def test_an_application_whose_members_have_all_failed_stays(site: ZkDashProcess, clients: Sessions) -> None:
    """ZooKeeper itself deletes empty elections, which are containers. /shop is only recognised by its instance."""
    top, instance = f"{ROOT}/failing", "shop/serverUri=hs1:10000;version=4.0.1;sequence=0000000001"
    for name in ("druid", "flink", "nifi", "spark"):
        clients.replay(name, top)
    clients.clients[0].create(f"{top}/{instance}", makepath=True)
    wait_summary(site, "hiveserver2", "1 server", "failing")
    for gone in ("druid/internal-discovery", "flink/shop/leader", "nifi/leaders", "spark/leader_election", instance):
        clients.clients[0].delete(f"{top}/{gone}", recursive=True)
    for name, summary, problem in (
        (
            "druid",
            "0 servers, no coordinator, no overlord, no broker, no historical, no middle manager",
            "queries fail",
        ),
        ("nifi", "0 nodes, no cluster coordinator, no primary node", "No cluster coordinator"),
        ("flink", "shop: 2 jobs, no leader", "No JobManager leader"),
        ("spark", "no master, 1 worker, 0 applications", "No master is running"),
        ("hiveserver2", "0 servers", "No instance is registered in /shop"),
    ):
        wait_summary(site, name, summary, "failing")
        assert problem in " ".join(one["text"] for one in app(site, "failing", name)["problems"])


def test_asab_microservice_appears_and_is_missed(
    site: ZkDashProcess, zookeeper: ZooKeeperServer, tmp_path: Path
) -> None:
    command = [sys.executable, "-m", "tests.support.servers.microservice", zookeeper.address, f"{free_port()}"]
    environment = {
        **os.environ,
        "PYTHONPATH": str(REPO),
        "INSTANCE_ID": "parser-1",
        "SERVICE_ID": "parser",
        "NODE_ID": "node-1",
    }
    with (tmp_path / "microservice.log").open("wb") as log:
        process = spawn(command, folder=tmp_path, output=log, environment=environment)
    wait_summary(site, "asab", "1 instance of 1 service, 1 needs attention", "services")
    stop_process(process)
    wait_summary(site, "asab", "0 instances of 0 services", "services")
    assert [problem["text"] for problem in app(site, "services", "asab")["problems"]] == ["parser has no instance."]


def test_data_of_applications_shows_its_age_during_an_outage(
    own_server: ZooKeeperServer, zkdash: Callable[..., ZkDashProcess]
) -> None:
    with kazoo_client(own_server.address) as client:
        for path in ("available/readonly", "cookies/bookie1:3181", "LAYOUT"):
            client.create(f"/ledgers/{path}", makepath=True)
    config = "[zookeeper]\napp = bookkeeper:/ledgers\n[rules]\napp_member_missing = for 1s\n"
    site = zkdash(f"prod={own_server.address}", config=config).start()
    site.wait_state("prod", "CONNECTED", 10)
    pages = ("/clusters/prod", "/clusters/prod/apps", "/clusters/prod/apps/bookkeeper")

    def outdated(*paths: str) -> list[bool]:
        """Return for each page whether its line about BookKeeper says when the data was read."""
        texts = [page(site, path) for path in paths]
        return [", as of 20" in text.partition("0 of 1 bookies")[2][:10] for text in texts if "0 of 1 bookies" in text]

    site.api("/clusters/prod/apps")
    site.wait_for(lambda: outdated(*pages) == [False] * 3, 10, "BookKeeper to be shown")
    site.wait_for(lambda: "BookKeeper: bookie1:3181 is missing" in page(site, "/"), 10, "the problem on the overview")
    site.wait_for(lambda: any("bookie1:3181 is missing" in one["reason"] for one in site.events()), 30, "an incident")
    site.wait_for(lambda: "bookie1:3181 is missing" in page(site, "/alerts"), 10, "the incident to be listed")
    assert "isn't connected" not in page(site, "/alerts")
    own_server.stop()
    site.wait_for(lambda: outdated(*pages) == [True] * 3, 10, "the time of what is shown")
    assert "because prod isn't connected" in page(site, "/alerts")
    (said,) = site.api("/clusters/prod/apps")["applications"]
    assert said["outdated"]
    assert said["summary"] == f"0 of 1 bookies, as of {said['at']}"
    own_server.start()
    site.wait_for(lambda: outdated(*pages) == [False] * 3, 20, "BookKeeper to be read again")
    assert "isn't connected" not in page(site, "/alerts")


@pytest.mark.gate
def test_znode_rule_can_be_tested_before_it_is_configured(site: ZkDashProcess) -> None:
    text = page(site, "/clusters/kafka/rule?path=/kafka/brokers/ids/*&when=children+<+1")
    assert "Would fire now for 3 of 3 znodes" in text
    assert "/kafka/brokers/ids/2 has 0 children (limit 1)" in text
    assert "[rule:ids] path = /kafka/brokers/ids/* when = children < 1 clusters = kafka" in text
    assert "Wouldn’t fire now" in page(site, "/clusters/kafka/rule?path=/kafka/controller&when=missing")


def test_rules_about_znodes_open_and_resolve_incidents(site: ZkDashProcess, clients: Sessions) -> None:
    def said() -> list[tuple[str, str, str]]:
        found = [event for event in site.events("kazoo") if event["kind"] == "rule" and event["rule"] == "znode"]
        return [(event["subject"], event["cause"], event["severity"]) for event in found]

    site.wait_for(said, 10, "the missing znode to be noticed")
    assert said() == [("lease /lease", "firing", "critical")]
    clients.clients[0].create(f"{ROOT}/kazoo/lease")
    site.wait_for(lambda: len(said()) > 1, 10, "the znode to be noticed")
    assert said()[1] == ("lease /lease", "resolved", "critical")


def test_a_lock_held_longer_than_configured_is_an_incident_until_it_is_released(
    site: ZkDashProcess, clients: Sessions
) -> None:
    def said() -> list[tuple[str, str]]:
        site.api("/clusters/locking/apps")  # reads them again, so that the test doesn't have to wait for a minute
        events = [event for event in site.events("locking") if event["kind"] == "rule"]
        return [(event["cause"], event["reason"]) for event in events if event["rule"] == "app-lock-held"]

    ((cause, reason),) = site.wait_for(said, 30, "the lock to be held for too long")
    assert cause == "firing"
    assert "worker-1 has held /locks/export for " in reason
    assert "1 lock" in site.api("/clusters/locking/apps/locks")["summary"]
    client = clients.clients[0]
    (held,) = client.get_children(LOCK)
    client.delete(f"{LOCK}/{held}")
    site.wait_for(lambda: len(said()) > 1, 30, "the lock to be released")
    assert said()[1][0] == "resolved"
