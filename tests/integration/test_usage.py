"""Usage of real servers: totals in charts and in the API."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from kazoo.security import make_digest_acl

from tests.support.fakes.ensembles import serving
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.trees import Tree
from tests.support.website.html import Page
from tests.support.website.people import grant, may
from tests.support.website.watching import looking_at
from zkdash.access.permissions import Role


@pytest.mark.main_way
def test_usage_counts_a_subtree(shared_dash: ZkDashProcess, tree: Tree) -> None:
    tree.client.add_auth("digest", "ada:right")
    tree.make("/big/<b>", b"x" * 1_000_000)
    tree.make("/live/1", b"yy", ephemeral=True)
    tree.make("/secret/s", b"z")
    tree.client.set_acls(f"{tree.root}/secret", [make_digest_acl("ada", "right", all=True)])
    usage = shared_dash.api("/clusters/prod/usage", path=tree.root)
    assert (usage["znodes"], usage["bytes"], usage["ephemerals"]) == (5, 1_000_002, 1)
    assert usage["children"][0] == {"name": "big", "znodes": 2, "bytes": 1_000_000, "ephemerals": 0}
    assert usage["most_data"][0] == {"path": f"{tree.root}/big/<b>", "number": 1_000_000}
    assert usage["most_ephemerals"] == [{"path": f"{tree.root}/live", "number": 1}]
    assert (usage["end"]["phase"], usage["end"]["denied"]) == ("done", 1)


def test_usage_page_can_be_navigated_without_javascript(shared_dash: ZkDashProcess, tree: Tree) -> None:
    tree.make("/a/<script>/leaf", b"12345")
    page = Page(shared_dash.get(f"/clusters/prod/usage?path={tree.root}/a").text)
    assert page.attribute("data-phase")[0] in ("running", "done")

    def drawn() -> Page | None:
        page = Page(shared_dash.get(f"/clusters/prod/usage?path={tree.root}/a").text)
        return page if page.attribute("data-phase")[0] == "done" else None

    page = shared_dash.wait_for(drawn, 10, "the usage")
    assert f"/clusters/prod/usage?path={tree.root.replace('/', '%2F')}%2Fa%2F%3Cscript%3E" in page.links
    assert ("script", {}) not in page.tags
    assert "5 bytes" in page.text


def test_usage_of_a_missing_znode_is_reported(shared_dash: ZkDashProcess, tree: Tree) -> None:
    usage = shared_dash.api("/clusters/prod/usage", path=f"{tree.root}/nope")
    assert (usage["end"]["phase"], usage["end"]["trouble"]) == ("failed", "The starting znode doesn't exist.")


async def test_count_of_a_limited_visitor_keeps_forecasts_about_what_they_cannot_see(
    tmp_path: Path, tree: Tree, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("zkdash.znodes.usage.MIN_CROWDED_CHILDREN", 4)
    monkeypatch.setattr("zkdash.features.forecast.checks.is_near_max_buffer", lambda size_bytes: size_bytes > 8)
    for parent in ("/hidden/queue", "/partly/queue", "/public/queue"):
        for number in range(4):
            tree.make(f"{parent}/{number}")
    everything = may(grant())
    limited = may(grant(Role.VIEWER, "/public", "/partly"), grant(None, "/partly/queue/0"))

    async with looking_at(tmp_path, tree) as site:
        site.platform.ensemble.told(serving("zk1:2181", cluster="prod"))

        async def list_crowded() -> set[str]:
            site.platform.access.person = everything
            forecasts = json.loads(await site.text("/api/v1/forecasts"))["forecasts"]
            return {forecast["path"] for forecast in forecasts if forecast["check"] == "list"}

        await site.text("/api/v1/clusters/prod/usage")
        assert await list_crowded() == {"/hidden/queue", "/partly/queue", "/public/queue"}

        tree.client.delete(f"{tree.root}/public/queue/0")
        site.platform.access.person = limited
        await site.text("/api/v1/clusters/prod/usage")
        assert await list_crowded() == {"/hidden/queue", "/partly/queue"}
