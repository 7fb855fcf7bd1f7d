"""Live pages show changes without a reload, and say when they are disconnected."""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Iterator

import pytest
from hypothesis import HealthCheck, given, settings
from playwright.sync_api import APIResponse, Browser, Page, Route, WebSocketRoute, expect

from tests.browser.conftest import MakeProcess, OpenPage
from tests.support.browser.live_elements import Part, pages
from tests.support.browser.live_pages import LIVE, STOP_CLOCKS, never_reloaded, open_live, run_clock_until_visible
from tests.support.deadlines import patience_s
from tests.support.network.faults import Proxy
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.trees import Tree
from tests.support.stopwatch import assert_faster
from zkdash.web.core.assets import get_assets
from zkdash.web.core.elements import build_stamp, diff_elements, expand_element

HIDE = """() => {
    Object.defineProperties(document, {hidden: {value: true}, visibilityState: {value: "hidden"}});
    document.dispatchEvent(new Event("visibilitychange"));
}"""
"""Headless Chromium hides no tabs. test_firefox.py really hides one."""
COUNT_POLLS = """
    AbortSignal.timeout = () => undefined;
    const read = Response.prototype.text;
    Response.prototype.text = function () {
        return read.call(this).finally(() => setTimeout(() => { window.polls = (window.polls ?? 0) + 1; }));
    };
"""
"""Lets polls wait forever, and counts those that the page has dealt with."""
SECONDS_UNTIL_LATE = """limit => new Promise(resolve => {
    let tenths = 0;
    const timer = setInterval(() => {
        tenths += 1;
        if (document.getElementById("live").dataset.state !== "late" && tenths < 10 * limit) return;
        clearInterval(timer);
        resolve(tenths / 10);
    }, 100);
})"""
"""Counts the ticks of a timer, which leaves out the time in which the browser is paused."""
REMOVE = """selector => new Promise(resolve => {
    addEventListener("htmx:ws:before:message:incoming", function remove({ detail }) {
        if (!/"age_ms":\\d/.test(detail.message.data)) return;
        removeEventListener("htmx:ws:before:message:incoming", remove, true);
        document.querySelector(selector).remove();
        resolve();
    }, true);
})"""
"""Removes an element just before the page gets a heartbeat, so that no update brings it back unnoticed."""
SWAP = """async ([before, message, module]) => {
    const { findFault, readStamp } = await import(module);
    const place = document.getElementById("content");
    place.innerHTML = before;
    await htmx.swap({sourceElement: place, target: place, swap: "none", text: message});
    return [place.innerHTML.replaceAll(/ (data-part|class)=""/g, ""), findFault([readStamp(message)])];
}"""


@pytest.mark.realtime
def test_open_pages_show_an_outage_within_a_second_and_title_and_favicon_follow(
    zkdash: MakeProcess, link: Proxy, tree: Tree, open_page: OpenPage
) -> None:
    config = "[zookeeper]\nsession_timeout = 4s\nprobe = no\n"  # enough for a test that runs alone
    dash = zkdash(f"prod={link.address}{tree.root}", config=config).start()
    page, timeline, cluster = (open_page() for _ in range(3))
    dash.wait_state("prod", "CONNECTED")
    for one, path in ((page, "/"), (timeline, "/timeline?view=events"), (cluster, "/clusters/prod")):
        open_live(one, dash, path)
    card, favicon, first = (
        page.locator("#cluster-prod"),
        page.locator("#favicon"),
        timeline.locator("#events > li").first,
    )
    expect(card).to_have_attribute("data-state", "CONNECTED")
    expect(page).to_have_title("1 healthy · zkdash")
    expect(first).to_contain_text("CONNECTED")
    calm = favicon.get_attribute("href")

    link.refuse()
    since = time.monotonic()
    expect(card).to_have_attribute("data-state", "SUSPENDED")
    assert_faster(time.monotonic() - since, 1.0, "the overview")
    expect(first).to_contain_text("SUSPENDED")
    expect(cluster.get_by_role("main")).to_contain_text("SUSPENDED")
    expect(page).to_have_title("1 disconnected · zkdash")
    assert_faster(time.monotonic() - since, 1.5, "all pages")

    dash.wait_cause("prod", "session-timeout", 5)
    since = time.monotonic()
    expect(card).to_have_attribute("data-state", "LOST")
    assert_faster(time.monotonic() - since, 1.0, "the overview")
    expect(first).to_contain_text("LOST")
    expect(cluster.locator(".sequence")).to_contain_text("Session LOST")
    expect(page).to_have_title("1 unreachable · zkdash")
    assert_faster(time.monotonic() - since, 1.5, "all pages")
    expect(page.locator("#headline")).to_have_text("1 unreachable")
    expect(favicon).not_to_have_attribute("href", str(calm))
    assert dash.get(str(favicon.get_attribute("href"))).status == 200
    expect(timeline.locator("#events > li")).to_have_count(len(dash.events()))

    link.heal()
    dash.wait_state("prod", "CONNECTED", 6)
    since = time.monotonic()
    expect(card).to_have_attribute("data-state", "CONNECTED")
    assert_faster(time.monotonic() - since, 1.0, "the overview")
    expect(page).to_have_title("1 healthy · zkdash")
    assert_faster(time.monotonic() - since, 1.5, "all pages")
    expect(favicon).to_have_attribute("href", str(calm))
    assert all(never_reloaded(one) for one in (page, timeline, cluster))


