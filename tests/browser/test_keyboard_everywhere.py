"""Every function is reachable by shortcuts, Tab and Enter."""

from __future__ import annotations

import re

import pytest
from playwright.sync_api import Page, expect

from tests.support.browser.keyboard import focus_is_seen, keys, step_to, tab_to
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.website.html import Page as Markup
from tests.support.website.routes import ROUTES as ROUTES  # its import fills the menus
from zkdash.web.core.menus import Menu, list_cluster_pages, list_items

RECORD_LINKS = """window.opened = []; document.addEventListener('click', event => {
    event.preventDefault();
    window.opened.push(event.target.closest('a').getAttribute('href'));
})"""
"""From now on, links are only recorded."""


def test_outage_can_be_explained_and_acknowledged_from_the_overview(site: ZkDashProcess, same_page: Page) -> None:
    """The outage is at the top, in the tab's title and in the first row."""
    same_page.goto(site.url("/"))
    expect(same_page.locator("#headline")).to_have_text("1 never connected, 1 healthy")
    expect(same_page).to_have_title("1 never connected, 1 healthy · zkdash")
    expect(same_page.locator("#failures > article").first).to_contain_text("Never connected")
    keys(same_page, "j")
    expect(same_page.locator("#failure-gone .trouble__name a")).to_be_focused()
    focus_is_seen(same_page)
    same_page.keyboard.press("Enter")
    expect(same_page).to_have_url(site.url("/clusters/gone"))
    expect(same_page.locator("#verdict")).to_contain_text("No reads or writes from")  # what that means
    expect(same_page.locator("#verdict")).to_contain_text("connection refused")
    tab_to(same_page, "Open outage report of gone")
    same_page.keyboard.press("Enter")
    expect(same_page.locator("#story")).to_contain_text("connection refused")  # why

    same_page.wait_for_load_state()
    same_page.keyboard.press("Control+k")
    expect(same_page.locator("#go-hits")).to_contain_text("gone: never connected")
    same_page.keyboard.type("never incident")
    same_page.keyboard.press("Enter")
    expect(same_page).to_have_url(site.url("/alerts/incidents/1"))
    tab_to(same_page, "Your name")
    same_page.keyboard.type("Ada")
    same_page.keyboard.press("Enter")
    # The next keys are for the new page, and the old one also shows who acknowledged the incident.
    expect(same_page.locator("#done")).to_contain_text("Alert acknowledged: gone.")
    expect(same_page.locator("#acknowledged")).to_contain_text("by Ada")
    tab_to(same_page, "Remove acknowledgement")
    same_page.keyboard.press("Enter")
    expect(same_page.locator("#done")).to_have_text("Acknowledgement removed.")
    expect(same_page.locator("#acknowledged")).to_have_text("No")
    keys(same_page, "go")
    expect(same_page).to_have_url(site.url("/"))


def test_shortcuts_lead_from_any_page_to_any_other(site: ZkDashProcess, same_page: Page) -> None:
    same_page.goto(site.url("/"))
    switcher = same_page.get_by_role("navigation", name="Clusters").get_by_role("link")
    wanted = {"gone never connected", "Production healthy", "Add a cluster"}
    site.wait_for(lambda: {" ".join(each.split()) for each in switcher.all_inner_texts()} == wanted, 0, f"{wanted}")
    step_to(same_page, "#cluster-prod .fleet__name a")
    same_page.keyboard.press("Enter")
    expect(same_page).to_have_url(site.url("/clusters/prod"))
    step_to(same_page, "#servers tbody a")
    same_page.keyboard.press("Enter")
    expect(same_page).to_have_url(re.compile("/clusters/prod/servers/"))
    tab_to(same_page, "Production", "Shift+Tab")

    general = {place.shortcut: place.href for place in list_items(Menu.MAIN, Menu.OTHERS) if " " in place.shortcut}
    own = {place.shortcut: place.href for place in list_cluster_pages("prod")}
    more = {"u": "/clusters/prod", "]": "/clusters/gone", "[": "/clusters/gone"}
    same_page.evaluate(RECORD_LINKS)
    keys(same_page, "".join(general | own | more).replace(" ", ""))
    assert same_page.evaluate("window.opened") == [*general.values(), *own.values(), *more.values()]
    for href in {*general.values(), *own.values()} - {"/?view=wall"}:
        expected = general | own if href.startswith("/clusters/") else general
        if href == own["c c"]:  # these two keep the time range
            expected |= {"c c": f"{href}?range=1h", "c t": "/timeline?cluster=prod&view=outages&range=1h"}
        links = {its["data-keys"]: its["href"] for _, its in Markup(site.get(href).text).tags if "data-keys" in its}
        assert expected.items() <= links.items(), href


