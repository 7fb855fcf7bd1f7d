"""Open pages while a real nginx responds instead of zkdash: with an error, a page of its own or a redirect."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.support.browser.axe import violations
from tests.support.browser.live_pages import run_clock_until_visible
from tests.support.deadlines import patience_s
from tests.support.network.faults import Proxy
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.nginx import nginx
from tests.support.servers.trees import Tree
from zkdash.demo import free_port

pytestmark = pytest.mark.browser

SIGN_IN_PROXY = """\
    default_type text/html;
    location = /login {{
        return 302 https://127.0.0.1:{port}/callback?$args;
    }}
    location = /callback {{ add_header Set-Cookie "sso=ada"; return 302 $args; }}
    location /zkdash/ {{
        if (-f {folder}/own-page) {{ return 200 "<main id=main>Back soon</main>"; }}
        if (-f {folder}/forbidden) {{ return 403; }}
        set $blocked "";
        if (-f {folder}/scripts-redirected) {{ set $blocked $http_hx_request; }}
        if ($blocked) {{ return 302 https://localhost:{port}/login?$request_uri; }}
        if ($cookie_sso = "") {{ return 302 https://localhost:{port}/login?$request_uri; }}
"""
"""The provider is on another site, localhost. Files in the folder switch the behaviours on."""
STALE = "This page may be out of date."


@dataclass
class Front:
    """nginx with a sign-in. `upstream` is its connection to zkdash."""

    address: str
    upstream: Proxy
    folder: Path

    def switch_on(self, behaviour: str) -> None:
        (self.folder / behaviour).touch()

    def switch_off(self, behaviour: str) -> None:
        (self.folder / behaviour).unlink()


@pytest.fixture(scope="module")
def process(tree_of_file: Tree, tmp_path_factory: pytest.TempPathFactory) -> Iterator[ZkDashProcess]:
    tree_of_file.client.create(f"{tree_of_file.root}/first", b"content of first")
    tree_of_file.client.create(f"{tree_of_file.root}/second")
    config = "[web]\nlisten = 127.0.0.1:0\nbase_path = /zkdash\n[status:shop]\nclusters = *\npublic = yes\n"
    with closing(ZkDashProcess(tmp_path_factory.mktemp("zkdash"), config, f"prod={tree_of_file.address}")) as started:
        started.start()
        started.wait_for(lambda: "CONNECTED" in started.get("/zkdash/api/v1/clusters").text, 10, "a connection")
        yield started


@pytest.fixture
def front(process: ZkDashProcess, tmp_path: Path) -> Iterator[Front]:
    port = free_port()
    sign_in = {"    location /zkdash/ {\n": SIGN_IN_PROXY.format(folder=tmp_path, port=port)}
    with Proxy(f"127.0.0.1:{process.port}") as upstream, nginx(tmp_path / "nginx", port, upstream.port, sign_in):
        yield Front(f"https://127.0.0.1:{port}/zkdash", upstream, tmp_path)


@pytest.fixture
def page(browser: Browser) -> Iterator[Page]:
    """A page that may report refused redirects in its console, but whose scripts must not fail."""
    with browser.new_context(ignore_https_errors=True, locale="en") as context:
        context.set_default_timeout(1000 * patience_s())
        errors: list[str] = []
        context.on("weberror", lambda error: errors.append(str(error.error)))
        yield context.new_page()
    assert errors == []


def open_live(page: Page, url: str) -> None:
    page.goto(url)
    expect(page.locator("#live")).to_have_attribute("data-state", "live")


def test_click_that_got_a_502_keeps_the_content_and_is_repeated(front: Front, page: Page) -> None:
    open_live(page, f"{front.address}/clusters/prod/znodes/")
    front.upstream.refuse()
    page.locator("#tree").get_by_text("first").click()
    expect(page.locator("#outdated")).to_contain_text(f"{STALE} zkdash isn't responding (HTTP 502 from a proxy).")
    expect(page.locator("#node")).not_to_contain_text("Bad Gateway")
    assert violations(page) == {}

    front.upstream.heal()
    expect(page.locator("#node")).to_contain_text("content of first")
    expect(page).to_have_url(f"{front.address}/clusters/prod/znodes/first")
    expect(page.locator("#outdated")).to_be_empty()


def test_click_during_a_second_outage_is_reported_and_repeated_too(front: Front, page: Page) -> None:
    page.clock.install()
    open_live(page, f"{front.address}/clusters/prod/znodes/")
    for name in ("first", "second"):
        front.upstream.refuse()
        page.locator("#tree").get_by_text(name).click()
        run_clock_until_visible(page.get_by_text(STALE))

        front.upstream.heal()
        run_clock_until_visible(page.locator(f'#node [data-title*="{name}"]'))
        expect(page.locator("#outdated")).to_be_empty()


def test_status_page_survives_a_502(front: Front, page: Page) -> None:
    page.clock.install()
    page.goto(f"{front.address}/status/shop")
    front.upstream.refuse()
    page.clock.fast_forward("01:00")
    expect(page.locator("#outdated")).to_contain_text(STALE)
    expect(page.locator("main")).to_contain_text("prod")

    front.upstream.heal()
    expect(page.locator("#outdated")).to_be_empty()


@pytest.mark.parametrize("behaviour", ["own-page", "forbidden"])
def test_wall_outlasts_a_page_of_the_proxy_and_claims_nothing(front: Front, page: Page, behaviour: str) -> None:
    open_live(page, f"{front.address}/?view=wall")
    front.switch_on(behaviour)
    front.upstream.cut()
    expect(page.locator("#outdated")).to_contain_text("A proxy responded instead of zkdash.")
    expect(page.get_by_role("heading", level=1)).to_have_accessible_name(re.compile("^Last known: 1 "))
    assert violations(page) == {}

    front.switch_off(behaviour)
    expect(page.locator("#live")).to_have_attribute("data-state", "live")
    expect(page.get_by_role("heading", level=1)).to_have_accessible_name(re.compile("^1 "))
    expect(page.locator("#outdated")).to_be_empty()


def test_wall_renews_an_expired_proxy_session_by_reloading(front: Front, page: Page) -> None:
    open_live(page, f"{front.address}/?view=wall")
    page.context.clear_cookies()
    with page.expect_event("load"):
        front.upstream.cut()
    expect(page).to_have_url(f"{front.address}/?view=wall")
    expect(page.locator("#live")).to_have_attribute("data-state", "live")


def test_click_after_the_proxy_session_expired_arrives_at_its_znode(front: Front, page: Page) -> None:
    open_live(page, f"{front.address}/clusters/prod/znodes/")
    page.context.clear_cookies()
    page.locator("#tree").get_by_text("first").click()
    expect(page.locator("#node")).to_contain_text("content of first")


def test_typed_text_is_kept_while_the_user_signs_in_in_another_tab(front: Front, page: Page) -> None:
    open_live(page, f"{front.address}/alerts/silences/new")
    page.get_by_label("Reason").fill("disk replacement")
    page.get_by_role("heading", level=1).click()
    page.context.clear_cookies()
    front.upstream.cut()
    expect(page.locator("#outdated")).to_contain_text("Your session has expired.")
    expect(page.locator("#live")).to_have_text("not live: sign in again")

    page.get_by_role("link", name="Open a new tab to sign in").click()
    expect(page.locator("#live")).to_have_attribute("data-state", "live")
    expect(page.get_by_label("Reason")).to_have_value("disk replacement")


def test_page_reloads_only_once_if_that_does_not_help(front: Front, page: Page) -> None:
    open_live(page, f"{front.address}/clusters/prod/znodes/")
    front.switch_on("scripts-redirected")
    with page.expect_event("load"):
        page.locator("#tree").get_by_text("first").click()
    expect(page.locator("#live")).to_have_attribute("data-state", "live")

    loads: list[Page] = []
    page.on("load", lambda loaded: loads.append(loaded))
    with page.expect_request(lambda request: request.method == "HEAD"):
        page.locator("#tree .tree__link").first.click()
    expect(page.get_by_role("link", name="Open a new tab to sign in")).to_be_visible()
    page.wait_for_event("request", lambda request: request.method == "HEAD")  # the retry
    assert loads == []


def test_go_to_says_that_the_session_has_expired(front: Front, page: Page) -> None:
    open_live(page, f"{front.address}/")
    page.keyboard.press("Control+k")
    expect(page.locator("#go-hits a").first).to_be_visible()
    page.context.clear_cookies()
    page.keyboard.type("prod")
    expect(page.locator("#go-hits")).to_have_attribute("data-reason", "Your session has expired.")


@pytest.mark.gate
def test_charts_say_that_a_proxy_responded(front: Front, page: Page) -> None:
    page.route("**/series.json?*", lambda route: route.fulfill(body="<h1>Sign in</h1>", content_type="text/html"))
    page.goto(f"{front.address}/clusters/prod/charts")
    expect(page.get_by_text("Couldn't load this chart: A proxy responded instead of zkdash.").first).to_be_visible()
