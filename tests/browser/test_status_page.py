"""A status page in a browser: the details of its days, and a proxy that fails."""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta

import pytest
from playwright.sync_api import Page, expect

from tests.browser.conftest import OpenPage
from tests.support.processes.zkdash_process import ZkDashProcess

REFRESH_MS = 30_000


def name_day(days_ago: int) -> str:
    day = datetime.now(UTC) - timedelta(days=days_ago)
    return f"{day:%b} {day.day}"


def test_pointer_shows_the_details_of_a_day(site: ZkDashProcess, page: Page) -> None:
    page.goto(site.url("/status/house"))
    bars = page.get_by_role("group", name="Daily uptime of Production")

    bars.hover(position={"x": 15, "y": 15})
    expect(page.locator("#day-tip")).to_be_visible()
    expect(page.locator("#day-tip")).to_have_text(f"{name_day(88)}: Not monitored")

    page.get_by_role("heading", name="Past incidents").hover()
    expect(page.locator("#day-tip")).to_be_hidden()


@pytest.mark.gate
def test_keyboard_and_screen_readers_reach_the_days(site: ZkDashProcess, page: Page) -> None:
    page.goto(site.url("/status/house"))
    bars = page.get_by_role("group", name="Daily uptime of Production")
    expect(bars.get_by_role("img").first).to_have_accessible_name(re.compile(f"{name_day(89)} to .+: Not monitored"))

    bars.focus()
    expect(page.locator("#day-tip")).to_contain_text(f"{name_day(0)}:")
    page.keyboard.press("ArrowLeft")
    page.keyboard.press("ArrowLeft")
    expect(page.locator("#day-announcement")).to_have_text(f"{name_day(2)}: Not monitored")

    page.keyboard.press("Escape")
    expect(page.locator("#day-tip")).to_be_hidden()


def test_phone_shows_30_days(site: ZkDashProcess, open_page: OpenPage) -> None:
    page = open_page(viewport={"width": 390, "height": 800})
    page.goto(site.url("/status/house"))
    expect(page.get_by_text("30 days ago")).to_be_visible()

    page.get_by_role("group", name="Daily uptime of Production").press("Home")

    expect(page.locator("#day-tip")).to_have_text(f"{name_day(29)}: Not monitored")


def test_page_keeps_its_content_after_a_502_and_recovers(site: ZkDashProcess, open_page: OpenPage) -> None:
    page = open_page(own=True)
    page.clock.install()
    page.goto(site.url("/status/house"))
    headline = page.locator("#headline")
    expect(headline).to_have_text("Partial outage")

    page.route("**/status/house", lambda route: route.fulfill(status=502, content_type="text/html", body="Bad Gateway"))
    page.clock.fast_forward(REFRESH_MS)
    expect(page.locator("#outdated")).to_contain_text("This page may be out of date.")
    expect(headline).to_have_text("Partial outage")

    headline.evaluate("headline => headline.textContent = 'Not refreshed'")
    page.unroute_all()
    page.clock.fast_forward(REFRESH_MS)
    expect(headline).to_have_text("Partial outage")
    expect(page.locator("#outdated")).to_be_empty()


def test_page_refreshes_again_after_an_error_of_zkdash(site: ZkDashProcess, open_page: OpenPage) -> None:
    page = open_page(own=True)
    page.clock.install()
    page.goto(site.url("/status/house"))

    page.route("**/status/house", lambda route: route.continue_(url=site.url("/status/none")))
    page.clock.fast_forward(REFRESH_MS)
    expect(page.get_by_role("main")).to_contain_text("Status page not found")

    page.unroute_all()
    page.clock.fast_forward(REFRESH_MS)
    expect(page.locator("#headline")).to_have_text("Partial outage")


def test_page_says_that_it_is_out_of_date_while_zkdash_hangs(site: ZkDashProcess, open_page: OpenPage) -> None:
    page = open_page(own=True)
    page.clock.install()
    page.goto(site.url("/status/house"))
    page.route("**/status/house", lambda _route: None)

    with page.expect_request("**/status/house"):
        page.clock.run_for(30_000)
    page.clock.run_for(15_000)

    expect(page.locator("#outdated")).to_contain_text("may be out of date")
