"""A first visit from another region.

In Chromium with an empty cache, over HTTP/1.1, with 150 ms added to each request. The waves are the longest series of
requests of which each was sent after the one before had ended: the page, its scripts and its stylesheets.
"""

from __future__ import annotations

from functools import partial

from playwright.sync_api import Browser, sync_playwright

from bench.processes import wait_for, zkdash
from bench.results import Figures, Measured, alternate
from tests.support.browser.chromium import HEADLESS_CHROMIUM
from tests.support.network.faults import Proxy
from tests.support.servers.zookeeper import ZooKeeperServer
from zkdash.demo import free_port

ROUND_TRIP_S = 0.15
PAGES = {
    "overview": "/",
    "cluster": "/clusters/bench",
    "znodes": "/clusters/bench/znodes",
    "charts": "/clusters/bench/charts",
    "timeline": "/timeline",
    "wall screen": "/?view=wall",
}
UNITS = {"scripts": "files", "size": "KB of scripts", "waves": "requests", "scripts have run": "ms"}
READ_TIMINGS = "kind => performance.getEntriesByType(kind).map(entry => entry.toJSON())"


def visit(browser: Browser, url: str) -> Figures:
    with browser.new_context() as context:
        page = context.new_page()
        response = page.goto(url)
        assert response
        assert response.ok
        (navigation,) = page.evaluate(READ_TIMINGS, "navigation")
        files = [file for file in page.evaluate(READ_TIMINGS, "resource") if file["name"].endswith((".js", ".css"))]

    ready_ms = navigation["domContentLoadedEventEnd"]
    waves, wave_ended_ms = 1, 0.0
    for file in sorted(files, key=lambda file: file["responseEnd"]):
        if file["requestStart"] >= wave_ended_ms and file["responseEnd"] <= ready_ms:
            waves, wave_ended_ms = waves + 1, file["responseEnd"]
    sizes = [file["encodedBodySize"] for file in files if file["name"].endswith(".js")]
    return {"scripts": len(sizes), "size": sum(sizes) / 1000, "waves": waves, "scripts have run": ready_ms}


def measure(runs: int) -> Measured:
    port = free_port()
    with (
        ZooKeeperServer() as server,
        zkdash(f"[zookeeper:bench]\nservers = {server.address}\n", port) as dash,
        Proxy(f"127.0.0.1:{port}") as proxy,
        sync_playwright() as playwright,
        playwright.chromium.launch(executable_path=HEADLESS_CHROMIUM, args=["--no-sandbox"]) as browser,
    ):
        wait_for(lambda: dash.answers() and dash.count("CONNECTED") == 1, 120, "zkdash")
        proxy.delay(ROUND_TRIP_S / 2)
        ways = {name: partial(visit, browser, f"http://{proxy.address}{path}") for name, path in PAGES.items()}
        return alternate(ways, runs)
