"""Parse times, durations and sizes, including every form in which zkdash prints them.

All functions raise ValueError with a message that can follow the name of a field or an option.
"""

from __future__ import annotations

import re
from datetime import UTC, datetime, tzinfo
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from zkdash.common.invisible import escape_invisible

TIME_EXAMPLES = "a time such as '2026-12-24 03:10' (UTC) or '2026-12-24 04:10 Europe/Prague'"
DATE = r"\d{4}-\d\d-\d\d"
TIME_OF_DAY = r"\d\d?:\d\d(?::\d\d(?:[.,]\d+)?)?"

_NUMBER = r"(?:[1-9]\d{0,2}(?:,\d{3}){1,5}(?:\.\d{1,3})?|\d{1,15}(?:\.\d{1,3}|,\d{1,2})?)"
"""1,536 or 1.5, and 1,5 as some locales show it."""
_DURATION_PART = re.compile(rf"\s*({_NUMBER})\s*([a-z]+)\s*", re.IGNORECASE)
_MS_BY_UNIT = {
    "ms": 1,
    **dict.fromkeys(("s", "sec", "second", "seconds"), 1000),
    **dict.fromkeys(("m", "min", "minute", "minutes"), 60_000),
    **dict.fromkeys(("h", "hour", "hours"), 3_600_000),
    **dict.fromkeys(("d", "day", "days"), 86_400_000),
    **dict.fromkeys(("w", "week", "weeks"), 604_800_000),
}
_SIZE = re.compile(rf"(?P<number>{_NUMBER})\s*(?:bytes?|(?P<prefix>[KMGTPE]?)(?:i?B)?)", re.IGNORECASE)
_SIZE_WITH_EXACT_BYTES = re.compile(r"[\d.,]+\s[KMGTP]iB\s\((?P<exact>[\d,]+\sbytes)\)")
_SIZE_PREFIXES = ("", "K", "M", "G", "T", "P", "E")

_TIME = re.compile(rf"(?P<date>{DATE})[T ]+(?P<time>{TIME_OF_DAY}) *(?P<zone>\S*)", re.ASCII)
_MONTHS = ("Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec")
_JAVA_TIME = re.compile(
    rf"\w{{3}} (?P<month>{'|'.join(_MONTHS)}) (?P<day>\d\d?) (?P<time>{TIME_OF_DAY}) (?P<zone>\S+) (?P<year>\d{{4}})"
)
_HOURS_BY_JAVA_ZONE = {
    "PDT": -7, "MST": -7, "MDT": -6, "EST": -5, "EDT": -4, "WET": 0, "WEST": 1, "CET": 1, "CEST": 2, "EET": 2,
    "EEST": 3, "MSK": 3, "HKT": 8, "SGT": 8, "JST": 9, "KST": 9, "AEST": 10, "AEDT": 11, "NZST": 12, "NZDT": 13,
}  # fmt: skip
"""Abbreviations with one meaning in Java's dates, unlike CST, IST and others."""
_OFFSET = re.compile(r"[+-]\d\d(:?\d\d)?", re.ASCII)
_ZONE_ADVICE = "use an offset such as +01:00, or a name such as Europe/Prague"


class NotATime(ValueError):
    """The text has none of the forms of a time."""


class AmbiguousTime(ValueError):
    """The text can mean several times. `assumed` is for callers that must accept it anyway."""

    def __init__(self, message: str, assumed: datetime) -> None:
        super().__init__(message)
        self.assumed = assumed


def parse_duration_ms(text: str) -> int:
    """Parse "90 s", "15min", "1.5h" or "2 h 5 min". Units are required, from large to small, and in either case."""
    parts = []
    position = 0
    while match := _DURATION_PART.match(text, position):
        parts.append((_to_number(match[1]), _MS_BY_UNIT.get(match[2].lower(), 0)))
        position = match.end()

    units_ms = [unit_ms for _, unit_ms in parts]
    if not parts or position < len(text) or 0 in units_ms or units_ms != sorted(set(units_ms), reverse=True):
        raise ValueError("a number followed by ms, s, min, h, d or w, such as 2h")
    return round(sum(amount * unit_ms for amount, unit_ms in parts))


