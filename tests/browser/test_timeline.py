"""The timeline's scripts: selecting, filtering, zooming, and the way back."""

from __future__ import annotations

import asyncio
import re
from concurrent.futures import ThreadPoolExecutor

import pytest
from playwright.sync_api import Page, expect

from tests.browser.conftest import MakeProcess
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.services.stores import sqlite_store
from zkdash.common.spans import HOUR_MS
from zkdash.demo import free_port
from zkdash.demo.sample_history import record_history


def test_timeline_is_filtered_in_place_and_zoomed_by_dragging_and_by_keys(site: ZkDashProcess, page: Page) -> None:
    page.goto(site.url("/timeline"))
    expect(page.locator("#live")).to_have_attribute("data-state", "live")
    page.evaluate("window.neverReloaded = true")
    expect(page.locator(".episode").first).to_have_attribute("data-local", "Ongoing")
    page.locator(".episode__link").first.click()
    expect(page).to_have_url(re.compile(r"outage=\d+"))
    expect(page.locator("#explanation")).to_contain_text(re.compile("gone: (down|unreachable)"))
    expect(page.locator("#explanation-lasted")).to_contain_text("ongoing")

    words = page.get_by_label("Filter clusters")
    words.fill("prod")
    expect(page.locator("#lane-gone, .episode")).to_have_count(0)
    expect(words).to_have_value("prod")
    expect(words).to_be_focused()
    expect(page.locator("#live")).to_have_attribute("data-state", "live")
    assert page.evaluate("window.neverReloaded")
    filtered = page.url

    axis = page.locator("#lanes [aria-hidden]:has(> #axis)").bounding_box()
    page.mouse.move(axis["x"] + axis["width"] / 4, axis["y"] + 10)
    page.evaluate("document.addEventListener('submit', () => { window.neverReloaded = false })")
    page.mouse.down()
    page.mouse.move(axis["x"] + axis["width"] / 2, axis["y"] + 10)
    expect(words).not_to_be_focused()
    assert page.evaluate("window.neverReloaded"), "leaving the filter loads the page again, which ends the drag"
    page.mouse.up()
    page.wait_for_url(re.compile("q=prod&range=own&from=.*&to="))
    zoomed = page.url
    page.keyboard.press("ArrowLeft")
    page.wait_for_url(lambda url: url != zoomed)
    page.go_back()
    expect(page).to_have_url(zoomed)
    page.go_back()
    expect(page).to_have_url(filtered)


@pytest.mark.gate
def test_uptime_puts_the_month_and_the_readers_zone_into_the_url(site: ZkDashProcess, page: Page) -> None:
    page.context.new_cdp_session(page).send("Emulation.setTimezoneOverride", {"timezoneId": "Asia/Tokyo"})
    page.goto(site.url("/timeline"))

    page.get_by_role("link", name="Uptime", exact=True).click()

    expect(page).to_have_url(re.compile(r"/timeline/uptime\?zone=Asia%2FTokyo&month=\d{4}-\d\d$"))
    expect(page.locator("#uptime-totals")).to_contain_text("time zone Asia/Tokyo")
    page.goto(site.url("/timeline/uptime?zone=America/Lima"))
    expect(page).to_have_url(re.compile("zone=America%2FLima&month="))


def shown_hours(page: Page) -> int:
    return round(page.locator("#axis").evaluate("(axis) => axis.dataset.until - axis.dataset.since") / HOUR_MS)


def test_keys_step_through_outages_and_zoom(zkdash: MakeProcess, page: Page) -> None:
    dash = zkdash(config=f"[zookeeper:prod]\nservers = 127.0.0.1:{free_port()}\nsession_timeout = 1s\n")
    with ThreadPoolExecutor() as thread:  # Playwright has an event loop in this one
        history = record_history(sqlite_store(dash.folder), {"prod": 2}, {}, 24 * HOUR_MS)
        thread.submit(asyncio.run, history).result()
    dash.start()
    dash.wait_cause("prod", "never-connected", 10)
    page.goto(dash.url("/timeline"))
    rows = page.locator(".episode__link")
    expect(rows).to_have_count(3)
    expect(rows.first).to_have_attribute("aria-current", "true")

    for key, row in (("ArrowDown", 1), ("j", 2), ("ArrowUp", 1), ("k", 0)):
        page.keyboard.press(key)
        expect(rows.nth(row)).to_have_attribute("aria-current", "true")

    assert shown_hours(page) == 24
    for key, hours in (("+", 12), ("-", 24)):
        with page.expect_navigation():
            page.keyboard.press(key)
        assert shown_hours(page) == hours

    page.goto(dash.url("/timeline?cluster=prod"))
    page.evaluate("performance.now = () => 0")  # a shortcut's second key must follow within 1.2 s
    page.keyboard.press("j")
    expect(rows.nth(1)).to_have_attribute("aria-current", "true")
    target = page.locator('[data-keys="c k"]').get_attribute("href")
    page.keyboard.type("ck")
    expect(page).to_have_url(dash.url(target))
