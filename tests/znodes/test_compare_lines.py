"""Differences between two texts, line by line."""

from __future__ import annotations

import random
import time

import pytest
from hypothesis import given
from hypothesis import strategies as st

from zkdash.znodes.changed_parts import DiffLine, mark_changed_parts
from zkdash.znodes.diff import compare_texts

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


def test_diff_is_truncated_only_if_changed_text_is_left_out() -> None:
    long_line = "x" * 600
    assert compare_texts(f"a{long_line}", "a" + "y" * 600).more
    assert compare_texts("a", f"a\n{long_line}").more
    assert not compare_texts(f"{long_line}a", f"{long_line}b").more
    assert not compare_texts(f"{long_line}\na", f"{long_line}\nb").more


def list_marked(line: DiffLine) -> list[str]:
    return [line.text[start:end] for start, end in line.marks]


@pytest.mark.parametrize("seed", range(10))
def test_every_change_in_a_long_line_is_shown_and_marked(seed: int) -> None:
    randomness = random.Random(seed)
    old = [f"key{number}={randomness.randrange(10**6)}&" for number in range(2000)]
    positions = [0, *sorted(randomness.sample(range(100, 1900, 100), seed)), 1999]
    changes = [("A" * randomness.randint(1, 9), "B" * randomness.randint(1, 30)) for _ in positions]
    new = old.copy()
    for position, (removed, added) in zip(positions, changes, strict=True):
        old[position] += removed
        new[position] += added

    compared = compare_texts("".join(old), "a line that is new\n" + "".join(new))

    assert list(zip(list_marked(compared.lines[0]), list_marked(compared.lines[2]), strict=True)) == changes
    assert len(compared.lines[0].text) < 1000
    assert not compared.more


@pytest.mark.slow
@given(st.text("ab ", min_size=1, max_size=80), st.text("ab ", min_size=1, max_size=80))
def test_text_that_is_not_marked_is_equal(before: str, after: str) -> None:
    def drop_marked(line: DiffLine) -> list[str]:
        return [each for at, each in enumerate(line.text) if not any(start <= at < end for start, end in line.marks)]

    removed, added = mark_changed_parts([f"-={before}", f"+={after}"])
    assert drop_marked(removed) == drop_marked(added)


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
