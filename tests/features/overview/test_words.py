"""The overview and the wall say what is known, and say it like the other pages."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.support.fakes.ensembles import HEALTHY, serving
from tests.support.until import until
from tests.support.website.html import Page
from tests.support.website.site import Site, message, message_with, running_site
from zkdash.common.clock import format_iso_time, now_ms
from zkdash.common.events import Cause, EventKind, Observation, Severity, State
from zkdash.ensemble.verdict import NOT_PROBED, Health, Verdict
from zkdash.features.overview.recent_events import drop_monitoring


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[Site]:
    async with running_site(tmp_path, "a", "b") as running:
        yield running


def probe(site: Site, name: str, verdict: Verdict = HEALTHY, version: str = "3.99.0") -> None:
    site.platform.ensemble.told(replace(serving("zk1:2181", cluster=name), version=version))
    site.platform.ensemble.judged(name, verdict)


def part(page: str, id: str, end: str) -> str:
    """Return the markup from the element with this id to the next `end`."""
    assert f'id="{id}"' in page
    return page.partition(f'id="{id}"')[2].partition(end)[0]


async def read_summary(site: Site) -> str:
    return re.search(r'data-summary="([^"]+)', await site.text("/"))[1]


async def read_row(site: Site, name: str) -> list[str]:
    return Page(part(await site.text("/"), f"cluster-{name}", "</th>").partition(">")[2]).text.split()


async def test_cluster_is_only_called_healthy_if_probes_show_it(site: Site) -> None:
    assert await read_row(site, "a") == ["a", "connected"]
    probe(site, "a")
    probe(site, "b")
    assert await read_summary(site) == "2 healthy"
    assert await read_row(site, "a") == ["a", "healthy"]

    probe(site, "b", Verdict(Health.UNKNOWN, "no server reports its status"))
    assert await read_summary(site) == "1 health unknown, 1 healthy"
    page = await site.text("/?state=unknown")
    assert re.findall(r'<tr (?!hidden)[^>]*id="cluster-(\w)"', page) == ["b"]
    assert 'data-summary="1 health unknown, 1 healthy"' in page
    assert "glyph--unknown" in part(page, "cluster-b", "</th>")
    assert "glyph--unknown" in part(page, "side-b", "</li>")
    assert "glyph--unknown" in part(await site.text("/clusters/b"), "verdict", "</p>")

    site.platform.ensemble.judged("b", NOT_PROBED)
    assert await read_row(site, "b") == ["b", "connected"]
    assert "not probed" in part(await site.text("/"), "cluster-b", "</tr>")


async def test_old_version_is_marked_in_words(site: Site) -> None:
    probe(site, "a", version="3.5.9")
    probe(site, "b")
    page = await site.text("/")
    assert "3.5.9 <small>old</small>" in part(page, "cluster-a", "</tr>")
    assert "fleet__old" not in part(page, "cluster-b", "</tr>")


async def test_outages_are_also_counted_during_one(site: Site) -> None:
    site["a"].drop()
    site["a"].time_out()

    async def is_counted() -> bool:
        return "1 outage" in re.sub(r"<[^>]+>", "", part(await site.text("/"), "night", "</p>"))

    await until(is_counted, what="the outage")


async def test_open_wall_counts_a_critical_cluster_in_red(site: Site) -> None:
    async with await site.listen("/?view=wall") as viewer:
        await message(viewer)
        critical = {"rule": "data-lost", "severity": Severity.CRITICAL}
        site.platform.events.record(Observation("a", now_ms(), EventKind.RULE, Cause.FIRING, **critical))
        await message_with(viewer, '>1 data loss<span class="soft">, 1 healthy<')
    assert "wall__sum--lost" in await site.text("/?view=wall")


async def test_clients_are_not_said_to_work_after_data_was_lost(site: Site) -> None:
    probe(site, "a")
    critical = {"rule": "data-lost", "severity": Severity.CRITICAL}
    site.platform.events.record(Observation("a", now_ms(), EventKind.RULE, Cause.FIRING, **critical))

    async def is_harm_shown() -> bool:
        return all(["The servers reject clients" in await site.text(path) for path in ("/", "/clusters/a")])

    await until(is_harm_shown, what="what it means for clients")
    assert "Clients can read and write." not in await site.text("/clusters/a")


async def test_event_has_the_same_words_on_every_page(site: Site) -> None:
    probe(site, "a")
    reason = f"zk2 writes slowly, since {format_iso_time(now_ms())}. Look at its disk."
    slow = {"rule": "fsync", "subject": "zk2", "severity": Severity.INFO, "reason": reason}
    site.platform.events.record(Observation("a", now_ms(), EventKind.RULE, Cause.FIRING, **slow))
    await site.recorded(5)

    lists = {"/": "recent", "/clusters/a": "alerts", "/clusters/a/charts": "marks", "/timeline?view=events": "events"}
    for path, id in lists.items():
        listed = part(await site.text(path), id, "</section>")
        ending = "." if path.endswith("charts") else "<"  # rows of a chronology have no full stop
        assert f"zk2 writes slowly{ending}" in listed, path
        assert "its disk" not in listed, path


async def test_lines_of_the_recent_activity_keep_their_ids(site):
    async def read_lines():
        await site.settled()
        return set(re.findall(r'<li class="recent__event".*?</li>', await site.text("/"), re.DOTALL))

    before = await read_lines()
    site["a"].drop()
    assert set() < before < await read_lines()


@pytest.mark.parametrize(("state_before", "is_listed"), [(State.CONNECTED, False), (State.LOST, True), (None, True)])
def test_session_after_a_start_of_zkdash_is_only_news_if_there_was_none_before(state_before, is_listed):
    stopped = SimpleNamespace(cause=Cause.STOPPED, from_state=state_before, to_state=State.LOST)
    started = SimpleNamespace(cause=Cause.STARTING, from_state=None, to_state=State.SUSPENDED)
    connected = SimpleNamespace(cause=Cause.CONNECTED, from_state=State.SUSPENDED, to_state=State.CONNECTED)

    assert list(drop_monitoring([stopped, started, connected])) == [connected] * is_listed
