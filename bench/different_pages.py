"""200 different live pages of all kinds, and a zkdash that has them, for bench.viewers."""

from __future__ import annotations

import tempfile
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager
from pathlib import Path

from tests.conftest import kazoo_client
from tests.support.fakes.ensembles import serving
from tests.support.servers.trees import Tree
from tests.support.servers.zookeeper import ZooKeeperServer
from tests.support.until import until
from tests.support.website.site import Site, running_site
from tests.support.website.watching import watched
from zkdash.alerts.silences import Matchers, SilenceDraft
from zkdash.common.clock import now_ms

CLUSTERS = [f"c{number}" for number in range(10)]
KINDS = (
    "/timeline?n={n}",
    "/timeline?cluster=c{n}",
    "/alerts?n={n}",
    "/alerts/incidents/1?n={n}",
    "/alerts/silences?n={n}",
    "/alerts/silences/1?n={n}",
    "/clusters/c{n}",
    "/clusters/c{n}/charts",
    "/clusters/c{n}/servers/zk1:2181",
    "/clusters/prod/restart?n={n}",
    "/clusters/prod/losses?n={n}",
    "/clusters/prod/apps?n={n}",
    "/clusters/prod/changes?path=/app{n}",
    "/clusters/prod/znodes/app{n}?tab=children",
    "/clusters/prod/tree?branch=200,/&branch=200,/app{n}",
    "/clusters/prod/usage?path=/app{n}",
    "/search?cluster=prod&name=child{n}",
    "/compare?left=prod:/app0&right=prod:/app{n}",
)
OTHERS = [kind.format(n=number) for kind in KINDS for number in range(len(CLUSTERS))]
OVERVIEWS = [f"/?q={number}" for number in range(200 - len(OTHERS))]


@asynccontextmanager
async def running() -> AsyncIterator[Site]:
    """Run a site that has all these pages: ten simulated clusters, a real one, an incident and a silence."""
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="zkdash-bench-")))
        server = stack.enter_context(ZooKeeperServer(folder / "zookeeper"))
        tree = Tree(server, stack.enter_context(kazoo_client(server.address)), "/bench")
        for number in range(500):
            tree.make(f"/app{number % 10}/child{number}", b'{"replicas": 3}')

        async with running_site(folder, *CLUSTERS) as site, watched(site, "prod", tree):
            for name in CLUSTERS:
                site.platform.ensemble.told(serving("zk1:2181", cluster=name))
            site["c9"].drop()
            site["c9"].time_out()
            await until(lambda: site.platform.alerts.incident(1), what="an incident")
            silence = SilenceDraft(Matchers(clusters=("c8",)), "maintenance", "ada", None, now_ms() + 3_600_000)
            await site.platform.alerts.actions.add_silence(silence)
            for page in (*OVERVIEWS, *OTHERS):
                await site.text(page)  # fails if it doesn't exist
            yield site
