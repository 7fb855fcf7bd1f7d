"""The replicas on one PostgreSQL database, and the lease of the one that records.

All times are UTC ms by PostgreSQL's clock, which may be set, or differ after a failover. So no query decides who is
alive: see `zkdash.replicas.lease`. Nothing here is used with SQLite.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from sqlalchemy import BigInteger, ColumnElement, bindparam, cast, column, extract, func, literal, literal_column, text
from sqlalchemy.dialects.postgresql import insert
from sqlalchemy.sql import delete, select, update

from zkdash.common.spans import DAY_MS
from zkdash.store.errors import StoreUnavailable
from zkdash.store.events import EVENT_LOCK_KEY
from zkdash.store.queries import execute_batch, fetch, fetch_one
from zkdash.store.rows import Row, from_row
from zkdash.store.schema import Connection, leases, replicas

LEASE_MS = 10_000
"""Another replica takes over if the lease hasn't been renewed for this long."""
_LEASE_NAME = "recorder"
_DATABASE_NOW_MS = cast(extract("epoch", func.clock_timestamp()) * 1000, BigInteger)
_IS_RECORDER_LEASE = leases.c.name == _LEASE_NAME
_SERVER_IDENTITY: ColumnElement[str] = literal_column("""
    (SELECT concat(extract(epoch FROM pg_postmaster_start_time()), ' ', oid)
    FROM pg_database WHERE datname = current_database())
""")
FROZEN_AFTER_S = 5.0
"""A process that holds the lock and has sent no statement for this long is considered frozen."""


class LeaseLost(StoreUnavailable):
    """Another replica records now, or the database may have lost transactions."""


@dataclass(frozen=True, slots=True)
class Lease:
    """The right of the replica `holder` to record events and send alerts. Each new holder gets a new `term`.

    `server` names the running PostgreSQL server and its database. It changes with every restart, failover and restored
    copy.
    """

    holder: str = ""
    term: int = -1
    renewed_at: int = 0
    server: str = ""


NO_LEASE = Lease()
# Waits until no other transaction writes events. It ends the database session of a frozen process that holds the lock
# of `take_event_lock`. PostgreSQL usually does this itself (idle_in_transaction_session_timeout), but not if the
# process had just prepared a statement.
_TAKE_EVENT_LOCK = (
    text("""
        SELECT pg_advisory_xact_lock(:key) FROM (
            SELECT count(pg_terminate_backend(pid)) FROM pg_locks JOIN pg_stat_activity USING (pid)
            WHERE locktype = 'advisory' AND granted AND datname = current_database()
            AND (classid::bigint << 32 | objid::bigint) = :key
            AND state_change < clock_timestamp() - make_interval(secs => :hangs_s)
        ) AS ended
    """)
    .bindparams(bindparam("key", EVENT_LOCK_KEY, BigInteger))
    .columns(column("turn"))
    .cte("turn")
)
_LEASE_COLUMNS = (leases.c.holder, leases.c.term, leases.c.renewed_at, _SERVER_IDENTITY.label("server"))


async def delete_stale_replicas(connection: Connection) -> None:
    """Delete replicas that haven't been seen for a day."""
    await connection.execute(delete(replicas).where(replicas.c.seen_at < _DATABASE_NOW_MS - DAY_MS))


async def record_heartbeat(connection: Connection, row: Row, own_lease: Lease) -> tuple[int, list[Row], Lease | None]:
    """Record that a replica is running, and renew the lease if it's still `own_lease`, in a single request.

    Returns the current time according to PostgreSQL's clock, all replicas, longest running first (some may have ended
    without a word), and the lease. It's None if another replica has taken it, or if PostgreSQL was restarted or
    restored since `own_lease` was read.
    """
    values = {**row, "seen_at": _DATABASE_NOW_MS}
    statement = insert(replicas).values(values).on_conflict_do_update(index_elements=["id"], set_=values)
    select_others = select(replicas).where(replicas.c.id != row["id"])

    lease_query: Any = select(*_LEASE_COLUMNS).where(_IS_RECORDER_LEASE)
    if own_lease is not NO_LEASE:
        is_still_own = (
            (leases.c.holder == own_lease.holder)
            & (leases.c.term == own_lease.term)
            & (own_lease.server == _SERVER_IDENTITY)
        )
        renewal = update(leases).where(_IS_RECORDER_LEASE, is_still_own, leases.c.renewed_at >= own_lease.renewed_at)
        lease_query = renewal.values(renewed_at=_DATABASE_NOW_MS, until=_DATABASE_NOW_MS + LEASE_MS).returning(
            *_LEASE_COLUMNS
        )

    (own_row,), other_rows, lease_rows = await execute_batch(
        connection, statement.returning(*replicas.c), select_others, lease_query
    )
    all_replicas = sorted([own_row, *other_rows], key=lambda replica: (replica["started_at"], replica["id"]))
    current_lease = from_row(Lease, lease_rows[0]) if lease_rows else None
    return own_row["seen_at"], all_replicas, current_lease


