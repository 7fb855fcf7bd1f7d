"""Which Services in Kubernetes are one cluster, and its name. Pure.

Routes and denials rely on that name, so a cluster is recognized by its Services' names, which outlast the Services.
"""

from __future__ import annotations

import hashlib
import math
import re
from collections.abc import Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from zkdash.config import values

CREATED_TOGETHER_WITHIN_S = 3600
"""Services that belong together are created within this time."""
MAX_REMOVED_CLUSTERS = 1000
"""How many clusters that are gone are remembered."""
LONG_AGO = 0
"""The `removed_at` of a name that only counts if a cluster has no other."""
_ADDRESS = re.compile(r"(?P<service>[a-z0-9-]+)\.(?P<namespace>[a-z0-9-]+)\.svc:\d+")


class Listing(NamedTuple):
    """The addresses of clusters, and those of their labels that become tags, both keyed by the cluster's name."""

    addresses: Mapping[str, str]
    labels: Mapping[str, Mapping[str, str]]


@dataclass(frozen=True, slots=True)
class Service:
    """A Service.

    `pod_selector` is equal for Services that select the same pods. Clients connect to `port` of the Service, or to
    `pod_port` of a pod; both are 0 if it has no client port. `resource` is the name of its ZookeeperCluster, or "".
    `labels` and `resource_labels` have only those that become tags.
    """

    namespace: str
    name: str
    pod_selector: Hashable
    is_headless: bool
    port: int
    pod_port: int
    resource: str
    created_at_s: float
    labels: Mapping[str, str]
    resource_labels: Mapping[str, str]

    @property
    def full_name(self) -> str:
        """NAMESPACE.NAME, like a cluster that is named after it."""
        return _shorten_name(f"{self.namespace}.{self.name}")


@dataclass(frozen=True, slots=True)
class KnownCluster:
    """A cluster that is listed, or was until `removed_at` (UTC ms). Its Services are given by their full names."""

    name: str
    address: str = ""
    removed_at: int | None = None
    services: tuple[str, ...] = ()
    """All that it has had, except for the late ones."""
    late_services: Mapping[str, float] = field(default_factory=dict)
    """When each Service was created that came too late to change the cluster."""
    provisional_since_s: float | None = None
    """If it was found without a client Service: when the headless one was created that it's named after."""

    @classmethod
    def from_address(cls, name: str, address: str, removed_at: int | None = None) -> KnownCluster:
        """Return a cluster of which nothing else is known."""
        cluster = cls(name, address, removed_at)
        return replace(cluster, services=(cluster.addressed_service,))

    @property
    def addressed_service(self) -> str:
        """The Service in its address; empty if that isn't a Service in the cluster's namespace."""
        match = _ADDRESS.fullmatch(self.address)
        if match is None or not self.name.startswith(f"{match['namespace']}."):
            return ""
        return _shorten_name(f"{match['namespace']}.{match['service']}")

    @property
    def own_services(self) -> set[str]:
        """The Services that count whenever they were created."""
        return {self.name, *self.services}


class FoundCluster(NamedTuple):
    known: KnownCluster
    labels: Mapping[str, str]


def get_namespace(cluster_name: str) -> str:
    return cluster_name.partition(".")[0]


def find_clusters(
    services: Iterable[Service], known: Mapping[str, KnownCluster], previous: Listing
) -> dict[str, FoundCluster]:
    """Return the clusters of these Services, keyed by name."""
    groups = _group_by_pods(services)
    recognized = _recognize_groups(groups, known.values())

    found = {}
    for index, cluster in recognized.items():
        if updated := _update_cluster(cluster, groups[index], previous):
            found[cluster.name] = updated

    for index, group in enumerate(groups):
        free_names = [name for name in _propose_names(group) if name not in found]
        if index in recognized or not free_names:
            continue
        if new := _update_cluster(_begin_cluster(free_names[0], group), group, previous):
            found[new.known.name] = new
    return found


