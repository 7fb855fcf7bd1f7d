"""Share links and status pages in the frame of another site, behind a real nginx with TLS."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass

import pytest
from playwright.sync_api import FrameLocator, Page, expect

from tests.browser.conftest import OpenPage
from tests.support.processes.share_links import share
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.nginx import nginx
from zkdash.demo import free_port

pytestmark = pytest.mark.browser

WIKI = """\
    location = /wiki {{
        default_type text/html;
        return 200 '<iframe src="https://127.0.0.1:{port}$args" width=1000 height=600></iframe>';
    }}
    location = /grafana {{
        default_type text/html;
        return 200 '<iframe src="https://127.0.0.1:{port}$args"
            sandbox credentialless referrerpolicy=no-referrer></iframe>';
    }}
    location = /only-scripts {{
        default_type text/html;
        return 200 '<iframe src="https://127.0.0.1:{port}$args" sandbox=allow-scripts></iframe>';
    }}
    location / {{
"""
BLOCK_STORAGE = """
for (const name of ["localStorage", "sessionStorage"]) {
    Object.defineProperty(window, name, { get() { throw new DOMException("Access is denied", "SecurityError"); } });
}
"""


@dataclass
class Wiki:
    """A wiki on localhost, which is another site than zkdash on 127.0.0.1."""

    port: int
    zkdash: ZkDashProcess

    def embed(self, page: Page, path: str) -> FrameLocator:
        page.goto(f"https://localhost:{self.port}/wiki?{path}")
        return page.frame_locator("iframe")


@pytest.fixture(scope="module")
def wiki(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Wiki]:
    folder, port = tmp_path_factory.mktemp("wiki"), free_port()
    config = f"""\
[web]
listen = 127.0.0.1:0
embed_in = https://localhost:{port}
[status:shop]
clusters = *
public = yes
[status:internal]
clusters = *
"""
    process = ZkDashProcess(folder / "zkdash", config, f"prod=127.0.0.1:{free_port()}").start()
    changes = {"    location /zkdash/ {\n": WIKI.format(port=port)}
    with closing(process), nginx(folder / "nginx", port, process.port, changes):
        yield Wiki(port, process)


@pytest.fixture
def page(open_page: OpenPage) -> Page:
    """A page whose frames can't store anything, as in browsers that block third-party cookies."""
    page = open_page(own=True, ignore_https_errors=True)
    page.add_init_script(BLOCK_STORAGE)
    return page


def test_public_status_page_shows_in_a_frame(wiki: Wiki, page: Page) -> None:
    expect(wiki.embed(page, "/status/shop").locator("main")).to_contain_text("prod")


def test_share_link_is_live_in_a_frame(wiki: Wiki, page: Page) -> None:
    frame = wiki.embed(page, share(wiki.zkdash.port, "/"))
    expect(frame.locator("main")).to_contain_text("prod")
    expect(frame.locator("#live")).to_have_attribute("data-state", "live")


def test_password_unlocks_a_link_in_a_frame(wiki: Wiki, page: Page) -> None:
    frame = wiki.embed(page, share(wiki.zkdash.port, "/", password="correct horse"))
    expect(frame.get_by_role("link", name="Open the link in a new tab")).to_be_visible()
    frame.get_by_label("Password").fill("correct horse")
    frame.get_by_role("button", name="Open").click()
    expect(frame.locator("main")).to_contain_text("prod")
    expect(frame.locator("#live")).to_have_attribute("data-state", "live")


def test_password_form_mentions_frames_only_in_one(wiki: Wiki, page: Page) -> None:
    page.goto(f"https://127.0.0.1:{wiki.port}{share(wiki.zkdash.port, '/', password='correct horse')}")
    expect(page.get_by_label("Password")).to_be_visible()
    expect(page.get_by_text("is blocking cookies")).to_be_hidden()


@pytest.mark.gate
def test_frame_says_that_a_link_has_expired(wiki: Wiki, page: Page) -> None:
    expect(wiki.embed(page, f"/s/{'x' * 43}").locator("main")).to_contain_text("expired")


@pytest.mark.parametrize(
    ("host", "path"), [("localhost", "/"), ("localhost", "/status/internal"), ("other.localhost", "/status/shop")]
)
def test_browser_refuses_other_pages_and_other_sites(wiki: Wiki, page: Page, host: str, path: str) -> None:
    tab = page.context.new_page()  # the refusal is an error in its console
    with tab.expect_console_message(lambda message: "frame-ancestors" in message.text):
        tab.goto(f"https://{host}:{wiki.port}/wiki?{path}")
    expect(tab.frame_locator("iframe").get_by_text("prod")).to_have_count(0)


def test_team_view_with_a_password_can_be_browsed_in_a_frame(wiki: Wiki, page: Page) -> None:
    link = share(wiki.zkdash.port, "/", kind="team", name="Kafka", clusters="prod", password="correct horse")
    frame = wiki.embed(page, f"{link}/timeline")
    frame.get_by_label("Password").fill("correct horse")
    frame.get_by_role("button", name="Open").click()
    frame.get_by_role("navigation", name="Main").get_by_role("link", name="Clusters").click()
    expect(frame.locator("main")).to_contain_text("prod")
    expect(frame.locator("#live")).to_have_attribute("data-state", "live")


def create_urls(wiki: Wiki) -> list[str]:
    """Return each kind of page that can be embedded and keeps itself up to date."""
    port = wiki.zkdash.port
    team_view = share(port, "/", kind="team", name="Kafka", clusters="prod")
    return ["/status/shop", share(port, "/"), share(port, "/?view=wall"), team_view]


@pytest.mark.parametrize("host_page", ["grafana", "only-scripts"])
def test_page_in_a_sandbox_has_styles_and_says_that_it_is_not_live(wiki: Wiki, page: Page, host_page: str) -> None:
    tab = page.context.new_page()  # blocked scripts are errors in its console
    frame = tab.frame_locator("iframe")
    for url in create_urls(wiki):
        tab.goto(f"https://localhost:{wiki.port}/{host_page}?{url}")

        expect(frame.get_by_text(re.compile(r"Not live\. This is the state at [\d :-]+ UTC")), url).to_be_visible()
        expect(frame.locator("body"), url).to_have_css("font-family", re.compile("Inter"))

    tab.goto(f"https://localhost:{wiki.port}/{host_page}?{share(wiki.zkdash.port, '/', kind='fixed')}")
    expect(frame.locator("body")).to_have_css("font-family", re.compile("Inter"))


def test_page_in_a_plain_frame_has_no_warning(wiki: Wiki, page: Page) -> None:
    tab = page.context.new_page()  # a wall may not keep the display awake from a frame, which its console says
    for url in create_urls(wiki):
        expect(wiki.embed(tab, url).locator(".not-live"), url).to_have_css("display", "none")
