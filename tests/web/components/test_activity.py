"""All events, its filters and Recent activity have the same rows, however they are cut into pages."""

from __future__ import annotations

import random
import re
from collections.abc import AsyncIterator, Iterable
from dataclasses import replace
from typing import Any

import pytest
from yarl import URL

from tests.support.fakes.ensembles import HEALTHY
from tests.support.website.html import Page
from tests.support.website.people import person
from tests.support.website.site import READS, Site, running_site
from zkdash.access.permissions import Role
from zkdash.access.policies import THIRD_EDITION, choose_page_policy
from zkdash.common.clock import format_iso_time, now_ms
from zkdash.common.events import Cause, EventKind, Observation, Severity, State
from zkdash.common.sentences import Sentence, to_phrases
from zkdash.common.spans import HOUR_MS, MINUTE_MS
from zkdash.ensemble.samples import Server
from zkdash.ensemble.server_states import ServerState, ServerStateChange
from zkdash.features.timeline.address import parse_address
from zkdash.features.timeline.views import TIMELINE
from zkdash.store import server_history
from zkdash.store.activity import ActivityFilter
from zkdash.store.incidents import IncidentFilter
from zkdash.store.rows import from_row, to_row
from zkdash.web.components.activity import ActivityRow, read_activity
from zkdash.web.components.chronology import list_entries
from zkdash.web.core.visibility import Visible

pytestmark = pytest.mark.usefixtures("sqlite_without_thread")

LEADER, FOLLOWER, DOWN, SILENT = ServerState.LEADER, ServerState.FOLLOWER, ServerState.DOWN, ServerState.SILENT
START = now_ms() - 12 * HOUR_MS


def rule(cluster: str, at: int, name: str, subject: str, *, since: int | None = None) -> Observation:
    """Return that a rule fires for a condition that began at `since`, or else that it resolves."""
    cause = Cause.RESOLVED if since is None else Cause.FIRING
    reason = f"{subject} triggers {name}"
    phrases = Sentence(to_phrases(reason), cluster, since=since).to_json()
    fields = {"rule": name, "subject": subject, "reason": reason, "reason_phrases": phrases}
    return Observation(cluster, at, EventKind.RULE, cause, severity=Severity.WARNING, **fields)


async def record(site: Site, records: Iterable[Observation | ServerStateChange]) -> None:
    in_order = sorted(records, key=lambda each: each.at)
    if rows := [to_row(each) for each in in_order if isinstance(each, ServerStateChange)]:
        await site.platform.store.write(server_history.add_state_changes, rows)
    for each in in_order:
        if isinstance(each, Observation):
            site.platform.events.record(each)
    await site.settled()


def invent_history(cluster: str) -> Iterable[Observation | ServerStateChange]:
    """Yield failures, elections and rules that fire late or twice. Some are close together or at the same time."""
    choose = random.Random(cluster).choice
    at, epoch, leader = START, 1, "zk1"
    yield ServerStateChange(cluster, leader, at, None, LEADER, epoch=epoch)
    for _ in range(8):
        at += choose([20, 60, 600, 3000]) * 1000
        server, state, lasted = choose(["zk1", "zk2"]), choose([DOWN, SILENT]), choose([3, 70, 400]) * 1000
        role = LEADER if server == leader else FOLLOWER
        yield ServerStateChange(cluster, server, at, role, state, since=at - 2000)
        yield rule(cluster, at + lasted - 1000, "server-down", server, since=at)
        for delay in choose([(0,), (300_000,), (60_000, 600_000), (1_000_000,)]):
            yield rule(cluster, at + delay, "fsync", server, since=at)

        at += lasted
        yield rule(cluster, at + 1000, "server-down", server)
        if state is SILENT:
            yield ServerStateChange(cluster, server, at, state, role, epoch=epoch)
        else:
            epoch, leader = epoch + 1, server
            yield ServerStateChange(cluster, server, at, state, FOLLOWER, restarted=True)
            yield ServerStateChange(cluster, server, at + 2000, FOLLOWER, LEADER, epoch=epoch)
        yield Observation(cluster, at, EventKind.APPLICATION, Cause.APPLICATION, subject="sessions", reason="froze")


