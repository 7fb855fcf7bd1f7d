"""Predict what a server does when it starts from its files, by taking the same steps.

It loads the newest snapshot that it can read, replays the logs from there, and compares the last zxid with its epochs.
It refuses some damage, and overlooks other damage and starts with wrong data.

Sources: ZooKeeper's FileTxnSnapLog.restore, FileSnap.deserialize, FileTxnIterator and QuorumPeer.loadDataBase.
"""

from __future__ import annotations

import bisect
import enum
import re
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import chain
from pathlib import Path

from zkdash.common.words import format_size
from zkdash.features.files.archive import Archive, ContradictedMoment, Moment, ScannedLog
from zkdash.features.files.errors import DamagedFile, MomentNotKnown
from zkdash.features.files.folders import GZIP_MAGIC, SNAPPY_MAGIC, StoredFile, has_logs, map_file, open_file
from zkdash.features.files.logs import Damage, DamageKind
from zkdash.features.files.missing_acls import fails_on_missing_acl
from zkdash.features.files.releases import Releases, infer_releases
from zkdash.features.files.snapshots import END_MARK, Snapshot
from zkdash.features.files.tree import Tree
from zkdash.features.files.znodes import MAX_FIELD_BYTES, can_follow, counter_of, epoch_of

MAX_EPOCH_BYTES = 64
MAX_FIELD_BYTES_IN_3_4 = 0xFFFFF + 1024


class Effect(enum.StrEnum):
    REFUSES = "refuses"
    LOSES = "loses"
    """The server starts, but with missing or wrong data."""
    HARMLESS = "harmless"


@dataclass(frozen=True, slots=True)
class Finding:
    """Something that is wrong with a server's files. `kind` is a stable name for scripts.

    `condition` says when it has its effect, such as "before ZooKeeper 3.9.3"; it's empty if it always has.
    `server_logs` is what a refusing server writes. `remedy` is a repair that loses nothing more, if there is one.
    """

    kind: str
    effect: Effect
    description: str
    file: str = ""
    condition: str = ""
    server_logs: str = ""
    remedy: str = ""


@dataclass(frozen=True, slots=True)
class Startup:
    """`moment` is the tree that the server starts with, unless it refuses; None if that isn't a real moment.

    `newest_zxid` is the last transaction of which the files have any trace.
    """

    findings: tuple[Finding, ...]
    releases: Releases
    moment: Moment | None
    newest_zxid: int


def predict_startup(archive: Archive, releases: Releases | None = None) -> Startup:
    """Return what a server does with the files. Without `releases`, it's one that can have written them."""
    findings = list(_check_folders(archive))

    file, snapshot = _load_newest_snapshot(archive, findings)
    releases = releases or infer_releases(archive, snapshot)
    if snapshot is None:
        findings += _check_start_without_snapshot(archive, releases)

    replay = _Replay(archive, file, snapshot, releases)
    findings += replay.check_logs()
    findings += replay.check_sizes()
    findings += replay.check_acls()
    findings += replay.check_result()
    findings += _check_epochs(archive.files.folder, replay.last_zxid, releases)

    newest_zxid = archive.newest_zxid
    if snapshot is not None and snapshot.last_seen_zxid > snapshot.zxid:
        newest_zxid = max(newest_zxid, snapshot.last_seen_zxid)
    return Startup(findings=tuple(findings), releases=releases, moment=replay.moment, newest_zxid=newest_zxid)


def _check_folders(archive: Archive) -> Iterator[Finding]:
    if archive.files.log_folder != archive.files.folder and has_logs(archive.files.folder):
        yield Finding(
            kind="logs-among-snapshots",
            effect=Effect.REFUSES,
            description="there are logs among its snapshots, although it has a separate dataLogDir",
            server_logs="Snapshot directory has log files",
            remedy="move the log.* files from its dataDir to its dataLogDir, and check again",
        )


# Snapshots


def _load_newest_snapshot(archive: Archive, findings: list[Finding]) -> tuple[StoredFile | None, Snapshot | None]:
    """Return the snapshot that a server loads, and add a finding for each one that it skips."""
    for file in reversed(archive.files.snapshots):
        try:
            return file, archive.open_snapshot(file)
        except DamagedFile as damage:
            description = f"the server skips {file.name}: {damage}"
            findings.append(Finding("damaged-snapshot", Effect.HARMLESS, description, file=file.name))
    return None, None


