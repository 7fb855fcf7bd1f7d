"""Marking an outage in a browser: by keyboard, without JavaScript, and while the page is updated."""

from __future__ import annotations

from pathlib import Path

import pytest
from playwright.async_api import async_playwright, expect

from tests.browser.conftest import ARGUMENTS
from tests.support.browser.chromium import HEADLESS_CHROMIUM
from tests.support.builders.past_outage import record_past_outage
from tests.support.deadlines import patience_s
from tests.support.website.site import running_site

PAGE = "/timeline/outages/1"


@pytest.mark.gate
async def test_operator_marks_an_outage_by_keyboard_and_open_pages_follow(tmp_path: Path) -> None:
    async with running_site(tmp_path) as site, async_playwright() as playwright:
        await record_past_outage(site, "orders")
        browser = await playwright.chromium.launch(executable_path=HEADLESS_CHROMIUM, args=ARGUMENTS)
        plain, idle, busy = [await browser.new_page(java_script_enabled=enabled) for enabled in (False, True, True)]
        for page in (plain, idle, busy):
            page.set_default_timeout(1000 * patience_s())
            await page.goto(str(site.client.make_url(PAGE)))
        for text in ("Planned maintenance", "Outage"):
            await idle.locator("#mark label").get_by_text(text, exact=True).click()
        await busy.locator("#mark label").get_by_text("Not an outage").click()

        await expect(plain.get_by_label("Reason")).to_be_hidden()
        await plain.get_by_role("radio", name="Outage", exact=True).focus()
        await plain.keyboard.press("ArrowRight")
        for text in ("Ada", "Kernel update"):
            await plain.keyboard.press("Tab")
            await plain.keyboard.type(text)
        await plain.keyboard.press("Enter")
        await expect(plain.locator("#mark")).to_contain_text("Changed by Ada")
        await expect(plain.get_by_label("Reason")).to_be_hidden()

        await expect(idle.locator("#mark")).to_contain_text("Kernel update")
        await expect(idle.get_by_role("radio", name="Planned maintenance")).to_be_checked()

        await expect(busy.locator(".report__title")).to_contain_text("Planned maintenance")
        await expect(busy.get_by_role("radio", name="Not an outage")).to_be_checked()
        await busy.get_by_label("Reason").fill("A test")
        await busy.get_by_role("button", name="Save", exact=True).click()
        await expect(busy.locator("#problems")).to_contain_text("Somebody else has just changed")
        await expect(busy.get_by_label("Reason")).to_have_value("A test")
        await browser.close()
