"""A znode's data in a browser: find, copy, links to lines."""

from __future__ import annotations

import re

import pytest
from playwright.sync_api import Page, expect

from tests.browser.conftest import OpenPage
from tests.support.processes.zkdash_process import ZkDashProcess

JSON = "/clusters/prod/znodes/clusterprops.json"


def test_url_contains_what_is_selected_in_the_data(site: ZkDashProcess, page: Page) -> None:
    """A line, whether lines are wrapped, and the text to find."""
    page.goto(site.url(JSON))
    page.locator("#L2 .line__no").click()
    expect(page.locator(".line:target")).to_have_id("L2")
    expect(page).to_have_url(re.compile(f"{JSON}#L2$"))
    menu = page.get_by_role("button", name="More actions")
    menu.click()
    page.get_by_role("link", name="Don't wrap lines").click()
    expect(page.locator("#value")).not_to_have_class(re.compile("lines--wrap"))
    menu.click()
    expect(page.get_by_role("link", name="Wrap lines", exact=True)).to_be_visible()
    expect(page).to_have_url(re.compile("wrap=no$"))
    expect(page.locator("form[data-htmx-powered] #find")).to_be_visible()  # until then, the form loads a new page
    page.evaluate("window.neverReloaded = true")
    page.get_by_role("searchbox", name="Find in data").fill("URLscheme")
    page.keyboard.press("Enter")
    expect(page.locator(".found--current")).to_have_text("urlScheme")
    expect(page.locator(".found--current")).to_be_in_viewport()
    expect(page).to_have_url(re.compile("find=URLscheme"))
    assert page.evaluate("window.neverReloaded")


def test_copy_button_copies_all_of_the_data(site: ZkDashProcess, open_page: OpenPage) -> None:
    page = open_page(permissions=["clipboard-read", "clipboard-write"])
    page.goto(site.url(f"{JSON}?view=hex"))
    button = page.get_by_role("button", name="Copy", exact=True)
    page.evaluate("window.setTimeout = () => 0")  # so that the confirmation stays
    button.click()
    expect(button).to_have_attribute("data-local", "copied")
    assert page.evaluate("navigator.clipboard.readText()").startswith("00000000  7b")


@pytest.mark.gate
def test_second_copy_is_confirmed_as_long_as_the_first(site: ZkDashProcess, open_page: OpenPage) -> None:
    page = open_page(own=True, permissions=["clipboard-write"])
    page.clock.install(time="2026-11-03T11:00Z")
    page.clock.pause_at("2026-11-03T12:00Z")
    page.goto(site.url(JSON))
    button = page.get_by_role("button", name="Copy", exact=True)
    announcer = page.locator("#announcer")
    for _ in range(2):
        announcer.evaluate("announcer => announcer.replaceChildren()")
        button.click()
        expect(announcer).to_have_text("Copied")
        page.clock.run_for(1000)
        expect(button).to_have_attribute("data-local", "copied")

    page.clock.run_for(500)
    expect(button).not_to_have_attribute("data-local", "copied")
