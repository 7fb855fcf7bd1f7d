"""Filters with = or * were words up to version 1.3, and are selectors since. Links and bookmarks keep their meaning."""

from __future__ import annotations

import re
from urllib.parse import urlencode

import pytest

from tests.support.website.reloading import reloading_site, section
from tests.support.website.site import READS
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause, EventKind, Observation, Severity
from zkdash.store.schema import shares

pytestmark = pytest.mark.gate

FLEET = (
    section("a", "zk1") + "label = Orders dc=fra\n",
    section("b", "zk2", tags="env=prod") + "label = Ledger dc!=ams\n",
    section("c", "zk3") + "label = Copy of env=prod *\n",
)


@pytest.fixture(scope="module")
async def dash(tmp_path_factory):
    async with reloading_site(tmp_path_factory.mktemp("site")) as running:
        await running.reload(*FLEET)
        yield running


async def list_shown(dash, url):
    html = await dash.site.text(url, headers={"X-Forwarded-User": "ada"})
    rows = re.findall(r'(<[^<>]*id="cluster-(\w)"[^<>]*>)', html)
    return "".join(sorted(name for tag, name in rows if " hidden" not in tag))


@READS
@pytest.mark.parametrize(
    ("text", "link_of_1_3", "link_of_1_4", "today"),
    [
        ("dc=fra", "a", "", "a"),
        ("dc=fra orders", "a", "", "a"),
        ("dc!=ams", "b", "abc", "b"),
        ("env=prod", "c", "b", "b"),
        ("*", "c", "abc", "c"),
        ("a*", "", "a", "a"),
        ("cluster in (*old*, a)", "a", "a", "a"),  # as a rename has written it
    ],
)
async def test_filter_shows_what_it_did(dash, text, link_of_1_3, link_of_1_4, today):
    url = f"/?{urlencode({'q': text})}"
    assert await list_shown(dash, url) == await list_shown(dash, await dash.share(url)) == today

    for edition, expected in ((2, link_of_1_3), (3, link_of_1_4)):
        link = await dash.share("/")
        async with dash.platform.store.begin() as connection:
            await connection.execute(shares.update().values(address=url, edition=edition))
        assert await list_shown(dash, link) == expected


async def test_later_tag_does_not_change_a_link_to_words(tmp_path):
    async with reloading_site(tmp_path) as dash:
        await dash.reload(*FLEET)
        link = await dash.share("/?q=dc%3Dfra")
        await dash.reload(*FLEET, section("d", "zk4", tags="dc=fra"))
        assert await list_shown(dash, link) == await list_shown(dash, '/?q="dc=fra"') == "a"
        assert await list_shown(dash, "/?q=dc%3Dfra") == "d"


async def test_bookmark_finds_an_alert_by_a_path_with_an_equals_sign(tmp_path):
    async with reloading_site(tmp_path) as dash:
        await dash.reload(*FLEET)
        alert = {"rule": "znode", "subject": "jobs /jobs/id=7", "severity": Severity.CRITICAL}
        dash.platform.events.record(Observation("a", now_ms(), EventKind.RULE, Cause.FIRING, **alert))
        await dash.settled()

        found, missed = await dash.read("/alerts?q=id=7"), await dash.read("/alerts?q=id=8")
        assert ("/jobs/id=7" in found, "Check the selector" in found) == (True, False)
        assert ("/jobs/id=7" in missed, "Check the selector" in missed) == (False, True)


async def test_alerts_page_reads_a_selector_that_its_link_would_follow(tmp_path):
    async with reloading_site(tmp_path) as dash:
        await dash.reload(*FLEET)
        alert = {"rule": "znode", "subject": "jobs /jobs/id!=7", "severity": Severity.CRITICAL}
        dash.platform.events.record(Observation("a", now_ms(), EventKind.RULE, Cause.FIRING, **alert))
        await dash.settled()

        assert "no cluster has the tag id" in await dash.read("/alerts?q=id!=7")
