"""Whoever asks again gets current results, and whoever only looks costs the server nothing."""

from __future__ import annotations

import asyncio
import json
import re
from html import unescape
from pathlib import Path
from urllib.parse import urlencode

import pytest

from tests.support.deadlines import patience_s
from tests.support.servers.trees import Tree, wide
from tests.support.website.people import Door
from tests.support.website.share_links import share
from tests.support.website.site import Site, message_with
from tests.support.website.team_views import share_team_view
from tests.support.website.watching import looking_at
from zkdash.common.clock import format_iso_time, now_ms
from zkdash.features.znodes import crawls

pytestmark = pytest.mark.gate

SEARCH = "/search?name=zq"
URLS = (f"/api/v1{SEARCH}", "/api/v1/compare?left=prod:/a&right=prod:/b", "/api/v1/clusters/prod/usage?path=/b")
DONE = 'data-phase="done"'
ZNODE_COUNT = 120
MAX_IDLE_PACKETS = 5
"""Pings and heartbeats go on without a crawl."""


async def test_api_reads_again_when_its_results_are_old(
    tmp_path: Path, tree: Tree, monkeypatch: pytest.MonkeyPatch
) -> None:
    tree.make("/a")
    tree.make("/b")
    async with looking_at(tmp_path, tree) as site, await site.listen(SEARCH) as viewer:
        await message_with(viewer, 'data-phase="done"')
        monkeypatch.setattr(crawls, "MAX_RESULT_AGE_MS", 3_600_000)
        before = [await site.text(url) for url in URLS]
        tree.make("/b/zq-new")
        assert [await site.text(url) for url in URLS] == before

        monkeypatch.setattr(crawls, "MAX_RESULT_AGE_MS", -1)
        assert [url for url in URLS if "zq-new" not in await site.text(url)] == []
        assert "/b/zq-new" not in await site.text(SEARCH), "an open page keeps its results"


@pytest.mark.parametrize("url", [SEARCH, "/compare?left=prod:/a&right=prod:/b"])
async def test_export_has_the_results_on_the_page(
    tmp_path: Path, tree: Tree, monkeypatch: pytest.MonkeyPatch, url: str
) -> None:
    async def download(link: str) -> tuple[str, set[str]]:
        async with site.client.get(link) as response:
            return response.content_disposition.filename, set(re.findall(r"zq-\w+", await response.text()))

    tree.make("/a")
    tree.make("/b/zq-old")
    async with looking_at(tmp_path, tree) as site, await site.listen(url) as viewer:
        await message_with(viewer, DONE)
        link = unescape(re.search('href="([^"]+)" download', await site.text(url))[1])
        monkeypatch.setattr(crawls, "MAX_RESULT_AGE_MS", -1)
        tree.make("/b/zq-new")

        stem = url[1 : url.index("?")]
        assert await download(link) == (f"{stem}.ndjson", {"zq-old"})
        link_to_expired_results = re.sub(r"as_of=\d+", "as_of=1", link)
        assert await download(link_to_expired_results) == (f"{stem}-run-again.ndjson", {"zq-new", "zq-old"})


async def count_received_packets(site: Site, tree: Tree) -> int:
    """Return how many packets the server has received in zkdash's session."""
    session_id = site.platform.clusters.all["prod"].status.session_id
    connections = await asyncio.to_thread(tree.server.send_four_letter_word, "cons", patience_s())
    return int(re.search(rf"recved=(\d+),sent=\d+,sid={session_id:#x},", connections)[1])


def find_read_time(html: str) -> str:
    return re.search('As of <time datetime="([^"]+)"', html)[1]


async def submit(site: Site, url: str) -> str:
    """Submit the form of a page with the values in its URL. Returns the URL that the browser ends up at."""
    path = url.partition("?")[0]
    form = re.search(f'<form[^>]* action="{path}".*?</form>', await site.text(url), re.DOTALL)[0]
    hidden_fields = re.findall('<input type="hidden" name="(.+?)" value="(.*?)"', form)
    async with site.client.get(f"{url}&{urlencode(hidden_fields)}", allow_redirects=False) as response:
        assert response.status == 303
        return response.headers["Location"]


@pytest.mark.parametrize(
    ("url", "other_view"),
    [
        ("/search?name=-", "page=2"),
        ("/compare?left_in=prod&left=/empty&right_in=prod&right=/", "page=2"),
        ("/clusters/prod/usage?", "by=znodes"),
    ],
    ids=["search", "compare", "sizes"],
)
async def test_only_submitting_reads_the_cluster_again(tmp_path: Path, tree: Tree, url: str, other_view: str) -> None:
    wide(tree, ZNODE_COUNT)
    tree.make("/empty")
    tree.make("/a-old", b"x")
    async with looking_at(tmp_path, tree) as site, await site.listen(url) as viewer:
        first = await message_with(viewer, DONE)
        team_view = await share_team_view(site.client, "prod", paths="/")
        snapshot = await share(site, url.rstrip("?"), "fixed")
        tree.client.delete(f"{tree.root}/a-old")
        tree.make("/a-new", b"x")
        changed_at = format_iso_time(now_ms())

        before = await count_received_packets(site, tree)
        assert "As of <time" in await site.text(snapshot)
        await site.text(f"{team_view}{url}&run=again", 404)
        site.platform.access.person = Door.person
        for address in (url, f"{url}&{other_view}"):
            assert find_read_time(await site.text(address)) == find_read_time(first)
            async with await site.listen(address) as other_viewer:
                assert "a-new" not in await message_with(other_viewer, DONE)
        assert await count_received_packets(site, tree) - before <= MAX_IDLE_PACKETS

        assert await submit(site, url) == url.rstrip("?")
        await message_with(viewer, "a-new")
        async with await site.listen(url) as other_viewer:
            second = await message_with(other_viewer, DONE)
        assert "a-old" not in second
        assert find_read_time(first) < changed_at <= find_read_time(second)
        assert await count_received_packets(site, tree) - before > MAX_IDLE_PACKETS * 2


async def test_snapshot_does_not_repeat_the_result_of_an_earlier_one(
    tmp_path: Path, tree: Tree, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with looking_at(tmp_path, tree) as site:
        await share(site, SEARCH, "fixed")
        tree.make("/zq-new")
        outdated_at = iter([now_ms() + crawls.MAX_RESULT_AGE_MS + 1])
        monkeypatch.setattr(crawls, "now_ms", lambda: next(outdated_at, now_ms()))
        site.platform.access.person = Door.person
        assert "/zq-new" in await site.text(await share(site, SEARCH, "fixed"))


async def test_api_says_when_it_began_to_read(tmp_path: Path, tree: Tree) -> None:
    tree.make("/a")
    tree.make("/b")
    async with looking_at(tmp_path, tree) as site:
        for url in URLS:
            before = now_ms()
            result = json.loads(await site.text(url))
            assert before <= (result if "usage" in url else result["end"])["as_of"] <= now_ms()
