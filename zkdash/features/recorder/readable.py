"""Withhold the values that an observer receives although their ACL denies zkdash.

Only a server knows whom an ACL admits, by address, certificate or SASL. So it's asked once for each ACL that isn't
open, and once for each znode whose ACL zkdash hasn't seen. Where that leaves a doubt, the value is withheld.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Hashable, Iterable, Sequence
from itertools import chain
from typing import NamedTuple

from cachetools import LRUCache

from zkdash.features.recorder.subtree import MAX_ZNODES
from zkdash.zookeeper.observer import OPEN_TO_ALL, Transaction, WriteKind, ZnodeWrite

type Ask = Callable[[Collection[str]], Awaitable[dict[str, bool]]]
"""Returns whether zkdash may read each znode. It leaves out those that have been deleted or got another ACL since."""

_MAX_ASKED_FOR_ACL = 3
"""For how many znodes with the same ACL a server is asked, because some may be gone by then."""


class _ProtectedWrite(NamedTuple):
    write: ZnodeWrite
    acl: Hashable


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
        protected = [self._protect(transaction) for transaction in transactions]
        if acl_by_asked_path := self._choose_znodes_to_ask_for(chain.from_iterable(protected)):
            for path, is_readable in (await ask(acl_by_asked_path)).items():
                self._is_readable_by_acl[acl_by_asked_path[path]] = is_readable

        return [
            transaction._replace(writes=tuple(map(self._withhold_if_denied, writes))) if writes else transaction
            for transaction, writes in zip(transactions, protected, strict=True)
        ]

    def _protect(self, transaction: Transaction) -> list[_ProtectedWrite]:
        return [_ProtectedWrite(write, self._follow_acl(write)) for write in transaction.writes or ()]

    def _withhold_if_denied(self, protected: _ProtectedWrite) -> ZnodeWrite:
        if protected.acl == OPEN_TO_ALL or self._is_readable_by_acl.get(protected.acl):
            return protected.write
        return protected.write._replace(value=None, is_withheld=True)

    def _follow_acl(self, write: ZnodeWrite) -> Hashable:
        """Return the ACL that protects what was written."""
        if write.kind is WriteKind.DELETE:
            self._acl_by_path.pop(write.path, None)
            return OPEN_TO_ALL  # it has no value
        if write.readers is not None:
            self._acl_by_path[write.path] = write.readers
        return self._acl_by_path.setdefault(write.path, object())

    def _choose_znodes_to_ask_for(self, writes: Iterable[_ProtectedWrite]) -> dict[str, Hashable]:
        last_acl_by_path = {each.write.path: each.acl for each in writes}
        paths_by_acl: dict[Hashable, list[str]] = {}
        for path, acl in last_acl_by_path.items():
            if acl != OPEN_TO_ALL and acl not in self._is_readable_by_acl:
                paths_by_acl.setdefault(acl, []).append(path)
        return {path: acl for acl, paths in paths_by_acl.items() for path in paths[-_MAX_ASKED_FOR_ACL:]}
