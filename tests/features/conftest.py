"""For the tests of pages."""

from __future__ import annotations

import pytest
import pytest_asyncio

from tests.support.website.site import Site, config_of


@pytest.fixture(scope="module", autouse=True)
def quick_store(sqlite_without_thread: None) -> None:
    """No test of a page is about the store's thread."""


@pytest_asyncio.fixture(loop_scope="module")
async def cluster(site: Site) -> str:
    """The name of a connected cluster of the shared site, for this test only."""
    name = f"cluster-{len(site.platform.clusters)}"
    site.add(config_of(name))
    site[name].connect()
    await site.recorded(2 * len(site.platform.clusters))
    return name
