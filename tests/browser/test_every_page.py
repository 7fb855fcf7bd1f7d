"""Every page: accessible in both themes, usable without JavaScript, on all screen sizes, with a strict CSP."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Mapping

import pytest
from playwright.sync_api import Page, expect

from tests.support.browser.axe import violations
from tests.support.browser.overflow import spills
from tests.support.browser.pages import PLAIN_PAGES
from tests.support.network.http import OUR_FORM, request
from tests.support.processes.share_links import create_team_view, share
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.website.html import Page as Markup

OpenPage = Callable[..., Page]

WIDTHS = (320, 640, 3840, 1280)
"""One width between any two breakpoints. 320 and 640 are also the widths of 1280 at 400 % and 200 % zoom; 3840 is a
wall of screens. 1280 is last, because axe checks it and the next page starts with it."""
NEEDS_SCRIPTS = """() => {
    const [page, shown] = [document.documentElement, document.documentElement.dataset.js];
    delete page.dataset.js;
    const found = [...document.querySelectorAll('.js-only')].filter(one => one.checkVisibility());
    page.dataset.js = shown;
    return found.map(one => one.outerHTML.slice(0, 120));
}"""
"""Finds elements that would be visible without JavaScript, but do nothing."""
SCROLLING_SIDEWAYS = """() => [...document.querySelectorAll('main *')].filter(
    one => one.scrollWidth > one.clientWidth && ['auto', 'scroll'].includes(getComputedStyle(one).overflowX)
).map(one => one.outerHTML.slice(0, 120))"""
INK = "getComputedStyle(document.body).color"


@pytest.fixture(scope="module")
def known(site: ZkDashProcess) -> dict[str, str]:
    """Return the values of the placeholders in URLs."""
    silence = {"reason": "a new kernel", "by": "ada", "lasts": "1h", "matchers": {"clusters": ["nothing-*"]}}
    silence |= {"maintenance": True}
    headers = {"Sec-Fetch-Site": "same-origin", "Content-Type": "application/json"}
    made = request(site.port, "POST", "/api/v1/silences", headers=headers, body=json.dumps(silence).encode())
    request(site.port, "POST", "/alerts/incidents/1/note", headers=OUR_FORM, body=b"text=We+are+on+it")
    shares = {
        "SHARE": share(site.port, "/clusters/prod"),
        "OVERVIEW": share(site.port, "/", kind="fixed"),
        "LOCKED": share(site.port, "/timeline", password="sesame"),
    }
    return {
        "VIEWID": create_team_view(site.port, "prod"),
        "SILENCE": str(made.json()["id"]),
        "DELIVERY": site.api("/deliveries")["deliveries"][0]["id"],
        **{word: path.removeprefix("/s/") for word, path in shares.items()},
    }


@pytest.fixture
def path(known: dict[str, str], request: pytest.FixtureRequest) -> str:
    """Return the URL of a page with its placeholders filled in."""
    return re.sub(r"[A-Z]{5,}", lambda word: known.get(word[0], word[0]), str(request.param))


of_every_page = pytest.mark.parametrize("path", PLAIN_PAGES.values(), ids=PLAIN_PAGES, indirect=True)


@of_every_page
def test_page_is_accessible_at_every_width_without_scripts_and_with_a_strict_csp(
    site: ZkDashProcess, same_page: Page, path: str
) -> None:
    answer = same_page.goto(site.url(path))
    assert answer is not None
    lets_nothing_in_from_outside(answer.all_headers())
    assert {"main", "h1"} <= {tag for tag, _ in Markup(answer.text()).tags}
    assert same_page.evaluate(NEEDS_SCRIPTS) == []
    for width in WIDTHS:
        assert spills(same_page, width) == [], width
    assert same_page.evaluate(SCROLLING_SIDEWAYS) == []
    assert violations(same_page, last_look=True) == {}


def test_folded_cells_have_their_labels_on_a_phone(site: ZkDashProcess, same_page: Page) -> None:
    same_page.set_viewport_size({"width": 360, "height": 740})
    same_page.goto(site.url("/clusters/prod/clients/127.0.0.1"))
    port = same_page.locator(".folds tbody th").first
    assert port.evaluate("cell => getComputedStyle(cell, '::before').content") == '"Port"'


@pytest.mark.gate
def test_charts_without_data_say_so(site: ZkDashProcess, same_page: Page) -> None:
    same_page.goto(site.url("/clusters/gone/charts"))
    expect(same_page.get_by_role("main")).to_contain_text("No data")


def lets_nothing_in_from_outside(headers: Mapping[str, str]) -> None:
    policy = headers["content-security-policy"]
    assert "default-src 'none'" in policy or "default-src 'self'" in policy
    for unsafe in ("unsafe-inline", "unsafe-eval", "*", "data:", "http:", "https:"):
        assert unsafe not in policy
    assert "frame-ancestors 'none'" in policy
    assert headers["x-content-type-options"] == "nosniff"


def test_main_pages_work_without_javascript(site: ZkDashProcess, open_page: OpenPage) -> None:
    page = open_page(java_script_enabled=False)
    page.goto(site.url("/"))
    for link in page.get_by_role("navigation", name="Main").get_by_role("link").all():
        assert site.get(str(link.get_attribute("href"))).status == 200
    page.locator("#cluster-prod").get_by_role("link", name="Production").click()
    page.get_by_role("link", name="Znodes", exact=True).click()
    page.locator("#tree").get_by_role("link", name="apps", exact=True).click()
    page.locator("#tree").get_by_role("link", name="shop", exact=True).click()
    page.locator('#tree [aria-level="4"]').get_by_role("link", name="config", exact=True).click()
    expect(page.locator("#value")).to_contain_text('"currency": "CZK"')
    page.get_by_role("link", name="Hex", exact=True).click()
    expect(page.locator("#value")).to_contain_text("7b 0a")
    page.get_by_role("link", name="Stat", exact=True).click()
    expect(page.get_by_text("Data modified", exact=True)).to_be_visible()
    page.get_by_label("Filter or znode path").fill("/wide")
    page.get_by_role("button", name="Go").click()
    page.get_by_role("link", name="Children 450").click()
    page.get_by_role("link", name="Next", exact=True).click()
    expect(page.get_by_text("201–400 of 450")).to_be_visible()
    page.get_by_role("navigation", name="Main").get_by_role("link", name="Timeline").click()
    page.get_by_role("link", name="6 h", exact=True).click()
    page.get_by_role("link", name="All events").click()
    filters = page.locator("#states")
    filters.get_by_text("LOST", exact=True).click()
    filters.get_by_role("button", name="Apply").click()
    expect(page).to_have_url(re.compile("range=6h.*state=LOST"))
    page.locator("#events").get_by_role("link").first.click()
    expect(page).to_have_url(re.compile("/timeline/events/"))


def test_selected_theme_is_remembered(site: ZkDashProcess, open_page: OpenPage) -> None:
    page = open_page(color_scheme="light")
    page.goto(site.url("/"))
    light = page.evaluate(INK)
    page.get_by_role("button", name="Settings").click()
    page.locator("#theme").get_by_text("Dark").click()
    dark = page.evaluate(INK)
    assert dark != light
    page.goto(site.url("/timeline"))
    assert page.evaluate(INK) == dark
