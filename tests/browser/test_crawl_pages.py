"""Search, comparison and usage in a browser: accessible, usable on a phone, live, and working without JavaScript."""

from __future__ import annotations

from collections.abc import Callable

import pytest
from playwright.sync_api import Page, expect

from tests.support.browser.axe import violations
from tests.support.browser.overflow import fits
from tests.support.browser.pages import CRAWL_PAGES
from tests.support.processes.zkdash_process import ZkDashProcess

OpenPage = Callable[..., Page]


@pytest.mark.parametrize("path", CRAWL_PAGES.values(), ids=CRAWL_PAGES)
def test_crawl_pages_are_accessible_in_both_themes_on_a_phone(site: ZkDashProcess, same_page: Page, path: str) -> None:
    same_page.set_viewport_size({"width": 360, "height": 740})
    same_page.goto(site.url(path))
    if "run" not in path and same_page.locator("#run").count():
        expect(same_page.locator("#run[data-phase=done], #run[data-phase=failed]")).to_be_visible()
    fits(same_page, 360)
    assert violations(same_page, last_look=True) == {}


def test_search_by_keyboard_shows_results_and_a_short_url(site: ZkDashProcess, open_page: OpenPage) -> None:
    page = open_page()
    page.goto(site.url("/search"))
    page.get_by_label("Name", exact=True).fill("logo")
    page.keyboard.press("Enter")
    expect(page).to_have_url(site.url("/search?name=logo"))
    expect(page.get_by_role("link", name="/apps/shop/logo.png")).to_be_visible()
    expect(page.locator("#run")).not_to_have_attribute("data-phase", "running")


@pytest.mark.gate
def test_search_works_without_javascript(site: ZkDashProcess, open_page: OpenPage) -> None:
    page = open_page(java_script_enabled=False)
    page.goto(site.url("/search?cluster=prod&name=logo"))
    expect(page.get_by_role("link", name="/apps/shop/logo.png")).to_be_visible()
