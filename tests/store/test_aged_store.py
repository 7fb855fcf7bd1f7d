"""With a year of data, pages and alerts read what they need, and scan nothing."""

from __future__ import annotations

import asyncio
import re
import shutil
from contextlib import AsyncExitStack
from dataclasses import replace

import pytest

from tests.support.builders.aged_store import (
    FAILING_ROUTE,
    FLAPPING_CLUSTER,
    WORKING_ROUTE,
    Age,
    fill_stores,
    name_cluster,
)
from tests.support.fakes.ensembles import HEALTHY, serving
from tests.support.fakes.webhook import HookSink
from tests.support.services.store_work import count_work
from tests.support.services.stores import sqlite_store
from tests.support.until import until
from tests.support.website.aged_pages import STATUS_PAGE, list_default_urls, list_longest_urls
from tests.support.website.site import running_site
from zkdash.alerts.notifiers.webhook import WebhookSettings
from zkdash.common.clock import now_ms
from zkdash.common.spans import DAY_MS
from zkdash.config.alerts import AlertConfig
from zkdash.config.web import SharingConfig, StatusConfig
from zkdash.features.metrics.service import METRICS
from zkdash.store import Store, deliveries, outages, prune, server_failures, server_history, transitions
from zkdash.store.access import prune_audit_entries
from zkdash.store.periods import ClusterPeriod

AGE = Age(clusters=30, days=401, flapping_days=4, failing_receiver_days=3, has_metrics=False)
CLUSTERS = [name_cluster(number) for number in range(AGE.clusters)]
SERVER = "zk1.example:2181"
NEED_A_REAL_SERVER = re.compile(r"/(znodes|tree|usage|count|holder|watchers|clients|export|apps|next)")
REPLAYS = ("/api/v1/alert-routes/{route}/replay", "a route's preview, 30 days")
"""They read every event of their period, up to a limit, and only on request."""
MAX_STATEMENTS = 30
MAX_ROWS, MAX_ROWS_OF_LONGEST_RANGE = 1_200, 5_000
FREE_STEPS, STEPS_PER_ROW = 1_500, 100
"""A statement with more steps reads far more rows than it returns."""
ALLOWED_ON_PAGES = {
    "AS downtime_starts": "sums up the outages of the shown period",
    "AS starts,": "collects the times of its records",
    "AS ended_before": "counts the outages and expired sessions of the shown period, for its verdict",
    "AS first_watched_at": "finds when each cluster was added, among its restarts",
    "AS first_connection_id": "sums up its transitions",
    "outages.ended_at >= wanted.since": "skips a cluster's later outages",
    "AS outage_ids": "collects the outages of the shown alerts",
    "AS repeat_ids": "sums up those of an alert that flapped",
    "count(*) AS count": "counts them",
    "row_number() OVER (PARTITION BY anon": "ranks the outages of the shown period",
    "min(events.id + ?)": "finds the first event of the shown period",
    "events.at >= ? AND events.at < ? ORDER BY events.id DESC": "sorts the events of the shown period",
    "AS is_earlier": "counts the alerts of the shown period",
    "AS times_fired": "counts the alerts and relapses of the shown period",
    "server_changes.now = ? AND server_changes.at >= ?": "looks for elections in the shown period",
    "ORDER BY outages.ended_at DESC": "skips the other kinds of records in the shown period",
    "> ? AND server_changes.at <= ? ORDER BY server_changes.at DESC": "finds where the newest changes begin",
    "SELECT events.at FROM events WHERE events.cluster = ?": "finds where the newest transitions begin",
}
ALLOWED_AT_START = {
    "max(server_changes.id)": "finds each server's last state",
    "SELECT DISTINCT server_changes.cluster": "finds the servers that have ever served",
    "GROUP BY deliveries.": "counts the deliveries, and finds the routes that fail",
    "max(deliveries.sent_at)": "finds since when a route fails",
    "min((SELECT attempts.at": "likewise",
}


def list_scans(work, allowed=()):
    return [
        statement
        for statement in work.statements
        if statement.steps > FREE_STEPS + STEPS_PER_ROW * statement.rows
        and not any(text in statement.sql for text in allowed)
    ]


@pytest.fixture(scope="module")
def aged_file(tmp_path_factory):
    folder = tmp_path_factory.mktemp("aged")
    fill_stores([sqlite_store(folder)], AGE)
    return folder / "zkdash.sqlite"


@pytest.fixture
def store_url(aged_file, tmp_path):
    shutil.copy(aged_file, tmp_path)
    return sqlite_store(tmp_path)


def make_routes(working_url="http://127.0.0.1:9/", failing_url="http://127.0.0.1:9/"):
    return (
        AlertConfig(WORKING_ROUTE, "webhook", settings=WebhookSettings(working_url)),
        AlertConfig(FAILING_ROUTE, "webhook", settings=WebhookSettings(failing_url)),
    )