def mark_removed_clusters(known: Mapping[str, KnownCluster], listing: Listing, now: int) -> dict[str, KnownCluster]:
    """Return the known clusters once exactly those of `listing` exist."""
    listed = [
        replace(known.get(name) or KnownCluster.from_address(name, address), address=address, removed_at=None)
        for name, address in listing.addresses.items()
    ]
    removed = [
        replace(cluster, removed_at=now) if cluster.removed_at is None else cluster
        for cluster in known.values()
        if cluster.name not in listing.addresses
    ]
    removed.sort(key=_rank_by_recency)
    return {cluster.name: cluster for cluster in (*listed, *removed[:MAX_REMOVED_CLUSTERS])}


def prefer_stored_names(known: Mapping[str, KnownCluster], stored: Iterable[KnownCluster]) -> dict[str, KnownCluster]:
    """Return the known clusters, corrected by the database. That has only their names, addresses and removals."""
    may_be_unsaved = [own for own in known.values() if own.removed_at in (None, LONG_AGO)]
    merged = {own.name: replace(own, removed_at=LONG_AGO) for own in may_be_unsaved}
    for cluster in stored:
        own = known.get(cluster.name, cluster)
        services = tuple(sorted({*own.services, *cluster.services}))
        merged[cluster.name] = replace(own, address=cluster.address, removed_at=cluster.removed_at, services=services)
    return merged


def _group_by_pods(services: Iterable[Service]) -> list[list[Service]]:
    """Return the Services that select the same pods, the oldest group first."""
    by_pods: dict[Hashable, list[Service]] = {}
    for service in services:
        by_pods.setdefault((service.namespace, service.pod_selector), []).append(service)
    return sorted(by_pods.values(), key=_find_first_creation)


def _recognize_groups(groups: Sequence[Sequence[Service]], known: Iterable[KnownCluster]) -> dict[int, KnownCluster]:
    """Return the known cluster that each group continues, by the group's index."""
    clusters_by_service: dict[str, list[KnownCluster]] = {}
    for cluster in known:
        for full_name in cluster.own_services.union(cluster.late_services):
            clusters_by_service.setdefault(full_name, []).append(cluster)

    claims = []
    for index, group in enumerate(groups):
        for service in group:
            claims += [_Claim(cluster, service, index) for cluster in clusters_by_service.get(service.full_name, ())]

    recognized: dict[int, KnownCluster] = {}
    taken_names = set()
    for cluster, _service, index in sorted(claims, key=_rank_claim):
        is_free = index not in recognized and cluster.name not in taken_names
        if is_free and not _was_named_too_early(cluster, groups[index]):
            recognized[index] = cluster
            taken_names.add(cluster.name)
    return recognized


class _Claim(NamedTuple):
    """A known cluster has a Service that is now in this group."""

    cluster: KnownCluster
    service: Service
    group_index: int


def _rank_claim(claim: _Claim) -> tuple[object, ...]:
    """The most recent name wins. If a cluster's Services part, its name stays with what it's named after."""
    cluster, service, _ = claim
    return (
        _rank_by_recency(cluster),
        service.full_name not in cluster.own_services,
        _shorten_name(f"{service.namespace}.{service.resource}") != cluster.name,
        service.full_name != cluster.name,
        _rank_as_client_service(service),
        cluster.name,
    )


def _rank_by_recency(cluster: KnownCluster) -> float:
    return -math.inf if cluster.removed_at is None else -cluster.removed_at


def _was_named_too_early(cluster: KnownCluster, group: Sequence[Service]) -> bool:
    """Return whether zkdash found the cluster during its installation, and the client Service has followed."""
    is_same_installation = any(
        service.full_name == cluster.name and service.created_at_s == cluster.provisional_since_s
        for service in _select_created_together(group)
    )
    return is_same_installation and _propose_names(group)[0] != cluster.name


def _propose_names(group: Sequence[Service]) -> list[str]:
    """Return names for a new cluster, the best first: that of its resource, then that of its client Service."""
    services = _select_created_together(group)
    client_service = min(services, key=_rank_as_client_service)
    resource = max(service.resource for service in services)  # "" only if none of them belongs to a ZookeeperCluster
    return [_shorten_name(f"{client_service.namespace}.{name}") for name in (resource, client_service.name) if name]


