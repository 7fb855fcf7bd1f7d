"""One server's files as a whole: their transactions, and the moments that they determine exactly.

A moment is the tree after one transaction. It's known if there is an intact snapshot that the server had finished by
then, the logs have every transaction since that snapshot began, and the server's digest doesn't contradict the result.
"""

from __future__ import annotations

import bisect
import contextlib
import enum
from array import array
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace

from zkdash.common.moments import LOADED, MomentKey
from zkdash.common.progress import Progress, no_progress
from zkdash.features.files.errors import DamagedFile, MomentNotKnown
from zkdash.features.files.folders import ServerFiles, StoredFile, map_file, open_file
from zkdash.features.files.logs import Damage, count_used_bytes, read_record, scan_log
from zkdash.features.files.snapshots import Snapshot, make_empty_snapshot, read_snapshot
from zkdash.features.files.times import format_time, format_transaction
from zkdash.features.files.transactions import Operation, Transaction, Write, parse_transaction
from zkdash.features.files.tree import Tree
from zkdash.features.files.znodes import DEFAULT_JUTE_MAXBUFFER, Znode, can_follow, counter_of, encode_text, epoch_of

COMMIT_WITHIN_MS = 60_000
"""A leader that can't commit gives up after syncLimit × tickTime, usually 10 s. So what it proposed this long before
its last proposal was committed.
"""
TRANSACTIONS_PER_STEP = 5000
TRANSACTIONS_PER_READ = 500
NO_OWNER = 0


class DoubtKind(enum.StrEnum):
    GAP = "gap"
    UNFINISHED_SNAPSHOT = "unfinished-snapshot"
    WRONG_DIGEST = "wrong-digest"
    UNPROVEN = "not-exact"


@dataclass(frozen=True, slots=True)
class Doubt:
    """Why the tree that a server loads isn't an exact moment."""

    kind: DoubtKind
    reason: str


@dataclass(frozen=True, slots=True)
class Moment:
    """The tree after the transaction `zxid`. `time` is None if only a snapshot has this moment, and no log."""

    zxid: int
    time: int | None
    tree: Tree
    is_confirmed: bool
    may_be_uncommitted: bool
    doubt: Doubt | None = None

    @property
    def key(self) -> MomentKey:
        return self.zxid if self.doubt is None else LOADED

    @property
    def last_seen_zxid(self) -> int:
        """The last transaction of which the tree may have a change."""
        return max(self.zxid, self.tree.snapshot.last_seen_zxid)

    def describe(self) -> str:
        return format_transaction(self.zxid, self.time)

    def describe_certainty(self) -> list[str]:
        if self.doubt is not None:
            return [f"This is what a server would load from these files, not an exact state: {self.doubt.reason}."]
        sentences = ["Verified by the server's digest." if self.is_confirmed else "No digest to verify it."]
        if self.may_be_uncommitted:
            sentences.append("The last transactions may never have been committed: logs don't record commits.")
        return sentences


@dataclass(frozen=True, slots=True)
class ZnodeChange:
    transaction: Transaction
    write: Write


@dataclass(frozen=True, slots=True)
class ScannedLog:
    """What a log contains. `positions` are those of its transactions in the archive's arrays.

    A server stops reading at the first damage, so it only gets `readable_positions`.
    """

    file: StoredFile
    positions: range
    readable_positions: range
    damages: list[Damage]
    max_transaction_bytes: int
    used_bytes: int


class ContradictedMoment(MomentNotKnown):
    """The replay has led to another digest than the server's."""

    def __init__(self, snapshot_name: str, last_confirmed_zxid: int | None) -> None:
        super().__init__(f"the server's digest contradicts the result of {snapshot_name} and the logs")
        self.last_confirmed_zxid = last_confirmed_zxid


