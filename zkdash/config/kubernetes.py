"""[kubernetes]: clusters that Kubernetes lists, from Services and from the resources of ZooKeeper operators.

zkdash only lists and reads them. Responses are validated, and an invalid one leaves its namespace unchanged.
"""

from __future__ import annotations

import asyncio
import re
import ssl
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from itertools import chain
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

import orjson

from zkdash.common.bodies import BodyTooLarge, read_body
from zkdash.common.clock import now_ms
from zkdash.common.log import NOTICE, get_logger
from zkdash.common.tags import VALUE, check_tags, format_tags
from zkdash.common.tls import create_client_context, get_https_context
from zkdash.config import values
from zkdash.config.clusters import CLUSTER_PREFIX, DEFAULTS, KUBERNETES, OPTIONS
from zkdash.config.credentials import withhold_credentials
from zkdash.config.ini import HIDDEN, Document, printable
from zkdash.config.kubernetes_clusters import (
    KnownCluster,
    Listing,
    Service,
    find_clusters,
    get_namespace,
    mark_removed_clusters,
    prefer_stored_names,
)
from zkdash.config.named_files import LastValid, NamedFiles
from zkdash.config.options import SectionReader, option, options_of, path
from zkdash.config.text_files import file_text

if TYPE_CHECKING:
    import aiohttp

L = get_logger(__name__)
KUBERNETES_POLL_INTERVAL_S = 5.0
"""How often to query Kubernetes."""
TIMEOUT_S = 5.0
MIN_EMPTY_ANSWERS = 12
"""How many consecutive responses must list no clusters before zkdash stops watching them."""
EMPTY_LIST_ERROR = "Kubernetes no longer lists any cluster. If that lasts for a minute, zkdash stops watching them."
MAX_RESPONSE_BYTES = 32 << 20
MAX_ERROR_CHARS = 300
SECTION = "kubernetes"
_ALL_NAMESPACES = ""
"""Stands in for a namespace if none are configured."""
CORE_API = "api/v1"
OPERATORS = {"zookeeper.pravega.io/v1beta1": "{}-headless", "zookeeper.stackable.tech/v1alpha1": "{}-server"}
"""The APIs of operators with a resource ZookeeperCluster, and the names of the Services that they create for it."""
EPOCH = "1970-01-01T00:00:00Z"
_SERVICE_ACCOUNT_FOLDER = "/var/run/secrets/kubernetes.io/serviceaccount"
_NAME = re.compile(r"[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?")
_SECURE_PORT_NAME = re.compile("tls|ssl|secure")
_LABEL = r"[\w./-]+"
_LABEL_WITH_OPERATOR = rf"{_LABEL}(?:!?=|[<>])"
_REQUIREMENT = rf"!?{_LABEL}|{_LABEL_WITH_OPERATOR}[\w.-]*|{_LABEL} (?:not)?in ?\([^()]*\)"


def _parse_namespaces(text: str) -> tuple[str, ...]:
    namespaces = tuple(dict.fromkeys(values.words(text)))
    if not all(map(_NAME.fullmatch, namespaces)):
        raise ValueError("write namespace names, separated by commas")
    return namespaces


def _parse_selector(text: str) -> str:
    """Parse a label selector, also if its labels are written as in YAML or separated by semicolons or spaces."""
    selector = text.strip("{} ")
    selector = re.sub(r"\s*(!=|[<>])\s*", r"\1", selector)  # a != b
    selector = re.sub(r"\s*(?:==?|:\s)\s*", "=", selector)  # a == b, or a: b
    selector = re.sub(rf"\s*[,;]\s*|\s+(?={_LABEL_WITH_OPERATOR})", ",", selector)  # a=b; c=d, or a=b c=d

    if not re.fullmatch(f"(?:{_REQUIREMENT})(?:,(?:{_REQUIREMENT}))*", selector):
        raise ValueError("write a label selector such as app=zookeeper,env=prod")
    return selector