def _begin_cluster(name: str, group: Sequence[Service]) -> KnownCluster:
    client_service = min(group, key=_rank_as_client_service)
    return KnownCluster(name, provisional_since_s=client_service.created_at_s if client_service.is_headless else None)


def _update_cluster(cluster: KnownCluster, group: Sequence[Service], previous: Listing) -> FoundCluster | None:
    """Return the cluster as these Services describe it; None if it has no port for clients."""
    accepted = _select_accepted(cluster, group)
    services = accepted if any(service.port for service in accepted) else [*accepted, *_select_created_together(group)]
    full_names = {service.full_name for service in services}
    address = _choose_address(services, preferred=cluster.addressed_service)
    labels = _merge_labels(services)

    lacks_client_service = cluster.name not in full_names and not any(service.resource for service in services)
    if lacks_client_service and cluster.name in previous.addresses:  # it may be created again in a moment
        labels = {**previous.labels.get(cluster.name, {}), **labels}
        if not address and cluster.addressed_service in full_names:
            address = cluster.address
    if not address:
        return None

    late_services = {service.full_name: service.created_at_s for service in group if service not in accepted}
    updated = replace(
        cluster,
        address=address,
        services=tuple(sorted(cluster.own_services | {service.full_name for service in accepted})),
        late_services={**cluster.late_services, **late_services},
    )
    return FoundCluster(updated, labels)


def _select_accepted(cluster: KnownCluster, group: Sequence[Service]) -> list[Service]:
    """Leave out the Services that were added later, also if they are the oldest by now."""
    created_together = _select_created_together(group)
    accepted = []
    for service in group:
        was_late = cluster.late_services.get(service.full_name) == service.created_at_s
        if service.full_name in cluster.own_services or (service in created_together and not was_late):
            accepted.append(service)
    return accepted


def _select_created_together(group: Sequence[Service]) -> list[Service]:
    latest_creation_s = _find_first_creation(group) + CREATED_TOGETHER_WITHIN_S
    return [service for service in group if service.created_at_s <= latest_creation_s]


def _merge_labels(group: Sequence[Service]) -> dict[str, str]:
    """Return a cluster's labels. Those of its resource win, then those of the Service that clients use."""
    weakest_first = sorted(group, key=_rank_as_client_service, reverse=True)
    labels: dict[str, str] = {}
    for service in weakest_first:
        labels.update(service.labels)
    for service in weakest_first:
        labels.update(service.resource_labels)
    return labels


def _find_first_creation(services: Iterable[Service]) -> float:
    return min(service.created_at_s for service in services)


def _rank_as_client_service(service: Service) -> tuple[bool, bool, int, str]:
    """The lowest has a client port, isn't headless, and has the shortest name."""
    lacks_client_port = not service.port
    return lacks_client_port, service.is_headless, len(service.name), service.name


def _choose_address(group: Sequence[Service], preferred: str) -> str:
    """Return HOST:PORT; empty if no Service has a client port. Among equal Services, `preferred` is chosen."""
    client_service = min(group, key=_rank_as_client_service)
    if not client_service.port:
        return ""

    # A headless Service is best, because its name resolves to each server; then one with a client port.
    chosen = min(group, key=lambda each: (not each.is_headless, not each.port, each.full_name != preferred, each.name))
    port = chosen.port
    if chosen.is_headless:
        port = chosen.pod_port or client_service.pod_port
    return f"{chosen.name}.{chosen.namespace}.svc:{port}"


def _shorten_name(name: str) -> str:
    """Shorten a name that is too long for a cluster, but keep it unique."""
    if len(name) <= values.MAX_NAME_CHARACTERS:
        return name
    suffix = "-" + hashlib.sha256(name.encode()).hexdigest()[:8]
    return name[: values.MAX_NAME_CHARACTERS - len(suffix)] + suffix
