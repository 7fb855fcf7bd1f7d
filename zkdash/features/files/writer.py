"""Write a moment as one snapshot that needs no log, and say how a new ensemble starts from it."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator
from itertools import product
from pathlib import Path
from typing import BinaryIO
from zlib import adler32

from zkdash.common.invisible import escape_invisible
from zkdash.common.progress import Progress, TerminalProgress, no_progress
from zkdash.common.words import count, listed
from zkdash.config.text_files import detect_encoding
from zkdash.config.zoo_cfg import find_members
from zkdash.features.files.archive import Archive, Moment
from zkdash.features.files.check import CheckResult, Outcome, check_loading
from zkdash.features.files.contents import Contents, count_contents
from zkdash.features.files.deletions import describe_recent_deletion, find_half_deleted_subtree
from zkdash.features.files.errors import FileError
from zkdash.features.files.folders import ServerFiles, StoredFile, open_file, show_path
from zkdash.features.files.loading import Loading
from zkdash.features.files.lookup import find_moment_to_restore, warn_of_later_tree
from zkdash.features.files.output import check_output_folder, create_private_file
from zkdash.features.files.snapshots import (
    DIGEST,
    DIGEST_VERSION,
    END_MARK,
    HEADER,
    OPEN_ACL_NUMBER,
    STORED_STAT,
    read_snapshot,
)
from zkdash.features.files.startup import read_epoch
from zkdash.features.files.tree import CONFIG_PATH, Tree
from zkdash.features.files.znodes import (
    INT,
    LONG,
    RESTORE_EPOCH_MARGIN,
    Acl,
    AclEntry,
    Znode,
    child_path,
    encode_acl,
    encode_buffer,
    epoch_of,
    parent_path,
    to_stored_path,
)

CLOSED_ACL: Acl = (AclEntry(0, "world", "anyone"),)
MAX_EPOCH = 0x7FFFFFFF
MAX_ZOO_CFG_BYTES = 1 << 20
COPIED_BYTES_PER_STEP = 8 << 20
_MEMBER = re.compile(r"(?P<address>[^;\s]+:\d+(?::participant|:observer)?)(?P<client_address>;(?:\S+:)?\d+)?;?")


def write_moment(files: ServerFiles, when: str | None, folder: Path, zoo_cfg: Path | None) -> str:
    """Write the snapshot of a moment into a folder, and return what to tell people. Raises FileError."""
    check_output_folder(folder, files)
    members = b"" if zoo_cfg is None else read_members(zoo_cfg)

    with TerminalProgress() as progress:
        archive = Archive(files, progress)
        loading = Loading(archive)
        moment = find_moment_to_restore(loading, when)
        before = check_loading(loading)
        after = count_contents(moment)
        if after.is_unused and when is None and before.outcome is not Outcome.COMPLETE:
            raise FileError("these files only contain an empty tree. Run zkdash files check to see what is missing")
        warnings = _list_warnings(archive, moment, before, after)
        if when is None:
            warnings += warn_of_later_tree(loading, moment)

        moment.tree.end_all_sessions()
        warnings += _close_unknown_acls(moment.tree)
        zxid = _choose_zxid(archive)
        path = folder / f"snapshot.{zxid:x}"
        with create_private_file(path) as file:
            write_snapshot(moment.tree, file, members, progress)
            file.flush()
            _verify(StoredFile(zxid, Path(file.name), file.tell()), moment.tree, progress)

    znodes = count(after.persistent_count, "znode")
    lines = [
        f"Wrote {show_path(path)}: {znodes} as of {moment.describe()}.",
        *moment.describe_certainty(),
        "",
        f"If this server is started as is:       {before.describe_start()}",
        f"After the steps below, on all servers: {after.describe_restored()}",
        *(f"Warning: {warning}" for warning in warnings),
        "",
        *_list_steps(path, epoch_of(zxid), has_members=bool(members)),
    ]
    return "\n".join(lines)


def _list_warnings(archive: Archive, moment: Moment, before: CheckResult, after: Contents) -> list[str]:
    warnings = before.warn_of_losses()
    if before.loaded is not None:
        fewer = before.loaded.persistent_count - after.persistent_count
        if fewer > 0:
            warnings.append(f"A server would load {count(fewer, 'more persistent znode')} from the files as they are.")

    subtree = find_half_deleted_subtree(archive, moment)
    if subtree is not None and (deletion := describe_recent_deletion(archive, moment, subtree)):
        warnings.append(deletion)

    for finding in before.findings:
        if finding.kind == "oversized":
            warnings.append(f"{finding.description}, so {finding.remedy}.")
    return warnings


def _close_unknown_acls(tree: Tree) -> list[str]:
    """Lock the znodes whose ACL was only in a lost log, and return a warning. An empty ACL would allow everything."""
    if tree.snapshot.acl_use_counts.keys() <= tree.snapshot.acls.keys():
        return []

    closed = []
    for path in tree.walk():
        znode = tree.get(path)
        if znode is not None and not znode.acl:
            tree.changed[path] = znode._replace(acl=CLOSED_ACL)
            closed.append(escape_invisible(path))
    if not closed:
        return []
    return [f"The files lack the ACL of {listed(closed, most=10)}. No client has access until a superuser sets one."]


def read_members(zoo_cfg: Path) -> bytes:
    """Return the servers in a zoo.cfg, as /zookeeper/config announces them. Raises FileError."""
    with open_file(zoo_cfg) as opened:
        content = opened.read(MAX_ZOO_CFG_BYTES)
    text = content.decode(detect_encoding(content), errors="replace")

    lines = []
    for name, value in find_members(text).items():
        member = _MEMBER.fullmatch(value)
        if member is None:
            raise FileError(f"{show_path(zoo_cfg)}: write {name} as HOST:2888:3888 or HOST:2888:3888;2181")
        address, client_address = member.groups(default="")
        if not address.endswith((":participant", ":observer")):
            address += ":participant"
        lines.append(f"{name}={address}{client_address}")
    if not lines:
        raise FileError(
            f"{show_path(zoo_cfg)} has no server.N lines. With a dynamicConfigFile, specify that file. "
            "For a standalone server, omit --zoo-cfg"
        )
    return "\n".join([*lines, "version=0"]).encode()


def _choose_zxid(archive: Archive) -> int:
    """Return the beginning of an epoch that is later than any that a client has seen."""
    epochs = [epoch_of(file.zxid) for file in (*archive.files.snapshots, *archive.files.logs)]
    epochs.append(epoch_of(archive.newest_zxid))
    live_folder = archive.files.folder.resolve().parent / "version-2"  # beside a copy, it may have been restored before
    for folder, name in product((archive.files.folder, live_folder), ("currentEpoch", "acceptedEpoch")):
        with contextlib.suppress(FileError, OSError):
            epochs.append(read_epoch(folder, name) or 0)

    epoch = max(epochs) + RESTORE_EPOCH_MARGIN
    if epoch > MAX_EPOCH:
        raise FileError(f"the files have epoch {max(epochs)}, which is too close to the maximum")
    return epoch << 32


def _verify(file: StoredFile, tree: Tree, progress: Progress) -> None:
    written = read_snapshot(file, progress)
    if written.digest.utf8_sum != tree.digest.utf8_sum or written.znode_count != tree.count_descendants("/") + 1:
        raise FileError("the written snapshot differs from the requested state, so zkdash has removed it")


def _list_steps(path: Path, epoch: int, has_members: bool) -> list[str]:
    lines = []
    if not has_members:
        lines.append(
            "The snapshot's /zookeeper/config lists no servers. If your clients read that znode, use --zoo-cfg."
        )
    return [
        *lines,
        "The snapshot contains all data, regardless of ACLs, so only you can read it.",
        "",
        "To start an ensemble from it:",
        "1. Stop all servers. The restore undoes whatever they have accepted since that last transaction.",
        "2. On each, move version-2 out of dataDir and dataLogDir, and keep it. No old logs may remain. Leave myid.",
        f"3. On every server, put {path.name} into a new dataDir/version-2, under exactly this name.",
        "   Both must belong to the server's user. Servers without the file could form a quorum without the data.",
        "4. Start the servers, with the same ZooKeeper version as before, or a later one.",
        "",
        'All sessions expire, along with their ephemeral znodes and locks. Running clients get "session expired".',
        "Restart the applications that don't reconnect automatically.",
        f"If a currentEpoch in step 2 is {epoch} or more, as after an earlier restore, restart all applications:",
        "servers refuse clients that have seen a later zxid.",
    ]


def write_snapshot(tree: Tree, file: BinaryIO, members: bytes, progress: Progress = no_progress) -> None:
    """Write a tree in ZooKeeper's format. `members` replaces the old servers in /zookeeper/config."""
    changed = {path: znode for path, znode in tree.changed.items() if znode is not None}
    if config := tree.get(CONFIG_PATH):
        changed[CONFIG_PATH] = config._replace(data=members)
    acls = _extend_acl_table(tree.snapshot.acls, changed)

    output = _ChecksummedFile(file)
    output.write(HEADER + _encode_sessions(tree.sessions) + _encode_acls(acls))
    for piece in _encode_znodes(tree, changed, acls):
        output.write(piece)
        progress("Writing the snapshot", min(output.written_bytes / len(tree.snapshot.content), 1))
    output.write(END_MARK)
    output.seal()

    if tree.is_confirmed:
        output.write(DIGEST.pack(tree.zxid, DIGEST_VERSION, tree.recorded_digest))
        output.seal()