def _check_start_without_snapshot(archive: Archive, releases: Releases) -> Iterator[Finding]:
    if any(_looks_complete(file) for file in archive.files.snapshots):
        yield Finding(
            kind="no-intact-snapshot",
            effect=Effect.REFUSES,
            description="all its snapshots are damaged",
            server_logs="Not able to find valid snapshots",
        )
        return
    if not archive.logs:
        yield Finding("no-data", Effect.LOSES, "it has neither an intact snapshot nor logs, so its tree is empty")
        return
    if releases.are_all_before((3, 5, 0)):
        return

    remedy = ""
    if archive.goes_back_to_beginning:
        remedy = "set snapshot.trust.empty=true in zoo.cfg until it has written a snapshot, as its logs are complete"
    yield Finding(
        kind="no-snapshot",
        effect=Effect.REFUSES,
        description="it has logs, but no intact snapshot",
        condition="" if releases.are_all_since((3, 5, 0)) else "since ZooKeeper 3.5",
        server_logs="No snapshot found, but there are log entries",
        remedy=remedy,
    )


def _looks_complete(file: StoredFile) -> bool:
    """Return whether a snapshot passes the quick test with which a server decides whether to read it at all."""
    with open_file(file.path) as opened:
        content = map_file(opened)
    if file.path.suffix == ".gz":
        return content[: len(GZIP_MAGIC)] == GZIP_MAGIC
    if file.path.suffix == ".snappy":
        return content[: len(SNAPPY_MAGIC)] == SNAPPY_MAGIC
    return content[-len(END_MARK) :] == END_MARK


# Logs


@dataclass(frozen=True, slots=True)
class _Gap:
    """The server applies the transaction `next_zxid` right after `zxid`."""

    zxid: int
    next_zxid: int


