"""When a new silence applies: its start, end and recurring window, from the form or a JSON body."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import Any

from zkdash.alerts.silences import validate_times
from zkdash.common.clock import format_duration, now_ms
from zkdash.common.spans import format_spans
from zkdash.common.words import capitalise
from zkdash.config.values import seconds
from zkdash.config.windows import add_missing_zones, parse_windows, time_zone
from zkdash.web.core.forms import read_text_field
from zkdash.web.core.query import parse_time

SCHEDULE_FIELDS = ("starts_at", "lasts", "ends_at", "window")
DEFAULT_DURATION = "2h"
MAX_WINDOW_LENGTH = 200
EXTENSION_CHOICES = format_spans(("30m", "1h", "2h", "4h", "8h", "1d", "7d"))
_UNTIL_MORNING = "8:00"
_DURATION_CHOICES = format_spans(("30m", "1h", "2h")) | {_UNTIL_MORNING: "Until 8:00"}
_CUSTOM = "custom"
CUSTOM_FIELDS = ("starts_at", "ends_at", "window")
_MAX_DURATION_S = 366 * 86_400
_MAX_TIME_LENGTH = 40


@dataclass(frozen=True, slots=True)
class Period:
    """A time without notifications, in UTC ms. `end` is None if there is none."""

    start: int
    end: int | None


@dataclass(frozen=True, slots=True)
class Schedule:
    """The times of a `SilenceDraft`."""

    starts_at: int | None
    ends_at: int | None
    window: str

    def find_first_period(self, now: int) -> Period | None:
        """Return the first period from now on in which the silence is active; None if it ends before that."""
        start = max(self.starts_at or now, now)
        if not self.window:
            return Period(start, self.ends_at)

        windows = parse_windows(self.window)
        if not windows.contains(start):
            start = windows.next_edge(start)
        if not windows.contains(start):  # daylight saving time skips it in that week
            start = windows.next_edge(start)
        if self.ends_at is not None and self.ends_at <= start:
            return None

        closes_at = windows.next_edge(start)
        if windows.contains(closes_at):  # it's always open
            return Period(start, self.ends_at)
        return Period(start, min(closes_at, self.ends_at or closes_at))


def parse_form_schedule(typed: Mapping[str, str], problems: dict[str, str]) -> Schedule:
    """Parse the times of the form. Errors are added to `problems`.

    The browser converts the start and the end to UTC. Windows and "until 8:00" are in the zone that it names.
    """
    zone = typed["zone"] or "UTC"
    duration = "" if typed["window"].strip() else typed["lasts"] or DEFAULT_DURATION  # a window needs no end
    schedule = parse_schedule({**typed, "lasts": duration}, problems, zone=zone)

    if problems.keys().isdisjoint(SCHEDULE_FIELDS):
        now = now_ms()
        try:
            validate_times(schedule.starts_at or now, schedule.ends_at, now)
        except ValueError as error:
            problems["form"] = f"{capitalise(str(error))}."

    try:
        return replace(schedule, window=add_missing_zones(schedule.window, zone))
    except ValueError as error:
        problems["window"] = f"{capitalise(str(error))}."
        return schedule


def parse_schedule(fields: Mapping[str, Any], problems: dict[str, str], *, zone: str | None = None) -> Schedule:
    """Parse the times of a silence. Errors are added to `problems`. "Until 8:00" is only allowed with a `zone`."""
    now = now_ms()
    window = read_text_field(fields, "window", MAX_WINDOW_LENGTH, problems)
    starts_at = _parse_time(fields, "starts_at", problems)
    ends_at = _parse_time(fields, "ends_at", problems)

    if ends_at is None:
        duration_text = read_text_field(fields, "lasts", _MAX_TIME_LENGTH, problems)
        if duration_text:
            try:
                ends_at = _compute_end(starts_at or now, duration_text, zone)
            except ValueError as error:
                problems["lasts"] = f"{capitalise(str(error))}."
        elif not window:
            message = "Enter an end or a duration. Only recurring silences can be open-ended."
            problems.setdefault("ends_at", message)
    if ends_at is not None and ends_at <= max(starts_at or now, now):
        problems.setdefault("ends_at", "The end must be after the start, and in the future.")
    return Schedule(starts_at, ends_at, window)


def parse_extension_ms(fields: Mapping[str, Any], problems: dict[str, str]) -> int:
    """Parse the field `lasts`, by which a silence is extended. Errors are added to `problems`."""
    text = read_text_field(fields, "lasts", _MAX_TIME_LENGTH, problems)
    try:
        return parse_duration_ms(text)
    except ValueError as error:
        problems.setdefault("lasts", f"{capitalise(str(error))}.")
        return 0


def _parse_time(fields: Mapping[str, Any], name: str, problems: dict[str, str]) -> int | None:
    text = read_text_field(fields, name, _MAX_TIME_LENGTH, problems)
    return parse_time(text, name, problems)


def _compute_end(starts_at: int, duration_text: str, zone: str | None) -> int:
    if duration_text == _UNTIL_MORNING and zone is not None:
        return next_morning(starts_at, zone)
    return starts_at + parse_duration_ms(duration_text)


def parse_duration_ms(text: str) -> int:
    """Parse how long a silence lasts, or by how much it's extended. Raises ValueError."""
    return round(1000 * seconds(text, low=1, high=_MAX_DURATION_S))


def next_morning(after: int, zone_name: str) -> int:
    """Return the next 8:00 after a time (UTC ms) in a time zone, by default UTC. Raises ValueError."""
    try:
        zone = time_zone(zone_name or "UTC")
    except ValueError:
        raise ValueError(f"unknown time zone “{zone_name[:40]}”: choose another duration") from None

    try:
        local = datetime.fromtimestamp(after / 1000, zone)
        morning = local.replace(hour=8, minute=0, second=0, microsecond=0)
        if morning <= local:
            morning += timedelta(days=1)
    except ValueError, OverflowError:
        raise ValueError("choose a start within the next ten years") from None
    return round(morning.timestamp() * 1000)


def list_duration_choices(chosen: str) -> dict[str, str]:
    """Return the labels of the form's durations. One from a link is added with its real length: 5M is "155 d"."""
    choices = dict(_DURATION_CHOICES)
    if chosen not in choices:
        try:
            choices[chosen] = format_duration(parse_duration_ms(chosen))
        except ValueError:
            choices[chosen] = chosen[:_MAX_TIME_LENGTH]
    return choices | {_CUSTOM: "Custom"}


def apply_duration(typed: Mapping[str, str]) -> dict[str, str]:
    """Return the fields of the form without the custom times that it hides. Links and scripts send no `duration`."""
    if typed["duration"] in ("", _CUSTOM):
        return dict(typed)
    return {**typed, **dict.fromkeys(CUSTOM_FIELDS, ""), "lasts": typed["duration"]}
