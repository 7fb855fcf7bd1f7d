"""Rows of earlier versions get their paths, so that no team takes another team's problem for ZooKeeper's."""

import pytest
from sqlalchemy import MetaData, insert, text
from sqlalchemy.ext.asyncio import create_async_engine
from sqlalchemy.pool import NullPool

from tests.release.stores import load_recorded_store, read_rows
from tests.support.fakes.bus import Bus
from zkdash.common.sentences import Phrase, Sentence
from zkdash.common.storable import fit_key
from zkdash.common.team_paths import to_stored_paths
from zkdash.store import Store, async_url
from zkdash.timeline.service import EventService

pytestmark = pytest.mark.gate

TABLES = ("events", "conditions", "incidents", "outages")
FIRST_ID = 1_000_000
CASES = [
    # rule, subject, the path of its reason, and the expected path
    ("app-unavailable", "kafka /prod/kafka", "/", "/prod/kafka"),
    ("app-member-missing", "kafka /", "/", "/brokers"),
    ("app-behind", "solr /", "/", "/collections"),
    ("app-attention", "pulsar /", "/", "/loadbalance"),
    ("app-deadlock", "locks /", "/", "/"),
    ("app-lock-held", "locks", "", "/"),
    ("app-unavailable", "kafka #3fa9c2d41b07", "/", "/"),
    ("znode", "kafka /", "/", "/"),
    ("znode", "leader /shop/ü 1/[::1]:80", "/shop/ü 1/[::1]:80", "/shop/ü 1/[::1]:80"),
    ("znode", "leader #3fa9c2d41b07", "/shop/jobs", "/shop/jobs"),
    ("znode", "leader #0123456789ab", "", "/"),
    ("znode", "few /services/api-*/instances", "/services", "/services"),
    ("znode", "few /?/instances", "/", "/"),
    ("znode", "old /jobs/* (other znodes)", "/jobs", "/jobs"),
    ("znode", "old /jobs (other znodes)", "/jobs", "/jobs"),
    ("znode", fit_key(f"long /shop/{'x' * 5000}/lock"), "", "/shop"),
    ("server-down", "zk1:2181", "", None),
    ("breaks-soon", "sequence /jobs", "/jobs", None),
    ("lost", "", "", None),
]
CHANGES = {"kafka /prod": "/prod", "kafka /": "/brokers", "kafka": "/", "sessions": None}


def to_column(path):
    return "" if path is None else to_stored_paths([path])


async def add_rows_without_paths(url):
    """Add a row for each case to each table, and the events about changes of applications."""
    rows, tables = await read_rows(url), MetaData()
    async with create_async_engine(async_url(url), poolclass=NullPool).begin() as connection:
        await connection.run_sync(tables.reflect)

        async def add(name, number, **values):
            row = {**rows[name][0], "id": FIRST_ID + number, "seq": FIRST_ID + number, "cluster": "teams", **values}
            columns = set(rows[name][0]) - {"paths"}
            await connection.execute(insert(tables.tables[name]), {column: row[column] for column in columns})

        for number, (rule, subject, path, _) in enumerate(CASES):
            phrases = Sentence((Phrase("It fails", path=path), Phrase(" since 9:00")), "teams").to_json()
            for name in TABLES:
                await add(name, number, kind="rule", rule=rule, subject=subject, reason_phrases=phrases if path else "")
        for number, subject in enumerate(CHANGES, len(CASES)):
            await add("events", number, kind="application", rule="", subject=subject, reason_phrases="")


def find_paths(rows):
    return {(row["rule"], row["subject"]): row["paths"] for row in rows if row["cluster"] == "teams"}


async def test_upgrade_keeps_every_row_and_derives_its_paths(store_url, tmp_path):
    await load_recorded_store("2.0.0", store_url, tmp_path)
    await add_rows_without_paths(store_url)
    before = await read_rows(store_url)

    store = Store(store_url)
    await store.open()
    await store.close()

    after = await read_rows(store_url)
    for name in TABLES:
        assert [{column: row[column] for column in before[name][0]} for row in after[name]] == before[name]

    expected = {(rule, subject): to_column(path) for rule, subject, _, path in CASES}
    changes = {("", subject): to_column(path) for subject, path in CHANGES.items()}
    assert find_paths(after["events"]) == expected | changes
    assert find_paths(after["conditions"]) == find_paths(after["incidents"]) == expected
    assert find_paths(after["outages"]) == expected | {("znode", "leader #3fa9c2d41b07"): to_column("/")}  # no phrases


async def test_rows_that_were_written_after_a_rollback_do_not_count_as_zookeepers_own(store_url, tmp_path):
    await load_recorded_store("2.0.0", store_url, tmp_path)
    store = Store(store_url)
    await store.open()
    if not store.is_sqlite:  # the recorded rows came with their ids
        async with store.begin() as connection:
            await connection.execute(text("SELECT setval('runs_id_seq', max(id)) FROM runs"))
    migrated = await read_rows(store_url)
    await add_rows_without_paths(store_url)

    event_log = EventService(Bus("Event.recorded!"), store)
    await event_log.start()
    await event_log.stop()
    await store.close()

    after = await read_rows(store_url)
    expected = {(rule, subject): to_column(path and "/") for rule, subject, _, path in CASES}
    changes = {("", subject): to_column(path and "/") for subject, path in CHANGES.items()}
    for name in TABLES:
        assert find_paths(after[name]) == (expected | changes if name == "events" else expected)
        assert [row for row in after[name] if row["cluster"] != "teams"] == migrated[name]
