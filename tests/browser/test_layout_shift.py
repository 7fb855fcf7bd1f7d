"""Pages load without layout shifts and without requests to other hosts."""

from __future__ import annotations

import re
from collections.abc import Callable
from urllib.parse import urlsplit

import pytest
from playwright.sync_api import Page, expect

from tests.support.browser.live_pages import STOP_CLOCKS
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.website import html

OpenPage = Callable[..., Page]
SHIFT = 0.002
WATCH = """window.shift = 0; new PerformanceObserver(list => {
    for (const entry of list.getEntries()) window.shift += entry.value;
}).observe({type: 'layout-shift', buffered: true});"""
"""Adds up the layout shifts."""
LOADS = 5


def shift_of(page: Page, site: ZkDashProcess, path: str) -> float:
    """Return how much a page shifts while it loads. If real news about the cluster arrived meanwhile, load it again."""
    for _ in range(LOADS):
        loaded = page.goto(site.url(path))
        assert loaded is not None
        expect(page.locator("#live")).to_have_attribute("data-state", "live")
        page.evaluate("new Promise(done => requestAnimationFrame(() => requestAnimationFrame(done)))")
        shift: float = page.evaluate("window.shift")
        if shift <= SHIFT or words_of(loaded.text()) == words_of(site.get(path).text):
            break
    return shift


def words_of(markup: str) -> str:
    """Return the text of a page, in which all digits are the same, because they have the same width."""
    return re.sub(r"\d", "0", html.Page(markup).text)


@pytest.mark.parametrize("width", [360, 1280])
def test_layout_does_not_shift_while_pages_load(site: ZkDashProcess, open_page: OpenPage, width: int) -> None:
    page = open_page(own=True, viewport={"width": width, "height": 900}, timezone_id="America/New_York", locale="en-US")
    page.add_init_script(WATCH)
    page.add_init_script(STOP_CLOCKS)  # the rail changes if connecting takes long
    hosts = set[str]()
    page.on("request", lambda request: hosts.add(urlsplit(request.url).netloc))
    paths = "/", "/clusters/prod", "/clusters/gone", "/timeline/events/1", "/search", "/clusters/prod/znodes/apps"
    shifts = {path: shift_of(page, site, path) for path in paths}
    assert {path: shift for path, shift in shifts.items() if shift > SHIFT} == {}
    assert hosts == {urlsplit(site.url("/")).netloc}
