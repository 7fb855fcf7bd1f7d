"""What a person may read of a cluster: hidden znodes appear not to exist, and secrets are masked.

Pages only know the facts of a cluster, `ClusterFacts`. To read its znodes they need a `ClusterReader`, which can't
return anything that the person may not see.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncGenerator, Hashable, Iterable, Sequence
from dataclasses import replace
from functools import cached_property, partial
from typing import TYPE_CHECKING, Protocol, TypeVar

from kazoo.exceptions import NoAuthError, NoNodeError
from kazoo.protocol.states import ZnodeStat
from kazoo.security import ACL

from zkdash.znodes.masking import mask
from zkdash.znodes.masking.cache import VALUES, on_masking_thread
from zkdash.znodes.masking.rules import MaskingRules, rules_of
from zkdash.zookeeper import ClusterUnavailable, paths
from zkdash.zookeeper.addresses import server_name
from zkdash.zookeeper.bulk_reads import BulkReads, StatsOfPaths, read_stats
from zkdash.zookeeper.container import watch
from zkdash.zookeeper.crawl import Batch, CrawlStopped, crawl
from zkdash.zookeeper.facts import ClusterFacts
from zkdash.zookeeper.frontier import Frontier
from zkdash.zookeeper.members import find_members

if TYPE_CHECKING:
    from zkdash.config.masking import MaskingConfig
    from zkdash.zookeeper.admin import Members
    from zkdash.zookeeper.container import ClusterContainer
    from zkdash.zookeeper.states import ClusterStatus, Observation, WriteStatus
    from zkdash.zookeeper.watches import Subscription

UNSEEN = ZnodeStat(0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0)
"""The stat of a znode if only its name is visible. It reports one child, so that callers list the children."""
NOT_YOURS = "access denied"
IN_A_THREAD_BYTES = 16 * 1024
ON_THE_LOOP_BYTES = 512 * 1024
"""Checking this much data for possible secrets takes well below a millisecond."""
T = TypeVar("T")


class ZnodeFilter(Protocol):
    """A user's permissions in one cluster, such as `ZnodePermissions`. Equal for users with the same permissions."""

    def __hash__(self) -> int: ...

    def sees_clients(self) -> bool: ...

    def sees(self, path: str) -> bool: ...

    def sees_name(self, path: str) -> bool: ...

    def sees_whole(self, path: str) -> bool: ...

    def hides_a_child(self, path: str) -> bool: ...

    def unmasks(self, path: str) -> bool: ...

    def could_unmask(self, path: str) -> bool: ...


