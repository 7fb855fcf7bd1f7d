"""status.json says what its status page shows now, to the same readers."""

from __future__ import annotations

import json
import re
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from tests.support.fakes.access import FakeAccess, someone
from tests.support.website.site import Site, config_of, running_site
from tests.support.website.status_pages import read_section
from tests.support.website.trouble import publish_note, report_rule, start_maintenance
from zkdash.access.permissions import Role
from zkdash.alerts.silences import Matchers, SilenceDraft
from zkdash.common.clock import format_iso_time, now_ms
from zkdash.common.events import Cause
from zkdash.common.spans import HOUR_MS
from zkdash.config.web import SharingConfig, StatusConfig
from zkdash.features.sharing import status

GUIDE = Path(__file__).parents[3] / "docs/guides/status-pages.md"
FROM_OTHER_SITE = {"Origin": "https://other.example.com", "Sec-Fetch-Site": "cross-site", "Sec-Fetch-Mode": "cors"}


@pytest.fixture
async def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Site]:
    monkeypatch.setattr(status, "STATUS_TTL_S", 600.0)  # so each change has to reach the cache
    async with running_site(tmp_path, "orders", "search", "secret") as running:
        pages = (StatusConfig("shop", ("orders", "search", "new"), public=True), StatusConfig("house", ("*",)))
        running.platform.config = replace(running.platform.config, sharing=SharingConfig(statuses=pages))
        await running.settled()
        yield running


async def read_json(site: Site, page: str = "shop") -> Any:
    return json.loads(await site.text(f"/status/{page}/status.json"))


async def read_statuses(site: Site) -> list[str]:
    """Return the overall status, and each service's."""
    content = await read_json(site)
    assert (await read_section(site, "now")).startswith(content["headline"])
    return [content["status"], *(service["status"] for service in content["services"])]


async def test_statuses_are_those_of_the_page(site: Site) -> None:
    assert await read_statuses(site) == ["operational"] * 3
    await report_rule(site, "orders", "sync-timeout")
    assert await read_statuses(site) == ["partial-outage", "major-outage", "operational"]
    await report_rule(site, "search", "sync-timeout")
    assert await read_statuses(site) == ["major-outage"] * 3

    for name in ("orders", "search"):
        await report_rule(site, name, "sync-timeout", Cause.RESOLVED)
    await start_maintenance(site, "search")
    assert await read_statuses(site) == ["maintenance", "operational", "maintenance"]
    assert (await read_json(site))["incidents"] == []

    site.add(config_of("new"))
    site.find(status.STATUS_PAGE_CACHE).clear()
    overall, *services = await read_statuses(site)
    assert (overall, sorted(services)) == ("unknown", ["maintenance", "operational", "unknown"])


async def test_every_field_is_on_the_page_and_in_the_guide(site: Site) -> None:
    await report_rule(site, "orders", "sync-timeout")
    await report_rule(site, "secret", "sync-timeout")
    await publish_note(site, 1, "We are on it")
    starts_at = now_ms() + HOUR_MS
    draft = SilenceDraft(
        Matchers(("se*",)),
        "CHG-7",
        "Grace",
        starts_at=starts_at,
        ends_at=starts_at + HOUR_MS,
        is_maintenance=True,
        public_message="An upgrade",
    )
    await site.platform.alerts.actions.add_silence(draft)
    await site.settled()

    content, html = await read_json(site), await site.text("/status/shop")

    (incident,), (maintenance,) = content["incidents"], content["maintenance"]
    (note,) = incident["notes"]
    assert (incident["service"], incident["title"], note["text"]) == ("orders", "orders is down", "We are on it")
    assert (maintenance["state"], maintenance["title"]) == ("upcoming", "search")
    assert (maintenance["starts_at"], maintenance["message"]) == (format_iso_time(starts_at), "An upgrade")
    documented = set(re.findall(r"`(\w+)`", GUIDE.read_text()))
    for fields in (content, *content["services"], incident, note, maintenance):
        assert fields.keys() <= documented
        texts = [value for name, value in fields.items() if isinstance(value, str) and name != "status"]
        assert [text for text in texts if text not in html] == []
    assert not re.search("secret|CHG-7|Grace", json.dumps(content))


async def test_only_a_public_page_is_open_to_strangers_and_other_sites(site: Site) -> None:
    site.platform.access = FakeAccess()
    async with site.client.get("/status/shop/status.json", headers=FROM_OTHER_SITE) as response:
        assert (response.status, response.content_type) == (200, "application/json")
        assert response.headers["Access-Control-Allow-Origin"] == "*"
        assert response.headers["Cache-Control"] == status.PUBLIC_CACHE_CONTROL
    for page in ("house", "nowhere"):
        assert "Sign in to see this." in await site.text(f"/status/{page}/status.json", 401)

    site.platform.access.person = someone(Role.VIEWER, "orders")
    async with site.client.get("/status/house/status.json", headers=FROM_OTHER_SITE) as response:
        assert "Access-Control-Allow-Origin" not in response.headers
        assert response.headers["Cache-Control"] == "no-store"
        assert [service["name"] for service in (await response.json())["services"]] == ["orders"]
    await site.text("/status/nowhere/status.json", 404)
