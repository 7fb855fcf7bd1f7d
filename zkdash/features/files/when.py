"""Read the moment that somebody means: a time, a zxid, or what a server would load."""

from __future__ import annotations

import re
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta, tzinfo
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from zkdash.common.invisible import escape_invisible
from zkdash.common.moments import LOADED

EXAMPLES = "a time such as '2026-12-24 03:10' (UTC) or '2026-12-24 04:10 Europe/Prague', or a zxid such as 0x2a00000c40"
_ZXID = re.compile(r"(?:0x)?0*([0-7]?[0-9a-f]{1,15})", re.IGNORECASE)
_ZXID_WITH_DETAILS = re.compile(r"(0x[0-9a-f]+)(?:, \d{4}-.* UTC| transaction .* of epoch .*)")
"""As zkdash prints a moment, and shows a znode's stat."""
_LABEL = re.compile(r"^(?:[cmp]?zxid|[cm]time) ?[=:] ?", re.IGNORECASE)
"""Stands before the value in the output of zkCli.sh and srvr."""
_DATE = r"\d{4}-\d\d-\d\d"
_TIME_OF_DAY = r"\d\d?:\d\d(?::\d\d(?:[.,]\d+)?)?"
_TIME = re.compile(rf"(?P<date>{_DATE})[T ]+(?P<time>{_TIME_OF_DAY}) *(?P<zone>\S*)", re.ASCII)
_MONTHS = ("Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec")
_JAVA_TIME = re.compile(
    rf"\w{{3}} (?P<month>{'|'.join(_MONTHS)}) (?P<day>\d\d?) (?P<time>{_TIME_OF_DAY}) (?P<zone>\S+) (?P<year>\d{{4}})"
)
_HOURS_BY_ZONE = {
    "PDT": -7, "MST": -7, "MDT": -6, "EST": -5, "EDT": -4, "WET": 0, "WEST": 1, "CET": 1, "CEST": 2, "EET": 2,
    "EEST": 3, "MSK": 3, "HKT": 8, "SGT": 8, "JST": 9, "KST": 9, "AEST": 10, "AEDT": 11, "NZST": 12, "NZDT": 13,
}  # fmt: skip
"""Abbreviations with one meaning in Java's dates, unlike CST, IST and others."""
_OFFSET = re.compile(r"[+-]\d\d(:?\d\d)?", re.ASCII)
_START_OF_1970 = datetime.fromtimestamp(0, UTC)


@dataclass(frozen=True, slots=True)
class Zxid:
    value: int


@dataclass(frozen=True, slots=True)
class Time:
    utc_ms: int


@dataclass(frozen=True, slots=True)
class Digits:
    """A decimal zxid or a time in ms, as in the API, or a hexadecimal zxid, as in a file's name."""

    text: str


@dataclass(frozen=True, slots=True)
class Loaded:
    """What a server would load."""


def parse_when(text: str) -> Zxid | Time | Digits | Loaded:
    """Parse the value of --at. As everywhere in zkdash, a time without a zone is UTC. Raises ValueError."""
    text = _LABEL.sub("", " ".join(text.split()).strip("[]"))
    if text.lower() == LOADED:
        return Loaded()
    if re.fullmatch(r"\d{1,19}", text, re.ASCII):
        return Digits(text)
    if zxid := _ZXID.fullmatch(text) or _ZXID_WITH_DETAILS.fullmatch(text):
        return Zxid(int(zxid[1], 16))

    if re.fullmatch(_DATE, text):
        raise ValueError(f"{text} is a whole day: add the time, as in '{text} 03:10'")
    if re.fullmatch(_TIME_OF_DAY, text):
        raise ValueError(f"{text} could be on any day: add the date, as in '2026-12-24 {text}'")
    if time := _TIME.fullmatch(text):
        return _parse_time(time["date"], time["time"], time["zone"])
    if time := _JAVA_TIME.fullmatch(text):
        date = f"{time['year']}-{_MONTHS.index(time['month']) + 1:02}-{time['day']:0>2}"
        return _parse_time(date, time["time"], _to_offset(time["zone"]))
    raise ValueError(f"write {EXAMPLES}, or '{LOADED}'")


def _to_offset(java_zone: str) -> str:
    """Convert a zone as Java prints it. People who type CET in summer may mean CEST, but Java never does."""
    if java_zone in _HOURS_BY_ZONE:
        return f"{_HOURS_BY_ZONE[java_zone]:+03}:00"
    return java_zone.removeprefix("GMT")


def _parse_time(date: str, time_of_day: str, zone: str) -> Time:
    hour, _, rest = time_of_day.partition(":")
    written = f"{date} {hour:0>2}:{rest}"
    try:
        local = datetime.fromisoformat(written)
    except ValueError:
        raise ValueError(f"there is no time {written}") from None

    moment = local.replace(tzinfo=_parse_zone(zone))
    if moment.utcoffset() != moment.replace(fold=1).utcoffset():
        raise ValueError(f"the clocks of {zone} changed around {written}: write the offset instead, such as +02:00")
    return Time((moment - _START_OF_1970) // timedelta(milliseconds=1))


def _parse_zone(zone: str) -> tzinfo | None:
    if zone.upper() in ("", "Z", "UTC", "GMT"):
        return UTC

    advice = "write an offset such as +01:00, or a name such as Europe/Prague"
    if re.fullmatch("[A-Za-z]{1,5}", zone):
        raise ValueError(f"{zone} can mean different times: {advice}")
    try:
        if _OFFSET.fullmatch(zone):
            return datetime.fromisoformat(f"2000-01-01T00:00{zone}").tzinfo
        return ZoneInfo(zone)
    except (ZoneInfoNotFoundError, ValueError, OSError):
        raise ValueError(f"there is no time zone {escape_invisible(zone)}: {advice}") from None
