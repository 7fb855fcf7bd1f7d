"""A znode's page in a browser while the znode changes: tree, table, data, and unsaved input."""

from __future__ import annotations

import re
from collections.abc import Iterator

import pytest
from kazoo.client import KazooClient
from playwright.sync_api import Page, expect

from tests.conftest import kazoo_client
from tests.support.browser.live_pages import STOP_CLOCKS
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.trees import Tree
from zkdash.features.znodes.tree import MAX_BRANCHES

NAMES = ("one", "two", "inner", "late")
RECORD_UPDATES = """window.updated = []; addEventListener("htmx:ws:after:message:incoming", ({ target }) => {
    if (target.id === "node-socket") window.updated.push(target.getAttribute("hx-ws:connect"));
})"""
"""Records the URL of the selected znode's websocket with each update. From the first one on, zkdash sees changes."""


@pytest.fixture
def app(tree: Tree) -> str:
    """The path of the znode that changes."""
    return f"{tree.root}/app"


@pytest.fixture
def client(tree: Tree) -> Iterator[KazooClient]:
    with kazoo_client(tree.address) as client_of_tree:
        client_of_tree.ensure_path("/app/one")
        client_of_tree.create("/app/two", b'{"size": 1}')
        yield client_of_tree


@pytest.mark.main_way
def test_tree_and_table_show_created_and_deleted_children(
    shared_dash: ZkDashProcess, client: KazooClient, page: Page, app: str
) -> None:
    page.goto(shared_dash.url(f"/clusters/prod/znodes{app}?tab=children"))
    tree, table = page.get_by_role("tree"), page.locator(".children")
    expect(table.locator("tr")).to_have_count(2)
    page.get_by_label("Text, glob or regex").press_sequentially("half typ")
    client.create("/app/in-between-", b"", ephemeral=True, sequence=True)
    rows = tree.locator('[aria-selected="true"] + [role="group"]').get_by_role("treeitem")
    expect(rows).to_have_count(3)
    assert rows.get_by_role("link").all_inner_texts() == ["in-between-0000000002", "one", "two"]
    expect(rows.first).to_have_attribute("aria-description", "ephemeral, sequential, 0 children")
    expect(table.locator("tr").first).to_contain_text("ephemeral, sequential")
    client.delete("/app/one")
    expect(rows).to_have_count(2)
    expect(rows.last).to_have_attribute("aria-posinset", "2")
    expect(table.locator("tr")).to_have_count(2)
    expect(page.get_by_label("Text, glob or regex")).to_have_value("half typ")
    expect(page.get_by_label("Text, glob or regex")).to_be_focused()


def test_live_updates_follow_the_selected_znode(
    shared_dash: ZkDashProcess, client: KazooClient, page: Page, app: str
) -> None:
    page.goto(shared_dash.url(f"/clusters/prod/znodes{app}"))
    page.evaluate(STOP_CLOCKS)
    page.evaluate(RECORD_UPDATES)
    page.get_by_role("tree").get_by_role("link", name="two").click()
    expect(page.locator("#node-shown")).to_have_attribute("data-path", f"{app}/two")
    page.wait_for_function("() => window.updated.some(url => url.includes('two'))", polling=100)
    place = page.locator("#L2").bounding_box()
    client.set("/app/two", b'{"size": 2}')
    expect(page.locator("#L2.line--changed .line__note")).to_have_attribute("data-note", "was 1")
    assert page.locator("#L2").bounding_box() == place
    expect(page.locator("#node-news del")).to_contain_text('"size": 1')
    expect(page.locator("#node-news ins")).to_contain_text('"size": 2')
    expect(page.locator("#value")).to_contain_text('"size": 2')
    expect(page.locator("#live")).to_have_attribute("data-state", "live")


def test_znode_that_gets_its_first_child_can_be_expanded(
    shared_dash: ZkDashProcess, client: KazooClient, page: Page, app: str
) -> None:
    with page.expect_websocket(lambda socket: "two" in socket.url) as opened:
        page.goto(shared_dash.url(f"/clusters/prod/znodes{app}/two"))
    opened.value.wait_for_event("framereceived")
    tree = page.get_by_role("tree")
    row, inner = (tree.get_by_role("treeitem", name=name, exact=True) for name in ("two", "inner"))
    expect(row).not_to_have_attribute("aria-expanded", "true")
    client.create("/app/two/inner", b"")
    expect(inner).to_be_visible()
    client.delete("/app/two/inner")
    expect(inner).to_have_count(0)
    expect(row).not_to_have_attribute("aria-expanded", "true")


