"""A script or an assistant that asks again gets current results."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.servers.trees import Tree
from tests.support.website.site import message_with
from tests.support.website.watching import looking_at
from zkdash.features.znodes import crawls_api

SEARCH = "/search?name=zq"
URLS = (f"/api/v1{SEARCH}", "/api/v1/compare?left=prod:/a&right=prod:/b", "/api/v1/clusters/prod/usage?path=/b")


async def test_api_reads_again_when_its_results_are_old(
    tmp_path: Path, tree: Tree, monkeypatch: pytest.MonkeyPatch
) -> None:
    tree.make("/a")
    tree.make("/b")
    async with looking_at(tmp_path, tree) as site, await site.listen(SEARCH) as viewer:
        await message_with(viewer, 'data-phase="done"')
        monkeypatch.setattr(crawls_api, "MAX_RESULT_AGE_MS", 3_600_000)
        before = [await site.text(url) for url in URLS]
        tree.make("/b/zq-new")
        assert [await site.text(url) for url in URLS] == before

        monkeypatch.setattr(crawls_api, "MAX_RESULT_AGE_MS", -1)
        assert [url for url in URLS if "zq-new" not in await site.text(url)] == []
        assert "/b/zq-new" not in await site.text(SEARCH), "an open page keeps its results"
