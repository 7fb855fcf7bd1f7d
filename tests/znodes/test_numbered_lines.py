"""Long data in pages of numbered lines, and searching in it."""

from __future__ import annotations

import os
import time

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from zkdash.znodes.data_view import PAGE_BYTES, PAGE_LINES, TextPage, TextPosition, find_page, fold_case
from zkdash.znodes.formats import Dump, Lines

MIB = 1024 * 1024


def text_of(page: TextPage) -> str:
    return "\n".join("".join(span.text for span in line.spans) for line in page.lines)


def found_in(page: TextPage) -> list[tuple[str, str, str]]:
    return [(line.anchor, span.text, span.style) for line in page.lines for span in line.spans if span.style]


def pages(text: str) -> list[TextPage]:
    """Return every page, by following the links to the next one."""
    pages = [find_page(Lines(text))]
    while (offset := pages[-1].next) is not None:
        pages.append(find_page(Lines(text), TextPosition(offset=offset)))
    return pages


def test_lines_are_numbered_as_an_editor_does() -> None:
    page = find_page(Lines("a\n\nb\n"))
    assert [(line.anchor, line.label) for line in page.lines] == [("L1", "1"), ("L2", "2"), ("L3", "3")]
    assert (text_of(page), page.first, page.last, page.total, page.is_only_page) == ("a\n\nb", 1, 3, 3, True)


def test_long_text_is_cut_between_lines_and_the_pages_lead_to_each_other() -> None:
    text = "".join(f"line {number}\n" for number in range(1, 5001))
    first, second, third = pages(text)
    assert [(page.first, page.last) for page in (first, second, third)] == [(1, 2000), (2001, 4000), (4001, 5000)]
    assert (first.previous, second.previous, third.next) == (None, 0, None)
    assert third.previous == first.next
    assert text_of(third).startswith("line 4001\n")


def test_link_to_a_line_opens_its_page() -> None:
    text = "".join(f"line {number}\n" for number in range(1, 5001))
    for line, first in ((1, 1), (2000, 1), (2001, 2001), (5000, 4001), (9999, 4001)):
        assert find_page(Lines(text), TextPosition(line=line)).first == first


def test_continuation_of_a_long_line_has_no_number() -> None:
    page = find_page(Lines("x" * MIB), TextPosition(offset=600_000))
    assert [(line.anchor, line.label) for line in page.lines] == [("L1", "")]
    assert page.total == 1


def test_matches_are_highlighted_ignoring_case() -> None:
    page = find_page(Lines("Leader, LEADER\nfollower\nleader"), TextPosition(find="leader", hit=2))
    assert found_in(page) == [
        ("L1", "Leader", "found"),
        ("L1", "LEADER", "found found--current"),
        ("L3", "leader", "found"),
    ]
    assert page.matches is not None
    assert (page.matches.total, page.matches.current, page.matches.previous, page.matches.next) == (3, 2, 1, 3)
    assert page.matches.anchor == "L1"


def test_next_and_previous_match_wrap_around() -> None:
    for hit, around in ((1, (3, 2)), (3, (2, 1)), (99, (2, 1))):
        found = find_page(Lines("a a a"), TextPosition(find="a", hit=hit)).matches
        assert found is not None
        assert (found.previous, found.next) == around


def test_link_to_a_match_opens_its_page() -> None:
    text = "x\n" * 4500 + "needle\n" + "x\n" * 10
    page = find_page(Lines(text), TextPosition(find="needle"))
    assert (page.first, found_in(page)) == (4001, [("L4501", "needle", "found found--current")])
    assert page.matches is not None
    assert page.matches.anchor == "L4501"


def test_search_without_matches_is_reported() -> None:
    page = find_page(Lines("abc"), TextPosition(find="x"))
    assert page.matches is not None
    assert (page.matches.total, page.matches.current, found_in(page)) == (0, 0, [])


def test_number_of_matches_is_limited_and_marked() -> None:
    found = find_page(Lines("a" * 20_000), TextPosition(find="a")).matches
    assert found is not None
    assert (found.total, found.more) == (10_000, True)


