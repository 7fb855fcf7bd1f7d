"""Which rows an expanded branch of the tree has now. test_tree_branches.py has a real server."""

from __future__ import annotations

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from aiohttp import web
from kazoo.exceptions import NoAuthError

from zkdash.features.znodes.tree import MAX_LIVE_CHILDREN, OpenBranch, parse_branch, read_branch, render_branch_rows
from zkdash.znodes.pages import PAGE_SIZE
from zkdash.zookeeper import InvalidPath, ReplyTooLarge

NAMES = [f"n{number:04}" for number in range(3 * PAGE_SIZE)]


def make_cluster(child_count):
    stat = AsyncMock(return_value=SimpleNamespace(numChildren=child_count))
    return SimpleNamespace(stat=stat, stats=AsyncMock(side_effect=InvalidPath("no summaries")))


def make_reader(**options):
    return SimpleNamespace(read_names=AsyncMock(return_value=(NAMES, None), **options))


@pytest.mark.parametrize(
    ("text", "path", "first_name", "max_rows"),
    [("1,/", "/", "", 1), ("20,a,b/x/y", "/x/y", "a,b", 20), ("1000,%20c/x%20y", "/x y", " c", 1000)],
)
def test_branch_is_read_as_the_browser_writes_it(text, path, first_name, max_rows):
    assert parse_branch(text) == OpenBranch(text, path, first_name, max_rows)


@pytest.mark.parametrize("text", ["", "5", "5,name", "x,/a", "0,/a", "1001,/a"])
def test_invalid_branch_is_rejected_with_the_format(text):
    with pytest.raises(web.HTTPBadRequest) as rejected:
        parse_branch(text)

    assert rejected.value.text == "Specify a branch as SIZE,FIRST/PATH, with a size of up to 1000."


@pytest.mark.parametrize(
    ("first", "previous"), [(0, None), (1, ""), (2 * PAGE_SIZE, NAMES[PAGE_SIZE - 1])], ids=["first", "second", "late"]
)
async def test_earlier_rows_are_one_usual_page_however_many_are_shown(first, previous):
    branch = OpenBranch("", "/a", NAMES[first], max_rows=2)

    level = await read_branch(make_reader(), make_cluster(MAX_LIVE_CHILDREN), branch)

    assert level.path == "/a"
    assert level.page.names == tuple(NAMES[first : first + 2])
    assert level.page.previous == previous


async def test_names_of_a_huge_branch_are_not_read():
    reader = make_reader()

    assert await render_branch_rows(reader, make_cluster(MAX_LIVE_CHILDREN + 1), parse_branch("1,/a")) is None
    reader.read_names.assert_not_called()


@pytest.mark.parametrize("error", [NoAuthError(), ReplyTooLarge("/a", 1 << 28, 1 << 26)])
async def test_unreadable_branch_is_not_live(error):
    assert await render_branch_rows(make_reader(side_effect=error), make_cluster(1), parse_branch("1,/a")) is None
