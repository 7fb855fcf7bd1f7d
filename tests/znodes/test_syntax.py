"""Syntax colours, and the notes in changed lines."""

from __future__ import annotations

import pytest

from zkdash.znodes.data_view import CURRENT_MATCH_STYLE, TextPosition, build_data_view
from zkdash.znodes.diff import describe_changed_lines
from zkdash.znodes.syntax import COMMENT, CONSTANT, KEY, MAX_CHARS, TEXT, add_colours


async def looks_of(data: bytes, find: str = "") -> dict[str, str]:
    """Return the look of each piece of text, after checking that colours have left the text as it was."""
    plain = build_data_view(data, None, TextPosition(find=find))
    sheets = plain.page, (await add_colours(plain)).page
    assert sheets[0] is not None
    assert sheets[1] is not None
    before, after = (["".join(span.text for span in line.spans) for line in sheet.lines] for sheet in sheets)
    assert before == after
    return {span.text: span.style for line in sheets[1].lines for span in line.spans if span.style}


@pytest.mark.parametrize(
    ("data", "expected"),
    [
        (b'{"a": "b", "c": 1}', {'"a"': KEY, '"b"': TEXT, "1": CONSTANT}),
        (b"a: b\nc: d\n# why\n", {"a": KEY, "b": TEXT, "# why": COMMENT}),
        (b'<a b="c"><!--why--></a>', {'"c"': TEXT, "<!--why-->": COMMENT}),
        (b"a=b\nc=d\r\n", {"a": KEY, "b": TEXT}),
    ],
    ids=["json", "yaml", "xml", "properties"],
)
async def test_formats_have_colours(data: bytes, expected: dict[str, str]) -> None:
    assert expected.items() <= (await looks_of(data)).items()


async def test_match_keeps_its_own_look() -> None:
    assert (await looks_of(b'{"abc": 1}', find="b"))["b"] == CURRENT_MATCH_STYLE


async def test_plain_text_and_long_pages_have_no_colours() -> None:
    assert await looks_of(b"just words") == {}
    assert await looks_of(b'["%s"]' % (b"a" * MAX_CHARS)) == {}


@pytest.mark.parametrize(
    ("before", "after", "notes"),
    [
        ('{\n  "timeout": 30,\n}', '{\n  "timeout": 50,\n}', {2: "was 30"}),
        ("a\nc", "a\nb\nc", {2: "new"}),
        ("a\nb\nc", "a\nc", {1: "1 line removed below"}),
        ("a\nb\nc", "c", {1: "2 lines removed above"}),
        ("a\nb", "x", {1: "was a; 1 line removed below"}),
        ("a", "a b", {1: "was a"}),
        ("a", "a", {}),
    ],
)
def test_changed_lines_say_what_they_were(before: str, after: str, notes: dict[int, str]) -> None:
    assert describe_changed_lines(before, after) == notes
