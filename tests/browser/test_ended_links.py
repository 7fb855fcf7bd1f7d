"""Open pages of a link that is revoked."""

from __future__ import annotations

import re
from contextlib import closing

import pytest
from playwright.sync_api import expect

from tests.support.network.http import OUR_FORM, request
from tests.support.processes.share_links import share
from tests.support.processes.zkdash_process import ZkDashProcess
from zkdash.demo import free_port

pytestmark = pytest.mark.browser

LINKS = {
    "page": {"of": "/"},
    "wall": {"of": "/?view=wall"},
    "team": {"of": "/", "kind": "team", "name": "Shop", "clusters": "orders"},
}


@pytest.fixture(scope="module")
def dash(tmp_path_factory):
    config = "[web]\nlisten = 127.0.0.1:0\n"
    process = ZkDashProcess(tmp_path_factory.mktemp("links") / "zkdash", config, f"orders=127.0.0.1:{free_port()}")
    with closing(process.start()):
        yield process


@pytest.fixture
def page(open_page):
    return open_page(own=True)


def revoke_all(dash):
    for action in re.findall(r"/shares/\d+/revoke", request(dash.port, "GET", "/shares").text):
        request(dash.port, "POST", action, headers=OUR_FORM, body=b"")


def open_without_reloads(page, url):
    """Open a page whose reloads lead nowhere, like those that zkdash is still delaying."""
    page.goto(url)
    expect(page.locator("main")).to_contain_text("orders")
    page.route(lambda requested: requested == page.url, lambda route: route.fulfill(status=204))


def expect_closed(page):
    expect(page.locator("body")).to_have_text("Link unavailable", use_inner_text=True)
    expect(page).to_have_title("Link unavailable")


@pytest.mark.gate
def test_back_does_not_restore_a_revoked_page(dash, page):
    page.goto(dash.url(share(dash.port, "/")))
    page.goto(dash.url("/help"))
    revoke_all(dash)

    page.go_back()

    expect(page.get_by_role("heading", name="Link unavailable")).to_be_visible()


def test_snapshot_stays_until_it_is_revoked(dash, page):
    page.clock.install()
    open_without_reloads(page, dash.url(share(dash.port, "/", kind="fixed")))
    with page.expect_response("**/snapshot.css"):
        page.clock.fast_forward(20_000)
    expect(page.locator("main")).to_be_visible()

    revoke_all(dash)
    page.clock.fast_forward(20_000)

    expect_closed(page)


@pytest.mark.parametrize("kind", LINKS)
def test_content_goes_without_waiting_for_the_reload(dash, page, kind):
    open_without_reloads(page, dash.url(share(dash.port, **LINKS[kind])))
    expect(page.locator("#live")).to_have_attribute("data-state", "live")
    if kind == "team":
        page.keyboard.press("Control+k")
        page.keyboard.type("ord")  # typed text prevents other reloads
        assert page.evaluate("document.activeElement.value") == "ord"

    revoke_all(dash)

    expect_closed(page)


@pytest.mark.parametrize("kind", LINKS)
def test_page_that_was_cut_off_closes_when_it_gets_through(dash, page, kind):
    updates = re.compile(r"/live(\?|$)")
    page.route_web_socket(updates, lambda _socket: None)
    page.route(updates, lambda route: route.abort())
    open_without_reloads(page, dash.url(share(dash.port, **LINKS[kind])))
    with page.expect_event("requestfailed", lambda failed: bool(updates.search(failed.url))):
        revoke_all(dash)

    page.unroute(updates)

    expect_closed(page)
