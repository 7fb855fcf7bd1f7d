"""What a person may read of a cluster: hidden znodes appear not to exist, and secrets are masked.

Pages only know the facts of a cluster, `ClusterFacts`. To read its znodes they need a `ClusterReader`, which can't
return anything that the person may not see.
"""

from __future__ import annotations

import contextlib
import math
from collections.abc import AsyncGenerator, Hashable, Iterable, Mapping, Sequence
from dataclasses import replace
from functools import cached_property
from typing import TYPE_CHECKING, Protocol, TypeVar

from kazoo.exceptions import NoAuthError, NoNodeError
from kazoo.protocol.states import ZnodeStat
from kazoo.security import ACL

from zkdash.znodes.masking import mask
from zkdash.znodes.masking.cache import MASKING_CACHE, run_on_masking_thread
from zkdash.znodes.masking.rules import MaskingRules, compile_rules
from zkdash.zookeeper import ClusterUnavailable, HugeList, paths
from zkdash.zookeeper.addresses import server_name
from zkdash.zookeeper.bulk_reads import (
    NO_STATS,
    AclAnswer,
    BulkReads,
    ChildrenAnswer,
    DataAnswer,
    StatsOfPaths,
    read_stats,
    was_left_out,
)
from zkdash.zookeeper.container import watch
from zkdash.zookeeper.crawl import Batch, CrawlStopped, crawl
from zkdash.zookeeper.facts import ClusterFacts
from zkdash.zookeeper.frontier import Frontier
from zkdash.zookeeper.members import find_members
from zkdash.zookeeper.reply_timeout import wait_for_reply

if TYPE_CHECKING:
    from zkdash.common.events import Observation
    from zkdash.config.masking import MaskingConfig
    from zkdash.zookeeper.admin import Members
    from zkdash.zookeeper.container import ClusterContainer
    from zkdash.zookeeper.states import ClusterStatus, WriteStatus
    from zkdash.zookeeper.watches import Subscription

