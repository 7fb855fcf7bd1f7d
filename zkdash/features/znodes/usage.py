"""Space used by the znodes in a subtree: GET /clusters/{name}/usage and /count."""

from __future__ import annotations

import enum
from collections.abc import Hashable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from aiohttp import web
from markupsafe import Markup

from zkdash.features.slowness.pages import SLOWNESS
from zkdash.features.znodes.crawls import render_root_not_found, run_page_crawl
from zkdash.web.core import urls
from zkdash.web.core.query import Query
from zkdash.web.core.rendering import fragment, render
from zkdash.web.core.visibility import require_cluster
from zkdash.znodes.reader import ClusterReader
from zkdash.znodes.treemap import squarify
from zkdash.znodes.usage import SubtreeTotals, Usage, UsageJob
from zkdash.zookeeper import paths
from zkdash.zookeeper.admin import PathLoad

MAX_TREEMAP_BOXES = 60
"""The maximum number of children with their own box in the treemap."""
TREEMAP_WIDTH = 100.0
TREEMAP_HEIGHT = 30.0


class UsageUnit(enum.StrEnum):
    """The unit in which usage is measured."""

    BYTES = "bytes"
    ZNODES = "znodes"
    EPHEMERALS = "ephemerals"


@dataclass(frozen=True, slots=True)
class UsageQuery:
    """The query parameters of the usage page."""

    cluster: ClusterReader
    path: str = "/"
    by: UsageUnit = UsageUnit.BYTES
    load_by_path: Mapping[str, PathLoad] = field(default_factory=dict, compare=False)
    """The requests per second below each child, which servers count only for children of the root."""

    @property
    def key(self) -> Hashable:
        return ("usage", self.cluster.key, self.path)

    def create_job(self) -> UsageJob:
        return UsageJob(self.cluster, self.path)

    def parameters(self, **changes: Any) -> dict[str, object]:
        """Return the query parameters with `changes` applied."""
        fields = {"path": self.path, "by": self.by} | changes
        return {name: value for name, value in fields.items() if (name, value) not in DEFAULT_VALUES}

    def url(self, **changes: Any) -> str:
        """Return the URL of this page."""
        return urls.with_query(f"{urls.url_for_cluster(self.cluster.name)}/usage", self.parameters(**changes))

    def render_elements(self, job: UsageJob) -> Mapping[str, Markup]:
        if job.is_root_missing:
            return render_root_not_found(job, "found")

        usage = job.usage
        largest_children = usage.find_largest_children(self.by)
        results = fragment(
            "znodes/_usage_results.html",
            query=self,
            job=job,
            usage=usage,
            largest_children=largest_children,
            boxes=_lay_out_treemap(usage, largest_children[:MAX_TREEMAP_BOXES], self.by),
            rest=usage.sum_other_children(largest_children),
        )
        return {"run": fragment("znodes/_usage_run.html", query=self, job=job, usage=usage), "found": results}


DEFAULT_VALUES = {("path", "/"), ("by", UsageUnit.BYTES)}


@dataclass(frozen=True, slots=True)
class TreemapBox:
    """A box in the treemap, in percent of its width and height. Without a `child`, it stands for everything else."""

    child: SubtreeTotals | None
    amount: int
    x: float
    y: float
    width: float
    height: float


def _lay_out_treemap(usage: Usage, children: list[SubtreeTotals], unit: UsageUnit) -> list[TreemapBox]:
    """Return a box for each of these children, and one for all others."""
    other_children = usage.sum_other_children(children)
    subtrees = sorted([*children, other_children], key=lambda subtree: getattr(subtree, unit), reverse=True)
    amounts = [getattr(subtree, unit) for subtree in subtrees]

    return [
        TreemapBox(
            child=None if subtrees[box.index] is other_children else subtrees[box.index],
            amount=amounts[box.index],
            x=box.x,
            y=box.y * 100 / TREEMAP_HEIGHT,
            width=box.width,
            height=box.height * 100 / TREEMAP_HEIGHT,
        )
        for box in squarify(amounts, TREEMAP_WIDTH, TREEMAP_HEIGHT)
    ]


def parse_request(request: web.Request) -> UsageQuery:
    """Return the query in the URL of the page. Raises 400, 404 and InvalidPath."""
    query = Query(request, ("path", "by", "run"))
    path = paths.from_text(query.text("path", "/"))
    unit = query.choice("by", UsageUnit) or UsageUnit.BYTES
    return UsageQuery(cluster=require_cluster(request), path=path, by=unit)


async def show_usage(request: web.Request) -> web.StreamResponse:
    """GET /clusters/{name}/usage?path=&by=&run= (`run`: see run_page_crawl)"""
    query = parse_request(request)
    is_server_root = query.path == "/" and query.cluster.config.path == "/"
    if is_server_root:
        query = replace(query, load_by_path=await request.app[SLOWNESS].measure_path_loads(query.cluster.name))
    return render(
        request,
        "znodes/usage.html",
        query=query,
        cluster=query.cluster,
        path=query.path,
        ancestors=paths.ancestors(query.path),
        **await run_page_crawl(request, query),
    )


async def show_count(request: web.Request) -> web.Response:
    """GET /clusters/{name}/count?path=: the number of znodes, read with one request."""
    cluster = require_cluster(request)
    path = paths.from_text(Query(request, ("path",)).text("path", "/"))
    znode_count = await cluster.count(path)

    sees_all = cluster.may_see_all(path)
    return render(request, "znodes/count_page.html", cluster=cluster, path=path, znodes=znode_count, sees_all=sees_all)
