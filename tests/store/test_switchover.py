"""zkdash follows a database that was read-only or has switched over, and sends alerts whatever a part of it does."""

from __future__ import annotations

import asyncio
from contextlib import ExitStack, suppress

import pytest
from sqlalchemy import text

from tests.support.deadlines import patience_s
from tests.support.fakes.inboxes import Inbox
from tests.support.services.stores import ONE_ENGINE
from tests.support.until import until
from tests.support.website.site import running_site
from zkdash.replicas import service
from zkdash.store import Store
from zkdash.store.errors import StoreUnavailable
from zkdash.store.notices import NoticeChannel

DISCONNECT_OTHERS = """
    SELECT pg_terminate_backend(pid) FROM pg_stat_activity
    WHERE datname = current_database() AND pid <> pg_backend_pid()
"""
FAIL = "CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE disk_full; END $$"


async def show_read_only(connection):
    return await connection.scalar(text("SHOW transaction_read_only"))


async def can_write(transaction):
    with suppress(StoreUnavailable):
        async with transaction as connection:
            await connection.execute(text("DELETE FROM leases"))
        return True
    return False


async def try_each_connection(store, channel):
    """Return for each kind of connection whether it's writable; nothing if one of them was disconnected."""
    with suppress(StoreUnavailable):
        await channel.open()
        return {
            await can_write(store.begin()),
            await can_write(store.begin(lease=True)),
            await can_write(store.begin_recording()),
            await store.read(show_read_only) == "off",
            await store.read_for_alerts(show_read_only) == "off",
            not channel._connection.is_read_only,
        }
    await channel.close()
    return set()


@pytest.mark.parametrize("way", ["direct", "pgbouncer"])
async def test_every_connection_is_writable_again_after_each_read_only_period(postgresql, way):
    url = postgresql.new_database()
    database = url.rpartition("/")[2]

    async def until_all(*, are_writable):
        async with asyncio.timeout(patience_s()):
            while await try_each_connection(store, channel) != {are_writable}:
                pass

    with ExitStack() as stack:
        port = stack.enter_context(postgresql.pooled("session")) if way == "pgbouncer" else postgresql.port
        store = Store(url.replace(str(postgresql.port), str(port)))
        channel = NoticeChannel(store, lambda _notice: None)
        await store.open()
        for _ in range(2):
            postgresql.psql(f"ALTER DATABASE {database} SET default_transaction_read_only = on")
            postgresql.psql(DISCONNECT_OTHERS, database)
            await until_all(are_writable=False)
            postgresql.psql(f"ALTER DATABASE {database} RESET default_transaction_read_only")
            await until_all(are_writable=True)
        await channel.close()
        await store.close()


async def test_readers_only_leave_their_server_when_it_refuses_a_write(postgresql):
    async def select_pid(connection):
        return await connection.scalar(text("SELECT pg_backend_pid()"))

    store = Store(postgresql.new_database())
    await store.open()
    pid = await store.read(select_pid)
    assert await can_write(store.begin(lease=True))
    assert await store.read(select_pid) == pid

    async with store.begin() as connection:
        await connection.execute(text("SET default_transaction_read_only = on"))
    assert not await can_write(store.begin())
    assert await store.read(select_pid) != pid
    await store.close()


@ONE_ENGINE
async def test_read_only_connection_to_sqlite_is_replaced(store):
    """SQLite opens a file without write permission like this. Tests may run as root, who can write to any file."""
    for _ in range(2):
        async with store.begin() as connection:
            await connection.execute(text("PRAGMA query_only = on"))
        assert not await can_write(store.begin())
        assert await can_write(store.begin())


@pytest.mark.parametrize(("table", "is_restarted"), [("replicas", False), ("replicas", True), ("runs", True)])
async def test_loss_is_sent_and_later_recorded_if_the_lease_cannot_be_kept(
    postgresql, tmp_path, monkeypatch, table, is_restarted
):
    monkeypatch.setattr(service, "LEASE_RENEWAL_INTERVAL_S", 0.2)
    url = postgresql.new_database()
    database = url.rpartition("/")[2]
    inbox = Inbox()
    async with running_site(tmp_path, "a", routes=(inbox.route(),), features=(), store_url=url) as site:
        fault = f"{FAIL}; CREATE TRIGGER fail BEFORE INSERT OR UPDATE ON {table} EXECUTE FUNCTION fail()"
        if is_restarted:  # then, too, the lease names this replica, but has to be taken again
            fault += "; UPDATE leases SET term = term + 1"
        await asyncio.to_thread(postgresql.psql, fault, database)
        await until(lambda: not site.platform.replicas.is_active)

        site["a"].drop()
        site["a"].time_out()
        await until(lambda: inbox.open_clusters == {"a"})

        await asyncio.to_thread(postgresql.psql, "DROP FUNCTION fail CASCADE", database)
        await site.recorded(4)
        site["a"].connect(2)
        await until(lambda: not inbox.open_clusters)
        assert inbox.titles.count("Critical: a is unreachable") == 1


async def test_loss_is_sent_if_only_the_connection_for_reading_alerts_fails(tmp_path, monkeypatch):
    async def refuse(*_arguments, **_options):
        raise StoreUnavailable("the server has no connections left")

    inbox = Inbox()
    async with running_site(tmp_path, "a", routes=(inbox.route(),), features=()) as site:
        monkeypatch.setattr(site.platform.store, "read_for_alerts", refuse)
        site["a"].drop()
        site["a"].time_out()
        await until(lambda: inbox.open_clusters == {"a"})
        assert not site.platform.events.trouble
