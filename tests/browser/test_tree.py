"""The tree of znodes in a browser: keyboard, pages of children, and links that replace only part of the page."""

from __future__ import annotations

import re

import pytest
from playwright.sync_api import Locator, Page, expect

from tests.browser.conftest import DEEP, WIDE
from tests.support.browser.axe import violations
from tests.support.browser.keyboard import focus_is_seen
from tests.support.processes.zkdash_process import ZkDashProcess

SCROLL_ITS_PANE = """(part) => {
  let pane = part;
  while (pane.scrollHeight <= pane.clientHeight || getComputedStyle(pane).overflowY === "visible") {
    pane = pane.parentElement;
  }
  pane.scrollTop = pane.scrollTop ? 0 : 20;
}"""


@pytest.fixture
def tree(site: ZkDashProcess, page: Page) -> Locator:
    """The tree of prod, with the focus on its root."""
    page.goto(site.url("/clusters/prod/znodes/"))
    page.evaluate("performance.now = () => 0")  # the tree searches for letters typed within 0.6 s
    tree = page.get_by_role("tree")
    tree.locator('[role="treeitem"][tabindex="0"]').focus()
    return tree


def focused(tree: Locator) -> Locator:
    return tree.locator('[role="treeitem"]:focus')


def expect_focus(tree: Locator, name: str) -> None:
    expect(focused(tree)).to_have_accessible_name(name)


def test_tree_is_a_single_tab_stop_and_navigated_by_keys(tree: Locator, page: Page) -> None:
    expect(tree.locator('[role="treeitem"][tabindex="0"]')).to_have_count(1)
    assert set(tree.get_by_role("link").evaluate_all("all => all.map(one => one.tabIndex)")) == {-1}
    keys = page.keyboard
    keys.press("Tab")
    expect(focused(tree)).to_have_count(0)
    keys.press("Shift+Tab")
    expect(focused(tree)).to_have_attribute("aria-level", "1")
    focus_is_seen(page)
    keys.press("ArrowDown")
    first = focused(tree).get_by_role("link").inner_text()
    expect(focused(tree)).to_have_attribute("aria-level", "2")
    keys.press("End")
    expect(focused(tree)).not_to_have_accessible_name(first)
    keys.press("Home")
    expect(focused(tree)).to_have_attribute("aria-level", "1")

    keys.type("app")
    expect_focus(tree, "apps")
    expect(focused(tree)).to_have_attribute("aria-expanded", "false")
    keys.press("ArrowRight")
    expect(focused(tree)).to_have_attribute("aria-expanded", "true")
    keys.press("ArrowRight")
    expect_focus(tree, "shop")
    expect(focused(tree)).to_have_attribute("aria-level", "3")
    keys.press("ArrowLeft")
    expect_focus(tree, "apps")
    keys.press("ArrowLeft")
    expect(focused(tree)).to_have_attribute("aria-expanded", "false")


@pytest.mark.main_way
def test_enter_opens_a_znode_without_reloading_the_page(tree: Locator, page: Page) -> None:
    page.evaluate("window.neverReloaded = true")
    page.keyboard.type("clusterprops")
    page.keyboard.press("Enter")
    expect(page.locator("#node-shown")).to_have_attribute("data-path", "/clusterprops.json")
    expect(page).to_have_url(re.compile("/clusters/prod/znodes/clusterprops.json$"))
    expect(page.locator("#value")).to_contain_text('"urlScheme": "http"')
    expect(page).to_have_title("/clusterprops.json · Production · 1 never connected, 1 healthy · zkdash")
    assert page.evaluate("window.neverReloaded")
    share = page.get_by_role("link", name="Share", exact=True)
    share.evaluate("one => { one.onclick = () => false; }")  # stay here: its address is set when it's clicked
    share.click()
    expect(share).to_have_attribute("href", re.compile(r"/shares/new\?of=.*clusterprops.json$"))
    page.go_back()
    expect(page.locator("#node-shown")).to_have_attribute("data-path", "/")


