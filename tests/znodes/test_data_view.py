"""How a znode's page shows its data."""

from __future__ import annotations

import gzip
import json

import pytest

from zkdash.common.invisible import escape_invisible
from zkdash.config.masking import MaskingConfig
from zkdash.znodes.data_view import (
    TextPosition,
    View,
    _dump_to_text,
    build_data_view,
    build_data_view_async,
    build_view_with_match,
    decompress,
    to_text,
)
from zkdash.znodes.formats import Dump
from zkdash.znodes.masking import mask
from zkdash.znodes.masking.rules import compile_rules
from zkdash.znodes.patterns import MatchMode, compile_data_finder


def test_empty_value_differs_from_no_value() -> None:
    assert (build_data_view(None, None, TextPosition()).kind, build_data_view(b"", None, TextPosition()).kind) == (
        "no value",
        "empty value",
    )


def test_best_format_is_shown_unless_another_valid_one_is_requested() -> None:
    data = b'{"a":1}'
    assert [build_data_view(data, view, TextPosition()).view for view in (None, "text", "hex", "xml")] == [
        "json",
        "text",
        "hex",
        "json",
    ]
    assert build_data_view(b"a: 1\nb: 2\n", "text", TextPosition()).view == "yaml"


@pytest.mark.gate
def test_compression_of_a_value_is_shown() -> None:
    data = gzip.compress(b'{"a":1}')
    shown = build_data_view(data, None, TextPosition())
    assert (shown.kind, shown.size, shown.note) == ("gzip → JSON", len(data), "")
    assert build_data_view(gzip.compress(bytes(64 << 20)), None, TextPosition()).note == (
        "The gzip is decompressed up to 4,194,304 bytes; there is more."
    )


def test_values_without_lines_are_shown_as_facts() -> None:
    shown = build_data_view(b"1700000000", None, TextPosition())
    assert (shown.page, shown.facts and shown.facts.rows[0].value) == (None, "2023-11-14 22:13:20")


@pytest.mark.parametrize(
    ("data", "view", "text"),
    [
        (b'{"a":1}', None, '{\n  "a": 1\n}'),
        (b'{"a":1}', "text", '{"a":1}'),
        (gzip.compress(b"[]", mtime=0), "text", "[]"),  # part of the test's name, which must not change
        (b"10.0.0.1:2181", None, "IP: 10.0.0.1\nPort: 2181\n"),
        (b"\xff", None, "00000000  ff                                                |.|"),
    ],
)
def test_whole_format_view_can_be_copied(data: bytes, view: str | None, text: str) -> None:
    assert to_text(data, view) == text


