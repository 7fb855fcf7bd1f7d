"""What a server would load from its files, which may be a tree that never existed.

It takes the newest snapshot that it can read, and applies each log up to its first damage, whatever is missing between.

Sources: ZooKeeper's FileTxnSnapLog.restore, FileTxnIterator, Util.getZxidFromName and DataTree.
"""

from __future__ import annotations

import bisect
import contextlib
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property
from itertools import chain

from zkdash.features.files.archive import Archive, ContradictedMoment, Doubt, DoubtKind, Moment
from zkdash.features.files.errors import DamagedFile, MomentNotKnown
from zkdash.features.files.folders import StoredFile
from zkdash.features.files.releases import Releases, infer_releases
from zkdash.features.files.snapshots import Snapshot, make_empty_snapshot
from zkdash.features.files.transactions import Transaction
from zkdash.features.files.tree import LoadedTree
from zkdash.features.files.znodes import can_follow


@dataclass(frozen=True, slots=True)
class Gap:
    """The server applies the transaction `next_zxid` right after `zxid`."""

    zxid: int
    next_zxid: int

    def describe(self) -> str:
        return f"the transactions between {self.zxid:#x} and {self.next_zxid:#x} are missing"


class Loading:
    """The snapshot and the logs that a server reads. Without `releases`, it's one that can have written them."""

    def __init__(self, archive: Archive, releases: Releases | None = None) -> None:
        self.archive = archive
        self.releases = releases or infer_releases(archive)
        self.damaged_snapshots: dict[StoredFile, str] = {}
        self.file: StoredFile | None = None
        self.snapshot: Snapshot | None = None
        self._load_newest_snapshot()
        self.first_zxid = 0 if self.file is None else self.file.zxid

        # A server begins with the last log that can contain the snapshot's own transaction.
        logs = [log for log in archive.logs if self.reads_name(log.file)]
        first_log_zxid = max((log.file.zxid for log in logs if log.file.zxid <= self.first_zxid), default=0)
        self.logs = [log for log in logs if log.file.zxid >= first_log_zxid]
        self.older_logs = [log for log in logs if log.file.zxid < first_log_zxid]

        self.last_zxid = self.first_zxid
        self.gaps: list[Gap] = []
        for position in chain.from_iterable(self._list_applied_positions()):
            zxid = archive.zxids[position]
            if not can_follow(zxid, self.last_zxid):
                self.gaps.append(Gap(self.last_zxid, zxid))
            self.last_zxid = zxid

    def reads_name(self, file: StoredFile) -> bool:
        """Return whether the server takes a file for one of its own. Since 3.6, anything may follow a second dot."""
        if self.archive.files.is_lone_snapshot:
            return True
        return not (file.has_extension and self.releases.are_all_before((3, 6, 0)))

    def _load_newest_snapshot(self) -> None:
        for file in filter(self.reads_name, reversed(self.archive.files.snapshots)):
            try:
                self.snapshot = self.archive.open_snapshot(file)
            except DamagedFile as damage:
                self.damaged_snapshots[file] = str(damage)
            else:
                self.file = file
                return

    def _list_applied_positions(self) -> Iterator[range]:
        after_snapshot = bisect.bisect_right(self.archive.zxids, self.first_zxid)
        for log in self.logs:
            if positions := range(max(after_snapshot, log.readable_positions.start), log.readable_positions.stop):
                yield positions

    def read_transactions(self) -> Iterator[Transaction]:
        """Yield the transactions that the server applies to its snapshot."""
        zxids = self.archive.zxids
        for positions in self._list_applied_positions():
            yield from self.archive.read_transactions(zxids[positions[0]], zxids[positions[-1]])

    @cached_property
    def moment(self) -> Moment | None:
        """The loaded tree, also if the server then refuses to start; None if there is nothing to begin with."""
        if self.snapshot is None and not self.archive.goes_back_to_beginning:
            return None
        if self.gaps:
            return self._load_with_doubt(DoubtKind.GAP, self.gaps[0].describe())
        if self.snapshot is not None and self.snapshot.last_seen_zxid > self.last_zxid:
            reason = (
                f"its snapshot has only some of the changes up to {self.snapshot.last_seen_zxid:#x}, "
                "and no log has the others"
            )
            return self._load_with_doubt(DoubtKind.UNFINISHED_SNAPSHOT, reason)

        try:
            return self.archive.replay(self.file, self.last_zxid)
        except ContradictedMoment:
            reason = "its tree doesn't match the digest in its files, as when a log is missing"
            return self._load_with_doubt(DoubtKind.WRONG_DIGEST, reason)
        except MomentNotKnown as error:
            return self._prove_with_earlier_snapshot(self._load_with_doubt(DoubtKind.UNPROVEN, str(error)))

    def _load_with_doubt(self, kind: DoubtKind, reason: str) -> Moment:
        tree = LoadedTree(self.snapshot or make_empty_snapshot())
        with contextlib.suppress(DamagedFile):  # a server doesn't get past a transaction that it can't decode either
            for transaction in self.read_transactions():
                tree.apply(transaction)

        return Moment(
            zxid=tree.zxid,
            time=self.archive.find_time(tree.zxid),
            tree=tree,
            is_confirmed=False,
            may_be_uncommitted=self.archive.may_be_uncommitted(tree.zxid),
            doubt=Doubt(kind, reason),
        )

    def _prove_with_earlier_snapshot(self, loaded: Moment) -> Moment:
        """Return the exact moment that equals a loaded tree, or else that tree."""
        try:
            exact = self.archive.moment_at(self.last_zxid)
        except MomentNotKnown:
            return loaded
        return exact if loaded.tree.digest.matches(exact.tree.digest.utf8_sum) else loaded

    @cached_property
    def last_exact_moment(self) -> Moment | None:
        if self.moment is not None and self.moment.doubt is None and self.moment.zxid >= self.archive.newest_zxid:
            return self.moment
        try:
            return self.archive.last_moment()
        except MomentNotKnown:
            return None

    def find_furthest_moment(self) -> Moment:
        """Return the last exact moment, or the loaded tree if that has later changes. Raises MomentNotKnown."""
        exact = self.last_exact_moment
        if self.moment is not None and (exact is None or self.moment.last_seen_zxid > exact.zxid):
            return self.moment
        return exact or self.archive.last_moment()  # raises the reason
