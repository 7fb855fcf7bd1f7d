"""Open a live page in the browser, and notice if it reloads."""

from __future__ import annotations

import re

from playwright.sync_api import Page, expect

from tests.support.zkdash_process import ZkDashProcess

LIVE = re.compile("^live$")


def open_live(page: Page, site: ZkDashProcess, path: str) -> None:
    """Open a page, wait until it's live, and mark it, so that a reload would be noticed."""
    page.goto(site.url(path))
    expect(page.locator("#live")).to_have_attribute("data-state", LIVE)
    page.evaluate("window.neverReloaded = true")


def never_reloaded(page: Page) -> bool:
    return bool(page.evaluate("window.neverReloaded === true"))