def test_copied_hex_dump_says_where_it_ends(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("zkdash.znodes.data_view.MAX_COPIED_BYTES", 16)
    assert _dump_to_text(Dump(b"\xff" * 17)).endswith("|\n… (the first 16 of 17 bytes)")
    assert _dump_to_text(Dump(b"\xff" * 16)).endswith("|")


def test_compressed_value_can_be_downloaded_unpacked() -> None:
    assert (decompress(gzip.compress(b"text")), decompress(b"text")) == (b"text", b"text")


def test_names_of_views_in_urls_are_stable() -> None:
    names = "json xml java msgpack cbor time number address properties yaml protobuf text hex stored"
    assert [view.value for view in View] == names.split(), "add new formats here; never rename or remove a view"


async def test_large_values_are_prepared_in_a_thread() -> None:
    for data in (None, b"", b"text", b"x" * 100_000, b"\xff"):
        assert await build_data_view_async(data, None, TextPosition()) == build_data_view(data, None, TextPosition())


async def test_further_pages_of_a_value_are_not_decoded_again(monkeypatch):
    value = json.dumps([{"name": f"shard{number}"} for number in range(3000)]).encode()
    first = await build_data_view_async(value, None, TextPosition())
    as_text = await build_data_view_async(value, "text", TextPosition())
    monkeypatch.setattr("zkdash.znodes.data_view.run_limited_async", None)

    second = await build_data_view_async(value, first.view, TextPosition(offset=first.page.next))

    assert second == build_data_view(value, first.view, TextPosition(offset=first.page.next))
    assert (second.page.first, as_text.page.total) == (2001, 1)


def list_spans(data: bytes, find: str = "") -> list[tuple[str, str]]:
    (line,) = build_data_view(data, None, TextPosition(find=find)).page.lines
    return [(span.text, span.style) for span in line.spans]


@pytest.mark.parametrize("text", ["a 🧑‍💻 b", "❤️ 🏳️‍🌈 1️⃣", "می‌خواهم", "🏴󠁧󠁢󠁳󠁣󠁴󠁿 flag"])
def test_joiners_of_emoji_and_letters_are_only_marked_in_names(text: str) -> None:
    assert list_spans(text.encode()) == [(text, "")]
    assert escape_invisible(text) != text


@pytest.mark.parametrize("text", ["ad\u200dmin", "🧑\u200d\u200d💻 x", "admin\ufe0f", "می\u202e more"])
def test_other_invisible_characters_are_marked(text: str) -> None:
    assert "unseen" in dict(map(reversed, list_spans(text.encode())))


def test_escaped_text_is_found_as_the_search_finds_it() -> None:
    assert list_spans(rb"pay: \u652F\u4ed8 or Z\u00dcrich", "支付")[1] == (r"\u652F\u4ed8", "found found--current")


@pytest.mark.parametrize(
    ("data", "text", "expected_view"),
    [
        (b'{"host":"a","port":8080}', '"port":8080', "json"),
        (b'{"host":"a","port":8080}', '"port": 8080', "json"),
        (b'{"host":"a","port":8080}', '"a","port"', "text"),
        (b'{"ids":[1,2]}', "[1,2]", "text"),
        (b"<a><b>1</b><c>2</c></a>", "</b><c>", "text"),
        (b"url=jdbc\\:h2\nname=a\n", "jdbc\\:h2", "text"),
    ],
)
async def test_page_shows_the_match_that_a_search_has_found(data: bytes, text: str, expected_view: str) -> None:
    assert compile_data_finder(text, MatchMode.TEXT)(data)
    shown = await build_view_with_match(data, TextPosition(find=text))
    assert (shown.view, shown.page.matches.total) == (expected_view, 1)


async def test_best_view_stays_if_no_view_has_a_match() -> None:
    shown = await build_view_with_match(b'{"port":8080}', TextPosition(find='"port":9090'))
    assert (shown.view, shown.lacks_match) == ("json", True)


@pytest.mark.parametrize(
    ("stored", "shown"),
    [(r"\u540d\u79F0", "名称"), (r"\ud83d\udc4d \u003d", "👍 ="), (r"\\\u540d", r"\\名")]
    + [(kept, kept) for kept in (r"\\u540d", r"\u0022\u005c\u000a\n", r"\u202e\u200b\u3164\u00a0", r"\ud83d \udc80")],
)
def test_formatted_json_shows_escapes_as_characters_unless_they_are_invisible(stored: str, shown: str) -> None:
    data = f'["{stored}"]'.encode()
    assert to_text(data, "json") == f'[\n  "{shown}"\n]'
    assert json.loads(to_text(data, "json")) == json.loads(data)
    assert to_text(data, "text") == data.decode()


def test_secrets_stay_masked_when_escapes_are_decoded() -> None:
    data = rb'{"\u0070assword": "\u79d8\u5bc6", "url": "db://a:\u79d8\u5bc6\u0040h", "\u540d": 1}'
    shown = to_text(mask(data, "/a", compile_rules(MaskingConfig())), "json")
    assert ("秘" in shown, "u79d8" in shown, '"名": 1' in shown) == (False, False, True)


@pytest.mark.parametrize(
    ("value", "is_masked"), [(r"\u79d8\u5bc6", True), (r"\u00e9t\u00e9", True), (r"C:\users\key.txt", False)]
)
def test_password_of_escapes_is_not_taken_for_a_file(value: str, is_masked: bool) -> None:
    data = f"password={value}".encode()
    assert (mask(data, "/a", compile_rules(MaskingConfig())) != data) is is_masked