def _parse_labels_of_tags(text: str) -> tuple[tuple[str, str], ...]:
    """Parse "env, release=app.kubernetes.io/instance" to pairs of a tag's key and a label's name."""
    pairs = []
    for item in dict.fromkeys(re.findall(r"[^,;\s]+", re.sub(r"[ \t]*=[ \t]*", "=", text))):
        key, has_label, label = item.partition("=")
        if "/" in key or (has_label and not re.fullmatch(_LABEL, label)):
            raise ValueError("write labels such as env, or TAG=LABEL such as release=app.kubernetes.io/instance")
        pairs.append((key, label or key))

    check_tags((key, str(number)) for number, (key, _) in enumerate(pairs))  # the keys, whatever their values will be
    return tuple(pairs)


@dataclass(frozen=True, slots=True)
class KubernetesConfig:
    """How to find clusters in Kubernetes. `tls` is the value in [zookeeper], which these clusters inherit."""

    labels: tuple[str, ...] = option("labels", "", values.lines(_parse_selector))
    """Watch the ZooKeeper clusters whose Service or ZookeeperCluster resource has these labels: a label selector such
    as app.kubernetes.io/name=zookeeper, or several on lines of their own, one of which must match. Empty: off."""
    namespaces: tuple[str, ...] = option("namespaces", "", _parse_namespaces)
    """The namespaces to look in, separated by commas. Empty: all."""
    tags: tuple[tuple[str, str], ...] = option("tags", "", _parse_labels_of_tags)
    """The labels that become tags of these clusters, separated by commas: LABEL, or TAG=LABEL for another key, such as
    env, team, release=app.kubernetes.io/instance."""
    url: str = option("url", "https://kubernetes.default.svc", values.http_url)
    """The API server. The default is that of the Kubernetes in which zkdash runs."""
    token_file: Path | None = option("token_file", f"{_SERVICE_ACCOUNT_FOLDER}/token", path)
    """A file with the service account token, which may change at any time. It's only sent to https addresses."""
    ca: Path | None = option("ca", f"{_SERVICE_ACCOUNT_FOLDER}/ca.crt", path)
    """A PEM file with the certificate authorities to trust. Empty: those of the system and in SSL_CERT_FILE."""
    tls: bool = False


def read_kubernetes(document: Document) -> KubernetesConfig:
    reader = SectionReader(document, SECTION, options_of(KubernetesConfig))
    tls = SectionReader(document, DEFAULTS, OPTIONS).read("tls")
    return KubernetesConfig(**reader.fields(KubernetesConfig), tls=tls)


_NO_CLUSTERS = Listing({}, {})


class _Responses(NamedTuple):
    """The Services of the namespaces that could be read, and the errors of the others, both keyed by namespace."""

    services: Mapping[str, Sequence[Service]]
    errors: Mapping[str, str]


