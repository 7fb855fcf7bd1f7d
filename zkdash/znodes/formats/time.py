"""Data that is a time, as text or as bytes."""

from __future__ import annotations

import re
from datetime import UTC, datetime

from zkdash.znodes.formats import Body, Confidence, Content, Fact, Facts, Format, Guess

DIGITS = re.compile(r"\s*(\d{9,13})\s*", re.ASCII)
FIRST_S = 946_684_800
"""2000-01-01. Times from then until the end of 2099 are plausible."""
END_S = 4_102_444_800


def guess_time(content: Content) -> Guess | None:
    """Recognise numbers that are times between 2000 and 2099."""
    return Guess(Confidence.LIKELY) if _find_plausible_times(content) else None


def show_time(content: Content) -> Body:
    """Return the time in UTC, with its unit and encoding."""
    rows: list[Fact] = []
    for ms, unit, source in _find_plausible_times(content):
        at = datetime.fromtimestamp(ms // 1000, UTC).replace(microsecond=ms % 1000 * 1000)
        shown = at.isoformat(sep=" ", timespec="milliseconds" if ms % 1000 else "seconds")
        rows.append(Fact("UTC", shown[:-6], source))
        rows.append(Fact("ISO 8601", at.isoformat(timespec="milliseconds").replace("+00:00", "Z")))
        rows.append(Fact("Weekday", at.strftime("%A")))
        rows.append(Fact(f"Epoch {unit}", f"{ms if unit == 'milliseconds' else ms // 1000}"))
    return Facts(tuple(rows))


def _find_plausible_times(content: Content) -> list[tuple[int, str, str]]:
    """Return (UTC ms, unit, encoding) for each interpretation with a plausible year."""
    numbers: list[tuple[int, str]] = []
    match = DIGITS.fullmatch(content.plain) if content.plain and len(content.data) < 100 else None
    if match:
        numbers.append((int(match[1]), "from digits"))
    elif len(content.data) == 8 and content.confidence is not Confidence.CERTAIN:
        numbers = [(int.from_bytes(content.data, end), f"from 8 bytes, {end}-endian") for end in ("big", "little")]
    times = []
    for number, source in numbers:
        if FIRST_S <= number < END_S:
            times.append((number * 1000, "seconds", source))
        elif FIRST_S * 1000 <= number < END_S * 1000:
            times.append((number, "milliseconds", source))
    return times


TIMESTAMP = Format("time", "Time", "a time", guess_time, show_time)
