"""Going back to the moment before a deletion, in a browser."""

from __future__ import annotations

import re
from collections.abc import Callable
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect

from tests.support.browser.axe import violations
from tests.support.browser.overflow import spills
from tests.support.builders.made_up_log import MadeUpLog
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.timeouts import LONG_SESSION_S
from tests.support.servers.trees import Tree


@pytest.fixture
def dash(zkdash: Callable[..., ZkDashProcess], tree: Tree, tmp_path: Path) -> ZkDashProcess:
    """Watches prod, whose files show that /shop/coupons was deleted while a client had waited a minute for a lock."""
    tree.make("/shop")
    log = MadeUpLog()
    log.create(f"{tree.root}/shop/coupons/summer", b"10 % off")
    for number in range(2):
        log.create(f"{tree.root}/locks/checkout/_c_{number}-lock-{number:010}", is_ephemeral=True)
    log.time += 60_000
    log.create(f"{tree.root}/shop/coupons/winter", b"20 % off")
    log.delete(f"{tree.root}/shop/coupons")

    config = f"""\
[zookeeper]
session_timeout = {LONG_SESSION_S}s
[files:backup]
folder = {log.write_to(tmp_path / "backup")}
cluster = prod
"""
    process = zkdash(f"prod={tree.server.address}{tree.root}", config=config).start()
    process.wait_state("prod", "CONNECTED")
    return process


@pytest.mark.gate
def test_deleted_subtree_is_found_and_compared_with_the_live_cluster(dash: ZkDashProcess, page: Page) -> None:
    page.goto(dash.url("/files"))
    page.get_by_role("link", name="backup").click()
    page.locator("#transactions").get_by_role("link", name="/shop/coupons", exact=True).first.click()
    page.get_by_role("link", name="Open the state before the deletion").click()
    expect(page.locator("#moments")).to_contain_text("Verified by the server's digest")
    zxid = re.search(r"~(0x\w+)/", page.url)[1]
    expect(page.get_by_role("link", name=f"Restore with --at {zxid}")).to_be_visible()

    page.locator("#tree").get_by_role("link", name="winter", exact=True).click()
    expect(page.locator("#value")).to_contain_text("20 % off")
    expect(page.locator("#live")).to_have_text("point in time")

    page.get_by_role("link", name="Applications").click()
    expect(page.locator("#applications")).to_contain_text("longest wait 1 min")

    page.get_by_role("link", name="Compare with now").click()
    expect(page.locator("#found")).to_contain_text("/shop/coupons")
    expect(page.locator("#run")).to_contain_text("backup at 0x", ignore_case=True)
    expect(page.locator("#moments")).to_contain_text("Verified by the server's digest")


def test_pages_of_files_and_moments_are_accessible_at_every_width(dash: ZkDashProcess, page: Page) -> None:
    last_elements = {
        "/files?folder=backup": "#transactions",
        "/files?folder=backup&path=/shop/coupons&only=1&compare=0x1": "#deletion",
        "/clusters/prod~backup~0x3/znodes": "#tree",
        "/clusters/prod~backup~0xfff/znodes": "#failure",
    }
    for url, element in last_elements.items():
        page.goto(dash.url(url))
        expect(page.locator(element)).to_be_visible()  # on a slow machine, the progress comes first
        page.wait_for_load_state()
        for width in (320, 640, 1280):
            assert spills(page, width) == [], (url, width)
        assert violations(page) == {}, url
