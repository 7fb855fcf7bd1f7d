"""The timeline's scripts: selecting, filtering, zooming, and the way back."""

from __future__ import annotations

import re

from playwright.sync_api import Page, expect

from tests.support.zkdash_process import ZkDashProcess


def test_timeline_is_filtered_in_place_and_zoomed_by_dragging_and_by_keys(site: ZkDashProcess, page: Page) -> None:
    page.goto(site.url("/timeline"))
    expect(page.locator("#live")).to_have_attribute("data-state", "live")
    page.evaluate("window.neverReloaded = true")
    expect(page.locator(".episode").first).to_have_attribute("data-local", "Ongoing")
    page.locator(".episode__link").first.click()
    expect(page).to_have_url(re.compile(r"outage=\d+"))
    expect(page.locator("#explanation")).to_contain_text("is lost")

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
    page.mouse.down()
    page.mouse.move(axis["x"] + axis["width"] / 2, axis["y"] + 10)
    page.mouse.up()
    page.wait_for_url(re.compile("q=prod&range=own&from=.*&to="))
    zoomed = page.url
    page.keyboard.press("ArrowLeft")
    page.wait_for_url(lambda url: url != zoomed)
    page.go_back()
    expect(page).to_have_url(zoomed)
    page.go_back()
    expect(page).to_have_url(filtered)
