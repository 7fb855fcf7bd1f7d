"""People sign in with Keycloak in a real browser: through the files in etc/proxy, and with zkdash's own sign-in."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.browser.conftest import browser, chromium, patient_expectations  # noqa: F401  # fixtures
from tests.support.deadlines import patience_s
from tests.support.network.https_client import HttpsClient
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.keycloak import CLIENT_SECRET, PASSWORD, Keycloak
from tests.support.servers.proxy_files import PROXIES, WATCHED, ProxiedSite
from tests.support.servers.trees import Tree
from tests.support.servers.zookeeper import ZooKeeperServer
from tests.support.website.team_views import team_form
from tests.web.test_proxy_files import find, share
from zkdash.demo import free_port, wait_until

SETUPS = (*PROXIES, "oidc")
RECHECK_S = 300
"""The time within which a disabled user must be signed out."""
OWN_SIGN_IN = """\
[web]
listen = 127.0.0.1:{port} ssl
cert = {keycloak.certificate}
key = {keycloak.key}
public_url = https://127.0.0.1:{port}
[access]
sign_in = oidc
issuer = {keycloak.issuer}
client_id = zkdash
client_secret = {secret}
[grant:operators]
groups = ops
role = operator
"""
NewPage = Callable[[], Page]


def start_setup(setup: str, stack: ExitStack, folder: Path, keycloak: Keycloak, servers: str) -> str:
    """Start zkdash and what is in front of it. Returns its URL."""
    if setup in PROXIES:
        site = ProxiedSite(folder, keycloak.certificate, keycloak.key)
        stack.enter_context(site.running(setup, servers))
        stack.enter_context(site.running_oauth2_proxy(keycloak))
        return site.origin

    port = free_port()
    keycloak.allow_redirect_to(f"https://127.0.0.1:{port}/sign-in/callback")
    config = OWN_SIGN_IN.format(port=port, keycloak=keycloak, secret=CLIENT_SECRET) + WATCHED.format(servers=servers)
    process = stack.enter_context(closing(ZkDashProcess(folder, config)))
    process.shell = ("env", f"SSL_CERT_FILE={keycloak.certificate}")  # a forked process has already read it
    process.start()
    return f"https://127.0.0.1:{port}"


@pytest.fixture(scope="module")
def origins(
    tmp_path_factory: pytest.TempPathFactory, keycloak: Keycloak, zookeeper: ZooKeeperServer
) -> Iterator[dict[str, str]]:
    """The URL of each setup."""
    with ExitStack() as stack:
        yield {
            setup: start_setup(setup, stack, tmp_path_factory.mktemp(setup), keycloak, zookeeper.address)
            for setup in SETUPS
        }


@pytest.fixture
def new_page(browser: Browser) -> Iterator[NewPage]:  # noqa: F811  # the imported fixture
    """Opens a page without any cookies."""
    with ExitStack() as stack:

        def open_one() -> Page:
            context = stack.enter_context(closing(browser.new_context(ignore_https_errors=True, locale="en")))
            context.set_default_timeout(1000 * patience_s())
            return context.new_page()

        yield open_one


def open_keycloak_form(page: Page, url: str) -> None:
    page.goto(url)
    if "/sign-in" in page.url:  # zkdash's own
        page.get_by_role("link", name="Sign in with").click()
    expect(page.locator("#kc-form-login")).to_be_visible()


def sign_in(page: Page, name: str, url: str) -> None:
    open_keycloak_form(page, url)
    page.locator("#username").fill(name)
    page.locator("#password").fill(PASSWORD)
    page.locator("#kc-login").click()
    expect(page).to_have_url(url)
    expect(page.locator("#live")).to_have_attribute("data-state", "live")


def with_cookies_of(page: Page, origin: str, keycloak: Keycloak) -> HttpsClient:
    client = HttpsClient(origin, keycloak.certificate)
    client.cookies = {cookie["name"]: cookie["value"] for cookie in page.context.cookies(origin)}
    return client


def create_token(owner: HttpsClient, keycloak: Keycloak) -> HttpsClient:
    """Return a script that has a new token."""
    created = owner.post("/account/tokens", {"name": "Script", "role": "viewer", "lasts": "30"})
    token = find(r"zkd_[\w-]{20,}", created.text)
    return HttpsClient(owner.origin, keycloak.certificate, [("Authorization", f"Bearer {token}")])


@pytest.mark.parametrize("setup", SETUPS)
def test_sign_in_a_team_view_a_token_and_sign_out(
    setup: str, origins: dict[str, str], keycloak: Keycloak, new_page: NewPage, tree: Tree
) -> None:
    origin = origins[setup]
    user_id = keycloak.add_user(f"ada-{setup}")
    page = new_page()
    sign_in(page, f"ada-{setup}", f"{origin}/timeline?cluster=prod&q=state")
    expect(page.locator("#who")).to_contain_text(f"ada-{setup}")
    ada = with_cookies_of(page, origin, keycloak)
    assert "yours is operator" in ada.get("/audit").text

    tree.make("/greeting", b"good morning")
    view = share(ada, team_form("prod", paths=tree.root))
    reader = new_page()
    reader.goto(f"{origin}{view}/clusters/prod/znodes{tree.root}/greeting")
    expect(reader.locator("#live")).to_have_attribute("data-state", "live")
    tree.client.set(f"{tree.root}/greeting", b"good evening")
    expect(reader.locator("main")).to_contain_text("good evening")

    script = create_token(ada, keycloak)
    assert script.get("/api/v1/clusters").json()["clusters"][0]["name"] == "prod"

    assert keycloak.count_sessions(user_id) == 1
    if setup in PROXIES:
        page.goto(f"{origin}/account")
    else:
        page.locator("#who").click()
    page.get_by_role("button", name="Sign out", exact=True).click()
    expect(page).to_have_url(re.compile(re.escape(keycloak.issuer)))
    assert keycloak.count_sessions(user_id) == 0
    open_keycloak_form(page, f"{origin}/")
    assert script.get("/api/v1/clusters").status == 200
    assert reader.reload().status == 200


@pytest.mark.timeout(3 * RECHECK_S)
def test_disabled_user_is_signed_out_and_others_are_not(origins: dict[str, str], keycloak: Keycloak) -> None:
    """All setups are in one test, because each takes a minute or two to ask Keycloak again."""

    def signed_in(name: str, setup: str) -> HttpsClient:
        visitor = HttpsClient(origins[setup], keycloak.certificate)
        assert keycloak.sign_in(visitor, name, "/sign-in/start" if setup == "oidc" else "/").status == 200
        return visitor

    def has_access(visitor: HttpsClient) -> bool:
        return visitor.get("/api/v1/clusters").status == 200

    keycloak.add_user("grace")
    leaver_id = keycloak.add_user("leo")
    colleagues = [signed_in("grace", setup) for setup in SETUPS]
    first_cookies = [visitor.cookie_header for visitor in colleagues]
    leavers = [signed_in("leo", setup) for setup in SETUPS]
    scripts = [create_token(leaver, keycloak) for leaver in leavers]
    views = [share(leaver, team_form("prod")) for leaver in leavers]

    def are_leavers_signed_out() -> bool:
        assert all(map(has_access, colleagues))
        return not [leaver for leaver in leavers if has_access(leaver)]

    keycloak.disable(leaver_id)
    wait_until(are_leavers_signed_out, RECHECK_S, "the disabled user to be signed out")

    assert all(map(has_access, colleagues))
    for setup, colleague, cookies in zip(SETUPS, colleagues, first_cookies, strict=True):
        assert setup == "oidc" or colleague.cookie_header != cookies, "oauth2-proxy's renewed cookie arrives"
    for leaver, script, view in zip(leavers, scripts, views, strict=True):
        assert "zkd_" not in leaver.post("/account/tokens", {"name": "Later", "role": "viewer", "lasts": "30"}).text
        # These last until an admin removes the person in zkdash, as the manual says.
        assert has_access(script)
        assert leaver.get(f"{view}/clusters/prod").status == 200
