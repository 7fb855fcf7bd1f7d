"""Pages while the database is unavailable."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from tests.support.fakes.broken_store import away
from tests.support.until import until
from tests.support.website.site import Site, message_with, running_site


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[Site]:
    async with running_site(tmp_path, "prod") as running:
        yield running


async def test_pages_show_the_present_state_and_say_what_is_missing(site: Site) -> None:
    site["prod"].drop()
    site["prod"].time_out()
    await site.settled()
    assert site.platform.alerts.current.get("prod").groups
    with away(site.platform.store):
        assert "trouble--lost" in await site.text("/")
        for path in ("/clusters/prod", "/timeline", "/alerts"):
            text = await site.text(path)
            assert "The database can" in text, path
            assert "lost" in text, path
        assert 'class="incident' in await site.text("/alerts")


async def test_open_pages_are_complete_again_once_the_database_is_back(site: Site) -> None:
    pages = "/timeline?range=1h&view=events", "/clusters/prod"
    with away(site.platform.store):
        site["prod"].drop()
        await until(lambda: site.platform.events.trouble)
        viewers = [await site.listen(page) for page in pages]
    async with viewers[0], viewers[1]:
        for viewer, line in zip(viewers, ('id="event-', "sequence__line"), strict=True):
            await message_with(viewer, line, "suspended")  # the first may be older than the event
