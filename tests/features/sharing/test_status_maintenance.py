"""What a status page, its feed and its badge say about planned maintenance, marks and problems without downtime."""

from __future__ import annotations

import json
import re
from collections.abc import AsyncIterator
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from xml.etree import ElementTree as Xml

import pytest

from tests.support.website.site import Site, running_site
from tests.support.website.status_pages import read_section
from tests.support.website.trouble import block_writes_briefly, publish_note, report_rule
from zkdash.alerts.silences import Matchers, SilenceDraft, create_silence
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause
from zkdash.common.spans import DAY_MS, HOUR_MS
from zkdash.config.web import SharingConfig, StatusConfig
from zkdash.features.sharing import status, status_content, status_maintenance
from zkdash.status import tracker
from zkdash.status.marks import Marking
from zkdash.store import schema
from zkdash.store.outages import OutageMark
from zkdash.store.queries import update_rows

ATOM = "{http://www.w3.org/2005/Atom}"
MESSAGE = "We are <b>upgrading</b>."
URLS = ("/status/shop", "/status/shop/feed.atom", "/status/shop/badge.svg", "/status/shop/status.json")


@pytest.fixture
async def site(tmp_path: Path, store_url: str, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Site]:
    monkeypatch.setattr(status, "STATUS_TTL_S", 600.0)  # so each change has to reach the cache
    async with running_site(tmp_path, "orders", "search", "secret", store_url=store_url) as running:
        sharing = SharingConfig(statuses=(StatusConfig("shop", ("orders", "search"), public=True),))
        running.platform.config = replace(running.platform.config, sharing=sharing)
        await running.settled()
        yield running


def draft(clusters=("ord*", "secret"), subjects=(), **changes) -> SilenceDraft:
    matchers = Matchers(clusters=clusters, subjects=subjects)
    planned = SilenceDraft(
        matchers, "CHG-7", "Grace", ends_at=now_ms() + HOUR_MS, is_maintenance=True, public_message=MESSAGE
    )
    return replace(planned, **changes)


async def plan(site: Site, **changes) -> int:
    silence = await site.platform.alerts.actions.add_silence(draft(**changes))
    await site.settled()
    return silence.id


async def end(site: Site, silence_id: int) -> None:
    await site.platform.alerts.actions.end_silence(silence_id, "Grace")
    await site.settled()


async def mark(site: Site, new_mark: OutageMark) -> None:
    marking = Marking(mark=new_mark, reason="CHG-7", by="Grace", at=now_ms())
    await site.platform.outages.mark([await site.platform.outages.get(1)], marking)
    await site.settled()


async def read_feed(site: Site) -> list[dict[str, str]]:
    feed = Xml.fromstring(await site.text("/status/shop/feed.atom"))  # noqa: S314 - what zkdash itself has written
    return [
        {
            tag: " ".join(entry.findtext(ATOM + tag).split())
            for tag in ("id", "title", "published", "updated", "content")
        }
        for entry in feed.findall(f"{ATOM}entry")
    ]


async def assert_nowhere(site: Site, pattern: str) -> None:
    for url in URLS:
        assert not re.findall(pattern, await site.text(url)), url


async def test_outage_during_maintenance_is_only_shown_as_maintenance(site: Site) -> None:
    assert await read_section(site, "now") == "All systems operational"
    silence_id = await plan(site)
    await report_rule(site, "orders", "server-down")
    await report_rule(site, "orders", "sync-timeout")

    now = await read_section(site, "now")
    assert re.fullmatch(
        r"Maintenance in progress Until .+ UTC orders Started at .+ We are &lt;b&gt;upgrading&lt;/b&gt;\.", now
    )
    assert re.search(
        "orders 100% uptime .* Under maintenance search .* Operational", await read_section(site, "service-list")
    )
    assert ": Maintenance for " in await site.text("/status/shop")
    assert ">maintenance<" in await site.text("/status/shop/badge.svg")
    assert ">operational<" in await site.text("/status/shop/badge.svg?cluster=search")
    (during,) = await read_feed(site)
    assert during["title"] == "orders: Maintenance in progress"
    assert MESSAGE in during["content"]
    await assert_nowhere(site, r"CHG-7|Grace|ord\*|secret|incident-|Outage for")

    await report_rule(site, "orders", "sync-timeout", Cause.RESOLVED)
    await report_rule(site, "orders", "server-down", Cause.RESOLVED)
    await end(site, silence_id)

    assert await read_section(site, "now") == "All systems operational"
    assert "No past incidents. Past maintenance orders " in await read_section(site, "past")
    await assert_nowhere(site, "upgrading")
    (after,) = await read_feed(site)
    assert (after["id"], after["published"]) == (during["id"], during["published"])
    assert after["title"] == "orders: Maintenance completed"
    assert after["updated"] > during["updated"]


