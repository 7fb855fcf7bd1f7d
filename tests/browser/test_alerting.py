"""Alerts in a browser: by keyboard, without JavaScript, live."""

from __future__ import annotations

from collections.abc import Callable
from datetime import UTC, datetime

import pytest
from playwright.sync_api import Page, expect

from tests.support.network.http import OUR_FORM, request
from tests.support.processes.zkdash_process import ZkDashProcess
from zkdash.demo import free_port

OpenPage = Callable[..., Page]


def test_an_incident_is_acknowledged_without_javascript(site: ZkDashProcess, open_page: OpenPage) -> None:
    page = open_page(java_script_enabled=False)
    page.goto(site.url("/alerts"))
    page.get_by_role("button", name="Acknowledge gone: never connected").click()
    expect(page.locator("#done")).to_contain_text("Alert acknowledged")
    expect(page).to_have_url(site.url("/alerts"))
    expect(page.get_by_text("Acknowledged", exact=True)).to_be_visible()
    # The cluster's page shows it a moment later, and can't update itself without JavaScript.
    site.wait_for(lambda: "Add your name" in site.get("/clusters/gone").text, 0, "the cluster's page to show it")
    page.goto(site.url("/clusters/gone"))
    page.get_by_role("link", name="Add your name").click()
    page.locator("#act").get_by_label("Your name").fill("Ada")
    page.get_by_role("button", name="Add your name").click()
    expect(page.locator("#acknowledged")).to_contain_text("by Ada")
    expect(page.locator("#act").get_by_label("Your name")).to_have_value("Ada")
    page.get_by_role("button", name="Remove acknowledgement").click()
    expect(page.locator("#acknowledged")).to_have_text("No")


@pytest.mark.gate
def test_silence_can_be_created_and_ended_by_keyboard(site: ZkDashProcess, page: Page) -> None:
    page.goto(site.url("/alerts/silences/new?clusters=nothing-*"))
    page.get_by_label("Reason").focus()
    page.keyboard.type("a new kernel")
    page.keyboard.press("Tab")
    page.keyboard.type("Grace")
    page.keyboard.press("Enter")
    expect(page.get_by_role("heading", level=1)).to_have_text("a new kernel")
    expect(page.locator("#silence")).to_have_attribute("data-state", "active")
    page.get_by_role("button", name="End now").click()
    expect(page.locator("#silence")).to_have_attribute("data-state", "over")


def test_silence_form_uses_and_shows_the_readers_zone(site: ZkDashProcess, open_page: OpenPage) -> None:
    year = datetime.now(UTC).year + 1
    page = open_page(own=True, timezone_id="America/New_York")
    page.goto(site.url("/alerts/silences/new?clusters=nothing-*&rules=lost&reason=work&lasts=8:00"))
    preview = page.locator("#silence-preview")
    expect(preview).to_contain_text("8:00")
    expect(page.locator("#silence-form")).to_contain_text("Time zone: America/New_York")

    page.get_by_text("Custom", exact=True).click()
    for month, end in (("01", "13:00"), ("07", "12:00")):
        page.get_by_label("From", exact=True).fill(f"{year}-{month}-15T22:00")
        expect(preview.locator("time").last).to_have_attribute("datetime", f"{year}-{month}-16T{end}:00.000Z")

    page.get_by_label("Recurring window").fill("02:00-04:00")
    for choice, zone in (("utc", "UTC"), ("own", "America/New_York")):
        page.locator(f"#zone [value={choice}]").dispatch_event("click")
        expect(preview).to_contain_text(f"02:00-04:00 {zone}")
    page.get_by_role("button", name="Create silence").click()
    expect(page.locator("#silence")).to_contain_text("02:00-04:00 America/New_York")
    page.get_by_role("button", name="End now").click()


def test_silence_form_says_utc_and_has_a_preview_without_javascript(site: ZkDashProcess, open_page: OpenPage) -> None:
    page = open_page(java_script_enabled=False, timezone_id="America/New_York")
    page.goto(site.url("/alerts/silences/new?clusters=nothing-*&rules=lost"))
    expect(page.locator("#silence-form")).to_contain_text("Time zone: UTC")
    page.get_by_text("Custom", exact=True).click()
    page.get_by_label("Recurring window").fill("02:00-04:00")
    page.get_by_role("button", name="Update preview").click()
    expect(page.locator("#silence-preview")).to_contain_text("04:00:00 UTC")