def parse_size_bytes(text: str) -> int:
    """Parse "1000", "999 bytes", "10k", "1.5 MiB" or "1.5 KiB (1,536 bytes)". Prefixes are powers of 1024."""
    text = text.strip()
    if both := _SIZE_WITH_EXACT_BYTES.fullmatch(text):
        text = both["exact"]
    match = _SIZE.fullmatch(text)
    if match is None:
        raise ValueError("a number of bytes, optionally followed by k or M, such as 10k")
    return round(_to_number(match["number"]) * (1 << 10 * _SIZE_PREFIXES.index((match["prefix"] or "").upper())))


def _to_number(text: str) -> float:
    has_decimal_comma = re.fullmatch(r"\d+,\d{1,2}", text) is not None
    return float(text.replace(",", "." if has_decimal_comma else ""))


def to_ms(time: datetime) -> int:
    """Convert a time with a zone to UTC ms."""
    return round(time.timestamp() * 1000)


def parse_datetime(text: str) -> datetime:
    """Parse ISO 8601, optionally followed by a zone, or a date as Java prints it. Without a zone, it's UTC."""
    local, zone = _split_off_zone(" ".join(text.split()))
    if local.tzinfo is not None:
        return local
    if zone.upper() in ("", "Z", "UTC", "GMT"):
        return local.replace(tzinfo=UTC)

    time = local.replace(tzinfo=_find_zone(zone))
    if _is_abbreviation(zone):
        raise AmbiguousTime(f"{zone} can mean different times: {_ZONE_ADVICE}", time)
    if time.utcoffset() != time.replace(fold=1).utcoffset():
        message = f"the clocks in {zone} changed around {local:%Y-%m-%d %H:%M}: use an offset instead, such as +02:00"
        raise AmbiguousTime(message, time)
    return time


def describe_ambiguity(text: str) -> str:
    """Return a warning that says how an ambiguous time is read; "" for any other text."""
    try:
        parse_datetime(text)
    except AmbiguousTime as error:
        return f"{error} (assuming {error.assumed.isoformat()})"
    except ValueError:
        pass
    return ""


def _split_off_zone(text: str) -> tuple[datetime, str]:
    """Return the time as it's written, and the zone that follows it, if any."""
    if time := _from_iso(text):
        return time, ""
    start, _, last_word = text.rpartition(" ")
    if last_word[:1].isalpha() and last_word.upper() not in ("AM", "PM") and (time := _from_iso(start)):
        return time, last_word

    if match := _TIME.fullmatch(text):
        return _combine(match["date"], match["time"]), match["zone"]
    if match := _JAVA_TIME.fullmatch(text):
        date = f"{match['year']}-{_MONTHS.index(match['month']) + 1:02}-{match['day']:0>2}"
        return _combine(date, match["time"]), _to_offset(match["zone"])
    if re.fullmatch(TIME_OF_DAY, text):
        raise ValueError(f"{text} could be on any day: add the date, as in '2026-12-24 {text}'")
    raise NotATime(f"use {TIME_EXAMPLES}")


def _from_iso(text: str) -> datetime | None:
    try:
        return datetime.fromisoformat(text)
    except ValueError:
        return None


def _combine(date: str, time_of_day: str) -> datetime:
    hour, _, rest = time_of_day.partition(":")
    written = f"{date} {hour:0>2}:{rest}"
    time = _from_iso(written)
    if time is None:
        raise ValueError(f"{written} isn't a valid time")
    return time


def _to_offset(java_zone: str) -> str:
    """Convert a zone as Java prints it. People who type CET in summer may mean CEST, but Java never does."""
    if java_zone in _HOURS_BY_JAVA_ZONE:
        return f"{_HOURS_BY_JAVA_ZONE[java_zone]:+03}:00"
    return java_zone.removeprefix("GMT")


def _is_abbreviation(zone: str) -> bool:
    return re.fullmatch("[A-Z]{1,5}|[a-z]{1,5}", zone) is not None


def _find_zone(zone: str) -> tzinfo | None:
    if zone.upper() in ("AM", "PM"):
        raise ValueError("use the 24-hour clock, without AM or PM")
    try:
        if _OFFSET.fullmatch(zone):
            return datetime.fromisoformat(f"2000-01-01T00:00{zone}").tzinfo
        return ZoneInfo(zone)
    except ZoneInfoNotFoundError, ValueError, OSError:
        if _is_abbreviation(zone):
            raise ValueError(f"{zone} can mean different times: {_ZONE_ADVICE}") from None
        raise ValueError(f"unknown time zone {escape_invisible(zone[:60])}: {_ZONE_ADVICE}") from None
