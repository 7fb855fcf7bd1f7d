"""An ensemble's pages (summary, servers, charts and tables), and the same data as JSON."""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio

from tests.support.builders.verdicts import view_of
from tests.support.deadlines import patience_s
from tests.support.fakes.clock import skip_ahead
from tests.support.fakes.ensembles import HEALTHY, dead, serving
from tests.support.until import until
from tests.support.website.html import Page
from tests.support.website.share_links import creating_links_of_edition, share
from tests.support.website.site import READS, Site, message_with, running_site
from tests.support.website.trouble import report_rule
from zkdash.access.policies import CURRENT_EDITION, THIRD_EDITION
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause, State
from zkdash.common.sentences import Sentence, to_phrases
from zkdash.ensemble.facts import ServerConfig
from zkdash.ensemble.samples import ServerRole
from zkdash.ensemble.verdict import Health, Verdict
from zkdash.features.clusters import servers
from zkdash.features.clusters.api import to_health_word
from zkdash.features.clusters.chart_data import CHARTS
from zkdash.history import HistoryService
from zkdash.web.components.sparkline import Sparkline
from zkdash.web.live.service import LIVE_PAGES
from zkdash.zookeeper.admin import Command, CommandFailure, FailureReason

LEADER, SECOND, THIRD = "zk1:2181", "zk2:2181", "zk3:2181"


def with_servers(running: Site) -> Site:
    """Replace what is known of the ensemble by three healthy servers."""
    running.platform.ensemble.judged(
        "a", HEALTHY, servers=(), samples={}, full_samples={}, refusals={}, unprobed_members=()
    )
    running.platform.ensemble.told(serving(LEADER, ServerRole.LEADER), serving(SECOND), serving(THIRD))
    return running


