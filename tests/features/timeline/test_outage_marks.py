"""Operators mark past outages as planned or as not an outage, on the page and in the API."""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from tests.support.builders.event_logs import DROP, LOSS, NEW_SESSION, SAME_SESSION, at, one_run, site_after
from tests.support.builders.past_outage import record_past_outage
from tests.support.network.http import OUR_FORM
from tests.support.until import until
from tests.support.website.api import check, fits_document
from tests.support.website.html import Page
from tests.support.website.people import Door, grant, may, person
from tests.support.website.share_links import share
from tests.support.website.site import Site, message, message_with, running_site
from zkdash.access.permissions import Grant, Role
from zkdash.alerts.silences import Matchers, SilenceDraft
from zkdash.common.clock import now_ms
from zkdash.features import FEATURES
from zkdash.status.marks import MarkConflict, Marking
from zkdash.status.recorder import OutageRecorder
from zkdash.status.topics import OUTAGES_CHANGED
from zkdash.store.outages import OutageKind, OutageMark
from zkdash.store.queries import find_row, update_rows
from zkdash.store.schema import outages

PAGE = "/timeline/outages/1"
API = "/api/v1/outages/1"
REASON = "Kernel <b>update</b>, CHG-2041"
PLANNED = Marking(mark=OutageMark.PLANNED, reason="upgrade", by="ada", at=1)


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[Site]:
    """A site whose cluster "orders" was down for 200 s. Ada is its admin."""
    async with running_site(tmp_path) as running:
        await record_past_outage(running, "orders")
        running.platform.access = Door(running.platform.access)
        running.platform.access.person = person(Role.ADMIN)
        yield running


async def submit(site: Site, status: int = 200, page: str = PAGE, **fields: Any) -> str:
    form = {"was": "outage", "counts_as": "planned", "reason": REASON} | fields
    async with site.client.post(f"{page}/mark", data=form, headers=OUR_FORM) as response:
        assert response.status == status
        return await response.text()


async def call(site: Site, status: int = 200, **fields: Any) -> Any:
    async with site.client.post(f"{API}/mark", json={"counts_as": "planned", "reason": REASON} | fields) as response:
        assert response.status == status, await response.text()
        answer = await response.json(content_type=None)
    check({"$ref": f"#/components/schemas/{'OutageDetails' if status == 200 else 'Problem'}"}, answer)
    return answer


async def read_seconds_down_and_in_maintenance(site: Site) -> tuple[int, int]:
    uptime = (await site.platform.outages.read_uptime(["orders"], 0))["orders"].compute_uptime(0, now_ms())
    return uptime.down_ms // 1000, uptime.maintenance_ms // 1000


async def read_kinds(site: Site, *ids: int) -> list[str]:
    return [(await site.platform.outages.get(each)).kind for each in ids]


@pytest.mark.gate
async def test_mark_changes_the_uptime_keeps_what_was_measured_and_can_be_taken_back(site: Site) -> None:
    measured = await fits_document(site, API)
    down_s, _ = await read_seconds_down_and_in_maintenance(site)
    assert down_s >= 199

    page = await submit(site)
    assert await read_seconds_down_and_in_maintenance(site) == (0, down_s)
    for words in ("No quorum for 3 min", "zk2:2181 is down", "Changed by ada", REASON):
        assert words in Page(page).text
    assert not re.search("(period|badge)--lost", page)
    assert "Planned maintenance" in await site.text("/clusters/orders")
    postmortem = await site.text(f"{PAGE}/story.md")
    assert re.search(r"Counts as: Planned maintenance.*\n.*by ada.*\n- Reason: Kernel \\<b", postmortem)

    denied = await call(site, counts_as="not-an-outage", reason="a test")
    assert await read_seconds_down_and_in_maintenance(site) == (0, 0)
    assert (denied["kind"], denied["lowers_uptime"], denied["mark"]["by"]) == ("not-an-outage", False, "ada")
    assert "Recovered after" not in await site.text("/clusters/orders")

    assert await call(site, counts_as="outage", reason="it was real") | {"mark": None} == measured
    assert await read_seconds_down_and_in_maintenance(site) == (down_s, 0)
    assert "period--lost" in await site.text(PAGE)
    entries = (await fits_document(site, "/api/v1/audit"))["entries"]
    assert [
        (entry["what"], entry["details"]["was"], entry["details"]["counts_as"])
        for entry in entries
        if entry["action"] == "outage-mark"
    ] == [
        ("outage 1: it was real", "not-an-outage", "outage"),
        ("outage 1: a test", "planned", "not-an-outage"),
        (f"outage 1: {REASON}", "outage", "planned"),
    ]