def test_without_a_websocket_it_says_so_and_polls_even_in_a_hidden_tab(
    unprobed_site: ZkDashProcess, link: Proxy, open_page: OpenPage
) -> None:
    page = open_page(own=True)
    Wire(page).refuses = True
    page.goto(unprobed_site.url("/"))
    expect(page.locator("#live")).to_have_attribute("data-state", "polling")
    expect(page.locator("#live")).to_contain_text("not live: polling")
    page.evaluate("window.neverReloaded = true")
    link.refuse()
    expect(page.locator("#cluster-prod")).to_have_attribute("data-state", "LOST")
    expect(page).to_have_title("1 unreachable · zkdash")
    expect(page.locator("#favicon")).to_have_attribute("href", "/favicon.svg?state=lost")

    page.evaluate(HIDE)
    link.heal()
    expect(page).to_have_title("1 healthy · zkdash")
    expect(page.locator("#favicon")).to_have_attribute("href", "/favicon.svg?state=connected")
    assert never_reloaded(page)


def test_pages_miss_nothing_while_zkdash_is_frozen_or_restarted(
    unprobed_site: ZkDashProcess, link: Proxy, page: Page
) -> None:
    open_live(page, unprobed_site, "/timeline?view=events")
    overview = page.context.new_page()
    open_live(overview, unprobed_site, "/")

    unprobed_site.freeze()
    assert page.evaluate(SECONDS_UNTIL_LATE, 12) < 12
    unprobed_site.thaw()
    expect(page.locator("#live")).to_have_attribute("data-state", LIVE)

    unprobed_site.kill9()
    expect(page.locator("#live")).to_have_attribute("data-state", "gone")
    expect(page.locator("#live")).to_contain_text("no response from zkdash since")
    expect(page).to_have_title(re.compile("^no answer"))
    link.refuse()
    unprobed_site.restart()
    unprobed_site.wait_cause("prod", "never-connected", 10)

    for one in (page, overview):
        expect(one.locator("#live")).to_have_attribute("data-state", LIVE)
        assert never_reloaded(one)
    expect(overview.locator("#cluster-prod")).to_have_attribute("data-state", "LOST")
    expect(page).to_have_title(re.compile("1 unreachable"))
    expected = [f"event-{event['id']}" for event in reversed(unprobed_site.events())]
    shown = page.locator("#events > li")
    expect(shown).to_have_count(len(expected))
    assert [event.get_attribute("id") for event in shown.all()] == expected


class Wire:
    """Stands between a page and zkdash's websockets. Playwright delivers messages only during calls to the page."""

    def __init__(self, page: Page) -> None:
        self.sockets: list[WebSocketRoute] = []
        self.silent: list[WebSocketRoute] = []
        self.refuses = False
        self.rewrite: Callable[[str], str] = lambda message: message
        """Returns what the page gets instead of a message; empty for nothing."""
        page.route_web_socket(re.compile("/live"), self._connect)

    def _connect(self, socket: WebSocketRoute) -> None:
        if self.refuses:
            socket.close()
            return
        self.sockets.append(socket)
        socket.connect_to_server().on_message(lambda message: self._pass_on(socket, message))

    def _pass_on(self, socket: WebSocketRoute, message: str) -> None:
        if socket not in self.silent and (rewritten := self.rewrite(message)):
            socket.send(rewritten)


