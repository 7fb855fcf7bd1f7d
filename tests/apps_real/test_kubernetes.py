"""With a real Kubernetes API server, the permissions in the Helm chart are sufficient for zkdash to find clusters."""

from __future__ import annotations

import asyncio
import contextlib
import json
import ssl
from collections.abc import Mapping
from http.client import HTTPSConnection
from pathlib import Path
from typing import Any

from tests.support.deadlines import patience_s
from tests.support.fakes.kubernetes import LABELS, PRAVEGA
from tests.support.servers.certificates import self_signed
from tests.support.servers.chart import objects
from tests.support.servers.programs import program
from tests.support.servers.software import Programs
from zkdash.config.kubernetes import Kubernetes, KubernetesConfig
from zkdash.demo import free_port

RIGHTS = "rbac.authorization.k8s.io/v1"
GROUP, VERSION = PRAVEGA.split("/")
ANYTHING = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
DEFINITION = {
    "metadata": {"name": f"zookeeperclusters.{GROUP}"},
    "spec": {
        "group": GROUP,
        "names": {"kind": "ZookeeperCluster", "plural": "zookeeperclusters"},
        "scope": "Namespaced",
        "versions": [{"name": VERSION, "served": True, "storage": True, "schema": ANYTHING}],
    },
}


class ApiServer:
    """A kube-apiserver with a database of its own."""

    def __init__(self, programs: Programs, folder: Path) -> None:
        self.ca, key = self_signed(folder)
        clients, peers = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
        self.port = free_port()
        self.url = f"https://127.0.0.1:{self.port}"
        (folder / "tokens.csv").write_text("admin-token,admin,1,system:masters\n")
        programs.start(
            "etcd",
            [program("etcd"), f"--data-dir={folder}/etcd",
             f"--listen-client-urls={clients}", f"--advertise-client-urls={clients}",
             f"--listen-peer-urls={peers}", f"--initial-advertise-peer-urls={peers}",
             f"--initial-cluster=default={peers}"],
        )  # fmt: skip
        programs.start(
            "kube-apiserver",
            [program("kube-apiserver"), f"--etcd-servers={clients}",
             "--bind-address=127.0.0.1", f"--secure-port={self.port}",
             f"--tls-cert-file={self.ca}", f"--tls-private-key-file={key}", f"--cert-dir={folder}",
             f"--token-auth-file={folder}/tokens.csv", "--authorization-mode=RBAC",
             "--service-cluster-ip-range=10.96.0.0/16", "--service-account-issuer=https://kubernetes.default.svc",
             f"--service-account-key-file={self.ca}", f"--service-account-signing-key-file={key}"],
        )  # fmt: skip
        programs.wait(
            lambda: self.ask("readyz?verbose") and self.ask("api/v1/namespaces/default"), "Kubernetes to be ready"
        )

    def ask(self, path: str, body: object = None) -> Any:
        """Send a request as an administrator: POST with a body, otherwise GET."""
        headers = {"Authorization": "Bearer admin-token", "Content-Type": "application/json"}
        context = ssl.create_default_context(cafile=self.ca)
        link = HTTPSConnection("127.0.0.1", self.port, timeout=patience_s(), context=context)
        with contextlib.closing(link):
            link.request("GET" if body is None else "POST", f"/{path}", json.dumps(body) if body else None, headers)
            answer = link.getresponse()
            text = answer.read().decode()
        if answer.status >= 400:
            raise OSError(f"{path}: {answer.status} {text}")
        return json.loads(text) if text.startswith("{") else text

    def add_service(self, name: str, labels: dict[str, str], **spec: object) -> None:
        ports = [{"name": "tcp-client", "port": 2181}]
        body = {"metadata": {"name": name, "labels": labels}, "spec": {"ports": ports, **spec}}
        self.ask("api/v1/namespaces/default/services", body)


def test_the_chart_allows_zkdash_to_find_clusters(programs: Programs, tmp_path: Path) -> None:
    api = ApiServer(programs, tmp_path)
    labels = "app.kubernetes.io/name=zookeeper"
    account = objects(discovery={"labels": [labels]})["ServiceAccount"]
    accounts = "api/v1/namespaces/prod/serviceaccounts"
    api.ask("api/v1/namespaces", {"metadata": {"name": "prod"}})
    api.ask(accounts, account)
    token = tmp_path / "token"
    token.write_text(api.ask(f"{accounts}/{account['metadata']['name']}/token", {"spec": {}})["status"]["token"])
    api.add_service("zookeeper", LABELS, selector={"app": "zk"})
    api.add_service("zookeeper-headless", LABELS, selector={"app": "zk"}, clusterIP="None")
    api.add_service("main-headless", {}, selector={"app": "main"}, clusterIP="None")
    services = {"default.zookeeper": "zookeeper-headless.default.svc:2181"}

    for namespaces in (["default"], []):  # in some namespaces, and in all
        kubernetes = Kubernetes()
        config = KubernetesConfig((labels,), tuple(namespaces), url=api.url, token_file=token, ca=api.ca)
        kubernetes.read(config, None)
        assert "services is forbidden" in kubernetes.trouble

        def found(kubernetes: Kubernetes = kubernetes) -> Mapping[str, str]:
            asyncio.run(kubernetes.refresh())
            return {} if kubernetes.trouble else kubernetes.clusters

        for kind, permission in objects(discovery={"labels": [labels], "namespaces": namespaces}).items():
            if "Role" in kind:
                place = "namespaces/default/" if namespaces else ""
                api.ask(f"apis/{RIGHTS}/{place}{kind.lower()}s", permission)
        programs.wait(lambda: found() == services, "the cluster of the Services")

    api.ask("apis/apiextensions.k8s.io/v1/customresourcedefinitions", DEFINITION)
    cluster = {"apiVersion": PRAVEGA, "kind": "ZookeeperCluster", "metadata": {"name": "main", "labels": LABELS}}
    programs.wait(lambda: api.ask(f"apis/{PRAVEGA}/namespaces/default/zookeeperclusters", cluster), "the definition")
    both = {"default.main": "main-headless.default.svc:2181", **services}
    programs.wait(lambda: found() == both, "the cluster of the resource")