@pytest.fixture(scope="module")
async def running(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    async with running_site(tmp_path_factory.mktemp("site"), "a") as one:
        yield one


@pytest_asyncio.fixture(loop_scope="module")
async def site(running: Site) -> Site:
    """A site that has samples of other tests in its history."""
    return with_servers(running)


@pytest.fixture
async def own_site(tmp_path: Path) -> AsyncIterator[Site]:
    async with running_site(tmp_path, "a") as one:
        yield with_servers(one)


async def api(site: Site, path: str, status: int = 200) -> Any:
    return json.loads(await site.text(f"/api/v1/clusters/a/{path}", status))


@pytest.mark.parametrize("path", ["", "/charts", f"/servers/{LEADER}"])
async def test_open_page_shows_figures_within_five_seconds_but_not_after_each_probe(own_site, monkeypatch, path):
    monkeypatch.setattr("zkdash.web.live.service.CHECKS_PER_S", 0.01)  # as with hundreds of open pages
    async with await own_site.listen(f"/clusters/a{path}") as viewer:
        (page,) = own_site.client.app[LIVE_PAGES].pages
        await until(lambda: page.is_current)
        followers = [serving(name, num_alive_connections=0.0) for name in (SECOND, THIRD)]
        own_site.platform.ensemble.told(serving(LEADER, ServerRole.LEADER, num_alive_connections=987.0), *followers)
        assert page.is_current

        renderings = page.renderings.number
        skipped_ms = 0
        while page.is_current and page.renderings.number == renderings:
            assert skipped_ms < 4900
            skipped_ms += 50
            skip_ahead(0.05)
            await asyncio.sleep(0)  # one round of the event loop, in which due timers fire
        await message_with(viewer, "987")

        await until(lambda: page.is_current)
        own_site.platform.ensemble.judged("a", replace(HEALTHY, health=Health.DEGRADED, down=(THIRD,)))
        assert not page.is_current


@READS
async def test_uptime_says_that_an_election_resets_it(site: Site) -> None:
    assert "since startup or the last election" in await site.text(f"/clusters/a/servers/{LEADER}")
    assert "/glossary#uptime" in await site.text("/clusters/a")


@pytest.mark.main_way
@READS
async def test_the_cluster_page_has_the_verdict_and_a_row_for_each_server(site: Site) -> None:
    text = await site.text("/clusters/a")
    assert "3 of 3 serving, leader zk1:2181, tolerates 1 failure" in text
    assert text.count('data-state="serving"') == 3
    assert 'data-role="leader"' in text
    assert "/clusters/a/servers/zk1%3A2181" in text
    assert '<data value="1.25">1.25</data> ms' in text
    assert "0x100000005" in text
    assert "3.9.3" in text


@pytest.mark.main_way
@READS
async def test_dead_idle_and_silent_servers_are_distinguished(
    site: Site,
) -> None:
    silent = dead(THIRD, "no response within 2 s")
    site.platform.ensemble.told(dead(SECOND), silent)
    text = await site.text("/clusters/a")
    assert text.count('data-state="down"') == 2
    assert "connection refused" in text
    assert (await api(site, f"servers/{SECOND}"))["state"] == "down"
    assert (await api(site, f"servers/{SECOND}"))["metrics"] == {}


@READS
async def test_warnings_name_unusual_servers(site: Site) -> None:
    odd = Verdict(
        Health.DEGRADED,
        "2 of 3 serving",
        out_of_quorum=(THIRD,),
        skew={"3.8.4": (LEADER,), "3.9.3": (SECOND, THIRD)},
        drift={"tickTime": {"2000": (LEADER,), "3000": (SECOND,)}},
        lag={SECOND: 4321},
        diverged={"1a": (LEADER,), "2b": (SECOND,)},
    )
    site.platform.ensemble.judged("a", odd, unprobed_members=(("2 more", "their ports are not known"),))
    page = Page(await site.text("/clusters/a"))
    for words in (
        "Out of quorum: zk3:2181.",
        "Versions differ: 3.8.4 on zk1:2181, 3.9.3 on zk2:2181 and zk3:2181.",
        "Setting tickTime differs: 2000 on zk1:2181, 3000 on zk2:2181.",
        "zk2:2181 is 4,321 transactions behind the leader.",
        "Data digests differ",
        "Can't probe 2 more: their ports are not known.",
    ):
        assert words in page.text, words


@pytest.mark.parametrize(
    ("stands", "word", "display_state", "role", "why"),
    [
        ("follower", "serving", "connected", "follower", ""),
        ("down", "down", "lost", "unknown", "connection refused"),
        ("silent", "not responding", "lost", "unknown", "timed out"),
        (
            "closes connections",
            "closing connections",
            "suspended",
            "unknown",
            "it's closing connections without responding",
        ),
        ("not reachable", "unreachable", "unknown", "unknown", "timed out"),
        ("unclear", "unknown", "unknown", "unknown", "its answer to srvr is invalid"),
        ("other ensemble", "other ensemble", "suspended", "follower", "its data is another's"),
        (
            "load-balancer",
            "serving",
            "connected",
            "load-balancer",
            "several servers respond at this address, which suggests a load balancer",
        ),
    ],
)
def test_a_servers_state_is_a_word_and_a_shape(stands: str, word: str, display_state: str, role: str, why: str) -> None:
    view = view_of(f"leader, follower, {stands}", "the leader counts 3 in sync" if stands == "not reachable" else "")
    row = servers.build_row(view, view.servers[2], Sparkline("", ""), None)
    assert (row.state_text, row.display_state, row.role, row.remarks) == (word, display_state, role, why)


def make_all_servers_stock(site: Site) -> None:
    names = [server.name for server in site.platform.ensemble.latest("a").servers]
    for name in names:
        site.platform.ensemble.told(replace(serving(name), metrics={"znode_count": 5}))
    refusals = {name: (CommandFailure(name, Command.MNTR, FailureReason.NOT_ALLOWED, "", ("add",)),) for name in names}
    configs = dict.fromkeys(names, ServerConfig(refuses_conf=True))
    site.platform.ensemble.judged("a", HEALTHY, refusals=refusals, server_configs=configs)


async def test_one_folded_row_replaces_the_charts_that_need_more_than_srvr(own_site):
    page = await own_site.text("/clusters/a/charts")
    assert ("4lw.commands.whitelist" in page, 'id="chart-fsynctime"' in page) == (False, True)

    make_all_servers_stock(own_site)

    page = await own_site.text("/clusters/a/charts")
    assert Page(page).text.count("4lw.commands.whitelist") == 1
    assert [chart for chart in CHARTS if (f'id="chart-{chart.metric}"' in page) is chart.needs_full_probe] == []
    assert 'id="chart-fsynctime"' in await own_site.text("/clusters/a/charts?metric=fsynctime")
    assert "4lw" not in await own_site.text(await share(own_site, "/clusters/a/charts"))


def test_leader_that_accepts_no_clients_is_shown_as_leader() -> None:
    view = view_of("follower, follower, not serving")
    row = servers.build_row(view, view.servers[2], Sparkline("", ""), None)
    assert (row.state_text, row.role, row.remarks) == ("serving", "leader", "accepts no clients (leaderServes=no)")


async def test_server_page_lists_failed_commands_but_leaves_refused_ones_to_the_block(own_site: Site) -> None:
    refused = CommandFailure(LEADER, Command.MNTR, FailureReason.NOT_ALLOWED, "not in its list", ("add words",))
    failed = CommandFailure(LEADER, Command.MNTR, FailureReason.NONSENSE, "mntr timed out")
    own_site.platform.ensemble.judged("a", HEALTHY, refusals={LEADER: (refused, failed)})
    page = await own_site.text(f"/clusters/a/servers/{LEADER}")
    assert ("not in its list" in page, "mntr timed out" in page) == (False, True)


@READS
async def test_changed_state_of_a_server_reaches_the_page(site: Site) -> None:
    websocket = await site.listen("/clusters/a")
    await message_with(websocket, 'id="servers"')
    site.platform.ensemble.told(serving(LEADER, ServerRole.LEADER), dead(SECOND), serving(THIRD))
    sent = await message_with(websocket, "server-zk2_3a_2181")
    assert 'data-state="down"' in sent
    await websocket.close()


@READS
async def test_changed_verdict_updates_the_page_and_the_card(site: Site) -> None:
    websocket = await site.listen("/clusters/a", "/")
    site.platform.ensemble.judged("a", Verdict(Health.AT_RISK, "2 of 3 serving, no fault tolerance left"))
    assert "2 of 3 serving, no fault tolerance left" in await message_with(websocket, 'data-health="at-risk"')
    assert "2 of 3 serving, no fault tolerance left" in await site.text("/")
    await websocket.close()


@READS
async def test_card_shows_partial_knowledge(site: Site) -> None:
    site.platform.ensemble.judged(
        "a", Verdict(Health.UNKNOWN, "serving, but no server reports its status", quorum=True)
    )
    assert "Serving, but no server reports its status" in await site.text("/")
    site.platform.ensemble.judged("a", Verdict(Health.NOT_PROBED, "its servers are not probed"))
    assert "no server reports its status" not in await site.text("/")


@READS
async def test_samples_without_a_new_verdict_do_not_render_the_card(site: Site) -> None:
    from zkdash.features.overview.board import BOARD

    board = site.client.app[BOARD]  # type: ignore[union-attr]  # a running site has one
    before = board.change_counter
    for number in range(50):  # no other task runs during this loop
        site.platform.ensemble.told(serving(LEADER, ServerRole.LEADER, avg_latency=float(number)))
    assert board.change_counter == before


@READS
async def test_unprobed_and_never_connected_clusters_are_labelled(site: Site) -> None:
    assert "no response yet" in await _page_of(site, Verdict(Health.UNKNOWN, "not probed yet"))
    assert "probe = no" in await _page_of(site, Verdict(Health.NOT_PROBED, "probes are disabled (probe = no)"))


async def _page_of(site: Site, verdict: Verdict) -> str:
    site.platform.ensemble.judged("a", verdict, servers=(), samples={}, full_samples={})
    return await site.text("/clusters/a")


@READS
async def test_server_page_describes_all_metrics_and_filters_them(site: Site) -> None:
    site.platform.ensemble.told(serving(LEADER, ServerRole.LEADER, from_the_future=7.0))
    here = f"/clusters/a/servers/{LEADER}"
    page = Page(await site.text(here))
    assert "Queued requests." in page.text
    assert "from_the_future" in page.text
    (form,) = (attributes for tag, attributes in page.tags if tag == "form" and "data-filters" in attributes)
    assert (form["method"], "action" in form, "q" in page.attribute("name")) == ("get", False, True)
    assert ("button", {"class": "button no-js", "type": "submit"}) in page.tags
    found = Page(await site.text(f"{here}?q=fsync"))
    assert "Time to fsync the transaction log." in found.text
    assert "from_the_future" not in found.text
    assert "No metrics match “nonsense”" in await site.text(f"{here}?q=nonsense")
    await site.text("/clusters/a/servers/nobody:1", 404)


async def test_new_event_updates_the_lane_above_the_charts(own_site: Site) -> None:
    page = await own_site.text("/clusters/a/charts?range=15m")
    assert "page=%2Fclusters%2Fa%2Fcharts%3Frange%3D15m" in page
    assert 'id="lane-server-zk1_3a_2181"' in page
    websocket = await own_site.listen("/clusters/a/charts?range=15m")
    await message_with(websocket, 'id="causes"')
    own_site["a"].drop("the cable was cut")
    assert "the cable was cut" in await message_with(websocket, "mark--suspended")
    await websocket.close()


@READS
async def test_full_disk_is_reported_above_the_charts(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(HistoryService, "trouble", property(lambda _: "3 MiB are free on the disk"))
    for page in ("charts?range=15m", f"servers/{LEADER}"):
        text = await site.text(f"/clusters/a/{page}")
        assert "Metrics aren't being recorded." in text
        assert "3 MiB are free on the disk" in text
        assert 'id="causes"' in text


@READS
async def test_server_states_are_also_a_list(site: Site) -> None:
    async def page() -> str:
        text = await site.text("/clusters/a/charts?range=15m")
        return text if "Server states as a table" in text else ""

    listed = (await until(page, what="the states to be written")).partition('id="periods"')[2].partition("</table>")[0]
    led = rf'<span class="mono">{LEADER}</span></th><td class="periods__leader">.*leader</span></td>'
    assert re.search(led, listed)


async def test_dead_server_keeps_its_last_figures_and_says_what_to_check(own_site: Site) -> None:
    ensemble = own_site.platform.ensemble
    ensemble.judged("a", replace(HEALTHY, down=(THIRD,)))
    ensemble.told(replace(dead(THIRD), at=now_ms() + 1))
    ensemble.told(replace(dead(THIRD), at=now_ms() + 2, full=True))

    async def page_with_start() -> str:
        html = await own_site.text(f"/clusters/a/servers/{THIRD}")
        return html if "chart-band--gap" in html else ""

    html = await until(page_with_start, what="the change to be stored")
    text = " ".join(Page(html).text.split())
    for words in ("zk3 down for", "Refusing connections since", "running on zk3.", "Follower for 1 min", "0x100000005"):
        assert words in text
    assert "1,204 last known" in text
    assert "8 metrics, as of" in text
    assert "<title>zk3 (zk3:2181) · " in html
    assert "–" not in html.partition('id="server"')[2].partition('id="server-states"')[0]


async def test_last_figures_come_from_the_history_after_a_restart_of_zkdash(own_site: Site) -> None:
    name = "zk4:2181"
    own_site.platform.history.record([serving(name, at=now_ms() - 600_000, num_alive_connections=47.0)])
    await write_samples(own_site)
    own_site.platform.ensemble.told(dead(name))
    assert "47 last known" in " ".join(Page(await own_site.text(f"/clusters/a/servers/{name}")).text.split())


async def test_server_page_starts_folded_and_links_to_its_own_alert(own_site: Site) -> None:
    here = f"/clusters/a/servers/{THIRD}"
    own_site.platform.ensemble.judged("a", replace(HEALTHY, down=(SECOND, THIRD)))
    await report_rule(own_site, "a", "server-down", subject=SECOND)
    html = await own_site.text(here)
    assert "Open alert" not in html.partition('id="server"')[2]
    assert re.findall(r'<details class="chart-group" id="([a-z-]+)" open', html) == []
    assert 'id="server-metrics" open' in await own_site.text(f"{here}?q=fsync")
    assert "Open alert" in (await own_site.text(f"/clusters/a/servers/{SECOND}")).partition('id="server"')[2]


@pytest.mark.parametrize(("edition", "chart_count"), [(THIRD_EDITION, 4), (CURRENT_EDITION, 6)])
async def test_old_link_to_a_server_keeps_its_four_charts(own_site, edition, chart_count):
    with creating_links_of_edition(edition):
        link = await share(own_site, f"/clusters/a/servers/{THIRD}")

    assert (await own_site.text(link)).count("<h3") == chart_count


async def test_settings_and_next_step_are_not_shared(own_site: Site) -> None:
    here = f"/clusters/a/servers/{THIRD}"
    config = ServerConfig(settings={"tick_time": "2000", "client_port_listen_backlog": "-1", "voters": "1, 2, 3"})
    own_site.platform.ensemble.judged("a", replace(HEALTHY, down=(THIRD,)), server_configs={THIRD: config})
    text = " ".join(Page(await own_site.text(here)).text.split())
    assert re.search("tickTime ?2,000 ms", text)
    assert "Backlog" not in text

    shared = await own_site.text(await share(own_site, here))
    assert "Refusing connections" in shared
    assert [words for words in ("tickTime", "Next step", "ssh --") if words in shared] == []


async def test_stock_server_says_what_fsync_time_and_settings_require(own_site: Site) -> None:
    here = f"/clusters/a/servers/{SECOND}"
    assert "Requires" not in await own_site.text(here)
    make_all_servers_stock(own_site)
    html = await own_site.text(here)
    assert Page(html).text.count("4lw.commands.whitelist") == 1
    assert ('id="chart-fsynctime"' in html, 'id="server-settings"' in html) == (False, False)

    own_site.platform.ensemble.told(replace(serving(SECOND), ok=False, metrics={}))
    assert 'id="chart-fsynctime"' not in await own_site.text(here)


@READS
async def test_hostile_names_and_versions_are_text(site: Site) -> None:
    name = '"><script>alert(1)</script>:2181'
    site.platform.ensemble.told(serving(name, **{"<script>x</script>": 1.0}))
    site.platform.ensemble.judged("a", Verdict(Health.HEALTHY, "<script>alert(2)</script>"))
    for path in (
        "/clusters/a",
        "/",
        "/clusters/a/charts",
        "/clusters/a/servers/%22%3E%3Cscript%3Ealert(1)%3C%2Fscript%3E:2181",
    ):
        text = await site.text(path)
        assert "<script>alert" not in text
        assert "<script>x" not in text


async def write_samples(site: Site) -> None:
    """Write the queued samples, however long that takes, and stop recording."""
    await site.platform.history._writer.stop(patience_s())


async def test_the_charts_table_and_the_api_have_the_same_numbers(own_site: Site) -> None:
    now = now_ms() // 60_000 * 60_000
    samples = [serving(LEADER, ServerRole.LEADER, at=now - 15_000 * n, avg_latency=float(n % 7)) for n in range(1, 40)]
    own_site.platform.history.record(samples)
    await write_samples(own_site)
    since, until_ms = now - 600_000, now
    series = await api(own_site, f"series?metric=avg_latency&server={LEADER}&since={since}&until={until_ms}")
    (line,) = series["series"]
    averages = [value for value in line["avg"] if value is not None]
    assert len(averages) > 30
    asked = "range=own&from={}&to={}&metric=avg_latency&as=tables".format(*(_moment(at) for at in (since, until_ms)))
    page = Page(await own_site.text(f"/clusters/a/charts?{asked}&server={LEADER}"))
    assert [float(value) for value in page.attribute("data-value")] == averages[::-1]


def _moment(at: int) -> str:
    from datetime import UTC, datetime

    return datetime.fromtimestamp(at / 1000, UTC).strftime("%Y-%m-%dT%H:%M:%S")


async def test_sparkline_shows_the_recorded_latency(own_site: Site) -> None:
    now = now_ms()
    for minutes, latency in ((40, 7.0), (2, 2.5)):
        own_site.platform.history.record(
            [serving(LEADER, ServerRole.LEADER, at=now - minutes * 60_000, avg_latency=latency)]
        )
    await write_samples(own_site)
    assert "latency in the last hour: up to 7 ms, last " in await own_site.text("/clusters/a")


@READS
async def test_invalid_chart_queries_are_rejected(site: Site) -> None:
    for query, words in [
        ("metric=nonsense", "Unknown metric"),
        ("server=nobody:1", "has no server"),
        ("as=pictures", "Unknown format"),
        ("range=own&from=2026-01-01T00:00:00&to=2026-01-01T00:00:01", "at least 5 s long"),
        ("range=1y", "Unknown range"),
    ]:
        assert words in await site.text(f"/clusters/a/charts?{query}", 400)


@READS
async def test_api_explains_invalid_parameters(site: Site) -> None:
    assert "Allowed: " in (await api(site, "series?metric=x", 400))["detail"]
    assert "must be before" in (await api(site, "series?since=5&until=5", 400))["detail"]
    assert "from 2 to 600" in (await api(site, "series?points=601", 400))["detail"]
    assert "from 2 to 600" in (await api(site, "series?points=1", 400))["detail"]
    await api(site, "servers/nobody:1", 404)


async def test_health_is_the_verdict_if_connected_and_otherwise_the_state(own_site: Site) -> None:
    async def health() -> str:
        return str(json.loads(await own_site.text("/api/v1/clusters/a"))["health"])

    assert await health() == "healthy"
    own_site.platform.ensemble.judged("a", Verdict(Health.UNKNOWN, "nobody knows"))
    assert await health() == "ok"
    own_site.platform.ensemble.judged("a", HEALTHY)
    own_site["a"].drop()
    assert await health() == "suspended"


def test_health_is_unknown_until_a_server_was_asked() -> None:
    assert to_health_word(State.LOST, Cause.STARTING, None) == "unknown"
    assert to_health_word(State.LOST, Cause.NEVER_CONNECTED, None) == "lost"


async def test_own_problems_are_shown_on_every_page(own_site: Site) -> None:
    own_site.platform.ensemble.offline = "all clusters went silent at once"
    own_site.bus.PubSub.publish("Ensemble.offline!", own_site.platform.ensemble.offline)
    for path in ("/", "/clusters/a", "/clusters/a/charts"):
        assert "zkdash is offline or overloaded" in await own_site.text(path)


async def test_summary_has_five_numbers_and_no_box_until_there_is_trouble(own_site: Site) -> None:
    text = await own_site.text("/clusters/a")
    vitals = " ".join(Page(text.partition('id="vitals"')[2].partition("</ul>")[0]).text.split())
    for words in ("Latency 1.2 ms", "Requests No data", "Connections 36", "Znodes 1,204", "Data size 2"):
        assert words in vitals
    assert "verdict--calm" in text
    assert 'id="lane-server-zk1_3a_2181"' in text.partition('id="servers"')[2].partition("</tbody>")[0]
    assert 'href="/clusters/a/next">View all' in text
    own_site.platform.ensemble.judged("a", Verdict(Health.AT_RISK, "2 of 3 serving", serving=2, unreachable=("zk4",)))
    text = await own_site.text("/clusters/a")
    assert "trouble--suspended" in text
    assert "≥ 36" in text


async def test_lanes_of_a_new_installation_begin_when_it_was_started(own_site: Site) -> None:
    await own_site.recorded(2)
    (since,) = re.findall(r'id="lane-a"[^>]*data-since="(\d+)"', await own_site.text("/clusters/a"))
    assert int(since) >= own_site.bus.heard["Event.recorded!"][0].at - 1000


async def test_rule_that_is_no_longer_checked_is_not_marked_as_resolved(own_site: Site) -> None:
    reason = Sentence(to_phrases("the rule is off"), "a", is_unwatched=True)
    await report_rule(own_site, "a", "fsync")
    await report_rule(own_site, "a", "fsync", Cause.RESOLVED, reason.to_json())
    page = await own_site.text("/clusters/a/charts?range=15m")
    assert "mark--closed" in page
    assert "mark--resolved" not in page
