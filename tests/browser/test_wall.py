"""The wall screen: it shows all clusters, keeps the screen on, and says when it is disconnected."""

from __future__ import annotations

import pytest
from playwright.sync_api import expect

from tests.browser.conftest import MakeProcess, OpenPage
from tests.support.browser.axe import violations
from tests.support.browser.live_pages import START_CLOCKS, STOP_CLOCKS
from tests.support.processes.zkdash_process import ZkDashProcess
from zkdash.demo import free_port

TWELVE = [f"cluster-{number:02}" for number in range(12)]
SOON_LOST = "[zookeeper]\nsession_timeout = 1s\n"
AWAKE = """window.locks = []; Object.defineProperty(navigator, 'wakeLock', {value: {
    request: kind => { window.locks.push(kind); return Promise.resolve({}); },
}});"""
WITHOUT_LOCK = "Object.defineProperty(navigator, 'wakeLock', {configurable: true, value: %s});"

OVERLAPPING = """boxes => boxes.flatMap((one, at) => boxes.slice(at + 1).filter(other => {
    const [a, b] = [one, other].map(each => each.getBoundingClientRect());
    const across = Math.min(a.right, b.right) - Math.max(a.left, b.left);
    return across > 1 && Math.min(a.bottom, b.bottom) - Math.max(a.top, b.top) > 1;
}).map(other => [one.innerText, other.innerText]))"""
CUT_OFF = """boxes => boxes
    .filter(one => one.scrollWidth > one.clientWidth + 1 || one.scrollHeight > one.clientHeight + 2)
    .map(one => one.innerText)"""
PARTS = ".wall__top > *, .trouble__title, .trouble__summary, .trouble__acts, .trouble__more, .cell, .wall__foot"


def test_wall_shows_every_cluster_and_warns_if_it_is_not_live(zkdash: MakeProcess, open_page: OpenPage) -> None:
    names = [*TWELVE[:11], "team-recommendations-and-personalisation-staging"]
    process = zkdash(*(f"{name}=127.0.0.1:{free_port()}" for name in names), config=SOON_LOST).start()
    for name in names:
        process.wait_cause(name, "never-connected")
    page = open_page(own=True)
    page.add_init_script(AWAKE)
    page.goto(process.url("/?view=wall"))
    page.evaluate(STOP_CLOCKS)
    for name in names:
        expect(page.locator(f"#cell-{name}")).to_be_in_viewport(ratio=1)
    expect(page.locator(".trouble__title").first).to_contain_text("Never connected")
    live = page.locator("#live")
    expect(live).to_have_attribute("data-state", "live")  # otherwise, there may be less room for the clusters
    expect(page.locator(".trouble").last).to_be_in_viewport(ratio=1)
    assert page.locator(PARTS).evaluate_all(OVERLAPPING) == []
    assert page.locator(f"#board, .trouble, {PARTS}").evaluate_all(CUT_OFF) == []

    assert page.evaluate("window.locks") == ["screen"]
    page.evaluate("document.dispatchEvent(new Event('visibilitychange'))")  # the browser has released the lock
    assert page.evaluate("window.locks") == ["screen", "screen"]
    expect(page.locator("#wall-awake")).to_have_text("")

    before = live.evaluate("one => one.getBoundingClientRect().width")
    page.evaluate(START_CLOCKS)
    process.kill9()
    expect(live).to_have_attribute("data-state", "gone")
    expect(live).to_contain_text("no response from zkdash since")
    assert live.evaluate("one => one.getBoundingClientRect().width") > 3 * before
    assert violations(page) == {}


@pytest.mark.gate
def test_wall_warns_if_the_screen_may_turn_off(site: ZkDashProcess, open_page: OpenPage) -> None:
    page = open_page(own=True)
    refused = "{request: () => Promise.reject(new Error('no'))}"
    for lock, words in ((refused, "Display may sleep"), ("undefined", "keeping it awake requires HTTPS")):
        page.add_init_script(WITHOUT_LOCK % lock)
        page.goto(site.url("/?view=wall"))
        expect(page.locator("#wall-awake")).to_contain_text(words)
