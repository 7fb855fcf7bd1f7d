"""Links to one page, and snapshots, as their readers see them."""

from __future__ import annotations

import re
import sqlite3
import time
from collections.abc import Callable
from contextlib import closing

import pytest
from playwright.sync_api import Page, expect

from tests.support.browser.axe import violations
from tests.support.browser.overflow import spills
from tests.support.builders.released_snapshots import list_released_snapshots
from tests.support.processes.share_links import share
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.trees import Tree
from zkdash.features.sharing.snapshot_styles import SHARED_STYLESHEETS
from zkdash.features.znodes.whole_values import MAX_VALUE_BYTES

OpenPage = Callable[..., Page]
WEEK_S = 7 * 86_400
LOOK = """() => [...document.querySelectorAll('body, body *')].map(element => {
    const style = getComputedStyle(element);
    return [...style].filter(name => !/^(animation|--)/.test(name)).map(name => style.getPropertyValue(name)).join();
})"""


def change_newest_link(site: ZkDashProcess, column: str, value: object) -> None:
    with closing(sqlite3.connect(site.folder / "zkdash.sqlite")) as database, database:
        database.execute(f"UPDATE shares SET {column} = ? WHERE id = (SELECT max(id) FROM shares)", [value])  # noqa: S608 - the test's own


def list_chart_pages(site: ZkDashProcess) -> list[str]:
    (server,) = site.api("/clusters/prod/ensemble")["servers"]
    return ["/clusters/prod/charts", f"/clusters/prod/servers/{server['name']}"]


@pytest.mark.parametrize("kind", ["live", "fixed"])
def test_charts_are_drawn(site: ZkDashProcess, page: Page, kind: str) -> None:
    for url in list_chart_pages(site):
        page.goto(site.url(url))
        chart = page.locator("#chart-num_alive_connections")
        chart.scroll_into_view_if_needed()
        expect(chart.locator(".chart__note")).to_be_empty()  # there are samples

        page.goto(site.url(share(site.port, url, kind=kind)))
        expect(chart.get_by_role("img", name="From 0 to")).to_be_visible()
        expect(chart.locator(".drawing__line path").last).to_have_attribute("d", re.compile(r"^M\d"))
        expect(page.locator("main")).not_to_contain_text("Loading")
        assert violations(page) == {}
        assert spills(page, 390) == []


def test_old_link_says_that_it_has_no_charts(site: ZkDashProcess, page: Page) -> None:
    for url in list_chart_pages(site):
        link = share(site.port, url)
        change_newest_link(site, "edition", 1)
        page.goto(site.url(link))
        expect(page.get_by_text("This link was created without charts")).to_be_visible()
        expect(page.locator(".chart")).to_have_count(0)


def test_only_new_links_to_a_directory_have_whole_values(shared_dash: ZkDashProcess, tree: Tree, page: Page) -> None:
    site = shared_dash
    tree.make("/topics/orders", b"retention=" + b"7" * 200 + b"\npassword=hunter2\nlast=line")
    tree.make("/topics/huge", b"x" * (MAX_VALUE_BYTES + 1))
    url = f"/clusters/prod/znodes{tree.root}/topics"

    page.goto(site.url(share(site.port, url)))
    page.locator("summary", has_text="retention=").click()
    expect(page.get_by_text("last=line")).to_be_visible()
    expect(page.locator("main")).not_to_contain_text("hunter2")
    expect(page.locator("main")).to_contain_text("the first 16,384 of 16,385 bytes")
    assert violations(page) == {}

    old_link = share(site.port, url)
    change_newest_link(site, "edition", 1)
    old_page = site.get(old_link).text
    assert "retention=777" in old_page
    assert "last=line" not in old_page


@pytest.mark.gate
def test_shared_holder_tab_does_not_wait(shared_dash: ZkDashProcess, tree: Tree, page: Page) -> None:
    tree.make("/lock", ephemeral=True)
    link = share(shared_dash.port, f"/clusters/prod/znodes{tree.root}/lock?tab=holder")

    page.goto(shared_dash.url(link))

    expect(page.get_by_text("Share links don't show a znode's owner")).to_be_visible()
    expect(page.get_by_text("Querying the servers")).to_have_count(0)


@pytest.mark.parametrize("url", ["/", "/clusters/gone", "/alerts"])
def test_durations_of_a_snapshot_are_the_same_a_week_later(site: ZkDashProcess, open_page: OpenPage, url: str) -> None:
    page = open_page(own=True)
    link = site.url(share(site.port, url, kind="fixed"))
    durations = page.locator('main time[data-as="for"]')
    page.goto(link)
    expect(durations.first).not_to_contain_text("UTC")
    at_first = durations.all_text_contents()

    page.clock.install(time=time.time() + WEEK_S)
    page.goto(link)
    page.clock.run_for(5000)
    expect(durations).to_have_text(at_first)


@pytest.mark.parametrize(
    "url", ["/", "/clusters/gone", "/clusters/prod/charts", "/clusters/prod/znodes/apps", "/timeline/outages/1"]
)
def test_stored_styles_look_like_all_styles(site: ZkDashProcess, open_page: OpenPage, url: str) -> None:
    page = open_page(java_script_enabled=False)
    link = site.url(share(site.port, url, kind="fixed"))
    page.goto(link, wait_until="networkidle")
    with_stored_styles = page.evaluate(LOOK)

    imports = "".join(f'@import "/static/0/{name}";' for name in SHARED_STYLESHEETS)
    page.route("**/snapshot.css", lambda route: route.fulfill(body=imports, content_type="text/css"))
    page.goto(link, wait_until="networkidle")
    assert page.evaluate(LOOK) == with_stored_styles


@pytest.mark.parametrize("version", ["0.1.0", "1.0.0", "1.1.0", "1.2.0", "1.3.0", "1.4.0", "1.5.0", "1.6.0", "1.7.0"])
def test_released_snapshots_are_readable_without_current_styles(site: ZkDashProcess, page: Page, version: str) -> None:
    page.route("**/static/**/*.css", lambda route: route.fulfill(body="* { display: none; }", content_type="text/css"))
    content_by_url = {each.address: each.content for each in list_released_snapshots() if each.version == version}
    for url, content in content_by_url.items():
        link = share(site.port, "/", kind="fixed")
        change_newest_link(site, "content", content)
        page.goto(site.url(link))
        expect(page.locator("#shared"), url).to_be_visible()
        expect(page.locator("#shared"), url).to_have_css("display", "grid")
        expect(page.locator("#shared"), url).not_to_contain_text("Loading")
        assert spills(page, 1280) == [], url
