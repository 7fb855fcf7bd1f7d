"""Take screenshots of every page in both themes at three widths: phone, desktop and wall screen.

make screenshots                         into .screenshots/
make screenshots ARGS="--only timeline"  only pages with that in their name
make screenshots ARGS="--only stock"     only the zkdash with stock servers and the README's set-up
"""

from __future__ import annotations

import argparse
import tempfile
import time
from pathlib import Path

from playwright.sync_api import Browser, BrowserContext, Page, expect, sync_playwright

from docs.pictures.scene import LOST, PASSWORD, scene
from docs.pictures.shots import KAFKA, SHOTS, STOCK_SHOTS, STOCK_SHOTS_WITH_DEAD_SERVER, Shot
from tests.support.browser.chromium import CHROMIUM
from tests.support.servers.stock import stock_setup

WIDTHS = {390: 780, 1440: 900, 3840: 2160}
SETTLED_S = 20.0
TROUBLE_S = 75.0
"""Long enough for the rules about servers to fire."""
MAX_HEIGHT = 4000
type Window = tuple[str, str, bool, int]
"""The name of a zkdash, the signed-in user, whether scripts run, and the width."""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0] if __doc__ else "")
    parser.add_argument("--into", type=Path, default=Path(".screenshots"), help="the folder (%(default)s)")
    parser.add_argument("--only", default="", help="only pages with this in their name")
    options = parser.parse_args()
    options.into.mkdir(parents=True, exist_ok=True)
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=CHROMIUM, args=["--no-sandbox"])
        count = take_stock_setup(browser, options.only, options.into)
        count += take_scene(browser, options.only, options.into)
        browser.close()
    print(f"{count} pictures in {options.into}")


def choose(shots: dict[str, Shot], only: str) -> dict[str, Shot]:
    return {name: shot for name, shot in shots.items() if only in name}


def take_stock_setup(browser: Browser, only: str, folder: Path) -> int:
    """Take the chosen pages on stock servers, healthy and with a dead follower. Returns the number of screenshots."""
    healthy = choose(STOCK_SHOTS, only)
    with_dead_server = choose(STOCK_SHOTS_WITH_DEAD_SERVER, only)
    if not healthy and not with_dead_server:
        return 0

    with tempfile.TemporaryDirectory(prefix="zkdash-pictures-") as work, stock_setup(Path(work)) as (dash, ensemble):
        camera = Camera(browser, {"stock": dash.url("")}, folder)
        follower = ensemble.followers()[0]
        known = {"SERVER": follower.address}
        time.sleep(SETTLED_S)
        count = camera.take(healthy, known)
        if with_dead_server:
            follower.kill()
            time.sleep(TROUBLE_S)
        return count + camera.take(with_dead_server, known)


def take_scene(browser: Browser, only: str, folder: Path) -> int:
    """Take the chosen pages of the scene during its trouble. Returns the number of screenshots."""
    chosen = choose(SHOTS, only)
    if not chosen:
        return 0

    with scene() as running:
        time.sleep(SETTLED_S)
        running.trouble()
        time.sleep(TROUBLE_S)
        camera = Camera(
            browser, {"main": running.url, "empty": running.empty_url, "guarded": running.guarded_url}, folder
        )
        return camera.take(chosen, camera.find_placeholders())


class Camera:
    """Takes screenshots. `sites` has the URL of each zkdash by its name."""

    def __init__(self, browser: Browser, sites: dict[str, str], folder: Path) -> None:
        self._browser = browser
        self._sites = sites
        self._folder = folder
        self._contexts: dict[Window, BrowserContext] = {}

    def take(self, shots: dict[str, Shot], known: dict[str, str]) -> int:
        """Take all of them, at every width and in both themes. Returns the number of screenshots."""
        count = 0
        for width, height in WIDTHS.items():
            for name, shot in shots.items():
                page = self._window(shot, width).new_page()
                page.set_viewport_size({"width": width, "height": height})
                self._show(page, shot, known)
                tall = int(page.evaluate("document.documentElement.scrollHeight"))
                page.set_viewport_size({"width": width, "height": min(max(tall, height), MAX_HEIGHT)})
                for theme in ("light", "dark"):
                    page.emulate_media(
                        color_scheme=theme,  # type: ignore[arg-type]  # one of the two
                        reduced_motion="reduce",
                        media="print" if shot.printed else "screen",
                    )
                    page.screenshot(path=self._folder / f"{name}-{width}-{theme}.png")
                    count += 1
                page.close()
        return count

    def _show(self, page: Page, shot: Shot, known: dict[str, str]) -> None:
        """Open the page, and prepare its state."""
        path = shot.path
        for word, value in known.items():
            path = path.replace(word, value)
        if shot.cut_off:
            page.route_web_socket("**/live?*", lambda socket: socket.close())
        if shot.cut_off == "all":
            page.route("**/live?*", lambda route: route.abort())
        page.goto(self._sites[shot.site] + path)
        expect(page.get_by_role("main").first).to_be_visible()
        if shot.do is not None:
            shot.do(page)

    def _window(self, shot: Shot, width: int) -> BrowserContext:
        """Open a window that is signed in as the user of the screenshot."""
        key = (shot.site, shot.who, shot.script, width)
        if key not in self._contexts:
            self._contexts[key] = context = self._browser.new_context(
                java_script_enabled=shot.script, reduced_motion="reduce"
            )
            if shot.who:
                page = context.new_page()
                page.goto(f"{self._sites[shot.site]}/sign-in")
                page.get_by_label("Name").fill(shot.who)
                page.get_by_label("Password").fill(PASSWORD)
                page.get_by_role("button", name="Sign in").click()
                expect(page.locator("#who")).to_be_visible()
                page.close()
        return self._contexts[key]

    def find_placeholders(self) -> dict[str, str]:
        """Return the values of the placeholders in URLs. Creates a silence and two links for them."""
        url = self._sites["main"]
        page = self._window(Shot("/"), 1440).new_page()
        page.goto(url + KAFKA)
        known = {"SERVER": last_part(page.locator(".server__name a").first.get_attribute("href"))}
        page.goto(f"{url}/timeline?range=6h&cluster={LOST}&state=LOST")
        known["LOST_EVENT"] = last_part(page.locator(".event__when").first.get_attribute("href"))
        page.goto(f"{url}/alerts/deliveries")
        known["DELIVERY"] = page.locator(".delivery").first.get_attribute("id").removeprefix("delivery-")
        page.goto(f"{url}/alerts/silences/new?clusters=shipping&reason=Switch+replacement&by=Ada")
        page.get_by_role("button", name="Create silence").click()
        expect(page.locator("#done")).to_be_visible()
        known["SILENCE"] = last_part(page.url)
        for word, password in {"SHARE": "", "LOCKED": PASSWORD}.items():
            page.goto(f"{url}/shares/new?of=/clusters/{LOST}")
            page.get_by_label("Title").fill("HBase archive (night shift)")
            page.get_by_label("Password").fill(password)
            page.get_by_role("button", name="Create link").click()
            known[word] = last_part(page.get_by_role("textbox", name="Link", exact=True).input_value())
        page.close()
        return known


def last_part(address: str | None) -> str:
    """Return the part of a URL after the last slash, such as a number."""
    return (address or "").rpartition("/")[2]


if __name__ == "__main__":
    main()
