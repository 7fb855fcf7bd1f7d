"""Numbers, dates and times in the reader's locale."""

from __future__ import annotations

import os
import re
from datetime import UTC, datetime, timedelta, timezone
from pathlib import Path
from urllib.parse import parse_qs, urlsplit
from zoneinfo import ZoneInfo

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.browser.conftest import OpenPage
from tests.support.browser.chromium import CHROMIUM
from tests.support.deadlines import patience_s
from tests.support.processes.zkdash_process import ZkDashProcess

GERMAN = Path("/usr/lib/chromium/locales/de.pak")
HOURS_TO_NOON = 12 - datetime.now(UTC).hour
NOON = f"Etc/GMT{-HOURS_TO_NOON:+}"
"""A time zone in which it's about noon, because times before midnight are shown with their date."""
WIDE = {"width": 1280, "height": 900}
FORMAT_VALUES = """async values => {
    const source = [...document.scripts].find(one => one.src.includes('/js/charts/page.js')).src;
    const { formatValue } = await import(source.replace('page.js', 'data.js'));
    return values.map(([value, unit, short]) => formatValue(value, unit, short));
}"""
VALUES = [[1_234_567, "", False], [1_234_567, "", True], [1536, "B", False], [1234.5, "ms", False], [0.25, "ms", False]]
DURATION = re.compile(r"^\d+ (s|min|h)( \d+ (s|min))?$")
BEGIN_DURATION = """() => {
    const element = Object.assign(document.createElement("time"), { id: "begun", dateTime: new Date().toISOString() });
    element.dataset.as = "for";
    document.body.append(element);
}"""


def open_in(open_page: OpenPage, locale: str, zone: str = NOON) -> Page:
    return open_page(locale=locale, timezone_id=zone, viewport=WIDE, reduced_motion="reduce")


@pytest.mark.parametrize(
    ("locale", "written", "clock"),
    [
        ("de-DE", ["1.234.567", "1,23M", "1,5 KiB", "1,235 s", "0,25 ms"], r"\d{1,2}:\d\d:\d\d"),
        ("en-IN", ["12,34,567", "1.23M", "1.5 KiB", "1.235 s", "0.25 ms"], r"\d{1,2}:\d\d:\d\d\s[ap]m"),
        ("hi-IN", ["12,34,567", "1.23M", "1.5 KiB", "1.235 s", "0.25 ms"], r"\d{1,2}:\d\d:\d\d\s(am|pm)"),
    ],
)
def test_charts_and_running_times_continue(
    site: ZkDashProcess, open_page: OpenPage, locale: str, written: list[str], clock: str
) -> None:
    page = open_in(open_page, locale)
    page.goto(site.url("/clusters/prod/charts?range=15m"))
    assert page.evaluate(FORMAT_VALUES, VALUES) == written
    chart = page.locator("#chart-znode_count .chart__body")
    chart.scroll_into_view_if_needed()
    expect(chart).to_have_attribute("data-state", re.compile("drawn|empty"))
    page.goto(site.url("/clusters/gone"))
    page.evaluate(BEGIN_DURATION)  # those of the page may be so long that they show only minutes
    begun = page.locator("#begun")
    expect(begun).to_have_text(DURATION)
    expect(begun).not_to_have_text(begun.inner_text())
    expect(page.locator("time[data-as=for]").first).to_have_text(DURATION)
    expect(page.locator(".sequence time").first).to_have_text(re.compile(f"^{clock}$"))


@pytest.mark.parametrize(
    ("locale", "number", "when"),
    [
        ("en", "1,234,567.5", r"[A-Z][a-z]+ \d+, \d{1,2}:\d\d:\d\d"),
        ("en-US", "1,234,567.5", r"[A-Z][a-z]+ \d+, \d{1,2}:\d\d:\d\d\s[AP]M"),
        ("de-DE", "1.234.567,5", r"\d+\. [A-Z][a-zä]+\.?, \d{1,2}:\d\d:\d\d"),
        ("en-IN", "12,34,567.5", r"\d+ [A-Z][a-z]+, \d{1,2}:\d\d:\d\d\s[ap]m"),
    ],
)
def test_numbers_and_times_are_formatted_for_the_locale(
    site: ZkDashProcess, open_page: OpenPage, locale: str, number: str, when: str
) -> None:
    page = open_in(open_page, locale)
    page.goto(site.url("/locale"))
    expect(page.locator("#sample")).to_contain_text(number)
    expect(page.locator("#sample time")).to_have_text(re.compile(f"^{when}$"))


def test_the_chosen_locale_applies_to_all_pages_of_the_browser(site: ZkDashProcess, open_page: OpenPage) -> None:
    page = open_in(open_page, "en-US")
    page.goto(site.url("/locale?of=/glossary"))
    page.get_by_label("Format").select_option("German (Austria)")
    page.get_by_role("button", name="Save").click()
    expect(page).to_have_url(site.url("/glossary"))
    page.goto(site.url("/locale"))
    expect(page.get_by_label("Format")).to_have_value("de-AT")
    expect(page.locator("#sample data").first).to_have_text(re.compile(r"^1.234.567,5$"))


