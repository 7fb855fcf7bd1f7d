"""Upgrades from the tables of earlier versions."""

from __future__ import annotations

import json
import lzma
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest
from sqlalchemy import select, text
from sqlalchemy.ext.asyncio import create_async_engine
from sqlalchemy.pool import NullPool

from tests.release.record import RELEASES
from tests.release.stores import load_recorded_store, read_rows
from zkdash.access.sharing import SavedViews, ShareLinks
from zkdash.alerts.notifiers.next_steps import NextStep, add_next_step
from zkdash.alerts.responses import Response, parse_responses
from zkdash.alerts.silences import Silence
from zkdash.common.tags import ClusterIdentity
from zkdash.features.sessions.verdict import Finding
from zkdash.store import Store, async_url
from zkdash.store.queries import fetch
from zkdash.store.schema import losses, silences

pytestmark = pytest.mark.gate

OF_ACCESS = (
    "INSERT INTO saved_views VALUES (1, 'mine', '/', 'Ada', 0, 'Ada', 0)",
    "INSERT INTO shares VALUES (1, 'a', 'live', '/', 0, 'Ada', 'basic', '[]', 9, '', 0, '[]', '', NULL, '', 0, NULL)",
    "INSERT INTO shares VALUES (2, 'b', 'fixed', '/', 0, 'Ada', 'basic', '[]', 9, '', 1, '[]', 'x', NULL, '', 0, NULL)",
    "INSERT INTO shares VALUES (3, 'c', 'token', '/', 0, 'Ada', 'token', '[]', 9, '', 0, '[]', '', NULL, '', 0, NULL)",
)


def first_release(path: Path) -> None:
    """Copy a store that the first release wrote."""
    path.write_bytes(lzma.decompress((RELEASES / "0.1.0/store.sqlite.xz").read_bytes()))


async def test_upgrade_keeps_links_and_names_as_they_were(tmp_path: Path) -> None:
    path = tmp_path / "zkdash.sqlite"
    first_release(path)
    with closing(sqlite3.connect(path)) as connection, connection:
        for statement in ("DELETE FROM saved_views", "DELETE FROM shares", *OF_ACCESS):
            connection.execute(statement)
    store = Store(f"sqlite:///{path}")
    await store.open()
    links = await ShareLinks(store).all("Ada")
    assert {link.title: (link.revoked_at, link.content) for link in links} == {
        "live": (None, ""),
        "fixed": (None, "x"),
        "token": (None, ""),
    }
    assert [view.name for view in await SavedViews(store).all("Ada")] == ["mine"]
    assert await SavedViews(store).all("ada") == []
    assert [view.owner for view in await SavedViews(store, str.casefold).all("ada")] == ["ada"]
    assert len(await ShareLinks(store, str.casefold).all("ada")) == 3
    await store.close()


async def test_upgrade_notes_the_severity_that_receivers_know(tmp_path: Path) -> None:
    """Otherwise nobody would hear that an incident has become critical."""
    path = tmp_path / "zkdash.sqlite"
    path.write_bytes(lzma.decompress((RELEASES / "1.0.0/store.sqlite.xz").read_bytes()))
    store = Store(f"sqlite:///{path}")
    await store.open()
    await store.close()

    with closing(sqlite3.connect(path)) as connection:
        severities = connection.execute(
            "SELECT DISTINCT notifications.severity, incidents.severity"
            " FROM notifications JOIN incidents ON incidents.id = incident_id WHERE state = 'told'"
        ).fetchall()
    assert ("critical", "critical") in severities
    assert all(notified == actual for notified, actual in severities)


async def test_an_upgrade_that_only_added_something_can_be_rolled_back(store: Store) -> None:
    async with store.begin() as connection:
        await connection.execute(text("UPDATE alembic_version SET version_num = '9999'"))
        await connection.execute(text("ALTER TABLE replicas ADD COLUMN further TEXT"))
    await store.close()
    await store.open()
    async with store.begin() as connection:
        assert await connection.scalar(text("SELECT version_num FROM alembic_version")) == "9999"


async def test_upgrade_marks_the_events_whose_feed_entries_keep_their_ids(tmp_path: Path) -> None:
    path = tmp_path / "zkdash.sqlite"
    first_release(path)
    store = Store(f"sqlite:///{path}")
    await store.open()
    await store.close()

    with closing(sqlite3.connect(path)) as connection:
        marked = connection.execute("SELECT last_legacy_event_id FROM feed_identity").fetchall()
        assert marked == connection.execute("SELECT MAX(id) FROM events").fetchall()


