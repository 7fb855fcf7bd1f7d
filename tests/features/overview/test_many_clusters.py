"""The overview of many clusters: a card for each failure, and a row for each cluster."""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.builders.models import statuses_of
from tests.support.deadlines import patience_s
from tests.support.fakes.ensembles import serving
from tests.support.servers.replay import tree
from tests.support.until import until
from tests.support.website.html import Page
from tests.support.website.overview import list_cards, list_rows, read_card
from tests.support.website.site import READS, Site, message, running_site
from zkdash.access.permissions import Grant, Permissions, Role
from zkdash.apps.application import ClusterApplications
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause, EventKind, Observation, Severity
from zkdash.config.alerts import AlertConfig
from zkdash.ensemble.verdict import Health, Verdict
from zkdash.features.overview.board import BOARD
from zkdash.web.components.applications import summarize_problems

STAGES = [f"{team}-{stage}" for team in ("ads", "maps", "search", "video") for stage in ("dev", "prod", "qa", "test")]
OURS = {"Sec-Fetch-Site": "same-origin"}


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[Site]:
    async with running_site(tmp_path, *STAGES, routes=(AlertConfig("ops", "webhook"),)) as running:
        yield running


@pytest.fixture(scope="module")
async def site_of_file(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    async with running_site(
        tmp_path_factory.mktemp("site"), *STAGES, routes=(AlertConfig("ops", "webhook"),)
    ) as running:
        running["maps-prod"].drop()
        running["maps-prod"].time_out()
        await until(lambda: running.find(BOARD).cards.alerts.get("maps-prod").needs_acknowledgement)
        yield running


@pytest.fixture
def shared_site(site_of_file: Site) -> Site:
    """A site that has lost maps-prod, for all tests that only read. Its visitor has no cookies yet."""
    site_of_file.client.session.cookie_jar.clear()
    return site_of_file


async def test_only_what_needs_attention_has_a_card_production_first(site: Site) -> None:
    page = await site.text("/")
    assert list_cards(page) == []
    assert list_cards(await site.text("/?view=wall")) == []
    assert list_rows(page) == sorted(STAGES)
    assert re.findall(r'rowgroup">([^<]+)', page) == ["ads", "maps", "search", "video"]
    site["ads-dev"].drop()
    site["ads-dev"].time_out()
    site["maps-dev"].drop()
    site["video-prod"].drop()
    assert list_cards(await site.text("/")) == ["ads-dev", "video-prod", "maps-dev"]


async def test_rail_says_how_many_more_clusters_need_attention(site: Site) -> None:
    assert '<p id="side-more"></p>' in await site.text("/alerts")
    for name in STAGES[:11]:
        site[name].drop()
    page = await site.text("/alerts")
    assert page.count('<li id="side-') == 8
    assert 'href="/">3 more</a>' in page


@pytest.mark.gate
@READS
async def test_sidebar_lists_problems_and_pinned_clusters(shared_site: Site) -> None:
    shared_site.client.session.cookie_jar.update_cookies(
        {"zkdash-pinned": "ads-prod~nothing", "zkdash-recent": "maps-dev~ads-prod"}
    )

    page = await shared_site.text("/timeline")

    assert re.findall(r'<li id="((?:side|own)-[^"]+)"', page) == ["side-maps-prod", "own-ads-prod", "own-maps-dev"]
    assert "page=%2Fframe%3Fpinned%3Dads-prod%26pinned%3Dnothing%26recent%3Dmaps-dev" in page


async def test_filters_can_be_set_in_the_url(site: Site) -> None:
    site["maps-qa"].drop()
    page = await site.text("/?q=MAPS+qa")
    assert (list_cards(page), list_rows(page)) == (["maps-qa"], ["maps-qa"])
    assert list_cards(await site.text("/?q=ads")) == []
    assert list_cards(await site.text("/?state=degraded")) == ["maps-qa"]
    assert list_rows(await site.text("/?state=fine&q=maps")) == ["maps-dev", "maps-prod", "maps-test"]
    for query in ("state=odd", "group=size", "sort=size", "sort=-"):
        await site.text(f"/?{query}", 400)


@READS
async def test_a_grouping_is_remembered(shared_site: Site) -> None:
    assert re.findall(r'rowgroup">([^<]+)', await shared_site.text("/?group=2")) == ["dev", "prod", "qa", "test"]
    assert re.findall(r'rowgroup">([^<]+)', await shared_site.text("/")) == ["dev", "prod", "qa", "test"]


async def test_clusters_that_are_lost_together_have_one_card(site: Site) -> None:
    for name in ("ads-prod", "maps-prod", "video-prod", "maps-dev"):
        site[name].drop()
        site[name].time_out()
    page = await site.text("/")
    assert list_cards(page) == ["ads-prod", "maps-dev"]
    assert "3 clusters at once, all in prod" in page


async def test_clusters_on_the_same_servers_have_one_card_that_names_them(site: Site) -> None:
    site.platform.clusters.paths = names = ["ads-dev", "ads-prod", "ads-qa", "maps-prod"]
    for name in names:
        site.platform.ensemble.told(serving("zk1:2181", cluster=name))
        site[name].drop()
    for state in ("Disconnected", "Unreachable"):
        page = await site.text("/")
        assert list_cards(page) == ["ads-dev"]
        assert re.match(f"4 clusters on zk1 {state} for ", read_card(page, "ads-dev"))
        assert "Possible common cause" not in page
        for name in names:
            site[name].time_out()


async def test_clusters_with_the_same_problem_have_one_card(site: Site) -> None:
    alerts = site.find(BOARD).cards.alerts
    reasons = dict.fromkeys(("ads-dev", "maps-dev", "video-dev"), "zk2 writes slowly.") | {"ads-qa": "zk3 is slow."}
    for name, reason in reasons.items():
        slow = {"rule": "fsync", "severity": Severity.WARNING, "reason": reason}
        site.platform.events.record(Observation(name, now_ms(), EventKind.RULE, Cause.FIRING, **slow))
    await until(lambda: all(alerts.get(name).needs_acknowledgement for name in reasons))
    page = await site.text("/?q=video")
    assert list_cards(page) == ["ads-dev"]
    assert 'name="clusters" value="ads-dev,maps-dev,video-dev"' in page
    assert list_cards(await site.text("/?view=wall")) == ["ads-dev", "ads-qa"]


async def test_rail_lists_red_clusters_first_even_if_they_can_wait(site: Site) -> None:
    site["ads-prod"].drop()
    site["video-dev"].drop()
    site["video-dev"].time_out()
    form = {"clusters": "video-dev", "lasts": "1h", "reason": "maintenance", "by": "ada"}
    await site.client.post("/alerts/silences", data=form, headers=OURS)
    await until(lambda: site.find(BOARD).cards.alerts.get("video-dev").is_silenced)
    assert re.findall(r'<li id="side-([^"]+)"', await site.text("/alerts")) == ["video-dev", "ads-prod"]


async def test_rows_without_a_change_stay_the_same_so_that_they_are_not_sent_again(site: Site) -> None:
    for name in ("ads-prod", "maps-prod", "video-prod", "maps-dev"):
        site[name].drop()
        site[name].time_out()

    async def shown() -> list[str]:
        return re.findall(r"<article.*?</article>", await site.text("/?q="), re.DOTALL)

    async def stays() -> bool:
        before = await shown()
        site.bus.PubSub.publish("Alerts.changed!", ["maps-dev"])
        return len(before) == 2 and before == await shown()

    await until(stays, what="the same rows")


async def test_if_nearly_everything_is_lost_at_once_one_card_suggests_the_own_network(site: Site) -> None:
    for name in STAGES:
        site[name].drop()
        site[name].time_out()
    page = await site.text("/")
    assert len(list_cards(page)) == 1
    assert "Check zkdash&#39;s own network first." in page or "Check zkdash's own network first." in page

    site.platform.ensemble.judged(next(iter(STAGES)), Verdict(Health.NO_QUORUM, "", looking=("zk1:2181",)))
    await site.settled()
    assert "Possible common cause: network" in await site.text("/")


async def test_open_page_is_updated(site: Site) -> None:
    socket = await site.listen("/?group=2")
    site["maps-qa"].drop()
    text = ""
    async with asyncio.timeout(patience_s()):
        while 'id="failure-maps-qa"' not in text or "trouble--suspended" not in text:
            text += await socket.receive_str()
    site["maps-qa"].connect()
    async with asyncio.timeout(patience_s()):
        while not re.search(r'<hx-partial id="failures" [^>]*><div [^>]*></div></hx-partial>', text):
            text += await socket.receive_str()
    await socket.close()


async def test_alerts_of_several_clusters_can_be_acknowledged_together(site: Site) -> None:
    alerts = site.client.app[BOARD].cards.alerts  # type: ignore[union-attr]  # a running site has one
    for name in ("ads-prod", "maps-prod"):
        site[name].drop()
        site[name].time_out()
    await until(lambda: alerts.get("ads-prod").needs_acknowledgement and alerts.get("maps-prod").needs_acknowledgement)
    assert 'href="/alerts/silences/new?clusters=ads-prod&amp;about=problem">Silence…<' in await site.text("/")
    form = {"clusters": "ads-prod,maps-prod", "by": "ada"}
    answer: Any = await site.client.post("/acknowledge", data=form, headers=OURS)
    assert "Alert acknowledged: ads-prod and maps-prod." in await answer.text()
    await until(
        lambda: not alerts.get("ads-prod").needs_acknowledgement and not alerts.get("maps-prod").needs_acknowledgement
    )
    page = await site.text("/")
    assert "Acknowledged by ada at" in page
    assert "/alerts/silences/new?clusters=ads-prod" not in page
    await site.client.post("/acknowledge", data={"clusters": "ads-prod", "by": "ben", "undo": "1"}, headers=OURS)
    assert not alerts.get("ads-prod").needs_acknowledgement  # somebody else acknowledged it
    await site.client.post("/acknowledge", data={**form, "undo": "1"}, headers=OURS)
    await until(lambda: alerts.get("ads-prod").needs_acknowledgement and alerts.get("maps-prod").needs_acknowledgement)
    for form, status in (({"clusters": "nowhere"}, 404), ({"clusters": ""}, 400)):
        answer = await site.client.post("/acknowledge", data=form, headers=OURS)
        assert answer.status == status


async def test_applications_are_found_and_their_problems_shown(site: Site) -> None:
    statuses = await statuses_of(tree("kafka-broker-down"), "kafka")
    site.platform.apps._get_state(site["maps-qa"]).applications = ClusterApplications(tuple(statuses), at=1)
    site.bus.PubSub.publish("Applications.changed!", "maps-qa")
    board = site.client.app[BOARD]  # type: ignore[union-attr]  # a running site has one
    at = site["maps-qa"].status.since + 1
    slow = {"rule": "fsync", "subject": "zk2:2181", "severity": Severity.WARNING, "reason": "zk2:2181 writes slowly."}
    site.platform.events.record(Observation("maps-qa", at, EventKind.RULE, Cause.FIRING, **slow))  # type: ignore[arg-type]  # as named
    await until(lambda: board.cards.alerts.get("maps-qa").needs_acknowledgement)  # which gives the cluster a card
    page = await site.text("/?q=Kafka")
    assert (list_cards(page), list_rows(page)) == (["maps-qa"], ["maps-qa"])
    assert summarize_problems(statuses[0])[:20] in page
    part = Permissions(frozenset({Grant("part", Role.VIEWER, paths=("/other",))}))
    assert "maps-qa" in board.content.render_content(part)
    assert "kafka" not in board.content.render_content(part).lower()


async def test_open_incident_of_connected_cluster_needs_attention(site: Site) -> None:
    alerts = site.client.app[BOARD].cards.alerts  # type: ignore[union-attr]  # a running site has one
    at = site["ads-dev"].status.since + 1
    slow = {"rule": "fsync", "subject": "zk2:2181", "severity": Severity.WARNING, "reason": "zk2:2181 writes slowly."}
    site.platform.events.record(Observation("ads-dev", at, EventKind.RULE, Cause.FIRING, **slow))  # type: ignore[arg-type]  # as named
    await until(lambda: alerts.get("ads-dev").needs_acknowledgement)
    page = await site.text("/")
    assert list_cards(page) == ["ads-dev"]
    assert "Warning alert" in page.partition('id="board"')[2]
    assert 'data-summary="1 warning alert, ' in page
    assert 'data-display-state="suspended"' in page
    for state in ("warning", "degraded", "at-risk"):  # saved links use the last two
        assert list_cards(await site.text(f"/?state={state}")) == ["ads-dev"]
    assert "zk2:2181 writes slowly." in page


@READS
async def test_filter_offers_a_former_state_only_while_it_is_chosen(shared_site: Site) -> None:
    assert 'value="degraded"' not in await shared_site.text("/")
    assert 'value="degraded"' in await shared_site.text("/?state=degraded")


async def test_flapping_incident_without_its_condition_is_not_an_alert(site: Site) -> None:
    at = site["ads-dev"].status.since + 1
    slow = {"rule": "fsync", "subject": "zk2:2181", "severity": Severity.WARNING, "reason": "zk2:2181 writes slowly."}
    for number in range(8):
        cause = Cause.RESOLVED if number % 2 else Cause.FIRING
        site.platform.events.record(Observation("ads-dev", at + number, EventKind.RULE, cause, **slow))  # type: ignore[arg-type]  # as named

    async def is_shown() -> bool:
        return "is flapping, but not firing right now" in await site.text("/")

    await until(is_shown)
    assert "Warning alert" not in (await site.text("/")).partition('id="board"')[2]


async def test_table_is_sorted_by_the_url_and_unknown_numbers_come_last(site: Site) -> None:
    for name, latency in (("maps-qa", 12.0), ("ads-qa", 9.0), ("video-dev", 0.0)):
        for age_s, received in ((10, 100.0), (0, 600.0)):
            at = 1_800_000_000_000 - 1000 * age_s
            sample = serving("zk1:2181", at=at, cluster=name, avg_latency=latency, packets_received=received)
            site.platform.ensemble.told(sample)
    assert list_rows(await site.text("/?sort=latency"))[:3] == ["video-dev", "ads-qa", "maps-qa"]
    page = await site.text("/?sort=-latency&q=qa")
    assert list_rows(page)[:2] == ["maps-qa", "ads-qa"]
    assert 'aria-sort="descending"><a href="/?q=qa&amp;sort=latency"' in page
    known, unknown = (page.partition(f'id="cluster-{name}"')[2].partition("</tr>")[0] for name in ("ads-qa", "ads-dev"))
    assert "<span>50</span>" in known
    assert 'href="/clusters/ads-qa/clients" tabindex="-1">12<' in known
    assert unknown.count('aria-label="unknown"') == 5


async def test_wall_begins_with_the_worst_problem_even_if_somebody_is_on_it(site: Site) -> None:
    alerts = site.platform.alerts
    site["maps-prod"].drop()
    site["maps-prod"].time_out()
    critical = {"rule": "fsync", "severity": Severity.CRITICAL}
    site.platform.events.record(Observation("ads-prod", now_ms(), EventKind.RULE, Cause.FIRING, **critical))
    await until(lambda: alerts.current.get("maps-prod").groups and alerts.current.get("ads-prod").groups)
    await alerts.actions.acknowledge(alerts.current.get("maps-prod").groups[0].first.id, "Ada")

    async def is_second_on_the_overview() -> bool:
        return list_cards(await site.text("/")) == ["ads-prod", "maps-prod"]

    await until(is_second_on_the_overview)
    assert list_cards(await site.text("/?view=wall")) == ["maps-prod", "ads-prod"]


async def test_a_minute_of_60_busy_clusters_needs_less_than_300_kb(tmp_path: Path) -> None:
    names = [f"{stage}-{number}" for stage in STAGES[:15] for number in range(4)]
    async with running_site(tmp_path, *names) as site:
        board = site.find(BOARD)

        def probe(second: int) -> None:
            at, count = 1_800_000_000_000 + 1000 * second, 37.0 * second**2
            for name in names:
                numbers = {"cluster": name, "at": at, "packets_received": count, "znode_count": 5000.0 + second}
                site.platform.ensemble.told(*(serving(f"zk{number}:2181", **numbers) for number in range(5)))

        probe(0)
        probe(1)
        for name in names:
            board.table_rows.meters[name].request_rates.extend(100.0 + minute % 7 for minute in range(30))
        async with await site.listen("/?sort=-requests") as viewer:
            await message(viewer)
            before = board.change_counter.number
            probe(30)
            probe(60)
            assert board.change_counter.number == before
            for name in names:
                board._record_numbers_and_refresh(name)
            sent = ""
            while sent.count(">5,060<") < len(names):
                sent += await message(viewer)
        assert len(sent.encode()) < 250_000  # leaves room for heartbeats


@pytest.mark.parametrize("query", ["state=lost", "q=lost", "q=no+answer", "q=unreachable", "q=unavailable"])
@READS
async def test_filter_finds_a_state_by_its_released_and_its_current_name(shared_site: Site, query: str) -> None:
    tags = Page(await shared_site.text(f"/?{query}")).tags

    shown = [tag["id"] for _, tag in tags if "data-find" in tag and "hidden" not in tag]
    assert shown == ["failure-maps-prod", "cluster-maps-prod"]
