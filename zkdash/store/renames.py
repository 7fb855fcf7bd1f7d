"""Queries that give the rows of a renamed cluster its new name. Repeating any of them is harmless."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from typing import Any, NamedTuple

from sqlalchemy import Column, ColumnElement, Table, bindparam, delete, func, or_, select, union_all, update

from zkdash.store import schema
from zkdash.store.deliveries import IS_OPEN_NOTIFICATION
from zkdash.store.events import select_last_event_ids
from zkdash.store.incidents import IS_OPEN
from zkdash.store.queries import Upsert, execute_batch, fetch, is_among, save, update_rows
from zkdash.store.rows import Row
from zkdash.store.schema import (
    Connection,
    cluster_names,
    cluster_versions,
    conditions,
    events,
    incidents,
    outages,
    probed_servers,
    recorder_gaps,
    renames,
    sample_blocks,
    samples,
    watch_periods,
    znode_changes,
)

KEYS_OF_LARGE_TABLES: tuple[Column[int], ...] = (
    outages.c.id,
    schema.outage_alerts.c.outage_id,
    incidents.c.id,
    schema.deliveries.c.number,
    events.c.id,
    schema.server_changes.c.id,
    schema.losses.c.id,
    znode_changes.c.id,
)
"""For each table that is moved in steps, an indexed column by which its rows are chosen."""
SMALL_TABLES = (schema.application_histories, schema.application_dismissals, schema.recorder_positions)
"""Their primary key begins with the cluster. Where both names have a row, that of the new one is the more recent."""
SENTENCE_COLUMNS = (events.c.reason_phrases, incidents.c.reason_phrases, incidents.c.resolved_why_phrases)
_NEWEST_EVENT_COUNT = 200


class StoredNames(NamedTuple):
    """All renames in order, all `cluster_names` and `cluster_versions`. zkdash 1.3 stored no names, but events."""

    renames: list[Row]
    names: list[Row]
    versions: list[Row]
    former_names_with_events: set[str]


async def find_all(connection: Connection) -> list[Row]:
    return await fetch(connection, select(renames).order_by(renames.c.number))


async def read_names(connection: Connection, former_names: Collection[str]) -> StoredNames:
    with_events = select(events.c.cluster).where(events.c.id.in_(select_last_event_ids(former_names, by_time=False)))
    rename_rows, names, versions, last_events = await execute_batch(
        connection, select(renames), select(cluster_names), select(cluster_versions), with_events
    )
    rename_rows.sort(key=lambda row: row["number"])
    return StoredNames(rename_rows, names, versions, {row["cluster"] for row in last_events})


async def save_names(connection: Connection, rows: Sequence[Row], deleted_names: Collection[str]) -> None:
    await save(connection, Upsert(cluster_names, rows))
    await connection.execute(delete(cluster_names).where(cluster_names.c.name.in_(deleted_names)))


async def save_versions(connection: Connection, rows: Sequence[Row], forget_before: int) -> None:
    await save(connection, Upsert(cluster_versions, rows))
    await connection.execute(delete(cluster_versions).where(cluster_versions.c.until < forget_before))


async def finish(connection: Connection, number: int, former_name: str) -> None:
    await connection.execute(delete(conditions).where(conditions.c.cluster == former_name))
    await connection.execute(update(renames).where(renames.c.number == number).values(is_finished=True))


# Live rows. These queries also run in memory, so they can't delete anything.


async def find_first_and_last_event(connection: Connection, cluster: str) -> list[Row]:
    """Return these two events in order; only one if it's the same, and none if the cluster has none."""
    ids = [select(end(events.c.id)).where(events.c.cluster == cluster).correlate(None) for end in (func.min, func.max)]
    return await fetch(connection, select(events).where(events.c.id.in_(union_all(*ids))).order_by(events.c.id))


async def find_highest(connection: Connection, column: Column[int]) -> int:
    return await connection.scalar(select(func.max(column))) or 0


async def find_conditions_naming(connection: Connection, cluster: str) -> list[Row]:
    """Return the conditions of a cluster, and those of others whose reason names it."""
    is_naming = (conditions.c.cluster == cluster) | _contains_name(conditions.c.reason_phrases, cluster)
    return await fetch(connection, select(conditions).where(is_naming))


async def find_open_incidents(connection: Connection, cluster: str) -> list[Row]:
    return await fetch(connection, select(incidents).where(incidents.c.cluster == cluster, IS_OPEN))


async def move_incidents_with_open_notifications(connection: Connection, former_name: str, name: str) -> None:
    is_awaited = incidents.c.id.in_(select(schema.notifications.c.incident_id).where(IS_OPEN_NOTIFICATION))
    await update_rows(connection, incidents, is_awaited, incidents.c.cluster == former_name, cluster=name)


