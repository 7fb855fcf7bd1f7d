"""Snapshots of released versions still open, without what their filter had hidden."""

from __future__ import annotations

import json
import lzma
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from sqlalchemy import update

from tests.support.fakes.webhook import receiver
from tests.support.services.alerting import route
from tests.support.website.html import Page
from tests.support.website.share_links import share
from tests.support.website.site import READS, Site, running_site
from zkdash.store.schema import shares

pytestmark = [pytest.mark.gate, READS]
SNAPSHOTS = json.loads(lzma.decompress((Path(__file__).parents[2] / "data/shared_snapshots.json.xz").read_bytes()))
"""The columns that each version has stored, by the size of the fleet (7 or 17 clusters) and the URL.

All clusters but acme-eu and acme-us have "zqout" in their names. acme-eu and three of the others were lost at once.
In the fleet "twins", acme-eu shares its servers and an incident with zqout-twin, whose route is zqout-pager.
"""
VERSIONS_WITH_FILTERS = ("1.0.0", "1.1.0", "1.2.0")


@pytest.fixture(scope="module")
async def site(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    async with receiver() as there:
        routes = (route(there, "ops", clusters=("acme-eu",)), route(there, "zqout-pager", clusters=("zqout-twin",)))
        async with running_site(tmp_path_factory.mktemp("site"), "acme-eu", routes=routes) as running:
            running.platform.clusters.paths = ["acme-eu", "zqout-twin"]
            yield running


async def open_snapshot(site: Site, **columns: str) -> str:
    link = await share(site, "/", "fixed")
    async with site.platform.store.begin() as connection:
        await connection.execute(update(shares).values(columns))
    return await site.text(link)


@pytest.mark.parametrize("size", ["small", "large"])
@pytest.mark.parametrize("version", SNAPSHOTS)
async def test_unfiltered_overview_is_unchanged(site: Site, version: str, size: str) -> None:
    columns = SNAPSHOTS[version][f"{size} /"]
    assert columns["content"] in await open_snapshot(site, **columns)


@pytest.mark.parametrize("size", ["small", "large"])
@pytest.mark.parametrize("version", VERSIONS_WITH_FILTERS)
async def test_filtered_overview_has_only_matching_clusters(site: Site, version: str, size: str) -> None:
    columns = SNAPSHOTS[version][f"{size} /?q=acme"]
    assert "zqout" in columns["content"]
    html = await open_snapshot(site, **columns)
    assert "zqout" not in html
    assert "acme-eu" in Page(html).text
    assert "cluster--lost" in html
    assert "acme-us" in html
    assert "17 clusters" not in Page(html).text
    assert "part__size" not in html


@pytest.mark.parametrize("version", VERSIONS_WITH_FILTERS)
async def test_events_of_matching_clusters_are_kept(site: Site, version: str) -> None:
    assert "<strong>acme-eu</strong>" in await open_snapshot(site, **SNAPSHOTS[version]["small /?q=acme"])


@pytest.mark.parametrize("version", VERSIONS_WITH_FILTERS)
async def test_group_is_kept_if_all_its_members_match(site: Site, version: str) -> None:
    columns = SNAPSHOTS[version]["large /?q=acme"] | {"address": "/?state=lost"}
    assert "3 clusters at once" in Page(await open_snapshot(site, **columns)).text


async def test_filtered_timeline_does_not_compare_with_other_clusters(site: Site) -> None:
    columns = SNAPSHOTS["1.2.0"]["small /timeline?q=acme&view=outages"]
    steps = '<ol class="explanation__steps">'
    content = columns["content"].replace(steps, f"<p>Within seconds, zqout-eu lost its connection too.</p>{steps}")
    assert "zqout" in content
    html = await open_snapshot(site, **columns | {"content": content})
    assert "zqout" not in html
    assert steps in html


async def test_filtered_clients_lose_the_warning_about_other_addresses(site: Site) -> None:
    content = '<p class="clients__alarm">10.6.6.6 uses 20 of the 20 connections</p>'
    html = await open_snapshot(site, address="/clusters/acme-eu/clients?find=10.0.", content=content)
    assert "10.6.6.6" not in html


@pytest.mark.parametrize(
    "content",
    [
        '<section class="banner" aria-label="History of samples"><p class="banner__text">db.internal</p></section>',
        '<p class="changes__note">Changes can\'t be stored: the PostgreSQL database z at db.internal:5432.</p>',
        "<p class=\"blank\"><strong>Can't compare.</strong> Changes can't be stored: db.internal:5432.</p>",
    ],
)
async def test_database_location_is_removed(site: Site, content: str) -> None:
    assert "db.internal" not in await open_snapshot(site, content=content)


@pytest.mark.parametrize(
    ("url", "removed", "kept"),
    [
        ("/?q=acme", "and 1 more", "Nobody is on it"),
        ("/?q=acme-eu", "zqout has not paid", "ada is on it"),
        ("/?q=nothing", "Latency", "No cluster matches"),
        ("/timeline?q=acme&view=outages", "zqout has not paid", "ada acknowledged"),
        ("/alerts?cluster=acme-eu", "No silences.", "ops was notified"),
        ("/alerts/history?cluster=acme-eu", "zqout-pager", "ops was notified"),
        ("/clusters/acme-eu", "zqout-pager", "ops was notified"),
        ("/search?name=apple", "127.0.0.1", "/open/apple"),
        ("/search?name=apple&cluster=acme-eu&cluster=zqout-twin", "127.0.0.1", "/open/apple"),
        ("/clusters/acme-eu/clients?find=9.9", "from 1 address", "filtered by address"),
        ("/clusters/acme-eu/znodes?filter=open", "in all", "1 that match"),
        ("/clusters/acme-eu/changes?path=/open/unchanged", "/zqout", "No changes"),
        ("/clusters/acme-eu/changes?path=/unrecorded", "/zqout", "To record it"),
        ("/clusters/acme-eu/holder?path=/open/member", "/zqout/member", "Session"),
    ],
)
async def test_side_notes_follow_the_filter(site: Site, url: str, removed: str, kept: str) -> None:
    columns = SNAPSHOTS["1.2.0"][f"twins {url}"]
    assert removed in Page(columns["content"]).text
    html = await open_snapshot(site, **columns)
    assert "zqout" not in html
    assert removed not in Page(html).text
    assert kept in Page(html).text


@pytest.mark.parametrize(
    "url", ["/", "/timeline?view=outages", "/alerts", "/clusters/acme-eu/clients", "/clusters/acme-eu/changes"]
)
async def test_unfiltered_page_is_unchanged(site: Site, url: str) -> None:
    columns = SNAPSHOTS["1.2.0"][f"twins {url}"]
    assert columns["content"] in await open_snapshot(site, **columns)


@pytest.mark.parametrize(
    ("page", "note"),
    [
        ("changes", '<p class="changes__note">{} has too many znodes.</p>'),
        ("restore", '<p class="blank">{} has too many znodes.</p>'),
        ("apps/locks", '<section aria-labelledby="unclear-title"><ul><li><a>{}</a>: not text</li></ul></section>'),
    ],
)
async def test_notes_about_other_znodes_are_removed(site: Site, page: str, note: str) -> None:
    content = note.format("/open/own") + note.format("/open-zqout")
    html = await open_snapshot(site, address=f"/clusters/acme-eu/{page}?path=/open", content=content)
    assert "/open/own" in html
    assert "zqout" not in html
