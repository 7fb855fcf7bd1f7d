"""Pages, the API and exports leave a huge list out until somebody asks for it. Here, 30 children are huge."""

import json
import re
from contextlib import nullcontext
from html import unescape
from unittest.mock import AsyncMock
from urllib.parse import urlencode

import aiohttp
import pytest
import yaml

from tests.support.servers.timeouts import LONG_SESSION_S
from tests.support.servers.trees import wide
from tests.support.until import until
from tests.support.website.html import Page
from tests.support.website.signed import by_password, user
from tests.support.website.site import running_site
from tests.support.website.team_views import share_team_view
from tests.support.website.visitors import browser
from tests.support.website.watching import watched
from zkdash.common.clock import now_ms
from zkdash.common.events import State
from zkdash.features.recorder.changes import KnownZnode
from zkdash.features.recorder.subtree import record_differences
from zkdash.znodes.export import ExportOptions, export, refuse_huge_lists
from zkdash.znodes.huge_lists import HugeListFound
from zkdash.zookeeper import ClusterUnavailable
from zkdash.zookeeper.bulk_reads import BulkReads

pytestmark = [pytest.mark.gate, pytest.mark.zookeeper]
CHILD = "doc-000029"


@pytest.fixture
async def site(tmp_path, tree):
    wide(tree, 30)
    async with (
        running_site(tmp_path, access=by_password(tmp_path, user("root"))) as running,
        watched(running, "prod", tree, session_timeout_s=LONG_SESSION_S),
    ):
        running.platform.clusters.all["prod"].max_unasked_children = 29
        yield running


async def read(session, url):
    async with session.get(url, raise_for_status=True) as response:
        return await response.text()


def find_link(html, text):
    return unescape(re.search(rf'href="([^"]+)"[^>]*>{text}', html)[1])


async def test_tree_offers_the_list_with_its_cost_but_not_in_a_team_view(site):
    async with browser(site, "root") as root, browser(site) as stranger:
        view = await share_team_view(root, "prod", paths="/")
        for url in ("", "?tab=children&filter=doc", "?tree=more", "?complete=1&path=/doc", "/doc-000001"):
            assert CHILD not in await read(root, f"/clusters/prod/znodes{url}")
        assert "too many children to suggest" in await read(root, "/go?at=prod&q=/doc")
        assert "list=1" not in await read(stranger, f"{view}/clusters/prod/znodes")
        assert (await stranger.get(f"{view}/clusters/prod/znodes?list=1")).status == 404

        page = await read(root, "/clusters/prod/znodes")
        assert "of free heap" in page
        listed = await read(root, find_link(page, "List children"))

    assert listed.count(f">{CHILD}<") == 2, "in the tree and in the table"
    assert "As listed at" in listed


async def test_search_includes_the_list_on_request(site):
    async with browser(site, "root") as root:

        async def search():
            page = await read(root, "/search?name=doc")
            return page if 'data-phase="done"' in page else None

        page = await until(search)
        assert "Partly checked" in page
        assert "No matches in what was searched" in page
        assert CHILD not in page

        await read(root, "/search?name=doc&run=again")
        await read(root, find_link(await until(search), "Include them"))
        page = await until(search)

    assert "Partly checked" not in page
    assert "000029" in page


@pytest.mark.parametrize("url", ["search?name=doc", "clusters/prod/usage?path=/", "compare?left=prod:/&right=prod:/"])
async def test_crawl_in_the_api_is_incomplete_until_the_list_is_asked_for(site, url):
    async with browser(site, "root") as root:
        partial, whole = [await read(root, f"/api/v1/{url}{more}") for more in ("", "&run=whole")]
        assert (await root.get(f"/api/v1/{url}&run=all")).status == 400

    assert [json.loads(text.splitlines()[-1])["end"]["phase"] for text in (partial, whole)] == ["stopped", "done"]
    assert '"huge_lists":[{"path":"/","number":30}]' in partial
    assert CHILD not in partial
    assert '"huge_lists":[]' in whole


