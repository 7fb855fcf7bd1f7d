"""Recognise a server whose log ends with proposals that the next leader went on without.

A new leader has every transaction that a quorum has logged, so no client saw the others succeed. Their
server loses each election to the later epoch, and drops them when it follows.

Sources: ZooKeeper's FastLeaderElection.totalOrderPredicate and LearnerHandler.syncFollower.
"""

from __future__ import annotations

import bisect

from zkdash.common.moments import MomentKey
from zkdash.common.progress import TerminalProgress
from zkdash.features.files.archive import Archive
from zkdash.features.files.folders import ServerFiles
from zkdash.features.files.histories import find_lost_paths
from zkdash.features.files.lookup import open_moment
from zkdash.features.files.transactions import TransactionKind


def keeps_all_commits(files: ServerFiles, key: MomentKey, kept_files: ServerFiles, kept_key: MomentKey) -> bool:
    """Return whether the second tree has all that the first one's files show to be committed. Raises FileError.

    Servers that went on from an old backup have a later epoch, too, but fail this.
    """
    with TerminalProgress() as progress:
        archive = Archive(files, progress)
        committed_zxid = max(_find_last_commit(archive), open_moment(archive, key).tree.snapshot.last_seen_zxid)
        committed_time = archive.find_time(committed_zxid)

        kept_archive = Archive(kept_files, progress)
        kept = open_moment(kept_archive, kept_key)
        if committed_time is not None and _would_have_logged(kept_archive, committed_zxid):
            if kept_archive.find_time(committed_zxid) != committed_time:
                return False
            if kept.doubt is None and _is_built_on_log(kept_archive, committed_zxid):
                return True
        return not any(find_lost_paths(archive.moment_at(committed_zxid), kept, progress))


def _find_last_commit(archive: Archive) -> int:
    """Return the last logged transaction that is known to have taken effect; 0 if there is none."""
    used_sessions = set()
    for transaction in archive.read_backwards(before=None):
        if not archive.may_be_uncommitted(transaction.zxid):
            return transaction.zxid
        if transaction.kind is TransactionKind.OPEN_SESSION and transaction.session in used_sessions:
            return transaction.zxid  # a client only sends requests once its session is committed
        if transaction.kind is not TransactionKind.CLOSE_SESSION:
            used_sessions.add(transaction.session)
    return 0


def _would_have_logged(archive: Archive, zxid: int) -> bool:
    """Return False if a transaction may have been purged, or may have reached the server within a snapshot."""
    if not archive.zxids or archive.zxids[0] > zxid:
        return False
    position = bisect.bisect_left(archive.zxids, zxid)
    later_snapshots = [file.zxid for file in archive.files.snapshots if file.zxid >= zxid]
    if not later_snapshots:
        return True
    return position < len(archive.zxids) and archive.zxids[position] <= later_snapshots[0]


def _is_built_on_log(archive: Archive, zxid: int) -> bool:
    """Return whether no leader has replaced the server's tree since a transaction."""
    return all(archive.find_position(file.zxid) is not None for file in archive.files.snapshots if file.zxid > zxid)
