"""The tree and its pane show what is there: beyond the loaded rows, after an outage, a typo and Back."""

from __future__ import annotations

import re

import pytest
from playwright.sync_api import expect

from tests.conftest import kazoo_client
from tests.support.browser.live_pages import LIVE, STOP_CLOCKS


@pytest.fixture
def client(tree):
    with kazoo_client(tree.address) as client:
        transaction = client.transaction()
        for path in ("/a", "/a/inner", "/topics", *(f"/topics/topic-{number:03}" for number in range(450))):
            transaction.create(path, f"value of {path}".encode())
        transaction.commit()
        yield client


@pytest.fixture
def topics(shared_dash, client, tree, page):
    """The URL of a znode with more children than the tree loads. The page shows it."""
    url = shared_dash.url(f"/clusters/prod/znodes{tree.root}/topics")
    page.goto(url)
    return url


def get_row(page, name):
    return page.get_by_role("treeitem", name=name, exact=True)


def get_field(page):
    return page.get_by_label("Filter or znode path")


def expect_shown(page, name):
    expect(page.locator("#node-shown")).to_have_attribute("data-path", re.compile(f"/{name}$"))
    expect(get_row(page, name)).to_have_attribute("aria-selected", "true")


def test_filter_finds_and_opens_a_child_that_is_not_loaded(topics, page):
    get_field(page).fill("TOPIC-25")
    expect(page.locator("#tree-found")).to_contain_text("10 matches in the open branches.")

    get_field(page).press("Enter")
    expect_shown(page, "topic-250")

    get_field(page).press("Escape")
    expect(get_row(page, "topic-251")).to_have_count(0)
    page.get_by_text("Show next 200").click()
    expect(get_row(page, "topic-251")).to_have_count(1)
    expect_shown(page, "topic-250")


def test_filter_says_when_there_are_more_matches_and_follows_changes(topics, page, client):
    get_field(page).fill("topic-")
    expect(page.locator("#tree-found")).to_contain_text("At least 200 matches")

    get_field(page).fill("topic-449")
    expect(get_row(page, "topic-449")).to_be_visible()
    client.delete("/topics/topic-449")
    expect(page.locator("#tree-found")).to_contain_text("No matches")


def test_filter_does_not_count_at_least_no_matches(topics, page):
    only_a_further_page = '<li role="treeitem" class="tree__more"></li>'
    of_zkdash = {"Zkdash-Response": "1"}
    page.route(re.compile("filter=zzz"), lambda route: route.fulfill(body=only_a_further_page, headers=of_zkdash))

    get_field(page).fill("zzz")

    expect(page.locator("#tree-found > span")).to_have_text("No matches so far. Not all children were searched.")


def test_failure_to_load_children_is_withdrawn_when_the_connection_is_back(topics, page):
    expect(page.locator("#live")).to_have_attribute("data-state", LIVE)
    page.evaluate(STOP_CLOCKS)  # otherwise, the page announces a pause of the machine as a lost connection
    page.evaluate(
        """() => new MutationObserver(([{ addedNodes }]) => window.announced ??= addedNodes[0]?.textContent)
            .observe(document.getElementById("announcer"), { childList: true })"""
    )
    page.route(re.compile("tree=more"), lambda route: route.abort(), times=1)
    with page.expect_event("requestfailed"):
        get_row(page, "a").locator(".tree__toggle").click()
    expect(get_row(page, "a")).not_to_have_attribute("aria-busy", "true")
    assert page.evaluate("window.announced") == "The children couldn't be loaded"

    get_row(page, "a").locator(".tree__toggle").click()

    expect(get_row(page, "inner")).to_be_visible()
    expect(page.locator("#announcer")).to_be_empty()


def test_keys_keep_the_tab_and_move_by_pages(topics, page):
    page.goto(f"{topics}/topic-000?tab=stat")
    get_row(page, "topic-000").press("ArrowDown")
    expect_shown(page, "topic-001")
    expect(page.locator("#node-tabs [aria-current]")).to_have_text("Stat")

    page.keyboard.press("PageDown")
    expect(page).to_have_url(re.compile(r"/topic-0[1-9]\d\?tab=stat$"))
    page.keyboard.press("PageUp")
    expect_shown(page, "topic-001")


def test_mistyped_path_keeps_the_tree_and_the_text(topics, page, tree):
    get_field(page).fill(f"{tree.root}/topcis")
    get_field(page).press("Enter")

    expect(page.locator("#node")).to_contain_text("topcis doesn't exist")
    expect(get_row(page, "topic-000")).to_be_visible()
    expect(page.get_by_role("treeitem", selected=True)).to_have_count(0)
    expect(get_field(page)).to_have_value(f"{tree.root}/topcis")
    page.go_back()
    expect_shown(page, "topics")


def test_back_from_another_page_keeps_the_open_branches(topics, page):
    get_row(page, "a").locator(".tree__toggle").click()
    expect(get_row(page, "inner")).to_be_visible()
    page.get_by_role("link", name="History", exact=True).click()
    expect(page).to_have_url(re.compile("/changes"))

    page.go_back()

    expect(get_row(page, "inner")).to_be_visible()


@pytest.mark.gate
def test_deleted_rows_do_not_pile_up(topics, page, client):
    transaction = client.transaction()
    for number in range(100):
        transaction.create(f"/a/job-{number}")
    transaction.commit()
    page.goto(topics.replace("/topics", "/a"))
    page.evaluate(
        """() => new MutationObserver(() => {
            window.mostDeleted = Math.max(window.mostDeleted ?? 0, document.querySelectorAll(".tree__gone").length);
        }).observe(document.body, { subtree: true, childList: true })"""
    )

    transaction = client.transaction()
    for number in range(100):
        transaction.delete(f"/a/job-{number}")
    transaction.commit()

    expect(get_row(page, "job-99")).to_have_count(0)
    assert page.evaluate("window.mostDeleted") == 5


def test_pane_shows_its_znode_when_the_cluster_is_back(zkdash, link, client, tree, page):
    dash = zkdash(f"prod={link.address}{tree.root}").start()
    dash.wait_state("prod", "CONNECTED")
    page.goto(dash.url("/clusters/prod/znodes/topics/topic-000"))
    link.refuse()
    dash.wait_state("prod", "SUSPENDED")
    get_row(page, "topic-001").click()
    expect(page.locator("#failure")).to_have_attribute("data-status", "503")

    link.heal()

    expect_shown(page, "topic-001")
