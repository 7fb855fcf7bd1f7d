"""The incident lists of a status page agree with its headline, its bars and its feed."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.until import until
from tests.support.website.site import Site, running_site
from tests.support.website.status_pages import read_section
from tests.support.website.trouble import block_writes_briefly, deny_access, publish_note, report_rule
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause
from zkdash.common.spans import DAY_MS, HOUR_MS, MINUTE_MS
from zkdash.config.web import SharingConfig, StatusConfig
from zkdash.features.sharing import status, status_records
from zkdash.rules.rule import Impact
from zkdash.status.outages import Outage
from zkdash.status.rows import tracked_to_row
from zkdash.status.story import FaultLocation
from zkdash.status.tracker import NOT_STORED, TrackedOutage
from zkdash.store import schema
from zkdash.store.queries import insert_one, update_rows
from zkdash.store.rows import to_row


@pytest.fixture
async def site(tmp_path: Path, store_url: str, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Site]:
    monkeypatch.setattr(status, "STATUS_TTL_S", 0.0)
    async with running_site(tmp_path, "orders", "search", store_url=store_url) as running:
        sharing = SharingConfig(statuses=(StatusConfig("shop", ("*",), public=True),))
        running.platform.config = replace(running.platform.config, sharing=sharing)
        yield running


async def read_feed_ids(site: Site) -> list[str]:
    """Return the ids on the page to which the feed's entries link."""
    return re.findall('#incident-(.+)"', await site.text("/status/shop/feed.atom"))


async def read_atom_ids(site: Site) -> list[str]:
    """Return the id of the feed, followed by those of its entries."""
    return re.findall("<id>(.+)</id>", await site.text("/status/shop/feed.atom"))


async def store_outage(
    site: Site, cluster: str, started_at: int, fault: FaultLocation = FaultLocation.ENSEMBLE
) -> None:
    """Store an outage of 17 minutes that has no alerts."""
    outage = Outage(
        id=NOT_STORED,
        cluster=cluster,
        event_id=0,
        rule="lost",
        impact=Impact.UNAVAILABLE,
        fault=fault,
        started_at=started_at,
        ended_at=started_at + 17 * MINUTE_MS,
    )
    row = tracked_to_row(TrackedOutage(outage=outage)) | {"revision": 0}
    await site.platform.store.write(insert_one, schema.outages, row)


async def test_outage_is_current_with_its_notes_and_then_past(site: Site) -> None:
    await report_rule(site, "orders", "sync-timeout")
    await until(lambda: site.platform.status.get("orders").impact is Impact.NO_WRITES)
    await publish_note(site, 1, "We are restoring service.")

    now = await read_section(site, "now")
    assert now.startswith("Partial outage 1 of 2 services is down orders is down Ongoing for")
    assert "We are restoring service." in now
    assert "No past incidents." in await read_section(site, "past")
    assert ": Outage for " in await site.text("/status/shop")

    await report_rule(site, "orders", "sync-timeout", Cause.RESOLVED)
    await until(lambda: site.platform.status.get("orders").impact is Impact.NONE)

    assert await read_section(site, "now") == "All systems operational"
    assert re.search("orders was down for .* We are restoring service. .* Resolved", await read_section(site, "past"))


async def test_warning_is_minor_until_somebody_publishes_a_note(site: Site) -> None:
    await report_rule(site, "orders", "fsync")

    assert await read_section(site, "now") == "All systems operational"
    assert "1 recent minor incident without downtime" in await read_section(site, "past")
    assert await read_feed_ids(site) == ["1"]

    await publish_note(site, 1, "We are replacing a disk.")

    assert "We are replacing a disk." in await read_section(site, "now")
    assert "minor incident" not in await read_section(site, "past")


async def test_outage_without_alerts_is_listed(site: Site) -> None:
    await store_outage(site, "search", now_ms() - 3 * DAY_MS)
    await store_outage(site, "orders", now_ms() - 91 * DAY_MS)

    assert "search was down for 17 min" in await read_section(site, "past")
    assert await read_feed_ids(site) == ["outage-1"]


async def test_service_is_not_called_down_if_zkdash_only_lost_its_connection(site: Site) -> None:
    await store_outage(site, "search", now_ms() - 3 * DAY_MS, FaultLocation.LINK)

    past = await read_section(site, "past")
    assert "search was unreachable for 17 min" in past
    assert "was down" not in past


