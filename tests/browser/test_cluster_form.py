"""The form for a cluster tests while it's filled in, and keeps what is typed."""

from __future__ import annotations

import pytest
from playwright.sync_api import expect

from zkdash.demo import free_port

CONFIG = "[zookeeper]\napp = off\n[web]\nsave_in_browser = yes\n"


@pytest.mark.main_way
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


@pytest.mark.long
def test_pasted_addresses_are_offered_and_listed_and_a_removed_name_is_used_again(zkdash, zookeeper, page):
    dash = zkdash(config=CONFIG).start()
    servers, result = page.get_by_label("Connection string"), page.locator("#cluster-result")
    retired = f"127.0.0.1:{free_port()}"
    page.goto(dash.url("/add-cluster"))

    servers.fill(f"jdbc:hive2://{zookeeper.address},{retired}/;serviceDiscoveryMode=zooKeeper")
    servers.blur()
    page.get_by_role("button", name="Use this").click()
    expect(servers).to_have_value(f"{zookeeper.address},{retired}")
    expect(result.locator(".server-chip")).to_have_text(
        [f"{zookeeper.address} standalone", f"{retired} connection refused", "Path /"]
    )

    for address in (f"{zookeeper.address}/zookeeper", zookeeper.address):
        page.goto(dash.url("/add-cluster"))
        servers.fill(address)
        page.get_by_label("Name", exact=True).fill("orders")
        page.get_by_role("button", name="Add cluster").click()
        expect(page).to_have_url(dash.url("/clusters/orders"))
        expect(page.locator("#failure")).to_have_count(0)
        dash.wait_state("orders", "CONNECTED")

        page.goto(dash.url("/clusters/orders/settings?record=/shop.Orders$Iface"))
        expect(page.get_by_label("Record changes")).to_have_value("`/shop.Orders$Iface`")
        page.get_by_role("button", name="Remove…").click()
        page.get_by_role("button", name="Remove cluster").click()
        expect(page.locator("#done")).to_have_text("Cluster removed.")
