"""Every component in every state: stable in screenshots, accessible, and distinguishable without colours."""

from __future__ import annotations

import base64
import re
from collections.abc import Callable, Iterator

import pytest
from playwright.sync_api import Page, WebSocketRoute, expect

from tests.support.browser.axe import violations
from tests.support.browser.overflow import fits, spills
from tests.support.processes.zkdash_process import ZkDashProcess
from zkdash.web.core.elements import to_hx_partial

OpenPage = Callable[..., Page]
MOVING = ".rail, time[data-as=ago], time[data-as=for]"
EMPTY = {
    "/": "Add your first cluster",
    "/timeline": "once you add a cluster",
    "/alerts": "how to add one",
    "/compare": "Add a cluster to compare",
    "/search": "Add a cluster to search",
}
"""What pages say when there is no cluster."""
MANY_PIXELS = 200
"""Images with fewer different pixels count as the same, because the rendering of rounded corners varies."""
DIFFERENT_PIXELS = """async ([pictures, many]) => {
    const [one, other] = await Promise.all(pictures.map(async text => {
        const bytes = Uint8Array.from(atob(text), each => each.charCodeAt(0));
        const image = await createImageBitmap(new Blob([bytes]));
        const context = new OffscreenCanvas(image.width, image.height).getContext('2d');
        context.drawImage(image, 0, 0);
        return context.getImageData(0, 0, image.width, image.height);
    }));
    if (one.width !== other.width || one.height !== other.height) return Infinity;
    const [before, after] = [one, other].map(image => new Uint32Array(image.data.buffer));
    let count = 0;
    for (let pixel = 0; pixel < before.length && count <= many; pixel++) {
        if (before[pixel] === after[pixel]) continue;
        for (let at = 4 * pixel; at < 4 * pixel + 4; at++) count += Math.abs(one.data[at] - other.data[at]) > 16;
    }
    return count;
}"""
SHOWN_AFTER = """one => {
    one.classList.remove('waits');
    getComputedStyle(one).visibility;
    one.classList.add('waits');
    const [wait] = one.getAnimations();
    wait.pause();
    return [0, 299, 301].map(ms => { wait.currentTime = ms; return getComputedStyle(one).visibility; });
}"""
"""The number of clusters that are lost at once."""
RECORD_ANNOUNCEMENTS = """() => {
    window.said = [];
    const announcer = document.getElementById('announcer');
    new MutationObserver(() => window.said.push(announcer.textContent)).observe(announcer, {childList: true});
}"""
DEFICIENCIES = ("achromatopsia", "deuteranopia", "protanopia", "tritanopia")


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ZkDashProcess]:
    """A zkdash without clusters that shows its components."""
    config = "[web]\nlisten = 127.0.0.1:0\ncomponents = yes\n"
    process = ZkDashProcess(tmp_path_factory.mktemp("components"), config).start()
    yield process
    process.close()


@pytest.fixture
def gallery(site: ZkDashProcess, same_page: Page) -> Page:
    """The page with all components, which these tests only look at."""
    same_page.emulate_media(
        color_scheme="light", reduced_motion="reduce", contrast="no-preference", forced_colors="none"
    )
    if same_page.url != site.url("/components"):
        same_page.goto(site.url("/components"))
        expect(same_page.locator("#live")).to_have_attribute("data-state", "live")
    return same_page


def shot(page: Page) -> bytes:
    page.evaluate("document.fonts.ready.then(() => true)")
    return page.screenshot(full_page=True, mask=[page.locator(MOVING)], animations="disabled")


def different_pixels(page: Page, image: bytes, other: bytes) -> float:
    """Return the number of different pixels. Counting stops when there are too many."""
    pictures = [base64.b64encode(picture).decode() for picture in (image, other)]
    return 0 if image == other else float(page.evaluate(DIFFERENT_PIXELS, [pictures, MANY_PIXELS]))


def test_component_gallery_renders_the_same_twice(gallery: Page, site: ZkDashProcess) -> None:
    light = shot(gallery)
    gallery.emulate_media(color_scheme="dark")
    dark = shot(gallery)
    assert different_pixels(gallery, light, dark) > MANY_PIXELS
    gallery.goto(site.url("/components"))
    assert different_pixels(gallery, dark, shot(gallery)) < MANY_PIXELS


def test_axe_finds_nothing_in_any_component(gallery: Page) -> None:
    assert violations(gallery) == {}
    gallery.emulate_media(contrast="more")  # this changes only colours
    assert violations(gallery, only_colours=True) == {}


def test_no_component_overflows_at_any_width(gallery: Page) -> None:
    """320 and 640 are also the widths of 1280 at 400 % and 200 % zoom; 3840 is a wall of screens."""
    for width in (320, 360, 640, 1280, 2560, 3840):
        assert spills(gallery, width) == [], width


def test_states_are_distinguishable_with_colour_blindness(gallery: Page) -> None:
    cdp = gallery.context.new_cdp_session(gallery)
    for deficiency in DEFICIENCIES:
        cdp.send("Emulation.setEmulatedVisionDeficiency", {"type": deficiency})
        shapes = [each.screenshot() for each in gallery.locator("#state .glyph").all()]
        words = gallery.locator("#state .state__word").all_inner_texts()
        assert len(shapes) == len(set(shapes)) == len(set(words)) == 6, deficiency
    cdp.detach()


