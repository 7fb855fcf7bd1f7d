"""A real Chromium, and a zkdash with sample data."""

from __future__ import annotations

import asyncio
import contextlib
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from typing import Any
from urllib.parse import urljoin

import pytest
from kazoo.security import make_digest_acl
from playwright import async_api
from playwright.sync_api import (
    Browser,
    BrowserContext,
    ConsoleMessage,
    Error,
    Page,
    ViewportSize,
    expect,
    sync_playwright,
)

from tests.conftest import kazoo_client, watching_dash
from tests.support.browser.chromium import HEADLESS_CHROMIUM
from tests.support.builders.config import QUIET
from tests.support.builders.znode_data import HOSTILE_ZNODES
from tests.support.deadlines import ONLY_PUSHES, SESSION_TIMEOUT_S, patience_s
from tests.support.network.faults import Proxy
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.timeouts import LONG_SESSION_S
from tests.support.servers.trees import Tree
from tests.support.servers.zookeeper import ZooKeeperServer
from zkdash.demo import free_port, sample_data

ARGUMENTS = ["--no-sandbox", "--js-flags=--no-opt --no-maglev", "--process-per-site"]
"""Scripts aren't optimized, because that takes longer than running them in a test.

The tabs of a context share one process. With a process each, many tabs would leave the servers no time to answer them.
"""
USUAL: ViewportSize = {"width": 1280, "height": 720}
MEDIA = {
    "color_scheme": "light",
    "reduced_motion": "no-preference",
    "forced_colors": "none",
    "contrast": "no-preference",
}
"""The user preferences that pages detect, unless a test sets others."""
DEEP = "/deep" + "".join(f"/level-{level}" for level in range(25))
WIDE = 450
MakeProcess = Callable[..., ZkDashProcess]
OpenPage = Callable[..., Page]


@pytest.fixture(scope="session")
def chromium() -> Iterator[tuple[Browser, asyncio.AbstractEventLoop]]:
    """The Chromium for all files, with playwright's event loop."""
    with sync_playwright() as playwright:
        browser_process = playwright.chromium.launch(executable_path=HEADLESS_CHROMIUM, args=ARGUMENTS)
        loop = asyncio.get_running_loop()
        yield browser_process, loop
        asyncio._set_running_loop(loop)
        browser_process.close()


@pytest.fixture(scope="module")
def browser(chromium: tuple[Browser, asyncio.AbstractEventLoop]) -> Iterator[Browser]:
    """Chromium for a file's tests. Only these see playwright's loop: async tests of other files run their own."""
    one, loop = chromium
    asyncio._set_running_loop(loop)
    yield one
    asyncio._set_running_loop(None)


@pytest.fixture(scope="module")
def shared_dash(zookeeper: ZooKeeperServer, tmp_path_factory: pytest.TempPathFactory) -> Iterator[ZkDashProcess]:
    """As in other tests, but without periodic renderings, so that a page stays as it is if a watch is missing.

    It ignores applications, since pages would announce the problems of those that other tests have on the server.
    """
    with watching_dash(zookeeper, tmp_path_factory.mktemp("shared-dash"), "app = off\n", **ONLY_PUSHES) as process:
        yield process


@pytest.fixture(autouse=True)
def patient_expectations() -> None:
    """Let `expect` wait as long as the load of the machine requires now, in both of playwright's APIs."""
    for any_expect in (expect, async_api.expect):
        any_expect.set_options(timeout=1000 * patience_s())


class Tab:
    """A tab that tests reuse, because the first page in a new tab takes three times as long as the next."""

    def __init__(self, browser: Browser, options: Mapping[str, Any]) -> None:
        self.context = browser.new_context(**options)
        self.troubles: list[str] = []
        self.page = _strict(self.context, self.troubles)
        self._session = self.context.new_cdp_session(self.page)
        self.free = False

    def take(self, viewport: ViewportSize, **media: Any) -> Page:
        """Return the page for a test, with this window size and these user preferences."""
        self.free = False
        self.troubles.clear()
        if self.page.viewport_size != viewport:
            self.page.set_viewport_size(viewport)
        self.page.emulate_media(media="null", **MEDIA | media)
        return self.page

    def clean(self) -> None:
        """Leave the page, and forget all cookies and what scripts have stored; only the cache stays."""
        try:
            self._forget()
        except Error:  # for example, the page is navigating, or its zkdash has ended
            self.context.close()
        else:
            self.free = True

    def _forget(self) -> None:
        origins = {page.url for page in self.context.pages}
        for page in self.context.pages:
            if page is not self.page:
                page.close()
        self.page.unroute_all()
        # This page does nothing, and is on the same site: for another site, Chromium would start a new process.
        self.page.goto(urljoin(self.page.url, "/healthz"))
        self.page.mouse.move(0, 0)
        for origin in origins:
            self._session.send("Storage.clearDataForOrigin", {"origin": origin, "storageTypes": "local_storage"})
        self.context.clear_cookies()


@pytest.fixture(scope="session")
def tabs() -> dict[str, list[Tab]]:
    """The tabs that tests have used, by the options of their contexts."""
    return defaultdict(list)