async def test_only_the_team_reads_who_marked_it_and_why(site: Site) -> None:
    site.platform.access.person = marker = replace(person(Role.ADMIN), name="zqgrace")
    await submit(site, reason="moved /zqsecret")

    for kind in ("live", "fixed", "team"):
        site.platform.access.person = person(Role.ADMIN)
        if kind == "team":
            link = await share(site, "/", kind, title="", name="Shop", choose="clusters", clusters="orders") + PAGE
        else:
            link = await share(site, PAGE, kind)
        page = await site.text(link)
        assert "Planned maintenance" in page
        assert not re.search('zqgrace|zqsecret|/mark"', page), kind

    site.platform.access.person = person(Role.VIEWER)
    page = await site.text(PAGE)
    assert "zqsecret" in page
    assert '/mark"' not in page
    await submit(site, 403)
    await call(site, 403)

    site.platform.access.person = may(grant(Role.ADMIN), grant(None, "/zqsecret"))
    for url in (PAGE, f"{PAGE}/story.md", API, "/api/v1/audit"):
        text = await site.text(url)
        assert marker.name in text
        assert "zqsecret" not in text, url


async def test_invalid_input_changes_nothing_and_is_kept_in_the_form(site: Site) -> None:
    assert "Enter a reason." in await submit(site, 400, reason=" ")
    page = await submit(site, 400, reason="x" * 251)
    assert f'value="{"x" * 251}"' in page
    assert 'value="planned" checked' in page
    await submit(site, 400, counts_as="fine")

    for field, value in (("reason", 7), ("counts_as", []), ("was", None), ("also", [1]), ("also", [[]]), ("also", 2)):
        assert [error["field"] for error in (await call(site, 400, **{field: value}))["errors"]] == [field]
    assert await read_kinds(site, 1) == ["downtime"]


async def test_second_of_two_operators_sees_the_change_of_the_first(site: Site) -> None:
    async with await site.listen(PAGE) as viewer:
        await message(viewer)
        await submit(site, reason="the first")
        await message_with(viewer, "the first")

    page = await submit(site, 409, counts_as="not-an-outage", reason="the second")
    for words in ("Somebody else has just changed", "the first", 'value="the second"', 'name="was" value="planned"'):
        assert words in page
    await call(site, 409, was="outage", counts_as="not-an-outage")
    assert await read_kinds(site, 1) == ["planned"]


@pytest.mark.gate
async def test_paths_of_an_ensemble_are_marked_together_as_far_as_one_operates_them(site: Site) -> None:
    for name, duration_ms in (("kafka", 200_000), ("solr", 200_000), ("zqlonger", 900_000), ("zqapart", 200_000)):
        await record_past_outage(site, name, duration_ms)
    site.platform.clusters.paths = ["orders", "kafka", "solr", "zqlonger"]
    operator = Grant("two", Role.OPERATOR, users=("*",), clusters=("orders", "kafka"))
    site.platform.access.person = may(grant(), operator)

    assert re.findall(r'name="also" value="(\S+)" (\w+)', await site.text(PAGE)) == [
        ("2.outage", "checked"),
        ("3.outage", "disabled"),
    ]
    assert (await fits_document(site, API))["other_path_ids"] == [2, 3]
    await call(site, 403, also=[2, 3])
    await call(site, 400, also=[5])
    await submit(site, 409, also="2.planned")
    assert await read_kinds(site, 1, 2, 3) == ["downtime"] * 3

    await submit(site, also="2.outage")
    assert await read_kinds(site, 1, 2, 3, 4, 5) == ["planned"] * 2 + ["downtime"] * 3
    await call(site, counts_as="outage", also=[2])
    assert await read_kinds(site, 1, 2) == ["downtime"] * 2