async def test_ordinary_silence_and_maintenance_of_other_clusters_appear_nowhere(site: Site) -> None:
    await plan(site, is_maintenance=False, public_message="", reason="upgrading")
    await plan(site, clusters=("secret",))

    await assert_nowhere(site, r'upgrading|(?<!day-)(?<!-)[mM]aintenance(?!": \[\])')


async def test_maintenance_of_one_server_is_announced_but_hides_nothing(site: Site) -> None:
    await plan(site, subjects=("zk1:2181",))
    assert await read_section(site, "now") == "All systems operational"
    assert "upgrading" in await read_section(site, "in-progress")
    await assert_nowhere(site, "zk1|nder maintenance|Maintenance for")

    await report_rule(site, "orders", "sync-timeout")

    assert "orders is down" in await read_section(site, "now")


async def test_outage_of_another_service_leads_the_headline(site: Site) -> None:
    await plan(site)
    await report_rule(site, "search", "sync-timeout")

    assert (await read_section(site, "now")).startswith("Partial outage 1 of 2 services is down search is down")
    assert (await read_section(site, "in-progress")).startswith("Maintenance in progress Until")


async def test_outage_beyond_the_end_is_an_incident_from_then_on(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tracker, "MAINTENANCE_GRACE_MS", 0)
    silence_id = await plan(site)
    await report_rule(site, "orders", "sync-timeout")
    await end(site, silence_id)

    assert "orders is down Ongoing" in await read_section(site, "now")
    incident, maintenance = await read_feed(site)
    assert incident["published"] == maintenance["updated"]
    assert maintenance["title"] == "orders: Maintenance ended"
    assert "hadn't recovered" in maintenance["content"]


@pytest.mark.parametrize(
    ("grace_ms", "expected"), [(0, "Planned maintenance began"), (600_000, "Correction: this was planned")]
)
async def test_entry_is_not_left_ongoing_when_maintenance_begins(site: Site, monkeypatch, grace_ms, expected) -> None:
    monkeypatch.setattr(tracker, "MAINTENANCE_GRACE_MS", grace_ms)
    await report_rule(site, "orders", "sync-timeout")
    (before,) = await read_feed(site)
    await plan(site)

    after, _maintenance = await read_feed(site)
    assert after["id"] == before["id"]
    assert after["updated"] > before["updated"]
    assert expected in after["content"]
    await assert_nowhere(site, "Ongoing|Resolved")


async def test_upcoming_maintenance_is_announced_and_then_cancelled(site: Site) -> None:
    starts_at = round(datetime(datetime.now(UTC).year + 2, 1, 3, 2, tzinfo=UTC).timestamp() * 1000)
    silence_id = await plan(site, clusters=("*",), starts_at=starts_at, ends_at=starts_at + HOUR_MS)

    assert await read_section(site, "now") == "All systems operational"
    assert re.fullmatch(
        "Upcoming maintenance All services We .* Jan 3.*02:00–03:00 UTC", await read_section(site, "upcoming")
    )
    (announced,) = await read_feed(site)
    assert announced["title"] == "All services: Maintenance scheduled"
    assert datetime.fromisoformat(announced["updated"]) <= datetime.now(UTC)

    await end(site, silence_id)

    (cancelled,) = await read_feed(site)
    assert (cancelled["id"], cancelled["title"]) == (announced["id"], "All services: Maintenance cancelled")
    assert "upgrading" not in await site.text("/status/shop")


