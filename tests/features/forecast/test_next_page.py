"""The pages that say what breaks next."""

from __future__ import annotations

import json
import re
from collections.abc import AsyncIterator
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from tests.support.fakes.ensembles import serving
from tests.support.fakes.webhook import receiver
from tests.support.services.alerting import route
from tests.support.until import until
from tests.support.website.html import Page
from tests.support.website.people import Door, person
from tests.support.website.site import READS, Site, running_site
from zkdash.access.permissions import Role
from zkdash.common.clock import now_ms
from zkdash.common.spans import DAY_MS, HOUR_MS
from zkdash.ensemble.clients import Client, ClientSession, ConnectedClients
from zkdash.ensemble.facts import ServerConfig
from zkdash.ensemble.samples import ServerRole
from zkdash.ensemble.verdict import Health, Verdict
from zkdash.features.forecast import pages, service
from zkdash.features.forecast.checks import FIX_BY_CHECK, Forecast, Usage
from zkdash.features.forecast.pages import FORECASTS
from zkdash.features.forecast.risks import TITLE_AND_CATEGORY_BY_CHECK, Trend, describe_forecast, rank_risks
from zkdash.features.forecast.weekly import WeeklyMessages
from zkdash.zookeeper.admin import CommandTarget, Members
from zkdash.zookeeper.admin.answers import ClientConnection
from zkdash.zookeeper.protocol import OWN_MS

SERVERS = ("zk1:2181", "zk2:2181", "zk3:2181")
WELL = Verdict(Health.HEALTHY, "well", True, SERVERS[0], followers=SERVERS[1:], voters=3, quorum_size=2, may_fail=1)