def test_result_of_a_test_message_appears_live(site: ZkDashProcess, page: Page) -> None:
    page.goto(site.url("/alerts/routes/nobody"))
    page.get_by_role("button", name="Send test").click()
    expect(page.locator("#done")).to_contain_text("Test started")
    row = page.locator(".delivery--open")
    expect(row).to_contain_text("Test notification from zkdash")
    expect(row).to_contain_text("can't connect")

    toggle = page.get_by_role("link", name="Test notification from zkdash").first
    for is_expanded in ("false", "true"):
        expect(page.locator("#live")).to_have_attribute("data-state", "live")
        toggle.press("Enter")
        expect(toggle).to_have_attribute("aria-expanded", is_expanded)
        expect(toggle).to_be_focused()

    row.get_by_role("button", name="Retry now").click()
    expect(page.locator("#done")).to_contain_text("Notification resent")
    row.get_by_role("link", name="All details").click()
    expect(page.locator("#tries")).to_contain_text("No response")
    expect(page.locator("#delivery")).to_have_attribute("data-state", "owed")


def test_hook_only_runs_after_a_question(zkdash, page, tmp_path):
    runs = tmp_path / "runs"
    runs.touch()
    hook = f"type = command\ncommand = sh -c 'echo run >> \"{runs}\"; exit 1'\non = LOST\nfor = 1h\n"
    dash = zkdash(f"c=127.0.0.1:{free_port()}", config=f"[alert:restart]\n{hook}").start()
    question = page.get_by_role("alertdialog", name="Run restart now?")

    def run_hook(button, times):
        page.get_by_role("button", name=button).click()
        question.get_by_role("button", name="Run hook").click()
        dash.wait_for(
            lambda: [each["tries"] for each in dash.api("/deliveries")["deliveries"]] == [times], 0, "the run"
        )

    page.goto(dash.url("/alerts/receivers"))
    page.get_by_role("button", name="Send test").press("Enter")
    expect(question.get_by_role("button", name="Cancel")).to_be_focused()
    page.keyboard.press("Enter")
    expect(question).to_be_hidden()
    assert dash.api("/deliveries")["deliveries"] == []

    page.get_by_role("link", name="restart", exact=True).click()
    run_hook("Send test", times=1)
    run_hook("Retry now", times=2)
    page.get_by_role("link", name="All details").click()
    run_hook("Resend", times=3)
    assert runs.read_text().split() == ["run"] * 3


def test_sending_one_form_keeps_the_note_in_another(site: ZkDashProcess, page: Page) -> None:
    page.goto(site.url("/alerts/incidents/1"))
    page.get_by_label("Note for your team").fill("half a no")
    page.locator("#add-note [name=text]").fill("Checked the disks")
    page.get_by_role("button", name="Add note").click()

    expect(page.locator("#done")).to_have_text("Note added.")
    expect(page.get_by_label("Note for your team")).to_have_value("half a no")
    expect(page.locator("#add-note [name=text]")).to_have_value("")


def test_acknowledgement_by_another_user_keeps_typed_note(site: ZkDashProcess, page: Page) -> None:
    page.goto(site.url("/alerts/incidents/1"))
    expect(page.locator("#live")).to_have_attribute("data-state", "live")
    page.get_by_label("Note for your team").fill("half a no")
    request(site.port, "POST", "/alerts/incidents/1/acknowledge", headers=OUR_FORM, body=b"by=Grace")
    expect(page.locator("#acknowledged")).to_contain_text("by Grace")
    expect(page.get_by_label("Note for your team")).to_have_value("half a no")
    page.get_by_label("Note for your team").clear()
    expect(page.get_by_role("button", name="Remove acknowledgement")).to_be_visible()
    request(site.port, "POST", "/alerts/incidents/1/unacknowledge", headers=OUR_FORM)
    expect(page.locator("#acknowledged")).to_have_text("No")
