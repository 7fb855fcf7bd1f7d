"""Predict what a server does when it starts from its files.

While it loads them, it refuses some damage, and overlooks other damage and starts with wrong data. Then it compares the
last zxid with its epochs.

Sources: ZooKeeper's FileTxnSnapLog.restore, FileSnap.deserialize, FileTxnIterator and QuorumPeer.loadDataBase.
"""

from __future__ import annotations

import bisect
import enum
import re
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

from zkdash.common.invisible import escape_invisible
from zkdash.common.words import format_size
from zkdash.features.files.archive import Archive, ScannedLog
from zkdash.features.files.errors import DamagedFile, FileError
from zkdash.features.files.folders import (
    COMPRESSION_MAGICS,
    LOG_MAGIC,
    ServerFiles,
    StoredFile,
    is_log_name,
    map_file,
    open_file,
    show_path,
)
from zkdash.features.files.loading import Loading
from zkdash.features.files.logs import LOG_HEADER_BYTES, Damage, DamageKind, scan_log
from zkdash.features.files.missing_acls import fails_on_missing_acl
from zkdash.features.files.releases import Releases
from zkdash.features.files.snapshots import END_MARK
from zkdash.features.files.znodes import DEFAULT_JUTE_MAXBUFFER, RESTORE_EPOCH_MARGIN, epoch_of

MAX_EPOCH_BYTES = 64
EXTRA_FIELD_BYTES_IN_3_4 = 1024
DECOMPRESSORS = {".gz": "gunzip", ".bz2": "bunzip2", ".xz": "unxz", ".zst": "unzstd --rm"}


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


def predict_startup(loading: Loading) -> list[Finding]:
    """Return what is wrong with the files that a server loads."""
    files = loading.archive.files
    findings = list(_check_folders(files))
    if compressed_logs := list(_check_compressed_logs(loading)):
        return findings + compressed_logs  # without their transactions, the rest would only look damaged

    for file, damage in loading.damaged_snapshots.items():
        findings.append(
            Finding("damaged-snapshot", Effect.HARMLESS, f"the server skips {file.name}: {damage}", file.name)
        )
    if loading.snapshot is None:
        findings += _check_start_without_snapshot(loading.archive, loading.releases)

    replay = _Replay(loading)
    findings += replay.check_logs()
    findings += replay.check_renamed_files()
    findings += replay.check_sizes()
    findings += replay.check_acls()
    findings += replay.check_result()
    if not files.is_lone_snapshot:
        findings += _check_ignored_logs(files, loading.last_zxid)
        findings += _check_epochs(files.folder, loading.last_zxid, loading.releases)
    return findings


def _check_folders(files: ServerFiles) -> Iterator[Finding]:
    if files.folder.resolve().name != "version-2" and (files.folder / "myid").exists():
        remedy = "move these files into version-2"
        description = f"before you start a server, {remedy}: it doesn't read them beside myid"
        yield Finding("beside-myid", Effect.HARMLESS, description, remedy=remedy)

    log_folder = files.possible_log_folder or files.log_folder
    if log_folder == files.folder:
        return

    if any(log_folder.glob("snapshot.*")):
        yield Finding(
            kind="snapshots-among-logs",
            effect=Effect.REFUSES,
            description="there are snapshots in its dataLogDir",
            server_logs="Log directory has snapshot files",
        )

    misplaced_names = [path.name for path in files.folder.glob("log.*")]
    if not misplaced_names:
        return
    condition = f"if its dataLogDir is {show_path(log_folder.parent)}" if files.possible_log_folder else ""
    remedy = "move the log.* files from version-2 in its dataDir to version-2 in its dataLogDir, if zoo.cfg has one"
    would_overwrite = any((log_folder / name).exists() for name in misplaced_names)
    yield Finding(
        kind="logs-among-snapshots",
        effect=Effect.REFUSES,
        description="there are logs among its snapshots, which a server with a separate dataLogDir refuses",
        condition=condition,
        server_logs="Snapshot directory has log files",
        remedy="" if would_overwrite else f"{remedy}, and check again",
    )


