"""The page of alert rules, whose rows are folded."""

from __future__ import annotations

from playwright.sync_api import Page, expect

from tests.support.processes.zkdash_process import ZkDashProcess


def test_anchors_and_filters_unfold_their_matches(site: ZkDashProcess, page: Page) -> None:
    page.goto(site.url("/alerts/rules#rule-heap"))
    expect(page.locator("#rule-heap").get_by_role("link", name="Alert history")).to_be_in_viewport()

    field = page.get_by_label("Filter rules")
    field.fill("average-latency")
    expect(page.locator("#all-rules .rule:visible")).to_have_count(1)
    field.press("Enter")
    expect(page.locator("#rule-average-latency .rule__more")).to_be_visible()

    field.fill("zzz")
    expect(page.locator(".no-matches")).to_be_visible()
    expect(page.locator("#all-rules")).to_be_hidden()

    field.fill("")
    expect(page.locator(".no-matches")).to_be_hidden()
    expect(page.locator("#rule-heap")).to_be_hidden()
