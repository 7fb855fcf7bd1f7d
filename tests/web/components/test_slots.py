"""Sections that features add to the pages of others."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest
from markupsafe import Markup

from tests.support.website.site import message, message_with, running_site
from zkdash.common.bus import Topic
from zkdash.features.slowness import wiring
from zkdash.store.errors import StoreUnavailable
from zkdash.web.components.slots import CLUSTER_WARNINGS, Section
from zkdash.web.live.service import LIVE_PAGES

WEATHER_CHANGED = Topic("Weather.changed!")


class Weather:
    """A section that shows `now`, or raises it."""

    def __init__(self) -> None:
        self.now: str | Exception | None = "Rain"

    def setup(self, app) -> None:
        section = Section(id="weather", title="The weather", render=self.render, updated_by=[WEATHER_CHANGED])
        app.site.add_section(CLUSTER_WARNINGS, section)

    async def render(self, _request, cluster) -> Markup:
        if self.now is None:
            await asyncio.Event().wait()
        if isinstance(self.now, Exception):
            raise self.now
        return Markup("<p>{} over {}</p>").format(self.now, cluster.name)


@pytest.fixture
def weather(monkeypatch: pytest.MonkeyPatch) -> Weather:
    weather = Weather()
    monkeypatch.setattr(wiring, "setup", weather.setup)
    return weather


async def test_section_is_in_its_slot_and_follows_its_topics(tmp_path: Path, weather: Weather) -> None:
    async with running_site(tmp_path, "a") as site:
        text = await site.text("/clusters/a")
        assert 0 < text.index("Rain over a") < text.index("Recent activity")

        viewer = await site.listen("/clusters/a")
        await message(viewer)
        weather.now = "Sun"
        assert any(page.is_affected_by(WEATHER_CHANGED.name, "a") for page in site.find(LIVE_PAGES).pages), (
            "not only its regular check"
        )
        site.bus.publish(WEATHER_CHANGED, "a")
        await message_with(viewer, "Sun over a")


@pytest.mark.parametrize(
    ("now", "shown"),
    [
        (KeyError("hunter2"), "Internal error"),
        (StoreUnavailable("connection refused"), "while the database can"),
        (None, "Timed out"),
    ],
    ids=["fails", "database is away", "hangs"],
)
async def test_section_that_cannot_be_shown_costs_only_itself(
    tmp_path: Path, weather: Weather, now: Exception | None, shown: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    weather.now = now
    if now is None:
        monkeypatch.setattr("zkdash.web.components.slots.STORE_TIMEOUT_S", 0.5)
    async with running_site(tmp_path, "a") as site:
        text = await site.text("/clusters/a")
    assert shown in text.partition("The weather</h2>")[2].partition("</section>")[0]
    assert "Recent activity" in text
    assert "hunter2" not in text