class _ChecksummedFile:
    def __init__(self, file: BinaryIO) -> None:
        self._file = file
        self._checksum = adler32(b"")
        self.written_bytes = 0

    def write(self, piece: bytes) -> None:
        self._checksum = adler32(piece, self._checksum)
        self.written_bytes += self._file.write(piece)

    def seal(self) -> None:
        self.write(LONG.pack(self._checksum) + END_MARK)


def _extend_acl_table(stored_acls: dict[int, Acl], changed: dict[str, Znode]) -> dict[int, Acl]:
    """Add the ACLs that transactions have brought. The stored ones keep their numbers, which copied znodes contain."""
    new_acls = {znode.acl for znode in changed.values()} - set(stored_acls.values())
    first_free_number = max(0, *stored_acls) + 1
    return stored_acls | dict(enumerate(sorted(new_acls), first_free_number))


def _encode_sessions(timeouts: dict[int, int]) -> bytes:
    entries = [session.to_bytes(8) + INT.pack(timeout_ms) for session, timeout_ms in timeouts.items()]
    return INT.pack(len(entries)) + b"".join(entries)


def _encode_acls(acls: dict[int, Acl]) -> bytes:
    entries = [LONG.pack(number) + encode_acl(acl) for number, acl in acls.items() if number != OPEN_ACL_NUMBER]
    return INT.pack(len(entries)) + b"".join(entries)


