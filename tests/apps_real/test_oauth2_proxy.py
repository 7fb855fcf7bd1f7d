"""The requests of tests/web/test_proxy_files.py, with the real oauth2-proxy and Keycloak."""

from __future__ import annotations

from collections.abc import Iterator
from urllib.parse import quote

import pytest

from tests.support.network.https_client import HttpsClient
from tests.support.servers.keycloak import GROUPS, Keycloak
from tests.support.servers.proxy_files import PROXIES, ProxiedSite
from tests.support.servers.trees import Tree
from tests.support.servers.zookeeper import ZooKeeperServer
from tests.support.until import block_until
from tests.web.test_proxy_files import TestRequests  # noqa: F401  # pytest runs it with this file's fixtures


@pytest.fixture(scope="module", params=PROXIES)
def proxied(
    request: pytest.FixtureRequest,
    tmp_path_factory: pytest.TempPathFactory,
    keycloak: Keycloak,
    zookeeper: ZooKeeperServer,
) -> Iterator[ProxiedSite]:
    site = ProxiedSite(tmp_path_factory.mktemp(request.param), keycloak.certificate, keycloak.key)
    with site.running(request.param, zookeeper.address), site.running_oauth2_proxy(keycloak):
        yield site


@pytest.fixture(scope="module")
def ada(proxied: ProxiedSite, keycloak: Keycloak) -> HttpsClient:
    """An operator who is signed in."""
    name = f"ada-{proxied.port}"
    keycloak.add_user(name)
    visitor = proxied.visitor()
    assert keycloak.sign_in(visitor, name).status == 200
    return visitor


def test_user_with_many_groups_signs_in_from_a_private_status_page(proxied: ProxiedSite, keycloak: Keycloak) -> None:
    name = f"grace-{proxied.port}"
    keycloak.add_user(name, GROUPS)
    grace = proxied.visitor()

    assert "For staff" in keycloak.sign_in(grace, name, "/status/internal").text
    assert grace.cookies["__Host-zkdash-proxy_1"]
    assert grace.get("/audit").status == 200


def test_znodes_with_unusual_names_can_be_opened(ada: HttpsClient, tree: Tree) -> None:
    block_until(lambda: ada.get("/api/v1/clusters/prod").json()["state"] == "CONNECTED", "zkdash to connect")
    for number, name in enumerate(("a b", "50%", "http%3A%2F%2Fhost%2F..%2Fx", "a;b?c#d", "café", "a\\b", "...")):
        tree.make(f"/{name}", f"value-{number}".encode())
        answer = ada.get(f"/clusters/prod/znodes{tree.root}/{quote(name, safe='')}")
        assert (answer.status, f"value-{number}" in answer.text) == (200, True), name
