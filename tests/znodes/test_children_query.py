"""Filtering and sorting children, and the details of each one."""

from __future__ import annotations

import pytest
from kazoo.protocol.states import ZnodeStat

from zkdash.znodes.pages import ChildrenQuery, Match, Sort, compile_filter, find_page_at
from zkdash.znodes.patterns import BadPattern
from zkdash.znodes.quotas import Limit, parse_quota
from zkdash.znodes.stat import summarise_znode


def stat(owner: int = 0, children: int = 0) -> ZnodeStat:
    return ZnodeStat(1, 1, 1, 1, 0, 0, 0, owner, 0, children, 1)


@pytest.mark.parametrize(
    ("name", "known", "words"),
    [
        ("plain", stat(), "0 children"),
        ("plain", None, ""),
        ("e", stat(0x1000_0000_0000_0001), "ephemeral, 0 children"),
        ("c", stat(children=1), "1 child"),
        ("lock-0000000012", stat(1), "ephemeral, sequential, 0 children"),
        ("lock--2147483648", None, "sequential"),
        ("lock-000000012", None, ""),
        ("n\u0661000000001", None, ""),
    ],
)
def test_row_shows_the_type_of_its_znode(name: str, known: ZnodeStat | None, words: str) -> None:
    assert summarise_znode(name, known).description == words


@pytest.mark.parametrize(
    ("match", "text", "found"),
    [
        (Match.TEXT, "B", ["abc", "b1"]),
        (Match.PREFIX, "b", ["b1"]),
        (Match.GLOB, "*1", ["b1", "c1"]),
        (Match.REGEX, "^[bc]1$", ["b1", "c1"]),
    ],
)
def test_filter_is_text_prefix_glob_or_regular_expression(match: Match, text: str, found: list[str]) -> None:
    assert list(filter(compile_filter(ChildrenQuery(text, match)), ["abc", "b1", "c1"])) == found


def test_a_filter_finds_a_url_in_a_name_as_pages_show_it() -> None:
    names = ["dubbo%3A%2F%2Fvm%3A18401%2FShop", "batch%20job"]
    assert list(filter(compile_filter(ChildrenQuery("//vm:18401/")), names)) == names[:1]
    assert list(filter(compile_filter(ChildrenQuery("%2fshop")), names)) == names[:1]
    assert list(filter(compile_filter(ChildrenQuery(" job")), names)) == [], "this is no URL, so it has no space"


def test_expensive_expression_is_rejected() -> None:
    with pytest.raises(BadPattern, match="Backreferences"):
        compile_filter(ChildrenQuery(r"(a)\1", Match.REGEX))


def test_reversing_a_sort_order_twice_restores_it() -> None:
    for sort in Sort:
        assert sort.reverse_direction() is not sort
        assert sort.reverse_direction().reverse_direction() is sort


def test_previous_and_next_work_in_any_sort_order() -> None:
    names = ["c", "a", "b"]
    first, second = find_page_at(names, 0, limit=2), find_page_at(names, 2, limit=2)
    assert (first.names, first.next, first.previous) == (("c", "a"), "a", None)
    assert (second.names, second.next, second.previous, second.end) == (("b",), None, "", 3)


@pytest.mark.parametrize(
    ("limits", "stats", "expected"),
    [
        (b"count=10,bytes=-1", b"count=9,bytes=100", (Limit("znodes", 9, 10, False),)),
        (
            b"count=-1,bytes=-1=;byteHardLimit=50;countHardLimit=4",
            b"count=5,bytes=25",
            (Limit("znodes", 5, 4, True), Limit("bytes", 25, 50, True)),
        ),
    ],
)
def test_quota_is_parsed(limits: bytes, stats: bytes, expected: tuple[Limit, ...]) -> None:
    found = parse_quota("/a", limits, stats)
    assert found is not None
    assert found.limits == expected


def test_exceeded_quota_is_more_than_100_percent() -> None:
    assert Limit("znodes", 5, 4, True).percent == 125


@pytest.mark.parametrize(
    ("used", "allowed", "shown", "percent"),
    [(2_000, 10_000, 1_024, 10), (50, 100, 0, 0), (100, 100, 100, 100), (5_000, 100, 4_096, 4_096)],
)
def test_rounded_quota_hides_exact_bytes_but_not_that_it_is_reached(
    used: int, allowed: int, shown: int, percent: int
) -> None:
    rounded = Limit("bytes", used, allowed, False).round_down()
    assert (rounded.used, rounded.percent, rounded.is_rounded) == (shown, percent, True)


@pytest.mark.parametrize("limits", [b"", b"count=-1,bytes=-1", b"\xff", b"count=" + b"9" * 30])
def test_no_quota_is_none(limits: bytes) -> None:
    assert parse_quota("/a", limits, b"count=1,bytes=1") is None
