"""The files in etc/proxy, with real nginx and Caddy and a double of oauth2-proxy.

tests/apps_real/test_oauth2_proxy.py runs `TestRequests` with the real one.
"""

from __future__ import annotations

import re
import tomllib
from collections.abc import Iterator

import aiohttp
import pytest

from tests.support.network.https_client import HttpsClient
from tests.support.servers.certificates import self_signed
from tests.support.servers.nginx import running_nginx
from tests.support.servers.proxy_files import PROXIES, ProxiedSite
from tests.support.website.site import message
from tests.support.website.team_views import team_form
from zkdash.demo import free_port

pytestmark = pytest.mark.long

OAUTH2_PROXY = """
server {{
    listen {http_address};
    large_client_header_buffers 4 64k;
    location / {{
        set $refusal $request_uri;
        if ($http_cookie ~ "{cookie_name}=ada") {{ set $refusal ""; }}
        if ($refusal ~ "{api_routes}") {{ return 401; }}
        if ($refusal) {{ return 302 https://sso.example.com/realms/ops/protocol/openid-connect/auth; }}
        proxy_pass {upstream};
        proxy_http_version 1.1;
        proxy_set_header Host $http_host;
        proxy_set_header Upgrade $http_upgrade;
        proxy_set_header Connection $http_connection;
        proxy_set_header X-Forwarded-User 5c1e0a52;
        proxy_set_header X-Forwarded-Preferred-Username ada;
        proxy_set_header X-Forwarded-Groups /ops;
    }}
}}
"""
"""It knows one user, and skips the sign-in for no path."""
OWN_IDENTITIES = [
    [("X-Forwarded-Preferred-Username", "root"), ("X-Forwarded-Groups", "admins")],
    [("x-forwarded-preferred-username", "root"), ("X-FORWARDED-GROUPS", "admins")],
    [("X_Forwarded_Preferred_Username", "root"), ("X_Forwarded_Groups", "admins")],
    [("X-Forwarded-Preferred-Username", "root"), ("X-Forwarded-Groups", "admins")] * 2,
    [("X-Forwarded-User", "root"), ("X-Forwarded-Groups", "admins")],
]
FOREIGN_CREDENTIALS = [
    [],
    *([("Authorization", value)] for value in ("Bearer zkd_wrong", "bearer ZKD_wrong", "Bearer other", "Bearer  zkd_")),
    [("Authorization", "Bearer other"), ("Authorization", "Bearer zkd_wrong")],
]
PRIVATE_PATHS = (
    *("/", "/audit", "/api/v1/clusters", "/metrics", "/live?page=/alerts"),
    *("/status/internal", "/status/internal/badge.svg", "/status/internal/feed.atom"),
    *("/static/../api/v1/clusters", "/static/%2e%2e/audit", "/static/..%2fapi/v1/clusters", "//status/internal"),
    *("/status/shop/../internal", "/status/%69nternal", "/%73tatus/internal", "/STATUS/internal"),
    *("/clusters/prod/znodes/../../../s/x", "/clusters/prod/znodes/..%2f..%2f..%2fstatic/x"),
    *("/clusters/prod/znodes/%2e%2e/%2e%2e/%2e%2e/healthz", "/api/v1/clusters?/s/"),
)


