"""The overview of many clusters: filtering, groups, pinned clusters, and its layout on a phone."""

from __future__ import annotations

import re
from collections.abc import Iterator

import pytest
from playwright.sync_api import Page, expect

from tests.browser.conftest import OpenPage
from tests.support.browser.axe import violations
from tests.support.browser.live_pages import STOP_CLOCKS
from tests.support.browser.overflow import fits
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.timeouts import LONG_SESSION_S
from tests.support.servers.zookeeper import ZooKeeperServer
from zkdash.demo import free_port

TEAMS, STAGES = ("ads", "maps", "search", "video"), ("prod", "qa", "test", "dev")
BARS = """() => [...document.querySelectorAll('body *')].filter(one => ['sticky', 'fixed'].includes(
    getComputedStyle(one).position) && one.checkVisibility() && !one.matches('.skip')).reduce(
    (sum, one) => sum + one.getBoundingClientRect().height, 0)"""


@pytest.fixture(scope="module")
def many(zookeeper: ZooKeeperServer, tmp_path_factory: pytest.TempPathFactory) -> Iterator[ZkDashProcess]:
    """A zkdash that watches 16 clusters, one of which doesn't exist. No slow probe gives the others a row above it."""
    sections = [f"[zookeeper:{team}-{stage}]\nservers = {zookeeper.address}\n" for team in TEAMS for stage in STAGES]
    sections[0] = f"[zookeeper:ads-prod]\nservers = 127.0.0.1:{free_port()}\nsession_timeout = 1s\n"
    config = f"[zookeeper]\nsession_timeout = {LONG_SESSION_S}s\nprobe = no\napp = off\n" + "".join(sections)
    process = ZkDashProcess(tmp_path_factory.mktemp("many"), config).start()
    try:
        process.wait_cause("ads-prod", "never-connected", 10)
        process.wait_state("video-dev", "CONNECTED", 10)
        yield process
    finally:
        process.close()


def test_typing_filters_immediately_and_updates_the_url(many: ZkDashProcess, page: Page) -> None:
    page.goto(many.url("/"))
    expect(page.locator("#failure-ads-prod h2")).to_contain_text("Never connected")
    page.keyboard.press("/")
    page.keyboard.type("maps q")
    expect(page.locator(".fleet__row:visible")).to_have_count(1)
    expect(page.locator("#failure-ads-prod")).to_be_hidden()
    expect(page).to_have_url(re.compile(r"\?q=maps\+q$"))
    page.locator("#fleet thead").get_by_role("link", name="Servers").click()
    expect(page).to_have_url(re.compile(r"\?sort=-servers&q=maps\+q$"))
    page.reload()
    expect(page.locator(".fleet__row:visible")).to_have_count(1)
    page.get_by_role("searchbox").fill("")
    expect(page.locator(".fleet__row:visible")).to_have_count(16)
    page.get_by_text("Never connected 1").click()
    expect(page.locator(".fleet__row:visible")).to_have_count(1)
    expect(page.locator("#failure-ads-prod")).to_be_visible()
    expect(page).to_have_url(re.compile(r"&state=lost$"))


def test_groups_and_pins_are_remembered(many: ZkDashProcess, page: Page) -> None:
    page.goto(many.url("/"))
    page.get_by_label("Group by").select_option(label="prod, qa, test…")
    expect(page.locator(".fleet__group")).to_have_text(["dev", "prod", "qa", "test"])
    page.goto(many.url("/clusters/maps-qa"))
    page.goto(many.url("/"))
    expect(page.locator(".fleet__group").first).to_have_text("dev")
    page.get_by_role("button", name="Pin or unpin maps-qa").click()
    expect(page.locator('[data-own="pinned"] #own-maps-qa')).to_be_visible()


def test_it_is_accessible_and_fits_every_width(many: ZkDashProcess, page: Page) -> None:
    page.goto(many.url("/"))
    assert violations(page) == {}
    for width in (320, 390, 1024, 1280, 1440):
        page.set_viewport_size({"width": width, "height": 900})
        fits(page, width)


@pytest.mark.gate
def test_a_phone_shows_the_problem_below_one_bar(many: ZkDashProcess, open_page: OpenPage) -> None:
    page = open_page(viewport={"width": 390, "height": 844}, has_touch=True, is_mobile=True)
    page.goto(many.url("/"))
    page.evaluate(STOP_CLOCKS)
    expect(page.locator("#live")).to_have_attribute("data-state", "live")  # otherwise, the bar may have a second line
    assert page.evaluate(BARS) < 70
    expect(page.locator("#failure-ads-prod")).to_be_in_viewport()
