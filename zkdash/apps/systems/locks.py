"""Locks, elections and semaphores: Apache Curator's and kazoo's recipes, and any other queue of sequential ephemerals.

Sources: the classes LockInternals, InterProcessReadWriteLock, InterProcessSemaphoreV2 and LeaderLatch of Curator 5, and
kazoo.recipe.lock of kazoo 2.
"""

from __future__ import annotations

import enum
import math
import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from graphlib import CycleError, TopologicalSorter
from itertools import islice, pairwise, product

from zkdash.apps.application import ChildNames, application_type
from zkdash.apps.model import Model, NamedPart, Problem, Reading, Rule, TimedProblem, Znodes, parse_integer
from zkdash.common.events import Severity
from zkdash.common.words import count
from zkdash.znodes.stat import hex_id
from zkdash.zookeeper import paths

ENTRY_NAME = re.compile(
    r"(?P<recipe>__READ__|__WRIT__|-lock-|-latch-|-lease-|__r?lock__|(?<!\d))(?P<number>\d{10})\Z", re.ASCII
)
CURATOR_MARKERS = ("__READ__", "__WRIT__", "-lock-", "-latch-", "-lease-")
READER_MARKERS = ("__READ__", "__rlock__")
KAZOO_QUEUE_SUFFIX = "-__lock__"
"""The suffix of the znode in which kazoo's clients wait for a semaphore."""
TASK_ENTRY_NAME = re.compile(r"(?:queue-|entry-\d+-|qn-|log-|config_change_|change_)\d{10}\Z")
"""Entries of queues that contain tasks instead of waiting clients."""
PULSAR_PARTICIPANTS_PATH = "/migration-coordinator/participants"
"""Where clients of Pulsar's metadata register, also in a store that several Pulsar clusters share. They don't wait."""
MAX_ENTRIES_OF_UNKNOWN_RECIPE = 100
"""If a queue of an unknown recipe has more entries than this, they are probably not waiting clients."""
MAX_ENTRIES = 200
"""The maximum number of entries to read from a queue, starting with the first."""
MAX_REMEMBERED_ROLES = 1000
"""How many roles of earlier owners are remembered."""
MAX_DATA_CHARS = 200
MAX_DEADLOCKS = 10


class QueueKind(enum.StrEnum):
    """The type of a queue."""

    LOCK = "lock"
    READ_WRITE_LOCK = "read/write lock"
    SEMAPHORE = "semaphore"
    ELECTION = "election"
    QUEUE = "queue"
    """Neither its path nor its znodes say what its clients are in order for. They may just have registered."""


@dataclass(frozen=True, slots=True)
class Entry:
    """A client in a queue. `since` is when it joined (UTC ms); `session` is its ZooKeeper session in hex."""

    path: str
    number: int | None
    holds: bool
    shared: bool
    data: str
    session: str
    since: int

    @property
    def recipe_marker(self) -> str:
        """The part of the znode name before the sequence number, which identifies the recipe."""
        match = ENTRY_NAME.search(self.path)
        return match["recipe"] if match else ""


@dataclass(frozen=True, slots=True)
class Queue:
    """A lock, an election or a semaphore, with its clients in order. `limit` is how many may hold a semaphore.

    `held_since` is when the first holder acquired it (UTC ms), or with `at_least`, when zkdash first saw it as the
    holder. In that case, it acquired it no earlier than `held_earliest`.
    """

    path: str
    kind: QueueKind
    recipe: str
    entries: tuple[Entry, ...]
    limit: int | None = None
    held_since: int | None = None
    at_least: bool = False
    held_earliest: int | None = None

    @property
    def holders(self) -> tuple[Entry, ...]:
        return tuple(entry for entry in self.entries if entry.holds)

    @property
    def waiting(self) -> tuple[Entry, ...]:
        if self.kind is QueueKind.QUEUE:
            return ()  # its recipe is unknown, so its clients may just have registered
        return tuple(entry for entry in self.entries if not entry.holds)

    @property
    def waiting_since(self) -> int | None:
        """The time (UTC ms) when the longest-waiting client joined the queue."""
        return min((entry.since for entry in self.waiting), default=None)