async def test_every_page_reads_little_more_than_it_shows(store_url, tmp_path):
    async with running_site(tmp_path, *CLUSTERS, routes=make_routes()) as site:
        statuses = (StatusConfig(STATUS_PAGE, clusters=("*",)),)
        site.platform.ensemble.told(serving(SERVER, cluster=FLAPPING_CLUSTER))
        site.platform.ensemble.judged(FLAPPING_CLUSTER, HEALTHY)
        site.platform.config = replace(site.platform.config, sharing=SharingConfig(statuses=statuses))

        async def get_json(url):
            return await (await site.client.get(url)).json()

        longest_urls = list_longest_urls()
        work_by_page = {}
        for page, url in (await list_default_urls(get_json, SERVER) | longest_urls).items():
            if page not in REPLAYS and not NEED_A_REAL_SERVER.search(url):
                with count_work(store_url) as work_by_page[page]:
                    response = await site.client.get(url)
                assert response.status < 500, url

    assert len([work for work in work_by_page.values() if work.statements]) > 40
    for page, work in work_by_page.items():
        assert len(work.statements) <= MAX_STATEMENTS, page
        is_long = page in longest_urls or page.endswith("/availability")
        assert work.rows <= (MAX_ROWS_OF_LONGEST_RANGE if is_long else MAX_ROWS), page
    scans = [f"{page}: {scan}" for page, work in work_by_page.items() for scan in list_scans(work, ALLOWED_ON_PAGES)]
    assert not scans, "\n".join(scans)


async def test_verdict_on_an_hour_does_not_read_the_rest_of_the_year(store_url, tmp_path):
    async with running_site(tmp_path, *CLUSTERS) as site:
        await site.settled()
        with count_work(store_url) as work:
            for cluster in (CLUSTERS[0], FLAPPING_CLUSTER):
                await site.text(f"/api/v1/clusters/{cluster}/retrospect")
    assert any("AS ended_before" in statement.sql for statement in work.statements)
    assert not list_scans(work)


@pytest.mark.postgresql
async def test_postgresql_looks_up_a_few_clusters_without_reading_the_others(postgresql):
    url = postgresql.new_database()
    fill_stores([url], replace(AGE, flapping_days=21))
    now = now_ms()
    last_week = [ClusterPeriod(cluster, now - 7 * DAY_MS, now) for cluster in CLUSTERS[2:]]
    store = Store(url)
    await store.open()

    try:
        with count_work(url) as work:
            found = [
                await store.read(outages.find_during, last_week, [outages.OutageKind.DOWNTIME]),
                await store.read(transitions.find, CLUSTERS[2:], now - 7 * DAY_MS, now, last_before=now - 7 * DAY_MS),
                await store.read(server_history.find_state_changes_between, FLAPPING_CLUSTER, now, now, 1),
            ]
    finally:
        await store.close()

    assert all(found)
    assert list_scans(work) == []


@pytest.mark.postgresql
async def test_postgresql_reads_few_changes_of_a_flapping_server(postgresql):
    url = postgresql.new_database()
    fill_stores([url], replace(AGE, days=40, flapping_server_days=30))
    store = Store(url)
    await store.open()

    try:
        with count_work(url) as work:
            failed = await store.read(server_failures.find_failed_servers, CLUSTERS, now_ms() - 7 * DAY_MS, now_ms())
    finally:
        await store.close()

    assert 200 < len(failed.changes) < 300
    assert list_scans(work) == []


async def test_start_and_an_alert_scan_nothing(store_url, tmp_path):
    with HookSink().serving() as working, HookSink().serving() as failing:
        failing.answer(502)
        async with AsyncExitStack() as stack:
            with count_work(store_url, includes_background=True) as start:
                running = running_site(tmp_path, *CLUSTERS, routes=make_routes(working.url, failing.url))
                site = await stack.enter_async_context(running)
                await until(lambda: failing.hits, what="the retries")
                await until(
                    lambda: site.find(METRICS)._servers_reached_in_earlier_runs, what="the last read of a start"
                )

            with count_work(store_url, includes_background=True) as alert:
                site["c002"].drop()
                site["c002"].time_out()
                await until(lambda: working.types("c002") == ["cluster.lost"], what="the alert")
                site["c002"].connect(2)
                await until(lambda: len(working.types("c002")) == 2, what="the resolved notice")

    assert list_scans(start, ALLOWED_AT_START) == []
    assert start.rows < 2_000
    assert list_scans(alert) == []


@pytest.mark.long
async def test_pruning_scans_nothing_when_little_is_due(store_url, store):
    with count_work(store_url) as work:
        await prune(store, 0, deliveries.prune, prune_audit_entries)

    assert len(work.statements) == 2
    assert list_scans(work) == []


@pytest.mark.long
async def test_a_scan_is_noticed(store_url, store):
    with count_work(store_url) as work:
        await store.read(deliveries.count_states_and_find_failing_routes)

    assert list_scans(work) != []


async def test_alert_is_sent_while_pages_use_all_their_connections(tmp_path):
    with HookSink().serving() as sink:
        async with running_site(tmp_path, "a", routes=make_routes(sink.url, sink.url)[:1]) as site:
            store = site.platform.store
            async with store.connect(), store.connect():
                waiting_page = asyncio.create_task(site.text("/alerts/history"))
                site["a"].drop()
                site["a"].time_out()

                await until(lambda: sink.types("a") == ["cluster.lost"], what="the alert")
                assert not waiting_page.done()
            await waiting_page
