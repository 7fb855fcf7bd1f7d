"""The main way through zkdash in Firefox. Unlike headless Chromium, it really hides tabs."""

from __future__ import annotations

import asyncio

import pytest

from tests.support.browser.firefox import running_firefox
from tests.support.browser.main_flows import walk_main_flows
from tests.support.network.faults import Proxy
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.trees import Tree

IS_LIVE = "document.getElementById('live').textContent === 'live'"
IS_CONNECTED = """[...document.querySelectorAll("[hx-ws\\\\:connect]")].every(
    one => one._htmx?.ws?.connection?.socket?.readyState === WebSocket.OPEN)"""
"""Firefox logs an error if a page closes a websocket that is still connecting."""


def has_link(name: str) -> str:
    return f"document.querySelector('#tree a[href$=\"/{name}\"]')"


async def test_pages_are_live_in_firefox_even_in_a_hidden_tab(
    unprobed_site: ZkDashProcess, link: Proxy, tree: Tree, tmp_path_factory: pytest.TempPathFactory
) -> None:
    tree.make("/app", b"1")
    async with running_firefox(tmp_path_factory.mktemp("firefox")) as firefox:
        overview = await firefox.open(unprobed_site.url("/"))
        await firefox.wait_for(overview, IS_LIVE)

        znodes = await firefox.open(unprobed_site.url("/clusters/prod/znodes"))
        await firefox.wait_for(znodes, IS_CONNECTED)
        await firefox.evaluate(znodes, f"{has_link('app')}.click()")
        await firefox.wait_for(znodes, "document.title.startsWith('/app ·')")
        tree.make("/sibling")
        await firefox.wait_for(znodes, has_link("sibling"))
        await firefox.wait_for(znodes, IS_CONNECTED)
        await firefox.evaluate(znodes, "history.back()")
        await firefox.wait_for(znodes, f"document.title.startsWith('/ ·') && {IS_LIVE} && {IS_CONNECTED}")

        assert await firefox.evaluate(overview, "document.hidden")
        await asyncio.to_thread(link.refuse)
        await firefox.wait_for(overview, "document.title === '1 unreachable · zkdash'")
        await firefox.wait_for(overview, "document.getElementById('favicon').href.endsWith('=lost')")
        await firefox.wait_for(overview, f"document.querySelector('#cluster-prod[data-state=LOST]') && {IS_LIVE}")
        assert firefox.errors == []


async def test_main_flows_work_in_firefox(unprobed_site, link, tree, tmp_path_factory):
    async with running_firefox(tmp_path_factory.mktemp("firefox")) as firefox:
        await walk_main_flows(firefox, unprobed_site, link, tree)
