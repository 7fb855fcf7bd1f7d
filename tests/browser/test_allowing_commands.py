"""Stock servers only allow `srvr`. The line that the pages offer makes them show the rest."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect

from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.zookeeper import Ensemble, ZooKeeperServer

SETTING = "4lw.commands.whitelist"
CHECK_AGAIN_MS = 15_000


@pytest.fixture
def stock_ensemble(tmp_path: Path) -> Iterator[Ensemble]:
    with Ensemble(folder=tmp_path / "servers", whitelist="srvr") as ensemble:
        yield ensemble


def restart_with(server: ZooKeeperServer, line: str) -> None:
    setting, _, value = line.partition("=")
    server.config[setting] = value
    server.kill()
    server.start()


def test_line_from_the_page_makes_real_servers_list_their_clients(
    stock_ensemble: Ensemble, zkdash: Callable[..., ZkDashProcess], page: Page
) -> None:
    probing = "probe_every = 1s\nprobe_full_every = 2s\nadmin = off\n"
    dash = zkdash(config=f"[zookeeper:orders]\nservers = {stock_ensemble.hosts}\n{probing}").start()
    dash.wait_state("orders", "CONNECTED", 30)
    for path in ("/losses", "/charts", "/clients"):
        dash.wait_for(lambda path=path: SETTING in dash.get(f"/clusters/orders{path}").text or None, 30, "the block")

    page.clock.install()
    page.goto(dash.url("/clusters/orders/clients"))
    expect(page.locator(".clients__servers tbody tr")).to_have_count(3)
    expect(page.get_by_role("heading", name="See which clients are connected")).to_be_visible()
    page.evaluate("window.wasNeverReloaded = true")
    line = page.locator(".enable__line code").inner_text()
    assert page.locator(".enable__line .copy").get_attribute("data-copy") == line

    def wait_until_open_page_shows(text: str, *, lacks: str = "\0") -> None:
        def look_again() -> bool | None:
            page.clock.fast_forward(CHECK_AGAIN_MS)
            page.wait_for_timeout(1500)
            content = " ".join((page.locator("#clients").text_content() or "").split())
            return (text in content and lacks not in content) or None

        try:
            dash.wait_for(look_again, 30, text)
        except AssertionError as error:
            error.add_note(page.locator("#clients").text_content() or "")
            raise

    first, *others = [*stock_ensemble.followers(), stock_ensemble.leader()]
    restart_with(first, line)
    wait_until_open_page_shows(" done ")
    done = page.locator(".enable .server-chip", has_text="done")
    expect(done).to_contain_text(re.compile(f"{first.address}|server.{first.number}"))
    expect(page.locator(".enable .server-chip", has_text="to do")).to_have_count(2)

    for server in others:
        restart_with(server, line)
    wait_until_open_page_shows("from 1 address", lacks=SETTING)
    expect(page.get_by_role("region", name="Clients by address")).to_contain_text("127.0.0.1")
    assert page.evaluate("window.wasNeverReloaded")
    assert first.send_four_letter_word("ruok") == "imok"
    for path in ("", "/losses", "/charts"):
        dash.wait_for(lambda path=path: SETTING not in dash.get(f"/clusters/orders{path}").text or None, 30, "no block")
