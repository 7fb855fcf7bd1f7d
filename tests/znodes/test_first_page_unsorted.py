"""Very long lists of children: the first page appears before all are sorted."""

from __future__ import annotations

import asyncio
import random
import threading
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st
from kazoo.protocol.states import ZnodeStat

from tests.support.until import until
from zkdash.znodes import sorting
from zkdash.znodes.children import MAX_SORTED_IMMEDIATELY, ChildrenReader
from zkdash.znodes.pages import ListingCache, Version, find_page_after
from zkdash.znodes.sorting import UnsortedChildren

V1 = Version(1, 1)


class Cluster:
    """A znode with many children, which counts how often their list is read."""

    key = "c"

    def __init__(self, count: int) -> None:
        self.names = [f"n{number:06}" for number in range(count)]
        random.Random(3).shuffle(self.names)
        self.version, self.lists, self.stats = 1, 0, 0

    async def children(self, path: str) -> tuple[list[str], ZnodeStat]:
        self.lists += 1
        return list(self.names), self.its_stat()

    async def stat(self, path: str) -> ZnodeStat:
        self.stats += 1
        return self.its_stat()

    def is_huge(self, child_count):
        return False

    def its_stat(self) -> ZnodeStat:
        return ZnodeStat(1, 1, 0, 0, 0, self.version, 0, 0, 0, len(self.names), self.version)


@pytest.mark.slow
@given(st.sets(st.text(min_size=1)), st.integers(1, 7))
def test_the_first_page_is_that_of_the_names_in_order(names: set[str], limit: int) -> None:
    async def first() -> Any:
        several = UnsortedChildren(list(names), V1, lambda *_: None)
        found = await several.select_first_page(limit)
        several.cancel_delayed_sorting()
        return found

    assert asyncio.run(first()) == find_page_after(sorted(names), "", limit)


async def test_the_next_page_comes_from_the_list_that_the_first_one_read() -> None:
    cluster, reader = Cluster(MAX_SORTED_IMMEDIATELY + 1), ChildrenReader()
    first, _ = await reader.page(cluster, "/a")
    second, _ = await reader.page(cluster, "/a", first.next or "")
    assert [*first.names, *second.names] == [f"n{number:06}" for number in range(400)]
    assert cluster.lists == 1


async def test_recent_stat_is_not_read_again() -> None:
    cluster, reader = Cluster(MAX_SORTED_IMMEDIATELY + 1), ChildrenReader()
    await reader.page(cluster, "/a", known_stat=cluster.its_stat())
    await reader.page(cluster, "/a", "n000199", known_stat=cluster.its_stat())
    await reader.read_names(cluster, "/a", cluster.its_stat())
    assert (cluster.lists, cluster.stats) == (1, 0)


async def test_recent_stat_reveals_an_outdated_list() -> None:
    cluster, reader = Cluster(MAX_SORTED_IMMEDIATELY + 1), ChildrenReader()
    await reader.page(cluster, "/a")
    cluster.names.append("a")
    cluster.version = 2
    page, _ = await reader.page(cluster, "/a", known_stat=cluster.its_stat())
    assert (page.names[0], cluster.lists) == ("a", 2)


async def test_list_is_sorted_in_the_background() -> None:
    cluster, cache = Cluster(MAX_SORTED_IMMEDIATELY + 1), ListingCache()
    await ChildrenReader(cache).page(cluster, "/a")
    await until(lambda: len(cache) == MAX_SORTED_IMMEDIATELY + 1, 10, "the list is kept in order")
    assert cache.get(("c", "/a"), V1) == tuple(sorted(cluster.names))


async def test_outdated_list_is_not_sorted_without_waiters() -> None:
    cluster, cache = Cluster(MAX_SORTED_IMMEDIATELY + 1), ListingCache()
    reader = ChildrenReader(cache)
    await reader.page(cluster, "/a")
    cluster.names.append("a")
    cluster.version = 2
    page, _ = await reader.page(cluster, "/a")
    assert (page.names[0], page.total) == ("a", MAX_SORTED_IMMEDIATELY + 2)
    await until(lambda: len(cache) > 0, 10, "a list is kept in order")
    assert cache.get(("c", "/a"), Version(2, 2)) == tuple(sorted(cluster.names))


async def test_waiters_receive_a_list_that_became_outdated(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sorting, "SORT_DELAY_S", 60)
    cluster, reader = Cluster(MAX_SORTED_IMMEDIATELY + 1), ChildrenReader()
    await reader.page(cluster, "/a")
    waiting = asyncio.create_task(reader.read_names(cluster, "/a"))
    await asyncio.sleep(0)
    cluster.version = 2
    await reader.page(cluster, "/a")
    names, stat = await waiting
    assert (names, stat.cversion) == (tuple(sorted(cluster.names)), 1)
    await reader.stop()


@pytest.mark.parametrize("begun", [False, True])
async def test_sorting_stops_with_zkdash(monkeypatch: pytest.MonkeyPatch, begun: bool) -> None:
    monkeypatch.setattr(sorting, "SORT_DELAY_S", 60)
    has_stopped = threading.Event()
    monkeypatch.setattr(sorting, "sort_in_steps", lambda names: has_stopped.wait(10) and sorted(names))
    cluster, cache = Cluster(MAX_SORTED_IMMEDIATELY + 1), ListingCache()
    reader = ChildrenReader(cache)
    await reader.page(cluster, "/a")
    waiting = [asyncio.create_task(reader.read_names(cluster, "/a"))] if begun else []
    await asyncio.sleep(0)
    await reader.stop()
    has_stopped.set()
    await asyncio.gather(*waiting, return_exceptions=True)
    assert (asyncio.all_tasks(), len(cache)) == ({asyncio.current_task()}, 0)