@pytest.mark.gate
def test_every_expanded_branch_is_live_and_survives_back(
    shared_dash: ZkDashProcess, client: KazooClient, page: Page, app: str
) -> None:
    client.create("/app/one/inner")
    page.goto(shared_dash.url(f"/clusters/prod/znodes{app}"))
    tree = page.get_by_role("tree")
    one, two, inner, late = (tree.get_by_role("treeitem", name=name, exact=True) for name in NAMES)
    one.locator(".tree__toggle").click()
    expect(inner).to_be_visible()
    two.get_by_role("link").click()
    expect(page.locator("#node-shown")).to_have_attribute("data-path", f"{app}/two")
    page.go_back()
    expect(page.locator("#node-shown")).to_have_attribute("data-path", app)
    expect(tree.locator('[aria-selected="true"]')).to_have_accessible_name("app")
    expect(page).to_have_title(re.compile(f"^{app} · "))

    # One change at a time, because any update shows all branches. The first may come with the new websocket.
    client.create("/app/one/late")
    expect(late).to_be_visible()
    client.delete("/app/two")
    expect(two).to_have_count(0)
    client.delete("/app/one/late")
    expect(late).to_have_count(0)

    expect(inner).to_be_visible()
    expect(page.locator("#live")).to_have_text("live")
    page.keyboard.press("Control+k")
    expect(page.locator("#go")).to_be_visible()


def test_later_page_of_a_branch_is_live(shared_dash: ZkDashProcess, client: KazooClient, page: Page, app: str) -> None:
    transaction = client.transaction()
    for number in range(250):
        transaction.create(f"/app/one/child-{number:03}")
    transaction.commit()
    page.goto(shared_dash.url(f"/clusters/prod/znodes{app}/one/child-240"))
    rows = page.get_by_role("tree").get_by_role("link", name="child-")
    expect(rows).to_have_count(50)
    client.delete("/app/one/child-200")
    client.create("/app/one/child-240, too")
    expect(rows.first).to_have_text("child-201")
    expect(rows.nth(40)).to_have_text("child-240, too")
    page.get_by_text("Show previous 200").click()
    expect(rows).to_have_count(250)
    client.delete("/app/one/child-000")
    expect(rows.first).to_have_text("child-001")


def test_znode_appears_with_its_tree_when_it_is_created(
    shared_dash: ZkDashProcess, client: KazooClient, page: Page, app: str
) -> None:
    page.goto(shared_dash.url(f"/clusters/prod/znodes{app}/soon"))
    client.create("/app/soon", b"here")
    expect(page.locator("#value")).to_contain_text("here")
    expect(page.get_by_role("tree").locator('[aria-selected="true"]')).to_have_accessible_name("soon")


def test_a_path_is_completed_while_it_is_typed(
    shared_dash: ZkDashProcess, client: KazooClient, page: Page, app: str
) -> None:
    page.goto(shared_dash.url("/clusters/prod/znodes/"))
    bar = page.get_by_label("Filter or znode path")
    bar.fill(f"{app}/")
    bar.press_sequentially("t")
    # On a slow machine, an earlier completion with several options may still be shown.
    expect(page.locator(f'#path-completions option:only-child[value="{app}/two"]')).to_be_attached()
    bar.press_sequentially("wo")
    bar.press("Enter")
    expect(page.locator("#node-shown")).to_have_attribute("data-path", f"{app}/two")


def test_tree_says_when_more_branches_are_open_than_are_watched(
    shared_dash: ZkDashProcess, client: KazooClient, page: Page, app: str
) -> None:
    transaction = client.transaction()
    for number in range(MAX_BRANCHES):
        transaction.create(f"/app/one/{number}")
        transaction.create(f"/app/one/{number}/leaf")
    transaction.commit()
    page.goto(shared_dash.url(f"/clusters/prod/znodes{app}/one"))
    limit = page.locator("#tree-limit")
    expect(limit).to_be_hidden()
    page.locator('[aria-selected="true"] + ul .tree__toggle').evaluate_all("all => all.forEach(one => one.click())")
    expect(page.get_by_role("treeitem", name="leaf")).to_have_count(MAX_BRANCHES)
    expect(limit).to_contain_text(f"aren't live. zkdash watches up to {MAX_BRANCHES} branches")
    page.locator('[aria-selected="true"] > .tree__toggle').click()
    expect(limit).to_be_hidden()
