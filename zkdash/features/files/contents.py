"""The figures of a tree, which a worker can return in its place."""

from __future__ import annotations

from dataclasses import dataclass

from zkdash.common.moments import MomentKey
from zkdash.common.words import count
from zkdash.features.files.archive import Moment
from zkdash.features.files.times import format_transaction
from zkdash.features.files.tree import AppliedTransactions


@dataclass(frozen=True, slots=True, kw_only=True)
class Contents:
    """What a moment contains. Fields that Moment has, too, mean the same."""

    key: MomentKey
    zxid: int
    last_seen_zxid: int
    time: int | None
    is_exact: bool
    is_confirmed: bool
    may_be_uncommitted: bool
    znode_count: int
    ephemeral_count: int
    is_empty: bool
    """Whether it has no persistent znodes besides ZooKeeper's own."""
    is_unused: bool
    """Whether no client has ever created a znode or written data in it."""
    digest: int
    applied: AppliedTransactions

    @property
    def persistent_count(self) -> int:
        return self.znode_count - self.ephemeral_count

    def describe(self) -> str:
        return self._describe_with(count(self.znode_count, "znode"))

    def describe_restored(self) -> str:
        """Describe the tree without its ephemeral znodes, which a restore removes."""
        znodes = count(self.persistent_count, "znode")
        if self.ephemeral_count:
            znodes += f" ({self.ephemeral_count:,} ephemeral removed)"
        return self._describe_with(znodes)

    def _describe_with(self, znodes: str) -> str:
        if self.is_empty and not self.ephemeral_count:
            znodes += " (only ZooKeeper's own)"
        text = f"{znodes}, last transaction {format_transaction(self.zxid, self.time)}"
        return text if self.is_exact else f"{text} (not an exact state)"

    def is_known_to_include(self, other: Contents) -> bool:
        """Return whether the figures alone prove that this tree has all changes of another one."""
        if other.is_unused or other.digest == self.digest:
            return True
        if not (self.is_exact and other.is_exact) or other.time is None:
            return False
        return self.applied.contains(other.zxid, other.time)


def count_contents(moment: Moment) -> Contents:
    tree = moment.tree
    root = tree.get("/")
    is_empty = not tree.read_persistent_children("/")
    return Contents(
        key=moment.key,
        zxid=moment.zxid,
        last_seen_zxid=moment.last_seen_zxid,
        time=moment.time,
        is_exact=moment.doubt is None,
        is_confirmed=moment.is_confirmed,
        may_be_uncommitted=moment.may_be_uncommitted,
        znode_count=tree.count_descendants("/") + 1,
        ephemeral_count=len(tree.list_ephemerals()),
        is_empty=is_empty,
        is_unused=is_empty and root is not None and not root.children_created and not root.data,
        digest=tree.digest.utf8_sum,
        applied=tree.applied,
    )