@pytest.fixture(scope="module", params=PROXIES)
def proxied(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[ProxiedSite]:
    folder = tmp_path_factory.mktemp(request.param)
    site = ProxiedSite(folder, *self_signed(folder))
    options = tomllib.loads(site.read("oauth2-proxy.cfg"))
    options |= {"api_routes": "|".join(options["api_routes"]), "upstream": options["upstreams"][0].rstrip("/")}
    double = running_nginx(folder / "double", site.sign_in_port, OAUTH2_PROXY.format(**options))
    with site.running(request.param, f"127.0.0.1:{free_port()}"), double:
        yield site


@pytest.fixture(scope="module")
def ada(proxied: ProxiedSite) -> HttpsClient:
    """An operator who is signed in."""
    visitor = proxied.visitor()
    visitor.cookies[tomllib.loads(proxied.read("oauth2-proxy.cfg"))["cookie_name"]] = "ada"
    return visitor


def find(pattern: str, text: str) -> str:
    match = re.search(pattern, text)
    assert match is not None, text
    return match[0]


def share(owner: HttpsClient, form: dict[str, str]) -> str:
    """Create a link, and return its path."""
    return find(rf"{owner.origin}/s/[\w-]{{43}}", owner.post("/shares", form).text).removeprefix(owner.origin)


def leads_to_sign_in(visitor: HttpsClient, path: str) -> bool:
    answer = visitor.get(path)
    return answer.status == 302 and "/realms/ops/protocol/openid-connect/auth" in answer.headers["location"]


def assert_loads_with_assets(visitor: HttpsClient, path: str) -> None:
    page = visitor.get(path)
    assert page.status == 200
    assets = re.findall(r'(?:href|src)="(/(?:static/|favicon)[^"#]*)', page.text)
    assert {visitor.get(asset).status for asset in set(assets)} == {200}


async def receive_update(visitor: HttpsClient, path: str) -> str:
    headers = {"Origin": visitor.origin, "Cookie": visitor.cookie_header}
    async with (
        aiohttp.ClientSession(headers=headers) as session,
        session.ws_connect(visitor.origin + path, ssl=visitor.context) as page,
    ):
        return await message(page)


class TestRequests:
    def test_pages_lead_to_the_sign_in_and_programs_get_401(self, proxied: ProxiedSite) -> None:
        visitor = proxied.visitor()
        assert leads_to_sign_in(visitor, "/clusters/prod")
        assert {visitor.get(path).status for path in ("/api/v1/clusters", "/metrics", "/live?page=/alerts")} == {401}
        assert {visitor.get(path).status for path in ("/healthz", "/readyz")} == {200}

    async def test_user_gets_pages_and_live_updates(self, ada: HttpsClient) -> None:
        assert_loads_with_assets(ada, "/clusters/prod")
        assert "<hx-partial" in await receive_update(ada, "/live?page=/alerts")
        assert ada.get(f"/timeline?q={'x' * 20_000}").headers["zkdash-response"]

    async def test_links_and_team_views_need_no_sign_in(self, proxied: ProxiedSite, ada: HttpsClient) -> None:
        reader = proxied.visitor()
        link = share(ada, {"of": "/clusters/prod", "title": "What I see", "lasts": "7d", "kind": "live"})
        assert_loads_with_assets(reader, link)
        assert "<hx-partial" in await receive_update(reader, f"{link}/live")

        view = share(ada, team_form("prod"))
        assert_loads_with_assets(reader, f"{view}/clusters/prod")
        assert "<hx-partial" in await receive_update(reader, f"{view}/live?page=/clusters/prod")

    def test_public_status_page_needs_no_sign_in(self, proxied: ProxiedSite) -> None:
        reader = proxied.visitor()
        assert_loads_with_assets(reader, "/status/shop")
        assert "<svg" in reader.get("/status/shop/badge.svg").text
        assert f"{proxied.origin}/status/shop" in reader.get("/status/shop/feed.atom").text

    def test_private_status_page_needs_a_sign_in(self, proxied: ProxiedSite, ada: HttpsClient) -> None:
        stranger = proxied.visitor()
        assert leads_to_sign_in(stranger, "/status/internal")
        assert leads_to_sign_in(stranger, "/status/missing")
        assert "For staff" in ada.get("/status/internal").text
        assert ada.get("/status/missing").status == 404
        for path in ("/status/internal/badge.svg", "/status/internal/feed.atom"):
            assert stranger.get(path).status == 401
            assert "For staff" in ada.get(path).text

    def test_token_needs_no_sign_in(self, proxied: ProxiedSite, ada: HttpsClient) -> None:
        created = ada.post("/account/tokens", {"name": "Prometheus", "role": "viewer", "lasts": "30"})
        token = find(r"zkd_[\w-]{20,}", created.text)
        script = proxied.visitor(("Authorization", f"Bearer {token}"), *OWN_IDENTITIES[0])

        assert script.get("/api/v1/clusters").json()["clusters"][0]["name"] == "prod"
        assert "zkdash_cluster_status" in script.get("/metrics").text
        assert "For staff" in script.get("/status/internal/feed.atom").text
        assert script.get("/api/v1/audit").status == 403

    @pytest.mark.parametrize("identity", OWN_IDENTITIES)
    def test_visitor_cannot_name_themselves(self, proxied: ProxiedSite, identity: list[tuple[str, str]]) -> None:
        for credentials in FOREIGN_CREDENTIALS:
            visitor = proxied.visitor(*identity, *credentials)
            for path in PRIVATE_PATHS:
                visitor.cookies.clear()
                answer = visitor.get(path)
                assert answer.status in (301, 302, 303, 400, 401, 404), (credentials, path)
                assert "root" not in answer.text, (credentials, path)
        # Only once, because zkdash delays its responses to unknown links.
        assert proxied.visitor(*identity).get("/s/%2e%2e/api/v1/clusters").status in (301, 302, 410)

    @pytest.mark.parametrize("headers", [*OWN_IDENTITIES, [("Connection", "X-Forwarded-Groups")]])
    def test_user_cannot_change_their_name_or_groups(
        self, proxied: ProxiedSite, ada: HttpsClient, headers: list[tuple[str, str]]
    ) -> None:
        visitor = proxied.visitor(*headers)
        visitor.cookies = ada.cookies
        assert "yours is operator" in visitor.get("/audit").text
        assert "root" not in visitor.get("/account").text


@pytest.mark.parametrize("proxy", PROXIES)
def test_public_pages_work_while_oauth2_proxy_is_down(proxy: str, tmp_path_factory: pytest.TempPathFactory) -> None:
    folder = tmp_path_factory.mktemp(proxy)
    site = ProxiedSite(folder, *self_signed(folder))
    with site.running(proxy, f"127.0.0.1:{free_port()}"):
        visitor = site.visitor()
        assert_loads_with_assets(visitor, "/status/shop")
        assert [visitor.get(path).status for path in ("/healthz", "/status/internal", "/")] == [200, 502, 502]