@pytest.fixture(scope="module")
async def shared_site(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    async with running_site(tmp_path_factory.mktemp("site"), "a", "b") as running:
        await record(running, [*invent_history("a"), *invent_history("b")])
        yield running


def see(site: Site, *clusters: str) -> Visible:
    return Visible(site.platform, person(Role.VIEWER, clusters or ("*",)).permissions)


async def read_all(visible: Visible, limit: int, until: int | None = None, **filters: Any) -> list[ActivityRow]:
    page = await read_activity(visible, ActivityFilter(**filters), since=START, until=until, limit=limit)
    assert len({row.at for row in page.rows[limit - 1 :]}) <= 1
    older = [] if page.older_than is None else await read_all(visible, limit, page.older_than, **filters)
    return [*page.rows, *older]


@READS
@pytest.mark.parametrize("limit", [1, 7])
async def test_pages_lose_and_repeat_nothing(shared_site: Site, limit: int) -> None:
    rows = await read_all(see(shared_site), limit)

    assert rows == await read_all(see(shared_site), 1000)
    events = await shared_site.platform.events.find(limit=1000)
    assert sorted(event.id for row in rows for event in row.events) == sorted(event.id for event in events)
    assert any(row.repeats for row in rows)

    changes = [each for each in invent_history("a") if isinstance(each, ServerStateChange)]
    entries = list_entries([event for event in reversed(events) if event.cluster == "a"], changes, START - 1)
    assert [row.entry for row in rows if row.cluster == "a"] == entries[::-1]


@READS
@pytest.mark.parametrize(
    ("filters", "matches"),
    [
        ({"only_elections": True}, lambda row: "elected leader" in row.entry.text),
        ({"states": [State.CONNECTED]}, lambda row: row.entry.text == "Session CONNECTED"),
        ({"subjects": ["sessions"]}, lambda row: row.entry.text == "Froze"),
        ({"clusters": ["b"]}, lambda row: row.cluster == "b"),
    ],
)
async def test_filter_shows_a_subset(shared_site: Site, filters: dict[str, Any], matches: Any) -> None:
    expected = [row.element_id for row in await read_all(see(shared_site), 1000) if matches(row)]

    assert expected
    assert [row.element_id for row in await read_all(see(shared_site), 3, **filters)] == expected


@pytest.mark.postgresql
async def test_pages_and_elections_work_on_postgresql(postgresql, tmp_path) -> None:
    async with running_site(tmp_path, "a", "b", store_url=postgresql.new_database()) as site:
        await record(site, invent_history("a"))
        rows = await read_all(see(site), 1000)

        assert await read_all(see(site), 7) == rows
        elections = [row.element_id for row in rows if "elected leader" in row.entry.text]
        assert [row.element_id for row in await read_all(see(site), 2, only_elections=True)] == elections


@READS
async def test_servers_of_hidden_clusters_have_no_rows(shared_site: Site) -> None:
    assert {row.cluster for row in await read_all(see(shared_site, "a"), 1000)} == {"a"}
    assert not await read_all(see(shared_site, "a"), 1000, clusters=["b"])


@READS
async def test_links_of_released_versions_get_no_changes_of_servers(shared_site: Site) -> None:
    policy = choose_page_policy(THIRD_EDITION, is_about_clients=False)
    permissions = replace(see(shared_site).permissions, policy=policy)
    address, _problems = parse_address(URL("?view=events").query)

    rows = (await shared_site.find(TIMELINE).read(address, permissions)).activity.rows

    assert rows
    assert all(row.event for row in rows)


async def test_page_reads_about_what_it_shows_and_finds_a_late_rule_among_many(tmp_path, monkeypatch) -> None:
    async with running_site(tmp_path, "a", "b") as site:
        flapping = [ServerStateChange("b", "zk1", START + n * MINUTE_MS, FOLLOWER, DOWN) for n in range(2, 600)]
        await record(site, [*flapping, rule("a", START + 14 * MINUTE_MS, "fsync", "zk1", since=START + 1)])
        read = []
        monkeypatch.setattr("zkdash.web.components.activity.from_row", lambda *row: read.append(row) or from_row(*row))

        assert len((await read_activity(see(site), ActivityFilter(), since=START, limit=10)).rows) == 10
        assert len(read) < 20
        (late,) = await read_all(see(site), 1, until=START + MINUTE_MS)
        assert (late.at, late.event.rule) == (START + 1, "fsync")


async def test_later_alerts_do_not_displace_the_marks_of_a_past_range(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr("zkdash.features.timeline.views.MAX_MARKED_INCIDENTS", 1)
    async with running_site(tmp_path, "a") as site:
        times = {"zk1": START + 10_000, "zk2": START + 5 * MINUTE_MS}
        await record(site, [rule("a", at, "fsync", server, since=at) for server, at in times.items()])

        page = await site.text(f"/timeline?from={format_iso_time(START)}&to={format_iso_time(START + MINUTE_MS)}")

    assert "lane__incident" in page.partition('id="lane-a"')[2].partition('class="legend"')[0]


async def test_server_that_came_back_while_not_monitored_is_back_up(tmp_path) -> None:
    async with running_site(tmp_path, "a") as site:
        changes = [
            ServerStateChange("a", "zk1", START, FOLLOWER, DOWN),
            ServerStateChange("a", "zk2", START, None, FOLLOWER),
            ServerStateChange("a", "zk1", START + HOUR_MS, None, FOLLOWER),
            ServerStateChange("a", "zk2", START + HOUR_MS, None, FOLLOWER),
        ]
        await record(site, changes)

        text = Page(
            await site.text(f"/timeline?view=events&range=own&from={format_iso_time(START + 30 * MINUTE_MS)}")
        ).line

    assert "zk1 is back up · Found when monitoring started" in text
    assert "zk2" not in text
    assert "zk1 is down" not in text


async def test_dead_server_is_the_newest_row_and_has_one_name(tmp_path) -> None:
    async with running_site(tmp_path, "a") as site:
        await site.settled()
        servers = tuple(Server(f"zk:{number}", "zk", number, number=number) for number in (1, 2))
        site.platform.ensemble.judged("a", HEALTHY, servers=servers)
        at = now_ms() + 1
        await record(
            site,
            [
                ServerStateChange("a", "zk:2", at - 9000, FOLLOWER, LEADER, epoch=2),
                rule("a", at - 9000, "restarted", "zk:1", since=at - 9000),
                ServerStateChange("a", "zk:1", at, FOLLOWER, DOWN, why="refused by zk:1"),
                rule("a", at + 1, "server-down", "zk:1", since=at),
                rule("a", at + 2, "restarted", "zk:1"),
            ],
        )

        for url, list_id in (("/timeline?view=events", "events"), ("/clusters/a", "alerts")):
            rows = re.search(f'id="{list_id}".*?</ol>', await site.text(url), re.DOTALL)[0].split("<li ")[1:]
            texts = [Page(f"<li {row}").text for row in rows]
            assert "server.1 is down · Refused by server.1" in texts[0], url
            assert "server.2 elected leader (epoch 2)" in texts[-1], url
            assert not re.search("zk:[12]|restarted", " ".join(texts)), url
        for event in await site.platform.events.find(subjects=["zk:1"]):
            assert "server.1" in (await site.text(f"/timeline/events/{event.id}")).partition("</title>")[0]


@pytest.fixture
async def site(tmp_path) -> AsyncIterator[Site]:
    async with running_site(tmp_path, "a") as running:
        yield running


async def test_page_of_an_event_begins_with_its_row_and_omits_what_is_empty(site: Site) -> None:
    at = now_ms()
    failure = ServerStateChange("a", "zk1", at - 60_000, FOLLOWER, DOWN, why="connection refused")
    fired = rule("a", at, "server-down", "zk1", since=failure.at)
    await record(site, [failure, fired, replace(fired, at=at + 1, severity=Severity.CRITICAL)])
    (alert,) = await site.platform.alerts.incidents(IncidentFilter(rules=("server-down",)), 10)
    worse, first = await site.platform.events.find(subjects=["zk1"])

    html = (await site.text(f"/timeline/events/{first.id}")).partition('id="event"')[2].partition("</section>")[0]
    assert re.search("zk1 is down · Connection refused Alert fired: server down", Page(f"<p {html}").line)
    assert not re.search("Cause|Server|Session|none|–", Page(f"<p {html}").text)
    for event in (first, worse):
        assert f'href="/alerts/incidents/{alert.id}">server down' in await site.text(f"/timeline/events/{event.id}")


@pytest.mark.parametrize(
    ("subject", "delay_ms", "symbols"),
    [("kafka /a", 20, ["lost"]), ("kafka /b", 20, ["unknown", "lost"]), ("kafka /a", -9000, ["unknown", "lost"])],
)
async def test_failure_of_an_application_has_one_row(site: Site, subject, delay_ms, symbols) -> None:
    at = now_ms() - 60_000
    change = Observation("a", at + delay_ms, EventKind.APPLICATION, Cause.APPLICATION, subject=subject, reason="left")
    fired = replace(rule("a", at + 30_000, "app-unavailable", "kafka /a", since=at), severity=Severity.CRITICAL)
    await record(site, [change, fired])

    events = (await site.platform.events.find(subjects=["kafka /a", "kafka /b"]))[::-1]
    assert sorted((entry.symbol for entry in list_entries(events, (), since=0)), reverse=True) == symbols


async def test_recent_activity_is_about_the_clusters_and_joins_only_what_is_the_same(tmp_path) -> None:
    async with running_site(tmp_path, "a", "b") as site:
        site.platform.clusters.paths = ["a", "b"]
        site["b"].drop()
        site["b"].connect()
        await site.settled()

        assert "Monitoring started" in await site.text("/timeline?view=events")
        assert "Monitoring started" not in await site.text("/clusters/a") + await site.text("/")
        rows = re.search('id="recent".*?</ol>', await site.text("/"), re.DOTALL)[0].split("<li ")[1:]
        assert [re.search(r"(a and b|b) session (\w+)", Page(f"<li {row}").line.lower()).groups() for row in rows] == [
            ("b", "connected"),
            ("b", "suspended"),
            ("a and b", "connected"),
        ]


@READS
async def test_cluster_has_one_page_called_expired_sessions(shared_site: Site) -> None:
    page = await shared_site.text("/timeline?cluster=a&view=sessions")

    assert {"All events", "Client sessions"} <= set(re.findall(r'aria-current="true">([^<]+)', page))
    assert set(re.findall(r'href="([^"]+)"[^>]*>Expired sessions', page)) == {"/clusters/a/losses"}
    assert "Froze" in page
