"""The form of a receiver while somebody types."""

from __future__ import annotations

import pytest
from playwright.sync_api import expect

from tests.support.browser.axe import violations
from tests.support.browser.overflow import spills
from tests.support.fakes.webhook import HookSink
from tests.support.network.http import OUR_FORM, request


@pytest.fixture
def sink():
    with HookSink().serving() as sink:
        yield sink


def test_form_follows_its_url_and_keeps_what_is_typed(zkdash, page, sink):
    dash = zkdash(config="[web]\nlisten = 127.0.0.1:0\nsave_in_browser = yes\n").start()
    page.goto(dash.url("/alerts/receivers"))
    expect(page.locator("#live")).to_have_attribute("data-state", "live")
    url, name = page.get_by_label("URL", exact=True), page.get_by_label("Name", exact=True)
    result = page.locator("#receiver-result")

    url.fill(sink.url.replace("http:", "mmost:"))
    expect(page.locator("#field-url-note")).to_have_text("Recognised as Mattermost")
    expect(name).to_have_value("mattermost")
    expect(page.get_by_text("Signing secret")).to_be_hidden()
    sink.answer(200)
    page.get_by_role("button", name="Send test").click()
    expect(result).to_contain_text("Mattermost accepted the test.")
    expect(result).to_contain_text("This is a test. No action is needed. A made-up example follows.")
    assert violations(page, "main") == {}

    url.fill("https://inbots.zoom.us/incoming/hook/abc?token=s3cret")
    expect(result).to_be_empty()
    expect(page.locator("#url-advice")).to_contain_text("This looks like Zoom")
    expect(name).to_have_value("webhook")
    name.fill("ops")
    url.fill(sink.url)
    expect(page.locator("#url-advice")).not_to_contain_text("Zoom")

    other = b"url=pagerduty://key@zkdash&name=pager"
    assert request(dash.port, "POST", "/alerts/receivers/new", headers=OUR_FORM, body=other).status == 303
    expect(page.locator("#route-pager")).to_contain_text("PagerDuty")
    expect(url).to_have_value(sink.url)
    expect(name).to_have_value("ops")

    page.get_by_role("button", name="Send test", exact=True).click()
    expect(result).to_contain_text("The webhook accepted the test.")
    page.get_by_role("button", name="Copy as configuration").click()
    expect(page.locator("#receiver-lines pre")).to_have_text("[alert:ops] url = URL")
    assert [spills(page, width) for width in (320, 1280)] == [[], []]
    name.press("Enter")
    expect(page.locator("#route-ops")).to_contain_text("Test,")

    page.get_by_role("link", name="Edit (ops)").click()
    expect(url).not_to_be_editable()
    assert violations(page, "main") == {}
    page.get_by_role("button", name="Remove…").click()
    page.get_by_role("button", name="Remove receiver").click()
    expect(page.locator("#done")).to_have_text("Receiver removed.")
    expect(page.locator("#route-ops")).to_have_count(0)
