"""Changes of the wall clock are detected."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from tests.support.until import until
from zkdash.common import clock
from zkdash.common.clock import ClockWatch


def test_clock_change_is_reported_once_and_small_corrections_never(monkeypatch: pytest.MonkeyPatch) -> None:
    at = {"wall ms": 1_000_000, "monotonic s": 50.0}
    changes: list[int] = []
    monkeypatch.setattr(clock, "now_ms", lambda: at["wall ms"])
    monkeypatch.setattr(clock, "time", SimpleNamespace(monotonic=lambda: at["monotonic s"]))
    watch = ClockWatch(changes.append)
    for wall_ms, passed_s in (
        (1_000, 1.0),
        (600_000, 600.0),
        (3_601_000, 1.0),
        (1_000, 1.0),
        (-3_599_000, 1.0),
        (900, 0.4),
    ):
        at["wall ms"] += wall_ms
        at["monotonic s"] += passed_s
        watch.check_for_jump()
    assert changes == [3_600_000, -3_600_000]


def test_pause_while_the_clocks_are_read_is_not_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    passed_s, pauses_s, changes = [50.0], [0.0, 3.0, 0.0], list[int]()

    def now_ms() -> int:
        now = 1_000_000 + round(passed_s[0] * 1000)
        passed_s[0] += pauses_s.pop(0)
        return now

    monkeypatch.setattr(clock, "now_ms", now_ms)
    monkeypatch.setattr(clock, "time", SimpleNamespace(monotonic=lambda: passed_s[0]))
    ClockWatch(changes.append).check_for_jump()
    assert (changes, pauses_s) == ([], [])


async def test_clock_is_checked_regularly(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(clock, "_CHECK_INTERVAL_S", 0.01)
    ahead, changes, now = [0], list[int](), clock.now_ms
    monkeypatch.setattr(clock, "now_ms", lambda: now() + ahead[0])
    watch = ClockWatch(changes.append)
    await watch.start()
    ahead[0] = 3_600_000
    await until(lambda: bool(changes))
    await watch.stop()
    assert 3_599_000 < changes[0] < 3_601_000


@pytest.mark.parametrize(
    ("ms", "text"),
    [(None, "–"), (0, "0 s"), (350, "0.3 s"), (4_000, "4 s"), (9_949, "9.9 s"), (9_951, "10 s"), (12_400, "12 s"),
     (192_000, "3 min 12 s"), (3_600_000, "1 h"), (7_500_000, "2 h 5 min"), (187_200_000, "2 d 4 h"),
     (754_000, "12 min"), (90_000_000, "1 d 1 h"), (1_036_800_000, "12 d"), (40, "40 ms"), (-5, "0.0 s")],
)  # fmt: skip
def test_durations_have_a_second_unit_only_after_a_small_number(ms: int | None, text: str) -> None:
    assert clock.format_duration(ms) == text
