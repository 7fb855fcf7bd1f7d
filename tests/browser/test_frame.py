"""The frame around every page: the rail, a cluster's tabs, its switcher and its menu."""

from __future__ import annotations

from collections.abc import Callable
from datetime import UTC, datetime, timedelta

import pytest
from playwright.sync_api import Locator, Page, expect

from tests.browser.conftest import MakeProcess
from tests.support.browser.axe import violations
from tests.support.browser.keyboard import keys
from tests.support.browser.live_pages import STOP_CLOCKS
from tests.support.browser.overflow import spills
from tests.support.processes.zkdash_process import ZkDashProcess
from zkdash.demo import free_port

OpenPage = Callable[..., Page]
TABS = ["Summary", "Znodes", "Applications", "Clients", "Charts", "Timeline"]
THUMB_PX = 44
HEIGHT_OF_BARS = """() => [...document.querySelectorAll('body *')].filter(one => ['sticky', 'fixed'].includes(
    getComputedStyle(one).position) && one.checkVisibility() && !one.matches('.skip')).reduce(
    (sum, one) => sum + one.getBoundingClientRect().height, 0)"""


def boxes_of(links: Locator) -> list[dict[str, float]]:
    return links.evaluate_all("links => links.map(link => link.getBoundingClientRect().toJSON())")


def test_switcher_keeps_the_tab_and_the_path(site: ZkDashProcess, page: Page) -> None:
    page.goto(site.url("/clusters/prod/znodes/apps"))
    page.locator("#tree").get_by_role("link", name="shop", exact=True).click()
    expect(page).to_have_url(site.url("/clusters/prod/znodes/apps/shop"))
    page.get_by_role("heading", level=1).get_by_role("link").click()
    expect(page.locator("#go-hits .goal")).to_have_count(2)
    page.keyboard.press("Escape")

    page.keyboard.press("Control+k")
    expect(page.locator("#go-hits")).to_contain_text("Pages")
    page.keyboard.press("Escape")

    page.get_by_role("heading", level=1).get_by_role("link").click()
    page.keyboard.type("gon")
    page.keyboard.press("Enter")
    expect(page).to_have_url(site.url("/clusters/gone/znodes/apps/shop"))


def test_six_tabs_and_a_menu_lead_to_the_pages_of_a_cluster(site: ZkDashProcess, page: Page) -> None:
    page.goto(site.url("/clusters/prod"))
    tabs = page.get_by_role("navigation", name="Pages of prod")
    expect(tabs.get_by_role("link")).to_have_text(TABS)
    tabs.get_by_role("link", name="Clients").click()
    page.get_by_role("navigation", name="Subpages").get_by_role("link", name="Expired sessions").click()
    expect(page).to_have_url(site.url("/clusters/prod/losses"))
    expect(tabs.locator("[aria-current]")).to_have_text("Clients")

    for above in ("/clusters/prod/clients", "/clusters/prod"):
        keys(page, "u")
        expect(page).to_have_url(site.url(above))

    page.wait_for_load_state()  # a script opens the dialog
    page.get_by_role("button", name="Maintenance").click()
    expect(page.locator("#maintenance").get_by_role("link")).to_contain_text(
        ["Plan maintenance…", "Silence alerts only…", "Rolling restart"]
    )
    assert violations(page, "#maintenance") == {}
    page.get_by_role("link", name="Silence alerts only").click()
    expect(page.get_by_role("dialog", name="Silence alerts in Production")).to_be_visible()
    assert violations(page, "#silence-now") == {}


def test_maintenance_is_planned_and_moved_from_the_menu_in_local_time(zkdash: MakeProcess, page: Page) -> None:
    dash = zkdash(config=f"[zookeeper:prod]\nservers = 127.0.0.1:{free_port()}\nprobe = no\n").start()
    page.context.new_cdp_session(page).send("Emulation.setTimezoneOverride", {"timezoneId": "Asia/Tokyo"})
    page.goto(dash.url("/clusters/prod/charts"))
    page.get_by_role("button", name="Maintenance").click()
    expect(page.locator("#maintenance").get_by_role("button")).to_have_count(0)
    page.get_by_role("link", name="Plan maintenance").click()
    expect(page.get_by_label("Time zone").first).to_have_value("Asia/Tokyo")
    day = f"{datetime.now(UTC) + timedelta(days=2):%Y-%m-%d}"
    page.get_by_label("Start", exact=True).fill(f"{day}T10:00")
    page.get_by_label("End", exact=True).fill(f"{day}T11:30")
    page.locator("#field-reason").fill("New kernel")
    expect(page.get_by_text("Silences 1 cluster for 1 h 30 min")).to_be_visible()
    page.get_by_role("button", name="Plan maintenance").click()
    expect(page.locator("#done")).to_contain_text("aintenance")

    page.goto(dash.url("/clusters/prod"))
    page.get_by_role("button", name="Maintenance").click()
    page.get_by_role("link", name="Edit upcoming maintenance").click()
    expect(page.get_by_label("Start", exact=True)).to_have_value(f"{day}T10:00")
    page.get_by_label("End", exact=True).fill(f"{day}T12:00")
    page.get_by_role("button", name="Save changes").click()
    expect(page.locator("#done")).to_contain_text("aintenance")

    (silence,) = dash.api("/silences")["silences"]
    assert (silence["matchers"]["clusters"], silence["maintenance"]) == (["prod"], True)
    assert (silence["starts_at"][:16], silence["ends_at"][:16]) == (f"{day}T01:00", f"{day}T03:00")


@pytest.mark.gate
def test_typed_filter_applies_when_the_focus_leaves_its_form(site: ZkDashProcess, page: Page) -> None:
    page.goto(site.url("/clusters/prod/changes?operation=set"))  # without recording, only a filtered page has filters
    expect(page.locator("#live")).to_have_attribute("data-state", "live")
    expect(page.get_by_role("button", name="Apply", exact=True)).to_have_count(0)
    page.locator("#filters [name=path]").fill("/apps")
    page.get_by_role("main").focus()
    expect(page).to_have_url(site.url("/clusters/prod/changes?path=%2Fapps&operation=set"))


def test_phone_has_one_bar_one_row_of_tabs_and_a_drawer(site: ZkDashProcess, open_page: OpenPage) -> None:
    page = open_page(viewport={"width": 390, "height": 780}, has_touch=True, is_mobile=True, reduced_motion="reduce")
    page.goto(site.url("/clusters/prod"))
    page.evaluate(STOP_CLOCKS)
    expect(page.locator("#live")).to_have_attribute("data-state", "live")
    expect(page.locator("#live")).to_be_visible()
    assert page.evaluate(HEIGHT_OF_BARS) < 70
    tabs = page.get_by_role("navigation", name="Pages of prod").get_by_role("link")
    for width in (390, 360, 320):
        assert spills(page, width) == [], width
        boxes = boxes_of(tabs)
        assert len(boxes) == len(TABS), width
        assert min(box["height"] for box in boxes) >= THUMB_PX, width
        assert len({box["y"] for box in boxes}) == 1, width

    main_pages = page.get_by_role("navigation", name="Main").get_by_role("link")
    expect(main_pages).to_have_count(0)
    page.get_by_role("button", name="Menu").click()
    expect(main_pages).to_have_count(7)
    assert min(box["height"] for box in boxes_of(main_pages)) >= THUMB_PX
    assert violations(page, "#drawer") == {}
    page.get_by_role("button", name="Help").click()
    page.get_by_role("link", name="Manual").click()
    expect(page).to_have_url(site.url("/help"))
