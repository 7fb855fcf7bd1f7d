"""The wall screen: it shows all clusters, keeps the screen on, and says when it is disconnected."""

from __future__ import annotations

from playwright.sync_api import expect

from tests.browser.conftest import MakeProcess, OpenPage
from tests.support.browser.axe import violations
from tests.support.browser.live_pages import START_CLOCKS, STOP_CLOCKS
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.until import block_until
from zkdash.demo import free_port

TWELVE = [f"cluster-{number:02}" for number in range(12)]
SOON_LOST = "[zookeeper]\nsession_timeout = 1s\n"
AWAKE = """window.locks = []; Object.defineProperty(navigator, 'wakeLock', {value: {
    request: kind => { window.locks.push(kind); return Promise.resolve({}); },
}});"""
WITHOUT_LOCK = "Object.defineProperty(navigator, 'wakeLock', {configurable: true, value: %s});"
OVERLAPPING = """cards => cards.filter(card => {
    const [name, state, lane] = ['name', 'state', 'lane'].map(part => card.querySelector(`.cluster__${part}`));
    const [above, own, below] = [name, state, lane].map(one => one.getBoundingClientRect());
    return own.top < above.bottom - 1 || own.bottom > below.top + 1;
}).map(card => card.id)"""
CUT_OFF = """cards => cards.filter(card => {
    const [why, own, wall] = [card.querySelector('.cluster__why'), card, card.closest('.clusters')];
    const bottoms = [why, own, wall].map(one => one.getBoundingClientRect().bottom);
    return why.scrollHeight > why.clientHeight + 2 || bottoms[0] > bottoms[1] || bottoms[1] > bottoms[2] + 1;
}).map(card => card.id)"""
AREAS = "cards => cards.map(card => card.offsetWidth * card.offsetHeight)"
SHORTENED = "names => names.filter(one => one.scrollHeight - one.clientHeight > 1).map(one => one.innerText)"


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
        expect(page.locator(f"#cluster-{name} .cluster__state")).to_be_in_viewport(ratio=1)
    expect(page.locator(".cluster__state").first).to_contain_text("never connected")
    live = page.locator("#live")
    expect(live).to_have_attribute("data-state", "live")  # otherwise, there may be less room for the clusters
    assert page.locator(".cluster").evaluate_all(OVERLAPPING) == []
    block_until(lambda: page.locator(".cluster").evaluate_all(CUT_OFF) == [], "every reason to fit")
    first, *others = page.locator(".cluster").evaluate_all(AREAS)
    assert first > max(others)
    assert page.locator(".cluster__name").evaluate_all(SHORTENED) == []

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


def test_wall_titles_are_not_shortened_if_they_fit(zkdash: MakeProcess, open_page: OpenPage) -> None:
    regions = ("europe-west", "europe-east", "america")
    names = [*TWELVE[:11], *(f"payments-production-{region}" for region in regions)]
    process = zkdash(*(f"{name}=127.0.0.1:{free_port()}" for name in names), config=SOON_LOST).start()
    for name in names:
        process.wait_cause(name, "never-connected")
    page = open_page(viewport={"width": 1280, "height": 900})
    page.goto(process.url("/?view=wall"))
    page.evaluate(STOP_CLOCKS)
    expect(page.locator("#live")).to_have_attribute("data-state", "live")
    expect(page.locator("[id^=together-] .cluster__name").last).to_contain_text("14 clusters at once")
    assert page.locator(".cluster__name").evaluate_all(SHORTENED) == []


def test_wall_warns_if_the_screen_may_turn_off(site: ZkDashProcess, open_page: OpenPage) -> None:
    page = open_page(own=True)
    refused = "{request: () => Promise.reject(new Error('no'))}"
    for lock, words in ((refused, "Display may sleep"), ("undefined", "keeping it awake requires HTTPS")):
        page.add_init_script(WITHOUT_LOCK % lock)
        page.goto(site.url("/?view=wall"))
        expect(page.locator("#wall-awake")).to_contain_text(words)
