"""Elements that extend beyond the right edge of the window and can't be scrolled to."""

from __future__ import annotations

from playwright.sync_api import Page

from tests.support.deadlines import patience_s

SPILLS = """async ([width, patience]) => {
    const page = document.documentElement;
    for (const began = performance.now(); innerWidth !== width || page.scrollWidth > width;) {
        if (performance.now() - began > patience) return [`the page is ${page.scrollWidth} pixels wide`];
        await new Promise(requestAnimationFrame);
    }
    const cut = '.visually-hidden, svg, thead';
    const scrolls = one => one && one !== page
        && (['auto', 'scroll'].includes(getComputedStyle(one).overflowX) || scrolls(one.parentElement));
    return [...document.querySelectorAll('main *')].filter(one => {
        const box = one.getBoundingClientRect();
        return box.width && box.right > innerWidth + 1 && !one.closest(cut)
            && one.checkVisibility({contentVisibilityAuto: true}) && !scrolls(one);
    }).map(one => one.outerHTML.slice(0, 120));
}"""


def spills(page: Page, width: int) -> list[str]:
    """Set the window's width, and return elements that overflow it. Drawings by scripts need a frame to adapt."""
    page.set_viewport_size({"width": width, "height": 900})
    found: list[str] = page.evaluate(SPILLS, [width, 1000 * patience_s()])
    return found


def fits(page: Page, width: int) -> None:
    """Fail if the page scrolls sideways in a window of this width. Drawings by scripts need a frame to adapt."""
    page.wait_for_function("width => innerWidth === width && document.documentElement.scrollWidth <= width", arg=width)
