"""Take the pictures for docs/guides with real servers. One cluster loses its quorum, one is suspended.

make pictures
"""

from __future__ import annotations

import time
from pathlib import Path

from playwright.sync_api import Browser, Page, expect, sync_playwright

from docs.pictures.scene import LOST, SUSPENDED, Scene, scene
from tests.support.browser.chromium import CHROMIUM

FOLDER = Path(__file__).parent
SETTLED_S = 75.0


def main() -> None:
    with scene() as running, sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=CHROMIUM, args=["--no-sandbox"])
        time.sleep(SETTLED_S)
        cause_trouble(browser, running)
        take_tour(browser, running.url)
        browser.close()


def cause_trouble(browser: Browser, running: Scene) -> None:
    page = browser.new_page()
    page.goto(running.url)
    running.lose_quorum()
    expect(page.locator(f"#cluster-{LOST}[data-state=LOST]")).to_be_visible(timeout=30_000)
    page.wait_for_timeout(20_000)
    running.suspended.kill()
    expect(page.locator(f"#cluster-{SUSPENDED}[data-state=SUSPENDED]")).to_be_visible(timeout=20_000)
    page.wait_for_timeout(5_000)
    page.close()


def take_tour(browser: Browser, url: str) -> None:
    """Take the pictures of the guides."""
    page = browser.new_page(
        viewport={"width": 1280, "height": 720}, color_scheme="light", reduced_motion="reduce", locale="en"
    )
    station(page, "cluster", f"{url}/clusters/{LOST}")
    page.goto(f"{url}/timeline?range=1h&cluster={LOST}&state=LOST")
    page.locator(".event__when").first.click()
    expect(page.locator("#story")).to_be_visible()
    station(page, "story", page.url)
    station(page, "alerts", f"{url}/alerts")
    station(page, "verdict", f"{url}/timeline?view=outages&range=1h&cluster={LOST}")
    station(page, "timeline", f"{url}/timeline?range=6h")
    station(page, "znode", f"{url}/clusters/orders-kafka/znodes/apps/shop/config")
    page.keyboard.press("Control+k")
    page.keyboard.type("kafka")
    expect(page.locator("#go-hits")).to_contain_text("Kafka, orders: Summary")
    page.screenshot(path=FOLDER / "tour-go.png")
    page.close()


def station(page: Page, name: str, url: str) -> None:
    page.goto(url)
    expect(page.locator("#live")).to_have_attribute("data-state", "live")
    page.screenshot(path=FOLDER / f"tour-{name}.png")


if __name__ == "__main__":
    main()
