"""A moment is a zxid or a time, and what could mean several moments is refused."""

from __future__ import annotations

import pytest

from tests.support.builders.made_up_log import BEGINS_AT
from zkdash.features.files.when import Time, Zxid, parse_when


@pytest.mark.parametrize("time", ["3:00", "04:00 Europe/Prague", "04:00+01", "08:30 +05:30", "01:00 -0200"])
def test_time_is_converted_from_its_zone(time: str) -> None:
    assert parse_when(f"2025-12-24 {time}") == Time(BEGINS_AT)


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("Wed Dec 24 03:00:00 IST 2025", "IST can mean different times"),
        ("2025-12-24", "is a whole day: add the time"),
        ("03:10", "could be on any day: add the date"),
        ("yesterday", "use a time such as"),
        ("2025-02-30 03:10", "2025-02-30 03:10 isn't a valid time"),
        ("2025-10-26 02:30 Europe/Prague", "the clocks in Europe/Prague changed"),
        ("2025-03-30 02:30 Europe/Prague", "the clocks in Europe/Prague changed"),
        ("2025-12-24 03:10 CST", "CST can mean different times"),
        ("2025-12-24 03:10 Europe/Atlantis", "unknown time zone Europe/Atlantis"),
        ("2025-12-24 03:10 +25:00", "unknown time zone"),
    ],
)
def test_unclear_moment_is_refused_with_the_reason(text: str, error: str) -> None:
    with pytest.raises(ValueError, match=error):
        parse_when(text)


@pytest.mark.parametrize(
    "text",
    [
        "Wed Dec 24 03:00:00 UTC 2025",
        "mtime = Wed Dec 24 04:00:00 CET 2025",
        "Tue Dec 23 22:00:00 EST 2025",
        "Wed Dec 24 11:00:00 GMT+08:00 2025",
        "[2025-12-24 03:00:00,000]",
    ],
)
def test_time_is_read_as_zkcli_and_logs_print_it(text: str) -> None:
    assert parse_when(text) == Time(BEGINS_AT)


@pytest.mark.parametrize(
    "text", ["mZxid = 0x2a", "Zxid: 0x2A", "0x2a, 2025-12-24 03:00:00.000 UTC", "0x2a transaction 42 of epoch 0"]
)
def test_zxid_is_read_with_what_stands_beside_it(text: str) -> None:
    assert parse_when(text) == Zxid(42)