async def reword_closings(connection: Connection, cluster: str, since: int, *, why: str, new_why: str) -> None:
    """Replace the reason for which incidents were closed at a time (UTC ms) or later."""
    is_closed = (incidents.c.resolved_at >= since) & (incidents.c.resolved_why == why)
    await update_rows(connection, incidents, incidents.c.cluster == cluster, is_closed, resolved_why=new_why)


async def move_newest_events(connection: Connection, former_name: str, name: str) -> None:
    """Move the events that the next ones are compared with, and that messages mention."""
    newest = select(events.c.id).where(events.c.cluster == former_name).order_by(events.c.id.desc())
    last_of_kinds = (events.c.kind == "state", events.c.to_state == "CONNECTED", events.c.cause == "starting")
    ids = union_all(
        select(newest.limit(_NEWEST_EVENT_COUNT).subquery()),
        *(select_last_event_ids([former_name], is_of_kind, by_time=False) for is_of_kind in last_of_kinds),
    )
    found_ids = [event_id for event_id in await connection.scalars(ids) if event_id is not None]
    await update_rows(connection, events, events.c.id.in_(found_ids), cluster=name)


# Large tables


async def find_keys(connection: Connection, key: Column[int], cluster: str, limit: int) -> list[int]:
    """Return the highest keys of a cluster's rows, highest first."""
    query = select(key).where(key.table.c.cluster == cluster).order_by(key.desc()).limit(limit)
    return list(await connection.scalars(query))


async def move_rows(connection: Connection, key: Column[int], keys: Sequence[int], former_name: str, name: str) -> None:
    table = key.table
    # With the index of clusters, which the concatenation rules out, each step could read all remaining rows.
    is_chosen = is_among(key, keys) & (table.c.cluster.concat("") == former_name)
    if table is znode_changes:
        await _delete_repeated_changes(connection, keys, name)
    await connection.execute(update(table).where(is_chosen).values(cluster=name))


async def _delete_repeated_changes(connection: Connection, ids: Sequence[int], name: str) -> None:
    """Delete the changes that were recorded again under the new name."""
    former, repeated = znode_changes.alias("former"), znode_changes.alias("repeated")
    is_same = [former.c[column] == repeated.c[column] for column in ("path", "zxid", "operation")]
    repeated_ids = select(repeated.c.id).where(
        is_among(former.c.id, ids), repeated.c.cluster == name, repeated.c.id != former.c.id, *is_same
    )
    await connection.execute(delete(znode_changes).where(znode_changes.c.id.in_(repeated_ids)))


async def delete_stops(connection: Connection, cluster: str, after_id: int) -> None:
    """Delete the events after an id which say that a cluster is no longer watched."""
    is_stop = (events.c.cluster == cluster) & (events.c.cause == "stopped")
    await connection.execute(delete(events).where(is_stop, events.c.id > after_id))


# Names within texts


async def find_ids_naming(connection: Connection, column: Column[str], name: str, ids: range) -> list[int]:
    """Return those of the ids whose row may have a name in the JSON of a column."""
    row_id = column.table.c.id
    query = select(row_id).where(row_id >= ids.start, row_id < ids.stop, _contains_name(column, name))
    return list(await connection.scalars(query))


def _contains_name(column: Column[str], name: str) -> ColumnElement[bool]:
    return column.contains(f'"{name}"', autoescape=True)


async def find_all_ids(connection: Connection, table: Table) -> list[Any]:
    return list(await connection.scalars(select(table.c.id)))


async def rewrite(
    connection: Connection, columns: Sequence[Column[Any]], ids: Collection[Any], change: Callable[[Row], Row]
) -> None:
    """Replace some columns of these rows with what `change` returns for them."""
    table = columns[0].table
    rows = await fetch(connection, select(table.c.id, *columns).where(table.c.id.in_(ids)).with_for_update())
    changes = []
    for row in rows:
        changed = {**row, **change(row)}
        if changed != row:
            changes.append({"row_id": changed.pop("id"), **changed})
    if changes:
        await connection.execute(update(table).where(table.c.id == bindparam("row_id")), changes)


async def change_removed_clusters(
    connection: Connection, table: Table, row_id: int | str, change: Callable[[str], str]
) -> None:
    """Change this column of a link or token, without undoing what others do to it meanwhile."""
    column = table.c.removed_clusters
    await rewrite(connection, [column], [row_id], lambda row: {column.name: change(row[column.name])})


# Tables with rules of their own