async def test_znode_and_export_are_refused_until_the_list_is_asked_for(site):
    async with browser(site, "root") as root:
        for url in ("/api/v1/clusters/prod/znodes?sort=size", "/api/v1/clusters/prod/export?format=yaml"):
            refusal = await root.get(url)
            assert (refusal.status, "add run=whole" in (await refusal.json())["detail"]) == (409, True)
            assert CHILD in await read(root, f"{url}&run=whole")
        assert CHILD in await read(root, f"/api/v1/clusters/prod/export?path=/{CHILD}")

        question = await root.get("/clusters/prod/export?acl=0")
        assert question.status == 409
        exported = json.loads(await read(root, find_link(await question.text(), "Export anyway")))

    assert (len(exported["znodes"]), "acl" in exported["znodes"][0]) == (31, False)


async def test_export_dialog_confirms_its_own_list_but_not_a_longer_one_below(site, tree):
    async with browser(site, "root") as root:
        dialog = (await read(root, "/clusters/prod/znodes")).partition('id="node-export"')[2].partition("</form>")[0]
        assert "30 children. Listing them takes about 10 MB of free heap" in Page(dialog).line
        url = "/clusters/prod/export?" + urlencode(re.findall(r'type="hidden" name="(\w+)" value="([^"]*)"', dialog))
        tree.make("/arrived-since")
        assert CHILD in await read(root, url)

        for number in range(40):
            tree.make(f"/{CHILD}/queue/{number}")
        question = await root.get(url)
        assert (question.status, "/queue has 40 children" in Page(await question.text()).line) == (409, True)
        assert "/queue/39" in await read(root, find_link(await question.text(), "Export anyway"))
        assert (await root.get("/api/v1/clusters/prod/export?confirmed_children=40")).status == 400


async def test_failed_export_of_a_huge_list_is_not_repeated_when_the_server_is_back(site, monkeypatch):
    outage = ClusterUnavailable("prod", State.SUSPENDED, now_ms(), "closed")
    monkeypatch.setattr("zkdash.features.znodes.api.refuse_huge_lists", AsyncMock(side_effect=outage))
    async with browser(site, "root") as root:
        usual, confirmed = [await root.get(f"/clusters/prod/export{query}") for query in ("", "?confirmed_children=30")]
        assert (usual.status, confirmed.status) == (503, 503)
        assert ['id="awaited"' in await response.text() for response in (usual, confirmed)] == [True, False]


@pytest.mark.parametrize(("most", "is_refused"), [(29, True), (30, False)])
async def test_list_deep_in_the_tree_is_found_before_the_export_starts(site, tree, most, is_refused):
    for number in range(30):
        tree.make(f"/{CHILD}/deep/queue/{number}")
    cluster = site.platform.clusters.all["prod"]
    cluster.max_unasked_children = most

    with pytest.raises(HugeListFound, match="deep/queue has") if is_refused else nullcontext():
        await refuse_huge_lists(BulkReads(cluster), f"/{CHILD}")


@pytest.mark.parametrize(("name", "parse"), [("yaml", yaml.safe_load), ("json", json.loads)])
async def test_export_that_meets_the_list_after_its_start_is_no_valid_file(site, monkeypatch, name, parse):
    monkeypatch.setattr("zkdash.features.znodes.api.refuse_huge_lists", AsyncMock())
    url = f"/api/v1/clusters/prod/export?format={name}"
    async with browser(site, "root") as root:
        assert (await root.get(url)).status == 409
        monkeypatch.setattr("zkdash.znodes.export.FIRST_PIECE_BYTES", 1)
        response = await root.get(url)
        received = b""
        with pytest.raises(aiohttp.ClientPayloadError):
            await response.read()

    reads = BulkReads(site.platform.clusters.all["prod"])
    with pytest.raises(HugeListFound):  # noqa: PT012 - the pieces before it are needed
        async for piece in export(reads, ExportOptions("prod", "/", name)):
            received += piece
    assert b"znodes" in received
    with pytest.raises((ValueError, yaml.YAMLError)):
        parse(received)


async def test_recorder_says_so_and_takes_no_unlisted_child_for_deleted(site):
    cluster = site.platform.clusters.all["prod"]

    async def read_again():
        known = {f"/{CHILD}": KnownZnode(), "/deleted": KnownZnode()}
        return await record_differences(
            cluster, "/", known_znodes=known, newest_recorded_zxid=0, gap_start=0, now=now_ms, save=AsyncMock()
        )

    partial = await read_again()
    assert partial.problem.startswith("Partly checked")
    assert partial.missing_paths == set()

    cluster.max_unasked_children = 30
    whole = await read_again()
    assert (whole.problem, whole.missing_paths) == ("", {"/deleted"})
