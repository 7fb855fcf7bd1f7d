"""The manual in a browser: its contents work on a phone."""

from __future__ import annotations

import pytest
from playwright.sync_api import Page, expect

from tests.support.processes.zkdash_process import ZkDashProcess


@pytest.mark.gate
def test_links_of_the_contents_are_large_enough_for_a_finger(site: ZkDashProcess, page: Page) -> None:
    page.set_viewport_size({"width": 390, "height": 844})
    page.goto(site.url("/help"))
    expect(page.locator(".manual-parts a").first).to_have_css("height", "44px")

    entry = page.locator(".manual-part li", has_text="Install zkdash")
    entry.click(position={"x": 300, "y": 30})  # on its description
    expect(page).to_have_url(site.url("/help/install"))
