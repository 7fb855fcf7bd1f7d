"""The cache of masked values, and the threads that mask without blocking other requests."""

from __future__ import annotations

import asyncio
import os
import signal
import threading
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.deadlines import patience_s
from tests.support.processes.limited import get_killed, mask_slowly
from tests.support.until import until
from zkdash.common.worker import PROCESSES, SLOW_PROCESSES, run_limited_async
from zkdash.config.masking import MaskingConfig
from zkdash.features.recorder.changes import Change, ChangeWithData, Operation
from zkdash.features.recorder.masked_rows import to_masked_rows
from zkdash.znodes.data_view import UNAVAILABLE_NOTE, TextPosition, build_data_view_async
from zkdash.znodes.mark import MARK_BYTES
from zkdash.znodes.masking import NOT_CHECKED, list_applied_rules, mask
from zkdash.znodes.masking.cache import MIN_CACHED_BYTES, THREADS, MaskedValues, run_on_masking_thread
from zkdash.znodes.masking.rules import MaskingRules
from zkdash.zookeeper.observer import WriteKind, ZnodeWrite

RULES = MaskingRules(MaskingConfig())
OFF = MaskingRules(MaskingConfig(enabled=False))


def value(of: str = "x") -> bytes:
    return f"password={of}\n".encode() + b"a=1\n" * MIN_CACHED_BYTES


class Counted:
    """Masks in this process, and records the values."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.asked: list[bytes] = []
        monkeypatch.setattr("zkdash.znodes.masking.cache.run_limited_async", self)

    async def __call__(self, mask: Callable[..., bytes], value: bytes, path: str, rules: MaskingRules) -> bytes:
        self.asked.append(value)
        return mask(value, path, rules)


async def test_value_is_masked_once_for_equal_rules(monkeypatch: pytest.MonkeyPatch) -> None:
    counted, values = Counted(monkeypatch), MaskedValues()
    first = await values.mask(value(), "/a", RULES)
    assert first == mask(value(), "/a", RULES)
    assert await values.mask(value(), "/b", MaskingRules(MaskingConfig())) is first
    plain = value().replace(b"password", b"host")
    assert await values.mask(plain, "/a", RULES) is await values.mask(plain, "/a", RULES) is plain
    assert len(counted.asked) == 1
    assert await values.mask(value(), "/a", OFF) == value()
    assert await values.mask(value(), "/private_key", RULES) == mask(b"x", "/private_key", RULES)


async def test_least_recently_used_value_is_evicted_first(monkeypatch: pytest.MonkeyPatch) -> None:
    counted, values = Counted(monkeypatch), MaskedValues(3 * len(value()))
    for one in "abacad":
        await values.mask(value(one), "/a", RULES)
    assert [each[9:10] for each in counted.asked] == [b"a", b"b", b"c", b"d"]
    await values.mask(value("a"), "/a", RULES)
    await values.mask(value("b"), "/a", RULES)
    assert [each[9:10] for each in counted.asked[4:]] == [b"b"]


async def test_masking_does_not_delay_other_work() -> None:
    go = threading.Event()
    masking = [asyncio.create_task(run_on_masking_thread(go.wait)) for _ in range(50 * THREADS)]
    try:
        async with asyncio.timeout(patience_s()):
            assert await asyncio.to_thread(lambda: "signed in") == "signed in"
    finally:
        go.set()
        await asyncio.gather(*masking)


async def test_value_that_many_look_at_is_masked_once(monkeypatch: pytest.MonkeyPatch) -> None:
    counted, values = Counted(monkeypatch), MaskedValues()
    results = await asyncio.gather(*(values.mask(value(), "/a", RULES) for _ in range(10)))
    assert set(results) == {mask(value(), "/a", RULES)}
    assert len(counted.asked) == 1


@pytest.mark.long
async def test_quick_values_do_not_wait_for_expensive_ones(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr("zkdash.znodes.masking.cache.mask", mask_slowly)
    values = MaskedValues()
    gate = tmp_path / "gate"
    gate.mkdir()
    small_values = [b"\xff password=%d" % number for number in range(PROCESSES)]
    expensive = [asyncio.create_task(values.mask(small, str(gate), RULES)) for small in small_values]

    try:
        await until(lambda: len(list(gate.iterdir())) >= SLOW_PROCESSES)
        async with asyncio.timeout(patience_s()):
            for quick in (b"password=x", b"\xff password=x", value()):
                assert await values.mask(quick, "/a", RULES) == mask(quick, "/a", RULES)
            assert (await build_data_view_async(b"\xc3\xa4", None, TextPosition())).page
        assert not any(task.done() for task in expensive)
    finally:
        gate.rename(tmp_path / "open")
        await asyncio.gather(*expensive)


@pytest.mark.long
async def test_many_values_take_turns_with_other_callers(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("zkdash.znodes.masking.cache.TIME_SLICE_S", 0)
    values = MaskedValues()
    rows = [("/a", b"password=x")] * 500
    many = [asyncio.create_task(values.mask_all(rows, RULES)) for _ in range(THREADS)]
    await asyncio.create_task(values.mask(b"password=y", "/a", RULES))
    assert not any(task.done() for task in many)
    assert [len(masked) for masked in await asyncio.gather(*many)] == [len(rows)] * THREADS


@pytest.mark.gate
async def test_value_is_masked_as_usual_after_a_process_has_ended() -> None:
    os.kill(await run_limited_async(os.getpid), signal.SIGKILL)
    assert await MaskedValues().mask(value(), "/a", RULES) == mask(value(), "/a", RULES)


@pytest.mark.long
@pytest.mark.parametrize("number", [1, 2])
async def test_passing_failure_is_not_cached(number: int, monkeypatch: pytest.MonkeyPatch) -> None:
    values = MaskedValues()
    rows = [("/a", f"ä=1\npassword={index}".encode()) for index in range(number)]
    with monkeypatch.context() as patch:
        patch.setattr("zkdash.znodes.masking.cache.mask", get_killed)
        patch.setattr("zkdash.znodes.masking.cache._mask_each", get_killed)
        hidden = await values.mask_all(rows, RULES)

    assert [(masked, list_applied_rules(masked)) for masked in hidden] == [(MARK_BYTES, (NOT_CHECKED,))] * number
    assert await values.mask_all(rows, RULES) == [mask(stored, path, RULES) for path, stored in rows]


@pytest.mark.long
async def test_passing_failure_is_neither_recorded_nor_shown_as_a_fact(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("zkdash.znodes.masking.cache.mask", get_killed)
    monkeypatch.setattr("zkdash.znodes.data_view._decode_view", get_killed)
    write = ZnodeWrite(WriteKind.CREATE, "/a", value=value("recorded"))

    (row,) = await to_masked_rows([ChangeWithData(Change("prod", "/a", Operation.CREATE, 1), write)], RULES)
    assert (row["value"], row["size"]) == (None, None)
    assert (await build_data_view_async(b"\xff", None, TextPosition())).note == UNAVAILABLE_NOTE
