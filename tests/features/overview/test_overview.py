"""The overview: clusters with problems come first, and states stay correct while the database is unavailable."""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncIterator
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest
from kazoo.security import make_digest_acl
from sqlalchemy import text as sql

from tests.support.builders.models import statuses_of
from tests.support.builders.observations import connected, lost
from tests.support.servers.replay import tree
from tests.support.servers.trees import Tree
from tests.support.until import until
from tests.support.website.overview import find_card, list_cards, list_rows, read_card
from tests.support.website.signed import GRANTS, LOOPBACK
from tests.support.website.site import READS, Site, config_of, message, message_with, running_site
from tests.support.website.watching import watched
from zkdash.access.permissions import OPERATOR_OF_ALL, Grant, Permissions, Role
from zkdash.alerts.silences import Matchers, SilenceDraft
from zkdash.apps.application import ClusterApplications
from zkdash.common.clock import format_iso_time, now_ms
from zkdash.common.events import Cause, Diagnosis, EventKind, Observation, Severity, State
from zkdash.config.access import AccessConfig
from zkdash.config.rules import RulesConfig, default_rule_settings
from zkdash.config.web import WebConfig
from zkdash.ensemble.verdict import EnsembleStatus, Health, Verdict
from zkdash.features.overview.board import BOARD
from zkdash.features.overview.cards import Section
from zkdash.features.overview.groups import Grouping
from zkdash.features.overview.table import DEFAULT_ORDER, count_fitting_applications
from zkdash.rules.firing import PendingRule
from zkdash.web.components.applications import summarize_problems
from zkdash.web.core.words import DisplayState, display_state, explain
from zkdash.zookeeper import EXPECTS_TLS, container
from zkdash.zookeeper.admin import Command, CommandFailure, FailureReason
from zkdash.zookeeper.states import AuthFailed, Unreachable

EVERYTHING = Permissions(frozenset({Grant("all", Role.ADMIN)}))


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[Site]:
    async with running_site(tmp_path, "b", "c", "a") as running:
        yield running


