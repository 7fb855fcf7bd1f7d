"""Parse recurring time windows such as "Mon-Fri 08:00-18:00 Europe/Prague"."""

from __future__ import annotations

import functools
import math
import re
import zoneinfo
from dataclasses import dataclass
from datetime import datetime, timedelta
from itertools import pairwise

from zkdash.common.spans import DAY_MS, MINUTE_MS

DAYS = ("mon", "tue", "wed", "thu", "fri", "sat", "sun")
EXAMPLE = "Sat,Sun 02:00-04:00 Europe/Prague"
MAX_WINDOWS = 20
_DAY_MINUTES = 24 * 60
_CLOCK_STEP_MINUTES = 15  # clocks change by multiples of this
_LAST_MS = 250_000_000_000_000  # close to the end of the calendar

_COMMA_AFTER_WINDOW = re.compile(r"(:\d\d(?:\s+[A-Z][\w/+-]*)?)\s*,")
_WINDOW = re.compile(
    r"(?:(?P<days>[A-Za-z]{3}[A-Za-z,\s-]*?)\s+)?(?P<from>\d?\d:\d\d)\s*-\s*(?P<to>\d?\d:\d\d)(?:\s+(?P<zone>\S+))?"
)


@dataclass(frozen=True, slots=True)
class Window:
    """A window on `days` (0 is Monday) from `start` to `end`, in minutes of the day. It may extend past midnight."""

    days: frozenset[int]
    start: int
    end: int
    zone: str

    def contains(self, at: int) -> bool:
        """Return whether the window is open at a time, UTC ms."""
        local = datetime.fromtimestamp(min(max(at, 0), _LAST_MS) / 1000, time_zone(self.zone))
        minute = local.hour * 60 + local.minute
        day = local.weekday()
        if self.start < self.end:
            return day in self.days and self.start <= minute < self.end

        # It extends past midnight.
        has_opened_today = day in self.days and minute >= self.start
        is_open_since_yesterday = (day - 1) % 7 in self.days and minute < self.end
        return has_opened_today or is_open_since_yesterday

    def list_possible_edges(self, day_start: int) -> list[int]:
        """Return times (UTC ms) that include all at which it opens or closes in the 24 hours from a UTC midnight."""
        offsets = {self._get_offset_ms(at) for at in (day_start, day_start + DAY_MS)}
        edges = [
            day_start + (minute * MINUTE_MS - offset) % DAY_MS
            for minute in (self.start, self.end)
            for offset in offsets
        ]
        if len(offsets) > 1:  # the change of the clocks may be an edge, too
            edges += range(day_start, day_start + DAY_MS, _CLOCK_STEP_MINUTES * MINUTE_MS)
        return edges

    def _get_offset_ms(self, at: int) -> int:
        offset = datetime.fromtimestamp(at / 1000, time_zone(self.zone)).utcoffset() or timedelta()
        return offset // timedelta(milliseconds=1)


@dataclass(frozen=True, slots=True)
class Windows:
    """Several recurring windows such as "Mon-Fri 08:00-18:00 Europe/Prague".

    They follow local time. A window that starts in the hour skipped by daylight saving time starts right after it, and
    one in the repeated hour applies both times.
    """

    text: str
    parts: tuple[Window, ...]

    def contains(self, at: int) -> bool:
        """Return whether any window is open at a time, UTC ms."""
        return any(part.contains(at) for part in self.parts)

    def list_open_times(self, since: int, until: int) -> list[tuple[int, int]]:
        """Return the (start, end) of the times in [since, until] (UTC ms) with an open window. They may touch."""
        edges = {since, until}
        for day_start in range(since - since % DAY_MS, until, DAY_MS):
            for window in self.parts:
                edges.update(window.list_possible_edges(day_start))
        edges_inside = sorted(at for at in edges if since <= at <= until)
        return [(start, end) for start, end in pairwise(edges_inside) if self.contains(start)]

    @functools.lru_cache(maxsize=256)  # noqa: B019 - it takes a millisecond, and many incidents ask at the same time
    def next_edge(self, at: int) -> int:
        """Return when a window next opens or closes (UTC ms), or when to check again if that's over a week away."""
        step_minutes = _CLOCK_STEP_MINUTES
        for window in self.parts:
            step_minutes = math.gcd(step_minutes, window.start, window.end)
        step_ms = step_minutes * MINUTE_MS

        is_open = self.contains(at)
        candidates = range(at - at % step_ms + step_ms, at + 8 * DAY_MS, step_ms)
        for candidate in candidates:
            if self.contains(candidate) != is_open:
                return candidate
        return candidates[-1]