class Kubernetes:
    """The clusters that Kubernetes lists.

    If `trouble` isn't empty, zkdash has been unable to list all clusters since the time `since` (UTC ms). A namespace
    that fails keeps the clusters that it had. `is_known` is False if there has never been a valid list of any.
    """

    def __init__(self) -> None:
        self._listing = _NO_CLUSTERS
        self.trouble = ""
        self.since = 0
        self.is_known = True
        self.failing_namespaces: tuple[str, ...] = ()
        self.ignored_changes: Mapping[str, str] = {}
        """Why the previous token_file or ca is still used, by the option's key."""
        self._last_valid: LastValid = {}
        self._config = KubernetesConfig()
        self._saved_list_file: Path | None = None
        self._consecutive_empty_answers = 0
        self._services_by_namespace: Mapping[str, Sequence[Service]] = {}
        """The last valid responses with the current options."""
        self._known: Mapping[str, KnownCluster] = {}

    @property
    def clusters(self) -> Mapping[str, str]:
        """The address of each cluster, HOST:PORT, keyed by the cluster's name."""
        return self._listing.addresses

    @property
    def is_enabled(self) -> bool:
        return bool(self._config.labels)

    def may_have(self, name: str) -> bool:
        """Return whether a cluster is listed, or may be once its namespace can be read. Then it wasn't removed."""
        return name in self.clusters or not self.is_known or self._is_in_unread_namespace(name)

    def _is_in_unread_namespace(self, name: str) -> bool:
        if not self.is_enabled or "." not in name:
            return False
        namespace = get_namespace(name) if self._config.namespaces else _ALL_NAMESPACES
        return namespace in _list_namespaces(self._config) and namespace not in self._services_by_namespace

    def read(self, config: KubernetesConfig, folder: Path | None) -> Listing:
        """Return the listed clusters. If the options have changed, query Kubernetes first, which blocks.

        `folder` is for persistent data: if Kubernetes doesn't answer when zkdash starts, the last saved list is used.
        """
        if config == self._config:
            return self._listing
        self._config = config
        self.ignored_changes = {}
        self._services_by_namespace = {}
        self._saved_list_file = folder / "kubernetes.json" if folder else None

        if not config.labels:
            self._listing = _NO_CLUSTERS
            self.trouble = ""
            self.failing_namespaces = ()
            self.is_known = True
            return self._listing

        if not self.clusters:
            self._listing = self._load_saved_list()
            self._known = mark_removed_clusters(self._known or self._load_known_clusters(), self._listing, now_ms())
            self.is_known = bool(self.clusters)
        asyncio.run(self.refresh())
        return self._listing

    async def refresh(self) -> bool:
        """Query Kubernetes for clusters. Return whether the list, `trouble` or `ignored_changes` has changed."""
        config = self._config
        if not config.labels:
            return False
        state_before = (self._listing, self.trouble, self.ignored_changes)

        credentials = _CredentialReader(self._last_valid)
        responses = await _query_namespaces(config, credentials)
        if config is not self._config:
            return False  # the configuration was reloaded in the meantime

        self.ignored_changes = dict(credentials.ignored_changes)
        self._accept_responses(responses)
        await self.update_list()
        return (self._listing, self.trouble, self.ignored_changes) != state_before

    def _accept_responses(self, responses: _Responses) -> None:
        """Take over the valid ones. That they have no clusters only counts once it has been repeated for a while."""
        self.failing_namespaces = tuple(responses.errors)
        trouble = _describe_errors(responses)
        if responses.services:
            self.is_known = True
            self._consecutive_empty_answers = self._consecutive_empty_answers + 1 if self._loses_all(responses) else 0
            if 0 < self._consecutive_empty_answers < MIN_EMPTY_ANSWERS:
                trouble = trouble or EMPTY_LIST_ERROR
            else:
                self._services_by_namespace = {**self._services_by_namespace, **responses.services}
        self._set_or_clear_error(trouble)

    def _loses_all(self, responses: _Responses) -> bool:
        """Return whether the namespaces that could be read had clusters, and have none now."""
        had_clusters = any(get_namespace(name) not in responses.errors for name in self.clusters)
        return had_clusters and not find_clusters(chain(*responses.services.values()), self._known, self._listing)

    def remember(self, stored: Iterable[KnownCluster]) -> None:
        """Use the names in the database, which outlast this machine's files, from the next `update_list` on."""
        self._known = prefer_stored_names(self._known, stored)

    async def update_list(self) -> None:
        """Find the clusters in the last valid responses, and save them."""
        found = find_clusters(chain(*self._services_by_namespace.values()), self._known, self._listing)
        addresses = self._list_unread_clusters()
        labels = {name: self._listing.labels.get(name, {}) for name in addresses}
        known = dict(self._known)
        for name, cluster in found.items():
            addresses[name] = cluster.known.address
            labels[name] = cluster.labels
            known[name] = cluster.known
        listing = Listing(dict(sorted(addresses.items())), labels)
        known = mark_removed_clusters(known, listing, now_ms())

        if listing != self._listing:
            added_names = sorted(addresses.keys() - self.clusters.keys())
            removed_names = sorted(self.clusters.keys() - addresses.keys())
            L.log(
                NOTICE, "The clusters in Kubernetes changed.", struct_data={"new": added_names, "gone": removed_names}
            )
        if (listing, known) != (self._listing, self._known):
            self._listing = listing
            self._known = known
            await asyncio.to_thread(self._save_list)

    def _list_unread_clusters(self) -> dict[str, str]:
        """Return the last known addresses in the namespaces for which Kubernetes hasn't responded yet."""
        addresses = dict(self.clusters)
        if not self._config.tags:  # the database has no labels, and a cluster without its tags could escape a denial
            addresses |= {name: known.address for name, known in self._known.items() if known.removed_at is None}
        return {name: address for name, address in addresses.items() if self._is_in_unread_namespace(name)}

    def _set_or_clear_error(self, message: str) -> None:
        if message and not self.trouble:
            self.since = now_ms()
            L.warning("The clusters in Kubernetes can't be listed.", struct_data={"why": message})
        elif self.trouble and not message:
            L.log(NOTICE, "The clusters in Kubernetes can be listed again.")
        self.trouble = message

    def _save_list(self) -> None:
        if self._saved_list_file is None:
            return
        draft = self._saved_list_file.with_suffix(".part")
        saved = {
            "asked": self._build_query_key(),
            "clusters": self.clusters,
            "labels": self._listing.labels,
            "known": list(self._known.values()),
        }
        try:
            self._saved_list_file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            draft.write_bytes(orjson.dumps(saved))
            draft.replace(self._saved_list_file)
        except OSError as error:
            L.warning("The clusters that Kubernetes lists can't be saved.", struct_data={"why": str(error)})

    def _load_saved_list(self) -> Listing:
        """Load the saved list of clusters; an empty one if none was saved with the current options."""
        try:
            saved = orjson.loads(file_text(self._saved_list_file)) if self._saved_list_file else {}
            if saved["asked"] != self._build_query_key():
                return _NO_CLUSTERS
            for name, server in saved["clusters"].items():
                values.name(name)
                values.servers(server)
            labels = saved.get("labels", {})  # versions up to 1.3 saved none
            usable_labels = {name: _select_labels(labels[name], self._config) for name in labels}
            return Listing(dict(saved["clusters"]), usable_labels)
        except KeyError, TypeError, AttributeError, ValueError:
            return _NO_CLUSTERS

    def _load_known_clusters(self) -> dict[str, KnownCluster]:
        """Load what the saved clusters are recognized by. That holds with other labels and namespaces, too."""
        try:
            saved = orjson.loads(file_text(self._saved_list_file)) if self._saved_list_file else {}
            if saved["asked"][0] != self._config.url:
                return {}
            return {item["name"]: _parse_known_cluster(item) for item in saved["known"]}
        except LookupError, TypeError, AttributeError, ValueError:
            return {}  # versions up to 1.4 saved only the list

    def _build_query_key(self) -> list[object]:
        return [self._config.url, list(self._config.labels), list(self._config.namespaces)]


