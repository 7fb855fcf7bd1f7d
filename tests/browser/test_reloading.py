"""From an empty configuration file to a cluster and a receiver, without a restart or a signal."""

from __future__ import annotations

import pytest
from playwright.sync_api import expect

from tests.support.fakes.webhook import HookSink
from tests.support.network.http import request


def test_cluster_and_receiver_are_added_with_the_reload_button(zkdash, zookeeper, page):
    dash = zkdash(config="# nothing yet\n").start()
    banner = page.locator("#banner-edited")
    reload = page.get_by_role("button", name="Reload")
    page.goto(dash.url("/"))
    page.get_by_label("Connection string").fill(zookeeper.address)
    page.get_by_label("Name", exact=True).fill("prod")
    page.get_by_role("button", name="Test connection").click()
    expect(page.locator("#cluster-result")).to_contain_text("Connected.")
    lines = page.get_by_role("region", name="Configuration", exact=True).inner_text()

    dash.configure(lines.replace("servers", "servrs"))
    expect(banner).to_contain_text("servrs")
    expect(reload).to_have_count(0)
    dash.configure(lines)
    expect(reload).to_be_visible()
    assert dash.api("/clusters")["clusters"] == []
    reload.click()
    expect(page.locator("#done")).to_have_text("Configuration reloaded.")
    expect(banner).to_have_count(0)
    dash.wait_state("prod", "CONNECTED")

    with HookSink().serving() as hook:
        page.goto(dash.url("/alerts"))
        dash.configure(f"{lines}\n[alert:team]\nurl = {hook.url}\n")
        reload.click()
        expect(page).to_have_url(dash.url("/alerts"))
        page.get_by_role("link", name="Receivers").first.click()
        page.get_by_role("button", name="Send test").click()
        dash.wait_for(lambda: hook.hits, 0, "the test notification")


@pytest.mark.gate
def test_only_admins_see_an_edit_and_undoing_it_ends_the_notice(zkdash):
    config = "[access]\nsign_in = proxy\nproxy_addresses = 127.0.0.1\n[grant:ops]\nusers = *\nrole = operator\n"
    config += "[grant:admins]\nusers = ada\nrole = admin\n"
    dash = zkdash(config=config).start()

    def sees_edit(user):
        return "banner-edited" in dash.get("/", X_Forwarded_User=user).text

    dash.configure(f"{config}[zookeeper:new]\nservers = 127.0.0.1:1\n")
    dash.wait_for(lambda: sees_edit("ada"), 0, "the notice")
    assert not sees_edit("bob")
    assert "/add-cluster" not in dash.get("/", X_Forwarded_User="bob").text.partition("<dialog")[0]
    headers = {"X-Forwarded-User": "bob", "Origin": dash.url("").rstrip("/")}
    refusal = request(dash.port, "POST", "/reload", headers=headers)
    assert (refusal.status, "Only admins" in refusal.text) == (403, True)

    dash.configure(config)
    dash.wait_for(lambda: not sees_edit("ada"), 0, "the end of the notice")
    assert "Configuration reloaded" not in dash.log
