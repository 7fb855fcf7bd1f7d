"""Zooming the timeline of 300 clusters and 30 days.

Each cluster has had three outages. In Chromium, from the end of a drag over half of the axis until the zoomed page has
loaded. The goal is at most twice the time of the page's first load, for which the browser already has the static files.
"""

from __future__ import annotations

import asyncio
import random
import tempfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from playwright.sync_api import Page, sync_playwright

from bench.results import Figures, Measured, alternate
from tests.support.browser.chromium import HEADLESS_CHROMIUM
from tests.support.website.site import Site, config_of, running_site
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause, EventKind, Observation, State
from zkdash.common.spans import DAY_MS, MINUTE_MS

NAMES = [f"cluster{number}" for number in range(300)]
DAYS, OUTAGES = 30, 3
UNITS = {"wall": "ms"}


def past_of(name: str, now: int) -> Iterator[Observation]:
    """Yield a cluster's transitions: it's connected, except for a few outages on different days."""
    chance = random.Random(name)
    yield Observation(name, now - DAYS * DAY_MS, EventKind.STATE, Cause.CONNECTED, State.LOST, State.CONNECTED)
    for day in chance.sample(range(2, DAYS), OUTAGES):
        at = now - day * DAY_MS + chance.randrange(DAY_MS // 2)
        back = at + chance.randrange(1, 30) * MINUTE_MS
        yield Observation(name, at, EventKind.STATE, Cause.CONNECTION_LOST, State.CONNECTED, State.SUSPENDED)
        yield Observation(name, back, EventKind.STATE, Cause.RECONNECTED, State.SUSPENDED, State.CONNECTED)
    yield Observation(name, now - MINUTE_MS, EventKind.STATE, Cause.STOPPED, State.CONNECTED, State.LOST)


async def add_clusters(site: Site, names: Sequence[str]) -> None:
    now = now_ms()
    past = [observation for name in names for observation in past_of(name, now)]
    for observation in sorted(past, key=lambda observation: observation.at):
        site.platform.events.record(observation)
    site.add(*map(config_of, names))
    for name in names:
        site[name].connect()
    await site.recorded(len(past) + 2 * len(names))


def of_load(page: Page, url: str) -> Figures:
    page.goto("about:blank")
    began = time.perf_counter()
    page.goto(url)
    return {"wall": 1000 * (time.perf_counter() - began)}


def of_zoom(page: Page) -> Figures:
    page.locator('#live[data-state="live"]').wait_for()
    axis = page.locator("#lanes [aria-hidden]:has(> #axis)").bounding_box()
    page.mouse.move(axis["x"] + axis["width"] / 4, axis["y"] + 10)
    page.mouse.down()
    page.mouse.move(axis["x"] + axis["width"] * 3 / 4, axis["y"] + 10)
    began = time.perf_counter()
    page.mouse.up()
    page.wait_for_url("**range=own**")
    return {"wall": 1000 * (time.perf_counter() - began)}


def in_browser(url: str, runs: int) -> Measured:
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=HEADLESS_CHROMIUM, args=["--no-sandbox"])
        page = browser.new_page(viewport={"width": 1440, "height": 900})
        return alternate({"first load": lambda: of_load(page, url), "zkdash, zoom": lambda: of_zoom(page)}, runs)


async def with_site(runs: int) -> Measured:
    with tempfile.TemporaryDirectory(prefix="zkdash-bench-") as folder:
        async with running_site(Path(folder)) as site:
            await add_clusters(site, NAMES)
            await site.platform.outage_recorder.update()  # or it would explain a month's records meanwhile
            return await asyncio.to_thread(in_browser, str(site.client.make_url("/timeline?range=30d")), runs)


def measure(runs: int) -> Measured:
    return asyncio.run(with_site(runs))
