"""zkdash behind a real nginx that removes /zkdash from the paths that it forwards."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect

from tests.browser.conftest import OpenPage
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.nginx import nginx
from tests.support.website.signed import PASSWORD, user
from zkdash.config.access import write_users
from zkdash.demo import free_port

pytestmark = pytest.mark.browser

PUBLIC_URL = "public_url = https://127.0.0.1:{port}/zkdash\n"


@pytest.fixture
def page(open_page: OpenPage) -> Page:
    return open_page(own=True, ignore_https_errors=True)


@contextmanager
def behind_stripping_nginx(folder: Path, config: str) -> Iterator[tuple[str, ZkDashProcess]]:
    """Yield the public URL and the process. `config` continues [web]; {port} in it is nginx's."""
    port = free_port()
    config = f"[web]\nlisten = 127.0.0.1:0\n{config.format(port=port)}"
    process = ZkDashProcess(folder / "zkdash", config, f"prod=127.0.0.1:{free_port()}").start()
    trailing_slash = {f":{process.port};": f":{process.port}/;"}
    with closing(process), nginx(folder / "nginx", port, process.port, trailing_slash):
        yield f"https://127.0.0.1:{port}/zkdash", process


def test_sign_in_and_live_pages_work_with_public_url(tmp_path: Path, page: Page) -> None:
    write_users(tmp_path / "users", [user("ada")])
    access = f"[access]\nsign_in = basic\nusers_file = {tmp_path}/users\n[grant:everybody]\nusers = *\n"
    with behind_stripping_nginx(tmp_path, PUBLIC_URL + access) as (address, _):
        page.goto(f"{address}/timeline?cluster=prod")
        page.get_by_label("Name").fill("ada")
        page.get_by_label("Password").fill(PASSWORD)
        page.get_by_role("button", name="Sign in").click()
        expect(page).to_have_url(f"{address}/timeline?cluster=prod")

        page.get_by_role("link", name="zkdash", exact=True).click()
        expect(page).to_have_url(f"{address}/")
        expect(page.locator("#live")).to_have_attribute("data-state", "live")


@pytest.mark.gate
def test_pages_and_the_api_still_work_without_the_proxy(tmp_path: Path, page: Page) -> None:
    with behind_stripping_nginx(tmp_path, PUBLIC_URL) as (_, process):
        assert process.cluster("prod")["name"] == "prod"
        page.goto(process.url("/"))
        expect(page.locator("#live")).to_have_attribute("data-state", "live")


@pytest.fixture(scope="module")
def address_with_base_path(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """The public URL of a zkdash that expects the prefix."""
    config = f"base_path = /zkdash\n{PUBLIC_URL}"
    with behind_stripping_nginx(tmp_path_factory.mktemp("base-path"), config) as (address, _):
        yield address


@pytest.mark.parametrize("path", ["/", "/clusters/prod"])
def test_page_names_the_cause_if_base_path_is_set(address_with_base_path: str, page: Page, path: str) -> None:
    page.goto(f"{address_with_base_path}{path}")

    expect(page.get_by_text("a proxy has removed the prefix")).to_be_visible()


def test_overview_names_the_cause_if_zkdash_does_not_know_its_path(tmp_path: Path, page: Page) -> None:
    with behind_stripping_nginx(tmp_path, "") as (address, process):
        page.goto(process.url("/"))
        expect(page.get_by_text("set [web] public_url")).to_be_hidden()

        tab = page.context.new_page()  # its scripts and styles fail to load
        tab.goto(f"{address}/")
        expect(tab.get_by_text("set [web] public_url")).to_be_in_viewport()
