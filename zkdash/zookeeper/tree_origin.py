"""Find out since when an ensemble's tree has existed, from the stats of its top-level znodes.

Counts of znodes and transactions can't tell lost data from a deletion, because one `multi` deletes thousands of znodes.
The tree can: each znode is below a top-level one, which either still exists, or has left its mark in the root's
`cversion` when it was deleted. That also holds for ephemeral znodes and containers.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from kazoo.exceptions import KazooException, NoAuthError
from kazoo.protocol.states import ZnodeStat

from zkdash.zookeeper.protocol import get_epoch

if TYPE_CHECKING:
    from zkdash.zookeeper.container import ClusterContainer

READ_TIMEOUT_S = 5.0
MAX_TOP_LEVEL_ZNODES = 100
BUILT_IN_PARENTS = ("/zookeeper", "/zookeeper/quota")
"""The znodes besides the root that no transaction has created, and below which clients can create others."""


@dataclass(frozen=True, slots=True)
class TreeOrigin:
    """The server that has answered is in `current_epoch`. Its tree was empty until `first_epoch`; None if unknown."""

    current_epoch: int
    first_epoch: int | None


async def read_tree_origin(container: ClusterContainer) -> TreeOrigin | None:
    """Return the origin of the whole tree, whatever the cluster's path; None if there is no answer. Raises nothing."""
    if not container.is_connected():
        return None

    client = container.ZooKeeper.Client
    try:
        async with asyncio.timeout(READ_TIMEOUT_S):
            first_epoch = await _read_first_epoch(container)
    except NoAuthError:
        first_epoch = None
    except TimeoutError, KazooException, OSError:
        return None
    return TreeOrigin(get_epoch(client.last_zxid), first_epoch)


async def _read_first_epoch(container: ClusterContainer) -> int | None:
    client = container.ZooKeeper.Client
    root = await client.exists_async("/")
    if root is None or _has_root_lost_children(root) or root.numChildren > MAX_TOP_LEVEL_ZNODES:
        return None

    names, root = await client.get_children_async("/", include_data=True)
    built_in = [await client.exists_async(path) for path in BUILT_IN_PARENTS]
    top_level = [await client.exists_async(f"/{name}") for name in names if name != "zookeeper"]
    return _find_first_epoch(root, built_in, top_level, current_epoch=get_epoch(client.last_zxid))


def _find_first_epoch(
    root: ZnodeStat, built_in: Sequence[ZnodeStat | None], top_level: Sequence[ZnodeStat | None], *, current_epoch: int
) -> int | None:
    are_built_in_untouched = all(stat is not None and stat.pzxid == 0 for stat in built_in)
    epochs = [get_epoch(stat.czxid) for stat in top_level if stat is not None]
    was_one_just_deleted = len(epochs) < len(top_level)
    if _has_root_lost_children(root) or was_one_just_deleted or not are_built_in_untouched:
        return None
    return min(epochs, default=current_epoch)


def _has_root_lost_children(root: ZnodeStat) -> bool:
    # Servers report twice the number of children ever created, minus the current number (DataNode.copyStat).
    created_count = (root.cversion + root.numChildren) // 2
    return bool(created_count != root.numChildren - 1)  # nobody has created /zookeeper
