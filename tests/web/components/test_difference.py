"""The one diff, for both kinds of lines."""

import re

import pytest

from zkdash.web.core.rendering import environment
from zkdash.znodes.diff import compare_texts, compare_values


def render_changed_lines(lines: object, marks: object = ()) -> list[str]:
    template = environment().from_string(
        '{% from "components/difference.html" import difference_of %}{{ difference_of(lines, "Data diff", marks) }}'
    )
    return re.findall(r"<(?:ins|del)>.*", template.render(lines=lines, marks=marks))


def test_unified_diffs_and_changed_lines_are_signed_and_escaped_alike() -> None:
    unified = compare_values(b"same\nold", b"same\nnew <b>")
    assert unified is not None

    expected = ["<del>- old</del>", "<ins>+ new &lt;b&gt;</ins>"]
    assert render_changed_lines(unified.lines) == expected
    assert render_changed_lines(compare_texts("same\nold", "same\nnew <b>").lines) == expected


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        ("a=1", "a=1 ", ["<del>- a=1</del>", "<ins>+ a=1<mark>·</mark></ins>"]),
        ("a\tb", "a\u00a0b", [r"<del>- a<mark>\t</mark>b</del>", r"<ins>+ a<mark>\u00a0</mark>b</ins>"]),
        ("<1 and 2>", "<& and \u202e>", [
            "<del>- &lt;<mark>1</mark> and <mark>2</mark>&gt;</del>",
            r"<ins>+ &lt;<mark>&amp;</mark> and <mark>\u202e</mark>&gt;</ins>",
        ]),
    ],
)  # fmt: skip
def test_changed_parts_are_marked_and_white_space_is_visible(before: str, after: str, expected: list[str]) -> None:
    unified = compare_values(before.encode(), after.encode())
    assert unified is not None
    assert render_changed_lines(unified.lines, unified.marks) == expected
    assert render_changed_lines(compare_texts(before, after).lines) == expected