def test_invisible_characters_are_marked_within_matches() -> None:
    assert [span.text for span in find_page(Lines("a\x1bb c"), TextPosition(find="\x1bb")).lines[0].spans] == [
        "a",
        "\\x1bb",
        " c",
    ]


def test_case_is_folded_without_moving_a_character() -> None:
    assert fold_case("İSTANBUL ΣΑΣ ẞ") == "istanbul σασ ß"


def test_bytes_are_shown_in_rows_with_their_offset() -> None:
    page = find_page(Dump(bytes(range(20))))
    assert [(line.anchor, line.label) for line in page.lines] == [("L1", "00000000"), ("L2", "00000010")]
    assert text_of(page) == (
        "00 01 02 03 04 05 06 07  08 09 0a 0b 0c 0d 0e 0f  |................|\n"
        "10 11 12 13                                       |....|"
    )


def test_bytes_are_found_by_text_and_by_hex() -> None:
    data = bytes(PAGE_BYTES) + b"needle" + bytes(100) + b"\xde\xad"
    for find, row in (
        ("NEEDLE", PAGE_BYTES // 16 + 1),
        ("0xdead", PAGE_BYTES // 16 + 7),
        ("0xDE AD", PAGE_BYTES // 16 + 7),
    ):
        page = find_page(Dump(data), TextPosition(find=find))
        assert [anchor for anchor, _, _ in found_in(page)] == [f"L{row}"]
        assert page.first == PAGE_BYTES + 1
    assert find_page(Dump(data), TextPosition(line=PAGE_BYTES // 16 + 7)).first == PAGE_BYTES + 1


@pytest.mark.long
@pytest.mark.parametrize(
    "text",
    ["\n" * MIB, "x" * MIB, "a\x01" * (MIB // 2), "ab\n" * (MIB // 3), "\x01" * MIB, "{}".format("é" * MIB)],
    ids=["newlines", "one line", "controls between", "short lines", "controls", "letters"],
)
@pytest.mark.parametrize(
    "place",
    [
        TextPosition(),
        TextPosition(find="a"),
        TextPosition(find="a" * 200 + "b"),
        TextPosition(offset=MIB),
        TextPosition(line=MIB),
    ],
)
def test_rendering_a_page_of_1_mib_is_fast(text: str, place: TextPosition) -> None:
    before = time.process_time()
    page = find_page(Lines(text), place)
    assert time.process_time() - before < 5  # takes minutes if the time isn't linear
    assert len(page.lines) <= PAGE_LINES


def test_rendering_a_hex_page_is_fast() -> None:
    before = time.process_time()
    find_page(Dump(os.urandom(4 * MIB)), TextPosition(find="0x00"))
    assert time.process_time() - before < 5  # takes minutes if the time isn't linear


@pytest.mark.slow
@given(
    st.text(alphabet="ab\n\x00\r", max_size=200),
    st.text(alphabet="abAB\x00", max_size=3),
    st.integers(0, 300),
    st.integers(0, 50),
)
@settings(deadline=None)
def test_every_place_shows_all_of_a_short_text(text: str, find: str, offset: int, line: int) -> None:
    page = find_page(Lines(text), TextPosition(offset, line, find))
    shown = text.replace("\x00", "\\x00").replace("\r", "\\r")
    assert text_of(page) == shown.removesuffix("\n")
    assert page.is_only_page
    if page.matches:
        assert page.matches.total == text.lower().count(find.lower())


@pytest.mark.gate
@given(st.integers(0, 600_000), st.sampled_from(["x" * 5000 + "\n", "\n", "word\n", "x" * 300_000]))
@settings(max_examples=10, deadline=None)
def test_pages_contain_the_whole_text(size: int, line: str) -> None:
    text = (line * (size // len(line) + 1))[:size]
    all_pages = pages(text)
    assert "".join(text_of(page) for page in all_pages).replace("\n", "") == text.replace("\n", "")
    assert sum(bool(line.label) for page in all_pages for line in page.lines) == max(1, len(text.splitlines()))