@pytest.fixture(scope="module")
async def empty_site(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    """A site without clusters, for tests that only read."""
    async with running_site(tmp_path_factory.mktemp("site")) as running:
        yield running


def card(text: str, name: str) -> str:
    """Return a cluster's row."""
    found = re.search(rf'<tr [^>]*id="cluster-{re.escape(name)}".*?</tr>', text, re.DOTALL)
    assert found, text
    return found[0]


@pytest.mark.main_way
async def test_failures_are_sorted_by_state_and_rows_by_name(site: Site) -> None:
    assert list_cards(await site.text("/")) == []
    site["c"].drop()
    assert list_cards(await site.text("/")) == ["c"]
    site["b"].drop()
    site["b"].time_out()
    assert list_cards(await site.text("/")) == ["b", "c"]
    assert list_rows(await site.text("/")) == ["a", "b", "c"]


async def test_long_names_in_the_sidebar_and_in_the_timeline_keep_their_last_part(tmp_path: Path) -> None:
    async with running_site(tmp_path, "recommendations-and-ads-prod", "recommendations-and-ads-staging") as site:
        for page in ("/", "/timeline"):
            text = await site.text(page)
            assert text.count("recommendations-and-ads</span>-prod</span>") == (2 if page == "/timeline" else 1)


async def test_recent_events_are_sorted_by_time(site: Site) -> None:
    now = now_ms() + 60_000
    for at, name in ((now, "first"), (now - 5_000, "second")):
        site.platform.events.record(
            Observation("a", at, EventKind.APPLICATION, Cause.APPLICATION, reason=f"{name} recorded")
        )

    async def recorded() -> list[str]:
        names = re.findall(r"(\w+) recorded", await site.text("/"))
        return names if len(names) == 2 else []

    assert await until(recorded) == ["First", "Second"]


async def test_failures_are_ordered_by_who_has_to_act(tmp_path: Path) -> None:
    async with running_site(tmp_path, "a-prod", "b-test", "c", "slow-prod", "fine") as site:
        site.platform.ensemble.judged("slow-prod", Verdict(Health.AT_RISK, "2 of 3 serving", serving=2))
        site.add(config_of("a-new-prod"))
        for name in ("a-prod", "b-test", "c"):
            site[name].drop()
            site[name].time_out()
        site["a-new-prod"].time_out()
        await site.settled()
        assert all(site.platform.alerts.current.get(name).groups for name in ("a-prod", "a-new-prod"))
        await site.platform.alerts.actions.acknowledge(
            site.platform.alerts.current.get("a-prod").groups[0].first.id, "Ada"
        )
        expected = ["a-new-prod", "c", "b-test", "a-prod", "slow-prod"]

        async def ordered() -> bool:
            return list_cards(await site.text("/")) == expected

        await until(ordered, what="the acknowledged one after the others")


async def test_silenced_cluster_that_is_down_is_not_of_low_priority(site):
    site["b"].drop()
    site["b"].time_out()
    await site.settled()

    draft = SilenceDraft(Matchers(clusters=("b",)), reason="work", author="ada", ends_at=now_ms() + 3_600_000)
    await site.platform.alerts.actions.add_silence(draft)

    async def is_silenced():
        return "Silenced All alerts until" in read_card(await site.text("/"), "b")

    await until(is_silenced, what="the silence")
    assert "trouble--down" in find_card(await site.text("/"), "b")


async def test_cluster_that_was_never_connected_cannot_wait_and_is_lost_if_it_served_before(site: Site) -> None:
    site.add(config_of("new"))
    site["new"].time_out()
    await site.settled()
    assert site.platform.alerts.current.get("new").groups
    page = await site.text("/")
    assert 'button--main"' in find_card(page, "new")
    assert read_card(page, "new").startswith("new Never connected")
    site["new"].has_worked = True
    site.bus.PubSub.publish("Cluster.reason!", site["new"])

    async def is_lost() -> bool:
        return read_card(await site.text("/"), "new").startswith("new Unreachable")

    await until(is_lost, what="a cluster that served before")


async def test_cluster_cannot_wait_if_it_will_have_a_critical_incident(site: Site) -> None:
    alerts, at_risk = (
        site.platform.alerts,
        Verdict(Health.AT_RISK, "2 of 3 serving, no fault tolerance left", serving=2),
    )

    async def is_first(name: str) -> bool:
        return list_cards(await site.text("/"))[:1] == [name]

    site.platform.ensemble.judged("a", at_risk)
    site.platform.ensemble.judged("b", at_risk)
    await until(lambda: is_first("a"), what="a cluster without an expected incident")
    coming = PendingRule("server-down", "zk3:2181", Severity.CRITICAL, now_ms() + 3_600_000)
    alerts.current.set_pending_rules("b", "RuleService", (coming,))
    await until(lambda: is_first("b"), what="a cluster about which somebody will be notified")
    alerts.current.set_pending_rules("b", "RuleService", (replace(coming, severity=Severity.WARNING),))
    await until(lambda: is_first("a"), what="a cluster that only gets a warning")


async def test_somebody_is_on_an_acknowledged_cluster_until_another_critical_incident_opens(site: Site) -> None:
    alerts, down = site.platform.alerts, (EventKind.RULE, Cause.FIRING)
    site.platform.ensemble.judged("a", Verdict(Health.AT_RISK, "2 of 3 serving, no fault tolerance left", serving=2))
    site.platform.events.record(
        Observation("a", now_ms(), *down, rule="server-down", subject="zk3:2181", severity=Severity.CRITICAL)
    )
    await until(lambda: alerts.current.get("a").groups)
    await alerts.actions.acknowledge(alerts.current.get("a").groups[0].first.id, "Ada")
    alerts.current.set_pending_rules(
        "a", "RuleService", (PendingRule("disk-use", "", Severity.CRITICAL, now_ms() + 3_600_000),)
    )
    await site.settled()
    assert alerts.current.get("a").is_about_to_worsen
    page = await site.text("/")
    assert "Acknowledged by Ada" in page
    assert site.find(BOARD).cards["a"].section is Section.SOMEBODY_ON_IT


async def test_summary_is_on_the_page_in_the_title_and_in_the_icon(site: Site) -> None:
    site["b"].drop()
    site["b"].time_out()
    site["c"].drop()
    page = await site.text("/")
    assert "<title>1 unreachable, 1 disconnected, 1 healthy · zkdash</title>" in page
    assert 'data-summary="1 unreachable, 1 disconnected, 1 healthy"' in page
    assert 'href="/favicon.svg?state=lost"' in page
    assert "<svg" in await site.text("/favicon.svg?state=lost")
    assert await site.text("/favicon.svg?state=../secret") == await site.text("/favicon.svg")


async def test_a_card_says_the_state_and_why(site: Site) -> None:
    site["a"].drop("connection reset by zk1.example:2181")
    page = await site.text("/")
    assert 'data-state="SUSPENDED"' in card(page, "a")
    assert read_card(page, "a").startswith("a Disconnected for ")
    assert "connection reset by zk1.example:2181." in read_card(page, "a")


async def test_clusters_on_the_same_servers_count_once(site: Site) -> None:
    """Their outage is one incident to acknowledge, and one outage of the night."""
    site.platform.clusters.paths = ["a", "b"]
    for name in ("a", "b"):
        site[name].drop()
    for name in ("a", "b"):
        site[name].time_out()
    await site.settled()
    assert site.platform.alerts.current.get("b").groups

    async def shown() -> bool:
        return "1 unacknowledged" in re.sub(r"<[^>]+>", "", (await site.text("/")).partition('id="badge"')[2][:120])

    await until(shown, what="a single incident to acknowledge")


async def test_a_calm_overview_counts_the_outages_of_the_last_24_hours(site: Site) -> None:
    now = now_ms()
    for seconds in (7200, 3600):
        for observation in (lost("a", now - seconds * 1000), connected("a", now - seconds * 1000 + 600_000)):
            site.platform.events.record(observation)

    async def shown() -> bool:
        night = re.search(r'id="night">(.*?)</p>', await site.text("/"), re.DOTALL)
        text = re.sub(r"<[^>]+>", "", night[1]) if night else ""
        return text.startswith("2 outages since 20")

    await until(shown, what="the outages of the night")
    (link,) = re.findall(r'href="([^"]+)">2 outages', await site.text("/"))
    await site.text(link.replace("&amp;", "&"))


async def test_a_cluster_is_not_called_fine_beside_an_application_with_a_problem(site: Site) -> None:
    assert 'class="fleet__row"' in card(await site.text("/"), "a")
    (kafka,) = await statuses_of(tree("kafka-broker-down"), "kafka")
    site.platform.apps._get_state(site["a"]).applications = ClusterApplications((kafka,), at=1)
    site.bus.PubSub.publish("Applications.changed!", "a")
    row = card(await site.text("/"), "a")
    assert 'class="fleet__row"' in row, "its rules are turned off"
    assert summarize_problems(kafka)[:20] in row
    site.platform.config = replace(site.platform.config, rules=RulesConfig(default_rule_settings(), {}))
    site.bus.PubSub.publish("Applications.changed!", "a")
    page = await site.text("/")
    assert "trouble--lost" in find_card(page, "a"), "before its rule fires"
    assert "glyph--lost" in page.partition('id="side-a"')[2].partition("</li>")[0]
    assert "/favicon.svg?state=lost" in page
    assert 'headline__count--lost" title="1 application problem"' in page
    assert "warning" not in page.partition('id="headline"')[2].partition("</a>")[0]
    for state, is_found in (("critical", True), ("degraded", True), ("warning", False), ("lost", False)):
        row = re.search(r'<article[^>]*id="failure-a"[^>]*>', await site.text(f"/?state={state}"))
        assert (" hidden" not in row[0]) == is_found, state
    assert summarize_problems(kafka)[:20] in read_card(await site.text("/clusters/a"), "a")
    degraded = Verdict(Health.DEGRADED, "4 of 5 serving", quorum=True, serving=4, servers=5, may_fail=1, down=("e",))
    site.platform.ensemble.judged("a", degraded)
    assert "Kafka has a problem: a 4 of 5 servers are serving" in read_card(await site.text("/clusters/a"), "a")


async def test_open_overview_shows_a_new_verdict(site: Site) -> None:
    degraded = Verdict(Health.DEGRADED, "4 of 5 serving", quorum=True, serving=4, servers=5, may_fail=1, down=("e",))
    async with await site.listen("/") as viewer:
        assert "4 of 5" not in await message(viewer)
        site.platform.ensemble.judged("a", degraded)
        await message_with(viewer, "4 of 5")


async def test_what_is_known_of_an_application_is_outdated_once_its_cluster_is_suspended(site: Site) -> None:
    apps = site.platform.apps
    (kafka,) = await statuses_of(tree("kafka"), "kafka")
    apps._get_state(site["a"]).applications = ClusterApplications((kafka,), at=1)
    assert "as of" not in (await site.text("/clusters/a")).partition(kafka.summary)[2][:40]

    site["a"].drop()
    assert "as of" in (await site.text("/clusters/a")).partition(kafka.summary)[2][:40]


async def test_trouble_of_an_application_lasts_since_its_incident_and_not_since_the_last_reconnect(site: Site) -> None:
    (kafka,) = await statuses_of(tree("kafka-broker-down"), "kafka")
    site.platform.apps._get_state(site["a"]).applications = ClusterApplications((kafka,), at=1)
    site.bus.PubSub.publish("Applications.changed!", "a")
    assert "trouble__title" not in await site.text("/clusters/a")
    earlier = now_ms() - 3_600_000
    site.platform.events.record(
        Observation(
            "a",
            earlier,
            EventKind.RULE,
            Cause.FIRING,
            rule="app-unavailable",
            severity=Severity.CRITICAL,
            subject="kafka /",
        )
    )
    await site.settled()
    assert site.platform.alerts.current.get("a").groups
    site.bus.PubSub.publish("Applications.changed!", "a")
    since = re.compile(rf'affected__lasted(?s:(?!</a>).)*<time datetime="{format_iso_time(earlier)[:19]}')

    async def shown() -> bool:
        return since.search(await site.text("/clusters/a")) is not None

    await until(shown, what="the time of the incident")


async def test_port_of_another_server_is_questioned_instead_of_the_network(site: Site) -> None:
    site.add(config_of("new"))
    site["new"].signal(Unreachable("zk1:8080: an HTTP server is listening on this port", Diagnosis.NOT_ZOOKEEPER))
    site["new"].time_out()
    found = find_card(await site.text("/"), "new")
    assert "Check the port." in found
    assert "nc -vz" not in found
    assert "Check the port." in await site.text("/clusters/new")
    site["new"].signal(Unreachable(f"zk1:2281: {EXPECTS_TLS}", Diagnosis.TLS_MISMATCH))
    page = await site.text("/clusters/new")
    assert "Set tls = yes" in page
    assert "Check the port." not in page


async def test_first_connection_attempt_is_not_a_loss_until_the_session_timeout(site: Site) -> None:
    site.add(config_of("new"))
    page = await site.text("/")
    assert 'data-state="LOST" data-display-state="connecting"' in page
    assert 'data-summary="1 connecting, 3 healthy"' in page
    assert ">Connecting</span>" in card(page, "new")
    assert list_cards(page) == []
    site["new"].time_out()
    page = await site.text("/")
    assert 'data-state="LOST" data-display-state="lost"' in page
    assert 'data-summary="1 never connected, 3 healthy"' in page
    assert "zkdash couldn't connect" in read_card(page, "new")


async def test_rejected_credentials_are_reported(site: Site) -> None:
    site["a"].signal(AuthFailed("authentication failed"))
    assert "Access denied: authentication failed." in read_card(await site.text("/"), "a")


async def test_labels_and_reasons_are_shown_as_text(site: Site) -> None:
    site.add(config_of("x", label="<script>alert(1)</script>"))
    site["x"].drop()
    site["a"].drop('"><img src=x onerror=alert(1)>')
    page = await site.text("/")
    assert "<script>alert" not in page
    assert "<img" not in page
    assert "&lt;script&gt;alert(1)&lt;/script&gt;" in page


@READS
async def test_a_page_without_clusters_says_how_to_add_one(empty_site: Site) -> None:
    page = await empty_site.text("/")

    assert "Add your first cluster" in page
    assert re.search(r'action="/add-cluster".*name="servers".*zkdash demo', page, re.DOTALL)
    assert "<title>no clusters · zkdash</title>" in page


@pytest.mark.parametrize(
    ("path", "link"),
    [
        ("/search", "Add a cluster"),
        ("/timeline", "add a cluster"),
        ("/compare", "Add a cluster"),
        ("/alerts", "how to add one"),
    ],
)
@READS
async def test_pages_without_clusters_link_to_the_instructions(empty_site: Site, path: str, link: str) -> None:
    assert f'<a href="/">{link}</a>' in await empty_site.text(path)


async def test_loss_is_dated_from_the_start_of_its_outage(site: Site) -> None:
    site["a"].drop()
    began = format_iso_time(site["a"].status.since)
    await site.recorded(7)
    site["a"].time_out()
    assert format_iso_time(site["a"].status.since) != began

    async def is_shown() -> bool:
        return f'datetime="{began}" data-as="for"' in find_card(await site.text("/"), "a")

    await until(is_shown, what="since when it hasn't answered")


async def test_lane_shows_recorded_states_and_unwatched_time(site: Site) -> None:
    board = site.client.app[BOARD]  # type: ignore[union-attr]  # a running site has one
    await site.recorded(6)
    await until(lambda: now_ms() > site["a"].status.since + 100)
    site.add(config_of("late"))
    site["late"].connect()
    site["late"].drop()
    await until(lambda: 'lane__bar--unknown"' in card(board.content.render_content(EVERYTHING), "late"))
    row = card(await site.text("/"), "late")
    assert "lane__bar--suspended" in row
    assert 'lane__bar--unknown"' in row
    assert 'fill="url(#hatch)"' in row
    assert re.search(r'aria-label="late: [^"]*unknown ', row)


async def test_states_stay_current_with_a_warning_while_log_is_unwritable(site: Site) -> None:
    async with site.platform.store.begin() as connection:
        await connection.execute(sql("ALTER TABLE events RENAME TO elsewhere"))
    site["a"].drop()
    site["a"].time_out()
    await until(lambda: site.platform.events.trouble)
    page = await site.text("/")
    assert 'id="banner-history"' in page
    assert 'data-state="LOST"' in card(page, "a")
    assert 'class="lane__bar lane__bar--lost"' in card(page, "a")
    async with site.platform.store.begin() as connection:
        await connection.execute(sql("ALTER TABLE elsewhere RENAME TO events"))
    await until(lambda: not site.platform.events.trouble, 10.0)
    assert 'id="banner-history"' not in await site.text("/")


async def test_rejected_configuration_is_shown_on_every_page(site: Site) -> None:
    site.platform.reload_trouble = "zkdash.conf: [zookeeper:x] servrs: there is no such key"
    site.bus.PubSub.publish("Clusters.changed!")
    for path in ("/", "/timeline", "/clusters/a"):
        assert "servrs: there is no such key" in await site.text(path)


async def test_a_clusters_page_has_the_facts_of_its_session(site: Site) -> None:
    site["a"].connect(session_id=-2)
    page = await site.text("/clusters/a")
    assert "0xfffffffffffffffe" in page
    assert "zk1.example:2181" in page
    assert "10 s negotiated" in page
    assert 'href="/clusters/a" aria-current="page"' in page
    assert '"/live?page=%2Fframe%3Funheard%3Da&amp;page=%2Fclusters%2Fa"' in page


@pytest.mark.parametrize("cause", list(Cause))
def test_every_cause_has_a_description(cause: Cause) -> None:
    ends = {Cause.STOPPED: "stopped.", Cause.FIRING: "Why.", Cause.RESOLVED: "Why.", Cause.APPLICATION: "Why."}
    ends[Cause.STARTING] = "why."
    assert explain(cause, "why").endswith(ends.get(cause, ": why."))
    assert explain(cause, "") == explain(cause, "").strip()
    assert display_state(State.LOST, cause) in (DisplayState.LOST, DisplayState.CONNECTING)


async def test_rendering_many_cards_does_not_block_other_requests(tmp_path: Path) -> None:
    async with running_site(tmp_path, *(f"c{number}" for number in range(35))) as site:
        board = site.client.app[BOARD]  # type: ignore[union-attr]  # a running site has one
        for number in range(35):
            site[f"c{number}"].drop()
        await board.stop()  # else it renders rows by itself, and outdates those that were just rendered
        missing = partial(board.content.list_unrendered_names, OPERATOR_OF_ALL, Grouping(), DEFAULT_ORDER)
        assert len(missing()) == 35
        turns: list[int] = []

        async def other() -> None:
            while True:
                turns.append(len(missing()))
                await asyncio.sleep(0)

        watching = asyncio.create_task(other())
        await board.content.render_uncached_rows(OPERATOR_OF_ALL)
        watching.cancel()
        assert missing() == []
        assert len(set(turns)) >= 3


async def test_first_day_shows_next_steps(site: Site) -> None:
    page = await site.text("/")
    assert "Getting started" in page
    assert "<code>zkdash setup YOUR_NAME</code>" in page

    await site.text("/?start=hide")
    assert "Getting started" not in await site.text("/")


async def test_only_admins_are_offered_to_add_a_cluster(tmp_path: Path) -> None:
    async with running_site(tmp_path, "a", "b", access=AccessConfig("proxy", GRANTS, proxies=LOOPBACK)) as site:
        for user, groups, may_add in (("root", "", True), ("ada", "ops", False), ("bob", "", False)):
            headers = {"X-Forwarded-User": user, "X-Forwarded-Groups": groups}
            page = await site.text("/", headers=headers)
            assert "Getting started" in page
            assert ("Add a cluster" in page) is may_add
            await site.text("/add-cluster", 200 if may_add else 403, headers=headers)
            await site.text("/clusters/a/settings", 200 if may_add else 403, headers=headers)
            assert ("Cluster settings…" in await site.text("/clusters/a", headers=headers)) is may_add


@pytest.mark.parametrize(
    ("web", "may_add"),
    [
        (WebConfig(), True),
        (WebConfig(without_sign_in="anyone may look"), False),
        (WebConfig(listen=(("0.0.0.0", 2180),)), False),  # noqa: S104 - not opened
    ],
)
async def test_visitors_are_only_offered_to_add_a_cluster_if_they_can(
    tmp_path: Path, web: WebConfig, may_add: bool
) -> None:
    async with running_site(tmp_path, "a", "b", web=web) as site:
        page = await site.text("/")
        assert "Getting started" in page
        assert ("Add a cluster" in page) is may_add
        await site.text("/add-cluster", 200 if may_add else 403)
        await site.text("/clusters/a/settings", 200 if may_add else 403)


async def test_getting_started_names_only_clusters_whose_servers_refuse_commands(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    reasons = {"a": FailureReason.NOT_ALLOWED, "b": FailureReason.NOT_ALLOWED, "c": FailureReason.NO_ADMIN_SERVER}
    statuses = {
        name: EnsembleStatus(name, refusals={"zk1:2181": (CommandFailure("zk1:2181", Command.MNTR, reason, ""),)})
        for name, reason in reasons.items()
    }
    monkeypatch.setattr(site.platform.ensemble, "latest", statuses.get)

    steps = (await site.text("/")).partition('id="found"')[2].partition("</section>")[0]

    assert [name for name in "abc" if f"/clusters/{name}#checks" in steps] == ["a", "b"]
    assert steps.count('data-copy="4lw.commands.whitelist=srvr,ruok,mntr,conf,cons,dump"') == 1


async def test_overview_of_a_single_cluster_shows_its_page(tmp_path: Path) -> None:
    async with running_site(tmp_path, "only") as site:
        assert 'id="cluster-only"' in await site.text("/")
        assert 'id="facts"' in await site.text("/?start=hide")
        assert 'id="cluster-only"' in await site.text("/?q=")


async def test_a_configured_path_that_does_not_exist_is_named(
    site: Site, tree: Tree, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(container, "PATH_CHECK_INTERVAL_S", 0.1)
    async with watched(site, "typo", tree, "/nosuch"):
        path = f"{tree.root}/nosuch"

        async def missing() -> bool:
            return "Path not found" in read_card(await site.text("/"), "typo")

        await until(missing, what="the overview to name the path")
        assert site.platform.clusters.get("typo").status.state is State.CONNECTED
        page = await site.text("/clusters/typo")
        assert f"{path} doesn" in page
        assert "Clients can read and write." not in page

        # A znode that zkdash has no permission to read isn't missing.
        await asyncio.to_thread(tree.make, "/nosuch", acl=[make_digest_acl("ann", "secret", all=True)])

        async def found() -> bool:
            return not await missing()

        await until(found, what="the overview to be well")


async def test_a_visitor_does_not_see_what_another_one_has_typed_into_the_url(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("zkdash.features.overview.pages.PAGE_TTL_S", 1e9)
    async with running_site(tmp_path, "a", "b") as site:
        assert "zqtyped" in await site.text("/?next=zqtyped")
        assert "zqtyped" not in await site.text("/")


@pytest.mark.parametrize(
    ("titles", "shown"),
    [("Kafka|Patroni", 2), ("Kafka|Service registry", 1), ("Kafka|HBase|Service registry", 2), ("Service registry", 1)],
)
def test_applications_are_counted_instead_of_cut(titles: str, shown: int) -> None:
    assert count_fitting_applications(titles.split("|")) == shown
