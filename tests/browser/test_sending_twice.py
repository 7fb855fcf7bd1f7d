"""A form that is sent twice acts once, and works again afterwards."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from playwright.sync_api import Locator, Page, expect

from tests.browser.conftest import OpenPage
from tests.support.fakes.webhook import HookSink
from tests.support.processes.zkdash_process import ZkDashProcess
from zkdash.demo import free_port

SILENCE_FORM = "/alerts/silences/new?clusters=gone&reason=work"
LATENCY_MS = 200


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ZkDashProcess]:
    config = f"""\
[web]
listen = 127.0.0.1:0
save_in_browser = yes
[zookeeper]
admin = off
[zookeeper:gone]
servers = 127.0.0.1:{free_port()}
"""
    process = ZkDashProcess(tmp_path_factory.mktemp("twice"), config).start()
    yield process
    process.close()


@pytest.fixture
def posts() -> list[str]:
    return []


@pytest.fixture
def page(open_page: OpenPage, posts: list[str]) -> Page:
    page = open_page(own=True)
    page.on("request", lambda sent: posts.append(f"{sent.url} {sent.post_data}") if sent.method == "POST" else None)
    return page


def delay_responses(page: Page) -> None:
    session = page.context.new_cdp_session(page)
    session.send("Network.enable")
    conditions = {"offline": False, "latency": LATENCY_MS, "downloadThroughput": -1, "uploadThroughput": -1}
    session.send("Network.emulateNetworkConditions", conditions)


def press_impatiently(button: Locator, times: int = 2) -> None:
    script = "(button, [times, ms]) => { for (let n = 0; n < times; n++) setTimeout(() => button.click(), n * ms) }"
    button.evaluate(script, [times, LATENCY_MS / 3])


def test_plain_form_is_sent_once_and_again_after_going_back(site: ZkDashProcess, page: Page, posts: list[str]) -> None:
    page.goto(site.url(SILENCE_FORM))
    delay_responses(page)
    for count in (1, 2):
        press_impatiently(page.get_by_role("button", name="Create silence"))
        expect(page.locator("#silence")).to_be_visible()
        assert len(posts) == count
        page.go_back()


@pytest.mark.gate
def test_form_works_again_after_loading_was_stopped(site: ZkDashProcess, page: Page) -> None:
    page.goto(site.url(SILENCE_FORM))
    delay_responses(page)
    button = page.get_by_role("button", name="Create silence")
    button.evaluate("async (button) => { button.click(); await new Promise((go) => setTimeout(go, 50)); stop() }")

    button.evaluate("(button) => button.click()")
    expect(page.locator("#silence")).to_be_visible()


def test_second_half_of_a_double_click_does_nothing_on_the_next_page(
    site: ZkDashProcess, page: Page, posts: list[str]
) -> None:
    page.goto(site.url(SILENCE_FORM))
    page.get_by_role("button", name="Create silence").click()
    page.get_by_role("button", name="End now").hover()
    page.mouse.down(click_count=2)
    page.mouse.up(click_count=2)

    page.get_by_role("button", name="Extend silence").click()
    expect(page.locator("#done")).to_contain_text("extended")
    assert len(posts) == 2


def test_form_of_a_script_is_sent_once_and_again_after_its_response(site: ZkDashProcess, page: Page) -> None:
    with HookSink().serving() as sink:
        sink.answer(200)
        page.goto(site.url("/alerts/receivers/new"))
        page.get_by_label("URL", exact=True).fill(sink.url.replace("http:", "mmost:"))
        expect(page.get_by_label("Name", exact=True)).to_have_value("mattermost")
        delay_responses(page)
        button = page.get_by_role("button", name="Send test")
        press_impatiently(button)
        expect(page.locator("#receiver-result")).to_contain_text("accepted the test")
        assert len(sink.hits) == 1

        button.click()
        site.wait_for(lambda: len(sink.hits) == 2, 5, "the second test")


def test_htmx_form_is_sent_once_and_again_after_its_response(site: ZkDashProcess, page: Page, posts: list[str]) -> None:
    page.goto(site.url(SILENCE_FORM))
    form = '<form method="post" hx-post="/alerts/silences" hx-target="#refusals" hx-swap="beforeend" hx-select="h1">'
    page.locator("main").evaluate(
        "(main, html) => { main.insertAdjacentHTML('afterbegin', html); htmx.process(main) }",
        f'{form}<button>Send</button></form><div id="refusals"></div>',
    )
    delay_responses(page)
    for count in (1, 2):
        press_impatiently(page.get_by_role("button", name="Send", exact=True))
        expect(page.locator("#refusals h1")).to_have_count(count)
        assert len(posts) == count


def test_cluster_is_saved_once_although_its_page_is_still_loading(
    site: ZkDashProcess, page: Page, posts: list[str]
) -> None:
    page.goto(site.url("/add-cluster"))
    page.locator("[name=servers]").fill(f"127.0.0.1:{free_port()}")
    page.locator("[name=admin]").evaluate("(field) => { field.value = 'off' }")
    page.locator("[name=name]").fill("added")
    button = page.locator("[value=save-untested]")
    expect(button).to_be_visible()
    delay_responses(page)

    press_impatiently(button, times=30)
    expect(page.locator("#done")).to_contain_text("Cluster added")
    assert sum("do=save" in post for post in posts) == 1
