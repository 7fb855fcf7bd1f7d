"""Operators retire applications and forget problems, on pages and in the API. Others only see the result."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator
from html import unescape
from pathlib import Path
from typing import Any

import pytest

from tests.support.fakes.broken_store import away
from tests.support.servers.replay import sessions
from tests.support.servers.trees import Tree
from tests.support.website.api import SCHEMAS, check, fits_document
from tests.support.website.people import Door, grant, may
from tests.support.website.share_links import share
from tests.support.website.signed import OURS
from tests.support.website.site import Site
from tests.support.website.team_views import share_team_view
from tests.support.website.watching import looking_at
from zkdash.access.permissions import Role
from zkdash.apps.service import ApplicationService

API = "/api/v1/clusters/prod/apps/kafka"
LIST = "/clusters/prod/apps"


@pytest.fixture
async def site(tmp_path: Path, tree: Tree) -> AsyncIterator[Site]:
    """Its Kafka has a missing broker and an offline topic, and its visitor is the operator ada."""
    with sessions(tree.server.address) as clients:
        clients.replay("kafka-broker-down", tree.root)
        async with looking_at(tmp_path, tree) as site:
            site.platform.access.person = may(grant(Role.ADMIN))
            await read(site)
            yield site


async def read(site: Site) -> None:
    await ApplicationService.refresh_if_older(site.platform.apps, "prod")


async def post(site: Site, url: str, status: int = 200, **body: object) -> Any:
    async with site.client.post(url, json=body, headers=OURS) as response:
        assert response.status == status, await response.text()
        return await response.json(content_type=None)


async def find_problem(site: Site, subject: str) -> str:
    return next(one["id"] for one in (await fits_document(site, API))["problems"] if one["subject"] == subject)


@pytest.mark.main_way
async def test_api_forgets_and_retires_reversibly_with_audit_entries(site: Site) -> None:
    topic = await find_problem(site, "single")
    forgotten = await post(site, f"{API}/forget", problem=topic)
    check(SCHEMAS["Application"], forgotten)
    assert [(one["problem"]["subject"], one["dismissal"]["by"]) for one in forgotten["forgotten"]] == [
        ("single", "ada")
    ]
    assert "broker 2" in [problem["subject"] for problem in forgotten["problems"]]

    retired = await post(site, f"{API}/retire?path=/kafka")
    assert (retired["status"], retired["problems"]) == ("retired", [])
    assert (await fits_document(site, "/api/v1/clusters/prod"))["status"]["level"] == "ok"

    await post(site, f"{API}/unretire")
    assert (await post(site, f"{API}/unforget", problem=topic))["forgotten"] == []
    entries = (await fits_document(site, "/api/v1/audit"))["entries"]
    assert [entry["action"] for entry in entries] == ["app-unforget", "app-unretire", "app-retire", "app-forget"]
    assert "Topic single" in entries[0]["what"]

    site.platform.access.person = may(grant(Role.ADMIN), grant(None, "/kafka/brokers"))
    assert "single" not in await site.text("/audit")


async def test_buttons_do_the_same(site: Site) -> None:
    for action, result in (("forget", "Forgotten"), ("retire", "Retired"), ("unretire", "Forgotten"), ("unforget", "")):
        form = re.search(rf'action="([^"]*/{action}\?[^"]*)"(.*?)</form>', await site.text(f"{LIST}/kafka"), re.DOTALL)
        fields = dict(re.findall(r'name="(\w+)" value="(\w+)"', form[2]))
        async with site.client.post(unescape(form[1]), data=fields, headers=OURS) as response:
            assert response.status == 200
        assert re.findall("Forgotten(?=<)|Retired(?=<)", await site.text(f"{LIST}/kafka")) == [result] * bool(result)


async def test_retire_asks_first_while_the_application_is_monitored(site: Site) -> None:
    for path in (LIST, f"{LIST}/kafka"):
        page = await site.text(path)
        (question,) = re.findall(r'popovertarget="([^"]+)">Retire…', page)
        assert page.count("/retire?") == 1
        assert "/retire?" in page.partition(f'id="{question}" popover')[2].partition("</form>")[0]


async def test_wrong_requests_change_nothing(site: Site) -> None:
    await post(site, f"{API}/forget", 400)
    await post(site, f"{API}/forget", 400, problem=["a"])
    await post(site, f"{API}/retire", 400, problem="a")
    await post(site, f"{API}/retire?path=/other", 404)
    await post(site, f"{API}/forget", 409, problem="a")
    await post(site, f"{API}/unforget", 409, problem=await find_problem(site, "single"))
    await post(site, f"{API}/unretire", 409)
    with away(site.platform.store):
        await post(site, f"{API}/retire", 503)

    for grants, status in (
        ([grant(Role.VIEWER)], 403),
        ([grant(Role.OPERATOR, "/kafka")], 403),
        ([grant(Role.OPERATOR), grant(None, "/kafka/config")], 404),
    ):
        site.platform.access.person = may(*grants)
        await post(site, f"{API}/retire", status)
    assert site.platform.apps.latest("prod").statuses[0].phase == "problem"


@pytest.mark.parametrize("kind", ["live", "fixed", "team"])
async def test_readers_of_links_see_the_status_but_no_buttons_and_no_names(site: Site, kind: str) -> None:
    site.platform.access.person = Door.person
    await post(site, f"{API}/retire", by="ada")
    assert "by ada" in await site.text(LIST)
    if kind == "team":
        link = await share_team_view(site.client, "prod", paths="/kafka") + LIST
        site.platform.access.person = None
    else:
        link = await share(site, LIST, kind)

    page = (await site.text(link)).partition('id="applications"')[2]
    assert "Retired" in page
    assert "by ada" not in page
    assert "Monitor again" not in page


async def test_checks_say_when_an_application_is_only_partly_read(site: Site, tree: Tree) -> None:
    async def find_outcome() -> str:
        checks = (await fits_document(site, "/api/v1/clusters/prod/checks"))["checks"]
        return next(one["outcome"] for one in checks if one["check"] == "applications")

    assert await find_outcome() == "finding"
    tree.client.set(f"{tree.root}/kafka/brokers/topics/single", b"garbage")
    await read(site)
    assert await find_outcome() == "not checked"
    assert not (await fits_document(site, API))["complete"]