class ClusterReader:
    """Reads one cluster for a person. The methods that read raise the same as those of `ClusterContainer`.

    The parents of a visible znode are included with their names and visible children, but without data. Without
    `masking`, nothing is masked.
    """

    def __init__(self, cluster: ClusterFacts, permissions: ZnodeFilter, masking: MaskingConfig | None) -> None:
        self.name = cluster.name
        self.label = cluster.label
        self.config = cluster.config
        self._cluster: ClusterContainer = cluster  # type: ignore[assignment]  # callers only know its facts
        self._permissions = permissions
        self._masking = masking
        self.may_see = permissions.sees
        """Whether a znode's data is visible."""
        self.may_list = permissions.sees_name
        """Whether a znode appears in listings: it's visible itself or has a visible descendant."""
        self.may_see_clients = permissions.sees_clients
        """Whether clients and sessions of the cluster are visible."""
        self.hides_a_child = permissions.hides_a_child
        """Whether any children of a znode may be hidden, so that their number must not be revealed."""

    @property
    def status(self) -> ClusterStatus:
        return self._cluster.status

    @property
    def writes(self) -> WriteStatus:
        return self._cluster.writes

    @property
    def has_worked(self) -> bool:
        return self._cluster.has_worked

    @property
    def observation(self) -> Observation | None:
        return self._cluster.observation

    def is_connected(self) -> bool:
        return bool(self._cluster.is_connected())

    @property
    def connection_string(self) -> str:
        """The configured servers as clients expect them: "zk1:2181,zk2:2181"."""
        return ",".join(server_name(*server) for server in self.config.servers)

    @property
    def is_crawled(self) -> bool:
        """Whether a crawl of the cluster is running, so that the next one has to wait."""
        return bool(self._cluster.ZooKeeper.Client.crawls.turn.locked())

    # Permissions

    @cached_property
    def _sees_all(self) -> bool:
        return self._permissions.sees_whole("/")

    @cached_property
    def _masks(self) -> bool:
        is_on = self._masking is not None and self._masking.enabled
        return is_on and not (self._sees_all and self._permissions.unmasks("/"))

    @cached_property
    def _rules(self) -> MaskingRules | None:
        """The compiled rules; None if nothing is masked. Compiling takes long, so it's only done to read data."""
        return rules_of(self._masking) if self._masking is not None and self._masks else None

    @cached_property
    def _is_unlimited(self) -> bool:
        return self._sees_all and not self._masks

    @property
    def key(self) -> Hashable:
        """The key for caches of the cluster's data. People with different permissions get different keys."""
        return self.config if self._is_unlimited else (self.config, self._permissions, self._masking)

    def may_see_all(self, path: str = "/") -> bool:
        """Return whether a znode and its whole subtree are visible."""
        return self._sees_all or self._permissions.sees_whole(path)

    def may_unmask(self, path: str) -> bool:
        """Return whether a znode's secrets are masked, but can be shown on request."""
        return self._masks and self._permissions.could_unmask(path)

    def masks(self, path: str) -> bool:
        """Return whether secrets in a znode are masked."""
        return self._masks and not self._permissions.unmasks(path)

    # Reading one znode

    async def data(self, path: str) -> tuple[bytes | None, ZnodeStat]:
        """Return a znode's value with its secrets masked, and its stat; (None, UNSEEN) if only its name is visible."""
        await self._check(path)
        if not self.may_see(path):
            if await self._cluster.stat(path) is None:
                raise NoNodeError
            return None, UNSEEN
        stored, stat = await self._cluster.data(path)
        value = await self.mask(path, stored)
        return value, await self._counted(path, with_masked_size(stat, value))

    async def children(self, path: str) -> tuple[list[str], ZnodeStat]:
        """Return the names of a znode's visible children, unordered, and its stat."""
        await self._check(path)
        names, stat = await self._cluster.children(path)
        names = self._listed(path, names)
        return names, self._without_size(stat._replace(numChildren=len(names)))

    async def stat(self, path: str) -> ZnodeStat | None:
        """Return a znode's stat, or None if it doesn't exist.

        The size of the data is left out if secrets are masked, because it depends on what is masked. If only the name
        is visible, it's like UNSEEN, and only `children` has the number of children.
        """
        stat = await self._cluster.stat(path)
        if stat is None or not self.may_list(path):
            return None
        if not self.may_see(path):
            return UNSEEN._replace(pzxid=stat.pzxid, cversion=stat.cversion, czxid=stat.czxid, mzxid=stat.czxid)
        return await self._counted(path, self._without_size(stat))

    async def acl(self, path: str) -> tuple[list[ACL], ZnodeStat]:
        """Return a znode's ACL and stat; no ACL if only its name is visible."""
        await self._check(path)
        if not self.may_see(path):
            return [], UNSEEN
        acls, stat = await self._cluster.acl(path)
        return acls, self._without_size(stat)

    def watch(self, path: str) -> Subscription:
        """Subscribe to changes of a znode. They only say that it must be read again. Raises InvalidPath."""
        return watch(self._cluster, path)

    # Reading many znodes

    async def count(self, path: str) -> int | None:
        """Return the number of znodes in a subtree; None if the server is older than 3.6 or some of them are hidden.

        The server also counts znodes that zkdash may not read.
        """
        if await self.stat(path) is None:
            raise NoNodeError
        return await self.bulk().count_subtree(path)

    def bulk(self, *, beside_crawls: bool = False) -> BulkReads:
        """Return an object that reads many znodes at once. Unless it may read `beside_crawls`, it waits for them."""
        reads = BulkReads if self._is_unlimited else partial(VisibleBulkReads, self)
        return reads(self._cluster, beside_crawls=beside_crawls)

    async def stats(self, of: Sequence[str]) -> StatsOfPaths:
        """Like `read_stats`, without hidden znodes, and with secrets masked."""
        read = await read_stats(self._cluster, of if self._sees_all else list(filter(self.may_see, of)))
        values = dict(zip(read.values, await self.mask_all(read.values.items()), strict=True))
        stats = dict(read.stats) | {path: with_masked_size(read.stats[path], value) for path, value in values.items()}
        counts = await self._visible_children(stats)
        stats |= {path: stats[path]._replace(numChildren=count) for path, count in counts.items()}
        return StatsOfPaths(stats, values, read.refused)

    def frontier(self, root: str, *, data: bool) -> Frontier:
        """Return the initial frontier for crawling a subtree. Raises ClusterUnavailable and InvalidPath."""
        is_listed = None if self.may_see_all(root) else self.may_list
        return Frontier(self._cluster._real(root), root, data=data, passes=is_listed)

    async def crawl(self, root: str, *, data: bool, resume: Frontier) -> AsyncGenerator[Batch, None]:
        """Like `zkdash.zookeeper.crawl.crawl`, but skips hidden znodes and masks secrets."""
        whole = self.may_see_all(root)
        try:
            async with contextlib.aclosing(crawl(self._cluster, root, data=data, resume=resume)) as batches:
                async for batch in batches:
                    if not self.may_list(root):  # only now, so that a hidden znode takes as long as a missing one
                        raise NoNodeError
                    yield await self._masked(batch if whole else await self._visible(batch))
        except CrawlStopped as stop:
            progress = stop.progress if whole else replace(stop.progress, total=None)
            raise CrawlStopped(stop.reason, progress, stop.rest, disconnected=stop.disconnected) from None

    async def _masked(self, batch: Batch) -> Batch:
        if not batch.data or not self._masks:
            return batch
        values = await self.mask_all(zip(batch.paths, batch.data, strict=True))
        if all(value is stored for value, stored in zip(values, batch.data, strict=True)):
            return batch
        return replace(batch, data=values, stats=list(map(with_masked_size, batch.stats, values)))

    async def _visible(self, batch: Batch) -> Batch:
        """Return the batch without hidden znodes, which aren't counted either."""
        rows = [row for row, path in enumerate(batch.paths) if self.may_see(path)]
        counts = dict.fromkeys(filter(self.hides_a_child, batch.paths), 0)
        with contextlib.suppress(ClusterUnavailable):  # the crawl stops by itself, and continues after this batch
            counts = await self._visible_children(counts)
        children = [counts.get(batch.paths[row], batch.children[row]) for row in rows]
        return replace(
            batch,
            paths=[batch.paths[row] for row in rows],
            children=children,
            data=[batch.data[row] for row in rows] if batch.data else (),
            stats=[batch.stats[row]._replace(numChildren=count) for row, count in zip(rows, children, strict=True)]
            if batch.stats
            else (),
            progress=replace(batch.progress, total=None),
        )

    async def members(self) -> Members:
        """Return the servers, to ask them for clients and sessions. Raises NoAuthError if those aren't visible."""
        if not self.may_see_clients():
            raise NoAuthError
        return await find_members(self._cluster)

    # Masking

    async def mask(self, path: str, value: bytes | None) -> bytes | None:
        """Return a value with its secrets masked. Runs on a separate thread if it may take long."""
        if value is None or self._rules is None or not self.masks(path):
            return value
        if len(value) < IN_A_THREAD_BYTES and not self._rules.may_have_secrets(value):
            return mask(value, path, self._rules)
        return await VALUES.mask(value, path, self._rules)

    async def mask_all(self, values: Iterable[tuple[str, bytes | None]]) -> list[bytes | None]:
        """Return the values of many znodes, given as (path, value), with their secrets masked."""
        rows, rules = list(values), self._rules
        stored = [value for _, value in rows]
        if rules is None:
            return stored
        if sum(len(value or b"") for value in stored) < ON_THE_LOOP_BYTES:
            may_be_secret = rules.may_any_have_secrets(rows)
        else:
            may_be_secret = await on_masking_thread(rules.may_any_have_secrets, rows)
        if not may_be_secret:
            return stored

        by_index = await on_masking_thread(self._select_rows_to_mask, rows)
        masked_values = await VALUES.mask_all(list(by_index.values()), rules)
        for index, masked in zip(by_index, masked_values, strict=True):
            stored[index] = masked
        return stored

    def _select_rows_to_mask(self, rows: Sequence[tuple[str, bytes | None]]) -> dict[int, tuple[str, bytes]]:
        return {index: (path, value) for index, (path, value) in enumerate(rows) if value and self.masks(path)}

    # Hiding

    def _listed(self, path: str, names: list[str]) -> list[str]:
        """Return the names of a znode's visible children."""
        return names if self.may_see_all(path) else [name for name in names if self.may_list(paths.join(path, name))]

    async def _check(self, path: str) -> None:
        """Raise NoNodeError for a hidden znode, taking as long as for a missing one."""
        if not self._sees_all and not self.may_list(path):
            await self._cluster.stat(path)
            raise NoNodeError

    async def _counted(self, path: str, stat: ZnodeStat) -> ZnodeStat:
        """Return the stat with the number of visible children."""
        if self._sees_all or not self.hides_a_child(path):
            return stat
        names, _ = await self._cluster.children(path)
        return stat._replace(numChildren=len(self._listed(path, names)))

    async def _visible_children(self, of: Iterable[str]) -> dict[str, int]:
        """Count the visible children of those of these znodes that may also have hidden ones."""
        parents = [] if self._sees_all else list(filter(self.hides_a_child, of))
        lists = await self.bulk(beside_crawls=True).children(parents) if parents else ()
        return {path: len(names) if isinstance(names, list) else 0 for path, names in zip(parents, lists, strict=True)}

    def _without_size(self, stat: ZnodeStat) -> ZnodeStat:
        return stat if self._is_unlimited else stat._replace(dataLength=0)


