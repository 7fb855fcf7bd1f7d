"""Sorting by fields that need every child's stat: shared, with progress, and within limits."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest
from kazoo.exceptions import NoAuthError
from kazoo.protocol.states import ZnodeStat

from zkdash.znodes import children, sorting
from zkdash.znodes.children import ChildrenLister
from zkdash.znodes.pages import ChildrenQuery, Sort, Version
from zkdash.znodes.sorting import SortedChildren, Sorter, Sorting, SortingProgress

VERSION = Version(1, 1)
STAT = ZnodeStat(*range(11))


class Slow:
    """A sort that runs until the test sets `end`."""

    def __init__(self) -> None:
        self.names = ("a", "b", "c")
        self.read_count = 1
        self.last_requested_at = 0.0
        self.runs = 0
        self.end = asyncio.Event()

    async def run(self) -> SortedChildren:
        self.runs += 1
        await self.end.wait()
        return SortedChildren(("c", "b", "a"), 7)


async def test_slow_sort_reports_progress_and_runs_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sorting, "AT_ONCE_S", 0.01)
    sorter, slow = Sorter(), Slow()
    for _ in range(2):
        assert await sorter.sort_or_report_progress("key", VERSION, slow) == SortingProgress(1, 3)  # type: ignore[arg-type]  # a stand-in for a source
    assert slow.last_requested_at > 0
    monkeypatch.setattr(sorting, "AT_ONCE_S", 5.0)
    slow.end.set()
    for _ in range(2):
        assert await sorter.sort_or_report_progress("key", VERSION, slow) == SortedChildren(("c", "b", "a"), 7)  # type: ignore[arg-type]  # a stand-in for a source
    assert slow.runs == 1


async def test_changed_children_are_sorted_again(monkeypatch: pytest.MonkeyPatch) -> None:
    sorter, slow = Sorter(), Slow()
    slow.end.set()
    for version in (VERSION, Version(2, 2)):
        await sorter.sort_or_report_progress("key", version, slow)  # type: ignore[arg-type]  # a stand-in for a source
    assert slow.runs == 2


async def test_sorting_stops_with_zkdash(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sorting, "AT_ONCE_S", 0.0)
    sorter, slow = Sorter(), Slow()
    assert await sorter.sort_or_report_progress("key", VERSION, slow) == SortingProgress(1, 3)  # type: ignore[arg-type]  # a stand-in for a source
    await sorter.stop()
    assert asyncio.all_tasks() == {asyncio.current_task()}


async def test_too_many_children_are_sorted_by_name_only_with_a_reason(monkeypatch: pytest.MonkeyPatch) -> None:
    class Container:
        key = "config"

    class Reader:
        async def read_names(self, *_: object) -> tuple[tuple[str, ...], ZnodeStat]:
            return ("a", "b", "c"), ZnodeStat(1, 1, 1, 1, 0, 0, 0, 0, 0, 3, 1)

        def find_listing_time(self, *_):
            return None

    async def no_looks(*_: Any) -> dict[str, Any]:
        return {}

    monkeypatch.setattr(children, "MAX_CHILDREN_SORTED_BY_STAT", 2)
    monkeypatch.setattr(children, "summarise_children", no_looks)
    one: Any = ChildrenLister(Reader())  # type: ignore[arg-type]  # a stand-in for a source
    listed = await one.read_page_with_summaries(Container(), "/", ChildrenQuery(sort=Sort.SIZE))
    assert listed.page.names == ("a", "b", "c")
    assert "reads at most 2" in listed.problem
    assert "Filter them first" in listed.problem


async def test_children_with_equal_values_are_sorted_by_name(monkeypatch: pytest.MonkeyPatch) -> None:
    class Many:
        size = 7

        async def first_data(self, of: list[str]) -> list[Any]:
            return [
                NoAuthError() if path == "/a/n030" else (b"", STAT._replace(dataLength=int(path[-3:]) % 10))
                for path in of[:5]
            ]

    reader: Any = SimpleNamespace(bulk=lambda beside_crawls: Many())
    monkeypatch.setattr(sorting, "ITEMS_PER_STEP", 16)
    monkeypatch.setattr(sorting, "SAMPLES_PER_STEP", 4)
    names = tuple(f"n{number:03}" for number in range(100))
    for sort, sign in ((Sort.SIZE, 1), (Sort.SIZE_DOWN, -1)):
        done = await Sorting(reader, "/a", names, sort).run()
        sizes = {name: -1 if name == "n030" else int(name[1:]) % 10 for name in names}
        assert done is not None
        assert done.names == tuple(sorted(names, key=lambda name: sign * sizes[name]))
