"""In a browser, signed in: every keyboard shortcut on every page, saved views, and pages without JavaScript."""

from __future__ import annotations

import re
from collections.abc import Iterator

import pytest
from kazoo.client import KazooClient
from playwright.sync_api import Page, expect

from tests.support.browser.keyboard import keys, step_to, tab_to
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.trees import Tree
from tests.support.website.routes import ROUTES as ROUTES  # its import fills the menus
from tests.support.website.signed import PASSWORD, ada_is_admin
from zkdash.demo import free_port
from zkdash.web.core.menus import Menu, list_cluster_pages, list_items
from zkdash.znodes.stat import hex_id

LINKS_OPENED_BY = """typed => {
    const opened = [];
    const record = event => {
        event.preventDefault();
        opened.push(event.target.closest('a').getAttribute('href'));
    };
    const now = performance.now();
    performance.now = () => now; // the second key of a shortcut is never too late
    document.addEventListener('click', record);
    for (const key of typed) {
        document.activeElement.dispatchEvent(new KeyboardEvent('keydown', { key, bubbles: true, cancelable: true }));
    }
    document.removeEventListener('click', record);
    delete performance.now;
    return opened;
}"""
"""Sends keys to the element that has the focus, and returns the links that they would have opened."""
AFTER_AUTOFOCUS = "() => new Promise(drawn => requestAnimationFrame(drawn))"
"""A field with `autofocus` gets the focus with the next frame, which may come after the load event."""
WALL = "/?view=wall"
"""The only page without shortcuts."""


@pytest.fixture(scope="module")
def site(tree_of_file: Tree, tmp_path_factory: pytest.TempPathFactory) -> Iterator[ZkDashProcess]:
    """A zkdash with two clusters, where ada is an admin."""
    folder = tmp_path_factory.mktemp("site")
    config = f"""\
{ada_is_admin(folder)}
[zookeeper]
admin = off
[zookeeper:prod]
z_path = zookeeper://{tree_of_file.address}
[zookeeper:gone]
servers = 127.0.0.1:{free_port()}
"""
    process = ZkDashProcess(folder / "zkdash", config).start()
    yield process
    process.close()


@pytest.fixture
def ada(site: ZkDashProcess, same_page: Page) -> Page:
    """The page on which ada is signed in."""
    if not same_page.context.cookies():
        same_page.goto(site.url("/sign-in"))
        same_page.locator("#user").fill("ada")
        same_page.locator("#password").fill(PASSWORD)
        same_page.keyboard.press("Enter")
        expect(same_page).to_have_url(site.url("/"))
    return same_page


def test_every_shortcut_works_on_every_page(site: ZkDashProcess, ada: Page) -> None:
    """Each page is opened by its shortcut on the page before it."""
    places = list_items(Menu.MAIN, Menu.OTHERS, Menu.SIGNED_IN, Menu.ADMINS)
    general = {place.shortcut: place.href for place in places if " " in place.shortcut}
    own = {place.shortcut: place.href for place in list_cluster_pages("prod")}
    neighbours = {"]": "/clusters/gone", "[": "/clusters/gone"}
    with_range = {"c c": "/clusters/prod/charts?range=1h", "c t": "/timeline?cluster=prod&view=outages&range=1h"}
    opened = own | {shortcut: href for shortcut, href in general.items() if href != WALL}
    opened["c t"] = with_range["c t"]  # it's opened from the charts
    ada.goto(site.url("/clusters/prod"))
    for shortcut, href in opened.items():
        keys(ada, shortcut.replace(" ", ""))
        expect(ada).to_have_url(site.url(href))
        ada.wait_for_load_state()
        ada.evaluate(AFTER_AUTOFOCUS)
        ada.keyboard.press("Escape")  # leaves the field that has the focus on some pages
        expected = general | own | neighbours if href.startswith("/clusters/") else general
        if href == own["c c"]:  # these two keep the time range
            expected |= with_range
        assert ada.evaluate(LINKS_OPENED_BY, "".join(expected).replace(" ", "")) == [*expected.values()], href
    *_, one, two, three, _ = opened.values()
    for href in (three, two, one):
        ada.go_back()
        expect(ada).to_have_url(site.url(href))
    ada.go_forward()
    expect(ada).to_have_url(site.url(two))
    keys(ada, "gb")
    expect(ada).to_have_url(site.url(WALL))
    tab_to(ada, "All clusters")
    ada.keyboard.press("Enter")
    expect(ada).to_have_url(site.url("/"))


def test_a_view_is_saved_and_opened(site: ZkDashProcess, ada: Page) -> None:
    ada.goto(site.url("/timeline?range=24h"))
    ada.keyboard.press("Control+k")
    ada.keyboard.type("save this")
    ada.keyboard.press("Enter")
    expect(ada).to_have_url(re.compile("/views"))
    tab_to(ada, "Name")
    ada.keyboard.type("A day")
    ada.keyboard.press("Enter")
    expect(ada.locator("#done")).to_have_text("View saved.")
    step_to(ada, ".views__one a")
    ada.keyboard.press("Enter")
    expect(ada).to_have_url(site.url("/timeline?range=24h"))


def test_metrics_are_filtered_and_holders_found_without_javascript(
    site: ZkDashProcess, ada: Page, tree_of_file: Tree, root_client: KazooClient
) -> None:
    held = tree_of_file.make("/held", ephemeral=True)
    ada.goto(site.url(f"/clusters/prod/servers/{tree_of_file.server.address}#metrics"))
    other = ada.locator("#metrics").get_by_text("znode_count", exact=True)
    expect(other).to_be_visible()  # zkdash has queried the server
    session = ada.context.new_cdp_session(ada)
    session.send("Emulation.setScriptExecutionDisabled", {"value": True})
    ada.goto(ada.url.removesuffix("#metrics"))
    ada.locator("#server-metrics > summary").click()
    ada.get_by_role("searchbox", name="Filter metrics").fill("latency")
    ada.get_by_role("button", name="Apply").click()
    expect(ada).to_have_url(re.compile("q=latency"))
    expect(other).to_have_count(0)
    ada.goto(site.url(f"/clusters/prod/znodes{held}?tab=holder"))
    ada.get_by_role("link", name="Look up the owner").click()
    expect(ada.locator("#holder")).to_contain_text(hex_id(root_client.client_id[0]))
    ada.get_by_role("link", name="List watchers").click()
    expect(ada.locator("#watchers")).to_contain_text("Watchers")
    session.detach()  # enables JavaScript again