def _encode_znodes(tree: Tree, changed: dict[str, Znode], acls: dict[int, Acl]) -> Iterator[bytes]:
    """Yield the znodes depth first. Subtrees in which nothing has changed are copied from the old snapshot."""
    acl_numbers = {acl: number for number, acl in acls.items()}
    touched_paths = _add_ancestors({*tree.changed, *changed})

    stack = ["/"]
    while stack:
        path = stack.pop()
        row = None if path in touched_paths else tree.snapshot.find_row(path)
        if row is not None:
            offsets = tree.snapshot.locate_subtree(row)
            for start in offsets[::COPIED_BYTES_PER_STEP]:
                yield tree.snapshot.content[start : min(start + COPIED_BYTES_PER_STEP, offsets.stop)]
        elif znode := changed.get(path) or tree.get(path):
            data, acl, *stat = znode
            yield encode_buffer(to_stored_path(path)) + encode_buffer(data) + STORED_STAT.pack(acl_numbers[acl], *stat)
            stack.extend(child_path(path, name) for name in tree.children(path))


def _add_ancestors(paths: set[str]) -> set[str]:
    with_ancestors: set[str] = set()
    for path in paths:
        while path not in with_ancestors:
            with_ancestors.add(path)
            path = parent_path(path)
    return with_ancestors
