"""A discovered cluster keeps its name while its Services come and go."""

from __future__ import annotations

import itertools
from dataclasses import replace

import pytest

from zkdash.config.kubernetes_clusters import (
    MAX_REMOVED_CLUSTERS,
    KnownCluster,
    Listing,
    Service,
    find_clusters,
    mark_removed_clusters,
    prefer_stored_names,
)

DAY_S = 86_400
CLIENT = Service(
    "prod",
    "zk",
    pod_selector="pods",
    is_headless=False,
    port=2181,
    pod_port=2181,
    resource="",
    created_at_s=0,
    labels={},
    resource_labels={},
)
HEADLESS = replace(CLIENT, name="zk-hs", is_headless=True)
LATE_CLIENT = replace(CLIENT, created_at_s=DAY_S)
ADDRESS = "zk-hs.prod.svc:2181"
LAYOUTS = {
    "both have the port": ("prod.zk", [CLIENT, HEADLESS]),
    "only the client has the port": ("prod.zk", [CLIENT, replace(HEADLESS, port=0, pod_port=0)]),
    "named after the headless one": ("prod.zk-hs", [LATE_CLIENT, HEADLESS]),
    "operator": ("prod.main", [CLIENT, replace(HEADLESS, resource="main")]),
}


class Discovery:
    def __init__(self) -> None:
        self.known: dict[str, KnownCluster] = {}
        self.listing = Listing({}, {})
        self._times = itertools.count(1000)

    def see(self, *services: Service) -> dict[str, str]:
        found = find_clusters(services, self.known, self.listing)
        addresses = {name: cluster.known.address for name, cluster in found.items()}
        self.listing = Listing(addresses, {name: cluster.labels for name, cluster in found.items()})
        self.known |= {name: cluster.known for name, cluster in found.items()}
        self.known = mark_removed_clusters(self.known, self.listing, next(self._times))
        return addresses


@pytest.mark.parametrize("layout", LAYOUTS)
@pytest.mark.parametrize("gap_s", [1, DAY_S])
def test_name_survives_every_order_of_deleting_and_recreating(layout: str, gap_s: int) -> None:
    name, services = LAYOUTS[layout]
    for order in itertools.product(services, repeat=6):
        discovery = Discovery()
        present = {service.name: service for service in services}
        assert discovery.see(*services) == {name: ADDRESS}
        for step, service in enumerate(order):
            if not present.pop(service.name, None):
                present[service.name] = replace(service, created_at_s=2 * DAY_S + step * gap_s)
            addresses = discovery.see(*present.values())
            assert addresses.keys() <= {name}, order
            assert len(present) < 2 or addresses == {name: ADDRESS}, order


def test_cluster_keeps_its_port_and_labels_while_its_client_service_is_missing() -> None:
    discovery = Discovery()
    headless = replace(HEADLESS, port=0, pod_port=0)
    discovery.see(replace(CLIENT, labels={"env": "prod"}), headless)
    assert discovery.see(headless) == {"prod.zk": ADDRESS}
    assert discovery.listing.labels == {"prod.zk": {"env": "prod"}}
    discovery.see(replace(LATE_CLIENT, labels={"team": "a"}), headless)
    assert discovery.listing.labels == {"prod.zk": {"team": "a"}}


@pytest.mark.parametrize(("client", "name"), [(CLIENT, "prod.zk"), (LATE_CLIENT, "prod.zk-hs")])
def test_name_does_not_depend_on_a_query_in_the_middle_of_an_installation(client: Service, name: str) -> None:
    discovery = Discovery()
    discovery.see(HEADLESS)
    assert discovery.see(HEADLESS, client) == {name: ADDRESS}
    assert discovery.see(HEADLESS) == {name: ADDRESS}


def test_late_service_changes_nothing_when_it_has_become_the_oldest() -> None:
    discovery = Discovery()
    late = replace(HEADLESS, name="a", pod_port=9999, created_at_s=DAY_S, labels={"env": "test"})
    discovery.see(CLIENT, HEADLESS, late)
    assert discovery.see(late).keys() == {"prod.zk"}
    recreated = [replace(service, created_at_s=2 * DAY_S) for service in (CLIENT, HEADLESS)]
    assert discovery.see(late, *recreated) == {"prod.zk": ADDRESS}
    assert discovery.listing.labels == {"prod.zk": {}}


def test_name_follows_its_service_to_other_pods() -> None:
    discovery = Discovery()
    discovery.see(CLIENT, HEADLESS)
    moved = replace(LATE_CLIENT, pod_selector="other")
    assert discovery.see(moved, HEADLESS) == {"prod.zk": "zk.prod.svc:2181", "prod.zk-hs": ADDRESS}
    assert discovery.see(moved, replace(HEADLESS, pod_selector="other")) == {"prod.zk": ADDRESS}


def test_other_services_do_not_inherit_a_name() -> None:
    discovery = Discovery()
    discovery.see(CLIENT, HEADLESS)
    others = [replace(CLIENT, name="orders"), replace(HEADLESS, namespace="test")]
    assert discovery.see(*others).keys() == {"prod.orders", "test.zk-hs"}


@pytest.mark.parametrize("client", [CLIENT, LATE_CLIENT])
@pytest.mark.parametrize("removed_at", [None, 2])
@pytest.mark.parametrize(("earlier", "last"), list(itertools.permutations(["prod.zk", "prod.zk-hs"])))
def test_last_stored_name_wins(client: Service, removed_at: int | None, earlier: str, last: str) -> None:
    discovery = Discovery()
    discovery.see(client, HEADLESS)
    stored = [KnownCluster.from_address(earlier, ADDRESS, 1), KnownCluster.from_address(last, ADDRESS, removed_at)]
    discovery.known = prefer_stored_names(discovery.known, stored)
    assert discovery.see(client, HEADLESS) == {last: ADDRESS}


def test_name_that_is_not_stored_yet_survives_repeated_readings_of_the_database() -> None:
    discovery = Discovery()
    discovery.see(CLIENT, HEADLESS)
    for _ in range(2):
        discovery.known = prefer_stored_names(discovery.known, [])
    assert discovery.see(LATE_CLIENT, HEADLESS) == {"prod.zk": ADDRESS}


def test_clusters_that_were_removed_first_are_forgotten() -> None:
    known = {str(at): KnownCluster(str(at), removed_at=at) for at in range(MAX_REMOVED_CLUSTERS + 1)}
    assert known.keys() - mark_removed_clusters(known, Listing({}, {}), now=0).keys() == {"0"}
