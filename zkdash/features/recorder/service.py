"""RecorderService records the configured subtrees and reads the recorded changes."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncGenerator, Callable, Collection, Iterable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING, Any, Unpack

from zkdash.common.bus import TICK, Bus, Subscriber
from zkdash.common.clock import format_iso_time, now_ms
from zkdash.common.log import NOTICE, get_logger
from zkdash.common.services import Service
from zkdash.common.spans import DAY_MS
from zkdash.common.tasks import Work, add_task, cancel
from zkdash.config import Config
from zkdash.features.recorder import queries
from zkdash.features.recorder.changes import Change, Operation, change_from_row
from zkdash.features.recorder.listening import ListeningRecorder
from zkdash.features.recorder.queries import INITIAL_GAP_START, ChangeFilter
from zkdash.features.recorder.subtree import Recorder, SubtreeRecorder
from zkdash.features.recorder.topics import ZNODES_RECORDED
from zkdash.features.recorder.writers import Writer, WriterLookup, rank_writers
from zkdash.store import BATCH, Store, prune
from zkdash.store.errors import StoreUnavailable
from zkdash.store.rows import Row, from_row
from zkdash.znodes.masking.rules import compile_rules
from zkdash.zookeeper import paths
from zkdash.zookeeper.facts import ClusterFacts
from zkdash.zookeeper.observer import SESSIONS_HEARD, Transaction
from zkdash.zookeeper.service import ClusterService
from zkdash.zookeeper.states import signed
from zkdash.zookeeper.topics import CLUSTER_LOST, CLUSTER_SUSPENDED, CLUSTERS_CHANGED

if TYPE_CHECKING:
    from zkdash.timeline.service import EventService
    from zkdash.znodes.holders import MissingAnswer
    from zkdash.zookeeper.container import ClusterContainer

L = get_logger(__name__)
RETENTION_INTERVAL_S = 600.0
"""How often the size of the recorded changes is checked."""
SHRINK_TO_FRACTION = 0.9
TOP_WRITERS_PERIOD_MS = 300_000
TOP_WRITERS_MAX_CHANGES = 20_000
MAX_TOP_WRITERS = 5
STOP_TIMEOUT_S = 1.0
MAX_DELETION_PAUSE_MS = 60_000
"""Deletions that follow each other within this time count as one recursive deletion: watches report them in batches."""
MAX_PAUSE_AFTER_WRITE_MS = 10_000
"""The same limit if data was written in between: restoring an earlier state would lose that data."""


@dataclass(frozen=True, slots=True)
class Gap:
    """A period (UTC ms) in which changes of a subtree may have been missed. `until` is None while it's ongoing.

    `since` is INITIAL_GAP_START for the time before recording began.
    """

    path: str
    since: int
    until: int | None

    @property
    def is_before_recording(self) -> bool:
        return self.since == INITIAL_GAP_START

    def includes(self, at: int) -> bool:
        return self.since <= at and (self.until is None or at < self.until)


def _describe_gap(gap: Gap, path: str) -> str:
    if gap.is_before_recording:
        if gap.until:
            return f"Nothing was recorded before {format_iso_time(gap.until)}."
        return f"{path} hasn't been fully read yet."
    if gap.until is None:
        return f"{path} hasn't been recorded since {format_iso_time(gap.since)}."
    return f"{path} wasn't recorded from {format_iso_time(gap.since)} to {format_iso_time(gap.until)}."


@dataclass(frozen=True, slots=True)
class RecursiveDeletion:
    """The number of znodes deleted in a row, and a time (UTC ms) just before the first deletion."""

    znode_count: int
    last_intact_at: int


@dataclass(frozen=True, slots=True)
class ClusterRecording:
    """The recorders of a cluster, with their tasks."""

    container: ClusterContainer
    writer_lookup: WriterLookup
    recorders: tuple[Recorder, ...]
    tasks: tuple[asyncio.Task[None], ...]


class RecordedChanges:
    """Queries for recorded changes. Every method raises StoreUnavailable."""

    def __init__(self, store: Store) -> None:
        self._store = store

    async def read_subtree_at(self, cluster: str, path: str, at: int) -> list[Change]:
        """Return the last change of each znode of a subtree before a time (UTC ms), deletions included."""
        rows = await self._store.read(queries.find_last_changes, cluster, root=path, at=at)
        return [change_from_row(row) for row in rows]

    async def find_parents_with_unrecorded_children(
        self, cluster: str, path: str, at: int, recorded_znodes: Collection[Change]
    ) -> list[str]:
        """Return the znodes whose children weren't all recorded at a time (UTC ms).

        `recorded_znodes` are the recorded znodes of the subtree.
        """
        parents = await self._store.read(queries.find_parents_with_unrecorded_children, cluster, path, at)

        is_path_recorded = any(change.path == path for change in recorded_znodes)
        if not is_path_recorded:
            return parents  # including its own parent: `path` may be one of the children that were only counted
        return [parent for parent in parents if paths.is_within(parent, path)]

    async def find_last_deletion(
        self, cluster: str, path: str, at: int, may_see: Callable[[str], bool] = lambda _: True
    ) -> RecursiveDeletion | None:
        """Return the recursive deletion in a subtree that ended at a time (UTC ms) or shortly before.

        ZooKeeper has no recursive delete: clients delete each znode separately, children first. So this goes back
        through the deletions until it finds a pause or a created znode. Ephemeral znodes and those that `may_see`
        rejects don't count, nor do deletions by another client if both are known.
        """
        deleted_count = 0
        began_at = at
        deleting_session = None
        max_pause_ms = MAX_DELETION_PAUSE_MS

        # Clients delete each znode separately, so go back through the deletions until a pause or a creation.
        async with contextlib.aclosing(self._read_writes_backwards(cluster, path, at)) as rows:
            async for row in rows:
                if began_at - row["at"] > max_pause_ms:
                    break
                is_ephemeral = row["owner"] is not None
                if is_ephemeral or not may_see(row["path"]):
                    continue

                if row["operation"] == Operation.DELETE:
                    if deleting_session is None:
                        deleting_session = row["session"]
                    may_be_same_client = row["session"] in (None, deleting_session)
                    if may_be_same_client:
                        deleted_count += 1
                        began_at = min(began_at, row["since"] or row["at"])
                        max_pause_ms = MAX_DELETION_PAUSE_MS
                elif deleted_count and row["operation"] == Operation.CREATE:
                    break
                elif deleted_count:
                    max_pause_ms = MAX_PAUSE_AFTER_WRITE_MS  # restoring an earlier state would lose this write

        if not deleted_count:
            return None
        return RecursiveDeletion(znode_count=deleted_count, last_intact_at=began_at - 1)

    async def _read_writes_backwards(self, cluster: str, path: str, at: int) -> AsyncGenerator[Row]:
        """Yield the creations, writes and deletions in a subtree up to a time (UTC ms), newest first."""
        last_id = None
        async with self._store.connect() as connection:
            while rows := await queries.find_changes(
                connection,
                cluster,
                path=path,
                operations=(Operation.CREATE, Operation.SET, Operation.DELETE),
                until=at + 1,
                before_id=last_id,
                limit=BATCH,
            ):
                for row in rows:
                    yield row
                last_id = rows[-1]["id"]

    async def explain_unknown_state(
        self, cluster: str, path: str, at: int, may_list: Callable[[str], bool] = lambda _: True
    ) -> str:
        """Return the reason if the state of a subtree at a time (UTC ms) is unknown; "" if it's known.

        Recorded subtrees that `may_list` rejects count as not recorded.
        """
        gaps = [
            *await self._find_unstored_gaps(cluster),
            *await self._read_stored_gaps(cluster, since=0, until=now_ms()),
        ]
        covering_gaps = [gap for gap in gaps if paths.is_within(path, gap.path) and may_list(gap.path)]
        if not covering_gaps:  # every recorded subtree has at least its initial gap
            return f"{path} isn't recorded. Add it to the record option."

        for gap in covering_gaps:
            if gap.includes(at):
                return _describe_gap(gap, path)
        return ""  # the state is known

    async def _read_stored_gaps(self, cluster: str, since: int, until: int) -> list[Gap]:
        return [from_row(Gap, row) for row in await self._store.read(queries.find_gaps, cluster, since, until)]

    async def _find_unstored_gaps(self, _cluster: str) -> list[Gap]:
        """Return gaps that aren't stored yet."""
        return []  # only RecorderService, which runs the recorders, knows of any


