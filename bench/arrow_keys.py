"""From an arrow key in the tree to the next znode's data.

In Chromium, from the key's event until the data is laid out, with a third of a second between keys. It's compared with
twice the time that the same page needs to fetch these znodes from the API, plus one frame of 16.7 ms.
"""

from __future__ import annotations

import json
import statistics

from kazoo.client import KazooClient
from playwright.sync_api import Page, sync_playwright

from bench.processes import wait_for, zkdash
from bench.results import Figures, Measured, alternate
from tests.support.browser.chromium import HEADLESS_CHROMIUM
from tests.support.servers.zookeeper import ZooKeeperServer
from zkdash.demo import free_port

PATHS = [f"/app/config-{number:02}" for number in range(10)]
FRAME_MS = 1000 / 60
PAUSE_MS = 330
UNITS = {"wall": "ms"}
TIME_NEXT_KEY = """path => {
    window.took = new Promise(resolve => addEventListener("keydown", ({ timeStamp }) => {
        const observer = new MutationObserver(() => {
            if (document.getElementById("node-shown").dataset.path !== path) return;
            observer.disconnect();
            document.getElementById("value").getBoundingClientRect();
            resolve(performance.now() - timeStamp);
        });
        observer.observe(document.getElementById("node"), { childList: true });
    }, { once: true, capture: true }));
}"""
TIME_API = """async path => {
    const began = performance.now();
    await (await fetch(`/api/v1/clusters/bench/znodes?path=${path}`)).json();
    return performance.now() - began;
}"""


def make_znodes(address: str) -> None:
    client = KazooClient(address)
    client.start()
    for path in PATHS:
        settings = {f"setting-{number}": f"{number} of {path}" for number in range(20)}
        client.create(path, json.dumps(settings).encode(), makepath=True)
    client.stop()
    client.close()


def of_keys(page: Page, url: str) -> Figures:
    page.goto(f"{url}/clusters/bench/znodes/app")
    page.locator('#tree [aria-selected="true"][tabindex="0"]').focus()
    times = []
    for path in PATHS:
        page.wait_for_timeout(PAUSE_MS)
        page.evaluate(TIME_NEXT_KEY, path)
        page.keyboard.press("ArrowDown")
        times.append(page.evaluate("window.took"))
    return {"wall": statistics.median(times)}


def of_api(page: Page) -> Figures:
    times = []
    for path in PATHS:
        page.wait_for_timeout(PAUSE_MS)
        times.append(page.evaluate(TIME_API, path))
    return {"wall": statistics.median(times)}


def measure(runs: int) -> Measured:
    with ZooKeeperServer() as server, sync_playwright() as playwright:
        make_znodes(server.address)
        with zkdash(f"[zookeeper:bench]\nservers = {server.address}\n", free_port()) as dash:
            wait_for(lambda: dash.answers() and dash.count("CONNECTED") == 1, 120, "zkdash")
            browser = playwright.chromium.launch(executable_path=HEADLESS_CHROMIUM, args=["--no-sandbox"])
            page = browser.new_page(viewport={"width": 1440, "height": 900})
            measured = alternate({"zkdash": lambda: of_keys(page, dash.url), "API": lambda: of_api(page)}, runs)
            browser.close()
    measured["twice the API and a frame"] = [{"wall": 2 * run["wall"] + FRAME_MS} for run in measured["API"]]
    return measured
