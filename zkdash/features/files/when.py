"""Read the moment that somebody means: a time or a zxid."""

from __future__ import annotations

import re
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta, tzinfo
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from zkdash.common.invisible import escape_invisible
from zkdash.features.files.archive import Archive, Moment
from zkdash.features.files.errors import FileError
from zkdash.features.files.times import format_time

__all__ = ["Time", "Zxid", "find_moment", "format_time", "parse_when"]

EXAMPLES = "a time such as '2026-12-24 03:10' (UTC) or '2026-12-24 04:10 Europe/Prague', or a zxid such as 0x2a00000c40"
_ZXID = re.compile(r"(?:0x)?([0-7]?[0-9a-f]{1,15})", re.IGNORECASE)
_DATE = r"\d{4}-\d\d-\d\d"
_TIME_OF_DAY = r"\d\d?:\d\d(?::\d\d(?:[.,]\d+)?)?"
_TIME = re.compile(rf"(?P<date>{_DATE})[T ]+(?P<time>{_TIME_OF_DAY}) *(?P<zone>\S*)", re.ASCII)
_OFFSET = re.compile(r"[+-]\d\d(:?\d\d)?", re.ASCII)
_START_OF_1970 = datetime.fromtimestamp(0, UTC)


@dataclass(frozen=True, slots=True)
class Zxid:
    value: int


@dataclass(frozen=True, slots=True)
class Time:
    utc_ms: int


def find_moment(archive: Archive, text: str | None) -> Moment:
    """Return the moment that a text names, or else the last one. Raises FileError."""
    if text is None:
        return archive.last_moment()

    try:
        when = parse_when(text)
    except ValueError as error:
        raise FileError(str(error)) from None
    zxid = when.value if isinstance(when, Zxid) else archive.zxid_at_time(when.utc_ms)
    return archive.moment_at(zxid)


def parse_when(text: str) -> Zxid | Time:
    """Parse a zxid or a time. As everywhere in zkdash, a time without a zone is UTC. Raises ValueError."""
    text = text.strip()
    if text.isascii() and text.isdigit():
        raise ValueError(f"{text} could be decimal, hexadecimal or a time: write {EXAMPLES}")
    if zxid := _ZXID.fullmatch(text):
        return Zxid(int(zxid[1], 16))

    if re.fullmatch(_DATE, text):
        raise ValueError(f"{text} is a whole day: add the time, as in '{text} 03:10'")
    if re.fullmatch(_TIME_OF_DAY, text):
        raise ValueError(f"{text} could be on any day: add the date, as in '2026-12-24 {text}'")
    if time := _TIME.fullmatch(text):
        return _parse_time(time["date"], time["time"], time["zone"])
    raise ValueError(f"write {EXAMPLES}")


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
    if zone.isalpha():
        raise ValueError(f"{zone} can mean different times: {advice}")
    try:
        if _OFFSET.fullmatch(zone):
            return datetime.fromisoformat(f"2000-01-01T00:00{zone}").tzinfo
        return ZoneInfo(zone)
    except (ZoneInfoNotFoundError, ValueError, OSError):
        raise ValueError(f"there is no time zone {escape_invisible(zone)}: {advice}") from None
