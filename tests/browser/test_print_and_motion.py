"""Printing, outdated pages, forced colours and reduced motion."""

from __future__ import annotations

import json
import re

import pytest
from playwright.sync_api import Page, expect

from tests.browser.conftest import OpenPage
from tests.support.browser.axe import violations
from tests.support.browser.overflow import fits
from tests.support.processes.share_links import share
from tests.support.processes.zkdash_process import ZkDashProcess
from zkdash.common.clock import now_ms

REPORTS = {
    "/alerts/incidents/1": ["#details", "#chronology", "#story", "h1"],
    "/timeline/events/2/story": ["#story", "h1"],
}
NOT_PRINTED = ".rail, .bar__up, .tabs, .skip, .button, .copy, #act, #live"
FLIP = """async () => {
    document.querySelector('#cluster-prod').dataset.state = 'SUSPENDED';
    await null; // the page's MutationObserver runs first
    return document.getAnimations().filter(one => one.playState === 'running').length;
}"""
OWN_TIME = "window.passed = 0; performance.now = Date.now = () => window.passed;"
"""Lets the page's time pass only when a test sets `window.passed` (ms)."""


@pytest.mark.parametrize("path", REPORTS)
def test_incident_page_can_be_printed(site: ZkDashProcess, same_page: Page, path: str) -> None:
    same_page.goto(site.url(path))
    same_page.emulate_media(media="print", color_scheme="dark")
    try:
        for width in (360, 1280):
            same_page.set_viewport_size({"width": width, "height": 900})
            for part in REPORTS[path]:
                expect(same_page.locator(part)).to_be_visible()
            expect(same_page.locator(NOT_PRINTED).filter(visible=True)).to_have_count(0)
            fits(same_page, width)
        assert same_page.evaluate("getComputedStyle(document.documentElement).colorScheme") == "light"
        assert same_page.pdf()[:5] == b"%PDF-"
    finally:
        same_page.emulate_media(media="null", color_scheme="light")


@pytest.mark.parametrize("path", ["/", "SHARED"])
def test_page_without_updates_says_that_it_is_outdated(site: ZkDashProcess, open_page: OpenPage, path: str) -> None:
    page = open_page(own=True, viewport={"width": 1280, "height": 900}, reduced_motion="reduce")
    heartbeats = [json.dumps({"now": now_ms(), "age_ms": 60_000, "messages": 0})]  # and then nothing
    page.route_web_socket(re.compile(r"/live(\?|$)"), lambda socket: heartbeats and socket.send(heartbeats.pop()))
    page.route(re.compile(r"/live(\?|$)"), lambda route: route.abort())
    page.add_init_script(OWN_TIME)
    page.goto(site.url(share(site.port, "/clusters/prod") if path == "SHARED" else path))
    for step_ms, state in ((0, "late"), (5_000, "gone")):
        page.evaluate("ms => { setInterval(() => { window.passed += ms; }, 200); }", step_ms)
        expect(page.locator("#live")).to_have_attribute("data-state", state)
        assert violations(page, last_look=True) == {}, state
    expect(page.locator("#live")).to_contain_text("no response from zkdash since")


def test_state_change_is_animated_unless_reduced_motion_is_preferred(site: ZkDashProcess, same_page: Page) -> None:
    animations = {}
    for motion in ("no-preference", "reduce"):
        same_page.emulate_media(reduced_motion=motion)  # type: ignore[arg-type]  # one of the two
        same_page.goto(site.url("/"))
        expect(same_page.locator("#live")).to_have_attribute("data-state", "live")
        animations[motion] = same_page.evaluate(FLIP)
    assert (animations["no-preference"] > 0, animations["reduce"]) == (True, 0)


@pytest.mark.gate
def test_cluster_states_stay_distinguishable_with_forced_colours(site: ZkDashProcess, same_page: Page) -> None:
    same_page.emulate_media(forced_colors="active")
    try:
        same_page.goto(site.url("/"))
        shots = [same_page.locator(f"#cluster-{name} .fleet__name .glyph").screenshot() for name in ("gone", "prod")]
        assert shots[0] != shots[1]
        assert same_page.locator("#cluster-gone .fleet__word").inner_text() == "Never connected"
    finally:
        same_page.emulate_media(forced_colors="none")
