"""From zkdash setup to a colleague on call, and from a rule in the browser to the hook, on a real server."""

from __future__ import annotations

import pytest
from playwright.sync_api import expect

from tests.support.browser.axe import violations
from tests.support.fakes.webhook import HookSink
from tests.support.processes.team import PASSWORD, running_team

PHONE = {"width": 390, "height": 844}


@pytest.fixture
def sink():
    with HookSink().serving() as serving:
        yield serving


@pytest.fixture
def team(own_server, sink, tmp_path):
    config = f"[zookeeper:prod]\nservers = {own_server.address}\nprobe_every = 1s\nprobe_full_every = 1s\n"
    with running_team(tmp_path, f"{config}[alert:hook]\nurl = {sink.url}\ngroup_wait = 0\n") as running:
        running.dash.wait_for(lambda: "CONNECTED" in running.ada.get("/api/v1/clusters/prod").text, 0, "the session")
        yield running


@pytest.fixture
def admin(team, open_page):
    page = open_page(own=True, ignore_https_errors=True)
    page.goto(f"{team.url}/sign-in")
    page.get_by_label("Username").fill("ada")
    page.get_by_label("Password").fill(PASSWORD)
    page.get_by_role("button", name="Sign in").click()
    page.wait_for_url(f"{team.url}/")
    return page


def wait_for_title(team, sink, words):
    def has_arrived():
        return any(words in hit.json()["data"].get("title", "") for hit in sink.hits)

    team.dash.wait_for(has_arrived, 30, f"a message with {words}")


def test_new_colleague_acknowledges_an_outage_on_a_phone(team, admin, own_server, sink, open_page):
    admin.goto(f"{team.url}/account/everybody")
    admin.get_by_role("button", name="Add a person").click()
    admin.get_by_label("Username").fill("bob")
    assert violations(admin, "main") == {}
    admin.get_by_role("button", name="Add and create link").click()
    link = admin.get_by_role("dialog", name="Send this link to bob").locator("code").inner_text()

    phone = open_page(own=True, ignore_https_errors=True, viewport=PHONE)
    phone.goto(link)
    phone.get_by_label("Password", exact=True).fill(PASSWORD)
    phone.get_by_label("Repeat password").fill(PASSWORD)
    assert violations(phone, "main") == {}
    phone.get_by_role("button", name="Save and sign in").click()
    expect(phone.locator("#done")).to_have_text("Password saved.")

    own_server.kill()
    team.dash.wait_for(lambda: "cluster.lost" in sink.types("prod"), 30, "the hook")
    phone.goto(sink.hits[-1].json()["data"]["url"])
    phone.get_by_role("button", name="Acknowledge", exact=True).click()
    expect(phone.locator("#done")).to_contain_text("Alert acknowledged")
    assert '"bob"' in team.ada.get("/api/v1/incidents").text

    admin.get_by_role("link", name="Done").click()
    admin.get_by_role("button", name="role of bob").click()
    admin.get_by_role("button", name="Viewer Sees").click()
    admin.get_by_role("button", name="Undo").click()
    expect(admin.locator("#done")).to_contain_text("bob is now an operator.")


def test_used_password_link_says_so_at_once_and_a_newer_one_opens_in_the_same_tab(tmp_path, open_page):
    with running_team(tmp_path) as team:
        used = team.read_link(team.ada.post("/account/everybody", {"user": "bob", "role": "viewer", "action": "add"}))
        team.choose_password(team.visitor(), used)

        page = open_page(own=True, ignore_https_errors=True)
        page.goto(used)
        expect(page.get_by_role("alert")).to_contain_text("already used")
        expect(page.get_by_role("link", name="Sign in")).to_have_attribute("href", "/sign-in")
        assert violations(page, "main") == {}

        page.goto(team.read_link(team.ada.post("/account/everybody", {"user": "bob", "action": "reset"})))
        page.get_by_label("Password", exact=True).fill(PASSWORD)
        page.get_by_label("Repeat password").fill(PASSWORD)
        page.get_by_role("button", name="Save and sign in").click()
        expect(page.locator("#done")).to_have_text("Password saved.")
        page.close()


def test_changed_limit_reaches_the_hook_and_turning_it_off_asks_first(team, admin, sink):
    admin.goto(f"{team.url}/alerts/rules")
    rule = admin.locator("#rule-znodes")
    rule.locator("summary").click()
    rule.get_by_label("Warning above").fill("1")
    rule.get_by_label("For in all").fill("0")
    expect(rule.get_by_role("status")).to_contain_text("Notifies: Nobody")
    rule.get_by_label("Critical above").fill("2")
    expect(rule.get_by_role("status")).to_contain_text("Notifies: hook if critical")
    assert violations(admin, "main") == {}
    rule.get_by_label("Critical above").press("Enter")

    wait_for_title(team, sink, "too many znodes")
    expect(rule.locator("summary")).to_contain_text("Firing")
    expect(rule.locator(".rule__fired")).to_contain_text("1")

    rule.locator("summary").click()
    rule.locator("form").get_by_text("Off", exact=True).click()
    rule.get_by_role("button", name="Save rule").click()
    expect(rule.get_by_role("status")).to_contain_text("hook gets “No longer monitored”")
    rule.get_by_role("button", name="Turn off anyway").click()
    wait_for_title(team, sink, "No longer monitored")


def test_znode_rule_is_tested_saved_edited_and_deleted(team, admin, sink):
    admin.goto(f"{team.url}/clusters/prod/znodes/zookeeper")
    admin.get_by_role("button", name="More actions").click()
    admin.get_by_role("link", name="Create an alert rule…").click()
    expect(admin.locator("#new-rule").get_by_role("status")).to_contain_text("Wouldn't fire now.")
    assert violations(admin, "main") == {}
    admin.get_by_role("button", name="Save rule").click()

    rule = admin.locator("#rule-znode-zookeeper")
    rule.locator("summary").click()
    rule.get_by_label("For", exact=True).fill("0")
    rule.get_by_label("Alert when").select_option(label="More children than")
    rule.get_by_label("Number, duration or expression").fill("1")
    rule.get_by_role("button", name="Test rule").click()
    expect(rule.get_by_role("status")).to_contain_text("Would fire now.")
    rule.get_by_role("button", name="Save rule").click()
    wait_for_title(team, sink, "/zookeeper")

    rule.locator("summary").click()
    rule.get_by_role("button", name="Delete rule…").click()
    rule.get_by_role("button", name="Delete rule", exact=True).click()
    expect(admin.locator("#done")).to_have_text("Rule deleted.")
    expect(rule).to_have_count(0)
