"""[kubernetes]: clusters that Kubernetes lists, from Services and from the resources of ZooKeeper operators.

zkdash only lists and reads them. Responses are validated, and an invalid one leaves the clusters unchanged.
"""

from __future__ import annotations

import asyncio
import hashlib
import re
import ssl
from collections.abc import Hashable, Iterable, Mapping
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any

import orjson

from zkdash.common.bodies import BodyTooLarge, read_body
from zkdash.common.clock import now_ms
from zkdash.common.log import NOTICE, get_logger
from zkdash.config import values
from zkdash.config.clusters import DEFAULTS, KUBERNETES, OPTIONS
from zkdash.config.credentials import withhold_credentials
from zkdash.config.ini import HIDDEN, ConfigProblem, Document, file_text, printable
from zkdash.config.options import SectionReader, option, options_of, path

if TYPE_CHECKING:
    import aiohttp

L = get_logger(__name__)
ASK_S = 5.0
"""How often to query Kubernetes."""
TIMEOUT_S = 5.0
EMPTY_ANSWERS = 12
"""How many consecutive responses must list no clusters before zkdash stops watching them."""
EMPTY = "It lists none any more. If that lasts for a minute, zkdash stops watching them."
MOST_BYTES = 32 << 20
LONGEST_ERROR = 300
SECTION = "kubernetes"
CORE = "api/v1"
OPERATORS = {"zookeeper.pravega.io/v1beta1": "{}-headless", "zookeeper.stackable.tech/v1alpha1": "{}-server"}
"""The APIs of operators with a resource ZookeeperCluster, and the names of the Services that they create for it."""
NO_TIME = "1970-01-01T00:00:00Z"
TOGETHER_S = 3600
"""Services that belong together are created within this time."""
_IN_POD = "/var/run/secrets/kubernetes.io/serviceaccount"
_NAME = re.compile(r"[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?")
_SECURE = re.compile("tls|ssl|secure")
_LABEL = r"[\w./-]+"
_COMPARED = rf"{_LABEL}(?:!?=|[<>])"
_REQUIREMENT = rf"!?{_LABEL}|{_COMPARED}[\w.-]*|{_LABEL} (?:not)?in ?\([^()]*\)"


def _namespaces(text: str) -> tuple[str, ...]:
    namespaces = tuple(dict.fromkeys(values.words(text)))
    if not all(map(_NAME.fullmatch, namespaces)):
        raise ValueError("write names of namespaces, separated by commas")
    return namespaces


def _selector(text: str) -> str:
    """Parse a label selector, also if its labels are written as in YAML or separated by semicolons or spaces."""
    selector = re.sub(r"\s*(?:==?|:\s)\s*", "=", re.sub(r"\s*(!=|[<>])\s*", r"\1", text.strip("{} ")))
    selector = re.sub(rf"\s*[,;]\s*|\s+(?={_COMPARED})", ",", selector)
    if not re.fullmatch(f"(?:{_REQUIREMENT})(?:,(?:{_REQUIREMENT}))*", selector):
        raise ValueError("write a label selector such as app=zookeeper,env=prod")
    return selector


@dataclass(frozen=True, slots=True)
class KubernetesConfig:
    """How to find clusters in Kubernetes. `tls` is the value in [zookeeper], which these clusters inherit."""

    labels: tuple[str, ...] = option("labels", "", values.lines(_selector))
    """Watch the ZooKeeper clusters whose Service or ZookeeperCluster resource has these labels: a label selector such
    as app.kubernetes.io/name=zookeeper, or several on lines of their own, one of which must match. Empty: off."""
    namespaces: tuple[str, ...] = option("namespaces", "", _namespaces)
    """The namespaces to look in, separated by commas. Empty: all."""
    url: str = option("url", "https://kubernetes.default.svc", values.http_url)
    """The API server. The default is that of the Kubernetes in which zkdash runs."""
    token_file: Path | None = option("token_file", f"{_IN_POD}/token", path)
    """A file with the token to sign in with, which may change at any time. It's only sent to https addresses."""
    ca: Path | None = option("ca", f"{_IN_POD}/ca.crt", path)
    """A PEM file with the certificate authorities to trust. Empty: those of the system."""
    tls: bool = False


