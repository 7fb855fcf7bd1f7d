"""Work out a znode's changes from watch messages and a read."""

from __future__ import annotations

import enum
import hashlib
from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import Any, NamedTuple

from kazoo.protocol.states import ZnodeStat

from zkdash.common.storable import to_storable_text
from zkdash.store.rows import Row, from_row, to_row
from zkdash.zookeeper.observer import ZnodeWrite
from zkdash.zookeeper.protocol import UNSIGNED_64
from zkdash.zookeeper.states import signed
from zkdash.zookeeper.watches import ChangeKind, ZnodeChange

MAX_VALUE_BYTES = 64 * 1024
"""The maximum size of a recorded value. For longer values, only the beginning and a hash are stored."""
NO_ZXID = 0
"""Stands for no transaction. It's lower than the zxid of any change."""


class Operation(enum.StrEnum):
    """The kind of a recorded change."""

    CREATE = "create"
    SET = "set"
    DELETE = "delete"
    SEEN = "seen"
    """No change: the state of the znode when recording began."""
    CHILDREN = "children"
    """So many children were created that they are only counted, not recorded one by one.

    With `since`, all were deleted by `at`. Without it, they may still exist.
    """
    ACL = "acl"
    """The ACL was set: `value` is the new ACL, and `version` is the ACL's version."""


CHANGING_OPERATIONS = (Operation.CREATE, Operation.SET, Operation.DELETE, Operation.ACL, Operation.CHILDREN)


@dataclass(frozen=True, slots=True)
class Change:
    """A recorded change.

    `at` is UTC ms; with `since`, it happened at some time between the two. `writes` is the number of writes it
    represents, of which only the last value is known; 0 if the znode was deleted because its session ended. `session`
    (unsigned) and `client` ("address:port") made the last write: None and "" if unknown. `owner` is the session of an
    ephemeral znode. `size` is the size of the masked value, None if the value is unknown; `hash` is set if `value`
    contains only the beginning.
    """

    cluster: str
    path: str
    operation: Operation
    at: int
    since: int | None = None
    zxid: int | None = None
    version: int | None = None
    writes: int = 1
    session: int | None = None
    client: str = ""
    owner: int | None = None
    value: bytes | None = None
    size: int | None = None
    hash: str = ""
    id: int = 0

    @property
    def was_value_recorded(self) -> bool:
        """Whether the value after the change is known. A known value may be None: the znode has no data."""
        return self.size is not None  # `value` is also None for a znode without data

    @property
    def is_value_truncated(self) -> bool:
        """Whether only the beginning of the value was kept."""
        return bool(self.hash)  # only a truncated value has a hash

    @property
    def is_value_complete(self) -> bool:
        """Whether the complete value is known."""
        return self.was_value_recorded and not self.is_value_truncated


def change_to_row(change: Change) -> dict[str, Any]:
    """Return a change as a row without its id."""
    row = to_row(change)
    del row["id"]  # the store assigns it
    row["path"] = to_storable_text(change.path)
    row["client"] = to_storable_text(change.client)
    row["session"] = signed(change.session)
    row["owner"] = signed(change.owner)
    return row


def change_from_row(row: Row) -> Change:
    """Return a row as a change."""
    return from_row(Change, row, session=_to_unsigned(row["session"]), owner=_to_unsigned(row["owner"]))


def _to_unsigned(session_id: int | None) -> int | None:
    return None if session_id is None else session_id & UNSIGNED_64


@dataclass(frozen=True, slots=True)
class KnownZnode:
    """The last recorded state of an existing znode.

    Fields are None if its value wasn't read. `owner` is as in Change.
    """

    zxid: int | None = None
    version: int | None = None
    owner: int | None = None


@dataclass(frozen=True, slots=True)
class ReadZnode:
    """A znode as read from a server."""

    value: bytes | None
    stat: ZnodeStat

    @property
    def known_state(self) -> KnownZnode:
        return KnownZnode(self.stat.mzxid, self.stat.version, find_ephemeral_owner(self.stat))


class ChangeWithData(NamedTuple):
    """A change, and the source of its value, which isn't masked yet. The source is None if the value is unknown."""

    change: Change
    value_source: ReadZnode | ZnodeWrite | None = None


@dataclass(frozen=True, slots=True)
class Step:
    """An operation on a znode. `znode_after` is the znode after it, None if unknown."""

    operation: Operation
    writes: int = 1
    znode_after: ReadZnode | None = None


def find_ephemeral_owner(stat: ZnodeStat) -> int | None:
    """Return the session of an ephemeral znode (unsigned). Clients see 0 for all others, even those with a TTL."""
    is_ephemeral = stat.ephemeralOwner != 0
    return _to_unsigned(stat.ephemeralOwner) if is_ephemeral else None


