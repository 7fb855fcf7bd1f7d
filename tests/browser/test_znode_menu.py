"""The dialogs of a znode's menu in a browser."""

from __future__ import annotations

import json

import pytest
from playwright.sync_api import Page, expect

from tests.browser.conftest import OpenPage
from tests.support.browser.axe import violations
from tests.support.processes.zkdash_process import ZkDashProcess

ZNODE = "/clusters/prod/znodes/apps/shop"


def open_dialog(page: Page, entry: str) -> None:
    page.get_by_role("button", name="More actions").click()
    page.get_by_role("button", name=entry).click()


@pytest.mark.parametrize(
    ("url", "has_scripts", "with_acls"),
    [(ZNODE, True, False), (ZNODE, False, True), ("/clusters/prod/usage?path=/apps/shop", True, True)],
)
def test_export_has_acls_only_on_request(
    site: ZkDashProcess, open_page: OpenPage, url: str, has_scripts: bool, with_acls: bool
) -> None:
    page = open_page(java_script_enabled=has_scripts)
    page.goto(site.url(url))
    open_dialog(page, "Export…")
    page.get_by_label("Include ACLs").set_checked(with_acls)

    with page.expect_download() as download:
        page.locator("#node-export").get_by_role("button", name="Export").click()

    first_znode = json.loads(download.value.path().read_text())["znodes"][0]
    assert (first_znode["path"], "acl" in first_znode) == ("/apps/shop", with_acls)
    expect(page.locator("#node-export")).to_be_visible(visible=not has_scripts)


def test_page_says_what_an_export_has_skipped(site: ZkDashProcess, page: Page) -> None:
    def export(url: str) -> int:
        page.goto(site.url(url))
        open_dialog(page, "Export…")
        with page.expect_response(lambda response: "skipped_by" in response.url and response.status != 202) as ended:
            page.locator("#node-export").get_by_role("button", name="Export").click()
        return ended.value.status

    assert export(ZNODE) == 204

    export("/clusters/prod/znodes")
    expect(page.get_by_role("dialog")).to_contain_text("zkdash skipped 1 znode and everything below it.")
    expect(page.get_by_role("dialog").get_by_role("listitem")).to_have_text(["/secret No read permission"])
    assert violations(page, "dialog:modal") == {}
    page.get_by_role("button", name="Close").click()
    expect(page.get_by_role("dialog")).to_have_count(0)


@pytest.mark.parametrize(("entry", "way_out"), [("Export…", "Cancel"), ("zkCli commands…", "Close")])
def test_dialog_replaces_the_menu_and_returns_the_focus(
    site: ZkDashProcess, page: Page, entry: str, way_out: str
) -> None:
    page.goto(site.url(ZNODE))
    for close in (lambda: page.keyboard.press("Escape"), page.get_by_role("button", name=way_out).click):
        open_dialog(page, entry)
        expect(page.locator("#node-menu")).to_be_hidden()
        assert violations(page, "dialog:modal") == {}

        close()
        expect(page.get_by_role("dialog")).to_have_count(0)
        expect(page.get_by_role("button", name="More actions")).to_be_focused()


@pytest.mark.gate
def test_operator_saves_a_view_from_the_bar_and_not_in_share(site: ZkDashProcess, page: Page) -> None:
    page.goto(site.url(ZNODE))
    expect(page.get_by_role("link", name="Save this view")).to_be_visible()

    page.get_by_role("link", name="Share", exact=True).click()

    expect(page.locator("#share")).to_contain_text("Create link")
    expect(page.locator("#share")).not_to_contain_text("Save this view")
