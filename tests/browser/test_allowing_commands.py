"""Stock servers only allow `srvr`. The line that the pages offer makes them show the rest."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from kazoo.client import KazooClient
from playwright.sync_api import Page, expect

from tests.conftest import kazoo_client
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.zookeeper import Ensemble, ZooKeeperServer
from zkdash.znodes.stat import hex_id

SETTING = "4lw.commands.whitelist"
CLUSTER = "/clusters/orders"
CHECK_AGAIN_MS = 15_000


@pytest.fixture
def stock_ensemble(tmp_path: Path) -> Iterator[Ensemble]:
    with Ensemble(folder=tmp_path / "servers", whitelist="srvr") as ensemble:
        yield ensemble


@pytest.fixture
def owner(stock_ensemble: Ensemble) -> Iterator[KazooClient]:
    with kazoo_client(stock_ensemble.hosts) as client:
        client.create("/mine", ephemeral=True)
        yield client


def restart_with(server: ZooKeeperServer, line: str) -> None:
    setting, _, value = line.partition("=")
    server.config[setting] = value
    server.kill()
    server.start()


def open_with_clock(open_page: Callable[..., Page], url: str) -> Page:
    page = open_page(own=True)
    page.clock.install()
    page.goto(url)
    page.evaluate("window.wasNeverReloaded = true")
    return page


def wait_until_shown(dash: ZkDashProcess, page: Page, text: str, *, has_advice: bool) -> None:
    """Skip the pauses in which the open page waits before it checks again."""

    def look_again() -> bool:
        page.clock.fast_forward(CHECK_AGAIN_MS)
        page.wait_for_timeout(1500)  # listing the clients takes a second
        content = " ".join((page.locator("main").text_content() or "").split())
        return text in content and (SETTING in content) is has_advice

    try:
        dash.wait_for(look_again, 30, f"the open page to show {text!r}")
    except AssertionError as error:
        error.add_note(page.locator("main").inner_text())
        raise
    assert page.evaluate("window.wasNeverReloaded")


def wait_for_advice(dash: ZkDashProcess, path: str, *, is_expected: bool) -> None:
    dash.wait_for(lambda: (SETTING in dash.get(CLUSTER + path).text) is is_expected, 30, f"the advice on {path}")


def test_line_from_the_page_makes_real_servers_list_their_clients(
    stock_ensemble: Ensemble, owner: KazooClient, zkdash: Callable[..., ZkDashProcess], open_page: Callable[..., Page]
) -> None:
    probing = "probe_every = 1s\nprobe_full_every = 2s\nadmin = off\n"
    dash = zkdash(config=f"[zookeeper:orders]\nservers = {stock_ensemble.hosts}\n{probing}").start()
    dash.wait_state("orders", "CONNECTED", 30)
    live_paths = ("", "/losses", "/charts", "/znodes?tab=holder")
    for path in live_paths:
        wait_for_advice(dash, path, is_expected=True)

    owner_tab = open_with_clock(open_page, dash.url(f"{CLUSTER}/znodes/mine?tab=holder"))
    expect(owner_tab.locator("#owner .enable")).to_contain_text(hex_id(owner.client_id[0]))
    expect(owner_tab.get_by_role("link", name="List watchers")).to_have_count(0)
    page = open_with_clock(open_page, dash.url(f"{CLUSTER}/clients"))
    expect(page.locator(".clients__servers tbody tr")).to_have_count(3)
    line = page.locator(".enable__line code").inner_text()
    assert page.locator(".enable__line .copy").get_attribute("data-copy") == line

    first, *others = [*stock_ensemble.followers(), stock_ensemble.leader()]
    restart_with(first, line)
    wait_until_shown(dash, page, " done ", has_advice=True)
    chips = page.locator(".enable .server-chip")
    expect(chips.filter(has_text="done")).to_contain_text(re.compile(f"{first.address}|server.{first.number}"))
    expect(chips.filter(has_text="to do")).to_have_count(2)

    follower, leader = others
    restart_with(follower, line)
    leader.kill()  # now no server refuses anything, but the page must go on checking
    wait_until_shown(dash, page, f"No data from {leader.address}", has_advice=False)
    restart_with(leader, line)
    wait_until_shown(dash, page, "Reported by 3 servers", has_advice=False)
    wait_until_shown(dash, page, "from 1 address", has_advice=False)
    expect(page.get_by_role("region", name="Clients by address")).to_contain_text("127.0.0.1")
    wait_until_shown(dash, owner_tab, "Connected to", has_advice=False)
    for path in live_paths:
        wait_for_advice(dash, path, is_expected=False)
    assert first.send_four_letter_word("ruok") == "imok"