@pytest.fixture
def open_page(browser: Browser, tabs: dict[str, list[Tab]]) -> Iterator[OpenPage]:
    """Opens pages. The options are those of `browser.new_context`, and the default locale is English.

    With `own=True` the page has a new tab and context, which end with the test. It's needed for what can't be
    undone: `clock`, `add_init_script`, `route_web_socket` and `on`. Other pages are in tabs that later tests use again.
    Fails the test on any error of a script, any violation of the content security policy and any dialog.
    """
    used: list[Tab] = []
    with contextlib.ExitStack() as stack:

        def open_one(*, own: bool = False, viewport: ViewportSize = USUAL, **options: Any) -> Page:
            media = {name: options.pop(name) for name in MEDIA.keys() & options.keys()}
            options = {"locale": "en"} | options
            kept = [] if own else tabs[repr(sorted(options.items()))]
            tab = next((tab for tab in kept if tab.free), None)
            if tab is None:
                tab = Tab(browser, options)
                kept.append(tab)
            used.append(tab)
            stack.callback(tab.context.close if own else tab.clean)
            return tab.take(viewport, **media)

        yield open_one
    assert [trouble for tab in used for trouble in tab.troubles] == []


@pytest.fixture
def page(open_page: OpenPage) -> Page:
    """A page in a wide window."""
    return open_page(viewport={"width": 1280, "height": 900})


@pytest.fixture(scope="module")
def _same(browser: Browser) -> Iterator[tuple[Page, list[str]]]:
    troubles: list[str] = []
    context = browser.new_context(reduced_motion="reduce")
    yield _strict(context, troubles), troubles
    context.close()


@pytest.fixture
def same_page(_same: tuple[Page, list[str]]) -> Iterator[Page]:
    """A page in a wide window, shared by the tests of a file that only read, because opening one takes a while."""
    page, troubles = _same
    page.set_viewport_size({"width": 1280, "height": 900})
    yield page
    assert troubles == []


def _strict(context: BrowserContext, troubles: list[str]) -> Page:
    context.set_default_timeout(1000 * patience_s())
    page = context.new_page()
    page.on("pageerror", lambda error: troubles.append(f"{page.url}: {error.stack or error}"))
    page.on("console", lambda message: troubles.extend(_violation(page, message)))
    page.on("dialog", lambda dialog: troubles.append(f"{page.url}: a dialog: {dialog.message}"))
    return page


def _violation(page: Page, message: ConsoleMessage) -> list[str]:
    # Browsers report these for an unreachable server, or for a response such as 404.
    harmless = (
        *("Failed to load resource", "WebSocket connection to"),
        *("htmx: htmx:error: zkdash isn't responding", "htmx: htmx:ws:error"),
    )
    if message.type not in ("error", "warning") or message.text.startswith(harmless):
        return []
    return [f"{page.url}: {message.text}"]


@pytest.fixture(scope="session")
def site(zookeeper: ZooKeeperServer, tmp_path_factory: pytest.TempPathFactory) -> Iterator[ZkDashProcess]:
    """A zkdash for tests that only read: prod has a sample tree, gone has no server, and alerts can't be delivered."""
    with kazoo_client(zookeeper.address) as client:
        wide = {f"/wide/child-{number:03}": b"" for number in range(WIDE)}
        planted = {
            **sample_data.build_orders_znodes(),
            **HOSTILE_ZNODES,
            **sample_data.build_search_znodes(),
            **wide,
            DEEP: b"deepest",
        }
        sample_data.create_znodes(client, {f"/browser{path}": value for path, value in planted.items()})
        client.create("/browser/secret", b"1", acl=[make_digest_acl("ada", "right", all=True)])
        client.add_auth("digest", "ada:right")
        config = f"""\
{QUIET}
[zookeeper:prod]
z_path = zookeeper://{zookeeper.address}/browser
label = Production
session_timeout = {LONG_SESSION_S}s
[zookeeper:gone]
servers = 127.0.0.1:{free_port()}
session_timeout = 1s
[status:house]
clusters = *
public = yes
[alert:nobody]
type = webhook
url = http://127.0.0.1:{free_port()}/
"""
        process = ZkDashProcess(tmp_path_factory.mktemp("site"), config).start()
        try:
            process.wait_state("prod", "CONNECTED", 10)
            process.wait_cause("gone", "never-connected", 10)
            # Content that appears later would shift the first page that a test opens.
            process.wait_for(lambda: process.api("/clusters/prod/ensemble")["health"] == "healthy", 0, "a verdict")
            process.wait_for(lambda: "being delivered" in process.get("/").text, 0, "the banner about alerts")
            yield process
        finally:
            process.close()
            client.delete("/browser", recursive=True)


@pytest.fixture(autouse=True)
def site_runs(request: pytest.FixtureRequest) -> Iterator[None]:
    """If the shared zkdash has ended, fail the next test with its exit status and its last log lines."""
    if "site" not in request.fixturenames:
        yield
        return
    process: ZkDashProcess = request.getfixturevalue("site")
    assert process.running, f"the shared zkdash {process.account()}"
    yield
    assert process.running, f"during this test the shared zkdash {process.account()}"


@pytest.fixture
def unprobed_site(link: Proxy, tree: Tree, zkdash: MakeProcess) -> ZkDashProcess:
    """A zkdash that watches `tree` as prod through `link`. Its only events are those of its short sessions."""
    config = f"[zookeeper]\nsession_timeout = {SESSION_TIMEOUT_S}s\nprobe = no\n"
    process = zkdash(f"prod={link.address}{tree.root}", config=config).start()
    process.wait_state("prod", "CONNECTED", 10)
    return process