async def test_ongoing_outage_can_not_be_marked(tmp_path: Path) -> None:
    async with running_site(tmp_path, "a") as site:
        site["a"].drop()
        site["a"].time_out()
        await site.settled()
        assert '/mark"' not in await site.text(PAGE)
        assert "still ongoing" in await submit(site, 409)
        assert "still ongoing" in (await call(site, 409, by="Ann"))["detail"]


MAINTENANCE = SilenceDraft(Matchers(clusters=("a",)), "zqprivate", "ada", at(5), at(40), is_maintenance=True), at(0)


@pytest.mark.parametrize(
    ("steps", "options", "words"),
    [
        ({10: DROP, 12: SAME_SESSION}, {}, "A disconnect"),
        (LOSS | {60: NEW_SESSION}, {"blind": (9, 61)}, "A monitoring gap"),
        (LOSS | {30: NEW_SESSION}, {"silences": [MAINTENANCE]}, "during planned maintenance"),
    ],
)
async def test_what_is_no_outage_can_not_be_marked(tmp_path: Path, steps: Any, options: Any, words: str) -> None:
    async with site_after(tmp_path, one_run(steps), features=FEATURES, **options) as site:
        assert '/mark"' not in await site.text(PAGE)
        assert words in (await call(site, 409, by="Ann"))["detail"]


async def test_parts_of_an_outage_that_outlasts_its_maintenance_link_to_each_other(tmp_path: Path) -> None:
    runs = one_run(LOSS | {60: NEW_SESSION})
    async with site_after(tmp_path, runs, features=FEATURES, silences=[MAINTENANCE]) as site:
        planned, rest = await site.text(PAGE), await site.text("/timeline/outages/2")

        assert "This part ends with the planned maintenance" in planned
        assert '<a href="/timeline/outages/2">' in planned.partition("Afterwards")[2].partition("</dd>")[0]
        assert not re.search("Resolved|(period|badge)--lost", planned)
        assert "zqprivate" in planned.partition('id="planned-work" data-not-shared')[2].partition("</dd>")[0]
        assert "which the problem outlasted" in rest
        assert f'<a href="{PAGE}">' in rest.partition("Before:")[2].partition("</dd>")[0]
        assert "Session CONNECTED" in rest

        await submit(site, page="/timeline/outages/2", by="Ann")
        assert await read_kinds(site, 1, 2) == ["planned"] * 2


async def test_review_that_began_before_a_mark_does_not_undo_it(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    recorder = site.platform.outage_recorder
    review = recorder._review

    async def review_while_somebody_marks(row: Any, now: int) -> Any:
        monkeypatch.undo()
        reviewed = await review(row, now)
        await call(site)
        return reviewed

    await site.platform.store.write(update_rows, outages, cause="outdated", review_at=0)
    monkeypatch.setattr(recorder, "_review", review_while_somebody_marks)

    async def is_reviewed() -> bool:
        await recorder.update()
        return (await site.platform.store.read(find_row, outages, id=1))["cause"] != "outdated"

    await until(is_reviewed)
    assert await read_kinds(site, 1) == ["planned"]


async def test_one_of_two_replicas_wins_and_both_announce_it(tmp_path: Path, store_url: str) -> None:
    class Listener:
        heard = 0

        def on_change(self, _message: str, _cluster: str) -> None:
            self.heard += 1

    async with site_after(tmp_path, one_run(LOSS | {60: NEW_SESSION}), store_url=store_url) as site:
        active, seen = site.platform.outage_recorder, [await site.platform.outages.get(1)]
        standby = OutageRecorder(site.bus, site.platform, is_active=lambda: False, is_watched=bool, now=now_ms)
        listener = Listener()
        OUTAGES_CHANGED.subscribe(site.bus, listener.on_change)

        await standby.mark(seen, PLANNED)
        await active.update()
        await until(lambda: listener.heard == 2)

        seen = [await site.platform.outages.get(1)]
        results = await asyncio.gather(
            standby.mark(seen, replace(PLANNED, mark=OutageMark.NOT_AN_OUTAGE)),
            active.mark(seen, replace(PLANNED, mark=OutageMark.NONE)),
            return_exceptions=True,
        )
        assert {type(result) for result in results} == {type(None), MarkConflict}
        assert await read_kinds(site, 1) == [OutageKind.NOT_AN_OUTAGE if results[0] is None else OutageKind.DOWNTIME]
