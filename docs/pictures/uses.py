"""Take the pictures for README.md from the demo, in which a visitor causes a loss of quorum.

make pictures
"""

from __future__ import annotations

import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from playwright.sync_api import Page, expect, sync_playwright

from tests.support.browser.chromium import CHROMIUM

FOLDER = Path(__file__).parent
PATIENCE_MS = 60_000
SETTLED_MS = 25_000


@contextmanager
def running_demo() -> Iterator[str]:
    """Yield the demo's URL."""
    command = [sys.executable, "-u", "-m", "zkdash", "demo", "--port", "0"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as demo:
        try:
            yield next(match[1] for line in demo.stdout if (match := re.search(r"open  (http\S+)/", line)))
        finally:
            demo.send_signal(signal.SIGINT)
            demo.communicate()


def take(page: Page, name: str, url: str, *, width: int = 1280, height: int = 640) -> None:
    page.set_viewport_size({"width": width, "height": height})
    page.goto(url)
    page.wait_for_timeout(1000)
    page.evaluate("document.querySelector('.demo')?.remove()")
    page.screenshot(path=FOLDER / f"{name}.png")


def main() -> None:
    with running_demo() as url, sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=CHROMIUM, args=["--no-sandbox"])
        page = browser.new_page(locale="en", reduced_motion="reduce")
        page.goto(url)
        page.wait_for_timeout(SETTLED_MS)
        take(page, "use-znodes", f"{url}/clusters/orders/znodes/brokers/topics/orders", width=1100)

        page.goto(url)
        page.get_by_role("button", name="Lose the quorum").click()
        expect(page.locator("#cluster-orders[data-state=LOST]")).to_be_visible(timeout=PATIENCE_MS)
        page.wait_for_timeout(SETTLED_MS)
        team_view_url = page.get_by_role("link", name="Shop team's view").get_attribute("href")
        page.goto(f"{url}/alerts/deliveries")
        page.locator(".delivery__toggle").first.click()
        delivery_path = page.get_by_role("link", name="All details").get_attribute("href")

        take(page, "use-timeline", f"{url}/timeline?range=24h", width=1100)
        take(page, "use-team-view", team_view_url, height=480)
        take(page, "use-notification", url + delivery_path, height=680)
        for scheme in ("light", "dark"):
            page.emulate_media(color_scheme=scheme)
            take(page, f"overview-{scheme}", url, width=1440, height=760)
        browser.close()


if __name__ == "__main__":
    main()