def kubernetes_config(document: Document) -> KubernetesConfig:
    reader = SectionReader(document, SECTION, options_of(KubernetesConfig))
    tls = SectionReader(document, DEFAULTS, OPTIONS).read("tls")
    return KubernetesConfig(**reader.fields(KubernetesConfig), tls=tls)


class Kubernetes:
    """The clusters that Kubernetes lists.

    If `trouble` isn't empty, zkdash has been unable to list the clusters since the time `since` (UTC ms), and
    `clusters` are those that were listed before. `is_known` is False if there has never been a valid list.
    """

    def __init__(self) -> None:
        self.clusters: Mapping[str, str] = {}
        """The address of each cluster, HOST:PORT, keyed by the cluster's name."""
        self.trouble = ""
        self.since = 0
        self.is_known = True
        self._config = KubernetesConfig()
        self._file: Path | None = None
        self._empty_answers = 0

    def read(self, config: KubernetesConfig, folder: Path | None) -> Mapping[str, str]:
        """Return the listed clusters. If the options have changed, query Kubernetes first, which blocks.

        `folder` is for persistent data: if Kubernetes doesn't answer when zkdash starts, the last saved list is used.
        """
        if config == self._config:
            return self.clusters
        self._config, self._file = config, folder and folder / "kubernetes.json"
        if not config.labels:
            self.clusters, self.trouble, self.is_known = {}, "", True
            return self.clusters
        if not self.clusters:
            self.clusters = self._recall()
            self.is_known = bool(self.clusters)
        asyncio.run(self.ask())
        return self.clusters

    async def ask(self) -> bool:
        """Query Kubernetes for clusters. Return whether the list or `trouble` has changed."""
        config, before = self._config, (self.clusters, self.trouble)
        if not config.labels:
            return False
        trouble, clusters = "", self.clusters
        try:
            async with asyncio.timeout(TIMEOUT_S):
                clusters = await _ask(config)
        except (OSError, ValueError) as error:
            trouble = printable(str(error))[:LONGEST_ERROR] or f"no answer within {TIMEOUT_S:.0f} s"
        if config is not self._config:
            return False
        if not trouble:
            self._empty_answers = 0 if clusters else self._empty_answers + 1
            if self.clusters and self._empty_answers in range(1, EMPTY_ANSWERS):
                trouble = EMPTY
        self._note(trouble)
        if not trouble and clusters != self.clusters:
            new, gone = sorted(clusters.keys() - self.clusters.keys()), sorted(self.clusters.keys() - clusters.keys())
            L.log(NOTICE, "Kubernetes lists other clusters.", struct_data={"new": new, "gone": gone})
            self.clusters = clusters
            await asyncio.to_thread(self._remember)
        return (self.clusters, self.trouble) != before

    def _note(self, trouble: str) -> None:
        if trouble and not self.trouble:
            self.since = now_ms()
            L.warning("The clusters in Kubernetes can't be listed.", struct_data={"why": trouble})
        elif self.trouble and not trouble:
            L.log(NOTICE, "The clusters in Kubernetes can be listed again.")
        self.trouble = trouble
        self.is_known = self.is_known or not trouble

    def _remember(self) -> None:
        if self._file is None:
            return
        part = self._file.with_suffix(".part")
        try:
            self._file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            part.write_bytes(orjson.dumps({"asked": self._asked(), "clusters": self.clusters}))
            part.replace(self._file)
        except OSError as error:
            L.warning("The clusters that Kubernetes lists can't be remembered.", struct_data={"why": str(error)})

    def _recall(self) -> Mapping[str, str]:
        """Load the saved list of clusters; an empty one if none was saved with the current options."""
        try:
            saved = orjson.loads(file_text(self._file)) if self._file else {}
            if saved["asked"] != self._asked():
                return {}
            for name, server in saved["clusters"].items():
                values.name(name)
                values.servers(server)
            return dict(saved["clusters"])
        except (KeyError, TypeError, AttributeError, ValueError):
            return {}

    def _asked(self) -> list[object]:
        return [self._config.url, list(self._config.labels), list(self._config.namespaces)]


