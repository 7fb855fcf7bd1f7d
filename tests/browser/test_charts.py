"""The charts in a browser: one cursor, zooming, the keyboard, and the ticks of a narrow scale."""

from __future__ import annotations

import re
from urllib.parse import parse_qs, urlsplit

import pytest
import pytest_asyncio
from playwright.async_api import async_playwright, expect

from tests.browser.conftest import ARGUMENTS
from tests.support.browser.chromium import HEADLESS_CHROMIUM
from tests.support.deadlines import patience_s
from tests.support.fakes.ensembles import serving
from tests.support.website.charted import EVERY_MS, SINCE, between, record_history
from tests.support.website.site import running_site
from zkdash.common.spans import MINUTE_MS
from zkdash.web.core.query import parse_time

pytestmark = pytest.mark.asyncio(loop_scope="module")
NAMES = [f"c{size}" for size in range(1, 8)]
WAITING = {"timeout": 1000 * patience_s()}
RECORD_CANVAS_TEXTS = """{
    window.drawnTexts = [];
    const fillText = CanvasRenderingContext2D.prototype.fillText;
    CanvasRenderingContext2D.prototype.fillText = function (text, ...rest) {
        window.drawnTexts.push(text);
        document.documentElement.dataset.drawn = window.drawnTexts.join("|");
        fillText.call(this, text, ...rest);
    };
}"""


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def charted(tmp_path_factory):
    async with running_site(tmp_path_factory.mktemp("site"), *NAMES, "steady") as site:
        for size, name in enumerate(NAMES, 1):
            await record_history(site, name, size)
        times = enumerate(range(SINCE, SINCE + 5 * EVERY_MS, EVERY_MS))
        samples = [serving("zk1:2181", at=at, cluster="steady", znode_count=1520 + step) for step, at in times]
        site.platform.ensemble.told(samples[-1])
        await site.platform.history._save([("steady", each) for each in samples])
        yield site


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def tab():
    """A page on the event loop of these tests, on which their site runs, too."""
    async with async_playwright() as playwright:
        browser = await playwright.chromium.launch(executable_path=HEADLESS_CHROMIUM, args=ARGUMENTS)
        page = await browser.new_page(viewport={"width": 1440, "height": 1000})
        page.set_default_timeout(WAITING["timeout"])
        yield page
        await browser.close()


def read_minutes(url):
    """Return the range of a URL, in minutes since the first sample."""
    query = parse_qs(urlsplit(url).query)
    return [(parse_time(query[name][0], name, {}) - SINCE) / MINUTE_MS for name in ("from", "to")]


async def test_charts_share_a_cursor_and_dragging_zooms_within_the_filter(charted, tab):
    await tab.goto(str(charted.client.make_url(f"/charts?q=c*&{between()}")))
    box = await tab.locator("#chart-znode_count .drawing").bounding_box()
    await tab.mouse.move(box["x"] + box["width"] / 4, box["y"] + 20)
    await expect(tab.locator(".compared__cursor:not([hidden])")).to_have_count(5, **WAITING)
    await expect(tab.locator(".chart__tip:visible")).to_contain_text(
        re.compile(r"c7\s*7,02\d.*2 others\s*1,02\d to 2,02\d", re.DOTALL), **WAITING
    )

    await tab.mouse.down()
    await tab.mouse.move(box["x"] + box["width"] / 2, box["y"] + 20, steps=3)
    async with tab.expect_navigation():
        await tab.mouse.up()
    assert read_minutes(tab.url) == pytest.approx([5, 10], abs=0.1)
    await expect(tab.get_by_role("searchbox", name="Filter clusters")).to_have_value("c*", **WAITING)


async def test_keys_move_the_cursor_and_zoom(charted, tab):
    await tab.goto(str(charted.client.make_url(f"/charts?q=c*&{between()}")))
    await tab.get_by_role("group", name="Znodes").focus()
    highest = tab.locator(".chart__tip:visible .chart__value").first
    await expect(highest).to_have_text(re.compile("7,082|–"), **WAITING)
    for key in ("Home", "PageDown"):
        await tab.keyboard.press(key)
    await expect(highest).to_have_text(re.compile(r"7,01\d"), **WAITING)

    async with tab.expect_navigation():
        await tab.keyboard.press("+")
    assert read_minutes(tab.url) == [0, 10]
    await expect(tab.get_by_role("group", name="Znodes")).to_be_focused(**WAITING)
    await tab.wait_for_load_state()
    async with tab.expect_navigation():
        await tab.keyboard.press("-")
    await expect(tab.get_by_role("group", name="Znodes")).to_be_focused(**WAITING)


@pytest.mark.gate
async def test_ticks_differ_if_the_znodes_hardly_do(charted, tab):
    await tab.add_init_script(RECORD_CANVAS_TEXTS)
    await tab.goto(str(charted.client.make_url(f"/clusters/steady/charts?metric=znode_count&{between()}")))
    await expect(tab.locator("html")).to_have_attribute("data-drawn", re.compile(r"1,520\|1,52[1-9]"), **WAITING)
