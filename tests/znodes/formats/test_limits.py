"""Short data can't make decoders use much time or memory. Everything here runs in a process with limits."""

from __future__ import annotations

import base64
import gzip
import operator
import time

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.fuzz.targets import TOKENS, tokens
from zkdash.common.worker import run_limited
from zkdash.config.masking import MaskingConfig
from zkdash.znodes import data_view
from zkdash.znodes.data_view import TOO_COSTLY_NOTE, TextPosition, build_data_view_async, decompress, to_text
from zkdash.znodes.formats import Lines
from zkdash.znodes.formats.registry import detect, render_body
from zkdash.znodes.masking import TOO_MANY_CANDIDATES, list_applied_rules, mask
from zkdash.znodes.masking.cache import MaskedValues
from zkdash.znodes.masking.rules import MaskingRules

RULES = MaskingRules(MaskingConfig())
JAVA = b"\xac\xed\x00\x05"
OWN_SUPERCLASS = JAVA + b"sr\x00\x01a" + bytes(8) + b"\x02\x00\x00xq\x00\x7e\x00\x00"
LONG_NAME = JAVA + b"s}\x00\x00\x10\x00" + (b"\x00\xc8" + b"a" * 200) * 4096 + b"xp" + b"q\x00\x7e\x00\x01" * 19_000


def rendered(data: bytes) -> int:
    """Return the length of the longest view."""
    found = detect(data)
    views = [render_body(found, reading.view) for reading in found.readings]
    return max(len(view.text) for view in views if isinstance(view, Lines))


@pytest.mark.long
@pytest.mark.parametrize(
    "data",
    [
        b"\x81" * 30 + b"\xa5hello" + b"\x01" * 30,
        b"\xa1" * 30 + b"\x65hello" + b"\x01" * 30,
        b"\xbf" * 15 + b"\xc1" * 5 + b"\x65hello" + b"\x01\xff" * 15,
        b"\x91" * 3 + b"\x81\x91" * 15 + b"\xa5hello" + b"\x01" * 15,
        OWN_SUPERCLASS,
        LONG_NAME,
    ],
    ids=["msgpack", "cbor", "cbor, tags", "msgpack, arrays", "java superclass", "java proxy"],
)
def test_nested_and_referenced_data_is_shown_and_masked_within_limits(data: bytes) -> None:
    assert run_limited(rendered, data) < 5 << 20
    run_limited(mask, data, "/a", RULES)


async def test_decompressed_data_in_a_text_is_limited_for_the_whole_value() -> None:
    line = b"x: " + base64.b64encode(gzip.compress(b"password " + bytes(4 << 20), mtime=0)) + b"\n"
    began = time.process_time()
    shown = mask(line * 20, "/a", RULES)
    assert list_applied_rules(shown) == (TOO_MANY_CANDIDATES,)
    assert time.process_time() - began < 2, "measured 0.2 s; with a limit for each line, 14 s"
    small = b"x: " + base64.b64encode(gzip.compress(b"password=hunter2", mtime=0)) + b"\n"
    assert b"H4sI" not in await MaskedValues().mask(small * 20, "/a", RULES), "each line is still checked"


@pytest.mark.slow
async def test_data_that_exceeds_the_limits_is_shown_as_stored_and_masked_as_a_whole(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    value = b"\xff password=x"
    fail = operator.neg  # it raises TypeError, and the process needn't import this file for it
    for name in ("_decode_view", "_decode_to_text", "unpack_layers"):
        monkeypatch.setattr(data_view, name, fail)
    monkeypatch.setattr("zkdash.znodes.masking.cache.mask", fail)

    shown = await build_data_view_async(value, None, TextPosition())

    assert (shown.view, shown.note, len(shown.readings)) == ("hex", TOO_COSTLY_NOTE, 1)
    assert to_text(value, None).startswith("00000000  ff 20 70")
    assert decompress(value) == value
    assert list_applied_rules(await MaskedValues().mask(value, "/a", RULES)) == (TOO_MANY_CANDIDATES,)


@pytest.mark.long
@settings(max_examples=300, deadline=None)
@given(st.integers(0, len(TOKENS) - 1), st.binary(max_size=200))
def test_any_sequence_of_a_formats_tokens_is_handled(kind: int, chosen: bytes) -> None:
    run_limited(tokens, bytes([kind]) + chosen)
