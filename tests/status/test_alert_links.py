"""Which alerts belong to an outage is stored. Times are seconds after a moment an hour ago."""

from __future__ import annotations

from dataclasses import replace

import pytest
from sqlalchemy import select

from tests.support.builders.event_logs import at
from tests.support.website.site import running_site
from tests.support.website.trouble import block_writes_briefly, report_rule
from zkdash.alerts.incidents import Incident
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause, Severity
from zkdash.rules.rule import Impact
from zkdash.status import alert_links
from zkdash.status.outages import Outage
from zkdash.status.rows import tracked_to_row
from zkdash.status.tracker import NOT_STORED, TrackedOutage
from zkdash.store import incidents, outages, prune, schema
from zkdash.store.queries import fetch, insert_one, update_rows
from zkdash.store.rows import to_row_without_id


@pytest.fixture
async def site(tmp_path, store_url):
    async with running_site(tmp_path, "a", "b", "c", store_url=store_url, features=()) as running:
        running.platform.clusters.paths = ["a", "b"]
        await running.settled()
        yield running


async def add_record(site, start, end, cluster="a"):
    """Store a record as version 1.3 does."""
    outage = Outage(
        id=NOT_STORED,
        cluster=cluster,
        event_id=0,
        rule="no-leader",
        impact=Impact.UNAVAILABLE,
        started_at=at(start),
        ended_at=at(end),
    )
    return await site.platform.store.write(
        insert_one, schema.outages, tracked_to_row(TrackedOutage(outage)) | {"revision": 1}
    )


async def add_alert(site, rule, start, end, cluster="a"):
    alert = Incident(
        0, cluster, rule, "", Severity.CRITICAL, Cause.FIRING, "", at(start), 1, at(end), resolved_at=at(end)
    )
    return await site.platform.store.write(insert_one, schema.incidents, to_row_without_id(alert))


async def change_record(site, outage_id, **values):
    is_it = schema.outages.c.id == outage_id
    await site.platform.store.write(
        update_rows, schema.outages, is_it, revision=schema.outages.c.revision + 1, **values
    )


async def list_rules(site, outage_id):
    await site.settled()
    ids = await site.platform.outages.find_alert_ids([outage_id])
    return sorted([(await site.platform.alerts.incident(alert_id)).rule for alert_id in ids])


@pytest.mark.parametrize("is_record_first", [True, False])
async def test_outage_has_the_alerts_of_its_time_servers_and_cause(site, is_record_first):
    if is_record_first:
        outage_id = await add_record(site, 100, 200)
        await site.settled()
    await add_alert(site, "server-down", 10, 150)
    await add_alert(site, "no-leader", 100, 200, cluster="b")
    await add_alert(site, "election", 230, 500)
    await add_alert(site, "restarted", 50, 350)  # only its alert lasts
    await add_alert(site, "quorum-at-risk", 210, 300)
    await add_alert(site, "fsync", 100, 200)
    await add_alert(site, "lost", 100, 200, cluster="b")
    await add_alert(site, "sync-timeout", 100, 200, cluster="c")
    if not is_record_first:
        await site.settled()
        outage_id = await add_record(site, 100, 200)

    assert await list_rules(site, outage_id) == ["election", "no-leader", "server-down"]


async def test_alert_belongs_to_each_outage_that_it_spans_also_over_several_steps(site, monkeypatch):
    monkeypatch.setattr(alert_links, "RECORDS_PER_STEP", 2)
    alert = await site.platform.alerts.incident(await add_alert(site, "no-leader", 100, 1000))
    ids = [await add_record(site, start, start + 50) for start in range(100, 700, 100)]
    of_other_path = await add_record(site, 100, 150, cluster="b")

    assert [await list_rules(site, each) for each in (*ids, of_other_path)] == [["no-leader"]] * 7
    assert (await site.platform.outages.find_first_of_alerts([alert]))[alert.id].id == ids[0]
    assert (await site.platform.outages.find_of_incident(alert)).id == ids[-1]
    assert (await site.platform.outages.find_of_incident(replace(alert, cluster="b"))).id == of_other_path


async def test_dating_loses_no_alert_but_a_much_earlier_end_does(site):
    outage_id = await add_record(site, 100, 400)
    await add_alert(site, "suspended", 100, 102)
    await add_alert(site, "no-leader", 395, 400)
    await add_alert(site, "server-down", 80, 95)
    assert await list_rules(site, outage_id) == ["no-leader", "suspended"]

    await change_record(site, outage_id, started_at=at(105), ended_at=at(385))
    assert await list_rules(site, outage_id) == ["no-leader", "suspended"]

    await change_record(site, outage_id, started_at=at(90), ended_at=at(200))
    assert await list_rules(site, outage_id) == ["server-down", "suspended"]


async def test_alert_that_opens_during_an_outage_joins_it_without_a_change_of_the_record(site):
    await report_rule(site, "c", "sync-timeout")
    await report_rule(site, "c", "server-down")

    assert await list_rules(site, 1) == ["server-down", "sync-timeout"]


@pytest.mark.parametrize("deletion", [outages.prune, incidents.prune_incidents])
async def test_links_are_deleted_with_either_side(site, deletion):
    await block_writes_briefly(site, "c")
    assert await site.platform.store.read(fetch, select(schema.outage_alerts))

    await prune(site.platform.store, now_ms() + 1, deletion)

    assert await site.platform.store.read(fetch, select(schema.outage_alerts)) == []
