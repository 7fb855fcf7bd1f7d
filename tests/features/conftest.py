"""For the tests of a file that share one site."""

from __future__ import annotations

import pytest_asyncio

from tests.support.website.site import Site, config_of


@pytest_asyncio.fixture(loop_scope="module")
async def cluster(site: Site) -> str:
    """The name of a connected cluster of the shared site, for this test only."""
    name = f"cluster-{len(site.platform.clusters)}"
    site.add(config_of(name))
    site[name].connect()
    await site.recorded(2 * len(site.platform.clusters))
    return name