def derive_steps(
    reported_kinds: Iterable[ChangeKind], before: KnownZnode | None, after: ReadZnode | None
) -> list[Step]:
    """Return the operations on a znode, in order.

    `reported_kinds` are the watch's messages since `before` was recorded (None: the znode didn't exist or was never
    seen), and `after` is the znode after them, None if it couldn't be read or has changed again.
    """
    steps: list[Step] = []
    was_created = False
    set_count = 0
    for kind in reported_kinds:
        if kind is ChangeKind.CREATED:
            was_created = before is None  # otherwise an earlier read already included the creation
            set_count = 0
        elif kind is ChangeKind.CHANGED:
            set_count += 1
        elif kind is ChangeKind.DELETED:
            steps += _derive_steps_without_values(was_created, set_count)
            steps.append(Step(Operation.DELETE))
            was_created = False
            set_count = 0
            before = None

    if not was_created and not set_count:
        return steps
    if after is None:
        return steps + _derive_steps_without_values(was_created, set_count)
    if was_created:
        return steps + _derive_steps_of_new_znode(after)
    if before is not None and before.zxid == after.stat.mzxid:
        return steps  # an earlier read already included this change

    if before is not None and before.version is not None:
        set_count = after.stat.version - before.version  # the read may include writes that aren't reported yet
    return [*steps, Step(Operation.SET, writes=max(set_count, 1), znode_after=after)]


def _derive_steps_of_new_znode(znode: ReadZnode) -> list[Step]:
    """Return the creation of a znode, and the writes to it before it was read."""
    set_count = znode.stat.version
    if set_count == 0:
        return [Step(Operation.CREATE, znode_after=znode)]
    # The data that it was created with has been overwritten.
    return [Step(Operation.CREATE), Step(Operation.SET, writes=set_count, znode_after=znode)]


def _derive_steps_without_values(was_created: bool, set_count: int) -> list[Step]:
    """Return the operations on a znode that couldn't be read in time."""
    steps = []
    if was_created:
        steps.append(Step(Operation.CREATE))
    if set_count:
        steps.append(Step(Operation.SET, writes=set_count))
    return steps


def derive_missed_steps(before: KnownZnode | None, after: ReadZnode, newest_recorded_zxid: int) -> list[Step]:
    """Return the operations on a znode during a gap."""
    stat = after.stat
    if before is None:
        existed_before_recording = newest_recorded_zxid == NO_ZXID or stat.czxid <= newest_recorded_zxid
        if existed_before_recording:
            return [Step(Operation.SEEN, znode_after=after)]
        return _derive_steps_of_new_znode(after)

    is_unchanged = before.zxid == stat.mzxid
    if is_unchanged:
        return []
    was_recreated = before.zxid is not None and stat.czxid > before.zxid
    if was_recreated:
        return [Step(Operation.DELETE), *_derive_steps_of_new_znode(after)]
    return derive_steps([ChangeKind.CHANGED], before, after)


def step_to_change(cluster: str, path: str, step: Step, at: int) -> Change:
    """Return the change for a step that was seen at a time (UTC ms)."""
    state = KnownZnode() if step.znode_after is None else step.znode_after.known_state
    # Only its owner can have created an ephemeral znode. Others may have written to it later.
    is_written_by_owner = step.operation is Operation.CREATE and state.version == 0
    return Change(
        cluster=cluster,
        path=path,
        operation=step.operation,
        at=at,
        zxid=state.zxid,
        version=state.version,
        writes=step.writes,
        session=state.owner if is_written_by_owner else None,
        owner=state.owner,
    )


def missed_step_to_change(cluster: str, path: str, step: Step, missed_since: int, noticed_at: int) -> Change:
    """Return the change for a step that happened between two times (UTC ms).

    The time comes from the znode's mtime, by a server's clock. If the znode wasn't read, only the range is known.
    """
    change = step_to_change(cluster, path, step, noticed_at)
    if step.znode_after is None:
        return replace(change, since=missed_since)  # without an mtime, only the range is known

    # The server's clock may differ from zkdash's, so keep its time within the range.
    changed_at = step.znode_after.stat.mtime
    if step.operation is not Operation.SEEN:  # an initial state is older than the range
        changed_at = max(changed_at, missed_since)
    return replace(change, at=min(changed_at, noticed_at))


def rows_to_known_znodes(rows: Iterable[Row]) -> dict[str, KnownZnode]:
    """Return the last recorded state of existing znodes, by path."""
    znodes_by_path = {}
    for row in rows:
        was_value_recorded = row["size"] is not None
        znodes_by_path[row["path"]] = KnownZnode(
            zxid=row["zxid"] if was_value_recorded else None, version=row["version"], owner=_to_unsigned(row["owner"])
        )
    return znodes_by_path


def value_to_columns(masked_value: bytes | None) -> dict[str, Any]:
    """Return a masked value as columns; a long one as its beginning and a hash."""
    if masked_value is None:
        return {"value": None, "size": 0}  # a znode without data; an unknown value has no size

    columns = {"value": bytes(masked_value[:MAX_VALUE_BYTES]), "size": len(masked_value)}
    if len(masked_value) > MAX_VALUE_BYTES:
        columns["hash"] = hashlib.sha256(masked_value).hexdigest()
    return columns


def find_last_changed_children(changes: Iterable[ZnodeChange]) -> dict[str, str]:
    """Return, by parent, the child that was created or deleted last: the parent's pzxid is that transaction.

    Parents are sorted by their latest such change, the newest last.
    """
    child_by_parent: dict[str, str] = {}
    for kind, path in changes:
        if kind in (ChangeKind.CREATED, ChangeKind.DELETED) and path != "/":
            parent = path.rpartition("/")[0] or "/"
            child_by_parent.pop(parent, None)  # so that it moves to the end
            child_by_parent[parent] = path
    return child_by_parent
