"""Real clusters in a site that runs within the test's process."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from tests.support.servers.trees import Tree
from tests.support.until import until
from tests.support.website.people import Door
from tests.support.website.site import Site, running_site
from zkdash.config.clusters import ClusterConfig
from zkdash.zookeeper.container import ClusterContainer


@asynccontextmanager
async def watched(site: Site, name: str, tree: Tree, below: str = "", **options: Any) -> AsyncIterator[None]:
    """Let the site watch a test's tree, or one of its paths, as a cluster with this name."""
    host, _, port = tree.server.address.partition(":")
    config = ClusterConfig(name, ((host, int(port)),), path=tree.root + below, **{"admin": ()} | options)
    container = ClusterContainer(SimpleNamespace(App=site.bus, ProactorService=None), config)  # type: ignore[arg-type]  # all it needs
    container.start()
    site.platform.clusters.all[name] = container
    site.bus.PubSub.publish("Clusters.changed!")
    try:
        await until(container.is_connected, 20, "a session")
        yield
    finally:
        await container._stop()


@asynccontextmanager
async def looking_at(tmp_path: Path, tree: Tree, **masking: Any) -> AsyncIterator[Site]:
    """Run a site that watches a real tree as the cluster "prod". Its visitor is `site.platform.access.person`."""
    async with running_site(tmp_path) as site:
        site.platform.config = replace(site.platform.config, masking=replace(site.platform.config.masking, **masking))
        site.platform.access = Door(site.platform.access)
        async with watched(site, "prod", tree, session_timeout_s=30.0):  # it outlasts a pause of the server
            yield site
