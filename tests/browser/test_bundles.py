"""Modules behave the same in bundles as on their own."""

from __future__ import annotations

import pytest
from playwright.sync_api import Browser, Route

from zkdash.web.core.scripts import bundle_modules

ROOT_URL = "http://localhost/base/static/1/"
PAGE = '<script type="module" src="js/first.js"></script><script type="module" src="js/page/second.js"></script>'
SOURCES = {
    "js/lib/log.js": 'export const log = window.seen = [import.meta.url];\nwindow.load = () => import("./late.js");',
    "js/lib/late.js": 'import { log } from "./log.js";\nexport function finish() { log.push("late"); }',
    "js/broken.js": 'throw new Error("broken");',
    "js/first.js": 'import "./broken.js";\nimport { log } from "./lib/log.js";\nlog.push("first");',
    "js/page/second.js": 'import "../first.js";\nimport { log } from "../lib/log.js";\nlog.push("second");',
}


@pytest.mark.gate
def test_modules_run_once_keep_their_urls_and_survive_errors_of_others(browser: Browser) -> None:
    files = bundle_modules(SOURCES) | {"": PAGE}
    requested, errors = [], []

    def serve(route: Route) -> None:
        name = route.request.url.removeprefix(ROOT_URL)
        requested.append(name)
        route.fulfill(body=files[name], content_type="text/javascript" if name else "text/html")

    with browser.new_context() as context:
        page = context.new_page()
        page.on("pageerror", lambda error: errors.append(error.message))
        page.route("**/*", serve)
        page.goto(ROOT_URL)
        page.evaluate("async () => (await load()).finish()")
        assert page.evaluate("seen") == [f"{ROOT_URL}js/lib/log.js", "first", "second", "late"]
    assert errors == ["broken"]
    assert sorted(requested) == ["", "js/first.js", "js/lib/late.js", "js/page/second.js"]
