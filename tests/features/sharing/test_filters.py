"""A link's filter narrows the permissions of its readers."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from tests.support.fakes.access import FakeAccess, someone
from tests.support.fakes.broken_store import lose_tables
from tests.support.fakes.webhook import receiver
from tests.support.services.alerting import route
from tests.support.until import until
from tests.support.website.fleet import acknowledge, add_connected, lose
from tests.support.website.html import Page
from tests.support.website.share_links import date_back_links, share, share_as_of_1_3
from tests.support.website.site import READS, Site, message, message_with, running_site
from zkdash.access.permissions import Role

pytestmark = pytest.mark.gate


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[Site]:
    async with running_site(tmp_path, "acme", "rival") as running:
        yield running


@pytest.fixture(scope="module")
async def shared_site(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    """A site whose clusters are lost and acknowledged."""
    async with running_site(tmp_path_factory.mktemp("site"), "acme", "rival") as running:
        await lose(running, "acme", "rival")
        await acknowledge(running, "acme", "restarting it")
        await acknowledge(running, "rival", "they haven't paid")
        yield running


async def test_live_link_shows_a_cluster_only_while_it_matches(site: Site) -> None:
    link = await share(site, "/?state=lost")
    async with site.client.ws_connect(f"{link}/live") as socket:
        assert "No clusters match" in await message(socket)
        await lose(site, "acme")
        assert "rival" not in await message_with(socket, "cluster-acme")
        site["acme"].connect(2)
        assert "acme" not in await message_with(socket, "No clusters match")


@READS
@pytest.mark.parametrize("kind", ["live", "fixed"])
async def test_counts_events_and_notes_follow_the_filter(shared_site: Site, kind: str) -> None:
    html = await shared_site.text(await share_as_of_1_3(shared_site, "/?q=acme", kind))

    assert html.count("Acknowledged by") == 1
    assert "<strong>acme</strong>" in html
    assert "restarting it" not in html
    assert "rival" not in html
    assert "paid" not in html


async def test_link_has_no_events_if_its_creator_saw_none(site: Site) -> None:
    add_connected(site, *(f"other{number}" for number in range(12)))
    assert "Recent activity" not in await site.text("/?q=acme")
    assert "Recent activity" not in await site.text(await share(site, "/?q=acme"))


@READS
async def test_timeline_without_matches_does_not_say_that_no_cluster_is_configured(shared_site: Site) -> None:
    html = await shared_site.text(await share(shared_site, "/timeline?q=none&view=outages"))

    assert "No matching clusters" in html
    assert "No clusters configured" not in html


@READS
async def test_form_counts_the_matching_clusters(shared_site: Site) -> None:
    form = await shared_site.text("/shares/new", params={"of": "/?q=acme"})

    assert "matches 1 cluster now" in Page(form).text


@READS
async def test_invalid_filter_cannot_be_shared(shared_site: Site) -> None:
    assert "Invalid group or state" in await shared_site.text("/shares/new", 400, params={"of": "/?state=odd"})


async def test_losses_of_all_matching_clusters_are_not_blamed_on_zkdash(site: Site) -> None:
    shops = [f"shop-{number}" for number in range(13)]
    add_connected(site, *shops, *(f"other{number}" for number in range(12)))
    await lose(site, *shops)
    html = await site.text(await share(site, "/?state=lost"))
    assert "13 clusters at once" in html
    assert "own network" not in html


@pytest.mark.parametrize("names", [["acme", "twin", "unrouted"], ["twin", "acme", "unrouted"]])
async def test_shared_incident_names_only_the_routes_of_matching_clusters(tmp_path: Path, names: list[str]) -> None:
    async with receiver() as there:
        routes = (
            route(there, "ops", clusters=("acme",), group_wait_s=0.0),
            route(there, "zqout", clusters=("twin",), group_wait_s=0.0, escalate_after_s=900.0, escalate_to="zqout2"),
            route(there, "zqout2", clusters=("twin",), on=frozenset()),
        )
        async with running_site(tmp_path, *names, routes=routes) as site:

            async def are_both_notified() -> bool:
                text = Page(await site.text("/clusters/acme")).text
                return all(re.search(rf"Notified (\w+ and )?{name}\b", text) for name in ("ops", "zqout"))

            site.platform.clusters.paths = names
            await lose(site, *names)
            await until(are_both_notified)

            urls = ("/?q=", "/alerts?cluster=", "/alerts/history?cluster=", "/alerts/incidents/1?cluster=")
            for url in (*urls, "/clusters/", "/timeline?view=outages&q="):
                for kind in ("live", "fixed"):
                    html = await site.text(await share_as_of_1_3(site, f"{url}acme", kind))
                    assert not re.search(r"\bops\b|zqout", html), url

            link = await share_as_of_1_3(site, "/alerts/incidents/1?cluster=acme")
            await date_back_links(site)  # up to 1.2, it shows the alert instead of its outage
            assert not re.search(r"\bops\b|zqout", await site.text(link))

            site.platform.access = FakeAccess()
            site.platform.access.person = someone(Role.VIEWER, "acme")
            for url in (*urls, "/clusters/"):
                html = await site.text(f"{url}acme")
                assert ("UTC ops " if "/history" in url else "Notified ops") in Page(html).line, url
                assert "zqout" not in html, url
                assert "and 1 more" not in html, url

            site.platform.access.person = someone(Role.VIEWER, "unrouted")
            for url in ("/?q=unrouted", "/alerts?cluster=unrouted", "/alerts/incidents/1?cluster=unrouted"):
                assert "No matching route that you can see" in await site.text(url), url


async def test_shared_alerts_do_not_claim_that_nothing_was_or_will_be_sent(tmp_path: Path) -> None:
    async with receiver() as there, running_site(tmp_path, "acme", "rival", routes=(route(there),)) as site:
        whole = await site.text(await share_as_of_1_3(site, "/alerts"))
        filtered = await site.text(await share_as_of_1_3(site, "/alerts?cluster=acme"))
    for claim in ("Untested", "Nothing sent yet", "No receivers"):
        assert claim not in whole
        assert claim not in filtered


@pytest.mark.parametrize("kind", ["live", "fixed"])
async def test_alerts_that_are_filtered_by_text_neither_count_nor_name_the_others(tmp_path: Path, kind: str) -> None:
    async with receiver() as there:
        routes = (route(there, "pager-of-rival", clusters=("rival",)),)
        async with running_site(tmp_path, "acme", "rival", "calm", routes=routes) as site:
            await lose(site, "acme", "rival")
            html = await site.text(await share(site, "/alerts?q=acme", kind))
            without_matches = await site.text(await share(site, "/alerts?q=calm", kind))

    text = Page(html).text
    assert "1 problem is unacknowledged" in text
    assert "Problems that don't match “acme” are left out." in text
    assert "Unreachable acme" in text
    assert "rival" not in html
    assert "other cluster" not in text
    assert "No matching active alerts" in without_matches


@pytest.mark.parametrize("can_read_alerts", [True, False])
async def test_filtered_alerts_leave_out_clusters_that_were_lost_with_a_matching_one(
    site: Site, can_read_alerts: bool
) -> None:
    add_connected(site, "rival-2")
    await lose(site, "rival", "acme", "rival-2")
    assert "3 clusters at once" in await site.text("/alerts?q=acme")
    link = await share(site, "/alerts?q=acme")
    if not can_read_alerts:
        await lose_tables(site.platform.store)

    html = await site.text(link)

    assert "Unreachable acme" in Page(html).text
    assert "rival" not in html
    assert "at once" not in html


async def test_filtered_alerts_say_so_while_alerts_cannot_be_read(site: Site) -> None:
    await lose(site, "acme", "rival")
    link = await share(site, "/alerts?q=acme")
    await lose_tables(site.platform.store)

    text = Page(await site.text(link)).text

    assert "Problems that don't match “acme” are left out. The database can't be read" in " ".join(text.split())
    assert "rival" not in text


async def test_filtered_alerts_say_so_if_there_are_too_many(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("zkdash.features.alerts.outage_groups._MAX_ACTIVE_ALERTS", 1)
    await lose(site, "acme", "rival")

    text = Page(await site.text(await share(site, "/alerts?q=acme"))).text

    assert "Problems that don't match “acme” are left out. Too many alerts to list them all." in " ".join(text.split())
