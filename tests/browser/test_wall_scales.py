"""The wall screen scales with the window."""

from __future__ import annotations

from pathlib import Path

from playwright.async_api import async_playwright, expect

from tests.browser.conftest import ARGUMENTS
from tests.support.chromium import HEADLESS_CHROMIUM
from tests.support.site import running_site

BROKEN = """names => names.filter(name => {
    return name.getBoundingClientRect().height > 2 * parseFloat(getComputedStyle(name).fontSize);
}).map(name => name.innerText)"""


async def test_names_of_groups_stay_in_one_line_on_a_4k_screen(tmp_path: Path) -> None:
    names = [f"{system}-{number}" for system in ("clickhouse", "kafka") for number in range(60)]
    async with running_site(tmp_path, *names) as site, async_playwright() as playwright:
        browser = await playwright.chromium.launch(executable_path=HEADLESS_CHROMIUM, args=ARGUMENTS)
        page = await browser.new_page(viewport={"width": 3840, "height": 2160})
        await page.goto(str(site.client.make_url("/?view=wall")))
        groups = page.locator("[data-density=marks] .group__name")
        await expect(groups).to_have_text(["clickhouse", "kafka"])
        assert await groups.evaluate_all(BROKEN) == []
        await browser.close()
