"""The form for a cluster tests while it's filled in, and keeps what is typed."""

from __future__ import annotations

from playwright.sync_api import expect

CONFIG = "[zookeeper]\napp = off\n[web]\nsave_in_browser = yes\n"


def test_first_cluster_is_tested_added_and_removed(zkdash, zookeeper, page):
    dash = zkdash(config=CONFIG).start()
    servers, name = page.get_by_label("Connection string"), page.get_by_label("Name", exact=True)
    result = page.locator("#cluster-result")
    page.goto(dash.url("/"))

    servers.fill(f"{zookeeper.address}/missing")
    servers.blur()
    expect(result).to_contain_text("/missing doesn't exist")
    expect(name).to_have_value("missing")
    expect(page.get_by_role("button", name="Add anyway")).to_be_visible()

    name.fill("orders")
    dash.configure(f"{CONFIG}[zookeeper:other]\nservers = {zookeeper.address}\n")
    dash.sighup()
    expect(page.locator("#board")).to_contain_text("other")
    servers.fill(zookeeper.address)
    servers.press("Enter")
    expect(result).to_contain_text("zkdash can read the znodes.")
    expect(name).to_have_value("orders")

    page.get_by_role("button", name="Add cluster").click()
    expect(page).to_have_url(dash.url("/clusters/orders"))
    expect(page.locator("#done")).to_have_text("Cluster added.")

    page.get_by_role("button", name="Maintenance").click()
    page.get_by_role("link", name="Cluster settings…").click()
    page.get_by_role("button", name="Remove…").click()
    page.get_by_role("button", name="Remove cluster").click()
    expect(page.locator("#done")).to_have_text("Cluster removed.")
    assert [cluster["name"] for cluster in dash.api("/clusters")["clusters"]] == ["other"]
