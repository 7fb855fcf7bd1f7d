"""Clusters follow what Kubernetes lists, in a zkdash that can look up the names of Services."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.fakes.kubernetes import KubernetesApi, service
from tests.support.network.networks import Network, NetworkedServer, NetworkedZkDash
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
