"""Rows of the overview stay where they are while the pointer is among them."""

from __future__ import annotations

from pathlib import Path

from playwright.async_api import async_playwright, expect

from tests.browser.conftest import ARGUMENTS
from tests.support.chromium import HEADLESS_CHROMIUM
from tests.support.site import running_site

ROWS = "rows => rows.map(row => row.id)"


async def test_a_lost_cluster_moves_no_row_under_the_pointer(tmp_path: Path) -> None:
    async with running_site(tmp_path, "a", "b", "c") as site, async_playwright() as playwright:
        browser = await playwright.chromium.launch(executable_path=HEADLESS_CHROMIUM, args=ARGUMENTS)
        page = await browser.new_page()
        await page.goto(str(site.client.make_url("/")))
        await expect(page.locator("#live")).to_have_attribute("data-state", "live")
        await page.locator("#cluster-a").hover()
        site["c"].drop()
        site["c"].time_out()
        again = page.get_by_text("changed: sort again")
        await expect(again).to_be_visible()
        await expect(page.locator("#cluster-c")).to_have_attribute("data-display-state", "lost")
        rows = page.locator("#clusters > article")
        assert await rows.evaluate_all(ROWS) == ["cluster-a", "cluster-b", "cluster-c"]
        await page.mouse.move(1, 1)
        await expect(rows.first).to_have_id("cluster-c")
        await expect(again).to_be_hidden()
        await browser.close()
