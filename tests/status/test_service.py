"""The status of a running site, and the pages that show it with the stored outages."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from tests.support.until import until
from tests.support.website.site import Site, config_of, message_with, running_site
from zkdash.access.permissions import OPERATOR_OF_ALL
from zkdash.alerts.topics import HOLD_CHANGED
from zkdash.common.clock import format_iso_time, now_ms
from zkdash.common.events import Cause, EventKind, Observation, Severity
from zkdash.ensemble.offline import OwnProblem
from zkdash.status.model import Level, Problem
from zkdash.status.topics import STATUS_CHANGED
from zkdash.web.core.visibility import Visible


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[Site]:
    async with running_site(tmp_path, "a", "b") as running:
        yield running


def record(site: Site, rule: str, cause: Cause) -> None:
    site.platform.events.record(
        Observation("a", now_ms(), EventKind.RULE, cause, rule=rule, severity=Severity.CRITICAL)
    )


def lose(site: Site) -> None:
    site["a"].drop()
    site["a"].time_out()


async def wait_for_outage_id(site: Site) -> int:
    return await until(lambda: site.platform.status.get("a").outage_id or 0)


async def test_status_is_published_once(site: Site) -> None:
    published = []

    class Listener:
        def on_change(self, _message: str, name: str) -> None:
            published.append(name)

    site["a"].drop()
    listener = Listener()
    STATUS_CHANGED.subscribe(site.bus, listener.on_change)
    site.platform.ensemble.hold_alerts(OwnProblem("zkdash is offline"))
    assert site.platform.status.get("a").problem is Problem.NOT_MONITORED

    for _ in range(2):
        site.bus.publish(HOLD_CHANGED)
    assert published == ["a"]
    overview = await site.text("/")
    assert 'class="trouble trouble--unknown" id="failure-a"' in overview
    assert "1 not monitored, 1 healthy" in overview


async def test_hidden_and_removed_clusters_are_unknown(site: Site) -> None:
    lose(site)
    hidden = Visible(site.platform, OPERATOR_OF_ALL.within(frozenset({"b"}))).status.get("a")
    site.remove("a")
    assert hidden == site.platform.status.get("a")
    assert hidden.level is Level.UNKNOWN


async def test_api_states_no_loss_during_the_first_handshake(site: Site) -> None:
    async def read_state(name):
        return json.loads(await site.text(f"/api/v1/clusters/{name}"))["state"]

    site.add(config_of("new"))
    lose(site)
    assert (await read_state("new"), await read_state("a")) == (None, "LOST")


async def test_api_dates_an_outage_like_its_record(site: Site) -> None:
    record(site, "data-lost", Cause.FIRING)
    outage = await site.platform.outages.get(await wait_for_outage_id(site))
    assert outage is not None
    cluster = json.loads(await site.text("/api/v1/clusters/a"))
    assert cluster["health"] == "ok"
    assert cluster["status"] == {
        "level": "critical",
        "impact": "data-lost",
        "problem": "alert",
        "rule": "data-lost",
        "summary": "The cluster has lost data.",
        "since": format_iso_time(outage.started_at),
        "outage_id": outage.id,
        "maintenance": [],
    }
    assert "data loss" in await site.text("/go?q=critical")


async def test_outage_without_a_lost_session_is_linked_after_its_end(site: Site) -> None:
    overview = await site.listen("/")
    summary = await site.listen("/clusters/a")
    record(site, "commit-timeout", Cause.FIRING)
    link = f'href="/timeline/outages/{await wait_for_outage_id(site)}"'
    record(site, "commit-timeout", Cause.RESOLVED)
    await message_with(overview, f"{link}>1 outage</a>")
    await message_with(summary, "Recovered after", link)
    assert "Writes stalled for" in await site.text("/clusters/a")

    lose(site)
    assert link in (await site.text("/clusters/a")).partition("Previous outages")[2]


async def test_first_outage_claims_nothing_about_the_time_before_monitoring(site: Site) -> None:
    lose(site)
    await wait_for_outage_id(site)
    answer = (await site.text("/clusters/a")).partition("Previous outages")[2].partition("</div>")[0]
    assert "monitor" in answer
    assert "30 days" not in answer
