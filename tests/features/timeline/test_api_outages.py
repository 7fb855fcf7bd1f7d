"""The stored outages as JSON."""

import json

import pytest

from tests.support.fakes.access import FakeAccess, someone
from tests.support.website.site import READS, running_site
from tests.support.website.trouble import block_writes_briefly, disconnect_briefly, report_rule
from zkdash.access.permissions import Role
from zkdash.common.clock import now_ms


@pytest.fixture(scope="module")
async def site(tmp_path_factory):
    async with running_site(tmp_path_factory.mktemp("site"), "a", "b") as running:
        await block_writes_briefly(running, "a")
        await disconnect_briefly(running, "a")
        await report_rule(running, "b", "no-leader")
        yield running


async def list_ids(site, query=""):
    return [outage["id"] for outage in json.loads(await site.text(f"/api/v1/outages?{query}"))["outages"]]


@READS
async def test_outages_are_filtered_and_paged(site):
    assert await list_ids(site) == [3, 1]
    assert await list_ids(site, "cluster=a&kind=downtime,disconnect") == [2, 1]
    assert await list_ids(site, f"since={now_ms()}") == [3]
    assert await list_ids(site, "until=1") == []
    assert await list_ids(site, "limit=1") == [3]
    assert await list_ids(site, "limit=1&before=3") == [1]
    for query in ("kind=big", "since=2&until=1", "before=x", f"since={10**30}"):
        await site.text(f"/api/v1/outages?{query}", 400)


@READS
async def test_outage_names_its_alerts(site):
    outage = json.loads(await site.text("/api/v1/outages/1"))

    assert (outage["kind"], outage["impact"], outage["incident_ids"]) == ("downtime", "no-writes", [1])
    assert outage["started_at"] < outage["ended_at"]


@READS
async def test_outages_of_hidden_clusters_are_not_found(site, monkeypatch):
    monkeypatch.setattr(site.platform, "access", FakeAccess())
    site.platform.access.person = someone(Role.VIEWER, "a")

    assert await list_ids(site) == [1]
    assert await list_ids(site, "cluster=b") == []
    await site.text("/api/v1/outages/3", 404)