def test_children_are_loaded_in_pages_of_200(tree: Locator, page: Page) -> None:
    page.keyboard.type("wide")
    page.keyboard.press("ArrowRight")
    children = tree.locator('[aria-expanded="true"]:has-text("wide") + [role="group"] > li')
    expect(children).to_have_count(201)  # 200 children and the row for loading more
    for expected in (401, WIDE):
        tree.get_by_text("Show", exact=False).last.click()
        expect(children).to_have_count(expected)
    expect(children.last.get_by_role("treeitem")).to_have_attribute("aria-posinset", str(WIDE))
    expect(children.last.get_by_role("treeitem")).to_have_attribute("aria-setsize", str(WIDE))
    assert children.get_by_role("link").all_inner_texts() == [f"child-{number:03}" for number in range(WIDE)]


def test_script_in_names_and_data_stays_text(site: ZkDashProcess, page: Page) -> None:
    page.goto(site.url("/clusters/prod/znodes/apps/shop"))
    page.get_by_role("treeitem", name="<script>alert(1)<").get_by_role("link").click()
    expect(page.locator("#node-shown")).to_have_attribute("data-path", "/apps/shop/<script>alert(1)<")
    page.get_by_role("link", name="Children 1").click()
    page.locator(".children").get_by_role("link").click()
    expect(page.locator("#value")).to_have_text("<img src=x onerror=alert(1)>")


def test_every_column_of_the_children_is_visible(site: ZkDashProcess, page: Page) -> None:
    page.goto(site.url("/clusters/prod/znodes/apps/shop?tab=children&sort=-created"))
    table = page.get_by_role("region", name="Child znodes")
    table.get_by_role("link", name="features").evaluate("one => { one.textContent = 'a-long-name-'.repeat(9); }")
    data = table.get_by_text("database.url=")
    for width in (1280, 1024, 360):
        page.set_viewport_size({"width": width, "height": 2000})
        for column in ("Name", "Children", "Size", "Modified", "Created"):
            expect(table.get_by_role("link", name=column, exact=True)).to_be_in_viewport(ratio=1)
        assert table.evaluate("one => one.scrollWidth - one.clientWidth") <= 0, width
        expect(data).to_be_visible()
        assert width < 1280 or data.evaluate("one => one.scrollWidth - one.clientWidth") <= 0
    data.hover()
    expect(page.locator("#tip")).to_contain_text("database.url=")


@pytest.mark.parametrize("width", [1280, 360])
def test_url_of_a_deep_znode_expands_the_tree_to_it(site: ZkDashProcess, page: Page, width: int) -> None:
    page.set_viewport_size({"width": width, "height": 800})
    page.goto(site.url(f"/clusters/prod/znodes{DEEP}"))
    selected = page.get_by_role("tree").locator('[aria-selected="true"]')
    expect(selected).to_have_count(1)
    expect(selected).to_have_accessible_name("level-24")
    name = selected.locator('[aria-current="page"]')
    expect(name).to_have_text("level-24")
    expect(name).to_be_in_viewport(ratio=1)
    expect(page.locator("#value")).to_contain_text("deepest")


def test_enter_in_the_filter_without_a_match_leads_to_the_search(site: ZkDashProcess, page: Page) -> None:
    page.goto(site.url("/clusters/prod/znodes"))
    page.get_by_label("Filter or znode path").fill("MOTD ")
    expect(page.locator("#tree-found")).to_contain_text("No matches")

    page.keyboard.press("Enter")
    expect(page.get_by_role("link", name="Search all znodes")).to_be_focused()
    page.keyboard.press("Enter")

    expect(page.locator("#results")).to_contain_text("/apps/shop/motd")


