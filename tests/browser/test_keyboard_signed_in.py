"""Actions of signed-in people by keyboard alone: signing in and out, the audit log, links, formats."""

from __future__ import annotations

import re
from collections.abc import Iterator
from urllib.parse import urlencode

import pytest
from playwright.sync_api import Page, expect

from tests.browser.conftest import OpenPage
from tests.support.browser.keyboard import focus_is_seen, keys, step_to, tab_to
from tests.support.network.http import OUR_FORM, request
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.website.signed import PASSWORD, ada_is_admin
from zkdash.demo import free_port


@pytest.fixture(scope="module")
def guarded(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ZkDashProcess]:
    """A zkdash that people sign in to: ada is an admin."""
    folder = tmp_path_factory.mktemp("guarded")
    config = f"""\
{ada_is_admin(folder)}
[zookeeper:prod]
servers = 127.0.0.1:{free_port()}
"""
    process = ZkDashProcess(folder / "zkdash", config).start()
    yield process
    process.close()


@pytest.fixture(scope="module")
def cookie(guarded: ZkDashProcess) -> tuple[str, str]:
    """The name and the value of the cookie that ada gets when she signs in."""
    form = urlencode({"user": "ada", "password": PASSWORD, "next": "/"}).encode()
    answer = request(guarded.port, "POST", "/sign-in", headers=OUR_FORM, body=form)
    name, _, value = answer.headers["set-cookie"].partition(";")[0].partition("=")
    return name, value


@pytest.fixture
def ada(guarded: ZkDashProcess, cookie: tuple[str, str], open_page: OpenPage) -> Page:
    """A page on which ada is signed in."""
    page = open_page(viewport={"width": 1280, "height": 900}, reduced_motion="reduce")
    name, value = cookie
    page.context.add_cookies([{"name": name, "value": value, "url": guarded.url("/")}])
    page.goto(guarded.url("/timeline?range=24h"))
    expect(page.locator("#live")).to_have_attribute("data-state", "live")  # its keyboard shortcuts work
    return page


def sign_in(page: Page, password: str) -> None:
    """Sign in as ada. The first empty field has the focus."""
    if page.locator("#user").input_value() == "":
        expect(page.locator("#user")).to_be_focused()
        focus_is_seen(page)
        page.keyboard.type("ada")
        tab_to(page, "Password")
    expect(page.locator("#password")).to_be_focused()
    focus_is_seen(page)
    page.keyboard.type(password)
    page.keyboard.press("Enter")


@pytest.mark.main_way
def test_sign_in_a_wrong_password_and_sign_out(guarded: ZkDashProcess, open_page: OpenPage) -> None:
    page = open_page(viewport={"width": 360, "height": 800})
    page.goto(guarded.url("/timeline?range=24h"))
    sign_in(page, "wrong horse")
    expect(page.get_by_role("alert")).to_have_text("Incorrect username or password.")
    sign_in(page, PASSWORD)
    expect(page).to_have_url(guarded.url("/timeline?range=24h"))
    for name in ("Menu", "ada", "Sign out"):
        tab_to(page, name)
        page.keyboard.press("Enter")
    expect(page.get_by_role("button", name="Sign in", exact=True)).to_be_visible()
    expect(page.locator("#user")).to_be_focused()


def test_audit_log_is_filtered_and_downloaded(guarded: ZkDashProcess, ada: Page) -> None:
    expect(ada.locator("[data-keys='g y']")).to_have_attribute("href", "/account")
    keys(ada, "gu")
    expect(ada).to_have_url(guarded.url("/audit"))
    tab_to(ada, "User")
    ada.keyboard.type("ada")
    ada.keyboard.press("Tab")
    focus_is_seen(ada)
    ada.keyboard.type("s")  # "signed in". If a second letter came too late, it would choose another action
    ada.keyboard.press("Tab")
    ada.keyboard.press("Enter")  # in the cluster field
    expect(ada).to_have_url(guarded.url("/audit?who=ada&action=sign-in"))
    did = ada.locator("tbody td:nth-child(3)")
    expect(did.filter(has_not_text="signed in")).to_have_count(0)
    expect(did).not_to_have_count(0)
    tab_to(ada, "Reset")
    assert ada.evaluate("document.activeElement.href") == guarded.url("/audit")
    tab_to(ada, "Export CSV")
    with ada.expect_download() as download:
        ada.keyboard.press("Enter")
    assert "sign-in" in download.value.path().read_text()


def test_a_view_is_shared_opened_and_revoked(guarded: ZkDashProcess, ada: Page) -> None:
    tab_to(ada, "Share")
    ada.keyboard.press("Enter")
    expect(ada.locator("#share-form")).to_contain_text("Page: /timeline?range=24h")
    tab_to(ada, "Title")
    ada.keyboard.type("A day")
    ada.keyboard.press("Enter")
    expect(ada.get_by_role("dialog").get_by_role("heading", level=1)).to_have_text("Shared: A day")
    link = ada.locator("#link")
    expect(link).to_have_value(re.compile(r"/s/[\w-]{43}$"))
    address = link.input_value()
    expect(link).to_be_focused()
    assert link.evaluate("one => one.selectionEnd - one.selectionStart") == len(address)  # Ctrl+C copies all of it
    tab_to(ada, "All links")
    ada.keyboard.press("Enter")
    expect(ada).to_have_url(guarded.url("/shares"))
    step_to(ada, "tbody a")
    tab_to(ada, "Actions for A day")
    ada.keyboard.press("Enter")
    tab_to(ada, "Revoke…")
    ada.keyboard.press("Enter")
    expect(ada.get_by_role("button", name="Cancel")).to_be_focused()
    tab_to(ada, "Revoke link")
    ada.keyboard.press("Enter")
    expect(ada.locator("#done")).to_contain_text("Link revoked")
    expect(ada.locator("tbody tr")).to_contain_text("Revoked by ada")
    ada.goto(address)
    expect(ada.get_by_role("heading", name="Link unavailable")).to_be_visible()


def test_locale_is_chosen_in_settings_without_leaving_the_page(guarded: ZkDashProcess, ada: Page) -> None:
    address = ada.url
    tab_to(ada, "ada")
    ada.keyboard.press("Enter")
    tab_to(ada, "Locale")
    ada.keyboard.type("V")  # Vietnamese, the only one with this letter
    ada.keyboard.press("Tab")
    expect(ada.get_by_role("button", name="Apply")).to_be_focused()
    focus_is_seen(ada)
    with ada.expect_navigation():
        ada.keyboard.press("Enter")
    expect(ada).to_have_url(address)
    ada.goto(guarded.url("/locale"))
    expect(ada.locator("#sample")).to_contain_text("1.234.567,5")
