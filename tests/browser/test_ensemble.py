"""The pages of a real ensemble in a real browser: rows that update themselves, and charts."""

from __future__ import annotations

import re
from collections.abc import Iterator

import pytest
from playwright.sync_api import Page, expect

from tests.support.browser.axe import violations
from tests.support.browser.keyboard import focus_is_seen, tab_to
from tests.support.browser.live_pages import never_reloaded, open_live
from tests.support.browser.overflow import spills
from tests.support.browser.pages import ENSEMBLE_PAGES
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.timeouts import LONG_SESSION_S
from tests.support.servers.zookeeper import Ensemble, ZooKeeperServer
from tests.support.until import block_until

WIDTHS = (360, 1280)


@pytest.fixture(scope="module")
def servers(ensemble_of_file: Ensemble) -> Ensemble:
    """The ensemble that `watched` watches. The last test kills one of its servers."""
    return ensemble_of_file


@pytest.fixture(scope="module")
def watched(servers: Ensemble, tmp_path_factory: pytest.TempPathFactory) -> Iterator[ZkDashProcess]:
    """A zkdash that has queried every server of an ensemble, and has data for charts."""
    config = f"[zookeeper]\nsession_timeout = {LONG_SESSION_S}s\nprobe_every = 1s\nprobe_full_every = 2s\n"
    process = ZkDashProcess(tmp_path_factory.mktemp("watched"), config, f"orders={servers.hosts}").start()
    try:
        process.wait_state("orders", "CONNECTED", 10)
        process.wait_for(lambda: process.api("/clusters/orders/ensemble")["health"] == "healthy", 15, "a verdict")
        yield process
    finally:
        process.close()


def has_a_history(watched: ZkDashProcess) -> None:
    """Wait until there is data for a chart from each of the three servers."""

    def known() -> list[str]:
        series = watched.api("/clusters/orders/series", metric="znode_count")["series"]
        return [line["server"] for line in series if any(value is not None for value in line["avg"])]

    watched.wait_for(lambda: len(known()) == 3, 20, "a history")


@pytest.mark.parametrize("name", ["cluster", "charts", "all charts", "tables", "availability"])
def test_pages_are_accessible_and_fit_a_phone(watched: ZkDashProcess, same_page: Page, name: str) -> None:
    same_page.goto(watched.url(ENSEMBLE_PAGES[name]))
    for width in WIDTHS:
        assert spills(same_page, width) == [], width
    assert violations(same_page) == {}  # a last look would remove elements that charts are still drawn with


def test_metrics_of_a_server_are_filtered_while_typing(
    watched: ZkDashProcess, servers: Ensemble, same_page: Page
) -> None:
    same_page.goto(watched.url(ENSEMBLE_PAGES["server"].format(server=servers.servers[0].address)))
    expect(same_page.locator("#metrics")).to_be_hidden()
    same_page.keyboard.press("/")  # it unfolds the metrics
    expect(same_page.get_by_role("searchbox", name="Filter metrics")).to_be_focused()
    for width in WIDTHS:
        assert spills(same_page, width) == [], width
    same_page.keyboard.type("latency")
    expect(same_page.locator("#metrics .metric").filter(visible=True).first).to_contain_text("latency")
    expect(same_page.locator("#metrics").get_by_text("znode_count", exact=True)).to_be_hidden()
    same_page.get_by_role("searchbox", name="Filter metrics").fill("")
    expect(same_page.locator("#metrics").get_by_text("znode_count", exact=True)).to_be_visible()
    same_page.evaluate("scrollTo(0, 0)")  # so that the bar doesn't cover half of a link
    assert violations(same_page, last_look=True) == {}