async def test_nightly_window_is_one_entry_that_never_changes(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    today = now_ms() // DAY_MS * DAY_MS
    nightly = draft(window="02:00-03:00 UTC", ends_at=None)
    await site.platform.store.write(create_silence, nightly, today - 30 * DAY_MS)
    await site.platform.store.write(create_silence, replace(nightly, starts_at=today + 20 * DAY_MS), today)

    feeds, pages = [], []
    for hours in (25, 26.5, 28):
        monkeypatch.setattr(status_content, "now_ms", lambda hours=hours: today + int(hours * HOUR_MS))
        site.find(status.STATUS_PAGE_CACHE).clear()
        feeds.append(await read_feed(site))
        pages.append(await site.text("/status/shop"))

    assert feeds[0] == feeds[1] == feeds[2]
    assert [entry["title"] for entry in feeds[0]] == ["orders: Recurring maintenance scheduled"] * 2
    assert ["Maintenance in progress" in page for page in pages] == [False, True, False]
    assert (await read_section(site, "upcoming")).count("02:00–03:00") == 1


async def test_finished_occurrence_does_not_get_an_edited_message(site: Site) -> None:
    nightly = draft(window="02:00-03:00 UTC", ends_at=None)
    silence = await site.platform.store.write(create_silence, nightly, now_ms() - 3 * DAY_MS)
    assert "upgrading" in await read_section(site, "past")
    (before,) = await read_feed(site)

    await site.platform.alerts.actions.edit_silence(silence, replace(nightly, public_message="New cables."))
    await site.settled()

    past = await read_section(site, "past")
    assert "02:00–03:00" in past
    assert "New cables." not in past
    assert "New cables." in await site.text("/status/shop")
    await assert_nowhere(site, "upgrading")
    (after,) = await read_feed(site)
    assert (after["id"], after["title"]) == (before["id"], before["title"])
    assert "New cables." in after["content"]


@pytest.mark.parametrize("window", ["", "00:00-24:00"])
async def test_maintenance_without_an_end_names_none(site: Site, window: str) -> None:
    await plan(site, window=window)
    await site.platform.store.write(update_rows, schema.silences, ends_at=None)
    site.find(status.STATUS_PAGE_CACHE).clear()

    assert "Until further notice" in await read_section(site, "now")
    assert "Ends" not in (await read_feed(site))[0]["content"]
    assert json.loads(await site.text("/status/shop/status.json"))["maintenance"][0]["ends_at"] is None


@pytest.mark.parametrize(
    ("new_mark", "words"),
    [(OutageMark.PLANNED, "was planned maintenance"), (OutageMark.NOT_AN_OUTAGE, "was not an outage")],
)
async def test_mark_corrects_the_feed_keeps_the_note_and_can_be_removed(site: Site, new_mark, words) -> None:
    await block_writes_briefly(site, "orders")
    (outage,) = await read_feed(site)

    await mark(site, new_mark)

    (corrected,) = await read_feed(site)
    assert (corrected["id"], corrected["content"]) == (outage["id"], f"Correction: this {words}.")
    assert corrected["updated"] > outage["updated"]
    assert "No past incidents." in await read_section(site, "past")
    await assert_nowhere(site, "CHG-7|Grace|Outage for|was down")

    await publish_note(site, 1, "All is well.")
    assert "All is well." in await read_section(site, "past")

    await mark(site, OutageMark.NONE)

    (restored,) = await read_feed(site)
    assert (restored["id"], restored["title"]) == (outage["id"], outage["title"])
    assert restored["updated"] > corrected["updated"]


@pytest.mark.parametrize("rule", ["app-unavailable", "data-lost"])
async def test_problem_without_downtime_is_a_disruption(site: Site, rule: str) -> None:
    await report_rule(site, "orders", rule)

    assert (await read_section(site, "now")).startswith(
        "Partial outage 1 of 2 services is disrupted orders is disrupted Ongoing"
    )
    assert ">disrupted<" in await site.text("/status/shop/badge.svg?cluster=orders")

    await report_rule(site, "orders", rule, Cause.RESOLVED)

    assert await read_section(site, "now") == "All systems operational"
    assert "orders was disrupted for" in await read_section(site, "past")
    assert "orders 100% uptime" in await read_section(site, "service-list")
    assert (await site.text("/status/shop")).count(": Disruption without downtime") == 1
    await assert_nowhere(site, r"Outage for|was down|[dD]ata.los|[aA]pplication(?!/)")


async def test_disruption_does_not_hide_downtime_and_maintenance_does_not_hide_data_loss(site: Site) -> None:
    await plan(site)
    await report_rule(site, "orders", "data-lost")
    await report_rule(site, "search", "app-unavailable")
    await report_rule(site, "search", "sync-timeout")

    now = await read_section(site, "now")
    assert now.startswith("Partial outage 1 of 2 services is down search is down")
    assert "orders is disrupted" in now


async def test_feed_is_updated_when_an_entry_gets_another_outage(site: Site) -> None:
    await report_rule(site, "orders", "sync-timeout")
    await report_rule(site, "orders", "sync-timeout", Cause.RESOLVED)
    (first,) = await read_feed(site)
    await report_rule(site, "orders", "sync-timeout")

    assert max(entry["updated"] for entry in await read_feed(site)) > first["updated"]


async def test_list_of_past_maintenance_says_where_it_ends(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    for module in (status_content, status_maintenance):
        monkeypatch.setattr(module, "MAX_FINISHED", 2)

    for is_full in (False, True):
        await end(site, await plan(site))
        assert ("Earlier maintenance" in await read_section(site, "past")) is is_full
