"""A snapshot keeps the styles with which it was made."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator

import pytest

from tests.support.builders.released_snapshots import list_released_snapshots
from tests.support.website.share_links import share
from tests.support.website.signed import OURS, quick_hash
from tests.support.website.site import READS, Site, running_site
from zkdash.access import sharing
from zkdash.features.sharing import entrance
from zkdash.features.sharing.service import SHARING
from zkdash.features.sharing.snapshot_styles import (
    MARK,
    SHARED_STYLESHEETS,
    drop_unused_rules,
    find_release,
    read_styles,
)
from zkdash.web.core.assets import Asset, get_assets


@pytest.fixture(scope="module")
async def running(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    async with running_site(tmp_path_factory.mktemp("site"), "prod") as one:
        yield one


@pytest.fixture
def site(running: Site, monkeypatch: pytest.MonkeyPatch) -> Site:
    """A site that has links of other tests, and checks passwords and tokens without delays."""
    monkeypatch.setattr(entrance, "MIN_REJECTION_TIME_S", 0.0)
    monkeypatch.setattr(sharing, "hash_password", quick_hash)
    return running


async def find_stored(site: Site, link: str) -> sharing.ShareLink:
    return await site.find(SHARING).links.by_token(link.removeprefix("/s/"))


@READS
async def test_snapshot_is_not_affected_by_a_redesign(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    link = await share(site, "/clusters/prod", "fixed")
    before = await site.text(f"{link}/snapshot.css")
    assert ".verdict" in before

    for name in SHARED_STYLESHEETS:
        monkeypatch.setitem(get_assets().files, name, Asset(b"* { color: pink; }", "text/css"))

    assert re.findall(r'"stylesheet" href="([^"]+)"', await site.text(link)) == [f"{link}/snapshot.css"]
    assert await site.text(f"{link}/snapshot.css") == before


@READS
async def test_styles_add_little_to_the_store(site: Site) -> None:
    link = await share(site, "/clusters/prod", "fixed")

    stored = await find_stored(site, link)

    assert stored.content.index("-->") < 12_000


@READS
async def test_styles_need_the_password(site: Site) -> None:
    link = await share(site, "/", "fixed", password="sesame")
    await site.text(f"{link}/snapshot.css", 410)

    await site.client.post(link, data={"password": "sesame"}, headers=OURS)

    await site.text(f"{link}/snapshot.css")


@READS
async def test_styles_end_with_the_link(site: Site) -> None:
    link = await share(site, "/", "fixed")
    stored = await find_stored(site, link)

    await site.client.post(f"/shares/{stored.id}/revoke", headers=OURS)

    await site.text(f"{link}/snapshot.css", 410)


@pytest.mark.gate
def test_version_of_an_old_overview_is_recognized() -> None:
    unmarked = [snapshot for snapshot in list_released_snapshots() if not MARK.match(snapshot.content)]
    overviews = [snapshot for snapshot in unmarked if snapshot.address == "/"]
    assert {snapshot.version for snapshot in overviews} == {"0.1.0", "1.0.0", "1.1.0", "1.2.0"}
    assert [find_release(snapshot.content) for snapshot in overviews] == [snapshot.version for snapshot in overviews]


def test_marked_snapshot_without_styles_gets_those_of_its_time() -> None:
    assert ".report__summary" in read_styles('<!--snapshot 2--><div class="report"></div>')


@pytest.mark.parametrize(
    ("selector", "is_kept"),
    [
        ("p", True),
        (".used", True),
        (".other", False),
        (".used .other", False),
        (".other, .used", True),
        (".used:not(:has(.other))", True),
        (":is(.other, .used)", True),
        (".other:is(p, div)", False),
        ('a[href$=".md"]', True),
    ],
)
def test_only_rules_that_cannot_apply_are_dropped(selector: str, is_kept: bool) -> None:
    css = f"@layer base {{ @media (width < 1.5rem) {{ {selector} {{ color: red; }} }} }}"
    assert ("red" in drop_unused_rules(css, {"used"})) == is_kept