@dataclass(frozen=True, slots=True, kw_only=True)
class Locks(Model):
    """All locks of a cluster, longest wait first and elections last."""

    queues: tuple[Queue, ...]

    def within(self, sees: Callable[[str], bool]) -> Locks | None:
        visible_queues = []
        for queue in self.queues:
            if sees(queue.path) and all(sees(entry.path) for entry in queue.entries):
                visible_queues.append(queue)
        return _build_model(visible_queues) if visible_queues else None

    def named_parts(self, root: str) -> Iterable[NamedPart]:
        return (NamedPart(queue.kind, queue.path, queue.path) for queue in self.queues)

    def lasting(self) -> Iterator[TimedProblem]:
        for queue in self.queues:
            since = queue.held_since
            earliest = queue.held_earliest
            if queue.kind in (QueueKind.LOCK, QueueKind.READ_WRITE_LOCK) and since is not None and earliest is not None:
                text = f"{_describe_client(queue.holders[0])} has held {queue.path} for"
                yield TimedProblem(rule=Rule.LOCK_HELD, text=text, since=since, earliest=earliest, path=queue.path)

    def find_queue(self, path: str) -> Queue | None:
        """Return the queue at `path`, or the queue of the entry at `path`; None if there is none."""
        for queue in self.queues:
            if queue.path == path or any(entry.path == path for entry in queue.entries):
                return queue
        return None


def _looks_like_root(child_names: ChildNames, path: str) -> bool:
    """Return whether a znode looks like a queue of clients: it has entries, or belongs to a kazoo semaphore."""
    siblings = child_names.get_children(paths.parent(path) or "/")
    is_kazoo_semaphore = f"{paths.last_name(path)}{KAZOO_QUEUE_SUFFIX}" in siblings
    if is_kazoo_semaphore or path.endswith(KAZOO_QUEUE_SUFFIX):
        return True
    if path.endswith(PULSAR_PARTICIPANTS_PATH):
        return False

    recipe_markers = []
    for name in child_names.get_children(path):
        if (match := ENTRY_NAME.search(name)) and not TASK_ENTRY_NAME.search(name):
            recipe_markers.append(match["recipe"])  # "" for an unknown recipe
    has_known_recipe = any(recipe_markers)
    return has_known_recipe or 0 < len(recipe_markers) <= MAX_ENTRIES_OF_UNKNOWN_RECIPE


def _read_model(reading: Reading) -> Locks | None:
    subtree_by_root = {znodes.root: znodes for znodes in reading.places}
    previous_queues = (
        {queue.path: queue for queue in reading.before.queues} if isinstance(reading.before, Locks) else {}
    )

    queues = []
    for znodes in subtree_by_root.values():
        queue = _read_any_recipe(znodes, subtree_by_root)
        if queue is not None and queue.entries:
            queues.append(_add_hold_times(queue, znodes, previous_queues.get(queue.path), reading))
    if not queues:
        return None

    locks = _build_model(queues)
    if reading.before is None:
        return locks
    # A client that has lost its session is named afterwards.
    earlier_roles = dict(list(reading.before.owner_roles.items())[-MAX_REMEMBERED_ROLES:])
    return replace(locks, owner_roles={**earlier_roles, **locks.owner_roles})


def _read_any_recipe(znodes: Znodes, subtree_by_root: Mapping[str, Znodes]) -> Queue | None:
    """Read a queue or a semaphore. The latter has two znodes, and the one with its waiting clients returns None."""
    parent = paths.parent(znodes.root) or "/"
    name = paths.last_name(znodes.root)

    if name == "locks" and paths.join(parent, "leases") in subtree_by_root:
        return None  # the waiting clients of a Curator semaphore, which are read with its leases
    if f"{znodes.root}{KAZOO_QUEUE_SUFFIX}" in subtree_by_root:
        return _read_kazoo_semaphore(znodes, subtree_by_root[f"{znodes.root}{KAZOO_QUEUE_SUFFIX}"])
    if name.endswith(KAZOO_QUEUE_SUFFIX):
        return None  # the same for kazoo
    if name == "leases" and any("-lease-" in lease for lease in znodes.names()):
        return _read_curator_semaphore(znodes, subtree_by_root.get(paths.join(parent, "locks")))
    return _read_queue(znodes)


def _read_queue(znodes: Znodes) -> Queue:
    entries = _read_entries(znodes)
    recipe_markers = {match["recipe"] for name in znodes.names() if (match := ENTRY_NAME.search(name))}
    kind = _guess_kind(znodes.root, entries, recipe_markers)

    # All readers at the front hold the lock, or else only the first entry.
    leading_readers = next((index for index, entry in enumerate(entries) if not entry.shared), len(entries))
    holder_count = 0 if kind is QueueKind.QUEUE else max(1, leading_readers)
    marked_entries = tuple(replace(entry, holds=index < holder_count) for index, entry in enumerate(entries))
    return Queue(path=znodes.root, kind=kind, recipe=_guess_library(recipe_markers), entries=marked_entries)


