"""The time range is the same component on all pages, and stays when the user goes from one to another."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator
from html import unescape
from pathlib import Path

import pytest
from multidict import MultiDict

from tests.support.website.site import READS, Site, running_site
from zkdash.web.core.time_range import OptionalRange, parse_optional_range


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[Site]:
    async with running_site(tmp_path, "a") as running:
        await running.recorded(2)
        yield running


@pytest.fixture(scope="module")
async def shared_site(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    """A site for all tests that only read."""
    async with running_site(tmp_path_factory.mktemp("site"), "a") as running:
        yield running


def find_link(html: str, text: str, class_name: str = "tabs__tab") -> str:
    return unescape(re.findall(rf'<a class="{class_name}" href="([^"]+)"[^>]*>\s*{text}\b', html)[0])


@pytest.mark.parametrize(
    "period",
    ["range=15m", "range=1h", "range=24h", "range=30d", "range=own&from=2026-11-03T12%3A00&to=2026-11-03T13%3A00"],
)
@READS
async def test_timeline_and_charts_keep_the_range(shared_site: Site, period: str) -> None:
    charts = find_link(await shared_site.text(f"/timeline?cluster=a&{period}"), "Charts")
    assert charts == f"/clusters/a/charts?{period}"

    timeline = find_link(await shared_site.text(charts), "Timeline")
    assert timeline == f"/timeline?cluster=a&view=outages&{period}"


@READS
async def test_preset_replaces_a_custom_range_and_keeps_other_filters(shared_site: Site) -> None:
    html = await shared_site.text("/clusters/a/charts?from=2026-11-03T12:00&as=tables")

    assert find_link(html, "6 h", "segments__item") == "/clusters/a/charts?as=tables&range=6h"


async def test_session_states_have_their_own_names_on_the_timeline(site: Site) -> None:
    site["a"].drop()
    site["a"].time_out()
    await site.recorded(4)
    html = await site.text("/timeline?view=events")
    assert re.findall(r"<span>Session (\w+)", html.partition('id="events"')[2])[:3] == [
        "LOST",
        "SUSPENDED",
        "CONNECTED",
    ]
    assert re.findall(r'name="state" value="\w+"><span>(\w+)', html) == ["CONNECTED", "SUSPENDED", "LOST"]
    legend = html.partition('class="legend"')[2].partition("</ul>")[0]
    words = ["CONNECTED", "SUSPENDED", "LOST or outage", "Maintenance", "Not monitored"]
    assert re.findall(r"</svg>([^<]+)</li>", legend) == words


@pytest.mark.parametrize(("printed", "name"), [("15 min", "15m"), ("1 h", "1h"), ("1 d", "24h")])
@READS
async def test_range_is_accepted_as_it_is_printed(shared_site: Site, printed: str, name: str) -> None:
    page = await shared_site.text(f"/clusters/a/charts?range={printed}")

    assert f"range={name}" in find_link(page, "Timeline")


def test_optional_range_is_everything_by_default() -> None:
    problems: dict[str, str] = {}
    assert parse_optional_range(MultiDict(), problems).since(5) is None
    assert parse_optional_range(MultiDict(range="1h"), problems).since(3_600_005) == 5
    assert parse_optional_range(MultiDict(to="1970-01-01T00:01"), problems) == OptionalRange("own", None, 60_000)
    assert not problems
    parse_optional_range(MultiDict(range="1y"), problems)
    assert "range" in problems
