"""Shared links and the wall screen in a real browser."""

from __future__ import annotations

import re
from collections.abc import Callable
from datetime import datetime, timedelta, timezone

import pytest
from playwright.sync_api import Page, expect

from tests.support.browser.axe import violations
from tests.support.browser.keyboard import tab_to
from tests.support.processes.share_links import share as share_by_form
from tests.support.processes.zkdash_process import ZkDashProcess

OpenPage = Callable[..., Page]


def share(site: ZkDashProcess, of: str, **fields: str) -> str:
    """Create a link. Returns its path."""
    return share_by_form(site.port, of, **fields)


def shows_exact_times(page: Page) -> None:
    time = page.locator("main time, header time").locator("visible=true").first
    time.hover()
    expect(page.locator("#tip")).to_have_text(re.compile(r"\d\d:\d\d:\d\d UTC"))
    page.keyboard.press("Escape")
    expect(page.locator("#tip")).to_be_hidden()


def test_shared_view_is_live_and_has_exact_times_but_no_links(site: ZkDashProcess, page: Page) -> None:
    page.goto(site.url(share(site, "/clusters/prod")))
    expect(page.locator("#live")).to_have_attribute("data-state", "live")
    expect(page.get_by_text("What I see")).to_be_visible()
    expect(page.locator("[href]:not(link), form, button")).to_have_count(0)
    shows_exact_times(page)


def test_exact_time_stays_dismissed_until_the_pointer_moves(site: ZkDashProcess, page: Page) -> None:
    page.goto(site.url("/status/house"))
    shows_exact_times(page)

    hovered = page.locator("time:hover")
    hovered.evaluate("time => time.replaceWith(time.cloneNode(true))")  # like a live update
    expect(hovered).to_have_count(1)
    expect(page.locator("#tip")).to_be_hidden()

    page.mouse.move(0, 0)
    page.locator("main time").first.hover()
    expect(page.locator("#tip")).to_be_visible()


def test_the_axis_of_a_shared_view_is_in_the_zone_of_its_times(site: ZkDashProcess, open_page: OpenPage) -> None:
    page = open_page(timezone_id="Asia/Tokyo", locale="en-GB", viewport={"width": 1280, "height": 900})
    for path in ("/timeline?range=6h", share(site, "/timeline?range=6h")):
        page.goto(site.url(path))
        mark = page.locator("text[data-at][data-form=clock]:not(.axis__later)").first
        at_ms, text = mark.evaluate("one => [one.dataset.at, one.textContent]")  # an update may move the axis on
        at = datetime.fromtimestamp(int(at_ms) / 1000, timezone(timedelta(hours=9)))
        assert re.fullmatch(rf"0?{at.hour}:{at:%M}", text)  # some browsers write 9:00, some 09:00


def test_fixed_view_works_without_javascript(site: ZkDashProcess, open_page: OpenPage) -> None:
    page = open_page(java_script_enabled=False)
    page.goto(site.url(share(site, "/timeline", kind="fixed", password="sesame")))
    page.get_by_label("Password").fill("sesame")
    page.get_by_role("button", name="Open").click()
    expect(page.get_by_text("snapshot taken")).to_be_visible()


def test_wall_screen_can_be_read_from_a_distance_and_left_by_keyboard(site: ZkDashProcess, page: Page) -> None:
    page.goto(site.url("/?view=wall"))
    expect(page.locator("#wall-sum")).to_have_text("1 never connected, 1 healthy")
    shows_exact_times(page)
    tab_to(page, "All clusters")
    assert page.evaluate("document.activeElement.href") == site.url("/")
    for width, height in ((1920, 1080), (3840, 2160)):
        page.set_viewport_size({"width": width, "height": height})
        page.wait_for_function("width => innerWidth === width", arg=width)
        sizes = page.locator("#failure-gone .trouble__title, .cell").evaluate_all(
            "all => all.map(one => parseFloat(getComputedStyle(one).fontSize))"
        )
        assert min(sizes) >= width / 1920 * 30
        assert page.evaluate("document.documentElement.scrollHeight") <= height, width


def share_outage(page):
    page.get_by_role("link", name="Share", exact=True).click()
    page.get_by_role("link", name="Share the outage report instead").click()
    expect(page.locator("#share .share__page")).to_contain_text("/timeline/outages/")
    page.get_by_role("button", name="Create link").click()


