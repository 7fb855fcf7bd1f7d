"""Differences between two texts, line by line."""

from __future__ import annotations

import time

import pytest
from hypothesis import given
from hypothesis import strategies as st

from zkdash.znodes.diff import DiffLine, compare_texts

LINES = st.lists(st.sampled_from("abc"), max_size=12).map("\n".join)


def test_changed_line_is_shown_with_context() -> None:
    compared = compare_texts("1\n2\n3\n4\n5\n6\n7", "1\n2\n3\nvier\n5\n6\n7")
    assert compared.lines == (
        DiffLine(" ", "2"),
        DiffLine(" ", "3"),
        DiffLine("-", "4"),
        DiffLine("+", "vier"),
        DiffLine(" ", "5"),
        DiffLine(" ", "6"),
    )
    assert not compared.more


def test_change_beyond_the_shown_part_of_a_line_makes_the_diff_truncated() -> None:
    long_line = "x" * 600
    assert compare_texts(f"{long_line}a", f"{long_line}b").more
    assert not compare_texts(f"{long_line}\na", f"{long_line}\nb").more


def test_equal_values_have_no_difference() -> None:
    assert [line for line in compare_texts("a\nb", "a\nb").lines if line.sign != " "] == []


@pytest.mark.slow
@given(LINES, LINES)
def test_removed_and_added_lines_transform_one_text_into_the_other(before: str, after: str) -> None:
    lines = compare_texts(before, after).lines
    removed = sorted(line.text for line in lines if line.sign == "-")
    added = sorted(line.text for line in lines if line.sign == "+")
    old, new = before.splitlines(), after.splitlines()
    for text in removed:
        old.remove(text)
    for text in added:
        new.remove(text)
    assert sorted(old) == sorted(new)


@pytest.mark.slow
def test_comparing_1_mib_of_different_lines_is_limited() -> None:
    before = "\n".join(f"{number % 7}" for number in range(300_000))
    after = "\n".join(f"{number % 5}x" for number in range(300_000))
    began = time.process_time()
    compared = compare_texts(before, after)
    assert time.process_time() - began < 2
    assert compared.more
    assert len(compared.lines) < 700
