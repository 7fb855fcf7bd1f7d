"""Move all rows of a renamed cluster that alerts don't need, in transactions so short that alerts hardly wait."""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

from zkdash.common import crashpoints
from zkdash.common.priority import give_way
from zkdash.common.tasks import pause_after_work
from zkdash.history import HistoryService
from zkdash.renames import references
from zkdash.renames.live import move_open_incidents
from zkdash.renames.names import KnownName
from zkdash.renames.reuse import confirm_restored_cluster, resume_silence, retire_in_silence
from zkdash.status.recorder import OutageRecorder
from zkdash.store import Store, schema
from zkdash.store import outages as outage_rows
from zkdash.store import renames as queries
from zkdash.store.rows import Row
from zkdash.store.schema import Connection
from zkdash.timeline.renames import Rename, rename_in_sentence

ROWS_PER_STEP = 250
_ROWS_PER_READ = 10_000
_SILENCE_COLUMNS = ("matchers", "source", "created_at", "ends_at", "ended_at", "ended_by")
_Reference = tuple[Any, Sequence[str], Callable[[Rename, Row], Row]]
"""A table, some of its columns, and how a rename changes them."""
_VIEWS_AND_NOTES: Sequence[_Reference] = (
    (schema.saved_views, ("address",), references.rename_in_saved_view),
    (schema.public_notes, ("destination",), references.rename_in_public_note),
)
_REFERENCES: Sequence[_Reference] = (
    (schema.tokens, ("removed_clusters",), references.rename_in_removed_clusters),
    (schema.shares, ("removed_clusters",), references.rename_in_removed_clusters),
    (schema.tokens, ("clusters",), references.rename_in_token),
    (schema.tokens, ("limits",), references.rename_in_token_limits),
    (schema.shares, ("address", "fixed", "clusters", "seen", "team_scope"), references.rename_in_share),
    (schema.shares, ("owner_grants", "limits"), references.rename_in_link_limits),
    (schema.silences, ("matchers",), references.rename_in_silence),
    *_VIEWS_AND_NOTES,
)
"""The tables that name clusters in other ways than in a column `cluster`."""


@dataclass(frozen=True, slots=True)
class PastMover:
    """Every method raises StoreUnavailable, and can then be called again."""

    store: Store
    history: HistoryService
    outage_recorder: OutageRecorder
    rename: Rename

    async def move_references(self) -> None:
        """Let tokens, links, saved views, past silences and notes refer to the new name."""
        await self._rewrite_references(*_REFERENCES)

    async def retire_references(self, removed: KnownName) -> None:
        """Links and tokens keep the name: their owners decide whether they include the next cluster that has it."""
        await self._rewrite_references(
            (schema.silences, _SILENCE_COLUMNS, lambda rename, row: retire_in_silence(rename, removed, row)),
            *_VIEWS_AND_NOTES,
        )

    async def restore_references(self, retired: KnownName) -> None:
        """Let the silences, links and tokens of a retired past apply again. Call this before `move_references`."""

        def change(rename: Rename, row: Row) -> Row:
            return confirm_restored_cluster(rename, retired, row)

        await self._rewrite_references((schema.silences, _SILENCE_COLUMNS, resume_silence))
        for table in (schema.tokens, schema.shares):
            await self._rewrite_references((table, ("removed_clusters",), change))

    async def _rewrite_references(self, *tables: _Reference) -> None:
        for table, column_names, change in tables:
            ids = await self.store.read(queries.find_all_ids, table)
            await self._rewrite([table.c[name] for name in column_names], ids, partial(change, self.rename))

    async def move_ongoing_records(self) -> None:
        """Move what the outage recorder needs to go on. Call this before `move_history`."""
        await self.outage_recorder.revise(self._move_ongoing_records)

    async def move_history(self) -> None:
        names = (self.rename.former_name, self.rename.name)
        await self._write(move_open_incidents, self.rename)  # an event that was under way may have opened one
        await self.history.move(*names)
        await self._write(queries.move_small_tables, *names)

        for key in queries.KEYS_OF_LARGE_TABLES:
            while keys := await self.store.read(queries.find_keys, key, self.rename.former_name, _ROWS_PER_READ):
                for step in _split_into_steps(keys):
                    await self._write(queries.move_rows, key, step, *names)
                    crashpoints.crash_if_enabled("history-partly-moved")
        await self._write(queries.move_recorder_gaps, *names)

        for column in queries.SENTENCE_COLUMNS:
            await self._rewrite_sentences(column)
        await self.outage_recorder.revise(
            lambda connection, revision: queries.note_change_of_records(connection, self.rename.name, revision)
        )

    async def _move_ongoing_records(self, connection: Connection, revision: int) -> None:
        """Only the name that was watched last keeps an open watch period, and ongoing records."""
        rename = self.rename
        if rename.is_late:  # the cluster went on being watched, under its new name
            await queries.delete_stops(connection, rename.former_name, rename.last_event_id)
        if await queries.has_watch_periods(connection, rename.former_name):  # else this step is being repeated
            outdated_name = rename.former_name if rename.is_late else rename.name
            await queries.stop_watching(connection, outdated_name, rename.at, revision)
            if rename.is_late:
                await outage_rows.join_interrupted_records(
                    connection, rename.former_name, revision, cluster=rename.name
                )
            await queries.move_watch_periods(connection, rename.former_name, rename.name)

        ids = [row["id"] for row in await outage_rows.find_ongoing(connection)]
        change = partial(references.rename_in_outage, rename)
        await queries.rewrite(connection, [schema.outages.c.conditions], ids, change)
        await queries.move_rows(connection, schema.outages.c.id, ids, rename.former_name, rename.name)

    async def _rewrite_sentences(self, column: Any) -> None:
        """Those of other clusters may name it too, so the whole table is searched."""
        former_name, name = self.rename.former_name, self.rename.name

        def change(row: Row) -> Row:
            return {column.name: rename_in_sentence(row[column.name], former_name, name)}

        highest_id = await self.store.read(queries.find_highest, column.table.c.id)
        for first_id in range(1, highest_id + 1, _ROWS_PER_READ):
            searched_ids = range(first_id, first_id + _ROWS_PER_READ)
            ids = await self.store.read(queries.find_ids_naming, column, former_name, searched_ids)
            await self._rewrite([column], ids, change)

    async def _rewrite(self, columns: Sequence[Any], ids: Sequence[Any], change: Callable[[Row], Row]) -> None:
        for step in _split_into_steps(ids):
            await self._write(queries.rewrite, columns, step, change)

    async def _write(self, change: Callable[..., Awaitable[object]], *arguments: object) -> None:
        await give_way()
        began = time.monotonic()
        async with self.store.begin_recording() as connection:
            await change(connection, *arguments)
        await pause_after_work(began, times=1)


def _split_into_steps(keys: Sequence[Any]) -> list[Sequence[Any]]:
    return [keys[start : start + ROWS_PER_STEP] for start in range(0, len(keys), ROWS_PER_STEP)]