async def find_all(connection: Connection) -> list[Row]:
    """Return all replicas, longest running first. Some may have ended without a word."""
    return await fetch(connection, select(replicas).order_by(replicas.c.started_at, replicas.c.id))


async def read_clock(connection: Connection) -> int:
    """Return the current time according to PostgreSQL's clock."""
    return int((await connection.execute(select(_DATABASE_NOW_MS))).scalar_one())


async def read_lease(connection: Connection) -> Lease:
    """Return the lease."""
    row = await fetch_one(connection, select(*_LEASE_COLUMNS).where(_IS_RECORDER_LEASE))
    return NO_LEASE if row is None else from_row(Lease, row)


async def take_lease(connection: Connection, holder: str, previous_lease: Lease) -> Lease | None:
    """Take the lease. Returns None if it has changed since `previous_lease` was read.

    This waits until no earlier holder is in the middle of a transaction.
    """
    new_values = {
        "holder": holder,
        "term": max(previous_lease.term, 0) + 1,
        "renewed_at": _DATABASE_NOW_MS,
        "until": _DATABASE_NOW_MS + LEASE_MS,
    }
    is_unchanged = (leases.c.term == previous_lease.term) & (leases.c.renewed_at == previous_lease.renewed_at)
    values = [
        value if isinstance(value, ColumnElement) else literal(value) for value in (_LEASE_NAME, *new_values.values())
    ]
    statement = (
        insert(leases)
        .from_select(["name", *new_values], select(*values).select_from(_TAKE_EVENT_LOCK))
        .on_conflict_do_update(index_elements=["name"], set_=new_values, where=is_unchanged)
    )
    rows = await fetch(connection, statement.returning(*_LEASE_COLUMNS), {"hangs_s": FROZEN_AFTER_S})
    return from_row(Lease, rows[0]) if rows else None


async def release_lease(connection: Connection, holder: str) -> None:
    """Release the lease if `holder` has it, so that another replica can take it immediately."""
    statement = update(leases).where(_IS_RECORDER_LEASE, leases.c.holder == holder)
    await connection.execute(statement.values(holder="", renewed_at=_DATABASE_NOW_MS, until=0))


async def execute_unprepared(connection: Connection, statements: str) -> str:
    """Run statements in a single request, without preparing them. Returns the last one's status, like "SELECT 1"."""
    import asyncpg  # see postgresql_connection.py

    driver: Any = (await connection.get_raw_connection()).driver_connection
    try:
        return str(await driver.execute(statements))
    except (asyncpg.PostgresError, asyncpg.InterfaceError, asyncpg.InternalClientError) as error:
        # InternalClientError: PostgreSQL has ended the session, and asyncpg has yet to see the connection close.
        raise ConnectionError(str(error)) from error


async def begin_event_transaction(connection: Connection, own_lease: Lease | None) -> None:
    """Begin a transaction after all others that write events. See `take_event_lock`.

    Raises LeaseLost unless `own_lease` is still the lease, on the same server. None doesn't need one.
    """
    # The lease is read only after the lock was taken, because another replica may have taken it meanwhile.
    expected_lease = "" if own_lease is None else f"{own_lease.holder} {own_lease.term} {own_lease.server}"
    select_lease = f"SELECT FROM leases WHERE concat_ws(' ', holder, term, {_SERVER_IDENTITY}) = '{expected_lease}'"
    begin_and_lock = f"BEGIN ISOLATION LEVEL READ COMMITTED; SELECT pg_advisory_xact_lock({EVENT_LOCK_KEY})"

    status = await execute_unprepared(connection, f"{begin_and_lock}; {select_lease}")
    if own_lease is not None and status != "SELECT 1":
        # If PostgreSQL has come back read-only, this fails: then nobody else records either.
        await execute_unprepared(connection, "DELETE FROM leases WHERE false")
        raise LeaseLost("another zkdash records events now, or PostgreSQL was restarted and may have lost some")


async def deregister(connection: Connection, replica: str) -> None:
    """Delete a replica that is stopping, and release the lease if it has it."""
    await release_lease(connection, replica)
    await connection.execute(delete(replicas).where(replicas.c.id == replica))