def _guess_kind(path: str, entries: Iterable[Entry], recipe_markers: set[str]) -> QueueKind:
    if recipe_markers & {"__READ__", "__WRIT__", "__rlock__"}:
        return QueueKind.READ_WRITE_LOCK
    # A Curator LeaderSelector and a kazoo Election look like locks.
    if "-latch-" in recipe_markers or re.search(r"leader|elect|master", path, re.IGNORECASE):
        return QueueKind.ELECTION
    is_lock = any(recipe_markers) or any(re.search("lock|mutex", entry.path, re.IGNORECASE) for entry in entries)
    return QueueKind.LOCK if is_lock else QueueKind.QUEUE


def _guess_library(recipe_markers: set[str]) -> str:
    if recipe_markers & set(CURATOR_MARKERS):
        return "Curator"
    return "kazoo" if recipe_markers & {"__lock__", "__rlock__"} else ""


def _read_curator_semaphore(leases: Znodes, locks: Znodes | None) -> Queue:
    """Read a Curator semaphore. A client stays in `locks` until it knows that its lease is within the limit."""
    waiting = _read_entries(locks) if locks is not None else []
    lease_entries = _read_entries(leases)

    # The first waiting client creates its lease before it knows whether that is within the limit.
    first_waiting_session = waiting[0].session if waiting else None
    unconfirmed_lease = next(
        (lease for lease in reversed(lease_entries) if lease.session == first_waiting_session), None
    )
    holders = [replace(lease, holds=True) for lease in lease_entries if lease is not unconfirmed_lease]
    path = paths.parent(leases.root) or "/"
    return Queue(path=path, kind=QueueKind.SEMAPHORE, recipe="Curator", entries=(*holders, *waiting))


def _read_kazoo_semaphore(znodes: Znodes, queue: Znodes) -> Queue:
    holders = sorted((replace(entry, holds=True) for entry in _read_entries(znodes)), key=lambda entry: entry.since)
    limit = parse_integer(znodes.text().strip())
    return Queue(
        path=znodes.root,
        kind=QueueKind.SEMAPHORE,
        recipe="kazoo",
        entries=(*holders, *_read_entries(queue)),
        limit=limit,
    )


def _read_entries(znodes: Znodes) -> list[Entry]:
    """Return the clients in a queue, sorted by sequence number."""
    entries = []
    for name in znodes.names():
        stat = znodes.stat(name)
        if stat is None or not stat.ephemeralOwner:
            continue

        match = ENTRY_NAME.search(name)
        sequence_number = int(match["number"]) if match else None
        is_reader = match is not None and match["recipe"] in READER_MARKERS
        data = znodes.text(name)[:MAX_DATA_CHARS]
        entries.append(
            Entry(
                path=znodes.path(name),
                number=sequence_number,
                holds=False,
                shared=is_reader,
                data=data,
                session=hex_id(stat.ephemeralOwner),
                since=stat.ctime,
            )
        )
    return sorted(entries, key=lambda entry: (entry.number is None, entry.number or 0, entry.path))


def _add_hold_times(queue: Queue, znodes: Znodes, previous_queue: Queue | None, reading: Reading) -> Queue:
    """Set `held_since` to when the holder joined an empty queue, or else to when zkdash first saw it as the holder."""
    if not queue.holders:
        return queue

    first_holder = queue.holders[0]
    stat = znodes.stat()
    if stat is not None and stat.cversion == stat.numChildren:  # no child was ever removed
        return replace(queue, held_since=first_holder.since, held_earliest=first_holder.since)

    # The holder may have waited first, and no znode tells for how long: only zkdash's own reads narrow that down.
    if previous_queue is None or previous_queue.held_since is None:
        return replace(queue, held_since=reading.at, at_least=True, held_earliest=first_holder.since)

    has_holder_changed = all(holder.path != first_holder.path for holder in previous_queue.holders)
    if has_holder_changed:
        earliest = max(first_holder.since, reading.before_at)
        return replace(queue, held_since=reading.at, at_least=True, held_earliest=earliest)
    return replace(
        queue,
        held_since=previous_queue.held_since,
        at_least=previous_queue.at_least,
        held_earliest=previous_queue.held_earliest,
    )