def test_forced_colours_keep_shapes_and_words(gallery: Page) -> None:
    gallery.emulate_media(forced_colors="active")
    shapes = [each.screenshot() for each in gallery.locator("#state .glyph").all()]
    assert len(set(shapes)) == 6
    bars = gallery.locator("#swimlane .lane__bar")
    assert len({bar.screenshot() for bar in bars.all()}) >= 4


def test_accessibility_check_includes_rows_that_differ(open_page: OpenPage) -> None:
    page = open_page()
    rows = [f"<li><a href='/{number}'>{'' if number == 30 else 'Row'}</a></li>" for number in range(40)]
    page.set_content(f"<!doctype html><title>Rows</title><main><ul>{''.join(rows)}</ul></main>")
    assert [one for one in violations(page, "main")["light"] if one.startswith("link-name") and "/30" in one]


def test_only_new_parts_of_a_page_are_checked_again(site: ZkDashProcess, open_page: OpenPage) -> None:
    page = open_page(own=True)
    page.goto(site.url("/locale"))
    assert violations(page, "main", last_look=True) == {}
    add = "text => document.querySelector('main').insertAdjacentHTML('beforeend', text)"
    page.evaluate(add, "<p><a href='/new'></a></p>")
    assert any("link-name" in one for one in violations(page, "main", last_look=True)["light"])
    assert violations(page, "main", last_look=True) == {}


def test_colours_are_checked_in_both_themes(site: ZkDashProcess, page: Page) -> None:
    page.goto(site.url("/locale"))
    page.locator("main p").first.evaluate("one => { one.style.color = 'light-dark(#000000, #333333)'; }")
    found = violations(page, "main")
    assert [*found] == ["dark"]
    assert all(one.startswith("color-contrast") for one in found["dark"])


def test_screen_readers_are_not_flooded(site: ZkDashProcess, open_page: OpenPage) -> None:
    """A summary is announced when it has been the same for five seconds, or has kept changing for twenty."""
    sockets: list[WebSocketRoute] = []
    page = open_page(own=True, reduced_motion="reduce")
    page.route_web_socket(re.compile(r"/live\?"), lambda socket: sockets.append(socket))
    page.clock.install(time="2026-11-03T11:00Z")
    page.clock.pause_at("2026-11-03T12:00Z")
    page.goto(site.url("/locale"))
    page.evaluate(RECORD_ANNOUNCEMENTS)
    site.wait_for(lambda: page.title() and sockets, 0, "the websocket")

    def hear_after(*summaries: str, each_ms: int) -> list[str]:
        for summary in summaries:
            sockets[0].send(to_hx_partial("news", f"<p>{summary}</p>", "innerHTML"))
            expect(page.locator("#news")).to_have_text(summary)
            page.clock.run_for(each_ms)
        return page.evaluate("window.said.splice(0)")

    assert hear_after("1 lost.", "2 lost.", each_ms=4999) == []
    assert hear_after("3 lost.", each_ms=5000) == ["3 lost."]
    assert hear_after("", "3 lost.", each_ms=5000) == []
    assert hear_after(*(f"{number} lost." for number in range(4, 9)), each_ms=4000) == ["8 lost."]


def test_news_is_not_repeated_after_another_announcement(site: ZkDashProcess, open_page: OpenPage) -> None:
    sockets: list[WebSocketRoute] = []
    page = open_page(own=True, permissions=["clipboard-write"])
    page.route_web_socket(re.compile(r"/live\?"), lambda socket: sockets.append(socket))
    page.clock.install(time="2026-11-03T11:00Z")
    page.clock.pause_at("2026-11-03T12:00Z")
    page.goto(site.url("/locale"))
    page.evaluate(RECORD_ANNOUNCEMENTS)
    site.wait_for(lambda: page.title() and sockets, 0, "the websocket")

    sockets[0].send(to_hx_partial("news", "<p>1 lost.</p>", "innerHTML"))
    expect(page.locator("#news")).to_have_text("1 lost.")
    page.clock.run_for(5000)
    expect(page.locator("#announcer")).to_have_text("1 lost.")
    page.keyboard.press("y")
    expect(page.locator("#announcer")).to_have_text("Link copied")
    sockets[0].send(to_hx_partial("news", "<b>1 lost.</b>", "innerHTML"))
    expect(page.locator("#news b")).to_be_attached()
    page.clock.run_for(5000)
    assert page.evaluate("window.said") == ["1 lost.", "Link copied"]


@pytest.mark.gate
def test_loading_indicator_appears_after_300_ms(gallery: Page) -> None:
    gallery.emulate_media(reduced_motion="no-preference")
    assert gallery.locator("#loading .waits").evaluate(SHOWN_AFTER) == ["hidden", "hidden", "visible"]


def test_pages_without_a_cluster_say_how_to_add_one(site: ZkDashProcess, same_page: Page) -> None:
    same_page.emulate_media(color_scheme="light", reduced_motion="reduce", forced_colors="none")
    same_page.set_viewport_size({"width": 360, "height": 800})
    for path, words in EMPTY.items():
        same_page.goto(site.url(path))
        expect(same_page.get_by_role("main")).to_contain_text(words)
        fits(same_page, 360)
        assert violations(same_page, last_look=True) == {}, path