@pytest.fixture
def faulty_page(browser: Browser) -> Iterator[Page]:
    """A page that may warn that it differs from what it was sent. That fails the tests of all others."""
    context = browser.new_context(locale="en")
    context.set_default_timeout(1000 * patience_s())
    context.add_init_script(STOP_CLOCKS)  # a new websocket would bring all content without a repair
    errors = []
    context.on("weberror", lambda error: errors.append(error.error))
    yield context.new_page()
    context.close()
    assert errors == []


def test_page_notices_a_missing_element(unprobed_site: ZkDashProcess, faulty_page: Page) -> None:
    open_live(faulty_page, unprobed_site, "/")
    for selector, reason in (("#cluster-prod", "ids"), ("#badge", "missing")):
        faulty_page.evaluate(REMOVE, selector)
        expect(faulty_page.locator(selector)).to_be_attached()
        expect(faulty_page.locator("#live")).to_have_text("live")
        assert unprobed_site.page_repairs()[reason] > 0
        assert never_reloaded(faulty_page) is (reason == "ids")  # nothing says where an outermost element belongs


def test_page_notices_a_skipped_message(unprobed_site: ZkDashProcess, link: Proxy, faulty_page: Page) -> None:
    wire = Wire(faulty_page)
    open_live(faulty_page, unprobed_site, "/")
    wire.rewrite = lambda message: "" if 'id="cluster-prod"' in message and 'id="content"' not in message else message
    link.refuse()
    expect(faulty_page.locator("#cluster-prod")).to_have_attribute("data-state", "LOST")
    assert sum(unprobed_site.page_repairs().values()) > 0
    assert never_reloaded(faulty_page)


def test_page_says_how_old_it_is_although_heartbeats_arrive(site: ZkDashProcess, open_page: OpenPage) -> None:
    page = open_page(own=True, viewport={"width": 390, "height": 800})
    wire = Wire(page)
    open_live(page, site, "/")
    wire.rewrite = lambda message: re.sub(r'"age_ms":\d+', '"age_ms":1800000', message)
    expect(page.get_by_text("not live: 30 min old")).to_be_in_viewport()
    expect(page).to_have_title(re.compile("^not live · 1 never connected"))
    wire.rewrite = lambda message: message
    expect(page.locator("#live")).to_have_text("live")
    expect(page).to_have_title(re.compile("^1 never connected"))


def test_page_is_not_live_while_only_the_websocket_of_its_znode_is_behind(
    site: ZkDashProcess, open_page: OpenPage
) -> None:
    def make_old(socket: WebSocketRoute) -> None:
        server = socket.connect_to_server()
        server.on_message(lambda message: socket.send(re.sub(r'"age_ms":\d+', '"age_ms":1800000', message)))

    page = open_page(own=True)
    page.route_web_socket(re.compile(r"/live\?.*znodes"), make_old)
    page.goto(site.url("/clusters/prod/znodes/apps"))

    expect(page.locator("#live")).to_have_text("not live: 30 min old")


@pytest.mark.gate
def test_page_whose_content_is_not_updated_does_not_say_live(site: ZkDashProcess, page: Page) -> None:
    open_live(page, site, "/alerts/history")
    expect(page.locator("#live")).to_have_text(re.compile(r"^as of \d\d:\d\d:\d\d$"))


def test_error_page_of_a_lost_cluster_loads_again_when_it_is_back(
    unprobed_site: ZkDashProcess, link: Proxy, page: Page
) -> None:
    link.refuse()
    unprobed_site.wait_state("prod", "LOST")
    open_live(page, unprobed_site, "/clusters/prod/znodes")
    expect(page).to_have_title(re.compile("^prod is unreachable"))
    link.heal()
    expect(page.get_by_role("tree")).to_be_visible()
    expect(page.locator("#live")).to_have_text("live")


def test_silent_websocket_is_replaced(unprobed_site: ZkDashProcess, link: Proxy, open_page: OpenPage) -> None:
    page = open_page(own=True)
    wire = Wire(page)
    open_live(page, unprobed_site, "/")
    wire.silent = list(wire.sockets)
    link.refuse()
    expect(page.locator("#cluster-prod")).to_have_attribute("data-state", "LOST")
    expect(page.locator("#live")).to_have_text("live")
    assert len(wire.sockets) > len(wire.silent)
    assert never_reloaded(page)