def add_listed(document: Document, clusters: Mapping[str, str]) -> None:
    """Add the clusters as if they were sections of the file, without credentials that may not be sent to them.

    Configured clusters of the same name take precedence.
    """
    for name, server in clusters.items():
        section = f"{DEFAULTS}:{name}"
        if section in document.values:
            advice = "Kubernetes lists a cluster of this name, too; zkdash watches the one that is configured here"
            document.warnings.append(ConfigProblem(section, "", None, advice, document.place(section)))
            continue
        document.values[section] = {"servers": server}
        document.places[section, ""] = KUBERNETES
    withhold_credentials(document)


@dataclass(frozen=True, slots=True)
class _Service:
    """A Service.

    `pods` is equal for Services that select the same pods. Clients connect to `port` of the Service, or to `pod_port`
    of a pod; both are 0 if it has no client port. `resource` is the name of its ZookeeperCluster, or "". `created` is
    when it was created, in seconds.
    """

    namespace: str
    name: str
    pods: Hashable
    is_headless: bool
    port: int
    pod_port: int
    resource: str
    created: float


async def _ask(config: KubernetesConfig) -> Mapping[str, str]:
    """Query Kubernetes for clusters, keyed by name. Raises OSError or ValueError with a readable message."""
    import aiohttp  # slow to import

    token, context = await asyncio.to_thread(_credentials, config)
    headers = {"Authorization": f"Bearer {token}"} if token else {}
    try:
        async with aiohttp.ClientSession(headers=headers, connector=aiohttp.TCPConnector(ssl=context)) as session:
            return _clusters(await _services(session, config))
    except aiohttp.ClientError as error:
        reason = error.args[-1] if error.args else type(error).__name__  # str(error) has the address of an object
        raise OSError(f"{config.url} can't be reached: {reason}") from error
    except (KeyError, TypeError, AttributeError, orjson.JSONDecodeError) as error:
        raise ValueError(f"{config.url} doesn't answer like Kubernetes") from error
    except ValueError as error:
        raise ValueError(str(error).replace(token, HIDDEN) if token else str(error)) from None


def _credentials(config: KubernetesConfig) -> tuple[str, ssl.SSLContext | bool]:
    """Read the token and the certificate authorities, which Kubernetes replaces from time to time."""
    if not config.url.startswith("https:"):
        return "", True
    token, context, file = "", None, config.token_file
    try:
        if file:
            token = file_text(file).strip()
        if file := config.ca:
            context = ssl.create_default_context(cadata=file_text(file))
            # Many CA certificates of Kubernetes lack an extension that Python requires since 3.13.
            context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    except ssl.SSLError:
        raise ValueError(f"{file} is not a PEM file of certificates") from None
    except ValueError as error:
        raise ValueError(f"{file}: {error}") from None
    return token, context or True


async def _services(session: aiohttp.ClientSession, config: KubernetesConfig) -> Iterable[_Service]:
    """Return the Services with the configured labels, and those of ZookeeperCluster resources with these labels."""
    url = config.url.rstrip("/")
    places = [f"namespaces/{namespace}/" for namespace in config.namespaces] or [""]

    async def listed(api: str, kind: str) -> list[Any]:
        questions = [(f"{url}/{api}/{place}{kind}", labels) for place in places for labels in config.labels]
        answers = await asyncio.gather(*(_get(session, *question) for question in questions))
        return [item for answer in answers if answer is not None for item in answer["items"]]

    async def service_of(resource: Any, pattern: str) -> _Service | None:
        namespace, name = _name(resource["metadata"]["namespace"]), resource["metadata"]["name"]
        service = pattern.format(name)
        address = f"{url}/{CORE}/namespaces/{namespace}/services/{service}"
        # A resource's name may be invalid as the name of a Service.
        item = _NAME.fullmatch(service) and await _get(session, address)
        return _service(item, config, name) if item else None

    services: list[_Service | None] = [_service(service, config) for service in await listed(CORE, "services")]
    for api, pattern in OPERATORS.items():
        resources = await listed(f"apis/{api}", "zookeeperclusters")
        services += await asyncio.gather(*(service_of(resource, pattern) for resource in resources))
    return {(service.namespace, service.name): service for service in services if service}.values()


