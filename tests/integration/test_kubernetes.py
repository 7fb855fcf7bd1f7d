"""Clusters follow what Kubernetes lists, in a zkdash that can look up the names of Services."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from tempfile import mkdtemp
from typing import Any

import pytest

from tests.support.fakes.kubernetes import KubernetesApi, service
from tests.support.network.networks import Host, Network, NetworkedServer, NetworkedZkDash
from tests.support.website.html import Page

pytestmark = pytest.mark.zookeeper


def names(dash: NetworkedZkDash) -> list[str]:
    return [one["name"] for one in dash.api("/clusters")["clusters"]]


def says(dash: NetworkedZkDash, text: str, path: str = "/") -> bool:
    return text in Page(dash.get(path).text).text


def test_clusters_follow_their_services(network: Network, tmp_path: Path) -> None:
    pod = network.host("pod", "10.77.0.60")
    pod.resolve({"zk.prod.svc": "10.77.0.60", "zk-headless.prod.svc": "10.77.0.60"})
    with pod.entered():
        api = KubernetesApi()
    config = f"[kubernetes]\nlabels = app.kubernetes.io/name=zookeeper\ntags = env\nurl = {api.url}\n"
    dash = NetworkedZkDash(pod, tmp_path / "zkdash", config)
    state = {"XDG_STATE_HOME": str(tmp_path)}
    with api.serving(), NetworkedServer(pod, tmp_path / "zookeeper"):
        try:
            dash.start(**state)
            assert names(dash) == []
            selector = {"app": "zk"}
            api.services = [service("zk", {"client": 2181}, selector=selector)]
            dash.wait_for(lambda: names(dash) == ["prod.zk"], 20, "the cluster to come")
            dash.wait_state("prod.zk", "CONNECTED", 20)
            session = dash.cluster("prod.zk")["session_id"]

            api.services[0]["metadata"]["labels"]["env"] = "test"
            dash.wait_for(lambda: 'tag_env="test"' in dash.get("/metrics").text, 20, "the label to become a tag")
            assert dash.cluster("prod.zk")["session_id"] == session

            api.services.append(service("zk-headless", {"client": 2181}, selector=selector, headless=True))
            dash.wait_for(lambda: dash.cluster("prod.zk")["session_id"] not in (None, session), 20, "another session")
            dash.wait_for(lambda: says(dash, "zk-headless.prod.svc:2181", "/clusters/prod.zk"), 20, "the other server")

            api.refuses = 403
            dash.wait_for(lambda: says(dash, "services is forbidden"), 20, "the pages to say it")
            dash.kill9()
            dash.restart(**state)
            assert says(dash, "still monitoring the clusters it found earlier.")
            assert 'tag_env="test"' in dash.get("/metrics").text
            dash.wait_state("prod.zk", "CONNECTED", 20)

            other = service("other", {"client": 2181}, selector={"app": "other"})
            api.refuses, api.services = 0, [other]
            dash.wait_for(lambda: names(dash) == ["prod.other"], 20, "the cluster to go")
            unknown = "Kubernetes discovery has been failing"
            dash.wait_for(lambda: not says(dash, unknown), 20, "the pages to be well")
        finally:
            dash.close()


class Deployment:
    """Each of its pods has only the database of the previous one."""

    def __init__(self, pod: Host, folder: Path) -> None:
        with pod.entered():
            self.api = KubernetesApi()
        self.dash = NetworkedZkDash(pod, folder)

    def replace_pod(self, more: str = "") -> None:
        if self.dash.running:
            self.dash.sigterm()
        labels = "app.kubernetes.io/name=zookeeper"
        self.dash.configure(f"[kubernetes]\nlabels = {labels}\nnamespaces = prod, test\nurl = {self.api.url}\n{more}")
        self.dash.start(XDG_STATE_HOME=mkdtemp(dir=self.dash.folder))

    def wait_until_stored(self, *expected: str) -> None:
        """Wait until exactly these names count as not removed."""
        (file,) = self.dash.folder.glob("*.sqlite")
        query = "SELECT name FROM cluster_names WHERE removed_at IS NULL"
        with closing(sqlite3.connect(file)) as database:
            self.dash.wait_for(lambda: {name for (name,) in database.execute(query)} == set(expected), 20, "the names")


@pytest.fixture(scope="module")
def node(network: Network) -> Host:
    host = network.host("node", "10.77.0.61")
    host.resolve(dict.fromkeys(["zk-hs.prod.svc", "zk-hs.test.svc", "other.prod.svc"], "10.77.0.61"))
    return host


@pytest.fixture
def deployment(node: Host, tmp_path: Path) -> Iterator[Deployment]:
    created = Deployment(node, tmp_path / "zkdash")
    with created.api.serving(), closing(created.dash):
        yield created


def installed(namespace: str = "prod", **of_client: Any) -> list[dict[str, Any]]:
    headless = service("zk-hs", {"client": 2181}, selector={"app": "zk"}, headless=True, namespace=namespace)
    return [headless, service("zk", {"client": 2181}, namespace=namespace, **of_client)]


def test_new_pod_keeps_the_name_and_denial_of_a_recreated_service(deployment: Deployment) -> None:
    deployment.api.services = installed()
    deployment.replace_pod()
    deployment.wait_until_stored("prod.zk")

    deployment.api.services = installed(created="2026-12-24T08:00:00Z")
    deployment.replace_pod(
        "[access]\nsign_in = proxy\nproxy_addresses = 127.0.0.1\n[grant:all]\nusers = ada, guest\n"
        "[grant:denial]\nusers = guest\nrole = none\nclusters = prod.zk\n"
    )
    assert '"prod.zk"' in deployment.dash.get("/api/v1/clusters", **{"X-Forwarded-User": "ada"}).text
    assert "prod.zk" not in deployment.dash.get("/api/v1/clusters", **{"X-Forwarded-User": "guest"}).text

    deployment.replace_pod("[zookeeper:orders]\nservers = zk-hs.prod.svc\nformer_name = prod.zk\n")
    assert names(deployment.dash) == ["orders"]


def test_discovered_cluster_gets_no_name_or_advice_from_a_configured_one(deployment: Deployment) -> None:
    deployment.replace_pod("[zookeeper:orders]\nservers = zk-hs.prod.svc\n")
    deployment.wait_until_stored("orders")
    deployment.api.services = installed()
    deployment.replace_pod()
    deployment.wait_until_stored("prod.zk")
    assert not says(deployment.dash, "former_name")
    assert says(deployment.dash, "Discovered in Kubernetes", "/clusters/prod.zk/settings")


@pytest.mark.parametrize(("tags", "watched"), [("", ["prod.other", "test.zk"]), ("tags = env", ["prod.other"])])
def test_new_pod_removes_nothing_from_a_forbidden_namespace(
    deployment: Deployment, tags: str, watched: list[str]
) -> None:
    deployment.api.services = installed("prod") + installed("test")
    deployment.replace_pod(tags)
    deployment.wait_until_stored("prod.zk", "test.zk")

    deployment.api.forbidden = {"test"}
    deployment.api.services = [service("other", {"client": 2181})]
    deployment.replace_pod(tags)
    assert names(deployment.dash) == watched
    deployment.wait_until_stored("prod.other", "test.zk")

    deployment.api.forbidden = set()
    deployment.wait_until_stored("prod.other")
