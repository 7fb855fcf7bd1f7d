"""The page of alert rules, whose rows are folded."""

from __future__ import annotations

import pytest
from playwright.sync_api import Page, expect

from tests.support.processes.zkdash_process import ZkDashProcess


@pytest.mark.gate
def test_anchors_unfold_and_filters_narrow(site: ZkDashProcess, page: Page) -> None:
    page.goto(site.url("/alerts/rules#rule-heap"))
    expect(page.locator("#rule-heap").get_by_role("link", name="Alert history")).to_be_in_viewport()

    field = page.get_by_label("Filter rules")
    field.fill("average-latency")
    expect(page.locator(".rule:visible")).to_have_count(1)
    field.press("Enter")
    expect(page.locator("#rule-average-latency .rule__about")).to_be_visible()

    field.fill("zzz")
    expect(page.locator(".no-matches")).to_be_visible()
    expect(page.get_by_role("heading", name="Outages")).to_be_hidden()

    field.fill("")
    page.get_by_role("search", name="Rules").get_by_text("Off", exact=True).click()
    expect(page.locator(".no-matches")).to_be_hidden()
    expect(page.locator("#rule-pending-syncs")).to_be_visible()
    expect(page.locator("#rule-lost")).to_be_hidden()