NAME_ONLY_STAT = ZnodeStat(0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0)
"""The stat of a znode if only its name is visible. It reports one child, so that callers list the children."""
ACCESS_DENIED = "access denied"
SIZE_PRECISION_BYTES = 1024
MIN_BYTES_FOR_THREAD = 16 * 1024
MAX_CHECKED_ON_LOOP_BYTES = 512 * 1024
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

    def find_granted_paths(self) -> set[str]: ...

    def find_denied_paths(self) -> set[str]: ...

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
    def is_being_crawled(self) -> bool:
        """Whether a crawl of the cluster is running, so that the next one has to wait."""
        return bool(self._cluster.ZooKeeper.Client.crawls.turn.locked())

    # Permissions

    @cached_property
    def _sees_all(self) -> bool:
        return self._permissions.sees_whole("/")

    @cached_property
    def _is_masking(self) -> bool:
        is_on = self._masking is not None and self._masking.enabled
        return is_on and not (self._sees_all and self._permissions.unmasks("/"))

    @cached_property
    def _masking_rules(self) -> MaskingRules | None:
        """The compiled rules; None if nothing is masked. Compiling takes long, so it's only done to read data."""
        return compile_rules(self._masking) if self._masking is not None and self._is_masking else None

    @cached_property
    def _sees_all_unmasked(self) -> bool:
        return self._sees_all and not self._is_masking

    @property
    def key(self) -> Hashable:
        """The key for caches of the cluster's data. People with different permissions get different keys."""
        return self.config if self._sees_all_unmasked else (self.config, self._permissions, self._masking)

    def may_see_all(self, path: str = "/") -> bool:
        """Return whether a znode and its whole subtree are visible."""
        return self._sees_all or self._permissions.sees_whole(path)

    def find_granted_paths(self) -> set[str]:
        """Return the roots of the subtrees that have all visible znodes. It only narrows queries: `may_see` decides."""
        return self._permissions.find_granted_paths()

    def find_denied_paths(self) -> set[str]:
        """Return the roots of hidden subtrees, to narrow queries. They must not be shown."""
        return self._permissions.find_denied_paths()

    def may_unmask(self, path: str) -> bool:
        """Return whether a znode's secrets are masked, but can be shown on request."""
        return self._is_masking and self._permissions.could_unmask(path)

    def masks(self, path: str) -> bool:
        """Return whether secrets in a znode are masked."""
        return self._is_masking and not self._permissions.unmasks(path)

    # Reading one znode

    async def data(self, path: str) -> tuple[bytes | None, ZnodeStat]:
        """Return a znode's value with its secrets masked, and its stat.

        If only its name is visible, that's (None, NAME_ONLY_STAT).
        """
        await self._raise_if_hidden(path)
        if not self.may_see(path):
            if not await self.exists(path):
                raise NoNodeError
            return None, NAME_ONLY_STAT
        stored_value, stat = await self._cluster.data(path)
        masked_value = await self.mask(path, stored_value)
        return masked_value, await self._with_visible_child_count(path, with_masked_size(stat, masked_value))

    async def children(self, path: str) -> tuple[list[str], ZnodeStat]:
        """Return the names of a znode's visible children, unordered, and its stat. Ask `is_huge` first."""
        await self._raise_if_hidden(path)
        if not self.may_see(path) and await self._has_huge_list(path):
            return await self._find_granted_children(path)
        names, stat = await self._cluster.children(path)
        names = self._select_listed_names(path, names)
        return names, self._hide_size(stat._replace(numChildren=len(names)))

    def is_huge(self, child_count: int) -> bool:
        """Return whether so many children are only listed if somebody asks for it, knowing their number."""
        return child_count > self._cluster.max_unasked_children

    async def exists(self, path: str) -> bool:
        """Return whether a visible znode exists, even one that zkdash may not read."""
        return await self._exists_on_server(path) and self.may_list(path)

    async def _exists_on_server(self, path: str) -> bool:
        try:
            return await self._cluster.stat(path) is not None
        except NoAuthError:  # from 3.8.4 and 3.9.2 on, a stat needs the permission to read
            return True

    async def stat(self, path: str) -> ZnodeStat | None:
        """Return a znode's stat, or None if it doesn't exist.

        The size of the data is left out if secrets are masked, because it depends on what is masked. If only the name
        is visible, it's like NAME_ONLY_STAT, and only `children` has the number of children.
        """
        try:
            stat = await self._cluster.stat(path)
        except NoAuthError:
            if self.may_list(path):
                raise
            return None
        if stat is None or not self.may_list(path):
            return None
        if not self.may_see(path):
            return NAME_ONLY_STAT._replace(pzxid=stat.pzxid, cversion=stat.cversion, czxid=stat.czxid, mzxid=stat.czxid)
        return await self._with_visible_child_count(path, self._hide_size(stat))

    async def acl(self, path: str) -> tuple[list[ACL], ZnodeStat]:
        """Return a znode's ACL and stat; no ACL if only its name is visible."""
        await self._raise_if_hidden(path)
        if not self.may_see(path):
            return [], NAME_ONLY_STAT
        acls, stat = await self._cluster.acl(path)
        return acls, self._hide_size(stat)

    def watch(self, path: str) -> Subscription:
        """Subscribe to changes of a znode. They only say that it must be read again. Raises InvalidPath."""
        return watch(self._cluster, path)

    # Reading many znodes

    async def count(self, path: str) -> int | None:
        """Return the number of znodes in a subtree; None if the server is older than 3.6 or some of them are hidden.

        The server also counts znodes that zkdash may not read.
        """
        if not await self.exists(path):
            raise NoNodeError
        return await self.bulk().count_subtree(path)

    def bulk(self, *, beside_crawls: bool = False, patient: bool = False, whole: bool = False) -> BulkReads:
        """Return an object that reads many znodes at once. Unless it may read `beside_crawls`, it waits for them."""
        if self._sees_all_unmasked:
            return BulkReads(self._cluster, beside_crawls=beside_crawls, patient=patient, whole=whole)
        return VisibleBulkReads(self, self._cluster, beside_crawls=beside_crawls, patient=patient, whole=whole)

    async def stats(self, znode_paths: Sequence[str], max_silence_s: float | None = None) -> StatsOfPaths:
        """Like `read_stats`, without hidden znodes, and with secrets masked. Also raises as `wait_for_reply` does."""
        visible_paths = znode_paths if self._sees_all else [path for path in znode_paths if self.may_see(path)]
        unmasked = await wait_for_reply(
            self._cluster.connection, read_stats(self._cluster, visible_paths), max_silence_s
        )

        masked_values = dict(zip(unmasked.values, await self.mask_all(unmasked.values.items()), strict=True))
        stats = dict(unmasked.stats)
        for path, value in masked_values.items():
            stats[path] = with_masked_size(stats[path], value)

        child_count_by_path = await self._count_visible_children(stats)
        for path, child_count in child_count_by_path.items():
            stats[path] = stats[path]._replace(numChildren=child_count)
        return StatsOfPaths(stats, masked_values, unmasked.refused)

    def create_frontier(self, root: str, *, data: bool) -> Frontier:
        """Return the initial frontier for crawling a subtree. Raises ClusterUnavailable and InvalidPath."""
        is_listed = None if self.may_see_all(root) else self.may_list
        return Frontier(self._cluster._to_server_path(root), root, data=data, passes=is_listed)

    async def crawl(self, root: str, *, data: bool, resume: Frontier, whole: bool = False) -> AsyncGenerator[Batch]:
        """Like `zkdash.zookeeper.crawl.crawl`, but skips hidden znodes and masks secrets."""
        sees_whole_subtree = self.may_see_all(root)
        try:
            batches = crawl(self._cluster, root, data=data, resume=resume, needs_total=False, whole=whole)
            async with contextlib.aclosing(batches):
                async for batch in batches:
                    if not self.may_list(root):  # only now, so that a hidden znode takes as long as a missing one
                        raise NoNodeError
                    visible_batch = batch if sees_whole_subtree else await self._drop_hidden_znodes(batch)
                    yield await self._mask_batch(visible_batch)
        except CrawlStopped as stop:
            progress = stop.progress if sees_whole_subtree else replace(stop.progress, total=None)
            raise CrawlStopped(stop.reason, progress, stop.rest, disconnected=stop.disconnected) from None

    async def _mask_batch(self, batch: Batch) -> Batch:
        if not batch.data or not self._is_masking:
            return batch

        masked_values = await self.mask_all(zip(batch.paths, batch.data, strict=True))
        is_unchanged = all(masked is stored for masked, stored in zip(masked_values, batch.data, strict=True))
        if is_unchanged:
            return batch
        return replace(
            batch, data=masked_values, stats=list(map(with_masked_size, batch.stats, masked_values, strict=False))
        )

    async def _drop_hidden_znodes(self, batch: Batch) -> Batch:
        """Return the batch without hidden znodes, which aren't counted either."""
        visible_count_by_path = {path: 0 for path in batch.paths if self.hides_a_child(path)}
        with contextlib.suppress(ClusterUnavailable):  # the crawl stops by itself, and continues after this batch
            visible_count_by_path = await self._count_visible_children(visible_count_by_path)

        visible_paths = []
        child_counts = []
        values = []
        stats = []
        for index, path in enumerate(batch.paths):
            if not self.may_see(path):
                continue
            child_count = visible_count_by_path.get(path, batch.children[index])
            visible_paths.append(path)
            child_counts.append(child_count)
            if batch.data:
                values.append(batch.data[index])
            if batch.stats:
                stats.append(batch.stats[index]._replace(numChildren=child_count))

        progress = replace(batch.progress, total=None)  # the total includes hidden znodes
        failed = [(path, await self._to_visible_error(path, error)) for path, error in batch.failed]
        return Batch(visible_paths, child_counts, data=values, stats=stats, failed=failed, progress=progress)

    async def _to_visible_error(self, path: str, error: Exception) -> Exception:
        """Return the error without the number of hidden children."""
        if not isinstance(error, HugeList) or self.may_see_all(path):
            return error
        return HugeList(int(self._cluster.max_unasked_children))

    async def members(self) -> Members:
        """Return the servers, to ask them for clients and sessions. Raises NoAuthError if those aren't visible."""
        if not self.may_see_clients():
            raise NoAuthError
        return await find_members(self._cluster)

    # Masking

    async def mask(self, path: str, value: bytes | None) -> bytes | None:
        """Return a value with its secrets masked. Runs on a separate thread if it may take long."""
        if value is None or self._masking_rules is None or not self.masks(path):
            return value
        if len(value) < MIN_BYTES_FOR_THREAD and not self._masking_rules.may_have_secrets(value):
            return mask(value, path, self._masking_rules)
        return await MASKING_CACHE.mask(value, path, self._masking_rules)

    async def mask_all(self, paths_and_values: Iterable[tuple[str, bytes | None]]) -> list[bytes | None]:
        """Return the values of many znodes with their secrets masked."""
        rows = list(paths_and_values)
        values = [value for _, value in rows]
        rules = self._masking_rules
        if rules is None:
            return values

        if sum(len(value or b"") for value in values) < MAX_CHECKED_ON_LOOP_BYTES:
            may_be_secret = rules.may_any_have_secrets(rows)
        else:
            may_be_secret = await run_on_masking_thread(rules.may_any_have_secrets, rows)
        if not may_be_secret:
            return values

        rows_by_index = await run_on_masking_thread(self._select_rows_to_mask, rows)
        masked_values = await MASKING_CACHE.mask_all(list(rows_by_index.values()), rules)
        for index, masked_value in zip(rows_by_index, masked_values, strict=True):
            values[index] = masked_value
        return values

    def _select_rows_to_mask(self, rows: Sequence[tuple[str, bytes | None]]) -> dict[int, tuple[str, bytes]]:
        return {index: (path, value) for index, (path, value) in enumerate(rows) if value and self.masks(path)}

    # Hiding

    def _select_listed_names(self, parent: str, names: list[str]) -> list[str]:
        """Return the names of a znode's visible children."""
        if self.may_see_all(parent):
            return names
        return [name for name in names if self.may_list(paths.join(parent, name))]

    async def _raise_if_hidden(self, path: str) -> None:
        """Raise NoNodeError for a hidden znode, taking as long as for a missing one."""
        if not self._sees_all and not self.may_list(path):
            await self.exists(path)
            raise NoNodeError

    async def _with_visible_child_count(self, path: str, stat: ZnodeStat) -> ZnodeStat:
        """Return the stat with the number of visible children."""
        if self._sees_all or not self.hides_a_child(path):
            return stat
        if self.is_huge(stat.numChildren):
            return stat._replace(numChildren=await self._count_unlisted(path, stat.numChildren))
        names, _ = await self._cluster.children(path)
        return stat._replace(numChildren=len(self._select_listed_names(path, names)))

    async def _count_unlisted(self, parent: str, child_count: int) -> int:
        """Return how many of a visible znode's children are visible, without listing them."""
        denied = [path for path in self.find_denied_paths() if paths.parent(path) == parent]
        return child_count - sum([await self._exists_on_server(path) for path in denied if not self.may_list(path)])

    async def _has_huge_list(self, path: str) -> bool:
        stat = await self._cluster.stat(path)
        return stat is not None and self.is_huge(stat.numChildren)

    async def _find_granted_children(self, parent: str) -> tuple[list[str], ZnodeStat]:
        """Like `children` for a znode of which only the name is visible, but without listing it."""
        ways = {path for granted in self.find_granted_paths() for path in (*paths.ancestors(granted), granted)}
        candidates = [path for path in ways if paths.parent(path) == parent]
        names = [paths.last_name(path) for path in candidates if await self.exists(path)]
        stat = await self.stat(parent)
        if stat is None:
            raise NoNodeError
        return names, stat._replace(numChildren=len(names))

    async def _count_visible_children(self, znode_paths: Iterable[str]) -> dict[str, int]:
        """Count the visible children of those of these znodes that may also have hidden ones."""
        if self._sees_all:
            return {}
        parents = [path for path in znode_paths if self.hides_a_child(path)]
        if not parents:
            return {}

        answers = await self.bulk(beside_crawls=True, patient=True).children(parents)
        return {path: _count_children(answer) for path, answer in zip(parents, answers, strict=True)}

    def _hide_size(self, stat: ZnodeStat) -> ZnodeStat:
        return stat if self._sees_all_unmasked else stat._replace(dataLength=0)


