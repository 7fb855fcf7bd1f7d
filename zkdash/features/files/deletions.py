"""Notice that a moment is in the middle of a deletion. Clients delete a subtree leaf by leaf, while others write."""

from __future__ import annotations

from zkdash.common.invisible import escape_invisible
from zkdash.common.paths import is_within
from zkdash.common.words import count
from zkdash.features.files.archive import Archive, Moment
from zkdash.features.files.errors import MomentNotKnown
from zkdash.features.files.transactions import Operation, Transaction, TransactionKind, Write

MAX_PAUSE_MS = 60_000
"""Deletions that are further apart don't belong together."""


def describe_recent_deletion(archive: Archive, moment: Moment, path: str) -> str:
    """Say what was deleted in a subtree right before a moment, and how to get it back; "" if nothing was."""
    first = _find_first_deletion(archive, moment, path)
    if first is None:
        return ""

    subtree = escape_invisible(path)
    try:
        before = archive.moment_at(archive.zxid_before(first.zxid))
    except MomentNotKnown:
        return f"Znodes in {subtree} had just been deleted, and these files don't go back to before that."

    paths = list(before.tree.walk_persistent(path))
    deleted_count = sum(moment.tree.get(earlier) is None for earlier in paths)
    if not deleted_count:
        return ""
    return (
        f"{deleted_count:,} of {count(len(paths), 'znode')} in {subtree} had already been deleted by then. "
        f"For the state before that deletion, use --at {before.zxid:#x}."
    )


def _find_first_deletion(archive: Archive, moment: Moment, path: str) -> Transaction | None:
    """Return the recent transaction before which a subtree had the most znodes that it lacks at a moment."""
    first = None
    most_missing = 0
    missing: set[str] = set()
    pause_ends_at = None if moment.tree.get(path) is None else moment.time
    for transaction in archive.read_backwards(before=moment.zxid + 1):
        if pause_ends_at is not None and pause_ends_at - transaction.time > MAX_PAUSE_MS:
            break

        for write in reversed(transaction.writes):
            if write.operation is Operation.CREATE:
                missing.discard(write.path)
            elif _is_deletion_by_client(write, transaction) and is_within(write.path, path):
                missing.add(write.path)
        if len(missing) > most_missing:
            first = transaction
            most_missing = len(missing)
            pause_ends_at = transaction.time
    return first


def find_half_deleted_subtree(archive: Archive, moment: Moment) -> str | None:
    """Return the highest znode that is deleted soon after a moment, and has lost descendants by then."""
    if moment.time is None:
        return None

    doomed: set[str] = set()
    for transaction in archive.read_transactions(moment.zxid + 1):
        if transaction.time - moment.time > MAX_PAUSE_MS:
            break
        doomed.update(write.path for write in transaction.writes if _is_deletion_by_client(write, transaction))

    for path in sorted(doomed, key=lambda path: (path.count("/"), path)):
        znode = moment.tree.get(path)
        if znode is not None and znode.children_created > moment.tree.count_children(path):
            return min((ancestor for ancestor in doomed if is_within(path, ancestor)), key=len)
    return None


def _is_deletion_by_client(write: Write, transaction: Transaction) -> bool:
    is_request = transaction.kind is TransactionKind.WRITE and transaction.session != 0
    return is_request and write.operation is Operation.DELETE
