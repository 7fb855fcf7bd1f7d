"""Live pages show changes without a reload, and say when they are disconnected."""

from __future__ import annotations

import re
import time

import pytest
from playwright.sync_api import APIResponse, Page, Route, WebSocketRoute, expect

from tests.browser.conftest import OpenPage
from tests.support.faults import Proxy
from tests.support.stopwatch import Stopwatch
from tests.support.zkdash_process import ZkDashProcess
from zkdash.web.core.elements import partial

LIVE = re.compile("^live$")
POLL = "document.getElementById('poll').dispatchEvent(new CustomEvent('zkdash:poll'))"
COUNT_POLLS = """document.getElementById('poll').addEventListener(
    'htmx:finally:request', () => { window.polls = (window.polls ?? 0) + 1; })"""


def open_live(page: Page, site: ZkDashProcess, path: str) -> None:
    """Open a page, wait until it's live, and mark it, so that a reload would be noticed."""
    page.goto(site.url(path))
    expect(page.locator("#live")).to_have_attribute("data-state", LIVE)
    page.evaluate("window.neverReloaded = true")


def never_reloaded(page: Page) -> bool:
    return bool(page.evaluate("window.neverReloaded === true"))


def left_ms(since: float, limit_ms: float) -> float:
    """Return the time left of a limit that began at `since`; never 0, which playwright treats as unlimited."""
    return max(1.0, limit_ms - 1000 * (time.monotonic() - since))


@pytest.mark.realtime
def test_open_pages_show_an_outage_within_a_second_and_title_and_favicon_follow(
    unprobed_site: ZkDashProcess, link: Proxy, open_page: OpenPage
) -> None:
    page, timeline, cluster = (open_page() for _ in range(3))
    for one, path in ((page, "/"), (timeline, "/timeline"), (cluster, "/clusters/prod")):
        open_live(one, unprobed_site, path)
    card, favicon, first = (
        page.locator("#cluster-prod"),
        page.locator("#favicon"),
        timeline.locator("#events > li").first,
    )
    expect(card).to_have_attribute("data-state", "CONNECTED")
    expect(page).to_have_title("1 fine · zkdash")
    expect(first).to_contain_text("connected")
    calm = favicon.get_attribute("href")

    link.refuse()
    since = time.monotonic()
    expect(card).to_have_attribute("data-state", "SUSPENDED", timeout=left_ms(since, 1000))
    expect(first).to_contain_text("suspended", timeout=left_ms(since, 1500))
    expect(cluster.get_by_role("main")).to_contain_text("suspended", timeout=left_ms(since, 1500))
    expect(page).to_have_title("1 degraded · zkdash", timeout=left_ms(since, 1500))

    unprobed_site.wait_cause("prod", "session-timeout", 5)
    since = time.monotonic()
    expect(card).to_have_attribute("data-state", "LOST", timeout=left_ms(since, 1000))
    expect(first).to_contain_text("lost", timeout=left_ms(since, 1500))
    expect(cluster.locator(".sequence")).to_contain_text("zkdash's session is lost", timeout=left_ms(since, 1500))
    expect(page).to_have_title("1 lost · zkdash", timeout=left_ms(since, 1500))
    expect(page.locator("#headline")).to_have_text("1 lost")
    expect(favicon).not_to_have_attribute("href", str(calm))
    assert unprobed_site.get(str(favicon.get_attribute("href"))).status == 200
    expect(timeline.locator("#events > li")).to_have_count(len(unprobed_site.events()))

    link.heal()
    unprobed_site.wait_state("prod", "CONNECTED", 6)
    since = time.monotonic()
    expect(card).to_have_attribute("data-state", "CONNECTED", timeout=left_ms(since, 1000))
    expect(page).to_have_title("1 fine · zkdash", timeout=left_ms(since, 1500))
    expect(favicon).to_have_attribute("href", str(calm))
    assert all(never_reloaded(one) for one in (page, timeline, cluster))


def test_without_a_websocket_it_says_so_and_polls(live_site: ZkDashProcess, link: Proxy, open_page: OpenPage) -> None:
    def refuse(socket: WebSocketRoute) -> None:
        socket.close()

    page = open_page(own=True)
    page.route_web_socket(re.compile("/live"), refuse)
    page.goto(live_site.url("/"))
    expect(page.locator("#live")).to_have_attribute("data-state", "polling")
    expect(page.locator("#live")).to_contain_text("not live: polling")
    page.evaluate("window.neverReloaded = true")
    link.refuse()
    expect(page.locator("#cluster-prod")).to_have_attribute("data-state", re.compile("SUSPENDED|LOST"))
    expect(page).to_have_title(re.compile("degraded|lost"))
    assert never_reloaded(page)