class _Replay:
    """The transactions that a server applies to its snapshot, or to the empty tree."""

    def __init__(
        self, archive: Archive, file: StoredFile | None, snapshot: Snapshot | None, releases: Releases
    ) -> None:
        self._archive = archive
        self._file = file
        self._snapshot = snapshot
        self._releases = releases
        self._first_zxid = 0 if file is None else file.zxid

        # A server begins with the last log that can contain the snapshot's own transaction.
        earlier_count = sum(log.file.zxid <= self._first_zxid for log in archive.logs)
        self._logs = archive.logs[max(earlier_count - 1, 0) :]
        self._unread_logs = archive.logs[: max(earlier_count - 1, 0)]

        self.moment: Moment | None = None
        self.last_zxid = self._first_zxid
        self._gaps: list[_Gap] = []
        for zxid in self._list_applied_zxids():
            if not can_follow(zxid, self.last_zxid):
                self._gaps.append(_Gap(self.last_zxid, zxid))
            self.last_zxid = zxid

    def _list_applied_zxids(self) -> Iterator[int]:
        zxids = self._archive.zxids
        for position in chain.from_iterable(log.readable_positions for log in self._logs):
            if zxids[position] > self._first_zxid:
                yield zxids[position]

    def check_logs(self) -> Iterator[Finding]:
        for log in self._unread_logs:
            if log.damages and log.damages[0].kind is not DamageKind.TORN_END:
                description = f"{log.file.name} is damaged, but the server no longer reads it"
                yield Finding("damaged-old-log", Effect.HARMLESS, description, file=log.file.name)

        for log in self._logs:
            if log.damages:
                yield self._judge_damage(log, log.damages[0])

    def _judge_damage(self, log: ScannedLog, damage: Damage) -> Finding:
        name = log.file.name
        match damage.kind:
            case DamageKind.NO_HEADER | DamageKind.WRONG_HEADER:
                return self._judge_header(log, damage)
            case DamageKind.WRONG_CHECKSUM:
                description = f"{name} has a wrong checksum at byte {damage.start:,}"
                return Finding("wrong-checksum", Effect.REFUSES, description, name, server_logs="CRC check failed")
            case DamageKind.WRONG_LENGTH:
                description = f"{name} has an impossible length at byte {damage.start:,}"
                return Finding("wrong-length", Effect.REFUSES, description, name, server_logs="Unreasonable length")
            case DamageKind.HOLE:
                return self._judge_hole(log, damage)
            case DamageKind.TORN_END:
                description = f"{name} ends with an incomplete transaction, as after a crash, which the server ignores"
                return Finding("torn-end", Effect.HARMLESS, description, name)

    def _judge_header(self, log: ScannedLog, damage: Damage) -> Finding:
        name = log.file.name
        is_last = log is self._logs[-1]
        remedy = f"move {name} out of the folder" if is_last and not log.positions else ""

        if damage.kind is DamageKind.WRONG_HEADER:
            has_only_zeros = log.used_bytes == 0
            return Finding(
                kind="wrong-log-header",
                effect=Effect.REFUSES,
                description=f"{name} has only zeros" if has_only_zeros else f"{name} doesn't begin like a log",
                file=name,
                server_logs="has invalid magic number",
                remedy=remedy,
            )

        newer_releases_delete_it = is_last and log.file.size == 0
        if newer_releases_delete_it and self._releases.are_all_since((3, 9, 3)):
            return Finding("empty-log", Effect.HARMLESS, f"{name} is empty, and the server deletes it", name)
        depends_on_release = newer_releases_delete_it and not self._releases.are_all_before((3, 9, 3))
        return Finding(
            kind="empty-log",
            effect=Effect.REFUSES,
            description=f"{name} is empty" if log.file.size == 0 else f"{name} is shorter than a log's header",
            file=name,
            condition="before ZooKeeper 3.9.3" if depends_on_release else "",
            server_logs="EOFException",
            remedy=remedy,
        )

    def _judge_hole(self, log: ScannedLog, damage: Damage) -> Finding:
        """A server takes a hole for the end of that log. This only matters if it needs what follows."""
        name = log.file.name
        if damage.zero_bytes * 2 > damage.end - damage.start:
            description = f"{name} has {format_size(damage.zero_bytes)} of zeros at byte {damage.start:,}"
        else:
            description = f"{name} is damaged at byte {damage.start:,}"

        is_needed = bool(log.positions) and self._archive.zxids[log.positions[-1]] > self._first_zxid
        return Finding("hole", Effect.LOSES if is_needed else Effect.HARMLESS, description, name)

    def check_sizes(self) -> Iterator[Finding]:
        sizes = {log.file.name: log.max_transaction_bytes for log in self._logs}
        if self._file is not None and self._snapshot is not None:
            sizes[self._file.name] = self._snapshot.max_data_bytes

        limit = MAX_FIELD_BYTES_IN_3_4 if self._releases.are_all_before((3, 5, 0)) else MAX_FIELD_BYTES
        name = max(sizes, key=lambda name: sizes[name], default="")
        if name and sizes[name] > limit:
            yield Finding(
                kind="oversized",
                effect=Effect.REFUSES,
                description=f"{name} has a record of {format_size(sizes[name])}",
                file=name,
                condition="with the default jute.maxbuffer",
                server_logs="Unreasonable length",
                remedy=f"start all servers with -Djute.maxbuffer={sizes[name]} or more",
            )

    def check_acls(self) -> Iterator[Finding]:
        """Servers look up ACLs during the replay since the fix of CVE-2024-23944, which distributions have copied."""
        if self._file is None or self._releases.are_all_before((3, 8, 0)):
            return
        if not self._fails_on_missing_acl(repairs_znodes=self._releases.are_all_since((3, 9, 4))):
            return

        if self._releases.are_all_since((3, 9, 4)):
            condition = ""
        elif self._releases.are_all_before((3, 9, 4)) or self._fails_on_missing_acl(repairs_znodes=True):
            condition = "with the fix of CVE-2024-23944 (since ZooKeeper 3.8.4 and 3.9.2)"
        else:
            condition = "with the fix of CVE-2024-23944 (since ZooKeeper 3.8.4 and 3.9.2), before 3.9.4"
        yield Finding(
            kind="missing-acl",
            effect=Effect.REFUSES,
            description=f"{self._file.name} lacks an ACL that was first used while it was written (ZOOKEEPER-4846)",
            file=self._file.name,
            condition=condition,
            server_logs="Failed to fetch acls",
        )

    def _fails_on_missing_acl(self, repairs_znodes: bool) -> bool:
        transactions = self._archive.read_transactions(self._first_zxid + 1, self.last_zxid)
        return self._snapshot is not None and fails_on_missing_acl(self._snapshot, transactions, repairs_znodes)

    def check_result(self) -> Iterator[Finding]:
        """Check whether the tree that the server ends up with is the last moment that its files know of."""
        if self._gaps:
            yield from self._judge_gaps()
            return
        if self._file is None and not self._archive.goes_back_to_beginning:
            return

        if self._snapshot is not None and self._snapshot.last_seen_zxid > self.last_zxid:
            description = (
                f"its snapshot has only some of the changes up to {self._snapshot.last_seen_zxid:#x}, "
                "and no log has the others"
            )
            yield Finding("unfinished-snapshot", Effect.LOSES, description)
            return

        try:
            self.moment = self._archive.replay(self._file, self.last_zxid)
        except ContradictedMoment:
            yield Finding("wrong-digest", Effect.LOSES, "its tree doesn't match the digest that the leader has logged")
            return
        except MomentNotKnown as reason:
            self.moment = self._find_moment_equal_to_started_tree()
            if self.moment is None:
                yield Finding("not-exact", Effect.LOSES, str(reason))
                return
        yield from self._check_for_later_transactions()

    def _find_moment_equal_to_started_tree(self) -> Moment | None:
        """Return the moment that the server ends up with, if an earlier snapshot proves what its own one can't."""
        if self._snapshot is None:
            return None

        started_tree = Tree(self._snapshot)
        try:
            moment = self._archive.moment_at(self.last_zxid)
            for transaction in self._archive.read_transactions(self._first_zxid + 1, self.last_zxid):
                started_tree.apply(transaction)
        except (MomentNotKnown, DamagedFile):
            return None
        return moment if started_tree.digest.matches(moment.tree.digest.utf8_sum) else None

    def _judge_gaps(self) -> Iterator[Finding]:
        gap = self._gaps[0]
        description = f"the transactions between {gap.zxid:#x} and {gap.next_zxid:#x} are missing"
        yield Finding("gap", Effect.LOSES, description)

        # Newer releases compare each transaction with the one before, but not with the snapshot or across epochs.
        is_noticed = any(
            gap.zxid != self._first_zxid and epoch_of(gap.zxid) == epoch_of(gap.next_zxid) for gap in self._gaps
        )
        if is_noticed and not self._releases.are_all_before((3, 9, 4)):
            yield Finding(
                kind="gap",
                effect=Effect.REFUSES,
                description=description,
                condition="" if self._releases.are_all_since((3, 9, 4)) else "since ZooKeeper 3.9.4",
                server_logs="Committed proposal cached out of order",
            )

    def _check_for_later_transactions(self) -> Iterator[Finding]:
        newest_zxid = self._archive.newest_zxid
        has_later_records = bisect.bisect_right(self._archive.zxids, self.last_zxid) < len(self._archive.zxids)
        if newest_zxid > self.last_zxid and not has_later_records:
            description = f"its logs end with {self.last_zxid:#x}, but a file's name shows that it had {newest_zxid:#x}"
            yield Finding("missing-end", Effect.LOSES, description)
        elif not self._archive.logs and counter_of(self._first_zxid) > 0:
            description = f"it has no logs, so it lacks whatever came after {self._first_zxid:#x}"
            yield Finding("no-logs", Effect.LOSES, description)
        elif not self._archive.logs and self._first_zxid == 0:
            yield Finding("no-logs", Effect.LOSES, "it has no logs, and only the empty tree of a new server")


