"""The times in the form for a maintenance, which are those of the clocks in its time zone. Pure.

Other times are UTC ms.
"""

from __future__ import annotations

import enum
from collections.abc import Iterable, Mapping
from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

from zkdash.alerts.silences import validate_times
from zkdash.common.spans import HOUR_MS, MINUTE_MS
from zkdash.common.words import capitalise
from zkdash.config.windows import DAYS, Window, add_missing_zones, parse_windows, time_zone
from zkdash.features.alerts.silence_schedule import MAX_WINDOW_LENGTH, Schedule

TIME_FIELDS = ("zone", "start", "end", "repeat", "weekdays", "window", "until")
DEFAULT_DURATION_MS = 2 * HOUR_MS
_DAY = timedelta(days=1)
_YEARS = range(2000, 3000)


class Repeat(enum.StrEnum):
    NEVER = "never"
    DAILY = "daily"
    WEEKLY = "weekly"
    CUSTOM = "custom"
    """Windows that the other fields can't express, as the API or a link may give them."""


class _InvalidField(Exception):
    def __init__(self, name: str, message: str) -> None:
        self.name = name
        self.message = message


def to_time_fields(schedule: Schedule, now: int) -> dict[str, str]:
    """Return the fields for a schedule. If it recurs, they have its current or next occurrence."""
    fields = dict.fromkeys(TIME_FIELDS, "")
    start = schedule.starts_at or now
    if not schedule.window:
        end = schedule.ends_at or start + DEFAULT_DURATION_MS
        utc = time_zone("UTC")
        return fields | {"zone": "UTC", "repeat": Repeat.NEVER, "start": _format(start, utc), "end": _format(end, utc)}

    window, *others = parse_windows(schedule.window).parts
    zone = time_zone(window.zone)
    fields |= {"zone": window.zone, "until": _format(schedule.ends_at, zone) if schedule.ends_at else ""}
    length = timedelta(minutes=window.end - window.start) % _DAY
    if others or not length:
        return fields | {"repeat": Repeat.CUSTOM, "window": schedule.window, "start": _format(start, zone)}

    opens_at = _find_opening(window, length, _to_clock(max(start, now), zone))
    return fields | {
        "repeat": Repeat.DAILY if len(window.days) == len(DAYS) else Repeat.WEEKLY,
        "weekdays": ",".join(DAYS[day] for day in sorted(window.days)) if len(window.days) < len(DAYS) else "",
        "start": opens_at.isoformat(timespec="minutes"),
        "end": (opens_at + length).isoformat(timespec="minutes"),
    }


def _find_opening(window: Window, length: timedelta, after: datetime) -> datetime:
    """Return when the first occurrence opens that isn't over at a time on the clock."""
    opens_at = after.replace(hour=0, minute=0) - _DAY + timedelta(minutes=window.start)
    while opens_at.weekday() not in window.days or opens_at + length <= after:
        opens_at += _DAY
    return opens_at


