"""What zkdash is for, from end to end: a real server dies, the open page shows it, and the hook is called."""

from __future__ import annotations

import re

import pytest
from playwright.sync_api import Page, expect

from tests.browser.conftest import MakeProcess
from tests.support.deadlines import SESSION_TIMEOUT_S
from tests.support.fakes.webhook import HookSink
from tests.support.servers.zookeeper import ZooKeeperServer


@pytest.mark.main_way
def test_server_dies_and_returns_while_the_overview_is_open(
    own_server: ZooKeeperServer, zkdash: MakeProcess, page: Page
) -> None:
    with HookSink().serving() as sink:
        config = f"[zookeeper]\nsession_timeout = {SESSION_TIMEOUT_S}s\n{sink.config(group_wait='0s')}"
        dash = zkdash(f"prod={own_server.address}", config=config).start()
        page.goto(dash.url("/"))
        page.evaluate("window.neverReloaded = true")
        cluster = page.locator("#cluster-prod")
        expect(cluster).to_contain_text("healthy")
        expect(page).to_have_title("1 healthy · zkdash")

        own_server.kill()
        expect(cluster).to_have_attribute("data-state", "LOST")
        expect(cluster).to_contain_text(re.compile("Down|Unreachable"))
        dash.wait_for(lambda: "cluster.lost" in sink.types("prod"), 0, "the hook")

        own_server.start()
        expect(cluster).to_have_attribute("data-state", "CONNECTED")
        dash.wait_for(lambda: "cluster.recovered" in sink.types("prod"), 0, "the hook of the recovery")
        assert sink.types("prod").count("cluster.lost") == 1
        assert page.evaluate("window.neverReloaded")
