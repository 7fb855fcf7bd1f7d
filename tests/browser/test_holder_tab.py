"""The tab *Owner*: it loads when it is opened, and live updates keep its content."""

from __future__ import annotations

import re
from collections.abc import Callable

import pytest
from kazoo.client import KazooClient
from playwright.sync_api import Page, expect

from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.trees import Tree
from zkdash.znodes.stat import hex_id

OpenPage = Callable[..., Page]


@pytest.fixture
def held(tree: Tree) -> str:
    """The path of an ephemeral znode."""
    return f"{tree.root}{tree.make('/held', b'first', ephemeral=True)}"


@pytest.mark.main_way
def test_holder_tab_queries_servers_and_watchers_need_a_click(
    shared_dash: ZkDashProcess, page: Page, held: str, root_client: KazooClient
) -> None:
    page.goto(shared_dash.url(f"/clusters/prod/znodes{held}"))
    page.get_by_role("link", name="Owner").click()
    holder = page.locator("#holder")
    expect(holder).to_contain_text(hex_id(root_client.client_id[0]))
    expect(holder).to_contain_text("127.0.0.1:")
    expect(page.locator("#watchers table")).to_have_count(0)
    root_client.get(held, watch=lambda _event: None)
    page.get_by_role("link", name="List watchers").click()
    expect(page.locator("#watchers table")).to_contain_text(hex_id(root_client.client_id[0]))
    expect(page).to_have_url(re.compile(r"\?tab=holder$"))


def test_holder_tab_keeps_its_content_when_the_znode_changes(
    shared_dash: ZkDashProcess, open_page: OpenPage, held: str, root_client: KazooClient
) -> None:
    page = open_page(own=True)
    page.goto(shared_dash.url(f"/clusters/prod/znodes{held}?tab=holder"))
    expect(page.locator("#holder dl")).to_be_visible()
    asked: list[str] = []
    page.on("request", lambda request: asked.append(request.url))
    root_client.set(held, b"second, and longer")
    expect(page.locator(".node__facts")).to_contain_text("18 bytes")
    expect(page.locator("#holder dl")).to_be_visible()
    assert [url for url in asked if "/holder" in url] == []
