"""Navigation: the "Go to" box and keyboard shortcuts, also without JavaScript."""

from __future__ import annotations

import re
from collections.abc import Callable

import pytest
from playwright.sync_api import Page, Route, expect

from tests.support.browser.axe import violations
from tests.support.browser.keyboard import keys
from tests.support.processes.zkdash_process import ZkDashProcess

OpenPage = Callable[..., Page]


def test_search_box_works_before_the_page_has_loaded(site: ZkDashProcess, page: Page) -> None:
    held: list[Route] = []
    page.route("**/timeline/axis.js", held.append)  # the last script: the page waits for it
    page.goto(site.url("/timeline"), wait_until="commit")
    box = page.locator("#go")
    while not box.is_visible():
        page.keyboard.press("Control+k")
    expect(page.locator("#go-hits")).to_contain_text("never connected")
    assert [page.evaluate("document.readyState"), len(held)] == ["interactive", 1]
    held[0].continue_()


def test_search_box_finds_a_cluster_and_its_znodes_by_a_few_letters(site: ZkDashProcess, page: Page) -> None:
    page.goto(site.url("/timeline"))
    page.keyboard.press("Control+k")
    expect(page.locator("#go")).to_be_visible()
    expect(page.locator("#go-hits")).to_contain_text("never connected")
    page.keyboard.type("produ /apps/shop/config")
    expect(page.locator("#go-hits .goal").first).to_have_attribute("href", "/clusters/prod/znodes/apps/shop/config")
    page.locator("#go-q").fill("prod")
    page.keyboard.press("Enter")  # before there are results
    expect(page).to_have_url(site.url("/clusters/prod"))
    page.go_back()
    expect(page).to_have_url(site.url("/timeline"))
    page.go_forward()
    expect(page.get_by_role("heading", level=1)).to_have_text("Production")


def test_go_box_completes_paths_and_arrows_select_results(site: ZkDashProcess, page: Page) -> None:
    page.goto(site.url("/clusters/prod"))
    keys(page, "/")
    page.keyboard.type("/apps/shop/co")
    expect(page.locator('#go-hits > [data-q="/apps/shop/co"]')).to_be_visible()  # not those of "/apps/shop/c"
    expect(page.locator("#go-hits .goal").first).to_contain_text("/apps/shop/config")
    expect(page.locator("#go-said")).to_have_text(re.compile(r"\d+ found"))
    page.keyboard.press("ArrowDown")
    expect(page.locator("#go-hits .goal").first).to_be_focused()
    page.keyboard.press("ArrowUp")
    expect(page.locator("#go-q")).to_be_focused()
    page.keyboard.press("Enter")
    expect(page).to_have_url(site.url("/clusters/prod/znodes/apps/shop/config"))


def type_ahead_of_the_results(site: ZkDashProcess, page: Page, text: str) -> list[Route]:
    """Open the Go box, search for "gone", and then for the text. Returns that request, which waits."""
    page.goto(site.url("/timeline"))
    page.keyboard.press("Control+k")
    page.locator("#go-q").fill("gone")
    expect(page.locator('#go-hits > [data-q="gone"]')).to_be_visible()

    held: list[Route] = []
    page.route("**/go?*", held.append, times=1)
    page.locator("#go-q").fill(text)
    site.wait_for(lambda: page.title() and held, 0, "the request")
    return held


def test_arrow_and_enter_open_no_result_of_the_previous_query(site: ZkDashProcess, page: Page) -> None:
    (request,) = type_ahead_of_the_results(site, page, "prod")
    page.keyboard.press("ArrowDown")
    page.keyboard.press("Enter")
    request.continue_()
    expect(page).to_have_url(site.url("/clusters/prod"))


@pytest.mark.gate
def test_early_arrow_selects_the_first_result_when_it_arrives(site: ZkDashProcess, page: Page) -> None:
    (request,) = type_ahead_of_the_results(site, page, "prod")
    page.keyboard.press("ArrowDown")
    request.continue_()
    expect(page.locator('#go-hits > [data-q="prod"] .goal').first).to_be_focused()


@pytest.mark.parametrize("next_keys", [("Escape", "Control+k"), ("u",)], ids=["reopened", "typed on"])
def test_early_enter_does_not_open_a_result_of_the_next_query(
    site: ZkDashProcess, page: Page, next_keys: tuple[str, ...]
) -> None:
    type_ahead_of_the_results(site, page, "prod")
    for key in ("Enter", *next_keys):
        page.keyboard.press(key)

    expect(page.locator('#go-hits > [data-q^="prod"]')).to_be_visible()
    page.keyboard.press("ArrowDown")
    expect(page.locator("#go-hits .goal").first).to_be_focused()
    assert page.url == site.url("/timeline")


def test_switcher_searches_for_the_same_text_as_the_go_box_before(site: ZkDashProcess, page: Page) -> None:
    page.goto(site.url("/clusters/prod"))
    for opener in ("[data-go]", "[data-switch]"):
        page.locator(opener).click()
        expect(page.locator('#go-hits > [data-q=""]')).to_be_visible()
        page.keyboard.press("g")
        expect(page.locator('#go-hits > [data-q="g"]')).to_be_visible()
        page.keyboard.press("Escape")