def test_table_is_paged_sorted_and_filtered(site: ZkDashProcess, same_page: Page) -> None:
    same_page.goto(site.url("/clusters/prod/znodes/wide?tab=children&after=child-399"))
    shown = same_page.locator(".pager")
    tab_to(same_page, "Size")
    expect(same_page.locator("[rel=prev][data-htmx-powered]")).to_be_visible()  # until then, the link loads a new page
    keys(same_page, "p")
    expect(shown).to_contain_text("201–400 of 450")
    expect(same_page.locator("[rel=next][data-htmx-powered]")).to_be_visible()
    keys(same_page, "n")
    expect(shown).to_contain_text("401–450 of 450")
    expect(same_page.locator("#sort-size[data-htmx-powered]")).to_be_focused()
    same_page.keyboard.press("Enter")
    expect(same_page.locator("th", has_text="Size")).to_have_attribute("aria-sort", "descending")
    expect(shown).to_contain_text("1–200 of 450")
    expect(same_page.locator(".part__note")).to_contain_text("Sorted at")  # all children are read
    expect(same_page.locator("#sort-size")).to_be_focused()
    tab_to(same_page, "Text, glob or regex", "Shift+Tab")
    same_page.keyboard.type("child-44")
    same_page.keyboard.press("Enter")
    expect(same_page.locator(".children tr")).to_have_count(10)
    same_page.keyboard.press("Tab")  # letters are typed into a field
    step_to(same_page, ".children a")
    same_page.keyboard.press("Enter")
    expect(same_page).to_have_url(re.compile(r"/znodes/wide/child-44\d$"))


def test_a_view_is_saved_opened_and_removed(site: ZkDashProcess, same_page: Page) -> None:
    same_page.goto(site.url("/timeline?range=24h&state=LOST"))
    same_page.keyboard.press("Control+k")
    focus_is_seen(same_page)
    same_page.keyboard.type("save this")
    same_page.keyboard.press("Enter")
    expect(same_page.get_by_label("Save a view")).to_contain_text("/timeline?range=24h&state=LOST")
    tab_to(same_page, "Name")
    same_page.keyboard.type("Losses")
    same_page.keyboard.press("Enter")
    expect(same_page.locator("#done")).to_have_text("View saved.")
    expect(same_page.locator(".views__one")).to_have_count(1)
    step_to(same_page, ".views__one a")
    same_page.keyboard.press("Enter")
    expect(same_page).to_have_url(site.url("/timeline?range=24h&state=LOST"))
    keys(same_page, "gv")
    expect(same_page).to_have_url(site.url("/views"))
    tab_to(same_page, "Edit Losses")
    same_page.keyboard.press("Enter")
    tab_to(same_page, "Remove Losses")
    same_page.keyboard.press("Enter")
    expect(same_page.locator(".views__one")).to_have_count(0)


def test_two_subtrees_are_compared_and_znodes_are_searched(site: ZkDashProcess, same_page: Page) -> None:
    same_page.goto(site.url("/compare"))
    tab_to(same_page, "Left (before)")
    same_page.keyboard.type("prod:/apps")
    tab_to(same_page, "Right (after)")
    same_page.keyboard.type("prod:/apps/shop")
    same_page.keyboard.press("Enter")
    expect(same_page.locator("#run")).to_have_attribute("data-phase", "done")
    step_to(same_page, "#found a")
    keys(same_page, "gs")
    expect(same_page).to_have_url(site.url("/search"))
    expect(same_page.get_by_label("Name", exact=True)).to_be_focused()
    same_page.keyboard.type("logo")
    same_page.keyboard.press("Enter")
    expect(same_page.get_by_role("link", name="/apps/shop/logo.png")).to_be_visible()
    step_to(same_page, ".hit__path")


@pytest.mark.gate
def test_the_timeline_is_filtered_and_times_are_shown_in_utc(site: ZkDashProcess, same_page: Page) -> None:
    same_page.goto(site.url("/timeline?view=events"))
    tab_to(same_page, "LOST")
    same_page.keyboard.press("Space")
    expect(same_page).to_have_url(re.compile("state=LOST"))
    expect(same_page.locator("#live")).to_have_attribute("data-state", "live")
    tab_to(same_page, "Settings", "Shift+Tab")
    same_page.keyboard.press("Enter")
    tab_to(same_page, "Local")
    same_page.keyboard.press("ArrowRight")
    expect(same_page.get_by_label("UTC", exact=True).last).to_be_checked()
    same_page.keyboard.press("ArrowLeft")
