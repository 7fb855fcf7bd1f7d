"""Signing out at a proxy on another origin, and removing a person."""

from __future__ import annotations

from collections.abc import Iterator
from urllib.parse import urlencode

import pytest
from playwright.sync_api import expect

from tests.browser.conftest import OpenPage
from tests.support.browser.axe import violations
from tests.support.network.http import OUR_FORM, request
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.website.team_views import team_form
from zkdash.demo import free_port

ADA = {"X-Forwarded-User": "ada"}


@pytest.fixture(scope="module")
def elsewhere(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """The URL of a page on another origin."""
    process = ZkDashProcess(tmp_path_factory.mktemp("elsewhere"), "").start()
    yield process.url("/locale")
    process.close()


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory, elsewhere: str) -> Iterator[ZkDashProcess]:
    config = f"""\
[access]
sign_in = proxy
proxy_addresses = 127.0.0.1
sign_out_url = {elsewhere}
[grant:admins]
users = *
role = admin
[zookeeper:prod]
servers = 127.0.0.1:{free_port()}
"""
    process = ZkDashProcess(tmp_path_factory.mktemp("site"), config).start()
    yield process
    process.close()


def test_sign_out_reaches_another_origin(site: ZkDashProcess, elsewhere: str, open_page: OpenPage) -> None:
    page = open_page(own=True, extra_http_headers=ADA)
    page.goto(site.url("/account"))
    page.locator("main").get_by_role("button", name="Sign out").click()
    expect(page).to_have_url(elsewhere)


@pytest.mark.gate
def test_admin_removes_a_person_and_keeps_their_view(site: ZkDashProcess, open_page: OpenPage) -> None:
    form = urlencode(team_form("prod")).encode()
    request(site.port, "POST", "/shares", headers=OUR_FORM | {"X-Forwarded-User": "leo"}, body=form)
    page = open_page(own=True, extra_http_headers=ADA)
    page.goto(site.url("/account/everybody"))

    page.get_by_role("button", name="More actions for leo").click()
    page.get_by_role("link", name="Remove…").click()
    expect(page.get_by_label("Kafka team")).to_be_checked()
    assert violations(page, "main") == {}
    page.get_by_role("button", name="Remove this person").click()

    expect(page.locator("#done")).to_contain_text("the views that you took over, so replace those")
    expect(page.get_by_role("table", name="People").get_by_role("rowheader")).to_have_text(["ada you", "leo"])