def test_page_reports_and_outlasts_each_loss_of_its_connection(site: ZkDashProcess, open_page: OpenPage) -> None:
    page = open_page(own=True)
    page.clock.install()
    wire = Wire(page)
    open_live(page, site, "/glossary")
    for _ in range(2):
        wire.refuses = True
        wire.sockets[-1].close(code=1001)
        run_clock_until_visible(page.locator("#live[data-state=polling]"))
        expect(page.locator("#announcer")).to_have_text(re.compile("^(not live|no response)"))

        wire.refuses = False
        run_clock_until_visible(page.locator("#live[data-state=live]"))
        expect(page.locator("#announcer")).to_have_text("live again")
        page.clock.run_for(5000)  # polling ends after its last pause
    assert never_reloaded(page)


def test_page_repairs_itself_a_second_time_without_a_reload(unprobed_site: ZkDashProcess, faulty_page: Page) -> None:
    open_live(faulty_page, unprobed_site, "/")
    for count in (1, 2):
        faulty_page.evaluate(REMOVE, "#cluster-prod")
        expect(faulty_page.locator("#cluster-prod")).to_be_attached()
        expect(faulty_page.locator("#live")).to_have_text("live")
        assert unprobed_site.page_repairs()["ids"] == count
        assert never_reloaded(faulty_page)


def test_hidden_tab_keeps_its_title_and_icon_true(unprobed_site: ZkDashProcess, link: Proxy, page: Page) -> None:
    open_live(page, unprobed_site, "/")
    page.evaluate(HIDE)
    link.refuse()
    expect(page).to_have_title("1 unreachable · zkdash")
    expect(page.locator("#favicon")).to_have_attribute("href", "/favicon.svg?state=lost")


def test_page_reloads_after_an_upgrade(site: ZkDashProcess, open_page: OpenPage) -> None:
    page = open_page(own=True)
    wire = Wire(page)
    open_live(page, site, "/")

    def upgrade_once(message: str) -> str:
        if '"version"' in message:
            wire.rewrite = lambda message: message
        return re.sub(r'"version":"\w+"', '"version":"newer"', message)

    wire.rewrite = upgrade_once
    with page.expect_event("load"):
        wire.sockets[-1].close(code=1001)
    expect(page.locator("#live")).to_have_text("live")


def test_late_poll_response_does_not_remove_newer_events(
    unprobed_site: ZkDashProcess, link: Proxy, open_page: OpenPage
) -> None:
    """The response is delayed until a new websocket has delivered newer events."""
    page = open_page(own=True)
    page.add_init_script(COUNT_POLLS)
    page.add_init_script(STOP_CLOCKS)
    wire = Wire(page)
    open_live(page, unprobed_site, "/timeline?view=events")
    answers: list[tuple[Route, APIResponse]] = []
    page.route(re.compile("/live"), lambda route: answers.append((route, route.fetch())))
    wire.sockets[-1].close(code=1001)
    unprobed_site.wait_for(lambda: page.title() and answers, 0, "a poll")
    page.evaluate("dispatchEvent(new Event('online'))")
    link.refuse()
    expect(page.locator("#events")).to_contain_text("SUSPENDED")
    expect(page.locator("#live")).to_have_text("live")
    route, answer = answers[0]
    route.fulfill(response=answer)
    page.wait_for_function("() => window.polls > 0")
    assert "SUSPENDED" in page.locator("#events").inner_text()


@settings(max_examples=30, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(before=pages(), after=pages())
def test_htmx_turns_the_old_page_into_the_new_one(site: ZkDashProcess, page: Page, before: Part, after: Part) -> None:
    """tests/web/core/test_elements.py checks more pages, with a model of htmx."""
    if not page.url.endswith("/glossary"):
        open_live(page, site, "/glossary")
    message = "".join(diff_elements(before.elements(), after.elements())) + build_stamp("/", after.elements())
    shown = page.evaluate(
        SWAP, [expand_element(before.elements(), "page"), message, site.url(get_assets().url("js/lib/stamp.js"))]
    )
    assert shown == [after.render(), ""]