def test_an_outage_is_shared_from_the_page_of_its_cluster(site: ZkDashProcess, open_page: OpenPage) -> None:
    page = open_page(permissions=["clipboard-read", "clipboard-write"], viewport={"width": 1280, "height": 900})
    page.goto(site.url("/clusters/gone"))
    share_outage(page)
    popup = page.locator("#share")
    expect(popup.get_by_text("Link copied")).to_be_visible()
    expect(popup).to_contain_text("This link only works on this machine.")
    assert violations(page, "#share") == {}
    link = popup.locator("#link").input_value()
    assert page.evaluate("navigator.clipboard.readText()") == link
    page.goto(link)
    expect(page.locator("#shared-title")).to_contain_text("gone: ")


def test_link_is_copied_from_the_dialog_without_https(site, open_page):
    page = open_page(permissions=["clipboard-read", "clipboard-write"], viewport={"width": 1280, "height": 900})
    page.goto(site.url("/clusters/gone"))
    page.evaluate("window.realClipboard = navigator.clipboard; delete Navigator.prototype.clipboard")
    share_outage(page)
    popup = page.locator("#share")
    link = popup.locator("#link").input_value()
    assert popup.locator("#link").bounding_box()["x"] - popup.bounding_box()["x"] >= 8

    page.evaluate("getSelection().empty(); realClipboard.writeText('something else')")
    popup.locator(".copy").click()

    expect(page.locator("#announcer")).to_have_text("Copied")
    assert page.evaluate("realClipboard.readText()") == link


@pytest.mark.gate
def test_shared_znode_shows_no_other_znodes(site: ZkDashProcess, page: Page) -> None:
    page.goto(site.url(share(site, "/clusters/prod/znodes/apps/shop/config")))
    expect(page.locator("#live")).to_have_attribute("data-state", "live")
    expect(page.get_by_role("tree")).to_have_count(0)
    expect(page.locator("#shared")).to_contain_text("/apps/shop/config")
    expect(page.locator("#shared")).to_contain_text("currency")
    for other in ("features", "Download", "motd"):
        expect(page.locator("#shared")).not_to_contain_text(other)


@pytest.mark.parametrize(
    ("path", "field", "text"),
    [
        ("/clusters/prod/znodes", "#path", "apps"),
        ("/clusters/prod/znodes/wide", "#filter", "child-001"),
        ("/clusters/prod/clients?find=1", "[name=find]", "10.0."),
        ("/clusters/prod/changes?operation=set", "[name=path]", "/apps"),
        ("/clusters/prod/changes?operation=set", "[name=from]", "2026-01-01T10:00"),
    ],
)
def test_form_warns_of_a_filter_that_the_link_lacks(
    site: ZkDashProcess, page: Page, path: str, field: str, text: str
) -> None:
    page.goto(site.url(path))
    if field == "[name=from]":
        page.get_by_text("Custom").click()
    page.locator(f"main {field}").fill(text)
    page.get_by_title("Share this view").click()
    expect(page.locator("#unapplied")).to_contain_text(f"The filter “{text}” isn't part of the link.")
    expect(page.locator("[name=of]")).to_have_value(path)


def test_applied_filter_is_shared_without_a_warning(site: ZkDashProcess, page: Page) -> None:
    page.goto(site.url("/clusters/prod/znodes/wide"))
    page.locator("#filter").fill("child-001")
    page.keyboard.press("Enter")
    expect(page.get_by_text("of 1 matching")).to_be_visible()
    page.get_by_title("Share this view").click()
    expect(page.locator("[name=of]")).to_have_value(re.compile("filter=child-001"))
    expect(page.locator("#unapplied")).to_have_count(0)


def test_timeline_filter_is_shared_right_after_typing(site: ZkDashProcess, page: Page) -> None:
    page.goto(site.url("/timeline"))
    page.evaluate("() => { window.setTimeout = () => -1; }")  # the pause after typing never ends
    page.get_by_label("Filter clusters").fill("gone")
    page.get_by_title("Share this view").click()
    expect(page.locator("#matches")).to_contain_text("matches 1 cluster")
    expect(page.locator("#unapplied")).to_have_count(0)
