"""Times at the ends of the calendar never make a page fail."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest

from tests.support.website.site import READS, Site, running_site

PAGES = ("/timeline", "/charts", "/clusters/prod/charts", "/clusters/prod/changes")


@pytest.fixture(scope="module")
async def site(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    async with running_site(tmp_path_factory.mktemp("site"), "prod") as running:
        yield running


@pytest.mark.parametrize("start", ["9999-12-31T23:59", "9999-12-31T23:59-05:00"])
@READS
async def test_start_in_the_far_future_is_explained(site, start):
    for page in PAGES:
        response = await site.client.get(page, params={"from": start})
        assert "The start is too far in the future." in await response.text(), page


@pytest.mark.parametrize(
    "query", ["from=0001-01-01T00:00", "from=0001-01-01T00:00%2B05:00", "from=2026-01-01&to=9999-12-31T23:59-05:00"]
)
@READS
async def test_earliest_start_and_latest_end_are_accepted(site, query):
    for page in PAGES:
        response = await site.client.get(f"{page}?{query}")
        assert response.status == 200, page