def _parse_known_cluster(item: Any) -> KnownCluster:
    return KnownCluster(
        name=values.name(item["name"]),
        address=str(item["address"]),
        removed_at=None if item["removed_at"] is None else int(item["removed_at"]),
        services=tuple(map(str, item["services"])),
        late_services=dict(item["late_services"]),
        provisional_since_s=item["provisional_since_s"],
    )


def _list_namespaces(config: KubernetesConfig) -> tuple[str, ...]:
    return config.namespaces or (_ALL_NAMESPACES,)


def _describe_errors(responses: _Responses) -> str:
    """Return the first error, with the namespaces that fail unless all do; empty if there is none."""
    first_error = next(iter(responses.errors.values()), "")
    if not first_error or not responses.services:
        return first_error
    return (
        f"Can't read {', '.join(responses.errors)} ({first_error}). Discovery continues in the other namespaces. "
        "If a namespace was deleted, remove it from [kubernetes] namespaces."
    )


class FixedListing(Kubernetes):
    """The clusters that Kubernetes lists now, whatever the options say. It asks nothing, and saves nothing."""

    def __init__(self, running: Kubernetes) -> None:
        super().__init__()
        self._listing = running._listing

    def read(self, config: KubernetesConfig, folder: Path | None) -> Listing:
        return self._listing