def test_shortcuts_can_be_listed_and_switched_off(site: ZkDashProcess, page: Page) -> None:
    page.goto(site.url("/"))
    keys(page, "?")
    expect(page.locator("#keys")).to_be_visible()
    expect(page.locator("#keys")).to_contain_text("Timeline")
    assert violations(page, "#keys") == {}
    page.get_by_label("Use single-key shortcuts").uncheck()
    page.keyboard.press("Escape")
    keys(page, "gt")
    keys(page, "j")
    assert page.url == site.url("/")
    page.keyboard.press("Control+k")
    page.keyboard.type("/apps/shop/co")
    expect(page.locator("#go-hits")).to_contain_text("/apps/shop/config")
    assert violations(page, "#go") == {}


def test_text_field_ignores_shortcuts_and_go_box_reports_no_matches(site: ZkDashProcess, page: Page) -> None:
    page.goto(site.url("/search"))
    page.get_by_label("Name", exact=True).first.focus()
    page.keyboard.type("gt?/j")
    expect(page.get_by_label("Name", exact=True).first).to_have_value("gt?/j")
    expect(page.locator("dialog[open]")).to_have_count(0)
    page.keyboard.press("Escape")
    keys(page, "/")
    page.keyboard.type("/no/such/path")
    expect(page.locator("#go-hits")).to_contain_text("/no/such/path not found in Production.")
    expect(page.locator("#go-hits").get_by_role("link", name="Search znode names for “path”")).to_be_visible()
    page.keyboard.press("ControlOrMeta+a")
    page.keyboard.type("/nowhere/ /")
    expect(page.locator("#go-said")).to_have_text("No matches")
    page.keyboard.press("Escape")
    expect(page.locator("#go")).to_be_hidden()
    assert page.url == site.url("/search")


def test_go_box_is_a_page_without_javascript(site: ZkDashProcess, open_page: OpenPage) -> None:
    page = open_page(java_script_enabled=False)
    page.goto(site.url("/clusters/prod"))
    page.get_by_role("link", name="Go to…").click()
    page.get_by_role("main").get_by_label("Cluster, server, path").fill("/apps/shop/c")
    page.get_by_role("main").get_by_role("button", name="Search").click()
    page.get_by_role("main").get_by_role("link", name="/apps/shop/config").click()
    expect(page).to_have_url(site.url("/clusters/prod/znodes/apps/shop/config"))
    page.get_by_role("button", name="Help").click()
    page.get_by_role("link", name="Glossary").click()
    expect(page.locator("#zxid")).to_contain_text("epoch")


def test_time_fields_are_in_the_readers_zone_and_urls_in_utc(site: ZkDashProcess, open_page: OpenPage) -> None:
    page = open_page(timezone_id="Asia/Tokyo", viewport={"width": 1280, "height": 900})
    page.goto(site.url("/timeline?range=own&from=2026-11-03T12:00&to=2026-11-03T23:30:10"))
    custom = page.get_by_text("Custom", exact=True)
    custom.click()
    start, end = page.get_by_label("From"), page.get_by_label("To", exact=True)
    expect(start).to_have_value("2026-11-03T21:00")
    expect(end).to_have_value("2026-11-04T08:30:10")
    start.fill("2026-11-03T22:00")
    start.press("Enter")
    expect(page).to_have_url(re.compile("from=2026-11-03T13%3A00&to=2026-11-03T23%3A30%3A10"))
    expect(start).to_have_value("2026-11-03T22:00")
    page.wait_for_load_state()  # the switch needs the last script
    custom.click()
    page.get_by_role("button", name="Settings").click()
    page.locator("#zone").get_by_text("UTC", exact=True).click()
    expect(start).to_have_value("2026-11-03T13:00")
    expect(page.locator("#own")).to_contain_text("UTC")
    page.locator("#zone").get_by_text("Local", exact=True).click()
    expect(start).to_have_value("2026-11-03T22:00")
    expect(page.locator("#own").get_by_text("UTC", exact=True)).to_be_hidden()


def test_times_can_be_shown_in_utc_and_exactly_on_focus(site: ZkDashProcess, open_page: OpenPage) -> None:
    page = open_page(timezone_id="Asia/Tokyo", viewport={"width": 1280, "height": 900})
    page.goto(site.url("/timeline/events/1"))
    at = page.locator("#event dd time").first
    own = at.inner_text()
    page.get_by_role("button", name="Settings").click()
    page.locator("#zone").get_by_text("UTC", exact=True).click()
    assert at.inner_text() != own
    assert at.inner_text().endswith("UTC")
    page.reload()
    assert page.locator("#event dd time").first.inner_text().endswith("UTC")
    page.goto(site.url("/timeline"))
    keys(page, "j")
    expect(page.locator("#tip")).to_have_text(re.compile(r"GMT\+9 · \d{4}-\d\d-\d\d \d\d:\d\d:\d\d UTC"))
    page.keyboard.press("Escape")
    expect(page.locator("#tip")).to_be_hidden()
    page.goto(site.url("/clusters/prod/znodes/apps"))
    page.get_by_role("navigation", name="Znode details").get_by_role("link", name="Stat").click()
    page.wait_for_url("**/apps?tab=stat")
    page.go_back()
    expect(page.locator("[aria-current=true]")).to_contain_text("Children")
    page.locator("main time").first.hover()  # the restored page hasn't shown a tooltip yet
    expect(page.locator("#tip")).to_have_text(re.compile(r"\d\d:\d\d:\d\d UTC"))