def test_keyboard_leads_from_a_chart_to_a_table_of_its_numbers(watched: ZkDashProcess, page: Page) -> None:
    has_a_history(watched)
    page.goto(watched.url("/clusters/orders/charts?range=15m&metric=znode_count"))
    chart = page.locator("#chart-znode_count")
    expect(chart.locator(".chart__body")).to_have_attribute("data-state", "drawn")
    expect(chart.locator("canvas")).to_be_visible()
    shown = chart.locator(".chart__now strong").inner_text()
    tab_to(page, "Charts")  # in the rail
    tab_to(page, "Charts")  # the tab
    tab_to(page, "Charts")
    page.keyboard.press("ArrowRight")
    expect(page).to_have_url(re.compile("as=tables"))
    table = page.locator("#tables-znode_count").get_by_role("region", name="Znodes values")
    expect(table).to_be_in_viewport()
    expect(table.locator("tbody td[data-value]").first).to_have_text(re.compile(rf"^{re.escape(shown)}\b"))
    page.wait_for_load_state()
    tab_to(page, "Znodes values")
    expect(table).to_be_focused()
    focus_is_seen(page)


@pytest.mark.gate
def test_six_charts_fill_the_screen_and_the_others_load_when_opened(watched: ZkDashProcess, page: Page) -> None:
    has_a_history(watched)
    page.set_viewport_size({"width": 1440, "height": 900})
    page.goto(watched.url("/clusters/orders/charts?range=15m"))
    expect(page.locator(".chart__body[data-state]")).to_have_count(6)
    expect(page.locator("#chart-znode_count")).to_be_in_viewport(ratio=1)
    page.locator("#chart-znode_count .u-over").hover()
    expect(page.locator(".chart__tip:visible .chart__value")).to_have_count(3)

    folded = page.locator("#chart-max_latency")
    page.get_by_text("Latency details").click()
    folded.scroll_into_view_if_needed()
    expect(folded.locator("canvas")).to_be_visible()
    page.get_by_role("group", name="Servers").get_by_role("link").first.click()
    expect(folded.locator("[data-server]")).to_have_count(1)
    expect(folded).to_be_visible()


def test_dragging_zooms_by_changing_the_url_and_back_returns(watched: ZkDashProcess, page: Page) -> None:
    page.goto(watched.url("/clusters/orders/charts?range=15m"))
    chart = page.locator("#chart-avg_latency .chart__body")
    expect(chart).to_have_attribute("data-state", "drawn")
    box = chart.locator(".u-over").bounding_box()
    assert box is not None
    page.mouse.move(box["x"] + box["width"] * 0.4, box["y"] + 20)
    page.mouse.down()
    page.mouse.move(box["x"] + box["width"] * 0.7, box["y"] + 25, steps=4)
    page.mouse.up()
    expect(page).to_have_url(re.compile(r"range=own&from=.*&to="))
    page.go_back()
    expect(page).to_have_url(re.compile("range=15m$"))


def test_pages_of_a_killed_server_update_themselves(watched: ZkDashProcess, servers: Ensemble, page: Page) -> None:
    victim: ZooKeeperServer = block_until(servers.followers, "a follower")[0]
    open_live(page, watched, "/clusters/orders")
    row = page.locator("#servers tr").filter(has_text=victim.address)
    expect(row).to_have_attribute("data-state", "serving")
    own_page = page.context.new_page()
    open_live(own_page, watched, ENSEMBLE_PAGES["server"].format(server=victim.address) + "#causes")
    expect(own_page.locator("#server-state")).to_contain_text("Follower for")
    victim.kill()
    expect(row).to_have_attribute("data-state", "down")
    expect(page.locator("#verdict [data-health]")).not_to_have_attribute("data-health", "healthy")
    expect(page.locator('#servers tr[data-state="serving"]')).to_have_count(2)
    assert never_reloaded(page)

    expect(own_page.locator("#server-state")).to_contain_text(f"{victim.address} down for")
    expect(own_page.locator("#now-znode_count")).to_contain_text(re.compile(r"\d+ last known"))
    expect(own_page.locator("#server")).to_contain_text("zxid 0x")
    expect(own_page.locator("#causes")).to_be_visible()
    assert never_reloaded(own_page)
    assert violations(own_page) == {}
    own_page.close()