class Archive:
    """A server's files. Creating it reads all logs once. That and all methods may raise FileError.

    `zxids` and `times` have an item for each intact transaction, in the order of the zxids.
    """

    def __init__(
        self, files: ServerFiles, progress: Progress = no_progress, jute_maxbuffer: int = DEFAULT_JUTE_MAXBUFFER
    ) -> None:
        self.files = files
        self.jute_maxbuffer = jute_maxbuffer
        self.zxids = array("q")
        self.times = array("q")
        self._progress = progress
        self._offsets = array("Q")
        self._gap_positions: list[int] = []
        """The positions of transactions that don't directly follow the one before."""
        self._last_snapshot: tuple[StoredFile, Snapshot] | None = None
        self._snapshot_damages: dict[StoredFile, str] = {}
        self.logs = [self._scan(file) for file in files.logs]
        if files.is_lone_snapshot and files.snapshots[0].zxid == 0:
            self._take_zxid_from_content(files.snapshots[0])

    def _take_zxid_from_content(self, file: StoredFile) -> None:
        """Date a snapshot whose name has no zxid, such as a download from AdminServer."""
        with contextlib.suppress(DamagedFile):  # reported when it's opened again
            zxid = self.open_snapshot(file).last_seen_zxid
            self.files = replace(self.files, snapshots=(replace(file, zxid=zxid),))

    def _scan(self, file: StoredFile) -> ScannedLog:
        with open_file(file.path) as opened:
            content = map_file(opened)

        first_position = len(self.zxids)
        readable_end = None
        damages = []
        max_bytes = 0
        for item in scan_log(content, self.jute_maxbuffer):
            if isinstance(item, Damage):
                damages.append(item)
                if readable_end is None:
                    readable_end = len(self.zxids)
                continue

            max_bytes = max(max_bytes, item.size)
            if self.zxids and item.zxid <= self.zxids[-1]:
                continue  # a follower may log a transaction again when it rejoins
            if self.zxids and not can_follow(item.zxid, self.zxids[-1]):
                self._gap_positions.append(len(self.zxids))
            self.zxids.append(item.zxid)
            self.times.append(item.time)
            self._offsets.append(item.offset)
            if len(self.zxids) % TRANSACTIONS_PER_STEP == 0:
                self._progress(f"Reading {file.name}", item.offset / len(content))

        return ScannedLog(
            file=file,
            positions=range(first_position, len(self.zxids)),
            readable_positions=range(first_position, len(self.zxids) if readable_end is None else readable_end),
            damages=damages,
            max_transaction_bytes=max_bytes,
            used_bytes=count_used_bytes(content),
        )

    @property
    def newest_zxid(self) -> int:
        """The last transaction that a log has, or that the name of a file shows to have existed."""
        zxids = [file.zxid for file in self.files.snapshots]
        zxids += [file.zxid - 1 for file in self.files.logs]
        zxids += self.zxids[-1:]
        return max((zxid for zxid in zxids if zxid > 0 and counter_of(zxid) > 0), default=0)

    @property
    def goes_back_to_beginning(self) -> bool:
        """Whether the logs begin with the first transaction that the server has ever had."""
        return bool(self.zxids) and counter_of(self.zxids[0]) == 1 and epoch_of(self.zxids[0]) <= 1

    # Transactions

    def read_transactions(self, first_zxid: int = 0, last_zxid: int | None = None) -> Iterator[Transaction]:
        """Yield the intact transactions from one zxid to another, both included."""
        start = bisect.bisect_left(self.zxids, first_zxid)
        stop = len(self.zxids) if last_zxid is None else bisect.bisect_right(self.zxids, last_zxid)
        for record in self._read_records(start, stop, "Reading transactions"):
            yield parse_transaction(record)

    def read_backwards(
        self, before: int | None, includes_time: Callable[[int], bool] = lambda _: True
    ) -> Iterator[Transaction]:
        """Yield the transactions before a zxid, the newest first. It skips most of those at other times."""
        end = len(self.zxids) if before is None else bisect.bisect_left(self.zxids, before)
        for stop in range(end, 0, -TRANSACTIONS_PER_READ):
            start = max(0, stop - TRANSACTIONS_PER_READ)
            if any(map(includes_time, self.times[start:stop])):
                yield from reversed(list(self.read_transactions(self.zxids[start], self.zxids[stop - 1])))

    def _read_records(self, start: int, stop: int, step: str) -> Iterator[bytes]:
        for log in self.logs:
            positions = range(max(start, log.positions.start), min(stop, log.positions.stop))
            if not positions:
                continue
            with open_file(log.file.path) as opened:
                content = map_file(opened)

            for position in positions:
                record = read_record(content, self._offsets[position])
                if record is None:
                    raise DamagedFile(f"{log.file.name} has changed since zkdash opened it")
                if position % TRANSACTIONS_PER_STEP == 0:
                    self._progress(step, (position - start) / (stop - start))
                yield record

    def find_changes(self, path: str) -> list[ZnodeChange]:
        """Return the logged changes of a znode, the oldest first."""
        changes = []
        encoded_path = encode_text(path)
        owner = self._find_owner_before_logs(path)
        for record in self._read_records(0, len(self.zxids), "Searching the logs"):
            is_by_owner = owner != NO_OWNER and record.startswith(owner.to_bytes(8))
            if encoded_path not in record and not is_by_owner:
                continue  # far quicker than decoding it

            transaction = parse_transaction(record)
            writes = [write for write in transaction.writes if write.path == path]
            if is_by_owner and transaction.omits_ephemerals:
                writes = [Write(Operation.DELETE, path)]
            for write in writes:
                changes.append(ZnodeChange(transaction, write))
                if write.operation in (Operation.CREATE, Operation.DELETE):
                    owner = write.owner
        return changes

    def _find_owner_before_logs(self, path: str) -> int:
        """Return the session that owned a znode before the logs begin, if their transactions can't tell."""
        first_transaction = next(self.read_transactions(), None)
        if first_transaction is None or first_transaction.digest is not None:
            return NO_OWNER  # versions with digests name the znodes that are deleted with a session

        znode = self._find_in_oldest_intact_snapshot(path)
        if znode is None or znode.czxid >= first_transaction.zxid:
            return NO_OWNER
        return znode.owner

    def _find_in_oldest_intact_snapshot(self, path: str) -> Znode | None:
        for file in self.files.snapshots:
            with contextlib.suppress(DamagedFile):
                return Tree(self.open_snapshot(file)).get(path)
        return None

    def find_position(self, zxid: int) -> int | None:
        """Return where a transaction is in `zxids`; None if no log has it."""
        position = bisect.bisect_left(self.zxids, zxid)
        return position if position < len(self.zxids) and self.zxids[position] == zxid else None

    def find_time(self, zxid: int) -> int | None:
        position = self.find_position(zxid)
        return None if position is None else self.times[position]

    def has_zxid(self, zxid: int) -> bool:
        return self.find_position(zxid) is not None or any(file.zxid == zxid for file in self.files.snapshots)

    def resolve_epoch_start(self, zxid: int) -> int:
        """Return the last transaction before a zxid such as 0x200000000, which a new leader reports; else the zxid."""
        next_position = self.find_position(zxid + 1)
        if counter_of(zxid) > 0 or self.has_zxid(zxid) or not next_position:
            return zxid
        last_zxid = self.zxids[next_position - 1]
        return zxid if self._may_lack_end_of_epoch(last_zxid, zxid + 1) else last_zxid

    def find_last_zxid_before_gap(self, zxid: int) -> int:
        """Return how far the logs lead from a zxid without a gap; that zxid itself if they don't go on from it."""
        position = bisect.bisect_right(self.zxids, zxid)
        if position == len(self.zxids) or not can_follow(self.zxids[position], zxid):
            return zxid

        next_gap_index = bisect.bisect_right(self._gap_positions, position)
        if next_gap_index == len(self._gap_positions):
            return self.zxids[-1]
        return self.zxids[self._gap_positions[next_gap_index] - 1]

    def zxid_before(self, zxid: int) -> int:
        """Return the zxid of the moment just before a transaction. Raises MomentNotKnown."""
        if counter_of(zxid) > 1 or zxid == 1:
            return zxid - 1

        position = bisect.bisect_left(self.zxids, zxid)
        earlier_zxids = [file.zxid for file in self.files.snapshots if file.zxid < zxid]
        if position > 0:
            earlier_zxids.append(self.zxids[position - 1])
        if not earlier_zxids:
            raise MomentNotKnown(f"the files have nothing before {zxid:#x}")
        return max(earlier_zxids)

    def zxid_at_time(self, time_ms: int) -> int:
        """Return the last transaction up to a time. Raises MomentNotKnown unless the logs also have the next one."""
        unknown = f"the tree at {format_time(time_ms)} is unknown"
        if not self.zxids:
            raise MomentNotKnown(f"{unknown}: there are no transactions, and snapshots have no timestamp")

        count = sum(1 for time in self.times if time <= time_ms)
        if count == 0:
            raise MomentNotKnown(f"{unknown}: the logs begin at {format_time(self.times[0])}")
        if max(self.times[:count]) > time_ms:
            raise MomentNotKnown(f"{unknown}: the leader's clock went back around then. Use a zxid instead")

        zxid = self.zxids[count - 1]
        if count == len(self.zxids):
            if time_ms > self.times[-1]:
                raise MomentNotKnown(f"{unknown}: the logs end with {zxid:#x} at {format_time(self.times[-1])}")
            return zxid

        next_zxid = self.zxids[count]
        if not can_follow(next_zxid, zxid) or self._may_lack_end_of_epoch(zxid, next_zxid):
            raise MomentNotKnown(f"{unknown}: transactions are missing between {zxid:#x} and {next_zxid:#x}")
        return zxid

    def _may_lack_end_of_epoch(self, zxid: int, next_zxid: int) -> bool:
        """Return whether transactions may be missing before a new leader's first one, which the zxids can't show."""
        if epoch_of(zxid) == epoch_of(next_zxid):
            return False
        if any(zxid < file.zxid < next_zxid and counter_of(file.zxid) > 0 for file in self.files.snapshots):
            return True

        try:
            tree = self.moment_at(zxid).tree
        except MomentNotKnown:
            return True
        tree.apply(next(self.read_transactions(next_zxid)))
        return tree.is_contradicted

    def may_be_uncommitted(self, zxid: int) -> bool:
        """Return whether a logged transaction may never have taken effect.

        Servers log what the leader proposes, and not whether a quorum accepted it. So the last proposals of a leader
        are in doubt, unless this server has applied them before a snapshot, or has built on them under the next leader.
        """
        position = self.find_position(zxid)
        if position is None or epoch_of(zxid) == 0:
            return False

        next_epoch_position = bisect.bisect_left(self.zxids, (epoch_of(zxid) + 1) << 32)
        last_of_epoch = self.zxids[next_epoch_position - 1]
        if self.times[next_epoch_position - 1] - self.times[position] > COMMIT_WITHIN_MS:
            return False

        later_snapshots = [file.zxid for file in self.files.snapshots if file.zxid >= zxid]
        if later_snapshots and later_snapshots[0] <= last_of_epoch:
            return False
        if next_epoch_position == len(self.zxids):
            return True

        # If the next leader sent a snapshot instead of transactions, this log was never corrected.
        next_zxid = self.zxids[next_epoch_position]
        was_replaced = bool(later_snapshots) and later_snapshots[0] < next_zxid
        return was_replaced or not can_follow(next_zxid, last_of_epoch)

    # Moments

    def open_snapshot(self, file: StoredFile) -> Snapshot:
        """Return a snapshot. The last one is kept, because moments near each other need the same one."""
        if file in self._snapshot_damages:
            raise DamagedFile(self._snapshot_damages[file])
        if self._last_snapshot is not None and self._last_snapshot[0] == file:
            return self._last_snapshot[1]

        self._last_snapshot = None  # frees its index before the next one is built
        try:
            snapshot = read_snapshot(file, self._progress)
            if file.has_grown():  # it may have changes that the logs didn't have yet
                raise DamagedFile("it was still being written")
        except DamagedFile as damage:
            self._snapshot_damages[file] = str(damage)
            raise
        self._last_snapshot = (file, snapshot)
        return snapshot

    def moment_at(self, zxid: int) -> Moment:
        """Return the tree after a transaction. Raises MomentNotKnown."""
        if not self.has_zxid(zxid):
            raise MomentNotKnown(f"the files have no transaction {zxid:#x}. {self.describe_range()}")

        reasons = []
        for file in self._list_starting_points():
            if file is None or file.zxid <= zxid:
                try:
                    return self.replay(file, zxid)
                except MomentNotKnown as reason:
                    reasons.append(str(reason))

        first_reason = reasons[0] if reasons else "there is no earlier snapshot"
        raise MomentNotKnown(f"the tree at {zxid:#x} is unknown: {first_reason}")

    def last_moment(self) -> Moment:
        """Return the last moment that a snapshot and the logs after it lead to. Raises MomentNotKnown."""
        best: Moment | None = None
        reasons = []
        for file in self._list_starting_points():
            last_zxid = self.find_last_zxid_before_gap(0 if file is None else file.zxid)
            if best is not None and last_zxid <= best.zxid:
                continue

            try:
                moment = self._replay_while_confirmed(file, last_zxid)
            except MomentNotKnown as reason:
                reasons.append(str(reason))
                continue
            if best is None or moment.zxid > best.zxid:
                best = moment

        if best is None:
            reasons.append("there is no snapshot, and the logs don't go back to the beginning")
            raise MomentNotKnown(f"no point in time can be rebuilt: {reasons[0]}")
        return best

    def _replay_while_confirmed(self, file: StoredFile | None, zxid: int) -> Moment:
        """Like `replay`, but if the digest contradicts the result, return the last moment that it confirmed."""
        try:
            return self.replay(file, zxid)
        except ContradictedMoment as contradiction:
            if contradiction.last_confirmed_zxid is None:
                raise
            return self.replay(file, contradiction.last_confirmed_zxid)

    def describe_range(self) -> str:
        if not self.zxids:
            return "They contain no transactions"
        return f"Their logs run from {self.zxids[0]:#x} to {self.zxids[-1]:#x}"

    def _list_starting_points(self) -> list[StoredFile | None]:
        """Return the snapshots, the newest first. None is the empty tree, if the logs go back to that."""
        starting_points: list[StoredFile | None] = list(reversed(self.files.snapshots))
        if self.goes_back_to_beginning:
            starting_points.append(None)
        return starting_points

    def replay(self, file: StoredFile | None, zxid: int) -> Moment:
        """Apply the transactions up to a zxid to a snapshot or the empty tree. Raises MomentNotKnown."""
        name = "the empty tree" if file is None else file.name
        last_reachable = self.find_last_zxid_before_gap(0 if file is None else file.zxid)
        if last_reachable < zxid:
            raise MomentNotKnown(f"transactions are missing after {last_reachable:#x}")

        try:
            snapshot = make_empty_snapshot() if file is None else self.open_snapshot(file)
        except DamagedFile as damage:
            raise MomentNotKnown(f"{name} is damaged: {damage}") from None
        if snapshot.last_seen_zxid > zxid:
            raise MomentNotKnown(f"{name} already has changes up to {snapshot.last_seen_zxid:#x}")

        tree = Tree(snapshot)
        last_confirmed_zxid = tree.zxid if tree.is_confirmed else None
        try:
            for transaction in self.read_transactions(snapshot.zxid + 1, zxid):
                tree.apply(transaction)
                if tree.is_confirmed:
                    last_confirmed_zxid = tree.zxid
        except DamagedFile as damage:
            raise MomentNotKnown(f"the log can't be read after {tree.zxid:#x}: {damage}") from None

        if tree.zxid != zxid:
            raise MomentNotKnown(f"no log leads from {name} to it")
        if tree.is_contradicted:
            raise ContradictedMoment(name, last_confirmed_zxid)
        if not tree.is_confirmed:
            if snapshot.recorded_digest is not None and snapshot.recorded_digest.zxid == zxid:
                raise MomentNotKnown(f"{name} doesn't match its own digest, so it may have a part of a later change")
            self._check_without_digest(snapshot, name, zxid)

        return Moment(
            zxid=zxid,
            time=self.find_time(zxid),
            tree=tree,
            is_confirmed=tree.is_confirmed,
            may_be_uncommitted=self.may_be_uncommitted(zxid),
        )

    def _check_without_digest(self, snapshot: Snapshot, name: str, zxid: int) -> None:
        """Raise MomentNotKnown unless a replay is exact although no digest confirms it."""
        later_snapshots = [file for file in self.files.snapshots if snapshot.zxid < file.zxid <= zxid]
        for file in later_snapshots:
            if self.find_position(file.zxid) is None:
                raise MomentNotKnown(f"the server may have received {file.name} instead of transactions")

        # Deletions leave no trace in a snapshot, so it takes other evidence that the server had finished it.
        says_when_it_ended = snapshot.recorded_digest is not None
        was_written_before_serving = counter_of(snapshot.zxid) == 0
        is_end_of_logs = bool(self.logs) and self._is_last_logged(zxid)
        if not (says_when_it_ended or was_written_before_serving or later_snapshots or is_end_of_logs):
            raise MomentNotKnown(f"{name} may have later changes, and there is no digest that could rule that out")

    def _is_last_logged(self, zxid: int) -> bool:
        """Return whether nothing in the files shows a later transaction."""
        if self.zxids and self.zxids[-1] > zxid:
            return False
        return all(file.zxid <= zxid for file in self.files.snapshots)
