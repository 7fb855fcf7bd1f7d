"""solr keeps what it has shared with a neighbour that is removed, and its readers learn nothing new about that one."""

from __future__ import annotations

import json
import re
from dataclasses import replace

import orjson
import pytest

from tests.support.fakes.webhook import receiver
from tests.support.services.alerting import route
from tests.support.until import until
from tests.support.website.people import Door, person
from tests.support.website.site import config_of, running_site
from tests.support.website.trouble import report_rule
from zkdash.access.permissions import Role
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause
from zkdash.config.web import SharingConfig, StatusConfig
from zkdash.features.notes import queries as note_queries
from zkdash.features.sessions import queries as loss_queries
from zkdash.features.sessions.losses import LostSession
from zkdash.store.outages import OutageFilter

pytestmark = pytest.mark.usefixtures("sqlite_without_thread")

CLIENT = "10.9.9.9"
SECRETS = f"zq|{CLIENT}"


@pytest.fixture(params=["zqkafka", "solr"])
async def site(request, tmp_path, store_url):
    """An alert and an expired session are stored for one of the two paths. Then zqkafka is removed."""
    async with receiver() as there:
        routes = tuple(
            route(there, f"{name}-team", group_wait_s=0.0, on=frozenset({"*"}), clusters=(name,))
            for name in ("zqkafka", "solr")
        )
        async with running_site(tmp_path, "zqkafka", "solr", routes=routes, store_url=store_url) as running:
            platform = running.platform
            platform.clusters.paths = ["zqkafka", "solr"]
            await running.settled()
            await report_rule(running, request.param, "sync-timeout")
            await until(lambda: platform.alerts.delivery_stats.count_deliveries()["sent"] == 2, what="both routes")
            await running.client.post("/api/v1/incidents/1/acknowledge", json={"by": "kim", "note": "zq is on it"})
            legacy_note = {"incident_id": 1, "at": now_ms(), "by": "kim", "text": "zq will be late"}
            await platform.store.write(note_queries.add_public, legacy_note)
            await lose_session(running, request.param)
            await report_rule(running, request.param, "sync-timeout", Cause.RESOLVED)

            running.remove("zqkafka")
            platform.config = replace(platform.config, sharing=SharingConfig(statuses=(StatusConfig("s", ("solr",)),)))
            platform.access = Door(platform.access)
            await running.settled()
            yield running


async def lose_session(site, cluster):
    at = now_ms()
    sessions = orjson.dumps([LostSession("0x1", CLIENT, "zk1:2181", 9000, None, at, at, at, 1, ())]).decode()
    row = {"cluster": cluster, "first": at, "last": at, "number": 1, "kind": "client", "subject": CLIENT}
    row |= {"sentence": f"{CLIENT} froze", "evidence": "[]", "sessions": sessions, "announced": "client"}
    await site.platform.store.write(loss_queries.save_loss, 0, row)


async def read(site, clusters, url):
    site.platform.access.person = person(Role.VIEWER, clusters)
    return await site.text(url)


async def find_report(site):
    (outage,) = await site.platform.outages.find(OutageFilter(["solr"]), 2)
    return f"/timeline/outages/{outage.id}"


@pytest.mark.parametrize("clusters", [("*",), ("solr", "zqkafka")])
async def test_reader_of_both_loses_nothing(site, clusters):
    (alert,) = json.loads(await read(site, clusters, "/api/v1/incidents?cluster=solr"))["incidents"]
    assert (sorted(alert["clusters"]), alert["acknowledged_note"]) == (["solr", "zqkafka"], "zq is on it")

    report = await read(site, clusters, await find_report(site))
    assert all(text in report for text in ("solr-team", "zqkafka-team", "First notification"))
    for url in ("/clusters/solr/losses", f"/go?q={CLIENT}"):
        assert f"/clusters/solr/clients/{CLIENT}" in await read(site, clusters, url)


@pytest.mark.gate
async def test_reader_of_solr_keeps_the_alert_but_sees_nothing_of_the_neighbour(site):
    (alert,) = json.loads(await read(site, ("solr",), "/api/v1/incidents"))["incidents"]
    assert alert["clusters"] == ["solr"]
    report = await find_report(site)
    assert "solr-team" in await read(site, ("solr",), report)

    pages = ["/alerts/history", "/alerts/incidents/1", report, f"{report}/story.md", "/notes", "/clusters/solr/losses"]
    pages += ["/status/s", "/status/s/feed.atom", "/api/v1/incidents/1", "/api/v1/deliveries", "/clusters/solr"]
    for url in pages:
        assert not re.search(SECRETS, await read(site, ("solr",), url)), url


async def test_note_is_not_inherited_by_an_alert_that_begins_after_the_removal(tmp_path):
    async with running_site(tmp_path, "zqkafka", "solr") as site:
        site.platform.clusters.paths = ["zqkafka", "solr"]
        await site.settled()
        await report_rule(site, "solr", "no-leader")
        await site.platform.alerts.actions.acknowledge(1, "kim", "zq is on it")
        site.remove("zqkafka")
        await site.settled()
        await report_rule(site, "solr", "sync-timeout")

        site.platform.access = Door(site.platform.access)
        alerts = json.loads(await read(site, ("solr",), "/api/v1/incidents"))["incidents"]
        assert [(alert["acknowledged_by"], alert["acknowledged_note"] or "") for alert in alerts] == [("kim", "")] * 2
        assert "zq is on it" in await read(site, ("*",), "/api/v1/incidents/1")


async def test_note_on_a_shared_alert_is_not_copied_to_one_of_solr_alone(tmp_path):
    async with running_site(tmp_path, "zqkafka", "solr") as site:
        site.platform.clusters.paths = ["zqkafka", "solr"]
        await report_rule(site, "zqkafka", "no-leader")
        site["solr"].drop()
        site["solr"].time_out()
        await site.settled()
        shared, *own = sorted(await site.platform.alerts.incidents(), key=lambda alert: alert.id)
        await site.platform.alerts.actions.acknowledge(shared.id, "kim", "zq is on it")

        site.platform.access = Door(site.platform.access)
        alerts = json.loads(await read(site, ("solr",), "/api/v1/incidents"))["incidents"]
        assert own
        assert {(alert["acknowledged_by"], alert["acknowledged_note"] or "") for alert in alerts} == {("kim", "")}


async def test_reader_of_solr_sees_all_that_happens_afterwards(site):
    await lose_session(site, "solr")
    assert len(json.loads(await read(site, ("solr",), "/api/v1/clusters/solr/losses"))["losses"]) == 1


async def test_session_of_the_removed_path_is_not_taken_for_a_client_of_its_time(site):
    (outage,) = await site.platform.outages.find(OutageFilter(["solr"]), 2)
    count = site.platform.history.count_own_sessions
    assert count("solr", outage.started_at) == count("solr", now_ms()) + 1


async def test_path_that_is_added_later_has_no_past(site):
    site.platform.clusters.paths = ["new", "solr"]
    site.add(config_of("new"))
    assert json.loads(await read(site, ("*",), "/api/v1/incidents?cluster=new"))["incidents"] == []
    assert json.loads(await read(site, ("*",), "/api/v1/clusters/new/losses"))["losses"] == []
