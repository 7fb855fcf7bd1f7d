"""The transactions in a server's logs as a person may see them: page by page, and counted for the time line."""

from __future__ import annotations

import bisect
import contextlib
import itertools
import math
import time
from array import array
from collections.abc import Sequence
from dataclasses import replace

from zkdash.common.paths import is_within
from zkdash.common.progress import Progress
from zkdash.features.files.acl_history import AclHistory
from zkdash.features.files.acls import AclCheck
from zkdash.features.files.archive import Archive
from zkdash.features.files.errors import MomentNotKnown
from zkdash.features.files.folders import ServerFiles, read_modification_times
from zkdash.features.files.messages import (
    Change,
    Deletion,
    Filters,
    ListTransactions,
    Period,
    TransactionPage,
    TransactionRow,
)
from zkdash.features.files.transactions import Operation, Transaction, Write
from zkdash.features.files.znodes import encode_text

ROWS_PER_PAGE = 50
MAX_CHANGES_PER_ROW = 4
MAX_SEARCH_S = 3.0
"""After this time, a page ends with what it has found, and links to the rest of the search."""
PERIODS = 10
BARS_PER_PERIOD = 8
MAX_PAUSE_IN_DELETION_MS = 10_000


class Journal:
    """Creating it reads all logs. That and all methods may raise FileError."""

    def __init__(self, files: ServerFiles, acl_check: AclCheck, progress: Progress) -> None:
        self._modified_at = read_modification_times(files)
        self.archive = Archive(files, progress)
        self._sorted_times = array("q", sorted(self.archive.times))  # clocks can go back
        self.acl_history = AclHistory(self.archive, acl_check, progress)

    def list_transactions(self, request: ListTransactions) -> TransactionPage:
        deletion = None
        if request.filters.only:
            rows, older_than = self._list_history(request)
            deletion = self._find_deletion(rows, request)
        else:
            rows, older_than = self._search_backwards(request)

        return TransactionPage(
            rows=tuple(rows),
            older_than=older_than,
            periods=self._count_transactions(request.filters),
            deletion=deletion,
            have_files_changed=read_modification_times(self.archive.files) != self._modified_at,
        )

    # Pages

    def _list_history(self, request: ListTransactions) -> tuple[list[TransactionRow], int | None]:
        """Return a page of one znode's changes, and the zxid before which the next page begins."""
        rows: list[TransactionRow] = []
        for change in reversed(self.archive.find_changes(_to_server_path(request.filters.path, request.root))):
            row = self._to_row(change.transaction._replace(writes=(change.write,)), request)
            if row is None:
                continue
            if len(rows) >= ROWS_PER_PAGE and row.zxid != rows[-1].zxid:
                return rows, rows[-1].zxid
            rows.append(row)
        return rows, None

    def _search_backwards(self, request: ListTransactions) -> tuple[list[TransactionRow], int | None]:
        """Return a page of transactions, and the zxid before which the next page begins."""
        rows: list[TransactionRow] = []
        deadline = time.monotonic() + MAX_SEARCH_S
        for transaction in self.archive.read_backwards(request.filters.before, request.filters.includes_time):
            if time.monotonic() > deadline:
                return rows, transaction.zxid + 1
            row = self._to_row(transaction, request)
            if row is None:
                continue
            if len(rows) == ROWS_PER_PAGE:
                return rows, rows[-1].zxid
            rows.append(row)
        return rows, None

    def _find_deletion(self, history: Sequence[TransactionRow], request: ListTransactions) -> Deletion | None:
        """Return the last deletion in a znode's history, from the transaction with which its session began it.

        Clients delete a subtree from its leaves up, so the moment before the znode's own deletion shows it empty.
        """
        last_row = next((row for row in history if row.changes[0].operation is Operation.DELETE), None)
        if last_row is None:
            return None

        subtree = _to_server_path(request.filters.path, request.root)
        without_filters = replace(request, filters=Filters())
        first_row = last_row
        earliest = next(self.archive.read_transactions(last_row.zxid))
        for transaction in self.archive.read_backwards(before=last_row.zxid):
            if earliest.time - transaction.time > MAX_PAUSE_IN_DELETION_MS:
                break
            if transaction.session != earliest.session or not transaction.writes:
                continue
            if not all(_deletes_descendant(write, subtree) for write in transaction.writes):
                break
            earliest = transaction
            first_row = self._to_row(transaction, without_filters) or first_row
        return Deletion(first=first_row, last=last_row)

    # What a person sees

    def _to_row(self, transaction: Transaction, request: ListTransactions) -> TransactionRow | None:
        """Return a transaction with its visible changes; None if it's hidden or doesn't match the filters."""
        filters = request.filters
        if not filters.includes_time(transaction.time) or not self.acl_history.is_known_at(transaction.zxid):
            return None
        if filters.before is not None and transaction.zxid >= filters.before:
            return None

        changes = [change for write in transaction.writes if (change := self._to_change(write, request))]
        asks_for_changes = filters.path != "/" or filters.only or filters.deletions
        if not changes and (transaction.writes or asks_for_changes or not request.sees_sessions):
            return None

        zxid_before = None
        with contextlib.suppress(MomentNotKnown):
            zxid_before = self.archive.zxid_before(transaction.zxid)
        return TransactionRow(
            zxid=transaction.zxid,
            time=transaction.time,
            kind=transaction.kind,
            session=transaction.session if request.sees_sessions else None,
            changes=tuple(changes[:MAX_CHANGES_PER_ROW]),
            further_changes=len(changes[MAX_CHANGES_PER_ROW:]),
            zxid_before=zxid_before,
            may_be_uncommitted=self.archive.may_be_uncommitted(transaction.zxid),
        )

    def _to_change(self, write: Write, request: ListTransactions) -> Change | None:
        """Return a write with its path as pages show it; None if it's hidden or doesn't match the filters."""
        if request.filters.deletions and write.operation is not Operation.DELETE:
            return None
        if not is_within(write.path, request.root):
            return None

        path = write.path if request.root == "/" else write.path.removeprefix(request.root) or "/"
        if not is_within(path, request.filters.path) or not request.permissions.sees(path):
            return None
        if self.acl_history.hides_name(write.path, request.root):
            return None
        return Change(write.operation, encode_text(path).decode(errors="replace"))

    # The time line

    def _count_transactions(self, filters: Filters) -> tuple[Period, ...]:
        """Divide the time that the filters select into periods. Like a zxid, this only tells how much was written."""
        times = self._sorted_times
        if not times:
            return ()
        since = times[0] if filters.since is None else max(times[0], filters.since)
        until = times[-1] + 1 if filters.until is None else min(times[-1] + 1, filters.until)
        if since >= until:
            return ()

        bar_ms = math.ceil((until - since) / (PERIODS * BARS_PER_PERIOD))
        period_ms = bar_ms * BARS_PER_PERIOD
        periods = []
        for start in range(since, until, period_ms):
            edges = range(start, start + period_ms + 1, bar_ms)
            positions = [bisect.bisect_left(times, min(edge, until)) for edge in edges]
            bars = tuple(after - before for before, after in itertools.pairwise(positions))
            periods.append(Period(since=start, until=min(start + period_ms, until), bars=bars))
        return tuple(periods)


def _deletes_descendant(write: Write, path: str) -> bool:
    return write.operation is Operation.DELETE and write.path != path and is_within(write.path, path)


def _to_server_path(path: str, root: str) -> str:
    return (root.rstrip("/") + path).rstrip("/") or "/"
