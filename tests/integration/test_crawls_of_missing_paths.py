"""Search, Compare and Sizes say that a path doesn't exist, and don't offer to resume."""

from __future__ import annotations

import pytest

from tests.support.servers.trees import Tree
from tests.support.until import until
from tests.support.website.html import Page
from tests.support.website.site import Site, running_site
from tests.support.website.watching import watched

pytestmark = pytest.mark.zookeeper


async def read_result(site: Site, url: str) -> str:
    async def read_if_ended() -> str:
        html = await site.text(url)
        return html if 'data-phase="failed"' in html or 'data-phase="done"' in html else ""

    return Page(await until(read_if_ended)).line


@pytest.mark.parametrize(
    "url",
    [
        "/search?name=a&root=/nope",
        "/compare?left=prod:/&right=prod:/nope",
        "/compare?left=prod:/nope&right=prod:/",
        "/clusters/prod/usage?path=/nope",
    ],
)
async def test_missing_path_is_not_found(tmp_path, tree: Tree, url: str) -> None:
    async with running_site(tmp_path) as site, watched(site, "prod", tree):
        text = await read_result(site, url)

    assert "Znode not found" in text
    assert "/nope doesn't exist in prod." in text
    assert [word for word in ("incomplete", "Resume", "Failed", "so far") if word in text] == []


async def test_search_is_complete_if_only_some_clusters_lack_the_path(tmp_path, tree: Tree) -> None:
    tree.make("/one/shop/config")
    tree.make("/two")
    async with (
        running_site(tmp_path) as site,
        watched(site, "prod", tree, "/one"),
        watched(site, "test", tree, "/two"),
    ):
        text = await read_result(site, "/search?name=config&root=/shop")
        complete = await read_result(site, "/search?name=config&cluster=prod")

    assert ("1 result" in text, "Path not found in 1 cluster" in text, "Resume" in text) == (True, True, False)
    assert ("1 result" in complete, "Done" in complete) == (True, False)
