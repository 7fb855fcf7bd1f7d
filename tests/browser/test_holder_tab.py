"""The tab *Owner*: it loads when it is opened, and live updates keep its content."""

from __future__ import annotations

import re
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial

import pytest
from kazoo.client import KazooClient
from playwright.sync_api import Page, expect

from tests.conftest import kazoo_client
from tests.support.deadlines import patience_s
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.trees import Tree
from tests.support.servers.zookeeper import Ensemble
from zkdash.features.znodes.view import Tab
from zkdash.znodes.stat import hex_id

OpenPage = Callable[..., Page]


@pytest.fixture
def held(tree: Tree) -> str:
    """The path of an ephemeral znode."""
    return f"{tree.root}{tree.make('/held', b'first', ephemeral=True)}"


@pytest.mark.gate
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
    expect(page.locator("#watchers .tabs__count")).to_have_text("1")  # the pane's own watch isn't counted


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


def read_part(page: Page) -> str:
    """Return the text of the tab, without what changes by itself: times, counts and the ports of clients."""
    return re.sub(r"\b\d[\d.,]*(\s(ms|s|min)\b)?( ago)?|just now", "", page.locator("#node-part").inner_text())


@contextmanager
def repeating_a_transaction(client: KazooClient) -> Iterator[None]:
    """Keep the client's last request the same. An idle one would ping."""

    def repeat() -> None:
        while not is_done.wait(0.2):
            transaction = client.transaction()
            transaction.check("/", -1)
            transaction.commit()

    is_done = threading.Event()
    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        is_done.set()
        thread.join()


def equals_reload(page: Page, fresh: Page) -> bool:
    fresh.goto(page.url)
    expect(fresh.locator("[aria-busy]")).to_have_count(0)
    return read_part(page) == read_part(fresh)


@pytest.mark.long
@pytest.mark.timeout(20 * patience_s())
def test_every_open_tab_equals_a_reload_after_a_restart_and_a_new_owner(tmp_path, zkdash, open_page):
    with Ensemble(1, tmp_path / "servers", whitelist="srvr") as ensemble:
        (server,) = ensemble.servers
        with kazoo_client(server.address) as first:
            first.create("/mine", b"first", ephemeral=True)
            probing = "probe_every = 1s\nprobe_full_every = 2s\nadmin = off\n"
            dash = zkdash(config=f"[zookeeper:znodes-test]\nservers = {server.address}\n{probing}").start()
            dash.wait_for(
                lambda: "4lw.commands" in dash.get("/clusters/znodes-test/znodes?tab=holder").text, 30, "advice"
            )
            urls = [f"/clusters/znodes-test/znodes{path}?tab={tab}" for path in ("/mine", "") for tab in Tab]
            context = open_page(own=True).context
            pages = [context.new_page() for _ in urls]
            for page, url in zip(pages, urls, strict=True):
                assert page.goto(dash.url(url)).status == 200
                page.evaluate("window.neverReloaded = true")

            server.config["4lw.commands.whitelist"] = "srvr,ruok,mntr,conf,cons,dump,wchp"
            server.kill()
            dash.wait_state("znodes-test", "SUSPENDED")
            server.start()
            with kazoo_client(server.address) as second, repeating_a_transaction(second):
                takeover = second.transaction()
                takeover.delete("/mine")
                takeover.create("/mine", b"second", ephemeral=True)
                takeover.commit()

                owner_tab = pages[urls.index("/clusters/znodes-test/znodes/mine?tab=holder")]
                expect(owner_tab.locator("#holder dl")).to_contain_text(hex_id(second.client_id[0]), timeout=60_000)
                fresh = context.new_page()
                for page in pages:
                    dash.wait_for(partial(equals_reload, page, fresh), 30, page.url)
                    assert page.evaluate("window.neverReloaded"), page.url