@pytest.mark.parametrize(("pattern", "selected"), [("env!=prod", []), ("env notin (prod)", []), ("pro*", ["prod"])])
async def test_upgrade_leaves_a_silence_with_the_clusters_that_it_had(tmp_path: Path, pattern, selected) -> None:
    path = tmp_path / "zkdash.sqlite"
    path.write_bytes(lzma.decompress((RELEASES / "1.3.0/store.sqlite.xz").read_bytes()))
    with closing(sqlite3.connect(path)) as connection, connection:
        connection.execute("UPDATE silences SET matchers = ?", [json.dumps({"clusters": [pattern]})])
    store = Store(f"sqlite:///{path}")
    await store.open()
    (row, *_) = await store.read(fetch, select(silences))
    await store.close()

    assert Silence.from_row(row).matchers.selector.select([ClusterIdentity("prod")]) == selected


OLD_ADVICE = "sent. If it''s a chat or pager that doesn''t show the test''s text, use its own format"
OLD_ROWS = (
    "UPDATE shares SET title = 'prod: lost since 10:00 UTC, Jan 5', title_follows_outage = NULL WHERE id = 1",
    "UPDATE shares SET title = 'Lost since Monday', title_follows_outage = NULL WHERE id > 1",
    "UPDATE conditions SET present = TRUE, event_id = 999999999",
    "UPDATE server_changes SET epoch = 3, version = CASE id % 2 WHEN 0 THEN 'v24.8.1' ELSE '3.9.3' END",
    f"UPDATE deliveries SET last_error = '{OLD_ADVICE}'",  # noqa: S608 - a constant
    f"UPDATE attempts SET error = '{OLD_ADVICE}'",  # noqa: S608 - a constant
)
FINDING_BY_WORDS = {
    ("10.0.3.14 lost its session: it froze or was cut off", "[]"): Finding.FROZEN_CLIENT,
    ("10.0.3.14 lost its session: ended without closing it", "[]"): Finding.ENDED_CLIENT,
    ("zk2 hung", '["It was the leader, and paused."]'): Finding.PAUSED_LEADER,
    ("zk2 was down", "[]"): Finding.NONE,
}


async def test_upgrade_stores_what_was_derived_from_old_rows(store_url, tmp_path):
    await load_recorded_store("1.7.0", store_url, tmp_path)
    loss = (await read_rows(store_url))["losses"][0]
    async with create_async_engine(async_url(store_url), poolclass=NullPool).begin() as connection:
        for statement in (*OLD_ROWS, "DELETE FROM losses"):
            await connection.execute(text(statement))
        for number, (sentence, evidence) in enumerate(FINDING_BY_WORDS):
            old = {"id": number, "sentence": sentence, "evidence": evidence, "finding": None}
            await connection.execute(losses.insert(), {**loss, **old})

    store = Store(store_url)
    await store.open()
    await store.close()

    rows = await read_rows(store_url)
    first_link, *other_links = rows["shares"]
    assert first_link["title_follows_outage"] is True
    assert {link["title_follows_outage"] for link in other_links} == {False}
    assert [each["finding"] for each in rows["losses"]] == list(FINDING_BY_WORDS.values())
    assert {each["event_id"] for each in rows["conditions"]} <= {event["id"] for event in rows["events"]}
    assert {(each["version"], each["epoch"]) for each in rows["server_changes"]} == {("v24.8.1", None), ("3.9.3", 3)}
    errors = {each["last_error"] for each in rows["deliveries"]} | {each["error"] for each in rows["attempts"]}
    assert errors == {add_next_step("sent", NextStep.USE_OWN_FORMAT)}


async def test_upgrade_logs_the_acknowledgement_of_an_open_alert(tmp_path: Path) -> None:
    path = tmp_path / "zkdash.sqlite"
    path.write_bytes(lzma.decompress((RELEASES / "1.0.0/store.sqlite.xz").read_bytes()))
    with closing(sqlite3.connect(path)) as connection, connection:
        acknowledged = "acknowledged_at = 5, acknowledged_by = 'ada', acknowledged_note = 'ü', resolved_at = NULL"
        connection.execute(f"UPDATE incidents SET {acknowledged}, subject = id")  # noqa: S608 - a constant
    store = Store(f"sqlite:///{path}")
    await store.open()
    await store.close()

    with closing(sqlite3.connect(path)) as connection:
        ((log,),) = connection.execute("SELECT DISTINCT response_log FROM incidents")
    assert parse_responses(log) == [Response(5, "ada", "ü")]
