"""The main flows, for browsers that Playwright doesn't drive: `Firefox` and `WebKit`."""

from __future__ import annotations

import asyncio
import json

from tests.support.until import until

CONTROL = "\ue009"
ENTER = "\ue007"
IS_LIVE = "document.getElementById('live')?.textContent === 'live'"
WITHOUT_HTTPS = "delete Navigator.prototype.clipboard"
ADD_NOTEPAD = """(() => {
    const notepad = Object.assign(document.createElement("textarea"), { id: "notepad" });
    (document.querySelector("dialog[open]") ?? document.body).append(notepad);
    notepad.focus();
})()"""


class Tab:
    """A page, used with the mouse and the keyboard, because only these may reach the clipboard."""

    def __init__(self, browser, tab):
        self._browser = browser
        self._tab = tab

    async def evaluate(self, expression):
        return await self._browser.evaluate(self._tab, expression)

    async def wait_for(self, expression):
        await self._browser.wait_for(self._tab, expression)

    async def click(self, selector):
        element = f"[...document.querySelectorAll({json.dumps(selector)})].find(one => one.checkVisibility())"
        await self.wait_for(element)
        await self.evaluate(f"{element}.scrollIntoView({{ block: 'nearest' }})")
        box = json.loads(await self.evaluate(f"JSON.stringify({element}.getBoundingClientRect())"))
        move = {
            "type": "pointerMove",
            "x": round(box["x"] + box["width"] / 2),
            "y": round(box["y"] + box["height"] / 2),
        }
        actions = [move, {"type": "pointerDown", "button": 0}, {"type": "pointerUp", "button": 0}]
        await self._browser.perform(self._tab, {"type": "pointer", "id": "mouse", "actions": actions})

    async def press(self, *chords):
        """Press each chord, such as "a" or CONTROL + "v"."""
        actions = []
        for chord in chords:
            actions += [{"type": "keyDown", "value": key} for key in chord]
            actions += [{"type": "keyUp", "value": key} for key in reversed(chord)]
        await self._browser.perform(self._tab, {"type": "key", "id": "keyboard", "actions": actions})

    async def paste(self):
        await self.evaluate(ADD_NOTEPAD)
        await self.press(CONTROL + "v")
        pasted = await self.evaluate("document.getElementById('notepad').value")
        await self.evaluate("document.getElementById('notepad').remove()")
        return pasted

    async def wait_until_copied(self, text):
        async def is_copied():
            return await self.paste() == text

        await until(is_copied, what=f"{text} in the clipboard")


async def walk_main_flows(browser, site, link, tree):
    """`site` watches `tree` as prod through the proxy `link`."""

    async def visit(path):
        tab = Tab(browser, await browser.open(site.url(path)))
        await tab.wait_for(IS_LIVE)
        return tab

    tree.make("/greeting", b"hello there")
    tab = await visit("/clusters/prod/znodes")
    await tab.click("#tree a[href$='/greeting']")
    await tab.click("[data-copy-from]")
    await tab.wait_until_copied("hello there")

    await tab.click("[data-go]")
    await tab.press(*"prod charts", ENTER)
    await tab.wait_for("location.pathname === '/clusters/prod/charts' && window.uPlot")

    tab = await visit("/timeline?range=6h")
    await tab.click(".range__custom summary")
    await tab.wait_for("document.querySelector('#own [name=from]').value")

    tab = await visit("/timeline")
    await tab.evaluate(WITHOUT_HTTPS)
    await tab.click("[data-opens-share]")
    await tab.click("#share .button--main")
    await tab.click("#share [data-copy]")
    await tab.wait_until_copied(await tab.evaluate("document.getElementById('link').value"))

    tab = await visit("/")
    await asyncio.to_thread(link.refuse)
    await tab.wait_for("document.querySelector('#cluster-prod[data-state=LOST]')")
    await tab.wait_for("[...document.querySelectorAll('time')].every(one => !one.textContent.includes('UTC'))")
