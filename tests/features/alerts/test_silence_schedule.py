"""The times of a new silence, and the zone in which they are read."""

from __future__ import annotations

from collections.abc import AsyncIterator
from datetime import datetime
from pathlib import Path

import pytest

from tests.support.website.signed import OURS
from tests.support.website.site import READS, Site, running_site
from zkdash.features.alerts.silence_schedule import Period, Schedule

NEW_YORK = "America/New_York"
FORM = {"clusters": "a", "reason": "work"}


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[Site]:
    async with running_site(tmp_path, "a") as running:
        yield running


@pytest.fixture(scope="module")
async def shared_site(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    """A site for tests that don't look at the silences of others."""
    async with running_site(tmp_path_factory.mktemp("site"), "a") as running:
        yield running


def at(text: str) -> int:
    return round(datetime.fromisoformat(f"2027-{text}Z").timestamp() * 1000)


@pytest.mark.parametrize(
    ("window", "now", "period"),
    [
        ("22:00-23:00", "01-15T12:00", Period(at("01-16T03:00"), at("01-16T04:00"))),
        ("22:00-23:00", "07-15T12:00", Period(at("07-16T02:00"), at("07-16T03:00"))),
        ("Sun 01:00-04:00", "03-13T12:00", Period(at("03-14T06:00"), at("03-14T08:00"))),
        ("Sun 02:00-03:00", "03-08T12:00", Period(at("03-21T06:00"), at("03-21T07:00"))),
        ("00:00-24:00", "01-15T12:00", Period(at("01-15T12:00"), None)),
    ],
)
def test_first_window_follows_daylight_saving_time(window: str, now: str, period: Period) -> None:
    assert Schedule(None, None, f"{window} {NEW_YORK}").find_first_period(at(now)) == period


def test_silence_may_end_before_its_window_opens() -> None:
    assert Schedule(None, at("01-15T13:00"), "22:00-23:00").find_first_period(at("01-15T12:00")) is None


@READS
async def test_form_stores_each_window_with_a_zone(shared_site: Site) -> None:
    for zone, typed, stored in [
        (NEW_YORK, "Sat 2:00-4:00, Sun 2:00-4:00 UTC", f"Sat 2:00-4:00 {NEW_YORK}; Sun 2:00-4:00 UTC"),
        ("", "02:00-04:00", "02:00-04:00 UTC"),
        ("Etc/Unknown", "02:00-04:00 Asia/Tokyo", "02:00-04:00 Asia/Tokyo"),
        ("Etc/Unknown", "", ""),
    ]:
        form = FORM | {"zone": zone, "window": typed}
        async with shared_site.client.post("/alerts/silences", data=form, headers=OURS) as answer:
            assert answer.status == 200
        assert max(await shared_site.platform.alerts.silences(), key=lambda silence: silence.id).window == stored


@READS
async def test_preview_and_form_report_the_same_errors(shared_site: Site) -> None:
    for fields, error in [
        ({"window": "02:00-04:00", "zone": "Etc/Unknown"}, "is unknown to zkdash"),
        ({"window": "nightly"}, "Write days, times"),
        ({"lasts": "soon"}, "Write a duration"),
        ({"ends_at": "2001-01-01T00:00"}, "in the future"),
        ({"ends_at": "9999-12-31T23:00"}, "ten years"),
        ({"starts_at": "9999-12-31T23:00", "lasts": "8:00"}, "ten years"),
    ]:
        assert error in await shared_site.text("/alerts/silences/preview", params=FORM | fields)
        async with shared_site.client.post("/alerts/silences", data=FORM | fields, headers=OURS) as answer:
            assert answer.status == 400
            assert error in await answer.text()


async def test_window_from_the_api_or_a_link_stays_in_utc_and_pages_say_so(site: Site) -> None:
    body = {"matchers": {"clusters": ["a"]}, "reason": "work", "by": "Ada", "window": "02:00-04:00"}
    async with site.client.post("/api/v1/silences", json=body) as answer:
        assert (await answer.json())["window"] == "02:00-04:00"
    for page in ("/alerts/silences", "/alerts/silences/1"):
        assert "02:00-04:00 UTC" in await site.text(page)
    assert 'value="02:00-04:00 UTC"' in await site.text("/alerts/silences/new?window=02:00-04:00")


@READS
async def test_duration_from_a_link_is_shown_with_its_real_length(shared_site: Site) -> None:
    form = await shared_site.text("/alerts/silences/new?clusters=a&lasts=5M")

    assert 'value="5M" checked><span>155 d<' in form
