"""Shortcuts act on the selected row, and ages go on counting while zkdash doesn't answer."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

from playwright.async_api import Page, async_playwright, expect

from tests.browser.conftest import ARGUMENTS
from tests.support.chromium import HEADLESS_CHROMIUM
from tests.support.ensembles import serving
from tests.support.site import Site, running_site
from tests.support.until import until
from zkdash.common.clock import now_ms
from zkdash.zookeeper.states import Cause, EventKind, Observation, Severity


@asynccontextmanager
async def opened(tmp_path: Path) -> AsyncIterator[tuple[Site, Page]]:
    """Show the overview while the cluster b is lost."""
    async with running_site(tmp_path, "a", "b") as site, async_playwright() as playwright:
        site["b"].drop()
        site["b"].time_out()
        await until(lambda: bool(site.bus.alerts.current("b").groups))
        browser = await playwright.chromium.launch(executable_path=HEADLESS_CHROMIUM, args=ARGUMENTS)
        page = await browser.new_page()
        await page.goto(str(site.client.make_url("/")))
        await expect(page.locator("#live")).to_have_attribute("data-state", "live")
        yield site, page
        await browser.close()


async def test_keys_silence_acknowledge_and_copy_the_selected_row(tmp_path: Path) -> None:
    async with opened(tmp_path) as (site, page):
        await page.keyboard.press("j")
        await expect(page.locator("#cluster-b .cluster__name a")).to_be_focused()
        await page.evaluate("delete Navigator.prototype.clipboard")  # as on a site without HTTPS
        await page.keyboard.press("y")
        await expect(page.locator("#announcer")).to_have_text("Link copied")
        await page.keyboard.press("s")
        dialog = page.get_by_role("dialog", name="Silence b")
        await expect(dialog.get_by_label("Reason")).to_be_focused()
        await page.keyboard.press("Escape")
        await expect(dialog).to_be_hidden()
        await page.locator("#cluster-b .cluster__name a").focus()
        await page.keyboard.press("a")
        await expect(page.locator("#done")).to_contain_text("Incident acknowledged: b.")
        await expect(page.locator("#done")).to_be_focused()
        await page.keyboard.press("Tab")
        await expect(page.locator("#done").get_by_role("button", name="Undo")).to_be_focused()
        await expect(page.locator("#cluster-b")).to_contain_text("is on it since")
        await page.locator("#cluster-b .cluster__name a").focus()
        await page.keyboard.press("Enter")
        await page.get_by_role("link", name="Silence…").click()
        await page.get_by_label("Reason").fill("new disks")
        await page.get_by_role("button", name="2 h").click()
        await expect(page).to_have_url(re.compile("/clusters/b$"))
        await until(lambda: site.bus.alerts.current("b").silence is not None)


async def test_keys_act_on_the_incident_of_an_application(tmp_path: Path) -> None:
    async with opened(tmp_path) as (site, page):
        fired = EventKind.RULE, Cause.FIRING
        site.bus.events.record(
            Observation("a", now_ms(), *fired, rule="app-unavailable", severity=Severity.CRITICAL, subject="kafka /")
        )
        await until(lambda: bool(site.bus.alerts.current("a").groups))
        incident = site.bus.alerts.current("a").groups[0].first
        await page.goto(str(site.client.make_url(f"/alerts/incidents/{incident.id}")))
        await page.keyboard.press("s")
        await expect(page.get_by_role("dialog", name="Silence a").get_by_label("Reason")).to_be_focused()
        await page.keyboard.press("Escape")
        await page.locator("h1").click()
        await page.keyboard.press("a")
        await expect(page.locator("#done")).to_contain_text("Incident acknowledged: a.")


async def test_ages_go_on_counting_while_zkdash_does_not_answer(tmp_path: Path) -> None:
    async with opened(tmp_path) as (site, page):
        site.bus.ensemble.told(serving("zk1:2181"))
        await page.clock.install()
        await page.goto(str(site.client.make_url("/clusters/a")))
        age = page.locator("#sampled time").first
        await expect(age).to_have_text(re.compile("now|s ago"))
        await page.context.set_offline(True)
        await page.clock.fast_forward("05:00")
        await expect(age).to_have_text(re.compile("^5 min"))