def add_listed_clusters(document: Document, listing: Listing, config: KubernetesConfig) -> None:
    """Add the clusters as if they were sections of the file, without credentials that may not be sent to them.

    Configured clusters of the same name take precedence.
    """
    label_by_key = _choose_tags_that_fit(document, config)
    section_by_former_name = _find_former_names(document)
    for name, server in listing.addresses.items():
        section = CLUSTER_PREFIX + name
        if section in document.values:
            advice = "Kubernetes lists a cluster of this name, too; zkdash watches the one that is configured here"
            document.warn_of_section(section, advice)
            continue
        if name in section_by_former_name:
            advice = f"Kubernetes lists a cluster named {name}; zkdash doesn't watch it while that is a former name"
            document.warning(section_by_former_name[name], "former_name", advice)
            continue
        document.values[section] = {"servers": server}
        document.locations[section, ""] = KUBERNETES

        labels = listing.labels.get(name, {})
        if tags := tuple((key, labels[label]) for key, label in label_by_key.items() if label in labels):
            document.values[section]["tags"] = format_tags(tags)
    withhold_credentials(document)


def _choose_tags_that_fit(document: Document, config: KubernetesConfig) -> dict[str, str]:
    """Return the label of each tag that a cluster can have besides those in [zookeeper], and warn of the others.

    That doesn't depend on a cluster's labels, so that no label can make the configuration invalid or displace another.
    """
    if not config.tags:
        return {}
    tags = dict(SectionReader(document, DEFAULTS, OPTIONS).read("tags"))
    label_by_key = {}
    for key, label in config.tags:
        try:
            tags = dict(check_tags((tags | {key: "any"}).items()))
        except ValueError as error:
            document.warning(SECTION, "tags", f"{key} is left out, because of the tags in [{DEFAULTS}]: {error}")
        else:
            label_by_key[key] = label
    return label_by_key


def _find_former_names(document: Document) -> dict[str, str]:
    """Return the section that has each former name."""
    return {
        name: section
        for section in document.values
        if section == DEFAULTS or section.startswith(CLUSTER_PREFIX)
        for name in values.words(document.section(section).get("former_name") or "")
    }


async def _query_namespaces(config: KubernetesConfig, credentials: _CredentialReader) -> _Responses:
    """Query each namespace by itself, so that one that fails or hangs doesn't affect the others."""
    import aiohttp  # slow to import

    namespaces = _list_namespaces(config)
    try:
        async with asyncio.timeout(TIMEOUT_S):
            token, context = await asyncio.to_thread(credentials.read, config)
    except ValueError as error:  # not shortened, because it may end with commands
        return _Responses({}, dict.fromkeys(namespaces, printable(str(error))))
    except OSError as error:
        return _Responses({}, dict.fromkeys(namespaces, _describe_error(error, token="")))

    headers = {"Authorization": f"Bearer {token}"} if token else {}
    connector = aiohttp.TCPConnector(ssl=context or await get_https_context())
    async with aiohttp.ClientSession(headers=headers, connector=connector) as session:
        queries = [_query_namespace(session, config, namespace) for namespace in namespaces]
        results = await asyncio.gather(*queries, return_exceptions=True)

    services = {}
    errors = {}
    for namespace, result in zip(namespaces, results, strict=True):
        if isinstance(result, BaseException):
            errors[namespace] = _describe_error(result, token)
        else:
            services[namespace] = result
    return _Responses(services, errors)


