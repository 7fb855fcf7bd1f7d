"""Every place that takes a time, a duration or a size reads what zkdash prints, and what it always accepted."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from zkdash.common.clock import format_duration, format_iso_time
from zkdash.common.parsing import describe_ambiguity, parse_duration_ms, parse_size_bytes
from zkdash.common.words import format_exact_size, format_size
from zkdash.config import alerts, values
from zkdash.features.files.when import Time, parse_when
from zkdash.web.core import query
from zkdash.web.core.formatting import format_utc

AT = 1_798_480_668_000  # 2026-12-28 17:57:48 UTC
DAY_S = 86_400
TWICE = "2026-10-25 02:30 Europe/Prague"


def configured_s(text: str) -> float:
    return values.seconds(text, low=0, high=1e9)


def assert_read_everywhere(text: str, at: int) -> None:
    assert alerts.parse_time(text) == at
    assert query.parse_time(text, "from", {}) == at
    assert parse_when(text) == Time(at)


@pytest.mark.parametrize("ms", [0, 40, 400, 9_900, 59_000, 230_000, 900_000, 7_500_000, 90_000_000, 86_400_000 * 155])
def test_printed_duration_is_read_back(ms: int) -> None:
    assert parse_duration_ms(format_duration(ms)) == ms
    assert configured_s(format_duration(ms)) == ms / 1000


@pytest.mark.parametrize(
    ("text", "seconds"),
    [
        ("1M", 31 * DAY_S),
        ("5 M", 155 * DAY_S),
        ("1m", 60),
        ("90", 90),
        ("1y", 365 * DAY_S),
        ("2W", 14 * DAY_S),
        ("1e3s", 1000),
    ],
)
def test_configuration_keeps_the_notation_of_asab(text: str, seconds: int) -> None:
    assert configured_s(text) == seconds


def test_capital_m_stays_a_minute_in_searches() -> None:
    assert parse_duration_ms("1M") == 60_000


@pytest.mark.parametrize("text", ["1h 5M", "5 min 2 h", "1 h 1 h", "2 h 5", "min", "nan", "-5 min"])
def test_unclear_duration_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match="a duration"):
        configured_s(text)


@pytest.mark.parametrize("size", [0, 1, 999, 1023, 1536, 1023 << 10, 500 << 20, 1 << 30, 3 << 40, 1 << 50])
def test_printed_size_is_read_back(size: int) -> None:
    assert parse_size_bytes(format_size(size)) == size
    assert values.size(format_size(size), 0, 1 << 60) == size
    assert parse_size_bytes(format_exact_size(size + 1)) == size + 1


@pytest.mark.parametrize(("text", "size"), [("1M", 1 << 20), ("10k", 10_240), ("2 GB", 2 << 30), ("1,5 KiB", 1536)])
def test_typed_size_is_in_powers_of_1024(text: str, size: int) -> None:
    assert parse_size_bytes(text) == size


@pytest.mark.parametrize("format_time", [format_iso_time, format_utc, query.format_datetime_local])
def test_printed_time_is_read_back(format_time: Callable[[int], str]) -> None:
    assert_read_everywhere(format_time(AT), AT)


@pytest.mark.parametrize(
    "text", ["2026-12-28 18:57:48 Europe/Prague", "2026-12-28 9:57:48 -08:00", "Mon Dec 28 18:57:48 CET 2026"]
)
def test_typed_time_means_the_same_everywhere(text: str) -> None:
    assert_read_everywhere(text, AT)


@pytest.mark.parametrize(
    ("text", "message"),
    [(TWICE, "clocks in Europe/Prague changed"), ("2026-12-28 5:57 PM", "24-hour clock"), ("17:57", "any day")],
)
def test_ambiguous_time_in_a_url_gets_a_message(text: str, message: str) -> None:
    problems: dict[str, str] = {}
    assert query.parse_time(text, "from", problems) is None
    assert message in problems["from"]


@pytest.mark.parametrize(
    ("text", "meant"), [(TWICE, "2026-10-25T02:30:00+02:00"), ("2026-07-01 12:00 CET", "2026-07-01T12:00:00+02:00")]
)
def test_ambiguous_time_in_the_configuration_keeps_its_meaning(text: str, meant: str) -> None:
    assert alerts.parse_time(text) == alerts.parse_time(meant)
    assert describe_ambiguity(text).endswith(f"(assuming {meant})")
    assert not describe_ambiguity(meant)


def test_extreme_time_in_a_url_is_clamped() -> None:
    assert query.parse_time("0001-01-01T00:00+14:00", "from", {}) == 0
    assert query.parse_time("9999-12-31 23:59 America/New_York", "to", {}) == query.LATEST_TIME_MS