async def _get(session: aiohttp.ClientSession, url: str, labels: str = "") -> Any:
    """Return the response of the API; None if the object or API doesn't exist. Raises ValueError for other errors."""
    async with session.get(url, params={"labelSelector": labels}, allow_redirects=False) as response:
        try:
            body = await read_body(response, MOST_BYTES)
        except BodyTooLarge:
            advice = f"the answer has more than {MOST_BYTES >> 20} MiB; choose labels that fewer have"
            raise ValueError(advice) from None
    if response.status == 200:
        return orjson.loads(body)
    if response.status == 404 and not url.endswith("/services"):
        return None
    try:
        reason = orjson.loads(body)["message"]
    except (ValueError, KeyError, TypeError):
        reason = response.reason
    raise ValueError(f"HTTP {response.status}: {reason}")


def _service(item: Any, config: KubernetesConfig, resource: str = "") -> _Service | None:
    """Parse a Service. Raises KeyError, TypeError or AttributeError if it isn't one.

    Returns None if it may lead to any host that its creator wants, instead of pods. In configured namespaces, endpoints
    that were created separately are accepted, too.
    """
    metadata, spec = item["metadata"], item["spec"]
    name, selector = _name(metadata["name"]), spec.get("selector")
    owners = [owner["name"] for owner in metadata.get("ownerReferences", ()) if owner["kind"] == "ZookeeperCluster"]
    ports = [(_port(port["port"]), port.get("targetPort"), port.get("name", "")) for port in spec.get("ports", ())]
    for_clients = [port for port in ports if "client" in port[2] or port[2] == "zk" or values.ZOOKEEPER_PORT in port]
    for_clients.sort(key=lambda port: bool(_SECURE.search(port[2])) != config.tls)
    port, target, _ = for_clients[0] if for_clients else (0, 0, "")
    service = _Service(
        _name(metadata["namespace"]),
        name,
        tuple(sorted(selector.items())) if selector else name,
        spec.get("clusterIP") == "None",
        port,
        _port(target) if isinstance(target, int) and target else port,  # otherwise it's the name of a port
        resource or (_name(owners[0]) if owners else ""),
        datetime.fromisoformat(metadata.get("creationTimestamp") or NO_TIME).timestamp(),
    )
    return service if spec.get("type") != "ExternalName" and (selector or config.namespaces) else None


def _name(text: Any) -> str:
    if not _NAME.fullmatch(text):
        raise TypeError(f"no name: {text!r}")
    return str(text)


def _port(number: Any) -> int:
    if type(number) is not int or not 0 < number < 65536:
        raise TypeError(f"no port: {number!r}")
    return number


def _clusters(services: Iterable[_Service]) -> Mapping[str, str]:
    """Group Services into clusters, keyed by name. Services that select the same pods are one cluster. Those that were
    created later than the others don't change it.

    Its address is a headless Service, if there is one, because that lets zkdash find each server. The cluster is named
    after its resource, or else after the Service that clients use.
    """
    groups: dict[Hashable, list[_Service]] = {}
    for service in services:
        groups.setdefault((service.namespace, service.pods), []).append(service)
    addresses: dict[str, str] = {}
    for group in sorted(groups.values(), key=lambda group: min(service.created for service in group)):
        oldest = min(service.created for service in group)
        group = [service for service in group if service.created - oldest <= TOGETHER_S]
        client = min(
            group, key=lambda service: (not service.port, service.is_headless, len(service.name), service.name)
        )
        server = min(group, key=lambda service: (not service.is_headless, not service.port, service.name))
        if client.port:
            name = _short(f"{client.namespace}.{max(service.resource for service in group) or client.name}")
            port = (server.pod_port or client.pod_port) if server.is_headless else server.port
            name = name if name not in addresses else _short(f"{client.namespace}.{client.name}")
            addresses.setdefault(name, f"{server.name}.{server.namespace}.svc:{port}")
    return dict(sorted(addresses.items()))


def _short(name: str) -> str:
    """Shorten a name that is too long for a cluster, but keep it unique."""
    digest = hashlib.sha256(name.encode()).hexdigest()[:8]
    return name if len(name) <= values.MAX_NAME_CHARACTERS else f"{name[: values.MAX_NAME_CHARACTERS - 9]}-{digest}"