async def _query_namespace(session: aiohttp.ClientSession, config: KubernetesConfig, namespace: str) -> list[Service]:
    """Raises OSError or ValueError with a readable message."""
    import aiohttp

    try:
        async with asyncio.timeout(TIMEOUT_S):
            return await _fetch_services(session, config, namespace)
    except aiohttp.ClientError as error:
        reason = error.args[-1] if error.args else type(error).__name__  # str(error) has the address of an object
        raise OSError(f"{config.url} can't be reached: {reason}") from error
    except (KeyError, TypeError, AttributeError, orjson.JSONDecodeError) as error:
        raise ValueError(f"{config.url} doesn't respond like Kubernetes") from error


def _describe_error(error: BaseException, token: str) -> str:
    message = str(error).replace(token, HIDDEN) if token else str(error)
    return printable(message)[:MAX_ERROR_CHARS] or f"no response within {TIMEOUT_S:.0f} s"


class _CredentialReader:
    """Reads the token and the certificate authorities for one query. Kubernetes replaces them from time to time."""

    def __init__(self, last_valid: LastValid) -> None:
        self._last_valid = last_valid
        self.ignored_changes: dict[str, str] = {}

    def read(self, config: KubernetesConfig) -> tuple[str, ssl.SSLContext | None]:
        """Return the token, and a context if there is a ca."""
        if not config.url.startswith("https:"):
            return "", None

        token = self._read_file("token_file", config.token_file, check=str).strip() if config.token_file else ""
        if not config.ca:
            return token, None
        return token, create_client_context(self._read_file("ca", config.ca, check=create_client_context))

    def _read_file(self, key: str, file: Path, check: Callable[[str], object]) -> str:
        """Return the last valid text. Raises ValueError if there is none, or if the file can't be read."""
        try:
            named_files = NamedFiles(self._last_valid, {file: file_text(file)})
            text, problem = named_files.read_text(file, use=key, check=check)
        except ValueError as error:
            raise ValueError(f"{file}: {error}") from None
        if problem:
            self.ignored_changes[key] = problem
        return text


async def _fetch_services(session: aiohttp.ClientSession, config: KubernetesConfig, namespace: str) -> list[Service]:
    """Return the Services with the configured labels, and those of ZookeeperCluster resources with these labels."""
    items = await _list_objects(session, config, namespace, api=CORE_API, kind="services")
    services = [_parse_service(item, config) for item in items]
    for api, name_pattern in OPERATORS.items():
        resources = await _list_objects(session, config, namespace, api=f"apis/{api}", kind="zookeeperclusters")
        requests = [_fetch_service_of_resource(session, config, resource, name_pattern) for resource in resources]
        services += await asyncio.gather(*requests)

    without_duplicates = {(service.namespace, service.name): service for service in services if service}
    return list(without_duplicates.values())


async def _list_objects(
    session: aiohttp.ClientSession, config: KubernetesConfig, namespace: str, *, api: str, kind: str
) -> list[Any]:
    """Return the objects of one kind that match any of the selectors."""
    base_url = f"{config.url.rstrip('/')}/{api}"
    url = f"{base_url}/{kind}" if namespace == _ALL_NAMESPACES else f"{base_url}/namespaces/{namespace}/{kind}"
    missing_ok = kind != "services"  # an operator's kinds only exist if it's installed
    requests = [_get_json(session, url, selector, missing_ok=missing_ok) for selector in config.labels]

    objects = []
    for answer in await asyncio.gather(*requests):
        if answer is not None:
            objects.extend(answer["items"])
    return objects


async def _fetch_service_of_resource(
    session: aiohttp.ClientSession, config: KubernetesConfig, resource: Any, name_pattern: str
) -> Service | None:
    namespace = _check_name(resource["metadata"]["namespace"])
    resource_name = resource["metadata"]["name"]
    service_name = name_pattern.format(resource_name)
    if not _NAME.fullmatch(service_name):
        return None  # a resource's name may be invalid as the name of a Service

    url = f"{config.url.rstrip('/')}/{CORE_API}/namespaces/{namespace}/services/{service_name}"
    item = await _get_json(session, url, missing_ok=True)
    service = _parse_service(item, config, resource_name) if item else None
    if service is None:
        return None
    return replace(service, resource_labels=_select_labels(resource["metadata"].get("labels") or {}, config))