@pytest.fixture(scope="module")
async def site(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    async with running_site(tmp_path_factory.mktemp("site")) as running:
        yield running


def watch(site: Site, cluster: str, days: float, version: str = "3.9.7") -> None:
    """Let the servers of a cluster say that their certificates expire in some days."""
    site[cluster].members = Members(())  # type: ignore[attr-defined]  # nobody can be asked for connections
    site.platform.ensemble.told(
        *(
            replace(serving(name, ServerRole.FOLLOWER, now_ms(), cluster, certificate_days=days), version=version)
            for name in SERVERS
        )
    )
    site.platform.ensemble.judged(cluster, WELL)


@pytest.mark.main_way
async def test_nearest_forecast_of_all_clusters_comes_first(tmp_path: Path) -> None:
    async with running_site(tmp_path, "a", "b", "c") as site:
        for cluster, days in (("a", 20.0), ("b", 3.0), ("c", 300.0)):
            watch(site, cluster, days)
        page = Page(await site.text("/next"))
        assert page.attribute("data-forecast") == ["certificate", "certificate"]
        assert re.findall("/clusters/./next", " ".join(page.links)) == ["/clusters/b/next", "/clusters/a/next"]
        assert re.search(r"Renew the certificate\s+Then restart the server\.", page.text)
        assert "Around" not in page.text.split(), "the date is in the certificate"
        own = Page(await site.text("/clusters/b"))
        assert "TLS certificate expiry" in own.text
        assert own.attribute("data-forecast") == ["certificate"]
        assert Page(await site.text("/clusters/c")).attribute("data-forecast") == []


async def test_risks_group_old_versions_and_can_be_filtered(tmp_path: Path) -> None:
    async with running_site(tmp_path, "a", "b", "c", "d") as site:
        for cluster, version in (("a", "3.8.0"), ("b", "3.4.14"), ("c", "3.8.0")):
            sample = serving("zk1:2181", ServerRole.STANDALONE, now_ms(), cluster)
            site.platform.ensemble.told(replace(sample, version=version))
        page = await site.text("/next?q=3.8+C")
        assert list_rows(page) == ["3.8.0 has 13 known CVEs"]
        assert list_rows(await site.text("/next")) == ["3.4.14 is end of life", "3.8.0 has 13 known CVEs"]
        assert "2 risks in 3 clusters" in page
        assert page.count("13 known CVEs") + page.count("13 CVEs") == 1
        assert re.search(r"Not checked on 1 cluster: [^<]*CVEs and end of life", page)


def list_rows(page: str) -> list[str]:
    """Return the titles of the risks that are shown."""
    rows = re.findall(r'<tr class="risks__row([^>]*)>.*?<th scope="row"[^>]*>([^<]*)', page, re.DOTALL)
    return [title for attributes, title in rows if not attributes.endswith(" hidden")]


async def test_forecasts_and_versions_are_ranked_in_one_table(tmp_path: Path) -> None:
    async with running_site(tmp_path, "old", "lossy", "alone", "expiring") as site:
        watch(site, "expiring", 3.0)
        watch(site, "lossy", 300.0, version="3.8.0")
        for cluster, version in (("old", "3.7.2"), ("alone", "3.8.0")):
            site.platform.ensemble.told(
                replace(serving("zk1:2181", ServerRole.STANDALONE, now_ms(), cluster), version=version)
            )

        page = await site.text("/next")
        assert page.count("<table") == 1
        assert "1 problem is expected within 30 days" in page
        assert list_rows(page) == [
            "TLS certificate expiry",
            "3.8.0 has a known data loss bug",
            "3.7.2 is end of life",
            "3.8.0 has 13 known CVEs",  # a standalone server never syncs with a leader
        ]
        assert list_rows(await site.text("/next?q=lossy")) == [
            "3.8.0 has a known data loss bug",
            "3.8.0 has 13 known CVEs",
        ]
        assert list_rows(await site.text("/next?category=configuration")) == ["TLS certificate expiry"]
        assert "None found in this category" in await site.text("/next?category=capacity")
        await site.text("/next?category=nonsense", 400)
        assert list_rows(await site.text("/clusters/lossy/next")) == ["3.8.0 has a known data loss bug"]


def test_exceeded_limit_comes_before_dated_risks_and_trend_ends_at_the_limit() -> None:
    growing = Usage("", fractions=(0.0, 0.25, 0.5))
    forecasts = [
        Forecast("sequence", "", "", at=200 * DAY_MS),
        Forecast("quorum", "", ""),
        Forecast("heap", "", "", at=2 * HOUR_MS, usage=growing),
        Forecast("list", "", "", usage=Usage("", fractions=(1.2,))),
    ]
    risks = rank_risks(describe_forecast(forecast, ["a"], now=0) for forecast in forecasts)
    assert [risk.when for risk in risks] == ["Now", "In 2 hours", "Could happen now", "In 200 days"]
    assert [risk.trend for risk in risks] == [None, Trend("0.0,30.0 25.0,22.5 50.0,15.0", 50, 15), None, None]


def test_every_forecast_has_a_title() -> None:
    assert TITLE_AND_CATEGORY_BY_CHECK.keys() == FIX_BY_CHECK.keys() - {"version"}


async def test_clusters_on_the_same_servers_have_one_row(tmp_path: Path) -> None:
    async with running_site(tmp_path, "a", "b", "c", "d") as site:
        site.platform.clusters.paths = ["a", "b"]
        for cluster in ("a", "b", "c"):
            watch(site, cluster, 20.0)
        page = Page(await site.text("/next"))
        assert page.attribute("data-forecast") == ["certificate", "certificate"]
        assert "No server data from d." in page.text


async def test_page_goes_on_until_all_clusters_are_checked(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(service, "MAX_REFRESHES_PER_REQUEST", 2)
    async with running_site(tmp_path, "a", "b", "c") as site:
        first, second = await site.text("/next"), await site.text("/next")
        assert 'http-equiv="refresh"' in first
        assert "Still computing forecasts for 1 cluster…" in first
        assert 'http-equiv="refresh"' not in second


async def test_skipped_checks_link_to_every_cluster_that_they_were_skipped_in(tmp_path: Path) -> None:
    names = ("a", "b", "c", "d", "e")
    async with running_site(tmp_path, *names) as site:
        for name in names:
            site.platform.ensemble.told(serving(f"zk-{name}:2181", ServerRole.STANDALONE, now_ms(), name))

        page = await site.text("/next")

        assert "Not checked on 5 clusters:" in page
        assert "<summary>and 2 more</summary>" in page
        assert all(f'href="/clusters/{name}#checks"' in page for name in names)


@READS
async def test_a_single_server_is_said_to_be_the_only_one(site: Site, cluster: str) -> None:
    site[cluster].members = Members(())  # type: ignore[attr-defined]  # nobody can be asked for connections
    site.platform.ensemble.told(serving("zk1:2181", ServerRole.STANDALONE, now_ms(), cluster))
    alone = Verdict(Health.HEALTHY, "well", True, standalone=("zk1:2181",), voters=1, servers=1, serving=1)
    site.platform.ensemble.judged(cluster, alone)

    assert "Standalone: no fault tolerance" in await site.text(f"/clusters/{cluster}/next")
    assert "Standalone server: clients" in await site.text(f"/clusters/{cluster}/restart")


async def test_api_lists_the_forecasts_of_all_clusters(tmp_path: Path) -> None:
    async with running_site(tmp_path, "a", "b", "c") as site:
        for cluster, days in (("a", 20.0), ("b", 3.0)):
            watch(site, cluster, days)
        answer = json.loads(await site.text("/api/v1/forecasts"))
        assert [one["cluster"] for one in answer["forecasts"]] == ["b", "a"]
        assert answer["unknown"] == ["c"]
        (only,) = json.loads(await site.text("/api/v1/forecasts?cluster=a"))["forecasts"]
        assert (only["check"], only["dated"], only["path"], only["setting"]) == ("certificate", True, None, None)
        assert only["fix"] == "Renew the certificate. Then restart the server."
        assert datetime.fromisoformat(only["at"]) - datetime.now(UTC) > timedelta(days=19)


async def test_page_says_that_versions_are_not_checked_while_no_server_reports_one(tmp_path: Path) -> None:
    async with running_site(tmp_path, "a") as site:
        watch(site, "a", 300.0, version="")

        text = Page(await site.text("/clusters/a/next")).text

    assert "No server reports its version right now, so CVEs and end of life weren’t checked." in text


@READS
async def test_page_says_what_happens_if_servers_fail(site: Site, cluster: str) -> None:
    watch(site, cluster, 300.0)

    text = " ".join(Page(await site.text(f"/clusters/{cluster}/next")).text.split())
    assert "No risks found Forecasts look 30 days ahead. Not all checks ran." in text
    assert re.search(r"zk1:2181\s*Holds\s*All clients are disconnected", text), "it leads"
    assert re.search(r"zk2:2181\s*Holds\s*Up to 12 connections must move; spare capacity is unknown", text)

    several = " ".join(Page(await site.text(f"/clusters/{cluster}/next?lost=zk1:2181&lost=zk3:2181")).text.split())
    assert re.search(r"zk1:2181 and zk3:2181\s*No quorum\s*No clients can connect", several)

    single = Page(await site.text(f"/clusters/{cluster}/next?lost=zk2:2181")).text
    assert single.count("Holds") == len(SERVERS), "each server has a row anyway"

    assert "Server zk9:2181 not found" in await site.text(f"/clusters/{cluster}/next?lost=zk9:2181", 404)


@READS
async def test_page_says_what_has_failed_already(site: Site, cluster: str) -> None:
    watch(site, cluster, 300.0)

    site.platform.ensemble.judged(cluster, replace(WELL, followers=SERVERS[1:2], down=SERVERS[2:], may_fail=0))
    assert re.findall(r"(\S+) · already down", Page(await site.text(f"/clusters/{cluster}/next")).text) == [SERVERS[2]]

    site.platform.ensemble.judged(cluster, Verdict(Health.NO_QUORUM, "lost", False, down=SERVERS[1:]))
    assert "already has no quorum" in await site.text(f"/clusters/{cluster}/next")


@READS
async def test_nobody_knows_which_servers_a_client_knows(
    site: Site, cluster: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    session = ClientSession(SERVERS[1], ClientConnection(1, "10.0.0.7:1", session_timeout_ms=10_000), None, None)
    own = ClientSession(SERVERS[1], ClientConnection(2, "10.0.0.9:1", session_timeout_ms=10_000 + OWN_MS), None, None)
    answers = [
        Client(address, (one,), (), None, None, None, None, None, None)
        for address, one in (("10.0.0.7", session), ("10.0.0.9", own))
    ]
    clients = ConnectedClients(clients=tuple(answers), heard=SERVERS, limits=dict.fromkeys(SERVERS, 0))
    monkeypatch.setattr(pages, "fetch_clients", AsyncMock(return_value=clients))
    watch(site, cluster, 300.0)
    files = {"open_file_descriptor_count": 10.0, "max_file_descriptor_count": 100.0}
    site.platform.ensemble.told(*(serving(name, ServerRole.FOLLOWER, now_ms(), cluster, **files) for name in SERVERS))

    text = " ".join(Page(await site.text(f"/clusters/{cluster}/next")).text.split())

    expected = "1 connection must move. The other servers can accept them, if clients list them"
    assert re.search(rf"zk2:2181\s*Holds\s*{expected}", text), text


@READS
async def test_rolling_restart_says_wait_before_it_begins(
    site: Site, cluster: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    watch(site, cluster, 300.0)
    assert "Wait:" not in Page(await site.text(f"/clusters/{cluster}/restart")).text

    expired = AsyncMock(return_value={SERVERS[0]: now_ms() - 1})
    monkeypatch.setattr(site.find(FORECASTS), "read_certificate_expiries", expired)
    text = Page(await site.text(f"/clusters/{cluster}/restart")).text

    assert "Wait: the quorum TLS certificate of zk1:2181 has expired" in text


@pytest.mark.gate
async def test_renewed_certificate_between_the_servers_is_noticed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    now, expiry = now_ms(), AsyncMock(return_value=1)
    monkeypatch.setattr(service, "fetch_certificate_expiry", expiry)
    monkeypatch.setattr(service, "now_ms", lambda: now)
    async with running_site(tmp_path, "a") as site:
        watch(site, "a", 300.0)
        site["a"].members = Members((CommandTarget(SERVERS[0], "zk1", 2181, "192.0.2.1"),))
        site.platform.ensemble.judged("a", WELL, server_configs={SERVERS[0]: ServerConfig(election_port=3888)})
        assert site.client.server is not None
        forecasts = site.client.server.app[FORECASTS]  # type: ignore[attr-defined]  # aiohttp's TestServer has it
        assert [await forecasts.read_certificate_expiries("a") for _ in range(2)] == [{SERVERS[0]: 1}] * 2
        expiry.return_value = now + 30 * DAY_MS
        now += HOUR_MS
        assert [await forecasts.read_certificate_expiries("a") for _ in range(2)] == [
            {SERVERS[0]: expiry.return_value}
        ] * 2
        now += HOUR_MS
        await forecasts.read_certificate_expiries("a")
        assert expiry.await_count == 2, "the server logs it"
        site.platform.ensemble.judged("a", WELL, restarts={SERVERS[0]: now})
        await forecasts.read_certificate_expiries("a")
        assert expiry.await_count == 3, "it may have been restarted with another one"


async def test_nothing_is_foretold_without_data(tmp_path: Path) -> None:
    async with running_site(tmp_path, "a") as site:
        assert "No server data from a." in await site.text("/next")
        site["a"].members = Members(())  # type: ignore[attr-defined]  # nobody can be asked for connections
        assert "Forecasts need data from at least one server." in await site.text("/clusters/a/next")


async def test_one_message_a_week_lists_what_breaks_in_all_clusters(tmp_path: Path, monkeypatch) -> None:
    now = now_ms()
    monkeypatch.setattr("zkdash.features.forecast.weekly.now_ms", lambda: now)  # so that no new week begins
    async with receiver() as there:
        routes = (
            route(there, "ops", weekly=True),
            route(there, "dev", clusters=("b",)),
            route(there, "none", weekly=True, clusters=("c",)),
        )
        async with running_site(tmp_path, "a", "b", "c", routes=routes) as site:
            for cluster, days in (("a", 20.0), ("b", 3.0), ("c", 300.0)):
                watch(site, cluster, days)
            assert site.client.server is not None
            messages = site.service(WeeklyMessages)
            await messages.send()
            await messages.send()
            sent = [one for one in await site.platform.alerts.deliveries() if one.id.startswith("weekly-")]
            assert [one.route for one in sent] == ["ops"]
            await until(lambda: there.hits, what="the weekly message")
            text = there.hits[0].json()["data"]["text"].splitlines()
            assert [line.partition(":")[0] for line in text] == ["a", "b"]
            site.platform.access = Door(site.platform.access)
            await until(
                lambda: site.platform.alerts.delivery_stats.count_deliveries()["sent"] == 1,
                what="the receiver's answer",
            )
            await site.platform.alerts.actions.send_weekly(
                next(route for route in site.platform.config.alerts if route.name == "dev"),
                now_ms(),
                title="Reworded",
                text="a: It breaks.",
                path="/",
            )
            await until(
                lambda: site.platform.alerts.delivery_stats.count_deliveries()["sent"] == 2,
                what="the receiver's answer",
            )
            (reworded,) = (one for one in await site.platform.alerts.deliveries() if one.route == "dev")
            again = await site.platform.alerts.actions.resend(reworded.id, "ada")
            ids = sent[0].id, reworded.id, again.id
            for path in (f"{page}/{id}" for page in ("/alerts/deliveries", "/api/v1/deliveries") for id in ids):
                site.platform.access.person = person(Role.VIEWER)
                assert "a: " in await site.text(path)
                site.platform.access.person = person(Role.VIEWER, ("b",))
                assert "a: " not in await site.text(path)


async def test_last_forecast_stays_with_its_age_while_the_servers_are_down(tmp_path: Path) -> None:
    async with running_site(tmp_path, "a", "b") as site:
        watch(site, "a", 3.0)
        assert "Last checked" not in await site.text("/next")

        site.platform.ensemble.told(*(replace(serving(name, cluster="a"), role=None, metrics={}) for name in SERVERS))
        site.platform.ensemble.judged("a", Verdict(Health.NO_QUORUM, "down", down=SERVERS), full_samples={})

        for url in ("/next", "/clusters/a/next"):
            page = Page(await site.text(url))
            assert page.attribute("data-forecast") == ["certificate"], url
            assert "Last checked" in page.text, url

        async def is_current() -> bool:
            return "Last checked" not in await site.text("/next")

        watch(site, "a", 300.0)
        site.platform.ensemble.judged("a", replace(WELL, serving=3))
        await until(is_current)
