"""The timeline's outages, folded lanes and other lists, and the one page of an outage."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator
from dataclasses import replace
from html import unescape
from pathlib import Path

import pytest
from yarl import URL

from tests.support.builders.changes import change, record
from tests.support.network.http import OUR_FORM
from tests.support.until import until
from tests.support.website.html import Page
from tests.support.website.people import Door, grant, may, person
from tests.support.website.site import Site, config_of, message, message_with, running_site
from tests.support.website.trouble import (
    block_writes_briefly,
    deny_access,
    disconnect_briefly,
    report_rule,
    start_maintenance,
)
from zkdash.access.permissions import Role
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause, EventKind, Observation, Severity
from zkdash.common.spans import HOUR_MS, MINUTE_MS
from zkdash.common.tags import ClusterIdentity
from zkdash.common.team_paths import to_stored_paths
from zkdash.ensemble.server_states import ServerState, ServerStateChange
from zkdash.ensemble.verdict import Health, Verdict
from zkdash.features.recorder.changes import Operation
from zkdash.features.timeline import outage_list
from zkdash.features.timeline.address import parse_address, spell_out_defaults
from zkdash.features.timeline.outage_rows import OutageRow, group_into_rows
from zkdash.history.topics import SERVER_STATES_RECORDED
from zkdash.rules.rule import Impact
from zkdash.status.outage_counts import keep_one_for_each_failure
from zkdash.status.outage_log import OutageLog
from zkdash.status.outages import Outage
from zkdash.status.uptime import Period
from zkdash.store import server_history
from zkdash.store.outages import OutageKind
from zkdash.store.rows import to_row
from zkdash.web.components.lanes import LaneSpan, merge_lanes

NAMES = ("a-us", "b-us", "c-us", "d-eu", "e-eu", "f-eu")
STARTED = 2 * len(NAMES)
NOON = 1_750_000_020_000


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[Site]:
    async with running_site(tmp_path, *NAMES) as running:
        yield running


async def lose(site: Site, *names: str) -> None:
    for name in names:
        site[name].drop("the cable")
        site[name].time_out()
    await site.settled()
    assert all(site.platform.alerts.current.get(name).groups for name in names)


async def shared(site: Site, address: str) -> str:
    form = {"of": address, "title": "", "lasts": "1h", "kind": "live", "password": ""}
    async with site.client.post("/shares", data=form, headers=OUR_FORM) as answer:
        return await site.text(re.findall(r"/s/[\w-]{20,}", await answer.text())[0])


def outage(cluster: str, minute: float, minutes: float = 1, cause: str = "No quorum.") -> Outage:
    start = NOON + round(minute * MINUTE_MS)
    return Outage(
        id=start,
        cluster=cluster,
        event_id=start,
        rule="lost",
        impact=Impact.UNAVAILABLE,
        started_at=start,
        ended_at=start + round(minutes * MINUTE_MS),
        cause=cause,
    )


def to_rows(*outages: Outage) -> list[OutageRow]:
    clusters = {outage.cluster: ClusterIdentity(outage.cluster, outage.cluster) for outage in outages}
    return group_into_rows(outages, clusters, cluster_count=len(NAMES), repeats_within_ms=HOUR_MS)


def summarize(row: OutageRow) -> str:
    return f"{row.headline}, {row.duration_text}"


def test_outages_at_once_and_repeated_ones_are_one_row_each() -> None:
    at_once = [outage(name, 0, 3) for name in NAMES[:3]]
    repeated = [outage("d-eu", minute) for minute in (100, 110, 120, 130)]
    assert [summarize(row) for row in to_rows(*at_once, *repeated, outage("d-eu", 500, 17))] == [
        "d-eu: unreachable, 17 min",
        "d-eu: 4 outages, 4 min total",
        "3 clusters in us: unreachable, 3 min",
    ]


async def test_steps_of_an_application_say_what_failed_and_leave_out_other_applications(site: Site) -> None:
    for subject, reason in (("kafka /a", "Kafka: one partition is offline."), ("flink /b", "Flink: no leader.")):
        firing = Observation("a-us", now_ms(), EventKind.RULE, Cause.FIRING, rule="app-unavailable", subject=subject)
        site.platform.events.record(replace(firing, severity=Severity.CRITICAL, reason=reason))
    await site.settled()

    rows, _, explanation = (await site.text("/timeline")).partition('id="explanation"')
    assert "Kafka problem" in rows
    assert "Flink: no leader" in explanation
    assert "Kafka" not in explanation


async def test_outage_of_an_application_names_its_path_to_those_who_see_all_znodes(site: Site) -> None:
    firing = Observation("a-us", now_ms(), EventKind.RULE, Cause.FIRING, rule="app-unavailable", subject="kafka /west")
    site.platform.events.record(
        replace(firing, severity=Severity.CRITICAL, reason="Offline.", paths=to_stored_paths(["/west"]))
    )
    await site.settled()
    assert "Kafka at /west is partly or fully unavailable." in await site.text("/api/v1/outages")

    site.platform.access = door = Door(site.platform.access)
    door.person = may(grant(), grant(None, "/west"))
    assert "Kafka is partly or fully unavailable." in await site.text("/api/v1/outages")
    assert "/west" not in await site.text("/timeline")

    door.person = person(Role.VIEWER, ("a-us",), ("/public",))
    assert "unavailable" not in await site.text("/api/v1/outages")


def test_trouble_of_an_application_has_its_name_and_rows_of_its_own() -> None:
    def of_kafka(record: Outage) -> Outage:
        return replace(record, rule="app-unavailable", subject="kafka /secret", impact=Impact.APP_UNAVAILABLE)

    at_once = [outage("a-us", 0, 3), outage("b-us", 0, 3), of_kafka(outage("c-us", 0, 3))]
    repeated = [of_kafka(outage("d-eu", minute)) for minute in (100, 110, 120, 130)]
    assert sorted(summarize(row) for row in to_rows(*at_once, *repeated)) == [
        "a-us: unreachable, 3 min",
        "b-us: unreachable, 3 min",
        "c-us: Kafka problem, 3 min",
        "d-eu: 4 Kafka problems, 4 min total",
    ]


@pytest.mark.parametrize(
    ("periods", "sizes"),
    [
        ([(0, 0.5), (0, 0.5), (1, 0.5)], [1, 1, 1]),
        ([(0, 9), (0.1, 0.2), (1, 0.5)], [1, 1, 1]),
        ([(0, 9), (0.1, 0.2), (1, 5), (1, 5)], [1, 3]),
        ([(0, 0.5)] * 3 + [(1, 0.5)] * 3, [3, 3]),
    ],
)
def test_only_outages_that_overlap_are_one_row(periods: list[tuple[float, float]], sizes: list[int]) -> None:
    rows = to_rows(*(outage(f"app{number}-us", *period) for number, period in enumerate(periods)))
    assert [len(row.outages) for row in rows] == sizes


def test_row_names_a_cause_only_if_all_its_outages_have_it() -> None:
    two = outage("a-us", 0), outage("b-us", 0)
    assert to_rows(*two, outage("c-us", 0))[0].summary == "No quorum."
    assert to_rows(*two, outage("c-us", 0, cause="No leader."))[0].summary == "Affects a-us, b-us and c-us."


def list_bars(page: str, name: str) -> set[str]:
    return set(re.findall(r"lane__bar--([\w-]+)", page.partition(f'id="lane-{name}"')[2].partition("</g>")[0]))


async def test_heading_lanes_and_rows_count_the_same_outages(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(outage_list, "MAX_RECONNECT_MS", HOUR_MS)  # however slow the machine is
    await block_writes_briefly(site, "a-us")
    await block_writes_briefly(site, "a-us")
    await disconnect_briefly(site, "a-us")
    await deny_access(site, "b-us")
    page = await site.text("/timeline")
    assert ">2 outages · 1 monitoring gap<" in page
    assert 'class="lanes__note">2 outages<' in page
    titles = re.findall(r'episode__what"><strong>.*?</strong> ([\w ]+)', page)
    assert titles == ["Not monitored", "Writes stalled", "Writes stalled"]
    assert "1 reconnect under 1 s" in page
    assert {"outage", "suspended"} < list_bars(page, "a-us")
    assert "lost" not in list_bars(page, "b-us")
    assert "4 clusters with no outages" in page


async def test_each_kind_has_its_own_name_and_only_downtime_is_red(site: Site) -> None:
    await start_maintenance(site, "c-us")
    await lose(site, "c-us")
    await block_writes_briefly(site, "a-us")
    await report_rule(site, "b-us", "app-unavailable")
    await report_rule(site, "d-eu", "data-lost")
    await report_rule(site, "e-eu", "data-lost")

    page = await site.text("/timeline")

    assert ">1 outage · 2 data losses · 1 application problem · 1 planned<" in page
    assert "ongoing, planned" in page
    assert 'lanes__note--maintenance">maintenance now<' in page
    for name, state in {"b-us": "application-problem", "d-eu": "data-loss"}.items():
        assert list_bars(page, name) - {"unknown", "connecting"} == {"connected", state}
    assert list_bars(page, "c-us") - {"unknown", "connecting", "up-in-maintenance"} == {"connected", "maintenance"}
    assert all(f"</svg>{text}</li>" in page for text in ("Planned outage", "Critical alert"))
    assert "Info alert" not in page


@pytest.mark.parametrize("url", ["/timeline", "/"])
async def test_open_page_gets_the_maintenance_of_a_cluster_that_stays_up(site: Site, url: str) -> None:
    async with await site.listen(url) as viewer:
        assert "lane__bar--up-in-maintenance" not in await message(viewer)
        await start_maintenance(site, "a-us")
        await message_with(viewer, 'id="lane-a-us"', "lane__bar--up-in-maintenance")
    assert not {"maintenance", "up-in-maintenance"} & list_bars(await site.text(url), "b-us")


async def test_outages_beyond_the_limit_are_still_counted(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(outage_list, "MAX_RECORDS_PER_KIND", 1)
    await block_writes_briefly(site, "a-us")
    await block_writes_briefly(site, "b-us")
    page = await site.text("/timeline")
    assert "2 outages. Showing the most recent" in page
    assert "4 clusters with no outages" in page


async def test_lanes_say_if_not_all_alerts_are_marked(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("zkdash.features.timeline.views.MAX_MARKED_INCIDENTS", 2)
    await lose(site, "a-us")
    assert "Only the latest alerts are marked" not in await site.text("/timeline")
    await lose(site, "b-us")
    assert "Only the latest alerts are marked" in await site.text("/timeline?range=1h")


async def test_incomplete_records_give_no_all_clear(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(OutageLog, "is_incomplete", True)
    for path in ("/timeline", "/clusters/a-us/availability"):
        page = await site.text(path)
        assert "Some outages may be missing" in page
        assert not re.search("No outages|clusters with no outages", page)


async def test_released_link_selects_the_outage_of_its_transition(site: Site) -> None:
    await report_rule(site, "a-us", "sync-timeout")
    await disconnect_briefly(site, "a-us")
    await report_rule(site, "d-eu", "sync-timeout")
    assert "a-us: writes stalled<" in await site.text(f"/timeline?outage={STARTED + 2}")


async def test_paths_whose_outages_began_with_one_event_can_each_be_selected(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(outage_list, "OUTAGES_PER_PAGE", 1)
    site.platform.clusters.paths = ["a-us", "b-us"]
    await block_writes_briefly(site, "a-us")
    links = re.findall('episode__link" href="([^"]+)', await site.text("/timeline"))
    for link, name in zip(links, ("b-us", "a-us"), strict=True):
        assert f"{name}: writes stalled" in await site.text(unescape(link))


def test_folded_lane_has_the_worst_state_and_is_unknown_only_where_all_are() -> None:
    one = [LaneSpan("unknown", 0, 2), LaneSpan("connected", 2, 9)]
    other = [LaneSpan("unknown", 0, 4), LaneSpan("lost", 4, 5), LaneSpan("connected", 5, 9)]
    spans = [(span.state, span.start) for span in merge_lanes([one, other])]
    assert spans == [("unknown", 0), ("connected", 2), ("lost", 4), ("connected", 5)]


def test_moving_later_ends_in_the_live_range() -> None:
    address, _ = parse_address(URL("?range=1h").query)
    earlier, _ = parse_address(URL(address.navigation_urls(NOON - HOUR_MS, NOON, NOON)["earlier"]).query)
    assert (earlier.filters.start, earlier.filters.end) == (NOON - 90 * MINUTE_MS, NOON - 30 * MINUTE_MS)
    later_url = earlier.navigation_urls(earlier.filters.start, earlier.filters.end, NOON)["later"]
    assert later_url == "/timeline?view=outages&range=1h"


async def test_outage_arrives_with_its_explanation_and_calm_clusters_are_folded(site: Site) -> None:
    async with await site.listen("/timeline") as viewer:
        assert "6 clusters with no outages" in await message(viewer)
        await lose(site, *NAMES[:3])
        await message_with(viewer, "3 clusters in us: unreachable<")
    await site.settled()
    page = await site.text("/timeline?range=30d")
    assert re.findall(r'<summary class="lanes__row"><span class="lanes__name">([^<]+)', page) == [
        "3 clusters in us",
        "3 clusters with no outages",
    ]
    assert page.count('class="episode__link"') == 1
    assert "Connection error: the cable." in page.partition('id="explanation"')[0]
    assert page.index('id="axis"') < page.index('id="lane-a-us"')
    assert "No outages, and no session was LOST." in await site.text("/timeline?q=EU")


async def test_timeline_without_rows_opens_the_fold_of_transitions(site: Site) -> None:
    for change_state in (site["a-us"].drop, site["a-us"].time_out):
        await until(lambda: now_ms() > site["a-us"].status.since)  # or the lane has no room for the state
        change_state()
    await site.settled()

    calm = await site.text("/timeline?q=eu")
    busy = await site.text("/timeline")

    assert 'id="minor" open' in calm
    assert re.search(r"1 start of monitoring.*3 clusters Not monitored CONNECTED", Page(calm).line)
    assert 'id="minor-with-rows">' in busy
    assert re.search(r"a-us Unreachable.* CONNECTED SUSPENDED .*LOST", Page(busy).line)


async def test_elections_are_a_filter_of_all_events(site: Site) -> None:
    assert "view=elections" not in await site.text("/timeline")
    assert "view=elections" in await site.text("/timeline?view=events")
    page = await site.text("/timeline?view=elections")
    assert {"All events", "Elections"} <= set(re.findall(r'aria-current="true">([^<]+)', page))


async def test_elections_and_lost_sessions_can_be_listed_alone(site: Site) -> None:
    leader, follower, now = ServerState.LEADER, ServerState.FOLLOWER, now_ms()
    changes = [
        ServerStateChange("a-us", "zk1", now - 50 * HOUR_MS, None, leader, epoch=1),
        ServerStateChange("a-us", "zk1", now - 9000, ServerState.SILENT, leader, epoch=1),
        ServerStateChange("a-us", "zk2", now - 5000, follower, leader, epoch=2),
    ]
    await site.platform.store.write(server_history.add_state_changes, [to_row(change) for change in changes])
    what = EventKind.APPLICATION, Cause.APPLICATION
    site.platform.events.record(Observation("a-us", now, *what, subject="sessions", reason="A client froze"))
    await site.recorded(STARTED + 1)

    elections = re.sub("<[^>]*>", "", await site.text("/timeline?view=elections"))
    assert re.findall(r"zk\d elected leader.*", elections) == ["zk2 elected leader (epoch 2)"]
    assert "Previous leader: zk1" in elections
    sessions = await site.text("/timeline?view=sessions")
    assert (sessions.count('<li class="event '), "A client froze" in sessions) == (1, True)
    assert "Recording is off" in await site.text("/timeline?view=changes")


async def test_elections_and_lost_sessions_arrive_live(site: Site) -> None:
    pages = "/timeline?view=elections", "/timeline?view=sessions"
    async with await site.listen(pages[0]) as elections, await site.listen(pages[1]) as sessions:
        assert "elected leader" not in await message(elections)
        assert "A client froze" not in await message(sessions)

        elected = ServerStateChange("a-us", "zk2", now_ms() - 5000, ServerState.FOLLOWER, ServerState.LEADER, epoch=2)
        await site.platform.store.write(server_history.add_state_changes, [to_row(elected)])
        site.bus.publish(SERVER_STATES_RECORDED, {"a-us"})
        await message_with(elections, "elected leader (epoch 2)")

        what = EventKind.APPLICATION, Cause.APPLICATION
        site.platform.events.record(Observation("a-us", now_ms(), *what, subject="sessions", reason="A client froze"))

        await message_with(sessions, "A client froze")


async def test_changes_arrive_live_without_what_the_visitor_may_not_see(site: Site) -> None:
    site.add(config_of("prod", record=("/",)))
    async with await site.listen("/timeline?view=changes") as viewer:
        assert "Changes are recorded in 1 of 7 clusters." in await message(viewer)
        await record(site, change("/open", Operation.SET, b"1"), change("/hidden", Operation.CREATE, b"2"))
        await message_with(viewer, "/open", "/hidden", "10.0.0.7")
    site.platform.access = door = Door(site.platform.access)
    door.person = may(grant(), grant(None, "/hidden"))
    page = await site.text("/timeline?view=changes")
    assert [text in page for text in ("/open", "/hidden", "10.0.0.7")] == [True, False, False]


async def test_cluster_without_a_quorum_is_red_before_its_session_is_lost(site: Site) -> None:
    site["a-us"].drop()
    await site.recorded(STARTED + 1)
    site.platform.ensemble.judged("a-us", Verdict(Health.NO_QUORUM, "1 of 3 serving", quorum=False, servers=3))
    page = await site.text("/timeline")
    assert 'lanes__note--lost">no quorum now' in page
    await report_rule(site, "a-us", "no-leader")
    page = await site.text("/timeline")
    assert "glyph--lost" in page.partition('id="outages"')[2].partition("</li>")[0]


async def test_earlier_share_link_still_lists_events_and_a_new_one_shows_the_outages(site: Site) -> None:
    await lose(site, "a-us")
    earlier = await shared(site, "/timeline")
    assert ('id="events"' in earlier, 'id="explanation"' in earlier) == (True, False)
    assert parse_address(URL("").query, is_shared=True)[0].filters.range == "1h"
    address = "/timeline?view=outages&range=24h"
    assert f'value="{address}"' in unescape(await site.text("/shares/new?of=/timeline"))
    assert 'id="explanation"' in await shared(site, address)
    assert spell_out_defaults("/alerts") == "/alerts"


async def test_failure_across_the_edge_of_a_maintenance_is_one_row_and_counts_once(site: Site) -> None:
    silence = await start_maintenance(site, "a-us")
    await lose(site, "a-us")
    await until(lambda: count_records(site, 1))
    await site.platform.alerts.actions.end_silence(silence.id, "ada")
    await until(lambda: count_records(site, 2))

    for url in ("/timeline", "/timeline?cluster=a-us"):
        page = await site.text(url)
        assert page.count('class="episode__link"') == 1
        assert 'id="outage-totals">1 outage<' in page
        assert "unplanned" in page.partition('id="explanation-lasted"')[2].partition("</p>")[0]
    assert ">1 outage</a>" in await site.text("/")
    for url in ("/timeline/uptime", "/clusters/a-us/availability"):
        assert "1 planned" not in await site.text(url), url

    site["a-us"].connect(2)
    await site.settled()
    await lose(site, "a-us")
    assert 'id="outage-totals">2 outages<' in await site.text("/timeline")


async def count_records(site: Site, number: int) -> bool:
    async with site.client.get("/api/v1/outages?kind=downtime&kind=planned") as response:
        return len((await response.json())["outages"]) == number


async def test_states_of_the_session_arrive_in_the_pane(site: Site) -> None:
    await lose(site, "a-us")

    async with await site.listen("/timeline") as viewer:
        assert re.findall(r'course__state">(\w+)', await message(viewer))[-2:] == ["SUSPENDED", "LOST"]
        site["a-us"].connect(2)
        pane = await message_with(viewer, "New session")

    assert re.findall(r'course__state">(\w+)', pane)[-3:] == ["SUSPENDED", "LOST", "CONNECTED"]


@pytest.mark.parametrize(
    ("down", "planned", "counts"),
    [
        ([(2, 3)], [(1, 2)], {"DOWNTIME": 1}),
        ([(1, 2), (3, 4), (5, 6)], [(2, 3), (4, 5)], {"DOWNTIME": 1}),
        ([(1, 2), (6, 7)], [(3, 4)], {"DOWNTIME": 2, "PLANNED": 1}),
        ([(1, 2), (5, 6)], [(2, 3), (4, 5)], {"DOWNTIME": 2}),
    ],
    ids=["overrun", "across two maintenances", "separate", "recovered during the maintenance"],
)
def test_parts_of_one_failure_count_once_and_separate_failures_each(down, planned, counts):
    records = {OutageKind.DOWNTIME: [Period(*at) for at in down], OutageKind.PLANNED: [Period(*at) for at in planned]}

    assert {kind.name: len(periods) for kind, periods in keep_one_for_each_failure(records).items()} == counts