def test_custom_range_works_in_a_german_browser(site: ZkDashProcess, open_page: OpenPage) -> None:
    page = open_in(open_page, "de-DE", "Europe/Berlin")
    for path in ("/timeline", "/clusters/prod/charts"):
        page.goto(site.url(path))
        page.get_by_text("Custom", exact=True).click()
        page.get_by_label("From", exact=True).fill("2026-11-03T12:00")
        page.get_by_label("To", exact=True).fill("2026-11-03T13:30")
        page.keyboard.press("Enter")
        expect(page).to_have_url(re.compile(r"from=2026-11-03T11%3A00&to=2026-11-03T12%3A30"))  # UTC
        expect(page.locator("#problems")).to_have_count(0)
        expect(page.get_by_label("From", exact=True)).to_have_value(re.compile("2026-11-03T12:00"))


@pytest.mark.skipif(not GERMAN.is_file(), reason="needs a Chromium in German: apt-get install chromium-l10n")
def test_german_browser_accepts_dates_with_the_day_first(site: ZkDashProcess, browser: Browser) -> None:
    """Browsers show date fields in their own language, regardless of the page's."""
    words = {"LANGUAGE": "de", "LC_ALL": "de_DE.UTF-8"}
    german = browser.browser_type.launch(
        executable_path=CHROMIUM, args=["--no-sandbox", "--lang=de"], env={**os.environ, **words}
    )
    try:
        page = german.new_page(locale="de-DE", timezone_id="UTC")
        page.set_default_timeout(1000 * patience_s())
        page.goto(site.url("/timeline"))  # charts have the same fields
        page.get_by_text("Custom", exact=True).click()
        for label, keys in (("From", ["0311", "2026", "120000"]), ("To", ["0311", "2026", "133000"])):
            page.get_by_label(label, exact=True).focus()
            for part in keys:
                page.keyboard.type(part)
                page.evaluate("document.dispatchEvent(new Event('htmx:after:swap'))")  # as after a live update
                if part == "2026":
                    page.keyboard.press("ArrowRight")  # a year may have more digits
        page.keyboard.press("Enter")
        expect(page).to_have_url(re.compile(r"from=2026-11-03T12%3A00(%3A00)?&to=2026-11-03T13%3A30"))
        expect(page.locator("#problems")).to_have_count(0)
    finally:
        german.close()


def test_evening_is_shown_without_seconds(site: ZkDashProcess, open_page: OpenPage) -> None:
    page = open_in(open_page, "en")
    page.goto(site.url("/"))
    now = datetime.now(timezone(timedelta(hours=HOURS_TO_NOON)))
    times = [now - timedelta(days=days) for days in (0, 1, 2)]
    shown = page.evaluate(
        """times => times.map(each => {
            const element = Object.assign(document.createElement("time"), { dateTime: each });
            element.dataset.as = "evening";
            document.body.append(element);
            document.dispatchEvent(new Event("zkdash:clock"));
            return element.textContent;
        })""",
        [each.isoformat() for each in times],
    )
    assert shown[:2] == [f"{now:%H:%M}", f"yesterday, {now:%H:%M}"]
    assert shown[2].startswith(f"{times[2]:%b} {times[2].day}, ")


@pytest.mark.parametrize("language", ["C", "en-US@posix", "de_DE.UTF-8", "th-TH-u-nu-thai", ""])
def test_unusual_language_breaks_neither_charts_nor_times(site, open_page, language):
    page = open_in(open_page, "en-US")
    page.add_init_script(f"Object.defineProperty(Navigator.prototype, 'language', {{ get: () => {language!r} }})")

    page.goto(site.url("/clusters/prod/charts"))
    expect(page.locator(".uplot canvas").first).to_be_visible()
    page.evaluate(BEGIN_DURATION)
    expect(page.locator("#begun")).to_have_text(DURATION)


@pytest.mark.parametrize("zone", ["America/New_York", "Asia/Kolkata", "Pacific/Auckland"])
def test_days_on_an_axis_begin_at_the_readers_midnight(site, open_page, zone):
    since = datetime(2024, 1, 10, tzinfo=UTC)
    page = open_in(open_page, "en-US", zone)

    page.goto(site.url("/timeline?range=own&from=2024-01-10T00:00&to=2024-01-15T00:00"))

    label = page.locator("#axis text", has_text=re.compile("^Jan 12$"))
    midnight = datetime(2024, 1, 12, tzinfo=ZoneInfo(zone))
    percent = 100 * (midnight - since) / timedelta(days=5)
    assert float(label.get_attribute("x").rstrip("%")) == pytest.approx(percent)


def test_custom_range_opens_with_the_range_that_is_shown(site, open_page):
    page = open_in(open_page, "en-US", "America/New_York")
    page.goto(site.url("/timeline?range=6h"))

    page.locator(".range__custom summary").click()
    expect(page.locator("#own [name=to]")).not_to_have_value("")
    page.locator("#own").get_by_role("button", name="Apply").click()

    expect(page).to_have_url(re.compile("range=own"))
    query = parse_qs(urlsplit(page.url).query)
    since, until = (datetime.fromisoformat(query[name][0]).replace(tzinfo=UTC) for name in ("from", "to"))
    assert until - since == timedelta(hours=6)
    assert since < datetime.now(UTC) < until + timedelta(minutes=30) < datetime.now(UTC) + timedelta(hours=1)