async def _get_json(session: aiohttp.ClientSession, url: str, selector: str = "", *, missing_ok: bool) -> Any:
    """Return the response of the API; None for a 404 if `missing_ok`. Raises ValueError for other errors."""
    async with session.get(url, params={"labelSelector": selector}, allow_redirects=False) as response:
        try:
            body = await read_body(response, MAX_RESPONSE_BYTES)
        except BodyTooLarge:
            advice = f"the response exceeds {MAX_RESPONSE_BYTES >> 20} MiB; use a narrower label selector"
            raise ValueError(advice) from None

    if response.status == 200:
        return orjson.loads(body)
    if response.status == 404 and missing_ok:
        return None
    try:
        reason = orjson.loads(body)["message"]
    except ValueError, KeyError, TypeError:
        reason = response.reason
    raise ValueError(f"HTTP {response.status}: {reason}")


def _parse_service(item: Any, config: KubernetesConfig, resource: str = "") -> Service | None:
    """Parse a Service. Raises KeyError, TypeError or AttributeError if it isn't one.

    Returns None if it may lead to any host that its creator wants, instead of pods. In configured namespaces, endpoints
    that were created separately are accepted, too.
    """
    metadata = item["metadata"]
    spec = item["spec"]
    name = _check_name(metadata["name"])
    selector = spec.get("selector")
    owners = [owner["name"] for owner in metadata.get("ownerReferences", ()) if owner["kind"] == "ZookeeperCluster"]
    if owners and not resource:
        resource = _check_name(owners[0])

    client_port = _choose_client_port(spec.get("ports", ()), wants_tls=config.tls)
    service = Service(
        namespace=_check_name(metadata["namespace"]),
        name=name,
        pod_selector=frozenset(selector.items()) if selector else name,
        is_headless=spec.get("clusterIP") == "None",
        port=client_port["port"] if client_port else 0,
        pod_port=_find_pod_port(client_port) if client_port else 0,
        resource=resource,
        created_at_s=datetime.fromisoformat(metadata.get("creationTimestamp") or EPOCH).timestamp(),
        labels=_select_labels(metadata.get("labels") or {}, config),
        resource_labels={},
    )

    may_lead_anywhere = spec.get("type") == "ExternalName" or not (selector or config.namespaces)
    return None if may_lead_anywhere else service


def _select_labels(labels: Any, config: KubernetesConfig) -> dict[str, str]:
    """Return the labels that become tags. One whose value no tag can have, such as an empty one, counts as missing."""
    value_by_label = {label: labels.get(label) for _, label in config.tags}
    return {
        label: value for label, value in value_by_label.items() if type(value) is str and re.fullmatch(VALUE, value)
    }


def _choose_client_port(ports: Iterable[Any], *, wants_tls: bool) -> Any:
    """Return the first port for clients, preferably one whose name agrees with `wants_tls`; None if there is none."""
    client_ports = []
    for port in ports:
        name = port.get("name", "")
        numbers = (_check_port(port["port"]), port.get("targetPort"))
        if "client" in name or name == "zk" or values.ZOOKEEPER_PORT in numbers:
            client_ports.append(port)

    for port in client_ports:
        is_secure = _SECURE_PORT_NAME.search(port.get("name", "")) is not None
        if is_secure == wants_tls:
            return port
    return client_ports[0] if client_ports else None


def _find_pod_port(port: Any) -> int:
    target = port.get("targetPort")
    has_own_number = isinstance(target, int) and target != 0  # otherwise it's the name of a port
    return _check_port(target if has_own_number else port["port"])


def _check_name(text: Any) -> str:
    if not _NAME.fullmatch(text):
        raise TypeError(f"no name: {text!r}")
    return str(text)


def _check_port(number: Any) -> int:
    if type(number) is not int or not 0 < number < 65536:
        raise TypeError(f"no port: {number!r}")
    return number