def _count_children(answer: ChildrenAnswer) -> int:
    if isinstance(answer, HugeList):
        return answer.child_count
    return len(answer) if isinstance(answer, list) else 0


def with_masked_size(stat: ZnodeStat, masked_value: bytes | None) -> ZnodeStat:
    """Return the stat with a size that doesn't reveal a secret's length.

    That is the size of the masked value, or the stored size in whole KiB if the two differ by more than one.
    """
    size = len(masked_value or b"")
    if abs(stat.dataLength - size) > SIZE_PRECISION_BYTES:
        size = max(1, round(stat.dataLength / SIZE_PRECISION_BYTES)) * SIZE_PRECISION_BYTES
    return stat if stat.dataLength == size else stat._replace(dataLength=size)


class VisibleBulkReads(BulkReads):
    """Reads many znodes at once, without hidden ones, and with secrets masked."""

    def __init__(
        self, reader: ClusterReader, container: ClusterContainer, *, beside_crawls: bool, patient: bool, whole: bool
    ) -> None:
        super().__init__(container, beside_crawls=beside_crawls, patient=patient, whole=whole)
        self._reader = reader
        self._sees_all = reader.may_see_all()

    @property
    def view(self) -> Hashable:
        return self._reader.key

    async def count_subtree(self, path: str) -> int | None:
        """Return the number of znodes in a subtree; None if some of them are hidden."""
        if not self._reader.may_see_all(path):
            return None
        return await super().count_subtree(path)

    async def first_children(
        self, znode_paths: Sequence[str], stats: Mapping[str, ZnodeStat] = NO_STATS
    ) -> Sequence[ChildrenAnswer]:
        # The other stats don't count hidden children, which the server lists, too.
        true_stats = {path: stat for path, stat in stats.items() if self._reader.may_see_all(path)}
        children = await super().first_children(znode_paths, true_stats)
        if self._sees_all:
            return children

        znode_paths = znode_paths[: len(children)]
        answers = self._report_hidden_as_missing(znode_paths, children)
        return [await self._to_visible_children(*pair) for pair in zip(znode_paths, answers, strict=True)]

    async def _to_visible_children(self, path: str, answer: ChildrenAnswer) -> ChildrenAnswer:
        if isinstance(answer, list):
            return self._reader._select_listed_names(path, answer)
        if not isinstance(answer, HugeList):
            return answer
        if self._reader.may_see(path):
            return HugeList(await self._reader._count_unlisted(path, answer.child_count))
        names, _ = await self._reader._find_granted_children(path)
        return names

    async def first_data(self, znode_paths: Sequence[str], max_value_bytes: float = math.inf) -> Sequence[DataAnswer]:
        data = await super().first_data(znode_paths, max_value_bytes)
        return await self._to_visible_data(znode_paths[: len(data)], data)

    async def first_data_and_acls(self, znode_paths: Sequence[str]) -> tuple[Sequence[DataAnswer], Sequence[AclAnswer]]:
        data, acls = await super().first_data_and_acls(znode_paths)
        znode_paths = znode_paths[: len(data)]
        return await self._to_visible_data(znode_paths, data), self._to_visible_acls(znode_paths, acls)

    async def _to_visible_data(self, znode_paths: Sequence[str], data: Sequence[DataAnswer]) -> list[DataAnswer]:
        answers = self._report_hidden_as_missing(znode_paths, data)
        if not self._sees_all:
            answers = [
                answer if self._may_see_answer(path, answer) else (None, NAME_ONLY_STAT)
                for path, answer in zip(znode_paths, answers, strict=True)
            ]

        await self._mask_in_place(znode_paths, answers)
        if not self._sees_all:
            await self._count_visible_children_in_place(znode_paths, answers)
        return answers

    async def _mask_in_place(self, znode_paths: Sequence[str], answers: list[DataAnswer]) -> None:
        rows = []
        stat_by_index = {}
        for index, answer in enumerate(answers):
            if isinstance(answer, tuple):
                value, stat = answer
                if value:
                    rows.append((znode_paths[index], value))
                    stat_by_index[index] = stat
                elif was_left_out(value, stat) and self._reader.masks(znode_paths[index]):
                    answers[index] = None, with_masked_size(stat, None)

        masked_values = await self._reader.mask_all(rows)
        for (index, stat), masked_value in zip(stat_by_index.items(), masked_values, strict=True):
            answers[index] = masked_value, with_masked_size(stat, masked_value)

    async def _count_visible_children_in_place(self, znode_paths: Sequence[str], answers: list[DataAnswer]) -> None:
        parents = {
            index: answer
            for index, answer in enumerate(answers)
            if isinstance(answer, tuple)
            and answer[1] is not NAME_ONLY_STAT
            and self._reader.hides_a_child(znode_paths[index])
        }
        if not parents:
            return

        reads = self._reader.bulk(beside_crawls=True, patient=True)
        children = await reads.children([znode_paths[index] for index in parents])
        for (index, (value, stat)), names in zip(parents.items(), children, strict=True):
            if isinstance(names, list | HugeList):
                answers[index] = value, stat._replace(numChildren=_count_children(names))
            else:
                answers[index] = names

    def _to_visible_acls(self, znode_paths: Sequence[str], acls: Sequence[AclAnswer]) -> list[AclAnswer]:
        answers = self._report_hidden_as_missing(znode_paths, acls)
        return [
            answer if self._may_see_answer(path, answer) else NoAuthError()
            for path, answer in zip(znode_paths, answers, strict=True)
        ]

    def _may_see_answer(self, path: str, answer: object) -> bool:
        """Return whether the person may get this answer. Otherwise they may only know the znode's name."""
        return self._sees_all or isinstance(answer, NoNodeError) or self._reader.may_see(path)

    def _report_hidden_as_missing(
        self, znode_paths: Sequence[str], answers: Sequence[T | Exception]
    ) -> list[T | Exception]:
        """Return the answers, with hidden znodes reported as missing.

        Hidden znodes are requested anyway, so that they take the same time and fail in the same way as missing ones.
        """
        return [
            answer if self._sees_all or self._reader.may_list(path) else NoNodeError()
            for path, answer in zip(znode_paths, answers, strict=True)
        ]