@functools.lru_cache(maxsize=256)
def parse_windows(text: str) -> Windows:
    """Parse recurring time windows. Raises ValueError with the allowed form."""
    text = _COMMA_AFTER_WINDOW.sub(r"\1;", text.replace("–", "-"))
    windows = [part.strip() for part in re.split("[;\n]", text) if part.strip()]
    if not windows:
        raise ValueError(f"write a window such as {EXAMPLE}")
    if len(windows) > MAX_WINDOWS:
        raise ValueError(f"write {MAX_WINDOWS} windows at most")
    return Windows("; ".join(windows), tuple(_parse_window(part) for part in windows))


def add_missing_zones(text: str, zone: str) -> str:
    """Return the text of windows, with `zone` after each one that names none; "" stays empty. Raises ValueError."""
    if not text:
        return ""

    windows = []
    for window in parse_windows(text).text.split("; "):
        match = _WINDOW.fullmatch(window)
        if match and match["zone"]:
            windows.append(window)
            continue
        try:
            windows.append(f"{window} {time_zone(zone).key}")
        except ValueError:
            raise ValueError(f"the time zone “{zone[:40]}” is unknown to zkdash: add one, as in {EXAMPLE}") from None
    return "; ".join(windows)


def _parse_window(text: str) -> Window:
    match = _WINDOW.fullmatch(text)
    if not match:
        raise ValueError(f"write days, times and a time zone such as {EXAMPLE}, several separated by ;")

    start = _parse_minute_of_day(match["from"])
    end = _parse_minute_of_day(match["to"])
    if start in (end, _DAY_MINUTES):
        raise ValueError(
            "a window must start before 24:00, and its end must differ from its start; all day is 00:00-24:00"
        )

    zone = match["zone"] or "UTC"
    try:
        time_zone(zone)
    except ValueError:
        raise ValueError(f"unknown time zone {zone[:40]}: write one such as UTC or Europe/Prague") from None
    return Window(_parse_days(match["days"] or "mon-sun"), start, end, zone)


def _parse_days(text: str) -> frozenset[int]:
    days: set[int] = set()
    for word in re.split(r"[,\s]+", re.sub(r"\s*-\s*", "-", text.strip().lower())):
        first, dash, last = word.partition("-")
        if first not in DAYS or (dash and last not in DAYS):
            raise ValueError("write days as Mon, Tue, Wed, Thu, Fri, Sat or Sun, such as Mon-Fri or Sat,Sun")
        first_day = DAYS.index(first)
        further_days = (DAYS.index(last) - first_day) % 7 if dash else 0
        days.update((first_day + offset) % 7 for offset in range(further_days + 1))
    return frozenset(days)


def _parse_minute_of_day(text: str) -> int:
    hour, minute = map(int, text.split(":"))
    if minute > 59 or hour * 60 + minute > _DAY_MINUTES:
        raise ValueError("write times from 00:00 to 24:00")
    return hour * 60 + minute


@functools.lru_cache(maxsize=64)
def time_zone(name: str) -> zoneinfo.ZoneInfo:
    """Look up a time zone by name. Raises ValueError if it doesn't exist."""
    try:
        return zoneinfo.ZoneInfo(name)
    except (zoneinfo.ZoneInfoNotFoundError, OSError, ValueError) as error:
        raise ValueError(f"no time zone {name}") from error
