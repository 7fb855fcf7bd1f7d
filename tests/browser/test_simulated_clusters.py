"""Pages of clusters whose states the tests set: shortcuts in an outage, ages, rows that stay, and a large wall."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import pytest
import pytest_asyncio
from playwright.async_api import Browser, Page, async_playwright, expect

from tests.browser.conftest import ARGUMENTS
from tests.support.browser.chromium import HEADLESS_CHROMIUM
from tests.support.deadlines import patience_s
from tests.support.fakes.ensembles import HEALTHY, serving
from tests.support.until import until
from tests.support.website.failing_applications import fail_applications
from tests.support.website.fleet import set_tags
from tests.support.website.site import Site, running_site
from tests.support.website.trouble import report_server, set_servers
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause, EventKind, Observation, Severity
from zkdash.ensemble.verdict import Health, Verdict
from zkdash.zookeeper.states import CheckStatus, WriteStatus

pytestmark = pytest.mark.asyncio(loop_scope="module")
TEAMS = ("ads", "maps", "news", "orders", "photos", "reviews", "search", "shop", "tickets", "video")
ROWS = "rows => rows.map(row => row.id)"
IS_UNCOVERED = """element => {
    const box = element.getBoundingClientRect();
    return document.elementFromPoint(box.x + 2, box.y + 2) === element;
}"""
BROKEN = """names => names.filter(name => {
    return name.getBoundingClientRect().height > 2 * parseFloat(getComputedStyle(name).fontSize);
}).map(name => name.innerText)"""


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def async_browser() -> AsyncIterator[Browser]:
    """A Chromium on the event loop of these tests, on which their sites run, too."""
    async with async_playwright() as playwright:
        browser = await playwright.chromium.launch(executable_path=HEADLESS_CHROMIUM, args=ARGUMENTS)
        yield browser
        await browser.close()


@asynccontextmanager
async def site_with_page(browser: Browser, folder: Path, *names: str) -> AsyncIterator[tuple[Site, Page]]:
    """Run a site whose clusters are connected, and open an empty page."""
    async with running_site(folder, *names) as site, await browser.new_context() as context:
        context.set_default_timeout(1000 * patience_s())
        yield site, await context.new_page()


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def forty_clusters(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    """A site for tests that only read. Its overview is longer than a window."""
    names = [f"{team}-{stage}" for team in TEAMS for stage in ("dev", "prod", "qa", "test")]
    async with running_site(tmp_path_factory.mktemp("forty"), *names) as site:
        yield site


@pytest_asyncio.fixture(loop_scope="module")
async def page(async_browser: Browser) -> AsyncIterator[Page]:
    """An empty page."""
    async with await async_browser.new_context() as context:
        context.set_default_timeout(1000 * patience_s())
        yield await context.new_page()


async def open_live(page: Page, site: Site, path: str) -> None:
    await page.goto(str(site.client.make_url(path)))
    await expect(page.locator("#live")).to_have_attribute("data-state", "live")


async def lose(site: Site, name: str) -> None:
    """Let a cluster be lost, and wait for its incident."""
    site[name].drop()
    site[name].time_out()
    await site.settled()
    assert site.platform.alerts.current.get(name).groups


async def test_keys_silence_acknowledge_and_copy_the_selected_row(async_browser: Browser, tmp_path: Path) -> None:
    async with site_with_page(async_browser, tmp_path, "a", "b") as (site, page):
        await lose(site, "b")
        await open_live(page, site, "/")
        await page.keyboard.press("j")
        await expect(page.locator("#failure-b .trouble__name a")).to_be_focused()
        await page.evaluate("delete Navigator.prototype.clipboard")  # as on a site without HTTPS
        await page.keyboard.press("y")
        await expect(page.locator("#announcer")).to_have_text("Link copied")
        await page.keyboard.press("s")
        dialog = page.get_by_role("dialog", name="Silence alerts in b")
        await expect(dialog.get_by_label("Reason")).to_be_focused()
        await page.keyboard.press("Escape")
        await expect(dialog).to_be_hidden()
        await page.locator("#failure-b .trouble__name a").focus()
        await page.keyboard.press("a")
        await expect(page.locator("#done")).to_contain_text("Alert acknowledged: b.")
        await expect(page.locator("#done")).to_be_focused()
        await page.keyboard.press("Tab")
        await expect(page.locator("#done").get_by_role("button", name="Undo")).to_be_focused()
        await expect(page.locator("#failure-b")).to_contain_text("Acknowledged at")
        await page.locator("#failure-b .trouble__name a").focus()
        await page.keyboard.press("Enter")
        await page.wait_for_url("**/clusters/b")  # until it has loaded, the link opens a page instead of the dialog
        await page.get_by_role("link", name="Silence…").click()
        await page.get_by_label("Reason").fill("new disks")
        await expect(page.get_by_role("dialog").locator("[name=scope]")).to_have_count(1)
        await page.get_by_role("button", name="Create silence").click()
        await expect(page).to_have_url(re.compile("/clusters/b$"))
        await until(lambda: site.platform.alerts.current.get("b").silence is not None)


async def test_keys_act_on_the_incident_of_an_application(async_browser: Browser, tmp_path: Path) -> None:
    async with site_with_page(async_browser, tmp_path, "a", "b") as (site, page):
        await lose(site, "b")
        fired = EventKind.RULE, Cause.FIRING
        site.platform.events.record(
            Observation("a", now_ms(), *fired, rule="app-unavailable", severity=Severity.CRITICAL, subject="kafka /")
        )
        await site.settled()
        assert site.platform.alerts.current.get("a").groups
        incident = site.platform.alerts.current.get("a").groups[0].first
        await page.goto(str(site.client.make_url(f"/alerts/incidents/{incident.id}")))
        await page.keyboard.press("s")
        await expect(page.get_by_role("dialog", name="Silence alerts in a").get_by_label("Reason")).to_be_focused()
        await page.keyboard.press("Escape")
        await page.locator("h1").click()
        await page.keyboard.press("a")
        await expect(page.locator("#done")).to_contain_text("Alert acknowledged: a.")

        await open_live(page, site, "/clusters/a")
        await page.get_by_role("link", name="Silence…").click()
        await expect(page.get_by_role("radio", name="Only alerts about kafka /")).to_be_checked()
        await expect(page.get_by_role("dialog")).not_to_contain_text("still be notified")  # there is no route
        await page.keyboard.type("new brokers")
        await expect(page.get_by_role("link", name="More options")).to_have_attribute("href", re.compile("brokers"))
        await page.keyboard.press("Enter")
        await expect(page.locator("#failure-a")).to_contain_text("Rule “application unavailable” until")
        await lose(site, "a")
        assert site.platform.alerts.current.get("a").silenced_ids == {incident.id}


@pytest.mark.parametrize(
    "path",
    ["/timeline/outages/1", "/timeline/events/{event}", "/timeline/events/{event}/story", "/alerts/incidents/{alert}"],
)
async def test_open_outage_equals_a_reload_after_the_recovery(
    async_browser: Browser, tmp_path: Path, path: str
) -> None:
    async with site_with_page(async_browser, tmp_path, "a") as (site, page):
        await lose(site, "a")
        alert = site.platform.alerts.current.get("a").groups[0].first
        await open_live(page, site, path.format(event=alert.opened_event_id, alert=alert.id))
        await expect(page.locator("#story")).to_contain_text("Ongoing")
        notes = page.get_by_label("Note for your team"), page.get_by_label("Internal note")
        for note in notes:
            await note.fill("half a no")

        site["a"].connect(2)
        await expect(page.locator("#story")).to_contain_text("Resolved")
        for note in notes:
            await expect(note).to_have_value("half a no")
        await notes[0].clear()
        await expect(page.locator("#act")).to_be_hidden()

        reloaded = await page.context.new_page()

        async def equals_reload() -> bool:
            await reloaded.goto(page.url)
            parts = ".bar, #story, #act, #chronology, #details"  # the figure still grows with the time
            return await page.locator(parts).all_inner_texts() == await reloaded.locator(parts).all_inner_texts()

        await until(equals_reload)


@pytest.mark.gate
async def test_ages_go_on_counting_while_zkdash_does_not_answer(async_browser: Browser, tmp_path: Path) -> None:
    async with site_with_page(async_browser, tmp_path, "a") as (site, page):
        await page.clock.install()
        site.platform.ensemble.told(serving("zk1:2181"))
        await open_live(page, site, "/clusters/a")
        age = page.locator("#sampled time").first
        await expect(age).to_have_text(re.compile("now|s ago"))
        await page.context.set_offline(True)
        await page.clock.fast_forward("05:00:00")
        await expect(age).to_have_text(re.compile("^5 h"))


async def test_a_lost_cluster_moves_no_card_under_the_pointer(async_browser: Browser, tmp_path: Path) -> None:
    async with site_with_page(async_browser, tmp_path, "a", "b", "c") as (site, page):
        for name in "abc":
            site[name].drop(f"no route to {name}")
        await open_live(page, site, "/")
        await page.locator("#failure-a").hover()
        site["c"].time_out()
        again = page.get_by_text("changed: re-sort")
        await expect(again).to_be_visible()
        await expect(page.locator("#failure-c")).to_contain_text("Unreachable")
        rows = page.locator("#failures > article")
        assert await rows.evaluate_all(ROWS) == ["failure-a", "failure-b", "failure-c"]
        await page.mouse.move(1, 1)
        await expect(rows.first).to_have_id("failure-c")
        await expect(again).to_be_hidden()


async def test_names_of_groups_stay_in_one_line_on_a_4k_screen(async_browser: Browser, tmp_path: Path) -> None:
    names = [f"{system}-{number}" for system in ("clickhouse", "kafka") for number in range(60)]
    async with site_with_page(async_browser, tmp_path, *names) as (site, page):
        await page.set_viewport_size({"width": 3840, "height": 2160})
        await page.goto(str(site.client.make_url("/?view=wall")))
        groups = page.locator("[data-density=marks] .group__name")
        await expect(groups).to_have_text(["clickhouse", "kafka"])
        assert await groups.evaluate_all(BROKEN) == []


@pytest.mark.parametrize(("size", "rest"), [(3, ""), (300, "3 more: 3 at risk")])
async def test_wall_fits_its_screen_and_counts_the_failures_without_a_card(async_browser, tmp_path, size, rest):
    names = [f"{TEAMS[number % 10]}-{number}" for number in range(size)]
    async with site_with_page(async_browser, tmp_path, *names) as (site, page):
        await open_live(page, site, "/?view=wall")
        for name in names[1:7]:
            site.platform.ensemble.judged(name, Verdict(Health.AT_RISK, "", serving=2, servers=3, may_fail=0))
        await lose(site, names[0])

        await expect(page.locator(".trouble--loud .trouble__name")).to_have_text(names[0])
        await expect(page.locator("#failure-counts")).to_have_text(rest)
        await expect(page.locator(".cell")).to_have_count(size)
        await expect(page.locator(".cell").last).to_be_in_viewport(ratio=0.9)


async def test_lane_of_a_new_outage_ends_in_red(async_browser: Browser, tmp_path: Path) -> None:
    async with site_with_page(async_browser, tmp_path, "a", "b") as (site, page):
        await lose(site, "a")

        await open_live(page, site, "/")

        await expect(page.locator("#lane-a")).to_have_css("border-right-width", "10px")
        await expect(page.locator("#lane-b")).to_have_css("border-right-width", "0px")


@pytest.mark.parametrize("width", [1200, 1280, 1440])
async def test_column_headings_stay_visible_while_scrolling(forty_clusters: Site, page: Page, width: int) -> None:
    await page.set_viewport_size({"width": width, "height": 500})
    await open_live(page, forty_clusters, "/")

    await page.locator(".fleet__row").last.scroll_into_view_if_needed()

    heading = page.locator("#fleet thead").get_by_text("Servers")
    await expect(heading).to_be_in_viewport()
    assert await heading.evaluate(IS_UNCOVERED)


@pytest.mark.parametrize("width", [1280, 1440])
async def test_bars_keep_one_line_and_rules_stay_readable_on_a_laptop(async_browser, tmp_path, width):
    async with site_with_page(async_browser, tmp_path, "payments-europe", "b", "c") as (site, page):
        set_tags(site, {"b": "env=prod"})
        await fail_applications(site, "payments-europe", "kafka /kafka", "solr /solr")
        await set_servers(site, "c", "leader, follower, down")
        await lose(site, "b")
        await page.set_viewport_size({"width": width, "height": 800})

        for url in ("/clusters/payments-europe/charts", "/timeline?cluster=b", "/alerts", "/"):
            await page.goto(str(site.client.make_url(url)))
            assert (await page.locator(".bar").bounding_box())["height"] < 50, url
        assert (await page.locator(".bar .filter-box").bounding_box())["width"] > 200

        await page.goto(str(site.client.make_url("/alerts/rules")))
        assert (await page.locator(".rule__text").first.bounding_box())["width"] > 200


async def test_columns_appear_with_their_first_value_and_name_the_latency(
    async_browser: Browser, tmp_path: Path
) -> None:
    async with site_with_page(async_browser, tmp_path, "a", "b") as (site, page):
        await page.set_viewport_size({"width": 1440, "height": 900})
        await open_live(page, site, "/")
        headings = page.locator("#fleet thead a:visible")
        await expect(headings).to_have_text(["Cluster", "Servers"])

        site.platform.ensemble.judged("a", HEALTHY, writes=WriteStatus(sync=CheckStatus(answered=True, latency_ms=9)))
        srvr = {"avg_latency": 228, "num_alive_connections": 2, "znode_count": 5}
        site.platform.ensemble.told(replace(serving("zk1:2181"), metrics=srvr))
        await expect(headings).to_have_text(["Cluster", "Servers", "Sync latency", "Connections", "Znodes", "Version"])
        await expect(page.locator("#cluster-a .fleet__latency")).to_have_text("9.0 ms", use_inner_text=True)

        site.platform.ensemble.told(serving("zk2:2181", cluster="b", avg_latency=3, recent_latency=3))
        await expect(headings.nth(2)).to_have_text("Latency")
        await expect(page.locator("td.fleet__latency")).to_have_text(["sync 9.0 ms", "3.0 ms"], use_inner_text=True)

        await page.goto(page.url + "clusters/a")
        await expect(page.locator(".vital").first).to_have_text(re.compile(r"Sync latency\s+9 ms"))
        await expect(page.locator('[data-label^="Latency"]')).to_have_count(0)


async def test_enter_in_the_filter_opens_the_first_match(forty_clusters: Site, page: Page) -> None:
    await open_live(page, forty_clusters, "/")

    await page.get_by_role("searchbox").press_sequentially("maps q")
    await page.keyboard.press("Enter")

    await expect(page).to_have_url(re.compile("/clusters/maps-qa$"))


async def test_arrows_lead_from_the_filter_through_its_matches(forty_clusters: Site, page: Page) -> None:
    await open_live(page, forty_clusters, "/")
    await page.get_by_role("searchbox").press_sequentially("prod")

    await page.keyboard.press("ArrowDown")
    await expect(page.locator("#cluster-ads-prod .fleet__name a")).to_be_focused()
    await page.keyboard.press("ArrowDown")
    await expect(page.locator("#cluster-maps-prod .fleet__name a")).to_be_focused()

    await page.keyboard.press("ArrowUp")
    await page.keyboard.press("ArrowUp")
    await expect(page.get_by_role("searchbox")).to_be_focused()


async def test_first_screen_says_what_is_wrong_with_50_of_300_clusters(async_browser: Browser, tmp_path: Path) -> None:
    names = [f"cluster{number}" for number in range(300)]
    async with site_with_page(async_browser, tmp_path, *names) as (site, page):
        for name in names[:49]:
            site[name].drop()
        await lose(site, "cluster299")
        await page.set_viewport_size({"width": 1440, "height": 900})
        await open_live(page, site, "/")

        cards = page.locator("#failures > article:visible")
        await expect(page.locator("#failure-counts")).to_have_text("50 failures: 1 unreachable, 49 disconnected")
        await expect(cards.first).to_contain_text("cluster299")
        await expect(cards).to_have_count(8)
        await expect(cards.last).to_be_in_viewport()

        await page.get_by_text("Show all").click()
        await expect(cards).to_have_count(50)


@pytest.mark.parametrize("url", ["/clusters/a/charts", "/timeline?cluster=a", "/clusters/a/servers/none"])
async def test_bar_says_that_a_cluster_is_failing_until_it_recovers(async_browser, tmp_path, url):
    async with site_with_page(async_browser, tmp_path, "a", "b") as (site, page):
        warnings = []
        page.on("console", lambda message: warnings.append(message.text) if "zkdash" in message.text else None)
        await page.goto(str(site.client.make_url(url)))
        await expect(page.locator("#live")).to_have_attribute("data-state", "live")
        line = page.locator(".bar .status-line")

        await set_servers(site, "b", "leader, follower, down")
        await expect(page).to_have_title(re.compile("1 at risk, 1 healthy"))
        await expect(line).to_have_count(0)

        await set_servers(site, "a", "leader, 3 × follower, down")
        await expect(line).to_contain_text(re.compile(r"Degraded\s+for .* 4 of 5 servers are serving", re.DOTALL))

        await set_servers(site, "a", "leader, 4 × follower")
        await expect(line).to_have_count(0)
        assert warnings == []


async def test_note_beside_acknowledge_outlasts_its_alert(async_browser, tmp_path):
    async with site_with_page(async_browser, tmp_path, "a") as (site, page):
        await report_server(site, "a", "server-down", "zk5:2181", Severity.CRITICAL)
        await page.goto(str(site.client.make_url("/alerts/incidents/1")))
        await page.get_by_label("Note for your team").fill("half a no")

        await report_server(site, "a", "server-down", "zk5:2181", None)

        await expect(page.locator("#incident")).to_contain_text("was down for")
        await expect(page.get_by_label("Note for your team")).to_be_visible()
        await expect(page.get_by_label("Note for your team")).to_have_value("half a no")


async def test_dead_server_is_acknowledged_from_the_first_screen_of_a_phone(async_browser, tmp_path):
    async with site_with_page(async_browser, tmp_path, "a") as (site, page):
        await set_servers(site, "a", "leader, 3 × follower, down")
        await report_server(site, "a", "server-down", "zk5:2181", Severity.CRITICAL)
        await page.set_viewport_size({"width": 390, "height": 664})
        await page.goto(str(site.client.make_url("/alerts/incidents/1")))

        for text in ("zk5 is down", "Check that ZooKeeper is running on zk5."):
            await expect(page.get_by_text(text).first).to_be_in_viewport(ratio=1)
        acknowledge = page.locator("#incident").get_by_role("button", name="Acknowledge")
        await expect(acknowledge).to_be_in_viewport(ratio=1)
        await expect(page.get_by_label("Note for your team")).to_be_in_viewport(ratio=1)

        await page.get_by_label("Note for your team").fill("on my way")
        await acknowledge.click()
        await expect(page.locator("#acknowledged")).to_contain_text("on my way")
        await page.get_by_role("link", name="Add your name").click()
        await page.get_by_label("Your name").fill("Ada")
        await page.get_by_label("Note for your team").fill("half a no")
        await report_server(site, "a", "server-down", "zk5:2181", None)

        await expect(page.locator("#incident")).to_contain_text("zk5 was down for")
        await expect(page.get_by_label("Note for your team")).to_have_value("half a no")