def test_slash_filters_the_tree_and_arrow_keys_show_each_znode(site: ZkDashProcess, page: Page) -> None:
    page.goto(site.url("/clusters/prod/znodes/apps/shop"))
    tree, shown = page.get_by_role("tree"), page.locator("#node-shown")
    tree.locator('[tabindex="0"]').focus()
    page.keyboard.type("/CONFIG")
    expect(page.locator("#tree-found")).to_contain_text("in the open branches")
    expect(page.get_by_role("link", name="Search all znodes")).to_have_attribute("href", re.compile("name=CONFIG"))
    expect(tree.get_by_role("treeitem", name="motd")).to_be_hidden()
    page.keyboard.press("Enter")
    expect(shown).to_have_attribute("data-path", "/apps/shop/config")
    expect(focused(tree)).not_to_have_attribute("aria-expanded", re.compile(""))  # a leaf has no arrow
    expect(page.locator("#value .syntax-key").first).to_have_text('"currency"')
    expect(page).to_have_url(re.compile("/config#filter=CONFIG$"))

    page.keyboard.press("/")
    page.keyboard.press("Escape")
    expect(tree.get_by_role("treeitem", name="motd")).to_be_visible()
    page.keyboard.press("ArrowDown")
    following = focused(tree).get_by_role("link").inner_text()
    expect(shown).to_have_attribute("data-path", f"/apps/shop/{following}")
    expect(page).to_have_url(re.compile(f"/{following}$"))
    page.go_back()  # to where the steps began
    expect(shown).to_have_attribute("data-path", "/apps/shop")
    page.get_by_role("link", name="Sizes").click()
    expect(page).to_have_url(re.compile("/usage"))
    expect(page.get_by_role("link", name="Znodes", exact=True).and_(page.locator("[data-keys]"))).to_have_attribute(
        "aria-current", "page"
    )


def test_filter_comes_from_the_url_and_panes_scroll_by_themselves(site: ZkDashProcess, page: Page) -> None:
    page.set_viewport_size({"width": 1440, "height": 200})
    page.goto(site.url("/clusters/prod/znodes/apps/shop/config#filter=conf"))
    field, motd = page.get_by_label("Filter or znode path"), page.get_by_role("treeitem", name="motd")
    expect(field).to_have_value("conf")
    expect(motd).to_be_hidden()
    field.press("Escape")
    expect(motd).to_be_visible()
    expect(page).to_have_url(re.compile("/config$"))

    parts = {"tree": "#tree", "data": "#L1", "facts": "#node-facts"}
    for scrolled in parts:
        before = {name: page.locator(selector).bounding_box()["y"] for name, selector in parts.items()}
        page.locator(parts[scrolled]).evaluate(SCROLL_ITS_PANE)
        moved = [name for name, selector in parts.items() if page.locator(selector).bounding_box()["y"] != before[name]]
        assert moved == [scrolled]

    page.set_viewport_size({"width": 1440, "height": 900})
    page.get_by_role("button", name="More actions").click()
    assert violations(page, "#node-menu") == {}


def test_tabs_are_between_the_path_and_the_data_on_a_phone(site: ZkDashProcess, page: Page) -> None:
    page.set_viewport_size({"width": 390, "height": 800})

    page.goto(site.url("/clusters/prod/znodes/apps/shop/config"))

    tops = [page.locator(selector).bounding_box()["y"] for selector in ("#node .way", "#node-tabs", "#L1")]
    assert tops == sorted(tops)


def test_arrow_keys_work_at_once_and_a_locked_znode_says_so(site: ZkDashProcess, page: Page) -> None:
    page.goto(site.url("/clusters/prod/znodes/apps/shop/config"))
    locked = page.get_by_role("treeitem", name="secret")
    expect(locked).to_contain_text("no access")
    expect(locked).not_to_have_attribute("aria-expanded", re.compile(""))
    page.keyboard.press("ArrowLeft")
    expect(page.locator("#node-shown")).to_have_attribute("data-path", "/apps/shop")
