"""Times at the ends of the calendar never make a page fail."""

from __future__ import annotations

import pytest

from tests.support.website.site import running_site

PAGES = ("/timeline", "/clusters/prod/charts", "/clusters/prod/changes")


@pytest.mark.parametrize("start", ["9999-12-31T23:59", "9999-12-31T23:59-05:00"])
async def test_start_in_the_far_future_is_explained(tmp_path, start):
    async with running_site(tmp_path, "prod") as site:
        for page in PAGES:
            response = await site.client.get(page, params={"from": start})
            assert "The start is too far in the future." in await response.text(), page


@pytest.mark.parametrize(
    "query", ["from=0001-01-01T00:00", "from=0001-01-01T00:00%2B05:00", "from=2026-01-01&to=9999-12-31T23:59-05:00"]
)
async def test_earliest_start_and_latest_end_are_accepted(tmp_path, query):
    async with running_site(tmp_path, "prod") as site:
        for page in PAGES:
            response = await site.client.get(f"{page}?{query}")
            assert response.status == 200, page