async def test_flapping_service_does_not_push_out_the_outage_of_another(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(status_records, "MAX_OUTAGES", 3)
    monkeypatch.setattr(status_records, "MAX_RECENT_ALERTS", 2)
    await report_rule(site, "orders", "server-down")
    await block_writes_briefly(site, "orders")
    await report_rule(site, "orders", "server-down", Cause.RESOLVED)
    await publish_note(site, 2, "A disk was full.")
    assert await read_feed_ids(site) == ["1"]

    for rule in ("fsync", "throttling", "jvm-pauses"):
        await report_rule(site, "search", rule)
    for hours in range(12, 2, -1):
        await store_outage(site, "search", now_ms() - hours * HOUR_MS)

    past = await read_section(site, "past")
    assert "orders was down for" in past
    assert "A disk was full." in past
    assert past.count("search was down for") == 4
    assert "Uptime figures also include 6 earlier outages." in past
    assert "1" in await read_feed_ids(site)


async def test_outage_keeps_its_id_if_its_alert_belongs_to_another_path(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    site.platform.clusters.paths = ["orders", "search"]
    await block_writes_briefly(site, "orders")
    assert sorted(await read_feed_ids(site)) == ["1", "1-search"]

    monkeypatch.setattr(status_records, "MAX_RECENT_ALERTS", 0)

    assert sorted(await read_feed_ids(site)) == ["1", "1-search"]


async def test_atom_ids_differ_between_databases_and_services(site: Site, tmp_path: Path) -> None:
    (tmp_path / "other").mkdir()
    ids = []
    async with running_site(
        tmp_path / "other", "orders", "search", store_url=f"sqlite:///{tmp_path}/new.sqlite"
    ) as other:
        other.platform.config = replace(other.platform.config, sharing=site.platform.config.sharing)
        for each in (site, other):
            each.platform.clusters.paths = ["orders", "search"]
            await block_writes_briefly(each, "orders")
            await store_outage(each, "search", now_ms() - DAY_MS)
            ids += await read_atom_ids(each)

    assert len(set(ids)) == len(ids) == 8


async def test_entries_from_before_the_upgrade_keep_their_atom_ids(site: Site) -> None:
    await report_rule(site, "orders", "server-down")
    last_event_id = (await site.platform.alerts.incident(1)).opened_event_id
    await site.platform.store.write(update_rows, schema.feed_identity, last_legacy_event_id=last_event_id)
    await block_writes_briefly(site, "orders")
    await report_rule(site, "search", "fsync")

    feed_id, new_id, old_id = await read_atom_ids(site)

    assert (feed_id, old_id) == ("urn:zkdash:status:shop", "urn:zkdash:status:shop:incident:1")
    assert new_id.startswith("urn:uuid:")


async def test_entry_keeps_its_id_and_note_when_its_first_alert_is_no_longer_recent(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    now = now_ms()
    hours_ago = [(12, 11), (10, 8), (8, 6), (6, 4), (4, 2)]  # all but the first are one entry
    await report_rule(site, "search", "fsync")
    await report_rule(site, "search", "fsync", Cause.RESOLVED)
    row = to_row(await site.platform.alerts.incident(1))
    for alert_id, (start, end) in enumerate(hours_ago, start=2):
        times = {"opened_at": now - start * HOUR_MS, "resolved_at": now - end * HOUR_MS}
        await site.platform.store.write(insert_one, schema.incidents, {**row, **times, "id": alert_id})
    await publish_note(site, 3, "We are replacing a disk.")
    assert await read_feed_ids(site) == ["1", "3", "2"]
    feed_id, _, entry_id, _ = await read_atom_ids(site)

    monkeypatch.setattr(status_records, "MAX_RECENT_ALERTS", 1)

    assert await read_atom_ids(site) == [feed_id, entry_id]
    assert "We are replacing a disk." in await read_section(site, "past")


async def test_feed_gets_no_other_ids_while_the_alerts_of_old_outages_are_derived(site: Site) -> None:
    await block_writes_briefly(site, "orders")
    await report_rule(site, "search", "sync-timeout")
    before = await read_atom_ids(site)
    await site.platform.outage_recorder.stop()
    async with site.platform.store.begin() as connection:  # as version 1.3 leaves them
        await connection.execute(schema.outage_alerts.delete())
        await connection.execute(schema.outages.update().values(linked_revision=0))

    assert await read_atom_ids(site) == before[:2]
    assert "incomplete" in await read_section(site, "past")

    await site.platform.outage_recorder.update()

    assert await read_atom_ids(site) == before
    assert "orders was down for" in await read_section(site, "past")


async def test_denied_access_gets_no_correction_in_the_feed(site: Site) -> None:
    await deny_access(site, "orders")

    assert await read_feed_ids(site) == []
