"""Several statements at once, on both engines."""

from __future__ import annotations

from typing import Any

from sqlalchemy import event, select

from zkdash.store import Store
from zkdash.store import deliveries as delivery_rows
from zkdash.store.deliveries import DeliveryFilter, VisibleTo
from zkdash.store.periods import ClusterPeriod, find_overlapping
from zkdash.store.queries import Upsert, execute_batch, fetch, save
from zkdash.store.schema import deliveries, outages, recorder_positions, runs


async def test_rows_are_inserted_or_replaced_and_read_in_order(store: Store) -> None:
    texts = ["it's", 'a "b" \\', "ä\n🦓"]
    positions = [{"cluster": text, "paths": "/", "zxid": 2**62 + n, "at": 0} for n, text in enumerate(texts)]
    async with store.begin() as connection:
        await save(connection, Upsert(recorder_positions, positions), Upsert(runs, []))
        await save(connection, Upsert(recorder_positions, [positions[0] | {"paths": "/a"}]))
        new = [{"started_at": number, "alive_at": number, "stopped_at": None} for number in range(3)]
        (added,) = await execute_batch(connection, Upsert(runs, new, "id"))
        kept, last = await execute_batch(
            connection,
            select(recorder_positions).order_by(recorder_positions.c.zxid),
            select(runs).order_by(runs.c.id.desc()),
        )
    assert [dict(row) for row in kept] == [positions[0] | {"paths": "/a"}, *positions[1:]]
    assert [dict(row) for row in last] == [{"id": number + 1, **new[number]} for number in (2, 1, 0)]
    assert sorted(row["id"] for row in added) == [1, 2, 3]


async def test_postgresql_gets_several_statements_in_one_request(store: Store) -> None:
    requests: list[Any] = []
    async with store.begin() as connection:
        event.listen(connection.sync_connection, "before_cursor_execute", lambda *given: requests.append(given[2]))
        await execute_batch(
            connection, Upsert(runs, [{"started_at": 1, "alive_at": 1}]), select(runs), select(runs.c.id)
        )
    assert len(requests) == (3 if store.is_sqlite else 1)


async def test_many_periods_are_looked_up_with_one_statement(store: Store) -> None:
    cluster, first_at = 'it\'s "ä"', 2**41
    blank = {column.name: column.type.python_type() for column in outages.c if column.name != "id"}
    records = [
        blank | {"cluster": cluster, "event_id": at, "started_at": first_at + at, "ended_at": first_at + at + 5}
        for at in range(0, 3_000, 10)
    ]
    touching_every_second = [ClusterPeriod(cluster, first_at + at + 5, first_at + at + 9) for at in range(0, 3_000, 20)]
    of_another_cluster = ClusterPeriod("other", 0, 2**42)
    statements = []
    async with store.begin() as connection:
        await save(connection, Upsert(outages, records))
        event.listen(connection.sync_connection, "before_cursor_execute", lambda *given: statements.append(given[2]))

        rows = await find_overlapping(
            connection, [*touching_every_second, of_another_cluster], start=outages.c.started_at, end=outages.c.ended_at
        )

    assert sorted(row["event_id"] for row in rows) == list(range(0, 3_000, 20))
    assert len(statements) == 1


async def test_newest_delivery_of_each_route_and_state_is_one_that_the_reader_may_see(store: Store) -> None:
    rest = {"kind": "firing", "payload": "", "last_error": "", "tries": 0, "refusals": 0, "next_try_at": 0}
    stored = ["ops sent a", "ops sent b", "ops failed a", "chat sent a", "chat owed a", "other sent a"]
    rows = [
        dict(zip(("route", "state", "cluster"), words.split(), strict=True), id=words, number=n, created_at=n, **rest)
        for n, words in enumerate(stored)
    ]
    await store.write(save, Upsert(deliveries, rows))

    async def find(within):
        filters = DeliveryFilter(["ops", "chat", "unused"], ["sent", "failed"], within=within, only_newest=True)
        return {row["id"] for row in await store.read(delivery_rows.find, filters, 10)}

    assert await find(None) == {"ops sent b", "ops failed a", "chat sent a"}
    assert await find(VisibleTo(("a",), (), ("a",), ())) == {"ops sent a", "ops failed a", "chat sent a"}


async def test_connection_reads_one_snapshot_and_the_next_one_is_current(store: Store) -> None:
    async with store.connect() as connection:
        assert await fetch(connection, select(runs)) == []
        await store.write(save, Upsert(runs, [{"started_at": 1, "alive_at": 1}]))
        assert await fetch(connection, select(runs)) == []

    assert len(await store.read(fetch, select(runs))) == 1
