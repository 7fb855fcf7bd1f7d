"""A status page under its own host name, with a real nginx and the configuration from the guide."""

from __future__ import annotations

import re
import ssl
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from http.client import HTTPSConnection
from pathlib import Path

import pytest
from playwright.sync_api import expect

from tests.browser.conftest import OpenPage
from tests.support.deadlines import patience_s
from tests.support.network.http import Answer
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.certificates import self_signed
from tests.support.servers.nginx import running_nginx
from zkdash.demo import free_port

GUIDE = Path(__file__).parents[2] / "docs/guides/status-pages.md"
REFRESH_MS = 30_000
ADA = {"X-Forwarded-User": "ada"}
OTHER_PATHS = ("/status/shop2", "/status/shop2/status.json", "/api/v1/clusters", "/sign-in", "/healthz", "/metrics")
DETOURS = ("", "/status/shop/../..", "/status/shop/%2e%2e/%2E%2E", "/status/shop/..%2f..", "/static/..", "/static//..")


@dataclass(frozen=True)
class StatusHost:
    zkdash: ZkDashProcess
    port: int
    base_path: str

    def get(self, path: str, **headers: str) -> Answer:
        """Send `path` as it is."""
        context = ssl.create_default_context()
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
        with closing(HTTPSConnection("127.0.0.1", self.port, timeout=patience_s(), context=context)) as connection:
            connection.request("GET", path, headers={"Host": "status.example.com", **headers})
            response = connection.getresponse()
            return Answer(response.status, {k.lower(): v for k, v in response.getheaders()}, response.read())


@pytest.fixture(scope="module", params=["", "/zkdash"], ids=["root", "path"])
def host(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[StatusHost]:
    """zkdash believes whatever user nginx names, which is the worst case."""
    folder, port, base_path = tmp_path_factory.mktemp("status"), free_port(), request.param
    config = f"""\
[web]
listen = 127.0.0.1:0
base_path = {base_path}
public_url = https://zkdash.example.com{base_path}
[access]
sign_in = proxy
proxy_addresses = 127.0.0.1
[grant:everybody]
users = *
role = admin
[zookeeper:prod]
servers = 127.0.0.1:{free_port()}
[zookeeper:secret]
servers = 127.0.0.1:{free_port()}
[status:shop]
clusters = prod
public = yes
[status:shop2]
clusters = secret
public = yes
"""
    with closing(ZkDashProcess(folder / "zkdash", config).start()) as zkdash:
        certificate, key = self_signed(folder)
        (recipe,) = re.findall(r"```nginx\n(.*?)```", GUIDE.read_text(), re.DOTALL)
        for written, meant in (
            ("127.0.0.1:2180", f"127.0.0.1:{zkdash.port}"),
            ("listen 443 ssl", f"listen 127.0.0.1:{port} ssl"),
            ("/status/shop", f"{base_path}/status/shop"),
            ("/static/", f"{base_path}/static/"),
            ("/etc/ssl/status.pem", f"{certificate}"),
            ("/etc/ssl/status.key", f"{key}"),
        ):
            assert written in recipe
            recipe = recipe.replace(written, meant)
        with running_nginx(folder / "nginx", port, recipe):
            yield StatusHost(zkdash, port, base_path)


def test_page_loads_all_its_files_and_stays_live(host: StatusHost, open_page: OpenPage) -> None:
    page = open_page(own=True, ignore_https_errors=True)
    statuses: set[int] = set()
    page.on("response", lambda response: statuses.add(response.status))
    page.clock.install()
    page.goto(f"https://127.0.0.1:{host.port}/")

    headline = page.locator("#headline")
    headline.evaluate("headline => headline.textContent = 'Not refreshed'")
    page.clock.fast_forward(REFRESH_MS)

    expect(headline).to_have_text(re.compile("Status unknown|Major outage"))
    expect(page.locator("#outdated")).to_be_empty()
    assert statuses == {200}
    assert host.get(page.get_by_role("link", name="Subscribe to feed").get_attribute("href")).status == 200


def test_feed_badge_and_json_work_and_link_to_the_same_host(host: StatusHost) -> None:
    path = f"{host.base_path}/status/shop"
    feed = host.get(f"{path}/feed.atom", **{"Accept-Encoding": "gzip"}).text
    links = {link.partition("#")[0] for link in re.findall('href="(.*?)"', feed)}
    assert links == {f"https://status.example.com{path}", f"https://status.example.com{path}/feed.atom"}
    assert 'aria-label="prod: ' in host.get(f"{path}/badge.svg?cluster=prod").text

    answer = host.get(f"{path}/status.json")
    assert [service["name"] for service in answer.json()["services"]] == ["prod"]
    assert answer.headers["access-control-allow-origin"] == "*"


def test_nothing_else_is_reachable(host: StatusHost) -> None:
    base = host.base_path
    for path in (*(f"{base}{detour}{other}" for detour in DETOURS for other in OTHER_PATHS), f"{base}/status/shop%32"):
        answer = host.get(path, **ADA)
        assert (answer.status, "zkdash-response" in answer.headers) == (404, False), path

    for path in ("/status/shop/%252e%252e/shop2", "/status/shop/..%5cshop2", "/static/%252e%252e/status/shop2"):
        answer = host.get(f"{base}{path}", **ADA)
        assert (answer.status, "secret" in answer.text) == (404, False), path

    # To zkdash, this spelling would be a page of a share link.
    assert host.get(f"{base}/s/token/../../status/shop/status.json").json()["title"] == "shop"


@pytest.mark.gate
def test_visitor_cannot_open_a_private_page_by_naming_a_user(host: StatusHost) -> None:
    zkdash, path = host.zkdash, f"{host.base_path}/status/shop/status.json"
    config = zkdash.config_file.read_text()

    def reload(text: str, expected_status: int) -> None:
        zkdash.config_file.write_text(text)
        zkdash.sighup()
        zkdash.wait_for(lambda: zkdash.get(path).status == expected_status, patience_s(), "the reload")

    reload(config.replace("public = yes", "public = no"), 401)
    statuses = (zkdash.get(path, **ADA).status, host.get(path, **ADA).status)
    reload(config, 200)
    assert statuses == (200, 401)