def _build_model(queues: Iterable[Queue]) -> Locks:
    sorted_queues = sorted(
        queues, key=lambda queue: (queue.kind is QueueKind.ELECTION, queue.waiting_since or math.inf, queue.path)
    )
    locks = [queue for queue in sorted_queues if queue.kind in (QueueKind.LOCK, QueueKind.READ_WRITE_LOCK)]
    cycles = list(islice(find_deadlocks(locks), MAX_DEADLOCKS + 1))
    wait_start_times = [
        queue.waiting_since for queue in sorted_queues if queue.kind is not QueueKind.ELECTION and queue.waiting_since
    ]

    summary_parts = _describe_counts_by_kind(sorted_queues)
    if cycles:
        summary_parts.insert(0, "possible deadlock")
    if wait_start_times:
        summary_parts.append("longest wait")  # pages append the duration

    problems = [_describe_deadlock(cycle) for cycle in cycles[:MAX_DEADLOCKS]]
    if len(cycles) > MAX_DEADLOCKS:
        text = f"There are more possible deadlocks than the {MAX_DEADLOCKS} that are listed."
        problems.append(Problem(Rule.DEADLOCK, text, "*", Severity.CRITICAL))

    return Locks(
        summary=", ".join(summary_parts),
        problems=tuple(problems),
        since=min(wait_start_times, default=None),
        queues=tuple(sorted_queues),
        owner_roles=_list_owner_roles(sorted_queues),
    )


def _describe_counts_by_kind(queues: Sequence[Queue]) -> list[str]:
    kinds_by_noun = {
        "lock": (QueueKind.LOCK, QueueKind.READ_WRITE_LOCK),
        "semaphore": (QueueKind.SEMAPHORE,),
        "election": (QueueKind.ELECTION,),
        "other queue": (QueueKind.QUEUE,),
    }
    parts = []
    for noun, kinds in kinds_by_noun.items():
        if queue_count := sum(queue.kind in kinds for queue in queues):
            parts.append(count(queue_count, noun))
    return parts


def _list_owner_roles(queues: Iterable[Queue]) -> dict[str, str]:
    role_by_path = {}
    for queue in queues:
        if queue.kind in (QueueKind.ELECTION, QueueKind.QUEUE):
            continue
        for entry in queue.entries:
            role_by_path[entry.path] = "lock holder" if entry.holds else "waiting for a lock"
    return role_by_path


def _describe_deadlock(cycle: Sequence[tuple[Entry, Queue]]) -> Problem:
    """Describe a deadlock. `cycle` contains each client with the queue that it's waiting in."""
    waits = [f"{_describe_client(entry)} is waiting for {queue.path}" for entry, queue in cycle]
    text = f"Possible deadlock: {'; '.join(waits)}. Each holds a lock that another needs."
    locks = tuple(queue.path for _, queue in cycle)
    return Problem(Rule.DEADLOCK, text, " ".join(sorted(locks)), Severity.CRITICAL, locks[0], affected_paths=locks)


def _describe_client(entry: Entry) -> str:
    return entry.data or f"session {entry.session}"


def find_deadlocks(queues: Sequence[Queue]) -> Iterator[list[tuple[Entry, Queue]]]:
    """Find sessions that wait for each other in a cycle. Waiting for a thread of the same session doesn't count."""
    waiting_sessions = {entry.session for queue in queues for entry in queue.waiting}
    wait_by_edge = {}
    for queue in queues:
        waiting_holders = [holder for holder in queue.holders if holder.session in waiting_sessions]
        for entry, holder in product(queue.waiting, waiting_holders):
            if holder.session != entry.session:
                wait_by_edge[entry.session, holder.session] = (entry, queue)

    while cycle_edges := _find_cycle(wait_by_edge):
        yield [wait_by_edge[edge] for edge in cycle_edges]
        del wait_by_edge[cycle_edges[0]]  # break this cycle to find the next one


def _find_cycle(edges: Iterable[tuple[str, str]]) -> list[tuple[str, str]]:
    """Return the edges of one cycle, each from a waiting session to a holder's; none if there is no cycle."""
    holders_by_waiter: dict[str, set[str]] = defaultdict(set)
    for waiter, holder in edges:
        holders_by_waiter[waiter].add(holder)

    try:
        TopologicalSorter(holders_by_waiter).prepare()
    except CycleError as error:
        _message, cycle_sessions = error.args
        return list(pairwise(reversed(cycle_sessions)))  # graphlib lists each holder before its waiter
    return []


APPLICATION = application_type(__file__, _read_model, fits=_looks_like_root, children_max=MAX_ENTRIES)