def test_pages_miss_nothing_while_zkdash_is_frozen_or_restarted(
    unprobed_site: ZkDashProcess, link: Proxy, page: Page
) -> None:
    open_live(page, unprobed_site, "/timeline")
    overview = page.context.new_page()
    open_live(overview, unprobed_site, "/")

    unprobed_site.freeze()
    watch = Stopwatch()
    page.wait_for_function("() => document.getElementById('live').dataset.state === 'late'", polling=50)
    assert watch.seconds < 12
    unprobed_site.thaw()
    expect(page.locator("#live")).to_have_attribute("data-state", LIVE)

    unprobed_site.kill9()
    expect(page.locator("#live")).to_have_attribute("data-state", "gone")
    expect(page.locator("#live")).to_contain_text("no answer from zkdash since")
    expect(page).to_have_title(re.compile("^no answer"))
    link.refuse()
    unprobed_site.restart()
    unprobed_site.wait_cause("prod", "never-connected", 10)

    for one in (page, overview):
        expect(one.locator("#live")).to_have_attribute("data-state", LIVE)
        assert never_reloaded(one)
    expect(overview.locator("#cluster-prod")).to_have_attribute("data-state", "LOST")
    expect(page).to_have_title(re.compile("1 lost"))
    expected = [f"event-{event['id']}" for event in reversed(unprobed_site.events())]
    shown = page.locator("#events > li")
    expect(shown).to_have_count(len(expected))
    assert [event.get_attribute("id") for event in shown.all()] == expected


def test_event_received_by_poll_and_websocket_is_shown_once(
    unprobed_site: ZkDashProcess, link: Proxy, open_page: OpenPage
) -> None:
    """The websocket's messages are delayed while the page polls."""
    held: list[str | bytes] = []
    holding = False

    def between(socket: WebSocketRoute) -> None:
        server = socket.connect_to_server()
        server.on_message(lambda message: held.append(message) if holding else socket.send(message))
        sockets.append(socket)

    sockets: list[WebSocketRoute] = []
    page = open_page(own=True)
    page.route_web_socket(re.compile("/live"), between)
    open_live(page, unprobed_site, "/timeline")
    expect(page.locator("#events > li")).to_have_count(len(unprobed_site.events()))
    holding = True
    link.refuse()
    unprobed_site.wait_cause("prod", "session-timeout", 5)
    count = len(unprobed_site.events())
    page.evaluate(POLL)
    expect(page.locator("#events > li")).to_have_count(count)
    # Playwright delivers websocket messages only during calls such as `page.title()`.
    newest = page.locator("#events > li").first.get_attribute("id")
    unprobed_site.wait_for(lambda: page.title() and newest in "".join(map(str, held)), 0, "the last event by websocket")
    for message in (*held, partial("announcer", "That was all.", "innerHTML")):
        sockets[0].send(message)
    expect(page.locator("#announcer")).to_have_text("That was all.")
    ids = page.locator("#events > li").evaluate_all("all => all.map(one => one.id)")
    assert ids == sorted(set(ids), reverse=True)
    assert len(ids) == count


def test_late_poll_response_does_not_remove_newer_events(live_site: ZkDashProcess, link: Proxy, page: Page) -> None:
    """The response is delayed until the websocket has delivered newer events."""
    open_live(page, live_site, "/timeline")
    answers: list[tuple[Route, APIResponse]] = []
    page.route(re.compile("/live"), lambda route: answers.append((route, route.fetch())))
    page.evaluate("document.getElementById('poll').removeAttribute('hx-config')")  # its timeout of 4 s
    page.evaluate(POLL)
    while not answers:
        page.wait_for_timeout(20)  # Playwright runs callbacks only while it waits
    link.refuse()
    expect(page.locator("#events > li").nth(2)).to_be_attached()
    page.evaluate(COUNT_POLLS)
    for route, answer in answers:
        route.fulfill(response=answer)
    page.wait_for_function("polls => window.polls >= polls", arg=len(answers))
    assert page.locator("#events > li").count() >= 3
