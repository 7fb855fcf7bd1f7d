"""The values in a shared directory are limited."""

from __future__ import annotations

from zkdash.features.znodes.whole_values import MAX_PAGE_BYTES, MAX_VALUE_BYTES, decode_whole_values
from zkdash.znodes.stat import summarise_znode


def test_long_values_share_what_the_short_ones_leave() -> None:
    values = {f"long-{number}": b"#" * MAX_VALUE_BYTES for number in range(100)} | {"short": b"whole"}
    texts = decode_whole_values({name: summarise_znode(name, None, text_value=value) for name, value in values.items()})
    assert texts["short"] == "whole"
    assert "".join(texts.values()).count("#") == MAX_PAGE_BYTES - len("whole")
    assert texts["long-0"].endswith("(the first 2,621 of 16,384 bytes)")
