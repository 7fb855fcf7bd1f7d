"""What zkdash is for, from end to end: real servers die, the open pages show it, and the hook is called."""

from __future__ import annotations

import re

import pytest
from playwright.sync_api import Page, expect

from tests.browser.conftest import MakeProcess
from tests.support.browser.live_pages import never_reloaded, open_live
from tests.support.deadlines import SESSION_TIMEOUT_S, patience_s
from tests.support.fakes.webhook import HookSink
from tests.support.processes.share_links import share
from tests.support.servers.zookeeper import ZooKeeperServer
from tests.support.website.team_views import team_form


@pytest.mark.main_way
def test_lost_quorum_reaches_the_open_overview_a_team_view_and_a_hook(own_ensemble, zkdash, open_page):
    with HookSink().serving() as sink:
        config = f"[zookeeper]\nsession_timeout = {SESSION_TIMEOUT_S}s\n{sink.config(group_wait='0s')}"
        dash = zkdash(f"prod={own_ensemble.hosts}", config=config).start()
        dash.wait_for(lambda: dash.api("/clusters/prod/ensemble")["serving"] == 3, patience_s(), "all servers")
        overview, team_view = pages = open_page(), open_page()
        open_live(overview, dash, "/")
        open_live(team_view, dash, share(dash.port, **team_form("prod")))
        expect(overview.locator("#cluster-prod")).to_contain_text("healthy")
        expect(team_view.get_by_role("main")).to_contain_text("3 of 3 serving")
        for page in pages:
            expect(page.get_by_role("main")).not_to_contain_text("No quorum")

        for server in own_ensemble.followers():
            server.kill()
        expect(overview.locator("#cluster-prod")).to_have_attribute("data-state", "LOST")
        for page in pages:
            expect(page.get_by_role("main")).to_contain_text("No quorum")
            assert never_reloaded(page)
        dash.wait_for(lambda: "cluster.lost" in sink.types("prod"), 0, "the hook")


@pytest.mark.gate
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
