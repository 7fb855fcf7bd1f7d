"""Applications are followed live while their page is open."""

from __future__ import annotations

import threading

import pytest
from playwright.sync_api import Page, expect

from tests.browser.conftest import MakeProcess
from tests.conftest import kazoo_client
from tests.support.browser.axe import violations
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.trees import Tree


def test_page_shows_the_new_holder_of_a_lock(tree: Tree, zkdash: MakeProcess, page: Page) -> None:
    dash = zkdash(f"prod={tree.address}").start()
    dash.wait_state("prod", "CONNECTED", 10)
    path = "/clusters/prod/apps/locks?path=/locks/checkout"
    with kazoo_client(tree.address) as first, kazoo_client(tree.address) as second:
        lock = first.Lock("/locks/checkout", "worker-1")
        lock.acquire()
        waiting = threading.Thread(target=second.Lock("/locks/checkout", "worker-2").acquire)
        waiting.start()
        # If zkdash has looked for applications just before, it finds the lock some seconds later.
        dash.wait_for(lambda: dash.get(path).status == 200, 0, "the page of the lock")
        page.goto(dash.url(path))
        expect(page.locator("#app")).to_contain_text("worker-1 has held this lock for")
        assert violations(page) == {}
        lock.release()
        expect(page.locator("#app")).to_contain_text("worker-2 has held this lock for")
        expect(page.locator("#app")).to_contain_text("; 0 waiting.")
        waiting.join()
        page.goto(dash.url("/clusters/prod"))
        expect(page.locator("#applications")).to_contain_text("1 lock")


@pytest.mark.gate
def test_durations_in_outdated_data_do_not_grow(site: ZkDashProcess, page: Page) -> None:
    page.goto(site.url("/glossary"))
    page.evaluate("""() => {
        const lasting = '<time datetime="2026-01-01T00:00:00Z" data-as="for"></time>';
        const old = `<p id="old" data-as-of="2026-01-01T00:04:00Z">${lasting}</p>`;
        document.getElementById("content").innerHTML = old;
        document.dispatchEvent(new Event("zkdash:clock"));
    }""")
    expect(page.locator("#old")).to_have_text("4 min")
