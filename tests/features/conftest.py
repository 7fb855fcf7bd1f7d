"""For the tests of pages."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
import pytest_asyncio

from tests.support.services.stores import sqlite_without_thread
from tests.support.website.site import Site, config_of


@pytest.fixture(scope="module", autouse=True)
def quick_sqlite() -> Iterator[None]:
    with sqlite_without_thread():
        yield


@pytest_asyncio.fixture(loop_scope="module")
async def cluster(site: Site) -> str:
    """The name of a connected cluster of the shared site, for this test only."""
    name = f"cluster-{len(site.platform.clusters)}"
    site.add(config_of(name))
    site[name].connect()
    await site.recorded(2 * len(site.platform.clusters))
    return name
