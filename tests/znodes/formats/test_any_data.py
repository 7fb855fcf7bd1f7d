"""Whatever the data, format detection doesn't fail, stays fast and limits its output."""

from __future__ import annotations

import json
import os
import time

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.support.builders.znode_data import HBASE, JAVA, text_of, views
from zkdash.znodes.formats import LIMITS, Dump, Facts, Lines
from zkdash.znodes.formats.registry import detect, render_body

MIB = 1024 * 1024


def pathological() -> dict[str, bytes]:
    """Return 1 MiB values that make naive parsers slow, recurse deeply or use too much memory."""
    lists = [b"a: &a [x,x]\n", *(b"b%d: &b%d [*a,*a]\n" % (n, n) for n in range(40_000))]
    nested = b"\x08\x01"
    while len(nested) < MIB:
        size, length = len(nested), b""
        while size > 127:
            length += bytes([size & 127 | 128])
            size >>= 7
        nested = b"\x08\x01" * 2000 + b"\x12" + length + bytes([size]) + nested
    return {
        "newlines": b"\n" * MIB,
        "random": os.urandom(MIB),
        "open brackets": b"[" * MIB,
        "empty lists": b"[" + b"[]," * (MIB // 3) + b"[]]",
        "xml, deep": b"<a>" * (MIB // 3),
        "xml, flat": b"<a>" + b"<b/>" * (MIB // 4) + b"</a>",
        "xml, open attributes": b"<a " + b'b="' * (MIB // 3),
        "xml, declarations": b"<!DOCTYPE a [" + b"<!ELEMENT a ANY>" * 60_000 + b"]><a/>",
        "yaml, brackets": b"a: 1\nb: 2\nc: " + b"[" * MIB,
        "yaml, keys": b"a: 1\nb: 2\n" + b"? " * (MIB // 2),
        "yaml, aliases": b"".join(lists),
        "yaml, spaces": b"a: 1\nb: 2\n" + b" " * MIB,
        "properties, backslashes": b"a=" + b"\\" * MIB,
        "properties, continued": b"k=\\u00e9\\\n" * (MIB // 10),
        "properties, one key": b"a" * MIB + b"=",
        "control characters": b"hello world \x1b" * (MIB // 13),
        "digits": b"1" * MIB,
        "java, nulls": b"\xac\xed\x00\x05" + b"p" * MIB,
        "java, classes": b"\xac\xed\x00\x05" + b"r\x00\x01a12345678\x02\x00\x00x" * 60_000,
        "java, array": b"\xac\xed\x00\x05ur\x00\x02[L12345678\x02\x00\x00xp\x7f\xff\xff\xff" + b"p" * MIB,
        "msgpack, deep": b"\x91" * MIB,
        "msgpack, flat": b"\xdd\x00\x10\x00\x00" + b"\xa1a" * MIB,
        "cbor, deep": b"\x9f" * MIB,
        "cbor, tags": b"\x82" + b"\xc1" * MIB,
        "protobuf, flat": b"\x08\x01" * (MIB // 2),
        "protobuf, deep": nested,
    }


@pytest.mark.long
def test_detecting_the_format_of_1_mib_is_fast() -> None:
    for name, data in pathological().items():
        before = time.process_time()
        recognised = detect(data)
        took_s = time.process_time() - before
        assert took_s < 5, f"{name}: measured 1 to 90 ms; what is not linear takes minutes"
        for reading in recognised.readings:
            before = time.process_time()
            shown = render_body(recognised, reading.view)
            assert time.process_time() - before < 10, (name, reading.view)
            assert not isinstance(shown, Lines) or len(shown.text) <= LIMITS.text_chars, (name, reading.view)


def any_data() -> st.SearchStrategy[bytes]:
    """Generate bytes, text, and format signatures followed by arbitrary data."""
    beginnings = [b"\xac\xed\x00\x05", b"<a>", b"{", b"a: 1\n", b"a=1\n", b"\xff\x00\x00\x00\x09", b"PBUF", b"\xff\xfe"]
    pieces = st.sampled_from([*map(bytes.fromhex, JAVA.values()), HBASE, *beginnings])
    cut = st.tuples(pieces, st.integers(0, 800)).map(lambda pair: pair[0][: pair[1]])
    return st.binary() | st.text().map(str.encode) | st.tuples(cut, st.binary()).map(b"".join)


@pytest.mark.slow
@given(any_data())
def test_detecting_and_rendering_never_fail(data: bytes) -> None:
    recognised = detect(data)
    assert recognised.best.description
    assert "hex" in views(recognised)
    for reading in recognised.readings:
        shown = render_body(recognised, reading.view)
        assert isinstance(shown, Lines | Facts | Dump)
        if reading.view in ("text", "yaml"):
            assert isinstance(shown, Lines)
            assert shown.text == recognised.content.text


@pytest.mark.long
@given(
    st.recursive(
        st.none() | st.booleans() | st.integers() | st.text(), lambda x: st.lists(x) | st.dictionaries(st.text(), x)
    )
)
@settings(deadline=None, max_examples=40)
def test_displayed_json_equals_the_stored_json(value: object) -> None:
    data = json.dumps([value]).encode()
    assert json.loads(text_of(data)) == [value]


@pytest.mark.slow
@given(
    st.lists(
        st.binary(max_size=20) | st.sampled_from([b"sq", b"ur", b"~r", b"}", b"x", b"w", b"\x00\x01"]), max_size=30
    )
)
@settings(deadline=None)
def test_any_java_stream_is_read_safely(parts: list[bytes]) -> None:
    text_of(b"\xac\xed\x00\x05" + b"".join(parts), "java")
