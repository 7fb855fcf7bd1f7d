"""Open a live page in the browser, notice if it reloads, and control its clocks."""

from __future__ import annotations

import re

from playwright.sync_api import Locator, Page, expect

from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.until import block_until

LIVE = re.compile("^live$")


def open_live(page: Page, site: ZkDashProcess, path: str) -> None:
    """Open a page, wait until it's live, and mark it, so that a reload would be noticed."""
    page.goto(site.url(path))
    expect(page.locator("#live")).to_have_attribute("data-state", LIVE)
    page.evaluate("window.neverReloaded = true")


def never_reloaded(page: Page) -> bool:
    return bool(page.evaluate("window.neverReloaded === true"))


def run_clock_until_visible(element: Locator) -> None:
    """Advance the installed clock of an element's page, instead of waiting for the page's timers."""

    def is_visible() -> bool:
        element.page.clock.run_for(250)
        return element.is_visible()

    block_until(is_visible, f"{element}")


STOP_CLOCKS = """(() => {
    const [steady, wall] = [performance.now(), Date.now()];
    performance.now = () => steady;
    Date.now = () => wall;
})()"""
"""Stops the time of a page, but not its timers. If the machine is slow, the page then stays live on its websocket."""
START_CLOCKS = """(() => {
    delete performance.now;
    Date.now = () => new Date().getTime();
})()"""
