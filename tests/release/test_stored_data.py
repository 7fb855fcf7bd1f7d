"""What any release has stored opens whole."""

from __future__ import annotations

import re
import time
from collections import Counter
from datetime import UTC, datetime
from functools import partial

import pytest
from alembic.autogenerate import compare_metadata
from alembic.migration import MigrationContext

from tests.release.record import RELEASES, unpack, versions
from tests.release.stores import load_recorded_store, read_rows
from tests.support.deadlines import patience_s
from tests.support.network.https_client import HttpsClient
from tests.support.website.html import Page
from zkdash.cli.setup_certificate import ensure_certificate
from zkdash.config import load
from zkdash.demo import free_port
from zkdash.store import Store
from zkdash.store.schema import OLDEST, metadata

FILLED_BY_MIGRATIONS = ("shares.title_follows_outage", "losses.finding")
"""Columns whose NULL a migration replaces. Name each one: for `revoked_at`, that would be a loss."""
STORED_AT = datetime(2027, 1, 5, 19, 20, tzinfo=UTC).timestamp()
TOKEN = "zkd_S5rOKTC4sAtIBmI0TzvF9irT_v0YHTR4jRvbEjgUTFM"
TEAM_VIEW = "/s/3Lu89be_v5OP3vtUQmQqagKp_ilyFfIIgyRNZNDGRgw"
WORDS_BY_LINK = {
    TEAM_VIEW: "Shop team",
    "/s/a4_ARHxBKGX9VIOxcf_sW6SOtyIe9CaN36oMMdYK30A": "Timeline",
    "/s/MGWUE98_ELX6S87A6xwJHw_lV81OZlSgmriX47mhwH4": "No quorum for 29 s",
}


@pytest.mark.slow
@pytest.mark.parametrize("version", versions())
async def test_recorded_store_opens_whole(version, store_url, tmp_path):
    """Every row and column is still there, and the tables are those that the code expects."""
    await load_recorded_store(version, store_url, tmp_path)
    before = await read_rows(store_url)
    (released,) = before.pop("alembic_version")[0].values()
    before.pop("compatibility", None)

    store = Store(store_url)
    await store.open()
    async with store.begin() as connection:
        for table in metadata.tables.values():
            await connection.execute(table.select())
        if store.is_sqlite:  # on PostgreSQL, the old tables have SQLite's types
            missing = await connection.run_sync(
                lambda sync: compare_metadata(MigrationContext.configure(sync, opts={"compare_type": True}), metadata)
            )
            assert missing == [], "Released migrations never run again: put changes of tables into a new migration."
    await store.close()

    after = await read_rows(store_url)
    assert after["compatibility"] == [{"oldest": OLDEST}], "OLDEST is only stored by a migration, so add one"
    for table, rows in before.items():
        assert rows, f"the recorded table {table} is empty, so it tests nothing"
        assert_rows_are_kept(table, rows, after[table])
    if released >= OLDEST:
        required = {
            f"{table.name}.{column.name}"
            for table in metadata.tables.values()
            for column in table.columns
            if table.name in before and column.name not in before[table.name][0]
            if not column.nullable and column.server_default is None
        }
        assert required == set(), f"{version} can't write to these tables: raise OLDEST, or give the column a default"


def assert_rows_are_kept(table, before, after):
    assert len(after) == len(before), table
    for was, now in zip(before, after, strict=True):
        for column, value in was.items():
            if value is not None or f"{table}.{column}" not in FILLED_BY_MIGRATIONS:
                assert now[column] == value, f"{table}.{column}"


@pytest.fixture
def state(tmp_path):
    """The state directory of somebody who has only used the forms of 1.8.0 and zkdash setup."""
    folder = tmp_path / "state"
    unpack(RELEASES / "1.8.0/state.tar.xz", folder)
    ensure_certificate(folder / "zkdash.setup.crt", folder / "zkdash.setup.key", "127.0.0.1")
    return folder


@pytest.mark.slow
def test_saved_files_mean_the_same(state):
    config = load([], {"STATE_DIRECTORY": str(state), "HOME": str(state)})

    orders, staging = config.clusters
    assert (orders.name, orders.label, orders.former_names) == ("orders", "Orders – Zürich", ("shop",))
    assert orders.servers == (("127.0.0.1", 21811), ("127.0.0.1", 21812), ("127.0.0.1", 21813))
    assert orders.auth == (("digest", "reader:pa$$ #wörd;1"),)
    assert dict(orders.tags) == {"env": "prod", "team": "shop"}
    assert (staging.name, staging.servers) == ("staging", (("127.0.0.1", 21814),))
    assert [(route.name, route.type, route.clusters) for route in config.alerts] == [
        ("hook", "webhook", ("*",)),
        ("chat", "apprise", ("orders",)),
        ("mail", "apprise", ("*",)),
    ]
    assert config.warnings == ()


def test_state_directory_opens_whole(state, zkdash):
    saved = state / "zkdash.saved.ini"
    saved.write_text(re.sub(r"\b218\d\d\b", lambda _: str(free_port()), saved.read_text()))  # they may be in use here
    files = {file: file.read_bytes() for file in state.glob("*.ini")}
    port = free_port()
    dash = zkdash("--listen", f"127.0.0.1:{port}", environment={"STATE_DIRECTORY": str(state)})
    dash.config_file.unlink()
    dash.set_clock(STORED_AT - time.time())  # links and tokens expire, and old rows are deleted
    dash.launch().wait_for(lambda: "zkdash: https://" in dash.log, 2 * patience_s(), "zkdash to say its address")

    visit = partial(HttpsClient, f"https://127.0.0.1:{port}", state / "zkdash.setup.crt")
    guest, ada, bob, script = visit(), visit(), visit(), visit([("Authorization", f"Bearer {TOKEN}")])
    for name, person in (("ada", ada), ("bob", bob)):
        assert person.post("/sign-in", {"user": name, "password": f"{name}-long-password", "next": ""}).status == 303
    assert [each.get("/api/v1/clusters").status for each in (guest, ada, bob, script)] == [401, 200, 200, 200]
    assert [each.get("/api/v1/audit").status for each in (guest, ada, bob, script)] == [401, 200, 403, 403]

    outage = ada.get("/api/v1/outages/1").json()
    assert (outage["cluster"], outage["title"], outage["ended_at"]) == (
        "orders",
        "No quorum",
        "2027-01-05T19:12:26.243Z",
    )
    assert ada.get("/api/v1/silences/1").json()["matchers"]["subjects"] == ["127.0.0.1:21813"]
    sent = ada.get("/api/v1/deliveries?state=sent").json()["deliveries"]
    assert Counter(each["route"] for each in sent) == {"hook": 2, "chat": 2, "mail": 2}
    assert ada.get("/clusters/shop").headers["location"] == "/clusters/orders"
    assert "reader" in Page(ada.get("/clusters/orders/settings").text).attribute("value")
    assert [ada.get(f"/alerts/routes/{name}/edit").status for name in ("hook", "chat", "mail")] == [200, 200, 200]

    for link, words in WORDS_BY_LINK.items():
        assert words in Page(guest.follow(guest.get(link)).text).text
    assert "staging" not in guest.follow(guest.get(TEAM_VIEW)).text
    assert {file: file.read_bytes() for file in files} == files