class RecorderService(Service, RecordedChanges):
    """Records the changes of znodes in all clusters that want it. Reading methods raise StoreUnavailable."""

    def __init__(
        self, bus: Bus, config: Callable[[], Config], store: Store, clusters: ClusterService, events: EventService
    ) -> None:
        super().__init__(store)
        self._bus = bus
        self._config = config
        self._clusters = clusters
        self._events = events
        self._recording_by_cluster: dict[str, ClusterRecording] = {}
        self._cleanup_tasks: set[asyncio.Task[None]] = set()
        self._logged_problem_by_cluster: dict[str, str] = {}
        """The last logged problem of each cluster; "" for none."""

    def subscribers(self) -> Iterable[Subscriber]:
        yield CLUSTERS_CHANGED.subscriber(self._bus, self._on_clusters_changed)
        yield TICK.subscriber(self._bus, self._on_tick)
        yield CLUSTER_SUSPENDED.subscriber(self._bus, self._on_connection_lost)
        yield CLUSTER_LOST.subscriber(self._bus, self._on_connection_lost)

    def background(self) -> Iterable[Work]:
        return (self._apply_retention_regularly,)

    async def start(self) -> None:
        """Start recording the watched clusters, and others as soon as they are watched."""
        await super().start()
        self._match_recorders_to_clusters()

    async def stop(self) -> None:
        """Stop recording, and open a gap for each subtree."""
        await super().stop()
        for name in list(self._recording_by_cluster):
            self._stop_recorders(name)
        if self._cleanup_tasks:
            await asyncio.wait(self._cleanup_tasks, timeout=STOP_TIMEOUT_S)

    def _on_clusters_changed(self, _message: str) -> None:
        self._match_recorders_to_clusters()

    def _match_recorders_to_clusters(self) -> None:
        container_by_name = {cluster.name: cluster for cluster in self._clusters}
        # A recorder continues from the stored changes, which a rename may still be moving.
        moving_names = self._events.renames.moving_names
        for name, recording in list(self._recording_by_cluster.items()):
            was_removed_or_replaced = container_by_name.get(name) is not recording.container
            if was_removed_or_replaced or name in moving_names:
                self._stop_recorders(name)
        for name, container in container_by_name.items():
            needs_recorder = container.config.record or container.config.observer is not None
            if needs_recorder and name not in self._recording_by_cluster and name not in moving_names:
                self._recording_by_cluster[name] = self._start_recorders(container)

    def _start_recorders(self, container: ClusterContainer) -> ClusterRecording:
        writer_lookup = WriterLookup(container)
        dependencies: dict[str, Any] = {
            "store": self._store,
            "writer_lookup": writer_lookup,
            "get_masking_rules": lambda: compile_rules(self._config().masking),
            "now": now_ms,
            "previous_run_ended_at": self._events.last_alive,
            "publish_update": lambda: self._bus.publish(ZNODES_RECORDED, container.name),
        }
        recorders: tuple[Recorder, ...]
        if container.config.observer is None:
            recorders = tuple(SubtreeRecorder(container, root, **dependencies) for root in container.config.record)
        else:
            on_sessions = partial(self._publish_sessions, container.name)
            recorders = (ListeningRecorder(container, on_sessions, **dependencies),)
        task_name = "zkdash: record changes of znodes"
        tasks = tuple(asyncio.create_task(recorder.run(), name=task_name) for recorder in recorders)
        return ClusterRecording(container, writer_lookup, recorders, tasks)

    def _publish_sessions(self, cluster: str, transactions: Sequence[Transaction]) -> None:
        self._bus.publish(SESSIONS_HEARD, cluster, transactions)

    def _stop_recorders(self, name: str) -> None:
        recording = self._recording_by_cluster.pop(name)

        async def stop_and_open_gaps() -> None:
            await cancel(*recording.tasks)
            for recorder in recording.recorders:
                await recorder.record_gap_start()
            await recording.writer_lookup.stop()

        add_task(self._cleanup_tasks, stop_and_open_gaps())

    def _on_connection_lost(self, _message: str, container: ClusterFacts) -> None:
        recording = self._recording_by_cluster.get(container.name)
        if recording is not None and recording.container is container:
            for recorder in recording.recorders:
                add_task(self._cleanup_tasks, recorder.on_connection_lost())

    def _on_tick(self, _message: str) -> None:
        for cluster in self._recording_by_cluster:
            if self.get_observed_server(cluster):
                self._publish_sessions(cluster, transactions=())  # tells subscribers that zkdash is still listening
        self._log_changed_problems()

    def _log_changed_problems(self) -> None:
        """Log each problem once, and when it's resolved."""
        earlier_problems = self._logged_problem_by_cluster
        self._logged_problem_by_cluster = {
            cluster: " ".join(self.list_problems(cluster)) for cluster in self._recording_by_cluster
        }

        for cluster, problem in self._logged_problem_by_cluster.items():
            if problem == earlier_problems.get(cluster, ""):
                continue
            if problem:
                L.warning("Not all znode changes are being recorded.", struct_data={"cluster": cluster, "why": problem})
            else:
                L.log(NOTICE, "Recording of znode changes resumed.", struct_data={"cluster": cluster})
            self._bus.publish(ZNODES_RECORDED, cluster)  # for open pages

    # Queries for pages

    def list_problems(self, cluster: str, path: str = "/") -> list[str]:
        """Return sentences that say which parts of a cluster's subtree aren't recorded, and why."""
        recording = self._recording_by_cluster.get(cluster)
        if recording is None:
            return []
        recorders = [recorder for recorder in recording.recorders if recorder.records_part_of(path)]
        return [recorder.problem for recorder in recorders if recorder.problem]

    def get_observed_server(self, cluster: str) -> str:
        """Return the server that sends a cluster's transactions.

        It's "" if the cluster is recorded with watches, or if there is no connection.
        """
        recording = self._recording_by_cluster.get(cluster)
        if recording is None:
            return ""
        for recorder in recording.recorders:
            if recorder.observed_server:
                return recorder.observed_server
        return ""  # it's recorded with watches, or there is no connection

    def find_ephemerals(self, cluster: str, sessions: Collection[int]) -> dict[int, list[str]]:
        """Return the existing recorded ephemeral znodes of these sessions, by session (unsigned). Thread-safe."""
        recording = self._recording_by_cluster.get(cluster)
        if recording is None or not sessions:
            return {}

        paths_by_session: dict[int, list[str]] = {}
        for recorder in recording.recorders:
            for path, znode in list(recorder.known_znodes.items()):  # a copy, because other threads call this
                if znode.owner is not None and znode.owner in sessions:
                    paths_by_session.setdefault(znode.owner, []).append(path)
        return paths_by_session

    def list_missing_answers(self, cluster: str) -> tuple[MissingAnswer, ...]:
        """Return the servers that didn't list their connections, so that writers may be unknown."""
        recording = self._recording_by_cluster.get(cluster)
        return () if recording is None else recording.writer_lookup.missing_answers

    async def find_changes(self, cluster: str, **filters: Unpack[ChangeFilter]) -> list[Change]:
        """Return changes, newest first. `session` may be unsigned."""
        filters["session"] = signed(filters.get("session"))  # databases have no unsigned 64-bit integers
        return [change_from_row(row) for row in await self._store.read(queries.find_changes, cluster, **filters)]

    async def find_top_writers(self, cluster: str) -> list[Writer]:
        """Return the clients with the most recorded writes in the last TOP_WRITERS_PERIOD_MS."""
        since = now_ms() - TOP_WRITERS_PERIOD_MS
        write_counts = await self._store.read(queries.count_writes, cluster, since, TOP_WRITERS_MAX_CHANGES)
        is_minimum = await self._store.read(queries.has_more_changes, cluster, since, TOP_WRITERS_MAX_CHANGES)
        return [replace(writer, is_minimum=is_minimum) for writer in rank_writers(write_counts, MAX_TOP_WRITERS)]

    async def find_previous_by_id(self, changes: Collection[Change]) -> dict[int, Change]:
        """Return the change that preceded each of these changes to the same znode, keyed by the later change's id."""
        if not changes:
            return {}
        rows = await self._store.read(queries.find_previous_by_id, [change.id for change in changes])
        return {later_id: change_from_row(row) for later_id, row in rows.items()}

    async def find_gaps(self, cluster: str, since: int, until: int) -> list[Gap]:
        """Return the gaps in which changes may have been missed, newest first."""
        gaps = []
        if self.list_problems(cluster):  # a recorder with a problem may not have stored its gap
            gaps += [gap for gap in await self._find_unstored_gaps(cluster) if gap.since < until]
        return gaps + await self._read_stored_gaps(cluster, since, until)

    async def _find_unstored_gaps(self, cluster: str) -> list[Gap]:
        """Return the open gaps that aren't stored yet. They are stored when they end."""
        recording = self._recording_by_cluster.get(cluster)
        if recording is None:
            return []

        config = recording.container.config
        is_disconnected_observer = config.observer is not None and not self.get_observed_server(cluster)
        stored_gaps = await self._read_stored_gaps(cluster, since=0, until=now_ms())

        gaps = []
        for root in config.record:
            gap_ends = [gap.until for gap in stored_gaps if gap.path == root]
            has_open_gap = None in gap_ends
            if not gap_ends:
                gaps.append(Gap(root, since=INITIAL_GAP_START, until=None))  # recording hasn't begun
            elif is_disconnected_observer and not has_open_gap:
                last_gap_end = max(end or 0 for end in gap_ends)
                previous_run_ended_at = self._events.last_alive or 0
                gaps.append(Gap(root, since=max(last_gap_end, previous_run_ended_at), until=None))
        return gaps

    # Pruning

    async def apply_retention(self) -> None:
        """Delete old changes and, if the rest is too large, superseded ones. Raises StoreUnavailable."""
        config = self._config().store
        cutoff = now_ms() - config.record_days * DAY_MS
        await prune(self._store, cutoff, queries.prune_changes, queries.prune_gaps)
        total_bytes = await self._store.read(queries.estimate_total_bytes)
        if total_bytes > config.record_bytes:
            await self._shrink_changes(total_bytes, target_bytes=config.record_bytes * SHRINK_TO_FRACTION)

    async def _shrink_changes(self, total_bytes: int, target_bytes: float) -> None:
        """Delete superseded changes of any age. If that isn't enough, delete the oldest values of the others."""
        while total_bytes > target_bytes:
            async with self._store.begin() as connection:
                deleted_count = await queries.prune_changes(connection, before=now_ms(), limit=BATCH)
                if not deleted_count:
                    deleted_count = await queries.delete_oldest_values(connection, limit=BATCH)
                if not deleted_count:
                    return  # nothing else may be deleted
                total_bytes = await queries.estimate_total_bytes(connection)

    async def _apply_retention_regularly(self) -> None:
        while True:
            await asyncio.sleep(RETENTION_INTERVAL_S)
            try:
                await self.apply_retention()
            except StoreUnavailable as error:
                L.warning("Failed to delete old znode changes.", struct_data={"why": str(error)})