# Epochs


def read_epoch(folder: Path, name: str) -> int | None:
    """Return the number in currentEpoch or acceptedEpoch; None if there is no such file. Raises DamagedFile."""
    if not (folder / name).exists():
        return None
    with open_file(folder / name) as opened:
        content = opened.read(MAX_EPOCH_BYTES)

    first_line = re.match(rb"([+-]?\d{1,18})([\r\n]|\Z)", content)
    if first_line is None:
        raise DamagedFile(f"{name} has no number" if content else f"{name} is empty")
    return int(first_line[1])


def _check_epochs(folder: Path, last_zxid: int, releases: Releases) -> Iterator[Finding]:
    """Check the epochs, which only servers of an ensemble read. They create a missing file from the last zxid."""
    data_epoch = epoch_of(last_zxid)
    epochs: dict[str, int] = {}
    for name in ("currentEpoch", "acceptedEpoch"):
        try:
            stored_epoch = read_epoch(folder, name)
        except DamagedFile as damage:
            remedy = f"write {max([data_epoch, *epochs.values()])} into {name}"
            yield Finding("unreadable-epoch", Effect.REFUSES, str(damage), name, server_logs="Found", remedy=remedy)
        else:
            epochs[name] = data_epoch if stored_epoch is None else stored_epoch

    current_epoch = epochs.get("currentEpoch", data_epoch)
    if current_epoch < data_epoch:
        yield from _judge_old_epoch(folder, current_epoch, data_epoch, releases)

    needed_epoch = max(current_epoch, data_epoch)
    if epochs.get("acceptedEpoch", needed_epoch) < needed_epoch:
        yield Finding(
            kind="old-accepted-epoch",
            effect=Effect.REFUSES,
            description=f"acceptedEpoch is {epochs['acceptedEpoch']}, but the current epoch is {needed_epoch}",
            file="acceptedEpoch",
            server_logs="is less than the current epoch",
            remedy=f"write {needed_epoch} into acceptedEpoch",
        )


def _judge_old_epoch(folder: Path, current_epoch: int, data_epoch: int, releases: Releases) -> Iterator[Finding]:
    was_being_written = (folder / "currentEpoch.tmp").exists()
    if was_being_written and releases.are_all_since((3, 7, 1)):
        return
    yield Finding(
        kind="old-epoch",
        effect=Effect.REFUSES,
        description=f"currentEpoch is {current_epoch}, but its data is from the epoch {data_epoch}",
        file="currentEpoch",
        condition="unless it reads currentEpoch.tmp (since 3.5.10, 3.6.4 and 3.7.1)" if was_being_written else "",
        server_logs="is older than the last zxid",
        remedy=f"write {data_epoch} into currentEpoch",
    )