# Snapshots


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
        remedy = (
            "set snapshot.trust.empty=true in zoo.cfg until it has written a snapshot, "
            "and do the same on each server that gets its files"
        )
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
    if magic := COMPRESSION_MAGICS.get(file.compression):
        return content[: len(magic)] == magic
    return content[-len(END_MARK) :] == END_MARK


# Logs


class _Replay:
    """Judges the transactions that a server applies to its snapshot, or to the empty tree."""

    def __init__(self, loading: Loading) -> None:
        self._loading = loading
        self._archive = loading.archive
        self._file = loading.file
        self._snapshot = loading.snapshot
        self._releases = loading.releases
        self._first_zxid = loading.first_zxid
        self._logs = loading.logs

    def check_logs(self) -> Iterator[Finding]:
        for log in self._loading.older_logs:
            if log.damages and log.damages[0].kind not in (DamageKind.TORN_END, DamageKind.NO_RESERVE):
                description = f"{log.file.name} is damaged, but the server no longer reads it"
                yield Finding("damaged-old-log", Effect.HARMLESS, description, file=log.file.name)

        for log in self._logs:
            if log.damages:
                finding = self._judge_damage(log, log.damages[0])
                yield replace(finding, remedy=_advise_moving(log)) if self._is_needless_copy(log) else finding

    def _is_copy(self, log: ScannedLog) -> bool:
        """Return whether another log with the same zxid in its name comes first."""
        return log is not next(other for other in self._logs if other.file.zxid == log.file.zxid)

    def _is_needless_copy(self, log: ScannedLog) -> bool:
        return self._is_copy(log) and not log.positions

    def check_renamed_files(self) -> Iterator[Finding]:
        for log in self._logs:
            name = log.file.name
            if self._is_copy(log):
                description = f"the server may replay {name} after or instead of the log with the same zxid"
                remedy = _advise_moving(log) if self._is_needless_copy(log) else ""
                yield Finding("duplicate-log", Effect.LOSES, description, name, remedy=remedy)
            elif log.file.has_extension:
                yield Finding("renamed-log", Effect.HARMLESS, f"the server reads {name} despite its extension", name)

        for log in self._archive.logs:
            goes_further = bool(log.positions) and self._archive.zxids[log.positions[-1]] > self._loading.last_zxid
            if goes_further and not self._loading.reads_name(log.file):
                description = f"servers before ZooKeeper 3.6 ignore {log.file.name} because of its extension"
                yield Finding("renamed-log", Effect.LOSES, description, log.file.name)

    def _judge_damage(self, log: ScannedLog, damage: Damage) -> Finding:
        name = log.file.name
        match damage.kind:
            case DamageKind.NO_HEADER | DamageKind.WRONG_HEADER:
                return self._judge_header(log, damage)
            case DamageKind.WRONG_CHECKSUM:
                description = f"{name} has a checksum mismatch at byte {damage.start:,}"
                return Finding("wrong-checksum", Effect.REFUSES, description, name, server_logs="CRC check failed")
            case DamageKind.WRONG_LENGTH:
                description = f"{name} has an invalid length at byte {damage.start:,}"
                return Finding("wrong-length", Effect.REFUSES, description, name, server_logs="Unreasonable length")
            case DamageKind.HOLE:
                return self._judge_hole(log, damage)
            case DamageKind.TORN_END:
                description = f"{name} ends with an incomplete transaction, as after a crash, which the server ignores"
                return Finding("torn-end", Effect.HARMLESS, description, name)
            case DamageKind.CUT_OFF | DamageKind.NO_RESERVE:
                return self._judge_early_end(log, damage)

    def _judge_early_end(self, log: ScannedLog, damage: Damage) -> Finding:
        """If another log follows, a gap shows what is missing. After the last one, nothing does."""
        name = log.file.name
        is_last = not any(later.positions for later in self._logs[self._logs.index(log) + 1 :])
        may_be_shortened_by_server = damage.kind is DamageKind.NO_RESERVE and self._has_joined_later_epoch()
        if not is_last or may_be_shortened_by_server or self._is_needless_copy(log):
            return Finding("short-log", Effect.HARMLESS, f"{name} ends without the usual preallocated space", name)

        description = f"{name} is truncated at byte {log.file.size:,}, as in an interrupted copy"
        return Finding("cut-off-log", Effect.LOSES, description, name)

    def _has_joined_later_epoch(self) -> bool:
        try:
            epoch = read_epoch(self._archive.files.folder, "currentEpoch")
        except DamagedFile:
            return False
        return epoch is not None and epoch > epoch_of(max(self._loading.last_zxid, self._logs[-1].file.zxid))

    def _judge_header(self, log: ScannedLog, damage: Damage) -> Finding:
        name = log.file.name
        is_last = log is self._logs[-1]
        remedy = _advise_moving(log) if is_last and log.used_bytes <= LOG_HEADER_BYTES else ""

        if damage.kind is DamageKind.WRONG_HEADER:
            has_only_zeros = log.used_bytes == 0
            return Finding(
                kind="wrong-log-header",
                effect=Effect.REFUSES,
                description=f"{name} has only zeros" if has_only_zeros else f"{name} has no log header",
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

        maxbuffer = self._archive.jute_maxbuffer
        limit = maxbuffer + (EXTRA_FIELD_BYTES_IN_3_4 if self._releases.are_all_before((3, 5, 0)) else maxbuffer)
        setting = "the default jute.maxbuffer" if maxbuffer == DEFAULT_JUTE_MAXBUFFER else f"jute.maxbuffer={maxbuffer}"
        name = max(sizes, key=lambda name: sizes[name], default="")
        if name and sizes[name] > limit:
            yield Finding(
                kind="oversized",
                effect=Effect.REFUSES,
                description=f"{name} has a record of {format_size(sizes[name])}",
                file=name,
                condition=f"with {setting}",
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
            condition = "with the fix for CVE-2024-23944 (since ZooKeeper 3.8.4 and 3.9.2)"
        else:
            condition = "with the fix for CVE-2024-23944 (since ZooKeeper 3.8.4 and 3.9.2), before 3.9.4"
        yield Finding(
            kind="missing-acl",
            effect=Effect.REFUSES,
            description=f"{self._file.name} lacks an ACL that was first used while it was written (ZOOKEEPER-4846)",
            file=self._file.name,
            condition=condition,
            server_logs="Failed to fetch acls",
        )

    def _fails_on_missing_acl(self, repairs_znodes: bool) -> bool:
        transactions = self._loading.read_transactions()
        return self._snapshot is not None and fails_on_missing_acl(self._snapshot, transactions, repairs_znodes)

    def check_result(self) -> Iterator[Finding]:
        """Check whether the tree that the server ends up with is the last moment that its files know of."""
        moment = self._loading.moment
        if self._loading.gaps:
            yield from self._judge_gaps()
        elif moment is not None and moment.doubt is not None:
            yield Finding(moment.doubt.kind.value, Effect.LOSES, moment.doubt.reason)
        elif moment is not None:
            yield from self._check_for_later_transactions(moment.zxid)

    def _judge_gaps(self) -> Iterator[Finding]:
        gaps = self._loading.gaps
        description = gaps[0].describe()
        yield Finding("gap", Effect.LOSES, description)

        # Newer releases compare each transaction with the one before, but not with the snapshot or across epochs.
        is_noticed = any(gap.zxid != self._first_zxid and epoch_of(gap.zxid) == epoch_of(gap.next_zxid) for gap in gaps)
        if is_noticed and not self._releases.are_all_before((3, 9, 4)):
            yield Finding(
                kind="gap",
                effect=Effect.REFUSES,
                description=description,
                condition="" if self._releases.are_all_since((3, 9, 4)) else "since ZooKeeper 3.9.4",
                server_logs="Committed proposal cached out of order",
            )

    def _check_for_later_transactions(self, last_zxid: int) -> Iterator[Finding]:
        newest_zxid = self._archive.newest_zxid
        has_later_records = bisect.bisect_right(self._archive.zxids, last_zxid) < len(self._archive.zxids)
        if newest_zxid > last_zxid and not has_later_records:
            description = f"its logs end with {last_zxid:#x}, but a file's name shows that it had {newest_zxid:#x}"
            yield Finding("missing-end", Effect.LOSES, description)
        elif not self._archive.logs and self._first_zxid == 0:
            yield Finding("no-logs", Effect.LOSES, "it has no logs, and only the empty tree of a new server")
        elif not self._archive.logs and not self._is_unused_restore():
            description = f"it has no logs, so it's missing anything after {self._first_zxid:#x}"
            yield Finding("no-logs", Effect.LOSES, description)

    def _is_unused_restore(self) -> bool:
        """Return whether zkdash has written the snapshot, and no server has started from it."""
        if self._snapshot is None or self._snapshot.recorded_digest is None:
            return False
        skipped_epochs = epoch_of(self._first_zxid) - epoch_of(self._snapshot.recorded_digest.zxid)
        return skipped_epochs >= RESTORE_EPOCH_MARGIN and not (self._archive.files.folder / "currentEpoch").exists()


def _check_compressed_logs(loading: Loading) -> Iterator[Finding]:
    """Find logs that the server needs, and that somebody has compressed, as on a full disk."""
    logs = loading.archive.logs
    first_needed_zxid = max((log.file.zxid for log in logs if log.file.zxid <= loading.first_zxid), default=0)
    readable_zxids = {log.file.zxid for log in logs if log.positions}
    for file in loading.archive.files.logs:
        program = DECOMPRESSORS.get(file.path.suffix)
        if program and file.zxid >= first_needed_zxid and file.zxid not in readable_zxids:
            effect = Effect.REFUSES if loading.reads_name(file) else Effect.LOSES
            remedy = f"unpack {file.name} with {program}"
            yield Finding("compressed-log", effect, f"{file.name} is compressed", file.name, remedy=remedy)


def _check_ignored_logs(files: ServerFiles, last_zxid: int) -> Iterator[Finding]:
    """Find later transactions under a name such as old-log.1f4."""
    for path in sorted(files.log_folder.iterdir()):
        if is_log_name(path.name):
            continue  # also one that a running server has begun since the files were listed
        zxid = _read_first_zxid(path)
        if zxid is None or zxid <= last_zxid or any(log.zxid == zxid for log in files.logs):
            continue
        name = escape_invisible(path.name)
        description = f"{name} has later transactions, but the server ignores a log with this name"
        remedy = f"rename {name} to log.{zxid:x}"
        yield Finding("ignored-log", Effect.LOSES, description, name, remedy=remedy)


def _read_first_zxid(path: Path) -> int | None:
    """Return None unless the file is a readable log that begins with an intact transaction."""
    try:
        with open_file(path) as opened:
            content = map_file(opened)
    except FileError:
        return None
    if content[: len(LOG_MAGIC)] != LOG_MAGIC:
        return None
    first = next(scan_log(content), None)
    return None if first is None or isinstance(first, Damage) else first.zxid


def _advise_moving(log: ScannedLog) -> str:
    return f"move {log.file.name} out of the directory"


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
        description=f"currentEpoch is {current_epoch}, but its data is from epoch {data_epoch}",
        file="currentEpoch",
        condition="unless it reads currentEpoch.tmp (since 3.5.10, 3.6.4 and 3.7.1)" if was_being_written else "",
        server_logs="is older than the last zxid",
        remedy=f"write {data_epoch} into currentEpoch",
    )
