"""A fake of the Kubernetes API that zkdash queries. Its objects look like those of the real API."""

from __future__ import annotations

import contextlib
import json
import re
import threading
from collections.abc import Iterator, Mapping
from http.server import ThreadingHTTPServer
from pathlib import Path
from typing import Any, Self
from urllib.parse import parse_qs, urlsplit

from tests.support.network.http import serving
from tests.support.network.pieces import HandlerInPieces
from tests.support.servers.certificates import self_signed, server_context

LABELS = {"app.kubernetes.io/name": "zookeeper"}
PRAVEGA = "zookeeper.pravega.io/v1beta1"
STACKABLE = "zookeeper.stackable.tech/v1alpha1"
_PATH = re.compile("/(?:api/v1|apis/([^/]+/[^/]+))/(?:namespaces/([^/]+)/)?(?:services|zookeeperclusters)(?:/([^/]+))?")


def service(
    name: str,
    ports: Mapping[str, int | tuple[int, int | str]],
    *,
    selector: Mapping[str, str] | None = None,
    headless: bool = False,
    labels: Mapping[str, str] = LABELS,
    namespace: str = "prod",
    owner: str = "",
    created: str = "2026-12-21T08:00:00Z",
) -> dict[str, Any]:
    """Return a Service. `ports` maps names to PORT or (PORT, TARGET), and `owner` is the name of a ZookeeperCluster."""
    pairs = {key: port if isinstance(port, tuple) else (port, port) for key, port in ports.items()}
    owners = [{"apiVersion": PRAVEGA, "kind": "ZookeeperCluster", "name": owner, "uid": "7d0e", "controller": True}]
    address = "None" if headless else "10.96.12.7"
    return {
        "metadata": {
            "name": name,
            "namespace": namespace,
            "uid": f"{namespace}-{name}",
            "resourceVersion": "4711",
            "creationTimestamp": created,
            "labels": dict(labels),
            **({"ownerReferences": owners} if owner else {}),
        },
        "spec": {
            "ports": [
                {"name": key, "protocol": "TCP", "port": port, "targetPort": target}
                for key, (port, target) in pairs.items()
            ],
            "selector": dict(selector or {"app": name}),
            "clusterIP": address,
            "clusterIPs": [address],
            "type": "ClusterIP",
            "sessionAffinity": "None",
            "ipFamilies": ["IPv4"],
            "ipFamilyPolicy": "SingleStack",
            "internalTrafficPolicy": "Cluster",
        },
        "status": {"loadBalancer": {}},
    }


def resource(name: str, *, labels: Mapping[str, str] = LABELS, namespace: str = "prod") -> dict[str, Any]:
    """Return a ZookeeperCluster, the custom resource of an operator."""
    metadata = {"name": name, "namespace": namespace, "labels": dict(labels), "resourceVersion": "4712", "uid": "7d0e"}
    return {"kind": "ZookeeperCluster", "metadata": metadata, "spec": {"replicas": 3}}


class KubernetesApi:
    """An API server on this machine. `resources` maps the APIs of the installed operators to their objects.

    If `refuses` is set, all requests fail with this status. If `token` is set, requests without it fail with 401.
    `body` replaces the body of every response. Requests for the namespaces in `forbidden` fail with 403, and those for
    the ones in `hanging` get no response until the server stops.
    """

    def __init__(self, folder: Path | None = None) -> None:
        self.services: list[dict[str, Any]] = []
        self.resources: dict[str, list[dict[str, Any]]] = {}
        self.token = ""
        self.refuses = 0
        self.forbidden: set[str] = set()
        self.hanging: set[str] = set()
        self._stopping = threading.Event()
        self.body: bytes | None = None
        self.asked: list[str] = []
        api = self

        class Handler(HandlerInPieces):
            # Like the real API, keep connections open. Otherwise the client ends TLS in the background, which can
            # outlast its event loop.
            protocol_version = "HTTP/1.1"

            def do_GET(self) -> None:
                api.asked.append(self.path)
                if any(f"/namespaces/{namespace}/" in self.path for namespace in api.hanging):
                    api._stopping.wait()
                    self.close_connection = True
                    return
                status, answer = api._answer(self.path, self.headers.get("Authorization", ""))
                body = json.dumps(answer).encode() if api.body is None else api.body
                self.send_response(status)
                self.send_header("Content-Type", "application/json")
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

        self._server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self._server.daemon_threads = True
        self.url = f"http://127.0.0.1:{self._server.server_port}"
        if folder:
            self.ca, key = self_signed(folder)
            self._server.socket = server_context(self.ca, key).wrap_socket(self._server.socket, server_side=True)
            self.url = self.url.replace("http:", "https:")

    def _answer(self, path: str, authorization: str) -> tuple[int, object]:
        if self.token and authorization != f"Bearer {self.token}":
            return _status(401, "Unauthorized")
        if self.refuses:
            return _status(self.refuses, 'services is forbidden: User "system:serviceaccount:prod:zkdash" cannot list')
        url = urlsplit(path)
        question = _PATH.fullmatch(url.path)
        assert question, path
        operator, namespace, name = question.groups()
        if namespace in self.forbidden:
            return _status(403, f'services is forbidden in the namespace "{namespace}"')
        resources = self.resources.get(operator) if operator else self.services
        if resources is None:
            return _status(404, "the server could not find the requested resource")
        resources = [resource for resource in resources if namespace in (None, resource["metadata"]["namespace"])]
        if name:
            named = [resource for resource in resources if resource["metadata"]["name"] == name]
            return (200, named[0]) if named else _status(404, f'services "{name}" not found')
        labels = parse_qs(url.query).get("labelSelector", [""])[0]
        wanted = dict(label.split("=") for label in labels.split(",") if label)
        resources = [resource for resource in resources if wanted.items() <= resource["metadata"]["labels"].items()]
        return 200, {"kind": "List", "apiVersion": "v1", "metadata": {"resourceVersion": "4713"}, "items": resources}

    @contextlib.contextmanager
    def serving(self) -> Iterator[Self]:
        with serving(self._server):
            try:
                yield self
            finally:
                self._stopping.set()


def _status(code: int, message: str) -> tuple[int, object]:
    """Return an error response like those of Kubernetes."""
    return code, {"kind": "Status", "apiVersion": "v1", "status": "Failure", "message": message, "code": code}
