"""Accessibility checks with axe: WCAG 2.2 A and AA, and axe's best practices."""

from __future__ import annotations

from functools import cache

from playwright.sync_api import Page

from tests.support.processes.zkdash_process import REPO

TAGS = ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa", "best-practice"]
OF_COLOURS = ["color-contrast", "link-in-text-block"]
"""The rules whose result depends on the theme. All others need to run in one theme only."""
ALIKE = 3
"""How many rows of each shape are checked, besides the last one of each list."""
LOOK = """async ([where, alike, last, remembers, themes]) => {
    const suits = '(prefers-color-scheme: light) and (prefers-reduced-motion: reduce)';
    if (!window.axe || !matchMedia(suits).matches) return null;
    document.querySelectorAll('[data-repeated]').forEach(one => one.removeAttribute('data-repeated'));
    const root = document.querySelector(where);
    const hash = text => {
        let sum = 0;
        for (let at = 0; at < text.length; at++) sum = Math.imul(sum, 31) + text.charCodeAt(at) | 0;
        return sum;
    };
    const once = words => {
        const known = new Map();
        return one => known.get(one) ?? known.set(one, hash(words(one).join())).get(one);
    };
    // The shape of a part is all that rules and styles depend on: elements, attributes, and values that are states.
    // How many rows or words of code of a shape are in it makes no difference.
    const state = /^(class|role|type|data-|aria-(?!label|desc|controls))/;
    const own = once(one => [one.localName, ...[...one.attributes].map(({ name, value }) =>
        name + (state.test(name) && !/\\d/.test(value) ? '=' + value : ''))]);
    const rows = 'tr, li, article, dl > div';
    const many = `${rows}, code:not(:has(*))`;
    const shape = once(one => {
        const its = [...one.children].map(child => child.localName === 'svg' ? 'svg' : shape(child));
        const first = its.filter((each, at) => !one.children[at].matches(many) || its.indexOf(each) === at);
        return [own(one), one.textContent.trim() !== '', ...first];
    });
    const place = once(one => one === root ? [] : [place(one.parentElement), own(one.parentElement)]);
    const seen = new Map();
    for (const row of root.querySelectorAll(rows)) {
        const its = shape(row);
        seen.set(its, (seen.get(its) ?? 0) + 1);
        const repeated = seen.get(its) > alike && row.matches(':not(:last-child)');
        const isLive = row.matches('[data-part], :has([data-part])'); // the page would fetch it again
        if (repeated && last && !isLive) row.remove(); // axe measures what it leaves out, too
        row.toggleAttribute('data-repeated', repeated);
    }
    const found = {};
    if (remembers && location.protocol !== 'about:') {
        const memory = `shapes at ${innerWidth}`;
        const before = new Set(JSON.parse(sessionStorage.getItem(memory) ?? '[]'));
        const all = [root, ...root.querySelectorAll('*:not(svg, svg *)')];
        const parts = all.map(one => [one, hash([place(one), shape(one)].join())]);
        parts.filter(([, its]) => before.has(its)).forEach(([one]) => one.setAttribute('data-repeated', ''));
        sessionStorage.setItem(memory, JSON.stringify([...new Set([...before, ...parts.map(([, its]) => its)])]));
        if (root.matches('[data-repeated]')) return found;
    }
    const page = document.documentElement;
    const chosen = page.dataset.theme;
    const preload = document.querySelector('audio, video') !== null; // it's for the rule about sound
    const context = {include: [where], exclude: ['[data-repeated]:not([data-repeated] *)']};
    for (const [theme, only] of Object.entries(themes)) {
        if (theme === 'dark') page.dataset.theme = theme; // as a reader chooses it, which is quicker than by the system
        if (document.styleSheets.length && theme === 'dark' && getComputedStyle(page).colorScheme !== theme)
            throw new Error('this page has no dark theme');
        const { violations } = await axe.run(context, {runOnly: only, resultTypes: ['violations'], preload});
        found[theme] = violations.flatMap(one => one.nodes.map(
            node => `${one.id}: ${one.help}: ${node.html} ${node.failureSummary}`));
    }
    if (chosen) page.dataset.theme = chosen;
    else delete page.dataset.theme;
    return found;
}"""


@cache
def source() -> str:
    """Return axe's source code."""
    return (REPO / ".tools" / "axe.min.js").read_text()


def violations(
    page: Page, where: str = "html", *, last_look: bool = False, only_colours: bool = False
) -> dict[str, list[str]]:
    """Return what axe finds in the page, or in the elements that `where` selects, by theme; {} if there is nothing.

    Parts that this tab has shown at the same place and width in an earlier call are left out. `last_look` also removes
    repeated rows from the page, which is quicker, and prepares the tab for more pages. `only_colours` checks all parts,
    but only with the rules about colours.
    """
    colours = {"type": "rule", "values": OF_COLOURS}
    themes = {"light": colours if only_colours else {"type": "tag", "values": TAGS}, "dark": colours}
    look = [where, ALIKE, last_look, not only_colours, themes]
    violations: dict[str, list[str]] | None = page.evaluate(LOOK, look)
    if violations is None:
        page.emulate_media(color_scheme="light", reduced_motion="reduce")
        if not page.evaluate("'axe' in window"):
            page.evaluate(source())
            if last_look:
                page.add_init_script(source())  # sending it takes as long as running it, and more pages follow
        violations = page.evaluate(LOOK, look)
    assert violations is not None, "axe is not there, or the page has another theme"
    return {theme: each for theme, each in violations.items() if each}
