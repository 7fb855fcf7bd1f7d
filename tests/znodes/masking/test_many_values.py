"""Searches and exports mask the values of many znodes at once."""

from __future__ import annotations

import pytest

from zkdash.common.worker import Failed
from zkdash.config import MaskingConfig
from zkdash.znodes.mark import MARK_BYTES
from zkdash.znodes.masking import list_applied_rules, mask
from zkdash.znodes.masking.cache import MaskedValues
from zkdash.znodes.masking.rules import compile_rules

RULES = compile_rules(MaskingConfig())
BINARY = b"\x00\xff\x8a\x01 password: 6f1c7d4e3f0b"
ROWS = [("/a", b"10.0.0.7:9092"), ("/b", b'{"password": "hunter2"}'), ("/c", BINARY), ("/d", b"\x8a" + BINARY)]


@pytest.mark.gate
async def test_many_values_are_masked_like_each_alone() -> None:
    assert await MaskedValues().mask_all(ROWS, RULES) == [mask(value, path, RULES) for path, value in ROWS]


async def test_ordinary_short_text_is_masked_without_another_process(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("zkdash.znodes.masking.cache.run_limited_async", None)
    rows = [("/a", b"6f1c7d4e-3f0b-4b7e-9d5e-0c8f3a1b2c3d"), ("/b", b"zk1.example.com:2181")]
    assert await MaskedValues().mask_all(rows, RULES) == [value for _, value in rows]


@pytest.mark.parametrize("value", [bytes(20), b"\0\0\0\7", b"host:2181", b"42", b"plain text"])
def test_values_without_secrets_are_checked_together(value: bytes) -> None:
    assert not RULES.may_any_have_secrets([("/a", value), ("/b", value)])


async def test_value_that_exceeds_the_limits_costs_only_itself(monkeypatch: pytest.MonkeyPatch) -> None:
    async def run(function: object, *arguments: object) -> bytes:
        if function is not mask or arguments[1] == "/c":
            raise Failed
        return ROWS[3][1]

    monkeypatch.setattr("zkdash.znodes.masking.cache.run_limited_async", run)
    masked = await MaskedValues().mask_all(ROWS[2:], RULES)
    assert masked == [MARK_BYTES, ROWS[3][1]]
    assert list_applied_rules(masked[0])