async def move_small_tables(connection: Connection, former_name: str, name: str) -> None:
    for table in SMALL_TABLES:
        twin = table.alias("twin")
        has_same_key = [twin.c[column.name] == column for column in table.primary_key if column.name != "cluster"]
        has_twin = select(twin).where(twin.c.cluster == name, *has_same_key).correlate(table).exists()
        await connection.execute(delete(table).where(table.c.cluster == former_name, has_twin))
        await _move_all(connection, table, former_name, name)


async def _move_all(connection: Connection, table: Table, former_name: str, name: str) -> None:
    await connection.execute(update(table).where(table.c.cluster == former_name).values(cluster=name))


async def move_recorder_gaps(connection: Connection, former_name: str, name: str) -> None:
    """Where both names were recorded, the time before the new one's recording becomes the gap between the two."""
    gap = recorder_gaps.c
    last_times = select(gap.path, func.max(func.coalesce(gap.until, gap.since))).where(gap.cluster == former_name)
    for path, last_time in (await connection.execute(last_times.group_by(gap.path))).all():
        initial_gap = update(recorder_gaps).where(gap.cluster == name, gap.path == path, gap.since == 0)
        if (await connection.execute(initial_gap.values(since=last_time))).rowcount:
            is_open = (gap.cluster == former_name) & gap.until.is_(None)
            is_empty = (gap.cluster == name) & (gap.until <= gap.since)  # both were recorded at the same time
            await connection.execute(delete(recorder_gaps).where(gap.path == path, or_(is_open, is_empty)))
    await _move_all(connection, recorder_gaps, former_name, name)


async def has_watch_periods(connection: Connection, cluster: str) -> bool:
    return bool(await connection.scalar(select(select(watch_periods).filter_by(cluster=cluster).exists())))


async def stop_watching(connection: Connection, cluster: str, at_latest: int, revision: int) -> None:
    """End a cluster's watch period with its run, and its ongoing records with that."""
    ended_at = at_latest
    is_open = (watch_periods.c.cluster == cluster) & watch_periods.c.ended_at.is_(None)
    open_periods = select(watch_periods, schema.runs.c.alive_at).where(is_open)
    for row in await fetch(connection, open_periods.outerjoin(schema.runs, schema.runs.c.id == watch_periods.c.run_id)):
        ended_at = max(min(at_latest, row["alive_at"] or 0), row["started_at"])
        await connection.execute(update(watch_periods).filter_by(event_id=row["event_id"]).values(ended_at=ended_at))

    for row in await fetch(connection, select(outages).filter_by(cluster=cluster, ended_at=None)):
        end = {"ended_at": max(row["unseen_since"] or ended_at, row["started_at"]), "is_unwatched": True}
        statement = update(outages).filter_by(id=row["id"])
        await connection.execute(statement.values(**end, conditions="[]", revision=revision))


async def move_watch_periods(connection: Connection, former_name: str, name: str) -> None:
    await _move_all(connection, watch_periods, former_name, name)


async def note_change_of_records(connection: Connection, cluster: str, revision: int) -> None:
    """Give a cluster's newest record this revision, so that all replicas read its records again."""
    newest_id = select(func.max(outages.c.id)).where(outages.c.cluster == cluster).correlate(None).scalar_subquery()
    await connection.execute(update(outages).where(outages.c.id == newest_id).values(revision=revision))


async def move_server(
    connection: Connection, server: Row, name: str, merge_blocks: Callable[[bytes, bytes], bytes]
) -> None:
    """Move a row of `probed_servers`. If the new name has that server too, it gets the samples and blocks instead."""
    former_id = server["id"]
    new_id = await connection.scalar(select(probed_servers.c.id).filter_by(cluster=name, server=server["server"]))
    if new_id is None:
        await connection.execute(update(probed_servers).filter_by(id=former_id).values(cluster=name))
        return

    new_times = select(samples.c.at).where(samples.c.server_id == new_id).correlate(None)
    await connection.execute(delete(samples).where(samples.c.server_id == former_id, samples.c.at.in_(new_times)))

    former, new = sample_blocks.alias("former"), sample_blocks.alias("new")
    pairs = select(former.c.id, former.c.data, new.c.id, new.c.data).where(
        former.c.server_id == former_id,
        new.c.server_id == new_id,
        former.c.step_s == new.c.step_s,
        former.c.at == new.c.at,
    )
    for former_block_id, former_data, new_block_id, new_data in (await connection.execute(pairs)).all():
        data = merge_blocks(former_data, new_data)
        await connection.execute(update(sample_blocks).filter_by(id=new_block_id).values(data=data, bytes=len(data)))
        await connection.execute(delete(sample_blocks).filter_by(id=former_block_id))

    for table in (samples, sample_blocks):
        await connection.execute(update(table).filter_by(server_id=former_id).values(server_id=new_id))
    await connection.execute(delete(probed_servers).filter_by(id=former_id))