def with_masked_size(stat: ZnodeStat, value: bytes | None) -> ZnodeStat:
    """Return the stat with the size of the masked value, because the real size would reveal a secret's length."""
    return stat if stat.dataLength == len(value or b"") else stat._replace(dataLength=len(value or b""))


class VisibleBulkReads(BulkReads):
    """Reads many znodes at once, without hidden ones, and with secrets masked."""

    def __init__(self, reader: ClusterReader, container: ClusterContainer, *, beside_crawls: bool) -> None:
        super().__init__(container, beside_crawls=beside_crawls)
        self._reader = reader
        self._sees_all = reader.may_see_all()

    async def count_subtree(self, path: str) -> int | None:
        """Like `BulkReads.total`; None if some znodes are hidden."""
        return await super().count_subtree(path) if self._reader.may_see_all(path) else None

    async def children(self, of: Sequence[str]) -> Sequence[list[str] | Exception]:
        return [
            self._reader._listed(path, answer) if isinstance(answer, list) else answer
            for path, answer in zip(of, self._without_hidden(of, await super().children(of)), strict=True)
        ]

    async def data(self, of: Sequence[str]) -> Sequence[tuple[bytes | None, ZnodeStat] | Exception]:
        answers = self._without_hidden(of, await super().data(of))
        if not self._sees_all:
            answers = [
                answer if self._reader.may_see(path) or isinstance(answer, NoNodeError) else (None, UNSEEN)
                for path, answer in zip(of, answers, strict=True)
            ]
        stored = [(at, *answer) for at, answer in enumerate(answers) if isinstance(answer, tuple) and answer[0]]
        values = await self._reader.mask_all((of[at], value) for at, value, _ in stored)
        for (at, _, stat), value in zip(stored, values, strict=True):
            answers[at] = value, with_masked_size(stat, value)
        for at, answer in enumerate(answers):
            if not self._sees_all and isinstance(answer, tuple) and answer[1] is not UNSEEN:
                answers[at] = answer[0], await self._reader._counted(of[at], answer[1])
        return answers

    async def acls(self, of: Sequence[str]) -> Sequence[list[ACL] | Exception]:
        return [
            answer if self._sees_all or isinstance(answer, NoNodeError) or self._reader.may_see(path) else NoAuthError()
            for path, answer in zip(of, self._without_hidden(of, await super().acls(of)), strict=True)
        ]

    def _without_hidden(self, of: Sequence[str], answers: Sequence[T | Exception]) -> list[T | Exception]:
        """Return the answers, with hidden znodes reported as missing.

        Hidden znodes are requested anyway, so that they take the same time and fail in the same way as missing ones.
        """
        return [
            answer if self._sees_all or self._reader.may_list(path) else NoNodeError()
            for path, answer in zip(of, answers, strict=True)
        ]