def _to_clock(at: int, zone: ZoneInfo) -> datetime:
    return datetime.fromtimestamp(at // MINUTE_MS * 60, zone).replace(tzinfo=None, fold=0)


def _format(at: int, zone: ZoneInfo) -> str:
    return _to_clock(at, zone).isoformat(timespec="minutes")


def parse_time_fields(
    typed: Mapping[str, str], problems: dict[str, str], now: int, before: Schedule | None = None
) -> Schedule | None:
    """Return the schedule, or None after adding an error to `problems`. A start in the past means now.

    What reads the same as `before` stays as it was, with its seconds and its spelling.
    """
    try:
        schedule = _Parser(typed, now, before or Schedule(None, None, "")).parse()
        if schedule.ends_at is not None and schedule.ends_at <= now:
            raise _InvalidField("end", "The end is in the past.")
        validate_times(schedule.starts_at or now, schedule.ends_at, now)
    except _InvalidField as error:
        problems[error.name] = error.message
        return None
    except ValueError as error:
        problems["end"] = f"{capitalise(str(error))}."
        return None
    return schedule


class _Parser:
    def __init__(self, typed: Mapping[str, str], now: int, before: Schedule) -> None:
        self._typed = typed
        self._now = now
        self._before = before
        try:
            self._zone = time_zone(typed["zone"] or "UTC")
        except ValueError:
            raise _InvalidField("zone", "Unknown time zone. Enter one such as UTC or Europe/Prague.") from None

    def parse(self) -> Schedule:
        repeat = self._typed["repeat"] or Repeat.NEVER
        if repeat not in tuple(Repeat):
            raise _InvalidField("repeat", "Choose Never, Daily or Weekly.")

        start = self._read_time("start", self._before.starts_at) if self._typed["start"] else self._now
        starts_at = start if start > self._now else None
        if repeat == Repeat.NEVER:
            return Schedule(starts_at, self._read_time("end", self._before.ends_at), window="")

        until = self._read_time("until", self._before.ends_at) if self._typed["until"] else None
        window = self._read_custom_window() if repeat == Repeat.CUSTOM else self._build_window(Repeat(repeat))
        if self._before.window and parse_windows(self._before.window).parts == parse_windows(window).parts:
            window = self._before.window

        schedule = Schedule(starts_at, until, window)
        if schedule.find_first_period(self._now) is None:
            raise _InvalidField("until", "The repeats would end before the first one.")
        return schedule

    def _read_custom_window(self) -> str:
        text = self._typed["window"]
        if not text or len(text) > MAX_WINDOW_LENGTH:
            raise _InvalidField("window", f"Enter a recurring window of at most {MAX_WINDOW_LENGTH} characters.")
        try:
            return add_missing_zones(text, self._zone.key)
        except ValueError as error:
            raise _InvalidField("window", f"{capitalise(str(error))}.") from None

    def _build_window(self, repeat: Repeat) -> str:
        start, end = self._read_clock("start"), self._read_clock("end")
        if end <= start:
            raise _InvalidField("end", "The end must be after the start.")
        if end - start >= _DAY:
            raise _InvalidField("end", "A maintenance that repeats must be shorter than a day.")

        times = f"{start:%H:%M}-{end:%H:%M} {self._zone.key}"
        if repeat is Repeat.DAILY:
            return times
        chosen = self._typed["weekdays"].split(",") if self._typed["weekdays"] else [DAYS[start.weekday()]]
        if not set(chosen) <= set(DAYS):
            raise _InvalidField("weekdays", f"Choose among {', '.join(DAYS)}.")
        if self._before.window and DAYS[start.weekday()] not in chosen and self._keeps_weekdays(chosen):
            raise _InvalidField("start", f"The start is on a {start:%A}. Choose that weekday, or another start.")
        return f"{','.join(day.capitalize() for day in DAYS if day in chosen)} {times}"

    def _keeps_weekdays(self, chosen: Iterable[str]) -> bool:
        return parse_windows(self._before.window).parts[0].days == set(map(DAYS.index, chosen))

    def _read_time(self, name: str, stored: int | None) -> int:
        clock = self._read_clock(name)
        if stored is not None and _to_clock(stored, self._zone) == clock:
            return stored

        first, second = (round(clock.replace(tzinfo=self._zone, fold=fold).timestamp() * 1000) for fold in (0, 1))
        if first == second or _are_past((first, second), self._now):
            return first
        what, advice = ("occurs twice", "Enter it in UTC") if first < second else ("doesn't exist", "Choose another")
        raise _InvalidField(
            name, f"{clock:%H:%M} {what} on that day in {self._zone.key}, because the clocks change. {advice}."
        )

    def _read_clock(self, name: str) -> datetime:
        try:
            clock = datetime.fromisoformat(self._typed[name])
        except ValueError:
            clock = datetime.min.replace(tzinfo=UTC)
        if clock.tzinfo is not None or clock.year not in _YEARS:
            raise _InvalidField(name, f"Enter a date and a time for “{name.capitalize()}”.")
        return clock.replace(second=0, microsecond=0)


def _are_past(times: Iterable[int], now: int) -> bool:
    return all(at <= now for at in times)
