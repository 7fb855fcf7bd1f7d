"""A znode's data in the API, formatted JSON, and invisible characters."""

import json
import re

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from zkdash.common.invisible import escape_invisible, split_at_invisible, split_name_at_invisible
from zkdash.znodes.data_view import encode_for_json
from zkdash.znodes.formats.json import MAX_INDENT, _indent_token_by_token, indent_json, is_json

TOKEN = re.compile(r'"[^"\\]*(?:\\.[^"\\]*)*"|[{}\[\],:]|[^\s{}\[\],:"]+')


def test_pretty_printing_alters_no_token() -> None:
    text = '{"big":12345678901234567890.50,"a":1e2,"a":-0.0,"s":"\\u00e9\\ud83d \\/ , {","e":{},"l":[],"n":[1,[2]]}'
    assert indent_json(text) == (
        "{\n"
        '  "big": 12345678901234567890.50,\n'
        '  "a": 1e2,\n'
        '  "a": -0.0,\n'
        '  "s": "\\u00e9\\ud83d \\/ , {",\n'
        '  "e": {},\n'
        '  "l": [],\n'
        '  "n": [\n'
        "    1,\n"
        "    [2]\n"
        "  ]\n"
        "}"
    )


json_values = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False, allow_infinity=False) | st.text(),
    lambda inner: st.lists(inner) | st.dictionaries(st.text(), inner),
    max_leaves=20,
)


@pytest.mark.long
@given(st.lists(json_values) | st.dictionaries(st.text(), json_values), st.sampled_from([None, 1, 7]), st.booleans())
def test_pretty_printed_json_has_the_same_tokens_and_the_same_value(
    value: object, indent: int | None, escape: bool
) -> None:
    text = json.dumps(value, indent=indent, ensure_ascii=escape)
    assert is_json(text)
    shown = indent_json(text)
    assert shown is not None
    assert TOKEN.findall(shown) == TOKEN.findall(text)
    assert json.loads(shown) == value


def test_deep_json_is_not_indented_without_end() -> None:
    shown = indent_json("[" * 200 + "1" + "]" * 200)
    assert shown is not None
    assert max(len(line) for line in shown.split("\n")) == 2 * MAX_INDENT + len("[1]")


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("a\u202eb", "a\\u202eb"),
        ("\x1b[0m", "\\x1b[0m"),
        ("a\r\nb", "a\\r\nb"),
        ("\x7f", "\\x7f"),
        ("zero\u200bwidth", "zero\\u200bwidth"),
        ("\ufeff{}", "\\ufeff{}"),
        ("\x85", "\\u0085"),
        ("\U000e0041", "\\U000e0041"),
        ("plain 鍵 🔑", "plain 鍵 🔑"),
    ],
)
def test_invisible_characters_are_marked(text: str, shown: str) -> None:
    found, covered = split_at_invisible(text)
    assert "".join(piece.text for piece in found) == shown
    assert covered == len(text)


def test_in_a_name_tabs_and_newlines_are_marked_too() -> None:
    assert escape_invisible("a\tb\n\u202ec") == "a\\tb\\n\\u202ec"
    assert [piece.marked for piece in split_name_at_invisible("a\tb")] == [False, True, False]


@pytest.mark.parametrize(
    ("data", "given"),
    [(None, (None, None)), (b"", ("", "utf-8")), ("é".encode(), ("é", "utf-8")), (b"\xff\x00", ("/wA=", "base64"))],
)
def test_api_distinguishes_text_bytes_null_and_empty(data: bytes | None, given: tuple[str | None, str | None]) -> None:
    assert encode_for_json(data) == given


@pytest.mark.long
@given(st.lists(json_values) | st.dictionaries(st.text(), json_values), st.sampled_from([None, 1]))
@example([list(range(60)), {"a": [1, -2.5], "b": "[\n 1\n]", "c": [1, "x"]}], None)
def test_both_ways_to_indent_agree(value, indent):
    text = json.dumps(value, indent=indent, ensure_ascii=False)
    assert indent_json(text) == _indent_token_by_token(text)
