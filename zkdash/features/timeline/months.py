"""Calendar months in a time zone. Pure. Times are UTC ms."""

from __future__ import annotations

import re
from contextlib import suppress
from dataclasses import dataclass
from datetime import date, datetime, time, timedelta
from zoneinfo import ZoneInfo

from zkdash.common.parsing import to_ms
from zkdash.config.windows import time_zone

DEFAULT_ZONE = "UTC"
_MONTH = re.compile(r"(2[0-9]{3})-(0[1-9]|1[0-2])")
_ZONE_NAME = re.compile(r"[A-Za-z][\w+-]{0,30}(/[A-Za-z][\w+-]{0,30}){0,2}", re.ASCII)


@dataclass(frozen=True, slots=True)
class Month:
    first_day: date
    zone: ZoneInfo

    @classmethod
    def containing(cls, at: int, zone: ZoneInfo) -> Month:
        return cls(datetime.fromtimestamp(at / 1000, zone).date().replace(day=1), zone)

    @property
    def name(self) -> str:
        """As in URLs: "2026-11"."""
        return f"{self.first_day:%Y-%m}"

    @property
    def title(self) -> str:
        return f"{self.first_day:%B %Y}"

    @property
    def start(self) -> int:
        return self._find_midnight(self.first_day)

    @property
    def end(self) -> int:
        return self.next.start

    @property
    def previous(self) -> Month:
        return Month((self.first_day - timedelta(days=1)).replace(day=1), self.zone)

    @property
    def next(self) -> Month:
        return Month((self.first_day + timedelta(days=31)).replace(day=1), self.zone)

    @property
    def day_count(self) -> int:
        return (self.next.first_day - self.first_day).days

    def list_midnights(self) -> list[int]:
        """Return when each day starts, and when the last one ends. Where clocks change, a day isn't 24 hours long."""
        return [self._find_midnight(self.first_day + timedelta(days=days)) for days in range(self.day_count + 1)]

    def format_day(self, at: int) -> str:
        """Such as "Nov 12", in the month's zone."""
        day = datetime.fromtimestamp(at / 1000, self.zone)
        return f"{day:%b} {day.day}"

    def _find_midnight(self, day: date) -> int:
        return to_ms(datetime.combine(day, time(), self.zone))


def parse_month(name: str, zone_name: str, now: int) -> tuple[Month, dict[str, str]]:
    """Return a month, by default the current one in UTC, and a description of each invalid value that was left out."""
    problems = {}
    zone = _find_zone(zone_name.strip() or DEFAULT_ZONE)
    if zone is None:
        problems["zone"] = f"Unknown time zone “{zone_name[:60]}”. Use a name such as Europe/Prague or UTC."
        zone = time_zone(DEFAULT_ZONE)

    current = Month.containing(now, zone)
    match = _MONTH.fullmatch(name or current.name)
    if match is None:
        problems["month"] = f"Invalid month “{name[:60]}”. Write it like {current.name}."
        return current, problems

    month = Month(date(int(match[1]), int(match[2]), 1), zone)
    if month.start > now:
        problems["month"] = f"{month.title} hasn't begun yet in {zone.key}. The latest month is {current.name}."
        return current, problems
    return month, problems


def _find_zone(name: str) -> ZoneInfo | None:
    if _ZONE_NAME.fullmatch(name):
        with suppress(ValueError):
            return time_zone(name)
    return None
