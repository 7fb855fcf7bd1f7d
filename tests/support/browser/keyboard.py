"""Navigation by keyboard: press Tab until an element with a given name has the focus, as people do.

The focus must always be visible: with its ring, inside the window, and not covered.
"""

from __future__ import annotations

from playwright.sync_api import Locator, Page

NAME = """() => {
    const focused = document.activeElement;
    const named = (focused.labels?.[0] ?? focused).cloneNode(true);
    named.querySelectorAll('[aria-hidden="true"]').forEach(one => one.remove());
    return focused.ariaLabel ?? named.textContent;
}"""
MOST_STOPS = 120
UNSEEN = """() => {
    const focused = document.activeElement;
    const about = [focused.nextElementSibling, focused.closest('label'), focused.firstElementChild, focused];
    const ringed = about.find(one => {
        const style = one && getComputedStyle(one);
        return style && style.outlineStyle !== 'none' && parseFloat(style.outlineWidth) >= 2;
    });
    if (!ringed) return 'has no ring';
    const box = ringed.getClientRects()[0] ?? ringed.getBoundingClientRect();
    // The middle of a long table may be outside of the window, so the part that is inside counts.
    const isTall = box.height > innerHeight / 2;
    const [top, bottom] = isTall ? [Math.max(box.top, 0), Math.min(box.bottom, innerHeight)] : [box.top, box.bottom];
    const [x, y] = [box.left + Math.min(box.width, innerWidth - box.left) / 2, (top + bottom) / 2];
    if (x < 0 || x > innerWidth || y < 0 || y > innerHeight) return 'is outside of the window';
    const there = document.elementFromPoint(x, y);
    if (!ringed.contains(there) && !there?.contains(ringed)) return `is below ${there?.outerHTML.slice(0, 80)}`;
    return '';
}"""
"""Return why the focus isn't visible (WCAG 2.2, 2.4.7 and 2.4.11); "" if it is."""
STOP_TIME = """typed => {
    const now = performance.now();
    performance.now = () => now;
    let left = typed.length;
    addEventListener('keyup', function count() {
        left -= 1;
        if (left) return;
        removeEventListener('keyup', count, true);
        delete performance.now;
    }, true);
}"""
"""Stop the page's clock until all keys are typed, because the second key of a shortcut must follow within 1.2 s."""


def focus_is_seen(page: Page) -> None:
    """Fail if the focus isn't visible."""
    unseen = page.evaluate(UNSEEN)
    assert not unseen, f"{page.evaluate('document.activeElement.outerHTML').split('>')[0]}> {unseen}"


def keys(page: Page, typed: str) -> None:
    """Type shortcuts of the page, which work after its load event. Their second key is never too late."""
    page.wait_for_load_state()
    page.evaluate(STOP_TIME, typed)
    page.keyboard.type(typed)


def tab_to(page: Page, name: str, key: str = "Tab") -> None:
    """Press Tab until the element with this name has the focus."""
    page.wait_for_load_state()
    for _ in range(MOST_STOPS):
        page.keyboard.press(key)
        if " ".join(page.evaluate(NAME).split()) == name:
            return focus_is_seen(page)
    raise AssertionError(f"nothing called {name} is reached by {key}")


def step_to(page: Page, row: str | Locator) -> None:
    """Press j until a row of a list has the focus."""
    wanted = (page.locator(row) if isinstance(row, str) else row).first
    for _ in range(MOST_STOPS):
        keys(page, "j")
        if wanted.evaluate("one => one === document.activeElement"):
            return focus_is_seen(page)
    raise AssertionError(f"{row} is not reached by j")
