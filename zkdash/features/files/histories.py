"""Find what one server's tree has and another's lacks.

A higher zxid doesn't prove that a tree has everything: servers that were emptied or restored count on from less data.
"""

from __future__ import annotations

from collections.abc import Iterator

from zkdash.common.progress import Progress
from zkdash.features.files.archive import Archive, DoubtKind, Moment
from zkdash.features.files.errors import MomentNotKnown
from zkdash.features.files.tree import Tree
from zkdash.features.files.znodes import Znode


def find_lost_paths(replaced: Moment, kept: Moment, progress: Progress) -> Iterator[str]:
    """Yield the persistent znodes whose creation, data or deletion is lost if `kept` takes the place of `replaced`."""
    znode_count = replaced.tree.count_descendants("/") + 1
    compared_count = 0
    stack = ["/"]
    while stack:
        progress("Comparing two trees", compared_count / znode_count)
        compared_count += 1
        parent = stack.pop()
        old_children = replaced.tree.read_persistent_children(parent)
        new_children = kept.tree.read_persistent_children(parent)

        missing = {}
        for path, old in old_children.items():
            if not _is_same_znode(old, new_children.get(path)):
                missing[path] = old
                continue
            stack.append(path)
            if _has_lost_write(old, new_children[path]):
                yield path

        if missing:
            for path in _find_never_deleted(replaced, kept, parent, missing):
                yield from replaced.tree.walk_persistent(path)

        for path, new in new_children.items():
            if path not in old_children and _has_ever_had(replaced.tree, path, new):
                yield path


def _is_same_znode(znode: Znode, other: Znode | None) -> bool:
    return other is not None and znode.czxid == other.czxid and znode.ctime == other.ctime


def _has_lost_write(old: Znode, new: Znode) -> bool:
    if old.aversion > new.aversion:
        return True
    is_overwritten = new.version > old.version and new.mzxid > old.mzxid
    return old.data != new.data and not is_overwritten


def _has_ever_had(tree: Tree, path: str, znode: Znode) -> bool:
    """Return whether a znode is in a tree's snapshot, or was created in it since."""
    row = tree.snapshot.find_row(path)
    if row is not None and _is_same_znode(znode, tree.snapshot.read_znode(row)):
        return True
    return tree.applied.contains(znode.czxid, znode.ctime)


def _find_never_deleted(replaced: Moment, kept: Moment, parent: str, missing: dict[str, Znode]) -> Iterator[str]:
    """Yield the children that `kept` lacks although nothing shows that it has deleted them."""
    are_counted = _has_counted_deletions(replaced, kept, parent, expected=len(missing))
    for path, znode in missing.items():
        was_deleted_before_snapshot = are_counted and znode.czxid <= kept.tree.snapshot.last_seen_zxid
        if not was_deleted_before_snapshot and not _has_ever_had(kept.tree, path, znode):
            yield path


def _has_counted_deletions(replaced: Moment, kept: Moment, parent: str, expected: int) -> bool:
    """Return whether a parent's counters show that so many of its children were deleted between two trees."""
    old = replaced.tree.get(parent)
    new = kept.tree.get(parent)
    if old is None or new is None or new.children_created < old.children_created:
        return False
    if kept.doubt is not None and kept.doubt.kind is DoubtKind.WRONG_DIGEST:
        return False  # its counters can't tell a lost child from a deleted one
    if parent == "/" and not _have_common_znode(replaced.tree, kept.tree):
        return False

    deletions = new.children_created - kept.tree.count_children(parent)
    if replaced.doubt is None:
        deletions -= old.children_created - replaced.tree.count_children(parent)
    elif parent == "/":
        deletions += 1  # /zookeeper is a child that was never created
    return deletions >= expected


def _have_common_znode(tree: Tree, other: Tree) -> bool:
    return any(_has_ever_had(other, path, znode) for path, znode in tree.read_persistent_children("/").items())


def find_overwritten_moment(archive: Archive, loaded: Moment) -> Moment | None:
    """Return a server's last moment before a leader sent it a snapshot with none of its znodes, if that happened."""
    received = [file for file in archive.files.snapshots if archive.find_position(file.zxid) is None]
    if not received or received[-1].zxid > loaded.tree.snapshot.zxid:
        return None
    last_own = next(archive.read_backwards(before=received[-1].zxid), None)
    if last_own is None:
        return None

    try:
        earlier = archive.moment_at(last_own.zxid)
    except MomentNotKnown:
        return None
    if not earlier.tree.read_persistent_children("/") or _have_common_znode(earlier.tree, loaded.tree):
        return None
    return earlier
