"""Withhold the values that an observer receives although their ACL denies zkdash.

Only a server knows whom an ACL admits, by address, certificate or SASL. So it's asked once for each ACL that isn't
open, and once for each znode whose ACL zkdash hasn't seen. Where that leaves a doubt, the value is withheld.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Hashable, Iterable, Sequence

from cachetools import LRUCache

from zkdash.features.recorder.subtree import MAX_ZNODES
from zkdash.zookeeper.observer import OPEN_TO_ALL, Transaction, WriteKind, ZnodeWrite

type Ask = Callable[[Collection[str]], Awaitable[dict[str, bool]]]
"""Returns whether zkdash may read each znode. It leaves out those that have been deleted or got another ACL since."""

_MAX_ASKED_FOR_ACL = 3
"""For how many znodes with the same ACL a server is asked, because some may be gone by then."""


class ReadableZnodes:
    """Knows which znodes zkdash may read. It must see every transaction in order, so replace it after a gap."""

    def __init__(self) -> None:
        self._acl_by_path: LRUCache[str, Hashable] = LRUCache(MAX_ZNODES)
        """The ACL as it was sent, or a placeholder for one that zkdash hasn't seen."""
        self._is_readable_by_acl: LRUCache[Hashable, bool] = LRUCache(MAX_ZNODES)

    @property
    def is_empty(self) -> bool:
        return not self._acl_by_path

    def note_readable(self, znode_paths: Iterable[str]) -> None:
        self._acl_by_path.update(dict.fromkeys(znode_paths, OPEN_TO_ALL))

    async def withhold_denied(self, transactions: Sequence[Transaction], ask: Ask) -> list[Transaction]:
        """Return the transactions, in which each value that zkdash may not read `is_withheld`."""
        writes = [write for transaction in transactions for write in transaction.writes or ()]
        acls = list(map(self._follow_acl, writes))
        if acl_by_asked_path := self._choose_znodes_to_ask_for(writes, acls):
            for path, is_readable in (await ask(acl_by_asked_path)).items():
                self._is_readable_by_acl[acl_by_asked_path[path]] = is_readable

        may_read = iter([acl == OPEN_TO_ALL or self._is_readable_by_acl.get(acl, False) for acl in acls])
        return [
            each._replace(
                writes=each.writes and tuple(one if next(may_read) else _withhold(one) for one in each.writes)
            )
            for each in transactions
        ]

    def _follow_acl(self, write: ZnodeWrite) -> Hashable:
        """Return the ACL that protects what was written."""
        if write.kind is WriteKind.DELETE:
            self._acl_by_path.pop(write.path, None)
            return OPEN_TO_ALL  # it has no value
        if write.readers is not None:
            self._acl_by_path[write.path] = write.readers
        return self._acl_by_path.setdefault(write.path, object())

    def _choose_znodes_to_ask_for(self, writes: Sequence[ZnodeWrite], acls: Sequence[Hashable]) -> dict[str, Hashable]:
        paths_by_acl: dict[Hashable, list[str]] = {}
        for path, acl in {write.path: acl for write, acl in zip(writes, acls, strict=True)}.items():  # the last of each
            if acl != OPEN_TO_ALL and acl not in self._is_readable_by_acl:
                paths_by_acl.setdefault(acl, []).append(path)
        return {path: acl for acl, paths in paths_by_acl.items() for path in paths[-_MAX_ASKED_FOR_ACL:]}


def _withhold(write: ZnodeWrite) -> ZnodeWrite:
    return write._replace(value=None, is_withheld=True)
