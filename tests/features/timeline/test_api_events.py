"""Events, incidents and deliveries as JSON: filters, pages and strict parameters."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.fakes.broken_store import lose_tables
from tests.support.website.api import SCHEMAS, check
from tests.support.website.site import READS, Site, running_site


@pytest.fixture(scope="module")
async def site(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    async with running_site(tmp_path_factory.mktemp("site"), "a", "b") as running:
        running["a"].drop()
        running["a"].time_out()
        await running.recorded(6)
        yield running


@pytest.fixture
async def own_site(tmp_path: Path) -> AsyncIterator[Site]:
    """A site for a test that changes something."""
    async with running_site(tmp_path, "a", "b") as running:
        running["a"].drop()
        running["a"].time_out()
        await running.recorded(6)
        yield running


async def get(site: Site, path: str, status: int = 200) -> Any:
    async with site.client.get(f"/api/v1{path}") as answer:
        assert answer.status == status, await answer.text()
        assert answer.content_type == ("application/json" if status == 200 else "application/problem+json")
        return await answer.json(content_type=None)


async def ids(site: Site, query: str) -> list[int]:
    return [event["id"] for event in (await get(site, f"/events{query}"))["events"]]


@pytest.mark.main_way
@READS
async def test_events_are_listed_newest_first(site: Site) -> None:
    assert await ids(site, "") == [6, 5, 4, 3, 2, 1]


@READS
async def test_events_are_filtered_by_the_url(site: Site) -> None:
    for query, expected in [
        ("?limit=2", [6, 5]),
        ("?before=3", [2, 1]),
        ("?before=5&limit=1", [4]),
        ("?after=3", [4, 5, 6]),
        ("?after=2&before=5", [3, 4]),
        ("?cluster=b", [4, 2]),
        ("?cluster=a&cluster=b&limit=1", [6]),
        ("?cluster=a,b&limit=1", [6]),
        ("?cluster=nope", []),
        ("?state=SUSPENDED", [5]),
        ("?state=SUSPENDED,LOST&cluster=a", [6, 5, 1]),
    ]:
        assert await ids(site, query) == expected


@READS
async def test_event_has_all_details(site: Site) -> None:
    event = await get(site, "/events/6")
    assert event.pop("at").endswith("Z")
    assert event.pop("lasted") >= 0
    assert event == {
        "id": 6,
        "cluster": "a",
        "kind": "state",
        "from": "SUSPENDED",
        "to": "LOST",
        "cause": "session-timeout",
        "reason": "connection reset by peer",
        "session_id": "0x1",
        "server": "zk1.example:2181",
        "about": None,
        "rule": None,
        "subject": None,
        "severity": None,
    }


@READS
async def test_first_event_of_a_cluster_has_no_previous_state(site: Site) -> None:
    event = await get(site, "/events/1")
    assert (event["from"], event["to"], event["cause"], event["lasted"]) == (None, "LOST", "starting", None)


async def test_a_lost_cluster_has_an_open_incident(own_site: Site) -> None:
    (incident,) = (await get(own_site, "/incidents?open=1"))["incidents"]
    assert (incident["cluster"], incident["open"], incident["opened_event_id"]) == ("a", True, 6)
    own_site["a"].connect()
    await own_site.recorded(7)
    assert (await get(own_site, "/incidents?open=1"))["incidents"] == []
    (incident,) = (await get(own_site, "/incidents"))["incidents"]
    assert (incident["open"], incident["resolved_event_id"]) == (False, 7)


@READS
async def test_invalid_parameter_is_named_with_allowed_values(site: Site) -> None:
    for path, says in [
        ("/events?limit=0", "The parameter limit can't be “0”. Allowed: whole numbers from 1 to 1000."),
        ("/events?limit=1001", "The parameter limit can't be “1001”. Allowed: whole numbers from 1 to 1000."),
        ("/events?limit=", "The parameter limit can't be “”"),
        ("/events?limit=1e3", "The parameter limit can't be “1e3”"),
        ("/events?limit=%D9%A1", "The parameter limit can't be “١”"),
        ("/events?after=-1", "The parameter after can't be “-1”. Allowed: whole numbers from 0."),
        ("/events?before=99999999999999999999", "The parameter before can't be “99999999999999999999”"),
        ("/events?state=UP", "The parameter state can't be “UP”. Allowed: CONNECTED, SUSPENDED, LOST."),
        ("/events?limit=1&limit=2", "limit is given 2 times, but is allowed only once."),
        ("/events?sort=id", "Unknown parameter “sort”. Allowed: cluster, state, after, before, limit."),
        ("/alert-routes?x=1", "Unknown parameter “x”. This endpoint takes no parameters."),
        ("/incidents?open=yes", "The parameter open can't be “yes”. Allowed: 0 and 1."),
        ("/deliveries?incident=x", "The parameter incident can't be “x”"),
        ("/events?cluster=%FF", "A parameter isn't valid UTF-8."),
    ]:
        problem = await get(site, path, 400)
        assert says in problem["detail"]
        assert problem["status"] == 400


@READS
async def test_missing_resources_are_problem_json(site: Site) -> None:
    for path in ["/events/999", "/events/x", "/events/99999999999999999999", "/clusters/c", "/nope"]:
        assert (await get(site, path, 404))["status"] == 404


@READS
async def test_clusters_are_listed_in_the_order_of_the_configuration(site: Site) -> None:
    clusters = (await get(site, "/clusters"))["clusters"]
    assert [(one["name"], one["state"], one["health"]) for one in clusters] == [
        ("a", "LOST", "lost"),
        ("b", "CONNECTED", "ok"),
    ]
    alone = await get(site, "/clusters/a")
    assert {key: alone[key] for key in clusters[0]} == clusters[0]
    assert (alone["path"], alone["servers"]) == ("/", ["zk1.example:2181"])


async def test_unreadable_log_returns_503_with_reason_but_clusters_are_shown(own_site: Site) -> None:
    await lose_tables(own_site.platform.store)
    for path in ("/events", "/events/1", "/incidents", "/deliveries"):
        problem = await get(own_site, path, 503)
        check(SCHEMAS["Problem"], problem)
        assert "no such table" in problem["detail"], path
    assert len((await get(own_site, "/clusters"))["clusters"]) == 2
